//! A replicated map with its server and its client. Run it without arguments for its commands.

use std::collections::BTreeMap;
use std::error::Error;
use std::io::Write as _;

use replicated_service::{At, BadState, Bytes, Client, LocalGroup, Node, Service, State};
use serde::{Deserialize, Serialize};

const USAGE: &str = "usage: map FOLDER init | serve ID | lie ID | put KEY VALUE | remove KEY | get KEY | size | keys";

#[derive(Serialize, Deserialize)]
enum Update {
    Put(String, String),
    Remove(String),
}

#[derive(Serialize, Deserialize)]
enum Read {
    Get(String),
    Size,
    Keys,
}

#[derive(Default)]
struct Map {
    /// The map's entries. An ordered map, so that equal maps have equal snapshots.
    entries: BTreeMap<String, String>,
    /// Plays a malicious member, which gives every client a wrong result.
    lies: bool,
}

impl Map {
    fn answer(&self, result: impl Serialize) -> Bytes {
        if self.lies { json("a lie") } else { json(result) }
    }
}

impl Service for Map {
    fn execute(&mut self, operation: Bytes, _: &At) -> Bytes {
        let previous = match serde_json::from_slice(&operation) {
            Ok(Update::Put(key, value)) => self.entries.insert(key, value),
            Ok(Update::Remove(key)) => self.entries.remove(&key),
            Err(_) => return self.answer(Err::<(), _>("no such update")),
        };
        self.answer(previous)
    }

    fn query(&self, operation: Bytes) -> Bytes {
        match serde_json::from_slice(&operation) {
            Ok(Read::Get(key)) => self.answer(self.entries.get(&key)),
            Ok(Read::Size) => self.answer(self.entries.len()),
            Ok(Read::Keys) => self.answer(self.entries.keys().collect::<Vec<_>>()),
            Err(_) => self.answer(Err::<(), _>("no such read")),
        }
    }

    fn snapshot(&self) -> State {
        json(&self.entries).into()
    }

    fn restore(&mut self, state: State) -> Result<(), BadState> {
        self.entries = serde_json::from_slice(&state.to_bytes())?;
        Ok(())
    }
}

fn json(value: impl Serialize) -> Bytes {
    serde_json::to_vec(&value).expect("strings and numbers always have a form in JSON").into()
}

/// Runs one command, and returns what to print.
pub(crate) async fn run(arguments: &[&str]) -> Result<String, Box<dyn Error>> {
    let [folder, command @ ..] = arguments else { return Err(USAGE.into()) };
    let connect = async || Client::connect(LocalGroup::open(folder)?.client()?).await;
    let result = match *command {
        ["init"] => return Ok(format!("{} members", LocalGroup::create(folder, 4)?.membership().members().len())),
        [role @ ("serve" | "lie"), id] => {
            let map = Map { lies: role == "lie", ..Map::default() };
            let node = Node::start(LocalGroup::open(folder)?.node(id.parse()?)?, map).await?;
            let announce = async {
                while !node.status().is_voting {
                    tokio::time::sleep(std::time::Duration::from_millis(50)).await;
                }
                // `println!` would end the member if the reader has gone.
                _ = writeln!(std::io::stdout(), "member {id} votes");
                std::future::pending().await
            };
            return Err(tokio::select! { error = node.failed() => error, never = announce => never }.into());
        }
        ["put", key, value] => connect().await?.invoke(json(Update::Put(key.into(), value.into()))).await?,
        ["remove", key] => connect().await?.invoke(json(Update::Remove(key.into()))).await?,
        ["get", key] => connect().await?.query(json(Read::Get(key.into()))).await?,
        ["size"] => connect().await?.query(json(Read::Size)).await?,
        ["keys"] => connect().await?.query(json(Read::Keys)).await?,
        _ => return Err(USAGE.into()),
    };
    Ok(String::from_utf8(result.into())?)
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    println!("{}", run(&arguments.iter().map(String::as_str).collect::<Vec<_>>()).await?);
    Ok(())
}
