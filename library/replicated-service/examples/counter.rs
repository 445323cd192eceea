//! A counter on four members in one process, which goes on when one of them stops.

use replicated_service::{At, BadState, Bytes, Client, LocalGroup, Node, Service, State};

#[derive(Default)]
struct Counter(u64);

impl Service for Counter {
    fn execute(&mut self, _operation: Bytes, _at: &At) -> Bytes {
        self.0 += 1;
        self.0.to_string().into()
    }

    fn query(&self, _operation: Bytes) -> Bytes {
        self.0.to_string().into()
    }

    fn snapshot(&self) -> State {
        self.0.to_be_bytes().to_vec().into()
    }

    fn restore(&mut self, state: State) -> Result<(), BadState> {
        self.0 = u64::from_be_bytes(state.to_bytes()[..].try_into()?);
        Ok(())
    }
}

#[tokio::main]
pub(crate) async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let folder = std::env::temp_dir().join(format!("counter-{}", std::process::id()));
    let group = LocalGroup::create(&folder, 4)?;
    let mut nodes = Vec::new();
    for id in 1..=4 {
        nodes.push(Node::start(group.node(id)?, Counter::default()).await?);
    }

    let client = Client::connect(group.client()?).await?;
    assert_eq!(client.invoke("increment").await?, "1");
    // A member that does not vote yet counts as the one fault that four tolerate.
    while !nodes.iter().all(|node| node.status().is_voting) {
        tokio::time::sleep(std::time::Duration::from_millis(10)).await;
    }
    nodes.remove(0).stop().await;
    assert_eq!(client.invoke("increment").await?, "2");
    println!("the counter is at {:?}, with one member stopped", client.query("read").await?);

    for node in nodes {
        node.stop().await;
    }
    Ok(std::fs::remove_dir_all(folder)?)
}
