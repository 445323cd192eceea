//! A group that is slow or changes its leader gets hardly any copies on top, and no envelope waits too long for that.

use super::*;

fn tiny(number: u64) -> Copy {
    Copy { number, channel: ChannelId::new("ch").unwrap(), bytes: 1, sent: None }
}

/// Envelopes 51 to 55 have reached only member 1 and are overdue. Its probe, which has 51, is never decided.
fn with_lost_probe() -> Group {
    let mut group = Group { mute: Some(1), ..with_gateway(10) };
    group.send(5, MS, |_| vec![1]);
    group.run(2 * DISPATCH_TIMEOUT_MIN);
    group.at(Duration::ZERO, 1, Event::Request(Digest([8; 32]), vec![tiny(51)], 1));
    group.mute = None;
    group.run(MS);
    assert_eq!((group.inside, group.order.len()), (4, 50));
    group
}

#[test]
fn a_slow_group_or_a_member_that_lags_adds_hardly_any_copies_to_the_load() {
    for lag_ms in [[3000_u32; MEMBERS], [0, 0, 3000, 0]] {
        let mut group = Group { lag: lag_ms.map(|ms| ms * MS), ..with_gateway(10) };
        group.send(2000, 5 * MS, |_| ALL.to_vec());
        group.finish();
        assert!(group.duplicates <= 20, "{lag_ms:?}: {}", group.duplicates);
    }
}

#[test]
fn a_member_that_the_group_has_left_behind_gives_envelopes_up_instead_of_adding_copies() {
    // Member 2 falls behind at once, or executes at half the speed until it lags by 6 s.
    for (at_once, steps) in [(6000 * MS, 0), (Duration::ZERO, 600)] {
        let mut group = with_gateway(10);
        group.lag[2] = at_once;
        for _ in 0..steps {
            group.lag[2] += 10 * MS;
            group.send(1, 10 * MS, |_| ALL.to_vec());
        }
        group.send(1500, 10 * MS, |_| ALL.to_vec());
        group.finish();
        assert!(group.duplicates <= 20 && group.given_up >= 1400, "{} {}", group.duplicates, group.given_up);
    }
}

#[test]
fn a_member_that_lags_gives_up_nothing_of_clients_that_send_only_to_it() {
    let mut group = Group { lag: [0, 0, 9000, 0].map(|ms| ms * MS), ..with_gateway(10) };
    for _ in 0..10 {
        group.send(100, 10 * MS, |_| vec![0]);
        // The second try of each waits for its first.
        let copy = Copy { sent: Some(group.now), ..tiny(group.next + 1) };
        (0..2).for_each(|_| group.at(Duration::ZERO, 2, Event::Client(copy.clone(), Source(copy.number))));
        (group.next, group.inside) = (group.next + 1, group.inside + 2);
    }
    group.finish();
    assert_eq!(group.given_up, 0);
}

/// If the whole group is slow, no quorum could answer a gateway in place of a member that gives an envelope up.
#[test]
fn a_group_that_is_slow_as_a_whole_gives_no_envelope_up() {
    let mut group = Group { lag: [6000, 6500, 7000, 7500].map(|ms| ms * MS), ..with_gateway(10) };
    group.send(1000, 10 * MS, |_| ALL.to_vec());
    group.finish();
    assert_eq!(group.given_up, 0);
}

#[test]
fn a_member_that_has_caught_up_submits_what_a_stalled_group_does_not_order() {
    let mut group = Group { lag: [0, 0, 6000, 0].map(|ms| ms * MS), ..with_gateway(10) };
    group.send(1000, 10 * MS, |_| ALL.to_vec());
    group.finish();
    (group.given_up, group.lag) = (0, [8000 * MS; MEMBERS]);
    group.send(100, 10 * MS, |_| vec![2]);
    group.finish();
    assert_eq!(group.given_up, 0);
}

#[test]
fn what_comes_during_a_leader_change_is_submitted_by_the_new_leader_alone() {
    let (mut group, change) = (with_gateway(10), 1000 * MS);
    (group.leader, group.leaderless_until) = (1, Some(group.now + change));
    group.send(2000, MS, |_| vec![1, 2, 3]);
    group.finish();
    assert!(group.duplicates <= 3, "{}", group.duplicates);
    assert!(group.longest <= change + GATHER_MAX, "{:?}", group.longest);
}

