//! Fuzzes the dispatch messages that the frontends of members send each other.

use blockcutter::command::{self, Command};
use bytes::Bytes;
use fabric_proto::ChannelId;
use frontend_shim::links::hint::{Abridged, Hint, Incomplete, reference};
use replica_host::net::framing::Frame;

use crate::fixtures::request;
use crate::outcome::Outcome;
use crate::target::{Heap, Seed, Target};

pub const HINT: Target = Target {
    name: "session_hint",
    about: "a dispatch message of a member's frontend, kind first: what it encodes to is the same message; an \
            abridged request is completed or refused",
    run: hint,
    seeds: hint_seeds,
    heap: Heap::SMALL,
    test_runs: 20_000,
};

fn hint(input: &[u8]) -> Outcome {
    let Some((kind, payload)) = input.split_first() else { return Outcome::refused("nothing") };
    let message = match Hint::decode(Frame { kind: *kind, payload: Bytes::copy_from_slice(payload) }) {
        Ok(Some(message)) => message,
        Ok(None) => return Outcome::refused("another control message"),
        Err(error) => return Outcome::from(Err::<&str, _>(error)),
    };
    let again = Frame { kind: *kind, payload: message.encode().slice(5..) };
    assert_eq!(Hint::decode(again), Ok(Some(message.clone())));
    Outcome::from(match message {
        Hint::Forward(_) => Ok::<_, Incomplete>("a forward"),
        Hint::Copy(_) => Ok("a copy"),
        Hint::Announce(_) => Ok("an announcement"),
        Hint::Abridged(abridged) => {
            abridged.complete(|digest| (*digest == KNOWN).then_some(ENVELOPE)).map(|_| "a completed request")
        }
    })
}

fn hint_seeds() -> Vec<Seed> {
    let channel = ChannelId::new("ch1").expect("a good name");
    let body = |envelopes| command::encode(&[Command::Envelopes { channel: channel.clone(), sequence: 3, envelopes }]);
    let whole = request(1, body(vec![ENVELOPE, ENVELOPE]));
    let messages = [
        ("forward", Hint::Forward(body(vec![ENVELOPE]))),
        ("copy", Hint::Copy(KNOWN)),
        ("announce", Hint::Announce(vec![KNOWN, [2; 32]])),
        ("abridged", Hint::Abridged(Abridged::new(&whole, body(vec![ENVELOPE, reference(&KNOWN)])))),
    ];
    messages.iter().map(|(name, message)| Seed::new(name, message.encode().slice(4..))).collect()
}

const KNOWN: [u8; 32] = [7; 32];
const ENVELOPE: Bytes = Bytes::from_static(b"\x0a\x03one");
