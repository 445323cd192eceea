//! The operator's command to hand the leadership to another node.
//!
//! It arrives on the Unix socket, is ordered like any request, and takes effect in the synchronization phase
//! (docs/internals/leader-change.md#hand-over).
//!
//! `POST /hand-over/ID` names a consenter. It answers 200 with a line for each running group once that
//! consenter leads, and otherwise 409 with the reasons: only the node that leads can ask.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::post;
use channel_life::serving::Presence;
use frontend_shim::channels::Channels;
use futures::future::join_all;
use mod_smart::{Regency, ReplicaId};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};

use crate::execution::hosted::Control;
use crate::groups::hosting::{HostedGroup, Hosting};
use crate::status::OrderingReport;

/// Why no hand-over was requested.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// No running group has a consenter with this id.
    #[error("no ordering group at work on this node has a consenter {0}")]
    NoMember(u32),
    /// This node is not the leader, and only the leader can hand over.
    #[error("this node does not lead; consenter {leader} does, of regency {regency}")]
    NotLeading {
        /// The leader's consenter id.
        leader: u32,
        /// The regency of that leader.
        regency: u64,
    },
    /// The consenter that is to take over leads already.
    #[error("consenter {0} leads already")]
    LeadsAlready(u32),
    /// The node is stopping.
    #[error("the ordering group has ended on this node")]
    Ended,
}

/// The status socket's route for `orderer hand-over`.
pub(crate) fn routes(hosting: Arc<Hosting>, channels: Channels) -> Router {
    Router::new().route("/hand-over/{to}", post(on_hand_over)).with_state((hosting, channels))
}

async fn on_hand_over(
    State((hosting, channels)): State<(Arc<Hosting>, Channels)>,
    Path(to): Path<u32>,
) -> (StatusCode, String) {
    let groups = hosting.list();
    let asked = groups.iter().filter(|hosted| !hosted.has_no_channels()).map(|hosted| hand_over(hosted, &channels, to));
    sum_up(&join_all(asked).await, to)
}

/// The result of a hand-over in one group.
struct Outcome {
    group: String,
    end: End,
    still_leads: bool,
}

#[derive(PartialEq, Eq)]
enum End {
    /// No hand-over was requested, for example because this node does not lead the group.
    Refused(Refusal),
    /// The successor leads. Holds the regency that the hand-over has ended.
    Done(Regency),
    Failed(String),
}

async fn hand_over(hosted: &HostedGroup, channels: &Channels, to: u32) -> Outcome {
    let report = OrderingReport::of(hosted, channels);
    let end = match report.members.iter().find(|member| member.id == to) {
        None => End::Refused(Refusal::NoMember(to)),
        Some(member) if member.replica == report.leader => End::Refused(Refusal::LeadsAlready(to)),
        Some(_) if report.leader != hosted.me.0 => {
            End::Refused(Refusal::NotLeading { leader: id_of(&report, report.leader), regency: report.regency })
        }
        Some(member) => {
            let passing = timeout(OBEYED_WITHIN, pass_on(hosted, ReplicaId(member.replica), &report)).await;
            let still_leads = hosted.group.replica.status.borrow().leader == hosted.me;
            passing.unwrap_or_else(|_| End::Failed(if still_leads { NOT_OBEYED } else { NOT_BEGUN }.to_owned()))
        }
    };
    let still_leads = hosted.group.replica.status.borrow().leader == hosted.me;
    Outcome { group: report.group, end, still_leads }
}

/// Asks the group to make `to` its leader, and waits until a later regency has begun.
async fn pass_on(hosted: &HostedGroup, to: ReplicaId, report: &OrderingReport) -> End {
    let (began, successor) = (Instant::now(), id_of(report, to.0));
    while let Some(why) = hosted.presences().get(to.index()).and_then(|(_, presence)| unfitness(presence)) {
        if began.elapsed() > REPORTED_WITHIN {
            return End::Failed(format!(
                "this node still leads, because consenter {successor} {why}: name another one"
            ));
        }
        sleep(REPORTED_WITHIN / 20).await;
    }
    let regency = match ask(hosted, to, report).await {
        Ok(regency) => regency,
        Err(refusal) => return End::Refused(refusal),
    };
    let mut status = hosted.group.replica.status.clone();
    let leader = status.wait_for(|status| status.regency > regency && status.is_synced).await.map(|it| it.leader);
    match leader {
        Ok(leader) if leader == to => End::Done(regency),
        Ok(leader) => End::Failed(format!("consenter {} leads now, not {successor}", id_of(report, leader.0))),
        Err(_) => End::Failed(Refusal::Ended.to_string()),
    }
}

