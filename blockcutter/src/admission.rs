//! Validation of a request body before a replica accepts it.
//!
//! There are two checks. Both run on many bodies in parallel, before the consensus sees them. [`check`] needs no state:
//! no correct client sends a body that fails it, and no correct replica forwards one. [`validate`] also verifies that
//! the channel's configuration permits the content, under the config sequence that the body names. A replica does not
//! store a body that fails, so it never acknowledges it, proposes it or votes for it. A body that names an outdated
//! sequence is validated when it is executed, because an acknowledgement cannot be withdrawn. A command that is too
//! costly to read passes too, and is skipped when it is executed: see `level/cost.rs`. From rule level 5 on, a member's
//! vote to open a channel passes unread, because its block matters only once a quorum has voted for it.
//!
//! The ordering application validates each envelope again when it executes it: an ordered envelope must be well formed
//! even if another node admitted it.
//!
//! Sources: canonical form, `fabric-channel/CONTRACT.md#envelope-encoding`; header types and filters,
//! `fabric-channel/CONTRACT.md#filters`; CONFIG, `fabric-channel/CONTRACT.md#validation-at-ordering`.

mod checked;
mod envelope;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use fabric_channel::config_transaction::{self, ConfigTransactionReject};
use fabric_channel::{ChannelConfig, filters};
use fabric_proto::{ChannelId, Envelope};
use mod_smart::Client;

pub(crate) use self::checked::CheckedEnvelope;
pub use self::envelope::{EnvelopeReject, admit_config, admit_envelope, permit};
use crate::closing::Closings;
use crate::command::{self, Command, CommandError};
use crate::config_block::{ConfigBlock, ConfigBlockReject};
use crate::level::{Level, Members, cost};
use crate::opening::{Marks, Opening, OrderedRange};

/// The configurations in force, by channel.
pub type Configurations = BTreeMap<ChannelId, Arc<ChannelConfig>>;

/// How far a node trusts the frontends' validation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Verification {
    /// Every node verifies every signature against the Writers policy.
    #[default]
    Full,
    /// For ordinary envelopes, only the frontends verify that the creator may write, as in the thesis.
    Frontends,
}

/// Checks the form of the body of a request of `origin` in a group that stays at level 1.
pub fn check(body: &Bytes, origin: Client) -> Result<(), CommandReject> {
    read(&command::decode(body.clone())?, origin, None, Marks::Any, Level::FIRST).map(drop)
}

/// The part of a group's state that bodies are validated against: see [`crate::Ordering::rules`].
#[derive(Clone, Debug, Default)]
pub struct Rules {
    pub(crate) configurations: Arc<Configurations>,
    /// The last config sequence of each channel that has moved to another group, and whose configuration this group has
    /// dropped.
    pub(crate) moved: BTreeMap<ChannelId, u64>,
    pub(crate) ordered_ranges: BTreeMap<ChannelId, OrderedRange>,
    pub(crate) closings: Closings,
    pub(crate) level: Level,
    pub(crate) marks: Marks,
}

impl Rules {
    /// The configurations in force.
    #[must_use]
    pub const fn configurations(&self) -> &Arc<Configurations> {
        &self.configurations
    }

    #[must_use]
    pub const fn level(&self) -> Level {
        self.level
    }

    /// The part of the channel's chain that the group had ordered when these `Rules` were copied from the group's
    /// state.
    #[must_use]
    pub fn ordered_range(&self, channel: &ChannelId) -> Option<OrderedRange> {
        self.ordered_ranges.get(channel).copied()
    }

    /// The channel names under which the group has closed a chain, or has votes to close one.
    #[must_use]
    pub const fn closings(&self) -> &Closings {
        &self.closings
    }

    /// Whether the group can order the command's envelopes, or this node can pass them on to a later group. If not,
    /// their frontend has missed that the channel moved to another group or was closed, and must get no
    /// acknowledgement.
    ///
    /// `keeps` says whether the node still orders a moved channel in a later group. `has_left` says whether the node
    /// knows that the chain has left, which the group's state does not show after a disaster recovery.
    #[must_use]
    pub fn can_carry(
        &self,
        command: &Command,
        has_left: impl Fn(&ChannelId) -> bool,
        keeps: impl Fn(&ChannelId) -> bool,
    ) -> bool {
        let (Command::Envelopes { channel, sequence, .. } | Command::Config { channel, sequence, .. }) = command else {
            return true;
        };
        *sequence >= self.closings.base(channel)
            && self
                .ordered_range(channel)
                .is_none_or(|it| if it.is_moved { keeps(channel) } else { !has_left(channel) })
    }

