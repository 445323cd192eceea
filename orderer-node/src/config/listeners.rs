//! Resolves `BFT.Listeners`, the list of sockets on which a standalone frontend serves clients.

use replica_host::files::yaml::{Content, Entry, Node};

use super::cluster::tls_files;
use super::collect::Collection;
use super::error::ConfigError;
use super::keys::LISTENERS;
use super::model::{ClientListener, ListenOn};
use super::services::TlsFiles;
use super::settings::Settings;

/// An entry with an `Address` and without a section `TLS` takes `general_tls`, so that listing an address never opens
/// it to clients that `General.TLS` keeps out.
pub(super) fn listeners(
    settings: &Settings,
    general_tls: Option<&TlsFiles>,
) -> Result<Vec<ClientListener>, ConfigError> {
    let no_list = || settings.wrong(LISTENERS, "is a list in the file, whose entries each have an Address or a Socket");
    settings
        .sections(LISTENERS)
        .ok_or_else(no_list)?
        .iter()
        .map(|entry| listener(settings, entry, general_tls))
        .collect()
}

fn listener(file: &Settings, entry: &Node, general_tls: Option<&TlsFiles>) -> Result<ClientListener, ConfigError> {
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
    // Even an empty `TLS` section asks for TLS. Otherwise a template with missing values would yield a plaintext
    // listener.
    let is_tls = |field: &Entry| field.key.eq_ignore_ascii_case("TLS");
    let has_tls = matches!(&entry.content, Content::Section(fields) if fields.iter().any(is_tls));
    let tls = match on {
        _ if has_tls => Some(tls_files(&settings, LISTENERS, "the listener has TLS")?),
        ListenOn::Tcp(_) => general_tls.cloned(),
        ListenOn::Unix { .. } => None,
    };
    Ok(ClientListener { on, tls })
}
