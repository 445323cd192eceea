//! A queue of futures whose results are taken in the order in which the futures were added.

use std::task::{Context, Poll};

use futures::future::BoxFuture;
use futures::stream::{FuturesOrdered, StreamExt as _};

/// A [`FuturesOrdered`] that allocates nothing while it holds a single future. That is the usual case, because a Fabric
/// gateway opens a new Broadcast stream for each envelope.
#[derive(Default)]
pub(super) enum InOrder<T> {
    #[default]
    Empty,
    One(BoxFuture<'static, T>),
    Many(Box<FuturesOrdered<BoxFuture<'static, T>>>),
}

impl<T> InOrder<T> {
    /// Adds a future. It registers no waker, so the caller must poll afterwards.
    pub(super) fn push_back(&mut self, future: BoxFuture<'static, T>) {
        *self = match std::mem::take(self) {
            Self::Empty => Self::One(future),
            Self::One(first) => Self::Many(Box::new([first, future].into_iter().collect())),
            Self::Many(mut futures) => {
                futures.push_back(future);
                Self::Many(futures)
            }
        };
    }

    pub(super) fn len(&self) -> usize {
        match self {
            Self::Empty => 0,
            Self::One(_) => 1,
            Self::Many(futures) => futures.len(),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Polls the oldest future, and removes it once it is ready. `None` if the queue is empty.
    pub(super) fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<T>> {
        match self {
            Self::Empty => Poll::Ready(None),
            Self::One(future) => {
                let result = std::task::ready!(future.as_mut().poll(cx));
                *self = Self::Empty;
                Poll::Ready(Some(result))
            }
            Self::Many(futures) => futures.poll_next_unpin(cx),
        }
    }
}
