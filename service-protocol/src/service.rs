//! What an application implements to be replicated.

use std::fmt;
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
    fn snapshot(&self) -> State;

    /// Replaces the state by a snapshot, after which the operations since then are executed. This happens at every
    /// start, and when the member has fallen far behind.
    ///
    /// # Errors
    /// This version of the application cannot read the snapshot. The member stops.
    fn restore(&mut self, state: State) -> Result<(), BadState>;

    /// Whether [`Service::query`] always returns within microseconds, as a look-up in memory does. It is then called on
    /// the threads of the node's runtime while the service is idle, which saves two changes of thread. A slow
    /// query would then hold up the member's votes and other connections.
    fn has_quick_queries(&self) -> bool {
        false
    }
}

/// The circumstances of an operation, on which all members agree.
#[derive(Debug)]
pub struct At<'a> {
    pub(crate) peer: Peer,
    pub(crate) position: u64,
    pub(crate) micros: u64,
    pub(crate) seed: &'a [u8; 32],
    pub(crate) membership: &'a Membership,
}

impl At<'_> {
    /// The time, from the clocks of the members. It never goes back, and is never ahead of all correct clocks.
    ///
    /// It advances about twice a second, so many operations have the same time. Operations that waited while the group
    /// could not order may get the time at which it stalled.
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

    /// Which of that client's connections sent it.
    #[must_use]
    pub const fn caller(&self) -> Caller {
        self.peer.caller
    }

    /// The number of this operation among all that the service has executed, from 1.
    #[must_use]
    pub const fn position(&self) -> u64 {
        self.position
    }

    /// The members that execute it.
    #[must_use]
    pub const fn membership(&self) -> &Membership {
        self.membership
    }
}

/// A snapshot of a service, as one or more pages.
///
/// A small service converts its bytes with `into()`. A large one keeps its data in pages of up to 256 KiB and replaces
/// those that change. A page that is the same memory as in the last snapshot is not copied or hashed again.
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

/// Why a service cannot go on from a snapshot. The operator `?` makes one of any error.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BadState(String);

impl BadState {
    /// With this reason.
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
