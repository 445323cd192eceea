//! Tests of what a mesh writes to the log.

use std::assert_matches;
use std::time::Duration;

use mod_smart::ReplicaId;
use tempfile::NamedTempFile;
use tokio::time::advance;
use tracing::Dispatch;
use tracing::subscriber::DefaultGuard;

use super::world::{World, until};
use crate::keys::VoteBinding;
use crate::mesh::MeshEvent;
use crate::mesh::frame::MeshFrame;
use crate::net::test_clock::HeldClock;
use crate::test_keys::certificate;

struct Log {
    file: NamedTempFile,
    _logging: DefaultGuard,
    /// While there is only one subscriber, the thread of another test can switch a line off for all.
    _second: Dispatch,
}

impl Log {
    fn of_this_thread() -> Self {
        let (file, second) = (NamedTempFile::new().unwrap(), Dispatch::new(tracing_subscriber::registry()));
        let subscriber = tracing_subscriber::fmt().with_ansi(false).with_writer(file.reopen().unwrap()).finish();
        Self { file, _logging: tracing::subscriber::set_default(subscriber), _second: second }
    }

    /// As that of `tracing_subscriber::fmt()` does once the standard error is closed.
    fn that_panics_at_warnings() -> (DefaultGuard, Dispatch) {
        let (writer, second) =
            (|| -> std::io::Sink { panic!("the log is closed") }, Dispatch::new(tracing_subscriber::registry()));
        let subscriber = tracing_subscriber::fmt().with_max_level(tracing::Level::WARN).with_writer(writer).finish();
        (tracing::subscriber::set_default(subscriber), second)
    }

    fn written(&self) -> String {
        std::fs::read_to_string(self.file.path()).unwrap()
    }
}

#[tokio::test]
async fn the_last_line_about_a_link_that_has_come_back_at_once_says_that_it_stands() {
    let log = Log::of_this_thread();
    let mut world = World::new(2);
    world.limits.silence_max = Duration::from_secs(3600);
    let mut nodes = world.all().await;
    drop(nodes.pop());
    assert_matches!(nodes[0].event().await, MeshEvent::Disconnected(ReplicaId(1)));
    let _again = world.start(1).await;
    nodes[0].connected([1]).await;
    {
        let _clock = HeldClock::hold();
        advance(Duration::from_secs(11)).await;
    }
    until(|| {
        let written = log.written();
        let last = written.lines().rfind(|line| line.contains("dialer") && line.contains(&world.address(1)));
        last.is_some_and(|line| line.contains("link stands"))
    })
    .await;
}

#[tokio::test]
async fn a_stranger_does_not_hide_why_a_member_is_refused() {
    let log = Log::of_this_thread();
    let world = World::new(2);
    let node = world.start(0).await;
    let stranger = certificate("stranger");
    let _refused = world.dial_as(&stranger, 0).await;
    until(|| node.mesh_acceptor.counters().strangers == 1).await;
    let mut member = world.dial_as(&world.members[1].identity, 0).await;
    member.say(MeshFrame::Ping).await;
    let why = member.receive_refusal().await;
    let written = log.written();
    assert!(written.contains(&format!("refused a link: {why}")), "{written}");
}

#[tokio::test]
async fn gossip_that_is_not_believed_does_not_hide_why_a_link_is_closed() {
    let log = Log::of_this_thread();
    let world = World::new(2);
    let node = world.start(0).await;
    let mut member = world.join_as(1, 0).await;
    member.say(MeshFrame::Binding(VoteBinding { replica: ReplicaId(1), ..world.binding(0) })).await;
    until(|| log.written().contains("vote key not believed")).await;
    node.mesh.reject(ReplicaId(1), "malformed: truncated");
    let written = log.written();
    assert!(written.contains("closed a link that carried garbage"), "{written}");
}

#[tokio::test]
async fn a_dialer_that_has_panicked_dials_again() {
    let _log = Log::that_panics_at_warnings();
    let world = World::new(2);
    let mut node = world.start(0).await;
    until(|| node.mesh.counters()[0].dials_failed > 0).await;
    let _late = world.start(1).await;
    node.connected([1]).await;
}

#[tokio::test]
async fn an_acceptor_that_has_panicked_takes_links_again() {
    let _log = Log::that_panics_at_warnings();
    let world = World::new(2);
    let node = world.start(0).await;
    let _refused = world.dial_as(&certificate("stranger"), 0).await;
    until(|| node.mesh_acceptor.counters().strangers == 1).await;
    let _member = world.start(1).await;
    until(|| node.mesh.has_all_inbound_links()).await;
}
