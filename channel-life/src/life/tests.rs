//! Scripts that tell the life of a channel at one node. Each line is a step, as [`told`] spells it.
#![allow(clippy::unwrap_used)]

use std::assert_matches;
use std::sync::Arc;
use std::time::Duration;

use fabric_proto::ChannelId;
use fabric_proto::block::Tip;
use mod_smart::{GroupId, InstanceId};

use super::*;
use crate::name_reuse::{Holders, Occupant};
use crate::notes::{DepartureKind, Note, Notes};

const GENESIS: Tip = Tip { number: 0, header_hash: [7; 32] };
const FIRST: GroupId = GroupId([1; 32]);
const SECOND: GroupId = GroupId([2; 32]);
const QUIESCENCE_TIME: Duration = Duration::from_secs(300);

fn ch() -> ChannelId {
    ChannelId::new("ch").unwrap()
}

fn span(number: u64, group: GroupId) -> Span {
    Span {
        founded_at: Tip { number, ..GENESIS },
        has_begun: false,
        group,
        configured: group,
        members: group,
        is_member: true,
        has_folder: false,
        is_given_up: false,
        has_other_orderers: true,
        may_close: true,
    }
}

/// A ledger with its genesis block.
fn new_chain() -> Survey {
    Survey { genesis: GENESIS.header_hash, height: 1, next: 1, spans: vec![span(0, FIRST)], ..Survey::default() }
}

/// A ledger whose last block, number 5, has moved the chain to a second group.
fn moved_chain(has_folder: bool) -> Survey {
    let spans = vec![Span { has_begun: true, has_folder, ..span(0, FIRST) }, span(5, SECOND)];
    Survey { height: 6, next: 6, spans, ..new_chain() }
}

fn noting(notes: impl IntoIterator<Item = Note>, survey: Survey) -> Survey {
    let mut all = Notes::default();
    notes.into_iter().for_each(|note| all.add(note));
    Survey { notes: Arc::new(all), ..survey }
}

fn told(steps: &[Step]) -> String {
    let group = |id: &GroupId| if *id == FIRST { "first" } else { "second" };
    let note = |note: &Note| match note {
        Note::Begun(id) => format!("note that {} has begun", group(id)),
        Note::Base(_, _, base) => format!("note base {base}"),
        Note::Removed(_) => "note the removal".to_owned(),
        Note::TakenUp(_) => "forget the removal".to_owned(),
    };
    let word = |step: &dyn std::fmt::Debug| format!("{step:?}").split(['(', ' ']).next().unwrap().to_owned();
    let line = |step: &Step| match step {
        Step::Channel(_, ChannelStep::Note(it) | ChannelStep::TryNote(it)) => note(it),
        Step::Channel(_, ChannelStep::Order { group: id, opening, arrival, .. }) => {
            format!("order in {} ({opening:?}, {arrival:?})", group(id))
        }
        Step::Channel(_, ChannelStep::Follow { relay: Some(span), .. }) => format!("relay to span {span}"),
        Step::Channel(_, ChannelStep::Follow { why, .. }) => format!("follow ({why:?})"),
        Step::Channel(_, step) => word(step),
        Step::Group(_, GroupStep::VoteOnClosing(_, closes)) => format!("vote {closes}"),
        Step::Group(id, step) => format!("{} {}", word(step), group(id)),
        step => word(step),
    };
    steps.iter().map(line).collect::<Vec<_>>().join("; ")
}

struct Node(Life);

impl Node {
    fn started(found: Survey) -> (Self, String) {
        let mut life = Life::new(QUIESCENCE_TIME, Scope::Ordered);
        let steps = life.on(Input::Start(vec![(ch(), Found::Joined(found))]));
        (Self(life), told(&steps))
    }

    fn joining() -> Self {
        let mut node = Self(Life::new(QUIESCENCE_TIME, Scope::Ordered));
        node.on(Input::Join { channel: ch(), had_ledger: false }, "KeepJoinBlock; OpenLedger; Survey");
        node
    }

    #[track_caller]
    fn on(&mut self, input: Input, steps: &str) {
        assert_eq!(told(&self.0.on(input)), steps);
    }

    #[track_caller]
    fn finds(&mut self, survey: Survey, steps: &str) {
        self.on(Input::Surveyed(ch(), survey), steps);
    }

    #[track_caller]
    fn sees(&mut self, event: Event, steps: &str) {
        self.on(Input::Event(ch(), self.role_period(), event), steps);
    }

    #[track_caller]
    fn at(&mut self, seconds: u64, running: &[GroupState], steps: &str) {
        self.on(Input::Tick(Duration::from_secs(seconds), running.to_vec()), steps);
    }

