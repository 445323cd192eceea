//! *Attack.* Asks for cuts that are not due.
//!
//! It asks for cuts of the open block, of later ones and of impossible ones, repeatedly, in session after session,
//! under the names of all adversaries.
//!
//! *Defence.* A cut needs `f + 1` distinct replicas that ask for the open block's number, so adversaries alone never
//! cause one; other numbers are dropped. A client's sessions and windows are bounded, and it fills only its own share
//! of a batch and of the queues.

use blockcutter::command::{self, Command};
use bytes::Bytes;
use fabric_proto::ChannelId;
use mod_smart::limits::SESSION_LEAP_MAX;
use mod_smart::{Client, Message, ReplicaId, Request, RequestId, Sealed, Sequence, SessionId};

use crate::actor::{Actor, ActorContext, BlockPush};

#[derive(Debug, Default)]
struct EarlyCutter {
    channel: Option<ChannelId>,
    /// The last block that was cut here.
    number: u64,
    session: u64,
    sequence: u64,
    /// How many requests it sends in a tick.
    burst: u8,
    /// How often it asked.
    asked: u32,
}

/// It stops after this many, or the world would never settle.
const ASKED_MAX: u32 = 300;

pub(crate) fn make(seed: u64) -> Box<dyn Actor> {
    Box::new(EarlyCutter { burst: [1, 1, 4][(seed % 3) as usize], ..EarlyCutter::default() })
}

impl Actor for EarlyCutter {
    fn name(&self) -> &'static str {
        "early-cutter"
    }

    fn on_send(&mut self, to: ReplicaId, message: Message, context: &mut ActorContext<'_>) {
        context.send(to, message);
    }

    fn on_tick(&mut self, context: &mut ActorContext<'_>) {
        self.channel = self.channel.take().or_else(|| context.requests.iter().find_map(channel_of));
        let Some(channel) = self.channel.clone() else { return };
        if self.asked < ASKED_MAX && context.random.u8(..16) == 0 {
            (0..self.burst).for_each(|_| self.ask(&channel, context));
        }
    }

    fn on_push(&mut self, push: BlockPush, context: &mut ActorContext<'_>) {
        self.number = self.number.max(push.header.number);
        context.push(push);
    }
}

impl EarlyCutter {
    fn ask(&mut self, channel: &ChannelId, context: &mut ActorContext<'_>) {
        let next = self.number + 1;
        let wild = context.random.u64(..);
        let Some(number) = context.random.choice([next, next, next + 1, next + 2, self.number, wild, u64::MAX]) else {
            return;
        };
        if context.random.u8(..16) == 0 {
            self.session = self.session.wrapping_add(context.random.u64(1..1_000));
            self.sequence = 0;
        }
        self.sequence += 1;
        self.asked += 1;
        let body = command::encode(&[Command::CutAfterTimeout { channel: channel.clone(), number }]);
        // Sessions above those of the honest replica inside, which goes on asking when it is due, and not so far that
        // all would be refused for their numbers.
        let session = SessionId(SESSION_LEAP_MAX + self.session);
        let requests = context.coalition.iter().filter_map(|adversary| {
            let id = RequestId { client: Client::Replica(adversary), session, sequence: Sequence(self.sequence) };
            context.key_of(adversary).map(|key| Request { id, body: body.clone() }.seal(context.group, &key))
        });
        let requests: Vec<Sealed<Request>> = requests.collect();
        for to in context.others() {
            context.send(to, Message::Bodies(requests.clone()));
        }
    }
}

fn channel_of(request: &Sealed<Request>) -> Option<ChannelId> {
    let body: Bytes = request.value().body.clone();
    let commands = command::decode(body).ok()?;
    commands.into_iter().find_map(|command| match command {
        Command::Envelopes { channel, .. }
        | Command::Config { channel, .. }
        | Command::CutAfterTimeout { channel, .. }
        | Command::OpenChannel { channel, .. }
        | Command::TakeUpChannel { channel, .. } => Some(channel),
        Command::HandOver { .. } | Command::RaiseLevel { .. } | Command::CloseChain { .. } => None,
    })
}
