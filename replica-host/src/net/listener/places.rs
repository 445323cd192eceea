//! Admission control: which connections of an acceptor stay open when there are too many.
//!
//! Each open connection holds a *place*, which it gets once its peer is identified. Members rank above admitted
//! frontends, and these above strangers, which have a few places in which to be told why they are refused. When no
//! place is free, the peer of the lowest priority with the most connections loses its longest idle one. So no peer can
//! lock others out by connecting first or often, and a peer that reconnects is not locked out by its own dead
//! connection.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Waker;
use std::time::{Duration, Instant};

use futures::task::AtomicWaker;
use tokio_util::sync::CancellationToken;

use crate::tls::Spki;

/// The rank of a peer, by the key that it has proved to own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Priority {
    /// An unknown peer.
    Stranger,
    /// A known client, such as an admitted frontend.
    Client,
    /// A member of a group, or a node that the application ranks with them.
    Member,
}

/// A peer's rank and identity. Limits and evictions apply to all connections of one such peer together.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Peer {
    pub(super) priority: Priority,
    pub(super) owner: Owner,
}

/// Whose connections are counted together.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Owner {
    /// The connections of one key.
    Key(Spki),
    /// The connections from one IPv4 address, or from one /64 network of IPv6, where a host has as many addresses as it
    /// likes.
    Address(IpAddr),
}

/// The bounds on the open connections of one protocol, in total and for each peer.
#[derive(Clone, Copy, Debug)]
pub struct PlaceLimits {
    /// Connections that may be open.
    pub connections_max: usize,
    /// The most open connections of all strangers together.
    pub strangers_max: usize,
    /// The most open connections of one client.
    pub per_client_max: usize,
    /// The most open connections of one member.
    pub per_member_max: usize,
    /// When all slots are taken and no peer has clearly more connections than a newcomer of the same rank, the newcomer
    /// may evict only a connection that has been idle this long.
    pub idle_after: Duration,
}

impl PlaceLimits {
    /// Limits that bound only the total number of connections, and no single peer.
    pub(super) const fn of(connections_max: usize) -> Self {
        Self {
            connections_max,
            strangers_max: usize::MAX,
            per_client_max: usize::MAX,
            per_member_max: usize::MAX,
            idle_after: IDLE_AFTER,
        }
    }
}

/// The open connections of an acceptor, by peer.
#[derive(Debug)]
pub(super) struct Places {
    limits: PlaceLimits,
    taken: Mutex<BTreeMap<Peer, Vec<Arc<Activity>>>>,
}

/// One connection's slot among the open connections that an acceptor allows. Freed when dropped.
#[derive(Debug)]
pub(super) struct Place {
    places: Arc<Places>,
    peer: Peer,
    pub(super) activity: Arc<Activity>,
}

/// When a connection was last active, and whether it has been evicted.
#[derive(Debug, Default)]
pub(super) struct Activity {
    /// When the connection last received something, in milliseconds since the first connection of this process.
    last_read_ms: AtomicU64,
    pub(super) eviction: CancellationToken,
    /// The wakers to notify on eviction. There are two, because reading and writing may be done by different tasks.
    reader: AtomicWaker,
    writer: AtomicWaker,
}

/// Whether a new connection may stay open.
#[derive(Debug)]
pub(super) enum Admission {
    /// The connection is admitted into a free slot.
    Free(Place),
    /// The connection is admitted, and another was evicted for it.
    AfterEviction(Place),
    /// The connection is refused.
    Full,
}

impl Places {
    pub(super) fn new(limits: PlaceLimits) -> Arc<Self> {
        Arc::new(Self { limits, taken: Mutex::default() })
    }

    /// Decides whether a new connection of `peer` may stay open, and evicts another connection if that is needed and
    /// allowed.
    pub(super) fn enter(self: &Arc<Self>, peer: Peer) -> Admission {
        let mut taken = self.lock();
        let evicted = match self.choose_eviction(&taken, &peer) {
            Eviction::Nobody => None,
            Eviction::Of(owner) => Some(owner),
            Eviction::Impossible => return Admission::Full,
        };
        let has_evicted = evicted.is_some();
        if let Some(owner) = evicted {
            evict_idlest(&mut taken, &owner);
        }
        let activity = Arc::new(Activity::default());
        activity.touch();
        taken.entry(peer.clone()).or_default().push(Arc::clone(&activity));
        let place = Place { places: Arc::clone(self), peer, activity };
        if has_evicted { Admission::AfterEviction(place) } else { Admission::Free(place) }
    }

