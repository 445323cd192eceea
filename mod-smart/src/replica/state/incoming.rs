//! The download of one checkpoint's chunks from several other replicas, called *helpers*.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;

use crate::checkpoint::{Manifest, StableCheckpoint};
use crate::id::{Digest, InstanceId, ReplicaId, Time};
use crate::limits::{CHUNKS_ASKED_MAX, CHUNKS_ASKED_PER_HELPER_MAX};
use crate::quorum::{View, Voters};

/// A partly downloaded state. Every chunk is received, requested or missing.
#[derive(Debug)]
pub(crate) struct Incoming {
    checkpoint: StableCheckpoint,
    manifest: Manifest,
    chunks: BTreeMap<u32, Bytes>,
    /// For each requested chunk: the replica that was asked, and the deadline for its reply.
    asked: BTreeMap<u32, (ReplicaId, Time)>,
    missing: BTreeSet<u32>,
    /// Once every chunk has been requested: the replicas that have been asked for each outstanding one. `None` if each
    /// chunk is asked of one replica only.
    asked_too: Option<BTreeMap<u32, Voters>>,
    helpers: BTreeMap<ReplicaId, Helper>,
    /// Whether the host is looking for chunks in its own states. No other replica is asked meanwhile.
    is_searching: bool,
    /// When the last chunk arrived.
    progress: Time,
    /// When to check next whether chunk requests have timed out.
    due: Time,
    /// How long to wait for a chunk.
    chunk_timeout: Duration,
}

/// A replica that may have the checkpoint being downloaded, and can be asked for chunks.
#[derive(Clone, Copy, Debug, Default)]
struct Helper {
    /// How many chunk requests to the other replica have timed out since its last valid chunk.
    failures: u32,
    /// The other replica sent a wrong chunk or has moved on to a newer state, so it is not asked again.
    is_useless: bool,
}

/// The result of checking a chunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Checked {
    /// The chunk is a duplicate, or is wrong and was not requested from its sender.
    Unasked,
    /// The chunk does not match the manifest.
    Wrong,
    /// The chunk matches the manifest and was stored.
    Right,
}

impl Incoming {
    pub(crate) fn new(now: Time, chunk_timeout: Duration, checkpoint: StableCheckpoint, manifest: Manifest) -> Self {
        let missing = (0..manifest.chunks() as u32).collect();
        Self {
            checkpoint,
            manifest,
            chunks: BTreeMap::new(),
            asked: BTreeMap::new(),
            missing,
            asked_too: None,
            helpers: BTreeMap::new(),
            is_searching: false,
            progress: now,
            due: now.after(chunk_timeout),
            chunk_timeout,
        }
    }

    pub(crate) const fn instance(&self) -> InstanceId {
        self.checkpoint.instance()
    }

    pub(crate) const fn deadline(&self) -> Time {
        self.due
    }

    /// Whether the host is searching for chunks, or a chunk arrived recently and a correct replica is left to ask.
    /// Faulty replicas alone could serve an outdated state as slowly as they like.
    pub(crate) fn is_progressing(&self, now: Time, view: &View) -> bool {
        let has_helper = view.is_believable(self.useful().map(|(id, _)| id).collect());
        self.is_searching || has_helper && now < self.progress.after(self.chunk_timeout * STALL_TIMEOUTS)
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.chunks.len() == self.manifest.chunks()
    }

    /// Fills in the missing chunks that are among the verified chunks in `known`, whatever their index in this state.
    pub(crate) fn reuse(&mut self, known: &BTreeMap<Digest, Bytes>) {
        for (index, digest) in (0..).zip(self.manifest.digests()) {
            if let Some(chunk) = known.get(digest)
                && self.missing.remove(&index)
            {
                self.chunks.insert(index, chunk.clone());
            }
        }
    }

    /// The chunks that have arrived, by their digests.
    fn into_received(self) -> BTreeMap<Digest, Bytes> {
        self.chunks.into_iter().filter_map(|(index, chunk)| Some((self.manifest.chunk(index)?, chunk))).collect()
    }

    /// Holds back all chunk requests until [`Self::end_search`]. Returns the digests that the host should look for.
    pub(crate) fn begin_search(&mut self) -> BTreeSet<Digest> {
        self.is_searching = true;
        self.missing.iter().filter_map(|index| self.manifest.chunk(*index)).collect()
    }

    /// Takes the chunks that the host has found in its local states. The time that the search took does not count as a
    /// stall of the download.
    pub(crate) fn end_search(&mut self, now: Time, found: &BTreeMap<Digest, Bytes>) {
        self.reuse(found);
        self.is_searching = false;
        self.progress = now;
    }

