//! The lanes and the table together, before nodes that ignore the requests of some channels.

use fabric_proto::ChannelId;

use super::*;
use crate::dispatch::Envelope;
use crate::in_flight::lanes::{APART_FOR, Batch, LANE_BYTES_MAX, Lanes, Queued, Ticket};
use crate::limits::{BATCH_ENVELOPES_MAX, SUBMIT_TIMEOUT};

const STEP: Duration = Duration::from_millis(20);

#[derive(Clone, Debug)]
struct Submitted {
    /// The envelope's index in [`Frontend::submitted`].
    number: usize,
    channel: ChannelId,
    bytes: usize,
    since: Instant,
    /// Whether correct nodes ignore a request that holds this envelope, until they are repaired.
    is_refused: bool,
}

impl Envelope for Submitted {
    fn channel(&self) -> &ChannelId {
        &self.channel
    }

    fn bytes(&self) -> usize {
        self.bytes
    }
}

impl Queued for Submitted {
    fn since(&self) -> Instant {
        self.since
    }

    fn deadline(&self) -> Instant {
        self.since + SUBMIT_TIMEOUT
    }

    fn is_gathered(&self) -> bool {
        false
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    Unanswered,
    HeldAfter(Duration),
    TurnedAway,
}

/// A model of the relay, connected to three correct nodes and one that acknowledges everything.
struct Frontend {
    table: InFlight<(Ticket, Submitted), Key, TestLink>,
    lanes: Lanes<Submitted>,
    links: Vec<TestLink>,
    now: Instant,
    submitted: Vec<(Submitted, Fate)>,
    /// The requests on their way to the nodes, each with the time of its answers.
    under_way: VecDeque<(Instant, Sealed<Request>)>,
    round_trip: Duration,
    /// What correct nodes say to a request that they do not refuse.
    answer: Answer,
    is_repaired: bool,
    /// The envelopes that correct nodes hold.
    held: BTreeSet<usize>,
}

impl Frontend {
    fn new(session_window: u64, round_trip: Duration) -> Self {
        let (links, now) = ((0..4).map(|_| TestLink::default()).collect::<Vec<_>>(), Instant::now());
        let (view, frontend) = (View::flat(GROUP, 4).unwrap(), FrontendId([1; 32]));
        let origin = RequestSender { view, frontend, key: Arc::new(Key), session: SessionId(100), session_window };
        let mut table = InFlight::new(origin, links.clone(), Arc::default());
        (0..4).for_each(|node| table.on_connected(ReplicaId(node), now));
        Self {
            table,
            lanes: Lanes::default(),
            links,
            now,
            submitted: Vec::new(),
            under_way: VecDeque::new(),
            round_trip,
            answer: Answer::Held,
            is_repaired: false,
            held: BTreeSet::new(),
        }
    }

    fn submit(&mut self, channel: &str, bytes: usize, is_refused: bool) {
        let (number, channel) = (self.submitted.len(), ChannelId::new(channel).unwrap());
        let envelope = Submitted { number, channel, bytes, since: self.now, is_refused };
        self.submitted.push((envelope.clone(), Fate::Unanswered));
        self.lanes.push(envelope);
    }

    /// Lets this time pass, with an envelope at each step for each channel. Those of `bad` ones are refused.
    fn stream(&mut self, channels: &[&str], time: Duration) {
        let end = self.now + time;
        while self.now < end {
            for channel in channels {
                self.submit(channel, 100, channel.starts_with("bad"));
            }
            self.step();
        }
    }

    fn step(&mut self) {
        self.now += STEP;
        let now = self.now;
        while self.under_way.front().is_some_and(|(due, _)| *due <= now) {
            let (_, request) = self.under_way.pop_front().unwrap();
            self.answer_to(&request);
        }
        self.table.on_wake(now);
        for dropped in self.table.give_up(|(_, it)| it.deadline(), SessionId(0), now).unwrap_or_default() {
            assert!(dropped.waiters.iter().all(|(_, it)| it.deadline() <= now), "a client still waits");
            self.lanes.on_dropped(dropped.waiters[0].0, dropped.is_ignored, now);
        }
        self.lanes.expire(now);
        while let Some(Batch { id, ticket, envelopes }) = self.lanes.take(&mut self.table, up_to_a_batch(), now) {
            let body: Vec<u8> = envelopes.iter().flat_map(|it| it.number.to_be_bytes()).collect();
            let sealed = Request { id, body: body.into() }.seal(GROUP, &Key);
            let waiters = envelopes.into_iter().map(|it| (ticket, it)).collect();
            self.table.send_sealed(TestLink::frame(sealed.bytes()), &sealed, waiters, now, |_| None);
        }
        for envelope in self.lanes.turn_away() {
            self.settle(&envelope, Fate::TurnedAway);
        }
        for frame in self.links[0].frames.take() {
            let request = Sealed::<Request>::trusted(frame.slice(HEAD.len()..)).unwrap();
            self.under_way.push_back((now + self.round_trip, request));
        }
        for link in &self.links {
            link.frames.borrow_mut().clear();
            link.observed.borrow_mut().clear();
        }
    }

