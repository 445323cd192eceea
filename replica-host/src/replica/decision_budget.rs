//! Bounds how many past decisions this replica reads from its journal for a member that catches up.

use std::ops::DerefMut;
use std::time::Duration;

use bytes::Bytes;
use mod_smart::allowance::Allowance;
use mod_smart::limits::{BODIES_PER_MESSAGE_BYTES_MAX, BODIES_SERVED_BYTES_MAX, DECISIONS_PER_MESSAGE_MAX};
use mod_smart::{InstanceId, Message, Time};

use crate::journal::{JournalError, JournalReader};

/// The limits on the past decisions that are sent to one member, whose [`Allowance`] tracks what it has used. A member
/// that gets less than it lacks asks again.
#[derive(Clone, Copy, Debug)]
pub struct DecisionBudget {
    /// The period after which a member's byte quota is renewed.
    pub interval: Duration,
    /// The most bytes of decisions that a member gets in one period, unless a single decision is larger.
    pub interval_bytes_max: usize,
    /// The most bytes of decisions in one message, unless a single decision is larger.
    pub message_bytes_max: usize,
    /// The most decisions in one message.
    pub message_decisions_max: usize,
}

/// The part of a member's byte quota that is reserved for one message of decisions while the journal is read.
#[derive(Debug)]
pub struct Reservation {
    bytes: usize,
    decisions_max: usize,
}

impl DecisionBudget {
    /// The bounds of [`mod_smart::limits`] for this fetch interval.
    #[must_use]
    pub const fn new(interval: Duration) -> Self {
        Self {
            interval,
            interval_bytes_max: BODIES_SERVED_BYTES_MAX,
            message_bytes_max: BODIES_PER_MESSAGE_BYTES_MAX,
            message_decisions_max: DECISIONS_PER_MESSAGE_MAX,
        }
    }

    /// Reserves bytes for one message from a member's quota, `allowance`. Returns `None` if the quota of this period is
    /// used up.
    pub fn reserve(&self, allowance: &mut Allowance, now: Time) -> Option<Reservation> {
        let bytes = allowance.reserve(now, self.interval, self.interval_bytes_max, self.message_bytes_max)?;
        Some(Reservation { bytes, decisions_max: self.message_decisions_max })
    }
}

impl Reservation {
    /// Reads decisions from instance `from` on, and charges their real size to the member's quota instead of the
    /// reserved one. Returns the message with its encoding, or `None` if the journal has no such decisions. `allowance`
    /// is called after the read, so it may take a lock.
    ///
    /// # Errors
    /// The journal cannot be read, or no longer holds `from`. The whole reservation stays charged.
    pub fn read<A: DerefMut<Target = Allowance>>(
        self,
        journal: &JournalReader,
        from: InstanceId,
        allowance: impl FnOnce() -> A,
    ) -> Result<Option<(Message, Bytes)>, JournalError> {
        let batches = journal.read_decisions(from, self.bytes, self.decisions_max)?;
        if batches.is_empty() {
            allowance().settle(self.bytes, 0);
            return Ok(None);
        }
        let message = Message::Decisions(batches);
        let encoded = message.encode();
        allowance().settle(self.bytes, encoded.len());
        Ok(Some((message, encoded)))
    }
}
