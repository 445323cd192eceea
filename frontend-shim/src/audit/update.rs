//! Who submitted and who signed a configuration update, for an audit entry.

use fabric_channel::update::Preimages;
use fabric_channel::{Certificate, ChannelConfig, SignatureVerdicts, SignedData, bounds};
use fabric_proto::common::{ConfigSignature, SignatureHeader};
use fabric_proto::msp::SerializedIdentity;
use fabric_proto::{Envelope, go, wire};
use serde::Serialize;
use sha2::{Digest as _, Sha256};

use super::text::{CertificateSummary, Text};

/// The submitter and the signers of a configuration update, as the audit log records them.
#[derive(Debug, Serialize)]
pub struct Update {
    /// The hash of the envelope's payload, which is the same at submission and in the config block.
    sha256: String,
    /// The hash of the `ConfigUpdate`, by which replays are recognised. A submitter can change the rest of the envelope
    /// without new signatures of administrators.
    #[serde(skip)]
    pub(super) content: [u8; 32],
    submitter: Party,
    signers: Vec<Party>,
    #[serde(skip_serializing_if = "Option::is_none")]
    signers_omitted: Option<usize>,
}

/// How many of an update's signatures the audit log verifies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SignatureScope {
    /// Verify as many signatures as an update of its size may have. For an update that is valid, or comes from an
    /// administrator.
    Full,
    /// Verify the first few signatures, and only if the submitter's signature is valid. For an update that anybody may
    /// have sent.
    Brief,
}

/// The submitter or a signer of an update, and whether its signature counts.
#[derive(Debug, Serialize)]
struct Party {
    msp_id: Text,
    #[serde(skip_serializing_if = "Option::is_none")]
    certificate: Option<CertificateSummary>,
    counted: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    flaw: Option<Text>,
}

impl Update {
    /// Verifies the signatures of a CONFIG_UPDATE envelope under the configuration that it is to change. Without a
    /// configuration, no signature counts. Blocks the thread.
    #[must_use]
    pub fn examine(config: Option<&ChannelConfig>, envelope: &Envelope, scope: SignatureScope) -> Self {
        let creator = envelope.signature_header().map(|header| &header.creator[..]).unwrap_or_default();
        let msps = config.map(ChannelConfig::msps).ok_or("the channel is not served here");
        let signed = SignedData { data: envelope.payload(), identity: creator, signature: envelope.signature() };
        let submitter = Party::new(creator, flaw(&mut msps.map(SignatureVerdicts::new), &signed));
        let (msps, examined_max) = match scope {
            SignatureScope::Full => {
                (msps, msps.map_or(SIGNERS_MAX, |msps| bounds::update_signatures_max(msps, envelope.data())))
            }
            SignatureScope::Brief if submitter.counted => (msps, BRIEF_SIGNERS_MAX),
            SignatureScope::Brief => {
                (Err("not checked, because the submitter's signature does not count"), BRIEF_SIGNERS_MAX)
            }
        };
        // Walk the `ConfigUpdateEnvelope` field by field, because decoding all of a hostile message would take many
        // times its size in memory.
        let fields = |number: u64| {
            let fields = wire::fields(envelope.data()).map_while(Result::ok);
            fields.filter(move |field| field.number == number).filter_map(|field| field.content())
        };
        let update = fields(CONFIG_UPDATE_FIELD).last().unwrap_or_default();
        let (mut verdicts, mut preimages) = (msps.map(SignatureVerdicts::new), Preimages::new(update));
        let signer = |encoded: &[u8]| {
            let entry = go::decode::<ConfigSignature>(encoded).unwrap_or_default();
            let creator = go::decode::<SignatureHeader>(entry.signature_header.clone()).unwrap_or_default().creator;
            // Build the signed bytes only if they will be verified, because the update may be long.
            let data = if verdicts.is_ok() { preimages.of(&entry.signature_header) } else { &[] };
            let signed = SignedData { data, identity: &creator, signature: &entry.signature };
            Party::new(&creator, flaw(&mut verdicts, &signed))
        };
        let mut signers: Vec<Party> = fields(SIGNATURES_FIELD).take(examined_max).map(signer).collect();
        // Put the signatures that count first, so that invalid ones cannot push them out of the audit entry, which
        // holds only a limited number.
        signers.sort_by_key(|signer| !signer.counted);
        signers.truncate(SIGNERS_MAX);
        let omitted = fields(SIGNATURES_FIELD).count() - signers.len();
        let sha256 = hex::encode(Sha256::digest(envelope.payload()));
        let content = Sha256::digest(update).into();
        Self { sha256, content, submitter, signers, signers_omitted: (omitted > 0).then_some(omitted) }
    }
}

impl Party {
    fn new(creator: &[u8], flaw: Option<String>) -> Self {
        let identity = go::decode::<SerializedIdentity>(creator).unwrap_or_default();
        Self {
            msp_id: Text::name(&identity.mspid),
            certificate: Certificate::from_pem(&identity.id_bytes).ok().as_ref().map(CertificateSummary::of),
            counted: flaw.is_none(),
            flaw: flaw.as_deref().map(Text::name),
        }
    }
}

/// Why a signature does not count, if it does not. An error in `verdicts` is the reason why no signature is examined.
fn flaw(verdicts: &mut Result<SignatureVerdicts<'_>, &str>, entry: &SignedData<'_>) -> Option<String> {
    verdicts.as_mut().map_or_else(|why| Some((*why).to_owned()), |verdicts| verdicts.examine(entry).flaw)
}

/// Field numbers of `ConfigUpdateEnvelope`.
const CONFIG_UPDATE_FIELD: u64 = 1;
const SIGNATURES_FIELD: u64 = 2;

/// The most signers in one audit entry. Even with every character escaped, such an entry has less than 512 KiB.
const SIGNERS_MAX: usize = 64;
const BRIEF_SIGNERS_MAX: usize = 16;
