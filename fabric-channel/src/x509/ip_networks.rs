//! The IP networks of a name constraint, searched as Go 1.26 searches them.
//!
//! Go 1.26 sorts networks by their addresses as written, and tests only the neighbour of the address in question. So it
//! may miss a network whose address has bits outside of its mask. This code keeps that flaw, because replicas of all
//! releases must reach the same verdicts on ordered envelopes. The allowlist refuses an update whose validity could
//! depend on such a network.

/// The IP networks of a name constraint, sorted. A network that lies within the one before it is dropped.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Networks {
    version_4: Vec<Network>,
    version_6: Vec<Network>,
}

/// An address and a mask of the same length.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Network {
    base: Vec<u8>,
    mask: Vec<u8>,
}

impl Networks {
    pub(crate) fn new(mut networks: Vec<Network>) -> Self {
        networks.sort();
        let of_length = |length: usize| {
            let mut same: Vec<_> = networks.iter().filter(|it| it.base.len() == length).cloned().collect();
            same.dedup_by(|next, kept| kept.contains(&next.base) && kept.contains(&next.last()));
            same
        };
        Self { version_4: of_length(4), version_6: of_length(16) }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.version_4.is_empty() && self.version_6.is_empty()
    }

    pub(crate) fn contain(&self, address: &[u8]) -> bool {
        let networks = if address.len() == 4 { &self.version_4 } else { &self.version_6 };
        match networks.binary_search_by(|network| network.base[..].cmp(address)) {
            Ok(_) => true,
            Err(behind) => networks.get(behind.saturating_sub(1)).is_some_and(|network| network.contains(address)),
        }
    }
}

impl Network {
    /// Parses an address followed by its mask.
    pub(crate) fn read(content: &[u8]) -> Option<Self> {
        let (base, mask) = content.split_at(content.len() / 2);
        (matches!(content.len(), 8 | 32) && is_mask(mask)).then(|| Self { base: base.to_vec(), mask: mask.to_vec() })
    }

    fn last(&self) -> Vec<u8> {
        self.base.iter().zip(&self.mask).map(|(base, mask)| base | !mask).collect()
    }

    fn contains(&self, address: &[u8]) -> bool {
        let [base, address] = [&self.base, address].map(|it| it.strip_prefix(&VERSION_4_IN_6).unwrap_or(it));
        let mask = &self.mask[self.mask.len() - base.len()..];
        address.len() == base.len()
            && address.iter().zip(base).zip(mask).all(|((it, base), mask)| it & mask == base & mask)
    }
}

/// True for a valid network mask: one bits followed by zero bits.
fn is_mask(mask: &[u8]) -> bool {
    let mut rest = mask.iter().skip_while(|octet| **octet == 0xff);
    rest.next().is_none_or(|octet| octet.leading_ones() + octet.trailing_zeros() >= 8) && rest.all(|octet| *octet == 0)
}

const VERSION_4_IN_6: [u8; 12] = [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn masks_are_ones_before_zeros() {
        assert!(is_mask(&[0xff, 0xf0, 0, 0]) && is_mask(&[0; 4]) && is_mask(&[0xff; 4]));
        assert!(!is_mask(&[0xff, 0xf1, 0, 0]) && !is_mask(&[0xf0, 1, 0, 0]) && !is_mask(&[0, 0xff, 0, 0]));
    }
}
