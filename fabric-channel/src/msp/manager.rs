//! The MSPs of one channel, by ID.
//!
//! Every organization of the channel has an MSP; the same ID may appear in several groups if the definitions are equal.
//! A valid identity is cached by its serialised bytes, so a repeated signer needs no certificate parsing and no chain
//! building. Clones share the cache. A new configuration starts with an empty cache, and fills it from a process-wide
//! one that is keyed by the MSP's definition too. See fabric-channel/CONTRACT.md#valid-configurations and
//! fabric-channel/CONTRACT.md#channel-msps.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, LazyLock, OnceLock};

use bytes::Bytes;
use fabric_proto::msp::{MspConfig, SerializedIdentity};
use fabric_proto::{go, wire};
use prost::Message as _;
use thiserror::Error;

use crate::keys::hashed;
use crate::limits::KNOWN_IDENTITY_BYTES_MAX;
use crate::msp::idemix;
use crate::msp::identity::{self, Identity, IdentityKey};
use crate::msp::identity_cache::KnownIdentities;
use crate::msp::identity_error::IdentityError;
use crate::msp::provider::Msp;
use crate::msp::setup::{MspError, Origin};
use crate::msp::version::MspVersion;
use crate::unknown_fields::by_number;
use crate::wire_fields::last_content;

/// All MSPs of a channel.
#[derive(Debug, Clone)]
pub struct Msps {
    version: MspVersion,
    members: BTreeMap<String, Arc<Member>>,
    known: KnownIdentities,
}

#[derive(Debug, Clone)]
struct Member {
    definition: Definition,
    /// The MSP as set up from its definition. `None` for Idemix, whose identities this service does not read.
    msp: Option<Msp>,
    /// The digest of the MSP's version and definition, for keys of the process-wide cache of identities.
    fingerprint: OnceLock<Vec<u8>>,
}

impl Member {
    /// The key under which one of this MSP's identities is cached in [`PROCESS_CACHE`].
    fn key_of(&self, version: MspVersion, id_bytes: &[u8]) -> Vec<u8> {
        let source = || [&[version as u8], &self.definition.known.encode_to_vec()[..]].concat();
        [self.fingerprint.get_or_init(|| hashed::sha256(&source()).as_ref().to_vec()), id_bytes].concat()
    }
}

/// The cache of identities that all channels and configurations of a process share. It saves work because channels
/// share organisations, and most updates leave an MSP unchanged.
static PROCESS_CACHE: LazyLock<KnownIdentities> = LazyLock::new(KnownIdentities::default);

/// An MSP definition with its unknown protobuf fields, sorted by field number. Go compares both parts when an MSP ID
/// occurs twice.
#[derive(Debug, Clone, PartialEq)]
struct Definition {
    known: MspConfig,
    unknown: Vec<u8>,
}

impl Definition {
    fn read(encoded: &Bytes) -> Option<Self> {
        let known: MspConfig = go::decode(encoded.clone()).ok()?;
        wire::fields(encoded).try_for_each(|field| field.map(drop)).ok()?;
        let unknown = by_number(encoded, |field| match field.number {
            1 => field.varint().is_none(),
            2 => field.content().is_none(),
            _ => true,
        });
        Some(Self { known, unknown })
    }
}

/// Why an MSP cannot be added.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum MspsError {
    /// The definition is invalid.
    #[error(transparent)]
    Msp(#[from] MspError),
    /// Two different definitions under one ID.
    #[error("two different definitions of MSP {0:?}")]
    Conflict(String),
    /// An update would give a channel both an Idemix MSP and capability V3_0, at which peers up to Fabric 3.1.5 stop.
    #[error(
        "no update may bring an Idemix MSP and capability V3_0 together, because peers of Fabric 3.1.5 and earlier would \
         stop at it; remove that MSP, or stay below V3_0"
    )]
    IdemixUnderV3,
}

impl Msps {
    /// An empty set of MSPs of this version.
    #[must_use]
    pub fn new(version: MspVersion) -> Self {
        Self { version, members: BTreeMap::new(), known: KnownIdentities::default() }
    }

    /// The version of MSP behaviour, which the channel capabilities select for all MSPs of the channel.
    #[must_use]
    pub fn version(&self) -> MspVersion {
        self.version
    }

