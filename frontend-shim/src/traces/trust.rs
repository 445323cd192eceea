//! Trusts a collector whose own certificate is listed as the authority, as OpenSSL and Go do.
//!
//! `openssl req -x509` marks its certificates as authorities, and the Web PKI refuses those for a server.

use std::sync::Arc;

use fabric_channel::Certificate;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};

/// Makes a TLS client accept a server whose own certificate is in `listed`, as well as one whose certificate a listed
/// authority has issued.
pub(super) fn accept_listed(config: &mut ClientConfig, listed: Vec<CertificateDer<'static>>) -> anyhow::Result<()> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(listed.iter().cloned());
    let issued = WebPkiServerVerifier::builder_with_provider(roots.into(), config.crypto_provider().clone()).build()?;
    config.dangerous().set_certificate_verifier(Arc::new(ListedOrIssued { listed, issued }));
    Ok(())
}

#[derive(Debug)]
struct ListedOrIssued {
    listed: Vec<CertificateDer<'static>>,
    issued: Arc<WebPkiServerVerifier>,
}

impl ServerCertVerifier for ListedOrIssued {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if !self.listed.contains(end_entity) {
            return self.issued.verify_server_cert(end_entity, intermediates, name, ocsp, now);
        }
        let ends = Certificate::from_der(end_entity).map_err(|_| CertificateError::BadEncoding)?.not_after_unix_s();
        if u64::try_from(ends).unwrap_or(0) < now.as_secs() {
            return Err(CertificateError::Expired.into());
        }
        verify_server_name(&ParsedCertificate::try_from(end_entity)?, name).map(|()| ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.issued.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.issued.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.issued.supported_verify_schemes()
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair};
    use replica_host::tls::identity::TlsIdentity;
    use replica_host::tls::{self, ClientAuth, ServerTrust};

    use super::*;

    fn self_signed(name: &str, until: i32) -> TlsIdentity {
        let (mut params, key) = (
            CertificateParams::new([name.to_owned()]).unwrap(),
            KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
        );
        (params.is_ca, params.not_after) =
            (IsCa::Ca(BasicConstraints::Unconstrained), rcgen::date_time_ymd(until, 1, 1));
        TlsIdentity::from_pem(params.self_signed(&key).unwrap().der(), &key.serialize_der()).unwrap()
    }

    async fn is_accepted(server: &TlsIdentity, listed: &TlsIdentity) -> bool {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (address, listed) = (listener.local_addr().unwrap().to_string(), listed.chain().to_vec());
        let serving = tls::server_config(server, &[tls::ALPN_GRPC], ClientAuth::Requested).unwrap();
        tokio::spawn(async move { tls::accept(listener.accept().await?.0, serving).await });
        let mut config = tls::client_config(None, tls::ALPN_GRPC, ServerTrust::Authorities(listed.clone())).unwrap();
        accept_listed(Arc::make_mut(&mut config), listed).unwrap();
        tls::dial(&address, config).await.is_ok()
    }

    #[tokio::test]
    async fn a_listed_certificate_is_accepted_for_its_name_until_it_expires() {
        let (good, expired) = (self_signed("127.0.0.1", 4000), self_signed("127.0.0.1", 2020));
        let misnamed = self_signed("elsewhere", 4000);
        assert!(is_accepted(&good, &good).await);
        assert!(!is_accepted(&expired, &expired).await && !is_accepted(&misnamed, &misnamed).await);
        assert!(!is_accepted(&self_signed("127.0.0.1", 4000), &good).await);
    }
}
