//! The trial: a test run that shows whether a group can decide, before a channel depends on it
//! (docs/internals/membership.md#the-trial).
//!
//! ```text
//! to each member:  Inquiry  -->  MemberState  is the group lost? do enough members hold the channel?
//!                  Proposal -->  Outcome      it starts the group, votes, and sees an empty request of its own decided
//! ```
//!
//! A move of a channel to the group takes both steps. A join and a restored node take only the first.

mod messages;

use std::num::NonZeroU32;
use std::time::{Duration, SystemTime};

use fabric_channel::{ChannelConfig, Consenter, OrdererCapabilities};
use mod_smart::{ReplicaId, View, Voters};

pub use self::messages::{Inquiry, MemberState, Outcome, Proposal};
pub use crate::founding::{can_begin, founders};
use crate::guard::{Known, Refusal, check_without, name};
use crate::incarnation;

/// How long a member waits for the test decision of a new group, before a channel moves there. This is enough even if
/// the group's first two leaders are missing.
pub const TRIAL_TIME: Duration = Duration::from_secs(20);

/// What has come back from a member that was asked about a group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Reply {
    /// The member is unreachable, or has not answered.
    #[default]
    None,
    /// The member has answered.
    MemberState(MemberState),
}

/// What a node that joins a genesis block knows, without asking others, of the group that is to order the new channel.
#[derive(Clone, Copy, Debug)]
pub struct FirstGroup {
    /// Whether this node knows of a decision of the group, and whether it votes there.
    pub ours: MemberState,
    /// Whether this node has barred itself from the group in a disaster recovery.
    pub is_fenced: bool,
    /// Whether this node has seen this very chain leave the group. If so, the chain does not need the group.
    pub has_left: bool,
}

impl FirstGroup {
    /// Whether the other members must be asked if the group can still decide ([`GroupReplies::check_join`]), before this node
    /// joins the genesis block with this configuration.
    ///
    /// # Errors
    ///
    /// The join is refused whatever the members say. The text gives the cause and the remedies.
    pub fn needs_inquiry(&self, config: &ChannelConfig, now: SystemTime) -> Result<bool, String> {
        if self.is_fenced && !self.has_left {
            let advice = advice_for_genesis(config, now);
            return Err(format!("the ordering group of these consenters was given up in a recovery. {advice}"));
        }
        Ok(self.ours.has_begun && !self.has_left)
    }
}

/// What all members of a group have replied when asked for their state in it, in the order of their replica ids.
#[derive(Clone, Copy, Debug)]
pub struct GroupReplies<'a> {
    pub view: &'a View,
    pub replies: &'a [Reply],
}