    /// Adds the MSP of an organization and returns its ID.
    pub fn add(&mut self, definition: &MspConfig) -> Result<String, MspsError> {
        self.add_encoded(&definition.encode_to_vec().into())
    }

    /// Adds the MSP of an organization from its encoded definition and returns its ID. Unknown fields count when two
    /// definitions are compared.
    pub fn add_encoded(&mut self, encoded: &Bytes) -> Result<String, MspsError> {
        let definition = Definition::read(encoded).ok_or(MspError::Malformed)?;
        let (id, member) = self.set_up(definition, Origin::New)?;
        self.insert(id, Arc::new(member))
    }

    fn set_up(&self, definition: Definition, origin: Origin) -> Result<(String, Member), MspsError> {
        let (id, msp) = match definition.known.r#type {
            TYPE_IDEMIX => {
                let name = idemix::name_of(&definition.known.config, self.version);
                (name.ok_or(MspError::Malformed)?, None)
            }
            _ => {
                let msp = Msp::set_up(&definition.known, self.version, origin)?;
                (msp.id().to_owned(), Some(msp))
            }
        };
        Ok((id, Member { definition, msp, fingerprint: OnceLock::new() }))
    }

    fn insert(&mut self, id: String, member: Arc<Member>) -> Result<String, MspsError> {
        if let Some(known) = self.members.get(&id) {
            if known.definition != member.definition {
                return Err(MspsError::Conflict(id));
            }
        } else {
            // Adding an MSP changes which identities are valid, so stop sharing the cache of identities with clones of
            // this set.
            self.known = KnownIdentities::default();
            self.members.insert(id.clone(), member);
        }
        if id.is_empty() {
            return Err(MspError::EmptyId.into());
        }
        Ok(id)
    }

    /// Whether there is an Idemix MSP under capability V3_0. Only a Fabric later than 3.1.5 makes such a configuration,
    /// and releases of this service before 0.3.0 cannot read it.
    pub(crate) fn has_idemix_under_v3(&self) -> bool {
        self.version >= MspVersion::V3_0 && self.has_idemix()
    }

    #[must_use]
    pub fn has_idemix(&self) -> bool {
        self.members.values().any(|member| member.msp.is_none())
    }

    /// True if the MSP with this ID is an Idemix MSP.
    pub(crate) fn is_idemix(&self, id: &str) -> bool {
        self.members.get(id).is_some_and(|member| member.msp.is_none())
    }

    /// The X.509 MSP with this ID.
    #[must_use]
    pub fn msp(&self, id: &str) -> Option<&Msp> {
        self.members.get(id)?.msp.as_ref()
    }

    /// All X.509 MSPs in order of their IDs.
    pub fn iter(&self) -> impl Iterator<Item = &Msp> {
        self.members.values().filter_map(|member| member.msp.as_ref())
    }

    /// How many identities are cached; at most [`crate::limits::KNOWN_IDENTITIES_MAX`].
    #[must_use]
    pub fn known_identities(&self) -> usize {
        self.known.len()
    }

    /// Reads a marshalled `SerializedIdentity`, the creator of a signature for example.
    ///
    /// # Errors
    /// [`IdentityError`]. A readable but invalid identity is not an error; see [`Msp::deserialise`].
    pub fn deserialise(&self, serialised: &[u8]) -> Result<Identity, IdentityError> {
        if let Some(identity) = self.known.get(serialised) {
            return Ok(identity);
        }
        let parts = go::decode::<SerializedIdentity>(serialised).map_err(|_| IdentityError::Malformed)?;
        let identity = self.read(&parts.mspid, &parts.id_bytes)?;
        self.known.keep(serialised, &identity);
        Ok(identity)
    }

    /// The identity with these serialised bytes, if it is in the cache. Costs only a lookup.
    #[must_use]
    pub fn cached(&self, serialised: &[u8]) -> Option<Identity> {
        self.known.get(serialised)
    }

    /// Reads an identity from its MSP ID and its PEM certificate.
    pub fn identity(&self, msp_id: &str, id_bytes: &[u8]) -> Result<Identity, IdentityError> {
        self.deserialise(&identity::serialise(msp_id, id_bytes))
    }

    fn read(&self, msp_id: &str, id_bytes: &[u8]) -> Result<Identity, IdentityError> {
        let member = self.members.get(msp_id).ok_or_else(|| IdentityError::UnknownMsp(msp_id.to_owned()))?;
        let msp = member.msp.as_ref().ok_or_else(|| IdentityError::UnsupportedMsp(msp_id.to_owned()))?;
        if id_bytes.len() > KNOWN_IDENTITY_BYTES_MAX {
            return msp.deserialise(id_bytes);
        }
        let key = member.key_of(self.version, id_bytes);
        if let Some(identity) = PROCESS_CACHE.get(&key) {
            return Ok(identity);
        }
        msp.deserialise(id_bytes).inspect(|identity| PROCESS_CACHE.keep(&key, identity))
    }

    /// The identities with a valid signature, each once, in the order of their first valid signatures.
    ///
    /// This is the first half of every policy evaluation (fabric-channel/CONTRACT.md#policies): unreadable identities
    /// are skipped, an identity that has already been accepted is not verified again, and a bad signature does not
    /// shadow a later good one of the same identity.
    #[must_use]
    pub fn distinct_signers(&self, signed: &[SignedData<'_>]) -> Vec<Identity> {
        let claims = signed.iter().map(|entry| (entry.identity, entry));
        self.distinct_verified(claims, |identity, entry| identity.verify(entry.data, entry.signature).is_ok())
    }

    /// The identities with a valid signature, each once, for a caller that builds the signed bytes only when they are
    /// needed. Each item of `claims` is a serialised identity with the caller's data for its signature, and `verifies`
    /// checks that signature.
    pub fn distinct_verified<'a, C>(
        &self,
        claims: impl IntoIterator<Item = (&'a [u8], C)>,
        mut verifies: impl FnMut(&Identity, C) -> bool,
    ) -> Vec<Identity> {
        let mut keys: BTreeSet<IdentityKey> = BTreeSet::new();
        let mut accepted = Vec::new();
        for (serialised, claim) in claims {
            let Ok(identity) = self.deserialise(serialised) else {
                continue;
            };
            if !keys.contains(identity.key()) && verifies(&identity, claim) {
                keys.insert(identity.key().clone());
                accepted.push(identity);
            }
        }
        accepted
    }
}

