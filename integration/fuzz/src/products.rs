//! Inputs in which bounds could multiply: one thing many times, or many things beside a large one.
//!
//! The targets of the corpus do much more than a node, to compare results, and their inputs are small. A *door* does only
//! what a node does with an input, so it is held to the bound that docs/reference/limits.md#memory-and-hashing-for-one-input
//! promises. Its inputs are too large to keep. They are generated: the known products, and ordinary inputs that are
//! inflated at random places.
//!
//! The section below becomes a part of that page.
//!
//! # Inputs that can take more
//!
//! Below level 5, a command of a malicious frontend or member is read although it is past these limits, because earlier
//! releases accept it. At level 5 it is skipped unread. Stored blocks, config blocks with valid signatures from other
//! orderers, and the files of the `channel` tool are read too, so that every chain stays readable. The same parsers read
//! them all, and keep the bound for long lists: the worst known command has 3.7 MiB and takes 77 MiB. Each verifying
//! thread may hold one.
//!
//! `cargo run -p fuzz -- products` prints what the worst known inputs take. The figures here are its counts of allocated
//! and hashed bytes. These cases can take more than the bound:
//!
//! | input | from | takes |
//! |---|---|---|
//! | past the limits, and read as just described: thousands of groups with one member each | a malicious member or frontend | For 0.2 MiB it takes 23 MiB as a block, 26 MiB as an update, and 49 MiB if that is authorised. The limit on the elements of a tree keeps it below 20 times the size plus 56 MiB. |
//! | past the limits, below level 5: too many signatures | a malicious member. From a frontend it is refused unless all but 16 are each by another valid identity | It takes little memory, but hashes 547 MiB for 1.2 MiB, and by calculation 3.3 GiB for 4 MiB. |
//! | past the limits, and read as just described: many certificates under a long authority | a malicious member, or whoever may change a part of the channel | It takes little memory, but hashes the authority once for each certificate: by calculation several GiB for 4 MiB. |
//! | an authorised update | whoever may change a part of the channel | It counts with the configuration that it leads to, which its block holds. With 4 MiB of organisations, that is 5 MiB if the result is invalid and 15 MiB if it is valid. One that lacks signatures takes 1.4 MiB there, and one without effect 6 KiB. |
//! | past the limits, in `channel inspect` | the file that it is given, also a block that holds such an update | The tool decodes each list of a configuration or an update whole, which by calculation takes up to 230 times the size of that list. |

mod admission;
mod certificates;
mod codecs;
mod configurations;
mod large_channel;
mod ordered;
mod texts;
mod tool;

use block_store::body::read_body;
use block_store::fetch::{FetchResponse, FetchedBlock};
use blockcutter::config_block::ConfigBlock;
use bytes::Bytes;
use fabric_channel::{BlockVerifier, bounds, policy_fit};
use fabric_proto::Envelope;
use fabric_proto::common::{BlockMetadata, HeaderType, Metadata};
use fabric_proto::metadata::{last_config_index, parse_signatures_slot};
use fabric_proto::orderer::deliver_response::Type as Response;
use fastrand::Rng;
use frontend_shim::api::client::deliver_response;
use prost::Message as _;
use replica_host::net::framing::Frame;

use self::admission::admit;
use crate::fixtures::{CHAIN, CONFIG, block};
use crate::outcome::Outcome;
use crate::target::{Heap, Seed, Target};
use crate::targets::TARGETS;
use crate::wire::{self, INFLATED_BYTES, field};

/// A target of the corpus as a door, with long lists and lying counts in its seeds.
macro_rules! codec {
    ($name:literal) => {
        Target {
            name: concat!("door_", $name),
            about: "one of our own formats",
            run: |input| (of_corpus($name).run)(input),
            seeds: || codecs::stuffed(of_corpus($name).run, (of_corpus($name).seeds)()),
            heap: Heap::PROMISED,
            test_runs: 0,
        }
    };
}

