//! Finds what keeps a consenter from serving a channel.

use std::time::Duration;

use fabric_proto::ChannelId;
use mod_smart::{InstanceId, ReplicaId, Voters};

use super::evidence::{Consenter, Group, Heights, Presence};
use super::lag::{Lag, OVERDUE};
use super::reason::Reason;
use super::signatures::{SignatureCheckCache, Signatures};
use super::verdict::Obstacle;
use crate::report::MemberReport;

/// Tracks whether each stage that a block passes at a consenter (decision, execution, storage, certification) keeps up
/// with the one before it.
#[derive(Debug, Default)]
pub(super) struct Progress {
    /// The lag of execution behind the group's decisions.
    execution: Lag,
    /// The lag of our chain's height behind the other members'. A node whose state has diverged executes every
    /// decision, yet may cut no block.
    chain: Lag,
    /// The lag of the group's replicated state behind the ledger, which may still have later blocks from before a
    /// restart or a restore.
    replay: Lag,
    /// The lag of the stored blocks behind those that the group's state has cut.
    storage: Lag,
    /// The lag of the certified blocks behind the stored ones.
    certificates: Lag,
    /// The lag of our certified blocks behind the ledgers of the serving members. This is what a Deliver client sees:
    /// the sum of all stages' lags. It starts as keeping up, because the sum may never be small, and the lags of the
    /// single stages already delay serving after a start.
    delivery: Option<Lag>,
    /// Since when requests have been pending without a new decision, and the last delivered instance. The replica's own
    /// clock cannot measure that, because it pauses while the disk hangs.
    waiting: Option<(Duration, InstanceId)>,
    signing: SignatureCheckCache<Option<Obstacle>>,
}

impl Progress {
    /// Resets the lags that refer to the previous group's instances and members.
    pub(super) fn on_new_group(&mut self) {
        (self.execution, self.chain, self.delivery) = (Lag::default(), Lag::default(), None);
        (self.waiting, self.signing) = (None, SignatureCheckCache::default());
    }

    /// Whether Deliver clients here got blocks too late at the last check, even if another problem was reported
    /// instead.
    pub(super) fn is_late(&self) -> bool {
        self.delivery.as_ref().is_some_and(|lag| !lag.keeps_up())
    }

    /// What keeps this consenter from serving the channel, if anything. Of several problems, a cause is reported before
    /// its effects. `quiet_for` is the time since the last certified block.
    pub(super) fn obstacle(
        &mut self,
        now: Duration,
        quiet_for: Duration,
        consenter: &Consenter<'_>,
    ) -> Option<Obstacle> {
        let Heights { taken_up, cut, stored, certified } = consenter.heights;
        let is_ledger_ahead = self.replay.is_below(now, stored, cut);
        let is_unopened = !consenter.is_open || is_ledger_ahead;
        let is_ledger_behind = self.storage.is_below(now, cut, stored);
        let is_uncertified = self.certificates.is_below(now, stored, certified);
        let is_behind = self.is_execution_behind(now, consenter.group);
        let fewer_blocks = self.fewer_blocks(now, consenter);
        let is_late = self.is_delivery_late(now, consenter);
        let is_stalled = self.is_stalled(now, consenter.group);
        let given = |reason, fault: &Option<String>| fault.as_ref().map(|fault| Obstacle::new(reason, fault));
        let when = |holds: bool, reason: Reason| holds.then(|| Obstacle::from(reason));
        let missing = |reason| {
            let blocks = || format!("blocks {stored} to {} are missing here", cut - 1);
            (stored < taken_up.min(cut)).then(|| Obstacle::new(reason, blocks()))
        };
        let own_fault = when(consenter.has_storage_failed, Reason::Storage)
            .or_else(|| Obstacle::unwritable(consenter.write_fault.as_deref(), consenter.space_fault.as_deref()))
            .or_else(|| given(Reason::Identity, &consenter.identity_fault))
            .or_else(|| given(Reason::Token, &consenter.token_fault));
        let Some(group) = consenter.group else { return own_fault.or(Some(Reason::Starting.into())) };
        own_fault
            .or_else(|| unlinked(group, consenter))
            .or_else(|| forked(group, consenter))
            .or_else(|| missing(Reason::BlocksUnavailable).filter(|_| consenter.is_starved))
            .or_else(|| not_voting(group))
            .or_else(|| missing(Reason::Fetching))
            .or_else(|| when(group.is_transferring || group.repeats_transfers, Reason::Behind))
            .or_else(|| is_behind.then(|| behind_with("executing what its group has decided")))
            .or_else(|| is_ledger_behind.then(|| behind_with("storing its blocks")))
            .or_else(|| when(is_ledger_ahead && consenter.has_blocks_of_group, Reason::LedgerAhead))
            .or_else(|| is_unopened.then(|| naming_absent(Reason::NotOpen, group, consenter)))
            .or(fewer_blocks)
            .or_else(|| self.not_signing(group, consenter))
            .or_else(|| when(is_stalled, Reason::Standstill))
            .or_else(|| cut_off(group))
            .or_else(|| (is_uncertified && quiet_for <= OVERDUE).then(|| behind_with("collecting block signatures")))
            .or_else(|| is_uncertified.then(|| naming_awaited(Reason::NotCertified, group, consenter)))
            .or_else(|| when(is_late, Reason::Behind))
            .or_else(|| consenter.has_moved.then(|| naming_awaited(Reason::Moving, group, consenter)))
            .or_else(|| given(Reason::NoSpace, &consenter.space_fault))
            // Check last whether the members ignore the frontend's requests. In that state single envelopes are still
            // passed on as probes, which any other problem must prevent.
            .or_else(|| when(consenter.is_blocked, Reason::Blocked))
            .map(|obstacle| naming_transfers(obstacle, group))
    }

