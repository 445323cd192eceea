//! Principals: the conditions that the leaves of a signature policy put on a signer.
//!
//! A principal is compiled once against the MSPs of the channel, after which matching an identity is only a comparison.
//! A principal that can never be satisfied (malformed, unknown role, unknown at this MSP version) is not an error,
//! because Fabric accepts such policies. See fabric-channel/CONTRACT.md#policies and
//! fabric-channel/CONTRACT.md#principals.

use std::collections::BTreeSet;
use std::fmt;

use bytes::Bytes;
use fabric_proto::go;
use fabric_proto::msp::msp_identity_anonymity::MspIdentityAnonymityType;
use fabric_proto::msp::msp_principal::Classification;
use fabric_proto::msp::msp_role::MspRoleType;
use fabric_proto::msp::{CombinedPrincipal, MspIdentityAnonymity, MspPrincipal, MspRole, OrganizationUnit};
use prost::{Message, Name};

use crate::limits::POLICY_DEPTH_MAX;
use crate::msp::identity::{Identity, IdentityKey};
use crate::msp::manager::Msps;
use crate::msp::version::MspVersion;
use crate::wire_fields::{contents, last_content, last_int32};

/// A compiled principal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Principal {
    /// A role within an MSP.
    Role {
        /// The MSP that the identity must belong to.
        msp_id: String,
        /// The role that the identity must hold.
        role: Role,
    },
    /// A valid identity that carries an organizational unit.
    OrganizationalUnit {
        /// The MSP that the identity must belong to.
        msp_id: String,
        /// The name of the unit that the identity must carry.
        name: String,
        /// The identifier of the chain that must certify the unit.
        certifiers: Bytes,
    },
    /// Exactly this identity, while it is valid.
    Identity(IdentityKey),
    /// Any identity that is not anonymous; every X.509 identity, even an invalid one.
    Nominal,
    /// An identity that satisfies all of these principals.
    All(Vec<Principal>),
    /// A principal that no identity satisfies.
    Never,
}

/// Roles that principals name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// Any valid identity of the MSP.
    Member,
    /// Listed as an admin, or marked as one by its organizational unit.
    Admin,
    /// Marked as a client.
    Client,
    /// Marked as a peer.
    Peer,
    /// Marked as an orderer.
    Orderer,
}

impl Principal {
    /// Compiles a principal message of a policy.
    #[must_use]
    pub fn compile(principal: &MspPrincipal, msps: &Msps) -> Self {
        Self::of(RawPrincipal { classification: principal.principal_classification, bytes: &principal.principal }, msps)
    }

    pub(super) fn of(raw: RawPrincipal<'_>, msps: &Msps) -> Self {
        Self::compile_at(raw, msps, 0)
    }

    fn compile_at(RawPrincipal { classification, bytes }: RawPrincipal<'_>, msps: &Msps, depth: usize) -> Self {
        let Ok(classification) = Classification::try_from(classification) else {
            return Self::Never;
        };
        let compiled = match classification {
            Classification::Role => compile_role(bytes),
            Classification::OrganizationUnit => compile_unit(bytes),
            Classification::Identity => compile_identity(bytes, msps),
            Classification::Anonymity => compile_anonymity(bytes, msps),
            Classification::Combined => compile_combined(bytes, msps, depth),
        };
        compiled.unwrap_or(Self::Never)
    }

    /// An upper bound on how many distinct identities can satisfy this principal, whatever certificates the CAs issue.
    /// `raw` is the principal before it was compiled.
    pub(super) fn holders_max(&self, raw: RawPrincipal<'_>, msps: &Msps) -> usize {
        match self {
            Self::Identity(_) => msps.deserialise(raw.bytes).is_ok_and(|named| named.roles().member).into(),
            _ => self.holders_of_its_role(msps),
        }
    }

