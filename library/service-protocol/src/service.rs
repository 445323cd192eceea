//! What an application implements to be replicated.

use std::fmt;
use std::io::{self, Read};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use sha2::{Digest as _, Sha256};

use crate::identity::{Caller, Peer, PublicKey};
use crate::membership::Membership;

/// A deterministic state machine. Every member runs one, and executes the same operations in the same order.
///
/// Results and snapshots may depend only on the state, the operation and [`At`]: not on a clock, a file, a random
/// number or the order of a `HashMap`. Operations come from clients that may be malicious, so answer a bad one with an
/// error in the result. A panic stops the member, and every other member at the same operation.
///
/// The methods run on a thread of their own, so they may block, unless [`Service::has_quick_queries`] says otherwise.
pub trait Service: Send + 'static {
    /// Executes the next operation, and returns its result.
    fn execute(&mut self, operation: Bytes, at: &At<'_>) -> Bytes;

    /// Answers from the present state, and changes nothing. Any client of the service may ask.
    fn query(&self, operation: Bytes) -> Bytes;

    /// The whole state. Equal histories must give equal pages, also across a [`Service::restore`].
    ///
    /// This method may be called between any two operations, and not every snapshot becomes a checkpoint.
    fn snapshot(&self) -> State;

    /// Replaces the state by a snapshot, after which the operations since then are executed. This happens at every
    /// start, and when the member has fallen far behind.
    ///
    /// # Errors
    /// This version of the application cannot read the snapshot. The member stops.
    fn restore(&mut self, state: State) -> Result<(), BadState>;

    /// Whether [`Service::query`] always returns within microseconds, as a look-up in memory does. If so, queries run
    /// on the threads of the node's runtime while the service is idle, which saves two thread switches. A slow query
    /// would then hold up the member's votes and other connections.
    fn has_quick_queries(&self) -> bool {
        false
    }

    /// The part of the state that the service keeps on a disk of its own, if it has one.
    fn storage(&mut self) -> Option<&mut dyn Storage> {
        None
    }

    /// A few bytes that are determined by the snapshot, and cost next to nothing to compute. Members compare their
    /// stamps between checkpoints, so all builds of a service must give equal stamps for equal states.
    fn state_stamp(&self) -> Bytes {
        Bytes::new()
    }
}

/// State on a service's own disk, such as a database. Its size has no bound, and a node does not read it when it
/// starts.
///
/// The disk has a *version*: a number that rises with each operation that changes it, and is stored in the same atomic
/// write. [`At::position`] serves. A snapshot holds the version in place of the data. Two rules follow:
///
/// - [`Service::snapshot`] first makes the disk durable. Between snapshots the disk may lose its newest writes.
/// - The disk may be ahead of the snapshot that is restored. The operations since then are executed again all the same.
///   They must not write twice, and must give the results of the first time. So store with a write what its result
///   needs. A copy lacks the results before its checkpoint. If that checkpoint is lost and one of them is needed,
///   panic: the member then stops, and its folder must be emptied.
///
/// If the disk is behind a snapshot, the node fills the disk with data from the other members before
/// [`Service::restore`]. The node passes on only bytes on which `f + 1` members agree, so equal versions must give
/// equal bytes.
///
/// The methods run on the service's thread, between operations. The readers that they return run on another thread,
/// while later operations are executed. The readers that they are given block, so do not read those inside a future.
pub trait Storage {
    /// The version that the disk holds. An empty disk has version 0.
    fn version(&self) -> u64;

    /// The version that the disk had when this snapshot was taken.
    fn version_of(&self, snapshot: &State) -> u64;

    /// A full copy of the present version, for a member that will execute the operations after the version `since`.
    ///
    /// # Errors
    /// The disk fails, or no longer has the results of those operations. This member then offers nothing.
    fn copy(&mut self, since: u64) -> io::Result<Box<dyn Read + Send>>;

    /// Replaces the disk's content by a [`Storage::copy`]. The old content should be kept until the copy is complete
    /// and durable.
    ///
    /// # Errors
    /// The reader fails, and the node tries again. Or the disk fails, and the member stops.
    fn replace(&mut self, copy: &mut dyn Read) -> io::Result<()>;

