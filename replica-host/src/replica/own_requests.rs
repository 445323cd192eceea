//! The requests that a replica submits for its application, as a client of its own group.
//!
//! Like any client, the replica numbers its requests, and its window of sequence numbers advances with the lowest
//! unordered one. A used number that no replica has stored would block all later ones until the process ends. So a
//! request counts as submitted only once the local replica has acknowledged it (*holds* it), and then offers it to the
//! others until it is ordered. Until then the same bytes are sent again with each new request.
//!
//! A session ends when the group evicts a long-idle client, or when it was numbered by a wrong clock. A new session
//! then starts with an open number, and the requests that were not held are submitted in it. If the replica refuses
//! even the number that it names as open, none is left: no session starts until it names a higher one.
//!
//! Orphans, the acknowledged requests of clients whose sessions have ended, are also submitted here, a few at a time.

use std::collections::BTreeMap;

use bytes::Bytes;
use mod_smart::request::NO_REQUEST;
use mod_smart::{Answer, Client, GroupId, ReplicaId, Request, RequestId, Sealed, Sequence, SessionId, Signer};

use crate::session_number::NO_SESSION_LEFT;

/// The session, the sequence numbers and the unacknowledged requests of a replica that acts as a client of its own
/// group. Not kept across restarts.
#[derive(Debug)]
pub struct OwnRequests {
    client: Client,
    session: SessionId,
    last: Sequence,
    /// Requests that the local replica has not acknowledged yet.
    not_held: BTreeMap<Sequence, Sealed<Request>>,
    /// The lowest session number that this client may still use, as the local replica last reported it.
    lowest_open: SessionId,
    /// Whether it was logged that no session number is left.
    has_logged_no_session_left: bool,
}

/// The most own requests that may be unacknowledged. Further ones are dropped: they would be refused too, and the
/// application's timers fire again.
const NOT_HELD_MAX: usize = 16;

/// Requests of clients whose sessions have ended are submitted again only while fewer own requests than this are
/// unacknowledged, to leave capacity for the application's.
const TAKEN_OVER_MAX: usize = 8;

impl OwnRequests {
    /// Starts a session without requests.
    #[must_use]
    pub const fn new(me: ReplicaId, session: SessionId) -> Self {
        let client = Client::Replica(me);
        Self {
            client,
            session,
            last: Sequence(0),
            not_held: BTreeMap::new(),
            lowest_open: SessionId(0),
            has_logged_no_session_left: false,
        }
    }

    /// Adds a request, unless too many are unacknowledged. Returns all unacknowledged requests, to be sent to every
    /// replica.
    pub fn ask(&mut self, group: GroupId, key: &dyn Signer, body: Bytes) -> Vec<Sealed<Request>> {
        self.ask_all(group, key, vec![body])
    }

    /// Adds a request for each body, as far as there is room. Returns all unacknowledged requests, each once, to be
    /// sent to every replica.
    pub fn ask_all(&mut self, group: GroupId, key: &dyn Signer, bodies: Vec<Bytes>) -> Vec<Sealed<Request>> {
        for body in bodies.into_iter().take(NOT_HELD_MAX.saturating_sub(self.not_held.len())) {
            self.add(group, key, body);
        }
        self.not_held.values().cloned().collect()
    }

    /// Whether there is capacity to submit another request of a client whose session has ended.
    #[must_use]
    pub fn has_room(&self) -> bool {
        self.not_held.len() < TAKEN_OVER_MAX
    }

    /// Adds, under this replica's name, acknowledged requests of clients whose sessions have ended. Returns the new
    /// requests, to be sent to every replica. A client gains no member's rights this way, because validation refuses a
    /// client's request with a body that only members may submit.
    pub fn take_over(
        &mut self,
        group: GroupId,
        key: &dyn Signer,
        requests: &[Sealed<Request>],
    ) -> Vec<Sealed<Request>> {
        let first = self.last.next();
        for request in requests {
            self.add(group, key, request.value().body.clone());
        }
        self.not_held.range(first..).map(|(_, request)| request.clone()).collect()
    }