/// Every door. `seeds` gives its ordinary inputs and its known products, `test_runs` the number of inflated ones.
pub const DOORS: &[Target] = &[
    Target {
        name: "door_update",
        about: "a signed update at admission and in the audit log, on a channel whose policies let everything pass",
        run: update,
        seeds: configurations::updates,
        heap: Heap::PROMISED,
        test_runs: 16,
    },
    Target {
        name: "door_config_block",
        about: "a block with which a channel is joined or opened",
        run: config_block,
        seeds: configurations::blocks,
        heap: Heap::PROMISED,
        test_runs: 32,
    },
    Target {
        name: "door_creator",
        about: "the creator of an envelope, which is read before anybody is authenticated",
        run: creator,
        seeds: certificates::creators,
        heap: Heap::PROMISED,
        test_runs: 2,
    },
    Target {
        name: "door_delivered_block",
        about: "what another orderer answers to a node that follows a channel",
        run: delivered_block,
        seeds: deliveries,
        heap: Heap::PROMISED,
        test_runs: 8,
    },
    Target {
        name: "door_block_data",
        about: "the data of a block that another node pushes or serves",
        run: |input| read_body(&Bytes::copy_from_slice(input)).map(|_| "data").into(),
        seeds: || {
            let ordinary = block(1).data.unwrap_or_default().encode_to_vec();
            vec![Seed::new("real", ordinary), Seed::case("empty-entries", field(1, b"").repeat(2 << 20))]
        },
        heap: Heap::PROMISED,
        test_runs: 4,
    },
    Target {
        name: "door_block_signatures",
        about: "the signatures of a block that another node serves",
        run: block_signatures,
        seeds: signature_slots,
        heap: Heap::PROMISED,
        test_runs: 8,
    },
    Target {
        name: "door_ordered_update",
        about: "an update in a command at level 1, on a channel whose policies let everything pass",
        run: ordered::update,
        seeds: || ordered::bounded(configurations::updates()),
        heap: Heap::PROMISED,
        test_runs: 8,
    },
    Target {
        name: "door_ordered_vote",
        about: "a member's vote to open a channel at level 1",
        run: ordered::vote,
        seeds: || ordered::bounded(configurations::blocks()),
        heap: Heap::PROMISED,
        test_runs: 16,
    },
    Target {
        heap: Heap::ORDERED,
        ..known(
            "door_ordered_excess",
            "an update at level 1 with too many groups or signatures",
            ordered::update,
            || configurations::updates().into_iter().filter(ordered::is_excepted).collect(),
        )
    },
    known("door_large_channel", "a refused update on a large channel", large_channel::update, large_channel::updates),
    known(
        "door_stale_envelopes",
        "envelopes that a large channel refuses when they are executed",
        large_channel::stale_envelopes,
        large_channel::unsigned_envelopes,
    ),
    codec!("protocol_message"),
    codec!("protocol_request"),
    codec!("journal_record"),
    Target {
        // The target puts a frame around every two zeros, so that the journal would be ten times as long as the input.
        seeds: || {
            let Target { run, seeds, .. } = of_corpus("journal_payloads");
            codecs::stuffed(*run, seeds()).into_iter().filter(|input| !input.name.contains("-empty-")).collect()
        },
        ..codec!("journal_payloads")
    },
    codec!("sessions"),
    codec!("checkpoint_certificate"),
    codec!("command_body"),
    codec!("ordering_snapshot"),
    codec!("mesh_frame"),
    codec!("session_frame"),
    codec!("session_hint"),
    codec!("block_reading_frame"),
    known("door_library", "messages, commands and states of the library", codecs::library, || {
        codecs::stuffed(codecs::library, codecs::library_seeds())
    }),
    known(
        "door_fabric_block_file",
        "a file of Fabric's orderer",
        |it| (of_corpus("fabric_block_file").run)(it),
        || {
            // Its length, an empty header, a count of 2^20 + 1, and as many empty entries.
            let front = [0x88, 0x80, 0x40, 0, 0, 0, 0x81, 0x80, 0x40];
            vec![Seed::case("empty-entries", [&front[..], &vec![0; (1 << 20) + 2]].concat())]
        },
    ),
    known("door_tool_inspect", "a block or an update that `channel inspect` shows", tool::inspect, tool::files),
    known("door_tool_explain", "an update that `channel explain` reports on", tool::explain, tool::updates),
    known("door_yaml", "a file of settings", texts::yaml, texts::yaml_texts),
    known("door_toml", "a file of settings", texts::toml, texts::toml_texts),
    known("door_pem", "a file of certificates or keys", texts::pem, texts::pem_texts),
];