    /// Have requests waited for too long while nothing was delivered?
    fn is_stalled(&mut self, now: Duration, group: Option<&Group>) -> bool {
        let behind = group.filter(|group| group.has_pending).map(|group| group.delivered);
        self.waiting = behind.map(|it| self.waiting.filter(|(_, known)| *known == it).unwrap_or((now, it)));
        self.waiting.is_some_and(|(since, _)| now.saturating_sub(since) > OVERDUE)
    }

    /// Whether execution lags behind the group's decisions. Without a linked quorum the node does not know how far the
    /// group is, so it counts as behind and has to show again that it keeps up.
    fn is_execution_behind(&mut self, now: Duration, group: Option<&Group>) -> bool {
        let Some(group) = group.filter(|group| group.view.is_quorum(group.linked())) else {
            self.execution = Lag::default();
            return true;
        };
        let claims = group.view.replicas().filter_map(|replica| Some((replica, group.report(replica)?.delivered)));
        let goal = group.view.highest_believable(claims).unwrap_or_default().max(group.believed).max(group.delivered);
        self.execution.is_behind(now, goal.0, group.executed.0)
    }

    /// Reports a problem if our chain has stayed shorter than those of `f + 1` members for too long.
    fn fewer_blocks(&mut self, now: Duration, consenter: &Consenter<'_>) -> Option<Obstacle> {
        let Some(theirs) = reported_height(consenter, |_| true) else {
            self.chain = Lag::default();
            return None;
        };
        // Our height is the greater of the blocks cut and the blocks stored. A gap between those two is tracked
        // separately.
        let ours = consenter.heights.cut.max(consenter.heights.stored);
        let what = || format!("{} ({ours} here, {theirs} there)", Reason::FewerBlocks.cause());
        self.chain.is_below(now, theirs, ours).then(|| Obstacle::new(Reason::FewerBlocks, what()))
    }

    /// Whether Deliver clients here lack a block that `f + 1` serving members have had for too long. Only serving
    /// members count: if certificates are late everywhere, the members ahead stop serving, and must not take the rest
    /// with them.
    fn is_delivery_late(&mut self, now: Duration, consenter: &Consenter<'_>) -> bool {
        let id = consenter.config.channel_id();
        let Some(theirs) = reported_height(consenter, |report| !report.unserved.contains(id)) else {
            self.delivery = None;
            return false;
        };
        self.delivery.get_or_insert_with(Lag::keeping_up).is_below(now, theirs, consenter.heights.certified)
    }

    fn not_signing(&mut self, group: &Group, consenter: &Consenter<'_>) -> Option<Obstacle> {
        // Skip the check of the signers once the channel has moved: the configuration in force names the next group,
        // and says nothing about this one.
        if consenter.has_moved {
            return None;
        }
        let willing = group.linked_with(|report| group.signs(report, consenter.config.channel_id()));
        self.signing.get(consenter, willing, || uncertifiable(group, &Signatures::of(group, consenter), willing))
    }
}

