//! Decides whether envelopes may be ordered (fabric-channel/CONTRACT.md#broadcast, fabric-channel/CONTRACT.md#filters).
//!
//! The order of the checks and the texts are those of Fabric v3, since tools match on them:
//!
//! ```text
//! readable, channel known        400; 503 if it should be served here
//! CONFIG, ORDERER_TRANSACTION    400
//! CONFIG_UPDATE                  `config_update`
//! everything else                maintenance 503, then the filters: size 400, expiry 400, Writers 403
//! ```
//!
//! Unlike Fabric's orderer, a process that does not serve a channel gives no 400 or 403 for it. Its configuration may
//! be outdated, and clients try no other orderer after these statuses.
//!
//! An admitted envelope carries the config sequence under which it was validated, so the nodes know which configuration
//! has admitted it. An empty envelope is one without a header, as in Fabric.

pub mod authentication;
pub(crate) mod batch_queue;
pub mod config_update;
pub(crate) mod copies;
pub(crate) mod idemix;
pub mod order;
mod outcome;
pub(crate) mod pool;
pub(crate) mod refusal;
mod repeated_update;
mod update_refusal;
pub(crate) mod update_tracker;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use blockcutter::limits::BLOCK_DATA_BYTES_MAX;
use bytes::Bytes;
use fabric_channel::ChannelConfig;
use fabric_channel::config_transaction::EnvelopeSigner;
use fabric_channel::filters::{self, FilterReject, Unverified};
use fabric_proto::common::{HeaderType, Status};
use fabric_proto::{Envelope, canonical};
use replica_host::stages::Stage;

use crate::admission::authentication::Moment;
use crate::admission::config_update::wrap_update_at;
use crate::admission::order::Order;
pub use crate::admission::outcome::{Admissible, Admitted, ValidationResult};
pub use crate::admission::refusal::Refusal;
use crate::admission::refusal::{
    check_ready, reject_paused, reject_try_another_orderer, reject_type, reject_unreadable, reject_without_signer,
    retryable_unless_served,
};
use crate::channels::{Channel, Channels};

/// An identity that signs for this process, shared by its tasks.
pub type Signer = Arc<dyn EnvelopeSigner + Send + Sync>;

/// The signing identity and the time with which envelopes are validated.
#[derive(Clone, Copy)]
pub struct Rules<'a> {
    /// Signs the results of configuration updates. Without it, updates are refused.
    pub signer: Option<&'a dyn EnvelopeSigner>,
    /// The time against which the expiry of creators' certificates is checked.
    pub moment: Moment,
}

/// Validates these envelopes in order, and verifies their signatures as one batch. Blocks the thread during the
/// verification. A configuration update blocks it for milliseconds.
#[must_use]
pub fn validate_envelopes(channels: &Channels, envelopes: Vec<Bytes>, rules: Rules<'_>) -> Vec<ValidationResult> {
    let mut validations: Vec<Validation> =
        envelopes.into_iter().map(|bytes| Validation::open(channels, bytes, rules)).collect();
    Stage::VerifyClient.within(|| Unverified::verify_all(validations.iter_mut().filter_map(Validation::unverified)));
    let results = validations.into_iter().map(Validation::close).collect();
    report_disagreement();
    results
}

/// Logs an error, once per process, if our fast verification of P-256 signatures, which uses precomputed tables, and
/// the crypto library have disagreed about a signature.
pub fn report_disagreement() {
    static REPORTED: AtomicBool = AtomicBool::new(false);
    if fabric_channel::table_disagreements() > 0 && !REPORTED.swap(true, Ordering::Relaxed) {
        tracing::error!(
            "a signature was judged wrongly by the tables for frequent keys: the library's verdict counted, and no P-256 tables are used any \
             more. Signatures take several times as long. Report this, and test the memory of this machine"
        );
    }
}

