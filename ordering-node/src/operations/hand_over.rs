//! The operator's command to hand the leadership to another node.
//!
//! It arrives on the Unix socket, is ordered like any request, and takes effect in the synchronization phase
//! (docs/internals/leader-change.md#hand-over).
//!
//! `POST /hand-over/ID` names a consenter. It answers 200 with a line for each running group once the node has given
//! the lead away, and otherwise 409 with the reasons: only the node that leads can ask.

use std::time::Duration;

use axum::Router;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::post;
use futures::future::join_all;
use mod_smart::{Regency, ReplicaId};
use ordering_frontend::channels::Channels;
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::channels::registrar::{HostedGroup, Registrar};
use crate::execution::hosted::Control;
use crate::operations::status::OrderingReport;

/// Why no hand-over was requested.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// No running group has such a member.
    #[error("no ordering group at work on this node has a consenter {0}")]
    NoMember(u32),
    /// Only the leader gives the lead away.
    #[error("this node does not lead; consenter {leader} does, of regency {regency}")]
    NotLeading {
        /// Its consenter id.
        leader: u32,
        /// The regency that it leads.
        regency: u64,
    },
    /// It leads already.
    #[error("consenter {0} leads already")]
    LeadsAlready(u32),
    /// The node is stopping.
    #[error("the ordering group has ended on this node")]
    Ended,
}

/// What the status socket answers beside the status.
pub fn routes(registrar: Registrar, channels: Channels) -> Router {
    Router::new().route("/hand-over/{to}", post(on_hand_over)).with_state((registrar, channels))
}

async fn on_hand_over(
    State((registrar, channels)): State<(Registrar, Channels)>,
    Path(to): Path<u32>,
) -> (StatusCode, String) {
    let groups = registrar.hosting().list();
    let asked = groups.iter().filter(|hosted| !hosted.is_resting()).map(|hosted| hand_over(hosted, &channels, to));
    sum_up(&join_all(asked).await, to)
}

/// What has become of the command in one group.
struct Outcome {
    group: String,
    /// The regency that was to end.
    asked: Result<Regency, Refusal>,
    still_leads: bool,
}

async fn hand_over(hosted: &HostedGroup, channels: &Channels, to: u32) -> Outcome {
    let (report, mut status) = (OrderingReport::of(hosted, channels), hosted.group.replica.status.clone());
    let asked = match report.members.iter().find(|member| member.id == to) {
        None => Err(Refusal::NoMember(to)),
        Some(member) if member.replica == report.leader => Err(Refusal::LeadsAlready(to)),
        Some(member) => ask(hosted, ReplicaId(member.replica), &report).await,
    };
    if asked.is_ok() {
        drop(timeout(OBEYED_WITHIN, status.wait_for(|status| status.leader != hosted.me)).await);
    }
    let still_leads = status.borrow().leader == hosted.me;
    Outcome { group: report.group, asked, still_leads }
}

/// A node may lead any of its groups, so the others are no reason to fail.
fn sum_up(outcomes: &[Outcome], to: u32) -> (StatusCode, String) {
    let line = |Outcome { group, asked, still_leads }: &Outcome| match asked {
        Ok(_) if *still_leads => format!(
            "group {group}: this node still leads. The others obey a leader only once a minute, and need a quorum for it"
        ),
        Ok(regency) => format!("group {group}: consenter {to} is asked to lead after regency {regency}"),
        Err(Refusal::NoMember(_)) if *still_leads => {
            format!("group {group}: this node still leads, because the group has no consenter {to}")
        }
        Err(Refusal::NoMember(_)) => format!("group {group}: it has no consenter {to}"),
        Err(refusal) => format!("group {group}: {refusal}"),
    };
    if outcomes.iter().all(|it| it.asked == Err(Refusal::NoMember(to))) {
        return (StatusCode::CONFLICT, Refusal::NoMember(to).to_string());
    }
    let asked = || outcomes.iter().filter(|it| it.asked.is_ok());
    let is_done = asked().next().is_some() && asked().all(|it| !it.still_leads);
    let lines: Vec<_> = outcomes.iter().map(line).collect();
    (if is_done { StatusCode::OK } else { StatusCode::CONFLICT }, lines.join("\n"))
}

async fn ask(hosted: &HostedGroup, to: ReplicaId, report: &OrderingReport) -> Result<Regency, Refusal> {
    let (done, answer) = oneshot::channel();
    hosted.group.replica.control.send(Control::HandOver { to, done }).await.map_err(|_| Refusal::Ended)?;
    match answer.await {
        Ok(Ok(regency)) => Ok(regency),
        Ok(Err((leader, regency))) => {
            let leader = report.member(leader.0).map_or(0, |member| member.id);
            Err(Refusal::NotLeading { leader, regency: regency.0 })
        }
        Err(_) => Err(Refusal::Ended),
    }
}

const OBEYED_WITHIN: Duration = Duration::from_secs(15);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hand_over_succeeds_if_some_group_was_asked_and_each_such_has_obeyed() {
        let outcome = |asked, still_leads| Outcome { group: "g".to_owned(), asked, still_leads };
        let led = Refusal::NotLeading { leader: 3, regency: 7 };
        let mut outcomes = vec![outcome(Err(Refusal::NoMember(2)), true), outcome(Err(led), false)];
        let (code, text) = sum_up(&outcomes, 2);
        assert!(code == StatusCode::CONFLICT && text.contains("still leads") && text.contains("3 does"), "{text}");
        outcomes.push(outcome(Ok(Regency(1)), false));
        assert_eq!(sum_up(&outcomes, 2).0, StatusCode::OK);
        outcomes.push(outcome(Ok(Regency(1)), true));
        assert_eq!(sum_up(&outcomes, 2).0, StatusCode::CONFLICT);
    }
}
