//! Renews a node's certificates.

use std::fs;
use std::path::Path;
use std::time::{Duration, SystemTime};

use integration::crypto_folder::CryptoFolder;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
    SanType,
};

/// Has both authorities of the orderers' organisation certify the keys of a node anew; the new certificates take the
/// place of the old ones in its folder.
pub fn renew(keys: &CryptoFolder, id: u16) {
    let (node, name) = (keys.orderer(id.into()), format!("o{id}.orderer.example.com"));
    let organisation = keys.orderers_msp();
    let organisation = organisation.parent().unwrap();

    let mut enrolment = named(&name);
    enrolment.distinguished_name.push(DnType::OrganizationalUnitName, "orderer");
    let authority = authority(organisation, "ca");
    certify(
        enrolment,
        &node.join("msp/keystore/priv_sk"),
        &authority,
        &node.join(format!("msp/signcerts/{name}-cert.pem")),
    );
    renew_tls(keys, id);
}

/// Replaces a node's TLS key with its certificate, as cert-manager does by default.
pub fn renew_tls_key(keys: &CryptoFolder, id: u16) {
    fs::write(
        keys.orderer(id.into()).join("tls/server.key"),
        KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap().serialize_pem(),
    )
    .unwrap();
    renew_tls(keys, id);
}

/// Gives a node a TLS certificate that is not valid for its address.
pub fn misname_tls(keys: &CryptoFolder, id: u16) {
    let (tls, authority) =
        (keys.orderer(id.into()).join("tls"), authority(keys.orderers_msp().parent().unwrap(), "tlsca"));
    certify(named("elsewhere"), &tls.join("server.key"), &authority, &tls.join("server.crt"));
}

/// Gives a node a TLS certificate from an authority that the channel does not have for TLS.
pub fn misissue_tls(keys: &CryptoFolder, id: u16) {
    let (tls, authority) =
        (keys.orderer(id.into()).join("tls"), authority(keys.orderers_msp().parent().unwrap(), "ca"));
    certify(named("stranger"), &tls.join("server.key"), &authority, &tls.join("server.crt"));
}

/// Lets a node's TLS certificate have ended.
pub fn expire_tls(keys: &CryptoFolder, id: u16) {
    let (tls, authority) =
        (keys.orderer(id.into()).join("tls"), authority(keys.orderers_msp().parent().unwrap(), "tlsca"));
    certify_for(Duration::ZERO, named("expired"), &tls.join("server.key"), &authority, &tls.join("server.crt"));
}

/// Gives a node a valid TLS certificate from an intermediate that has ended, and that only its file has.
pub fn expire_tls_authority(keys: &CryptoFolder, id: u16) {
    let (tls, root) = (keys.orderer(id.into()).join("tls"), authority(keys.orderers_msp().parent().unwrap(), "tlsca"));
    let (mut params, key, now) =
        (named("intermediate"), KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(), SystemTime::now());
    (params.not_before, params.not_after, params.is_ca) =
        (now.into(), now.into(), IsCa::Ca(BasicConstraints::Unconstrained));
    params.use_authority_key_identifier_extension = true;
    let intermediate = params.signed_by(&key, &root).unwrap().pem();
    let (mut leaf, file) = (named(&format!("o{id}.orderer.example.com")), tls.join("server.crt"));
    leaf.subject_alt_names = vec![SanType::IpAddress([127, 0, 0, 1].into())];
    certify(leaf, &tls.join("server.key"), &Issuer::new(params, key), &file);
    fs::write(&file, fs::read_to_string(&file).unwrap() + &intermediate).unwrap();
}

pub fn renew_tls(keys: &CryptoFolder, id: u16) {
    renew_tls_for(keys, id, vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth]);
}

pub fn renew_tls_for(keys: &CryptoFolder, id: u16, usages: Vec<ExtendedKeyUsagePurpose>) {
    let (node, mut tls) = (keys.orderer(id.into()), named(&format!("o{id}.orderer.example.com")));
    tls.subject_alt_names = vec![SanType::IpAddress([127, 0, 0, 1].into())];
    tls.extended_key_usages = usages;
    let authority = authority(keys.orderers_msp().parent().unwrap(), "tlsca");
    certify(tls, &node.join("tls/server.key"), &authority, &node.join("tls/server.crt"));
}

/// Gives a node another enrolment certificate for the same key, with this organizational unit and lifetime.
pub fn enrol(keys: &CryptoFolder, id: u16, unit: Option<&str>, lifetime: Duration) {
    let (msp, name) = (keys.orderer(id.into()).join("msp"), format!("o{id}.orderer.example.com"));
    let mut params = named(&name);
    if let Some(unit) = unit {
        params.distinguished_name.push(DnType::OrganizationalUnitName, unit);
    }
    let authority = authority(keys.orderers_msp().parent().unwrap(), "ca");
    let certificate = msp.join(format!("signcerts/{name}-cert.pem"));
    certify_for(lifetime, params, &msp.join("keystore/priv_sk"), &authority, &certificate);
}

/// Writes a certificate for a node's TLS key that is good for clients alone.
pub fn certify_as_client(keys: &CryptoFolder, id: u16, certificate_file: &Path) {
    let tls = keys.orderer(id.into()).join("tls");
    fs::copy(tls.join("server.crt"), certificate_file).unwrap();
    let mut params = named("client.orderer.example.com");
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    let authority = authority(keys.orderers_msp().parent().unwrap(), "tlsca");
    certify(params, &tls.join("server.key"), &authority, certificate_file);
}

fn authority(organisation: &Path, kind: &str) -> Issuer<'static, KeyPair> {
    let folder = organisation.join(kind);
    let certificate = fs::read_to_string(folder.join(format!("{kind}.orderer.example.com-cert.pem"))).unwrap();
    Issuer::from_ca_cert_pem(&certificate, key(&folder.join("priv_sk"))).unwrap()
}

fn certify(params: CertificateParams, key_file: &Path, authority: &Issuer<'_, KeyPair>, certificate_file: &Path) {
    certify_for(YEAR, params, key_file, authority, certificate_file);
}

fn certify_for(
    lifetime: Duration,
    mut params: CertificateParams,
    key_file: &Path,
    authority: &Issuer<'_, KeyPair>,
    certificate_file: &Path,
) {
    // No certificate is valid before its authority's.
    let now = SystemTime::now();
    (params.not_before, params.not_after) = (now.into(), (now + lifetime).into());
    params.is_ca = IsCa::ExplicitNoCa;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.use_authority_key_identifier_extension = true;
    let certificate = params.signed_by(&key(key_file), authority).unwrap().pem();
    assert_ne!(fs::read_to_string(certificate_file).unwrap(), certificate);
    fs::write(certificate_file, certificate).unwrap();
}

fn key(file: &Path) -> KeyPair {
    KeyPair::from_pem(&fs::read_to_string(file).unwrap()).unwrap()
}

fn named(common_name: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, common_name);
    params
}

pub const YEAR: Duration = Duration::from_secs(365 * 24 * 60 * 60);