    /// Whether the config sequence that a request names is in force or has been. `sequence` includes the offset that
    /// requests add once an earlier chain of this name was closed.
    #[must_use]
    pub fn has_reached(&self, channel: &ChannelId, sequence: u64) -> bool {
        let in_force = self.configurations.get(channel).map(|config| config.sequence());
        let in_force = in_force.or_else(|| self.moved.get(channel).copied());
        sequence.checked_sub(self.closings.base(channel)).is_none_or(|sequence| in_force >= Some(sequence))
    }

    /// Checks the form of a request body, and that the configurations permit its content. `members` has the keys to
    /// verify consents to a new rule level; without it, every command that raises the level is rejected.
    ///
    /// # Errors
    /// The first defect of the body, or [`Objection::Ahead`] if it cannot be validated here yet.
    pub fn validate(
        &self,
        body: &Bytes,
        origin: Client,
        members: Option<&Members>,
        verification: Verification,
    ) -> Result<(), Objection> {
        self.admit(body, origin, members, verification).map(drop)
    }

    /// Validates a request body as [`Self::validate`] does, and returns its commands.
    pub fn admit(
        &self,
        body: &Bytes,
        origin: Client,
        members: Option<&Members>,
        verification: Verification,
    ) -> Result<Vec<Command>, Objection> {
        self.admit_with_verified(body, origin, members, verification, &[])
    }

    /// Like [`Self::admit`], but does not verify the envelopes again that this process has verified already. `admitted`
    /// has one flag for each ordinary envelope of the body: see [`Self::admit_arriving`].
    pub fn admit_with_verified(
        &self,
        body: &Bytes,
        origin: Client,
        members: Option<&Members>,
        verification: Verification,
        admitted: &[bool],
    ) -> Result<Vec<Command>, Objection> {
        let commands = command::decode(body.clone()).map_err(CommandReject::from)?;
        let parts = self.parts(&commands, origin, members, admitted)?;
        validate_parts(parts, &self.configurations, self.level, verification).map(|()| commands)
    }

    /// Like [`Self::admit`], for a body that comes from its frontend and not from a member. A valid body may be
    /// refused, so no vote may depend on the result.
    ///
    /// `admitted` has one flag for each ordinary envelope of the body, in order: whether this process has verified the
    /// envelope under the configuration that the body names.
    pub fn admit_arriving(
        &self,
        body: &Bytes,
        origin: Client,
        verification: Verification,
        admitted: &[bool],
    ) -> Result<Vec<Command>, Objection> {
        let commands = command::decode(body.clone()).map_err(CommandReject::from)?;
        let parts = self.parts(&commands, origin, None, admitted)?;
        for (channel, sequence, what) in &parts {
            if let Ordered::Config(envelope) = what
                && let Some(config) = self.configurations.get(channel).filter(|it| it.sequence() == *sequence)
                && let Err(why) = cost::check_arriving(self.level, config, envelope)
            {
                let reject = ConfigTransactionReject::Orderable(why.into()).into();
                return Err(Objection::NotPermitted { channel: channel.clone(), index: 0, reject });
            }
        }
        validate_parts(parts, &self.configurations, self.level, verification).map(|()| commands)
    }

    /// The configuration that a command names, if it is in force.
    #[must_use]
    pub fn in_force(&self, channel: &ChannelId, sequence: u64) -> Option<&Arc<ChannelConfig>> {
        let config = self.configurations.get(channel).filter(|_| !self.moved.contains_key(channel))?;
        (sequence.checked_sub(self.closings.base(channel)) == Some(config.sequence())).then_some(config)
    }

