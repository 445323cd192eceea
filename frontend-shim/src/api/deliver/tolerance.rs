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
        /// The request's `tls_cert_hash`, which may be empty. It tells whether the reader claims to be a consenter.
        tls_cert_hash: Vec<u8>,
        /// The request's creator, as a serialized identity. It tells whether the reader claims to be an orderer.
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

    /// Whether this reader is sent blocks, given the channel's `state` and its present outages.
    pub(super) fn is_served(&self, channel: &Channel, state: ChannelState) -> bool {
        state.is_served(matches!(self, Self::Strict { .. }))
            && ![Outage::CutOff, Outage::OtherChain].into_iter().any(|outage| self.is_ended_by(channel, outage))
    }

    /// Whether the reader may wait at this orderer for a block that does not exist yet. If not, it gets a 503 and tries
    /// another orderer.
    pub(super) fn may_wait(&self, channel: &Channel) -> bool {
        !self.is_ended_by(channel, Outage::RejectedIdentity) && !self.is_ended_by(channel, Outage::Stalled)
    }

    /// Whether this process knows that it lacks blocks, and the reader has not asked for `BEST_EFFORT`. A 403 or 404 is
    /// not final then: the missing blocks may admit the reader, or include its first block. A best-effort reader asks
    /// only about the blocks that are here.
    pub(super) fn is_strict_and_ledger_behind(&self, channel: &Channel) -> bool {
        let reason = channel.verdict().and_then(|verdict| verdict.reason());
        matches!((self, reason), (Self::Strict { .. }, Some(Reason::Behind | Reason::Fetching | Reason::CatchingUp)))
    }

    /// Whether this outage holds and ends the Deliver request. No outage ends another orderer's request: a new
    /// consenter of release 0.1.0 pulls the chain without `BEST_EFFORT`, and the quorum may depend on that consenter.
    /// The claim to be an orderer needs no proof, because anybody gets the same treatment by asking for `BEST_EFFORT`.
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

/// Whether the creator of a Deliver request is an orderer. This recognises orderers whose `tls_cert_hash` is empty or
/// matches no consenter of the channel. The MSP's name is compared first, which spares the validation of most readers'
/// certificates.
fn is_of_orderer(creator: &Bytes, config: &ChannelConfig) -> bool {
    let Ok(SerializedIdentity { mspid, .. }) = SerializedIdentity::decode(creator.clone()) else { return false };
    // Without node OUs, a peer of the same organisation looks like an orderer. Treat such an identity as a peer,
    // because during an outage peers must be sent to another orderer.
    let has_peers = config.bundle().application().is_some_and(|it| it.organizations.values().any(|id| *id == mspid));
    config.is_orderer_msp(&mspid)
        && config.msps().deserialise(creator).is_ok_and(|identity| identity.is_orderer().unwrap_or(!has_peers))
}
