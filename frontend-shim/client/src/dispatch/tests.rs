//! Four dispatchers around a simple total order, with clients of every kind and members that fail.
#![allow(clippy::disallowed_methods, clippy::unwrap_used)]

mod copies;

use std::collections::{BTreeMap, BTreeSet};

use super::*;
use crate::limits::{GATHER_MAX, GATHER_QUIET, SUBMIT_TIMEOUT};

const MS: Duration = Duration::from_millis(1);
const MEMBERS: usize = 4;
const ALL: &[usize] = &[0, 1, 2, 3];

#[derive(Clone, Debug)]
struct Copy {
    number: u64,
    channel: ChannelId,
    bytes: usize,
    /// When the client sent this copy of the envelope; `None` if a member forwarded it.
    sent: Option<Instant>,
}

impl Envelope for Copy {
    fn channel(&self) -> &ChannelId {
        &self.channel
    }

    fn bytes(&self) -> usize {
        self.bytes
    }
}

fn digest(number: u64) -> EnvelopeDigest {
    let mut digest = [0; 32];
    digest[..8].copy_from_slice(&number.wrapping_mul(0x9e37_79b9_7f4a_7c15).to_be_bytes());
    digest
}

enum Event {
    Client(Copy, Source),
    Forward(Copy, ReplicaId),
    Report(EnvelopeDigest, ReplicaId),
    Announce(Vec<EnvelopeDigest>, ReplicaId),
    Request(Digest, Vec<Copy>, usize),
    Decision(Digest, Vec<EnvelopeDigest>, usize),
}

/// The outputs of one dispatcher in one step.
#[derive(Default)]
struct Left {
    submitted: Vec<Copy>,
    abridged: usize,
    acknowledged: Vec<Copy>,
    given_up: Vec<Copy>,
    messages: Vec<(ReplicaId, Message)>,
}

enum Message {
    Forward(Copy),
    Report(EnvelopeDigest),
    Announce(Vec<EnvelopeDigest>),
}

impl Outlet<Copy> for Left {
    fn submit(&mut self, envelope: Copy) {
        self.submitted.push(envelope);
    }

    fn submit_batch(&mut self, batch: Vec<(Copy, EnvelopeDigest, Voters)>) {
        self.abridged += batch.iter().map(|(_, _, holders)| holders.len()).sum::<usize>();
        self.submitted.extend(batch.into_iter().map(|(envelope, ..)| envelope));
    }

    fn acknowledge(&mut self, envelope: Copy) {
        self.acknowledged.push(envelope);
    }

    fn give_up(&mut self, envelope: Copy) {
        self.given_up.push(envelope);
    }

    fn forward(&mut self, leader: ReplicaId, envelope: &Copy) {
        self.messages.push((leader, Message::Forward(Copy { sent: None, ..envelope.clone() })));
    }

    fn report_copy(&mut self, member: ReplicaId, digest: EnvelopeDigest) {
        self.messages.push((member, Message::Report(digest)));
    }

    fn announce(&mut self, leader: ReplicaId, digests: Vec<EnvelopeDigest>) {
        self.messages.push((leader, Message::Announce(digests)));
    }
}

/// A simulated group, which orders requests as they are made and decides them a fixed time later.
struct Group {
    now: Instant,
    dispatchers: Vec<Dispatcher<Copy>>,
    events: BTreeMap<(Instant, u64), (usize, Event)>,
    count: u64,
    leader: usize,
    block: usize,
    bytes: usize,
    hop: Duration,
    /// A member whose messages take this much longer in both directions.
    far: Option<(usize, Duration)>,
    /// How much later each member executes a decision.
    lag: [Duration; MEMBERS],
    /// Until this time nobody leads, and nothing is decided.
    leaderless_until: Option<Instant>,
    /// A member whose frontend makes no requests.
    mute: Option<usize>,
    random: fastrand::Rng,
    /// The percentage of dispatch messages that are lost.
    lost: u8,
    next: u64,
    order: Vec<u64>,
    ordered: BTreeSet<u64>,
    decided: [BTreeSet<EnvelopeDigest>; MEMBERS],
    /// How many decisions each member has executed.
    delivered: [u64; MEMBERS],
    given_up: usize,
    requests: usize,
    duplicates: usize,
    forwards: usize,
    abridged: usize,
    /// Copies that clients have sent, and that have not left a dispatcher.
    inside: usize,
    /// The longest time for which a client's copy stayed in a dispatcher.
    longest: Duration,
    /// How many copies stayed in a dispatcher for longer than a batch is gathered.
    late: usize,
}

