//! Decides which checkpoints stay on the disk, and which of the chunks that they reuse from older files are verified
//! (scrubbed) next.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use mod_smart::checkpoint::StableCheckpoint;
use mod_smart::limits::CHECKPOINTS_KEPT_MAX;
use mod_smart::{Digest, InstanceId};

use super::layout::{Layout, StateFile};

/// The states and certificates that are on the disk and known to be good.
#[derive(Debug, Default)]
pub(super) struct Retained {
    pub(super) states: BTreeMap<InstanceId, StateFile>,
    pub(super) certificates: BTreeMap<InstanceId, StableCheckpoint>,
    /// The state files, by instance, in which a chunk could not be read or verified. New states reuse no chunks from
    /// them.
    pub(super) damaged_files: BTreeSet<InstanceId>,
    /// The digest and the file of the reused chunk that was verified last. The next scrub continues after it.
    scrubbed: Option<(Digest, InstanceId)>,
}

impl Retained {
    /// The certificate of the newest kept state whose digest a quorum has signed.
    pub(super) fn newest_stable(&self) -> Option<&StableCheckpoint> {
        self.states.iter().rev().find_map(|(instance, state)| {
            self.certificates.get(instance).filter(|stable| stable.digest() == state.layout.manifest.digest())
        })
    }

    /// Whether the state after `instance`, which is older than all states loaded so far, must be kept too. If not, its
    /// file matters at most because newer states reuse its chunks.
    pub(super) fn would_keep_older(&self, instance: InstanceId) -> bool {
        let may_be_newest_stable = self.states.len() < UNSTABLE_KEPT || self.certificates.contains_key(&instance);
        self.states.len() < KEPT || may_be_newest_stable && self.newest_stable().is_none()
    }

    /// Picks the next few reused chunks to verify, as a layout and a chunk index each. Chunks take turns in the order
    /// of their digests: chunk numbers shift from state to state, and in the order of files the turn might never return
    /// to the oldest file.
    pub(super) fn next_to_scrub(&mut self) -> Vec<(Arc<Layout>, u32)> {
        let mut reused = BTreeMap::new();
        for (instance, StateFile { layout, .. }) in &self.states {
            for (index, (digest, place)) in (0..).zip(layout.manifest.digests().iter().zip(&layout.places)) {
                if place.file != *instance && !self.damaged_files.contains(&place.file) {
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
    pub(super) fn forget_old(&mut self) {
        let newest_stable = self.newest_stable().map(StableCheckpoint::instance);
        let mut newer = self.states.len();
        self.states.retain(|instance, _| {
            newer -= 1;
            let may_become_stable = Some(*instance) > newest_stable && newer < UNSTABLE_KEPT;
            newer < KEPT || may_become_stable || Some(*instance) == newest_stable
        });
        let newest = self.certificates.last_key_value().map(|(instance, _)| *instance);
        let states = &self.states;
        self.certificates.retain(|instance, _| states.contains_key(instance) || newest == Some(*instance));
    }
}

/// How many of the newest good states are always kept: as many as the protocol serves to other replicas.
pub const KEPT: usize = CHECKPOINTS_KEPT_MAX;

/// The most states that are kept beyond the newest stable one. More than `KEPT`, because further states are saved while
/// the quorum's signatures for an earlier one are still on their way.
const UNSTABLE_KEPT: usize = KEPT + 2;

/// How many chunks that are reused from older files are verified each time a checkpoint is saved: at most 1 MiB to read
/// and hash.
pub(super) const SCRUBBED_PER_SAVE: usize = 4;
