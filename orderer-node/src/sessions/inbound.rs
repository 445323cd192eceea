//! The reading half of a frontend session.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use blockcutter::Objection;
use bytes::Bytes;
use channel_life::report::FrontendReport;
use fabric_proto::ChannelId;
use frontend_shim::links::frame::{HEARTBEAT, HEARTBEAT_INTERVAL, HEARTBEATS_WANTED, ToFrontend, ToNode};
use frontend_shim::links::hint::{Arrived, COOPERATES, Hint};
use frontend_shim::release::{Notice, RELEASE_NOTICE};
use mod_smart::FrontendId;
use mod_smart::id::Sponsor;
use replica_host::net::framing::{FIRST_NOTICE, Frame, FrameReader, encode_frame};
use replica_host::replica::waiting_room::WaitingRoom;
use replica_host::stages::Stage;
use replica_host::work_pool::ClientWork;
use tokio::io::AsyncRead;
use tokio::sync::{Semaphore, mpsc, watch};
use tokio_util::task::AbortOnDropHandle;

use super::dispatch_messages::DispatchMessages;
use super::end::{SessionEnd, decode};
use super::handshake::opened;
use super::host::SessionHost;
use super::intake::{NotTaken, Sender};
use super::pusher::{Credit, Pusher};
use super::rights::Reader;
use crate::execution::joined::JoinedChannel;
use crate::tasks::spawn;

/// The reading half of a session, with the state of the subscriptions and tasks that it has started.
pub(super) struct Session {
    pub(super) host: Arc<SessionHost>,
    pub(super) frontend: FrontendId,
    pub(super) caller: Arc<Reader>,
    pub(super) sponsor: Sponsor,
    /// Set to the reason for ending the session once the caller has lost a right.
    pub(super) refusal: watch::Sender<Option<String>>,
    /// The channels to which the caller has subscribed without having a right, so that each is logged only once.
    pub(super) held_back: BTreeSet<ChannelId>,
    /// Handles the messages by which another member's frontend forwards or announces envelopes. `None` if the caller is
    /// no other member, or this node has no frontend.
    pub(super) dispatch_messages: Option<DispatchMessages>,
    /// The caller's quota of work in the verify pool. All sessions with the same certificate key share it.
    pub(super) work: ClientWork,
    pub(super) answers: mpsc::Sender<Bytes>,
    pub(super) pushes: mpsc::Sender<Bytes>,
    pub(super) credits: BTreeMap<ChannelId, watch::Sender<Range<u64>>>,
    pub(super) fetches: Arc<Semaphore>,
    /// Holds the requests that name a configuration which is not in force yet.
    pub(super) waiting: WaitingRoom,
    /// The task that tells a standalone frontend which channels this node serves, and their newest blocks. It starts
    /// once the frontend has announced its release, which shows that it understands such messages.
    pub(super) reporting: Option<AbortOnDropHandle<()>>,
}

impl Session {
    pub(super) async fn read<R: AsyncRead + Unpin>(mut self, mut reader: FrameReader<R>) -> Result<(), SessionEnd> {
        self.announce_openings();
        let is_late = self.host.have_all_channels_moved();
        let mut heartbeats = None;
        loop {
            // A large frame comes with a permit that limits how many are read at once. Keep it until the verify pool
            // has capacity for the frame.
            let (frame, _turn) = self.work.read_frame(&mut reader).await?;
            let Some(frame) = frame else { return Ok(()) };
            if frame.kind >= FIRST_NOTICE {
                if let Some(request) = self.on_control_message(frame).await? {
                    self.submit(request, is_late).await;
                }
                continue;
            }
            match decode(frame)? {
                ToNode::Hello(_) | ToNode::Read(_) => return Err(SessionEnd::Garbage("a second hello".to_owned())),
                ToNode::Submit(request) => self.submit(request.into(), is_late).await,
                ToNode::Subscribe { channel, from, until } => self.subscribe(channel, from, until),
                // Dropping the sender of the wanted block range ends the task that pushes the channel's blocks.
                ToNode::Unsubscribe { channel } => drop(self.credits.remove(&channel)),
                ToNode::FetchBlock { channel, number } => self.push_again(&channel, number),
                // The embedded frontend gets no heartbeats, so that it never considers its own node silent.
                ToNode::Ping(HEARTBEATS_WANTED) if !self.caller.is_ours() => {
                    let start = || AbortOnDropHandle::new(spawn(send_heartbeats(self.answers.clone())));
                    heartbeats.get_or_insert_with(start);
                }
                ToNode::Ping(number) => drop(self.answers.try_send(ToFrontend::Pong(number).encode())),
            }
        }
    }