impl Group {
    fn new(block: usize) -> Self {
        Self {
            now: Instant::now(),
            dispatchers: ALL.iter().map(|me| Dispatcher::new(ReplicaId(*me as u16), MEMBERS)).collect(),
            events: BTreeMap::new(),
            count: 0,
            leader: 0,
            block,
            bytes: 1300,
            hop: MS / 2,
            far: None,
            lag: [Duration::ZERO; MEMBERS],
            leaderless_until: None,
            mute: None,
            random: fastrand::Rng::with_seed(1),
            lost: 0,
            next: 0,
            order: Vec::new(),
            ordered: BTreeSet::new(),
            decided: Default::default(),
            delivered: [0; MEMBERS],
            given_up: 0,
            requests: 0,
            duplicates: 0,
            forwards: 0,
            abridged: 0,
            inside: 0,
            longest: Duration::ZERO,
            late: 0,
        }
    }

    fn at(&mut self, after: Duration, member: usize, event: Event) {
        self.count += 1;
        self.events.insert((self.now + after, self.count), (member, event));
    }

    /// Sends `count` envelopes of one client at intervals of `apart`, each to the members that `to` names.
    fn send(&mut self, count: u64, apart: Duration, to: impl Fn(u64) -> Vec<usize>) {
        for _ in 0..count {
            self.next += 1;
            for member in to(self.next) {
                let (channel, sent) = (ChannelId::new("ch").unwrap(), Some(self.now));
                let copy = Copy { number: self.next, channel, bytes: self.bytes, sent };
                let late = (apart / 2).min(MS) * self.random.u32(..100) / 100;
                self.inside += 1;
                self.at(late, member, Event::Client(copy, Source(member as u64)));
            }
            self.run(apart);
        }
    }

    /// Runs the group until all is decided, and resets the counters.
    fn settle(&mut self) {
        self.run(20 * MS);
        (self.requests, self.duplicates, self.forwards, self.abridged, self.longest) = (0, 0, 0, 0, Duration::ZERO);
    }

    fn finish(&mut self) {
        self.run(10_000 * MS);
        assert_eq!(self.inside, 0, "every copy leaves once");
        assert_eq!(self.ordered.len() as u64, self.next, "every envelope is ordered");
        assert!(self.longest < SUBMIT_TIMEOUT, "the relay drops what comes later: {:?}", self.longest);
    }

    fn run(&mut self, time: Duration) {
        let end = self.now + time;
        loop {
            let timers = self.dispatchers.iter().zip(0..).filter_map(|(it, member)| Some((it.deadline()?, member)));
            let (timer, event) = (timers.min(), self.events.first_key_value().map(|((at, _), _)| *at));
            match (timer, event) {
                (Some((at, member)), _) if at <= end && event.is_none_or(|event| at < event) => {
                    self.now = self.now.max(at);
                    self.step(member, None);
                }
                (_, Some(at)) if at <= end => {
                    let (_, (member, event)) = self.events.pop_first().unwrap();
                    self.now = at;
                    self.step(member, Some(event));
                }
                _ => break,
            }
        }
        self.now = end;
    }

    fn step(&mut self, member: usize, event: Option<Event>) {
        let (now, mut left, channel) = (self.now, Left::default(), ChannelId::new("ch").unwrap());
        let other = Leader::Other { replica: ReplicaId(self.leader as u16), cooperates: true };
        let leader = if member == self.leader { Leader::Own } else { other };
        let leader = if self.leaderless_for().is_zero() { leader } else { Leader::Unknown };
        let dispatcher = &mut self.dispatchers[member];
        dispatcher.follow(leader, now, &mut left);
        let theirs = ALL.iter().filter(|other| **other != member).map(|other| self.delivered[*other]).min().unwrap();
        dispatcher.on_progress(InstanceId(self.delivered[member]), InstanceId(theirs), now);
        match event {
            None => _ = dispatcher.on_wake(now, &mut left),
            Some(Event::Client(copy, source)) => {
                let digest = digest(copy.number);
                dispatcher.on_client(copy, digest, source, now, &mut left);
            }
            Some(Event::Forward(copy, from)) => {
                let digest = digest(copy.number);
                dispatcher.on_forwarded(copy, digest, from, now, &mut left);
            }
            Some(Event::Report(digest, from)) => dispatcher.on_copy_reported(digest, from, now),
            Some(Event::Announce(digests, from)) => dispatcher.on_announced(&digests, from, now, &mut left),
            Some(Event::Request(request, copies, from)) => {
                let amount = Amount { envelopes: copies.len(), bytes: copies.iter().map(|it| it.bytes).sum() };
                let digests: Vec<_> = copies.iter().filter(|_| from != member).map(|it| digest(it.number)).collect();
                dispatcher.on_request(request, &channel, amount, &digests, now, &mut left);
            }
            Some(Event::Decision(request, ordered, total)) => {
                let content = Amount { envelopes: total % self.block, bytes: 0 };
                let capacity = Amount { envelopes: self.block, bytes: 1 << 30 };
                let open = Some(OpenBlock { content, capacity, timeout: 2000 * MS });
                self.decided[member].extend(&ordered);
                self.delivered[member] += 1;
                dispatcher.on_decision([request], &ordered, [(channel, open)], now, &mut left);
            }
        }
        self.pass_on(member, left);
    }