    fn parts<'a>(
        &self,
        commands: &'a [Command],
        origin: Client,
        members: Option<&Members>,
        mut admitted: &[bool],
    ) -> Result<Vec<Part<'a>>, Objection> {
        let named = read(commands, origin, members, self.marks, self.level)?;
        let mut parts = Vec::with_capacity(named.len());
        for (channel, sequence, mut what) in named {
            if let Ordered::Envelopes(envelopes) = &mut what {
                let admitted = admitted.split_off(..envelopes.len()).unwrap_or_default();
                envelopes.retain(|(index, _)| admitted.get(*index) != Some(&true));
            }
            if !self.has_reached(&channel, sequence) {
                return Err(Objection::Ahead { channel, sequence });
            }
            // Validate nothing for a chain that was closed, because its envelopes are skipped. Nor for a channel that
            // has moved, because its new group validates the envelopes.
            let sequence = sequence.checked_sub(self.closings.base(&channel));
            if let Some(sequence) = sequence.filter(|_| !self.moved.contains_key(&channel)) {
                parts.push((channel, sequence, what));
            }
        }
        Ok(parts)
    }
}

impl From<Configurations> for Rules {
    fn from(configurations: Configurations) -> Self {
        Self { configurations: Arc::new(configurations), ..Self::default() }
    }
}

fn validate_parts(
    parts: Vec<Part<'_>>,
    configurations: &Configurations,
    level: Level,
    verification: Verification,
) -> Result<(), Objection> {
    for (channel, sequence, what) in parts {
        let config = configurations.get(&channel).filter(|config| config.sequence() >= sequence);
        let Some(config) = config else { return Err(Objection::Ahead { channel, sequence }) };
        if config.sequence() > sequence {
            continue;
        }
        let permitted = match what {
            Ordered::Envelopes(envelopes) => first_not_permitted(config, envelopes, verification),
            Ordered::Config(envelope) if cost::check_transaction(level, config, &envelope).is_err() => None,
            Ordered::Config(envelope) => match config_transaction::verify(config, &envelope) {
                Ok(next) => (!level.allows(config, &next)).then_some((0, EnvelopeReject::FirstMark)),
                Err(reject) => Some((0, reject.into())),
            },
        };
        if let Some((index, reject)) = permitted {
            return Err(Objection::NotPermitted { channel, index, reject });
        }
    }
    Ok(())
}

/// Why a body is not admitted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Objection {
    /// The body is malformed: no correct sender sends it.
    #[error(transparent)]
    Form(#[from] CommandReject),
    /// The body names a configuration that is not in force here yet, and may not exist.
    #[error("config sequence {sequence} of channel {channel} is not in force here yet")]
    Ahead { channel: ChannelId, sequence: u64 },
    /// No correct frontend admits this envelope under the configuration that its command names.
    #[error("envelope {index} for channel {channel}: {reject}")]
    NotPermitted {
        channel: ChannelId,
        /// The envelope's position in its command, from 0.
        index: usize,
        reject: EnvelopeReject,
    },
}

/// Why a replica rejects a body regardless of the state of its channels.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CommandReject {
    /// The body is not a list of commands.
    #[error("malformed request body: {0}")]
    Body(#[from] CommandError),
    /// A command to order envelopes holds none.
    #[error("a group for channel {channel} holds no envelope")]
    NoEnvelopes { channel: ChannelId },
    /// An envelope of the body may not be ordered.
    #[error("envelope {index} for channel {channel}: {reject}")]
    Envelope {
        channel: ChannelId,
        /// The envelope's position in its command, from 0.
        index: usize,
        reject: EnvelopeReject,
    },
    /// A frontend sent a command that only replicas may send, or the group's rule level does not allow the command.
    #[error("a frontend may only have envelopes ordered")]
    NotAllowed,
    /// A command to raise the group's rule level lacks a member's valid signed consent.
    #[error("not all members have consented to the level")]
    Consents,
    /// The config block in a vote to open this channel is not valid for the channel.
    #[error("block to open channel {channel} with: {reject}")]
    Genesis { channel: ChannelId, reject: Box<ConfigBlockReject> },
}