    /// Handles the frontend's announcement of its release, or a message about who submits an envelope. If the message
    /// is an abridged request, returns the complete request.
    async fn on_control_message(&mut self, frame: Frame) -> Result<Option<Arrived>, SessionEnd> {
        if frame.kind == RELEASE_NOTICE {
            let theirs = Notice::decode(frame.payload).map_err(|error| SessionEnd::Garbage(error.to_string()))?;
            let ours = Notice::in_session(self.host.validator.level());
            if self.reporting.is_none() && self.caller.wants_bodies() {
                let sending = send_reports(Arc::clone(&self.host), Arc::clone(&self.caller), self.answers.clone());
                self.reporting = Some(AbortOnDropHandle::new(spawn(sending)));
            }
            if let Some(difference) = ours.difference(&theirs) {
                self.refusal.send_replace(Some(format!("release {} has other rules: {difference}", theirs.release)));
            } else if self.answers.capacity() > ANSWERS_MAX - CONTROL_MESSAGES_MAX {
                drop(self.answers.try_send(ours.encode()));
                if self.dispatch_messages.is_some() {
                    drop(self.answers.try_send(encode_frame(COOPERATES, &[])));
                }
            }
        } else if let Some(dispatch) = self.host.observer.dispatch().filter(|_| self.caller.is_ours()) {
            let Ok(Some(Hint::Abridged(reference))) = Hint::decode(frame) else { return Ok(None) };
            let request = dispatch.take_own(&reference);
            if request.is_none() {
                drop(self.answers.try_send(ToFrontend::Answer(reference.refusal()).encode()));
            }
            return Ok(request);
        } else if let Some(dispatch_messages) = &mut self.dispatch_messages
            && let Some(message) = Hint::decode(frame).map_err(|error| SessionEnd::Garbage(error.to_string()))?
        {
            return dispatch_messages.take(message, &self.work, &self.answers).await;
        }
        Ok(None)
    }

    /// Validates a request in the pool and hands it to the replica. The session is not read while the pool has no
    /// capacity. `is_late` says that all of the group's channels had moved away before the session began.
    async fn submit(&self, request: Arrived, is_late: bool) {
        // Drop the request. A group whose channels have all moved away may never have a quorum again, so it must
        // acknowledge nothing to a frontend that has not learnt of the move yet.
        if is_late && self.host.have_all_channels_moved() {
            return;
        }
        let bytes = request.bytes.clone();
        let Some(permit) = self.work.room(bytes.len()).await else { return };
        let (host, waiting, work) = (Arc::clone(&self.host), self.waiting.clone(), self.work.clone());
        let sender = Sender { frontend: self.frontend, is_ours: self.caller.is_ours(), sponsor: self.sponsor };
        spawn(Stage::Intake.follow(async move {
            match host.take(&permit, sender, request).await {
                Err(NotTaken::Body(Objection::Ahead { channel, sequence })) => {
                    drop(permit);
                    host.take_once_config_in_force(&work, sender, bytes, &waiting, channel, sequence).await;
                }
                Err(reason) => host.on_refused(sender.frontend, &reason),
                Ok(()) => {}
            }
        }));
    }

    /// The first subscription to a channel starts a task that pushes blocks. Later subscriptions only update the range
    /// of blocks that the frontend wants.
    fn subscribe(&mut self, channel: ChannelId, from: u64, until: u64) {
        // If a task already pushes this channel, only update its range. Start a new task if the old one has ended
        // because the channel was removed, or if the frontend asks for earlier blocks because it has started the
        // channel afresh.
        if let Some(credit) = self.credits.get(&channel).filter(|it| !it.is_closed() && it.borrow().start <= from) {
            credit.send_if_modified(|known| std::mem::replace(known, from..until.max(known.end)).end < until);
            return;
        }
        let Some(joined) = self.host.channels.get(&channel) else { return };
        if let Err(no_right) = self.caller.right(&joined)
            && self.held_back.insert(channel.clone())
            && let Some(held_back) = self.host.no_right_pace.due()
        {
            tracing::warn!(frontend = %self.frontend, held_back,
                "a frontend asks for a channel that it may not read: {no_right}");
        }
        let (sender, credit) = watch::channel(from..until);
        self.credits.insert(channel.clone(), sender);
        let pusher = self.pusher(channel, joined);
        let (pushes, refusal) = (self.pushes.clone(), self.refusal.clone());
        spawn(Stage::Push.follow(async move {
            // Push until the frontend loses its right, unsubscribes or disconnects, or the channel is removed.
            tokio::select! {
                lost = pusher.run_while_permitted(from, credit.clone()) => if let Some(no_right) = lost {
                    refusal.send_replace(Some(no_right.to_string()));
                },
                () = is_dropped(credit) => {}
                () = pushes.closed() => {}
                () = pusher.joined.removed() => {}
            }
        }));
    }

