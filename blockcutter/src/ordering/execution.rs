//! The execution of one decision, which leaves the hashing of its blocks to the caller.
//!
//! Only the chain of headers is serial. So blocks are numbered as they are cut, and *linked* (given their hashes) when
//! the hashes of their data are known. Before a command reads or changes a chain's last block, all earlier blocks are
//! linked.

use bytes::Bytes;
use fabric_proto::ChannelId;
use fabric_proto::block::data_hash;
use mod_smart::{Client, InstanceId};

use super::state::Ordering;
use crate::command::{self, Command};
use crate::ordered::EnvelopeDigest;
use crate::output::{Output, SkipReason, skip};

/// The execution of one decision. Blocks are cut without their hashes, so each chain's last header hash is right again
/// only after [`Self::finish`].
#[derive(Debug)]
#[must_use]
pub struct Execution<'a> {
    ordering: &'a mut Ordering,
    at: InstanceId,
    out: &'a mut Vec<Output>,
    /// The position in `out` from which on the blocks still lack their hashes.
    linked: usize,
}

/// A callback that gets the channel and the digest of each ordinary envelope that is ordered, or skipped as a
/// duplicate.
pub type Note<'a> = dyn FnMut(&ChannelId, EnvelopeDigest) + 'a;

impl Ordering {
    /// Begins to execute what instance `at` ordered. The results are appended to `out`.
    pub const fn execute<'a>(&'a mut self, at: InstanceId, out: &'a mut Vec<Output>) -> Execution<'a> {
        Execution { ordering: self, at, linked: out.len(), out }
    }
}

impl Execution<'_> {
    /// Executes a request body. `digests` are those of its ordinary envelopes, in order; missing ones are computed
    /// here. Calls `note` for each ordinary envelope that is ordered, or skipped as a duplicate.
    pub fn apply(&mut self, client: Client, body: &Bytes, mut digests: &[EnvelopeDigest], note: &mut Note<'_>) {
        let commands = match command::decode(body.clone()) {
            Ok(commands) => commands,
            Err(error) => return self.out.push(Output::Skipped { channel: None, reason: error.into() }),
        };
        for command in commands {
            let (at, digests) = (self.at, digests.split_off(..command.ordinary_envelopes().len()).unwrap_or_default());
            match self.ordering.closings.subtract_base(command) {
                Ok(command @ (Command::Envelopes { .. } | Command::CutAfterTimeout { .. })) => {
                    self.ordering.on_command(at, client, command, digests, self.out, note);
                }
                Ok(command) => {
                    self.after_linking(|ordering, out| ordering.on_command(at, client, command, digests, out, note));
                }
                Err(channel) => skip(self.out, channel, SkipReason::ChannelNotOpen),
            }
        }
    }

    /// The data of the blocks that lack their hashes, in order.
    pub fn unhashed(&self) -> impl Iterator<Item = &[Bytes]> {
        self.out[self.linked..].iter().filter_map(|output| match output {
            Output::Block(block) => Some(&block.data[..]),
            _ => None,
        })
    }

    /// Chains the headers of the new blocks. `hashes` are the data hashes of [`Self::unhashed`]; missing ones are
    /// computed here.
    pub fn finish(mut self, hashes: &[[u8; 32]]) {
        self.link(hashes);
    }

    fn after_linking(&mut self, execute: impl FnOnce(&mut Ordering, &mut Vec<Output>)) {
        self.link(&[]);
        execute(self.ordering, self.out);
        self.linked = self.out.len();
    }

    fn link(&mut self, hashes: &[[u8; 32]]) {
        let mut hashes = hashes.iter().copied();
        for output in &mut self.out[self.linked..] {
            let Output::Block(block) = output else { continue };
            let hash = hashes.next().unwrap_or_else(|| data_hash(&block.data));
            let chain = self.ordering.chains.get_mut(&block.channel);
            chain.expect("no chain ends before its blocks are linked").link(block, hash);
        }
    }
}