impl GroupReplies<'_> {
    /// Whether the group has made a decision before, and so many members have lost its journal that it can never decide
    /// again.
    fn is_lost(&self) -> bool {
        self.view.is_believable(self.members_with(|member_state| member_state.has_begun)) && self.lacks_journals()
    }

    fn lacks_journals(&self) -> bool {
        let without_votes = self.members_with(|member_state| !member_state.votes);
        !self.view.is_quorum(self.view.replicas().filter(|member| !without_votes.contains(*member)).collect())
    }

    /// Whether the members that have replied could readmit one that has lost its journal.
    #[must_use]
    pub fn can_readmit(&self) -> bool {
        self.view.is_quorum(
            self.members_with(|member_state| member_state.has_begun && member_state.votes && member_state.is_on_call),
        )
    }

    /// Checks that a new channel with this genesis configuration may be joined, at a node that knows the group to have
    /// made decisions before. Refuses if too few members still have the group's journal.
    pub fn check_join(&self, config: &ChannelConfig, votes: bool, now: SystemTime) -> Result<(), Refusal> {
        if self.may_take_channel(votes) {
            return Ok(());
        }
        let wait = if self.view.n() > 1 { "Try again once the others run and vote. " } else { "" };
        let why = format!(
            "the ordering group of these consenters has worked before, and too few of those that run have a journal of it. \
             {wait}If the journals are lost, do not join a channel that exists, but recover it \
             (docs/disaster-recovery.md). {}",
            advice_for_genesis(config, now)
        );
        Err(Refusal::new(why, GroupReplies { view: self.view, replies: &self.at_best() }.may_take_channel(votes)))
    }

    /// Whether a node that knows the group to have made decisions may give it a new channel. If the node `votes` there,
    /// it may unless too many others say that they do not vote. Otherwise a quorum must say that it votes. A lone
    /// member is no exception: the genesis block may begin a chain that its peers still have.
    fn may_take_channel(&self, votes: bool) -> bool {
        if votes {
            return !self.lacks_journals();
        }
        self.view.is_quorum(self.members_with(|member_state| member_state.votes))
    }

    /// Does no member know of a decision of the group?
    #[must_use]
    pub fn may_be_new(&self) -> bool {
        self.members_with(|member_state| member_state.has_begun).is_empty()
    }

    /// Checks that the channel may move to this group, as far as the members' replies show: the group's journals are
    /// not lost, and enough members have the channel.
    pub fn check_move(&self, current: &ChannelConfig, next: &ChannelConfig, now: SystemTime) -> Result<(), Refusal> {
        if self.is_lost() {
            let lost = names(next, self.members_with(|member_state| !member_state.votes));
            return Err(Refusal::Stops(format!(
                "it leads to an ordering group that has worked before and cannot decide any more, because its journals \
                 are lost at {lost}. {}",
                move_elsewhere(next, now)
            )));
        }
        let holders = self.members_with(|member_state| member_state.holds_channel);
        if can_begin(self.view, founders(current, next), holders) {
            return Ok(());
        }
        let unjoined = self.members_with(|member_state| !member_state.holds_channel);
        let may_hold: Voters = self.view.replicas().filter(|member| !unjoined.contains(*member)).collect();
        let silent: Voters = may_hold.iter().filter(|member| !holders.contains(*member)).collect();
        let mut why = String::from(
            "it would leave the channel without a live quorum: too few of its consenters are known to have the channel",
        );
        if !unjoined.is_empty() {
            let names = names(next, unjoined);
            why += &format!("; it is missing at {names}: join these nodes with the present config block first");
        }
        if !silent.is_empty() {
            why += &format!("; no answer from {}: send the update again once these nodes run", names(next, silent));
        }
        Err(Refusal::new(why, can_begin(self.view, founders(current, next), may_hold)))
    }

    /// Whether an etcdraft channel with one consenter may add a second that has yet to join, without a test run of the
    /// new group, as in Fabric. The channel pauses until the newcomer joins. Any other fault must be curable at the
    /// newcomer alone, because no update passes without it. So the newcomer must have shown the one key by which the
    /// configuration knows it.
    #[must_use]
    pub fn lacks_only_a_join(&self, current: &ChannelConfig, next: &ChannelConfig) -> bool {
        let founders = founders(current, next);
        let is_ready = |(member, (consenter, reply)): (ReplicaId, (&Consenter, &Reply))| {
            let has_one_key = [&consenter.client_tls_cert, &consenter.server_tls_cert]
                .iter()
                .all(|certificate| certificate.spki_der() == consenter.pinned_key());
            let Reply::MemberState(member_state) = reply else { return false };
            !member_state.has_begun
                && if founders.contains(member) {
                    member_state.holds_channel
                } else {
                    has_one_key && !member_state.holds_channel
                }
        };
        let mut members = self.view.replicas().zip(next.consenters().iter().zip(self.replies));
        let is_second = current.consenters().len() == 1 && self.view.n() == 2 && !founders.is_empty();
        is_second && members.all(is_ready) && takes_any_orderer(current, next)
    }

    /// The replies, with the most favourable answer in place of each missing one.
    fn at_best(&self) -> Vec<Reply> {
        let well =
            Reply::MemberState(MemberState { has_begun: true, votes: true, holds_channel: true, is_on_call: true });
        self.replies.iter().map(|reply| if *reply == Reply::None { well } else { *reply }).collect()
    }

    fn members_with(&self, is_wanted: impl Fn(&MemberState) -> bool) -> Voters {
        let counts = |reply: &Reply| matches!(reply, Reply::MemberState(member_state) if is_wanted(member_state));
        self.view.replicas().zip(self.replies).filter(|(_, reply)| counts(reply)).map(|(member, _)| member).collect()
    }
}

