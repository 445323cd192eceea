//! Operations and queries, with members that stop and come back.

use std::assert_matches;
use std::time::{Duration, Instant, SystemTime};

use futures::future::{join, join_all};
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use replicated_service::{
    At, BadState, BoxFuture, Bytes, Caller, Client, ClientConfig, Direct, Error, Failure, FaultModel, Node,
    OPERATION_BYTES_MAX, PublicKey, SecretKey, Service, State, WrittenSettings,
};

use crate::world::{Log, TIMEOUT, World, number, until};

#[tokio::test(flavor = "multi_thread")]
async fn operations_in_flight_together_are_executed_once_and_in_order_and_survive_every_restart() {
    let mut world = World::of(4, |membership| membership.checkpoint_interval(4)).await;
    let client = world.client().await;
    let results = join_all((0..5000).map(|_| client.invoke("x"))).await;
    assert!(results.into_iter().map(|result| number(&result.unwrap())).eq(1..=5000));
    let large = join_all((0..5).map(|_| client.invoke("large"))).await;
    assert!(large.into_iter().all(|result| result.unwrap().len() == 600 << 10), "more than one reply holds");

    world.until_all_serve().await;
    world.stop(4).await;
    for expected in 5001..=5030 {
        assert_eq!(number(&client.invoke("x").await.unwrap()), expected);
        assert_eq!(number(&client.query("").await.unwrap()), expected);
    }
    world.start(4).await;
    until("the member has caught up", || world.nodes[&4].is_serving()).await;
    for id in 1..=4 {
        world.stop(id).await;
    }
    let waiting = tokio::spawn({
        let client = client.clone();
        async move { client.invoke("x").await }
    });
    for id in 2..=4 {
        world.start(id).await;
    }
    assert_eq!(number(&waiting.await.unwrap().unwrap()), 5031);
    world.end().await;
}

#[tokio::test]
async fn members_agree_on_time_random_bytes_and_client_and_serve_only_whom_they_admit() {
    let micros = |time: SystemTime| time.duration_since(SystemTime::UNIX_EPOCH).unwrap().as_micros() as u64;
    let (began, user) = (micros(SystemTime::now()), SecretKey::generate().unwrap());
    let world = World::of(4, |membership| membership.client(user.public())).await;
    let config = |key: &SecretKey| ClientConfig::new(world.group.membership().clone(), key.clone());
    let client = Client::connect(config(&user)).await.unwrap();
    let time = number(&client.invoke("time").await.unwrap());
    assert!((began..=micros(SystemTime::now())).contains(&time));
    let deadline = Instant::now() + TIMEOUT;
    while number(&client.invoke("time").await.unwrap()) == time {
        assert!(Instant::now() < deadline, "the time stands still");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    assert_ne!(client.invoke("random").await.unwrap(), client.invoke("random").await.unwrap());
    assert_eq!(client.invoke("client").await.unwrap(), user.public().to_string());

    let too_large = client.invoke(vec![0; OPERATION_BYTES_MAX + 1]).await;
    assert_eq!(too_large, Err(Failure::OperationTooLarge.into()));
    let change = client.change_members(client.membership().next().build().unwrap()).await;
    assert_eq!(change, Err(Failure::NotAdministrator.into()));
    let stranger = Client::connect(config(&SecretKey::generate().unwrap())).await;
    assert_eq!(stranger.unwrap_err(), Failure::NotAdmitted.into());
    world.end().await;
}

#[tokio::test]
async fn two_of_three_members_that_only_crash_go_on_and_a_client_names_those_that_it_misses() {
    let settings = WrittenSettings { fault_model: Some(FaultModel::Crash), ..WrittenSettings::default() };
    let mut world = World::of(3, |membership| membership.ordering(settings.try_into().unwrap())).await;
    let client = world.client().await;
    assert_eq!(client.invoke("x").await.unwrap(), "1");
    world.until_all_serve().await;
    world.stop(1).await;
    assert_eq!(client.invoke("x").await.unwrap(), "2");
    assert_eq!(client.query("").await.unwrap(), "2");
    world.stop(2).await;
    let config = world.group.client().unwrap().timeout(Duration::from_millis(300));
    let Err(Error::Unreachable(why)) = Client::connect(config).await else { panic!("one member is no quorum") };
    assert!(why.contains("member 1 at 127.0.0.1:") && why.contains("member 2 at"), "{why}");
    world.end().await;
}

struct Echo;

impl Direct for Echo {
    fn answer(&self, _: PublicKey, _: Caller, question: Bytes) -> BoxFuture<'static, Bytes> {
        if question == "never" { Box::pin(std::future::pending()) } else { Box::pin(async { question }) }
    }
}