/// Why a member cannot take over the lead. The group would have to replace such a leader at once.
fn unfitness(presence: &Presence) -> Option<&'static str> {
    match presence {
        Presence::Away(_) => Some("is not linked"),
        Presence::Reporting(report) if !report.votes => Some("does not vote"),
        Presence::Reporting(_) => None,
    }
}

fn id_of(report: &OrderingReport, replica: u16) -> u32 {
    report.member(replica).map_or(0, |member| member.id)
}

/// Combines the hand-over results of all groups into one HTTP answer. A node may lead only some of its groups, so
/// refusals fail the command only if every group refuses.
fn sum_up(outcomes: &[Outcome], to: u32) -> (StatusCode, String) {
    let line = |Outcome { group, end, still_leads }: &Outcome| match end {
        End::Failed(why) => format!("group {group}: {why}"),
        End::Done(regency) => {
            format!("group {group}: consenter {to} is asked to lead after regency {regency}, and does")
        }
        End::Refused(Refusal::NoMember(_)) if *still_leads => {
            format!("group {group}: this node still leads, because the group has no consenter {to}")
        }
        End::Refused(Refusal::NoMember(_)) => format!("group {group}: it has no consenter {to}"),
        End::Refused(refusal) => format!("group {group}: {refusal}"),
    };
    if outcomes.iter().all(|it| it.end == End::Refused(Refusal::NoMember(to))) {
        return (StatusCode::CONFLICT, Refusal::NoMember(to).to_string());
    }
    let asked = || outcomes.iter().filter(|it| !matches!(it.end, End::Refused(_)));
    let is_done = asked().next().is_some() && asked().all(|it| matches!(it.end, End::Done(_)));
    let lines: Vec<_> = outcomes.iter().map(line).collect();
    (if is_done { StatusCode::OK } else { StatusCode::CONFLICT }, lines.join("\n"))
}

async fn ask(hosted: &HostedGroup, to: ReplicaId, report: &OrderingReport) -> Result<Regency, Refusal> {
    let (done, answer) = oneshot::channel();
    hosted.group.replica.control.send(Control::HandOver { to, done }).await.map_err(|_| Refusal::Ended)?;
    match answer.await {
        Ok(Ok(regency)) => Ok(regency),
        Ok(Err((leader, regency))) => Err(Refusal::NotLeading { leader: id_of(report, leader.0), regency: regency.0 }),
        Err(_) => Err(Refusal::Ended),
    }
}

const OBEYED_WITHIN: Duration = Duration::from_secs(15);

/// How long to wait for the chosen successor to report that it votes. One that has just started may be ready before its
/// report arrives.
const REPORTED_WITHIN: Duration = Duration::from_secs(2);

const NOT_OBEYED: &str = "this node still leads. The others obey a leader only once a minute, and need a quorum for it";
const NOT_BEGUN: &str = "this node has given up the lead, and no successor has begun yet: see `status`";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hand_over_succeeds_if_some_group_was_asked_and_each_such_has_obeyed() {
        let outcome = |end, still_leads| Outcome { group: "g".to_owned(), end, still_leads };
        let led = Refusal::NotLeading { leader: 3, regency: 7 };
        let mut outcomes = vec![outcome(End::Refused(Refusal::NoMember(2)), true), outcome(End::Refused(led), false)];
        let (code, text) = sum_up(&outcomes, 2);
        assert!(code == StatusCode::CONFLICT && text.contains("still leads") && text.contains("3 does"), "{text}");
        outcomes.push(outcome(End::Done(Regency(1)), false));
        assert_eq!(sum_up(&outcomes, 2).0, StatusCode::OK);
        outcomes.push(outcome(End::Failed(NOT_BEGUN.to_owned()), false));
        assert_eq!(sum_up(&outcomes, 2).0, StatusCode::CONFLICT);
    }
}
