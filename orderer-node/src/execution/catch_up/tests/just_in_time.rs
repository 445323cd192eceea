//! Tests with a faulty source that is never late and never lies, but gives little.

use super::sources::Manners;
use super::world::World;

/// The faulty source is asked first. At its pace, the first block would be stored long after the test's deadline.
async fn catches_up_despite(manners: Manners) {
    let world = World::new();
    let truth = world.ledger();
    world.grow(&truth, 300, 300);
    let sources = [(1, manners), (2, Manners::Honest), (3, Manners::Honest)];
    let node = world.node(world.ledger(), sources.map(|(replica, it)| world.source(replica, &truth, it)).into());
    assert!(node.start(truth.tip().unwrap()));
    node.has_all(300).await;
    world.check(&node.ledger, &truth, 300);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_source_that_gives_headers_one_by_one_is_left_for_another() {
    catches_up_despite(Manners::DripsLinks).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_source_that_gives_metadata_values_one_by_one_is_outvoted_without_waiting_for_it() {
    catches_up_despite(Manners::DripsVotes).await;
}
