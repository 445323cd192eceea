//! The addresses on a command line, which peers and nodes will dial.

use replica_host::files::address::host_and_port;

use crate::failure::usage;

/// Splits `host:port`. `flag` names the option in the usage error.
pub(super) fn address(flag: &str, text: &str) -> anyhow::Result<(String, u16)> {
    let (host, port) = host_and_port(text.trim()).map_err(|why| usage(format!("{flag} {text:?} {why}")))?;
    Ok((host.to_owned(), port))
}

/// Validates the `host:port` addresses of the option `flag`, and trims the spaces that people put after commas.
pub(super) fn addresses(flag: &str, texts: &[String]) -> anyhow::Result<Vec<String>> {
    texts.iter().map(|text| address(flag, text).map(|(host, port)| format!("{host}:{port}"))).collect()
}
