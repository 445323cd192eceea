//! Tests that a member cannot draw out its answer, with an assertion that other modules use too.

use replica_host::tls::{self, ClientAuth};
use service_protocol::membership::Membership;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpListener;
use tokio::time::Instant;

use super::*;

/// Asserts that `ask` gives up in time on a member that sends all of a large answer but its last byte. That much
/// progress excuses one silence.
pub(crate) async fn assert_ends_in_time(ask: impl AsyncFnOnce(&Membership, &SecretKey)) {
    let (listener, key) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), SecretKey::generate().unwrap());
    let address = listener.local_addr().unwrap().to_string();
    let membership = Membership::builder("test").member(1, address, key.public()).build().unwrap();
    let config = tls::server_config(&key.0.identity, &[ALPN_FRONTEND], ClientAuth::Requested).unwrap();
    let answer = frame(&vec![0; MESSAGE_BYTES_MAX]);
    let answering = async {
        let (connection, _) = listener.accept().await.unwrap();
        let mut stream = tls::accept(connection, config).await.unwrap();
        stream.write_all(&answer[..answer.len() - 1]).await.unwrap();
        // Pause the clock only now, because a paused clock leaps whenever all tasks wait for sockets.
        tokio::time::pause();
        stream
    };
    let start = Instant::now();
    let ((), _still_open) = tokio::join!(ask(&membership, &key), answering);
    let time = start.elapsed();
    assert!((VISIT_TIMEOUT..SILENCE_MAX * 2).contains(&time), "{time:?}");
}

#[tokio::test]
async fn a_member_cannot_draw_out_the_question_for_its_status() {
    assert_ends_in_time(async |membership: &Membership, key: &SecretKey| {
        assert!(status_at(&membership.members()[0], key, 0).await.is_err());
    })
    .await;
}
