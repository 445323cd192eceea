//! When the TLS authorities of a channel cease to vouch for a certificate.
//!
//! Nodes pin each other's keys, so they go on when an authority has expired, while every peer refuses them.

use fabric_channel::{Certificate, ChannelConfig};

/// By the authorities of the orderer organisations. None if they have not issued it.
pub(super) fn end_in(config: &ChannelConfig, leaf: &Certificate) -> Option<i64> {
    let organisations = config.msps().iter().filter(|msp| config.is_orderer_msp(msp.id()));
    let authorities = organisations.flat_map(|msp| msp.tls_roots().iter().chain(msp.tls_intermediates()));
    end_of_chain(leaf, &authorities.collect::<Vec<_>>())
}

/// Of an authority that was issued anew, the certificate that lasts longest counts.
fn end_of_chain(leaf: &Certificate, authorities: &[&Certificate]) -> Option<i64> {
    let issuer = |child: &Certificate| {
        let has_key = |it: &Certificate| child.authority_key_id().zip(it.subject_key_id()).is_none_or(|(a, b)| a == b);
        let candidates = authorities.iter().filter(|it| it.subject_der() == child.issuer_der() && has_key(it));
        candidates.max_by_key(|it| it.not_after_unix_s()).copied()
    };
    // A root is its own issuer.
    let chain = std::iter::successors(issuer(leaf), |child| issuer(child)).take(authorities.len());
    chain.map(Certificate::not_after_unix_s).min()
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use rcgen::{CertificateParams, DnType, Issuer, KeyPair};

    use super::*;

    #[test]
    fn a_chain_ends_with_its_first_authority_that_was_not_issued_anew() {
        let key = KeyPair::generate().unwrap();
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
    }
}
