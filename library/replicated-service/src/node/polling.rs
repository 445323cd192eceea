//! Asks the other members for their health, and checks which node answers at this member's own address. The findings go
//! to [`super::health`].

use std::sync::Arc;
use std::time::Duration;

use replica_host::net::restart::keep_running;
use service_protocol::identity::{Caller, Peer};
use service_protocol::membership::{Member, Membership};
use service_protocol::message::{Status, ToClient, ToMember};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::exchange::Question;
use super::health::{AddressOwner, HealthReport, LATE, ServiceHealth};
use super::shared::Shared;
use crate::key::random;
use crate::link::Link;

/// Polls each other member of the newest membership in a task of its own. The tasks end with this future.
pub(super) async fn poll_members(shared: Arc<Shared>) {
    let mut lineage = shared.lineage.subscribe();
    loop {
        let membership = lineage.borrow_and_update().newest().clone();
        shared.health_reports.begin();
        let _tasks = follow_all(&shared, &membership);
        if lineage.changed().await.is_err() {
            return;
        }
    }
}

fn follow_all(shared: &Arc<Shared>, membership: &Membership) -> JoinSet<()> {
    let me = shared.host.key.public();
    let Some(own) = membership.members().iter().find(|it| it.key == me) else { return JoinSet::new() };
    let others = membership.members().iter().filter(|it| it.key != me);
    let (mut tasks, number) = (JoinSet::new(), membership.number());
    for other in others {
        let (shared, other) = (Arc::clone(shared), other.clone());
        tasks.spawn(keep_running(move || follow(Arc::clone(&shared), number, other.clone())));
    }
    // Check who answers at this member's address only after a change of membership, because nothing else can give a
    // member a new address.
    if number > 0 {
        let (shared, own) = (Arc::clone(shared), own.clone());
        tasks.spawn(keep_running(move || find_itself(Arc::clone(&shared), number, own.clone())));
    }
    tasks
}

/// Dials this member's own address until the connection arrives at this node, and records who answers meanwhile. A node
/// is a member by its key alone, so it keeps running when its member has moved elsewhere.
async fn find_itself(shared: Arc<Shared>, membership: u64, own: Member) {
    let was_elsewhere = |it: &Member| it.key == own.key && it.address != own.address;
    let has_moved = shared.lineage.borrow().previous().is_some_and(|it| it.members().iter().any(was_elsewhere));
    loop {
        let address_owner = match leads_here(&shared, membership, &own).await {
            Ok(true) => return shared.health_reports.note_address_owner(AddressOwner::Itself),
            Ok(false) => AddressOwner::NodeWithSameKey,
            Err(_) if has_moved => AddressOwner::Nobody,
            Err(_) => AddressOwner::Itself,
        };
        shared.health_reports.note_address_owner(address_owner);
        sleep(LATE).await;
    }
}

/// Whether a connection to `own.address` arrives at this node. Comparing the listening address or the data folder's id
/// would not tell: the address may be translated, and the folder copied.
async fn leads_here(shared: &Shared, membership: u64, own: &Member) -> anyhow::Result<bool> {
    let caller = Caller(random()?);
    let mut link = Link::dial(own, &shared.host.key, caller).await?;
    link.ask(&ToMember::Ping { membership, awaited: None }).await?;
    if shared.host.peers.has(Peer { caller, client: own.key }) {
        return Ok(true);
    }
    // The test connection is not among this node's clients, but it may have arrived here and ended since. So check that
    // it is still open. Statuses also come unasked, so only the answer to a new, different ping proves that.
    let mut answer = link.ask(&ToMember::Ping { membership: Status::NEWEST, awaited: None }).await?;
    while !matches!(&answer, ToClient::Status(status) if status.membership == Status::NEWEST) {
        answer = link.incoming.next().await?;
    }
    Ok(false)
}

async fn follow(shared: Arc<Shared>, membership: u64, member: Member) {
    loop {
        if let Err(error) = poll_over_one_link(&shared, membership, &member).await {
            tracing::trace!(member = member.id, "it does not say how it is: {error:#}");
            shared.health_reports.forget(member.key);
        }
        sleep(PAUSE).await;
    }
}

/// Asks one member for its health again and again over one connection. Returns when a new connection is due.
async fn poll_over_one_link(shared: &Shared, membership: u64, member: &Member) -> anyhow::Result<()> {
    let mut link = Link::visit(member, &shared.host.key).await?;
    let progress = &shared.host.execution.progress;
    let question = || Question::HealthReport(progress.footprints().end());
    while let Ok(answer) = timeout(LATE, question().ask(&mut link)).await {
        let Some((health, footprint)) = answer?.as_deref().and_then(HealthReport::decode) else { break };
        let is_alike = footprint.and_then(|it| progress.footprints().is_alike(it));
        shared.health_reports.note(member.key, health, is_alike);
        sleep(PAUSE).await;
    }
    // Fall back to pings, because the member did not answer the health question. A member of release 0.2.0 tells only
    // whether it serves, and may pass each such question to its `Direct` handler.
    for _ in 0..PINGS_MAX {
        match link.ask(&ToMember::Ping { membership, awaited: None }).await? {
            ToClient::Status(status) => {
                let service = if status.is_serving { ServiceHealth::KeepsUp } else { ServiceHealth::Lags };
                shared.health_reports.note(member.key, HealthReport { membership, service, is_silent: false }, None);
            }
            // The member knows the health question, and was only slow to answer it.
            ToClient::Answer { result: Some(late), .. } if HealthReport::decode(&late).is_some() => break,
            _ => {}
        }
        sleep(PAUSE).await;
    }
    Ok(())
}

const PAUSE: Duration = Duration::from_millis(500);

/// After this many pings to a member that did not answer the health question, that question is tried again. The member
/// may not be of an old release: it also declines until it has learnt that the asker is a member.
const PINGS_MAX: u32 = 120;
