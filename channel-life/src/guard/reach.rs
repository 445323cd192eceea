//! Checks that the running nodes match the consenters that an update names, so that their group can order after it.
//!
//! Connections that are already open hide a wrong address or key until the nodes restart, and then no update can
//! correct it. So each node is probed anew, whatever an earlier configuration says of it.
//!
//! A refusal is final only if it rests on what nodes have shown. If it rests on missing answers, it is undecided.

use blockcutter::update_rule::consenters::name;
use fabric_channel::{ChannelConfig, Consenter};
use mod_smart::{ReplicaId, View, Voters};

use super::refusal::Refusal;
use crate::founding::can_begin;

/// What a frontend has found out about a consenter of the next configuration.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ConsenterProbe {
    /// The result of a TLS handshake with the consenter's address.
    pub handshake: Handshake,
    /// Whether the present group has this consenter, with the same address and TLS keys.
    pub is_unchanged: bool,
    /// The state of the frontend's connection to this node as a member of the present group.
    pub session: Session,
}

/// The result of dialling a consenter's address.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Handshake {
    /// No TLS handshake has completed in time.
    #[default]
    None,
    /// The server at the consenter's address has the TLS key that the configuration names.
    NamedKey,
    /// The server at the consenter's address has shown another TLS key than the configuration names.
    OtherKey,
}

/// What a frontend's existing connection to a node shows about the keys that an update names for that node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Session {
    /// The frontend has no session with the node.
    #[default]
    None,
    /// The session is open, and nothing in it contradicts the configuration.
    Stands,
    /// The node answers, but has not reported its TLS client key. A node with a wrong key could not report it.
    UnknownClientKey,
    /// The node has reported another TLS client key than the configuration names.
    OtherClientKey,
    /// The node at the consenter's address is a member with another enrolment key.
    OtherSigningKey,
}

/// Whether an update changes a consenter's id, key, address or TLS keys. If so, the consenters must be dialled before
/// the update is submitted.
#[must_use]
pub fn needs_probes(current: &ChannelConfig, next: &ChannelConfig) -> bool {
    let described = |it: &Consenter| {
        let keys = [it.pinned_certificate(), &it.client_tls_cert, &it.server_tls_cert].map(|it| it.spki_der().clone());
        (it.id, it.address(), keys)
    };
    !current.consenters().iter().map(described).eq(next.consenters().iter().map(described))
}

/// Checks that enough consenters are reachable for an update that moves the channel to the new group `view`. Such a
/// group needs `n - f` members to begin, and a crash-only group needs all (docs/internals/recovery.md#a-new-group). The
/// `founders`, the consenters that stay, may be enough if the group is tried out before the move.
///
/// # Errors
/// The consenters that are missing, and the remedy.
pub fn check_move(view: &View, founders: Voters, probes: &[(&Consenter, ConsenterProbe)]) -> Result<(), Refusal> {
    check_or_undecided(probes, |probes| {
        check(probes, ConsenterProbe::absence_from_move, |there| can_begin(view, founders, there))
    })
}

/// Checks an update that gives members of the group `view` other addresses or TLS keys. An unchanged node that is
/// merely down does not count against the update. One node may always differ from what the update names, or a small
/// group could never change a key.
///
/// # Errors
/// The consenters that would be cut off, and the remedy.
pub fn check_relink(view: &View, probes: &[(&Consenter, ConsenterProbe)]) -> Result<(), Refusal> {
    let absence = |it: ConsenterProbe| it.absence().filter(|_| !it.is_unchanged || it.session != Session::None);
    check_or_undecided(probes, |probes| {
        let misnamed = probes.iter().filter(|(_, it)| absence(*it).is_some()).count();
        check(probes, absence, |there| misnamed <= 1 || view.is_quorum(there))
    })
}

