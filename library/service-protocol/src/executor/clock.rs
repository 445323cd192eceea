//! The agreed time and the seed of random numbers, computed from the clock readings that members submit for ordering.

use std::collections::BTreeMap;

use mod_smart::codec::{CodecError, Reader, Writer};
use mod_smart::quorum::REPLICAS_MAX;
use mod_smart::{ReplicaId, View};
use sha2::{Digest as _, Sha256};

use crate::command::Reading;

/// The agreed time: the highest clock reading that `f + 1` members have reached. So `f` members can neither advance the
/// time nor hold it back.
#[derive(Clone, Debug, Default)]
pub(super) struct Clock {
    micros: u64,
    seed: [u8; 32],
    /// The highest clock reading of each member, in microseconds since 1970.
    readings: BTreeMap<ReplicaId, u64>,
}

impl Clock {
    pub(super) const fn micros(&self) -> u64 {
        self.micros
    }

    pub(super) const fn seed(&self) -> &[u8; 32] {
        &self.seed
    }

    /// Applies a member's clock reading. Returns whether the reading is that member's latest.
    pub(super) fn note(&mut self, view: &View, reading: &Reading) -> bool {
        self.seed = Sha256::new().chain_update(self.seed).chain_update(reading.nonce).finalize().into();
        // Keep the highest reading, not the last: a faulty member can order the old readings of others again.
        let highest = self.readings.entry(reading.member).or_default();
        let is_latest = reading.micros >= *highest;
        *highest = reading.micros.max(*highest);
        // `f + 1` members are needed even in crash-only mode: a clock may still be wrong, and the time never goes back.
        let is_reached = |micros: &u64| {
            view.is_any_correct(self.readings.iter().filter(|(_, it)| *it >= micros).map(|(it, _)| *it).collect())
        };
        let later = self.readings.values().copied().filter(|micros| *micros > self.micros);
        self.micros = later.filter(is_reached).max().unwrap_or(self.micros);
        is_latest
    }

    pub(super) fn forget_members(&mut self) {
        self.readings.clear();
    }

    pub(super) fn write(&self, writer: &mut Writer) {
        writer.u64(self.micros);
        writer.raw(&self.seed);
        writer.count(self.readings.len());
        for (member, micros) in &self.readings {
            writer.u16(member.0);
            writer.u64(*micros);
        }
    }

    pub(super) fn read(reader: &mut Reader) -> Result<Self, CodecError> {
        let (micros, seed) = (reader.u64()?, reader.array()?);
        let readings = reader.list(REPLICAS_MAX, 10, |reader| Ok((ReplicaId(reader.u16()?), reader.u64()?)))?;
        Ok(Self { micros, seed, readings: readings.into_iter().collect() })
    }
}
