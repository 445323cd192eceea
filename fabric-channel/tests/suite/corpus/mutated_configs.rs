//! Mutated channel data is accepted exactly if Fabric's own code accepts it.
//! The cases are configurations, updates, blocks and messages.

use std::collections::BTreeMap;

use aws_lc_rs::digest::{SHA256, digest};
use fabric_channel::allowlist::{self, Flaw};
use fabric_channel::authoring::compute_update;
use fabric_channel::config_tree::ConfigTree;
use fabric_channel::{
    BlockVerifier, Bundle, Certificate, ChannelConfig, ConfigChange, ExpiryCheck, filters, go_duration, join_block,
};
use fabric_proto::common::{self, Block, BlockHeader};
use fabric_proto::{Envelope, etcdraft, go, msp, orderer, protos, smartbft, wire};
use prost::{Message, Name};
use serde_json::Value;

use super::config_updates::NOW_UNIX_S;
use super::mutations::{REFUSED, bytes, explain, lines, text};
use super::tally::{Outcome, Tally};

/// Configurations by name, with the channels that they are of.
type Bases = BTreeMap<String, (String, Vec<u8>)>;

pub fn check_configs(cases: &[Value], tally: &mut Tally) {
    let mut bases = Bases::new();
    for (_, line) in lines("configs-2-bases", "configs-2-bases").1 {
        let base: Value = serde_json::from_str(&line).unwrap();
        bases.insert(text(&base, "name").to_owned(), (text(&base, "channel").to_owned(), bytes(&base, "config")));
    }
    for case in cases {
        // The result of one case in a chain is the base configuration of later cases.
        if text(case, "family") == "chain"
            && let Some((channel, config)) = bases.get(text(case, "base")).cloned()
            && let Ok(next) = bundle(&channel, &config).and_then(|bundle| change(&bundle, bytes(case, "input")))
        {
            let number = text(case, "id").rsplit('/').next().unwrap_or_default();
            bases.insert(format!("@chain/{number}"), (channel, next));
        }
    }
    // Block cutting is tested elsewhere: `blockcutter` has a corpus of its own.
    for case in cases.iter().filter(|case| text(case, "family") != "cutter") {
        let id = format!("{} {}", text(case, "id"), case["kind"]);
        tally.case(&id, || check_config(case, &bases).or_else(|difference| explain(difference, text(case, "kind"))));
    }
}

/// Updates signed by one organization's administrator, and whole configurations.
pub fn check_updates(cases: &[Value], tally: &mut Tally) {
    for case in cases {
        tally.case(text(case, "name"), || {
            let bundle = bundle(text(case, "channel"), &bytes(case, "config"));
            let verdict = match text(case, "family") {
                "config" => bundle.map(drop),
                _ => bundle.and_then(|bundle| change(&bundle, bytes(case, "envelope"))).map(drop),
            };
            compare(&verdict, text(case, "verdict") == "accepted", text(case, "why"))
                .or_else(|difference| explain(difference, &case["kinds"].to_string()))
        });
    }
}

fn check_config(case: &Value, bases: &Bases) -> Result<Outcome, String> {
    let (input, fabric, base) = (bytes(case, "input"), &case["fabric"], text(case, "base"));
    let named = || bases.get(base).ok_or(format!("no configuration {base}"));
    let verdict: Result<Option<Vec<u8>>, String> = match text(case, "family") {
        "bundle" | "cert" | "msp" => {
            bundle(base, &input).map(|bundle| Some([bundle.tree().encode(), unknown_fields(&input)].concat()))
        }
        "pki" => {
            let parts: Value = serde_json::from_slice(&input).map_err(|error| error.to_string())?;
            let bundle = bundle(base, &bytes(&parts, "config"));
            bundle.and_then(|bundle| change(&bundle, bytes(&parts, "update"))).map(Some)
        }
        "x509" => Certificate::from_pem(&input).map(|_| None).map_err(|error| error.to_string()),
        "join" => {
            let block = Block::decode(&input[..]).map_err(|error| error.to_string());
            block.and_then(|block| join_block::read(&block).map(|_| None).map_err(|error| error.to_string()))
        }
        "decode" => decoded(base, &input).map(|()| None),
        "duration" => {
            let text = String::from_utf8_lossy(&input).into_owned();
            go_duration::parse_non_negative(&text).map(|_| None).map_err(|error| error.to_string())
        }
        "header" => {
            let header = BlockHeader::decode(&input[..]).map_err(|error| error.to_string())?;
            let is_same = hex::encode(header.hash()) == text(fabric, "result_sha256");
            return if is_same { Ok(Outcome::Passed) } else { Err("another hash".to_owned()) };
        }
        "compute" => {
            let current = tree(&named()?.1)?;
            tree(&input)
                .and_then(|desired| compute_update(&current, &desired).map(|_| None).map_err(|error| error.to_string()))
        }
        "block" => {
            let (channel, config) = named()?;
            let parts: Value = serde_json::from_slice(&input).map_err(|error| error.to_string())?;
            verify(&ChannelConfig::from_bundle(bundle(channel, config)?).map_err(|error| error.to_string())?, &parts)
                .map(|()| None)
        }
        "envelope" => {
            let (channel, config) = named()?;
            let config = ChannelConfig::from_bundle(bundle(channel, config)?).map_err(|error| error.to_string())?;
            admitted(&config, channel, input).map(|()| None)
        }
        // All other families are updates.
        _ => {
            let (channel, config) = named()?;
            bundle(channel, config).and_then(|bundle| change(&bundle, input)).map(Some)
        }
    };
    let is_accepted = text(fabric, "verdict") == "accept";
    if let Ok(Some(result)) = &verdict
        && is_accepted
        && hex::encode(digest(&SHA256, result)) != text(fabric, "result_sha256")
    {
        return Err("another result".to_owned());
    }
    compare(&verdict.map(drop), is_accepted, text(fabric, "error"))
}