    fn leaderless_for(&self) -> Duration {
        self.leaderless_until.map_or(Duration::ZERO, |until| until.saturating_duration_since(self.now))
    }

    fn distance(&self, member: usize) -> Duration {
        self.far.filter(|(far, _)| *far == member).map_or(Duration::ZERO, |(_, distance)| distance)
    }

    fn pass_on(&mut self, member: usize, left: Left) {
        for copy in &left.acknowledged {
            assert!(self.decided[member].contains(&digest(copy.number)), "SUCCESS for what is not ordered");
        }
        self.given_up += left.given_up.len();
        for sent in left.submitted.iter().chain(&left.acknowledged).chain(&left.given_up).filter_map(|copy| copy.sent) {
            self.inside -= 1;
            self.late += usize::from(self.now - sent > GATHER_MAX);
            self.longest = self.longest.max(self.now - sent);
        }
        let from = ReplicaId(member as u16);
        for (to, message) in left.messages {
            self.forwards += usize::from(matches!(message, Message::Forward(_)));
            let event = match message {
                Message::Forward(copy) => Event::Forward(copy, from),
                Message::Report(digest) => Event::Report(digest, from),
                Message::Announce(digests) => Event::Announce(digests, from),
            };
            if self.random.u8(..100) >= self.lost {
                self.at(self.hop + self.distance(member) + self.distance(to.index()), to.index(), event);
            }
        }
        if left.submitted.is_empty() || self.mute == Some(member) {
            return;
        }
        (self.requests, self.abridged) = (self.requests + 1, self.abridged + left.abridged);
        for Copy { number, .. } in &left.submitted {
            if self.ordered.insert(*number) { self.order.push(*number) } else { self.duplicates += 1 }
        }
        let request = Digest(digest(self.count));
        let digests: Vec<_> = left.submitted.iter().map(|it| digest(it.number)).collect();
        for to in 0..MEMBERS {
            let delay = self.distance(member) + self.distance(to);
            let after = if to == member { Duration::ZERO } else { self.hop + delay };
            // A member that lags learns of the others' requests only when it fetches their decisions.
            if to == member || self.lag[to] <= self.lag[member] {
                self.at(after, to, Event::Request(request, left.submitted.clone(), member));
            }
            let executed = self.leaderless_for() + 6 * self.hop + delay + self.lag[to];
            self.at(executed, to, Event::Decision(request, digests.clone(), self.order.len()));
        }
    }
}

/// A group whose frontends have learnt that the client sends to all.
fn with_gateway(block: usize) -> Group {
    let mut group = Group::new(block);
    group.send(50, MS, |_| ALL.to_vec());
    group.settle();
    group
}

#[test]
fn an_envelope_that_is_sent_to_all_is_submitted_once_at_any_rate() {
    for apart in [MS / 50, MS, 300 * MS] {
        let mut group = with_gateway(10);
        group.send(1000, apart, |_| ALL.to_vec());
        group.finish();
        assert_eq!((group.duplicates, group.forwards), (0, 0), "{apart:?}");
        assert!(group.longest < GATHER_MAX, "{:?}", group.longest);
    }
}

#[test]
fn a_gateway_is_learnt_also_while_its_envelopes_are_forwarded() {
    let mut group = Group::new(10);
    group.send(300, MS, |number| vec![number as usize % MEMBERS]);
    group.send(300, MS, |_| ALL.to_vec());
    group.settle();
    group.send(300, MS, |_| ALL.to_vec());
    assert_eq!((group.duplicates, group.forwards), (0, 0));
}

