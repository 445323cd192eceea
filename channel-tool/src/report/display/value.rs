//! The values of a configuration, one or several lines each.

use std::iter::once;

use bytes::Bytes;
use fabric_channel::NamedSettings;
use fabric_proto::common::{
    BlockDataHashingStructure, Capabilities, Consortium, HashingAlgorithm, OrdererAddresses, Orderers,
};
use fabric_proto::etcdraft::ConfigMetadata;
use fabric_proto::msp::{FabricMspConfig, FabricNodeOUs, FabricOuIdentifier, MspConfig};
use fabric_proto::orderer::consensus_type::State;
use fabric_proto::orderer::{BatchSize, BatchTimeout, ChannelRestrictions, ConsensusType, KafkaBrokers};
use fabric_proto::protos::{Acls, AnchorPeers};
use fabric_proto::smartbft::Options;
use prost::Message;

use super::certificates::certificate;

/// The lines of text that describe a configuration value. They are made on demand to bound memory, because a protobuf
/// entry of two bytes can give a line of a hundred.
pub type Lines = Box<dyn Iterator<Item = String>>;

/// The lines that describe a configuration value, whose type follows from its key.
pub fn value_lines(key: &str, bytes: &Bytes) -> Lines {
    match key {
        "HashingAlgorithm" => decode(bytes, |message: HashingAlgorithm| one(message.name)),
        "BlockDataHashingStructure" => {
            decode(bytes, |message: BlockDataHashingStructure| one(format!("width {}", message.width)))
        }
        "OrdererAddresses" | "Endpoints" => {
            decode(bytes, |message: OrdererAddresses| one(message.addresses.join(", ")))
        }
        "Consortium" => decode(bytes, |message: Consortium| one(message.name)),
        "Capabilities" => decode(bytes, capabilities),
        "Orderers" => decode(bytes, mapping),
        "ConsensusType" => decode(bytes, consensus_type),
        "BatchSize" => decode(bytes, |message: BatchSize| {
            one(format!(
                "max messages {}, absolute bytes {}, preferred bytes {}",
                message.max_message_count, message.absolute_max_bytes, message.preferred_max_bytes
            ))
        }),
        "BatchTimeout" => decode(bytes, |message: BatchTimeout| one(message.timeout)),
        "KafkaBrokers" => decode(bytes, |message: KafkaBrokers| one(message.brokers.join(", "))),
        "ChannelRestrictions" => decode(bytes, |message: ChannelRestrictions| match message.max_count {
            0 => one("none"),
            count => one(format!("{count} channels at most")),
        }),
        "ACLs" => decode(bytes, |message: Acls| {
            Box::new(message.acls.into_iter().map(|(name, acl)| format!("{name} = {}", acl.policy_ref)))
        }),
        "AnchorPeers" => decode(bytes, |message: AnchorPeers| {
            let peers: Vec<String> =
                message.anchor_peers.iter().map(|peer| format!("{}:{}", peer.host, peer.port)).collect();
            one(peers.join(", "))
        }),
        "MSP" => decode(bytes, msp),
        _ => one(format!("{} bytes that are not known here", bytes.len())),
    }
}

fn decode<M: Message + Default>(bytes: &Bytes, to_lines: impl FnOnce(M) -> Lines) -> Lines {
    M::decode(bytes.clone()).map_or_else(|_| one("does not parse"), to_lines)
}

fn one(line: impl Into<String>) -> Lines {
    Box::new(once(line.into()))
}

/// Lists the capabilities. A capability that encodes the group's shared settings gets a line for each setting, so that
/// a diff shows the settings that change.
fn capabilities(message: Capabilities) -> Lines {
    let (mut names, mut settings) = (Vec::new(), Vec::new());
    for name in message.capabilities.into_keys() {
        match NamedSettings::from_mark(&name) {
            Ok(named) => {
                settings.extend(named.group().lines());
                settings.push(format!("checkpoint_interval = {}", named.checkpoint_interval()));
            }
            Err(_) => names.push(name),
        }
    }
    Box::new(once(names.join(", ")).chain(settings.into_iter().map(|line| format!("shared setting {line}"))))
}

