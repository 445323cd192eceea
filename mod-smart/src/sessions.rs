//! Client sessions, which de-duplicate requests. Replicated state, changed only by delivery.
//!
//! A client's sessions are numbered by its start time, so the numbers only grow. In each session a window slides over
//! the sequence numbers. Its low edge is the lowest number *not yet ordered*, so an acknowledged request never slides
//! out of it. Evicting an old session or the least recently active client raises a floor. No session at or below a
//! floor is ever ordered again, so no replay succeeds.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use crate::codec::{CodecError, Reader, Wire, Writer};
use crate::id::{Client, InstanceId, RequestId, Sequence, SessionId};
use crate::limits::{CLIENTS_MAX, SESSION_LEAP_MAX, SESSION_STEP_MAX, SESSIONS_MAX};

/// The sequence number windows of all client sessions, which tell whether a request was ordered before.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sessions {
    clients: BTreeMap<Client, ClientSessions>,
    /// The keys of `clients`, sorted by the last instance that ordered a request of each.
    activity: BTreeSet<(InstanceId, Client)>,
    /// The greatest session number of any evicted client. A client that is not in the table must use a higher number,
    /// so no replay succeeds.
    floor: SessionId,
    /// The greatest session of any client, evicted or not.
    highest: SessionId,
    width: u64,
    clients_max: usize,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct ClientSessions {
    open: BTreeMap<SessionId, Window>,
    /// The greatest session number of this client that has ended. No new session may have this number or a lower one.
    ended: SessionId,
    /// The last instance that ordered a request of this client.
    active: InstanceId,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Window {
    low: Sequence,
    above: BTreeSet<Sequence>,
}

/// The state of a request id in its client's session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestState {
    /// The request is not ordered yet, and its sequence number is within its session's window, so it can be ordered.
    Fresh,
    /// A body was ordered under this id.
    Ordered,
    /// The sequence number is too far ahead of the lowest unordered number in its session.
    Beyond,
    /// The request's session has ended.
    Ended,
}

impl Sessions {
    /// An empty table of sessions, whose windows span `width` sequence numbers.
    #[must_use]
    pub const fn new(width: u64) -> Self {
        Self::with_capacity(width, CLIENTS_MAX)
    }

    pub(crate) const fn with_capacity(width: u64, clients_max: usize) -> Self {
        Self {
            clients: BTreeMap::new(),
            activity: BTreeSet::new(),
            floor: SessionId(0),
            highest: SessionId(0),
            width,
            clients_max,
        }
    }

    /// Whether a request with this id can be ordered, and if not, why.
    #[must_use]
    pub fn state_of(&self, id: RequestId) -> RequestState {
        if id.sequence.0 == 0 {
            return RequestState::Ended;
        }
        let Some(client) = self.clients.get(&id.client) else {
            return if id.session <= self.floor { RequestState::Ended } else { self.inside(Sequence(1), id.sequence) };
        };
        match client.open.get(&id.session) {
            Some(window) if id.sequence < window.low || window.above.contains(&id.sequence) => RequestState::Ordered,
            Some(window) => self.inside(window.low, id.sequence),
            None if id.session <= client.ended => RequestState::Ended,
            None => self.inside(Sequence(1), id.sequence),
        }
    }

    /// Whether the request's session number is plausible. When a client is evicted, new clients must use numbers above
    /// its last session, and a number at the end of the range would leave them none. So that lower limit may rise only
    /// in small steps, and a client that learns it finds a valid number just above.
    #[must_use]
    pub fn reaches(&self, id: RequestId) -> bool {
        id.session <= self.reach()
    }

    fn reach(&self) -> SessionId {
        SessionId(self.floor.0.max(SESSION_LEAP_MAX).saturating_add(SESSION_STEP_MAX))
    }

    /// Whether the table of clients is full, so that a new client evicts another.
    pub(crate) fn is_full(&self) -> bool {
        self.clients.len() >= self.clients_max
    }

