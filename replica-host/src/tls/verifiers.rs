//! The certificate verifiers that rustls calls during a handshake.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::CryptoProvider;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, OtherError, SignatureScheme};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};

use super::delegation::presented_owner;
use super::error::TlsError;
use super::spki::{Spki, presented};
use super::trusted_clients::TrustedClients;

/// What the listener requires of a client during the handshake.
#[derive(Clone, Debug)]
pub enum ClientAuth {
    /// Requests a certificate, and accepts any whose key the client holds, or none. The caller verifies it afterwards.
    Requested,
    /// A certificate that is presented must be one that [`TrustedClients`] accepts; a client need not present one.
    VerifiedIfPresented(Arc<TrustedClients>),
    /// A certificate that [`TrustedClients`] accepts must be presented.
    Required(Arc<TrustedClients>),
}

/// The part of a certificate verifier that no policy changes: does the key sign this handshake? Only the key is
/// taken from the certificate, because the functions of rustls that take a certificate refuse those of version 1.
macro_rules! handshake_signatures {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, rustls::Error> {
            verify_tls12_signature(&self.provider, message, &presented(certificate)?, signature)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, rustls::Error> {
            let algorithms = &self.provider.signature_verification_algorithms;
            let key = presented(certificate)?;
            rustls::crypto::verify_tls13_signature_with_raw_key(message, &key.der()[..].into(), signature, algorithms)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            self.provider.signature_verification_algorithms.supported_schemes()
        }
    };
}

/// Verifies a TLS 1.2 handshake signature. There a scheme does not fix the curve, so each of its algorithms is tried.
fn verify_tls12_signature(
    provider: &CryptoProvider,
    message: &[u8],
    key: &Spki,
    signed: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, rustls::Error> {
    let der = key.der()[..].into();
    let key = webpki::RawPublicKeyEntity::try_from(&der).map_err(|_| CertificateError::BadEncoding)?;
    let schemes = provider.signature_verification_algorithms.mapping.iter();
    let mut algorithms = schemes.filter(|(scheme, _)| *scheme == signed.scheme).flat_map(|(_, algorithms)| *algorithms);
    let is_signed = algorithms.any(|algorithm| key.verify_signature(*algorithm, message, signed.signature()).is_ok());
    if is_signed { Ok(HandshakeSignatureValid::assertion()) } else { Err(CertificateError::BadSignature.into()) }
}

#[derive(Debug)]
pub(super) struct ClientVerifier {
    pub(super) provider: Arc<CryptoProvider>,
    pub(super) client_auth: ClientAuth,
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        matches!(self.client_auth, ClientAuth::Required(_))
    }

    /// Names no authorities: a Go client that finds its issuer missing from such a list presents no certificate at all.
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        match &self.client_auth {
            ClientAuth::Requested => Ok(ClientCertVerified::assertion()),
            ClientAuth::VerifiedIfPresented(trusted) | ClientAuth::Required(trusted) => {
                trusted.verify(end_entity, intermediates, now)
            }
        }
    }

    handshake_signatures!();
}

#[derive(Debug)]
pub(super) struct PinnedServer {
    pub(super) provider: Arc<CryptoProvider>,
    pub(super) pin: Spki,
}

impl ServerCertVerifier for PinnedServer {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let presented = presented_owner(end_entity)?;
        if presented == self.pin {
            return Ok(ServerCertVerified::assertion());
        }
        let mismatch = PinMismatch { pinned: self.pin.clone(), presented };
        Err(CertificateError::Other(OtherError(Arc::new(mismatch))).into())
    }

    handshake_signatures!();
}

impl TlsError {
    /// Has a server answered, but with another key than the pinned one?
    #[must_use]
    pub fn is_other_key(&self) -> bool {
        let Self::Protocol(rustls::Error::InvalidCertificate(CertificateError::Other(why))) = self else {
            return false;
        };
        why.0.is::<PinMismatch>()
    }
}

/// The server's key is not the pinned one.
#[derive(thiserror::Error)]
#[error("the server's key {presented} is not {pinned}; check the address and the key that are configured for it")]
struct PinMismatch {
    pinned: Spki,
    presented: Spki,
}

/// Prints like `Display`, because rustls shows the errors of a verifier with `Debug`.
impl std::fmt::Debug for PinMismatch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        std::fmt::Display::fmt(self, f)
    }
}
