//! Decides which errors and outages of a channel end a Deliver request (fabric-channel/CONTRACT.md#deliver).

use bytes::Bytes;
use channel_life::serving::Reason;
use fabric_channel::{Certificate, ChannelConfig};
use fabric_proto::Envelope;
use fabric_proto::msp::SerializedIdentity;
use fabric_proto::orderer::SeekInfo;
use fabric_proto::orderer::seek_info::SeekErrorResponse;
use prost::Message as _;
use sha2::{Digest as _, Sha256};

use crate::channels::{Channel, ChannelState, Outage};

/// Whether a reader still wants blocks from a channel that is in error or has an outage.
#[derive(Clone, Debug)]
pub(super) enum OutageTolerance {
    /// The reader prefers an error to the blocks of a channel that is in error or has an outage.
    Strict {
        /// The hash of the TLS certificate that the request names; may be empty.
        tls_cert_hash: Vec<u8>,
        /// The serialized identity that the request names.
        creator: Bytes,
    },
    /// The reader takes whatever blocks this process has.
    BestEffort,
}

impl OutageTolerance {
    /// Reads the request's `error_response`. Unknown values count as strict.
    pub(super) fn of(request: &Envelope, seek: &SeekInfo) -> Self {
        if seek.error_response == i32::from(SeekErrorResponse::BestEffort) {
            return Self::BestEffort;
        }
        let creator = request.signature_header().map(|header| header.creator.clone()).unwrap_or_default();
        Self::Strict { tls_cert_hash: request.channel_header().tls_cert_hash.to_vec(), creator }
    }

    /// Is the reader sent the blocks of a channel in this state?
    pub(super) fn is_served(&self, channel: &Channel, state: ChannelState) -> bool {
        state.is_served(matches!(self, Self::Strict { .. }))
            && ![Outage::CutOff, Outage::OtherChain].into_iter().any(|outage| self.is_ended_by(channel, outage))
    }

    /// May the reader wait here for a block that does not exist yet?
    pub(super) fn may_wait(&self, channel: &Channel) -> bool {
        !self.is_ended_by(channel, Outage::RejectedIdentity) && !self.is_ended_by(channel, Outage::Stalled)
    }

    /// Whether this process knows that it lacks blocks, and the reader is strict. A 403 or 404 is not final then: the
    /// missing blocks may admit the reader, or include its first block. A best-effort reader asks only about the blocks
    /// that are here.
    pub(super) fn is_strict_and_ledger_behind(&self, channel: &Channel) -> bool {
        let reason = channel.verdict().and_then(|verdict| verdict.reason());
        matches!((self, reason), (Self::Strict { .. }, Some(Reason::Behind | Reason::Fetching | Reason::CatchingUp)))
    }

    /// Whether this outage ends the request. No outage ends an orderer's request: a new consenter of the first release
    /// pulls the chain with strict requests, and the quorum may depend on it. The claim to be an orderer needs no
    /// proof, because anybody may ask for the best effort.
    fn is_ended_by(&self, channel: &Channel, outage: Outage) -> bool {
        let Self::Strict { tls_cert_hash, creator } = self else { return false };
        channel.has_outage(outage)
            && !is_of_consenter(tls_cert_hash, &channel.config())
            && !is_of_orderer(creator, &channel.config())
    }
}

fn is_of_consenter(tls_cert_hash: &[u8], config: &ChannelConfig) -> bool {
    let is_named = |certificate: &Certificate| Sha256::digest(certificate.der())[..] == *tls_cert_hash;
    config.consenters().iter().any(|consenter| is_named(&consenter.server_tls_cert))
}

/// Whether the creator is an orderer. This covers requests that name another TLS certificate than the channel does, or
/// none. The MSP's name is compared first, which spares the validation of most readers' certificates.
fn is_of_orderer(creator: &Bytes, config: &ChannelConfig) -> bool {
    let Ok(SerializedIdentity { mspid, .. }) = SerializedIdentity::decode(creator.clone()) else { return false };
    // Without node OUs, a peer of the same organisation looks like an orderer. It counts as a peer then, because peers
    // must be sent to another orderer.
    let has_peers = config.bundle().application().is_some_and(|it| it.organizations.values().any(|id| *id == mspid));
    config.is_orderer_msp(&mspid)
        && config.msps().deserialise(creator).is_ok_and(|identity| identity.is_orderer().unwrap_or(!has_peers))
}
