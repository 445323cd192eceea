//! The operator's command to hand the leadership to another node.
//!
//! It arrives on the Unix socket, is ordered like any request, and takes effect in the synchronization phase
//! (docs/internals/leader-change.md#hand-over).
//!
//! `POST /hand-over/ID` names a consenter. It answers 200 with a line for each running group if one was asked, and
//! otherwise 409 with the reason: only the node that leads can ask.

use axum::Router;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::post;
use mod_smart::{Regency, ReplicaId};
use ordering_frontend::channels::Channels;
use tokio::sync::oneshot;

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
    match hand_over(&registrar, &channels, to).await {
        Ok(asked) => (StatusCode::OK, asked.join("\n")),
        Err(refusal) => (StatusCode::CONFLICT, refusal.to_string()),
    }
}

/// Asks each running group, since a node may lead any of them.
async fn hand_over(registrar: &Registrar, channels: &Channels, to: u32) -> Result<Vec<String>, Refusal> {
    let mut answers = Vec::new();
    for hosted in registrar.hosting().list().iter().filter(|hosted| !hosted.is_resting()) {
        let report = OrderingReport::of(hosted, channels);
        let answer = match report.members.iter().find(|member| member.id == to) {
            None => Err(Refusal::NoMember(to)),
            Some(member) if member.replica == report.leader => Err(Refusal::LeadsAlready(to)),
            Some(member) => ask(hosted, ReplicaId(member.replica), &report).await,
        };
        answers.push((report.group, answer));
    }
    sum_up(answers, to)
}

/// A line for each group, unless none was asked.
fn sum_up(answers: Vec<(String, Result<Regency, Refusal>)>, to: u32) -> Result<Vec<String>, Refusal> {
    if answers.iter().all(|(_, answer)| answer.is_err()) {
        let mut refusals = answers.into_iter().filter_map(|(_, answer)| answer.err());
        return Err(refusals.find(|refusal| *refusal != Refusal::NoMember(to)).unwrap_or(Refusal::NoMember(to)));
    }
    let line = |(group, answer)| match answer {
        Ok(regency) => format!("group {group}: consenter {to} is asked to lead after regency {regency}"),
        Err(Refusal::NoMember(_)) => format!("group {group}: no change, because it has no consenter {to}"),
        Err(refusal) => format!("group {group}: no change, because {refusal}"),
    };
    Ok(answers.into_iter().map(line).collect())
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

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn a_hand_over_fails_only_if_no_group_was_asked() {
        let (lacking, led) = (Refusal::NoMember(2), Refusal::NotLeading { leader: 3, regency: 7 });
        let mut answers = vec![("a".to_owned(), Err(lacking)), ("b".to_owned(), Err(led.clone()))];
        assert_eq!(sum_up(answers.clone(), 2), Err(led));
        answers.push(("c".to_owned(), Ok(Regency(1))));
        let lines = sum_up(answers, 2).unwrap();
        assert!(lines[1].starts_with("group b: no change") && lines[2].contains("is asked to lead"), "{lines:?}");
    }
}
