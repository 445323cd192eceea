//! A quota that all clients share, of which one host may take half.
//!
//! Such quotas bound connections, streams and the memory for messages. The limit of a half keeps one host from starving
//! the others, and is far above what one gateway or one network behind a proxy needs. Clients on Unix sockets are
//! local, so only the total applies to them.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// A client's host. The 2^64 addresses of an IPv6 network count as one host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Host {
    /// A client on a Unix socket, or on another transport without an IP address.
    Local,
    At(IpAddr),
}

impl Host {
    /// Finds the host in a client's address, such as `10.0.0.1:4711`. Any text that is not an IP address with a port
    /// means a local client.
    pub(crate) fn of(address: &str) -> Self {
        match address.parse::<SocketAddr>().map(|address| address.ip().to_canonical()) {
            Ok(IpAddr::V6(ip)) => Self::At(Ipv6Addr::from_bits(ip.to_bits() >> 64 << 64).into()),
            Ok(ip) => Self::At(ip),
            Err(_) => Self::Local,
        }
    }
}

#[derive(Debug)]
pub(crate) struct SharedQuota {
    total_max: usize,
    taken: Mutex<Taken>,
}

#[derive(Debug, Default)]
struct Taken {
    total: usize,
    by_host: BTreeMap<Host, usize>,
}

/// An amount that one host holds of a shared quota. Dropping it releases the amount.
#[derive(Debug)]
pub(crate) struct Share {
    quota: Arc<SharedQuota>,
    host: Host,
    amount: usize,
}

/// Which limit of a shared quota is reached: the total, or the half that one host may take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LimitReached {
    OfAll,
    OfHost(Host),
}

impl SharedQuota {
    pub(crate) fn new(total_max: usize) -> Arc<Self> {
        Arc::new(Self { total_max, taken: Mutex::default() })
    }

    /// Takes `amount` of the quota for a host, unless too little is left in total or for this host.
    pub(crate) fn take(self: &Arc<Self>, host: Host, amount: usize) -> Result<Share, LimitReached> {
        let mut taken = self.lock();
        let of_host = taken.by_host.get(&host).copied().unwrap_or(0);
        if amount > self.bound(LimitReached::OfHost(host)).saturating_sub(of_host) {
            return Err(LimitReached::OfHost(host));
        }
        if amount > self.total_max.saturating_sub(taken.total) {
            return Err(LimitReached::OfAll);
        }
        taken.total += amount;
        taken.by_host.insert(host, of_host + amount);
        Ok(Share { quota: Arc::clone(self), host, amount })
    }

    /// The size of the limit that was reached: the whole quota, or half of it for a host with an IP address.
    pub(crate) const fn bound(&self, reached: LimitReached) -> usize {
        match reached {
            LimitReached::OfAll | LimitReached::OfHost(Host::Local) => self.total_max,
            LimitReached::OfHost(Host::At(_)) => self.total_max.div_ceil(2),
        }
    }

    // Ignores poisoning: no code panics while it holds the lock, so the sums are right.
    fn lock(&self) -> MutexGuard<'_, Taken> {
        self.taken.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Share {
    /// Whether this share was taken from the quota `quota` and counts towards the limit that was reached, so that
    /// releasing it would help.
    pub(crate) fn is_blocking(&self, quota: &Arc<SharedQuota>, reached: LimitReached) -> bool {
        Arc::ptr_eq(&self.quota, quota) && reached.concerns(self.host)
    }
}

impl LimitReached {
    /// Whether what this host holds of the quota counts towards the limit that was reached.
    pub(crate) fn concerns(self, host: Host) -> bool {
        self == Self::OfAll || self == Self::OfHost(host)
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        let mut taken = self.quota.lock();
        taken.total -= self.amount;
        let of_host = taken.by_host.get(&self.host).map_or(0, |of_host| of_host - self.amount);
        if of_host == 0 {
            taken.by_host.remove(&self.host);
        } else {
            taken.by_host.insert(self.host, of_host);
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn no_host_takes_all_and_what_is_given_back_can_be_had_again() {
        let quota = SharedQuota::new(12);
        let (one, other) = (Host::of("10.0.0.1:1000"), Host::of("10.0.0.2:1000"));
        let held = [quota.take(one, 4).unwrap(), quota.take(Host::of("10.0.0.1:2000"), 2).unwrap()];
        assert_eq!(quota.take(one, 1).unwrap_err(), LimitReached::OfHost(one));
        let rest = quota.take(other, 5).unwrap();
        assert_eq!(quota.take(Host::Local, 2).unwrap_err(), LimitReached::OfAll);
        drop(held);
        assert!(quota.take(one, 6).is_ok());
        drop(rest);
        assert!(quota.take(Host::Local, 12).is_ok(), "this machine has no bound of its own");
        assert!(quota.lock().by_host.is_empty() && quota.lock().total == 0);
    }

    #[test]
    fn a_host_is_known_by_its_address_and_a_network_of_ipv6_is_one() {
        assert_eq!(Host::of("[2001:db8::1]:1"), Host::of("[2001:db8::ffff:2]:2"));
        assert_ne!(Host::of("[2001:db8::1]:1"), Host::of("[2001:db8:0:1::1]:1"));
        assert_eq!(Host::of("[::ffff:10.0.0.1]:1"), Host::of("10.0.0.1:2"));
        assert_eq!(Host::of("unix socket"), Host::Local);
    }
}