/// A door without inflated inputs.
const fn known(name: &'static str, about: &'static str, run: fn(&[u8]) -> Outcome, seeds: fn() -> Vec<Seed>) -> Target {
    Target { name, about, run, seeds, heap: Heap::PROMISED, test_runs: 0 }
}

fn of_corpus(name: &str) -> &'static Target {
    TARGETS.iter().find(|target| target.name == name).expect("a target")
}

/// So many inflated forms of the first of these inputs, which is an ordinary one. The same seed gives the same forms.
pub fn inflated(inputs: &[Seed], seed: u64, runs: usize) -> impl Iterator<Item = Seed> {
    let mut random = Rng::with_seed(seed);
    (0..runs).filter_map(move |run| {
        let bytes = wire::inflate(&mut random, &inputs.first()?.bytes, INFLATED_BYTES)?;
        Some(Seed::case(format_args!("inflated-{run}"), bytes))
    })
}

fn update(input: &[u8]) -> Outcome {
    let envelope = configurations::envelope(HeaderType::ConfigUpdate, input);
    let envelope = Envelope::decode(envelope).expect("our own envelope");
    admit(configurations::present(), &envelope).into()
}

fn config_block(input: &[u8]) -> Outcome {
    let input = Bytes::copy_from_slice(input);
    if let Err(excess) = bounds::check_block(&input) {
        return Outcome::refused(excess);
    }
    let fit = |block: ConfigBlock| policy_fit(&block.config, |set| set.count_ones() > 2);
    ConfigBlock::decode(input).map(fit).map(|_| "a configuration").into()
}

fn creator(input: &[u8]) -> Outcome {
    match certificates::MSPS.deserialise(input) {
        Ok(identity) => identity.validity().map(|()| "a member").into(),
        Err(error) => Outcome::refused(error),
    }
}

fn block_signatures(input: &[u8]) -> Outcome {
    let given = FetchedBlock { number: 1, signatures: Bytes::copy_from_slice(input), body: Bytes::new() };
    let sent = FetchResponse::Block(given).encode();
    match FetchResponse::decode(Frame { kind: sent[4], payload: sent.slice(5..) }) {
        Ok(FetchResponse::Block(given)) => {
            let (header, slots) = (block(1).header.unwrap_or_default(), vec![given.signatures]);
            let verdict = BlockVerifier::new(&CONFIG).verify_signatures(&header, &BlockMetadata { metadata: slots });
            verdict.map(|()| "a certificate").into()
        }
        Ok(other) => panic!("a block is read as {other:?}"),
        Err(error) => Outcome::refused(error),
    }
}

fn delivered_block(input: &[u8]) -> Outcome {
    let input = Bytes::copy_from_slice(input);
    if let Err(excess) = bounds::check_delivered(&input) {
        return Outcome::refused(excess);
    }
    match deliver_response(input).map(|response| response.r#type) {
        Ok(Some(Response::Block(block))) => {
            let verdict = BlockVerifier::new(&CONFIG).verify_block(&block, 1, None);
            Outcome::from(verdict.map(|()| "a block")).and(&last_config_index(&block).into())
        }
        _ => Outcome::refused("no block"),
    }
}

fn deliveries() -> Vec<Seed> {
    let real = field(2, CHAIN[1]);
    let mut inputs = vec![
        Seed::new("real", real.clone()),
        Seed::case("empty-entries", field(2, &field(2, &field(1, b"").repeat((1 << 20) + 1)))),
        Seed::case("merged-blocks", [real, field(2, &field(3, &field(1, b"").repeat(1024))).repeat(1025)].concat()),
    ];
    for Seed { name, bytes } in signature_slots().into_iter().skip(1) {
        let mut block = block(1);
        block.metadata.get_or_insert_default().metadata[0] = bytes.into();
        inputs.push(Seed { name, bytes: field(2, &block.encode_to_vec()) });
    }
    inputs
}

fn signature_slots() -> Vec<Seed> {
    let real = parse_signatures_slot(&block(1).metadata.unwrap_or_default()).expect("real signatures");
    let long = Metadata { value: vec![0; 800 << 10].into(), signatures: vec![real.signatures[0].clone(); 1024] };
    vec![
        Seed::new("real", real.encode_to_vec()),
        Seed::case("empty-signatures", field(2, b"").repeat(500_000)),
        Seed::case("long-value-many-signatures", long.encode_to_vec()),
    ]
}