/// The first envelope that the configuration does not permit, with its index.
fn first_not_permitted(
    config: &ChannelConfig,
    envelopes: Vec<(usize, CheckedEnvelope<'_>)>,
    verification: Verification,
) -> Option<(usize, EnvelopeReject)> {
    if filters::is_in_maintenance(config) {
        return Some((0, EnvelopeReject::Maintenance));
    }
    if verification == Verification::Frontends {
        return None;
    }
    let (mut indices, mut decoded) = (Vec::with_capacity(envelopes.len()), Vec::with_capacity(envelopes.len()));
    for (index, envelope) in envelopes {
        indices.push(index);
        match envelope.decode() {
            Ok(envelope) => decoded.push(envelope),
            Err(reject) => return Some((index, reject)),
        }
    }
    let mut results = indices.into_iter().zip(filters::check_all(config, &decoded, None));
    results.find_map(|(index, result)| Some((index, result.err()?.into())))
}

/// The content of a well-formed command.
enum Ordered<'a> {
    /// The envelopes that still need verification, each with its position in the command.
    Envelopes(Vec<(usize, CheckedEnvelope<'a>)>),
    Config(Box<Envelope>),
}

/// A command's channel, config sequence and content.
type Part<'a> = (ChannelId, u64, Ordered<'a>);

fn read<'a>(
    commands: &'a [Command],
    origin: Client,
    members: Option<&Members>,
    marks: Marks,
    level: Level,
) -> Result<Vec<Part<'a>>, CommandReject> {
    commands.iter().filter_map(|command| read_command(command, origin, members, marks, level).transpose()).collect()
}

fn read_command<'a>(
    command: &'a Command,
    origin: Client,
    members: Option<&Members>,
    marks: Marks,
    level: Level,
) -> Result<Option<Part<'a>>, CommandReject> {
    match (command, origin) {
        (Command::Envelopes { channel, sequence, envelopes }, _) => {
            Ok(Some((channel.clone(), *sequence, Ordered::Envelopes(read_envelopes(channel, envelopes)?))))
        }
        (Command::Config { channel, sequence, envelope }, _) => match admit_config(channel, envelope.clone()) {
            Ok(envelope) => Ok(Some((channel.clone(), *sequence, Ordered::Config(Box::new(envelope))))),
            Err(reject) => Err(CommandReject::Envelope { channel: channel.clone(), index: 0, reject }),
        },
        (_, Client::Frontend(_)) => Err(CommandReject::NotAllowed),
        (Command::CutAfterTimeout { .. } | Command::HandOver { .. }, Client::Replica(_)) => Ok(None),
        (Command::RaiseLevel { level, consents }, Client::Replica(_)) => {
            let is_agreed = members.is_some_and(|members| members.all_consent(*level, consents));
            if is_agreed { Ok(None) } else { Err(CommandReject::Consents) }
        }
        (Command::CloseChain { .. }, Client::Replica(_)) if level.refuses_closing() => Err(CommandReject::NotAllowed),
        (Command::CloseChain { .. }, Client::Replica(_)) => Ok(None),
        (Command::OpenChannel { .. } | Command::TakeUpChannel { .. }, _) if !level.reads_every_opening_vote() => {
            Ok(None)
        }
        (Command::OpenChannel { channel, genesis }, Client::Replica(_)) => {
            ConfigBlock::genesis(channel, genesis.clone())
                .and_then(|block| marks.admit(&block.config))
                .map(|()| None)
                .map_err(|reject| CommandReject::Genesis { channel: channel.clone(), reject: Box::new(reject) })
        }
        (Command::TakeUpChannel { channel, config_block, tip, ordered }, Client::Replica(_)) => {
            Opening::at_tip(channel, config_block.clone(), *tip, ordered.clone())
                .and_then(|opening| marks.admit(opening.config()))
                .map(|()| None)
                .map_err(|reject| CommandReject::Genesis { channel: channel.clone(), reject: Box::new(reject) })
        }
    }
}

fn read_envelopes<'a>(
    channel: &ChannelId,
    envelopes: &'a [Bytes],
) -> Result<Vec<(usize, CheckedEnvelope<'a>)>, CommandReject> {
    if envelopes.is_empty() {
        return Err(CommandReject::NoEnvelopes { channel: channel.clone() });
    }
    let mut checked = Vec::with_capacity(envelopes.len());
    for (index, envelope) in envelopes.iter().enumerate() {
        let refuse = |reject| CommandReject::Envelope { channel: channel.clone(), index, reject };
        checked.push((index, CheckedEnvelope::new(channel, envelope).map_err(refuse)?));
    }
    Ok(checked)
}