#[test]
fn at_light_load_there_is_one_request_for_each_block() {
    let mut group = Group::new(10);
    group.send(100, MS, |number| vec![number as usize % MEMBERS]);
    group.settle();
    group.send(1000, MS, |number| vec![number as usize % MEMBERS]);
    group.finish();
    assert!(group.requests <= 105 && group.forwards >= 740, "{} {}", group.requests, group.forwards);
    assert_eq!(group.duplicates, 0);
}

#[test]
fn a_lone_envelope_is_submitted_at_once_wherever_it_comes() {
    let mut group = Group::new(10);
    group.send(40, 4 * MS, |number| vec![number as usize / 10 % MEMBERS]);
    assert!(group.longest <= MS && group.forwards == 0, "{:?}", group.longest);
}

#[test]
fn a_batch_that_completes_no_block_leaves_after_a_pause_or_in_time() {
    let mut group = with_gateway(500);
    group.send(5, MS, |_| vec![0]);
    group.run(GATHER_QUIET);
    assert_eq!(group.inside, 0);
    group.send(200, MS, |_| vec![0]);
    assert!(group.longest <= GATHER_MAX + MS && group.requests < 15, "{:?} {}", group.longest, group.requests);
}

#[test]
fn nothing_is_forwarded_over_a_distance_or_under_heavy_load() {
    for (hop, apart) in [(20 * MS, MS), (MS / 2, MS / 20)] {
        let mut group = Group { hop, ..Group::new(10) };
        group.send(4000, apart, |_| vec![1]);
        group.forwards = 0;
        group.send(4000, apart, |_| vec![1]);
        assert_eq!(group.forwards, 0, "{hop:?}");
    }
}

#[test]
fn a_member_that_is_far_from_all_others_does_not_forward() {
    let mut group = Group { far: Some((3, 150 * MS)), ..Group::new(10) };
    group.send(500, MS, |_| vec![0]);
    group.send(2000, MS, |number| vec![[0, 3][number as usize % 2]]);
    group.finish();
    assert_eq!((group.forwards, group.duplicates), (0, 0));
}

#[test]
fn the_leader_sends_no_large_envelope_to_those_who_have_it() {
    let mut group = Group { bytes: 1 << 20, ..with_gateway(10) };
    group.send(10, 50 * MS, |_| ALL.to_vec());
    group.settle();
    group.send(20, 50 * MS, |_| ALL.to_vec());
    assert_eq!((group.abridged, group.duplicates), (20 * 3, 0));
}

#[test]
fn the_leader_does_not_wait_again_for_a_member_that_announces_nothing() {
    let mut group = Group { bytes: 1 << 20, ..with_gateway(1) };
    group.send(10, 50 * MS, |_| ALL.to_vec());
    group.send(1, 50 * MS, |_| vec![0, 1, 2]);
    group.settle();
    group.send(10, 50 * MS, |_| vec![0, 1, 2]);
    assert!(group.abridged == 20 && group.longest < GATHER_MAX, "{} {:?}", group.abridged, group.longest);
}

#[test]
fn a_member_that_announces_other_envelopes_holds_the_leader_up_ever_more_rarely() {
    let mut group = Group { bytes: 1 << 20, ..with_gateway(1) };
    group.send(10, 50 * MS, |_| ALL.to_vec());
    for _ in 0..200 {
        group.at(Duration::ZERO, 0, Event::Announce(vec![[9; 32]], ReplicaId(3)));
        group.send(1, 50 * MS, |_| vec![0, 1, 2]);
    }
    assert!((1..30).contains(&group.late), "{}", group.late);
}

#[test]
fn late_requests_of_another_frontend_stretch_the_timeout_only_so_far() {
    let mut group = with_gateway(10);
    for number in 0..30 {
        let copy = Copy { number: 1000 + number, channel: ChannelId::new("ch").unwrap(), bytes: 1, sent: None };
        let request = Digest(digest(1_000_000 + number));
        group.at(Duration::ZERO, 1, Event::Request(request, vec![copy], 0));
        group.at(1900 * MS, 1, Event::Decision(request, Vec::new(), 0));
    }
    group.run(2000 * MS);
    group.mute = Some(0);
    group.send(1, 3000 * MS, |_| vec![0, 1]);
    assert!(group.inside == 0 && group.longest < 6 * DISPATCH_TIMEOUT_MIN, "{:?}", group.longest);
}

