//! Looks up the addresses of `host:port`.
//!
//! The system's resolver waits 5 s for a silent name server before it asks the next, which is longer than a dial may
//! take. So a lookup outlives its caller, and the last answer stands in while the next is slow (RFC 8767).

use std::collections::BTreeMap;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs as _};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures::future::{BoxFuture, FutureExt as _, Shared};

/// Resolves `host:port` to socket addresses. Has no timeout, so the caller must bound the time.
pub(crate) async fn resolve(address: &str) -> io::Result<Vec<SocketAddr>> {
    static NAMES: Names = Names(Mutex::new(BTreeMap::new()));
    if let Ok(number) = address.parse() {
        return Ok(vec![number]);
    }
    let ask_system = || {
        let address = address.to_owned();
        let asking = tokio::task::spawn_blocking(move || {
            let began = std::time::Instant::now();
            let found = address.to_socket_addrs().map(Vec::from_iter);
            if began.elapsed() > SLOW {
                tracing::warn!("looking up {address} took {} s: check the name servers", began.elapsed().as_secs());
            }
            found
        });
        async { asking.await? }.boxed()
    };
    NAMES.resolve(address, ask_system).await
}

type Lookup = Shared<BoxFuture<'static, Result<Vec<SocketAddr>, Arc<io::Error>>>>;

/// For each host name, its newest DNS lookup, which may still run, and the addresses that the last successful one
/// before it found.
struct Names(Mutex<BTreeMap<String, (Lookup, Vec<SocketAddr>)>>);

impl Names {
    async fn resolve(
        &self,
        name: &str,
        begin: impl FnOnce() -> BoxFuture<'static, io::Result<Vec<SocketAddr>>>,
    ) -> io::Result<Vec<SocketAddr>> {
        let (lookup, known) = self.join(name, || begin().map(|answer| answer.map_err(Arc::new)).boxed().shared());
        let answer = if known.is_empty() {
            lookup.await
        } else {
            tokio::time::timeout(STALE_AFTER, lookup).await.unwrap_or(Ok(known))
        };
        answer.map_err(|error| io::Error::new(error.kind(), error.to_string()))
    }

    /// Returns the running lookup of `name`, or begins one, so that a name occupies at most one thread. Also returns
    /// the addresses that were found last.
    fn join(&self, name: &str, begin: impl FnOnce() -> Lookup) -> (Lookup, Vec<SocketAddr>) {
        let mut names = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let entry = match names.remove(name) {
            None => (begin(), Vec::new()),
            Some((lookup, known)) => match lookup.clone().now_or_never() {
                None => (lookup, known),
                Some(answer) => (begin(), answer.unwrap_or(known)),
            },
        };
        if names.len() >= NAMES_MAX {
            names.pop_first();
        }
        names.insert(name.to_owned(), entry.clone());
        entry
    }
}

/// How long a caller waits for a DNS lookup before it uses the addresses of an earlier one, if there are any.
const STALE_AFTER: Duration = Duration::from_millis(500);

/// A lookup that takes longer than this is logged, because it makes a dial seem unanswered.
const SLOW: Duration = Duration::from_secs(3);

const NAMES_MAX: usize = 4096;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::cell::Cell;

    use tokio::time::{Instant, sleep, sleep_until, timeout};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_name_is_reached_although_each_lookup_takes_longer_than_a_dial() {
        let (names, lookups) = (Names(Mutex::default()), Cell::new(0));
        // Gives the port that a dial of 5 s would use, if a new lookup found this one after so many seconds.
        let dial = async |seconds, port: Option<u16>| {
            let begin = || {
                lookups.set(lookups.get() + 1);
                let answer = port.map(|port| vec![SocketAddr::from(([127, 0, 0, 1], port))]);
                let answer = answer.ok_or_else(|| io::Error::other("unknown"));
                sleep_until(Instant::now() + Duration::from_secs(seconds)).map(|()| answer).boxed()
            };
            let found = timeout(Duration::from_secs(5), names.resolve("node:7050", begin)).await.ok()?;
            Some(found.map(|addresses| addresses[0].port()).map_err(|error| error.to_string()))
        };
        assert_eq!([dial(6, Some(1)).await, dial(6, Some(9)).await], [None, Some(Ok(1))]);
        assert_eq!([dial(6, None).await, dial(6, Some(9)).await], [Some(Ok(1)), Some(Ok(1))]);
        assert_eq!(lookups.get(), 2);
        sleep(Duration::from_secs(6)).await;
        assert_eq!(dial(6, Some(2)).await, Some(Ok(1)), "a lookup that fails late takes nothing away");
        sleep(Duration::from_secs(6)).await;
        assert_eq!(dial(0, Some(3)).await, Some(Ok(3)), "a prompt answer is never passed over");
        assert_eq!(dial(0, None).await, Some(Err("unknown".to_owned())));
    }
}
