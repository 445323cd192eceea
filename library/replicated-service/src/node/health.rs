//! The health that the other members report of themselves. Only a node's status depends on these reports.
//!
//! Decisions show that a quorum votes, but not that it executes: a replica keeps voting while its service copies its
//! on-disk storage from the others, waits for a later state, hangs, or has a different state from the rest.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use mod_smart::Voters;
use service_protocol::checkpoints::footprints::{Footprint, differs_from_group};
use service_protocol::identity::PublicKey;
use service_protocol::membership::Membership;
use tokio::time::Instant;

/// After this time a decision or a health report counts as late. A group decides several times a second even when it is
/// idle, and each member is asked for its health twice a second.
pub(super) const LATE: Duration = Duration::from_secs(5);

/// A member's report of its own health.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct HealthReport {
    /// The number of the newest membership that the member knows.
    pub(super) membership: u64,
    pub(super) service: ServiceHealth,
    /// Whether the member's replica runs but does not vote, because it waits to be readmitted.
    pub(super) is_silent: bool,
}

/// How well a member's service keeps up with the decisions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ServiceHealth {
    KeepsUp = 0,
    Lags = 1,
    Fills = 2,
    /// The member cannot start its replica until it has fetched, from other nodes, the state with which the newest set
    /// of members began.
    Unfounded = 3,
    /// The member's service reports that it hangs. A lag alone shows no cause, since all members lag while the group
    /// does not order.
    Hangs = 4,
}

impl HealthReport {
    pub(super) fn encode(self, footprint: Option<Footprint>) -> Bytes {
        let (flags, footprint) = ([self.service as u8, u8::from(self.is_silent)], footprint.map(|it| it.encode()));
        [&self.membership.to_be_bytes()[..], &flags[..], footprint.as_deref().unwrap_or_default()].concat().into()
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<(Self, Option<Footprint>)> {
        let (membership, rest) = bytes.split_first_chunk::<8>()?;
        let (&[service, silence @ 0..=1], rest) = rest.split_first_chunk::<2>()? else { return None };
        let footprint = if rest.is_empty() { None } else { Some(Footprint::decode(rest)?) };
        let states = [
            ServiceHealth::KeepsUp,
            ServiceHealth::Lags,
            ServiceHealth::Fills,
            ServiceHealth::Unfounded,
            ServiceHealth::Hangs,
        ];
        let service = states.into_iter().find(|it| *it as u8 == service)?;
        Some((Self { membership: u64::from_be_bytes(*membership), service, is_silent: silence == 1 }, footprint))
    }
}

/// The ways in which the group has too few healthy members, according to the members' health reports.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Shortages {
    /// Too few members report that their services keep up with the decisions to form a quorum.
    pub(super) services: bool,
    /// So many members wait to be readmitted that the rest are no quorum, even counting those that do not answer.
    pub(super) voters: bool,
    /// So many members are copying their on-disk storage from others that the rest are too few to be trusted as
    /// sources.
    pub(super) sources: bool,
    /// So many members lack the state with which the membership begins that the rest are too few to be trusted as its
    /// sources.
    pub(super) founders: bool,
    /// No quorum answers the health questions at all, although the members have had enough time.
    pub(super) answers: bool,
    /// A quorum answers, but only if members whose services hang are counted.
    pub(super) executors: bool,
    /// No quorum shares this member's state, and a correct member has a different one.
    pub(super) equals: bool,
}

/// Who answers when a node dials the address that the membership gives for its own key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum AddressOwner {
    /// The node itself, as far as it knows. Not every network lets a node reach its own address.
    #[default]
    Itself,
    /// Another node with the same key.
    NodeWithSameKey,
    /// Nobody answers, and the last membership change has moved the member to that address.
    Nobody,
}

#[derive(Default)]
pub(super) struct HealthReports(Mutex<Poll>);

#[derive(Default)]
struct Poll {
    /// When this node began to ask the members of the newest membership for their health.
    began: Option<Instant>,
    /// The last health report of each other member.
    answers: BTreeMap<PublicKey, Answer>,
    address_owner: AddressOwner,
}

#[derive(Clone, Copy)]
struct Answer {
    at: Instant,
    health: HealthReport,
    /// Whether the member's digest of its state equalled this node's. `None` unless both had a digest for the same
    /// decision.
    is_alike: Option<bool>,
}

impl HealthReports {
    pub(super) fn shortages(&self, membership: &Membership, me: PublicKey, own: HealthReport) -> Shortages {
        let (poll, view) = (self.lock(), membership.view());
        let fresh = |key: PublicKey| poll.answers.get(&key).copied().filter(|it| it.at.elapsed() <= LATE);
        let health = |key: PublicKey| {
            let said = fresh(key).map(|it| it.health);
            if key == me { Some(own) } else { said.filter(|it| it.membership == membership.number()) }
        };
        let those = |holds: fn(Option<HealthReport>) -> bool| -> Voters {
            membership.places().filter(|(_, member)| holds(health(member.key))).map(|(replica, _)| replica).collect()
        };
        let services = !view.is_quorum(those(|said| said.is_some_and(|it| it.service == ServiceHealth::KeepsUp)));
        let voters = !view.is_quorum(those(|said| said.is_none_or(|it| !it.is_silent)));
        let sources = !view.is_believable(those(|said| said.is_none_or(|it| it.service != ServiceHealth::Fills)));
        let founders = !view.is_believable(those(|said| said.is_none_or(|it| it.service != ServiceHealth::Unfounded)));
        let is_answered = view.is_quorum(those(|said| said.is_some()));
        let answers = !is_answered && poll.began.is_some_and(|at| at.elapsed() > LATE);
        let executors =
            is_answered && !view.is_quorum(those(|said| said.is_some_and(|it| it.service != ServiceHealth::Hangs)));
        let is_alike = |key: PublicKey| if key == me { Some(true) } else { fresh(key).and_then(|it| it.is_alike) };
        let [alike, unlike] = [Some(true), Some(false)].map(|verdict| -> Voters {
            membership.places().filter(|(_, it)| is_alike(it.key) == verdict).map(|(replica, _)| replica).collect()
        });
        Shortages {
            services,
            voters,
            sources,
            founders,
            answers,
            executors,
            equals: differs_from_group(view, alike, unlike),
        }
    }