    fn choose_eviction(&self, taken: &BTreeMap<Peer, Vec<Arc<Activity>>>, peer: &Peer) -> Eviction {
        let own = taken.get(peer).map_or(0, Vec::len);
        let own_max = match peer.priority {
            Priority::Stranger => self.limits.strangers_max,
            Priority::Client => self.limits.per_client_max,
            Priority::Member => self.limits.per_member_max,
        };
        if own > 0 && own >= own_max {
            return Eviction::Of(peer.clone());
        }
        let strangers = taken.iter().filter(|(other, _)| other.priority == Priority::Stranger);
        let strangers: usize = strangers.map(|(_, places)| places.len()).sum();
        let is_full = taken.values().map(Vec::len).sum::<usize>() >= self.limits.connections_max;
        let is_one_too_many = peer.priority == Priority::Stranger && strangers >= self.limits.strangers_max;
        if !is_full && !is_one_too_many {
            return Eviction::Nobody;
        }
        let Some(lowest) = taken.keys().next().map(|other| other.priority) else { return Eviction::Impossible };
        // Members can be malicious too. So a member with more than `PREFERRED_PLACES_MAX` connections loses its
        // priority over clients.
        if lowest.min(peer.priority) > Priority::Stranger
            && let Some((busiest, places)) = taken.iter().max_by_key(|(_, places)| places.len())
            && busiest.priority == Priority::Member
            && places.len() > PREFERRED_PLACES_MAX
        {
            return Eviction::Of(if places.len() >= own + 2 { busiest } else { peer }.clone());
        }
        if lowest > peer.priority {
            return Eviction::Impossible;
        }
        let of_lowest = || taken.iter().filter(|(other, _)| other.priority == lowest);
        let Some((busiest, most)) = of_lowest().map(|(other, places)| (other, places.len())).max_by_key(|it| it.1)
        else {
            return Eviction::Impossible;
        };
        // Among peers of equal rank, evict only from one that has at least two connections more than the newcomer. With
        // a difference of one, peers would evict each other for ever.
        if lowest < peer.priority || most >= own + 2 {
            return Eviction::Of(busiest.clone());
        }
        let now = now_ms();
        let idlest =
            |places: &[Arc<Activity>]| places.iter().map(|activity| activity.idle(now)).max().unwrap_or_default();
        let candidates = of_lowest().filter(|(other, _)| own == 0 || *other == peer);
        let idlest = candidates.map(|(other, places)| (other, idlest(places))).max_by_key(|(_, idle)| *idle);
        match idlest {
            Some((other, idle)) if idle >= self.limits.idle_after => Eviction::Of(other.clone()),
            _ => Eviction::Impossible,
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<Peer, Vec<Arc<Activity>>>> {
        self.taken.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Which peer, if any, must lose a connection so that a new one can be admitted.
enum Eviction {
    Nobody,
    Of(Peer),
    Impossible,
}

fn evict_idlest(taken: &mut BTreeMap<Peer, Vec<Arc<Activity>>>, owner: &Peer) {
    let Some(places) = taken.get_mut(owner) else { return };
    let now = now_ms();
    let idlest = (0..places.len()).max_by_key(|at| (places[*at].idle(now), std::cmp::Reverse(*at)));
    if let Some(at) = idlest {
        places.remove(at).evict();
    }
    if places.is_empty() {
        taken.remove(owner);
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let mut taken = self.places.lock();
        let Some(places) = taken.get_mut(&self.peer) else { return };
        places.retain(|activity| !Arc::ptr_eq(activity, &self.activity));
        if places.is_empty() {
            taken.remove(&self.peer);
        }
    }
}

impl Owner {
    pub(super) fn of_address(address: IpAddr) -> Self {
        Self::Address(match address.to_canonical() {
            IpAddr::V6(long) => Ipv6Addr::from_bits(long.to_bits() & (u128::MAX << 64)).into(),
            short @ IpAddr::V4(_) => short,
        })
    }
}

impl Activity {
    /// Notes that the connection has just received bytes, which resets its idle time.
    pub(super) fn touch(&self) {
        self.last_read_ms.store(now_ms(), Ordering::Relaxed);
    }

    /// Has the connection been evicted? If not, `waker` is woken when it is.
    pub(super) fn is_evicted(&self, half: Half, waker: &Waker) -> bool {
        match half {
            Half::Reading => self.reader.register(waker),
            Half::Writing => self.writer.register(waker),
        }
        self.eviction.is_cancelled()
    }

    fn evict(&self) {
        self.eviction.cancel();
        self.reader.wake();
        self.writer.wake();
    }

    fn idle(&self, now_ms: u64) -> Duration {
        Duration::from_millis(now_ms.saturating_sub(self.last_read_ms.load(Ordering::Relaxed)))
    }
}

/// Which half of a connection a task works on.
#[derive(Clone, Copy, Debug)]
pub(super) enum Half {
    Reading,
    Writing,
}

fn now_ms() -> u64 {
    static BEGIN: std::sync::OnceLock<Instant> = std::sync::OnceLock::new();
    u64::try_from(BEGIN.get_or_init(Instant::now).elapsed().as_millis()).unwrap_or(u64::MAX)
}

/// Beyond this many connections a member loses its priority over clients. Enough for a session and some readers for
/// each of several groups.
const PREFERRED_PLACES_MAX: usize = 32;

/// How long a connection must have been idle before a peer of equal rank may evict it: twice as long as a live frontend
/// is ever silent.
const IDLE_AFTER: Duration = Duration::from_secs(10);

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::assert_matches;

    use super::*;

    fn peer(priority: Priority, number: u8) -> Peer {
        let key = Spki::from_der(vec![number].into());
        Peer { priority, owner: Owner::Key(key) }
    }

    fn limits(idle_after: Duration) -> PlaceLimits {
        PlaceLimits { connections_max: 4, strangers_max: 2, per_client_max: 3, per_member_max: 3, idle_after }
    }

    fn enter(places: &Arc<Places>, priority: Priority, number: u8) -> Option<Place> {
        match places.enter(peer(priority, number)) {
            Admission::Free(place) | Admission::AfterEviction(place) => Some(place),
            Admission::Full => None,
        }
    }

    fn stays(place: &Place) -> bool {
        !place.activity.is_evicted(Half::Reading, Waker::noop())
    }

    #[test]
    fn members_come_in_however_many_clients_are_here_and_clients_however_many_strangers() {
        let places = Places::new(limits(Duration::MAX));
        let strangers: Vec<_> = (0..5).map(|number| enter(&places, Priority::Stranger, number)).collect();
        assert_eq!(strangers.iter().flatten().filter(|place| stays(place)).count(), 2, "few places are for them");
        let clients: Vec<_> = (0..4).map(|number| enter(&places, Priority::Client, number).unwrap()).collect();
        assert!(clients.iter().all(stays) && !strangers.iter().flatten().any(stays));
        assert!(enter(&places, Priority::Stranger, 9).is_none() && enter(&places, Priority::Client, 9).is_none());
        let members: Vec<_> = (0..4).map(|number| enter(&places, Priority::Member, number).unwrap()).collect();
        assert!(members.iter().all(stays) && !clients.iter().any(stays));
        drop(members);
        assert_matches!(places.enter(peer(Priority::Stranger, 0)), Admission::Free(_));
    }

    #[test]
    fn members_that_take_all_they_may_keep_no_frontend_out() {
        let places = Places::new(crate::net::listener::FRONTEND_PLACES);
        let crowd = || Vec::from_iter((0..1_100).map(|at| enter(&places, Priority::Member, (at % 5) as u8)));
        let _before = crowd();
        let frontend = enter(&places, Priority::Client, 9).unwrap();
        let _after = crowd();
        assert!(stays(&frontend));
    }

    #[test]
    fn whoever_has_most_gives_one_up_and_the_newest_of_a_client_wins() {
        let places = Places::new(limits(Duration::MAX));
        let greedy: Vec<_> = (0..10).map(|_| enter(&places, Priority::Client, 0).unwrap()).collect();
        assert_eq!(greedy.iter().map(stays).collect::<Vec<_>>(), [[false; 7].as_slice(), &[true; 3]].concat());
        let others = [1, 2].map(|number| enter(&places, Priority::Client, number).unwrap());
        assert!(others.iter().all(stays));
        assert_eq!(greedy.iter().filter(|place| stays(place)).count(), 2);
        assert!(enter(&places, Priority::Client, 0).is_none(), "it takes nothing from those who have less");
    }

    #[test]
    fn among_equals_the_place_that_was_idle_for_longest_goes_to_the_newcomer() {
        let filled = |idle_after| {
            let places = Places::new(limits(idle_after));
            let early: Vec<_> = (0..4).map(|number| enter(&places, Priority::Client, number).unwrap()).collect();
            (places, early)
        };
        let (places, _recent) = filled(Duration::from_secs(3600));
        assert!(enter(&places, Priority::Client, 9).is_none(), "they have only just come");
        let (places, early) = filled(Duration::from_millis(40));
        std::thread::sleep(Duration::from_millis(60));
        for place in [&early[0], &early[1], &early[3]] {
            place.activity.touch();
        }
        let newcomer = enter(&places, Priority::Client, 9).unwrap();
        assert!(stays(&newcomer));
        assert_eq!(early.iter().map(stays).collect::<Vec<_>>(), [true, true, false, true]);
    }

    #[test]
    fn addresses_of_one_network_count_together() {
        let owner = |text: &str| Owner::of_address(text.parse().unwrap());
        assert_eq!(owner("2001:db8:1:2::1"), owner("2001:db8:1:2:ffff::7"));
        assert_ne!(owner("2001:db8:1:2::1"), owner("2001:db8:1:3::1"));
        assert_eq!(owner("::ffff:10.0.0.1"), owner("10.0.0.1"));
        assert_ne!(owner("10.0.0.1"), owner("10.0.0.2"));
    }
}
