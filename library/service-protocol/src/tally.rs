//! Counts the members' answers to one question.

use std::collections::BTreeMap;

use mod_smart::{ReplicaId, View, Voters};

/// The latest answer of each member. [`mod_smart::View`] says whether the members that agree are enough.
#[derive(Debug)]
pub(crate) struct Tally<T>(BTreeMap<ReplicaId, T>);

impl<T> Default for Tally<T> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<T: Clone + PartialEq> Tally<T> {
    /// Records a member's answer, and returns all members that gave an equal answer.
    pub(crate) fn add(&mut self, member: ReplicaId, value: &T) -> Voters {
        self.0.insert(member, value.clone());
        self.saying(value)
    }

    pub(crate) fn saying(&self, value: &T) -> Voters {
        self.iter().filter(|(_, said)| *said == value).map(|(member, _)| member).collect()
    }

    /// Whether correct members disagree: whichever answer is the true one, a correct member has given another.
    pub(crate) fn is_split(&self, view: &View) -> bool {
        let against = |word: &T| self.iter().filter(|(_, said)| *said != word).map(|(member, _)| member).collect();
        !self.0.is_empty() && self.0.values().all(|word| view.is_believable(against(word)))
    }

    pub(crate) fn heard(&self) -> Voters {
        self.0.keys().copied().collect()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (ReplicaId, &T)> {
        self.0.iter().map(|(member, value)| (*member, value))
    }
}