/// An envelope that is being validated.
struct Validation {
    channel: Option<Arc<Channel>>,
    header_type: Option<i32>,
    /// The envelope's channel and content, or its refusal if a check has failed already.
    contents: Result<(Arc<Channel>, Contents), Refusal>,
}

enum Contents {
    Ordinary(Box<Ordinary>),
    /// A configuration update that has passed all checks.
    Update(Admissible),
}

/// An ordinary envelope that has passed all checks but its signature and the Writers policy.
struct Ordinary {
    /// The configuration for all checks of this envelope, even if a newer one comes into force meanwhile.
    config: Arc<ChannelConfig>,
    envelope: Bytes,
    unverified: Unverified,
}

impl Validation {
    fn open(channels: &Channels, bytes: Bytes, rules: Rules<'_>) -> Self {
        let envelope = match Envelope::decode(bytes) {
            Ok(envelope) => envelope,
            Err(error) => return Self { channel: None, header_type: None, contents: Err(reject_unreadable(error)) },
        };
        let header_type = Some(envelope.header_type());
        let (channel, lack) = (channels.find(envelope.channel_id()), channels.room().lack());
        let contents = match &channel {
            // Tell the client only that the channel is out of service, because even an unauthorised client gets this
            // answer. The operator finds the details in the status report.
            None if channels.is_expected(envelope.channel_id()) => {
                Err(reject_try_another_orderer(envelope.channel_id(), "the channel is out of service at this node"))
            }
            None => Err(Refusal::new(Status::BadRequest, "channel does not exist")),
            Some(channel) => match lack.filter(|_| header_type != CONFIG_UPDATE) {
                Some(lack) => Err(reject_paused(channel, &lack.reason)),
                None => examine(channel, &envelope, rules).map(|contents| (Arc::clone(channel), contents)),
            },
        };
        Self { channel, header_type, contents }
    }

    fn unverified(&mut self) -> Option<&mut Unverified> {
        match &mut self.contents {
            Ok((_, Contents::Ordinary(ordinary))) => Some(&mut ordinary.unverified),
            _ => None,
        }
    }

    fn close(self) -> ValidationResult {
        let admit = |(channel, contents): (Arc<Channel>, Contents)| {
            let what = match contents {
                Contents::Ordinary(ordinary) => Admissible::Ordinary(ordinary.admit()?),
                Contents::Update(update) => update,
            };
            if let Err(refusal) = check_ready(&channel, what.is_update()) {
                // The envelope is valid, but this node cannot take it now. Another orderer may accept it and send it
                // here in a consensus request. Cache the envelope, so that this node need not verify it twice while it
                // catches up.
                copies::keep(&channel, &what);
                return Err(refusal);
            }
            Ok(Admitted { channel, what })
        };
        let verdict = self.contents.and_then(admit).map_err(|refusal| match &self.channel {
            Some(channel) => retryable_unless_served(channel, refusal),
            None => refusal,
        });
        ValidationResult { channel: self.channel, header_type: self.header_type, verdict }
    }
}

fn examine(channel: &Channel, envelope: &Envelope, rules: Rules<'_>) -> Result<Contents, Refusal> {
    match HeaderType::try_from(envelope.header_type()) {
        Ok(HeaderType::Config) => Err(reject_type("message is of type that cannot be processed directly")),
        Ok(HeaderType::OrdererTransaction) => Err(reject_type("message is of type that is no longer supported")),
        Ok(HeaderType::ConfigUpdate) => {
            let signer = rules.signer.ok_or_else(reject_without_signer)?;
            examine_update(channel, envelope, signer, rules.moment).map(Contents::Update)
        }
        // Every other header type, known or not, is an ordinary envelope.
        _ => Ok(Contents::Ordinary(Box::new(Ordinary::examine(channel, envelope, rules.moment)?))),
    }
}

