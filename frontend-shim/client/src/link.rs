//! The link to one node, as [`crate::in_flight::InFlight`] needs it.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;

/// A queue of requests for one node.
pub trait Link {
    /// Encodes a signed request once for all links. The frame must end with the request's bytes.
    fn frame(request: &Bytes) -> Bytes;

    /// Queues a frame. Returns `false` if the node is not connected or the queue is full; the frame is offered again
    /// later.
    fn send(&self, frame: Bytes) -> bool;

    /// Reports what the node did, for counters and the log. No decision depends on these reports.
    fn observe(&self, _what: Observation) {}
}

/// What a node did with requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Observation {
    /// The node acknowledged a request.
    Held,
    /// The node had no capacity for a request.
    Overloaded,
    /// Whether requests are waiting that the node has not taken.
    Lagging(bool),
    /// The node sent an answer that no correct node sends.
    Garbage(&'static str),
}

impl<L: Link> Link for Arc<L> {
    fn frame(request: &Bytes) -> Bytes {
        L::frame(request)
    }

    fn send(&self, frame: Bytes) -> bool {
        L::send(self, frame)
    }

    fn observe(&self, what: Observation) {
        L::observe(self, what);
    }
}

/// A link without a socket, from which its owner takes the signed requests. The queue is unbounded, so the owner
/// empties it after every call that may send.
#[derive(Clone, Debug, Default)]
pub struct Mailbox(Rc<RefCell<Vec<Bytes>>>);

impl Mailbox {
    /// The signed requests that were sent since the last call.
    #[must_use]
    pub fn take(&self) -> Vec<Bytes> {
        self.0.take()
    }
}

impl Link for Mailbox {
    fn frame(request: &Bytes) -> Bytes {
        request.clone()
    }

    fn send(&self, frame: Bytes) -> bool {
        self.0.borrow_mut().push(frame);
        true
    }
}