/// The height that `f + 1` members have stored, among those with our chain whose report `counts` accepts. One member is
/// too few even in a crash-only group: its ledger may be of another chain, and be pruned where comparing block hashes
/// would show that.
fn reported_height(consenter: &Consenter<'_>, counts: impl Fn(&MemberReport) -> bool) -> Option<u64> {
    // There is no height to compare with after the channel has moved, because the others' ledgers grow in the next
    // group.
    let group = consenter.group.filter(|group| !consenter.has_moved && group.view.is_quorum(group.linked()))?;
    let id = consenter.config.channel_id();
    let reports = group.view.replicas().filter_map(|replica| group.report(replica));
    let reports = reports.filter(|report| group.signs(report, id) && counts(report));
    let tips = reports.filter_map(|report| report.samples_of(id).first());
    let mut heights: Vec<u64> = tips.map(|tip| tip.number.saturating_add(1)).collect();
    heights.sort_unstable_by(|one, other| other.cmp(one));
    Some(heights.get(group.view.f()).copied().unwrap_or_default())
}

/// The reason for not serving when `stage`, such as storing blocks, lags. The text does not compare with other members,
/// because in a saturated group all are equally late. All then refuse envelopes until the stage has caught up, which
/// keeps acknowledged envelopes from waiting ever longer.
fn behind_with(stage: &str) -> Obstacle {
    Obstacle::new(Reason::Behind, format!("this node is behind with {stage}"))
}

fn unlinked(group: &Group, consenter: &Consenter<'_>) -> Option<Obstacle> {
    let linked = group.linked();
    if group.view.is_quorum(linked) {
        let what = "no quorum of its consenters answers";
        return (!consenter.has_heartbeats).then(|| Obstacle::new(Reason::NoQuorum, what));
    }
    if consenter.is_contradicted {
        let what = format!(
            "{} (not linked: {}). If the channel was recovered without this node, stop it, and see \
             docs/disaster-recovery.md#a-higher-block-turns-up",
            Reason::Forked.cause(),
            group.names_outside(linked)
        );
        return Some(Obstacle::new(Reason::Forked, what));
    }
    let what = format!("no quorum of its consenters answers (not linked: {})", group.names_outside(linked));
    let refusals = group.members.iter().filter_map(|member| match &member.presence {
        Presence::Away(Some(why)) => Some(format!("node {} refuses the link: {why}", member.id)),
        _ => None,
    });
    let all: Vec<String> = [what].into_iter().chain(consenter.link_fault.clone()).chain(refusals).collect();
    Some(Obstacle::new(Reason::NoQuorum, all.join("; ")))
}

/// Adds advice if the node needs repeated state transfers. The usual remedy, waiting, does not help a node that is
/// slower than its group.
fn naming_transfers(obstacle: Obstacle, group: &Group) -> Obstacle {
    if !group.repeats_transfers || !matches!(obstacle.reason, Reason::NotVoting | Reason::Fetching | Reason::Behind) {
        return obstacle;
    }
    let what = "the node needs one state transfer after another, because its group is faster. If that lasts, reduce \
                the load or raise the checkpoint interval (docs/troubleshooting.md#other-symptoms)";
    Obstacle::new(obstacle.reason, format!("{}; {what}", obstacle.cause))
}

/// Describes `reason`, and names the members that do not sign if a block still lacks its certificate. A group's last
/// block of a channel may need the signature of a member that leaves, although the others are a quorum.
fn naming_awaited(reason: Reason, group: &Group, consenter: &Consenter<'_>) -> Obstacle {
    if consenter.heights.certified >= consenter.heights.stored {
        return reason.into();
    }
    naming_absent(reason, group, consenter)
}

fn naming_absent(reason: Reason, group: &Group, consenter: &Consenter<'_>) -> Obstacle {
    let absent = group.names_outside(group.linked_with(|report| group.signs(report, consenter.config.channel_id())));
    if absent.is_empty() {
        return reason.into();
    }
    Obstacle::new(reason, format!("{} (away, or without this chain: {absent})", reason.cause()))
}

