//! The verdict on a transaction that keeps nothing, which each replica gives on its own.

use futures::stream::{FuturesUnordered, StreamExt};
use prost::Message;
use replicated_service::Client;

use crate::limits::STATEMENT_TIME_MAX;
use crate::messages::{Outcome, Question, Verdict};

/// The first verdict that a correct replica must have given. `None` if too few agree, or still know this check.
pub async fn verdict(client: &Client, check: u64) -> Option<Verdict> {
    let (membership, question) = (client.membership(), &Question { check, ..Question::default() });
    let ask = |(replica, member)| async move { (replica, client.ask(member, question.encode_to_vec()).await) };
    let members = membership.members().iter().map(|member| member.id);
    let mut replies: FuturesUnordered<_> = membership.view().replicas().zip(members).map(ask).collect();
    let counting = async {
        let mut votes = Vec::new();
        while let Some((replica, reply)) = replies.next().await {
            let verdict = reply.ok().and_then(|reply| Outcome::decode(reply).ok()).map(|outcome| outcome.verdict());
            let Some(verdict @ (Verdict::Done | Verdict::Conflict | Verdict::Refuted)) = verdict else { continue };
            votes.push((replica, verdict));
            let alike = votes.iter().filter(|vote| vote.1 == verdict).map(|vote| vote.0);
            if membership.view().is_believable(alike.collect()) {
                return Some(verdict);
            }
        }
        None
    };
    tokio::time::timeout(STATEMENT_TIME_MAX, counting).await.ok()?
}
