//! Handshakes with the kinds of certificates that people make by hand. The verdicts are those of Fabric's orderer.
#![allow(clippy::unwrap_used)]

use fabric_proto::der::{self, Elements};
use rcgen::{BasicConstraints, CertificateParams, ExtendedKeyUsagePurpose, IsCa, KeyPair, SigningKey as _};
use replica_host::tls::identity::TlsIdentity;
use replica_host::tls::{self, ClientAuth, ServerTrust, TrustedClients};
use rustls::sign::{CertifiedKey, SingleCertAndKey};

use super::*;

struct Made {
    params: CertificateParams,
    key: KeyPair,
    der: Vec<u8>,
}

fn made(issuer: Option<&Made>, change: impl Fn(&mut CertificateParams)) -> Made {
    let (mut params, key) =
        (CertificateParams::default(), KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap());
    params.distinguished_name.push(rcgen::DnType::CommonName, hex::encode(&key.public_key_raw()[1..9]));
    params.is_ca = IsCa::ExplicitNoCa;
    change(&mut params);
    let certificate = match issuer {
        Some(issuer) => params.signed_by(&key, &rcgen::Issuer::from_params(&issuer.params, &issuer.key)),
        None => params.self_signed(&key),
    };
    Made { der: certificate.unwrap().der().to_vec(), params, key }
}

/// Makes an X.509 certificate of version 1, which has neither a version field nor extensions.
fn of_version_1(issuer: Option<&Made>) -> Made {
    let mut made = made(issuer, plain);
    let mut parts = Elements::new(&made.der).inside(der::SEQUENCE).unwrap();
    let mut fields = parts.inside(der::SEQUENCE).unwrap();
    let fields: Vec<_> = std::iter::from_fn(|| fields.any()).skip(1).take(6).map(|field| field.raw).collect();
    let signed = der::write(der::SEQUENCE, &fields.concat());
    let signature = [vec![0], issuer.unwrap_or(&made).key.sign(&signed).unwrap()].concat();
    let parts = [&signed, parts.any().unwrap().raw, &der::write(der::BIT_STRING, &signature)].concat();
    made.der = der::write(der::SEQUENCE, &parts);
    made
}

fn plain(_: &mut CertificateParams) {}

fn authority(params: &mut CertificateParams) {
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
}

fn expired_authority(params: &mut CertificateParams) {
    authority(params);
    params.not_after = rcgen::date_time_ymd(2020, 1, 1);
}

fn for_servers(params: &mut CertificateParams) {
    authority(params);
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
}

/// Presents a chain with a key that need not be its own, in TLS 1.2 and in TLS 1.3.
async fn is_served(root: &Made, chain: &[&Made], key: &KeyPair) -> bool {
    let server = of_version_1(None);
    let server = TlsIdentity::from_pem(&server.der, &server.key.serialize_der()).unwrap();
    let roots = tls::identity::parse_certificates(&root.der).unwrap();
    let trusted = TrustedClients::new(&roots, Vec::new()).unwrap().verifying_with(as_fabric);
    let listening = tls::server_config(&server, &[tls::ALPN_GRPC], ClientAuth::Required(Arc::new(trusted))).unwrap();
    let mut dialling = tls::client_config(None, tls::ALPN_GRPC, ServerTrust::Pinned(server.spki().unwrap())).unwrap();
    let provider = dialling.crypto_provider().clone();
    let key = provider.key_provider.load_private_key(key.serialize_der().try_into().unwrap()).unwrap();
    let chain = chain.iter().map(|made| made.der.clone().into()).collect();
    let presented = Arc::new(SingleCertAndKey::from(CertifiedKey::new(chain, key)));
    Arc::make_mut(&mut dialling).client_auth_cert_resolver = presented.clone();

    let old_server = made(None, |params| {
        params.subject_alt_names = vec![rcgen::SanType::DnsName("localhost".try_into().unwrap())];
    });
    let mut old_listening = rustls::ServerConfig::clone(&listening);
    let old_key = provider.key_provider.load_private_key(old_server.key.serialize_der().try_into().unwrap()).unwrap();
    old_listening.cert_resolver =
        Arc::new(SingleCertAndKey::from(CertifiedKey::new(vec![old_server.der.clone().into()], old_key)));
    let mut old_roots = rustls::RootCertStore::empty();
    old_roots.add(old_server.der.into()).unwrap();
    let old = rustls::ClientConfig::builder_with_provider(provider).with_protocol_versions(&[&rustls::version::TLS12]);
    let old_dialling = old.unwrap().with_root_certificates(old_roots).with_client_cert_resolver(presented);

    let mut verdicts = Vec::new();
    for (listening, dialling) in [(listening, dialling), (Arc::new(old_listening), Arc::new(old_dialling))] {
        let (near, far) = tokio::io::duplex(1 << 16);
        let dialled = tokio_rustls::TlsConnector::from(dialling).connect("localhost".try_into().unwrap(), near);
        verdicts.push(tokio::join!(tls::accept(far, listening), dialled).0.is_ok());
    }
    assert_eq!(verdicts[0], verdicts[1], "the versions of TLS differ");
    verdicts[0]
}

#[tokio::test(start_paused = true)]
async fn a_certificate_that_is_listed_itself_is_accepted_if_it_is_valid_for_clients() {
    let (root, stranger) = (made(None, authority), made(None, authority));
    for listed in [made(None, authority), made(None, plain), of_version_1(None), made(Some(&root), plain)] {
        assert!(is_served(&listed, &[&listed], &listed.key).await);
        assert!(!is_served(&listed, &[&listed], &stranger.key).await, "without its key");
        assert!(!is_served(&listed, &[&stranger], &stranger.key).await);
    }
    let critical = |params: &mut CertificateParams| {
        params.custom_extensions = vec![rcgen::CustomExtension::from_oid_content(&[1, 2, 3, 4], vec![5, 0])];
        params.custom_extensions[0].set_criticality(true);
    };
    for listed in [made(None, expired_authority), made(None, for_servers), made(None, critical)] {
        assert!(!is_served(&listed, &[&listed], &listed.key).await);
    }
}

#[tokio::test(start_paused = true)]
async fn an_issued_certificate_may_be_of_version_1_or_an_authority() {
    for root in [made(None, authority), of_version_1(None)] {
        for client in [made(Some(&root), plain), made(Some(&root), authority), of_version_1(Some(&root))] {
            assert!(is_served(&root, &[&client], &client.key).await);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_valid_authority_issues_certificates() {
    for root in [made(None, plain), made(None, expired_authority), made(None, for_servers)] {
        let client = made(Some(&root), plain);
        assert!(!is_served(&root, &[&client], &client.key).await);
    }
    let root = made(None, authority);
    for (middle, may_issue) in
        [(made(Some(&root), authority), true), (made(Some(&root), plain), false), (of_version_1(Some(&root)), false)]
    {
        let client = made(Some(&middle), plain);
        assert_eq!(is_served(&root, &[&client, &middle], &client.key).await, may_issue);
    }
}

/// This limit is stricter than Fabric's, whose search for a chain goes on for up to 100 checks.
#[tokio::test(start_paused = true)]
async fn a_client_has_at_most_ten_of_its_intermediates_tried() {
    let mut authorities = vec![made(None, authority)];
    for intermediates in 1..=11 {
        authorities.push(made(authorities.last(), authority));
        let client = made(authorities.last(), plain);
        let chain: Vec<_> = [&client].into_iter().chain(authorities.iter().rev()).collect();
        assert_eq!(is_served(&authorities[0], &chain, &client.key).await, intermediates <= 10, "{intermediates}");
    }
}
