//! Members whose journals are damaged before their first checkpoint.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use replicated_service::Node;

use crate::world::{World, until};

fn journal(world: &World, id: u32) -> PathBuf {
    world.group.data_dir(id).join("group-0/journal")
}

/// A service that has executed an operation, and whose members have all stopped and have a damaged journal.
async fn damaged(members: u32) -> World {
    let mut world = World::of(members, |membership| membership).await;
    assert_eq!(world.client().await.invoke("x").await.unwrap(), "1");
    // Only later records show that the damage is no torn write.
    until("all have decisions", || world.nodes.values().all(|node| node.status().decisions > 3)).await;
    for id in 1..=members {
        world.stop(id).await;
        let path = journal(&world, id).join("journal-000000.log");
        let mut bytes = fs::read(&path).unwrap();
        for byte in &mut bytes[90..98] {
            *byte ^= 0xff;
        }
        fs::write(path, bytes).unwrap();
    }
    world
}

async fn start_in_vain(world: &mut World, members: u32) {
    for id in 1..=members {
        world.start(id).await;
    }
    let is_lost = |node: &Node| node.status().trouble().is_some_and(|it| it.contains("Too many lost disks"));
    until("all say so", || world.nodes.values().all(is_lost)).await;
    // The members of a new group would vote by then.
    tokio::time::sleep(Duration::from_secs(1)).await;
    for id in 1..=members {
        assert!(!world.nodes[&id].status().is_voting);
        world.stop(id).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn members_with_damaged_journals_do_not_begin_the_service_again() {
    let mut world = damaged(4).await;
    start_in_vain(&mut world, 4).await;
    // Now the journals are set aside, and no damage is left to find.
    start_in_vain(&mut world, 4).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lone_member_goes_on_without_its_journal_only_when_its_operator_says_so() {
    let mut world = damaged(1).await;
    start_in_vain(&mut world, 1).await;
    fs::remove_file(journal(&world, 1).join("of-replica-0")).unwrap();
    world.start(1).await;
    assert_eq!(world.client().await.invoke("x").await.unwrap(), "1");
    world.end().await;
}
