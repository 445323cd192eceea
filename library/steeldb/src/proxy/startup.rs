//! The first message of a connection, and the settings that the application is told of.

use std::collections::BTreeMap;
use std::io;

use bytes::{Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use crate::protocol::Report;
use crate::wire;

const STARTUP_BYTES_MAX: usize = 10_000;

/// The settings that PostgreSQL reports to drivers, with their values in a connection that has set nothing.
const REPORTED: [(&str, &str); 13] = [
    ("server_version", "15.0 (steeldb)"),
    ("server_encoding", "UTF8"),
    ("client_encoding", "UTF8"),
    ("DateStyle", "ISO, MDY"),
    ("IntervalStyle", "postgres"),
    ("TimeZone", "UTC"),
    ("integer_datetimes", "on"),
    ("standard_conforming_strings", "on"),
    ("search_path", "public"),
    ("application_name", ""),
    ("default_transaction_read_only", "off"),
    ("in_hot_standby", "off"),
    ("is_superuser", "off"),
];

pub type Settings = BTreeMap<String, String>;

pub enum Startup {
    Connect(Result<Settings, Report>),
    /// A CancelRequest, with the secret key of the connection to cancel.
    Cancel(u64),
}

/// Reads the startup message. Declines encryption, and accepts any user and database. `output` receives any message
/// that must be sent before all others.
pub async fn read(stream: &mut (impl AsyncRead + AsyncWrite + Unpin), output: &mut BytesMut) -> io::Result<Startup> {
    loop {
        let length = stream.read_u32().await? as usize;
        if !(8..=STARTUP_BYTES_MAX).contains(&length) {
            return Err(io::Error::other("this port speaks PostgreSQL's protocol, without TLS"));
        }
        let mut body = vec![0; length - 4];
        stream.read_exact(&mut body).await?;
        match body[..] {
            [4, 210, 22, 47 | 48, ..] => stream.write_all(b"N").await?,
            [4, 210, 22, 46, ref key @ ..] => return Ok(Startup::Cancel(key.try_into().map_or(0, u64::from_be_bytes))),
            [0, 3, high, low, ref rest @ ..] => {
                let mut rest = Bytes::copy_from_slice(rest);
                let pairs = std::iter::from_fn(|| {
                    wire::text(&mut rest).filter(|name| !name.is_empty()).zip(wire::text(&mut rest))
                });
                let (extensions, pairs): (Vec<_>, Vec<_>) = pairs.partition(|(name, _)| name.starts_with("_pq_."));
                if [high, low] != [0, 0] || !extensions.is_empty() {
                    let names: String = extensions.iter().map(|(name, _)| format!("{name}\0")).collect();
                    wire::put(
                        output,
                        b'v',
                        &[&[0, 3, 0, 0], &(extensions.len() as u32).to_be_bytes(), names.as_bytes()],
                    );
                }
                let malformed = Report::new("08P01", "the startup message is malformed, or its text is not UTF-8");
                return Ok(Startup::Connect(if rest.is_empty() { settings(pairs) } else { Err(malformed) }));
            }
            _ => return Err(io::Error::other("only version 3 of the protocol is supported")),
        }
    }
}

fn settings(pairs: Vec<(String, String)>) -> Result<Settings, Report> {
    let mut settings = Settings::new();
    let mut options = pairs.iter().filter(|(name, _)| name == "options").flat_map(|(_, options)| words(options));
    while let Some(option) = options.next() {
        let setting = if option == "-c" {
            options.next()
        } else {
            option.strip_prefix("-c").or(option.strip_prefix("--")).map(Into::into)
        };
        let Some((name, value)) = setting.as_ref().and_then(|setting| setting.split_once('=')) else {
            return Err(Report::unsupported(format!("the option {option} is not supported; write -c NAME=VALUE")));
        };
        settings.insert(name.replace('-', "_").to_ascii_lowercase(), value.to_owned());
    }
    for (name, value) in &pairs {
        match &name[..] {
            "user" | "database" | "options" => {}
            "replication" if ["false", "off", "no", "0"].contains(&&value[..]) => {}
            "replication" => return Err(Report::unsupported("connections for replication are not supported")),
            _ => drop(settings.insert(name.to_ascii_lowercase(), value.clone())),
        }
    }
    Ok(settings)
}

/// Splits the startup parameter `options` at white space that does not follow a backslash.
fn words(text: &str) -> Vec<String> {
    let (mut words, mut word, mut characters) = (Vec::new(), String::new(), text.chars());
    while let Some(character) = characters.next() {
        match character {
            '\\' => word.extend(characters.next()),
            blank if blank.is_ascii_whitespace() => words.push(std::mem::take(&mut word)),
            other => word.push(other),
        }
    }
    words.into_iter().chain([word]).filter(|word| !word.is_empty()).collect()
}

/// Whether the replicas must be asked to validate a setting of the startup message.
pub fn needs_check(name: &str, value: &str) -> bool {
    name != "application_name"
        && !REPORTED.iter().any(|(known, usual)| known.eq_ignore_ascii_case(name) && *usual == value)
}

/// Appends a ParameterStatus for each reported setting that differs from `before`, or for all if `before` is `None`.
pub fn report(settings: &Settings, before: Option<&Settings>, output: &mut BytesMut) {
    for (name, usual) in REPORTED {
        let key = name.to_ascii_lowercase();
        let [value, told] = [Some(settings), before].map(|it| it.map(|it| it.get(&key).map_or(usual, String::as_str)));
        if let Some(value) = value.filter(|_| value != told) {
            wire::put(output, b'S', &[name.as_bytes(), b"\0", value.as_bytes(), b"\0"]);
        }
    }
}
