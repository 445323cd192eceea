//! The host of a URI, by the rules of Go's `url.Parse`.

use std::borrow::Cow;

/// The host of a URI with its port; empty if it has none. None if Go refuses the URI.
pub(super) fn host_of(uri: &str) -> Option<String> {
    let (uri, fragment) = uri.split_once('#').unwrap_or((uri, ""));
    if uri.bytes().any(|byte| byte.is_ascii_control()) {
        return None;
    }
    unescaped(fragment)?;
    let (scheme, rest) = split_scheme(uri)?;
    let rest = rest.split_once('?').map_or(rest, |(rest, _)| rest);
    if !rest.starts_with('/') {
        let is_relative = scheme.is_empty() && !rest.split('/').next().is_some_and(|first| first.contains(':'));
        let is_fine = !scheme.is_empty() || is_relative && unescaped(rest).is_some();
        return is_fine.then(String::new);
    }
    let has_authority = rest.starts_with("//") && (!scheme.is_empty() || !rest.starts_with("///"));
    if !has_authority {
        return unescaped(rest).map(|_| String::new());
    }
    let authority = &rest[2..];
    let (authority, path) = authority.split_at(authority.find('/').unwrap_or(authority.len()));
    unescaped(path)?;
    let host = match authority.rsplit_once('@') {
        Some((user, host)) => {
            let is_user =
                user.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._:~!$&'()*+,;=%@".contains(&byte));
            unescaped(user).filter(|_| is_user)?;
            host
        }
        None => authority,
    };
    checked_host(scheme, host)
}

/// The scheme before a colon, if there is one. None if there is a colon without a scheme.
fn split_scheme(uri: &str) -> Option<(&str, &str)> {
    for (at, byte) in uri.bytes().enumerate() {
        match byte {
            b'a'..=b'z' | b'A'..=b'Z' => {}
            b'0'..=b'9' | b'+' | b'-' | b'.' if at > 0 => {}
            b':' if at == 0 => return None,
            b':' => return Some((&uri[..at], &uri[at + 1..])),
            _ => break,
        }
    }
    Some(("", uri))
}

/// Validates and unescapes a host with its port. Brackets hold an IPv6 address. Otherwise the port begins at the last
/// colon, or for HTTP at the first.
fn checked_host(scheme: &str, host: &str) -> Option<String> {
    let port = match host.rfind('[') {
        Some(0) => host[1..].rsplit_once(']').filter(|(address, _)| is_address_in_brackets(address))?.1,
        Some(_) => return None,
        // Refuse every percent escape but `%25`. Go allows only that one and escapes of non-ASCII bytes in a host name,
        // and no valid domain has the latter.
        None if !host.split('%').skip(1).all(|escape| escape.starts_with("25")) => return None,
        None => {
            let is_http = ["http", "https"].iter().any(|it| scheme.eq_ignore_ascii_case(it));
            let colon = if is_http { host.find(':') } else { host.rfind(':') };
            colon.map_or("", |colon| &host[colon..])
        }
    };
    let is_port =
        port.is_empty() || port.strip_prefix(':').is_some_and(|it| it.bytes().all(|byte| byte.is_ascii_digit()));
    let is_host = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.~!$&'()*+,;=:[]<>\"%".contains(&byte);
    unescaped(host).filter(|host| is_port && host.bytes().all(is_host)).map(Cow::into_owned)
}

/// True for an IPv6 address, with or without a zone; the zone must not be empty.
fn is_address_in_brackets(text: &str) -> bool {
    let with_zone = text.split_once("%25").filter(|(_, zone)| !zone.is_empty());
    with_zone.map_or(text, |(address, _)| address).parse::<std::net::Ipv6Addr>().is_ok()
}

/// Percent-decodes a text. None if a percent sign is not followed by two hex digits.
fn unescaped(text: &str) -> Option<Cow<'_, str>> {
    if !text.contains('%') {
        return Some(text.into());
    }
    let mut parts = text.split('%');
    let mut bytes = parts.next()?.as_bytes().to_vec();
    for part in parts {
        let (digits, rest) = part.split_at_checked(2)?;
        let is_hexadecimal = digits.bytes().all(|digit| digit.is_ascii_hexdigit());
        bytes.push(is_hexadecimal.then(|| u8::from_str_radix(digits, 16).ok()).flatten()?);
        bytes.extend_from_slice(rest.as_bytes());
    }
    Some(String::from_utf8_lossy(&bytes).into_owned().into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_host_of_a_uri_is_what_go_takes_for_it() {
        for (uri, host) in [
            ("https://a.example.com:80/x?y#z", "a.example.com:80"),
            ("spiffe://user@domain/service", "domain"),
            ("http://[fe80::1%25en0]:8080/", "[fe80::1%en0]:8080"),
            ("mailto:somebody", ""),
            ("/path", ""),
            ("relative", ""),
            ("", ""),
        ] {
            assert_eq!(host_of(uri).as_deref(), Some(host), "{uri}");
        }
        for uri in [
            "%zz",
            ":x",
            "1a:b",
            "http://a:b/",
            "http://a b/",
            "http://[::1",
            "a\x7f",
            "http://a%41/",
            "http://[x]/",
            "http://a[b]/",
            "http://a:1:2/",
        ] {
            assert_eq!(host_of(uri), None, "{uri}");
        }
    }
}