    fn role_period(&self) -> RolePeriod {
        self.0.channels[&ch()].role_period
    }
}

fn idle(id: GroupId) -> GroupState {
    let (delivered, closing_votes) = (InstanceId(9), Vec::new());
    GroupState { id, delivered, links: 3, is_busy: false, holds_requests: false, is_noted: true, closing_votes }
}

fn name(occupant: Option<Occupant>, base: u64, holders: Holders) -> Input {
    Input::Name(ch(), NameState { occupant, base, holders, may_close: true })
}

#[test]
fn a_join() {
    let mut node = Node::joining();
    node.finds(new_chain(), "order in first (Vote, Here)");
    node.at(1, &[GroupState { is_noted: false, ..idle(FIRST) }], "NoteBegun first");
    node.at(1000, &[idle(FIRST)], "");
    node.on(Input::Join { channel: ch(), had_ledger: true }, "Refuse");
}

#[test]
fn a_join_that_fails_leaves_nothing() {
    let mut node = Node::joining();
    node.finds(new_chain(), "order in first (Vote, Here)");
    node.on(
        Input::Failed(ch(), Failure::Token(String::new())),
        "Leave; Refuse; BeginRemoval; DeleteLedger; EndRemoval; Forget",
    );
    node.on(Input::Forgotten(ch()), "");
    assert_eq!(node.0.may_join(&ch()), Ok(()));
}

#[test]
fn a_chain_that_was_not_taken_over_does_not_begin_again_until_it_is_removed() {
    let mut node = Node(Life::new(QUIESCENCE_TIME, Scope::Ordered));
    let found = vec![(ch(), Found::NotTakenOver("its files are unreadable".to_owned()))];
    node.on(Input::Start(found), "Gather; ShowNotTakenOver; StartGathered");
    assert_eq!(node.0.may_join(&ch()), Ok(()));
    assert_matches!(node.0.may_join_at_genesis(&ch(), None), Err(Refusal::Failed(why)) if why.contains("unreadable"));
    node.on(Input::Remove(ch()), "ShowRemoving; SpendTakeover; Leave; SetLedgerAside; note the removal; Forget");
    node.on(Input::Forgotten(ch()), "");
    assert_eq!(node.0.may_join_at_genesis(&ch(), None), Ok(()));
}

#[test]
fn a_chain_of_which_only_the_log_is_left_does_not_begin_again() {
    let life = Life::new(QUIESCENCE_TIME, Scope::Ordered);
    assert_eq!(life.may_join(&ch()), Ok(()));
    let refusal = life.may_join_at_genesis(&ch(), Some("wal/ch is left"));
    assert_matches!(refusal, Err(Refusal::Failed(why)) if why.contains("wal/ch"));
}

#[test]
fn a_move_and_the_rest_of_the_former_group() {
    let (mut node, _) = Node::started(new_chain());
    let before = node.role_period();
    node.sees(Event::Moved, "LetMove; Survey");
    node.finds(moved_chain(true), "note that first has begun; Remember; NoteLeft; order in second (Vote, Moving)");
    node.on(Input::Event(ch(), before, Event::Moved), "");
    let holding = GroupState { holds_requests: true, ..idle(FIRST) };
    node.at(10, std::slice::from_ref(&holding), "");
    node.at(400, &[holding], "");
    node.at(401, &[GroupState { delivered: InstanceId(10), ..idle(FIRST) }], "");
    node.at(701, &[GroupState { delivered: InstanceId(10), ..idle(FIRST) }], "Sleep first");
}

#[test]
fn a_move_waits_for_its_certificate_and_for_the_token() {
    let (mut node, steps) = Node::started(Survey { next: 5, ..moved_chain(true) });
    assert_eq!(steps, "Gather; note that first has begun; order in first (Past, Here); StartGathered");
    node.sees(Event::Moved, "LetMove; Survey");
    node.finds(noting([Note::Begun(FIRST)], moved_chain(true)), "Remember; NoteLeft; order in second (Vote, Moving)");
    node.on(Input::Failed(ch(), Failure::Token(String::new())), "AwaitToken");
    node.sees(Event::TokenSigns, "Survey");
}

