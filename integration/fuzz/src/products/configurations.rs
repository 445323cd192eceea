//! Changes of one real configuration in which a count meets a size, each as an update and as a block.

use std::sync::LazyLock;

use blockcutter::config_block::without_signatures;
use bytes::Bytes;
use fabric_channel::config_tree::{ConfigTree, Group, PolicyBody, PolicyEntry, Value};
use fabric_channel::{ChannelConfig, ConfigContent, bounds};
use fabric_proto::block::data_hash;
use fabric_proto::canonical;
use fabric_proto::common::{BlockHeader, ChannelHeader, Header, HeaderType, Payload};
use fabric_proto::etcdraft::ConfigMetadata;
use fabric_proto::msp::MspConfig;
use fabric_proto::orderer::ConsensusType;
use fabric_proto::wire::push_number;
use prost::Message as _;

use super::certificates::{authority, authority_with_names, plain_member};
use crate::configs::BASES;
use crate::target::Seed;
use crate::targets::update::ADMINISTRATORS;
use crate::wire::field;

/// The configuration that is changed.
pub fn present() -> &'static ChannelConfig {
    BASES[0].orderable.as_ref().expect("a configuration that can be ordered")
}

/// Marshalled `ConfigUpdateEnvelope`s.
pub fn updates() -> Vec<Seed> {
    let signed = |update: &[u8], signatures: usize| {
        // Of an administrator, and over something else: each has to be tried.
        let signature = field(2, &ADMINISTRATORS[0].signature(b"").encode_to_vec());
        [field(1, update), signature.repeat(signatures)].concat()
    };
    let ordinary = update(&changed(timeout));
    let padded = |bytes: usize| [ordinary.clone(), field(5, &field(2, &vec![0; bytes]))].concat();
    let mut inputs = vec![
        Seed::new("timeout", signed(&ordinary, 1)),
        Seed::new("many-organizations", signed(&update(&changed(organizations)), 100)),
        Seed::new("long-with-64-signatures", signed(&padded(1 << 20), 64)),
        Seed::case("empty-signatures", [field(1, &padded(512 << 10)), field(2, b"").repeat(1024)].concat()),
        Seed::case("wrong-signatures", signed(&padded(512 << 10), 1024)),
        Seed::case("too-many-signatures", [field(1, &ordinary), field(2, b"").repeat(MANY)].concat()),
        Seed::case("parts-of-an-entry", field(1, &field(3, &field(2, &field(2, b"").repeat(2 << 20))))),
    ];
    // Nobody needs to sign what no group lists.
    for (name, root) in ROOTS.iter().filter(|(name, _)| ["long-paths", "groups-of-one-member"].contains(&name.as_str()))
    {
        let unlisted = [update(present_root()), field(3, &root.encode())].concat();
        inputs.push(Seed::case(format_args!("{name}-unlisted"), signed(&unlisted, 0)));
    }
    inputs.extend(ROOTS.iter().map(|(name, root)| Seed::case(name, signed(&update(root), 1))));
    inputs
}

/// Marshalled config blocks.
pub fn blocks() -> Vec<Seed> {
    let ordinary = block(changed(timeout));
    let with_list = |number: u64| [&ordinary[..], &field(number, &field(1, b"").repeat(MANY * 2))].concat();
    let mut inputs = vec![
        Seed::new("timeout", ordinary.clone()),
        Seed::case("empty-entries", with_list(2)),
        Seed::case("empty-slots", with_list(3)),
        Seed::case(
            "short-entries",
            [ordinary.clone(), field(2, &field(1, &envelope(HeaderType::Message, b"")).repeat(20_000))].concat(),
        ),
        Seed::new("many-organizations", block(changed(organizations))),
    ];
    inputs.extend(ROOTS.iter().map(|(name, root)| Seed::case(name, block(root.clone()))));
    inputs
}

