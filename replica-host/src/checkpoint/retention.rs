//! Decides which checkpoints stay on the disk, and periodically verifies (scrubs) the chunks that they reuse from older
//! files.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use mod_smart::checkpoint::StableCheckpoint;
use mod_smart::{Digest, InstanceId};

use super::file::{self, Defect, Kind};
use super::layout::Layout;
use super::loading::read_verified;
use super::{CheckpointStore, KEPT, StateFile};
use crate::disk::DiskError;

/// The states and certificates that are on the disk and known to be good.
#[derive(Debug, Default)]
pub(super) struct Retained {
    pub(super) states: BTreeMap<InstanceId, StateFile>,
    pub(super) certificates: BTreeMap<InstanceId, StableCheckpoint>,
    /// The state files, by instance, in which a chunk could not be read or verified. New states reuse no chunks from
    /// them.
    pub(super) spoiled: BTreeSet<InstanceId>,
    /// The digest and the file of the reused chunk that was verified last. The next scrub continues after it.
    scrubbed: Option<(Digest, InstanceId)>,
}

impl CheckpointStore {
    /// Deletes the files that no kept state needs, unless they are newer than all kept states, and the leftovers of
    /// interrupted savings.
    pub(super) fn forget_old(&self) -> Result<(), DiskError> {
        let mut kept = self.kept();
        kept.forget_old();
        let needed: BTreeSet<_> = kept.states.values().flat_map(|state| state.layout.files.keys().copied()).collect();
        kept.spoiled.retain(|file| needed.contains(file));
        let (states, certificates): (Vec<_>, Vec<_>) =
            (kept.states.keys().copied().collect(), kept.certificates.keys().copied().collect());
        drop(kept);
        let newest = states.last().copied();
        let is_kept = |instances: &[InstanceId], at: InstanceId| {
            instances.contains(&at) || newest.is_none_or(|newest| at > newest)
        };
        for file in self.disk.list()? {
            let state = Kind::State.parse(&file).is_some_and(|at| !is_kept(&states, at) && !needed.contains(&at));
            let certificate = Kind::Certificate.parse(&file).is_some_and(|at| !certificates.contains(&at));
            if file::is_left_behind(&file) || state || certificate {
                self.disk.remove(&file)?;
            }
        }
        Ok(())
    }

    /// Verifies the next few chunks that stored states reuse from older files. If one fails, its file is not reused any
    /// more, so the next states write those chunks anew.
    pub(super) fn scrub(&self) {
        let due = self.kept().next_to_scrub();
        for (layout, index) in due {
            let holder = layout.places[index as usize].file;
            let read = file::open_chunks(&*self.disk, holder)
                .and_then(|file| file.map_or(Ok(None), |file| read_verified(&*file, &layout, index)));
            let reason = match read {
                Ok(Some(_)) => continue,
                Ok(None) => Defect::Chunk { index, file: holder }.to_string(),
                Err(error) => error.to_string(),
            };
            if self.kept().spoiled.insert(holder) {
                let file = Kind::State.name(holder);
                tracing::error!(file, reason, "a file of a checkpoint is damaged; its chunks are written anew");
            }
        }
    }
}

impl Retained {
    /// The certificate of the newest kept state whose digest a quorum has signed.
    pub(super) fn base(&self) -> Option<&StableCheckpoint> {
        self.states.iter().rev().find_map(|(instance, state)| {
            self.certificates.get(instance).filter(|stable| stable.digest() == state.layout.manifest.digest())
        })
    }

    /// Whether the state after `instance`, which is older than all states loaded so far, must be kept too. If not, its
    /// file matters at most because newer states reuse its chunks.
    pub(super) fn would_keep_older(&self, instance: InstanceId) -> bool {
        let may_be_base = self.states.len() < UNSTABLE_KEPT || self.certificates.contains_key(&instance);
        self.states.len() < KEPT || may_be_base && self.base().is_none()
    }

    /// Picks the next few reused chunks to verify, as a layout and a chunk index each. Chunks take turns in the order
    /// of their digests: chunk numbers shift from state to state, and in the order of files the turn might never return
    /// to the oldest file.
    fn next_to_scrub(&mut self) -> Vec<(Arc<Layout>, u32)> {
        let mut reused = BTreeMap::new();
        for (instance, StateFile { layout, .. }) in &self.states {
            for (index, (digest, place)) in (0..).zip(layout.manifest.digests().iter().zip(&layout.places)) {
                if place.file != *instance && !self.spoiled.contains(&place.file) {
                    reused.insert((*digest, place.file), (layout, index));
                }
            }
        }
        let done = reused.keys().take_while(|key| Some(**key) <= self.scrubbed).count();
        let mut due = Vec::new();
        for (key, (layout, index)) in reused.iter().cycle().skip(done).take(SCRUBBED_PER_SAVE.min(reused.len())) {
            self.scrubbed = Some(*key);
            due.push((Arc::clone(layout), *index));
        }
        due
    }

    /// Forgets all states but the newest ones and the newest stable one. Forgets all certificates but the newest and
    /// those of the remaining states.
    fn forget_old(&mut self) {
        let base = self.base().map(StableCheckpoint::instance);
        let mut newer = self.states.len();
        self.states.retain(|instance, _| {
            newer -= 1;
            let may_become_stable = Some(*instance) > base && newer < UNSTABLE_KEPT;
            newer < KEPT || may_become_stable || Some(*instance) == base
        });
        let newest = self.certificates.last_key_value().map(|(instance, _)| *instance);
        let states = &self.states;
        self.certificates.retain(|instance, _| states.contains_key(instance) || newest == Some(*instance));
    }
}

/// The most states that are kept beyond the newest stable one. More than `KEPT`, because further states are saved while
/// the quorum's signatures for an earlier one are still on their way.
const UNSTABLE_KEPT: usize = KEPT + 2;

/// How many chunks that are reused from older files are verified each time a checkpoint is saved: at most 1 MiB to read
/// and hash.
pub(super) const SCRUBBED_PER_SAVE: usize = 4;
