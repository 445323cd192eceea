//! The verdict in each state that a channel of four consenters goes through.
#![allow(clippy::unwrap_used)]

mod lateness;

use std::collections::BTreeSet;
use std::sync::Arc;

use fabric_channel::ChannelConfig;
use fabric_proto::block::Tip;
use fabric_proto::common::Block;
use frontend_client::late_start::ConsenterAddresses;
use mod_smart::{InstanceId, ReplicaId, View};
use prost::Message as _;

use super::*;
use crate::report::MemberReport;

/// Node 1 of a BFT channel with ten blocks, with a clock.
struct World {
    monitor: ServingMonitor,
    now: Duration,
    config: Arc<ChannelConfig>,
    group: Group,
    group_id: GroupId,
    heights: Heights,
    change: fn(&mut Consenter<'_>),
}

impl World {
    fn starting() -> Self {
        let genesis = include_bytes!("../../../fabric-channel/tests/data/bft/genesis.block");
        let config = Arc::new(ChannelConfig::from_block(&Block::decode(&genesis[..]).unwrap()).unwrap());
        let (group_id, delivered) = (GroupId([1; 32]), InstanceId(20));
        let channels = BTreeSet::from([config.channel_id().clone()]);
        let report = Arc::new(MemberReport { votes: true, delivered, channels, ..MemberReport::default() });
        let group = Group {
            view: View::flat(group_id, 4).unwrap(),
            me: ReplicaId(0),
            members: (1..=4).map(|id| Member { id, presence: Presence::Reporting(report.clone()) }).collect(),
            has_begun: false,
            is_transferring: false,
            repeats_transfers: false,
            delivered,
            believed: delivered,
            executed: delivered,
            has_pending: false,
            sessions: None,
        };
        let heights = Heights { taken_up: 10, cut: 10, stored: 10, certified: 10 };
        let now = Duration::ZERO;
        Self { monitor: ServingMonitor::resumed(now), now, config, group, group_id, heights, change: |_| {} }
    }

    fn serving() -> Self {
        let mut world = Self::starting();
        assert_eq!(world.after(0), "serving");
        world
    }

    fn says(&mut self, id: usize, change: impl FnOnce(&mut MemberReport)) {
        let Presence::Reporting(report) = &mut self.group.members[id - 1].presence else { unreachable!() };
        change(Arc::make_mut(report));
    }

    fn has_block_9(&mut self, id: usize, hash: u8) {
        self.has_blocks(id, &[(9, hash)]);
    }

    /// Makes member `id` report these samples: block numbers with hashes, the tip first.
    fn has_blocks(&mut self, id: usize, blocks: &[(u64, u8)]) {
        let channel = self.config.channel_id().clone();
        let samples = blocks.iter().map(|&(number, hash)| Tip { number, header_hash: [hash; 32] }).collect();
        self.says(id, |it| _ = it.samples.insert(channel, samples));
    }

    fn leaves(&mut self, id: usize) {
        self.group.members[id - 1].presence = Presence::Away(None);
    }

    /// The state and reason after so many seconds in which nothing changes.
    fn after(&mut self, seconds: u32) -> String {
        self.look();
        for _ in 0..4 * seconds {
            self.now += Duration::from_millis(250);
            self.look();
        }
        shown(self.monitor.verdict())
    }

