//! The update rule gives the verdicts that release 0.3.0 gave, so that members of both releases execute an update alike.
//!
//! `tests/data/released/update_verdicts.pb.zst` holds pairs of configurations from the tests of the guard, each with the
//! verdict of that release's code. Never write the file again: a verdict that must change needs a new level.

use std::io::Read as _;

use blockcutter::update_rule;
use bytes::Bytes;
use fabric_channel::config_tree::ConfigTree;
use fabric_channel::{Bundle, ChannelConfig};
use prost::Message;

/// One record of the file, which is a sequence of length-delimited records.
#[derive(Message)]
struct RecordedUpdate {
    /// The test that made the update.
    #[prost(string, tag = 1)]
    name: String,
    #[prost(string, tag = 2)]
    channel: String,
    #[prost(bytes = "bytes", tag = 3)]
    current: Bytes,
    #[prost(bytes = "bytes", tag = 4)]
    next: Bytes,
    /// The release's reason, if it refused the update. The wording may change, so only its presence is compared.
    #[prost(string, optional, tag = 5)]
    refusal: Option<String>,
}

fn recorded_updates() -> Vec<RecordedUpdate> {
    let compressed = include_bytes!("../data/released/update_verdicts.pb.zst");
    let mut bytes = Vec::new();
    ruzstd::decoding::StreamingDecoder::new(&compressed[..]).unwrap().read_to_end(&mut bytes).unwrap();
    let mut rest = Bytes::from(bytes);
    std::iter::from_fn(|| (!rest.is_empty()).then(|| RecordedUpdate::decode_length_delimited(&mut rest).unwrap()))
        .collect()
}

fn config(channel: &str, encoded: &Bytes) -> ChannelConfig {
    ChannelConfig::from_bundle(Bundle::from_tree(channel, ConfigTree::decode(encoded).unwrap()).unwrap()).unwrap()
}

#[test]
fn the_update_rule_gives_the_verdicts_of_the_release() {
    let updates = recorded_updates();
    let refused = updates.iter().filter(|update| update.refusal.is_some()).count();
    assert_eq!((updates.len(), refused), (233, 55));
    for RecordedUpdate { name, channel, current, next, refusal } in updates {
        let verdict = update_rule::check(&config(&channel, &current), &config(&channel, &next));
        assert_eq!(verdict.is_err(), refusal.is_some(), "{name}: {verdict:?}, but the release said {refusal:?}");
    }
}
