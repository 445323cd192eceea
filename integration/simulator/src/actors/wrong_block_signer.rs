//! *Attack.* Orders honestly but pushes false blocks: other headers under a valid signature, other contents under the
//! right header, invalid signatures, signatures over other metadata, blocks of other numbers. All adversaries sign the
//! same false block.
//!
//! *Defence.* A frontend serves a block when a quorum's signatures over one header verify, and adversaries are fewer.
//! Contents are checked against the header's data hash; a missing body is fetched from another replica.

use bytes::Bytes;
use mod_smart::{Message, ReplicaId, Signature};

use crate::actor::{Actor, ActorContext, BlockPush};
use crate::keys::checksum;

#[derive(Debug)]
struct WrongBlockSigner {
    seed: u64,
}

pub(crate) fn make(seed: u64) -> Box<dyn Actor> {
    Box::new(WrongBlockSigner { seed })
}

impl Actor for WrongBlockSigner {
    fn name(&self) -> &'static str {
        "wrong-block-signer"
    }

    fn on_send(&mut self, to: ReplicaId, message: Message, context: &mut ActorContext<'_>) {
        context.send(to, message);
    }

    fn on_push(&mut self, mut push: BlockPush, context: &mut ActorContext<'_>) {
        // Which lie a block gets is the same for all adversaries, so that their signatures add up.
        let number = push.header.number;
        match checksum(0xb10c, &number.to_be_bytes()) % 7 {
            0 => push.header.data_hash = lie_of(number),
            1 => push.header.previous_hash = lie_of(number),
            2 => push.header.number = number + 1,
            3 => push.metadata_value = lie_of(number),
            4 => {
                push.signature = Signature([self.seed as u8; 64]);
                return context.push(push);
            }
            5 => push.data = push.data.map(|_| vec![lie_of(number)]),
            _ if context.random.bool() => return context.push(push),
            _ => return,
        }
        push.sign(context.me);
        context.push(push);
    }
}

fn lie_of(number: u64) -> Bytes {
    [number.to_be_bytes(); 4].concat().into()
}
