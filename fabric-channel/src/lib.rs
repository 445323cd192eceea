//! The rules of a Fabric channel.
//!
//! Pure: no I/O, no clock, no thread, no randomness, no map of random order. Every function is total on untrusted
//! input; errors name the element at fault. All rules follow Fabric's own behaviour (fabric-channel/CONTRACT.md:
//! #valid-configurations, #policies, #block-verification, #channel-msps, #identity-validation, #bft-consenters),
//! because peers evaluate the same configuration and stop if they come to another result.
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
//! # Layout
//!
//! Each folder imports only from those above it. The crate root re-exports the public names.
//!
//! ```text
//! config_tree/ the configuration as a tree of groups, values and policies, not validated
//! keys/        public keys and the verification of signatures
//! x509/        certificates and revocation lists
//! msp/         certificate chains, identities, their roles
//! policy/      signature policies and implicit meta policies
//! config/      the validated configuration (bundle), and the orderer's view of it
//! block/       verification of blocks
//! filters/     admission of envelopes, access of readers
//! allowlist/   what may be ordered, because every release of Fabric reads it alike
//! update/      configuration updates and CONFIG transactions
//! bounds/      what an update or a config block would cost, before it is decoded
//! genesis/     block 0 of a new channel
//! authoring/   making and signing updates
//! recovery     what consenters may sign outside consensus
//! ```
//!
//! # Where this is stricter than Fabric
//!
//! - [`ChannelConfig`] refuses what makes a Fabric orderer halt later or what peers of other versions stop at:
//!   consenter ids that repeat or are zero, unreadable consenter certificates, unknown MSPs of consenters, options
//!   that do not parse, an empty consenter set, a missing BlockValidation policy, and the consenter mapping without
//!   capability V3_0, except on type BFT in maintenance.
//! - Idemix identities are not read.
//! - Some kinds and sizes of keys: the table below lists them with their reasons.
//! - New configurations and the signers of updates must be on the [`allowlist`].
//! - Updates: the type BFT may not come without its derived BlockValidation policy, a
//!   consenter that stays needs a TLS certificate of a known issuer even after expiry, and
//!   [`ConfigChange::check_orderable`] refuses updates without any effect and all that [`ChannelConfig`] refuses.
//!   Whether enough consenters of type etcdraft are running is not checked.
//! - [`consenter_set`]: whether an update brings other ordering nodes, and whether enough of the present ones stay.
//! - Bounds on nesting and numbers, see [`limits`].
//!
//! # Certificates that are refused here and not by Fabric
//!
//! In a stored configuration, such an authority or administrator is ignored: see [`Bundle::from_stored`].
//!
//! | what | effect | reason |
//! |---|---|---|
//! | an Idemix identity | satisfies no policy | Its signatures need pairings |
//! | an authority's signature that AWS-LC cannot verify | no chain | Peers might find a second chain there |
//! | a revocation list with such a signature | counts unchecked | Peers might find a revocation there |
//! | a key that is not ECDSA, Ed25519 or RSA | invalid configuration | Fabric 2 reads no such enrolment key |
//! | a distinguished name with a value that is no string | invalid configuration | Only Go 1.27 and later read it |
//! | a certificate valid from the last second of the year 0 | no chain | Go uses its clock for it, so peers disagree |
//! | a signing identity in an MSP | invalid configuration | Fabric's result depends on each peer's keys and clock |
//! | nesting beyond 100 messages, 64 principals or 16 groups | unreadable, or never satisfied | The stack is bounded |
//! | a negative duration | invalid configuration | No orderer could go on |
#![forbid(unsafe_code)]

pub mod allowlist;
pub mod authoring;
mod block;
pub mod bounds;
mod config;
pub mod config_tree;
pub mod filters;
mod genesis;
mod keys;
pub mod limits;
mod msp;
mod policy;
pub mod recovery;
mod unknown_fields;
pub mod update;
mod wire_fields;
mod x509;

pub use block::join_block;
pub use block::policy_fit::{PolicyFit, PolicyFitError, name_consenters, policy_fit, policy_fit_of};
pub use block::reject::{BlockReject, Reject};
pub use block::verifier::BlockVerifier;
pub use block::well_formed::{DataError, EntryError};
pub use config::bft_options::{BftOptions, BftOptionsError, LeaderRotation, OptionsFlaw};
pub use config::bundle::{ApplicationGroup, Bundle};
pub use config::bundle_error::BundleError;
pub use config::capabilities::{ApplicationCapabilities, ChannelCapabilities, OrdererCapabilities};
pub use config::channel_config::{ChannelConfig, ConfigError, ConsensusState, ConsensusType};
pub use config::consenter::{Consenter, ConsenterIdentity, ConsentersError};
pub use config::content::ConfigContent;
pub use config::go_duration;
pub use config::membership::Member;
pub use config::named_settings::{NamedSettings, SettingsMarkError};
pub use config::orderer_group::{BatchSize, OrdererGroup, OrdererOrganization};
pub use fabric_proto::ecdsa::Curve;
pub use genesis::organization::{ApplicationOrganizationProfile, MspMaterial, OrdererOrganizationProfile};
pub use genesis::profile::{ConsenterProfile, GenesisCapabilities, GenesisProfile};
pub use keys::algorithm::{KeyAlgorithm, KeyError};
pub use keys::cross_check::{switch_tables_off, table_disagreements};
pub use keys::hashed::hashed_bytes;
pub use keys::public_key::PublicKey;
pub use keys::public_key::fabric_signature::SignatureError;
pub use keys::table_cache::{Arithmetic, table_count};
pub use msp::chain::{ChainError, SanitiseError};
pub use msp::identity::{Identity, IdentityKey, serialise};
pub use msp::identity_error::{IdentityError, InvalidIdentity};
pub use msp::manager::{Msps, MspsError, SignedData};
pub use msp::node_ous::{NodeOus, OuIdentifier};
pub use msp::provider::Msp;
pub use msp::setup::MspError;
pub use msp::tls_client::check_tls_client;
pub use msp::verdict::{SignatureVerdict, SignatureVerdicts};
pub use msp::version::MspVersion;
pub use policy::block_validation::{BlockPolicy, VerifiedSigner, bft_quorum, derived_bft_policy};
pub use policy::evaluation::{ImplicitMetaPolicy, Policy, PolicyError, SignaturePolicy};
pub use policy::principal::{Principal, Role};
pub use policy::shortfall::{Shortfall, SubShortfall};
pub use policy::tree::{PolicyTree, PolicyTreeError};
pub use update::bft_rules::BftUpdateError;
pub use update::config_change::{self, ConfigChange};
pub use update::maintenance::MaintenanceError;
pub use update::raft_rules::{ExpiryCheck, RaftMetadataError, check_raft_metadata};
pub use update::transition::TransitionError;
pub use update::{config_transaction, consenter_set, group_marks};
pub use x509::certificate::Certificate;
pub use x509::crl::CrlError;
pub use x509::error::CertificateError;