fn examine_update(
    channel: &Channel,
    update: &Envelope,
    signer: &dyn EnvelopeSigner,
    moment: Moment,
) -> Result<Admissible, Refusal> {
    let config = channel.config();
    match wrap_update_at(channel, &config, update, signer, moment) {
        Ok(wrapped) => Ok(Admissible::Update(Box::new(wrapped))),
        // Do not search the ledger for an earlier copy of the update while the channel is out of service: the disk may
        // hang.
        Err(refusal) if channel.refusal(true).is_some() => Err(refusal),
        Err(refusal) => repeated_update::check_in_force(channel, &config, update, moment, refusal)
            .map(|()| Admissible::UpdateInForce),
    }
}

impl Ordinary {
    fn examine(channel: &Channel, envelope: &Envelope, moment: Moment) -> Result<Self, Refusal> {
        let config = channel.config();
        if filters::is_in_maintenance(&config) {
            return Err(reject_paused(channel, "normal transactions are rejected: maintenance mode"));
        }
        let unverified = Stage::VerifyClient
            .within(|| filters::begin(&config, envelope, moment.expiry_unix_s()))
            .map_err(|reject| Refusal::filtered("", &reject))?;
        let (size, size_max) = (envelope.size(), BLOCK_DATA_BYTES_MAX);
        if size > size_max as usize {
            return Err(Refusal::filtered("", &FilterReject::TooLarge { size, size_max }));
        }
        Ok(Self { config, envelope: envelope.bytes().clone(), unverified })
    }

    fn admit(self) -> Result<Order, Refusal> {
        Stage::VerifyClient
            .within(|| self.unverified.finish(&self.config))
            .map_err(|reject| Refusal::filtered("", &reject))?;
        let envelope = canonical::canonicalize(self.envelope)
            .map_err(|error| Refusal::new(Status::BadRequest, error.to_string()))?;
        Ok(Order::Envelope { sequence: self.config.sequence(), envelope })
    }
}