#[test]
fn without_a_leader_a_request_goes_out_at_once_and_the_next_leader_needs_no_event() {
    let mut group = Group { mute: Some(1), ..with_gateway(10) };
    (group.leader, group.leaderless_until) = (1, Some(group.now + 20 * MS));
    group.send(5, MS, |_| vec![1]);
    assert_eq!(group.inside, 4);
    group.run(15 * MS + LEADER_POLL);
    assert_eq!(group.inside, 0);
}

#[test]
fn a_leader_that_withholds_envelopes_gains_no_time_by_changing_its_session() {
    for (leaderless, cooperates) in [(MS, true), (Duration::ZERO, false)] {
        let mut group = Group { mute: Some(0), ..with_gateway(10) };
        for _ in 0..100 {
            group.send(1, 20 * MS, |_| vec![0, 1]);
            group.leaderless_until = Some(group.now + leaderless);
            let (leader, mut left) = (Leader::Other { replica: ReplicaId(0), cooperates }, Left::default());
            group.dispatchers[1].follow(if cooperates { Leader::Unknown } else { leader }, group.now, &mut left);
            group.pass_on(1, left);
        }
        group.finish();
        assert!(group.longest < 2 * DISPATCH_TIMEOUT_MIN, "{:?}", group.longest);
    }
}

/// A leader can have a channel flushed in every decision, with envelopes for one that has moved.
#[test]
fn a_leader_that_withholds_envelopes_gains_no_time_from_flushes_of_another_channel() {
    let (mut group, other) = (Group { mute: Some(0), ..with_gateway(10) }, ChannelId::new("other").unwrap());
    for _ in 0..500 {
        group.send(4, MS / 2, |_| vec![0, 1]);
        group.dispatchers[1].flush_channel(&other, group.now, &mut Left::default());
    }
    group.finish();
    assert!(group.longest < 2 * DISPATCH_TIMEOUT_MIN, "{:?}", group.longest);
}

#[test]
fn what_a_new_leader_lacks_is_submitted_soon_after_the_change_and_in_order() {
    let (mut group, change) = (with_gateway(10), 1000 * MS);
    (group.leader, group.leaderless_until) = (1, Some(group.now + change));
    group.send(500, MS, |_| vec![2]);
    group.finish();
    assert!(group.order.is_sorted());
    // The first probe has waited for the change, which lengthens the timeout.
    assert!(group.longest <= change + 7 * DISPATCH_TIMEOUT_MIN, "{:?}", group.longest);
}

#[test]
fn no_envelope_waits_until_its_client_gives_up_however_often_the_leader_changes() {
    let mut group = Group { lag: [8000 * MS; MEMBERS], ..with_gateway(10) };
    for turn in 0..200 {
        group.leader = turn % 2;
        group.send(1, 50 * MS, |_| vec![3]);
    }
    group.lag = [Duration::ZERO; MEMBERS];
    group.finish();
    assert!(group.longest <= 2 * DISPATCH_TIMEOUT_MAX + MS, "{:?}", group.longest);
}

#[test]
fn a_request_that_is_never_decided_delays_envelopes_for_long_only_if_our_own_are_slow_too() {
    for (lag, bound) in [(Duration::ZERO, 2 * DISPATCH_TIMEOUT_MIN), (6000 * MS, 2 * DISPATCH_TIMEOUT_MAX + MS)] {
        let mut group = Group { lag: [lag; MEMBERS], mute: Some(0), ..with_gateway(10) };
        let copies = (group.next + 1..=group.next + 500).map(tiny).collect();
        group.at(Duration::ZERO, 1, Event::Request(Digest([9; 32]), copies, 0));
        group.run(MS);
        group.send(500, MS, |_| vec![0, 1]);
        group.finish();
        assert!(group.longest <= bound, "{lag:?}: {:?}", group.longest);
    }
}

#[test]
fn any_later_request_of_our_own_stands_in_for_a_lost_probe() {
    let mut group = with_lost_probe();
    group.at(Duration::ZERO, 1, Event::Request(Digest([7; 32]), vec![tiny(51)], 1));
    group.at(3 * MS, 1, Event::Decision(Digest([7; 32]), vec![digest(51)], 51));
    group.run(20 * MS);
    assert_eq!(group.order[50..], [52, 53, 54, 55]);
}

#[test]
fn a_lost_probe_holds_up_no_envelope_that_comes_long_after_it() {
    let mut group = with_lost_probe();
    group.mute = Some(1);
    group.run(5 * DISPATCH_TIMEOUT_MAX);
    group.mute = None;
    group.settle();
    group.send(1, 5 * DISPATCH_TIMEOUT_MAX, |_| vec![1]);
    assert!(group.inside == 0 && group.longest < 2 * DISPATCH_TIMEOUT_MIN, "{:?}", group.longest);
}

