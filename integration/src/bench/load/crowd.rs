//! The envelopes of many signers, as a real network has them, signed into a file before the load.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fmt, thread};

use anyhow::Context as _;
use bytes::Bytes;
use fabric_channel::Certificate;
use fabric_proto::ChannelId;
use frontend_shim::identity::signing::{SigningIdentity, SigningKey};
use orderer_node::client::EnvelopeFactory;

use super::target::Target;
use crate::loadgen::result_files::{read_json, write_json};

/// Who signs, and what.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::bench) struct Crowd {
    /// Each of them signs once at the start, if the warm-up is long enough.
    pub(in crate::bench) signers: usize,
    /// Does the k-th signer then sign 1/k as often as the first (Zipf's law)? Otherwise they go on taking turns.
    pub(in crate::bench) is_skewed: bool,
    pub(in crate::bench) data: Data,
}

/// What an envelope holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::bench) enum Data {
    /// A transaction with the structure of Fabric's, endorsed by two peers: about 4 KB in all.
    Endorsed,
    /// So many random bytes.
    Random(usize),
}

impl Crowd {
    /// Writes `count` envelopes for the target's first channel into `folder`, of which so many at least are for the
    /// warm-up. Gives the file.
    pub(super) fn write(self, target: &Target, folder: &Path, count: u64, warmup: u64) -> anyhow::Result<PathBuf> {
        let channel = ChannelId::new(target.channels.first().context("a load without a channel")?)?;
        let maker = Maker::new(self, target, &channel, folder)?;
        let threads = thread::available_parallelism().map_or(1, usize::from);
        let first = if warmup >= self.signers as u64 { 0 } else { self.signers };
        let numbers: Vec<usize> = (first..first + usize::try_from(count)?).collect();
        let make_all = |numbers: &[usize]| numbers.iter().map(|number| maker.make(*number)).collect::<Vec<_>>();
        let envelopes = numbers.chunks(threads * SIGNED_AT_ONCE).flat_map(|round| {
            thread::scope(|scope| {
                let signing = Vec::from_iter(round.chunks(SIGNED_AT_ONCE).map(|some| scope.spawn(|| make_all(some))));
                Vec::from_iter(signing.into_iter().flat_map(|thread| thread.join().expect("there is randomness")))
            })
        });
        let file = folder.join("crowd.envelopes");
        crate::loadgen::write_envelopes(&file, &channel, envelopes)?;
        Ok(file)
    }

    /// Envelopes a second to sign for, while no run has shown how many are needed.
    pub(super) fn rate_guess(self) -> u64 {
        let bytes = match self.data {
            Data::Endorsed => 4000,
            Data::Random(bytes) => bytes + 1000,
        };
        let processors = thread::available_parallelism().map_or(1, usize::from);
        (processors * 1_000_000 / (200 + bytes / 25)) as u64
    }
}

impl fmt::Display for Crowd {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.signers, self.is_skewed) {
            (1, _) => write!(f, "signed by a client, ")?,
            (count, false) => write!(f, "signed by {count} clients in turn, ")?,
            (count, true) => write!(f, "signed by {count} clients by Zipf's law, ")?,
        }
        match self.data {
            Data::Endorsed => write!(f, "a transaction with two endorsements"),
            Data::Random(bytes) => write!(f, "{bytes} random bytes"),
        }
    }
}

struct Maker {
    crowd: Crowd,
    clients: Vec<(SigningIdentity, EnvelopeFactory)>,
    endorsers: Vec<SigningIdentity>,
    /// For each client, the sum of its frequency and those before it.
    frequencies: Vec<f64>,
}

impl Maker {
    fn new(crowd: Crowd, target: &Target, channel: &ChannelId, folder: &Path) -> anyhow::Result<Self> {
        let with_factory = |client: SigningIdentity| (client.clone(), EnvelopeFactory::new(channel.clone(), client));
        let clients = members(target, folder, "client", crowd.signers)?.into_iter().map(with_factory).collect();
        let frequencies = (1..=crowd.signers).scan(0.0, |sum, rank| {
            *sum += 1.0 / rank as f64;
            Some(*sum)
        });
        Ok(Self { crowd, clients, endorsers: members(target, folder, "peer", 2)?, frequencies: frequencies.collect() })
    }

    fn make(&self, number: usize) -> Bytes {
        let (client, factory) = &self.clients[self.signer(number)];
        factory.transaction(&match self.crowd.data {
            Data::Endorsed => self.endorsed(client),
            Data::Random(bytes) => random(bytes),
        })
    }

    fn signer(&self, number: usize) -> usize {
        let Crowd { signers, is_skewed, .. } = self.crowd;
        if number < signers || !is_skewed {
            return number % signers;
        }
        let drawn = fastrand::f64() * self.frequencies[signers - 1];
        self.frequencies.partition_point(|sum| *sum < drawn)
    }