#[test]
fn only_the_leader_may_refer_to_an_envelope_and_only_once() {
    let mut group = with_gateway(10);
    group.send(1, 5 * MS, |_| vec![2]);
    let mut refers = |member| group.dispatchers[2].refer_to(&digest(group.next), ReplicaId(member)).is_some();
    assert_eq!([refers(3), refers(0), refers(0)], [false, true, false]);
}

#[test]
fn a_change_of_one_channel_leaves_the_envelopes_of_others_waiting() {
    let mut group = with_gateway(10);
    group.send(3, 5 * MS, |_| vec![2]);
    for (channel, submitted) in [("other", Vec::new()), ("ch", vec![51, 52, 53])] {
        let mut left = Left::default();
        group.dispatchers[2].flush_channel(&ChannelId::new(channel).unwrap(), group.now, &mut left);
        assert_eq!(left.submitted.iter().map(|copy| copy.number).collect::<Vec<_>>(), submitted);
    }
}

#[test]
fn a_member_cannot_fill_the_requests_of_the_leader() {
    let mut group = Group::new(10);
    for number in 0..5000 {
        let copy = Copy { number, channel: ChannelId::new("ch").unwrap(), bytes: 10_000, sent: None };
        group.at(MS, 0, Event::Forward(copy, ReplicaId(3)));
    }
    group.run(50 * MS);
    assert!((1..60).contains(&group.order.len()), "{}", group.order.len());
}

#[test]
fn a_leader_that_withholds_envelopes_delays_them_by_a_bounded_time_and_ever_more_rarely() {
    let to_all = |_| ALL.to_vec();
    let to_a_follower = |_| vec![2];
    for to in [&to_all as &dyn Fn(u64) -> Vec<usize>, &to_a_follower] {
        let mut group = Group::new(10);
        group.send(100, MS, to);
        group.settle();
        group.mute = Some(0);
        group.send(4000, MS, to);
        assert!(group.longest < 2 * DISPATCH_TIMEOUT_MIN, "{:?}", group.longest);
        group.late = 0;
        group.send(4000, MS, to);
        assert!(group.late < 4000 * to(0).len() / 10, "{}", group.late);
        group.finish();
    }
}

#[test]
fn a_client_that_stops_sending_to_all_waits_once() {
    let mut group = with_gateway(10);
    group.send(1, 300 * MS, |_| vec![3]);
    assert!(group.longest >= DISPATCH_TIMEOUT_MIN && group.inside == 0);
    group.settle();
    group.send(20, 300 * MS, |_| vec![3]);
    assert!(group.longest <= MS);
}

#[test]
fn a_request_that_is_never_decided_acknowledges_nothing_and_holds_no_leader_up() {
    let mut group = with_gateway(1);
    let copy = Copy { number: group.next + 1, channel: ChannelId::new("ch").unwrap(), bytes: 1, sent: None };
    for member in 0..3 {
        group.at(Duration::ZERO, member, Event::Request(Digest([9; 32]), vec![copy.clone()], 3));
    }
    group.run(MS);
    group.send(1, 10 * MS, |_| vec![0, 1, 2]);
    assert_eq!((group.inside, group.requests), (0, 1));
}

#[test]
fn the_envelopes_of_a_stream_keep_their_order_while_their_route_changes() {
    let mut group = Group::new(10);
    for apart in [MS, MS / 50, MS, 30 * MS, MS, MS / 50, MS] {
        group.send(1400, apart, |_| vec![1]);
    }
    group.leader = 2;
    group.send(600, MS, |_| vec![1]);
    group.finish();
    assert!(group.forwards > 1000 && group.order.is_sorted(), "{}", group.forwards);
}

/// `Group` checks that no SUCCESS comes early.
#[test]
fn every_copy_leaves_once_and_in_time_whatever_clients_and_leaders_do() {
    for seed in 0..20 {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut group = Group { random: random.fork(), ..Group::new(random.usize(1..40)) };
        for _ in 0..12 {
            (group.lost, group.bytes) = (random.u8(..3) * 30, [100, 1300, 70_000][random.usize(..3)]);
            if random.u8(..4) == 0 {
                group.leader = random.usize(..MEMBERS);
            }
            // Any members, and some of them twice.
            let to: Vec<_> = (0..random.usize(1..7)).map(|_| random.usize(..MEMBERS)).collect();
            let apart = [MS / 20, MS, 40 * MS][random.usize(..3)];
            group.send(random.u64(1..150), apart, |_| to.clone());
        }
        group.finish();
        assert!(group.longest < 3 * DISPATCH_TIMEOUT_MIN, "seed {seed}: {:?}", group.longest);
    }
}