#[test]
fn a_move_that_the_system_has_failed_is_tried_again_until_it_fails_otherwise() {
    let (mut node, _) = Node::started(new_chain());
    node.sees(Event::Moved, "LetMove; Survey");
    for second in [100, 200] {
        node.on(Input::Failed(ch(), Failure::System(String::new())), "Leave; ShowFailed");
        node.at(second, &[], "");
        node.at(second + 9, &[], "");
        node.at(second + 10, &[], "Survey");
    }
    node.on(Input::Failed(ch(), Failure::Other(String::new())), "Leave; ShowFailed");
    [300, 400].into_iter().for_each(|second| node.at(second, &[], ""));
}

#[test]
fn a_ledger_that_the_system_does_not_open_at_the_start_is_tried_again() {
    let mut node = Node(Life::new(QUIESCENCE_TIME, Scope::Ordered));
    let found = Found::Unreadable(Failure::System(String::new()));
    node.on(Input::Start(vec![(ch(), found)]), "Gather; Leave; ShowFailed; StartGathered");
    node.at(0, &[], "");
    node.at(10, &[], "Survey");
    node.finds(new_chain(), "order in first (Vote, Here)");
}

#[test]
fn a_restore() {
    let (mut node, steps) = Node::started(moved_chain(false));
    assert_eq!(
        steps,
        "Gather; note that first has begun; Remember; NoteLeft; order in second (Vote, Here); StartGathered"
    );
    [(0, "Inquire first"), (1, ""), (2, "Inquire first"), (5, "")]
        .into_iter()
        .for_each(|(at, steps)| node.at(at, &[], steps));
    node.on(Input::CanReadmit(FIRST), "Rejoin first");
    node.at(6, &[idle(FIRST)], "");
    node.on(Input::CanReadmit(FIRST), "");
}

#[test]
fn a_former_group_that_falls_asleep_before_the_readmission_is_asked_for_again() {
    let (mut node, _) = Node::started(moved_chain(true));
    let silent = [GroupState { is_noted: false, ..idle(FIRST) }];
    node.at(1, &silent, "NoteBegun first");
    node.at(301, &silent, "NoteBegun first; Sleep first");
    node.at(302, &[], "Inquire first");
}

#[test]
fn a_restored_node_that_is_no_consenter_any_more_asks_for_its_former_group() {
    let mut node = Node::joining();
    node.finds(Survey::default(), "follow (Onboarding)");
    node.sees(Event::Onboarded, "Survey");
    let mut left = moved_chain(false);
    left.spans[1].is_member = false;
    node.finds(left, "note that first has begun; Remember; NoteLeft; follow (NoMember)");
    node.at(1, &[], "Inquire first");
}

#[test]
fn a_restore_from_before_a_move_whose_group_is_gone() {
    let (mut node, _) = Node::started(new_chain());
    node.sees(Event::Ended, "NoteLeft; Leave; EndTakeover; Survey");
    let mut ended = new_chain();
    ended.left.add(ended.genesis, FIRST, DepartureKind::Ended);
    node.finds(ended, "follow (Left)");
    node.sees(Event::Promoted, "Survey");
}

/// The survey as seen by a process that is a consenter of none of its spans.
fn from_outside(mut survey: Survey) -> Survey {
    survey.spans.iter_mut().for_each(|span| span.is_member = false);
    survey
}

#[test]
fn a_follower_ends_its_takeover_when_a_group_has_gone_on_unless_it_may_have_to_vote() {
    let mark = Some(crate::notes::Mark::Asking(0));
    let (mut node, steps) = Node::started(Survey { mark, ..from_outside(new_chain()) });
    assert!(!steps.contains("EndTakeover"), "{steps}");
    node.sees(Event::Continued, "EndTakeover");
    let (mut onboarding, _) = Node::started(Survey { mark, ..Survey::default() });
    onboarding.sees(Event::Continued, "");
}

#[test]
fn a_frontend_joins_with_a_later_block_and_keeps_its_clients_through_a_move() {
    let mut node = Node(Life::new(QUIESCENCE_TIME, Scope::Frontend));
    node.on(Input::Join { channel: ch(), had_ledger: false }, "KeepJoinBlock; OpenLedger; Survey");
    node.finds(Survey::default(), "follow (Onboarding)");
    node.sees(Event::Onboarded, "Survey");
    node.finds(from_outside(new_chain()), "relay to span 0");
    node.sees(Event::Moved, "LetMove; Survey");
    node.finds(from_outside(moved_chain(false)), "relay to span 1");
}

#[test]
fn a_follower_that_serves_clients_stops_relaying_before_it_orders() {
    let mut node = Node(Life::new(QUIESCENCE_TIME, Scope::Followed));
    node.on(
        Input::Start(vec![(ch(), Found::Joined(from_outside(new_chain())))]),
        "Gather; relay to span 0; StartGathered",
    );
    node.sees(Event::Moved, "LetMove; Survey");
    let mut added = moved_chain(false);
    added.spans[0].is_member = false;
    node.finds(added, "NoteLeft; Leave; order in second (Vote, Here)");
}

