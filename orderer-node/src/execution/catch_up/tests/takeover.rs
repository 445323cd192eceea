//! The blocks of the old orderers are fetched only until the group goes on with their channel.

use std::sync::Arc;
use std::time::Duration;

use mod_smart::ReplicaId;
use tokio::sync::watch;
use tokio::time::sleep;

use super::sources::Manners;
use super::world::{World, channel};
use crate::execution::catch_up::BlockSource;

#[tokio::test(start_paused = true)]
async fn a_block_of_the_old_orderers_that_comes_after_the_channel_has_opened_is_not_stored() {
    let (world, id) = (World::new(), channel());
    let theirs = world.ledger();
    world.grow(&theirs, 4, 4);
    let member = Arc::new(world.source(1, &theirs, Manners::Honest));
    let distant = BlockSource::new(ReplicaId(1), "distant".to_owned(), move || {
        let member = Arc::clone(&member);
        Box::pin(async move {
            sleep(Duration::from_secs(2)).await;
            member.dial().await
        })
    });
    let node = world.node(world.ledger(), vec![distant]);
    for (opens, height) in [(true, 1), (false, 4)] {
        let open = watch::Sender::new(false);
        let opening = async {
            sleep(Duration::from_secs(1)).await;
            open.send_replace(opens);
        };
        let (heard, ()) =
            tokio::join!(node.catch_up.sync_tips_until_open(&id, &node.ledger, open.subscribe()), opening);
        assert_eq!((heard.is_none(), node.ledger.height()), (opens, height));
    }
}
