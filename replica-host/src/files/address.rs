//! Checks an address in the form `host:port` that other machines will dial.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// The host and the port of `host:port`. An IPv6 host keeps its brackets, because Fabric joins the two with a colon.
///
/// # Errors
/// Nobody can dial the address. The error text completes a sentence whose subject is the address, as in "is a URL".
pub fn host_and_port(text: &str) -> Result<(&str, u16), &'static str> {
    if text.contains("://") {
        return Err("is a URL; write host:port without a scheme");
    }
    if text.contains([';', ',']) {
        return Err("is more than one address; a list of addresses is separated by commas");
    }
    if text.contains(char::is_whitespace) {
        return Err("has white space in it");
    }
    let (host, port) = text.rsplit_once(':').ok_or("is no address: host:port is expected")?;
    let port = Some(port).filter(|port| port.bytes().all(|byte| byte.is_ascii_digit()));
    let port = port.and_then(|port| port.parse().ok()).filter(|port| *port > 0);
    let port = port.ok_or("is no address: host:port is expected, with a port from 1 to 65535")?;
    check_host(host)?;
    Ok((host, port))
}

fn check_host(host: &str) -> Result<(), &'static str> {
    let number: IpAddr = match host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
        Some(inside) => inside.parse::<Ipv6Addr>().map_err(|_| "has brackets around what is no IPv6 address")?.into(),
        None if host.is_empty() => return Err("is no address: host:port is expected"),
        None if host.contains(':') => return Err("has several colons; an IPv6 address stands in brackets: [::1]:7050"),
        None if host.contains('.') && host.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.') => {
            host.parse::<Ipv4Addr>().map_err(|_| "has a host that is no IPv4 address")?.into()
        }
        None if is_name(host) => return Ok(()),
        None => return Err("has a host that is neither an IP address nor a name of ASCII letters, digits, - and _"),
    };
    if number.is_unspecified() {
        Err("is an address to listen on; others need the name of the machine")
    } else {
        Ok(())
    }
}

/// Whether `host` is a valid DNS name. Underscores are allowed, because names of containers may have them and resolvers
/// accept them.
fn is_name(host: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
    let is_label = |label: &str| (1..=63).contains(&label.len()) && label.bytes().all(is_allowed);
    let host = host.strip_suffix('.').unwrap_or(host);
    host.len() <= 253 && host.split('.').all(is_label)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn names_and_numbers_can_be_dialled() {
        for host in ["a", "org0_orderer-1.example.com", "a.example.com.", "10.0.0.2", "[::1]"] {
            assert_eq!(host_and_port(&format!("{host}:7050")), Ok((host, 7050)));
        }
    }

    #[test]
    fn what_nobody_can_dial_is_refused_with_the_cause() {
        for (text, cause) in [
            ("grpcs://a:7050", "URL"),
            ("a:7050;b:7050", "more than one"),
            (" b:7050", "white space"),
            ("a", "host:port"),
            (":7050", "host:port"),
            ("a:0", "port from 1"),
            ("a:+1", "port from 1"),
            ("a:7050/", "port from 1"),
            ("::1:7050", "brackets"),
            ("[a]:7050", "no IPv6"),
            ("10.0.0.256:7050", "no IPv4"),
            ("0.0.0.0:7050", "to listen on"),
            ("a..b:7050", "nor a name"),
            ("${HOST}:7050", "nor a name"),
            ("a–b:7050", "nor a name"),
        ] {
            assert!(host_and_port(text).unwrap_err().contains(cause), "{text}");
        }
    }
}
