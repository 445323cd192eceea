//! The frontend's side of a [trial](channel_life::trial), which tests a new group before a channel moves to it.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use block_store::group::OrderingGroup;
use bytes::Bytes;
use channel_life::guard::{Known, Refusal};
use channel_life::trial::{Inquiry, MemberState, Outcome, Proposal, Reply, TRIAL_TIME, check_outcomes};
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

/// How the frontend reaches a consenter of the group that is being tested.
pub enum Route<'a> {
    /// Dial this contact with our TLS identity. The member must show its TLS key, or a key that the given enrolment key
    /// vouches for.
    Dial(Contact, Option<Spki>, &'a TlsIdentity),
    /// The member is the node in this process.
    Own(&'a OwnNode),
}

/// The connection to a consenter of a new group that has reported its state. The trial's proposal is sent over it next.
pub struct TrialConnection {
    reader: FrameReader<Box<dyn AsyncRead + Send + Unpin>>,
    writer: Box<dyn AsyncWrite + Send + Unpin>,
}

/// Asks a future member of `group` for its state in that group and channel. Returns the reply, and the connection if
/// the member has answered.
pub async fn inquire(route: Route<'_>, group: &OrderingGroup, channel: &ChannelId) -> (Reply, Option<TrialConnection>) {
    let inquiry = Inquiry { group: group.id(), members: group.plain_id(), channel: channel.clone() };
    let asking = async {
        let mut connection = match route {
            Route::Dial(contact, key, identity) => {
                TrialConnection::over(contact.dial_member(key.as_ref(), identity, ALPN_FRONTEND).await.ok()?)
            }
            Route::Own(connect) => TrialConnection::over(connect()),
        };
        let member_state = MemberState::decode(connection.exchange(&inquiry.encode()).await?).ok()?;
        Some((Reply::MemberState(member_state), Some(connection)))
    };
    timeout(ANSWER_TIMEOUT, asking).await.ok().flatten().unwrap_or_default()
}

/// Asks the members of a new group to start it on trial, and returns as soon as enough of them have seen the group
/// decide an empty request. `outcomes` has the members' results that are known without asking.
///
/// # Errors
/// Too few members have seen the group decide.
pub(crate) async fn propose(
    connections: Vec<Option<TrialConnection>>,
    mut outcomes: Vec<Option<Outcome>>,
    group: &OrderingGroup,
    next: &ChannelConfig,
    known: Known<'_>,
    proposal: &Proposal,
) -> Result<(), Refusal> {
    let payload = &proposal.encode();
    let try_at = |(at, connection): (usize, Option<TrialConnection>)| async move {
        let answer = timeout(TRIAL_TIME + ANSWER_TIMEOUT, connection?.exchange(payload)).await.ok()??;
        Some((at, Outcome::decode(answer).ok()?))
    };
    let mut trying: FuturesUnordered<_> = connections.into_iter().enumerate().map(try_at).collect();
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

impl TrialConnection {
    fn over(stream: impl AsyncRead + AsyncWrite + Send + 'static) -> Self {
        let (reader, writer) = tokio::io::split(stream);
        Self { reader: FrameReader::new(Box::new(reader), HELLO_FRAME_BYTES_MAX), writer: Box::new(writer) }
    }

    /// Sends a message and returns the answer. `None` if the connection ends without one.
    async fn exchange(&mut self, payload: &[u8]) -> Option<Bytes> {
        self.writer.write_all(&encode_frame(Inquiry::KIND, &[payload])).await.ok()?;
        self.writer.flush().await.ok()?;
        Some(self.reader.read_frame().await.ok()??.payload)
    }
}

/// How long to wait for a node's answer to a TLS handshake or to a question about its state in a new group. A working
/// node answers sooner.
pub const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);

/// The longest that the test of a new group of consenters takes: asking for their state, and then having them decide.
pub(crate) const TIME_MAX: Duration = TRIAL_TIME.saturating_add(ANSWER_TIMEOUT.saturating_mul(2));
