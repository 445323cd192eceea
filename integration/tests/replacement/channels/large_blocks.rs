//! A batch size that allows more than a gRPC message holds.

use fabric_channel::ChannelConfig;
use fabric_channel::authoring::edit::BatchEdit;
use fabric_proto::common::{Block, Status};
use integration::client::answer;
use prost::Message as _;

use crate::orderers::Orderers;
use crate::out_of_service::with_tree;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn no_batch_size_makes_a_block_that_cannot_be_stored_or_delivered() {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    let block = Block::decode(orderers.bft_genesis(&[1, 2, 3, 4])).unwrap();
    let mut tree = ChannelConfig::from_block(&block).unwrap().bundle().tree().clone();
    let (bytes, timeout) = (Some(200 << 20), Some("1h".to_owned()));
    BatchEdit { max_message_count: Some(12), absolute_max_bytes: bytes, preferred_max_bytes: bytes, timeout }
        .apply(&mut tree)
        .unwrap();
    orderers.genesis = with_tree(block, tree);
    // The group stays at level 1 while a member is away.
    orderers.start_and_join(&[1, 2, 3]).await;
    let mut sent = Vec::new();
    for _ in 0..12 {
        sent.extend(orderers.order_from(&orderers.user, 1, 1, 9 << 20).await);
    }
    orderers.start_and_join(&[4]).await;
    let too_large = orderers.user.transaction_of_size((100 << 20) - (100 << 10));
    let (status, why) = answer(&orderers.endpoint(1), too_large).await.unwrap();
    assert!(status == Status::BadRequest && why.contains("exceeds maximum allowed 104333312"), "{status:?} {why}");
    orderers.check_chain(&sent).await;
}
