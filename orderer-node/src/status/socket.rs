//! Where the status socket of a node is.

use std::ffi::OsString;
use std::fs::File;
use std::os::fd::AsRawFd as _;
use std::os::unix::ffi::OsStringExt as _;
use std::path::{Path, PathBuf};

use clap::Args;

use crate::config::Config;

/// The flag that names a status socket.
#[derive(Debug, Args)]
pub struct Socket {
    /// The Unix socket on which the node or frontend serves its status. By default, the one in the settings.
    #[arg(long)]
    pub(crate) socket: Option<PathBuf>,
}

/// Where the node of this configuration serves its status.
#[must_use]
pub fn status_socket(config: &Config) -> PathBuf {
    let noted = || Some(OsString::from_vec(std::fs::read(socket_note(config)).ok()?).into());
    config.sockets.status.clone().or_else(noted).unwrap_or_else(|| default_socket(config))
}

/// The file in which a node records the path of its status socket if that is not the default, since only its supervisor
/// may know the setting. A symbolic link would break backups that follow links.
pub(crate) fn socket_note(config: &Config) -> PathBuf {
    config.data_dir.join("status.path")
}

pub(crate) fn default_socket(config: &Config) -> PathBuf {
    config.data_dir.join("status.sock")
}

/// A path to a Unix socket that fits into a socket address, even if the real path is too long. It is valid as long as
/// this value lives.
pub(crate) struct ShortPath {
    path: PathBuf,
    _folder: Option<File>,
}

impl ShortPath {
    pub(crate) fn to(socket: &Path) -> Self {
        let through_folder = || {
            let folder = File::open(socket.parent().filter(|_| socket.as_os_str().len() > ADDRESS_BYTES_MAX)?).ok()?;
            let path = Path::new("/proc/self/fd").join(folder.as_raw_fd().to_string()).join(socket.file_name()?);
            Some(Self { path, _folder: Some(folder) })
        };
        through_folder().unwrap_or_else(|| Self { path: socket.to_owned(), _folder: None })
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }
}

/// The longest path in a Unix socket address. See unix(7).
const ADDRESS_BYTES_MAX: usize = 107;
