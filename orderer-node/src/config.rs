//! The settings of a node or a standalone frontend, from Fabric's `orderer.yaml` and `ORDERER_*` variables
//! (fabric-channel/CONTRACT.md#orderer-settings).
//!
//! Reading has two stages: `collect` gathers what was written, and `resolve` turns that into a [`Config`]. Every
//! mistake in the settings is reported before the first socket opens. Our own keys are in one added section, `BFT`.
//!
//! * Keys are found whatever their case; values are durations, sizes, booleans and lists as Go and Fabric write them.
//! * A relative path is relative to the folder of the file. Where Fabric starts at the working directory, what exists
//!   there is found too.
//! * An unknown key or variable is logged once and ignored, an impossible value is an error that names where it was
//!   written.
//! * Known keys that mean nothing here are listed in one line for each reason.
//!
//! Where this differs from Fabric, the reasons are these. An unknown key is only a warning, because the files of Fabric
//! 1.4 to 3.1 differ in just such keys. No port opens unless it is configured. `ChannelParticipation.Enabled: false` is
//! ignored, because the sample file of 2.5 has it and the API is the way to join channels. Ambiguous values are
//! refused, because Fabric's reading of them is rarely what was meant. A throttled client is its public key, because
//! anybody can state another's key identifier, and `cryptogen` writes none.

mod bccsp;
mod cluster;
mod collect;
mod environment;
mod error;
mod group_life;
mod journals;
mod keys;
mod listen_address;
mod listeners;
mod load;
mod model;
mod needed_files;
mod notice;
mod ordering;
mod paths;
mod resolve;
mod services;
mod settings;
#[cfg(test)]
mod tests;
mod write;

pub use self::environment::Environment;
pub use self::error::{ConfigError, SettingSource};
pub use self::group_life::GroupLife;
pub(crate) use self::journals::{
    RECORD as JOURNAL_RECORD, fabrics_logs, group_folders, holds_fabrics_log, holds_fabrics_snapshots, holds_journals,
    is_group_name, is_same_folder, recorded as recorded_journal_dir, two_places,
};
pub use self::listen_address::{ListenAddress, NotAnAddress, ResolveError};
pub use self::load::{Loaded, Program, load, load_file, load_for, parse};
pub use self::model::{ClientListener, ClusterListen, Config, ListenOn, LocalMspFiles, Sockets};
pub(crate) use self::model::{FabricFolders, JournalMove};
pub use self::notice::{Notice, Weight};
pub use self::services::{
    Authentication, CertificateFiles, GrpcLimits, HttpListener, Keepalive, MetricsProvider, Participation, Statsd,
    StatsdNetwork, Throttling, TlsFiles,
};
pub use self::write::SettingsFile;
