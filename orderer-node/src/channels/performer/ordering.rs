//! Takes a channel into its group, and into those that have ordered it before
//! (docs/internals/membership.md#succession).

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use anyhow::Context as _;
use arc_swap::ArcSwapOption;
use block_store::consenter_history::{ConsenterSpan, settings_named_in};
use block_store::group::OrderingGroup;
use block_store::ledger::Ledger;
use blockcutter::Command;
use channel_life::life::{Arrival, Event, Opening, needs_those_who_leave};
use channel_life::serving::Verdict;
use fabric_channel::ChannelConfig;
use fabric_proto::ChannelId;
use frontend_shim::channels::Channel;
use mod_smart::GroupId;
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

use super::Performer;
use crate::channel_table::entry::{Awaited, Entry};
use crate::channel_table::guard_findings::FindingsCache;
use crate::channels::move_detection;
use crate::channels::registrar::Registrar;
use crate::channels::reporter::Reporter;
use crate::channels::takeover::vote_to_continue;
use crate::data_folder::join_block::signature_style;
use crate::execution::joined::{JoinedChannel, NewestConfig};
use crate::groups::hosting::Joining;
use crate::groups::opening::opening_vote;
use crate::health::{fitness, guarding};
use crate::tasks::{spawn, spawn_blocking};

impl Performer<'_> {
    pub(super) async fn order(
        &mut self,
        reporter: Reporter,
        at: usize,
        group: GroupId,
        opening: Opening,
        arrival: Arrival,
    ) -> anyhow::Result<()> {
        let (registrar, id) = (self.registrar, reporter.id.clone());
        let (surveyed, span) = (self.surveyed(&id)?, self.span(&id, at)?);
        let configured = Some(span.group(registrar.hosting.settings())?).filter(|configured| configured.id() == group);
        let joining = registrar.joining(span, configured.map_or_else(|| registrar.hosting.former_group(span), Ok)?)?;
        let vote =
            if opening == Opening::Vote { registrar.vote(&id, &surveyed.ledger, span, group).await? } else { None };
        let served = registrar.serve(&span.config, &surveyed.ledger)?;
        let named_in = settings_named_in(surveyed.spans.iter().take(at + 1));
        served.note_settings(&joining.group, named_in, registrar.hosting.file_settings());
        if let Some(us) = joining.group.consenter(joining.membership.me) {
            served.note_signer(us, &registrar.keys.serialised());
        }
        let channel = Arc::new(JoinedChannel {
            is_taken_over: matches!(opening, Opening::Takeover | Opening::TakenOver),
            opening: ArcSwapOption::new(vote.map(Arc::new)),
            ..in_group(&joining, span, Arc::clone(&surveyed.ledger), served)
        });
        // A member that learnt of the move only from the channel's tombstone in the group's state has not been told the
        // new configuration.
        channel.on_config(span.config.clone());
        let takeover = (opening == Opening::Takeover).then(Awaited::default);
        let is_contradicted = Arc::new(AtomicBool::new(false));
        let mut tasks =
            registrar.watch_consenter(&reporter, &joining.group, &channel, takeover.clone(), &is_contradicted);
        let cache = Arc::new(FindingsCache::new(Arc::clone(&channel.served), registrar.hosting.settings().clone()));
        tasks.push(AbortOnDropHandle::new(spawn(guarding::log_findings(Arc::clone(&cache)))));
        let entry = Entry::Consenter {
            group,
            channel: Arc::clone(&channel),
            takeover,
            is_contradicted,
            guard_findings: cache,
            _tasks: tasks,
        };
        registrar.table.entries_mut().insert(id.clone(), entry);
        self.attach(Joining { channels: vec![(id, channel)], arrival, ..joining }).await
    }

    /// Registers the channel again with a group that ordered it before a move. A consenter thereby tells its replica
    /// the channel's last block in that group, which the replica does not know after a lost disk.
    pub(super) async fn assist(&mut self, id: &ChannelId, at: usize) -> anyhow::Result<()> {
        let span = self.span(id, at)?;
        let mut joining = self.registrar.joining(span, self.registrar.hosting.former_group(span)?)?;
        joining.left_by.insert(id.clone());
        let ordered = self.registrar.table.ordered(id).map(|now| (Arc::clone(&now.served), now.is_taken_over));
        let left_behind = || {
            let next = self.span(id, at + 1).ok().filter(|_| needs_those_who_leave(joining.group.view()))?;
            let ledger = self.registrar.table.followed(id)?;
            Some((self.registrar.channels.unlisted(next.config.clone(), ledger), false))
        };
        if let Some((served, is_taken_over)) = ordered.or_else(left_behind) {
            let former = JoinedChannel {
                is_taken_over,
                moved: watch::Sender::new(Some(self.span(id, at + 1)?.founded_at)),
                ..in_group(&joining, span, Arc::clone(served.ledger()), served)
            };
            joining.former.push((id.clone(), Arc::new(former)));
        }
        if self.gathered.is_some() {
            self.attach(joining).await
        } else {
            self.registrar.hosting.attach_former(joining).await
        }
    }

    pub(super) async fn start_group(&mut self, id: &ChannelId, at: usize) -> anyhow::Result<()> {
        let span = self.span(id, at)?;
        let joining = self.registrar.joining(span, span.group(self.registrar.hosting.settings())?)?;
        self.attach(joining).await
    }

    pub(super) fn let_move(&self, id: &ChannelId, group: GroupId) {
        self.registrar.hosting.let_move(group, id);
        if let Some(channel) = self.registrar.table.ordered(id) {
            channel.served.level().on_moved();
            tracing::info!(channel = %id, height = channel.ledger.height(), "the channel has new consenters");
        }
    }

    pub(super) fn await_token(&self, reporter: Reporter) {
        let keys = self.registrar.keys.clone();
        tracing::warn!(channel = %reporter.id, "the channel's ordering group starts when the token signs again");
        spawn(async move {
            tokio::time::sleep(RETRY_AFTER).await;
            while reporter.registrar.strong_count() > 0 && keys.token().is_some_and(|token| token.failure().is_some()) {
                tokio::time::sleep(RETRY_AFTER).await;
            }
            reporter.report(Event::TokenSigns);
        });
    }
}