    /// Adds a replica that has delivered the state's instance, and so may have the state.
    pub(crate) fn add_helper(&mut self, helper: ReplicaId) {
        self.helpers.entry(helper).or_default();
    }

    /// Resets the timeout count of a replica that has the state.
    pub(crate) fn reset_failures(&mut self, helper: ReplicaId) {
        self.helpers.entry(helper).or_default().failures = 0;
    }

    /// Handles a replica that announces a newer checkpoint than the one being downloaded. If a chunk was requested from
    /// that replica, stops asking it and returns `true`.
    pub(crate) fn dismiss_if_asked(&mut self, helper: ReplicaId) -> bool {
        let is_asked = self.asked.values().any(|(asked, _)| *asked == helper);
        if is_asked {
            self.dismiss(helper);
        }
        is_asked
    }

    fn dismiss(&mut self, helper: ReplicaId) {
        self.helpers.entry(helper).or_default().is_useless = true;
        self.give_up(|(asked, _)| *asked == helper);
    }

    /// Stores a chunk if it matches the manifest. A wrong chunk that was requested proves its sender faulty.
    pub(crate) fn take(&mut self, now: Time, sender: ReplicaId, index: u32, chunk: Bytes) -> Checked {
        let is_asked = self.asked.get(&index).is_some_and(|(helper, _)| *helper == sender);
        if !is_asked && !self.missing.contains(&index) && !self.asked.contains_key(&index) {
            return Checked::Unasked;
        }
        if !self.manifest.has(index, &chunk) {
            if !is_asked {
                return Checked::Unasked;
            }
            self.dismiss(sender);
            return Checked::Wrong;
        }
        self.asked.remove(&index);
        self.missing.remove(&index);
        self.chunks.insert(index, chunk);
        self.reset_failures(sender);
        self.progress = now;
        Checked::Right
    }

    /// Cancels the chunk requests that have timed out.
    pub(crate) fn expire(&mut self, now: Time) {
        let late: BTreeSet<ReplicaId> =
            self.asked.values().filter(|(_, until)| *until <= now).map(|(helper, _)| *helper).collect();
        for helper in late {
            self.helpers.entry(helper).or_default().failures += 1;
        }
        self.give_up(|(_, until)| *until <= now);
        self.due = now.after(self.chunk_timeout);
    }

    /// The next chunk requests. The replicas with the fewest timeouts get a few requests each. Every other replica gets
    /// one, because a faulty one can be slow without a timeout.
    pub(crate) fn next_requests(&mut self, now: Time) -> Vec<(ReplicaId, u32)> {
        let mut questions = Vec::new();
        let until = now.after(self.chunk_timeout);
        while !self.is_searching
            && self.asked.len() < CHUNKS_ASKED_MAX
            && let Some(helper) = self.next_helper()
            && let Some(index) = self.missing.pop_first()
        {
            self.asked.insert(index, (helper, until));
            questions.push((helper, index));
        }
        let first = self.asked.values().map(|(_, until)| *until).min();
        self.due = first.unwrap_or(until);
        questions
    }

    /// Takes over the chunks of an `earlier` download whose state went out of date before it was complete.
    pub(crate) fn replace(&mut self, earlier: Self) {
        self.reuse(&earlier.into_received());
        self.ask_several();
    }

    /// From now on, asks enough replicas for each of the last chunks that one of them is correct. Otherwise a faulty
    /// replica could hold back one chunk of each state until that state is out of date. A first transfer does not do
    /// this, because the repeated requests multiply the bytes of a small state.
    pub(crate) fn ask_several(&mut self) {
        self.asked_too = Some(BTreeMap::new());
    }

    /// The requests that ask further replicas for the outstanding chunks, once all are requested. Empty unless
    /// [`Self::ask_several`] was called.
    pub(crate) fn repeated_requests(&mut self, view: &View) -> Vec<(ReplicaId, u32)> {
        let (useful, mut questions): (Voters, _) = (self.useful().map(|(id, _)| id).collect(), Vec::new());
        let Some(asked_too) = self.asked_too.as_mut().filter(|_| self.missing.is_empty()) else { return questions };
        for (index, (first, _)) in &self.asked {
            let asked = asked_too.entry(*index).or_default();
            asked.insert(*first);
            let more = useful.iter().filter(|helper| !view.is_believable(*asked) && asked.insert(*helper));
            questions.extend(more.map(|helper| (helper, *index)));
        }
        questions
    }

