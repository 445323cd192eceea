//! The fields of an audit entry, and its line of JSON (docs/audit.md#what-is-recorded).
//!
//! A field that does not apply is absent, and `time` is in UTC: for a call, the time of its answer. `caller.verified`
//! says whether a trusted authority issued the certificate, which Broadcast checks only with `ClientAuthRequired`.
//! `caller.pid` is 0 for a process in a namespace that this one cannot see. `answer.status` is that of HTTP or Fabric,
//! `TLS` for a refused handshake, or `NONE` if the call ended first. A signer is `counted` if its signature verifies,
//! and its identity is valid in the channel and has not signed before; otherwise `flaw` says why not. Signers that
//! count stand first, and `signers_omitted` counts those that did not fit into the entry.

use std::fmt::Display;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use replica_host::log::printable::in_json;
use serde::Serialize;
use tokio::net::UnixStream;

use super::text::{CertificateSummary, Text};
use super::update::Update;

/// One event in the audit log.
#[derive(Debug, Serialize)]
pub struct Entry {
    way: EventSource,
    action: Text,
    /// The channel, as the caller named it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub channel: Option<Text>,
    /// Method and path of an HTTP request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub request: Option<Text>,
    /// The client that made the call.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub caller: Option<Arc<Caller>>,
    /// The number of a join block, or of the config block that has come into force.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub block: Option<u64>,
    /// The hash of the header of `block`, in hexadecimal.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub block_hash: Option<String>,
    /// The config sequence that has come into force.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sequence: Option<u64>,
    /// What an update changes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub changes: Option<Text>,
    /// Who submitted and signed an update.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub update: Option<Update>,
    /// What the caller was told.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub answer: Option<Answer>,
    /// In an entry with the action `lost`: how many entries were lost before it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) entries: Option<u64>,
}

/// How an event reached this process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum EventSource {
    /// The channel participation API.
    Osnadmin,
    /// A command on the status socket.
    StatusSocket,
    /// A Broadcast stream.
    Broadcast,
    /// A config block that the consenters have ordered.
    Ordering,
    /// An event of the process itself, such as its start or stop.
    Process,
}

impl Entry {
    #[must_use]
    pub fn new(way: EventSource, action: &str) -> Self {
        Self {
            way,
            action: Text::name(action),
            channel: None,
            request: None,
            caller: None,
            block: None,
            block_hash: None,
            sequence: None,
            changes: None,
            update: None,
            answer: None,
            entries: None,
        }
    }

    /// The entry as a line of JSON, with the present time and a line feed.
    pub(super) fn line(&self) -> String {
        #[derive(Serialize)]
        struct Timed<'a> {
            time: String,
            #[serde(flatten)]
            entry: &'a Entry,
        }
        let millis = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as u64;
        let time = prost_types::Timestamp::from(UNIX_EPOCH + Duration::from_millis(millis)).to_string();
        // Serialising cannot fail, because an entry holds only texts and numbers.
        let json = serde_json::to_string(&Timed { time, entry: self }).unwrap_or_default();
        format!("{}\n", in_json(&json))
    }
}

/// The answer to a call.
#[derive(Debug, Serialize)]
pub struct Answer {
    status: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    text: Option<Text>,
}

impl Answer {
    /// A status of HTTP or of Fabric, with a text that may be empty.
    #[must_use]
    pub fn new(status: impl Display, text: &str) -> Self {
        Self { status: status.to_string(), text: (!text.is_empty()).then(|| Text::prose(text)) }
    }
}

/// The client of a connection, as the audit log describes it.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Caller {
    #[serde(skip_serializing_if = "Option::is_none")]
    address: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    certificate: Option<CertificateSummary>,
    #[serde(skip_serializing_if = "Option::is_none")]
    verified: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    uid: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pid: Option<i32>,
}

impl Caller {
    /// A caller that is known only by its address.
    #[must_use]
    pub fn at(address: impl Display) -> Self {
        Self { address: Some(address.to_string()), ..Self::default() }
    }

    /// A caller over TLS with its certificate in DER, if it has shown one.
    #[must_use]
    pub fn over_tls(address: impl Display, certificate: Option<&[u8]>, is_verified: bool) -> Self {
        let verified = certificate.map(|_| is_verified);
        Self { certificate: certificate.map(CertificateSummary::of_der), verified, ..Self::at(address) }
    }

    /// The process that has connected to a Unix socket, as the kernel names it.
    #[must_use]
    pub fn of_unix(stream: &UnixStream) -> Self {
        let credentials = stream.peer_cred().ok();
        Self { uid: credentials.map(|it| it.uid()), pid: credentials.and_then(|it| it.pid()), ..Self::default() }
    }
}