impl Registrar {
    async fn vote(
        &self,
        id: &ChannelId,
        ledger: &Arc<Ledger>,
        span: &ConsenterSpan,
        group: GroupId,
    ) -> anyhow::Result<Option<Command>> {
        let known = match self.hosting.find(group) {
            Some(hosted) => hosted.read_ahead.take(id).await,
            None => None,
        };
        let (id, ledger, span) = (id.clone(), Arc::clone(ledger), span.clone());
        spawn_blocking(move || opening_vote(&id, &ledger, &span, known)).await?
    }

    pub(super) fn joining(&self, span: &ConsenterSpan, group: OrderingGroup) -> anyhow::Result<Joining> {
        let membership = self.keys.membership(&group).context("this node is no member of the group")?;
        Ok(Joining::without_channels(span.config.clone(), group, membership))
    }

    /// The channel that clients are served from. If there is none yet, adds one that takes no envelopes until the
    /// health checks allow it.
    pub(super) fn serve(&self, config: &ChannelConfig, ledger: &Arc<Ledger>) -> anyhow::Result<Arc<Channel>> {
        if let Some(served) = self.channels.find(config.channel_id().as_str()) {
            return Ok(served);
        }
        let served = self.channels.add(config.clone(), Arc::clone(ledger))?;
        served.set_verdict(&Verdict::starting());
        Ok(served)
    }

    fn watch_consenter(
        &self,
        reporter: &Reporter,
        group: &OrderingGroup,
        channel: &Arc<JoinedChannel>,
        takeover: Option<Awaited>,
        is_contradicted: &Arc<AtomicBool>,
    ) -> Vec<AbortOnDropHandle<()>> {
        let joined = || Arc::clone(channel);
        let mut tasks = vec![
            spawn(wait_for_end(reporter.clone(), self.hosting.collects(), joined())),
            spawn(move_detection::watch_for_move(reporter.clone(), group.id(), joined(), Arc::clone(is_contradicted))),
            spawn(fitness::watch_consenter(self.keys.clone(), joined())),
        ];
        if let Some(awaited) = takeover {
            tasks.push(spawn(vote_to_continue(
                reporter.registrar.clone(),
                reporter.id.clone(),
                group.id(),
                joined(),
                awaited,
            )));
        }
        if group.settings().concern_policies() {
            tasks.push(spawn(guarding::remark_on_policy(group.clone(), Arc::clone(&channel.served))));
        }
        tasks.into_iter().map(AbortOnDropHandle::new).collect()
    }
}

/// Builds the channel's state for the group that orders `span`. The caller adds this node's vote to open the channel,
/// if one is needed.
fn in_group(joining: &Joining, span: &ConsenterSpan, ledger: Arc<Ledger>, served: Arc<Channel>) -> JoinedChannel {
    JoinedChannel {
        ledger,
        served,
        style: signature_style(&span.config, &joining.group, joining.membership.me),
        opened_at: span.founded_at,
        is_taken_over: false,
        opening: ArcSwapOption::empty(),
        open: watch::Sender::new(false),
        moved: watch::Sender::new(None),
        is_refused: watch::Sender::new(false),
        newest: NewestConfig::default(),
    }
}

/// Reports when the group refuses the channel, or when the channel has moved and its last block in this group is final
/// here.
async fn wait_for_end(reporter: Reporter, collects: bool, channel: Arc<JoinedChannel>) {
    let moved = async {
        let last = channel.moved().await?;
        if collects {
            channel.ledger.watch_certified().wait_for(|height| *height > last.number).await.ok().map(drop)
        } else {
            channel.is_stored(last.number + 1).await.then_some(())
        }
    };
    tokio::select! {
        biased;
        () = channel.refused() => reporter.report(Event::Refused),
        Some(()) = moved => reporter.report(Event::Moved),
    }
}

/// How often to check whether an HSM token that has failed signs again.
const RETRY_AFTER: Duration = Duration::from_secs(1);