    /// Whether ordering this request evicts a session or a client.
    #[must_use]
    pub fn ends_another(&self, id: RequestId) -> bool {
        if self.state_of(id) != RequestState::Fresh {
            return false;
        }
        match self.clients.get(&id.client) {
            Some(client) => client.open.len() >= SESSIONS_MAX && !client.open.contains_key(&id.session),
            None => self.is_full(),
        }
    }

    /// The lowest number under which this client can begin a session.
    #[must_use]
    pub fn lowest_session(&self, client: Client) -> SessionId {
        let ended = self.clients.get(&client).map_or(self.floor, |known| {
            known.open.last_key_value().map_or(known.ended, |(last, _)| known.ended.max(*last))
        });
        SessionId(ended.0.saturating_add(1))
    }

    /// The number under which this client should begin a session. A number just above the lowest allowed one may be
    /// ended by the next eviction. A number above all others lasts until a client that comes later is evicted. But the
    /// result stays below the highest plausible number: a faulty client can take that number, and a client that
    /// followed it there could never begin another session.
    pub(crate) fn next_session(&self, client: Client) -> SessionId {
        let may_be_evicted = self.floor.0 > 0 && !self.clients.contains_key(&client);
        let ceiling = SessionId(self.reach().0 - SESSIONS_SPARE);
        let lasting = if may_be_evicted { self.highest.next().min(ceiling) } else { SessionId(0) };
        lasting.max(self.lowest_session(client))
    }

    /// Marks a request as ordered by this instance. Returns whether it was fresh; if not, nothing changes and the
    /// request must be skipped.
    pub fn order(&mut self, id: RequestId, instance: InstanceId) -> bool {
        if self.state_of(id) != RequestState::Fresh {
            return false;
        }
        self.make_space(id.client);
        self.highest = self.highest.max(id.session);
        let floor = self.floor;
        let client = self
            .clients
            .entry(id.client)
            .or_insert_with(|| ClientSessions { ended: floor, ..ClientSessions::default() });
        if client.active != instance {
            self.activity.remove(&(client.active, id.client));
            self.activity.insert((instance, id.client));
            client.active = instance;
        }
        client.open.entry(id.session).or_insert_with(Window::new).order(id.sequence);
        if client.open.len() > SESSIONS_MAX
            && let Some((oldest, _)) = client.open.pop_first()
        {
            client.ended = client.ended.max(oldest);
        }
        true
    }

    const fn inside(&self, low: Sequence, sequence: Sequence) -> RequestState {
        if sequence.0 - low.0 < self.width { RequestState::Fresh } else { RequestState::Beyond }
    }

    fn make_space(&mut self, newcomer: Client) {
        if self.clients.contains_key(&newcomer) || self.clients.len() < self.clients_max {
            return;
        }
        let silent = self.activity.pop_first();
        if let Some(forgotten) = silent.and_then(|(_, id)| self.clients.remove(&id)) {
            let last = forgotten.open.last_key_value().map_or(SessionId(0), |(session, _)| *session);
            self.floor = self.floor.max(last).max(forgotten.ended);
        }
    }

    /// Encodes the table of sessions. Equal tables have equal bytes.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut writer = Writer::with_capacity(1024);
        writer.u64(self.floor.0);
        writer.count(self.clients.len());
        for (id, client) in &self.clients {
            id.write(&mut writer);
            writer.u64(client.ended.0);
            writer.u64(client.active.0);
            writer.count(client.open.len());
            for (session, window) in &client.open {
                writer.u64(session.0);
                writer.u64(window.low.0);
                writer.count(window.above.len());
                for sequence in &window.above {
                    writer.u64(sequence.0);
                }
            }
        }
        writer.finish()
    }

    /// Decodes a table of sessions whose windows span `width` sequence numbers. Accepts only the bytes that
    /// [`Sessions::encode`] produces: a quorum signs the digest of a state, and two encodings would have two digests.
    ///
    /// # Errors
    /// The bytes are not such a state.
    pub fn decode(bytes: Bytes, width: u64) -> Result<Self, CodecError> {
        Self::decode_with_capacity(bytes, width, CLIENTS_MAX)
    }

    pub(crate) fn decode_with_capacity(bytes: Bytes, width: u64, clients_max: usize) -> Result<Self, CodecError> {
        let mut reader = Reader::new(bytes);
        let floor = SessionId(reader.u64()?);
        let clients = reader.list(clients_max, 20, |reader| Ok((Client::read(reader)?, decode_client(reader)?)))?;
        reader.finish()?;
        ascending(clients.iter().map(|(client, _)| client))?;
        let activity = clients.iter().map(|(id, client)| (client.active, *id)).collect();
        let highest = clients.iter().flat_map(|(_, client)| client.open.keys()).copied().fold(floor, SessionId::max);
        Ok(Self { clients: clients.into_iter().collect(), activity, floor, highest, width, clients_max })
    }
}