    /// The unacknowledged requests, for a periodic retry.
    pub fn not_held(&self) -> Vec<Sealed<Request>> {
        self.not_held.values().cloned().collect()
    }

    /// Processes an answer of the local replica; answers to other clients are ignored. Returns whether the session has
    /// ended and another can follow. The caller then calls [`Self::begin_session`].
    #[must_use]
    pub fn on_answer(&mut self, id: RequestId, answer: Answer) -> bool {
        if id.client != self.client {
            return false;
        }
        if id.sequence == NO_REQUEST {
            self.lowest_open = id.session;
            return false;
        }
        if id.session == self.session && answer == Answer::Held {
            self.not_held.remove(&id.sequence);
        }
        id.session == self.session && answer == Answer::Stale && self.has_number_left()
    }

    /// Whether a session number above the current one may still be used. The local replica reports the lowest usable
    /// number before it reports a session as ended. Logs once if no number is left.
    fn has_number_left(&mut self) -> bool {
        let has_one = self.lowest_open > self.session;
        if !has_one && !std::mem::replace(&mut self.has_logged_no_session_left, true) {
            tracing::error!(
                "{NO_SESSION_LEFT}: this node asks for nothing any more, neither that blocks be cut in time nor that another node lead. Give its channels another set of consenters"
            );
        }
        has_one
    }

    /// Starts a session with the number `wanted`, or with the lowest usable one above it. Returns the unacknowledged
    /// requests under their new numbers, to be sent to every replica.
    pub fn begin_session(&mut self, wanted: SessionId, group: GroupId, key: &dyn Signer) -> Vec<Sealed<Request>> {
        self.session = wanted.max(self.session.next()).max(self.lowest_open);
        self.last = Sequence(0);
        for request in std::mem::take(&mut self.not_held).into_values() {
            self.add(group, key, request.value().body.clone());
        }
        self.not_held.values().cloned().collect()
    }

