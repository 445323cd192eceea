//! The HTTP client of the status socket.

use std::path::Path;
use std::pin::Pin;
use std::time::Duration;

use axum::http::{Method, Request, StatusCode};
use bytes::Bytes;
use http_body_util::{BodyExt, Empty, Limited};
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use hyperlocal::{UnixConnector, Uri};

use crate::status::report::StatusReport;

/// Asks the process that listens on the Unix socket `path` for its report.
pub async fn fetch(path: &Path) -> Result<StatusReport, FetchError> {
    let (code, body) = ask(path, Method::GET, "/status").await?;
    if code != StatusCode::OK {
        return Err(FetchError::Answer(code.as_u16()));
    }
    Ok(serde_json::from_slice(&body)?)
}

/// Asks the process that listens on the Unix socket `path` to run the command at `route`. Returns its answer: `Ok` if
/// it ran the command, `Err` if it refused.
///
/// # Errors
/// [`FetchError`]. A refused command is not an error.
pub async fn order(path: &Path, route: &str) -> Result<Result<String, String>, FetchError> {
    call(path, Method::POST, route).await
}

/// Sends a read-only query to the process that listens on the Unix socket `path`. Returns its answer: `Ok` with the
/// result, `Err` if it refused.
///
/// # Errors
/// [`FetchError`]. A refused query is not an error.
pub async fn query(path: &Path, route: &str) -> Result<Result<String, String>, FetchError> {
    call(path, Method::GET, route).await
}

async fn call(path: &Path, method: Method, route: &str) -> Result<Result<String, String>, FetchError> {
    let (code, body) = ask(path, method, route).await?;
    let text = String::from_utf8_lossy(&body).into_owned();
    match code {
        StatusCode::OK => Ok(Ok(text)),
        StatusCode::CONFLICT => Ok(Err(text)),
        other => Err(FetchError::Answer(other.as_u16())),
    }
}

type Answer = Result<(StatusCode, Bytes), FetchError>;

/// Sends one request to the status socket. The future is boxed, or each calling crate would compile the HTTP client
/// again. It is `Sync`, so that the futures of [`fetch`], [`order`] and [`query`] are too.
fn ask<'a>(path: &'a Path, method: Method, route: &'a str) -> Pin<Box<dyn Future<Output = Answer> + Send + Sync + 'a>> {
    Box::pin(exchange(path, method, route))
}

async fn exchange(path: &Path, method: Method, route: &str) -> Answer {
    let client: Client<UnixConnector, Empty<Bytes>> = Client::builder(TokioExecutor::new()).build(UnixConnector);
    let unreachable = |source: Box<dyn std::error::Error + Send + Sync>| FetchError::Unreachable {
        path: path.display().to_string(),
        source,
    };
    let uri: axum::http::Uri = Uri::new(path, route).into();
    // Only queries have a time limit, because a command such as `prune` may take long.
    let time_max = if method == Method::GET { QUERY_TIME_MAX } else { Duration::MAX };
    let request = Request::builder().method(method).uri(uri).body(Empty::new()).map_err(|e| unreachable(e.into()))?;
    let asking = async {
        let response = client.request(request).await.map_err(|e| unreachable(e.into()))?;
        let code = response.status();
        let body = Limited::new(response.into_body(), REPORT_BYTES_MAX).collect().await.map_err(FetchError::Body)?;
        Ok((code, body.to_bytes()))
    };
    let silent =
        |_| unreachable(format!("the process has been silent for {} s, so it may hang", time_max.as_secs()).into());
    tokio::time::timeout(time_max, asking).await.map_err(silent)?
}

/// Why a request to the status socket has failed.
#[derive(Debug, thiserror::Error)]
pub enum FetchError {
    /// No process answers on the socket.
    #[error("nobody answers on {path}: {source}")]
    Unreachable { path: String, source: Box<dyn std::error::Error + Send + Sync> },
    /// An answer other than 200.
    #[error("the status request was answered with HTTP {code}{}", remedy(*.0), code = .0)]
    Answer(u16),
    /// The answer broke off, or was too long.
    #[error("the status report could not be read: {0}")]
    Body(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// The answer does not parse as a status report.
    #[error("the status report does not parse: {0}")]
    Json(#[from] serde_json::Error),
}

/// The longest answer that is read from the status socket.
const REPORT_BYTES_MAX: usize = 16 * 1024 * 1024;

/// How long a query on the status socket may take. This is longer than the queried process waits for its own report, so
/// that its 503 arrives first.
const QUERY_TIME_MAX: Duration = Duration::from_secs(30);

const fn remedy(code: u16) -> &'static str {
    match code {
        404 => {
            ": that process lacks the command. Name the socket of a node, and upgrade the node if its release is older"
        }
        503 => ": that process cannot report on itself. Check whether its disk hangs",
        _ => "",
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_process_that_is_frozen_is_not_waited_for() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("status.sock");
        let _listener = tokio::net::UnixListener::bind(&path).unwrap();
        assert!(fetch(&path).await.unwrap_err().to_string().contains("silent for 30 s"));
    }
}
