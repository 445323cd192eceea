//! JSON for the configuration tree.

use bytes::Bytes;
use fabric_channel::config_tree::{ConfigTree, Group, PolicyEntry, UnknownFields, Value};
use fabric_proto::common::{
    BlockDataHashingStructure, Capabilities, Consortium, HashingAlgorithm, OrdererAddresses, Orderers,
};
use fabric_proto::etcdraft::ConfigMetadata;
use fabric_proto::orderer::consensus_type::State;
use fabric_proto::orderer::{BatchSize, BatchTimeout, ChannelRestrictions, ConsensusType, KafkaBrokers};
use fabric_proto::protos::{Acls, AnchorPeers};
use fabric_proto::smartbft::Options;
use fabric_proto::smartbft::options::Rotation;
use serde_json::json;

use super::fields::{base64, decoded, optional};
use super::lazy::{Json, object};
use super::{msp, policy};

/// The JSON of a `Config` message.
pub(crate) fn config(tree: ConfigTree) -> Json {
    object! { "channel_group": optional(tree.root, group), "sequence": tree.sequence.to_string() }
}

/// The JSON of a configuration group, with all that it holds.
pub(super) fn group(group: Group) -> Json {
    let members = vec![
        ("groups", Json::map(group.groups, |_, member| self::group(member))),
        ("mod_policy", group.mod_policy.into()),
        ("policies", Json::map(group.policies, |_, member| policy_entry(member))),
        ("values", Json::map(group.values, value)),
    ];
    element(members, group.version, &group.unknown)
}

fn value(key: &str, value: Value) -> Json {
    let members = vec![("mod_policy", value.mod_policy.into()), ("value", content(key, &value.value))];
    element(members, value.version, &value.unknown)
}

fn policy_entry(entry: PolicyEntry) -> Json {
    let members = vec![("mod_policy", entry.mod_policy.into()), ("policy", optional(entry.policy, policy::policy))];
    element(members, entry.version, &entry.unknown)
}

