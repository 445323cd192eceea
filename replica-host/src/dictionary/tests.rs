//! Packed bytes come back exactly, and neither end exceeds its bounds.

use proptest::collection::vec;
use proptest::prelude::*;

use super::*;

/// Text of this length in the form of a certificate. It differs for each seed.
pub(crate) fn certificate(seed: u64, bytes: usize) -> Vec<u8> {
    let mut random = fastrand::Rng::with_seed(seed);
    let text: Vec<u8> = (BEGIN.len() + END.len()..bytes).map(|_| random.alphanumeric() as u8).collect();
    [BEGIN, &text, END].concat()
}

/// Both ends of a stream, and all that went through it.
#[derive(Default)]
struct Stream {
    packer: Packer,
    unpacker: Unpacker,
    file: Vec<u8>,
    sent: Vec<(Range<usize>, Vec<u8>)>,
}

impl Stream {
    /// Returns the packed length, if the input was packed.
    fn send(&mut self, input: &[u8]) -> Option<usize> {
        let start = self.file.len();
        if !self.packer.pack(input, start as u64, &mut self.file) {
            assert_eq!(self.file.len(), start);
            return None;
        }
        let (packed, mut output) = (&self.file[start..], Vec::new());
        assert_eq!(unpacked_length(packed), Ok(input.len()));
        self.unpacker.unpack(packed, start as u64, &mut output).unwrap();
        assert_eq!(output, input);
        assert!(packed.len() <= input.len() + input.len() / 32 + 8, "{} for {}", packed.len(), input.len());
        self.sent.push((start..self.file.len(), output));
        Some(packed.len())
    }

    fn read(&self, unpacker: &mut Unpacker, at: Range<usize>) -> Result<Vec<u8>, UnpackError> {
        let read = |at: u64| Ok(self.file.iter().skip(at as usize).take(DEFINITION_BYTES_MAX).copied().collect());
        let mut output = Vec::new();
        unpacker.unpack_from_file(&self.file[at.clone()], at.start as u64, &mut output, read).map(|()| output)
    }

    fn assert_readable_backwards(&self) {
        let mut unpacker = Unpacker::default();
        for (at, input) in self.sent.iter().rev() {
            assert_eq!(self.read(&mut unpacker, at.clone()).as_ref(), Ok(input));
        }
    }
}

#[test]
fn a_real_certificate_takes_a_few_bytes_from_its_second_use_on() {
    let pem = rcgen::generate_simple_self_signed(["client".to_owned()]).unwrap().cert.pem();
    let input = [b"before", pem.as_bytes(), b"after"].concat();
    let mut stream = Stream::default();
    assert!(stream.send(&input).unwrap() > input.len());
    assert_eq!(stream.send(&input), Some(2 + 7 + 1 + 7));
}

#[test]
fn the_packed_form_is_pinned() {
    let (one, mut output) = ([BEGIN, &[b'A'; 332], END].concat(), Vec::new());
    assert!(Packer::default().pack(&[b"a", &one[..], b"bc", &one].concat(), 200, &mut output));
    let sum = crc32c::crc32c_append(205, &one).to_be_bytes();
    assert_eq!(output, [&[0x83, 6, 1, b'a', 0, 1, 0x80], &sum[..], &one, &[2, b'b', b'c', 0xcd, 1, 0]].concat());
}

#[test]
fn only_certificates_and_input_within_the_bounds_are_packed() {
    let mut stream = Stream::default();
    let lengths = [383, 384, 4096, 4097];
    assert_eq!(lengths.map(|bytes| stream.send(&certificate(1, bytes)).is_some()), [false, true, true, false]);
    for input in [Vec::new(), vec![7; 5000], BEGIN.repeat(1000), END.repeat(1000)] {
        assert_eq!(stream.send(&input), None);
    }
    let mut long = certificate(1, 800);
    long.resize(UNPACKED_BYTES_MAX, 0);
    assert!(stream.send(&long).is_some());
    long.push(0);
    assert_eq!(stream.send(&long), None);
}

