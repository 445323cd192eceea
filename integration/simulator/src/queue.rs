//! The event queue, ordered by virtual time. Events that are due at the same time keep their order of insertion.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::rc::Rc;
use std::time::Duration;

use blockcutter::CutBlock;
use bytes::Bytes;
use mod_smart::{Answer, Digest, RequestId, StableCheckpoint, Time};
use replica_host::checkpoint::{Checkpoint, SharedCheckpoint};

use super::actor::{BlockPush, Outgoing};

/// A replica (`0..n`) or a frontend (from `n` on).
pub type Place = usize;

/// The incarnation of a node's process. Events that were planned for an earlier one are dropped.
pub type Life = u32;

/// An event of the simulation.
#[derive(Debug)]
pub(crate) enum Happening {
    Frame {
        from: Place,
        to: Place,
        frame: Frame,
    },
    /// The link between two replicas is up again, at both ends.
    Reconnected(Place, Place),
    Start(Place),
    Resume(Place),
    Wake(Place, Life),
    Tick(Place, Life),
    Synced(Place, Life),
    Executed(Place, Life),
    Saved(Place, Life, Box<Saving>),
    Installing(Place, Life, Box<Installing>),
    CutTimer(Place, Life),
    Leaving(Place, Life, Outgoing),
    Submit(usize),
    FrontendWake(usize),
    /// An administrator changes the channel's configuration.
    Administer,
    /// The lead is given away.
    HandOver,
    /// The next step of an upgrade.
    Upgrade,
    ClientLies,
    Fault,
    /// In a new group a replica's messages are delayed, and then its disk is lost.
    YoungLoss(Option<Place>),
    Relief(Relief),
    /// The end of the liveness phase may have been reached.
    Settled,
}

/// The end of a temporary fault.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Relief {
    Cuts,
    Calm,
    Disk(Place),
    /// A disk that has skipped syncs loses power now.
    LyingDisk(Place),
}

/// A checkpoint on its way to the disk.
#[derive(Debug)]
pub(crate) struct Saving {
    pub checkpoint: SharedCheckpoint,
}

/// A state that was taken over from others.
#[derive(Debug)]
pub(crate) struct Installing {
    pub stable: StableCheckpoint,
    pub checkpoint: Checkpoint,
}

/// What travels over a link.
#[derive(Clone, Debug)]
pub(crate) enum Frame {
    /// Between replicas.
    Message(Bytes),
    /// A sealed request of a frontend.
    Submit(Bytes),
    /// To a frontend.
    Answer(RequestId, Digest, Answer),
    /// Asks for the blocks from this number on.
    Follow(u64),
    /// Asks for the body of this block.
    FetchBody(u64),
    /// A signed header, perhaps with the body.
    Push(BlockPush),
}

impl Frame {
    /// About how many bytes it takes.
    pub fn size(&self) -> usize {
        match self {
            Self::Message(bytes) | Self::Submit(bytes) => bytes.len(),
            Self::Answer(..) | Self::Follow(_) | Self::FetchBody(_) => 100,
            Self::Push(push) => 200 + push.data.iter().flatten().map(Bytes::len).sum::<usize>(),
        }
    }
}

/// A block, shared by all its holders.
pub(crate) type SharedBlock = Rc<CutBlock>;

#[derive(Debug)]
struct Planned<H> {
    key: Reverse<(Time, u64)>,
    happening: H,
}

impl<H> PartialEq for Planned<H> {
    fn eq(&self, other: &Self) -> bool {
        self.key == other.key
    }
}

impl<H> Eq for Planned<H> {}

impl<H> PartialOrd for Planned<H> {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl<H> Ord for Planned<H> {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        self.key.cmp(&other.key)
    }
}

#[derive(Debug)]
pub(crate) struct Queue<H = Happening> {
    planned: BinaryHeap<Planned<H>>,
    count: u64,
}

impl<H> Default for Queue<H> {
    fn default() -> Self {
        Self { planned: BinaryHeap::new(), count: 0 }
    }
}

impl<H> Queue<H> {
    pub fn at(&mut self, time: Time, happening: H) {
        self.count += 1;
        self.planned.push(Planned { key: Reverse((time, self.count)), happening });
    }

    pub fn after(&mut self, now: Time, wait: Duration, happening: H) {
        self.at(now.after(wait), happening);
    }

    pub fn pop(&mut self) -> Option<(Time, H)> {
        let Planned { key: Reverse((time, _)), happening } = self.planned.pop()?;
        Some((time, happening))
    }

    pub fn len(&self) -> usize {
        self.planned.len()
    }
}
