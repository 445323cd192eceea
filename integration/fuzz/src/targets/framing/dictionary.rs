//! Fuzzes the packing of certificates.

use replica_host::dictionary::{Packer, UNPACKED_BYTES_MAX, Unpacker, unpacked_length};

use crate::outcome::Outcome;
use crate::target::{Heap, Seed, Target};

pub const DICTIONARY: Target = Target {
    name: "dictionary",
    about: "bytes with certificates as numbers: they unpack to the length that they announce, and any bytes that are \
            packed come back exactly",
    run: dictionary,
    seeds: || {
        let mut packed = Vec::new();
        Packer::default().pack(&include_bytes!("../../../data/keys/Org1.admin.pem").repeat(2), 0, &mut packed);
        vec![Seed::new("one-certificate-twice", packed)]
    },
    heap: Heap { base: UNPACKED_BYTES_MAX + (64 << 10), per_byte: 16 },
    test_runs: 5_000,
};

fn dictionary(input: &[u8]) -> Outcome {
    let (mut packer, mut unpacker, mut stream) = (Packer::default(), Unpacker::default(), Vec::new());
    for _ in 0..2 {
        let (start, mut original) = (stream.len(), Vec::new());
        if packer.pack(input, start as u64, &mut stream) {
            assert_eq!(unpacker.unpack(&stream[start..], start as u64, &mut original), Ok(()));
            assert_eq!(original, input, "other bytes come back");
        }
    }
    let mut output = Vec::new();
    let unpacked = Unpacker::default().unpack(input, 0, &mut output);
    let announced = unpacked_length(input).unwrap_or(0);
    assert!(output.len() <= announced && (unpacked.is_err() || output.len() == announced), "not the announced length");
    match unpacked {
        Ok(()) => Outcome::accepted(if output.len() > input.len() { "with numbers" } else { "without numbers" }),
        Err(error) => Outcome::refused(error),
    }
}
