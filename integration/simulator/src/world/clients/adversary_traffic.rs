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
        let Some(mut adversary) = self.adversary_client.take() else { return };
        let wait = std::time::Duration::from_millis(adversary.random.u64(20..400));
        self.queue.after(self.now, wait, Happening::ClientLies);
        let (config, counts) = (self.configurations.len() as u64 - 1, &mut self.counts);
        let requests = adversary.trick(&mut || {
            counts.envelopes += 1;
            (config, envelope(counts.envelopes, 40))
        });
        let from = self.nodes.len() + self.frontends.len();
        for request in requests {
            self.observe(&Observation::Submitted(&request));
            self.trace.say(self.now, || format!("the lying client sends {}", request.value().id));
            for to in 0..self.nodes.len() {
                if adversary.random.u8(..3) > 0 {
                    self.transmit(from, to, &Frame::Submit(request.bytes().clone()));
                }
            }
            adversary.sent.push(request.bytes().clone());
        }
        let crowd = adversary.crowd(self.lowest_open());
        if !crowd.is_empty() {
            self.trace.say(self.now, || format!("the lying client asks under {} names", crowd.len()));
        }
        for request in crowd {
            self.observe(&Observation::Submitted(&request));
            for to in 0..self.nodes.len() {
                self.transmit(from, to, &Frame::Submit(request.bytes().clone()));
            }
        }
        if let Some(again) = adversary.random.choice(&adversary.sent).cloned() {
            let to = adversary.random.usize(..self.nodes.len());
            self.transmit(from, to, &Frame::Submit(again.clone()));
            let mut garbage = again.to_vec();
            let at = adversary.random.usize(..garbage.len());
            garbage[at] = !garbage[at];
            self.transmit(from, to, &Frame::Submit(garbage.into()));
        }
        self.adversary_client = Some(adversary);
    }

    /// The lowest session that nodes report as open to an unknown client.
    fn lowest_open(&self) -> SessionId {
        let stranger = Client::Frontend(FrontendId([0xdd; 32]));
        let processes = self.nodes.iter().filter_map(|node| node.process.as_ref());
        processes.map(|process| process.replica.lowest_session(stranger)).max().unwrap_or_default()
    }
}
