//! The replicated state: a service, with the last reply to each connected client, the agreed clock and the membership.

mod clock;
mod head;
mod image;
mod replies;

use bytes::Bytes;
use mod_smart::{Client, InstanceId, Request};
use sha2::{Digest as _, Sha256};

use self::clock::Clock;
use self::head::Head;
pub use self::image::Image;
use self::replies::{Replies, Verdict};
use crate::checkpoints::footprints::Footprint;
use crate::command::{Call, Change, Command, Operation, Reading};
use crate::folder::Folders;
use crate::identity::{Caller, Peer, PublicKey};
use crate::limits::{CALL_BYTES_FULL, FOUNDING_BYTES_MAX, OPERATION_BYTES_MAX};
use crate::membership::Membership;
use crate::message::ToClient;
use crate::outcome::{Failure, Outcome, result_bytes};
use crate::service::{At, BadState, Service, Storage};

/// Executes decided requests. Equal decisions lead to equal replies and equal states.
#[derive(Debug)]
pub(crate) struct Executor<S> {
    service: S,
    head: Head,
}

impl<S: Service> Executor<S> {
    pub(crate) fn new(service: S, membership: Membership) -> Self {
        let (clock, replies, folders) = (Clock::default(), Replies::default(), Folders::new());
        Self { service, head: Head { membership, delivered: InstanceId(0), position: 0, clock, replies, folders } }
    }

    pub(crate) const fn membership(&self) -> &Membership {
        &self.head.membership
    }

    pub(crate) const fn delivered(&self) -> InstanceId {
        self.head.delivered
    }

    pub(crate) const fn calls(&self) -> u64 {
        self.head.replies.calls()
    }

    pub(crate) const fn micros(&self) -> u64 {
        self.head.clock.micros()
    }

    pub(crate) fn last_call(&self, caller: Caller) -> Option<u64> {
        self.head.replies.last_call(caller)
    }

    pub(crate) fn storage(&mut self) -> Option<&mut dyn Storage> {
        self.service.storage()
    }

    pub(crate) fn query(&self, operation: Bytes) -> Result<Bytes, Failure> {
        bounded(self.service.query(operation))
    }

    /// The stored reply to the call (batch of operations) with this number, if it is the last one of that connected
    /// client.
    pub(crate) fn reply(&self, peer: Peer, number: u64) -> Option<ToClient> {
        Some(ToClient::Reply { number, outcome: self.head.replies.outcome(peer, number)? })
    }

    pub(crate) fn image(&self) -> Image {
        Image::new(self.head.clone(), self.service.snapshot())
    }

    /// A cheap digest of the state. It covers the seed of the service's random numbers, which hashes the random bytes
    /// of all clock readings so far, so no other history has the same digest.
    ///
    /// Members of neighbouring releases compare the digest, so its inputs must not change.
    pub(crate) fn footprint(&self) -> Footprint {
        let Head { membership, delivered, position, clock, .. } = &self.head;
        let hash = Sha256::new().chain_update(clock.seed()).chain_update(position.to_be_bytes());
        let digest = hash.chain_update(self.service.state_stamp()).finalize().into();
        Footprint { position: (membership.number(), *delivered), digest }
    }

    pub(crate) fn restore(&mut self, image: Image) -> Result<(), BadState> {
        let (head, state) = image.into_parts();
        self.service.restore(state)?;
        self.head = head;
        Ok(())
    }

    /// Restores the membership, clock, stored replies and counters from a snapshot, but not the service's own state.
    pub(crate) fn restore_head(&mut self, image: Image) {
        self.head = image.into_parts().0;
    }

    /// Advances past a decision without executing it.
    pub(crate) const fn skip(&mut self, instance: InstanceId) {
        self.head.delivered = instance;
    }

