//! Signs envelopes as a client of the channel.
//!
//! Each envelope has a fresh nonce, a transaction id derived from the nonce, and an ECDSA P-256 signature with low S
//! (fabric-channel/CONTRACT.md#field-numbers, fabric-channel/CONTRACT.md#signing).

use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;

use bytes::Bytes;
use fabric_proto::common::{ChannelHeader, Header, HeaderType, Payload, SignatureHeader};
use fabric_proto::orderer::seek_info::SeekErrorResponse;
use fabric_proto::{ChannelId, canonical};
use frontend_shim::identity::local_msp::{KeyError, LocalMsp};
use frontend_shim::identity::signing::SigningIdentity;
use prost::Message as _;
use prost_types::Timestamp;
use rustls_pki_types::CertificateDer;
use sha2::{Digest as _, Sha256};
use tokio::sync::mpsc;

use super::seek::Seek;
use crate::tasks::spawn_blocking;

/// How many envelopes a load may sign in advance of sending them.
const SIGNED_AHEAD_MAX: usize = 4096;

/// Signs envelopes for one channel. Cloning is cheap.
#[derive(Clone, Debug)]
pub struct EnvelopeFactory {
    channel: ChannelId,
    identity: SigningIdentity,
    /// The SHA-256 of the client's TLS certificate. Empty without mutual TLS.
    tls_cert_hash: Bytes,
    error_response: SeekErrorResponse,
}

impl EnvelopeFactory {
    #[must_use]
    pub const fn new(channel: ChannelId, identity: SigningIdentity) -> Self {
        Self { channel, identity, tls_cert_hash: Bytes::new(), error_response: SeekErrorResponse::Strict }
    }

    /// Binds the envelopes to connections that present this certificate. A listener with mutual TLS requires that of
    /// Deliver requests (fabric-channel/CONTRACT.md#deliver).
    #[must_use]
    pub fn bound_to(self, certificate: &CertificateDer<'_>) -> Self {
        Self { tls_cert_hash: Bytes::copy_from_slice(&Sha256::digest(certificate)), ..self }
    }

    /// Lets Deliver requests ask for blocks even from an orderer that has no quorum.
    #[must_use]
    pub fn best_effort(self) -> Self {
        Self { error_response: SeekErrorResponse::BestEffort, ..self }
    }

    /// Signs as the owner of an MSP folder, a member of `msp_id`.
    ///
    /// # Errors
    /// See [`KeyError`]; the text names the file or folder.
    pub fn load(channel: ChannelId, msp_dir: &Path, msp_id: &str) -> Result<Self, KeyError> {
        Ok(Self::new(channel, LocalMsp::load(msp_dir, msp_id)?.identity().clone()))
    }

    #[must_use]
    pub const fn channel(&self) -> &ChannelId {
        &self.channel
    }

    /// An encoded envelope of type ENDORSER_TRANSACTION around `data`. The data need not be a transaction: the ordering
    /// service does not parse it, and a peer commits it as invalid.
    ///
    /// # Panics
    /// The system has no randomness.
    #[must_use]
    pub fn transaction(&self, data: &[u8]) -> Bytes {
        self.envelope(HeaderType::EndorserTransaction, data)
    }

    /// Like [`Self::transaction`], around `data_bytes` zero bytes.
    ///
    /// # Panics
    /// The system has no randomness.
    #[must_use]
    pub fn transaction_of_size(&self, data_bytes: usize) -> Bytes {
        self.transaction(&vec![0; data_bytes])
    }

    /// Signs transactions with `data_bytes` of data on a separate thread, a few thousand ahead of the consumer. The
    /// thread ends when the receiver is dropped.
    #[must_use]
    pub fn sign_ahead(&self, data_bytes: usize) -> mpsc::Receiver<Bytes> {
        let (sender, receiver) = mpsc::channel(SIGNED_AHEAD_MAX);
        let factory = self.clone();
        std::thread::spawn(move || while sender.blocking_send(factory.transaction_of_size(data_bytes)).is_ok() {});
        receiver
    }

    /// An encoded Deliver request.
    ///
    /// # Panics
    /// The system has no randomness.
    #[must_use]
    pub fn seek(&self, seek: &Seek) -> Bytes {
        self.envelope(HeaderType::DeliverSeekInfo, &seek.message(self.error_response).encode_to_vec())
    }

    /// An encoded envelope of any type around `data`.
    ///
    /// # Panics
    /// The system has no randomness.
    #[must_use]
    pub fn envelope(&self, kind: HeaderType, data: &[u8]) -> Bytes {
        let payload = self.payload(kind, data);
        canonical::encode(&payload, &self.identity.sign(&payload))
    }

    /// Like [`Self::seek`], for a key that may be in an HSM. The HSM is called on a blocking thread, and may fail.
    pub(super) async fn try_seek(&self, seek: &Seek) -> Result<Bytes, String> {
        if self.identity.key().token().is_none() {
            return Ok(self.seek(seek));
        }
        let payload = self.payload(HeaderType::DeliverSeekInfo, &seek.message(self.error_response).encode_to_vec());
        let key = Arc::clone(self.identity.key());
        let signing = move || key.try_sign(&payload).map(|signature| canonical::encode(&payload, &signature));
        let signed = spawn_blocking(signing).await.map_err(|error| error.to_string())?;
        signed.map_err(|error| format!("the request cannot be signed: {error}"))
    }

    fn payload(&self, kind: HeaderType, data: &[u8]) -> Vec<u8> {
        let mut nonce = [0; NONCE_BYTES];
        aws_lc_rs::rand::fill(&mut nonce).expect("a system without randomness cannot sign either");
        let creator = self.identity.serialised().clone();
        let channel_header = ChannelHeader {
            r#type: kind.into(),
            timestamp: Some(Timestamp::from(SystemTime::now())),
            channel_id: self.channel.as_str().to_owned(),
            tx_id: hex::encode(Sha256::new().chain_update(nonce).chain_update(&creator).finalize()),
            tls_cert_hash: self.tls_cert_hash.clone(),
            ..ChannelHeader::default()
        };
        let signature_header = SignatureHeader { creator, nonce: Bytes::copy_from_slice(&nonce) };
        let payload = Payload {
            header: Some(Header {
                channel_header: channel_header.encode_to_vec().into(),
                signature_header: signature_header.encode_to_vec().into(),
            }),
            data: Bytes::copy_from_slice(data),
        };
        payload.encode_to_vec()
    }
}

const NONCE_BYTES: usize = 24;
