//! The methods and conversions of 0.1.0 that have moved to other types or names.

use blockcutter::Objection;
use bytes::Bytes;
use mod_smart::{Answer, Client, Digest, GroupId, Keyring, ReplicaId, Request, RequestId, Sealed, Signature};
use replica_host::checkpoint::CheckpointError;
use replica_host::journal::JournalError;
use replica_host::keys::{BindError, VoteBinding};
use replica_host::replica::disk_thread::DiskFault;

use crate::execution::application::Application;
use crate::execution::resubmission::Resubmissions;
use crate::execution::validator::BodyValidator;
use crate::fault::Fault;
use crate::keys::NodeKeyring;
use crate::sessions::SessionTable;

#[doc(hidden)]
impl Application {
    #[deprecated(since = "0.3.0", note = "keep a clone of what `Application::new` gets")]
    #[must_use]
    pub const fn left_overs(&self) -> &Resubmissions {
        self.resubmissions()
    }
}

#[doc(hidden)]
impl BodyValidator {
    #[deprecated(since = "0.3.0", note = "use `replica_host::Validator::validate`")]
    pub fn judge(&self, body: &Bytes, origin: Client) -> Result<(), Objection> {
        self.validate_body(body, origin).map(drop)
    }

    #[deprecated(since = "0.3.0", note = "use `replica_host::Validator::validate`")]
    pub fn judge_verified(&self, body: &Bytes, origin: Client) -> Result<(), Objection> {
        self.validate_verified(body, origin).map(drop)
    }

    #[deprecated(since = "0.3.0", note = "use `replica_host::Validator::validate`")]
    pub fn judge_all(&self, requests: &[Sealed<Request>]) -> Result<(), Objection> {
        self.validate_all(requests)
    }
}

#[doc(hidden)]
impl NodeKeyring {
    #[deprecated(since = "0.3.0", note = "call it on `vote_keys()`")]
    #[must_use]
    pub const fn group(&self) -> GroupId {
        self.group
    }

    #[deprecated(since = "0.3.0", note = "call it on `vote_keys()`")]
    pub fn bind(&self, binding: &VoteBinding) -> Result<(), BindError> {
        self.vote_keys().bind(binding)
    }

    #[deprecated(since = "0.3.0", note = "call it on `vote_keys()`")]
    #[must_use]
    pub fn binding(&self, replica: ReplicaId) -> Option<VoteBinding> {
        self.vote_keys().binding(replica)
    }

    #[deprecated(since = "0.3.0", note = "call it on `vote_keys()`")]
    #[must_use]
    pub fn bindings(&self) -> Vec<VoteBinding> {
        self.vote_keys().bindings()
    }
}

impl Keyring for NodeKeyring {
    fn verify_replica(&self, replica: ReplicaId, message: &[u8], signature: &Signature) -> bool {
        self.vote_keys().verify_replica(replica, message, signature)
    }

    fn verify_client(&self, client: Client, message: &[u8], signature: &Signature) -> bool {
        self.vote_keys().verify_client(client, message, signature)
    }
}

#[doc(hidden)]
impl SessionTable {
    // Not deprecated: a program that calls the trait's method gets this one, and would be warned.
    pub fn answer(&self, id: RequestId, digest: Digest, answer: Answer) {
        replica_host::Clients::answer(self, id, digest, answer);
    }
}

impl From<CheckpointError> for Fault {
    fn from(cause: CheckpointError) -> Self {
        Self::Host(cause.into())
    }
}

impl From<DiskFault> for Fault {
    fn from(cause: DiskFault) -> Self {
        Self::Host(cause.into())
    }
}

impl From<JournalError> for Fault {
    fn from(cause: JournalError) -> Self {
        Self::Host(cause.into())
    }
}