/// The unknown fields of the outermost `Config`. Go writes them again, and no update carries them into the next one.
fn unknown_fields(config: &[u8]) -> Vec<u8> {
    let mut kept = Vec::new();
    for field in wire::fields(config).flatten() {
        if !matches!((field.number, field.varint(), field.content()), (1, Some(_), _) | (2, _, Some(_))) {
            field.keep(&mut kept);
        }
    }
    kept
}

fn compare(verdict: &Result<(), String>, is_accepted: bool, why: &str) -> Result<Outcome, String> {
    match verdict {
        Ok(()) if !is_accepted => Err(format!("accepted, though Fabric says: {why}")),
        Err(error) if is_accepted => Err(format!("{REFUSED}: {error}")),
        _ => Ok(Outcome::Passed),
    }
}

fn tree(config: &[u8]) -> Result<ConfigTree, String> {
    ConfigTree::decode(&config.to_vec().into()).map_err(|error| error.to_string())
}

fn bundle(channel: &str, config: &[u8]) -> Result<Bundle, String> {
    Bundle::from_tree(channel, tree(config)?).map_err(|error| error.to_string())
}

fn change(current: &Bundle, envelope: Vec<u8>) -> Result<Vec<u8>, String> {
    let envelope = Envelope::decode(envelope.into()).map_err(|error| error.to_string())?;
    let expiry = ExpiryCheck::At { now_unix_s: NOW_UNIX_S };
    let change = ConfigChange::evaluate(current, &envelope, expiry).map_err(|error| error.to_string())?;
    if let Err(error) = allowlist::check_change(current, change.next())
        && error.flaw == Flaw::IdemixMsp
    {
        return Err(error.to_string());
    }
    Ok(change.proposed().config().encode())
}

fn verify(config: &ChannelConfig, case: &Value) -> Result<(), String> {
    let block = go::decode::<Block>(&bytes(case, "block")[..]).map_err(|error| error.to_string())?;
    let next = case["last_number"].as_u64().unwrap_or_default().wrapping_add(1);
    let verdict = BlockVerifier::new(config).verify_block(&block, next, Some(&bytes(case, "last_header_hash")));
    verdict.map_err(|error| error.to_string())
}

/// What Broadcast asks of an envelope before it is ordered.
fn admitted(config: &ChannelConfig, channel: &str, envelope: Vec<u8>) -> Result<(), String> {
    let envelope = Envelope::decode(envelope.into()).map_err(|error| error.to_string())?;
    if envelope.channel_id() != channel {
        return Err("another channel".to_owned());
    }
    let is_type = |kind: common::HeaderType| envelope.header_type() == i32::from(kind);
    if envelope.is_config()
        || is_type(common::HeaderType::OrdererTransaction)
        || is_type(common::HeaderType::DeliverSeekInfo)
    {
        return Err("a type that nobody may send".to_owned());
    }
    filters::check(config, &envelope, Some(NOW_UNIX_S)).map_err(|error| error.to_string())
}

