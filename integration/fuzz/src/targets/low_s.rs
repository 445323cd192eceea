//! Fuzzes the low-S normalisation of ECDSA signatures.

use fabric_proto::common::{Metadata, MetadataSignature};
use fabric_proto::low_s::{Curve, is_low_s, to_low_s};
use fabric_proto::metadata::parse_signatures_slot;

use crate::fixtures::block;
use crate::outcome::Outcome;
use crate::target::{Heap, Seed, Target};

pub const LOW_S: Target = Target {
    name: "low_s",
    about: "an ECDSA signature: what is normalised is normal, and stays so",
    run: low_s,
    seeds: || vec![Seed::new("real", real_signature(1)), Seed::new("another", real_signature(2))],
    heap: Heap::SMALL,
    test_runs: 10_000,
};

fn low_s(input: &[u8]) -> Outcome {
    let outcomes = [Curve::P256, Curve::P384].map(|curve| {
        let normal = to_low_s(curve, input);
        assert_eq!(normal.is_ok(), is_low_s(curve, input).is_ok());
        if let Ok(normal) = &normal {
            assert_eq!(is_low_s(curve, normal), Ok(true));
            assert_eq!(to_low_s(curve, normal).as_ref(), Ok(normal));
        }
        Outcome::from(normal.map(|normal| if normal == input { "as it was" } else { "normalised" }))
    });
    let [p256, p384] = outcomes;
    p256.and(&p384)
}

/// The first signature of a real block.
fn real_signature(number: usize) -> Vec<u8> {
    let metadata = block(number).metadata.unwrap_or_default();
    let Metadata { signatures, .. } = parse_signatures_slot(&metadata).expect("a real block");
    signatures.first().map(|MetadataSignature { signature, .. }| signature.to_vec()).unwrap_or_default()
}
