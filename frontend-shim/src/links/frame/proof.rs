//! The signature with which a frontend proves its enrolment identity to a node.

use bytes::Bytes;
use fabric_channel::SignedData;
use replica_host::tls::ConnectionBinding;
use sha2::{Digest as _, Sha256};

use crate::identity::signing::SigningIdentity;
use crate::identity::token::TokenError;

/// The signature with which a frontend proves its MSP identity to a node. It covers a [`Statement`] that is unique to
/// one TLS connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EnrolmentProof {
    /// A marshalled `SerializedIdentity`.
    pub identity: Bytes,
    /// The identity's signature over the statement, in Fabric's format.
    pub signature: Bytes,
}

/// The bytes that a frontend signs to prove its MSP identity to a node. Each end computes them from its own view of the
/// TLS connection, so a proof is worthless on any other connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Statement(Vec<u8>);

impl Statement {
    /// The statement for the connection on which the frontend has shown this TLS certificate, given in DER.
    #[must_use]
    pub fn new(connection: ConnectionBinding, certificate: &[u8]) -> Self {
        Self([LABEL, &connection.0[..], &Sha256::digest(certificate)[..]].concat())
    }
}

impl EnrolmentProof {
    /// Signs the statement, and names the identity's newest certificate in the proof. Blocks the thread if the key is
    /// in a PKCS#11 token.
    pub fn sign(enrolment: &SigningIdentity, statement: &Statement) -> Result<Self, TokenError> {
        let signature = enrolment.key().try_sign(&statement.0)?.into();
        Ok(Self { identity: enrolment.current().serialised().clone(), signature })
    }

    /// The proof as signed data that a policy can evaluate.
    #[must_use]
    pub fn over<'a>(&'a self, statement: &'a Statement) -> SignedData<'a> {
        SignedData { data: &statement.0, identity: &self.identity, signature: &self.signature }
    }
}

/// The prefix of the bytes that a frontend signs to prove its identity. No protobuf message begins with its first byte,
/// so a node cannot pass a proof off as an envelope of the frontend.
const LABEL: &[u8] = b"ordering frontend reader 1";
