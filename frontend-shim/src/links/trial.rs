//! The asking side of a [trial](channel_life::trial).

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use block_store::group::OrderingGroup;
use bytes::Bytes;
use channel_life::guard::{Known, Refusal};
use channel_life::trial::{Inquiry, Outcome, Proposal, Reply, Standing, TRIAL_TIME, check_outcomes};
use fabric_channel::ChannelConfig;
use fabric_proto::ChannelId;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use replica_host::net::directory::Contact;
use replica_host::net::framing::{FrameReader, HELLO_FRAME_BYTES_MAX, encode_frame};
use replica_host::tls::identity::TlsIdentity;
use replica_host::tls::{ALPN_FRONTEND, Spki};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _, DuplexStream};
use tokio::time::timeout;

/// Connects to the node in this process, which may be unable to reach its own public address.
pub type OwnNode = Arc<dyn Fn() -> DuplexStream + Send + Sync>;

/// How a member is reached.
pub enum Route<'a> {
    /// At this contact, by its key or a delegate of the enrolment key, with our identity.
    Dial(Contact, Option<Spki>, &'a TlsIdentity),
    /// Inside this process.
    Own(&'a OwnNode),
}

/// The connection to a member that has answered an inquiry.
pub struct Line {
    reader: FrameReader<Box<dyn AsyncRead + Send + Unpin>>,
    writer: Box<dyn AsyncWrite + Send + Unpin>,
}

/// Asks a member of a group what it has of it.
pub async fn inquire(route: Route<'_>, group: &OrderingGroup, channel: &ChannelId) -> (Reply, Option<Line>) {
    let inquiry = Inquiry { group: group.id(), members: group.plain_id(), channel: channel.clone() };
    let asking = async {
        let mut line = match route {
            Route::Dial(contact, key, identity) => {
                Line::over(contact.dial_member(key.as_ref(), identity, ALPN_FRONTEND).await.ok()?)
            }
            Route::Own(connect) => Line::over(connect()),
        };
        let standing = Standing::decode(line.exchange(&inquiry.encode()).await?).ok()?;
        Some((Reply::Standing(standing), Some(line)))
    };
    timeout(ANSWER_TIMEOUT, asking).await.ok().flatten().unwrap_or_default()
}

/// Has the members try the group, and returns as soon as enough of them have seen it decide. `outcomes` has those that
/// are known without asking.
///
/// # Errors
/// Too few have.
pub(crate) async fn propose(
    lines: Vec<Option<Line>>,
    mut outcomes: Vec<Option<Outcome>>,
    (group, next): (&OrderingGroup, &ChannelConfig),
    known: Known<'_>,
    proposal: &Proposal,
) -> Result<(), Refusal> {
    let payload = &proposal.encode();
    let try_at = |(at, line): (usize, Option<Line>)| async move {
        let answer = timeout(TRIAL_TIME + ANSWER_TIMEOUT, line?.exchange(payload)).await.ok()??;
        Some((at, Outcome::decode(answer).ok()?))
    };
    let mut trying: FuturesUnordered<_> = lines.into_iter().enumerate().map(try_at).collect();
    loop {
        let verdict = check_outcomes(group.view(), next, known, &outcomes, SystemTime::now());
        if verdict.is_ok() {
            return verdict;
        }
        match trying.next().await {
            Some(Some((at, outcome))) => outcomes[at] = Some(outcome),
            Some(None) => {}
            None => return verdict,
        }
    }
}

impl Line {
    fn over(stream: impl AsyncRead + AsyncWrite + Send + 'static) -> Self {
        let (reader, writer) = tokio::io::split(stream);
        Self { reader: FrameReader::new(Box::new(reader), HELLO_FRAME_BYTES_MAX), writer: Box::new(writer) }
    }

    /// None if the connection ends without an answer.
    async fn exchange(&mut self, payload: &[u8]) -> Option<Bytes> {
        self.writer.write_all(&encode_frame(Inquiry::KIND, &[payload])).await.ok()?;
        self.writer.flush().await.ok()?;
        Some(self.reader.read_frame().await.ok()??.payload)
    }
}

/// A node that works answers sooner.
pub const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);

/// The inquiry and the proposal together.
pub(crate) const TIME_MAX: Duration = TRIAL_TIME.saturating_add(ANSWER_TIMEOUT.saturating_mul(2));