    /// A `Transaction` that sets one key. No orderer reads it, so hashes and signatures in it are random bytes, which
    /// compress as the real ones do.
    fn endorsed(&self, client: &SigningIdentity) -> Vec<u8> {
        let (key, value) = (hex::encode(random(8)), hex::encode(random(64)));
        let (key, value, chaincode) = (key.as_bytes(), value.as_bytes(), message(&[(2, b"basic")]));
        let input = message(&[(1, b"Set"), (1, key), (1, value)]);
        let invocation = message(&[(1, &message(&[(2, &chaincode), (3, &input)]))]);
        let accesses = message(&[(1, &message(&[(1, key)])), (3, &message(&[(1, key), (3, value)]))]);
        let results = message(&[(2, &message(&[(1, b"basic"), (2, &accesses)]))]);
        let response = message(&[(1, &random(32)), (2, &message(&[(1, &results), (4, &chaincode)]))]);
        let mut action = message(&[(1, &response)]);
        for endorser in &self.endorsers {
            action.extend(message(&[(2, &message(&[(1, endorser.serialised()), (2, &random(SIGNATURE_BYTES))]))]));
        }
        let header = message(&[(1, client.serialised()), (2, &random(24))]);
        let payload = message(&[(1, &message(&[(1, &invocation)])), (2, &action)]);
        message(&[(1, &message(&[(1, &header), (2, &payload)]))])
    }
}

/// So many members with this role. They are kept in `folder`, so that all loads of a network have the same ones.
fn members(target: &Target, folder: &Path, role: &'static str, count: usize) -> anyhow::Result<Vec<SigningIdentity>> {
    let file = folder.join(format!("{count}-{role}.json"));
    if !file.exists() {
        write_json(&orderer_node::dev::enrol(&target.crypto, role, count)?, &file)?;
    }
    let identity = |(certificate, key): (String, String)| {
        let key = Arc::new(SigningKey::from_pem(key.as_bytes())?);
        Ok(SigningIdentity::new(&target.msp_id, Certificate::from_pem(certificate.as_bytes())?, key))
    };
    read_json::<Vec<(String, String)>>(&file, "a list of members")?.into_iter().map(identity).collect()
}

/// A protobuf message of these length-delimited fields.
fn message(fields: &[(u32, &[u8])]) -> Vec<u8> {
    let mut encoded = Vec::new();
    for (number, content) in fields {
        prost::encoding::encode_key(*number, prost::encoding::WireType::LengthDelimited, &mut encoded);
        prost::encoding::encode_varint(content.len() as u64, &mut encoded);
        encoded.extend_from_slice(content);
    }
    encoded
}

fn random(count: usize) -> Vec<u8> {
    let mut bytes = vec![0; count];
    fastrand::fill(&mut bytes);
    bytes
}

/// Of ECDSA over P-256, in DER.
const SIGNATURE_BYTES: usize = 71;

/// By one thread, before the envelopes are written.
const SIGNED_AT_ONCE: usize = 256;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::collections::BTreeSet;

    use fabric_channel::{ChannelConfig, filters};
    use fabric_proto::Envelope;
    use fabric_proto::common::Block;
    use prost::Message as _;

    use super::*;
    use crate::material::{self, Cutting};

    #[test]
    fn every_signer_of_a_crowd_may_write_and_the_first_signs_most() {
        let folder = tempfile::tempdir().unwrap();
        let crypto = folder.path().join("crypto");
        orderer_node::dev::make_keys(&crypto, 4).unwrap();
        let profile = material::profile_with(&crypto, "c", 7050, &Cutting::default(), &[1, 2, 3, 4]).unwrap();
        let genesis = Block::decode(material::genesis_block(&profile).unwrap()).unwrap();
        let config = ChannelConfig::from_block(&genesis).unwrap();
        let target = Target { crypto, ..super::super::tests::target() };
        let crowd = Crowd { signers: 10, is_skewed: true, data: Data::Endorsed };
        let maker = Maker::new(crowd, &target, config.channel_id(), folder.path()).unwrap();
        let mut creators = BTreeSet::new();
        for number in 0..crowd.signers {
            let envelope = Envelope::decode(maker.make(number)).unwrap();
            filters::check(&config, &envelope, None).unwrap();
            assert!((3800..4500).contains(&envelope.bytes().len()), "{}", envelope.bytes().len());
            creators.insert(envelope.signature_header().unwrap().creator.clone());
        }
        assert_eq!(creators.len(), crowd.signers);
        fastrand::seed(1);
        let share = |signer| (10..10_010).filter(|number| maker.signer(*number) == signer).count() / 100;
        assert!((31..=36).contains(&share(0)) && (2..=4).contains(&share(9)), "34 % and 3.4 % by Zipf's law");
    }
}
