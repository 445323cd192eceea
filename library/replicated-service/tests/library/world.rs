//! A service that remembers everything, and nodes that run it in this process.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use replicated_service::{At, BadState, Bytes, Client, Error, LocalGroup, MembershipBuilder, Node, Service, State};
use tempfile::TempDir;

/// Appends each operation as a page, and answers with their number. Some words ask for other things.
#[derive(Default)]
pub(crate) struct Log(Vec<Bytes>);

impl Service for Log {
    fn execute(&mut self, operation: Bytes, at: &At) -> Bytes {
        match &operation[..] {
            b"time" => at.time().duration_since(SystemTime::UNIX_EPOCH).unwrap().as_micros().to_string().into(),
            b"random" => at.random().to_vec().into(),
            b"client" => at.client().to_string().into(),
            b"large" => vec![7; 600 << 10].into(),
            b"panic" => panic!("as the test has asked"),
            b"fail" => std::panic::resume_unwind(Box::new(Error::Node("its disk is full".to_owned()))),
            _ => {
                self.0.push(operation);
                self.query(Bytes::new())
            }
        }
    }

    fn query(&self, _: Bytes) -> Bytes {
        self.0.len().to_string().into()
    }

    fn snapshot(&self) -> State {
        State::from_pages(self.0.clone())
    }

    fn restore(&mut self, state: State) -> Result<(), BadState> {
        self.0 = state.into_pages();
        Ok(())
    }
}

pub(crate) struct World {
    pub(crate) nodes: BTreeMap<u32, Node>,
    pub(crate) group: LocalGroup,
    _folder: TempDir,
}

impl World {
    pub(crate) async fn of(members: u32, change: impl FnOnce(MembershipBuilder) -> MembershipBuilder) -> Self {
        let mut world = Self::unstarted(members, change);
        for id in 1..=members {
            world.start(id).await;
        }
        world
    }

    pub(crate) fn unstarted(members: u32, change: impl FnOnce(MembershipBuilder) -> MembershipBuilder) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let group = LocalGroup::create_with(&folder, members, change).unwrap();
        Self { nodes: BTreeMap::new(), group, _folder: folder }
    }

    pub(crate) async fn start(&mut self, id: u32) {
        self.nodes.insert(id, Node::start(self.group.node(id).unwrap(), Log::default()).await.unwrap());
    }

    pub(crate) async fn stop(&mut self, id: u32) {
        self.nodes.remove(&id).unwrap().stop().await;
    }

    /// Starts a node that waits to be added, and adds it to `next`.
    pub(crate) async fn start_new(&mut self, id: u32, next: MembershipBuilder) -> MembershipBuilder {
        let (config, next) = self.group.new_member(id, next).unwrap();
        self.nodes.insert(id, Node::start(config, Log::default()).await.unwrap());
        next
    }

    pub(crate) async fn client(&self) -> Client {
        Client::connect(self.group.client().unwrap().timeout(TIMEOUT)).await.unwrap()
    }

    /// A client waits only for a quorum, which may need the very member that a test is about to stop.
    pub(crate) async fn until_all_serve(&self) {
        until("all serve", || self.nodes.values().all(|node| node.is_serving() && node.status().is_voting)).await;
    }

    pub(crate) async fn end(mut self) {
        while let Some((_, node)) = self.nodes.pop_first() {
            node.stop().await;
        }
    }
}

/// Waits until these members have truncated what is decided by now from their logs. Only a checkpoint that a quorum has
/// signed does that, and busy members may leave out different ones.
pub(crate) async fn until_truncated<'a>(group: &LocalGroup, interval: u64, nodes: impl IntoIterator<Item = &'a Node>) {
    let statuses: Vec<_> = nodes.into_iter().map(Node::status).collect();
    let decided = statuses.iter().map(|status| status.decisions).max().unwrap();
    for status in statuses {
        let folder = group.data_dir(status.member.unwrap()).join(format!("group-{}/checkpoints", status.membership));
        let stable = || {
            let names = std::fs::read_dir(&folder).into_iter().flatten().flatten().map(|entry| entry.file_name());
            names.filter_map(|name| name.to_str()?.strip_prefix("stable-")?.parse::<u64>().ok()).max()
        };
        // Two intervals stay in the log. An idle group takes over two seconds for four, and so long a link keeps the
        // messages for a member that is away, which would catch up by them.
        until("its log is truncated", || stable() > Some(decided + 4 * interval)).await;
    }
}

pub(crate) fn number(result: &[u8]) -> u64 {
    std::str::from_utf8(result).unwrap().parse().unwrap()
}

pub(crate) async fn until(what: &str, mut holds: impl FnMut() -> bool) {
    let waiting = async {
        while !holds() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, waiting).await.unwrap_or_else(|_| panic!("it never came to hold that {what}"));
}

pub(crate) const TIMEOUT: Duration = Duration::from_secs(120);
