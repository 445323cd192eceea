//! The X.509 extensions on certificate policies. `msp::chain` validates them along a chain.

use std::collections::BTreeSet;

use bytes::Bytes;
use fabric_proto::der::{self, Elements, OBJECT_IDENTIFIER, number, shortest};

/// The policy extensions of one certificate.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct CertificatePolicies {
    pub(crate) named: BTreeSet<Bytes>,
    /// The policy mappings, kept encoded because a parsed list could take many times their size.
    mappings: Bytes,
    /// This field and the next two give the number of further certificates in a chain after which a policy is required,
    /// mappings are inhibited, and `anyPolicy` is inhibited.
    pub(crate) explicit_after: Option<i64>,
    pub(crate) unmapped_after: Option<i64>,
    pub(crate) no_any_after: Option<i64>,
}

impl CertificatePolicies {
    pub(crate) fn read_named(&mut self, mut policies: Elements<'_>) -> Option<()> {
        while !policies.is_empty() {
            let policy = policies.inside(der::SEQUENCE)?.tagged(OBJECT_IDENTIFIER)?.content;
            if !is_policy(policy) || !self.named.insert(Bytes::copy_from_slice(policy)) {
                return None;
            }
        }
        Some(())
    }

    pub(crate) fn read_mappings(&mut self, mut mappings: Elements<'_>) -> Option<()> {
        self.mappings = Bytes::copy_from_slice(mappings.rest());
        while !mappings.is_empty() {
            next_mapping(&mut mappings)?;
        }
        Some(())
    }

    /// The policy mappings: pairs of an issuer's policy and the subject's policy that is equivalent to it.
    pub(crate) fn mappings(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        let mut mappings = Elements::new(&self.mappings);
        std::iter::from_fn(move || next_mapping(&mut mappings))
    }

    pub(crate) fn read_constraints(&mut self, mut constraints: Elements<'_>) -> Option<()> {
        for (tag, after) in [(0x80, &mut self.explicit_after), (0x81, &mut self.unmapped_after)] {
            if constraints.begins_with(tag) {
                *after = Some(number(shortest(constraints.any()?.content)?)?);
            }
        }
        Some(())
    }

    pub(crate) fn read_inhibition(&mut self, mut value: Elements<'_>) -> Option<()> {
        self.no_any_after = Some(number(value.integer()?)?);
        Some(())
    }
}

fn next_mapping<'a>(mappings: &mut Elements<'a>) -> Option<(&'a [u8], &'a [u8])> {
    let mut mapping = mappings.inside(der::SEQUENCE)?;
    Some((mapping.tagged(OBJECT_IDENTIFIER)?.content, mapping.tagged(OBJECT_IDENTIFIER)?.content))
}

/// True for a valid policy identifier. Its components may be of any size, unlike those of other object identifiers.
fn is_policy(oid: &[u8]) -> bool {
    let begins = |at: usize| at == 0 || oid[at - 1] & 0x80 == 0;
    oid.last().is_some_and(|last| last & 0x80 == 0) && !(0..oid.len()).any(|at| begins(at) && oid[at] == 0x80)
}