impl Window {
    fn new() -> Self {
        Self { low: Sequence(1), above: BTreeSet::new() }
    }

    fn order(&mut self, sequence: Sequence) {
        self.above.insert(sequence);
        while self.above.remove(&self.low) {
            self.low = self.low.next();
        }
    }
}

fn decode_client(reader: &mut Reader) -> Result<ClientSessions, CodecError> {
    let ended = SessionId(reader.u64()?);
    let active = InstanceId::read(reader)?;
    let open = reader.list(SESSIONS_MAX, 20, |reader| {
        let session = SessionId(reader.u64()?);
        let low = Sequence(reader.u64()?);
        let above = reader.list(usize::MAX, 8, |reader| Ok(Sequence(reader.u64()?)))?;
        ascending(std::iter::once(&low).chain(&above))?;
        Ok((session, Window { low, above: above.into_iter().collect() }))
    })?;
    ascending(open.iter().map(|(session, _)| session))?;
    Ok(ClientSessions { open: open.into_iter().collect(), ended, active })
}

/// Checks that the members of a set are strictly ascending.
fn ascending<T: Ord>(members: impl Iterator<Item = T>) -> Result<(), CodecError> {
    if members.is_sorted_by(|before, after| before < after) { Ok(()) } else { Err(CodecError::Order) }
}

