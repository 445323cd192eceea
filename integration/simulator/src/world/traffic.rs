//! Carries frames over the network to the checks that precede a replica.

use blockcutter::Verification;
use bytes::Bytes;
use mod_smart::id::Sponsor;
use mod_smart::{Event, Message, ReplicaId, Request, Sealed};

use super::World;
use crate::checkers::{Health, Observation};
use crate::keys::{Keys, checksum};
use crate::node::describe::describe;
use crate::plan::GROUP;
use crate::queue::{Frame, Happening, Place};

impl World {
    /// A frame arrives at the end of a link.
    pub fn arrive(&mut self, from: Place, to: Place, frame: Frame) {
        self.load.0 -= 1;
        self.load.1 -= frame.size();
        if to >= self.nodes.len() {
            return self.frontend_hears(to - self.nodes.len(), from, frame);
        }
        let node = &mut self.nodes[to];
        if node.process.is_none() {
            return;
        }
        if node.is_paused {
            // The socket's buffer and the sender's queue are bounded; further frames are lost.
            if node.inbox.len() < INBOX_MAX {
                node.inbox.push_back((from, frame));
            }
            return;
        }
        self.take(to, from, frame);
    }

    /// A node reads a frame.
    pub fn take(&mut self, place: Place, from: Place, frame: Frame) {
        match frame {
            Frame::Message(bytes) => self.take_message(place, from, bytes),
            Frame::Submit(bytes) => {
                if !self.plan.access.is_open(place, from - self.nodes.len(), self.now) {
                    return;
                }
                let Ok(request) = Sealed::<Request>::open(bytes, GROUP, &Keys) else { return };
                if !self.may_hold(place, &request) {
                    return;
                }
                self.nodes[place].remember(&request);
                self.receive(place, Event::Request(request.sponsored_by(Sponsor::named([[from as u8]]))));
            }
            Frame::Follow(number) => self.push_from(place, from, number),
            Frame::FetchBody(number) => self.push_body(place, from, number),
            Frame::Answer(..) | Frame::Push(_) => {}
        }
    }

    /// Validates a message before the replica gets it. Bodies are checked as if their clients had sent them.
    fn is_passable(&mut self, place: Place, message: &Message) -> bool {
        let Message::Bodies(requests) = message else { return true };
        requests.iter().all(|request| self.may_hold(place, request))
    }

    /// Whether this node's current configuration permits the body. A body that names a later configuration is dropped
    /// here. The product lets it wait, but a sender must not rely on that.
    fn may_hold(&mut self, place: Place, request: &Sealed<Request>) -> bool {
        let Some(process) = &self.nodes[place].process else { return false };
        let sequence = process.application.config().map_or(0, |config| config.sequence());
        let of_body = (request.digest(), sequence);
        if let Some(known) = self.verdicts.get(&of_body) {
            return *known;
        }
        let (body, client) = (&request.value().body, request.value().id.client);
        let members = self.upgrade.as_ref().map(|upgrade| &upgrade.members);
        let permitted = process.application.rules().validate(body, client, members, Verification::Full).is_ok();
        self.verdicts.insert(of_body, permitted);
        permitted
    }

    fn take_message(&mut self, place: Place, from: Place, bytes: Bytes) {
        let sender = ReplicaId(from as u16);
        let sum = checksum(from as u64, &bytes[..bytes.len().min(96)]);
        let opened = Sealed::<Message>::open(bytes, sender, &self.plan.view, &Keys);
        let message = match opened {
            Ok(message) if self.is_passable(place, message.value()) => message,
            Ok(_) => return,
            Err(error) => {
                self.counts.rejected += 1;
                self.trace.note(self.now, [1, place as u64, from as u64, sum], || {
                    format!("{place} < {from}  rejected: {error}")
                });
                if !self.scene().is_faulty(sender) && self.health[place] != Health::Liar {
                    self.fail(
                        "certificate",
                        format!("a message of replica {sender}, which is correct, is refused: {error}"),
                    );
                }
                return;
            }
        };
        let trace = &mut self.trace;
        trace.note(self.now, [2, place as u64, from as u64, sum], || {
            format!("{place} < {from}  {}", describe(message.value()))
        });
        self.observe(&Observation::Received(self.nodes[place].me, &message));
        if self.nodes[place].actor.is_some() && !self.ask_actor(place, sender, message.value()) {
            return;
        }
        self.receive(place, Event::Message(message));
    }

    /// Sends a frame over a link.
    pub fn transmit(&mut self, from: Place, to: Place, frame: &Frame) {
        for at in self.network.arrivals(self.now, from, to).into_iter().flatten() {
            self.load.0 += 1;
            self.load.1 += frame.size();
            self.queue.at(at, Happening::Frame { from, to, frame: frame.clone() });
        }
    }
}

/// Frames that are buffered for a node that is not running.
const INBOX_MAX: usize = 4_000;
