//! Runs the streams of a connection in the connection's own task.
//!
//! A gateway opens a stream for each envelope. A task for each would cost its allocation, several trips through the
//! scheduler, and contention for the connection's lock between processors. It would also write each answer with a
//! system call of its own, although one decision answers a hundred streams.

use std::future::poll_fn;
use std::panic::AssertUnwindSafe;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll, ready};

use futures::future::{BoxFuture, FutureExt as _};
use futures::stream::{FuturesUnordered, StreamExt as _};
use hyper::rt::Executor;

/// The executor for hyper, which collects the streams that a connection opens while it is polled.
#[derive(Clone, Default)]
pub(super) struct NewStreams(Arc<Mutex<Vec<BoxFuture<'static, ()>>>>);

/// The open streams of a connection. They end when this is dropped.
#[derive(Default)]
pub(super) struct Streams {
    new: NewStreams,
    open: FuturesUnordered<BoxFuture<'static, ()>>,
}

impl<F: Future<Output: Send> + Send + 'static> Executor<F> for NewStreams {
    fn execute(&self, stream: F) {
        // Catch panics, so that a panic ends only its own stream. Exempt the stream from tokio's cooperative budget,
        // which leaves that budget to the socket. HTTP/2's flow control already bounds the work of one poll.
        let stream = tokio::task::unconstrained(AssertUnwindSafe(stream).catch_unwind()).map(drop);
        self.0.lock().unwrap_or_else(PoisonError::into_inner).push(stream.boxed());
    }
}

impl Streams {
    pub(super) fn executor(&self) -> NewStreams {
        self.new.clone()
    }

    /// Polls the connection and its streams until the connection ends. The connection must use [`Self::executor`].
    pub(super) async fn run<C: Future>(&mut self, mut connection: Pin<&mut C>) -> C::Output {
        poll_fn(|context| {
            // Poll the streams first, so that the connection writes their answers at once. Cancelled streams count
            // towards no limit, so accept no new streams until the cancelled ones have ended.
            ready!(self.poll_open(context));
            let ended = connection.as_mut().poll(context);
            self.open.extend(self.new.0.lock().unwrap_or_else(PoisonError::into_inner).drain(..));
            _ = self.poll_open(context);
            ended
        })
        .await
    }

    /// Polls the open streams. Ready when none of them can make progress.
    fn poll_open(&mut self, context: &mut Context<'_>) -> Poll<()> {
        if (0..ENDED_AT_ONCE_MAX).any(|_| self.open.poll_next_unpin(context) != Poll::Ready(Some(()))) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    }
}

/// After this many streams have ended in one poll, the connection's task yields to other tasks.
const ENDED_AT_ONCE_MAX: usize = 256;

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn streams_that_are_cancelled_faster_than_they_end_do_not_pile_up() {
        let (mut streams, alive) = (Streams::default(), Arc::new(()));
        let (executor, mut polls) = (streams.executor(), 0..10);
        let connection = poll_fn(|context| {
            assert_eq!(Arc::strong_count(&alive), 1, "those of the last poll have ended");
            for stream in std::iter::repeat_n(Arc::clone(&alive), 10 * ENDED_AT_ONCE_MAX) {
                executor.execute(async move { drop(stream) });
            }
            context.waker().wake_by_ref();
            if polls.next().is_some() { Poll::Pending } else { Poll::Ready(()) }
        });
        streams.run(pin!(connection)).await;
    }
}
