//! Edits of a configuration for which the `channel` tool has no command.

use bytes::Bytes;
use fabric_channel::config_tree::{ConfigTree, Group, PolicyBody};
use fabric_proto::common::implicit_meta_policy::Rule;
use fabric_proto::common::signature_policy::{NOutOf, Type};
use fabric_proto::common::{ImplicitMetaPolicy, SignaturePolicy, SignaturePolicyEnvelope};
use fabric_proto::etcdraft::{ConfigMetadata, Consenter, Options};
use fabric_proto::msp::msp_role::MspRoleType;
use fabric_proto::msp::{FabricMspConfig, FabricNodeOUs, FabricOuIdentifier, MspConfig, MspPrincipal, MspRole};
use fabric_proto::orderer::ConsensusType;
use prost::Message as _;

/// The group of the first orderer organisation.
pub const FIRST: [&str; 2] = ["Orderer", "OrdererOrg"];

pub fn group<'a>(tree: &'a mut ConfigTree, path: &[&str]) -> &'a mut Group {
    path.iter().fold(tree.root.as_mut().unwrap(), |group, name| group.groups.get_mut(*name).unwrap())
}

pub fn edit_msp(organization: &mut Group, edit: impl FnOnce(&mut FabricMspConfig)) {
    let value = &mut organization.values.get_mut("MSP").unwrap().value;
    let mut msp = FabricMspConfig::decode(MspConfig::decode(value.clone()).unwrap().config).unwrap();
    edit(&mut msp);
    *value = MspConfig { r#type: 0, config: msp.encode_to_vec().into() }.encode_to_vec().into();
}

/// The usual units, but for the orderers'. An empty `certifier` stands for any authority.
pub fn node_ous(orderers: &str, certifier: &Bytes) -> FabricNodeOUs {
    let unit = |name: &str| {
        Some(FabricOuIdentifier { certificate: certifier.clone(), organizational_unit_identifier: name.to_owned() })
    };
    FabricNodeOUs {
        enable: true,
        client_ou_identifier: unit("client"),
        peer_ou_identifier: unit("peer"),
        admin_ou_identifier: unit("admin"),
        orderer_ou_identifier: unit(orderers),
    }
}

pub fn set_policy(group: &mut Group, name: &str, policy: PolicyBody) {
    group.policies.get_mut(name).unwrap().policy = Some(policy);
}

pub fn out_of(n: usize, entries: &[(&str, MspRoleType)]) -> PolicyBody {
    let principal = |(msp_id, role): &(&str, MspRoleType)| MspPrincipal {
        principal_classification: 0,
        principal: MspRole { msp_identifier: (*msp_id).to_owned(), role: (*role).into() }.encode_to_vec().into(),
    };
    let rules = (0..entries.len() as i32).map(|at| SignaturePolicy { r#type: Some(Type::SignedBy(at)) }).collect();
    let rule = Some(SignaturePolicy { r#type: Some(Type::NOutOf(NOutOf { n: n as i32, rules })) });
    let envelope = SignaturePolicyEnvelope { version: 0, rule, identities: entries.iter().map(principal).collect() };
    PolicyBody { kind: 1, value: envelope.encode_to_vec().into(), ..PolicyBody::default() }
}

pub fn implicit(rule: Rule, sub_policy: &str) -> PolicyBody {
    let policy = ImplicitMetaPolicy { sub_policy: sub_policy.to_owned(), rule: rule.into() };
    PolicyBody { kind: 3, value: policy.encode_to_vec().into(), ..PolicyBody::default() }
}

/// The policy at the end of a node's advice.
pub fn advised(advice: &str) -> PolicyBody {
    let (_, rule) = advice.split_once("BlockValidation to OutOf(").unwrap_or_else(|| panic!("{advice}"));
    let mut words = rule.split_once(')').unwrap().0.split(", ");
    let n = words.next().unwrap().parse().unwrap();
    let entries = words.map(|entry| {
        let (msp_id, role) = entry.trim_matches('\'').split_once('.').unwrap();
        (msp_id, MspRoleType::from_str_name(&role.to_uppercase()).unwrap())
    });
    out_of(n, &entries.collect::<Vec<_>>())
}

/// Adds an orderer organisation that shares addresses and TLS authority with the first one.
pub fn add_organization(tree: &mut ConfigTree, msp_id: &str, root: &Bytes) {
    let mut organization = group(tree, &FIRST).clone();
    organization.version = 0;
    organization.values.values_mut().for_each(|value| value.version = 0);
    organization.policies.values_mut().for_each(|policy| policy.version = 0);
    edit_msp(&mut organization, |msp| {
        *msp = FabricMspConfig {
            name: msp_id.to_owned(),
            root_certs: vec![root.clone()],
            tls_root_certs: msp.tls_root_certs.clone(),
            crypto_config: msp.crypto_config.clone(),
            fabric_node_ous: Some(node_ous("orderer", root)),
            ..FabricMspConfig::default()
        };
    });
    for (name, role) in
        [("Readers", MspRoleType::Member), ("Writers", MspRoleType::Member), ("Admins", MspRoleType::Admin)]
    {
        set_policy(&mut organization, name, out_of(1, &[(msp_id, role)]));
    }
    group(tree, &["Orderer"]).groups.insert(msp_id.to_owned(), organization);
}

/// Turns the first organisation into one without node OUs, as `cryptogen` makes it by default.
pub fn drop_node_ous(organization: &mut Group, administrator: &Bytes) {
    let mut msp_id = String::new();
    edit_msp(organization, |msp| {
        (msp.fabric_node_ous, msp.admins) = (None, vec![administrator.clone()]);
        msp_id.clone_from(&msp.name);
    });
    for name in ["Readers", "Writers"] {
        set_policy(organization, name, out_of(1, &[(&msp_id, MspRoleType::Member)]));
    }
}

/// Makes a channel of type BFT one of type etcdraft, whose blocks any orderer may sign.
pub fn make_raft(tree: &mut ConfigTree) {
    let orderer = group(tree, &["Orderer"]);
    let mapping = fabric_proto::common::Orderers::decode(orderer.values.remove("Orderers").unwrap().value).unwrap();
    let consenters = mapping.consenter_mapping.into_iter().map(|it| Consenter {
        host: it.host,
        port: it.port,
        client_tls_cert: it.client_tls_cert,
        server_tls_cert: it.server_tls_cert,
    });
    let options = Options {
        tick_interval: "500ms".to_owned(),
        election_tick: 10,
        heartbeat_tick: 1,
        max_inflight_blocks: 5,
        snapshot_interval_size: 1 << 24,
    };
    let metadata = ConfigMetadata { consenters: consenters.collect(), options: Some(options) }.encode_to_vec().into();
    let consensus = ConsensusType { r#type: "etcdraft".to_owned(), metadata, state: 0 };
    orderer.values.get_mut("ConsensusType").unwrap().value = consensus.encode_to_vec().into();
    set_policy(orderer, "BlockValidation", implicit(Rule::Any, "Writers"));
}

pub fn edit_raft(orderer: &mut Group, edit: impl FnOnce(&mut ConfigMetadata)) {
    let value = &mut orderer.values.get_mut("ConsensusType").unwrap().value;
    let mut consensus = ConsensusType::decode(value.clone()).unwrap();
    let mut metadata = ConfigMetadata::decode(consensus.metadata).unwrap();
    edit(&mut metadata);
    consensus.metadata = metadata.encode_to_vec().into();
    *value = consensus.encode_to_vec().into();
}