#[test]
fn both_ends_forget_at_the_same_point_and_stay_within_their_bound() {
    let (mut stream, frequent) = (Stream::default(), certificate(0, 800));
    let mut twin = certificate(1, 3000);
    let mut definitions = 0;
    for seed in 2..400 {
        // The twin has the look-up key of the certificate before, and replaces that one in the packer only.
        twin[100..108].copy_from_slice(format!("{seed:08}").as_bytes());
        stream.send(&[&certificate(seed, 1000)[..], &twin].concat());
        definitions += usize::from(stream.send(&frequent).unwrap() > 10);
        let held = stream.unpacker.known.entries.values().map(|known| known.bytes.len()).sum::<usize>();
        assert!(held <= DICTIONARY_BYTES_MAX && held == stream.packer.known.bytes);
    }
    assert_eq!(definitions, 4, "once, and once after each of three resets");
    stream.assert_readable_backwards();
}

#[test]
fn the_point_of_forgetting_is_the_one_that_other_releases_count_with() {
    for (total, is_forgotten) in [(512 << 10, false), ((512 << 10) + 1, true)] {
        let mut stream = Stream::default();
        let lengths = [4096; 127].into_iter().chain([1000, total - 127 * 4096 - 1000]);
        for (seed, bytes) in (0..).zip(lengths) {
            stream.send(&certificate(seed, bytes));
        }
        assert_eq!(stream.send(&certificate(0, 4096)).unwrap() > 4096, is_forgotten);
    }
}

#[test]
fn a_damaged_definition_is_never_used() {
    let mut stream = Stream::default();
    let defined = stream.send(&certificate(1, 400)).unwrap();
    stream.send(&certificate(1, 400));
    for at in 4..defined - 1 {
        stream.file[at] ^= 1;
        let read = stream.read(&mut Unpacker::default(), defined..stream.file.len());
        assert_eq!(read, Err(UnpackError::Undefined(4)), "byte {at}");
        stream.file[at] ^= 1;
    }
}

#[test]
fn numbers_expand_to_no_more_than_was_announced() {
    let mut stream = Stream::default();
    stream.send(&certificate(1, 4000));
    for (announced, why) in [(10_000, "longer than announced"), (UNPACKED_BYTES_MAX + 1, "a length is out of range")] {
        let (mut packed, mut output) = (Vec::new(), Vec::new());
        push_number(&mut packed, announced as u64);
        packed.extend([0, 4].repeat(100_000));
        assert_eq!(stream.unpacker.unpack(&packed, 5000, &mut output), Err(UnpackError::Malformed(why)));
        assert!(output.capacity() <= 10_000);
    }
}

/// Certificates that repeat, parts of certificates, and other bytes.
fn input() -> impl Strategy<Value = Vec<u8>> {
    let whole = || (0..3_u64, prop_oneof![Just(383), Just(384), Just(800), Just(4096)]);
    let piece = prop_oneof![
        3 => whole().prop_map(|(seed, bytes)| certificate(seed, bytes)),
        1 => (whole(), 0..383_usize).prop_map(|((seed, bytes), cut)| certificate(seed, bytes).split_off(cut)),
        1 => (whole(), 0..383_usize, any::<u8>()).prop_map(|((seed, bytes), at, byte)| {
            let mut changed = certificate(seed, bytes);
            changed[at] = byte;
            changed
        }),
        1 => prop_oneof![Just(BEGIN.to_vec()), Just(END.to_vec())],
        2 => vec(any::<u8>(), 0..200),
    ];
    vec(piece, 0..6).prop_map(|pieces| pieces.concat())
}

proptest! {
    #[test]
    fn any_bytes_come_back_in_order_and_by_position(inputs in vec(input(), 1..6)) {
        let mut stream = Stream::default();
        for input in &inputs {
            stream.send(input);
        }
        stream.assert_readable_backwards();
    }

    #[test]
    fn changed_bytes_give_an_error_or_the_announced_length(
        input in input(),
        changes in vec((prop_oneof![0..12_usize, any::<usize>()], any::<u8>()), 1..4),
        cut in 0..3_usize,
    ) {
        let (mut packed, mut output) = (Vec::new(), Vec::new());
        Packer::default().pack(&[certificate(0, 800), input].concat(), 0, &mut packed);
        packed.truncate(packed.len() - cut);
        for (at, byte) in changes {
            let at = at % packed.len();
            packed[at] = byte;
        }
        let unpacked = Unpacker::default().unpack(&packed, 0, &mut output);
        let announced = unpacked_length(&packed).unwrap_or(0);
        prop_assert!(output.len() <= announced && (unpacked.is_err() || output.len() == announced));
    }
}
