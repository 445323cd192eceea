//! The memory for client messages from their first byte until their validation.
//!
//! It is bounded in bytes for the process and for each host. A message reserves its whole length before any byte is
//! kept, so every started message can finish. Short messages have their own quota, which long ones cannot take. A
//! stalled message is dropped after a timeout, which is shorter when others need its quota.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};

use bytes::{BufMut, Bytes, BytesMut};

use crate::api::received::Authorisation;
use crate::api::shared_quota::{Host, LimitReached, Share, SharedQuota};
use crate::limits::{
    CONNECTION_WAITING_BYTES_MAX, MESSAGE_STALL_TIMEOUT, MESSAGE_STALL_TIMEOUT_UNDER_PRESSURE, MESSAGE_STEP_BYTES,
    MESSAGES_BYTES_MAX, MESSAGES_SHORT_BYTES_MAX, MESSAGES_WAITING_BYTES_MAX, MESSAGES_WHOLE_BYTES_MAX,
    STREAM_WINDOW_BYTES,
};

/// The memory quotas of one process for client messages that are still arriving or wait for validation.
#[derive(Debug)]
pub(super) struct MessageQuotas {
    short: Arc<SharedQuota>,
    long: Arc<SharedQuota>,
    /// The quota that is reserved for messages which arrive in one piece. Messages that are announced and never
    /// finished cannot use it up.
    whole: Arc<SharedQuota>,
    /// The quota for the unread bytes of messages that wait until the other quotas have room for them.
    waiting: Arc<SharedQuota>,
    timeouts: StallTimeouts,
    unfinished: Mutex<UnfinishedMessages>,
}

/// A client connection, with what the memory quotas need to know of it. Clones share its state.
#[derive(Clone, Debug)]
pub(super) struct Sender {
    pub host: Host,
    pub authorisation: Authorisation,
    /// This connection's quota for the unread bytes of messages that wait for a buffer.
    waiting: Arc<SharedQuota>,
}

impl Sender {
    pub fn at(host: Host) -> Self {
        Self { host, authorisation: Authorisation::default(), waiting: SharedQuota::new(CONNECTION_WAITING_BYTES_MAX) }
    }
}

/// How long a partly received message may make no progress before it is dropped. A shorter time applies when other
/// messages need its memory.
#[derive(Clone, Copy, Debug)]
struct StallTimeouts {
    usual: Duration,
    under_pressure: Duration,
}

#[derive(Debug)]
struct UnfinishedMessages {
    all: Vec<Weak<Unfinished>>,
    /// When the list of unfinished messages reaches this length, the entries of ended messages are removed from it.
    swept_at: usize,
    /// The time of the last search for stalled messages.
    searched: Instant,
}

/// A message that has arrived only in part.
#[derive(Debug)]
pub(super) struct Unfinished {
    length: usize,
    /// The bytes that have arrived so far. `None` once the message is complete, or was dropped because it stalled.
    part: Mutex<Option<Part>>,
}

#[derive(Debug)]
struct Part {
    bytes: BytesMut,
    share: Share,
    /// When the message last grew by enough bytes to count as progress, and its length at that time.
    step: (Instant, usize),
}

/// The message stalled, and its bytes were dropped.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Stalled;

impl Default for MessageQuotas {
    fn default() -> Self {
        let timeouts =
            StallTimeouts { usual: MESSAGE_STALL_TIMEOUT, under_pressure: MESSAGE_STALL_TIMEOUT_UNDER_PRESSURE };
        Self::new(MESSAGES_SHORT_BYTES_MAX, MESSAGES_BYTES_MAX, timeouts)
    }
}

impl MessageQuotas {
    fn new(short_bytes_max: usize, long_bytes_max: usize, timeouts: StallTimeouts) -> Self {
        Self {
            short: SharedQuota::new(short_bytes_max),
            long: SharedQuota::new(long_bytes_max),
            whole: SharedQuota::new(MESSAGES_WHOLE_BYTES_MAX),
            waiting: SharedQuota::new(MESSAGES_WAITING_BYTES_MAX),
            timeouts,
            unfinished: Mutex::new(UnfinishedMessages {
                all: Vec::new(),
                swept_at: SWEEP_THRESHOLD_MIN,
                searched: Instant::now(),
            }),
        }
    }