fn mapping(message: Orderers) -> Lines {
    Box::new(message.consenter_mapping.into_iter().flat_map(|entry| {
        [
            format!("consenter {} at {}:{}, {}", entry.id, entry.host, entry.port, entry.msp_id),
            format!("  identity    {}", certificate(&entry.identity)),
            format!("  client TLS  {}", certificate(&entry.client_tls_cert)),
            format!("  server TLS  {}", certificate(&entry.server_tls_cert)),
        ]
    }))
}

fn consensus_type(message: ConsensusType) -> Lines {
    let state = State::try_from(message.state);
    let state = state.map_or_else(|_| message.state.to_string(), |state| state.as_str_name().to_owned());
    let metadata = match message.r#type.as_str() {
        "etcdraft" => ConfigMetadata::decode(message.metadata).map(raft),
        "BFT" => Options::decode(message.metadata).map(|options| {
            one(format!(
                "request batch of at most {} in {}, complain after {}, change of leader after {}",
                options.request_batch_max_count,
                options.request_batch_max_interval,
                options.request_complain_timeout,
                options.view_change_timeout
            ))
        }),
        _ => Ok(one(format!("metadata of {} bytes", message.metadata.len()))),
    };
    Box::new(
        once(format!("{}, {state}", message.r#type)).chain(metadata.unwrap_or_else(|_| one("metadata does not parse"))),
    )
}

fn raft(metadata: ConfigMetadata) -> Lines {
    let options = metadata.options.map(|options| {
        format!(
            "tick {}, election after {} ticks, heartbeat every {}, {} blocks in flight, snapshot every {} bytes",
            options.tick_interval,
            options.election_tick,
            options.heartbeat_tick,
            options.max_inflight_blocks,
            options.snapshot_interval_size
        )
    });
    let consenters = metadata.consenters.into_iter().flat_map(|entry| {
        [
            format!("consenter at {}:{}", entry.host, entry.port),
            format!("  client TLS  {}", certificate(&entry.client_tls_cert)),
            format!("  server TLS  {}", certificate(&entry.server_tls_cert)),
        ]
    });
    Box::new(options.into_iter().chain(consenters))
}

fn msp(message: MspConfig) -> Lines {
    if message.r#type != 0 {
        return one(format!("an MSP of type {}, which is not read here", message.r#type));
    }
    decode(&message.config, |config: FabricMspConfig| {
        let lists = [
            ("root CA", config.root_certs),
            ("intermediate CA", config.intermediate_certs),
            ("TLS root CA", config.tls_root_certs),
            ("TLS intermediate CA", config.tls_intermediate_certs),
            ("admin", config.admins),
        ];
        let certificates = lists
            .into_iter()
            .flat_map(|(what, list)| list.into_iter().map(move |pem| format!("{what} {}", certificate(&pem))));
        let revocations = config.revocation_list.len();
        let revocations = (revocations > 0).then(|| format!("{revocations} revocation lists"));
        let units = config.fabric_node_ous.as_ref().map_or_else(|| "NodeOUs off".to_owned(), node_ous);
        Box::new(once(config.name).chain(certificates).chain(revocations).chain([units]))
    })
}

fn node_ous(units: &FabricNodeOUs) -> String {
    let name = |role: &str, unit: &Option<FabricOuIdentifier>| {
        unit.as_ref().map(|unit| match unit.organizational_unit_identifier.as_str() {
            name if name == role => role.to_owned(),
            name => format!("{role} by {name}"),
        })
    };
    let roles = [
        name("client", &units.client_ou_identifier),
        name("peer", &units.peer_ou_identifier),
        name("admin", &units.admin_ou_identifier),
        name("orderer", &units.orderer_ou_identifier),
    ];
    let roles: Vec<String> = roles.into_iter().flatten().collect();
    format!("NodeOUs {}: {}", if units.enable { "on" } else { "off" }, roles.join(", "))
}