    fn holders_of_its_role(&self, msps: &Msps) -> usize {
        let any_if = |is_possible: bool| if is_possible { usize::MAX } else { 0 };
        match self {
            Self::Role { msp_id, role } => msps.msp(msp_id).map_or(0, |msp| {
                let marked = msp.node_ous().marked();
                match role {
                    Role::Member => usize::MAX,
                    Role::Admin => any_if(marked.admin).max(msp.admins().len()),
                    Role::Client => any_if(marked.client),
                    Role::Peer => any_if(marked.peer),
                    Role::Orderer => any_if(marked.orderer),
                }
            }),
            Self::OrganizationalUnit { msp_id, .. } => any_if(msps.msp(msp_id).is_some()),
            Self::All(parts) => parts.iter().map(|part| part.holders_of_its_role(msps)).min().unwrap_or(usize::MAX),
            Self::Identity(_) => 1,
            Self::Nominal => usize::MAX,
            Self::Never => 0,
        }
    }

    /// False if the principal needs an identity of an MSP for which `is_among` does not hold.
    pub(crate) fn admits_msp(&self, is_among: &dyn Fn(&str) -> bool) -> bool {
        match self {
            Self::Role { msp_id, .. } | Self::OrganizationalUnit { msp_id, .. } => is_among(msp_id),
            Self::Identity(key) => is_among(key.msp_id()),
            Self::All(parts) => parts.iter().all(|part| part.admits_msp(is_among)),
            Self::Nominal | Self::Never => true,
        }
    }

    /// True if the identity satisfies this principal.
    #[must_use]
    pub fn is_satisfied_by(&self, identity: &Identity) -> bool {
        match self {
            Self::Role { msp_id, role } => identity.msp_id() == msp_id && role.is_held_by(identity),
            Self::OrganizationalUnit { msp_id, name, certifiers } => {
                identity.msp_id() == msp_id
                    && identity.roles().member
                    && identity.units().iter().any(|unit| unit.name() == name && unit.certifiers() == certifiers)
            }
            Self::Identity(key) => identity.key() == key && identity.roles().member,
            Self::Nominal => true,
            Self::All(parts) => parts.iter().all(|part| part.is_satisfied_by(identity)),
            Self::Never => false,
        }
    }
}

/// In words, for errors: `an admin of Org1MSP`.
impl fmt::Display for Principal {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Role { msp_id, role } => write!(formatter, "{role} of {msp_id}"),
            Self::OrganizationalUnit { msp_id, name, .. } => {
                write!(formatter, "a member of {msp_id} in the unit {name:?}")
            }
            Self::Identity(key) => write!(formatter, "exactly the identity {key}"),
            Self::Nominal => formatter.write_str("anybody with a certificate"),
            Self::All(parts) => {
                formatter.write_str("one who is all of (")?;
                for (position, part) in parts.iter().enumerate() {
                    let separator = if position > 0 { ", " } else { "" };
                    write!(formatter, "{separator}{part}")?;
                }
                formatter.write_str(")")
            }
            Self::Never => formatter.write_str("nobody (a principal that cannot be satisfied)"),
        }
    }
}

impl fmt::Display for Role {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Member => "a member",
            Self::Admin => "an admin",
            Self::Client => "a client",
            Self::Peer => "a peer",
            Self::Orderer => "an orderer",
        })
    }
}

impl Role {
    fn is_held_by(self, identity: &Identity) -> bool {
        let roles = identity.roles();
        match self {
            Self::Member => roles.member,
            Self::Admin => roles.admin,
            Self::Client => roles.client,
            Self::Peer => roles.peer,
            Self::Orderer => roles.orderer,
        }
    }
}

fn compile_role(bytes: &[u8]) -> Option<Principal> {
    let named = go::decode::<MspRole>(bytes).ok()?;
    let role = match MspRoleType::try_from(named.role).ok()? {
        MspRoleType::Member => Role::Member,
        MspRoleType::Admin => Role::Admin,
        MspRoleType::Client => Role::Client,
        MspRoleType::Peer => Role::Peer,
        MspRoleType::Orderer => Role::Orderer,
    };
    Some(Principal::Role { msp_id: named.msp_identifier, role })
}

