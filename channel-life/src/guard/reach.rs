//! Whether the nodes that run are the consenters that an update names, so that their group can order after it.
//!
//! Open links hide a wrong address or key until the nodes restart, and then no update can correct it. So what counts is
//! how each node is found now, and not what an earlier configuration says of it.

use fabric_channel::{ChannelConfig, Consenter};
use mod_smart::{ReplicaId, View, Voters};

use super::Known;
use super::certifying::check_without;
use super::roll::name;
use crate::trial::{can_begin, founders};

/// What a frontend has found out about a consenter of the next configuration.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Sighting {
    /// Does its TLS server key answer at its address?
    pub answers: bool,
    /// Does the present group have it, with this address and these TLS keys?
    pub is_unchanged: bool,
    /// What the frontend has of it as a member of the present group.
    pub session: Session,
}

/// A frontend's session with the node that a consenter names.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Session {
    /// There is none.
    #[default]
    None,
    /// It stands, and nothing in it contradicts the configuration.
    Stands,
    /// The node answers, but has not told its TLS client key. A wrong one would keep it from telling.
    UnknownClientKey,
    /// The node has told of another TLS client key.
    OtherClientKey,
    /// The node at its address has it as a member with another enrolment key.
    OtherSigningKey,
    /// It is no member, and the server at its address shows another TLS key.
    OtherServerKey,
}

/// Whether an update changes a member, an address or a TLS key.
#[must_use]
pub fn needs_sightings(current: &ChannelConfig, next: &ChannelConfig) -> bool {
    let described = |it: &Consenter| {
        let keys = [it.pinned_certificate(), &it.client_tls_cert, &it.server_tls_cert].map(|it| it.spki_der().clone());
        (it.id, it.address(), keys)
    };
    !current.consenters().iter().map(described).eq(next.consenters().iter().map(described))
}

/// Checks an update that moves the channel to the group `view`. It needs `n - f` members to begin, and a crash-only one
/// needs all (docs/internals/recovery.md#a-new-group). In a trial, the `founders` may be enough.
///
/// # Errors
/// Who is missing, and the remedy.
pub fn check_move(view: &View, founders: Voters, sightings: &[(&Consenter, Sighting)]) -> Result<(), String> {
    check(sightings, Sighting::absence_from_move, |there| can_begin(view, founders, there))
}

/// Checks a move that gets no trial, as beside an earlier release: those who are seen must also be able to certify
/// blocks. On type BFT a new node shows only its TLS key here, so blocks must not need its signature.
///
/// # Errors
/// Who is missing, and the remedy.
pub fn check_untried(
    view: &View,
    (current, next): (&ChannelConfig, &ChannelConfig),
    known: Known<'_>,
    sightings: &[(&Consenter, Sighting)],
) -> Result<(), String> {
    check_move(view, Voters::NONE, sightings)?;
    // A change to type BFT pins other keys of the same nodes, and has a check of its own.
    let is_bft = current.consenters().iter().chain(next.consenters()).all(|it| it.identity.is_some());
    let staying = founders(current, next);
    let absent = view.replicas().zip(sightings).filter_map(|(member, (it, seen))| {
        let unchecked = (is_bft && !staying.contains(member)).then_some(UNCHECKED_KEY);
        Some((it.id, name(it) + seen.absence_from_move().or(unchecked)?))
    });
    let (ids, reasons): (Vec<u32>, Vec<String>) = absent.unzip();
    check_without(next, known, &ids, &reasons)
}

/// Checks an update that gives members of the group `view` other addresses or TLS keys. A node that is only down takes
/// nothing from it. One node may always be named otherwise than it runs, or a small group could change no key.
///
/// # Errors
/// Who would be cut off, and the remedy.
pub fn check_relink(view: &View, sightings: &[(&Consenter, Sighting)]) -> Result<(), String> {
    let absence = |it: Sighting| it.absence().filter(|_| !it.is_unchanged || it.session != Session::None);
    let misnamed = sightings.iter().filter(|(_, it)| absence(*it).is_some()).count();
    check(sightings, absence, |there| misnamed <= 1 || view.is_quorum(there))
}

fn check(
    sightings: &[(&Consenter, Sighting)],
    absence: impl Fn(Sighting) -> Option<&'static str>,
    suffice: impl FnOnce(Voters) -> bool,
) -> Result<(), String> {
    let there = (0..).zip(sightings).filter(|(_, (_, it))| absence(*it).is_none());
    if suffice(there.map(|(at, _)| ReplicaId(at)).collect()) {
        return Ok(());
    }
    let missing: Vec<String> =
        sightings.iter().filter_map(|(consenter, it)| Some(name(consenter) + absence(*it)?)).collect();
    let last_resort = match sightings.len() {
        2 => "To give one of two consenters a new key, remove it, restart its node with that key, and add it again",
        _ => {
            "If that is not enough, first start the node at its new address and with its new keys, and send the update to \
             another one"
        }
    };
    Err(format!(
        "it would leave the channel without a live quorum: of its {} consenters {} are in reach, which is too few; not in \
         reach: {}. Where a node has another key, check the certificates and the address that the update names. Start the \
         nodes that do not run, and join new ones with the present config block first. Change keys or addresses of one \
         consenter at a time, and restart its node with what the channel then names before you change the next. \
         {last_resort}",
        sightings.len(),
        sightings.len() - missing.len(),
        missing.join(", ")
    ))
}

