//! Ends a call after the time that its header `grpc-timeout` allows.

use std::time::Duration;

use futures::stream::{Stream, StreamExt as _};
use hyper::HeaderMap;
use tokio::time::{Instant, sleep_until};
use tonic::Status;

/// When a call must end, if its client has said so.
#[derive(Clone, Copy, Debug)]
pub(super) struct Deadline(Option<Instant>);

impl Deadline {
    /// Reads the header `grpc-timeout`. A malformed header sets no deadline.
    pub(super) fn of(headers: &HeaderMap) -> Self {
        let allowed = headers.get("grpc-timeout").and_then(|value| parse(value.to_str().ok()?));
        Self(allowed.and_then(|allowed| Instant::now().checked_add(allowed)))
    }

    pub(super) fn has_passed(self) -> bool {
        self.0.is_some_and(|end| end <= Instant::now())
    }

    /// Passes the messages on until the deadline. The last item is the call's status: OK or DEADLINE_EXCEEDED.
    pub(super) fn end<T>(
        self,
        messages: impl Stream<Item = Result<T, Status>>,
    ) -> impl Stream<Item = Result<T, Status>> {
        let passing = async move {
            match self.0 {
                Some(end) => sleep_until(end).await,
                None => std::future::pending().await,
            }
        };
        let status = async move { Err(if self.has_passed() { exceeded() } else { Status::ok("") }) };
        messages.take_until(passing).chain(futures::stream::once(status))
    }
}

pub(super) fn exceeded() -> Status {
    Status::deadline_exceeded("context deadline exceeded")
}

fn parse(text: &str) -> Option<Duration> {
    let (count, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    let unit = match unit {
        "H" => Duration::from_secs(3600),
        "M" => Duration::from_secs(60),
        "S" => Duration::from_secs(1),
        "m" => Duration::from_millis(1),
        "u" => Duration::from_micros(1),
        "n" => Duration::from_nanos(1),
        _ => return None,
    };
    unit.checked_mul(count.parse().ok()?)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use tonic::Code;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_call_of_two_seconds_ends_early_only_if_its_header_allows_less() {
        let (short, long) = (["0n", "1S", "1999m", "1999000u"], ["3S", "1M", "99999999H", "", "1", "-1S"]);
        for allowed in short.into_iter().chain(long) {
            let headers = HeaderMap::from_iter([("grpc-timeout".parse().unwrap(), allowed.parse().unwrap())]);
            let messages = futures::stream::once(tokio::time::sleep(Duration::from_secs(2))).map(Ok);
            let seen: Vec<_> =
                Deadline::of(&headers).end(messages).map(|it| it.map_err(|it| it.code())).collect().await;
            let expected: &[_] =
                if short.contains(&allowed) { &[Err(Code::DeadlineExceeded)] } else { &[Ok(()), Err(Code::Ok)] };
            assert_eq!(seen, expected, "{allowed}");
        }
    }
}
