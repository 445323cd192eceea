//! A durable record of the groups that a channel has left, which outlives the channel's removal.
//!
//! The folder of such a group may be deleted. If the channel is then removed and joined again from its first block, the
//! group must not start afresh and order other blocks in place of those that exist. The blocks after its span are
//! fetched instead.
//!
//! A group that this node has given up in a [recovery](super::recovery) is *fenced*: it is closed to every channel, and
//! never starts here again.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};

use anyhow::Context as _;
use block_store::consenter_history::{ConsenterSpan, consenter_spans, span_of};
use block_store::group::{OrderingGroup, ordering_group_after};
use block_store::ledger::Ledger;
use fabric_channel::OrdererCapabilities;
use fabric_proto::ChannelId;
use mod_smart::GroupId;
use replica_host::settings::GroupSettings;

use super::join_block::JoinBlock;
use super::{Inner, stored_settings};

/// What a channel has left. Another channel of the same name has another first block.
#[derive(Debug)]
pub(super) struct FormerGroups {
    noted: BTreeSet<String>,
    fenced: BTreeSet<GroupId>,
    settings: GroupSettings,
    /// Where the folders of groups are.
    groups: PathBuf,
    /// The config sequence that was checked last, and whether its group is closed.
    cached: Mutex<Option<(u64, bool)>>,
}

impl Inner {
    /// The groups that the channel in this ledger has left, with these spans of its chain among them. Reads and writes
    /// files.
    pub(super) fn former_groups(
        &self,
        id: &ChannelId,
        ledger: &Ledger,
        former: &[ConsenterSpan],
    ) -> anyhow::Result<FormerGroups> {
        let settings = self.hosting.settings().clone();
        let mut noted = self.store.left(id)?;
        let known = noted.len();
        for span in former {
            // The plain id still names the group when its folder is gone and the file has other settings.
            let group = self.hosting.former_group(span)?;
            noted.extend([note(ledger, group.id())?, note(ledger, group.plain_id())?]);
        }
        if noted.len() > known {
            // If a power loss took the blocks, the node would still need the group.
            ledger.sync()?;
            self.store.note_left(id, &noted).context("cannot note which groups the channel has left")?;
        }
        let (fenced, groups) = (self.store.fenced()?, self.hosting.dir().to_owned());
        Ok(FormerGroups { noted, fenced, settings, groups, cached: Mutex::default() })
    }

    /// Has this node given up the group? In doubt it has. Reads files.
    pub(super) fn is_fenced(&self, group: &OrderingGroup) -> bool {
        self.store.fenced().map_or(true, |fenced| fenced.contains(&group.plain_id()))
    }

    /// Refuses a new channel that would begin in a fenced group. Reads files.
    pub(super) fn check_not_fenced(&self, join: &JoinBlock) -> anyhow::Result<()> {
        // A configuration that names no group is refused later, with its reason.
        let Ok(group) = ordering_group_after(&join.config, 0, self.hosting.settings()) else { return Ok(()) };
        if join.number > 0 || !self.store.fenced()?.contains(&group.plain_id()) {
            return Ok(());
        }
        let genesis = hex::encode(join.header_hash);
        let is_known = self.store.left(join.config.channel_id())?.iter().any(|note| note.starts_with(&genesis));
        let incarnation = join.config.orderer_capabilities().incarnation();
        let next = incarnation.map_or(std::num::NonZeroU32::MIN, |now| now.saturating_add(1));
        anyhow::ensure!(
            is_known,
            "the ordering group of these consenters was given up in a recovery. For a new channel, add the orderer \
             capability {} in configtx.yaml; join an existing one with its newest config block",
            OrdererCapabilities::incarnation_mark(next)
        );
        Ok(())
    }

    /// Has a channel that is joined here moved from this group? In doubt it has. Reads files.
    pub(super) fn is_former(&self, group: GroupId) -> bool {
        let name = hex::encode(group.0);
        let joined: Vec<ChannelId> = self.entries().keys().cloned().collect();
        joined.iter().any(|id| self.store.left(id).map_or(true, |notes| notes.iter().any(|note| note.contains(&name))))
    }

    /// Notes that a group has ended for a channel, though this node lacks blocks that it has ordered. Reads and writes
    /// files.
    pub(super) fn note_ended(&self, id: &ChannelId, ledger: &Ledger, group: GroupId) -> anyhow::Result<()> {
        let mut noted = self.store.left(id)?;
        if noted.insert(ended_note(ledger, group)?) {
            self.store.note_left(id, &noted).context("cannot note which groups the channel has left")?;
        }
        Ok(())
    }
}

impl FormerGroups {
    /// Is this group closed to the channel? If later blocks are here already, the group still has their certificates to
    /// give: it stays open unless it has ended or its folder is gone. Reads files.
    pub(super) fn is_closed(&self, ledger: &Ledger, group: &OrderingGroup, has_later: bool) -> anyhow::Result<bool> {
        if self.fenced.contains(&group.plain_id()) {
            return Ok(true);
        }
        if self.noted.is_empty() {
            return Ok(false);
        }
        let (plain, note) = (note(ledger, group.plain_id())?, note(ledger, group.id())?);
        let has_later = has_later && stored_settings::is_known(&self.groups, group.id());
        let is_left = self.noted.contains(&note) || self.noted.contains(&plain);
        Ok(!has_later && is_left || self.noted.contains(&(note + ENDED)))
    }

    /// The same for the group that orders block `next`, under config `sequence`. Reads files when the sequence changes.
    pub(super) fn is_closed_at(&self, ledger: &Ledger, (next, sequence): (u64, u64)) -> bool {
        if self.noted.is_empty() && self.fenced.is_empty() {
            return false;
        }
        let mut cached = self.cached.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, is_closed)) = cached.filter(|(at, _)| *at == sequence) {
            return is_closed;
        }
        let compute = || {
            let all = consenter_spans(ledger)?;
            let span = span_of(&all, next.max(1)).context("no configuration")?;
            let has_later = all.last().is_some_and(|newest| newest.moves > span.moves);
            self.is_closed(ledger, &stored_settings::former_group(&self.groups, span, &self.settings)?, has_later)
        };
        let is_closed = compute().unwrap_or(false);
        *cached = Some((sequence, is_closed));
        is_closed
    }
}

/// The suffix of the note of a group that has no running member left.
const ENDED: &str = " ended";

/// The note that a group has ended for the channel in this ledger.
pub(super) fn ended_note(ledger: &Ledger, group: GroupId) -> anyhow::Result<String> {
    Ok(note(ledger, group)? + ENDED)
}

pub(super) fn note(ledger: &Ledger, group: GroupId) -> anyhow::Result<String> {
    let first = ledger.read(0)?.context("the ledger has no first block")?;
    Ok(format!("{} {}", hex::encode(first.header.hash()), hex::encode(group.0)))
}
