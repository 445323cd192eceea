//! Fuzzes the decoding of envelopes.

use bytes::Bytes;
use fabric_proto::block::check_entries;
use fabric_proto::{Envelope, EnvelopeOutline, canonical, common, go};

use crate::fixtures::{ENVELOPE as REAL_ENVELOPE, block};
use crate::outcome::Outcome;
use crate::target::{Heap, Seed, Target};

pub const ENVELOPE: Target = Target {
    name: "envelope",
    about: "an envelope: the canonical form is one, and canonicalizing keeps payload and signature",
    run: envelope,
    seeds: || vec![Seed::new("endorser", REAL_ENVELOPE), Seed::new("config", block(0).entries()[0].to_vec())],
    heap: Heap::MEDIUM,
    test_runs: 10_000,
};

fn envelope(input: &[u8]) -> Outcome {
    let bytes = Bytes::copy_from_slice(input);
    let is_canonical = canonical::check_canonical(&bytes).is_ok();
    let canonicalized = canonical::canonicalize(bytes.clone());
    if is_canonical {
        assert_eq!(canonicalized.as_ref(), Ok(&bytes));
    }
    let decoded = Envelope::decode(bytes.clone());
    if let Ok(canonicalized) = &canonicalized {
        assert_eq!(canonical::check_canonical(canonicalized), Ok(()), "canonicalized, and not canonical");
        if let Ok(decoded) = &decoded {
            let again = Envelope::decode(canonicalized.clone()).expect("the canonical form decodes too");
            assert_eq!((again.payload(), again.signature()), (decoded.payload(), decoded.signature()));
        }
    }
    if check_entries(std::slice::from_ref(&bytes)).is_ok() {
        assert!(is_canonical || decoded.as_ref().is_ok_and(Envelope::is_config), "a block that peers refuse");
    }
    if let Some(EnvelopeOutline { header_type, channel_id, size }) = EnvelopeOutline::of(input) {
        let whole = decoded.as_ref().ok().filter(|_| is_canonical);
        assert_eq!(
            whole.map(|it| (it.header_type(), it.channel_id(), it.size())),
            Some((header_type, channel_id, size))
        );
    }
    match decoded {
        Ok(envelope) => {
            assert_eq!(envelope.bytes(), &bytes);
            assert_eq!(envelope.check_canonical().is_ok(), is_canonical);
            compare_with_generated_decoder(&envelope);
            let header = if envelope.signature_header().is_ok() { "signed" } else { "unsigned" };
            Outcome::accepted(format_args!("{header}, {}", if is_canonical { "canonical" } else { "not canonical" }))
        }
        Err(error) => Outcome::refused(error),
    }
}

/// Replicas must read an envelope alike, with or without the fast path.
fn compare_with_generated_decoder(envelope: &Envelope) {
    let outer: common::Envelope = go::decode(envelope.bytes().clone()).expect("an envelope");
    assert_eq!((envelope.payload(), envelope.signature()), (&outer.payload, &outer.signature));
    let payload: common::Payload = go::decode(outer.payload).expect("a payload");
    assert_eq!(envelope.data(), &payload.data);
    let header = payload.header.expect("a header");
    assert_eq!(Ok(envelope.channel_header()), go::decode(header.channel_header).as_ref());
    let signer = Some(header.signature_header).filter(|it| !it.is_empty()).and_then(|it| go::decode(it).ok());
    assert_eq!(envelope.signature_header().ok(), signer.as_ref());
}