/// An envelope for the channel that nobody has signed.
pub fn envelope(kind: HeaderType, data: &[u8]) -> Bytes {
    let channel_id = present().channel_id().to_string();
    let header = ChannelHeader { r#type: kind.into(), channel_id, ..ChannelHeader::default() };
    let header = Header { channel_header: header.encode_to_vec().into(), signature_header: Bytes::new() };
    let payload = Payload { header: Some(header), data: Bytes::copy_from_slice(data) };
    canonical::encode(&payload.encode_to_vec(), b"unused")
}

/// An envelope for the channel in the form of a CONFIG envelope, signed by an administrator.
pub fn signed_envelope(kind: HeaderType, data: &[u8]) -> Bytes {
    let (channel_id, signer) = (present().channel_id().to_string(), &ADMINISTRATORS[0]);
    let timestamp = Some(prost_types::Timestamp::default());
    let header = ChannelHeader { r#type: kind.into(), channel_id, timestamp, ..ChannelHeader::default() };
    let signature_header = [field(1, &signer.creator), field(2, b"nonce")].concat().into();
    let header = Header { channel_header: header.encode_to_vec().into(), signature_header };
    let payload = Payload { header: Some(header), data: Bytes::copy_from_slice(data) }.encode_to_vec();
    canonical::encode(&payload, &signer.over(&payload))
}

/// Each product far beyond the bounds, and as large as they admit. The second shows whether the estimate is high enough.
static ROOTS: LazyLock<Vec<(String, Group)>> = LazyLock::new(|| {
    let both = |(name, beyond, change): Product| {
        let root = |count| changed(|root| change(root, count));
        let (mut admitted, mut refused) = (0, beyond);
        while refused - admitted > 1 + admitted / 16 {
            let count = admitted + (refused - admitted).div_ceil(3);
            match bounds::check_block(&block(root(count)).into()) {
                Ok(()) => admitted = count,
                Err(_) => refused = count,
            }
        }
        [(name.to_owned(), root(beyond)), (format!("{name}-admitted"), root(admitted))]
    };
    let unbounded = UNBOUNDED.map(|(name, count, change)| (name.to_owned(), changed(|root| change(root, count))));
    BOUNDED.into_iter().flat_map(both).chain(unbounded).collect()
});

/// A name, a count, and the change with that count.
type Product = (&'static str, usize, fn(&mut Group, usize));

/// What the estimate has to refuse.
const BOUNDED: [Product; 22] = [
    ("roots", MANY, |root, count| set(organization(root), "MSP", field(2, &empty(2, count)))),
    ("consenters", MANY, |root, count| set(child(root, "Orderer"), "Orderers", empty(1, count))),
    ("addresses", MANY, |root, count| set(root, "OrdererAddresses", empty(1, count))),
    ("anchor-peers", MANY, |root, count| set(organization(root), "AnchorPeers", empty(1, count))),
    ("units", MANY, |root, count| set(organization(root), "MSP", field(2, &empty(7, count)))),
    ("raft-consenters", MANY, |root, count| {
        set(child(root, "Orderer"), "ConsensusType", [field(1, b"etcdraft"), field(2, &empty(1, count))].concat());
    }),
    ("capabilities", 100_000, |root, count| {
        let names = (0..count).flat_map(|at| field(1, &field(1, format!("{at:x}").as_bytes())));
        set(child(root, "Application"), "Capabilities", names.collect());
    }),
    ("principals", MANY, |root, count| set_policy(root, "Many", SIGNATURE, [anybody(), empty(3, count)].concat())),
    ("rules", MANY / 2, |root, count| {
        set_policy(root, "Many", SIGNATURE, field(2, &field(2, &anybody().repeat(count))))
    }),
    ("combined-principals", MANY, |root, count| set_principal(root, &combined(&empty(1, count)))),
    ("combined-short-principals", MANY / 2, |root, count| {
        set_principal(root, &combined(&field(1, &field(2, b"a")).repeat(count)));
    }),
    ("endpoints", MANY, |root, count| set(orderers(root), "Endpoints", empty(1, count))),
    ("principals-with-a-leaf", MANY / 4, |root, count| {
        let leaves = (0..count as u64).flat_map(|at| {
            let mut leaf = vec![8];
            prost::encoding::encode_varint(at, &mut leaf);
            field(2, &leaf)
        });
        let rule = field(2, &field(2, &leaves.collect::<Vec<_>>()));
        set_policy(root, "Many", SIGNATURE, [rule, empty(3, count)].concat());
    }),
    ("empty-rules", MANY, |root, count| set_policy(root, "Many", SIGNATURE, field(2, &field(2, &empty(2, count))))),
    ("nested-rules", MANY / 64, |root, count| {
        let chain = (0..30).fold(anybody(), |inner, _| field(2, &field(2, &inner)));
        set_policy(root, "Many", SIGNATURE, field(2, &field(2, &chain.repeat(count))));
    }),
    ("nested-principals", 2 * MANY, |root, count| {
        // The first field of each level has the wrong wire type.
        let nest = |inner: Vec<u8>, _| combined(&[&[8, 0], &field(1, &inner)[..]].concat());
        set_principal(root, &(0..60).fold(field(2, &vec![0; count]), nest));
    }),
    ("consortiums", 8_000, |root, count| {
        let name = |at| format!("{at:0>249}");
        let group = child(root, "Consortiums");
        (0..count).for_each(|at| set_policy(child(group, &name(at)), "P", SIGNATURE, anybody()));
    }),
    ("consenters-of-a-long-msp-id", 2 * MANY, |root, count| {
        let msp = MspConfig::decode(orderers(root).values["MSP"].value.clone()).expect("a real MSP");
        set(orderers(root), "MSP", field(2, &[&msp.config[..], &field(1, &vec![b'a'; count + 1])].concat()));
        repeat_consenter(root, 256);
    }),
    ("policies", 15_000, |root, count| {
        (0..count).for_each(|at| set_policy(organization(root), &format!("{at}"), SIGNATURE, anybody()));
    }),
    ("long-paths", 15_000, |root, count| {
        let deep = (0..15).fold(root, |group, _| child(group, &"n".repeat(249)));
        (0..count).for_each(|at| set(deep, &format!("{at}"), Vec::new()));
    }),
    ("groups-of-one-member", 1_000, |root, count| {
        for at in 0..count {
            (0..14).fold(child(root, &format!("{at}")), |group, _| child(group, "n"));
        }
    }),
    ("administrators-under-a-long-root", 1_000, |root, count| {
        let definition = [field(1, b"Long"), field(2, &authority(600 << 10)), field(4, &plain_member()).repeat(count)];
        set(child(child(root, "Application"), "Long"), "MSP", field(2, &definition.concat()));
    }),
];

/// What the parsers read in proportion.
const UNBOUNDED: [Product; 6] = [
    ("policies-over-groups", 700, |root, count| {
        let group = child(root, "Consortiums");
        for at in 0..count {
            child(group, &format!("{at:0>100}"));
            set_policy(group, &format!("{at}"), IMPLICIT_META, field(1, format!("{at}").as_bytes()));
        }
    }),
    ("idemix-attributes", MANY, |root, count| {
        let definition = [&[8, 1], &field(2, &field(2, &empty(4, count)))[..]].concat();
        set(child(child(root, "Application"), "Idemix"), "MSP", definition);
    }),
    ("names-of-a-root", 2 * MANY, |root, count| {
        let definition = [field(1, b"Names"), field(2, &authority_with_names(count)), field(4, &plain_member())];
        set(child(child(root, "Application"), "Names"), "MSP", field(2, &definition.concat()));
    }),
    ("leaves-over-16-consenters", 2_000, |root, count| {
        repeat_consenter(root, 16);
        let rule = field(2, &field(2, &[&[8, 1], &field(2, &[8, 0]).repeat(count)[..]].concat()));
        let policy = child(root, "Orderer").policies.get_mut("BlockValidation").expect("a real policy");
        policy.policy =
            Some(PolicyBody { kind: SIGNATURE, value: [rule, empty(3, 1)].concat().into(), ..PolicyBody::default() });
    }),
    ("leaves-of-a-long-principal", 4_000, |root, count| {
        let rule = field(2, &field(2, &[&[8, 1], &field(2, &[8, 0]).repeat(count)[..]].concat()));
        set_policy(root, "Many", SIGNATURE, [rule, field(3, &field(2, &field(1, &vec![b'a'; 64 << 10])))].concat());
    }),
    ("unknown-fields", 400_000, |root, count| {
        let mut definition = organization(root).values["MSP"].value.to_vec();
        (3..count as u64).for_each(|number| push_number(&mut definition, number, 1));
        set(organization(root), "MSP", definition);
    }),
];

/// A field 2 with the rule "none of none".
pub fn anybody() -> Vec<u8> {
    field(2, &field(2, b""))
}

fn repeat_consenter(root: &mut Group, count: usize) {
    let value = child(root, "Orderer").values["ConsensusType"].value.clone();
    let mut consensus = ConsensusType::decode(value).expect("a real type");
    let mut metadata = ConfigMetadata::decode(consensus.metadata).expect("type etcdraft");
    metadata.consenters = vec![metadata.consenters[0].clone(); count];
    consensus.metadata = metadata.encode_to_vec().into();
    set(child(root, "Orderer"), "ConsensusType", consensus.encode_to_vec());
}

fn combined(parts: &[u8]) -> Vec<u8> {
    [&[8, COMBINED], &field(2, parts)[..]].concat()
}

/// Adds a policy whose one leaf points at this principal.
fn set_principal(root: &mut Group, principal: &[u8]) {
    set_policy(root, "Many", SIGNATURE, [field(2, &[8, 0]), field(3, principal)].concat());
}

fn timeout(root: &mut Group) {
    set(child(root, "Orderer"), "BatchTimeout", field(1, b"7s"));
}

/// Ordinary, though large.
fn organizations(root: &mut Group) {
    add_organizations(root, 300);
}

/// Each has as few bytes as a real one can have.
pub fn add_organizations(root: &mut Group, count: usize) {
    let mut added = organization(root).clone();
    added.version = 0;
    added.values.values_mut().for_each(|value| value.version = 0);
    added.policies.values_mut().for_each(|policy| policy.version = 0);
    let certificates = [field(2, &authority(300)), field(4, &plain_member()), field(9, &authority(300))].concat();
    for name in (0..count).map(|at| format!("Added{at}")) {
        let definition = field(2, &[&field(1, name.as_bytes())[..], &certificates].concat());
        added.values.entry("MSP".to_owned()).or_default().value = definition.into();
        *child(child(root, "Application"), &name) = added.clone();
    }
}

fn changed(change: impl FnOnce(&mut Group)) -> Group {
    let mut root = present_root().clone();
    change(&mut root);
    root
}

fn present_root() -> &'static Group {
    present().bundle().tree().root.as_ref().expect("a valid configuration")
}

/// The `ConfigUpdate` that leads to this root.
fn update(root: &Group) -> Vec<u8> {
    let mut written = root.clone();
    raise_versions(&mut written, present_root());
    let channel = field(1, present().channel_id().as_str().as_bytes());
    [channel, field(2, &present_root().encode()), field(3, &written.encode())].concat()
}

fn raise_versions(group: &mut Group, before: &Group) {
    let members = |group: &Group| group.groups.len() + group.values.len() + group.policies.len();
    group.version += u64::from(members(group) != members(before));
    for (name, value) in &mut group.values {
        value.version += u64::from(before.values.get(name).is_some_and(|before| before != value));
    }
    for (name, before) in &before.groups {
        raise_versions(child(group, name), before);
    }
}

pub fn block(root: Group) -> Vec<u8> {
    let content = ConfigContent { config: Some(ConfigTree { sequence: 0, root: Some(root) }), last_update: None };
    let data = vec![envelope(HeaderType::Config, &content.encode())];
    let header = BlockHeader { data_hash: data_hash(&data).to_vec().into(), ..BlockHeader::default() };
    without_signatures(header, data).to_vec()
}

fn organization(root: &mut Group) -> &mut Group {
    child(root, "Application").groups.values_mut().next().expect("an organization")
}

fn orderers(root: &mut Group) -> &mut Group {
    child(root, "Orderer").groups.values_mut().next().expect("an organization")
}

pub fn child<'a>(group: &'a mut Group, name: &str) -> &'a mut Group {
    group.groups.entry(name.to_owned()).or_insert_with(|| Group { mod_policy: "A".to_owned(), ..Group::default() })
}

pub fn set(group: &mut Group, name: &str, value: Vec<u8>) {
    let new = || Value { mod_policy: "A".to_owned(), ..Value::default() };
    group.values.entry(name.to_owned()).or_insert_with(new).value = value.into();
}

pub fn set_policy(group: &mut Group, name: &str, kind: i32, value: Vec<u8>) {
    let policy = Some(PolicyBody { kind, value: value.into(), ..PolicyBody::default() });
    group
        .policies
        .insert(name.to_owned(), PolicyEntry { policy, mod_policy: "A".to_owned(), ..PolicyEntry::default() });
}

/// A list of empty entries.
fn empty(number: u64, count: usize) -> Vec<u8> {
    field(number, b"").repeat(count)
}

/// Just above a power of two, where a growing vector wastes most.
const MANY: usize = (1 << 19) + 1;
const SIGNATURE: i32 = 1;
const IMPLICIT_META: i32 = 3;
const COMBINED: u8 = 4;