/// Whether a new consenter whose own identity is not valid could still read the channel and sign its blocks, using an
/// identity from the present consenter's organisation.
fn takes_any_orderer(current: &ChannelConfig, next: &ChannelConfig) -> bool {
    let validation = |config: &ChannelConfig| {
        config.bundle().tree().group("Orderer").and_then(|orderer| orderer.policies.get("BlockValidation")).cloned()
    };
    let readers = next.bundle().policies().policy("/Channel/Readers");
    validation(current) == validation(next)
        && next.block_policy().policy().fewest_signers() == Some(1)
        && readers.and_then(|it| it.signers_lacking(&[], &|msp| current.is_orderer_msp(msp))).is_some_and(|it| it <= 1)
}

/// Checks the members' results of a new group's test run so far. The members that have passed must be enough to open
/// the channel, to change the leader and to certify blocks. A refusal says who has not passed and why, and gives the
/// remedy.
pub fn check_outcomes(
    view: &View,
    next: &ChannelConfig,
    known: Known<'_>,
    outcomes: &[Option<Outcome>],
    now: SystemTime,
) -> Result<(), Refusal> {
    check_passed(view, next, known, outcomes, now).map_err(|why| {
        let at_best = |outcome: &Option<Outcome>| match outcome {
            Some(Outcome(Err(Refusal::Stops(_)))) => outcome.clone(),
            _ => Some(Outcome(Ok(()))),
        };
        let at_best: Vec<_> = outcomes.iter().map(at_best).collect();
        Refusal::new(why, check_passed(view, next, known, &at_best, now).is_ok())
    })
}

fn check_passed(
    view: &View,
    next: &ChannelConfig,
    known: Known<'_>,
    outcomes: &[Option<Outcome>],
    now: SystemTime,
) -> Result<(), String> {
    let members = || view.replicas().zip(next.consenters()).zip(outcomes);
    let passed = members().filter(|(_, outcome)| matches!(outcome, Some(Outcome(Ok(())))));
    let passed: Voters = passed.map(|((member, _), _)| member).collect();
    let failed = members().filter_map(|((_, consenter), outcome)| match outcome {
        Some(Outcome(Ok(()))) => None,
        Some(Outcome(Err(why))) => Some((consenter.id, format!("{}: {why}", name(consenter)))),
        None => Some((consenter.id, format!("{}: no answer", name(consenter)))),
    });
    let (ids, reasons): (Vec<u32>, Vec<String>) = failed.unzip();
    if view.is_quorum(passed) && view.is_all_correct(passed) {
        return check_without(next, known, &ids, &reasons);
    }
    Err(format!(
        "the ordering group that it leads to has not shown that it can decide, so the channel stays where it is ({}). \
         See to these nodes and send the update again. Only if they all run, are not overloaded, and the answer stays \
         the same: {}",
        reasons.join("; "),
        move_elsewhere(next, now)
    ))
}

/// What to tell an administrator whose new channel would begin in a group that is gone.
fn advice_for_genesis(config: &ChannelConfig, now: SystemTime) -> String {
    format!(
        "For a new channel, add {} to Orderer.Capabilities in configtx.yaml, in the place of any earlier incarnation, and \
         give all nodes the one block that you make of that. Join a channel that still orders with its newest config block",
        OrdererCapabilities::incarnation_mark(advised(config, now))
    )
}

fn names(config: &ChannelConfig, members: Voters) -> String {
    members.iter().filter_map(|member| config.consenters().get(member.index())).map(name).collect::<Vec<_>>().join(", ")
}

fn advised(config: &ChannelConfig, now: SystemTime) -> NonZeroU32 {
    incarnation::unused(config, now).unwrap_or(NonZeroU32::MAX)
}

