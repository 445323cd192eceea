//! Bounds the resources that the holder of a frontend's certificate can consume.

use std::time::{Duration, Instant};

use blockcutter::{Command, command};
use frontend_shim::links::frame::ToNode;
use integration::site::wait_until;
use mod_smart::{Client, Request, RequestId, Sequence, SessionId};
use tokio::time::timeout;

use super::{MIB, Node};
use crate::caller::new_name;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn requests_that_come_faster_than_they_are_verified_wait_at_their_frontend() {
    const VALID: usize = 4_000;
    let (node, key) = (Node::alone().await, new_name());
    // About 4 MiB. The last signature is wrong, so that all are verified and nothing is ordered.
    let mut envelopes = vec![node.0.user.transaction_of_size(10); VALID];
    let mut forged = envelopes[0].to_vec();
    *forged.last_mut().unwrap() ^= 1;
    envelopes.push(forged.into());
    let body =
        command::encode(&[Command::Envelopes { channel: node.0.user.channel().clone(), sequence: 0, envelopes }]);
    let id = RequestId { client: Client::Frontend(key.id()), session: SessionId(1), sequence: Sequence(1) };
    let frame = ToNode::Submit(Request { id, body }.seal(node.group().id(), &key).bytes().clone()).encode();

    let caller = node.caller();
    let mut session = caller.session_of(caller.credential(&key)).await;
    let since = Instant::now();
    for _ in (0..120).take_while(|turn| *turn == 0 || since.elapsed() < Duration::from_secs(2)) {
        session.say(frame.clone()).await;
    }
    node.has_never_had(250);
    node.serves().await;
    let last = format!("envelope {VALID} for channel");
    wait_until("a request is verified to its end", async || Ok(node.0.said(1).contains(&last))).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_session_of_a_frontend_ends_the_one_before_and_frees_what_that_held() {
    let node = Node::alone().await;
    let caller = node.caller();
    let credential = caller.credential(&new_name());
    let frame = ToNode::Submit(vec![7; 8 * MIB].into()).encode();
    let mut earlier = Vec::new();
    for _ in 0..40 {
        let mut session = caller.session_of(credential.clone()).await;
        session.say(frame.slice(..frame.len() - 1)).await;
        earlier.push(session);
        node.has_never_had(200);
    }
    let _newest = caller.session_of(credential).await;
    // The youngest first: its frame, which stands still, would end it only after 15 s.
    for session in earlier.iter_mut().rev() {
        assert_eq!(timeout(Duration::from_secs(12), session.hear()).await, Ok(None));
    }
}