    fn add(&mut self, group: GroupId, key: &dyn Signer, body: Bytes) {
        self.last = self.last.next();
        let id = RequestId { client: self.client, session: self.session, sequence: self.last };
        self.not_held.insert(self.last, Request { id, body }.seal(group, key));
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use mod_smart::Signature;

    use super::*;

    struct Key;

    impl Signer for Key {
        fn sign(&self, _: &[u8]) -> Signature {
            Signature([7; 64])
        }
    }

    const GROUP: GroupId = GroupId([1; 32]);

    fn hand_over(to: u16) -> Bytes {
        format!("hand over to {to}").into()
    }

    fn numbers(requests: &[Sealed<Request>]) -> Vec<u64> {
        requests.iter().map(|request| request.value().id.sequence.0).collect()
    }

    /// A gap in the numbers would stop the session's window, and with it all cuts by time.
    #[test]
    fn a_number_that_was_refused_is_asked_for_again_with_the_same_bytes_until_it_is_held() {
        let mut own = OwnRequests::new(ReplicaId(2), SessionId(9));
        let first = own.ask(GROUP, &Key, hand_over(1));
        assert_eq!(numbers(&first), [1]);
        assert!(!own.on_answer(first[0].value().id, Answer::Overloaded));
        let both = own.ask(GROUP, &Key, hand_over(2));
        assert_eq!((numbers(&both), both[0].bytes()), (vec![1, 2], first[0].bytes()));
        assert!(!own.on_answer(both[1].value().id, Answer::Held));
        let other = RequestId { session: SessionId(8), ..both[0].value().id };
        assert!(!own.on_answer(other, Answer::Held));
        assert_eq!(numbers(&own.ask(GROUP, &Key, hand_over(3))), [1, 3], "that was another session");
        assert!(!own.on_answer(both[0].value().id, Answer::Held));
        assert_eq!(numbers(&own.ask(GROUP, &Key, hand_over(0))), [3, 4]);
    }

    #[test]
    fn under_overload_no_more_numbers_are_used_up_than_are_kept() {
        let mut own = OwnRequests::new(ReplicaId(2), SessionId(9));
        let mut asked = Vec::new();
        (0..100).for_each(|_| asked = own.ask(GROUP, &Key, hand_over(1)));
        assert_eq!(numbers(&asked), (1..=NOT_HELD_MAX as u64).collect::<Vec<_>>());
        for request in &asked {
            assert!(!own.on_answer(request.value().id, Answer::Held));
        }
        assert_eq!(numbers(&own.ask(GROUP, &Key, hand_over(1))), [NOT_HELD_MAX as u64 + 1]);
    }

    #[test]
    fn what_others_cannot_ask_for_any_more_is_asked_for_in_our_own_name_while_there_is_capacity() {
        let mut own = OwnRequests::new(ReplicaId(2), SessionId(9));
        let of_others = OwnRequests::new(ReplicaId(3), SessionId(1)).ask(GROUP, &Key, hand_over(1));
        let mut asked = Vec::new();
        while own.has_room() {
            asked.extend(own.take_over(GROUP, &Key, &of_others));
        }
        assert_eq!(numbers(&asked), (1..=TAKEN_OVER_MAX as u64).collect::<Vec<_>>());
        assert!(asked.iter().all(|request| request.value().body == of_others[0].value().body));
        assert_eq!(
            own.ask(GROUP, &Key, hand_over(1)).len(),
            TAKEN_OVER_MAX + 1,
            "there is capacity for its own wishes"
        );
        for request in &asked[..2] {
            assert!(!own.on_answer(request.value().id, Answer::Held));
        }
        assert!(own.has_room());
    }

    #[test]
    fn what_was_not_held_when_its_session_ended_is_asked_for_in_one_that_is_open() {
        let mut own = OwnRequests::new(ReplicaId(2), SessionId(9));
        own.ask(GROUP, &Key, hand_over(0));
        let asked = own.ask(GROUP, &Key, hand_over(1));
        assert!(!own.on_answer(asked[0].value().id, Answer::Held));
        let [ended, open] = [9, 500].map(|session| RequestId { session: SessionId(session), ..asked[1].value().id });
        let open = RequestId { sequence: NO_REQUEST, ..open };
        for (wanted, lowest, session) in [(20, 500, 500), (502, 501, 502), (3, 503, 503)] {
            let open = RequestId { session: SessionId(lowest), ..open };
            assert!(!own.on_answer(open, Answer::Stale), "it only says what is open");
            assert!(own.on_answer(RequestId { session: own.session, ..ended }, Answer::Stale));
            let [again] = &own.begin_session(SessionId(wanted), GROUP, &Key)[..] else { panic!("one was not held") };
            assert_eq!(again.value().id, RequestId { session: SessionId(session), sequence: Sequence(1), ..ended });
            assert_eq!(again.value().body, asked[1].value().body);
            assert!(!own.on_answer(ended, Answer::Stale), "an answer in the session before");
        }
    }

    #[test]
    fn no_session_begins_while_the_replica_refuses_the_number_that_it_names_as_open() {
        let mut own = OwnRequests::new(ReplicaId(2), SessionId(9));
        let mut asked = own.ask(GROUP, &Key, hand_over(0));
        let mut refuse = |asked: &[Sealed<Request>], lowest: u64| {
            let id = asked[0].value().id;
            let open = RequestId { session: SessionId(lowest), sequence: NO_REQUEST, ..id };
            assert!(!own.on_answer(open, Answer::Stale));
            own.on_answer(id, Answer::Stale).then(|| own.begin_session(SessionId(20), GROUP, &Key))
        };
        asked = refuse(&asked, u64::MAX - 1).unwrap();
        assert!(refuse(&asked, u64::MAX - 1).is_none() && refuse(&asked, u64::MAX - 1).is_none());
        asked = refuse(&asked, u64::MAX).unwrap();
        assert_eq!(asked[0].value().id.session, SessionId(u64::MAX));
        assert!(refuse(&asked, u64::MAX).is_none(), "the last one");
    }
}