fn move_elsewhere(next: &ChannelConfig, now: SystemTime) -> String {
    let incarnation = advised(next, now);
    format!(
        "Move the channel to another group with `channel update incarnation --to {incarnation}`, and then draft this change again"
    )
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::assert_matches;

    use blockcutter::update_rule::Signers;
    use fabric_proto::common::Block;
    use mod_smart::GroupId;
    use mod_smart::settings::GroupSettings;
    use prost::Message as _;

    use super::*;

    const NEW: Reply = member_state(false, false);
    const KEEPS: Reply = member_state(true, true);
    const LOST: Reply = member_state(true, false);
    const NOT_JOINED: Reply =
        Reply::MemberState(MemberState { has_begun: false, votes: false, holds_channel: false, is_on_call: false });

    const fn member_state(has_begun: bool, votes: bool) -> Reply {
        Reply::MemberState(MemberState { has_begun, votes, holds_channel: true, is_on_call: true })
    }

    fn view(n: usize) -> View {
        View::flat(GroupId([1; 32]), n).unwrap()
    }

    fn config() -> ChannelConfig {
        let genesis = include_bytes!("../../fabric-channel/tests/data/bft/genesis.block");
        ChannelConfig::from_block(&Block::decode(&genesis[..]).unwrap()).unwrap()
    }

    fn now() -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_secs(1_800_000_000)
    }

    fn judged(replies: [Reply; 4]) -> Result<(), Refusal> {
        GroupReplies { view: &view(4), replies: &replies }.check_move(&config(), &config(), now())
    }

    #[test]
    fn a_group_is_lost_when_those_who_may_still_have_their_journals_are_no_quorum() {
        for replies in [[KEEPS, KEEPS, NEW, NEW], [LOST, LOST, LOST, Reply::None], [LOST, LOST, KEEPS, Reply::None]] {
            let remedy = "`channel update incarnation --to 1800000000`";
            assert_matches!(judged(replies), Err(Refusal::Stops(ref why)) if why.contains(remedy), "{replies:?}");
        }
        assert_eq!(judged([KEEPS, KEEPS, KEEPS, LOST]), Ok(()));
        assert!(!GroupReplies { view: &view(4), replies: &[KEEPS, KEEPS, LOST, Reply::None] }.is_lost());
    }

    #[test]
    fn a_survivor_takes_no_channel_into_a_group_that_too_many_have_forgotten() {
        let takes = |last| GroupReplies { view: &view(4), replies: &[KEEPS, KEEPS, NEW, last] }.may_take_channel(true);
        assert_eq!([NEW, Reply::None].map(takes), [false, true]);
    }

    #[test]
    fn a_refused_join_names_no_group_that_an_earlier_refusal_has_led_to() {
        let refusal = |now| {
            GroupReplies { view: &view(4), replies: &[LOST; 4] }
                .check_join(&config(), false, now)
                .unwrap_err()
                .to_string()
        };
        assert!(refusal(now()).contains("MOD_SMART_INCARNATION_1800000000 "));
        assert!(refusal(now() + Duration::from_secs(1)).contains("MOD_SMART_INCARNATION_1800000001 "));
    }

    #[test]
    fn one_byzantine_member_cannot_make_a_new_group_look_lost_or_a_lost_one_alive() {
        assert_eq!([KEEPS, LOST].map(|lie| judged([lie, NEW, NEW, NEW])), [Ok(()), Ok(())]);
        assert!(!GroupReplies { view: &view(4), replies: &[KEEPS, KEEPS, NEW, LOST] }.can_readmit());
        assert!(GroupReplies { view: &view(4), replies: &[KEEPS, KEEPS, KEEPS, LOST] }.can_readmit());
    }

    #[test]
    fn a_node_that_has_lost_a_group_gives_it_a_channel_only_beside_a_quorum_that_has_kept_it() {
        let takes =
            |last| GroupReplies { view: &view(4), replies: &[LOST, KEEPS, KEEPS, last] }.may_take_channel(false);
        assert_eq!([KEEPS, Reply::None, LOST].map(takes), [true, false, false]);
    }

    #[test]
    fn a_lone_member_that_has_lost_its_journal_begins_no_chain_again() {
        let join =
            |reply, votes| GroupReplies { view: &view(1), replies: &[reply] }.check_join(&config(), votes, now());
        assert_matches!(join(LOST, false), Err(Refusal::Stops(ref why)) if why.contains("recover it"));
        assert_eq!(join(KEEPS, true), Ok(()));
    }

    #[test]
    fn only_members_that_have_the_channel_count() {
        assert_eq!(judged([NEW, NEW, NEW, NOT_JOINED]), Ok(()));
        let names_both = |why: &str| why.contains("missing at consenter 4 at") && why.contains("from consenter 3 at");
        assert_matches!(judged([NEW, NEW, Reply::None, NOT_JOINED]), Err(Refusal::Undecided(ref why)) if names_both(why));
        assert_matches!(judged([NEW, Reply::None, NOT_JOINED, NOT_JOINED]), Err(Refusal::Stops(_)));
    }

    #[test]
    fn a_member_that_only_keeps_its_journal_readmits_nobody() {
        let view = View::flat(mod_smart::GroupId([1; 32]), 4).unwrap();
        let member = |is_on_call| {
            Reply::MemberState(MemberState { has_begun: true, votes: true, holds_channel: false, is_on_call })
        };
        let can_readmit = |last| {
            GroupReplies { view: &view, replies: &[NOT_JOINED, member(true), member(true), member(last)] }.can_readmit()
        };
        assert_eq!([true, false].map(can_readmit), [true, false]);
    }

    #[test]
    fn three_begin_without_one_only_if_that_one_is_the_newcomer() {
        let begins = |founders, there| can_begin(&view(3), Voters::from_bits(founders), Voters::from_bits(there));
        assert!(begins(0b011, 0b011) && begins(0b001, 0b111));
        assert!(!begins(0b011, 0b101) && !begins(0b111, 0b011) && !begins(0b001, 0b011));
    }

    #[test]
    fn a_trial_is_passed_by_members_that_can_change_the_leader() {
        let (passed, failed) = (Some(Outcome(Ok(()))), Some(Outcome(Err(Refusal::Stops("no disk".to_owned())))));
        let known = Known { signers: &Signers::default(), settings: &GroupSettings::default() };
        let check =
            |third| check_outcomes(&view(4), &config(), known, &[passed.clone(), passed.clone(), third, None], now());
        assert_eq!(check(passed.clone()), Ok(()));
        let why = check(failed).unwrap_err().to_string();
        assert!(why.contains(": no disk; consenter 4 at") && why.contains(": no answer)"), "{why}");
    }

    #[test]
    fn a_trial_fails_for_good_only_by_what_members_have_found_wrong() {
        let known = Known { signers: &Signers::default(), settings: &GroupSettings::default() };
        let [passed, late, wrong] =
            [Ok(()), Err(Refusal::Undecided(String::new())), Err(Refusal::Stops(String::new()))]
                .map(|it| Some(Outcome(it)));
        let check = |outcomes: [&Option<Outcome>; 4]| {
            check_outcomes(&view(4), &config(), known, &outcomes.map(Clone::clone), now())
        };
        assert_matches!(check([&late; 4]), Err(Refusal::Undecided(_)));
        assert_matches!(check([&passed, &passed, &None, &wrong]), Err(Refusal::Undecided(_)));
        assert_matches!(check([&passed, &late, &wrong, &wrong]), Err(Refusal::Stops(_)));
    }

    #[test]
    fn a_join_that_lacks_only_answers_is_undecided() {
        let join = |last| {
            GroupReplies { view: &view(4), replies: &[LOST, KEEPS, KEEPS, last] }.check_join(&config(), false, now())
        };
        assert_matches!(join(Reply::None), Err(Refusal::Undecided(_)));
        assert_matches!(join(LOST), Err(Refusal::Stops(_)));
    }
}