fn compile_unit(bytes: &[u8]) -> Option<Principal> {
    let unit = go::decode::<OrganizationUnit>(bytes).ok()?;
    Some(Principal::OrganizationalUnit {
        msp_id: unit.msp_identifier,
        name: unit.organizational_unit_identifier,
        certifiers: unit.certifiers_identifier,
    })
}

fn compile_identity(bytes: &[u8], msps: &Msps) -> Option<Principal> {
    let identity = msps.deserialise(bytes).ok()?;
    Some(Principal::Identity(identity.key().clone()))
}

fn compile_anonymity(bytes: &[u8], msps: &Msps) -> Option<Principal> {
    if msps.version() < MspVersion::V1_3 {
        return None;
    }
    let anonymity = go::decode::<MspIdentityAnonymity>(bytes).ok()?;
    match MspIdentityAnonymityType::try_from(anonymity.anonymity_type).ok()? {
        MspIdentityAnonymityType::Nominal => Some(Principal::Nominal),
        MspIdentityAnonymityType::Anonymous => None,
    }
}

fn compile_combined(bytes: &[u8], msps: &Msps, depth: usize) -> Option<Principal> {
    if msps.version() < MspVersion::V1_3 || depth >= POLICY_DEPTH_MAX {
        return None;
    }
    go::decode::<CombinedForm>(bytes).ok()?;
    // Keep only one empty sub-principal of each classification, to bound memory. An empty one costs its sender only two
    // bytes, and repeats change no verdict.
    let distinct = || {
        let mut seen = BTreeSet::new();
        let parts = contents(bytes, 1).map(RawPrincipal::read);
        parts.filter(move |it| !it.bytes.is_empty() || seen.insert(Classification::try_from(it.classification).ok()))
    };
    let mut parts = Vec::with_capacity(distinct().count());
    parts.extend(distinct().map(|part| Principal::compile_at(part, msps, depth + 1)));
    (!parts.is_empty()).then_some(Principal::All(parts))
}

/// True if an encoded `MSPPrincipal` combines more levels or parts than Fabric 3.1.6 looks at. That release finds such
/// a principal unsatisfied, and earlier ones evaluate it.
pub(crate) fn is_oversized(encoded: &[u8]) -> bool {
    fn fits(raw: RawPrincipal<'_>, levels_left: usize, parts_left: &mut usize) -> bool {
        if raw.classification != i32::from(Classification::Combined) {
            return parts_left.checked_sub(1).map(|left| *parts_left = left).is_some();
        }
        levels_left > 0
            && contents(raw.bytes, 1).all(|part| fits(RawPrincipal::read(part), levels_left - 1, parts_left))
    }
    let (levels_max, mut parts_max) = (8, 1024);
    !fits(RawPrincipal::read(encoded), levels_max, &mut parts_max)
}

/// An uncompiled `MSPPrincipal`, borrowed from the bytes of its policy.
#[derive(Clone, Copy)]
pub(super) struct RawPrincipal<'a> {
    classification: i32,
    bytes: &'a [u8],
}

impl<'a> RawPrincipal<'a> {
    /// Reads an encoded `MSPPrincipal` that is known to parse.
    pub(super) fn read(encoded: &'a [u8]) -> Self {
        Self { classification: last_int32(encoded, 1).unwrap_or_default(), bytes: last_content(encoded, 2) }
    }
}

/// A stand-in for `CombinedPrincipal` that checks whether the bytes parse. It merges the list of principals into one
/// entry, and so takes no memory for each.
#[derive(Clone, PartialEq, Message)]
struct CombinedForm {
    #[prost(message, optional, tag = "1")]
    principal: Option<MspPrincipal>,
}

impl Name for CombinedForm {
    const NAME: &str = CombinedPrincipal::NAME;
    const PACKAGE: &str = CombinedPrincipal::PACKAGE;
}