/// Reports a problem if the embedded frontend has sessions with too few members to get an envelope acknowledged.
/// Sessions are separate connections, and can fail while the links between the nodes are up.
fn cut_off(group: &Group) -> Option<Obstacle> {
    let sessions = group.sessions.filter(|sessions| !group.view.can_acknowledge(*sessions))?;
    let what = format!("{}: no session with {}", Reason::CutOff.cause(), group.names_outside(sessions));
    Some(Obstacle::new(Reason::CutOff, what))
}

/// Reports a fork if the members that may have our chain are no quorum. A member that is away counts as having our
/// chain.
fn forked(group: &Group, consenter: &Consenter<'_>) -> Option<Obstacle> {
    let id = consenter.config.channel_id();
    let may_agree = |member: &ReplicaId| group.report(*member).is_none_or(|it| !group.is_contradicted_by(it, id));
    let agreeing = group.view.replicas().filter(may_agree).collect();
    let what = || format!("{} ({})", Reason::Forked.cause(), group.names_outside(agreeing));
    (consenter.is_open && !group.view.is_quorum(agreeing)).then(|| Obstacle::new(Reason::Forked, what()))
}

fn not_voting(group: &Group) -> Option<Obstacle> {
    let voting = group.linked_with(|report| report.votes);
    let non_voting = group.view.replicas().filter(|member| group.report(*member).is_some_and(|it| !it.votes));
    let non_voting: Voters = non_voting.collect();
    let others = group.view.replicas().filter(|member| !non_voting.contains(*member)).collect();
    if group.has_begun && !group.view.is_quorum(others) {
        let what = format!("{} (non-voting: {})", Reason::JournalsLost.cause(), group.names_outside(others));
        return Some(Obstacle::new(Reason::JournalsLost, what));
    }
    if !group.view.is_quorum(voting) {
        let present = group.linked_with(|_| true);
        let what = match !group.has_begun && voting.is_empty() && !group.view.is_founding_quorum(present) {
            true => {
                format!("its group begins when more consenters run and have joined ({})", group.names_outside(present))
            }
            false => format!("no quorum of its consenters votes (away or non-voting: {})", group.names_outside(voting)),
        };
        return Some(Obstacle::new(Reason::TooFewVote, what));
    }
    (!voting.contains(group.me)).then(|| Reason::NotVoting.into())
}

/// Why the signatures of the `willing` members would not certify a block.
fn uncertifiable(group: &Group, signatures: &Signatures<'_>, willing: Voters) -> Option<Obstacle> {
    if signatures.suffice(willing) {
        return None;
    }
    let invalid = &signatures.flaws;
    if !signatures.suffice(group.view.replicas().collect()) {
        let what = format!("the signatures of all its consenters together do not certify a block{invalid}");
        return Some(Obstacle::new(Reason::Policy, what));
    }
    let absent = group.names_outside(willing);
    let what = format!("too few of its consenters sign its blocks (away, or without this chain: {absent}){invalid}");
    Some(Obstacle::new(Reason::TooFewSign, what))
}

impl Group {
    fn linked(&self) -> Voters {
        self.linked_with(|_| true)
    }

    /// The linked members whose report `is_wanted` accepts.
    fn linked_with(&self, is_wanted: impl Fn(&MemberReport) -> bool) -> Voters {
        let counts = |presence: &Presence| match presence {
            Presence::Away(_) => false,
            Presence::Reporting(report) => is_wanted(report),
        };
        let members = self.view.replicas().zip(&self.members);
        members.filter(|(_, member)| counts(&member.presence)).map(|(replica, _)| replica).collect()
    }

    /// Does the sender of the report sign the blocks of our chain of this channel?
    pub(super) fn signs(&self, report: &MemberReport, channel: &ChannelId) -> bool {
        report.channels.contains(channel) && !self.is_contradicted_by(report, channel)
    }

    fn is_contradicted_by(&self, report: &MemberReport, channel: &ChannelId) -> bool {
        self.report(self.me).is_some_and(|own| own.contradicts(report, channel))
    }

    pub(super) fn report(&self, replica: ReplicaId) -> Option<&MemberReport> {
        match &self.members.get(replica.index())?.presence {
            Presence::Reporting(report) => Some(report),
            Presence::Away(_) => None,
        }
    }

    pub(super) fn names_outside(&self, voters: Voters) -> String {
        let others = self.view.replicas().zip(&self.members).filter(|(replica, _)| !voters.contains(*replica));
        others.map(|(_, member)| format!("node {}", member.id)).collect::<Vec<_>>().join(", ")
    }
}