#[test]
fn a_restored_state_answers_the_clients_of_what_it_has_ordered_and_no_others() {
    let (mut group, mut left) = (with_gateway(10), Left::default());
    group.send(4, MS, |_| vec![2]);
    group.dispatchers[2].on_restored(|_, it| [digest(51), digest(53)].contains(it), &mut left);
    group.dispatchers[2].flush(group.now, &mut left);
    let numbers = |copies: &[Copy]| copies.iter().map(|copy| copy.number).collect::<Vec<_>>();
    assert_eq!((numbers(&left.acknowledged), numbers(&left.submitted)), (vec![51, 53], vec![52, 54]));
}

#[test]
fn the_state_is_asked_once_for_each_envelope_that_waits_and_again_after_a_transfer() {
    let (mut group, mut left, asked) = (with_gateway(10), Left::default(), std::cell::Cell::new(0));
    let is_53 = |_: &ChannelId, it: &EnvelopeDigest| {
        asked.set(asked.get() + 1);
        *it == digest(53)
    };
    for _ in 0..2 {
        group.send(2, MS, |_| vec![2]);
        group.dispatchers[2].look_up(is_53, &mut left);
    }
    assert_eq!((asked.get(), left.acknowledged.len()), (4, 1));
    group.dispatchers[2].on_restored(|_, _| true, &mut left);
    assert_eq!(left.acknowledged.iter().map(|copy| copy.number).collect::<Vec<_>>(), [53, 51, 52, 54]);
}

/// Member 2, whose node learns of the others' requests only from their decisions.
struct Behind {
    dispatcher: Dispatcher<Copy>,
    now: Instant,
    left: Left,
}

const PROBE: Digest = Digest([8; 32]);
const FOREIGN: Digest = Digest([9; 32]);

impl Behind {
    /// A member to which a gateway has sent envelope 51 `tries` times. That envelope has become the probe. 100 more
    /// wait, and are not overdue.
    fn with_probe(tries: usize) -> Self {
        let mut group = with_gateway(10);
        let mut it = Self { dispatcher: group.dispatchers.remove(2), now: group.now, left: Left::default() };
        it.send(std::iter::repeat_n(51, tries));
        it.now += 1000 * MS;
        assert_eq!((it.dispatcher.on_wake(it.now, &mut it.left), it.submitted()), (1, tries));
        it.dispatcher.on_request(PROBE, &tiny(51).channel, Amount::one(1), &[], it.now, &mut it.left);
        it.send(100..200);
        assert_eq!(it.submitted(), 0);
        it
    }

    fn send(&mut self, numbers: impl Iterator<Item = u64>) {
        for number in numbers {
            self.dispatcher.on_client(tiny(number), digest(number), Source(2), self.now, &mut self.left);
        }
    }

    /// The state after the decision has envelope 51, and is asked first as in a node.
    fn execute(&mut self, requests: &[Digest], numbers: impl IntoIterator<Item = u64>) {
        let ordered: Vec<_> = numbers.into_iter().map(digest).collect();
        self.dispatcher.look_up(|_, it| *it == digest(51) || ordered.contains(it), &mut self.left);
        self.dispatcher.on_decision(requests.iter().copied(), &ordered, None, self.now, &mut self.left);
    }

    /// How many envelopes were submitted since the last call.
    fn submitted(&mut self) -> usize {
        std::mem::take(&mut self.left.submitted).len()
    }
}

#[test]
fn a_probe_that_overtakes_the_leader_has_its_client_served_at_once_until_requests_show_copies_again() {
    // A client's own repetition is no sign of the leader.
    for tries in [1, 2] {
        let mut member = Behind::with_probe(tries);
        member.execute(&[PROBE], std::iter::repeat_n(51, tries));
        member.send(200..300);
        assert_eq!((member.dispatcher.on_wake(member.now, &mut member.left), member.submitted()), (0, 200));

        // Decisions do not tell whose request held an envelope.
        member.now += 1000 * MS;
        member.execute(&[FOREIGN], 100..300);
        member.send(300..500);
        assert_eq!(member.submitted(), 200);

        let digests: Vec<_> = (300..500).map(digest).collect();
        let amount = Amount { envelopes: 200, bytes: 200 };
        member.dispatcher.on_request(FOREIGN, &tiny(0).channel, amount, &digests, member.now, &mut member.left);
        assert!(member.dispatcher.sources.sends_to_all(Source(2)));
    }
}
