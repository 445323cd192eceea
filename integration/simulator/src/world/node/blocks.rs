//! What a node does about blocks: pushes to frontends, requests to cut.

use blockcutter::Command;
use fabric_proto::common::BlockHeader;
use frontend_client::finality::Finality;
use frontend_client::message::body_source;
use mod_smart::{Event, Message, Recipients, Signature};

use crate::actor::BlockPush;
use crate::checkers::Observation;
use crate::keys::Key;
use crate::plan::GROUP;
use crate::queue::{Happening, Life, Place, SharedBlock};
use crate::world::World;

impl World {
    /// Tells every frontend about a block.
    pub fn push_block(&mut self, place: Place, finality: Finality, block: &SharedBlock) {
        for frontend in 0..self.frontends.len() {
            let push = self.push_of(place, frontend, finality, block, false);
            self.push(place, push);
        }
    }

    /// Answers a frontend that lacks the blocks from this number on.
    pub fn push_from(&mut self, place: Place, from: Place, number: u64) {
        let frontend = from - self.nodes.len();
        let Some(process) = &self.nodes[place].process else { return };
        let known = |number| process.application.known(number).map(|(finality, block)| (finality, block.clone()));
        let known = (number..number + PUSHES_MAX).map_while(known);
        for (finality, block) in known.collect::<Vec<_>>() {
            let push = self.push_of(place, frontend, finality, &block, false);
            self.push(place, push);
        }
    }

    /// A frontend asks for a body.
    pub fn push_body(&mut self, place: Place, from: Place, number: u64) {
        let Some(process) = &self.nodes[place].process else { return };
        let Some((finality, block)) = process.application.known(number) else { return };
        let push = self.push_of(place, from - self.nodes.len(), finality, block, true);
        self.push(place, push);
    }

    fn push_of(
        &self,
        place: Place,
        frontend: usize,
        finality: Finality,
        block: &SharedBlock,
        is_asked: bool,
    ) -> BlockPush {
        let me = self.nodes[place].me;
        let source = body_source(self.frontends[frontend].id(), block.header.number, &self.plan.view);
        let header = BlockHeader { ..block.header.clone() };
        let mut push = BlockPush {
            frontend,
            finality,
            header,
            metadata_value: block.metadata_value.clone(),
            data: (is_asked || source == me).then(|| block.data.clone()),
            signature: Signature([0; 64]),
        };
        push.sign(me);
        push
    }

    pub fn plan_cut_timer(&mut self, place: Place) {
        let node = &mut self.nodes[place];
        let Some(process) = &mut node.process else { return };
        let Some(at) = process.application.timer() else { return };
        if process.timer_at.is_none_or(|planned| at < planned) {
            process.timer_at = Some(at);
            self.queue.at(at.max(self.now), Happening::CutTimer(place, node.life));
        }
    }

    /// The timer of an open cut fires: the node asks for the cut, as a client of its own.
    pub fn cut_timer(&mut self, place: Place, life: Life) {
        if !self.is_alive(place, life) {
            return;
        }
        let node = &mut self.nodes[place];
        let Some(process) = &mut node.process else { return };
        process.timer_at = None;
        let expired = process.application.take_expired(self.now);
        if !expired.is_empty() {
            let asks = expired.into_iter().map(|(channel, number)| Command::CutAfterTimeout { channel, number });
            self.ask(place, &asks.collect::<Vec<_>>());
        }
        self.plan_cut_timer(place);
    }

    /// Submits commands with the node as the client.
    pub fn ask(&mut self, place: Place, commands: &[Command]) {
        let node = &mut self.nodes[place];
        let (Some(process), me) = (&mut node.process, node.me) else { return };
        let requests = process.own_requests.ask(GROUP, &Key::vote(me), blockcutter::command::encode(commands));
        for request in &requests {
            self.observe(&Observation::Submitted(request));
        }
        self.send(place, Recipients::Others, Message::Bodies(requests.clone()));
        for request in requests {
            self.receive(place, Event::Request(request));
        }
    }
}

/// Blocks that a node pushes again at a time.
const PUSHES_MAX: u64 = 8;