#[tokio::test]
async fn one_member_answers_a_question_and_a_service_that_panics_stops_its_node() {
    let mut world = World::of(1, |membership| membership).await;
    assert_matches!(world.client().await.ask(1, "echo").await, Err(Error::Unreachable(_)), "it has no handler");
    let twice = Node::start(world.group.node(1).unwrap(), Log::default()).await;
    assert!(twice.unwrap_err().to_string().contains("another process holds this directory"));
    world.stop(1).await;

    let node = Node::start(world.group.node(1).unwrap().direct(Echo), Log::default()).await.unwrap();
    let client = world.client().await;
    assert_eq!(client.ask(1, "echo").await.unwrap(), "echo");
    assert_eq!(client.ask(2, "echo").await.unwrap_err().to_string(), "the service has no member 2");
    let mut unanswered: FuturesUnordered<_> = (0..513).map(|_| client.ask(1, "never")).collect();
    assert_eq!(unanswered.next().await.unwrap().unwrap_err().to_string(), "the member declines the question");
    assert_eq!(client.invoke("x").await.unwrap(), "1", "the other 512 do not keep it out");
    tokio::select! {
        result = client.invoke("panic") => panic!("{result:?}"),
        failure = node.failed() => assert_eq!(failure.to_string(), "the service has panicked"),
    }
    assert!(!node.has_diverged());
}

#[tokio::test]
async fn a_member_whose_snapshot_differs_stops_and_says_what_to_do() {
    let mut world = World::of(4, |membership| membership.checkpoint_interval(4)).await;
    world.stop(4).await;
    std::fs::remove_dir_all(world.group.data_dir(4)).unwrap();
    let node = Node::start(world.group.node(4).unwrap(), Stubborn).await.unwrap();
    let failure = tokio::time::timeout(TIMEOUT, node.failed()).await.unwrap();
    assert!(node.has_diverged() && matches!(failure, Error::Node(_)), "{failure}");
    let failure = failure.to_string();
    assert!(failure.contains("differs from the quorum's") && failure.contains("empty its folder"), "{failure}");
    assert_eq!(world.client().await.invoke("x").await.unwrap(), "1");
    world.end().await;
}

/// A service whose snapshot differs from the others', even after it has restored theirs.
struct Stubborn;

impl Service for Stubborn {
    fn execute(&mut self, operation: Bytes, _: &At) -> Bytes {
        operation
    }

    fn query(&self, operation: Bytes) -> Bytes {
        operation
    }

    fn snapshot(&self) -> State {
        b"other".to_vec().into()
    }

    fn restore(&mut self, _: State) -> Result<(), BadState> {
        Ok(())
    }
}

#[tokio::test]
async fn an_operation_that_has_waited_for_capacity_is_not_passed_by_a_later_one() {
    let world = World::of(1, |membership| membership).await;
    let (client, quarter) = (world.client().await, Bytes::from(vec![0; OPERATION_BYTES_MAX - 512]));
    let mut filling = Box::pin(join_all((0..4).map(|_| client.ask(1, quarter.clone()))));
    let mut first = Box::pin(client.invoke("x"));
    assert!((&mut filling).now_or_never().is_none() && (&mut first).now_or_never().is_none());
    drop(filling);
    assert_eq!(join(client.invoke("x"), first).await, (Ok("2".into()), Ok("1".into())));
    world.end().await;
}

/// A service that answers with the name of the thread that runs it.
struct Quick(bool);

impl Service for Quick {
    fn execute(&mut self, operation: Bytes, _: &At<'_>) -> Bytes {
        operation
    }

    fn query(&self, operation: Bytes) -> Bytes {
        assert!(operation.is_empty(), "as the test has asked");
        std::thread::current().name().unwrap_or_default().to_owned().into()
    }

    fn snapshot(&self) -> State {
        State::default()
    }

    fn restore(&mut self, _: State) -> Result<(), BadState> {
        Ok(())
    }

    fn has_quick_queries(&self) -> bool {
        self.0
    }
}

#[tokio::test]
async fn only_quick_queries_leave_the_thread_of_the_service_and_their_panic_stops_the_node_too() {
    let mut world = World::of(1, |membership| membership).await;
    world.stop(1).await;
    for is_quick in [false, true] {
        let node = Node::start(world.group.node(1).unwrap(), Quick(is_quick)).await.unwrap();
        let (client, mut elsewhere) = (world.client().await, 0);
        for _ in 0..100 {
            elsewhere += usize::from(client.query("").await.unwrap() != "service");
        }
        assert_eq!(elsewhere > 0, is_quick);
        if is_quick {
            tokio::select! {
                result = client.query("panic") => panic!("{result:?}"),
                failure = node.failed() => assert_eq!(failure.to_string(), "the service has panicked"),
            }
        }
        node.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_service_that_unwinds_with_an_error_stops_its_node_with_that_cause() {
    let world = World::of(1, |membership| membership).await;
    let client = world.client().await;
    tokio::select! {
        result = client.invoke("fail") => panic!("{result:?}"),
        failure = world.nodes[&1].failed() => assert_eq!(failure.to_string(), "its disk is full"),
    }
}
