//! The time of a block: the median of the clocks that its signers put into their nonces.
//!
//! A block signature covers its signer's nonce, which peers ignore. So the time costs no message. The time depends on
//! the set of signatures, so two copies of one block may have different times. See
//! `docs/concepts.md#the-time-of-a-block`.

use bytes::Bytes;
use fabric_proto::common::{BlockHeader, IdentifierHeader, Metadata, MetadataSignature, SignatureHeader};
use fabric_proto::go;
use fabric_proto::metadata::SignerHeader;
use mod_smart::{FaultModel, GroupId, ReplicaId, View, Voters};

use super::PushVerifier;

/// The reading of a member's clock, in milliseconds since 1970 (UTC).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Reading(pub u64);

/// The time that the clock readings in a block's signatures give together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BlockTime {
    /// The median of the signers' clock readings. With an even count, the earlier of the two middle ones.
    pub median: Reading,
    /// How many signers' clock readings the median was taken from.
    pub clocks: usize,
    /// The time between the earliest and the latest clock reading. Unlike the median, one faulty member can control
    /// this value.
    pub spread_ms: u64,
}

impl Reading {
    /// Encodes this clock reading as the nonce of a block signature: a fixed prefix, the reading and random bytes. The
    /// length differs from the 24 bytes of a nonce without a reading.
    #[must_use]
    pub fn into_nonce(self, random: [u8; NONCE_RANDOM_BYTES]) -> Bytes {
        [&MARKER[..], &self.0.to_be_bytes(), &random].concat().into()
    }

    /// The clock reading in the nonce of a block signature, if there is one. The signature is not verified.
    #[must_use]
    pub fn of(signature: &MetadataSignature) -> Option<Self> {
        let nonce = match SignerHeader::of(signature) {
            SignerHeader::Signature(header) => go::decode::<SignatureHeader>(header).ok()?.nonce,
            SignerHeader::Identifier(header) => go::decode::<IdentifierHeader>(header).ok()?.nonce,
        };
        let (reading, random) = nonce.strip_prefix(MARKER)?.split_first_chunk()?;
        (random.len() == NONCE_RANDOM_BYTES).then_some(Self(u64::from_be_bytes(*reading)))
    }
}

impl BlockTime {
    /// The median of the members' clock readings, using only the first of each member. `None` unless the median lies
    /// between the readings of correct members, whichever `f` members are faulty.
    #[must_use]
    pub fn of_members(view: &View, readings: impl IntoIterator<Item = (ReplicaId, Reading)>) -> Option<Self> {
        let mut counted = Voters::NONE;
        let firsts = readings.into_iter().filter(|(member, _)| view.has(*member) && counted.insert(*member));
        let mut sorted: Vec<_> = firsts.map(|(member, reading)| (reading, member)).collect();
        sorted.sort_unstable();
        let middle = sorted.len().checked_sub(1)? / 2;
        let has_correct = |side: &[(Reading, ReplicaId)]| match view.fault_model() {
            FaultModel::Byzantine => view.is_any_correct(side.iter().map(|(_, member)| *member).collect()),
            FaultModel::Crash => true,
        };
        let spread_ms = sorted.last()?.0.0 - sorted.first()?.0.0;
        let time = Self { median: sorted[middle].0, clocks: sorted.len(), spread_ms };
        (has_correct(&sorted[..=middle]) && has_correct(&sorted[middle..])).then_some(time)
    }

    /// The block time that these signatures claim, for a reader without the channel's configuration. Assumes that the
    /// signatures are valid and distinct, and are the quorum of a group that tolerates as many faults as a quorum of
    /// that size allows (at least one).
    #[must_use]
    pub fn unverified(signatures: &[MetadataSignature]) -> Option<Self> {
        let faults = (signatures.len().saturating_sub(1) / 2).max(1);
        let view = View::flat(GroupId([0; 32]), 3 * faults + 1).ok()?;
        let readings = view.replicas().zip(signatures);
        Self::of_members(&view, readings.filter_map(|(member, signature)| Some((member, Reading::of(signature)?))))
    }
}

impl PushVerifier {
    /// The time of the block with this header: the median of the clock readings in the members' valid signatures.
    ///
    /// On type etcdraft an organisation can issue itself any number of signers, so it counts as one member.
    #[must_use]
    pub fn time_of(&self, header: &BlockHeader, slot0: &Metadata) -> Option<BlockTime> {
        let (der, view) = (header.der(), self.group.view());
        let readings = slot0.signatures.iter().filter_map(|signature| {
            let reading = Reading::of(signature)?;
            let signer = self.blocks.verify_signature(&der, &slot0.value, signature).ok()?;
            let member = if self.names_signers {
                self.member(&signer)?
            } else {
                view.replicas().zip(&self.orderer_msps).find(|(_, msp)| *msp == signer.identity().msp_id())?.0
            };
            Some((member, reading))
        });
        BlockTime::of_members(view, readings)
    }
}

