//! Records the calls of the participation API in the audit log (docs/audit.md#what-is-recorded).

use std::sync::Arc;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::Extensions;
use axum::middleware::{Next, from_fn_with_state};
use axum::response::Response;
use bytes::Bytes;
use fabric_proto::Envelope;
use fabric_proto::common::BlockHeader;
use frontend_shim::audit::http::AuditedRequest;
use frontend_shim::audit::{
    Answer, AuditLog, AuditLogKind, Caller, Entry, EventSource, SignatureScope, Text, Update, http,
};
use frontend_shim::channels::Channels;

use super::answer::CHANNELS;
use crate::http_server::{ClientCertificate, HttpServer, Visitor};
use crate::tasks::spawn_blocking;

/// The audit log, and the served channels, whose configurations are needed to verify who has signed a config update.
#[derive(Clone)]
pub(super) struct Auditor {
    log: AuditLog,
    channels: Channels,
}

impl Auditor {
    pub(super) fn of(channels: Channels) -> Option<Self> {
        let log = channels.audit()?.clone();
        Some(Self { log, channels })
    }

    /// Records the refused handshakes of a server, and every request to its router.
    pub(super) fn attach(self, server: HttpServer, router: Router) -> (HttpServer, Router) {
        let log = self.log.clone();
        let server = server.on_refused(move |peer, error| {
            let mut entry = Entry::new(EventSource::Osnadmin, "connect");
            entry.caller = Some(Arc::new(Caller::at(peer)));
            entry.answer = Some(Answer::new("TLS", &error.to_string()));
            log.record(AuditLogKind::Other, &entry);
        });
        (server, router.layer(from_fn_with_state(self, on_request)))
    }
}

async fn on_request(State(auditor): State<Auditor>, mut request: Request, next: Next) -> Response {
    let (action, channel) = action_of(request.method().as_str(), request.uri().path());
    let mut entry = Entry::new(EventSource::Osnadmin, action);
    entry.channel = channel.map(Text::name);
    let certificate = request.extensions().get::<ClientCertificate>().map(|certificate| &certificate.0[..]);
    let log_kind = if certificate.is_some() { AuditLogKind::Administrator } else { AuditLogKind::Other };
    let caller = |visitor: &Visitor| Arc::new(Caller::over_tls(visitor.peer, certificate, true));
    entry.caller = request.extensions().get::<Visitor>().map(caller);
    let call = auditor.log.begin(log_kind, entry);
    request.extensions_mut().insert(auditor);
    http::answer(call, request, next).await
}

/// The command of `osnadmin channel` that makes this request, and the channel in its path.
fn action_of<'a>(method: &str, path: &'a str) -> (&'static str, Option<&'a str>) {
    let parts: Option<Vec<&str>> = path.strip_prefix(CHANNELS).map(|rest| rest.splitn(5, '/').collect());
    match (method, parts.as_deref()) {
        ("GET", Some([""])) => ("list", None),
        ("POST", Some([""])) => ("join", None),
        ("PUT", Some([""])) => ("update", None),
        ("GET", Some(["", channel])) => ("list", Some(*channel)),
        ("DELETE", Some(["", channel])) => ("remove", Some(*channel)),
        ("GET", Some(["", channel, "blocks", _])) => ("fetch", Some(*channel)),
        _ => ("unknown", None),
    }
}

/// Adds the block of a join to the request's audit entry, if the request is audited.
pub(super) fn note_join(request: &Extensions, channel: &str, header: Option<&BlockHeader>) {
    let Some(audited) = request.get::<AuditedRequest>() else { return };
    audited.note(|entry| {
        entry.channel = Some(Text::name(channel));
        entry.block = header.map(|header| header.number);
        entry.block_hash = header.map(|header| hex::encode(header.hash()));
    });
}

/// Adds the parties of a config update to the request's audit entry. Call this before the update is submitted, while
/// the old configuration is in force.
pub(super) async fn note_update(request: &Extensions, channel: &str, envelope: Bytes) {
    let (Some(audited), Some(auditor)) = (request.get::<AuditedRequest>(), request.get::<Auditor>()) else { return };
    audited.note(|entry| entry.channel = Some(Text::name(channel)));
    let config = auditor.channels.find(channel).map(|channel| channel.config());
    let examine =
        move || Some(Update::examine(config.as_deref(), &Envelope::decode(envelope).ok()?, SignatureScope::Full));
    let update = spawn_blocking(examine).await.unwrap_or_default();
    audited.note(|entry| entry.update = update);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn actions_have_the_names_of_the_commands_of_osnadmin() {
        for (method, rest, expected) in [
            ("GET", "", ("list", None)),
            ("GET", "/a", ("list", Some("a"))),
            ("POST", "", ("join", None)),
            ("PUT", "", ("update", None)),
            ("DELETE", "/a", ("remove", Some("a"))),
            ("GET", "/a/blocks/config", ("fetch", Some("a"))),
            ("DELETE", "", ("unknown", None)),
            ("GET", "x/a", ("unknown", None)),
            ("GET", "/a/blocks/1/2", ("unknown", None)),
        ] {
            assert_eq!(action_of(method, &format!("{CHANNELS}{rest}")), expected, "{method} {rest}");
        }
    }
}