/// Is this a message of the named type?
fn decoded(name: &str, input: &[u8]) -> Result<(), String> {
    fn read<M: Message + Default + Name>(input: &[u8]) -> Result<(), String> {
        go::decode::<M>(input).map(drop).map_err(|error| error.to_string())
    }
    let read = match name {
        "common.Block" => read::<Block>,
        "common.BlockData" => read::<common::BlockData>,
        "common.BlockDataHashingStructure" => read::<common::BlockDataHashingStructure>,
        "common.BlockHeader" => read::<BlockHeader>,
        "common.BlockMetadata" => read::<common::BlockMetadata>,
        "common.Capabilities" => read::<common::Capabilities>,
        "common.ChannelHeader" => read::<common::ChannelHeader>,
        "common.CombinedPrincipal" => read::<msp::CombinedPrincipal>,
        "common.Config" => read::<common::Config>,
        "common.ConfigEnvelope" => read::<common::ConfigEnvelope>,
        "common.ConfigGroup" => read::<common::ConfigGroup>,
        "common.ConfigPolicy" => read::<common::ConfigPolicy>,
        "common.ConfigSignature" => read::<common::ConfigSignature>,
        "common.ConfigUpdate" => read::<common::ConfigUpdate>,
        "common.ConfigUpdateEnvelope" => read::<common::ConfigUpdateEnvelope>,
        "common.ConfigValue" => read::<common::ConfigValue>,
        "common.Consenter" => read::<common::Consenter>,
        "common.Consortium" => read::<common::Consortium>,
        "common.Envelope" => read::<common::Envelope>,
        "common.HashingAlgorithm" => read::<common::HashingAlgorithm>,
        "common.Header" => read::<common::Header>,
        "common.IdentifierHeader" => read::<common::IdentifierHeader>,
        "common.ImplicitMetaPolicy" => read::<common::ImplicitMetaPolicy>,
        "common.LastConfig" => read::<common::LastConfig>,
        "common.MSPIdentityAnonymity" => read::<msp::MspIdentityAnonymity>,
        "common.MSPPrincipal" => read::<msp::MspPrincipal>,
        "common.MSPRole" => read::<msp::MspRole>,
        "common.Metadata" => read::<common::Metadata>,
        "common.MetadataSignature" => read::<common::MetadataSignature>,
        "common.OrdererAddresses" => read::<common::OrdererAddresses>,
        "common.OrdererBlockMetadata" => read::<common::OrdererBlockMetadata>,
        "common.Orderers" => read::<common::Orderers>,
        "common.OrganizationUnit" => read::<msp::OrganizationUnit>,
        "common.Payload" => read::<common::Payload>,
        "common.Policy" => read::<common::Policy>,
        "common.SignatureHeader" => read::<common::SignatureHeader>,
        "common.SignaturePolicy" => read::<common::SignaturePolicy>,
        "common.SignaturePolicyEnvelope" => read::<common::SignaturePolicyEnvelope>,
        "etcdraft.BlockMetadata" => read::<etcdraft::BlockMetadata>,
        "etcdraft.ConfigMetadata" => read::<etcdraft::ConfigMetadata>,
        "etcdraft.Consenter" => read::<etcdraft::Consenter>,
        "etcdraft.Options" => read::<etcdraft::Options>,
        "msp.FabricCryptoConfig" => read::<msp::FabricCryptoConfig>,
        "msp.FabricMSPConfig" => read::<msp::FabricMspConfig>,
        "msp.FabricNodeOUs" => read::<msp::FabricNodeOUs>,
        "msp.FabricOUIdentifier" => read::<msp::FabricOuIdentifier>,
        "msp.MSPConfig" => read::<msp::MspConfig>,
        "msp.SerializedIdentity" => read::<msp::SerializedIdentity>,
        "orderer.BatchSize" => read::<orderer::BatchSize>,
        "orderer.BatchTimeout" => read::<orderer::BatchTimeout>,
        "orderer.ChannelRestrictions" => read::<orderer::ChannelRestrictions>,
        "orderer.ConsensusType" => read::<orderer::ConsensusType>,
        "orderer.KafkaBrokers" => read::<orderer::KafkaBrokers>,
        "orderer.SeekInfo" => read::<orderer::SeekInfo>,
        "orderer.SeekPosition" => read::<orderer::SeekPosition>,
        "orderer.smartbft.Options" => read::<smartbft::Options>,
        "protos.ACLs" => read::<protos::Acls>,
        "protos.AnchorPeers" => read::<protos::AnchorPeers>,
        _ => return Err(format!("messages of type {name} are not read here")),
    };
    read(input)
}
