//! The rules of a Fabric channel: what its configuration says, who its members are, and which blocks are valid.
//!
//! Pure: no I/O, no clock, no thread, no randomness, no map of random order. Every function is total on what comes
//! from outside; errors name the element at fault. The measure of all rules is Fabric's own behaviour (contract
//! §2.7, §2.8, §3, §7.2 to §7.4, §9), because peers evaluate the same configuration and stop if they come to
//! another result.
//!
//! ```text
//! block 0 -> ChannelConfig::from_block
//!              Bundle            what peers and orderers accept: groups, MSPs, policies
//!              + orderer's part  batch size, timeout, consensus type, consenters
//!            -> members()        for the ordering group: (id, pinned key)
//!            -> BlockVerifier    for collectors and receivers of blocks
//! GenesisProfile::block          the way back, for a new channel
//!
//! any envelope -> filters::check: size, expiry, Writers
//! CONFIG_UPDATE envelope -> ConfigChange::evaluate
//!              update::propose   the algorithm that peers repeat
//!              + orderer's part  transitions, consenters, maintenance
//!            -> config_transaction::wrap, the CONFIG envelope
//! CONFIG envelope -> config_transaction::verify -> the next ChannelConfig
//! ```
//!
//! # Where this is stricter than Fabric
//!
//! - [`ChannelConfig`] refuses what makes a Fabric orderer halt later or what peers of other versions stop at:
//!   consenter ids that repeat or are zero, unreadable consenter certificates, unknown MSPs of consenters, options
//!   that do not parse, an empty consenter set, the consenter mapping without capability V3_0, a missing
//!   BlockValidation policy.
//! - Idemix identities are not read, and no update brings an Idemix MSP or changes one.
//! - Some kinds and sizes of keys, and other spellings of a signer's certificate: `docs/identities.md` lists them with their reasons.
//! - Updates: the type BFT may not come without capability V3_0 or without its derived BlockValidation policy, a
//!   consenter that stays needs a TLS certificate of a known issuer even after expiry, and
//!   [`ConfigChange::check_orderable`] refuses updates without any effect and all that [`ChannelConfig`] refuses.
//!   Whether enough consenters of type etcdraft are running is not asked.
//! - [`consenter_set`]: whether an update brings other ordering nodes, and whether enough of the present ones stay.
//! - Bounds on nesting and numbers, see [`limits`].
#![forbid(unsafe_code)]

mod alternative_names;
mod asn1_time;
pub mod authoring;
mod bft_options;
mod bft_update;
mod block_policy;
mod block_verifier;
mod bundle;
mod capabilities;
mod certificate;
mod certificate_extensions;
mod certificate_policies;
mod chain;
mod config;
pub mod config_change;
mod config_content;
pub mod config_transaction;
pub mod config_tree;
mod consenter;
pub mod consenter_set;
mod crl;
mod directory_name;
pub mod filters;
pub mod first_release;
mod frequent_keys;
mod genesis;
mod genesis_organization;
pub mod go_duration;
mod group_values;
mod idemix;
mod identity;
pub mod join_block;
mod known_identities;
mod known_signatures;
pub mod limits;
mod maintenance;
mod membership;
mod msp;
mod msp_setup;
mod msps;
mod name_constraints;
mod names;
mod networks;
mod node_ous;
mod orderer_group;
mod p224_key;
mod pem_block;
mod policy;
mod policy_fit;
mod policy_shortfall;
mod policy_tree;
mod prepared_key;
mod principal;
mod public_key;
mod raft_metadata;
mod rsa_key;
mod second_opinion;
mod transition;
pub mod update;
mod well_formed;

pub use bft_options::{BftOptions, BftOptionsError, LeaderRotation, OptionsFlaw};
pub use bft_update::BftUpdateError;
pub use block_policy::{BlockPolicy, bft_quorum, derived_bft_policy};
pub use block_verifier::{BlockReject, BlockVerifier, Reject, VerifiedSigner};
pub use bundle::{ApplicationGroup, Bundle, BundleError};
pub use capabilities::{ApplicationCapabilities, ChannelCapabilities, OrdererCapabilities};
pub use certificate::{Certificate, CertificateError};
pub use chain::{ChainError, SanitiseError};
pub use config::{ChannelConfig, ConfigError, ConsensusState, ConsensusType};
pub use config_change::ConfigChange;
pub use config_content::ConfigContent;
pub use consenter::{Consenter, ConsenterIdentity, ConsentersError};
pub use crl::CrlError;
pub use fabric_proto::ecdsa::Curve;
pub use genesis::{ConsenterProfile, GenesisCapabilities, GenesisProfile};
pub use genesis_organization::{ApplicationOrganizationProfile, MspMaterial, OrdererOrganizationProfile};
pub use identity::{Identity, IdentityError, IdentityKey, InvalidIdentity, serialise};
pub use maintenance::MaintenanceError;
pub use membership::Member;
pub use msp::{Msp, MspVersion};
pub use msp_setup::MspError;
pub use msps::{Msps, MspsError, SignedData};
pub use node_ous::{NodeOus, OuIdentifier};
pub use orderer_group::{BatchSize, OrdererGroup, OrdererOrganization};
pub use policy::{ImplicitMetaPolicy, Policy, PolicyError, SignaturePolicy};
pub use policy_fit::{PolicyFit, PolicyFitError, name_consenters, policy_fit};
pub use policy_shortfall::{Shortfall, SubShortfall};
pub use policy_tree::{PolicyTree, PolicyTreeError};
pub use principal::{Principal, Role};
pub use public_key::{KeyAlgorithm, KeyError, PublicKey, SignatureError};
pub use raft_metadata::{ExpiryCheck, RaftMetadataError};
pub use second_opinion::table_disagreements;
pub use transition::TransitionError;
pub use well_formed::{DataError, EntryError};
