//! Which TLS certificates belong to an organization over the lifetime of its authorities.

use bytes::Bytes;
use fabric_channel::{Certificate, Msp, MspVersion};
use fabric_proto::msp::{FabricMspConfig, MspConfig};
use prost::Message as _;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
    SerialNumber, date_time_ymd,
};

/// A TLS authority that goes by one name and key, whatever its certificates.
struct Authority {
    issuer: Issuer<'static, KeyPair>,
}

impl Authority {
    fn new() -> Self {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, "tlsca");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        Self { issuer: Issuer::new(params, KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap()) }
    }

    /// The authority's own certificate, valid for these years.
    fn root(&self, from: i32, until: i32) -> Bytes {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, "tlsca");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        params.serial_number = Some(SerialNumber::from(u64::from(from.unsigned_abs())));
        (params.not_before, params.not_after) = (date_time_ymd(from, 1, 1), date_time_ymd(until, 1, 1));
        params.self_signed(self.issuer.key()).unwrap().pem().into()
    }

    /// A certificate issued in 2025 for these purposes.
    fn issue(&self, usages: &[ExtendedKeyUsagePurpose]) -> Certificate {
        let mut params = CertificateParams::new(vec!["localhost".to_owned()]).unwrap();
        params.extended_key_usages = usages.to_vec();
        (params.not_before, params.not_after) = (date_time_ymd(2025, 1, 1), date_time_ymd(2026, 1, 1));
        let certificate =
            params.signed_by(&KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(), &self.issuer).unwrap();
        Certificate::from_der(certificate.der()).unwrap()
    }
}

fn organization(tls_root_certs: Vec<Bytes>) -> Msp {
    let definition = FabricMspConfig {
        name: "OrdererMSP".to_owned(),
        root_certs: vec![Authority::new().root(2000, 2100)],
        tls_root_certs,
        ..FabricMspConfig::default()
    };
    let config = MspConfig { config: definition.encode_to_vec().into(), ..MspConfig::default() };
    Msp::from_config(&config, MspVersion::V1_0).unwrap()
}

#[test]
fn a_renewed_tls_root_vouches_beside_the_old_one_and_alone() {
    let authority = Authority::new();
    let (old, renewed) = (authority.root(2020, 2030), authority.root(2024, 2034));
    let after_the_leaf = authority.root(2026, 2036);
    let leaf = authority.issue(&[ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth]);
    for roots in [vec![old.clone()], vec![old, renewed.clone()], vec![renewed], vec![after_the_leaf]] {
        assert!(organization(roots.clone()).has_issued_tls(&leaf), "{} roots", roots.len());
    }
}

#[test]
fn certificates_for_clients_for_servers_and_for_any_purpose_belong_to_the_organization() {
    let authority = Authority::new();
    let organization = organization(vec![authority.root(2020, 2030)]);
    for usages in [&[ExtendedKeyUsagePurpose::ClientAuth][..], &[ExtendedKeyUsagePurpose::ServerAuth], &[]] {
        assert!(organization.has_issued_tls(&authority.issue(usages)), "{usages:?}");
    }
    assert!(!organization.has_issued_tls(&authority.issue(&[ExtendedKeyUsagePurpose::CodeSigning])));
    assert!(!organization.has_issued_tls(&Authority::new().issue(&[])), "the same name, another key");
}