/// How many random bytes follow the clock reading in the nonce of a block signature.
pub const NONCE_RANDOM_BYTES: usize = 16;

/// The prefix of a nonce that carries a clock reading. The last byte is the version of the layout.
const MARKER: &[u8; 4] = b"clk\x01";

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        /// Faulty members sign any number of times, and whoever serves the block picks and orders the signatures.
        #[test]
        fn the_time_is_absent_or_between_two_correct_readings(
            view in views(),
            order in Just((0..13_u16).collect::<Vec<_>>()).prop_shuffle(),
            correct in prop::collection::vec(1_000..2_000_u64, 13),
            served in prop::collection::vec((0..15_u16, prop_oneof![Just(0), Just(u64::MAX), 0..3_000_u64]), 0..20),
        ) {
            let byzantine = if view.fault_model() == FaultModel::Byzantine { view.f() } else { 0 };
            let faulty: Vec<_> = order.into_iter().filter(|id| view.has(ReplicaId(*id))).take(byzantine).collect();
            let is_correct = |id: u16| view.has(ReplicaId(id)) && !faulty.contains(&id);
            let reading = |id: u16, lie| Reading(if is_correct(id) { correct[usize::from(id)] } else { lie });
            let readings = served.iter().map(|&(id, lie)| (ReplicaId(id), reading(id, lie)));
            if let Some(time) = BlockTime::of_members(&view, readings) {
                let honest = || served.iter().filter(|(id, _)| is_correct(*id)).map(|&(id, lie)| reading(id, lie));
                prop_assert!(honest().any(|it| it <= time.median) && honest().any(|it| it >= time.median));
            }
        }

        #[test]
        fn the_readings_of_a_quorum_give_a_time(view in views(), bits in 0..1_u128 << 13) {
            let signers = Voters::from_bits(bits);
            let time = BlockTime::of_members(&view, signers.iter().map(|id| (id, Reading(id.0.into()))));
            prop_assert!(time.is_some() || !view.is_delivery_quorum(signers));
        }
    }

    #[test]
    fn only_a_nonce_with_the_marker_and_the_length_is_a_reading() {
        let nonce = Reading(1_795_230_000_123).into_nonce([9; NONCE_RANDOM_BYTES]);
        assert_eq!(nonce[..13], *b"clk\x01\x00\x00\x01\xa1\xfc\x0b\xe3\xfb\x09");
        assert_eq!(Reading::of(&signed(nonce.clone())), Some(Reading(1_795_230_000_123)));
        let by_creator = SignerHeader::from_creator(Bytes::from_static(b"me"), nonce.clone());
        assert_eq!(Reading::of(&by_creator.into_signature(Bytes::new())), Some(Reading(1_795_230_000_123)));
        let later_version = [b"clk\x02", &nonce[4..]].concat().into();
        for other in [nonce.slice(..24), [&nonce[..], b"x"].concat().into(), later_version, Bytes::new()] {
            assert_eq!(Reading::of(&signed(other)), None);
        }
    }

    #[test]
    fn without_the_configuration_a_few_clocks_among_the_signatures_give_no_time() {
        let time = |readings: &[u64], without: usize| {
            let clocks = readings.iter().map(|ms| signed(Reading(*ms).into_nonce([0; NONCE_RANDOM_BYTES])));
            let signatures: Vec<_> = clocks.chain(vec![signed(Bytes::from_static(&[1; 24])); without]).collect();
            BlockTime::unverified(&signatures)
        };
        assert_eq!(time(&[7, 900, 5], 1), Some(BlockTime { median: Reading(7), clocks: 3, spread_ms: 895 }));
        assert_eq!([time(&[], 0), time(&[7], 0), time(&[7, 8], 1), time(&[7, 8, 9, 9], 1)], [None; 4]);
    }

    fn signed(nonce: Bytes) -> MetadataSignature {
        SignerHeader::from_identifier(1, nonce).into_signature(Bytes::new())
    }

    fn views() -> impl Strategy<Value = View> {
        let (group, first) = (GroupId([0; 32]), |count: usize| (0..count as u16).map(ReplicaId).collect());
        prop_oneof![
            (1..=13_usize).prop_map(move |n| View::flat(group, n).unwrap()),
            (1..=13_usize).prop_map(move |n| View::crash_only(group, n).unwrap()),
            (1..=3_usize, 0..=3_usize).prop_map(move |(f, more)| View::weighted(group, f, more, first(2 * f)).unwrap()),
            (1..=3_usize, 0..=3_usize)
                .prop_map(move |(f, more)| View::crash_only_weighted(group, f, more, first(f)).unwrap()),
        ]
    }
}