    fn push_again(&self, channel: &ChannelId, number: u64) {
        let Some(joined) = self.host.channels.get(channel) else { return };
        // Drop the request for this block if too many are pending. The frontend asks again, or asks another node.
        let Ok(permit) = Arc::clone(&self.fetches).try_acquire_owned() else { return };
        let pusher = self.pusher(channel.clone(), joined);
        spawn(Stage::Push.follow(async move {
            if number > 0 {
                // Stop when the session ends. Each new session gets its own limit on such tasks, so leftover ones could
                // pile up without bound.
                tokio::select! {
                    () = pusher.push_again(number) => {}
                    () = pusher.pushes.closed() => {}
                }
            }
            drop(permit);
        }));
    }

    fn pusher(&self, channel: ChannelId, joined: Arc<JoinedChannel>) -> Pusher {
        Pusher {
            host: Arc::clone(&self.host),
            reader: Arc::clone(&self.caller),
            frontend: self.frontend,
            channel,
            joined,
            pushes: self.pushes.clone(),
            sent_early: Arc::default(),
        }
    }

    /// Tells the frontend of channels that open during its session, those that are joined meanwhile included.
    fn announce_openings(&self) {
        let (channels, answers, caller) = (self.host.channels.clone(), self.answers.clone(), Arc::clone(&self.caller));
        spawn(async move {
            let mut changes = channels.watch();
            let mut followed: BTreeMap<ChannelId, Arc<JoinedChannel>> = BTreeMap::new();
            loop {
                changes.mark_unchanged();
                let joined = channels.list();
                followed.retain(|id, channel| joined.get(id).is_some_and(|other| Arc::ptr_eq(channel, other)));
                for (id, channel) in &*joined {
                    if followed.insert(id.clone(), Arc::clone(channel)).is_none() {
                        let (channel, caller) = (Arc::clone(channel), Arc::clone(&caller));
                        spawn(announce_opening(id.clone(), channel, caller, answers.clone()));
                    }
                }
                tokio::select! {
                    changed = changes.changed() => if changed.is_err() { return },
                    () = answers.closed() => return,
                }
            }
        });
    }
}

/// Sends heartbeats to a frontend, even while its session is not being read. None is sent while answers are queued,
/// since those also show that the node is alive.
async fn send_heartbeats(answers: mpsc::Sender<Bytes>) {
    loop {
        if answers.capacity() == answers.max_capacity() {
            drop(answers.try_send(ToFrontend::Pong(HEARTBEAT).encode()));
        }
        tokio::time::sleep(HEARTBEAT_INTERVAL).await;
    }
}