/// Makes the JSON object of a configuration group, value or policy, adding its version and any unknown fields to
/// `members`.
fn element(mut members: Vec<(&'static str, Json)>, version: u64, unknown: &UnknownFields) -> Json {
    members.push(("version", version.to_string().into()));
    if !unknown.is_empty() {
        members.push(("unknown_fields", base64(unknown.as_bytes()).into()));
    }
    members.sort_by_key(|(key, _)| *key);
    Json::map(members.into_iter().map(|(key, member)| (key.to_owned(), member)), |_, member| member)
}

/// The JSON of the message in a configuration value, whose type follows from the value's key. Empty bytes are `null`.
fn content(key: &str, bytes: &Bytes) -> Json {
    match key {
        _ if bytes.is_empty() => Json::NULL,
        "HashingAlgorithm" => decoded(bytes, |message: HashingAlgorithm| json!({ "name": message.name })),
        "BlockDataHashingStructure" => {
            decoded(bytes, |message: BlockDataHashingStructure| json!({ "width": message.width }))
        }
        "OrdererAddresses" | "Endpoints" => {
            decoded(bytes, |message: OrdererAddresses| object! { "addresses": message.addresses })
        }
        "Consortium" => decoded(bytes, |message: Consortium| json!({ "name": message.name })),
        "Capabilities" => decoded(bytes, |message: Capabilities| {
            object! { "capabilities": Json::map(message.capabilities, |_, _| json!({})) }
        }),
        "Orderers" => decoded(bytes, orderers),
        "ConsensusType" => decoded(bytes, consensus_type),
        "BatchSize" => decoded(bytes, |message: BatchSize| {
            json!({
                "absolute_max_bytes": message.absolute_max_bytes,
                "max_message_count": message.max_message_count,
                "preferred_max_bytes": message.preferred_max_bytes,
            })
        }),
        "BatchTimeout" => decoded(bytes, |message: BatchTimeout| json!({ "timeout": message.timeout })),
        "KafkaBrokers" => decoded(bytes, |message: KafkaBrokers| object! { "brokers": message.brokers }),
        "ChannelRestrictions" => {
            decoded(bytes, |message: ChannelRestrictions| json!({ "max_count": message.max_count.to_string() }))
        }
        "ACLs" => decoded(bytes, |message: Acls| {
            object! { "acls": Json::map(message.acls, |_, acl| json!({ "policy_ref": acl.policy_ref })) }
        }),
        "AnchorPeers" => decoded(bytes, |message: AnchorPeers| {
            let peers = Json::list(message.anchor_peers, |peer| json!({ "host": peer.host, "port": peer.port }));
            object! { "anchor_peers": peers }
        }),
        "MSP" => decoded(bytes, msp::msp),
        _ => base64(bytes).into(),
    }
}

fn orderers(message: Orderers) -> Json {
    let consenters = Json::list(message.consenter_mapping, |entry| {
        json!({
            "client_tls_cert": base64(&entry.client_tls_cert),
            "host": entry.host,
            "id": entry.id,
            "identity": base64(&entry.identity),
            "msp_id": entry.msp_id,
            "port": entry.port,
            "server_tls_cert": base64(&entry.server_tls_cert),
        })
    });
    object! { "consenter_mapping": consenters }
}

fn consensus_type(message: ConsensusType) -> Json {
    let bytes = &message.metadata;
    let metadata = match message.r#type.as_str() {
        _ if bytes.is_empty() => Json::NULL,
        "BFT" => decoded(bytes, bft_options),
        "etcdraft" => decoded(bytes, raft_metadata),
        _ => base64(bytes).into(),
    };
    let state =
        State::try_from(message.state).map_or_else(|_| json!(message.state), |state| json!(state.as_str_name()));
    object! { "metadata": metadata, "state": state, "type": message.r#type }
}

fn raft_metadata(message: ConfigMetadata) -> Json {
    let consenters = Json::list(message.consenters, |entry| {
        json!({
            "client_tls_cert": base64(&entry.client_tls_cert),
            "host": entry.host,
            "port": entry.port,
            "server_tls_cert": base64(&entry.server_tls_cert),
        })
    });
    object! {
        "consenters": consenters,
        "options": optional(message.options, |options| json!({
            "election_tick": options.election_tick,
            "heartbeat_tick": options.heartbeat_tick,
            "max_inflight_blocks": options.max_inflight_blocks,
            "snapshot_interval_size": options.snapshot_interval_size,
            "tick_interval": options.tick_interval,
        })),
    }
}

fn bft_options(options: Options) -> serde_json::Value {
    let rotation = Rotation::try_from(options.leader_rotation)
        .map_or_else(|_| json!(options.leader_rotation), |rotation| json!(rotation.as_str_name()));
    json!({
        "collect_timeout": options.collect_timeout,
        "decisions_per_leader": options.decisions_per_leader.to_string(),
        "incoming_message_buffer_size": options.incoming_message_buffer_size.to_string(),
        "leader_heartbeat_count": options.leader_heartbeat_count.to_string(),
        "leader_heartbeat_timeout": options.leader_heartbeat_timeout,
        "leader_rotation": rotation,
        "request_auto_remove_timeout": options.request_auto_remove_timeout,
        "request_batch_max_bytes": options.request_batch_max_bytes.to_string(),
        "request_batch_max_count": options.request_batch_max_count.to_string(),
        "request_batch_max_interval": options.request_batch_max_interval,
        "request_complain_timeout": options.request_complain_timeout,
        "request_forward_timeout": options.request_forward_timeout,
        "request_max_bytes": options.request_max_bytes.to_string(),
        "request_pool_size": options.request_pool_size.to_string(),
        "speed_up_view_change": options.speed_up_view_change,
        "sync_on_start": options.sync_on_start,
        "view_change_resend_interval": options.view_change_resend_interval,
        "view_change_timeout": options.view_change_timeout,
    })
}