impl Sighting {
    /// A member that has just restarted may lack a link yet, and the trial shows whether its key is right.
    fn absence_from_move(self) -> Option<&'static str> {
        self.absence().filter(|_| !self.is_unchanged || self.session != Session::UnknownClientKey)
    }

    /// What is said after the name of a consenter that could not take part; none if it could.
    const fn absence(self) -> Option<&'static str> {
        match self.session {
            Session::UnknownClientKey => Some(" (its node has no link that shows its TLS client key)"),
            Session::OtherClientKey => Some(" (its node has another TLS client key)"),
            Session::OtherSigningKey => Some(" (its node has another enrolment key)"),
            Session::OtherServerKey => {
                Some(" (a server answers there, but with another key than that of the named TLS server certificate)")
            }
            Session::Stands if !self.answers => Some(" (its node has another address or TLS server key)"),
            Session::None if !self.answers => Some(""),
            Session::None if self.is_unchanged => Some(" (its node answers, but is not in the present group)"),
            Session::Stands | Session::None => None,
        }
    }
}

const UNCHECKED_KEY: &str = " (its enrolment key cannot be checked beside an earlier release: upgrade all nodes first, or \
                             bring in one new key at a time while all other consenters run)";

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use fabric_proto::common::Block;
    use mod_smart::GroupId;
    use prost::Message as _;

    use super::*;

    const WELL: Sighting = Sighting { answers: true, is_unchanged: true, session: Session::Stands };
    const DOWN: Sighting = Sighting { answers: false, session: Session::None, ..WELL };
    const FOLLOWING: Sighting = Sighting { session: Session::None, ..WELL };
    const STARTED_FIRST: Sighting = Sighting { is_unchanged: false, ..FOLLOWING };
    const MISNAMED_BEFORE: Sighting = Sighting { answers: false, ..WELL };
    const MISNAMED: Sighting = Sighting { is_unchanged: false, ..MISNAMED_BEFORE };
    const CLIENT_KEY: Sighting = Sighting { session: Session::OtherClientKey, ..WELL };
    const UNLINKED: Sighting = Sighting { session: Session::UnknownClientKey, ..WELL };
    const UNPROVEN: Sighting = Sighting { is_unchanged: false, ..UNLINKED };
    const SIGNING_KEY: Sighting = Sighting { session: Session::OtherSigningKey, ..STARTED_FIRST };
    const SERVER_KEY: Sighting = Sighting { session: Session::OtherServerKey, ..MISNAMED };

    type Check = fn(&View, &[(&Consenter, Sighting)]) -> Result<(), String>;

    fn judged(check: Check, sightings: &[Sighting]) -> Result<(), String> {
        let genesis = include_bytes!("../../../fabric-channel/tests/data/bft/genesis.block");
        let config = ChannelConfig::from_block(&Block::decode(&genesis[..]).unwrap()).unwrap();
        let sightings: Vec<_> = config.consenters().iter().zip(sightings.iter().copied()).collect();
        check(&View::flat(GroupId([1; 32]), sightings.len()).unwrap(), &sightings)
    }

    #[test]
    fn a_new_group_counts_only_nodes_that_could_begin_it() {
        let check_move: Check = |view, sightings| check_move(view, Voters::NONE, sightings);
        for absent in [DOWN, FOLLOWING, MISNAMED, MISNAMED_BEFORE, CLIENT_KEY, UNPROVEN, SIGNING_KEY, SERVER_KEY] {
            assert_eq!(judged(check_move, &[WELL, WELL, STARTED_FIRST, absent]), Ok(()));
            assert!(judged(check_move, &[WELL, WELL, absent]).is_err());
            let why = judged(check_move, &[WELL, WELL, SIGNING_KEY, absent]).unwrap_err();
            assert!(why.contains("of its 4 consenters 2 are in reach") && why.contains("consenter 4 at"), "{why}");
        }
        assert_eq!(judged(check_move, &[WELL, WELL, UNLINKED]), Ok(()));
    }

    #[test]
    fn a_second_node_is_named_otherwise_only_when_the_first_is_what_the_channel_says() {
        for second in [MISNAMED, CLIENT_KEY, UNPROVEN] {
            for first in [WELL, DOWN, STARTED_FIRST] {
                assert_eq!(judged(check_relink, &[WELL, WELL, second, first]), Ok(()));
            }
            for first in [MISNAMED, MISNAMED_BEFORE, CLIENT_KEY, UNLINKED, UNPROVEN] {
                assert!(judged(check_relink, &[WELL, WELL, second, first]).is_err());
            }
            assert_eq!(judged(check_relink, &[second]), Ok(()), "a lone node can change its keys");
        }
    }
}
