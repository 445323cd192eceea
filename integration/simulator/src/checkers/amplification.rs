//! No amplification: what a correct replica sends to a peer is bounded by a constant rate plus a multiple of what the
//! peer sent.
//!
//! That holds for processor time and for bytes. Virtual time has no processor, so each message is given a price.
//!
//! Bodies, batches, chunks, a SYNC and the answer to a probe are bounded only by their price. Their budgets in
//! `mod_smart::limits` suit the product's sizes, and no simulated world comes near them.

use std::collections::BTreeMap;
use std::time::Duration;

use mod_smart::{Message, ReplicaId, Time};

use super::checker::{Checker, Observation, Scene};
use crate::node::decision_budget::DECISIONS_SERVED_BYTES;

#[derive(Default)]
pub(super) struct Amplification(BTreeMap<(ReplicaId, ReplicaId), Span>);

/// The traffic between two replicas in both directions since a point in time.
#[derive(Default)]
struct Span {
    since: Time,
    logs: usize,
    said: usize,
    heard: usize,
    /// Probes that no offer has followed yet.
    probes: usize,
    work: Duration,
    work_of_peer: Duration,
}

impl Amplification {
    fn span(&mut self, now: Time, me: ReplicaId, peer: ReplicaId) -> &mut Span {
        let span = self.0.entry((me, peer)).or_default();
        if now >= span.since.after(SPAN) {
            *span = Span { since: now, ..Span::default() };
        }
        span
    }
}

impl Checker for Amplification {
    fn name(&self) -> &'static str {
        "amplification"
    }

    fn observe(&mut self, scene: &Scene<'_>, seen: &Observation<'_>) -> Result<(), String> {
        match seen {
            Observation::Received(me, message) => {
                let span = self.span(scene.now, *me, message.sender());
                span.heard += message.bytes().len();
                span.probes += usize::from(matches!(message.value(), Message::Probe(_)));
                span.work_of_peer += price(message.value(), message.bytes().len());
            }
            Observation::Transmitted(me, peer, message, bytes) => {
                let span = self.span(scene.now, *me, *peer);
                match message {
                    Message::Bodies(_) | Message::Batch(..) | Message::Chunk(..) | Message::Sync(_) => {}
                    Message::Offer(_) if span.probes > 0 => span.probes -= 1,
                    Message::Decisions(_) => span.logs += bytes,
                    _ => span.said += bytes,
                }
                span.work += price(message, *bytes);
                let Span { logs, said, heard, work, work_of_peer, .. } = *span;
                if work > WORK_MAX + work_of_peer * MULTIPLE as u32 {
                    return Err(format!(
                        "replica {me} works {work:?} in a second for replica {peer}, which spent {work_of_peer:?}"
                    ));
                }
                if logs > LOGS_MAX || said > SAID_MAX + MULTIPLE * heard {
                    return Err(format!(
                        "replica {me} gives {logs} bytes of its log to replica {peer}, and says {said} more within a second, \
                         having heard {heard} from it"
                    ));
                }
            }
            _ => {}
        }
        Ok(())
    }
}

/// Roughly what it costs a node to send a message: framing, a signature if it has one, and a nanosecond for each byte.
fn price(message: &Message, bytes: usize) -> Duration {
    let is_signed = matches!(message, Message::Vote(_) | Message::StopData(_) | Message::Checkpoint(_));
    Duration::from_micros(if is_signed { 12 } else { 3 }) + Duration::from_nanos(bytes as u64)
}

/// A twentieth of a processor for each peer.
const WORK_MAX: Duration = Duration::from_millis(50);

const SPAN: Duration = Duration::from_secs(1);

/// The most fetch intervals that one second overlaps: none is shorter than 80 ms here.
const INTERVALS: usize = 14;

/// The allowances of a simulated node are made for its size. What goes beyond them is a single decision.
const LOGS_MAX: usize = INTERVALS * 2 * DECISIONS_SERVED_BYTES;

/// No world has been seen to need more.
const SAID_MAX: usize = 512 << 10;

/// A question is some bytes long, and its answer some hundred.
const MULTIPLE: usize = 16;
