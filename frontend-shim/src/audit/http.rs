//! Audits the requests of an HTTP server.

use std::sync::{Arc, Mutex, PoisonError};

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::connect_info::Connected;
use axum::extract::rejection::RawPathParamsRejection;
use axum::extract::{ConnectInfo, RawPathParams, Request, State};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::Response;
use axum::serve::IncomingStream;
use tokio::net::UnixListener;

use super::peer_user::PeerUser;
use super::{Answer, AuditLog, AuditLogKind, Call, Caller, Entry, EventSource, Text};

/// The audit entry of an HTTP request in progress. A handler finds it among the request's extensions, and adds what
/// only it knows.
#[derive(Clone, Debug)]
pub struct AuditedRequest(Arc<Mutex<Call>>);

impl AuditedRequest {
    /// Lets `add` fill in fields of the request's audit entry.
    pub fn note(&self, add: impl FnOnce(&mut Entry)) {
        add(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner).entry);
    }
}

/// Passes a request to its handler, and records the request and the answer in the audit log.
pub async fn answer(mut call: Call, mut request: Request, next: Next) -> Response {
    call.entry.request = Some(Text::prose(&format!("{} {}", request.method(), request.uri())));
    let (is_read, audited) = (request.method().is_safe(), AuditedRequest(Arc::new(Mutex::new(call))));
    request.extensions_mut().insert(audited.clone());
    let (head, body) = next.run(request).await.into_parts();
    let (text, body) = if is_read && head.status.is_success() {
        (String::new(), body)
    } else {
        // Reading the body cannot fail, because the handlers' answers are complete and in memory.
        let bytes = to_bytes(body, usize::MAX).await.unwrap_or_default();
        (text_of(&bytes), Body::from(bytes))
    };
    let mut call = audited.0.lock().unwrap_or_else(PoisonError::into_inner);
    call.answered(Answer::new(head.status.as_u16(), &text), !is_read && head.status.is_success());
    Response::from_parts(head, body)
}

/// Audits these routes of the status socket. The first segment of a request's path becomes the entry's action, and the
/// path parameter `channel` its channel.
pub fn commands(routes: Router, log: Option<AuditLog>) -> Router {
    match log {
        Some(log) => routes.route_layer(from_fn_with_state(log, on_command)),
        None => routes,
    }
}

async fn on_command(
    State(log): State<AuditLog>,
    parameters: Result<RawPathParams, RawPathParamsRejection>,
    request: Request,
    next: Next,
) -> Response {
    let mut entry = Entry::new(EventSource::StatusSocket, request.uri().path().split('/').nth(1).unwrap_or_default());
    let channel = parameters.iter().flatten().find(|(name, _)| *name == "channel");
    entry.channel = channel.map(|(_, channel)| Text::name(channel));
    entry.caller = request.extensions().get::<ConnectInfo<Caller>>().map(|caller| Arc::new(caller.0.clone()));
    // Only root and the process's user count as administrators. The status socket may be open to monitoring tools,
    // whose commands must not displace an administrator's entries.
    let user = request.extensions().get::<PeerUser>().copied();
    let is_owner = user.is_some_and(PeerUser::is_owner_or_root);
    let mut call = log.begin(if is_owner { AuditLogKind::Administrator } else { AuditLogKind::Other }, entry);
    call.is_caller_known = user.is_some();
    answer(call, request, next).await
}

impl Connected<IncomingStream<'_, UnixListener>> for Caller {
    fn connect_info(stream: IncomingStream<'_, UnixListener>) -> Self {
        Self::of_unix(stream.io())
    }
}

/// The field `error` of a JSON body, or else the whole body as text.
fn text_of(body: &[u8]) -> String {
    let json = serde_json::from_slice::<serde_json::Value>(body).unwrap_or_default();
    json["error"].as_str().map_or_else(|| String::from_utf8_lossy(body).trim_end().to_owned(), str::to_owned)
}
