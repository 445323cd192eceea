//! Recognises an update that is refused only because it is in force already.
//!
//! A client that has got SERVICE_UNAVAILABLE sends its update again. If the first copy was ordered after all, the
//! second fails the check of versions. BAD_REQUEST would tell the client that its change has not been made.

use std::collections::BTreeMap;

use fabric_channel::authoring::SignedUpdate;
use fabric_channel::config_tree::Group;
use fabric_channel::{ChannelConfig, bounds, filters};
use fabric_proto::Envelope;

use crate::admission::authentication::Moment;
use crate::admission::refusal::Refusal;
use crate::channels::Channel;
use crate::channels::recent_updates::UpdateDigests;

/// Turns the refusal of an update into success if a recent config block holds the update, and no later block has
/// changed the same elements. May read files.
///
/// # Errors
/// The refusal to send to the client.
pub(super) fn check_in_force(
    channel: &Channel,
    config: &ChannelConfig,
    update: &Envelope,
    moment: Moment,
    refusal: Refusal,
) -> Result<(), Refusal> {
    let Some(digests) = UpdateDigests::of(update) else { return Err(refusal) };
    let may_write = || filters::check(config, update, moment.expiry_unix_s()).is_ok();
    let Some(recent) = channel.recent_updates(config.sequence()) else {
        let info = "this orderer cannot tell yet whether the config update is in force already: send it again";
        let may_be_in_force = may_write() && is_reflected(config, update);
        return Err(if may_be_in_force { Refusal::unavailable(info.to_owned()) } else { refusal });
    };
    // An update may take the right to write from its own submitter, for example by beginning maintenance. So the very
    // envelope that was ordered need not pass the Writers policy again.
    let is_same_envelope = |ordered: UpdateDigests| ordered.envelope == digests.envelope;
    let applied =
        recent.iter().find(|applied| applied.sequence <= config.sequence() && applied.is_same_change(&digests));
    match applied.filter(|applied| applied.digests.is_some_and(is_same_envelope) || may_write()) {
        Some(_) if is_reflected(config, update) => Ok(()),
        Some(applied) => {
            let history =
                format!("came into force in block {}, and a later one changed the same elements", applied.block);
            Err(Refusal::new(refusal.status, format!("{}; this update {history}", refusal.info)))
        }
        None => Err(refusal),
    }
}

/// Whether the configuration shows all of an update's changes: every element that the update changes has the version
/// and the content that the update wrote.
fn is_reflected(config: &ChannelConfig, update: &Envelope) -> bool {
    bounds::check_update(config.bundle(), update.data()).is_ok()
        && SignedUpdate::read(update.bytes()).is_ok_and(|update| {
            is_group_reflected(update.write_set(), Some(update.read_set()), config.bundle().tree().root.as_ref())
        })
}

/// Whether the config group `present` has every change that an update's write set, `written`, makes to it. An update
/// changes the elements of its write set that its read set lacks, or has with another version.
fn is_group_reflected(written: &Group, read: Option<&Group>, present: Option<&Group>) -> bool {
    let Some(present) = present else { return false };
    let is_subgroup_reflected = |(name, group): (&String, &Group)| {
        is_group_reflected(group, read.and_then(|read| read.groups.get(name)), present.groups.get(name))
    };
    (read.is_some_and(|read| read.version == written.version) || present.version == written.version)
        && are_reflected(&written.values, read.map(|read| &read.values), &present.values, |it| (it.version, &it.value))
        && are_reflected(&written.policies, read.map(|read| &read.policies), &present.policies, |it| {
            (it.version, &it.policy)
        })
        && written.groups.iter().all(is_subgroup_reflected)
}

/// Whether `present` has every config value or policy that an update's write set, `written`, changes. `parts` gives the
/// version and the content of such an element.
fn are_reflected<E, C: PartialEq>(
    written: &BTreeMap<String, E>,
    read: Option<&BTreeMap<String, E>>,
    present: &BTreeMap<String, E>,
    parts: impl Fn(&E) -> (u64, &C),
) -> bool {
    written.iter().all(|(name, element)| {
        let is_unchanged = read.and_then(|read| read.get(name)).is_some_and(|read| parts(read).0 == parts(element).0);
        is_unchanged || present.get(name).is_some_and(|present| parts(present) == parts(element))
    })
}
