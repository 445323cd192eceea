//! Bounds the memory that one configuration update or join block can take in a node.

use fabric_proto::common::{HeaderType, Status};
use fabric_proto::wire::push_content;

use super::{MIB, Node, ask};
use crate::admin::join;
use crate::orderers::CHANNEL;

/// The client may only write, and no update changes anything.
#[tokio::test(flavor = "multi_thread")]
async fn a_refused_update_takes_memory_in_proportion_to_its_size() {
    let node = Node::alone().await;
    node.serves().await;
    // The padding is an entry of the unused map `isolated_data`.
    let padded = |bytes: usize| field(5, &field(2, &vec![0; bytes]));
    let values: Vec<u8> = (0..16_000).flat_map(|at| field(3, &field(1, at.to_string().as_bytes()))).collect();
    let deep = (0..15).fold(values, |group, _| field(2, &[field(1, &[b'n'; 249]), field(2, &group)].concat()));
    let updates = [(field(3, &deep), 0), (padded(MIB / 2), 1_024), (Vec::new(), 2_000_000), (padded(9 * MIB), 1_024)];
    for (content, signatures) in updates {
        let update = [field(1, CHANNEL.as_bytes()), content].concat();
        let data = [field(1, &update), field(2, b"").repeat(signatures)].concat();
        let (envelope, before) = (node.0.user.envelope(HeaderType::ConfigUpdate, &data), node.peak_mib());
        assert_eq!(ask(&node.client().await, envelope).await, Ok(Status::BadRequest));
        node.has_never_had(before + 16 + 20 * data.len() / MIB);
    }
    node.serves().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_join_block_of_empty_entries_is_refused_before_they_are_decoded() {
    let node = Node::alone().await;
    let block = [&node.0.genesis[..], &field(3, &field(1, b"").repeat(400_000))].concat();
    let answer = join(node.0.admin(1), &block).await;
    assert_eq!(answer.status, 400, "{}", answer.text());
    assert!(answer.text().contains("remove empty or repeated entries"), "{}", answer.text());
}

fn field(number: u64, content: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    push_content(&mut out, number, content);
    out
}
