//! Computes until when a channel's TLS authorities vouch for a certificate.
//!
//! Nodes pin each other's keys, so they go on when an authority has expired, while every peer refuses them.

use fabric_channel::{Certificate, ChannelConfig};

/// The earliest expiry among the issuers of the `shown` certificate, which are taken from the orderer organisations and
/// from the intermediates shown with it. `None` if none of them has issued it.
pub(super) fn end_in(config: &ChannelConfig, shown: &[Certificate]) -> Option<i64> {
    end_of_chain(shown.first()?, &[authorities_of(config), intermediates_of(shown)].concat())
}

/// When peers begin to refuse the `shown` certificate because an authority has expired. They trust the channel's
/// intermediates like its roots, so this can be later than the root's expiry.
pub(super) fn refused_from(config: &ChannelConfig, shown: &[Certificate]) -> Option<i64> {
    end_of_trust(shown, &authorities_of(config))
}

/// The first certificate of a file, and then its issuers in that file, which a channel may lack. Roots and unrelated
/// certificates in the file are left out, because they prove nothing.
pub(super) fn path_in(file: &[Certificate]) -> impl Iterator<Item = &Certificate> {
    let intermediates = intermediates_of(file);
    let issuer =
        move |child: &&Certificate| intermediates.iter().copied().find(|it| it.subject_text() == child.issuer_text());
    std::iter::successors(file.first(), issuer).take(file.len())
}

fn authorities_of(config: &ChannelConfig) -> Vec<&Certificate> {
    let organisations = config.msps().iter().filter(|msp| config.is_orderer_msp(msp.id()));
    organisations.flat_map(|msp| msp.tls_roots().iter().chain(msp.tls_intermediates())).collect()
}

/// The intermediate authorities in a presented chain. Self-signed certificates are left out, because presenting a root
/// proves nothing.
fn intermediates_of(shown: &[Certificate]) -> Vec<&Certificate> {
    shown.iter().skip(1).filter(|it| it.issuer_der() != it.subject_der()).collect()
}

fn end_of_chain(leaf: &Certificate, authorities: &[&Certificate]) -> Option<i64> {
    issuers(leaf, authorities).map(Certificate::not_after_unix_s).min()
}

/// Until when some path from the `shown` certificate to a `trusted` authority has no expired issuer.
fn end_of_trust(shown: &[Certificate], trusted: &[&Certificate]) -> Option<i64> {
    let (leaf, intermediates) = (shown.first()?, intermediates_of(shown));
    let by_trusted = |child| Some(issuers(child, trusted).next()?.not_after_unix_s());
    let (mut shown_until, mut end) = (i64::MAX, by_trusted(leaf));
    for intermediate in issuers(leaf, &intermediates) {
        shown_until = shown_until.min(intermediate.not_after_unix_s());
        end = end.max(by_trusted(intermediate).map(|until| until.min(shown_until)));
    }
    end
}

/// The chain of issuers, from the leaf's issuer upwards. If an authority was issued anew, the certificate that lasts
/// longest counts.
fn issuers<'a>(leaf: &Certificate, authorities: &[&'a Certificate]) -> impl Iterator<Item = &'a Certificate> {
    let issuer = |child: &Certificate| {
        let has_key = |it: &Certificate| child.authority_key_id().zip(it.subject_key_id()).is_none_or(|(a, b)| a == b);
        let named = || authorities.iter().filter(|it| it.subject_der() == child.issuer_der());
        // Match authorities by public key too, because a certificate reissued with another tool may give the same key
        // another identifier.
        let candidates = named().filter(|it| named().any(|other| has_key(other) && other.spki_der() == it.spki_der()));
        candidates.max_by_key(|it| it.not_after_unix_s()).copied()
    };
    // Bound the length of the chain, because a root is its own issuer.
    std::iter::successors(issuer(leaf), move |child| issuer(child)).take(authorities.len())
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use rcgen::{CertificateParams, DnType, Issuer, KeyPair};

    use super::*;

    #[test]
    fn a_chain_ends_with_its_first_authority_that_was_not_issued_anew() {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let named = |name: &str, year| {
            let mut params = CertificateParams::default();
            params.distinguished_name.push(DnType::CommonName, name);
            params.not_after = rcgen::date_time_ymd(year, 1, 1);
            params
        };
        let issue = |name, issuer, year| {
            let issued = named(name, year).signed_by(&key, &Issuer::new(named(issuer, year), &key));
            Certificate::from_der(issued.unwrap().der()).unwrap()
        };
        let (leaf, middle) = (issue("leaf", "middle", 2050), issue("middle", "root", 2040));
        let [old, new, other] = [("root", 2030), ("root", 2045), ("other", 2020)].map(|(it, year)| issue(it, it, year));
        assert_eq!(end_of_chain(&leaf, &[&other, &old, &middle]), Some(old.not_after_unix_s()));
        assert_eq!(end_of_chain(&leaf, &[&other, &old, &middle, &new]), Some(middle.not_after_unix_s()));
        assert_eq!(end_of_chain(&leaf, &[&other]), None);

        let (alone, with_middle) = ([leaf.clone()], [leaf, middle.clone(), new.clone()]);
        assert_eq!(end_of_trust(&alone, &[&old, &middle]), Some(middle.not_after_unix_s()), "peers need no root");
        assert_eq!(end_of_trust(&with_middle, &[&old]), Some(old.not_after_unix_s()), "a shown root does not help");
        assert_eq!(end_of_trust(&with_middle, &[&new]), Some(middle.not_after_unix_s()));
        let first_middle = issue("middle", "root", 2025);
        assert_eq!(end_of_trust(&with_middle, &[&new, &first_middle]), Some(middle.not_after_unix_s()));
        assert_eq!(end_of_trust(&with_middle, &[&other]), None);
    }
}