    /// Takes quota for a message of `length` bytes, dropping stalled messages if necessary. `None` if there is not
    /// enough.
    pub fn take(&self, host: Host, length: usize) -> Option<Share> {
        let quota = if length <= MESSAGE_STEP_BYTES { &self.short } else { &self.long };
        let amount = length + OVERHEAD_BYTES;
        let taken = quota.take(host, amount).or_else(|reached| {
            self.make_space(quota, reached);
            quota.take(host, amount)
        });
        taken.ok()
    }

    /// Takes quota for a message that has arrived in one piece: from the reserve for such messages, or else from the
    /// usual quota. `None` if there is not enough.
    pub fn take_for_whole(&self, host: Host, length: usize) -> Option<Share> {
        self.whole.take(host, length + OVERHEAD_BYTES).ok().or_else(|| self.take(host, length))
    }

    /// Takes quota for a message that must wait unread until there is memory for it. A connection that has had no
    /// message accepted gets none, because unread bytes stay in the connection's buffers, whose memory is not counted.
    pub fn take_waiting_quota(&self, sender: &Sender, length: usize) -> Option<[Share; 2]> {
        if sender.authorisation.is_unauthorised() {
            return None;
        }
        let amount = (length + OVERHEAD_BYTES).min(STREAM_WINDOW_BYTES as usize);
        Some([sender.waiting.take(Host::Local, amount).ok()?, self.waiting.take(sender.host, amount).ok()?])
    }

    /// Allocates the buffer of a message that arrives in pieces, and registers it for the search for stalled messages.
    pub fn begin(&self, length: usize, share: Share) -> Arc<Unfinished> {
        let part = Part { bytes: BytesMut::with_capacity(length), share, step: (Instant::now(), 0) };
        let message = Arc::new(Unfinished { length, part: Mutex::new(Some(part)) });
        let mut unfinished = self.unfinished();
        if unfinished.all.len() >= unfinished.swept_at {
            unfinished.all.retain(|message| message.strong_count() > 0);
            unfinished.swept_at = (unfinished.all.len() * 2).max(SWEEP_THRESHOLD_MIN);
        }
        unfinished.all.push(Arc::downgrade(&message));
        message
    }

    /// The time until a partly received message is dropped, unless more of it arrives. `None` if that time is over.
    pub fn time_left(&self, message: &Unfinished) -> Option<Duration> {
        let still = message.stalled_for()?;
        self.timeouts.usual.checked_sub(still).filter(|left| !left.is_zero())
    }

    /// Frees memory by dropping the stalled messages that count towards the limit that was reached.
    fn make_space(&self, quota: &Arc<SharedQuota>, reached: LimitReached) {
        let mut unfinished = self.unfinished();
        if unfinished.searched.elapsed() < STALL_SEARCH_INTERVAL.min(self.timeouts.under_pressure) {
            return;
        }
        unfinished.searched = Instant::now();
        for message in unfinished.all.iter().filter_map(Weak::upgrade) {
            message.part().take_if(|part| {
                part.share.is_blocking(quota, reached) && part.step.0.elapsed() >= self.timeouts.under_pressure
            });
        }
    }

