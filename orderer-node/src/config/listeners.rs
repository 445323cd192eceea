//! Resolves `BFT.Listeners`, the list of sockets on which a standalone frontend serves clients.

use std::path::PathBuf;

use replica_host::files::yaml::{Content, Entry, Node};

use super::cluster::tls_files;
use super::collect::Collection;
use super::error::ConfigError;
use super::keys::LISTENERS;
use super::settings::Settings;
use super::{Config, ListenAddress, TlsFiles};

/// A socket that serves Broadcast and Deliver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientListener {
    pub on: ListenOn,
    /// Without TLS the listener speaks plain HTTP/2.
    pub tls: Option<TlsFiles>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ListenOn {
    Tcp(ListenAddress),
    /// A Unix socket. Without a `mode`, other users cannot connect, and the umask decides whether the group can.
    Unix {
        path: PathBuf,
        mode: Option<u32>,
    },
}

impl Config {
    /// All sockets on which a standalone frontend serves clients.
    pub(crate) fn frontend_listeners(&self) -> Vec<ClientListener> {
        let mut listeners = self.listeners.clone();
        if listeners.is_empty() {
            listeners.push(ClientListener { on: ListenOn::Tcp(self.listen_address.clone()), tls: self.tls.clone() });
        }
        let on_socket = |path| ClientListener { on: ListenOn::Unix { path, mode: None }, tls: None };
        listeners.extend(self.sockets.broadcast.clone().map(on_socket));
        listeners
    }
}

pub(super) fn listeners(settings: &Settings) -> Result<Vec<ClientListener>, ConfigError> {
    let no_list = || settings.wrong(LISTENERS, "is a list in the file, whose entries each have an Address or a Socket");
    settings.sections(LISTENERS).ok_or_else(no_list)?.iter().map(|entry| listener(settings, entry)).collect()
}

fn listener(file: &Settings, entry: &Node) -> Result<ClientListener, ConfigError> {
    let settings = Collection::of_listener(&file.path, entry.clone())?;
    let key = |name: &str| format!("{LISTENERS}.{name}");
    let mode = settings.parsed(&key("Mode"), |text| {
        u32::from_str_radix(text, 8).ok().filter(|mode| *mode <= 0o777).ok_or("is not a mode in octal, such as 0660")
    })?;
    let on = match (settings.address(&key("Address"))?, settings.file(&key("Socket"))?, mode) {
        (Some(address), None, None) => ListenOn::Tcp(address),
        (None, Some(path), mode) => ListenOn::Unix { path, mode },
        _ => {
            let why = "a listener needs either an Address or a Socket, and Mode goes with Socket only".to_owned();
            return Err(ConfigError::Form { path: file.path.clone(), line: entry.line, why });
        }
    };
    // Even an empty section asks for TLS, so that a template's missing values do not leave the listener open.
    let is_tls = |field: &Entry| field.key.eq_ignore_ascii_case("TLS");
    let has_tls = matches!(&entry.content, Content::Section(fields) if fields.iter().any(is_tls));
    Ok(ClientListener {
        on,
        tls: has_tls.then(|| tls_files(&settings, LISTENERS, "the listener has TLS")).transpose()?,
    })
}