/// Collects the MSPs of a configuration. An MSP that the previous configuration defines in the same way is reused and
/// not set up again.
pub(crate) struct MspsBuilder<'a> {
    msps: Msps,
    earlier: Option<&'a Msps>,
    /// Whether Idemix MSPs are refused. That is so if an update leads to capability V3_0 and the previous configuration
    /// did not already combine V3_0 with Idemix.
    bars_idemix: bool,
    origin: Origin,
}

impl<'a> MspsBuilder<'a> {
    pub(crate) fn new(version: MspVersion, earlier: Option<&'a Msps>, origin: Origin) -> Self {
        let bars_idemix = version >= MspVersion::V3_0 && earlier.is_some_and(|earlier| !earlier.has_idemix_under_v3());
        Self {
            msps: Msps::new(version),
            earlier: earlier.filter(|earlier| earlier.version == version),
            bars_idemix,
            origin,
        }
    }

    /// Adds an MSP from its encoded definition and returns its ID. Reuses the earlier configuration's MSP if it is
    /// equal.
    pub(crate) fn add(&mut self, encoded: &Bytes) -> Result<String, MspsError> {
        let definition = Definition::read(encoded).ok_or(MspError::Malformed)?;
        if self.bars_idemix && definition.known.r#type == TYPE_IDEMIX {
            return Err(MspsError::IdemixUnderV3);
        }
        let same = self.earlier.and_then(|earlier| {
            let name = std::str::from_utf8(last_content(&definition.known.config, 1)).ok()?;
            earlier.members.get_key_value(name).filter(|(_, member)| member.definition == definition)
        });
        let (id, member) = match same {
            Some((id, member)) => (id.clone(), Arc::clone(member)),
            None => self.msps.set_up(definition, self.origin).map(|(id, member)| (id, Arc::new(member)))?,
        };
        self.msps.insert(id, member)
    }

    pub(crate) fn finish(self) -> Msps {
        self.msps
    }
}

/// A signature with the signed bytes and the claimed signer.
#[derive(Debug, Clone, Copy)]
pub struct SignedData<'a> {
    /// The signed bytes.
    pub data: &'a [u8],
    /// A marshalled `SerializedIdentity`.
    pub identity: &'a [u8],
    /// The signature value.
    pub signature: &'a [u8],
}

const TYPE_IDEMIX: i32 = 1;