    fn answer_to(&mut self, request: &Sealed<Request>) {
        let Request { id, body } = request.value();
        let numbers: Vec<_> =
            body.chunks(size_of::<usize>()).map(|it| usize::from_be_bytes(it.try_into().unwrap())).collect();
        let mut answers = vec![(3, Answer::Held)];
        if self.is_repaired || !numbers.iter().any(|number| self.submitted[*number].0.is_refused) {
            answers.extend((0..3).map(|node| (node, self.answer)));
            if self.answer == Answer::Held {
                self.held.extend(numbers);
            }
        }
        for (node, answer) in answers {
            let answer = RequestAnswer { session: id.session, sequence: id.sequence, digest: request.digest(), answer };
            let Answered::Held(waiters) = self.table.on_answer(ReplicaId(node), &answer, self.now) else { continue };
            self.lanes.on_held(waiters[0].0);
            for (_, envelope) in waiters {
                assert!(self.held.contains(&envelope.number), "acknowledged, and no correct node holds it");
                self.settle(&envelope, Fate::HeldAfter(self.now.duration_since(envelope.since)));
            }
        }
    }

    fn settle(&mut self, envelope: &Submitted, fate: Fate) {
        let before = std::mem::replace(&mut self.submitted[envelope.number].1, fate);
        assert_eq!(before, Fate::Unanswered, "answered twice");
    }

    fn blocked(&self) -> Vec<&str> {
        self.lanes.blocked().map(ChannelId::as_str).collect()
    }

    /// Were there envelopes of `good` channels from this time on, and was each held within `bound`?
    fn has_relayed(&self, from: Instant, bound: Duration) -> bool {
        let due: Vec<Fate> = (self.submitted.iter())
            .filter(|(it, _)| {
                it.channel.as_str().starts_with("good") && it.since >= from && it.since + bound <= self.now
            })
            .map(|(_, fate)| *fate)
            .collect();
        !due.is_empty() && due.iter().all(|fate| matches!(fate, Fate::HeldAfter(took) if *took <= bound))
    }
}

fn up_to_a_batch() -> impl FnMut(&Submitted) -> bool {
    let mut places = 0..BATCH_ENVELOPES_MAX;
    move |_: &Submitted| places.next().is_some()
}

const fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}

#[test]
fn channels_that_the_nodes_refuse_hold_up_another_only_once() {
    // More than the table has room for.
    let names: Vec<_> = (0..REQUESTS_UNHELD_MAX + 4).map(|number| format!("bad{number}")).collect();
    let channels: Vec<_> = names.iter().map(String::as_str).chain(["good"]).collect();
    let mut frontend = Frontend::new(4096, STEP);
    frontend.stream(&channels, SUBMIT_TIMEOUT + seconds(1));
    let from = frontend.now;
    frontend.stream(&channels, seconds(40));
    assert!(frontend.has_relayed(from, 5 * STEP));
    assert_eq!(frontend.blocked().len(), names.len());
}

#[test]
fn a_channel_stays_blocked_until_a_probe_is_held() {
    let mut frontend = Frontend::new(4096, STEP);
    frontend.stream(&["bad"], seconds(30));
    for _ in 0..150 {
        assert_eq!(frontend.blocked(), ["bad"]);
        frontend.stream(&["bad"], seconds(1));
    }
    let recent = &frontend.submitted[frontend.submitted.len() - 50..];
    assert!(recent.iter().filter(|(_, fate)| *fate != Fate::TurnedAway).count() <= 1, "only a probe waits");
    frontend.is_repaired = true;
    frontend.stream(&["bad"], SUBMIT_TIMEOUT + seconds(1));
    assert!(frontend.blocked().is_empty());
}

#[test]
fn a_channel_without_envelopes_is_not_blocked_for_ever() {
    let mut frontend = Frontend::new(4096, STEP);
    frontend.stream(&["bad"], seconds(30));
    frontend.stream(&[], APART_FOR / 2);
    assert_eq!(frontend.blocked(), ["bad"]);
    assert!(frontend.lanes.deadline().is_some(), "the relay wakes for it");
    frontend.stream(&[], APART_FOR);
    assert!(frontend.blocked().is_empty() && frontend.lanes.deadline().is_none());
}

#[test]
fn a_chain_that_leaves_under_load_blocks_no_channel() {
    let mut frontend = Frontend::new(4096, STEP);
    frontend.stream(&["bad", "good"], seconds(1));
    for _ in 0..30 {
        frontend.stream(&["good"], seconds(1));
        assert!(frontend.blocked().is_empty());
    }
}