/// Sends a standalone frontend this node's report whenever it changes: which channels it serves, and their newest
/// blocks. A report may be large, so none is queued behind many answers. It names only channels that the caller may
/// read.
async fn send_reports(host: Arc<SessionHost>, caller: Arc<Reader>, answers: mpsc::Sender<Bytes>) {
    let (mut reports, mut changes) = (host.keyring.reports().watch_for_frontends(), host.channels.watch());
    let mut configurations = host.validator.configurations();
    // Remember the channels reported so far. The frontend considers them open even after this node has removed them, so
    // it must be told that they are not served.
    let (mut told, mut sent) = (BTreeSet::new(), None);
    loop {
        while answers.capacity() < ANSWERS_MAX - REPORT_WAITS_BEHIND_MAX {
            tokio::time::sleep(HEARTBEAT_INTERVAL).await;
        }
        let mut report = FrontendReport::clone(&reports.borrow_and_update());
        changes.mark_unchanged();
        configurations.mark_unchanged();
        let joined = host.channels.list();
        let readable = joined.iter().filter(|(_, channel)| caller.right(channel).is_ok());
        report.tips = readable.filter_map(|(id, channel)| Some((id.clone(), channel.ledger.tip()?))).collect();
        told.extend(report.tips.keys().cloned());
        report.unserved.retain(|id| told.contains(id));
        report.unserved.extend(told.iter().filter(|id| !joined.contains_key(*id)).cloned());
        withhold_short_tips(&mut report, &joined);
        let rules = host.validator.rules();
        let of_chain = |(id, base): (&ChannelId, u64)| {
            let genesis = opened(id, joined.get(id).filter(|_| told.contains(id))?)?.genesis;
            Some((id.clone(), (genesis, base)))
        };
        report.bases = rules.closings().bases().filter_map(of_chain).collect();
        drop((joined, rules));
        let is_news = sent.as_ref() != Some(&report);
        if is_news && answers.send(encode_frame(FrontendReport::KIND, &[&report.encode()])).await.is_err() {
            return;
        }
        sent = Some(report);
        // Wait for a change. The watches cannot close, because `host` keeps the senders of `configurations` and
        // `reports` alive.
        tokio::select! {
            Ok(()) = configurations.changed() => {}
            _ = reports.changed() => {}
            () = tokio::time::sleep(TIPS_INTERVAL) => {}
            _ = changes.changed() => {}
        }
    }
}

/// Leaves a channel's newest block out of the report if the ledger still lacks blocks that the group has made. If a
/// quorum reported such stale blocks, a frontend would conclude that it has another chain. So it is told only that the
/// channel is not served.
fn withhold_short_tips(report: &mut FrontendReport, joined: &BTreeMap<ChannelId, Arc<JoinedChannel>>) {
    for (id, channel) in joined.iter().filter(|(_, channel)| channel.moved.borrow().is_none()) {
        if report.tips.get(id).is_some_and(|tip| tip.number + 1 < channel.served.heights().taken_up) {
            report.tips.remove(id);
            report.unserved.insert(id.clone());
        }
    }
}

async fn announce_opening(
    id: ChannelId,
    channel: Arc<JoinedChannel>,
    caller: Arc<Reader>,
    answers: mpsc::Sender<Bytes>,
) {
    let mut open = channel.open.subscribe();
    let opening = async {
        caller.wait_until_permitted(&channel).await;
        open.wait_for(|open| *open).await.is_ok()
    };
    tokio::select! {
        is_open = opening => if is_open && let Some(opened) = opened(&id, &channel) {
            drop(answers.send(ToFrontend::Opened(opened).encode()).await);
        },
        () = channel.removed() => {}
        () = answers.closed() => {}
    }
}

/// Waits until the sender of `credit`, the range of blocks that a frontend wants, is dropped.
async fn is_dropped(mut credit: Credit) {
    while credit.changed().await.is_ok() {}
}

/// The reply to a frontend's announcement of its release is dropped once this many answers are queued. Such control
/// messages are larger than other answers, and the frontend asks for them again.
const CONTROL_MESSAGES_MAX: usize = 256;

/// This node's report to a frontend waits while more answers than this are queued. That bounds the memory for a
/// frontend that does not read.
const REPORT_WAITS_BEHIND_MAX: usize = 8;

/// How often a standalone frontend is told the newest block of each channel, if that has changed.
const TIPS_INTERVAL: Duration = Duration::from_secs(1);

/// How many answers may be queued for a slow frontend. It is more than the requests that a frontend may have in flight.
pub(super) const ANSWERS_MAX: usize = 8192;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::execution::catch_up::tests::world::{World, channel};

    #[tokio::test]
    async fn frontends_hear_no_tip_of_a_ledger_that_is_still_being_fetched() {
        let world = World::new();
        let ledger = world.ledger();
        let joined = world.host(0, &ledger).channels.list();
        joined[&channel()].served.note_taken_up(3);
        let told = || {
            let tips = BTreeMap::from([(channel(), ledger.tip().unwrap())]);
            let mut report = FrontendReport { tips, ..FrontendReport::default() };
            withhold_short_tips(&mut report, &joined);
            (report.tips.contains_key(&channel()), report.unserved.contains(&channel()))
        };
        assert_eq!(told(), (false, true));
        world.grow(&ledger, 3, 3);
        assert_eq!(told(), (true, false));
    }
}
