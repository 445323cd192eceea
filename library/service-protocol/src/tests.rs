//! Single rules of servers and clients. The simulator runs them together with the consensus.
#![allow(clippy::unwrap_used)]

mod circumstances;
mod client;
mod dissent;
mod footprints;
mod formats;
mod responders;
mod server;
mod snapshot_groups;
mod supervisor;

use bytes::Bytes;
use mod_smart::{Client, Keyring, ReplicaId, Signature, Signer};
use sha2::{Digest as _, Sha512};

use crate::command::{Change, Operation};
use crate::folder::{FolderId, Folders};
use crate::identity::{Caller, Introduction, Peer, PublicKey};
use crate::membership::Membership;

/// A key whose signature is a hash of its name and the message.
struct Key(u8);

impl Key {
    const fn public(&self) -> PublicKey {
        PublicKey([self.0; 32])
    }

    const fn folder(&self) -> FolderId {
        FolderId([self.0; 32])
    }

    fn introduce(&self, caller: Caller) -> Introduction {
        Introduction::sign(Peer { caller, client: self.public() }, self)
    }
}

impl Signer for Key {
    fn sign(&self, message: &[u8]) -> Signature {
        Signature(Sha512::new().chain_update([self.0]).chain_update(message).finalize().into())
    }
}

struct Keys;

impl Keyring for Keys {
    fn verify_replica(&self, _: ReplicaId, _: &[u8], _: &Signature) -> bool {
        false
    }

    fn verify_client(&self, client: Client, message: &[u8], signature: &Signature) -> bool {
        matches!(client, Client::Frontend(id) if Key(id.0[0]).sign(message) == *signature)
    }
}

const ADMINISTRATOR: Key = Key(100);
const USER: Key = Key(101);

/// Four members, whose keys are their places in the view.
fn membership() -> Membership {
    let first = Membership::builder("test").administrator(ADMINISTRATOR.public()).client(USER.public());
    (0..4).fold(first, |it, id| it.member(id.into(), format!("node{id}:1"), Key(id).public())).build().unwrap()
}

fn change_to(next: Membership) -> Operation {
    Operation::Change(Change { next, folders: Folders::from([(Key(1).public(), Key(1).folder())]) })
}

fn text(text: &'static str) -> Bytes {
    Bytes::from_static(text.as_bytes())
}