    fn look(&mut self) {
        let mut consenter = Consenter {
            group_id: self.group_id,
            group: Some(&self.group),
            config: Arc::clone(&self.config),
            signers: Arc::default(),
            heights: self.heights,
            is_open: true,
            has_blocks_of_group: self.heights.stored > 1,
            has_moved: false,
            has_heartbeats: true,
            is_starved: false,
            is_blocked: false,
            is_contradicted: false,
            takeover_awaits: Vec::new(),
            has_storage_failed: false,
            identity_fault: None,
            link_fault: None,
            token_fault: None,
            space_fault: None,
            write_fault: None,
        };
        (self.change)(&mut consenter);
        let evidence = Evidence { height: self.heights.certified, role: Role::Consenter(Box::new(consenter)) };
        self.monitor.judge(self.now, &evidence);
    }
}

fn shown(verdict: &Verdict) -> String {
    match verdict {
        Verdict::Waiting(it) | Verdict::Stuck(it) => format!("{} {}", verdict.state(), it.reason.label()),
        _ => verdict.state().to_owned(),
    }
}

#[test]
fn an_idle_channel_is_served_for_ever_whatever_one_member_says() {
    let lies: [fn(&mut MemberReport); 3] =
        [|it| it.votes = false, |it| it.channels.clear(), |it| it.delivered = InstanceId(u64::MAX)];
    for lie in lies {
        let mut world = World::serving();
        world.says(2, lie);
        assert_eq!(world.after(60), "serving");
    }
}

#[test]
fn members_on_another_branch_do_not_count_and_one_of_them_stops_nothing() {
    let mut world = World::serving();
    [(1, 1), (2, 1), (3, 1), (4, 2)].into_iter().for_each(|(id, hash)| world.has_block_9(id, hash));
    assert_eq!(world.after(60), "serving");
    world.has_block_9(3, 2);
    assert_eq!([world.after(0), world.after(15)], ["waiting forked", "stuck forked"]);
    assert!(world.monitor.verdict().to_string().contains("(node 3, node 4)"), "{}", world.monitor.verdict());
    world.leaves(3);
    assert_eq!(world.after(0), "waiting too_few_sign");
}

#[test]
fn orderers_with_other_blocks_explain_a_missing_quorum_and_stop_no_group_that_has_one() {
    let mut world = World::serving();
    world.change = |it| it.is_contradicted = true;
    assert_eq!(world.after(60), "serving");
    (2..=4).for_each(|id| world.leaves(id));
    assert_eq!([world.after(0), world.after(15)], ["waiting forked", "stuck forked"]);
    assert!(crate::missed_move::compares_chains(world.monitor.verdict()) && world.monitor.has_other_chain());
    world.change = |_| {};
    assert_eq!(world.after(0), "waiting no_quorum");
}

#[test]
fn a_node_that_executes_everything_and_stays_below_the_others_does_not_serve() {
    let mut world = World::serving();
    (2..=3).for_each(|id| world.has_blocks(id, &[(30, 1)]));
    assert_eq!(
        [world.after(13), world.after(2), world.after(15)],
        ["serving", "waiting fewer_blocks", "stuck fewer_blocks"]
    );
    let verdict = world.monitor.verdict().to_string();
    assert!(verdict.contains("(10 here, 31 there)") && verdict.contains("--set-aside"), "{verdict}");
    world.monitor = ServingMonitor::resumed(world.now);
    assert_eq!(world.after(0), "waiting fewer_blocks", "a restart hides nothing");
    world.heights = Heights { cut: 31, stored: 31, certified: 31, ..world.heights };
    assert_eq!(world.after(0), "serving");
}

#[test]
fn a_longer_chain_at_f_members_or_on_another_branch_stops_nothing() {
    let mut world = World::serving();
    world.has_block_9(1, 1);
    world.has_blocks(2, &[(u64::MAX, 1)]);
    assert_eq!(world.after(60), "serving");
    world.has_blocks(3, &[(30, 2), (9, 2)]);
    assert_eq!(world.after(60), "serving");

    let mut world = World::serving();
    world.group.view = View::crash_only(world.group_id, 4).unwrap();
    world.has_blocks(2, &[(30, 1)]);
    assert_eq!(world.after(60), "serving");
}

#[test]
fn a_node_that_is_always_some_seconds_below_the_others_serves() {
    let mut world = World::serving();
    for second in 0..60_u64 {
        (2..=4).for_each(|id| world.has_blocks(id, &[(9 + 100 * second, 1)]));
        let height = 10 + 100 * second.saturating_sub(10);
        world.heights = Heights { cut: height, stored: height, certified: height, ..world.heights };
        assert_eq!(world.after(1), "serving", "{second}");
    }
}

/// The seconds of a minute under load in which the node is behind. It cuts, stores and certifies each block `delays`
/// seconds after the members `ahead` have reported it.
fn seconds_behind(mut world: World, ahead: &[usize], delays: [u64; 3]) -> Vec<u64> {
    let is_behind = |second: &u64| {
        for id in ahead {
            world.has_blocks(*id, &[(9 + 100 * second, 1)]);
        }
        let [cut, stored, certified] = delays.map(|delay| 10 + 100 * second.saturating_sub(delay));
        world.heights = Heights { cut, stored, certified, ..world.heights };
        let state = world.after(1);
        assert!(state == "serving" || state == "waiting behind", "{second}: {state}");
        state != "serving"
    };
    (0..60).filter(is_behind).collect()
}

#[test]
fn the_stages_of_a_block_share_one_allowance() {
    for delays in [[6, 12, 18], [8, 16, 16], [8, 8, 16], [13, 26, 39]] {
        assert_eq!(seconds_behind(World::serving(), &[2, 3], delays), Vec::from_iter(15..60), "{delays:?}");
    }
    assert_eq!(seconds_behind(World::serving(), &[2, 3, 4], [4, 8, 13]), [0_u64; 0]);
}

#[test]
fn a_node_whose_steady_lag_is_within_the_allowance_serves_after_a_start() {
    let mut world = World::starting();
    for second in 20..80_u64 {
        (2..=4).for_each(|id| world.has_blocks(id, &[(9 + 100 * second, 1)]));
        let [cut, stored, certified] = [4, 8, 12].map(|delay| 10 + 100 * (second - delay));
        world.heights = Heights { cut, stored, certified, ..world.heights };
        let state = world.after(1);
        assert!(second < 30 || state == "serving", "{second}: {state}");
    }
}

#[test]
fn a_node_is_not_behind_f_members_or_members_that_do_not_serve_themselves() {
    assert_eq!(seconds_behind(World::serving(), &[2], [6, 12, 18]), [0_u64; 0]);
    let mut world = World::serving();
    (3..=4).for_each(|id| world.says(id, |it| it.unserved.clone_from(&it.channels)));
    assert_eq!(seconds_behind(world, &[2, 3, 4], [6, 12, 18]), [0_u64; 0]);
}

#[test]
fn a_node_that_repeats_state_transfers_does_not_serve_between_them_and_says_why() {
    let causes: [(fn(&mut World), _); 3] = [
        (|_| {}, "waiting behind"),
        (|world| (world.heights.taken_up, world.heights.cut) = (31, 31), "waiting fetching"),
        (|world| world.says(1, |it| it.votes = false), "waiting not_voting"),
    ];
    for (cause, expected) in causes {
        let mut world = World::serving();
        world.group.repeats_transfers = true;
        cause(&mut world);
        assert_eq!(world.after(60), expected);
        let verdict = world.monitor.verdict().to_string();
        assert!(verdict.contains("one state transfer after another") && verdict.contains("interval"), "{verdict}");
        world.group.repeats_transfers = false;
        assert_eq!(world.after(0), if expected == "waiting behind" { "serving" } else { expected });
    }
}

#[test]
fn a_known_cause_of_a_shorter_chain_is_not_taken_for_another_state() {
    let causes: [(fn(&mut World), _); 4] = [
        (|world| world.group.believed = InstanceId(30), "waiting behind"),
        (|world| (world.heights.taken_up, world.heights.cut) = (31, 31), "waiting fetching"),
        (|world| world.change = |it| it.is_open = false, "waiting not_open"),
        (|world| world.change = |it| it.has_moved = true, "waiting moving"),
    ];
    for (cause, expected) in causes {
        let mut world = World::serving();
        (2..=4).for_each(|id| world.has_blocks(id, &[(30, 1)]));
        cause(&mut world);
        assert_eq!(world.after(60), expected);
    }
}

#[test]
fn a_node_may_stop_only_while_the_others_do_enough_work() {
    let faults: [fn(&mut World); 9] = [
        |world| world.leaves(3),
        |world| world.says(3, |it| it.votes = false),
        |world| world.says(3, |it| it.channels.clear()),
        |world| world.says(3, |it| it.unlinked = [ReplicaId(3)].into()),
        |world| {
            [(2, 2), (3, 1)].into_iter().for_each(|(id, of)| world.says(id, |it| it.unlinked = [ReplicaId(of)].into()))
        },
        |world| world.says(3, |it| it.unlinked = [1, 3].map(ReplicaId).into()),
        |world| world.says(3, |it| it.unserved.clone_from(&it.channels)),
        |world| world.says(3, |it| it.delivered = InstanceId(19)),
        |world| [(1, 1), (3, 2)].into_iter().for_each(|(id, hash)| world.has_block_9(id, hash)),
    ];
    for fault in faults {
        let mut world = World::serving();
        assert_eq!(world.monitor.need(), None);
        fault(&mut world);
        assert_eq!(world.after(15), "serving");
        assert_eq!(world.monitor.need(), Some(&Need::Without("node 3".to_owned())));
    }
}

#[test]
fn a_member_that_returns_counts_for_a_stop_only_when_it_has_caught_up() {
    let mut world = World::serving();
    let before = world.group.members[2].presence.clone();
    world.leaves(3);
    world.after(1);
    world.group.members[2].presence = before;
    world.says(3, |it| it.delivered = InstanceId(5));
    world.after(0);
    assert!(world.monitor.need().is_some());
    world.says(3, |it| it.delivered = InstanceId(20));
    world.after(0);
    assert_eq!(world.monitor.need(), None);
}

#[test]
fn a_node_that_does_not_serve_promises_nothing_about_its_stop() {
    let mut world = World::serving();
    world.group.has_pending = true;
    assert_eq!(world.after(15), "waiting standstill");
    assert_eq!(world.monitor.need(), Some(&Need::Unknown));
}

#[test]
fn a_starting_node_serves_only_when_it_has_caught_up() {
    let mut world = World::starting();
    world.group.believed = InstanceId(30);
    assert_eq!(world.after(1), "waiting behind");
    (world.group.delivered, world.group.executed) = (InstanceId(30), InstanceId(30));
    assert_eq!(world.after(0), "serving");
}

#[test]
fn a_cause_that_can_be_computed_ends_the_service_at_once_and_names_the_members() {
    let causes: [(fn(&mut World), _); 3] = [
        (|world| world.leaves(3), "waiting no_quorum"),
        (|world| world.says(3, |it| it.votes = false), "waiting too_few_vote"),
        (|world| world.says(3, |it| it.channels.clear()), "waiting too_few_sign"),
    ];
    for (cause, expected) in causes {
        let mut world = World::serving();
        world.leaves(4);
        assert_eq!(world.after(20), "serving");
        cause(&mut world);
        assert_eq!(world.after(0), expected);
        assert!(world.monitor.verdict().to_string().contains("node 3, node 4"), "{}", world.monitor.verdict());
    }
}

#[test]
fn a_linked_node_serves_only_while_its_frontend_has_sessions_for_an_acknowledgement() {
    let mut world = World::serving();
    world.group.sessions = Some([ReplicaId(0)].into_iter().collect());
    assert_eq!(world.after(0), "waiting cut_off");
    let verdict = world.monitor.verdict().to_string();
    assert!(verdict.contains("no session with node 2, node 3, node 4"), "{verdict}");
    assert_eq!(world.after(2), "waiting cut_off");
    assert!(!world.monitor.warns_frontends());
    world.group.sessions = Some([ReplicaId(0), ReplicaId(2)].into_iter().collect());
    assert_eq!(world.after(0), "serving");
}

#[test]
fn a_node_whose_own_requests_are_ignored_does_not_serve_and_sends_no_reader_or_frontend_away() {
    let mut world = World::serving();
    world.change = |it| it.is_blocked = true;
    assert_eq!(world.after(0), "waiting blocked");
    assert_eq!(world.after(30), "waiting blocked");
    assert!(world.monitor.verdict().takes_probes() && !world.monitor.warns_frontends());
    assert_eq!(world.monitor.keeps_readers_waiting_for(Duration::MAX), None);
    world.change = |_| {};
    assert_eq!(world.after(0), "serving");
}

#[test]
fn a_channel_that_is_not_open_names_those_who_are_away_or_have_not_joined_it() {
    let mut world = World::starting();
    world.change = |it| it.is_open = false;
    world.says(3, |it| it.channels.clear());
    world.leaves(4);
    assert_eq!(world.after(1), "waiting not_open");
    assert!(world.monitor.verdict().to_string().contains("this chain: node 3, node 4)"), "{}", world.monitor.verdict());
}

#[test]
fn a_group_that_has_not_begun_names_only_those_for_whom_it_waits() {
    let mut world = World::starting();
    world.group.view = View::crash_only(world.group_id, 4).unwrap();
    (1..=3).for_each(|id| world.says(id, |it| it.votes = false));
    world.leaves(4);
    assert_eq!(world.after(1), "waiting too_few_vote");
    assert!(world.monitor.verdict().to_string().contains("have joined (node 4)"), "{}", world.monitor.verdict());
}

#[test]
fn what_no_report_shows_ends_the_service_within_fifteen_seconds() {
    let mut world = World::serving();
    world.heights = Heights { cut: 11, stored: 11, ..world.heights };
    assert_eq!(
        [world.after(13), world.after(2), world.after(15)],
        ["serving", "waiting not_certified", "stuck not_certified"]
    );
    world.heights.certified = 11;
    assert_eq!(world.after(0), "serving");

    world.group.has_pending = true;
    assert_eq!(world.after(13), "serving");
    (world.group.delivered, world.group.executed) = (InstanceId(21), InstanceId(21));
    assert_eq!(
        [world.after(13), world.after(2), world.after(15)],
        ["serving", "waiting standstill", "stuck standstill"]
    );
}

#[test]
fn a_node_whose_disk_is_slow_is_behind_although_it_advances() {
    let mut world = World::serving();
    let states: Vec<String> = (0..30)
        .map(|second| {
            world.heights =
                Heights { cut: 10 + 20 * second, stored: 10 + second, certified: 10 + second, taken_up: 10 };
            world.after(1)
        })
        .collect();
    assert_eq!([&states[10], &states[16], &states[29]], ["serving", "waiting behind", "waiting behind"]);
}

#[test]
fn a_restored_node_is_returning_until_it_has_caught_up_and_votes() {
    let mut world = World::starting();
    world.says(1, |it| (it.votes, it.delivered) = (false, InstanceId(0)));
    (world.group.delivered, world.group.executed, world.heights.cut) = (InstanceId(0), InstanceId(0), 0);
    let step = |world: &mut World| (world.after(30), world.monitor.is_returning(world.now));
    assert_eq!(step(&mut world), ("waiting not_voting".to_owned(), true));
    world.says(1, |it| it.votes = true);
    assert_eq!(step(&mut world), ("waiting behind".to_owned(), true));
    (world.group.executed, world.heights.cut, world.heights.taken_up) = (InstanceId(20), 50, 50);
    assert_eq!(step(&mut world), ("waiting fetching".to_owned(), true));
    (world.heights.stored, world.heights.certified) = (50, 50);
    assert_eq!(step(&mut world), ("serving".to_owned(), false));
}

#[test]
fn a_node_that_was_cut_off_shows_that_it_has_caught_up_before_it_serves() {
    let (mut world, linked) = (World::serving(), World::starting().group.members);
    (2..=4).for_each(|id| world.leaves(id));
    assert_eq!(world.after(1), "waiting no_quorum");
    world.group.members = linked;
    (2..=3).for_each(|id| world.says(id, |it| it.delivered = InstanceId(900)));
    assert_eq!(world.after(0), "waiting behind");
    world.group.executed = InstanceId(900);
    assert_eq!(world.after(0), "serving");
}

#[test]
fn a_channel_that_cannot_come_back_is_stuck_and_not_waited_for() {
    let mut rejoined = World::starting();
    (rejoined.heights.stored, rejoined.heights.certified) = (1, 1);
    rejoined.change = |it| it.is_starved = true;
    let mut forgotten = World::starting();
    (forgotten.heights.cut, forgotten.heights.taken_up) = (3, 0);
    for (mut world, reason) in [(rejoined, "blocks_unavailable"), (forgotten, "ledger_ahead")] {
        assert_eq!([world.after(0), world.after(15)], [format!("waiting {reason}"), format!("stuck {reason}")]);
        assert!(!world.monitor.is_returning(world.now) && world.monitor.warns_frontends());
    }
}

#[test]
fn a_ledger_ahead_of_its_group_asks_for_the_right_journals_before_a_recovery() {
    let remedy = Reason::LedgerAhead.remedy_when_stuck();
    assert!(remedy.split_once("put them back").is_some_and(|(_, rest)| rest.contains("recover it")), "{remedy}");
}

#[test]
fn envelopes_wait_during_a_move_but_not_for_a_group_that_does_not_begin() {
    let mut world = World::serving();
    world.change = |it| it.has_moved = true;
    assert_eq!(world.after(1), "moving");
    world.group_id = GroupId([2; 32]);
    world.change = |_| {};
    (1..=4).for_each(|id| world.says(id, |it| it.votes = false));
    assert_eq!([world.after(13), world.after(2)], ["moving", "waiting too_few_vote"]);

    let mut restored = World::starting();
    restored.change = |it| it.has_moved = true;
    assert_eq!(restored.after(0), "waiting moving", "it has not served the channel since its start");
}

#[test]
fn a_move_names_the_members_that_it_waits_for() {
    let mut world = World::serving();
    world.change = |it| it.has_moved = true;
    world.heights = Heights { cut: 11, stored: 11, ..world.heights };
    let said = |world: &mut World| format!("{}: {}", world.after(1), world.monitor.verdict());
    assert_eq!(said(&mut world), "moving: it is moving to another ordering group. Wait");
    world.leaves(4);
    let text = said(&mut world);
    assert!(text.starts_with("moving: ") && text.contains("this chain: node 4)"), "{text}");
    world.leaves(3);
    let text = said(&mut world);
    assert!(text.starts_with("moving: ") && text.contains("node 3, node 4). Start the missing nodes"), "{text}");
    assert_eq!(world.monitor.verdict().reason(), Some(Reason::Moving));
}

#[test]
fn a_full_disk_leaves_updates_and_readers_alone() {
    let mut world = World::serving();
    world.change = |it| it.space_fault = Some("full".to_owned());
    assert_eq!(world.after(10), "stuck no_space");
    let verdict = world.monitor.verdict();
    assert!(verdict.takes_updates() && !verdict.takes_envelopes());
    assert_eq!(world.monitor.keeps_readers_waiting_for(world.now), None);
}

#[test]
fn a_follower_is_well_only_with_all_that_its_sources_had_and_without_a_seat() {
    let verdict = |follower: Follower| {
        shown(
            ServingMonitor::resumed(Duration::ZERO)
                .judge(Duration::ZERO, &Evidence { height: 10, role: Role::Follower(follower) }),
        )
    };
    let behind = |sources| verdict(Follower { sources, ..Follower::default() });
    assert_eq!([behind(Sources::Unasked), behind(Sources::Have(10))], ["waiting pulling"; 2]);
    let addresses = ["a:1", "b:1", "c:1"].map(|address| (address.to_owned(), None));
    let hosts = ["a", "b", "c", "d"].map(|host| (host.to_owned(), None));
    let witnesses = ConsenterAddresses::new(View::flat(GroupId([1; 32]), 4).unwrap(), hosts.into(), addresses.into());
    assert_eq!(behind(Sources::of(vec![("a:1", 9), ("b:1", u64::MAX), ("c:1", 9)], Some(&witnesses))), "following");
    assert_eq!(behind(Sources::of(vec![("a:1", 10)], Some(&witnesses))), "waiting pulling");
    assert_eq!(behind(Sources::of(Vec::new(), Some(&witnesses))), "waiting no_source");
    assert_eq!(behind(Sources::Contradict), "waiting forked");
    let starved =
        |newest| verdict(Follower { is_starved: true, sources: Sources::Have(newest), ..Follower::default() });
    assert_eq!(
        [starved(9), starved(10)],
        ["following", "waiting blocks_unavailable"],
        "an idle channel starves nobody"
    );
    let full = |newest| {
        verdict(Follower {
            space_fault: Some("full".to_owned()),
            sources: Sources::Have(newest),
            ..Follower::default()
        })
    };
    assert_eq!([full(9), full(10)], ["following", "stuck no_space"]);
    let member = Follower { is_member: true, sources: Sources::Have(9), ..Follower::default() };
    assert_eq!(verdict(member.clone()), "waiting onboarding");
    assert_eq!(verdict(Follower { is_fenced: true, ..member }), "stuck fenced");
}

#[test]
fn a_follower_that_no_orderer_answers_is_told_that_it_may_have_been_removed() {
    let role = Role::Follower(Follower { sources: Sources::Silent, ..Follower::default() });
    let said =
        ServingMonitor::resumed(Duration::ZERO).judge(Duration::ZERO, &Evidence { height: 10, role }).to_string();
    assert!(said.contains("organisation was removed from the channel"), "{said}");
}

#[test]
fn a_follower_that_gains_blocks_more_slowly_than_its_sources_is_behind() {
    // The follower asks its sources twice a minute, and they gain a hundred blocks a second.
    let seconds_behind = |height_at: fn(u64) -> u64| {
        let mut monitor = ServingMonitor::resumed(Duration::ZERO);
        let is_behind = |second: &u64| {
            let follower = Follower { sources: Sources::Have(second / 30 * 3000), ..Follower::default() };
            let evidence = Evidence { height: 1 + height_at(*second), role: Role::Follower(follower) };
            shown(monitor.judge(Duration::from_secs(*second), &evidence)) == "waiting pulling"
        };
        (0..120).filter(is_behind).collect::<Vec<_>>()
    };
    assert_eq!(seconds_behind(|second| 100 * second.saturating_sub(5)), [0_u64; 0]);
    assert_eq!(seconds_behind(|second| second), Vec::from_iter(45..120));
}

#[test]
fn a_follower_of_an_idle_channel_gets_the_usual_time_for_a_new_block() {
    let mut monitor = ServingMonitor::resumed(Duration::ZERO);
    let first_behind = (0..200).find(|second| {
        let follower = Follower { sources: Sources::Have(if *second < 100 { 9 } else { 10 }), ..Follower::default() };
        !monitor.judge(Duration::from_secs(*second), &Evidence { height: 10, role: Role::Follower(follower) }).is_well()
    });
    assert_eq!(first_behind, Some(115));
}

#[test]
fn a_follower_may_stop_unless_it_is_a_consenter_by_a_block_that_it_lacks() {
    for (votes, need) in [(false, None), (true, Some(&Need::Unknown))] {
        let (mut monitor, role) =
            (ServingMonitor::joined(Duration::ZERO), Role::Follower(Follower { votes, ..Follower::default() }));
        monitor.judge(Duration::ZERO, &Evidence { height: 1, role });
        assert_eq!(monitor.need(), need);
    }
}

#[test]
fn onboarding_is_stuck_after_a_minute_without_a_block_and_goes_on_with_the_next() {
    let mut monitor = ServingMonitor::joined(Duration::ZERO);
    let mut at = |seconds, height| {
        let role = Role::Follower(Follower { is_onboarding: true, sources: Sources::Silent, ..Follower::default() });
        shown(monitor.judge(Duration::from_secs(seconds), &Evidence { height, role }))
    };
    assert_eq!([at(0, 0), at(50, 1), at(109, 1)], ["waiting onboarding"; 3]);
    assert_eq!([at(110, 1), at(111, 2)], ["stuck onboarding", "waiting onboarding"]);
}

#[test]
fn a_follower_that_gets_none_of_the_blocks_of_its_sources_is_stuck_after_a_minute() {
    let mut monitor = ServingMonitor::resumed(Duration::ZERO);
    let mut at = |seconds, height| {
        let role = Role::Follower(Follower { sources: Sources::Have(20), ..Follower::default() });
        let verdict = monitor.judge(Duration::from_secs(seconds), &Evidence { height, role });
        (shown(verdict), verdict.remedy() == Some("Wait"))
    };
    let (waiting, stuck) = (("waiting pulling".to_owned(), true), ("stuck pulling".to_owned(), false));
    assert_eq!([at(0, 10), at(59, 10)], [waiting.clone(), waiting.clone()]);
    assert_eq!([at(60, 10), at(61, 11)], [stuck, waiting]);
}

#[test]
fn a_follower_that_lacks_blocks_says_why_its_last_attempt_gave_none() {
    let said = |newest| {
        let pull_fault = Some("FORBIDDEN".to_owned());
        let role = Role::Follower(Follower { sources: Sources::Have(newest), pull_fault, ..Follower::default() });
        ServingMonitor::resumed(Duration::ZERO).judge(Duration::ZERO, &Evidence { height: 10, role }).to_string()
    };
    assert_eq!([said(9), said(10)], ["following", "this follower has not caught up yet; FORBIDDEN. Wait"]);
}

#[test]
fn a_consenter_that_cannot_write_is_stuck_until_it_can_and_a_full_disk_keeps_its_remedy() {
    let mut world = World::serving();
    world.change = |it| it.write_fault = Some("cannot write".to_owned());
    assert_eq!(world.after(0), "stuck storage");
    assert_eq!(world.monitor.verdict().cause(), Some("cannot write"));
    world.change = |it| (it.write_fault, it.space_fault) = (Some("cannot write".to_owned()), Some("full".to_owned()));
    assert_eq!(world.after(0), "stuck no_space");
    world.change = |_| {};
    assert_eq!(world.after(0), "serving");
}

#[test]
fn a_follower_that_cannot_write_is_stuck_whatever_its_sources_have_said() {
    for (is_member, sources) in [(false, Sources::Have(9)), (false, Sources::Silent), (true, Sources::Have(20))] {
        let write_fault = Some("cannot write".to_owned());
        let role = Role::Follower(Follower { is_member, sources, write_fault, ..Follower::default() });
        let mut monitor = ServingMonitor::resumed(Duration::ZERO);
        assert_eq!(shown(monitor.judge(Duration::ZERO, &Evidence { height: 10, role })), "stuck storage");
    }
}

#[test]
fn the_manual_explains_every_reason() {
    let manual = include_str!("../../../docs/monitoring.md");
    let unexplained = Reason::ALL.map(Reason::label).into_iter().filter(|it| !manual.contains(&format!("`{it}`")));
    assert_eq!(unexplained.collect::<Vec<_>>(), [""; 0]);
}