    /// The changes that lead from one version to a later one, if the service keeps them. They spare a lagging member a
    /// full copy. Without them, a member that copies more slowly than the group takes checkpoints catches up only when
    /// the writes pause.
    ///
    /// # Errors
    /// The disk fails. This member then offers nothing.
    fn changes(&mut self, _from: u64, _to: u64) -> io::Result<Option<Box<dyn Read + Send>>> {
        Ok(None)
    }

    /// Applies [`Storage::changes`] durably. If the reader fails, the disk may keep the versions that it has reached.
    ///
    /// # Errors
    /// The reader fails, and the node tries again. Or the disk fails, and the member stops.
    fn apply(&mut self, _changes: &mut dyn Read) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

/// The context of an operation, on which all members agree: time, random bytes, sender and position in the order.
#[derive(Debug)]
pub struct At<'a> {
    pub(crate) peer: Peer,
    pub(crate) position: u64,
    pub(crate) micros: u64,
    pub(crate) seed: &'a [u8; 32],
    pub(crate) membership: &'a Membership,
}

impl At<'_> {
    /// The agreed time, from the clocks of the members. The time never goes back, and is never ahead of all correct
    /// clocks.
    ///
    /// The time advances about twice a second, so many operations have the same time. Operations that waited while the
    /// group could not order may get the time at which the group stalled.
    #[must_use]
    pub fn time(&self) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_micros(self.micros)
    }

    /// Random bytes for this operation. A client alone cannot predict them. Members can, and a malicious one can bias
    /// them, so they are not for keys or lotteries.
    #[must_use]
    pub fn random(&self) -> [u8; 32] {
        let hash = Sha256::new().chain_update(b"replicated service random 1").chain_update(self.seed);
        hash.chain_update(self.position.to_be_bytes()).finalize().into()
    }

    /// The long-term key of the client that sent the operation.
    #[must_use]
    pub const fn client(&self) -> PublicKey {
        self.peer.client
    }

    /// Which of the client's connections sent the operation.
    #[must_use]
    pub const fn caller(&self) -> Caller {
        self.peer.caller
    }

    /// The number of this operation among all that the service has executed, from 1.
    #[must_use]
    pub const fn position(&self) -> u64 {
        self.position
    }

    /// The members that execute the operation.
    #[must_use]
    pub const fn membership(&self) -> &Membership {
        self.membership
    }
}

/// A snapshot of a service, as one or more pages.
///
/// A small service converts its bytes with `into()`. A large service keeps its data in pages of up to 256 KiB and
/// replaces the pages that change. A page that has the same memory as in the last snapshot is not copied or hashed
/// again.
///
/// ```
/// # use service_protocol::service::State;
/// let whole = State::from(b"small".to_vec());
/// let paged = State::from_pages(vec!["sm".into(), "all".into()]);
/// assert_eq!(whole.to_bytes(), paged.to_bytes());
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct State {
    pages: Vec<Bytes>,
}

impl State {
    /// A state of these pages. [`Service::restore`] gets the same pages back.
    #[must_use]
    pub const fn from_pages(pages: Vec<Bytes>) -> Self {
        Self { pages }
    }

    /// The pages, in order.
    #[must_use]
    pub fn pages(&self) -> &[Bytes] {
        &self.pages
    }

    /// Takes the pages.
    #[must_use]
    pub fn into_pages(self) -> Vec<Bytes> {
        self.pages
    }

    /// All pages as one string of bytes. A single page is not copied.
    #[must_use]
    pub fn to_bytes(&self) -> Bytes {
        match &self.pages[..] {
            [whole] => whole.clone(),
            pages => pages.concat().into(),
        }
    }
}

impl From<Bytes> for State {
    fn from(whole: Bytes) -> Self {
        Self { pages: vec![whole] }
    }
}

impl From<Vec<u8>> for State {
    fn from(whole: Vec<u8>) -> Self {
        Bytes::from(whole).into()
    }
}

/// Why a service cannot restore a snapshot. The operator `?` converts any error into this type.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BadState(String);

impl BadState {
    /// An error with this reason as its message.
    pub fn new(reason: impl fmt::Display) -> Self {
        Self(reason.to_string())
    }
}

impl<E: std::error::Error> From<E> for BadState {
    fn from(error: E) -> Self {
        Self::new(error)
    }
}

impl fmt::Display for BadState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}
