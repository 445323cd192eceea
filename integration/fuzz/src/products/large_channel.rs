//! Small inputs that are refused on a channel as large as the limits allow.

use std::sync::LazyLock;

use blockcutter::limits::CONFIG_BLOCK_BYTES_MAX;
use bytes::Bytes;
use fabric_channel::config_tree::{ConfigTree, Group};
use fabric_channel::{Bundle, ChannelConfig, bounds, filters};
use fabric_proto::common::HeaderType;
use fabric_proto::{Envelope, wire};

use super::admission::admit;
use super::configurations::{add_organizations, anybody, block, child, envelope, set, set_policy, signed_envelope};
use crate::configs::BASES;
use crate::outcome::Outcome;
use crate::target::Seed;
use crate::wire::field;

/// An update at admission. It counts as accepted if it gets as far as one of the intended refusals.
pub fn update(input: &[u8]) -> Outcome {
    let envelope = Envelope::decode(signed_envelope(HeaderType::ConfigUpdate, input)).expect("our own envelope");
    match admit(&LARGE, &envelope) {
        Err(why) if REASONS.iter().any(|reason| why.contains(reason)) => Outcome::accepted(why),
        other => Outcome::refused(format_args!("{other:?}")),
    }
}

pub fn updates() -> Vec<Seed> {
    let present = LARGE.bundle().tree().root.as_ref().expect("a valid configuration");
    let update = |group: &str, change: &dyn Fn(&mut Group)| {
        let bare = |group: &Group| Group { version: group.version, ..Group::default() };
        let mut read = bare(present);
        *child(&mut read, group) = bare(&present.groups[group]);
        let mut written = read.clone();
        change(child(&mut written, group));
        let channel = field(1, LARGE.channel_id().as_str().as_bytes());
        field(1, &[channel, field(2, &read.encode()), field(3, &written.encode())].concat())
    };
    let rewrite = |group: &mut Group, of: &str, name: &str, value: Vec<u8>| {
        set(group, name, value);
        group.values.entry(name.to_owned()).or_default().version = present.groups[of].values[name].version + 1;
    };
    let unauthorised = |group: &mut Group| {
        for (name, policy) in &present.groups["Application"].policies {
            group.policies.entry(name.clone()).or_insert_with(|| policy.clone()).version += 1;
        }
    };
    vec![
        Seed::new("unauthorised", update("Application", &unauthorised)),
        Seed::new("without-effect", update("Orderer", &|group| set(group, "Unlisted", Vec::new()))),
        Seed::new("invalid", update("Orderer", &|group| rewrite(group, "Orderer", "BatchTimeout", field(1, b"soon")))),
        Seed::new(
            "refused-by-the-guard",
            update("Orderer", &|group| rewrite(group, "Orderer", "BatchTimeout", field(1, b"7s"))),
        ),
    ]
}

/// A list of envelopes that were acknowledged under an earlier configuration. Execution reports each refusal.
pub fn stale_envelopes(input: &[u8]) -> Outcome {
    let entries = wire::fields(input).flatten().filter_map(|field| field.content());
    let envelopes = entries.filter_map(|entry| Envelope::decode(Bytes::copy_from_slice(entry)).ok());
    let refusals: Vec<_> = envelopes.filter_map(|envelope| filters::check(&LARGE, &envelope, None).err()).collect();
    refusals.first().ok_or("nothing is refused").into()
}

pub fn unsigned_envelopes() -> Vec<Seed> {
    vec![Seed::new("unsigned", field(1, &envelope(HeaderType::Message, b"")).repeat(256))]
}

/// It has the real policies, except that anybody may change the orderer group.
static LARGE: LazyLock<ChannelConfig> = LazyLock::new(|| {
    let real = &BASES[0].real;
    let mut root = real.tree().root.clone().expect("a valid configuration");
    set_policy(child(&mut root, "Orderer"), "Admins", 1, anybody());
    let bytes_with = |count| {
        let mut root = root.clone();
        add_organizations(&mut root, count);
        root.encode().len()
    };
    let count = (CONFIG_BLOCK_BYTES_MAX * 97 / 100 - bytes_with(0)) * 100 / (bytes_with(100) - bytes_with(0));
    add_organizations(&mut root, count);
    let block = Bytes::from(block(root.clone()));
    assert!((CONFIG_BLOCK_BYTES_MAX * 9 / 10..CONFIG_BLOCK_BYTES_MAX).contains(&block.len()), "{}", block.len());
    bounds::check_block(&block).expect("a configuration within the limits");
    let bundle = Bundle::from_tree(real.channel_id().as_str(), ConfigTree { sequence: 0, root: Some(root) });
    ChannelConfig::from_bundle(bundle.expect("a valid configuration")).expect("a configuration that can be ordered")
});

const REASONS: [&str; 4] = ["not satisfied", "has no effect", "is not valid", "could not be changed again"];
