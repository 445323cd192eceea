//! What a service that is not deterministic costs, the way back from it, and what a node says of itself.

use std::cell::Cell;
use std::sync::mpsc::{Receiver, channel};
use std::time::Instant;

use replicated_service::{At, BadState, Bytes, Error, Failure, Node, Service, State};

use crate::world::{TIMEOUT, World, until};

/// A sum. Until it is mended, it lets its member's id into whatever is called odd.
struct Sum {
    oddness: u32,
    sum: u32,
}

impl Service for Sum {
    fn execute(&mut self, operation: Bytes, _: &At) -> Bytes {
        self.sum += if operation == "odd state" { self.oddness } else { 1 };
        if operation == "odd state" { Bytes::new() } else { self.query(operation) }
    }

    fn query(&self, operation: Bytes) -> Bytes {
        if operation == "odd" { self.oddness } else { self.sum }.to_string().into()
    }

    fn snapshot(&self) -> State {
        self.sum.to_be_bytes().to_vec().into()
    }

    fn restore(&mut self, state: State) -> Result<(), BadState> {
        self.sum = u32::from_be_bytes(state.to_bytes()[..].try_into()?);
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_answer_that_differs_fails_alone_and_split_checkpoints_have_a_way_back() {
    let mut world = World::unstarted(4, |it| it.checkpoint_interval(4));
    for id in 1..=4 {
        world.nodes.insert(id, Node::start(world.group.node(id).unwrap(), Sum { oddness: id, sum: 0 }).await.unwrap());
    }
    let client = world.client().await;
    let all = |world: &World, said: Option<&str>| {
        let says = |node: &Node| node.status().trouble().map(|trouble| said.is_some_and(|said| trouble.contains(said)));
        world.nodes.values().all(|node| says(node) == said.map(|_| true))
    };
    until("all are well", || all(&world, None)).await;
    let disagreement = Err(Error::Failure(Failure::Disagreement));
    assert_eq!(client.query("odd").await, disagreement);
    assert_eq!(client.invoke("odd").await, disagreement);
    assert_eq!(client.query("sum").await.unwrap(), "1");
    let decisions = world.nodes[&1].status().decisions;
    until("a later checkpoint is confirmed", || {
        let status = world.nodes[&1].status();
        status.decisions > decisions + 12 && status.unconfirmed_checkpoints == 0
    })
    .await;

    client.invoke("odd state").await.unwrap();
    until("all tell of the split", || all(&world, Some("no quorum has equal snapshots"))).await;
    // Busy members may have no checkpoint in common for a moment. The new one never runs, so no attempt succeeds.
    let (next, began) =
        (world.group.new_member(5, client.membership().next()).unwrap().1.build().unwrap(), Instant::now());
    loop {
        let refusal = client.change_members(next.clone()).await.unwrap_err().to_string();
        if refusal.starts_with("nothing was changed, because no quorum has equal snapshots ([1] ") {
            break;
        }
        assert!(began.elapsed() < TIMEOUT, "{refusal}");
    }
    for id in 1..=4 {
        world.stop(id).await;
    }
    for id in 1..=4 {
        let config = world.group.node(id).unwrap().drop_unconfirmed_checkpoints();
        world.nodes.insert(id, Node::start(config, Sum { oddness: 10, sum: 0 }).await.unwrap());
    }
    assert_eq!(client.invoke("add").await.unwrap(), "12");
    until("all are well again", || all(&world, None)).await;

    world.stop(1).await;
    world.stop(2).await;
    until("the others say that nothing is ordered", || all(&world, Some("no decision"))).await;
    assert!(
        world.nodes[&3].is_serving() && world.nodes[&3].status().metrics().contains("\nreplicated_service_healthy 0\n")
    );
    world.end().await;
}

/// A service whose snapshots equal the others' until its first operation. At the next checkpoint only a member with a
/// gate differs, once the gate opens. From then on all differ, so that no later checkpoint is confirmed.
struct Parting {
    id: u32,
    /// Opens when its sender is dropped.
    gate: Option<Receiver<()>>,
    snapshots_since_operation: Cell<Option<u32>>,
}

impl Service for Parting {
    fn execute(&mut self, operation: Bytes, _: &At) -> Bytes {
        self.snapshots_since_operation.set(Some(0));
        operation
    }

    fn query(&self, operation: Bytes) -> Bytes {
        operation
    }

    fn snapshot(&self) -> State {
        let earlier = self.snapshots_since_operation.get();
        self.snapshots_since_operation.set(earlier.map(|count| count + 1));
        let state = match (earlier, &self.gate) {
            (None, _) | (Some(0), None) => 0,
            (Some(0), Some(gate)) => {
                _ = gate.recv();
                self.id
            }
            (Some(_), _) => self.id,
        };
        state.to_be_bytes().to_vec().into()
    }

    fn restore(&mut self, _: State) -> Result<(), BadState> {
        Ok(())
    }
}

/// Six members tolerate one fault, and four are a quorum, so two can contradict one without going back to copies.
#[tokio::test(flavor = "multi_thread")]
async fn a_member_says_that_there_are_two_histories_once_more_than_f_contradict_a_quorum() {
    let (mut world, mut gates) = (World::unstarted(6, |it| it.checkpoint_interval(16)), Vec::new());
    for id in 1..=6 {
        let (closed, gate) = channel();
        let service = Parting { id, gate: (id > 4).then_some(gate), snapshots_since_operation: Cell::new(None) };
        world.nodes.insert(id, Node::start(world.group.node(id).unwrap(), service).await.unwrap());
        gates.push((id, closed));
    }
    world.until_all_serve().await;
    world.client().await.invoke("part").await.unwrap();
    let witness = &world.nodes[&1];
    until("the last confirmed checkpoint is past", || witness.status().unconfirmed_checkpoints >= 2).await;

    let says_so = || witness.status().trouble().is_some_and(|trouble| trouble.contains("signed another state"));
    for late in [5, 6] {
        assert!(!says_so(), "before member {late} has signed");
        gates.retain(|(id, _)| *id != late);
        let failure = tokio::time::timeout(TIMEOUT, world.nodes[&late].failed()).await.unwrap();
        assert!(world.nodes[&late].has_diverged(), "{failure}");
    }
    until("it tells of the second history", says_so).await;
    assert!(witness.status().metrics().contains("\nreplicated_service_healthy 0\n"));
    world.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_of_an_earlier_history_says_so_without_a_checkpoint_and_completes_no_healthy_quorum() {
    let mut world = World::of(4, |it| it.checkpoint_interval(10_000)).await;
    world.until_all_serve().await;
    world.client().await.invoke("old").await.unwrap();
    world.stop(4).await;
    let earlier = world.nodes[&1].status().decisions;
    for id in 1..=3 {
        world.stop(id).await;
        std::fs::remove_dir_all(world.group.data_dir(id)).unwrap();
    }
    for id in 1..=3 {
        world.start(id).await;
    }
    assert_eq!(world.client().await.invoke("new").await.unwrap(), "1");
    // Otherwise they could take decisions of the earlier history from member 4.
    until("the new history is longer", || world.nodes.values().all(|it| it.status().decisions > earlier + 16)).await;

    world.start(4).await;
    let trouble = |world: &World, id: u32| world.nodes[&id].status().trouble();
    let differs = |world: &World, id: u32| trouble(world, id).is_some_and(|it| it.contains("its state differs"));
    until("it alone says so", || differs(&world, 4) && (1..=3).all(|id| trouble(&world, id).is_none())).await;
    world.stop(3).await;
    until("the rest are not healthy", || differs(&world, 4) && (1..=2).all(|id| trouble(&world, id).is_some())).await;
    assert!(!differs(&world, 1) && !differs(&world, 2), "one member may lie");
    world.end().await;
}