/// How many plausible session numbers remain above the number that is recommended to an evicted client. At one session
/// a second they last almost a year.
const SESSIONS_SPARE: u64 = SESSION_STEP_MAX / 2;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::id::{FrontendId, ReplicaId};

    fn id(session: u64, sequence: u64) -> RequestId {
        let client = Client::Frontend(FrontendId([1; 32]));
        RequestId { client, session: SessionId(session), sequence: Sequence(sequence) }
    }

    #[test]
    fn the_low_edge_waits_for_the_lowest_unordered_number() {
        let mut sessions = Sessions::new(4);
        assert!(sessions.order(id(1, 2), InstanceId(1)));
        assert!(sessions.order(id(1, 4), InstanceId(1)));
        assert_eq!(sessions.state_of(id(1, 5)), RequestState::Beyond, "1 is still unordered");
        assert_eq!(sessions.state_of(id(1, 1)), RequestState::Fresh);
        assert!(sessions.order(id(1, 1), InstanceId(2)));
        assert_eq!(sessions.state_of(id(1, 2)), RequestState::Ordered);
        assert_eq!(sessions.state_of(id(1, 6)), RequestState::Fresh);
        assert!(!sessions.order(id(1, 4), InstanceId(3)), "once only");
    }

    #[test]
    fn a_session_too_many_ends_the_oldest_for_ever() {
        let mut sessions = Sessions::new(4);
        for session in 1..=SESSIONS_MAX as u64 + 1 {
            assert!(sessions.order(id(session, 1), InstanceId(session)));
        }
        assert_eq!(sessions.state_of(id(1, 2)), RequestState::Ended);
        assert_eq!(sessions.state_of(id(2, 2)), RequestState::Fresh);
    }

    #[test]
    fn a_forgotten_client_cannot_replay() {
        let mut sessions = Sessions::new(4);
        let client = |n: u16| RequestId { client: Client::Replica(ReplicaId(n)), ..id(u64::from(n) + 1, 1) };
        for n in 0..=CLIENTS_MAX as u16 {
            assert!(sessions.order(client(n), InstanceId(u64::from(n) + 1)));
        }
        assert_eq!(sessions.state_of(client(0)), RequestState::Ended, "the silent one was forgotten");
        assert_eq!(sessions.state_of(client(1)), RequestState::Ordered);
    }

    #[test]
    fn a_group_with_more_capacity_forgets_later_also_after_a_checkpoint() {
        let (capacity, mut sessions) = (CLIENTS_MAX + 2, Sessions::with_capacity(4, CLIENTS_MAX + 2));
        let client = |n: usize| RequestId { client: Client::Replica(ReplicaId(n as u16)), ..id(n as u64 + 1, 1) };
        assert!((0..capacity).all(|n| sessions.order(client(n), InstanceId(n as u64 + 1))));
        let mut sessions = Sessions::decode_with_capacity(sessions.encode(), 4, capacity).unwrap();
        assert_eq!(sessions.state_of(client(0)), RequestState::Ordered);
        assert!(sessions.ends_another(client(capacity)) && sessions.order(client(capacity), InstanceId(9999)));
        assert_eq!(sessions.state_of(client(0)), RequestState::Ended);
    }

    /// One client uses a session number from the end of the range, or has a clock set to 2099. Then it uses enough
    /// identities to evict all clients.
    #[test]
    fn no_session_number_shuts_out_those_who_come_later() {
        let named = |n: u64| {
            let mut id = [9; 32];
            id[..8].copy_from_slice(&n.to_be_bytes());
            Client::Frontend(FrontendId(id))
        };
        let of = |client, session, n| RequestId { client, session: SessionId(session), sequence: Sequence(n) };
        let now = 1_790_000_000_000_000; // microseconds since 1970
        let (idle, member) = (named(0), Client::Replica(ReplicaId(1)));
        let mut sessions = Sessions::new(4096);
        assert!(sessions.order(of(idle, now, 1), InstanceId(1)));
        assert!(sessions.order(of(member, now, 1), InstanceId(1)));
        assert!(!sessions.reaches(of(named(1), u64::MAX, 1)), "such a request is not admitted");
        let mut instance = 1;
        // Uses the highest accepted numbers repeatedly.
        for round in 0..3 {
            let highest = sessions.floor.0.max(SESSION_LEAP_MAX) + SESSION_STEP_MAX;
            for n in 1..=CLIENTS_MAX as u64 + 1 {
                let id = of(named(round * 10_000 + n), highest, 1);
                instance += 1;
                assert!(sessions.reaches(id) && sessions.order(id, InstanceId(instance)), "{n}");
            }
        }
        for client in [named(1 << 40), idle, member] {
            assert_eq!(
                sessions.state_of(of(client, now + 1, 1)),
                RequestState::Ended,
                "by the clock it comes too late"
            );
            let next = of(client, sessions.lowest_session(client).0, 1);
            assert!(sessions.reaches(next) && sessions.order(next, InstanceId(instance)), "{client:?} is shut out");
        }
    }

    #[test]
    fn the_session_that_an_evicted_client_is_told_outlasts_the_clients_before_it() {
        let mut sessions = Sessions::with_capacity(4, 8);
        let client = |n: u16| RequestId { client: Client::Replica(ReplicaId(n)), ..id(100 * u64::from(n) + 1, 1) };
        assert!((0..9).all(|n| sessions.order(client(n), InstanceId(n.into()))));
        let renewed = RequestId { session: sessions.next_session(client(0).client), ..client(0) };
        assert!((9..17).all(|n| sessions.order(client(n), InstanceId(n.into()))));
        assert_eq!(sessions.state_of(renewed), RequestState::Fresh);
    }

    #[test]
    fn further_sessions_can_follow_the_one_that_an_evicted_client_is_told() {
        let mut sessions = Sessions::with_capacity(4, 2);
        let client = |n: u16, session| RequestId { client: Client::Replica(ReplicaId(n)), ..id(session, 1) };
        for (n, session) in [(0, 5), (1, 6), (2, sessions.reach().0)] {
            assert!(sessions.order(client(n, session), InstanceId(n.into())));
        }
        let told = sessions.next_session(Client::Replica(ReplicaId(0))).0;
        for session in [told, told + 1, told + 1_000_000] {
            let next = client(0, session);
            assert!(sessions.reaches(next) && sessions.order(next, InstanceId(3)), "{session}");
        }
    }

    /// Orphans must be collected exactly when a session ends.
    #[test]
    fn it_is_known_before_when_a_session_ends() {
        let mut random = fastrand::Rng::with_seed(22);
        let named = |n: u64| {
            let mut id = [0; 32];
            id[..8].copy_from_slice(&n.to_be_bytes());
            Client::Frontend(FrontendId(id))
        };
        let (mut sessions, mut ended) = (Sessions::new(8), 0);
        let mut used = Vec::new();
        for instance in 1..CLIENTS_MAX as u64 + 600 {
            let name = if random.bool() { instance } else { random.u64(..4) };
            let session = SessionId(instance / 4 + random.u64(1..20));
            let id = RequestId { client: named(name), session, sequence: Sequence(random.u64(1..6)) };
            let before: Vec<RequestId> =
                used.iter().copied().filter(|id| sessions.state_of(*id) != RequestState::Ended).collect();
            let ends_another = sessions.ends_another(id);
            if sessions.order(id, InstanceId(instance)) {
                used.push(id);
            }
            let has_ended = before.iter().any(|id| sessions.state_of(*id) == RequestState::Ended);
            assert_eq!(ends_another, has_ended, "{id} in instance {instance}");
            ended += u64::from(has_ended);
        }
        assert!(ended > 100, "{ended}");
    }

    #[test]
    fn the_state_survives_its_bytes() {
        let mut sessions = Sessions::new(100);
        for n in [1, 2, 5, 9] {
            sessions.order(id(3, n), InstanceId(n));
        }
        let copy = Sessions::decode(sessions.encode(), 100).unwrap();
        assert_eq!(copy, sessions);
        assert!(Sessions::decode(sessions.encode().slice(1..), 100).is_err());
    }

    #[test]
    fn a_set_that_is_not_in_order_is_refused() {
        let mut sessions = Sessions::new(100);
        let other = Client::Frontend(FrontendId([2; 32]));
        for n in [3, 5] {
            for session in [1, 2] {
                sessions.order(id(session, n), InstanceId(n));
                sessions.order(RequestId { client: other, ..id(session, n) }, InstanceId(n));
            }
        }
        let encoded = sessions.encode();
        // Floor and count; a client: its id, two numbers, a count; a window: session, low edge, a count, two numbers.
        let (client, window) = (33 + 20, 20 + 16);
        let first_client = 8 + 4;
        let first_window = first_client + client;
        let first_above = first_window + 20;
        assert_eq!(encoded.len(), first_client + 2 * (client + 2 * window));
        let sets = [(first_client, client + 2 * window), (first_window, window), (first_above, 8)];
        for (at, size) in sets {
            let (first, second) = (at..at + size, at + size..at + 2 * size);
            let mut swapped = encoded.to_vec();
            swapped[at..at + 2 * size].rotate_left(size);
            assert_eq!(Sessions::decode(swapped.into(), 100), Err(CodecError::Order), "swapped at {at}");
            let mut repeated = encoded.to_vec();
            repeated.copy_within(first, second.start);
            assert_eq!(Sessions::decode(repeated.into(), 100), Err(CodecError::Order), "repeated at {at}");
        }
        let mut below = encoded.to_vec();
        below[first_window + 15] = 3;
        assert_eq!(Sessions::decode(below.into(), 100), Err(CodecError::Order), "ordered, and not below the low edge");
    }
}
