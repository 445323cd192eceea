//! The addresses on a command line, which peers and nodes will dial.

use replica_host::files::address::host_and_port;

use crate::failure::usage;

/// The host and the port of the `host:port` that `flag` was given.
pub(super) fn address(flag: &str, text: &str) -> anyhow::Result<(String, u16)> {
    let (host, port) = host_and_port(text.trim()).map_err(|why| usage(format!("{flag} {text:?} {why}")))?;
    Ok((host.to_owned(), port))
}

/// The addresses that `flag` was given, without the spaces that people put after commas.
pub(super) fn addresses(flag: &str, texts: &[String]) -> anyhow::Result<Vec<String>> {
    texts.iter().map(|text| address(flag, text).map(|(host, port)| format!("{host}:{port}"))).collect()
}
