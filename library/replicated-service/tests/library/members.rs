//! Changes of the membership while clients send.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use replicated_service::{
    At, BadState, Bytes, Client, Error, Failure, FaultModel, Membership, Node, NodeConfig, SecretKey, Service, State,
    WrittenSettings,
};

use crate::world::{Log, TIMEOUT, World, number, until};

#[tokio::test(flavor = "multi_thread")]
async fn members_are_replaced_added_and_removed_under_load_and_each_operation_is_executed_once() {
    let mut world = World::of(4, |membership| membership).await;
    let (administrator, user, is_over) = (world.client().await, world.client().await, Arc::new(AtomicBool::new(false)));
    assert_eq!(administrator.invoke(vec![1; 700 << 10]).await.unwrap(), "1", "a state of several chunks");
    let load = tokio::spawn({
        let is_over = Arc::clone(&is_over);
        async move {
            let mut expected = 1;
            while !is_over.load(Ordering::Relaxed) {
                expected += 1;
                assert_eq!(number(&user.invoke("x").await.unwrap()), expected);
                assert_eq!(number(&user.query("").await.unwrap()), expected);
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
            expected
        }
    });

    world.until_all_serve().await;
    let first = administrator.membership();
    let second = world.start_new(5, first.next().without_member(1)).await.build().unwrap();
    world.stop(4).await;
    administrator.change_members(second.clone()).await.unwrap();
    assert_eq!(administrator.change_members(second.clone()).await, Err(Failure::NotNext.into()));
    // It has missed the change, and has only the first membership.
    world.start(4).await;
    until("the late member serves", || world.nodes[&4].is_serving() && world.nodes[&4].membership() == second).await;
    until("the old group is gone", || !world.group.data_dir(2).join("group-0").exists()).await;
    world.stop(2).await;
    world.start(2).await;

    let mut third = second.next().without_member(2).without_member(3).without_member(4).without_member(5);
    for id in 6..=9 {
        third = world.start_new(id, third).await;
    }
    administrator.change_members(third.build().unwrap()).await.unwrap();
    let late_client = world.client().await;
    assert_eq!(late_client.membership().number(), 2, "it has followed from the first membership");
    is_over.store(true, Ordering::Relaxed);
    let executed = load.await.unwrap();
    for id in 1..=5 {
        world.stop(id).await;
    }
    assert_eq!(number(&late_client.invoke("x").await.unwrap()), executed + 1);
    world.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_to_members_that_do_not_run_is_refused_and_a_lost_disk_is_filled_after_a_change() {
    let mut world = World::of(4, |membership| membership.checkpoint_interval(4)).await;
    let client = world.client().await;
    world.until_all_serve().await;
    let (_, absent) = world.group.new_member(5, client.membership().next().without_member(1)).unwrap();
    let (_, absent) = world.group.new_member(6, absent.without_member(2)).unwrap();
    let Err(Error::Unreachable(why)) = client.change_members(absent.build().unwrap()).await else { panic!("changed") };
    assert!(why.contains("nothing was changed") && why.contains("member 5 at") && why.contains("member 6 at"), "{why}");

    assert_eq!(client.invoke("x").await.unwrap(), "1");
    client.change_members(client.membership().next().any_client().build().unwrap()).await.unwrap();
    world.stop(3).await;
    std::fs::remove_dir_all(world.group.data_dir(3)).unwrap();
    for expected in 2..=20 {
        assert_eq!(number(&client.invoke("x").await.unwrap()), expected);
    }
    let draft = world.group.membership().next().checkpoint_interval(7).build().unwrap();
    let key = SecretKey::load(world.group.data_dir(3).with_extension("key")).unwrap();
    let mistaken = Node::start(NodeConfig::new(draft, key, world.group.data_dir(3)), Log::default()).await.unwrap();
    let why = tokio::time::timeout(Duration::from_secs(60), mistaken.failed()).await.unwrap().to_string();
    assert!(why.contains("another one here than the members have ordered"), "{why}");
    mistaken.stop().await;
    world.start(3).await;
    until("it serves again", || world.nodes[&3].membership().number() == 1 && world.nodes[&3].is_serving()).await;

    world.stop(3).await;
    let edited = world.group.membership().next().checkpoint_interval(5).build().unwrap();
    let key = SecretKey::generate().unwrap();
    let config = NodeConfig::new(edited, key, world.group.data_dir(3));
    assert!(Node::start(config, Log::default()).await.unwrap_err().to_string().contains("membership 1 was edited"));
    world.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_was_down_at_a_change_votes_at_once_although_another_never_answers_again() {
    let mut world = World::of(4, |membership| membership).await;
    let client = world.client().await;
    world.until_all_serve().await;
    // Member 2 serves again when a quorum has had its clocks ordered, so the state then names the folder of member 4.
    world.stop(1).await;
    world.stop(2).await;
    world.start(2).await;
    until("member 2 serves", || world.nodes[&2].is_serving()).await;
    world.start(1).await;
    world.stop(4).await;
    client.change_members(client.membership().next().any_client().build().unwrap()).await.unwrap();
    assert_eq!(client.invoke("x").await.unwrap(), "1");
    world.stop(3).await;
    world.start(4).await;
    assert_eq!(client.invoke("x").await.unwrap(), "2");
    world.end().await;
}

/// A service that restores no state until the channel's sender is dropped.
struct Gated(Log, Receiver<()>);

impl Service for Gated {
    fn execute(&mut self, operation: Bytes, at: &At) -> Bytes {
        self.0.execute(operation, at)
    }

    fn query(&self, operation: Bytes) -> Bytes {
        self.0.query(operation)
    }

    fn snapshot(&self) -> State {
        self.0.snapshot()
    }

    fn restore(&mut self, state: State) -> Result<(), BadState> {
        _ = self.1.recv();
        self.0.restore(state)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_waits_for_the_last_newcomer_if_the_next_quorum_needs_it() {
    let mut world = World::of(4, |membership| membership).await;
    let client = world.client().await;
    world.until_all_serve().await;
    let (config, second) = world.group.new_member(5, client.membership().next().without_member(1)).unwrap();
    let (second, (closed, gate)) = (second.build().unwrap(), channel());
    world.nodes.insert(5, Node::start(config, Gated(Log::default(), gate)).await.unwrap());
    client.change_members(second.clone()).await.unwrap();

    let third = world.start_new(6, second.next().without_member(2)).await.build().unwrap();
    let connecting = async {
        loop {
            if let Ok(client) = Client::connect(world.group.client().unwrap().timeout(Duration::from_secs(2))).await {
                break client;
            }
        }
    };
    let impatient = tokio::time::timeout(TIMEOUT, connecting).await.unwrap();
    let why = impatient.change_members(third.clone()).await.unwrap_err().to_string();
    assert!(why.contains("nothing was changed") && why.contains("members [5]"), "{why}");
    assert_eq!(client.invoke("x").await.unwrap(), "1");

    drop(closed);
    client.change_members(third).await.unwrap();
    assert_eq!(client.invoke("x").await.unwrap(), "2");
    world.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiting_change_that_another_overtakes_blames_no_member() {
    let mut world = World::of(4, |membership| membership).await;
    let client = world.client().await;
    world.until_all_serve().await;
    let (config, second) = world.group.new_member(5, client.membership().next().without_member(1)).unwrap();
    let (second, (closed, gate)) = (second.build().unwrap(), channel());
    world.nodes.insert(5, Node::start(config, Gated(Log::default(), gate)).await.unwrap());
    client.change_members(second.clone()).await.unwrap();

    let waiting = world.start_new(6, second.next().without_member(2)).await.build().unwrap();
    let overtaking = second.next().any_client().build().unwrap();
    let results = tokio::join!(client.change_members(waiting), client.change_members(overtaking));
    drop(closed);
    assert_eq!(results, (Err(Failure::NotNext.into()), Ok(())));
    world.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_does_not_wait_for_a_member_that_the_others_reach_only_after_it() {
    let mut world = World::of(4, |membership| membership).await;
    let client = world.client().await;
    world.until_all_serve().await;
    let first = client.membership();
    let free = world.group.new_member(6, first.next()).unwrap().1.build().unwrap().members()[4].address.clone();
    world.stop(3).await;
    let config = world.group.node(3).unwrap().listen(free.parse().unwrap());
    world.nodes.insert(3, Node::start(config, Log::default()).await.unwrap());

    let moved = first.next().member(3, &free, first.members()[2].key);
    let next = world.start_new(5, moved.without_member(4)).await.build().unwrap();
    client.change_members(next).await.unwrap();
    assert_eq!(client.invoke("x").await.unwrap(), "1");
    world.end().await;
}

#[tokio::test]
async fn a_start_with_a_membership_that_was_not_ordered_loses_nothing_and_the_old_group_waits_for_the_new() {
    let mut world = World::of(1, |membership| membership).await;
    let (group, first) = (world.group.clone(), world.group.membership().clone());
    let start_with = async |id, membership| {
        let key = SecretKey::load(group.data_dir(id).with_extension("key")).unwrap();
        Node::start(NodeConfig::new(membership, key, group.data_dir(id)), Log::default()).await
    };
    assert_eq!(world.client().await.invoke("x").await.unwrap(), "1");
    world.stop(1).await;
    let edited = first.next().any_client().build().unwrap();
    let stranded = start_with(1, edited.next().build().unwrap()).await.unwrap_err().to_string();
    assert!(stranded.contains("membership 2 begins is missing or damaged, and there is no other member"), "{stranded}");
    start_with(1, edited).await.unwrap().stop().await;
    world.start(1).await;
    assert_eq!(world.nodes[&1].membership(), first);
    let client = world.client().await;
    assert_eq!(client.invoke("x").await.unwrap(), "2");

    let (config, second) = group.new_member(2, first.next().without_member(1)).unwrap();
    let (second, old_folder) = (second.build().unwrap(), group.data_dir(1).join("group-0"));
    let alone = start_with(2, second.clone()).await.unwrap_err().to_string();
    assert!(alone.contains("membership 1 begins is missing or damaged, and there is no other member"), "{alone}");
    let (closed, gate) = channel();
    world.nodes.insert(2, Node::start(config, Gated(Log::default(), gate)).await.unwrap());
    let (changed, ()) = tokio::join!(client.change_members(second.clone()), async {
        until("the change is executed", || world.nodes[&1].membership() == second).await;
        tokio::time::sleep(Duration::from_millis(1500)).await;
        assert!(old_folder.exists(), "the new group has not begun");
        drop(closed);
    });
    assert_eq!((changed, client.invoke("x").await), (Ok(()), Ok("3".into())));

    until("the old group is gone", || !old_folder.exists()).await;
    world.stop(1).await;
    std::fs::write(&old_folder, "no replica starts from this").unwrap();
    world.start(1).await;
    world.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn all_members_say_that_waiting_does_not_help_when_too_many_have_lost_their_disks() {
    let mut world = World::of(4, |membership| membership).await;
    world.until_all_serve().await;
    for id in [1, 2] {
        world.stop(id).await;
        std::fs::remove_dir_all(world.group.data_dir(id)).unwrap();
    }
    for id in [1, 2] {
        world.start(id).await;
    }
    let says_so = |node: &Node| node.status().trouble().is_some_and(|it| it.contains("Too many lost disks"));
    until("all name the remedy", || world.nodes.values().all(says_so)).await;
    world.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn all_members_name_the_lost_disks_when_too_few_have_the_state_of_a_later_membership() {
    let mut world = World::of(4, |membership| membership).await;
    world.until_all_serve().await;
    let client = world.client().await;
    client.change_members(client.membership().next().any_client().build().unwrap()).await.unwrap();
    let has_moved = |node: &Node| node.membership().number() == 1 && node.is_serving();
    until("all serve under the next membership", || world.nodes.values().all(has_moved)).await;
    for id in [1, 2, 3] {
        world.stop(id).await;
        std::fs::remove_dir_all(world.group.data_dir(id)).unwrap();
    }
    for id in [1, 2, 3] {
        let key = SecretKey::load(world.group.data_dir(id).with_extension("key")).unwrap();
        let config = NodeConfig::new(client.membership(), key, world.group.data_dir(id));
        world.nodes.insert(id, Node::start(config, Log::default()).await.unwrap());
    }
    let says_so = |node: &Node| node.status().trouble().is_some_and(|it| it.contains("Too many lost disks"));
    until("all name the remedy", || world.nodes.values().all(says_so)).await;
    world.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_members_of_a_new_service_ask_for_the_others() {
    let mut world = World::unstarted(4, |membership| membership);
    for id in [1, 2] {
        world.start(id).await;
    }
    let says_so = |node: &Node| node.status().trouble().is_some_and(|it| it.contains("start the others"));
    until("both name the remedy", || world.nodes.values().all(says_so)).await;
    world.end().await;
}

#[tokio::test]
async fn a_folder_that_lacks_a_part_is_refused_and_loses_nothing() {
    let mut world = World::of(1, |membership| membership).await;
    let client = world.client().await;
    client.change_members(client.membership().next().any_client().build().unwrap()).await.unwrap();
    assert_eq!(client.invoke("x").await.unwrap(), "1");
    world.stop(1).await;
    let folder = world.group.data_dir(1);
    let away = folder.with_extension("away");
    for part in ["memberships", "group-1", "group-1/journal", "group-1/checkpoints"] {
        std::fs::rename(folder.join(part), &away).unwrap();
        let why = Node::start(world.group.node(1).unwrap(), Log::default()).await.unwrap_err().to_string();
        assert!(why.contains(part) && why.contains("missing or empty"), "{why}");
        std::fs::rename(&away, folder.join(part)).unwrap();
    }
    world.start(1).await;
    assert_eq!(client.invoke("x").await.unwrap(), "2");
    world.end().await;
}

/// In a crash-only group, the word of a single member is trusted.
#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_starts_with_a_file_which_was_not_ordered_misleads_nobody() {
    let settings = WrittenSettings { fault_model: Some(FaultModel::Crash), ..WrittenSettings::default() };
    let mut world = World::of(3, |membership| membership.ordering(settings.try_into().unwrap())).await;
    world.until_all_serve().await;
    world.stop(3).await;
    let draft = world.group.membership().next().any_client().build().unwrap();
    let key = SecretKey::load(world.group.data_dir(3).with_extension("key")).unwrap();
    let config = NodeConfig::new(draft.clone(), key, world.group.data_dir(3));
    world.nodes.insert(3, Node::start(config, Log::default()).await.unwrap());
    let client = world.client().await;
    assert_eq!(client.invoke("x").await.unwrap(), "1");
    assert_eq!(client.membership().number(), 0);

    client.change_members(draft).await.unwrap();
    until("it serves once its file is ordered", || world.nodes[&3].is_serving()).await;
    world.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_goes_by_another_membership_is_not_added() {
    let mut world = World::of(4, |membership| membership).await;
    let client = world.client().await;
    world.until_all_serve().await;
    let (config, next) = world.group.new_member(5, client.membership().next().without_member(4)).unwrap();
    let (next, folder) = (next.build().unwrap(), world.group.data_dir(5));
    let key = SecretKey::load(folder.with_extension("key")).unwrap();
    let own = Membership::builder(next.name()).member(5, &next.members()[3].address, key.public()).build().unwrap();
    let astray = Node::start(NodeConfig::new(own, key, folder.with_extension("other")), Log::default()).await.unwrap();
    let Err(Error::Unreachable(why)) = client.change_members(next.clone()).await else { panic!("changed") };
    assert!(why.contains("member 5 at") && why.contains("present file"), "{why}");

    astray.stop().await;
    world.nodes.insert(5, Node::start(config, Log::default()).await.unwrap());
    client.change_members(next).await.unwrap();
    world.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_runs_on_after_its_member_has_moved_says_so() {
    let mut world = World::of(4, |membership| membership).await;
    let client = world.client().await;
    world.until_all_serve().await;
    let (first, folder) = (client.membership(), world.group.data_dir(4));
    let free = world.group.new_member(5, first.next()).unwrap().1.build().unwrap().members()[4].address.clone();
    let key = SecretKey::load(folder.with_extension("key")).unwrap();
    let next = first.next().member(4, &free, key.public()).build().unwrap();
    client.change_members(next.clone()).await.unwrap();

    let config = NodeConfig::new(next, key, folder.with_extension("moved"));
    world.nodes.insert(5, Node::start(config, Log::default()).await.unwrap());
    let says_so = |id: u32| world.nodes[&id].status().trouble().is_some_and(|it| it.contains("another node"));
    until("the old node names the new one", || says_so(4)).await;
    assert!(![1, 2, 3, 5].into_iter().any(says_so));
    world.end().await;
}
