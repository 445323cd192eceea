//! A private key behind a vendor's PKCS#11 library, through `cryptoki`, which makes the unsafe foreign calls for us.
//!
//! The key is found as Fabric finds it: by a `CKA_ID` that is the SHA-256 of its uncompressed point, unless the
//! settings name another. Every signature is verified before it is used, because a wrong one would stay in a ledger.

mod secret;
mod sessions;

use cryptoki::mechanism::Mechanism;
use cryptoki::object::{Attribute, ObjectClass, ObjectHandle};
use cryptoki::session::Session;
use fabric_channel::{Curve, KeyAlgorithm, PublicKey};
use fabric_proto::der;
use fabric_proto::ecdsa::EcdsaSignature;
use sha2::{Digest as _, Sha256};

use self::sessions::Sessions;
use super::device::{Device, Secret, SecretSource};
use super::error::Cause;
use super::settings::TokenSettings;

/// The message that is signed to test a token. No protobuf message begins with a zero byte, so the signature means
/// nothing in Fabric.
pub(super) const PROBE: &[u8] = b"\0probe of a token";

pub(super) struct Pkcs11Key {
    sessions: Sessions,
    public: PublicKey,
    curve: Curve,
    ski: [u8; 32],
    /// The `CKA_ID` of the private key.
    id: Vec<u8>,
    /// A random seed, new at each start. Secrets are made from it if the token has none stored and cannot derive one.
    random: [u8; 32],
}

impl Pkcs11Key {
    pub(super) fn open(settings: TokenSettings, public: PublicKey) -> Result<Self, Cause> {
        let (curve, point_bytes) = match public.algorithm() {
            KeyAlgorithm::Ecdsa(curve @ Curve::P256) => (curve, 65),
            KeyAlgorithm::Ecdsa(curve @ Curve::P384) => (curve, 97),
            KeyAlgorithm::Ecdsa(curve @ Curve::P521) => (curve, 133),
            _ => return Err(Cause::KeyKind),
        };
        let spki = public.spki_der();
        let ski = Sha256::digest(&spki[spki.len().saturating_sub(point_bytes)..]).into();
        let mut random = [0; 32];
        aws_lc_rs::rand::fill(&mut random).map_err(|_| Cause::Failed("the system gives no randomness".to_owned()))?;
        let key = Self { id: settings.key_id(&ski), sessions: Sessions::open(settings)?, public, curve, ski, random };
        key.sign(PROBE)?;
        Ok(key)
    }

    fn with_key<T>(&self, work: impl Fn(&Session, ObjectHandle) -> Result<T, Cause>) -> Result<T, Cause> {
        self.sessions.run(|session| self.find(session), work)
    }

    /// Finds the private key by its ID. If several match, picks the one whose signature verifies: an old key and its
    /// successor may share an `AltID`.
    fn find(&self, session: &Session) -> Result<ObjectHandle, Cause> {
        let keys =
            session.find_objects(&[Attribute::Class(ObjectClass::PRIVATE_KEY), Attribute::Id(self.id.clone())])?;
        match keys[..] {
            [] => Err(Cause::NoKey(hex::encode(&self.id))),
            [key] => Ok(key),
            _ => keys.into_iter().find(|key| self.sign_with(session, *key, PROBE).is_ok()).ok_or_else(|| self.wrong()),
        }
    }

    fn sign_with(&self, session: &Session, key: ObjectHandle, message: &[u8]) -> Result<Vec<u8>, Cause> {
        let both = session.sign(&Mechanism::Ecdsa, key, &Sha256::digest(message))?;
        let (r, s) = both.split_at(both.len() / 2);
        let encoded = der::write(der::SEQUENCE, &[r, s].map(der::write_unsigned).concat());
        let signature = EcdsaSignature::parse_strict(&encoded).and_then(|parsed| parsed.encode_low_s(self.curve));
        signature.filter(|signature| self.public.verify(message, signature).is_ok()).ok_or_else(|| self.wrong())
    }

    fn wrong(&self) -> Cause {
        Cause::WrongKey(hex::encode(&self.id))
    }
}

impl Device for Pkcs11Key {
    fn sessions(&self) -> usize {
        self.sessions.count_max()
    }

    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Cause> {
        self.with_key(|session, key| self.sign_with(session, key, message))
    }

    fn secret(&self, label: &[u8]) -> Result<Secret, Cause> {
        let hash = |bytes: &[u8]| Sha256::new().chain_update(label).chain_update(bytes).finalize().into();
        self.with_key(|session, key| {
            if let Some(value) = secret::read(session, &secret::object_label(label, &self.ski))? {
                return Ok(Secret { value, origin: SecretSource::Kept });
            }
            Ok(match secret::derive(session, key, self.curve)? {
                Some(shared) => Secret { value: hash(&shared), origin: SecretSource::Derived },
                None => Secret { value: hash(&self.random), origin: SecretSource::New },
            })
        })
    }

    fn probe_storage(&self) -> Result<(), Cause> {
        // Wrap the result of the storage test in `Ok`. A refusal to store does not mean that the sessions are broken,
        // so it must not make the PKCS#11 library initialise again.
        self.with_key(|session, _| Ok(secret::probe(self.sessions.open_writable().as_ref().unwrap_or(session))))?
    }

    fn store_secret(&self, label: &[u8], value: [u8; 32]) -> Result<(), Cause> {
        let object = secret::object_label(label, &self.ski);
        self.with_key(|session, _| {
            if secret::read(session, &object)?.is_none() {
                let writable = self.sessions.open_writable().map_err(|why| secret::not_kept(&object, &why))?;
                secret::write(&writable, &object, value)?;
                tracing::info!(object, "stored a secret in the PKCS#11 token; back it up together with the key");
            }
            // Read the secret back, because another process with the same key may have stored a different one
            // meanwhile.
            if secret::read(session, &object)? == Some(value) { Ok(()) } else { Err(Cause::Secrets(object.clone())) }
        })
    }
}
