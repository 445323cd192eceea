//! Gets a reproducible secret for a private key that never leaves its PKCS#11 token.
//!
//! ECDSA signatures are random, so a signature cannot be the secret. A key with `CKA_DERIVE` gives one by ECDH with a
//! fixed point. Keys that Fabric generates lack that attribute, so their secret is stored in the token as a private
//! data object.

use cryptoki::error::{Error, RvError};
use cryptoki::mechanism::Mechanism;
use cryptoki::mechanism::elliptic_curve::{EcKdf, Ecdh1DeriveParams};
use cryptoki::object::{Attribute, AttributeType, KeyType, ObjectClass, ObjectHandle};
use cryptoki::session::Session;
use fabric_channel::Curve;
use sha2::{Digest as _, Sha256};

use crate::identity::token::error::Cause;

/// The `CKA_LABEL` of the data object that stores the secret `label` for the key with this SKI.
pub(super) fn object_label(label: &[u8], ski: &[u8; 32]) -> String {
    format!("{} {}", String::from_utf8_lossy(label), hex::encode(ski))
}

/// The secret in the data object of this label, if there is one. Several objects with the same value are accepted.
pub(super) fn read(session: &Session, object: &str) -> Result<Option<[u8; 32]>, Cause> {
    let found = match session.find_objects(&[Attribute::Class(ObjectClass::DATA), Attribute::Label(object.into())]) {
        // A token that refuses the search supports no data objects, so it holds no secret.
        Err(error) if is_refusal(&error) => return Ok(None),
        found => found?,
    };
    let mut secret = None;
    for handle in found {
        let value = value_of(session, handle)?.and_then(|value| <[u8; 32]>::try_from(value).ok());
        if value.is_none() || secret.is_some_and(|secret| value != Some(secret)) {
            return Err(Cause::Secrets(object.to_owned()));
        }
        secret = value;
    }
    Ok(secret)
}

pub(super) fn write(session: &Session, object: &str, value: [u8; 32]) -> Result<(), Cause> {
    create(session, object, value, Attribute::Token(true)).map(drop).map_err(|cause| match cause {
        Cause::NoDataObjects(_) => cause,
        _ => not_kept(object, &cause),
    })
}

/// Tests whether the token stores private data objects. Uses an object that ends with its session, so that not even a
/// crash leaves it in the token.
pub(super) fn probe(session: &Session) -> Result<(), Cause> {
    let object = create(session, "orderer-node probe", [0; 32], Attribute::Token(false))?;
    drop(session.destroy_object(object));
    Ok(())
}

pub(super) fn not_kept(object: &str, why: &Cause) -> Cause {
    Cause::NotKept { object: object.to_owned(), why: why.to_string() }
}

/// Creates a private data object. Never a public one, which most tokens show without the PIN.
fn create(session: &Session, object: &str, value: [u8; 32], lifetime: Attribute) -> Result<ObjectHandle, Cause> {
    let template = [
        Attribute::Class(ObjectClass::DATA),
        lifetime,
        Attribute::Private(true),
        Attribute::Label(object.into()),
        Attribute::Value(value.to_vec()),
    ];
    match session.create_object(&template) {
        Err(error) if is_refusal(&error) => Err(Cause::NoDataObjects(Cause::from(error).to_string())),
        created => Ok(created?),
    }
}

/// The result of ECDH between the token's key and the constant point of `fixed_point`. `None` if the token does not
/// permit the derivation.
pub(super) fn derive(session: &Session, key: ObjectHandle, curve: Curve) -> Result<Option<Vec<u8>>, Cause> {
    if !session.get_attributes(key, &[AttributeType::Derive])?.contains(&Attribute::Derive(true)) {
        return Ok(None);
    }
    let Some(point) = fixed_point(curve) else { return Ok(None) };
    let template = [
        Attribute::Class(ObjectClass::SECRET_KEY),
        Attribute::KeyType(KeyType::GENERIC_SECRET),
        Attribute::Token(false),
        Attribute::Sensitive(false),
        Attribute::Extractable(true),
        // Ask ECDH for the whole x coordinate of the shared point, because tokens differ in the end at which they
        // truncate it.
        Attribute::ValueLen((point.len() / 2).try_into()?),
    ];
    let mechanism = Mechanism::Ecdh1Derive(Ecdh1DeriveParams::new(EcKdf::null(), &point));
    let shared = match session.derive_key(&mechanism, key, &template) {
        Err(error) if is_refusal(&error) => return Ok(None),
        shared => shared?,
    };
    let value = value_of(session, shared);
    session.destroy_object(shared)?;
    Ok(value?.filter(|value| value.len() == point.len() / 2))
}

fn value_of(session: &Session, object: ObjectHandle) -> Result<Option<Vec<u8>>, Cause> {
    Ok(match session.get_attributes(object, &[AttributeType::Value])?.pop() {
        Some(Attribute::Value(value)) => Some(value),
        _ => None,
    })
}

/// Whether the token forbids or does not support the call. Any other failure may be temporary, so the caller must not
/// fall back to another source of the secret, which would give a different one.
const fn is_refusal(error: &Error) -> bool {
    matches!(
        error,
        Error::Pkcs11(
            RvError::ActionProhibited
                | RvError::AttributeReadOnly
                | RvError::AttributeTypeInvalid
                | RvError::AttributeValueInvalid
                | RvError::FunctionNotSupported
                | RvError::KeyFunctionNotPermitted
                | RvError::MechanismInvalid
                | RvError::MechanismParamInvalid
                | RvError::SessionReadOnly
                | RvError::TemplateIncomplete
                | RvError::TemplateInconsistent,
            _
        )
    )
}

/// The public point with which a token's key derives its secret by ECDH, uncompressed. Nobody knows its discrete
/// logarithm, because its `x` is a hash. The hashed text ends in the first number for which that `x` is on all three
/// curves; `y` is the smaller root.
fn fixed_point(curve: Curve) -> Option<Vec<u8>> {
    let y = match curve {
        Curve::P224 => return None,
        Curve::P256 => "23ec73743d3e5533d213124adde6601eb7efd3204d9ba97748cd4924710199bf",
        Curve::P384 => {
            "0cf08c18c93ad717ca1616193529864f21ee3de24fed80cc6a65c70b7f5a741da01c8bceb7666445b7986ada49bf5558"
        }
        Curve::P521 => {
            "009259bec61470943b3f93d5de4d4bc49739d27bb74162692d327714d94cd22e82ba000a7df41c27f7d49fcf8c527753312d59b3\
             41aaa22854ab9cd60c1fa430cf7d"
        }
    };
    let (x, y) = (Sha256::digest(b"orderer-node token point 3"), hex::decode(y).ok()?);
    Some([&[4], &vec![0; y.len() - x.len()][..], &x, &y].concat())
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use aws_lc_rs::signature::{
        ECDSA_P256_SHA256_ASN1, ECDSA_P384_SHA256_ASN1, ECDSA_P521_SHA256_ASN1, ParsedPublicKey,
    };

    use super::*;

    #[test]
    fn the_fixed_points_are_on_their_curves() {
        for (curve, algorithm) in [
            (Curve::P256, &ECDSA_P256_SHA256_ASN1),
            (Curve::P384, &ECDSA_P384_SHA256_ASN1),
            (Curve::P521, &ECDSA_P521_SHA256_ASN1),
        ] {
            let mut point = fixed_point(curve).unwrap();
            assert!(ParsedPublicKey::new(algorithm, &point).is_ok(), "{curve:?}");
            point[40] ^= 1;
            assert!(ParsedPublicKey::new(algorithm, &point).is_err(), "{curve:?}");
        }
    }
}