#[test]
fn a_recovery() {
    let fenced = |survey| Survey { fenced: [FIRST].into(), ..survey };
    let (mut node, steps) =
        Node::started(fenced(Survey { spans: vec![Span { has_folder: true, ..span(0, FIRST) }], ..new_chain() }));
    assert_eq!(steps, "Gather; follow (Fenced); StartGathered");
    node.sees(Event::Promoted, "Survey");
    let mut recovered = fenced(moved_chain(true));
    (recovered.spans[0].has_begun, recovered.spans[0].is_given_up) = (false, true);
    node.finds(recovered, "note that first has begun; NoteLeft; order in second (Vote, Here)");
}

#[test]
fn a_node_that_took_no_part_in_a_recovery_gives_the_recovered_chain_to_the_new_group_only() {
    let mut recovered = moved_chain(true);
    recovered.spans[0] = Span { has_folder: true, has_begun: false, is_given_up: true, ..recovered.spans[0] };
    let (node, steps) = Node::started(recovered);
    assert_eq!(steps, "Gather; note that first has begun; NoteLeft; order in second (Vote, Here); StartGathered");
    assert_eq!([FIRST, SECOND].map(|group| node.0.departures().has(&ch(), group)), [true, false]);
}

#[test]
fn a_group_that_only_a_removed_chain_has_left_sleeps_with_its_requests() {
    let mut anew = new_chain();
    anew.left.add([9; 32], SECOND, DepartureKind::Moved);
    let (mut node, _) = Node::started(anew);
    let holding = [GroupState { holds_requests: true, ..idle(SECOND) }];
    node.at(0, &holding, "");
    node.at(300, &holding, "Sleep second");
}

#[test]
fn a_removal_and_a_name_that_is_used_again() {
    let (mut node, _) = Node::started(new_chain());
    let removal =
        "ShowRemoving; SpendTakeover; BeginRemoval; Leave; SetLedgerAside; note the removal; EndRemoval; Forget";
    node.on(Input::Remove(ch()), removal);
    node.on(Input::Failed(ch(), Failure::System(String::new())), "Leave; ShowNotRemoved; Refuse");
    assert_eq!(node.0.may_join(&ch()), Err(Refusal::Removing));
    node.on(Input::Remove(ch()), removal);
    let (mut node, old) = (Node::joining(), Some(Occupant { opened_at: GENESIS, has_blocks: true, is_moved: false }));
    node.finds(noting([Note::Removed(ch())], new_chain()), "StartGroup; LookAtName");
    node.on(name(old, 0, Holders::Unknown), "HoldBack; vote false");
    node.at(1, &[idle(FIRST)], "LookAtName");
    node.on(name(old, 0, Holders::Nobody), "HoldBack; vote true");
    node.on(name(None, 1, Holders::Nobody), "DropBacklog; note base 1; forget the removal; Survey");
    node.finds(new_chain(), "order in first (Vote, Here)");
}

#[test]
fn a_removal_that_a_start_finishes_keeps_the_blocks() {
    let mut node = Node(Life::new(QUIESCENCE_TIME, Scope::Ordered));
    node.on(Input::ResumeRemoval(ch()), "SetLedgerAside; note the removal; EndRemoval");
}

#[test]
fn a_vote_to_close_a_chain_is_withdrawn_when_the_chain_turns_up() {
    let (mut node, _) = Node::started(new_chain());
    node.at(1, &[GroupState { closing_votes: vec![ch()], ..idle(FIRST) }], "vote false");
}

#[test]
fn a_restored_node_that_replays_a_closed_chain_begins_again_once() {
    let (mut node, _) = Node::started(new_chain());
    let other =
        Some(Occupant { opened_at: Tip { header_hash: [8; 32], ..GENESIS }, has_blocks: true, is_moved: false });
    node.sees(Event::Refused, "Leave; LookAtName");
    node.on(name(other, 0, Holders::Somebody), "ShowRefused; vote false");
    node.on(
        name(None, 3, Holders::Somebody),
        "DeleteLedger; OpenLedger; DropBacklog; note base 3; forget the removal; Survey",
    );
    node.finds(noting([Note::Base(FIRST, ch(), 3)], new_chain()), "order in first (Vote, Here)");
    node.sees(Event::Refused, "Leave; LookAtName");
    node.on(name(other, 3, Holders::Somebody), "ShowRefused; vote false");
}
