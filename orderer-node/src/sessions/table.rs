//! The table of open sessions, which routes answers to frontends.
//!
//! Others may know a frontend's id, so a session is identified by its TLS certificate's key as well. A caller that
//! claims another's frontend id receives that frontend's answers too, but cannot take them away, however many sessions
//! it opens. The key is used because a certificate has more than one encoding. Only the listener bounds the sessions of
//! one frontend ([`replica_host::net::listener::FRONTEND_PLACES`]): the true owner is unknown here, so no session could
//! be chosen for eviction.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use frontend_client::message::RequestAnswer;
use frontend_shim::links::frame::ToFrontend;
use mod_smart::{Answer, Client, Digest, FrontendId, RequestId};
use replica_host::Clients;
use replica_host::tls::Spki;
use tokio::sync::mpsc;

/// The open sessions, by frontend id and TLS key. A new session replaces an earlier one with the same id and key.
#[derive(Debug, Default)]
pub struct SessionTable {
    sessions: Mutex<BTreeMap<FrontendId, BTreeMap<Spki, mpsc::Sender<Bytes>>>>,
    refused: AtomicU64,
}

/// Removes a session from the [`SessionTable`] when it is dropped, since a session may be cancelled at any await.
pub(super) struct SessionGuard<'a> {
    pub(super) table: &'a SessionTable,
    pub(super) frontend: FrontendId,
    pub(super) answers: &'a mpsc::Sender<Bytes>,
}

impl Drop for SessionGuard<'_> {
    fn drop(&mut self) {
        self.table.remove(self.frontend, self.answers);
    }
}

impl Clients for SessionTable {
    /// Sends a request's answer to its frontend's sessions. If a session's queue is full, the answer is dropped and the
    /// frontend asks again.
    fn answer(&self, id: RequestId, digest: Digest, answer: Answer) {
        let Client::Frontend(frontend) = id.client else { return };
        if let Some(sessions) = self.lock().get(&frontend) {
            let answer = RequestAnswer { session: id.session, sequence: id.sequence, digest, answer };
            let frame = ToFrontend::Answer(answer).encode();
            for answers in sessions.values() {
                drop(answers.try_send(frame.clone()));
            }
        }
    }
}

impl SessionTable {
    /// How many sessions are open.
    #[must_use]
    pub fn count(&self) -> usize {
        self.lock().values().map(BTreeMap::len).sum()
    }

    /// How many requests were refused before they reached the replica.
    #[must_use]
    pub fn refused(&self) -> u64 {
        self.refused.load(Ordering::Relaxed)
    }

    /// Counts a refused request, and returns the new total.
    pub(super) fn count_refused(&self) -> u64 {
        self.refused.fetch_add(1, Ordering::Relaxed) + 1
    }

    /// Registers a session under its frontend id and its certificate's key. The closure must end any earlier session.
    /// It runs under the table's lock: if two sessions begin together, the survivor must be the one that gets the
    /// answers.
    pub(super) fn insert_with<T>(
        &self,
        frontend: FrontendId,
        owner: Spki,
        answers: mpsc::Sender<Bytes>,
        end_earlier: impl FnOnce() -> T,
    ) -> T {
        let mut table = self.lock();
        table.entry(frontend).or_default().insert(owner, answers);
        end_earlier()
    }

    /// Removes the session whose queue is `answers`, unless a later session has replaced it.
    fn remove(&self, frontend: FrontendId, answers: &mpsc::Sender<Bytes>) {
        let mut table = self.lock();
        let Some(sessions) = table.get_mut(&frontend) else { return };
        sessions.retain(|_, open| !open.same_channel(answers));
        if sessions.is_empty() {
            table.remove(&frontend);
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<FrontendId, BTreeMap<Spki, mpsc::Sender<Bytes>>>> {
        self.sessions.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use mod_smart::{Sequence, SessionId};

    use super::*;

    const FRONTEND: FrontendId = FrontendId([3; 32]);

    fn session(table: &SessionTable, key: u8) -> (mpsc::Sender<Bytes>, mpsc::Receiver<Bytes>) {
        let (answers, queue) = mpsc::channel(8);
        table.insert_with(FRONTEND, Spki::from_der(Bytes::copy_from_slice(&[key])), answers.clone(), || ());
        (answers, queue)
    }

    fn hears(table: &SessionTable, queue: &mut mpsc::Receiver<Bytes>) -> bool {
        let id = RequestId { client: Client::Frontend(FRONTEND), session: SessionId(1), sequence: Sequence(1) };
        table.answer(id, Digest([0; 32]), Answer::Held);
        std::iter::from_fn(|| queue.try_recv().ok()).count() > 0
    }

    /// After a restart of this node strangers may be here first.
    #[test]
    fn nobody_takes_the_answers_of_a_frontend_that_he_names_as_his_however_many_came_before_and_after_it() {
        let table = SessionTable::default();
        let earlier: Vec<_> = (1..100).map(|key| session(&table, key)).collect();
        let (_owner, mut owner) = session(&table, 0);
        let later: Vec<_> = (100..200).map(|key| session(&table, key)).collect();
        assert!(hears(&table, &mut owner));
        for (answers, _) in earlier.iter().chain(&later) {
            table.remove(FRONTEND, answers);
        }
        assert!(hears(&table, &mut owner));
        assert_eq!(table.count(), 1);
    }

    #[test]
    fn a_later_session_over_the_same_key_takes_the_place_of_the_earlier_one() {
        let table = SessionTable::default();
        let (earlier, mut old) = session(&table, 0);
        let (later, mut new) = session(&table, 0);
        assert!(hears(&table, &mut new));
        assert!(!hears(&table, &mut old));
        table.remove(FRONTEND, &earlier);
        assert!(hears(&table, &mut new), "it has ended before");
        table.remove(FRONTEND, &later);
        assert_eq!(table.count(), 0);
    }
}
