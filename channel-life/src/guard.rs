//! The guard: whether a channel can go on under a configuration (docs/channels.md#what-is-refused).
//!
//! The guard judges a configuration by its effect. Peers verify each block under the preceding configuration, so
//! nothing can follow one under which no block is valid or no update passes.
//!
//! ```text
//! certifying   the real signers, validated under its MSPs, are a quorum and satisfy BlockValidation
//! changing     a consenter may sign CONFIG envelopes, they fit the batch size, administrators can exist
//! peers        some orderer has an endpoint, and a TLS authority that peers trust there
//! reach        the nodes that run have the addresses and keys that it names
//! releases     the allowlist, for a genesis block and a configuration in force
//! ```
//!
//! An update is refused only for what it makes worse, so a flawed channel can be repaired in steps. The guard runs
//! before an update is ordered, so its verdicts may change with any release. The guard includes [`update_rule`], which
//! is the part that the members apply again when they execute the update.

mod advice;
mod certifying;
mod changing;
mod known;
mod peers;
pub mod reach;
mod refusal;
mod releases;
mod typos;
mod warnings;

pub(crate) use blockcutter::update_rule::consenters::name;
use blockcutter::update_rule::consenters::{self, ValidatedConsenters};
use blockcutter::update_rule::{self, Signers};
use fabric_channel::{ChannelConfig, Consenter, Policy, check_raft_metadata};

pub use self::advice::{WeakPolicy, weak_policy, weak_policy_warning};
pub(crate) use self::certifying::check_without;
pub use self::known::Known;
pub use self::peers::sole_endpoint;
pub use self::refusal::Refusal;
pub use self::warnings::{Authors, of_authors};

/// Checks an update before it is ordered, including [`update_rule`]. Returns warnings for its administrators.
pub fn check_update(current: &ChannelConfig, next: &ChannelConfig, known: Known<'_>) -> Result<Vec<String>, Refusal> {
    changing::check_msps(current, next)?;
    update_rule::check(current, next)?;
    let (now, then) = (known.validate(current), known.validate(next));
    update_rule::certifying::check_update(&now, &then)?;
    certifying::check_migration(&now, &then)?;
    certifying::check_tentative(&now, &then)?;
    update_rule::changing::check_writers(&now, &then)?;
    if known.signers.is_listening() {
        certifying::check_known(&now, &then)?;
        changing::check_known(&now, &then)?;
    }
    certifying::check_authorities(&now, &then)?;
    peers::check_routes(current, next)?;
    Ok(warnings::of_update(&now, &then))
}

/// Whether the verdict on an update could change once more consenters have shown the identity with which they sign
/// blocks.
#[must_use]
pub fn depends_on_signers(current: &ChannelConfig, next: &ChannelConfig, known: Known<'_>) -> bool {
    certifying::check_known(&known.validate(current), &known.validate(next)).is_err()
}

/// Checks the configuration that a channel is to begin with.
///
/// # Errors
/// An MSP that verifies no signature, a certificate, policy or option that is not on the allowlist, or the first of the
/// configuration's [`flaws`]. As in earlier releases, two kinds of flaw are only warnings: those that cut peers off,
/// and a Readers or Writers policy that only several signers together satisfy.
pub fn check_genesis(config: &ChannelConfig, known: Known<'_>) -> Result<(), String> {
    let is_hopeless = |policy: &Policy| policy.signers_lacking(&[], &|_| true).is_none();
    let slips = changing::wrong_hash_families(None, config).chain(releases::flaw(config));
    slips.chain(flaws_among(config, known, &is_hopeless)).next().map_or(Ok(()), Err)
}

/// The reasons why a channel cannot go on under this configuration. For an existing chain they are only warnings: the
/// chain may work, and a later block may have repaired it.
#[must_use]
pub fn flaws(config: &ChannelConfig, known: Known<'_>) -> Vec<String> {
    flaws_among(config, known, &|_| true).into_iter().chain(peers::flaws(config)).collect()
}

/// The reasons why a channel cannot go on under `config`, apart from peers being unable to reach it. `counts` decides
/// whether a Readers or Writers policy that no single signer satisfies is reported.
fn flaws_among(config: &ChannelConfig, known: Known<'_>, counts: &dyn Fn(&Policy) -> bool) -> Vec<String> {
    let metadata = check_raft_metadata(config).err().map(|why| {
        format!("/Channel/Orderer/ConsensusType: {why}; every update that does not correct this is refused")
    });
    let consenters = known.validate(config);
    let certifying = update_rule::certifying::flaw(&consenters).map(|why| format!("no block can be valid: {why}"));
    metadata.into_iter().chain(certifying).chain(changing::flaws(&consenters, counts)).collect()
}

/// Problems that do not stop a channel but should be corrected: signatures that do not count, and mistyped names and
/// addresses.
#[must_use]
pub fn warnings(config: &ChannelConfig, known: Known<'_>) -> Vec<String> {
    warnings::of_config(&known.validate(config))
}

/// Whether the consenters' signing identities cause no warning. They are then valid and distinct, satisfy Readers, and
/// leave the channel all its fault tolerance.
#[must_use]
pub fn has_sound_signers(config: &ChannelConfig, known: Known<'_>) -> bool {
    warnings::of_signers(&known.validate(config)).is_empty()
}

/// Checks that the signature of this serialized identity can count for some change of the orderers' configuration.
pub fn check_administrator(config: &ChannelConfig, serialized: &[u8]) -> Result<(), String> {
    let (identity, mut counts) = (consenters::validate(config, serialized)?, false);
    update_rule::changing::for_each_of_orderers(config, &mut |element| {
        counts = counts || element.policy.is_some_and(|policy| policy.has_use_for(&identity));
    });
    counts
        .then_some(())
        .ok_or_else(|| format!("as a member of {}, it may change nothing of /Channel/Orderer", identity.msp_id()))
}

/// Checks that these consenters are a quorum that can certify blocks. A consenter whose signing identity is unknown is
/// assumed to have a valid one.
///
/// # Errors
/// The cause, without a remedy: the usual remedies need a channel that still orders.
pub fn check_signers(config: &ChannelConfig, known: Known<'_>, consenter_ids: &[u32]) -> Result<(), String> {
    let consenters = known.validate(config).only(|consenter| consenter_ids.contains(&consenter.id));
    update_rule::certifying::cause(&consenters).map_or(Ok(()), Err)
}

/// Whether these consenters, validated under the configuration's MSPs, satisfy BlockValidation. A consenter whose
/// signing identity is unknown is assumed to have a valid one.
#[must_use]
pub fn can_certify(config: &ChannelConfig, signers: &Signers, consenter_ids: &[u32]) -> bool {
    let consenters = ValidatedConsenters::plain(config, signers);
    consenters.only(|consenter| consenter_ids.contains(&consenter.id)).signers_lacking() == Some(0)
}

/// Checks that the block signatures of a consenter are valid under the configuration. A consenter whose signing
/// identity is unknown passes.
pub fn signature_counts(config: &ChannelConfig, signers: &Signers, consenter: &Consenter) -> Result<(), String> {
    consenters::signer(config, signers, consenter).transpose().map(drop)
}
