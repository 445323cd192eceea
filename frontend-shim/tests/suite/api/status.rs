//! The status report of a frontend.

use std::sync::Arc;

use fabric_proto::common::Block;
use frontend_shim::status;
use frontend_shim::status::StatusReport;
use prost::Message as _;
use tokio::net::UnixListener;

use super::broadcast::{SUCCESS, next, normal, open};
use crate::support::chain::{self, CHANNEL};
use crate::support::server::{Accepting, Server};

#[tokio::test]
async fn the_status_report_is_fetched_over_its_socket() {
    let server = Server::new(5, Arc::new(Accepting));
    let client = server.tcp_client().await;
    assert_eq!(next(&mut open(&client, vec![normal(b"data")]).await).await.unwrap(), SUCCESS);
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("status");
    let (channels, counters) = (server.channels.clone(), Arc::clone(&server.counters));
    let report = Arc::new(move || {
        let mut report = StatusReport::from(frontend_shim::status::ClientSideReport::of(&channels, &counters));
        report.sections.insert("relay".into(), serde_json::json!({ "waiting": 3 }));
        report
    });
    let task = tokio::spawn(status::serve(UnixListener::bind(&path).unwrap(), report));
    let report = status::fetch(&path).await.unwrap();
    let [channel] = &report.channels[..] else { panic!("{report:?}") };
    assert_eq!((channel.id.as_str(), channel.state.as_str()), (CHANNEL, "open"));
    assert_eq!((channel.height, channel.certified_height), (5, 5));
    assert_eq!(channel.tip, Some(hex::encode(Block::decode(chain::real(4)).unwrap().header.unwrap().hash())));
    assert_eq!(report.counters.broadcast["SUCCESS"], 1);
    assert_eq!(report.sections["relay"]["waiting"], 3);
    task.abort();
    let _ = task.await;
    let gone = status::fetch(&dir.path().join("status")).await.unwrap_err();
    assert!(gone.to_string().contains("nobody answers on"), "{gone}");
}
