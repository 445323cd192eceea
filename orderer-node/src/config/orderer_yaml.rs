//! Reads Fabric's `orderer.yaml`, overridden by `ORDERER_*` variables (fabric-channel/CONTRACT.md#orderer-settings).
//!
//! The operator of a stock orderer can start this node on the existing files. They yield the same [`Resolved`] as the
//! TOML form; settings of this implementation are in one added section, `BFT`. The environment is an argument and is
//! never read from the process, and [`parse`] does not look at the disk.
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
mod journals;
mod keys;
mod notice;
mod paths;
mod resolve;
mod settings;
#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};

use frontend_shim::extras::Extras;
use frontend_shim::traces::TraceSettings;
use input_files::yaml::{self, NotYaml};

use self::collect::Collection;
pub use self::environment::Environment;
pub use self::error::{OrdererYamlError, SettingSource};
pub(crate) use self::journals::{
    FabricFolders, JournalMove, RECORD as JOURNAL_RECORD, fabrics_logs, group_folders, holds_fabrics_log,
    holds_fabrics_snapshots, holds_journals, is_group_name, is_same_folder, recorded as recorded_journal_dir,
    two_places,
};
pub use self::notice::{Notice, Weight};
use self::settings::Settings;
use crate::config::needed_files::needed_files;
use crate::config::{NO_AUDIT_LOG, Resolved};

/// A configuration that was read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Loaded {
    /// The configuration file.
    pub path: PathBuf,
    /// What it and the environment mean.
    pub config: Resolved,
    /// What the operator should know about it; to be logged once the log is set up.
    pub notices: Vec<Notice>,
}

/// Finds the file as Fabric does and reads it: in `FABRIC_CFG_PATH`, then in the working directory, then in
/// `/etc/hyperledger/fabric`; named `orderer.yaml` or `orderer.yml`.
///
/// # Errors
/// See [`OrdererYamlError`]; the text names the file and the line, or the variable.
pub fn load(environment: &Environment, working_dir: &Path) -> Result<Loaded, OrdererYamlError> {
    load_settings(environment, working_dir).and_then(|(loaded, settings, _)| without_extras(loaded, &settings))
}

/// As [`load`], with the extras and the folders of Fabric's consensus. Fails for a file that the node needs and cannot
/// open.
pub(crate) fn load_to_start(
    environment: &Environment,
    working_dir: &Path,
) -> Result<(Loaded, Extras, FabricFolders), OrdererYamlError> {
    let (loaded, settings, fabric) = load_checked(environment, working_dir)?;
    let mut extras = arithmetic(&settings)?;
    extras.audit = resolve::audit(&settings)?;
    extras.traces = TraceSettings::from_variables(environment.beginning_with(""));
    Ok((loaded, extras, fabric))
}

/// For a caller that takes no extras. The choice of the arithmetic must not be lost, so it takes effect at once.
fn without_extras(loaded: Loaded, settings: &Settings) -> Result<Loaded, OrdererYamlError> {
    arithmetic(settings)?.choose_arithmetic();
    Ok(loaded)
}

/// Extras with nothing but that choice.
fn arithmetic(settings: &Settings) -> Result<Extras, OrdererYamlError> {
    let mut extras = Extras::default();
    extras.no_signature_tables = !settings.flag("BFT.SignatureTables", true)?;
    Ok(extras)
}

fn load_checked(
    environment: &Environment,
    working_dir: &Path,
) -> Result<(Loaded, Settings, FabricFolders), OrdererYamlError> {
    let (loaded, settings, fabric) = load_settings(environment, working_dir)?;
    for file in needed_files(&loaded.config) {
        input_files::check_readable(file.path).map_err(|error| paths::unreadable(&settings, file.yaml_key, &error))?;
    }
    Ok((loaded, settings, fabric))
}

fn load_settings(
    environment: &Environment,
    working_dir: &Path,
) -> Result<(Loaded, Settings, FabricFolders), OrdererYamlError> {
    let path = find(environment, working_dir)?;
    let text = input_files::read_text(&path)
        .map_err(|error| OrdererYamlError::Read { path: error.path, source: error.cause.into() })?;
    let (mut settings, mut notices) = collect(&text, &path, environment)?;
    paths::locate(&mut settings, working_dir, &mut notices);
    let mut config = resolve::resolve(&settings, environment, &mut notices)?;
    let fabric = journals::locate(&settings, &mut config, &mut notices)?;
    Ok((Loaded { path, config, notices }, settings, fabric))
}

/// Reads the text of a file that is, or would be, at `path`.
///
/// # Errors
/// As [`load`], except for the finding and reading.
pub fn parse(text: &str, path: &Path, environment: &Environment) -> Result<Loaded, OrdererYamlError> {
    let (settings, mut notices) = collect(text, path, environment)?;
    let config = resolve::resolve(&settings, environment, &mut notices)?;
    Ok(Loaded { path: path.to_owned(), config, notices })
}

fn collect(text: &str, path: &Path, environment: &Environment) -> Result<(Settings, Vec<Notice>), OrdererYamlError> {
    let form = |NotYaml { line, why }| OrdererYamlError::Form { path: path.to_owned(), line, why };
    let mut collection = Collection::new(path);
    collection.add_file(yaml::read(text).map_err(form)?)?;
    collection.add_environment(environment);
    Ok(collection.finish())
}

fn find(environment: &Environment, working_dir: &Path) -> Result<PathBuf, OrdererYamlError> {
    let named = environment.value("FABRIC_CFG_PATH").map(|folder| working_dir.join(folder));
    let folders = named.into_iter().chain([working_dir.to_owned(), PathBuf::from(SYSTEM_FOLDER)]);
    let files: Vec<PathBuf> = folders.flat_map(|folder| NAMES.map(|name| folder.join(name))).collect();
    let found = files.iter().find(|file| file.exists()).cloned();
    found.ok_or(OrdererYamlError::NotFound { looked_at: files })
}

const SYSTEM_FOLDER: &str = "/etc/hyperledger/fabric";
const NAMES: [&str; 2] = ["orderer.yaml", "orderer.yml"];
