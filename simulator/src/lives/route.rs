//! Where a frontend sends the envelopes of a channel.

use std::rc::Rc;

use blockcutter::Command;
use bytes::Bytes;

use super::chain::Era;

/// What a frontend knows of a channel. A standalone one may keep it for long.
#[derive(Clone, Debug)]
pub(super) struct Route {
    pub era: Rc<Era>,
    pub base: u64,
}

impl Route {
    pub fn envelopes(&self, sequence: u64, envelope: Bytes) -> Command {
        Command::Envelopes {
            channel: self.era.channel().clone(),
            sequence: self.base + sequence,
            envelopes: vec![envelope],
        }
    }
}