    // Ignores poisoning: no code panics while it holds the lock.
    fn unfinished(&self) -> MutexGuard<'_, UnfinishedMessages> {
        self.unfinished.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Unfinished {
    /// Moves the message's next bytes out of `arrived`. Returns the message with its share of the memory quota once it
    /// is complete.
    pub fn push(&self, arrived: &mut Bytes) -> Result<Option<(Bytes, Share)>, Stalled> {
        let mut guard = self.part();
        let part = guard.as_mut().ok_or(Stalled)?;
        let missing = self.length - part.bytes.len();
        part.bytes.put(arrived.split_to(missing.min(arrived.len())));
        let len = part.bytes.len();
        if len >= part.step.1 + MESSAGE_STEP_BYTES.max(self.length / STEPS_MAX) {
            part.step = (Instant::now(), len);
        }
        let whole = if len == self.length { guard.take() } else { None };
        Ok(whole.map(|part| (part.bytes.freeze(), part.share)))
    }

    /// The time since the message last made progress. `None` if it is complete or was dropped.
    fn stalled_for(&self) -> Option<Duration> {
        self.part().as_ref().map(|part| part.step.0.elapsed())
    }

    fn part(&self) -> MutexGuard<'_, Option<Part>> {
        self.part.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The bytes of quota that each message is charged on top of its length.
const OVERHEAD_BYTES: usize = 512;
/// A partly received message counts as stalled unless it grows by at least its length divided by this number within
/// each timeout.
const STEPS_MAX: usize = 16;
/// The least interval between searches for stalled messages.
const STALL_SEARCH_INTERVAL: Duration = Duration::from_millis(100);
/// The list of unfinished messages is not swept while it is shorter than this.
const SWEEP_THRESHOLD_MIN: usize = 1024;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    const LONG: usize = 1 << 20;
    const TIMEOUTS: StallTimeouts =
        StallTimeouts { usual: Duration::from_secs(120), under_pressure: Duration::from_secs(60) };

    fn quotas() -> MessageQuotas {
        MessageQuotas::new(1 << 20, 4 * LONG, TIMEOUTS)
    }

    fn host(number: u8) -> Host {
        Host::of(&format!("10.0.0.{number}:1"))
    }

    fn begin(quotas: &MessageQuotas, number: u8) -> Option<Arc<Unfinished>> {
        Some(quotas.begin(LONG, quotas.take(host(number), LONG)?))
    }

    /// Simulates the passing of `time`, by moving all recorded instants into the past.
    fn let_pass(quotas: &MessageQuotas, time: Duration) {
        let mut unfinished = quotas.unfinished();
        unfinished.searched -= time;
        for message in unfinished.all.iter().filter_map(Weak::upgrade) {
            if let Some(part) = message.part().as_mut() {
                part.step.0 -= time;
            }
        }
    }

    #[test]
    fn a_message_comes_in_pieces_and_keeps_its_quota_until_somebody_has_done_with_it() {
        let quotas = quotas();
        let message = begin(&quotas, 1).unwrap();
        let sent: Bytes = (0..LONG + 10).map(|at| at as u8).collect::<Vec<_>>().into();
        let mut first = sent.slice(..1000);
        assert_eq!(message.push(&mut first).unwrap().map(|(bytes, _)| bytes), None);
        let mut rest = sent.slice(1000..);
        let (whole, share) = message.push(&mut rest).unwrap().unwrap();
        assert_eq!((whole, rest.len()), (sent.slice(..LONG), 10), "what follows is left");
        assert!(quotas.take(host(1), LONG).is_none());
        drop(share);
        assert!(quotas.take(host(1), LONG).is_some());
    }

    #[test]
    fn messages_that_stand_still_leave_their_quota_to_others_and_those_that_go_on_keep_it() {
        let quotas = quotas();
        let (still, going) = (begin(&quotas, 1).unwrap(), begin(&quotas, 2).unwrap());
        let third = begin(&quotas, 3).unwrap();
        assert!(begin(&quotas, 4).is_none(), "capacity for three with what hangs around them");
        let_pass(&quotas, TIMEOUTS.under_pressure * 3 / 2);
        going.push(&mut Bytes::from(vec![0; MESSAGE_STEP_BYTES])).unwrap();
        third.push(&mut Bytes::from_static(b"a little")).unwrap();
        assert!(begin(&quotas, 4).is_some());
        assert_eq!(still.push(&mut Bytes::from_static(b"more")).unwrap_err(), Stalled);
        assert_eq!(third.push(&mut Bytes::from_static(b"a little")).unwrap_err(), Stalled, "too little");
        assert!(going.push(&mut Bytes::from_static(b"more")).is_ok());
        assert!(quotas.time_left(&going).is_some());
        let_pass(&quotas, TIMEOUTS.usual);
        assert_eq!(quotas.time_left(&going), None, "also when nobody needs the quota");
    }

    #[test]
    fn long_messages_and_one_host_leave_capacity_to_short_ones_and_to_others() {
        let quotas = quotas();
        let held: Vec<_> = std::iter::from_fn(|| begin(&quotas, 1)).collect();
        assert_eq!(held.len(), 1, "half of the quota, less what hangs around them");
        assert!(quotas.take(host(1), 1000).is_some());
        assert!(begin(&quotas, 2).is_some());
    }

    #[test]
    fn those_that_have_ended_are_not_remembered() {
        let quotas = quotas();
        for _ in 0..10 * SWEEP_THRESHOLD_MIN {
            begin(&quotas, 1).unwrap();
        }
        assert!(quotas.unfinished().all.len() <= SWEEP_THRESHOLD_MIN);
    }
}