/// The one header type that is accepted when the disk is nearly full: an update may be what frees space.
const CONFIG_UPDATE: Option<i32> = Some(HeaderType::ConfigUpdate as i32);

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::time::SystemTime;

    use block_store::ledger::Ledger;
    use channel_life::recovery::VotingReport;
    use channel_life::serving::{Reason, Verdict};
    use fabric_channel::Bundle;
    use fabric_proto::common::{self, Block, ChannelHeader, Header, Payload};
    use fabric_proto::orderer::{ConsensusType, consensus_type};
    use prost::Message as _;

    use super::*;
    use crate::admission::authentication::{Authentication, Timing};
    use crate::admission::order::SubmitError;
    use crate::admission::refusal::reject_submitted;
    use crate::channels::Outage;
    use crate::channels::room::DiskShortage;

    const PERMITTED: &[u8] = include_bytes!("../../integration/tests/data/bft/endorser_tx_envelope.pb");

    fn unsigned(channel: &Channel) -> Bytes {
        let (header_type, channel_id) = (HeaderType::EndorserTransaction, channel.id().to_string());
        let channel_header = ChannelHeader { r#type: header_type.into(), channel_id, ..ChannelHeader::default() };
        let header = Header { channel_header: channel_header.encode_to_vec().into(), signature_header: Bytes::new() };
        let payload = Payload { header: Some(header), data: Bytes::from_static(b"data") };
        common::Envelope { payload: payload.encode_to_vec().into(), signature: Bytes::new() }.encode_to_vec().into()
    }

    fn joined() -> (tempfile::TempDir, Channels, Arc<Channel>) {
        let genesis = include_bytes!("../../fabric-channel/tests/data/bft/genesis.block");
        let config = ChannelConfig::from_block(&Block::decode(&genesis[..]).unwrap()).unwrap();
        let (folder, channels) = (tempfile::tempdir().unwrap(), Channels::new().unwrap());
        let ledger = Ledger::open(folder.path()).unwrap();
        ledger.append(0, Bytes::from_static(genesis)).unwrap();
        let channel = channels.add(config, Arc::new(ledger)).unwrap();
        (folder, channels, channel)
    }

    #[tokio::test]
    async fn the_client_of_a_blocked_channel_is_told_the_cause() {
        let (_folder, _channels, channel) = joined();
        channel.set_verdict(&Verdict::Serving);
        assert_eq!(reject_submitted(&channel, SubmitError::NotOpen), Refusal::from(SubmitError::NotOpen));
        channel.set_verdict(&Verdict::Waiting(Reason::Blocked.into()));
        let Refusal { status, info } = reject_submitted(&channel, SubmitError::NotOpen);
        assert_eq!(status, Status::ServiceUnavailable);
        assert!(info.contains("do not take the requests") && !info.contains("not connected"), "{info}");
        let probe = reject_submitted(&channel, SubmitError::TimedOut);
        assert_eq!(probe, Refusal::from(SubmitError::TimedOut), "it may still be ordered");
    }

    #[tokio::test]
    async fn a_restore_can_read_the_reason_of_a_refusal() {
        let (_folder, _channels, channel) = joined();
        channel.set_verdict(&Verdict::Waiting(Reason::NotVoting.into()));
        let Refusal { info, .. } = check_ready(&channel, false).unwrap_err();
        assert_eq!(VotingReport::of_refusal(&info), VotingReport::DoesNotVote, "{info}");
    }

    /// Checks that envelopes are refused with `text`, and that the verdict's code is added while the channel is not
    /// served.
    fn check_code_precedes(text: &str, channels: &Channels, channel: &Channel) {
        let refusal = |verdict: Verdict| {
            channel.set_verdict(&verdict);
            let rules = Rules { signer: None, moment: Moment::at(SystemTime::now()) };
            validate_envelopes(channels, vec![unsigned(channel)], rules).remove(0).verdict.unwrap_err()
        };
        assert_eq!(refusal(Verdict::Serving), Refusal::new(Status::ServiceUnavailable, text));
        let Refusal { status, info } = refusal(Verdict::Waiting(Reason::TooFewVote.into()));
        assert_eq!(
            (status, VotingReport::of_refusal(&info)),
            (Status::ServiceUnavailable, VotingReport::TooFewVote),
            "{info}"
        );
        assert!(info.contains(text), "{info}");
    }

    #[tokio::test]
    async fn a_nearly_full_disk_does_not_hide_from_a_restore_that_too_few_vote() {
        let (_folder, channels, channel) = joined();
        channels.room().close(DiskShortage { reason: "there is no space".to_owned(), is_urgent: false });
        check_code_precedes("there is no space", &channels, &channel);
    }

    #[tokio::test]
    async fn maintenance_does_not_hide_from_a_restore_that_too_few_vote() {
        let (_folder, channels, channel) = joined();
        let mut tree = channel.config().bundle().tree().clone();
        let orderer = tree.root.as_mut().unwrap().groups.get_mut("Orderer").unwrap();
        let value = &mut orderer.values.get_mut("ConsensusType").unwrap().value;
        let (consensus, state) = (ConsensusType::decode(value.clone()).unwrap(), consensus_type::State::Maintenance);
        *value = ConsensusType { state: state.into(), ..consensus }.encode_to_vec().into();
        let bundle = Bundle::from_tree(channel.id().as_str(), tree).unwrap();
        channel.install_config(ChannelConfig::from_bundle(bundle).unwrap());
        check_code_precedes("normal transactions are rejected: maintenance mode", &channels, &channel);
    }

    #[test]
    fn the_reason_of_another_node_cannot_command_a_terminal() {
        let Refusal { info, .. } = SubmitError::Undecided("a\x1b[2J\nb".to_owned()).into();
        assert_eq!(info, "a\\u{1b}[2J\\nb");
    }

    #[test]
    fn a_refusal_keeps_only_the_beginning_of_a_long_text() {
        let Refusal { info, .. } = Refusal::new(Status::BadRequest, "x".repeat(1 << 20));
        assert!(info.ends_with("xxx... (1048576 bytes)"));
        assert!(info.capacity() < 64 << 10, "{}", info.capacity());
    }

    #[tokio::test]
    async fn a_refusal_without_a_verdict_names_the_nodes_that_are_missed() {
        let (_folder, _channels, channel) = joined();
        for (outage, names) in [(Outage::NoQuorum, "node 3, node 4"), (Outage::Unserved, "node 2")] {
            channel.note_absent(outage, names.to_owned());
            channel.set_outage(outage, true);
            let Refusal { info, .. } = check_ready(&channel, false).unwrap_err();
            assert!(info.contains(&format!("(missing: {names})")), "{info}");
        }
    }

    #[tokio::test]
    async fn a_node_that_lags_sends_those_whom_its_configuration_refuses_to_another_orderer() {
        let (_folder, channels, channel) = joined();
        let refusal = |verdict: Verdict| {
            channel.set_verdict(&verdict);
            let rules = Rules { signer: None, moment: Moment::at(SystemTime::now()) };
            validate_envelopes(&channels, vec![unsigned(&channel)], rules).remove(0).verdict.unwrap_err()
        };
        let (served, lagging) = (refusal(Verdict::Serving), refusal(Verdict::Waiting(Reason::Behind.into())));
        assert_eq!((served.status, lagging.status), (Status::Forbidden, Status::ServiceUnavailable));
        assert!(lagging.info.ends_with(&served.info), "{}", lagging.info);
    }

    fn without_expiry() -> Timing {
        let authentication = Authentication { no_expiration_checks: true, ..Authentication::default() };
        Timing { authentication, ..Timing::default() }
    }

    fn validate(channels: &Channels, envelope: &[u8]) -> ValidationResult {
        let rules = Rules { signer: None, moment: without_expiry().moment() };
        validate_envelopes(channels, vec![Bytes::copy_from_slice(envelope)], rules).remove(0)
    }

    /// The leader's request brings the envelope again, and a node that is behind has no time to verify it twice.
    #[tokio::test]
    async fn a_node_that_is_behind_remembers_the_permitted_envelopes_that_it_refuses_and_no_others() {
        let (_folder, channels, channel) = joined();
        channel.known().enable();
        channel.set_verdict(&Verdict::Waiting(Reason::Behind.into()));
        let mut forged = PERMITTED.to_vec();
        // Corrupt the signature, which is the envelope's last field.
        *forged.last_mut().unwrap() ^= 1;
        let digest_after_refusal = |envelope: &[u8]| {
            assert_eq!(validate(&channels, envelope).verdict.unwrap_err().status, Status::ServiceUnavailable);
            channel.known().find(envelope).and_then(|known| known.under(&channel.config()))
        };
        assert_eq!(digest_after_refusal(&forged), None);
        assert_eq!(digest_after_refusal(PERMITTED), Some(Envelope::digest_of(PERMITTED)));
    }

    #[tokio::test]
    async fn a_node_that_is_behind_refuses_a_known_envelope_in_the_same_words_without_verifying_it() {
        let (_folder, channels, channel) = joined();
        channel.known().enable();
        channel.set_verdict(&Verdict::Serving);
        assert!(copies::remember(&validate(&channels, PERMITTED)).is_some());
        let short_way = || copies::admit(&channels, &Bytes::from_static(PERMITTED), &without_expiry());
        assert!(short_way().unwrap().0.verdict.is_ok());

        channel.set_verdict(&Verdict::Waiting(Reason::Behind.into()));
        let (copy, _) = short_way().expect("a verdict without verifying");
        assert_eq!(copy.verdict.unwrap_err(), validate(&channels, PERMITTED).verdict.unwrap_err());
    }
}
