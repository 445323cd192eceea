//! Sends the requests of the malicious client to the nodes.

use mod_smart::{Client, FrontendId, SessionId};

use crate::channel::genesis::envelope;
use crate::checkers::Observation;
use crate::queue::{Frame, Happening};
use crate::world::{Phase, World};

impl World {
    /// Runs one attack of the malicious client, and plans the next.
    pub fn client_lies(&mut self) {
        if self.phase != Phase::Safety {
            return;
        }
        let Some(mut liar) = self.liar_client.take() else { return };
        let wait = std::time::Duration::from_millis(liar.random.u64(20..400));
        self.queue.after(self.now, wait, Happening::ClientLies);
        let (config, counts) = (self.configurations.len() as u64 - 1, &mut self.counts);
        let requests = liar.trick(&mut || {
            counts.envelopes += 1;
            (config, envelope(counts.envelopes, 40))
        });
        let from = self.nodes.len() + self.frontends.len();
        for request in requests {
            self.observe(&Observation::Submitted(&request));
            self.trace.say(self.now, || format!("the lying client sends {}", request.value().id));
            for to in 0..self.nodes.len() {
                if liar.random.u8(..3) > 0 {
                    self.transmit(from, to, &Frame::Submit(request.bytes().clone()));
                }
            }
            liar.sent.push(request.bytes().clone());
        }
        let crowd = liar.crowd(self.lowest_open());
        if !crowd.is_empty() {
            self.trace.say(self.now, || format!("the lying client asks under {} names", crowd.len()));
        }
        for request in crowd {
            self.observe(&Observation::Submitted(&request));
            for to in 0..self.nodes.len() {
                self.transmit(from, to, &Frame::Submit(request.bytes().clone()));
            }
        }
        if let Some(again) = liar.random.choice(&liar.sent).cloned() {
            let to = liar.random.usize(..self.nodes.len());
            self.transmit(from, to, &Frame::Submit(again.clone()));
            let mut garbage = again.to_vec();
            let at = liar.random.usize(..garbage.len());
            garbage[at] = !garbage[at];
            self.transmit(from, to, &Frame::Submit(garbage.into()));
        }
        self.liar_client = Some(liar);
    }

    /// The lowest session that nodes report as open to an unknown client.
    fn lowest_open(&self) -> SessionId {
        let stranger = Client::Frontend(FrontendId([0xdd; 32]));
        let processes = self.nodes.iter().filter_map(|node| node.process.as_ref());
        processes.map(|process| process.replica.lowest_session(stranger)).max().unwrap_or_default()
    }
}