fn check_or_undecided<'c>(
    probes: &[(&'c Consenter, ConsenterProbe)],
    check: impl Fn(&[(&'c Consenter, ConsenterProbe)]) -> Result<(), String>,
) -> Result<(), Refusal> {
    check(probes).map_err(|why| Refusal::new(why, check(&at_best(probes)).is_ok()))
}

fn at_best<'c>(probes: &[(&'c Consenter, ConsenterProbe)]) -> Vec<(&'c Consenter, ConsenterProbe)> {
    probes.iter().map(|(consenter, seen)| (*consenter, seen.at_best())).collect()
}

fn check(
    probes: &[(&Consenter, ConsenterProbe)],
    absence: impl Fn(ConsenterProbe) -> Option<&'static str>,
    suffice: impl FnOnce(Voters) -> bool,
) -> Result<(), String> {
    let there = (0..).zip(probes).filter(|(_, (_, it))| absence(*it).is_none());
    if suffice(there.map(|(at, _)| ReplicaId(at)).collect()) {
        return Ok(());
    }
    let missing: Vec<String> =
        probes.iter().filter_map(|(consenter, it)| Some(name(consenter) + absence(*it)?)).collect();
    let (count, found) = (probes.len(), probes.len() - missing.len());
    let mut why = format!(
        "it would leave the channel without a live quorum: of its {count} consenters {found} are in reach, which is too \
         few; not in reach: {}. Send the update again once they answer at these addresses. Start the nodes that do not \
         run, and join new ones with the present config block first",
        missing.join(", ")
    );
    if probes.iter().any(|(_, it)| absence(*it).is_some() && it.suggests_wrong_key()) {
        why += ". Where a node has another key, check the certificates and the address that the update names. Change keys \
                or addresses of one consenter at a time, and restart its node with what the channel then names before you \
                change the next. ";
        why += match count {
            2 => "To give one of two consenters a new key, remove it, restart its node with that key, and add it again",
            _ => {
                "If that is not enough, first start the node at its new address and with its new keys, and send the update \
                 to another one"
            }
        };
    }
    Err(why)
}

impl ConsenterProbe {
    /// Why the consenter could not take part in a new group. Like [`Self::absence`], but accepts an unchanged member
    /// whose TLS client key is unknown: one that has just restarted may have no link yet, and the trial run of the new
    /// group shows whether its key is right.
    fn absence_from_move(self) -> Option<&'static str> {
        self.absence().filter(|_| !self.is_unchanged || self.session != Session::UnknownClientKey)
    }

    /// Why the consenter could not take part, as text to append to its name. `None` if it could.
    const fn absence(self) -> Option<&'static str> {
        match (self.session, self.handshake) {
            (Session::OtherClientKey, _) => Some(" (its node has another TLS client key)"),
            (Session::OtherSigningKey, _) => Some(" (its node has another enrolment key)"),
            (_, Handshake::OtherKey) => {
                Some(" (a server answers there, but with another key than that of the named TLS server certificate)")
            }
            (_, Handshake::None) => Some(" (no answer)"),
            (Session::UnknownClientKey, _) => Some(" (its node has no link that shows its TLS client key)"),
            (Session::None, _) if self.is_unchanged => {
                Some(" (its node answers, but has given this orderer no session in the present group)")
            }
            (Session::Stands | Session::None, Handshake::NamedKey) => None,
        }
    }

    fn suggests_wrong_key(self) -> bool {
        self.handshake == Handshake::OtherKey || !matches!(self.session, Session::None | Session::Stands)
    }

    /// This probe result in the best case: every answer that the node has not given is assumed to be good.
    fn at_best(self) -> Self {
        if self.handshake == Handshake::OtherKey {
            return self;
        }
        let session = match self.session {
            Session::None | Session::UnknownClientKey => Session::Stands,
            shown => shown,
        };
        Self { handshake: Handshake::NamedKey, session, ..self }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::assert_matches;

    use fabric_proto::common::Block;
    use mod_smart::GroupId;
    use prost::Message as _;

    use super::*;

    const WELL: ConsenterProbe =
        ConsenterProbe { handshake: Handshake::NamedKey, is_unchanged: true, session: Session::Stands };
    const DOWN: ConsenterProbe = ConsenterProbe { session: Session::None, ..PAUSED };
    const PAUSED: ConsenterProbe = ConsenterProbe { handshake: Handshake::None, ..WELL };
    const MOVED: ConsenterProbe = ConsenterProbe { is_unchanged: false, ..PAUSED };
    const FOLLOWING: ConsenterProbe = ConsenterProbe { session: Session::None, ..WELL };
    const STARTED_FIRST: ConsenterProbe = ConsenterProbe { is_unchanged: false, ..FOLLOWING };
    const MISNAMED_BEFORE: ConsenterProbe = ConsenterProbe { handshake: Handshake::OtherKey, ..WELL };
    const MISNAMED: ConsenterProbe = ConsenterProbe { is_unchanged: false, ..MISNAMED_BEFORE };
    const CLIENT_KEY: ConsenterProbe = ConsenterProbe { session: Session::OtherClientKey, ..WELL };
    const UNLINKED: ConsenterProbe = ConsenterProbe { session: Session::UnknownClientKey, ..WELL };
    const UNPROVEN: ConsenterProbe = ConsenterProbe { is_unchanged: false, ..UNLINKED };
    const SIGNING_KEY: ConsenterProbe = ConsenterProbe { session: Session::OtherSigningKey, ..STARTED_FIRST };
    const SERVER_KEY: ConsenterProbe = ConsenterProbe { session: Session::None, ..MISNAMED };

    type Check = fn(&View, &[(&Consenter, ConsenterProbe)]) -> Result<(), Refusal>;

    fn judged(check: Check, probes: &[ConsenterProbe]) -> Result<(), Refusal> {
        let genesis = include_bytes!("../../../fabric-channel/tests/data/bft/genesis.block");
        let config = ChannelConfig::from_block(&Block::decode(&genesis[..]).unwrap()).unwrap();
        let probes: Vec<_> = config.consenters().iter().zip(probes.iter().copied()).collect();
        check(&View::flat(GroupId([1; 32]), probes.len()).unwrap(), &probes)
    }

    #[test]
    fn a_new_group_counts_only_nodes_that_could_begin_it() {
        let check_move: Check = |view, probes| check_move(view, Voters::NONE, probes);
        for absent in
            [DOWN, PAUSED, MOVED, FOLLOWING, MISNAMED, MISNAMED_BEFORE, CLIENT_KEY, UNPROVEN, SIGNING_KEY, SERVER_KEY]
        {
            assert_eq!(judged(check_move, &[WELL, WELL, STARTED_FIRST, absent]), Ok(()));
            assert!(judged(check_move, &[WELL, WELL, absent]).is_err());
            let why = judged(check_move, &[WELL, WELL, SIGNING_KEY, absent]).unwrap_err().to_string();
            assert!(why.contains("of its 4 consenters 2 are in reach") && why.contains("consenter 4 at"), "{why}");
        }
        assert_eq!(judged(check_move, &[WELL, WELL, UNLINKED]), Ok(()));
    }

    #[test]
    fn silence_is_no_verdict_and_casts_no_doubt_on_a_key() {
        let check_move: Check = |view, probes| check_move(view, Voters::NONE, probes);
        for (check, silent) in
            [(check_move, DOWN), (check_move, PAUSED), (check_move, FOLLOWING), (check_relink, PAUSED)]
        {
            let verdict = judged(check, &[WELL, WELL, silent, silent]);
            assert_matches!(verdict, Err(Refusal::Undecided(ref why)) if !why.contains("key"));
            assert_matches!(judged(check, &[WELL, WELL, MISNAMED, silent]), Err(Refusal::Undecided(_)));
        }
    }

    #[test]
    fn keys_that_nodes_have_shown_are_a_verdict_whoever_else_is_silent() {
        let check_move: Check = |view, probes| check_move(view, Voters::NONE, probes);
        for shown in [MISNAMED, CLIENT_KEY, SIGNING_KEY, SERVER_KEY] {
            for check in [check_move, check_relink] {
                let verdict = judged(check, &[WELL, PAUSED, shown, shown]);
                assert_matches!(verdict, Err(Refusal::Stops(ref why)) if why.contains("check the certificates"));
            }
        }
    }

    #[test]
    fn a_second_node_is_named_otherwise_only_when_the_first_is_what_the_channel_says() {
        for second in [MISNAMED, MOVED, CLIENT_KEY, UNPROVEN] {
            for first in [WELL, DOWN, STARTED_FIRST] {
                assert_eq!(judged(check_relink, &[WELL, WELL, second, first]), Ok(()));
            }
            for first in [MISNAMED, PAUSED, MISNAMED_BEFORE, CLIENT_KEY, UNLINKED, UNPROVEN] {
                assert!(judged(check_relink, &[WELL, WELL, second, first]).is_err());
            }
            assert_eq!(judged(check_relink, &[second]), Ok(()), "a lone node can change its keys");
        }
    }
}