    pub(super) fn note(&self, member: PublicKey, health: HealthReport, is_alike: Option<bool>) {
        self.lock().answers.insert(member, Answer { at: Instant::now(), health, is_alike });
    }

    pub(super) fn address_owner(&self) -> AddressOwner {
        self.lock().address_owner
    }

    pub(super) fn note_address_owner(&self, address_owner: AddressOwner) {
        self.lock().address_owner = address_owner;
    }

    pub(super) fn forget(&self, member: PublicKey) {
        self.lock().answers.remove(&member);
    }

    /// Discards all health reports, because the members of another membership are asked from now on.
    pub(super) fn begin(&self) {
        *self.lock() = Poll { began: Some(Instant::now()), ..Poll::default() };
    }

    fn lock(&self) -> MutexGuard<'_, Poll> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::key::SecretKey;

    const WELL: HealthReport = HealthReport { membership: 0, service: ServiceHealth::KeepsUp, is_silent: false };
    const FILLING: HealthReport = HealthReport { service: ServiceHealth::Fills, ..WELL };

    /// The shortages that a healthy member of four finds, `age` after it got these answers.
    async fn shortages(answers: &[HealthReport], age: Duration) -> Shortages {
        let keys: Vec<_> = (0..4).map(|_| SecretKey::generate().unwrap().public()).collect();
        let (mut builder, health_reports) = (Membership::builder("test"), HealthReports::default());
        for (id, key) in (1..).zip(&keys) {
            builder = builder.member(id, format!("127.0.0.1:{id}"), *key);
        }
        health_reports.begin();
        for (key, answer) in keys[1..].iter().zip(answers) {
            health_reports.note(*key, HealthReport::decode(&answer.encode(None)).unwrap().0, None);
        }
        tokio::time::advance(age).await;
        health_reports.shortages(&builder.build().unwrap(), keys[0], WELL)
    }

    #[tokio::test(start_paused = true)]
    async fn a_quorum_must_have_said_lately_that_it_keeps_up() {
        for (answers, age, is_short) in [
            (vec![WELL, WELL], LATE, false),
            (vec![WELL, WELL, FILLING], LATE, false),
            (vec![WELL, WELL], LATE + Duration::from_millis(1), true),
            (vec![WELL], LATE, true),
            (vec![FILLING; 3], LATE, true),
            (vec![WELL, HealthReport { service: ServiceHealth::Lags, ..WELL }], LATE, true),
            (vec![WELL, HealthReport { membership: 1, ..WELL }], LATE, true),
        ] {
            assert_eq!(shortages(&answers, age).await.services, is_short, "{answers:?} after {age:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn members_are_missed_only_when_they_have_had_the_time_to_answer() {
        assert!(!shortages(&[], LATE).await.answers);
        assert!(shortages(&[], 2 * LATE).await.answers);
    }

    #[tokio::test(start_paused = true)]
    async fn services_that_hang_are_blamed_only_if_a_quorum_answers_and_needs_them() {
        let [hangs, lags] = [ServiceHealth::Hangs, ServiceHealth::Lags].map(|service| HealthReport { service, ..WELL });
        for (answers, is_short) in [
            (vec![lags, hangs, hangs], true),
            (vec![lags, hangs], true),
            (vec![lags, lags, hangs], false),
            (vec![hangs], false),
        ] {
            assert_eq!(shortages(&answers, Duration::ZERO).await.executors, is_short, "{answers:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn two_of_four_members_suffice_to_give_the_founding_state() {
        let unfounded = HealthReport { service: ServiceHealth::Unfounded, ..WELL };
        assert!(!shortages(&[unfounded; 2], Duration::ZERO).await.founders);
        assert!(shortages(&[unfounded; 3], Duration::ZERO).await.founders);
    }

    #[tokio::test(start_paused = true)]
    async fn only_members_that_say_so_count_as_lost() {
        let silent = HealthReport { is_silent: true, ..WELL };
        for (answers, expected) in [
            (vec![], (false, false)),
            (vec![silent], (false, false)),
            (vec![silent; 2], (true, false)),
            (vec![FILLING; 2], (false, false)),
            (vec![FILLING; 3], (false, true)),
        ] {
            let Shortages { voters, sources, .. } = shortages(&answers, Duration::ZERO).await;
            assert_eq!((voters, sources), expected, "{answers:?}");
        }
    }
}