    /// Executes the requests of the next decision, and stops after a request that changes the membership. The next
    /// membership begins with the state at that point, and the clients send the remaining requests again to the new
    /// members.
    ///
    /// `on_reading` is called for each clock reading, with the key of the reading's member. The key is `None` if
    /// another member submitted the reading, because that member may be repeating an old one.
    pub(crate) fn deliver<'a>(
        &mut self,
        instance: InstanceId,
        requests: impl IntoIterator<Item = &'a Request>,
        mut on_reading: impl FnMut(&Reading, Option<PublicKey>),
        replies: &mut impl Extend<(Peer, ToClient)>,
    ) {
        let number = self.membership().number();
        self.head.delivered = instance;
        for request in requests {
            match (Command::decode(request.body.clone()), request.id.client) {
                (Ok(Command::Call(call)), Client::Frontend(caller)) => {
                    replies.extend(self.call(Caller(caller.0), call))
                }
                (Ok(Command::Reading(reading)), client) => {
                    self.note(&reading);
                    let member = self.membership().members().get(reading.member.index());
                    on_reading(&reading, member.filter(|_| client == Client::Replica(reading.member)).map(|it| it.key));
                }
                _ => {}
            }
            if self.membership().number() != number {
                return;
            }
        }
    }

    fn note(&mut self, reading: &Reading) {
        let Head { membership, clock, folders, .. } = &mut self.head;
        if clock.note(membership.view(), reading) {
            folders.extend(membership.members().get(reading.member.index()).map(|it| (it.key, reading.folder)));
        }
    }

    fn call(&mut self, caller: Caller, call: Call) -> Option<(Peer, ToClient)> {
        let (peer, number) = (Peer { caller, client: call.introduction.client }, call.number);
        match self.head.replies.classify(caller, &call) {
            Verdict::New => {
                let outcome = Outcome::Results(self.run(peer, call.operations)).encode();
                self.head.replies.remember(peer, number, Some(outcome));
            }
            Verdict::Doubtful => self.head.replies.remember(peer, number, None),
            Verdict::Executed => {}
        }
        Some((peer, self.reply(peer, number)?))
    }

    /// Executes operations until their results fill a reply, or the membership changes.
    fn run(&mut self, peer: Peer, operations: Vec<Operation>) -> Vec<Result<Bytes, Failure>> {
        let (number, mut results, mut bytes) = (self.membership().number(), Vec::with_capacity(operations.len()), 0);
        for operation in operations {
            let result = match operation {
                Operation::Execute(operation) => self.execute(peer, &operation),
                Operation::Query(operation) => self.query(operation),
                Operation::Change(change) => self.change(peer, change),
            };
            bytes += result_bytes(&result);
            results.push(result);
            if bytes >= CALL_BYTES_FULL || self.membership().number() != number {
                break;
            }
        }
        results
    }

    fn execute(&mut self, peer: Peer, operation: &[u8]) -> Result<Bytes, Failure> {
        let Head { membership, position, clock, .. } = &mut self.head;
        *position += 1;
        let at = At { peer, position: *position, micros: clock.micros(), seed: clock.seed(), membership };
        // Pass a copy, so that a service that keeps a part of the operation does not keep the whole request in memory.
        bounded(self.service.execute(Bytes::copy_from_slice(operation), &at))
    }

    fn change(&mut self, peer: Peer, Change { next, folders }: Change) -> Result<Bytes, Failure> {
        if !self.membership().is_administrator(peer.client) {
            return Err(Failure::NotAdministrator);
        }
        if !next.follows(self.membership()) {
            return Err(Failure::NotNext);
        }
        // Refuse the change if the state is too large for a checkpoint. The next group could not store the state with
        // which it must begin, and a change cannot be undone.
        if self.image().encode().bytes() as u64 > FOUNDING_BYTES_MAX {
            return Err(Failure::StateTooLarge);
        }
        self.head.folders.extend(folders);
        self.head.folders.retain(|key, _| next.replica_of(*key).is_some());
        self.head.membership = next;
        self.head.delivered = InstanceId(0);
        self.head.clock.forget_members();
        Ok(Bytes::new())
    }
}

fn bounded(result: Bytes) -> Result<Bytes, Failure> {
    if result.len() <= OPERATION_BYTES_MAX { Ok(result) } else { Err(Failure::ResultTooLarge) }
}
