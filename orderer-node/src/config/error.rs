//! The errors of reading `orderer.yaml`.

use std::fmt;
use std::path::PathBuf;

/// Where a value was written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SettingSource {
    /// The settings file as a whole, for a value that is missing from it.
    File(PathBuf),
    /// A line of the settings file, counted from 1.
    Line(PathBuf, usize),
    /// An environment variable.
    Variable(String),
}

impl fmt::Display for SettingSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path) => write!(f, "{}", path.display()),
            Self::Line(path, line) => write!(f, "{}:{line}", path.display()),
            Self::Variable(name) => f.write_str(name),
        }
    }
}

/// Why the configuration cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// No settings file was found.
    #[error("no orderer.yaml: looked for {}; set FABRIC_CFG_PATH to the folder that has it", list(looked_at))]
    NotFound {
        /// The paths that were tried, in order.
        looked_at: Vec<PathBuf>,
    },
    /// The file cannot be read.
    #[error("cannot read configuration {}: {source}", path.display())]
    Read {
        /// The configuration file.
        path: PathBuf,
        /// The system's error.
        source: std::io::Error,
    },
    /// The file is not YAML of the right shape.
    #[error("{}:{line}: {why}", path.display())]
    Form {
        path: PathBuf,
        /// The line, from 1.
        line: usize,
        why: String,
    },
    /// A value is invalid for its key, is missing, or contradicts another value.
    #[error("{origin}: {key} {why}")]
    Value {
        /// Where the value was written.
        origin: SettingSource,
        /// The full name of the key, such as `General.TLS.Enabled`.
        key: String,
        /// What is wrong with the value, worded to continue a sentence that begins with the key.
        why: String,
    },
}

fn list(paths: &[PathBuf]) -> String {
    paths.iter().map(|path| path.display().to_string()).collect::<Vec<_>>().join(", ")
}
