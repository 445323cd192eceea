//! Finds and reads `orderer.yaml`.
//!
//! The environment is an argument and is never read from the process, and [`parse`] does not look at the disk.

use std::path::{Path, PathBuf};

use replica_host::files::yaml;
use replica_host::files::yaml::NotYaml;

use super::collect::Collection;
use super::environment::Environment;
use super::error::ConfigError;
use super::model::Config;
use super::needed_files::needed_files;
use super::notice::Notice;
use super::settings::Settings;
use super::{cluster, journals, paths, resolve};

/// A configuration that was read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Loaded {
    /// The configuration file.
    pub path: PathBuf,
    /// The settings that the file and the environment resolve to.
    pub config: Config,
    /// Remarks for the operator, to be logged once the log is set up.
    pub notices: Vec<Notice>,
}

/// The program that is to run with a configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Program {
    Node,
    Frontend,
}

/// Finds the settings file as Fabric does, and reads it. It is `orderer.yaml` or `orderer.yml`, in `FABRIC_CFG_PATH`,
/// else in the working directory, else in `/etc/hyperledger/fabric`.
pub fn load(environment: &Environment, working_dir: &Path) -> Result<Loaded, ConfigError> {
    load_settings(environment, working_dir).map(|(loaded, _)| loaded)
}

/// Reads the file at `path`, without any variables.
pub fn load_file(path: &Path) -> Result<Config, ConfigError> {
    Ok(parse(&read(path)?, path, &Environment::default())?.config)
}

/// Reads the file like [`load`], and checks that the program has the listeners and files that it needs.
pub fn load_for(program: Program, environment: &Environment, working_dir: &Path) -> Result<Loaded, ConfigError> {
    let (loaded, settings) = load_settings(environment, working_dir)?;
    let config = &loaded.config;
    match program {
        Program::Node if config.tls.is_none() && config.cluster.is_none() => return Err(cluster::no_tls(&settings)),
        Program::Frontend if config.channels.is_empty() && config.admin.is_none() => {
            let why =
                "is empty, and there is no Admin listener through which a channel could be joined: set one of them";
            return Err(settings.wrong("BFT.Channels", why));
        }
        Program::Node | Program::Frontend => {}
    }
    let listeners = if program == Program::Frontend { &config.listeners[..] } else { &[] };
    for (key, path) in needed_files(config, listeners) {
        replica_host::files::check_readable(path).map_err(|error| paths::unreadable(&settings, key, &error))?;
    }
    Ok(loaded)
}

fn load_settings(environment: &Environment, working_dir: &Path) -> Result<(Loaded, Settings), ConfigError> {
    let path = find(environment, working_dir)?;
    let (mut settings, mut notices) = collect(&read(&path)?, &path, environment)?;
    paths::locate(&mut settings, working_dir, &mut notices);
    let mut config = resolve::resolve(&settings, environment, &mut notices)?;
    config.fabric_folders = journals::locate(&settings, &mut config, &mut notices)?;
    Ok((Loaded { path, config, notices }, settings))
}

/// Parses the text of a settings file. `path` need not exist, and serves for error messages and relative paths.
pub fn parse(text: &str, path: &Path, environment: &Environment) -> Result<Loaded, ConfigError> {
    let (settings, mut notices) = collect(text, path, environment)?;
    let config = resolve::resolve(&settings, environment, &mut notices)?;
    Ok(Loaded { path: path.to_owned(), config, notices })
}

fn read(path: &Path) -> Result<String, ConfigError> {
    replica_host::files::read_text(path)
        .map_err(|error| ConfigError::Read { path: error.path, source: error.cause.into() })
}

fn collect(text: &str, path: &Path, environment: &Environment) -> Result<(Settings, Vec<Notice>), ConfigError> {
    let form = |NotYaml { line, why }| ConfigError::Form { path: path.to_owned(), line, why };
    let mut collection = Collection::new(path);
    collection.add_file(yaml::read(text).map_err(form)?)?;
    collection.add_environment(environment);
    Ok(collection.finish())
}

fn find(environment: &Environment, working_dir: &Path) -> Result<PathBuf, ConfigError> {
    let named = environment.value("FABRIC_CFG_PATH").map(|folder| working_dir.join(folder));
    let folders = named.into_iter().chain([working_dir.to_owned(), PathBuf::from(SYSTEM_FOLDER)]);
    let files: Vec<PathBuf> = folders.flat_map(|folder| NAMES.map(|name| folder.join(name))).collect();
    let found = files.iter().find(|file| file.exists()).cloned();
    found.ok_or(ConfigError::NotFound { looked_at: files })
}

const SYSTEM_FOLDER: &str = "/etc/hyperledger/fabric";
const NAMES: [&str; 2] = ["orderer.yaml", "orderer.yml"];