#[test]
fn nodes_that_are_overloaded_set_no_channel_apart() {
    let mut frontend = Frontend::new(4096, STEP);
    frontend.answer = Answer::Overloaded;
    frontend.stream(&["good"], seconds(30));
    assert!(frontend.table.session > SessionId(100), "requests were given up");
    frontend.stream(&[], seconds(15));
    assert_eq!(frontend.lanes.deadline(), None);
}

#[test]
fn a_channel_returns_as_soon_as_paused_nodes_answer() {
    let mut frontend = Frontend::new(4096, seconds(600));
    frontend.stream(&["good"], seconds(30));
    frontend.stream(&[], seconds(10));
    assert_eq!(frontend.blocked(), ["good"]);
    for (due, _) in &mut frontend.under_way {
        *due = frontend.now;
    }
    frontend.step();
    assert!(frontend.blocked().is_empty());
    assert_eq!(frontend.lanes.deadline(), None, "nor is it apart");
}

#[test]
fn a_channel_returns_as_soon_as_a_correct_node_has_restarted() {
    let mut frontend = Frontend::new(4096, STEP);
    frontend.stream(&["bad"], seconds(30));
    frontend.stream(&[], seconds(10));
    for node in 0..2 {
        assert_eq!(frontend.blocked(), ["bad"], "one node may be faulty");
        frontend.table.on_connected(ReplicaId(node), frontend.now);
        frontend.step();
    }
    assert!(frontend.blocked().is_empty());
    assert_eq!(frontend.lanes.deadline(), None, "nor is it apart");
}

#[test]
fn a_channel_that_is_apart_takes_only_a_part_of_the_quota() {
    let mut frontend = Frontend::new(4096, STEP);
    frontend.submit("bad", 100, true);
    frontend.stream(&[], SUBMIT_TIMEOUT + seconds(1));
    frontend.stream(&["bad"], STEP);
    for _ in 0..10 {
        frontend.submit("bad", LANE_BYTES_MAX / 4, true);
    }
    frontend.step();
    assert_eq!(frontend.submitted.iter().filter(|(_, fate)| *fate == Fate::TurnedAway).count(), 7);
}

#[test]
fn a_refused_request_does_not_keep_the_window_shut() {
    let mut frontend = Frontend::new(64, STEP);
    frontend.submit("bad", 100, true);
    frontend.step();
    let from = frontend.now;
    frontend.stream(&["good"], seconds(15));
    assert!(frontend.has_relayed(from, 5 * STEP));
}

/// A channel of a seeded world.
struct Source {
    name: String,
    /// Steps from one envelope to the next.
    period: u32,
    /// The nodes refuse one in this many of the channel's envelopes.
    refused_one_in: Option<u32>,
}

/// In every world, [`Frontend`] also checks that correct nodes hold what is acknowledged, that no client is answered
/// twice, and that no request is dropped while a client waits for it.
#[test]
fn healthy_channels_are_relayed_within_a_bound_whatever_the_nodes_do_with_others() {
    for seed in 0..16 {
        let mut rng = fastrand::Rng::with_seed(seed);
        let mut frontend = Frontend::new(if rng.bool() { 128 } else { 4096 }, STEP * rng.u32(1..=5));
        let good = rng.u32(1..=3);
        let sources: Vec<_> = (0..good + rng.u32(1..=3))
            .map(|number| Source {
                name: format!("{}{number}", if number < good { "good" } else { "bad" }),
                period: rng.u32(1..=10),
                refused_one_in: (number >= good).then_some(if rng.bool() { 1 } else { 5 }),
            })
            .collect();
        // Each troubled channel may take a round of timeouts to show, and two more to be blocked.
        let (settled_at, repaired_at) = (frontend.now + seconds(90), frontend.now + seconds(170));
        let mut steps = 0_u32;
        while frontend.now < repaired_at + seconds(15) {
            steps += 1;
            for Source { name, period, refused_one_in } in sources.iter().filter(|it| steps.is_multiple_of(it.period)) {
                frontend.submit(name, 100, refused_one_in.is_some_and(|every| (steps / *period).is_multiple_of(every)));
            }
            frontend.is_repaired = frontend.now >= repaired_at;
            frontend.step();
            for Source { name, refused_one_in, .. } in &sources {
                let is_blocked = frontend.blocked().contains(&name.as_str());
                match refused_one_in {
                    None => assert!(!is_blocked, "seed {seed}: {name} is blocked"),
                    Some(1) if (settled_at..repaired_at).contains(&frontend.now) => {
                        assert!(is_blocked, "seed {seed}: {name} counts as served");
                    }
                    Some(_) => {}
                }
            }
        }
        assert!(frontend.has_relayed(settled_at, 2 * SESSIONS_APART), "seed {seed}");
        assert!(frontend.blocked().is_empty(), "seed {seed}: blocked after the repair");
    }
}