    fn next_helper(&self) -> Option<ReplicaId> {
        let fewest = self.useful().map(|(_, failures)| failures).min()?;
        let load = |id: ReplicaId| self.asked.values().filter(|(helper, _)| *helper == id).count();
        let load_max = |failures| if failures == fewest { CHUNKS_ASKED_PER_HELPER_MAX } else { 1 };
        let helpers = self.useful().map(|(id, failures)| (failures, load(id), id));
        helpers.filter(|(failures, load, _)| *load < load_max(*failures)).min().map(|(.., id)| id)
    }

    /// The replicas that may still be asked for chunks, each with its number of timeouts.
    fn useful(&self) -> impl Iterator<Item = (ReplicaId, u32)> {
        self.helpers.iter().filter(|(_, helper)| !helper.is_useless).map(|(id, helper)| (*id, helper.failures))
    }

    fn give_up(&mut self, is_hopeless: impl Fn(&(ReplicaId, Time)) -> bool) {
        let missing = &mut self.missing;
        self.asked.retain(|index, asked| {
            let is_hopeless = is_hopeless(asked);
            if is_hopeless {
                missing.insert(*index);
            }
            !is_hopeless
        });
    }

    /// The chunks of the complete state, with its certificate and manifest.
    pub(crate) fn into_state(self) -> (StableCheckpoint, Manifest, Vec<Bytes>) {
        (self.checkpoint, self.manifest, self.chunks.into_values().collect())
    }
}

/// A transfer is stalled after this many chunk timeouts without a chunk.
const STALL_TIMEOUTS: u32 = 3;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::checkpoint::CheckpointVote;

    const HELPER: ReplicaId = ReplicaId(1);

    /// The download of a state whose chunks are these single bytes.
    fn download(instance: u64, chunks: &[u8]) -> Incoming {
        let digests = chunks.iter().map(|chunk| Manifest::of(&[*chunk]).unwrap().digests()[0]).collect();
        let manifest = Manifest::new(chunks.len() as u64, digests).unwrap();
        let vote = CheckpointVote { instance: InstanceId(instance), digest: manifest.digest() };
        Incoming::new(Time::default(), Duration::from_secs(1), StableCheckpoint::collect(vote, &[]), manifest)
    }

    #[test]
    fn chunks_that_only_moved_are_not_fetched_again() {
        let (now, mut earlier, mut later) = (Time::default(), download(10, b"abc"), download(20, b"bcd"));
        for (index, chunk) in (0..).zip(b"abc") {
            assert_eq!(earlier.take(now, HELPER, index, vec![*chunk].into()), Checked::Right);
        }
        later.reuse(&earlier.into_received());
        later.add_helper(HELPER);
        assert_eq!((later.next_requests(now), later.is_complete()), (vec![(HELPER, 2)], false));
        assert_eq!(later.take(now, HELPER, 2, Bytes::from_static(b"d")), Checked::Right);
        assert!(later.is_complete());
        assert_eq!(later.into_state().2.concat(), b"bcd");
    }

    #[test]
    fn one_helper_cannot_hold_back_the_last_chunk_of_state_after_state() {
        let (mut incoming, view) = (download(20, b"a"), View::flat(crate::GroupId([0; 32]), 4).unwrap());
        (0..3).for_each(|helper| incoming.add_helper(ReplicaId(helper)));
        assert_eq!(incoming.next_requests(Time::default()), [(ReplicaId(0), 0)]);
        assert_eq!(incoming.repeated_requests(&view), []);
        incoming.replace(download(10, b"b"));
        assert_eq!(incoming.repeated_requests(&view), [(ReplicaId(1), 0)]);
        assert_eq!(incoming.repeated_requests(&view), []);
    }

    #[test]
    fn a_long_search_asks_no_helper_and_does_not_stall_the_transfer() {
        let (mut incoming, late) = (download(10, b"aba"), Time::default().after(Duration::from_secs(60)));
        let view = View::crash_only(crate::GroupId([0; 32]), 3).unwrap();
        incoming.add_helper(HELPER);
        assert_eq!(incoming.begin_search().len(), 2);
        incoming.expire(late);
        assert!(
            incoming.next_requests(late).is_empty()
                && incoming.is_progressing(late, &view)
                && incoming.deadline() > late
        );
        incoming.end_search(late, &BTreeMap::from([(incoming.manifest.digests()[0], Bytes::from_static(b"a"))]));
        assert_eq!((incoming.next_requests(late), incoming.is_progressing(late, &view)), (vec![(HELPER, 1)], true));
    }
}
