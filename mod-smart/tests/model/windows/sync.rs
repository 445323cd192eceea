//! The selection rule of model 2: what a SYNC means for each instance.

use std::cmp::Ordering;

use mod_smart::ReplicaId;
use mod_smart::quorum::Voters;

use crate::model::windows::Windows;
use crate::model::windows::state::{Batch, CORRECT, MAX, Replica, State, Step, voters};

/// A certificate as a collect shows it: epoch and batch.
type Shown = Option<(u8, Batch)>;

/// The collects of a SYNC: how much each of the correct replicas, and last the adversary, says that it delivered.
type Collects = [Option<u8>; CORRECT + 1];

impl Windows {
    /// Every SYNC that the leader of this regency can send: all sets of collects that are enough, with all that each
    /// can say.
    pub fn sync(&self, state: &State, regency: u8, each: &mut dyn FnMut(Step, State)) {
        let mut all: Vec<Collects> = vec![[None; CORRECT + 1]];
        for who in 0..=CORRECT {
            let says = self.says(state, regency, who);
            let with = |collects: &Collects, delivered| {
                let mut collects = *collects;
                collects[who] = Some(delivered);
                collects
            };
            let more: Vec<Collects> =
                all.iter().flat_map(|collects| says.iter().map(move |&delivered| with(collects, delivered))).collect();
            all.extend(more);
        }
        for collects in all.into_iter().filter(|collects| self.view.is_quorum(heard(collects))) {
            self.sync_of(state, regency, collects, each);
        }
    }

    /// What a replica can say in this regency that it delivered. The adversary says what it can prove. A correct one
    /// says it again when it has caught up; had the leader heard it before, it might as well have caught up after the
    /// SYNC.
    fn says(&self, state: &State, regency: u8, who: usize) -> Vec<u8> {
        match state.replicas.get(who) {
            Some(me) => reported(me, regency).into_iter().collect(),
            None => {
                (0..=self.instances).filter(|&last| self.has_adversary() && self.is_provable(state, last)).collect()
            }
        }
    }

    /// Do the proofs exist that make others believe that this instance was delivered?
    fn is_provable(&self, state: &State, last: u8) -> bool {
        let first = (last + 1).saturating_sub(self.proven_together()).max(1);
        (first..=last).all(|instance| self.is_decided(state, instance))
    }

    fn sync_of(&self, state: &State, regency: u8, said: Collects, each: &mut dyn FnMut(Step, State)) {
        let at = usize::from(regency);
        let base = said.iter().flatten().copied().max().unwrap_or_default();
        let mut choices: Vec<[Batch; MAX]> = vec![[Batch::None; MAX]];
        for instance in 1..=self.instances.min(base + self.alpha) {
            let options = self.bindings(state, regency, &said, instance);
            let with = |choice: &[Batch; MAX], batch| {
                let mut choice = *choice;
                choice[usize::from(instance) - 1] = batch;
                choice
            };
            choices = choices.iter().flat_map(|choice| options.iter().map(move |&batch| with(choice, batch))).collect();
        }
        for bound in choices {
            let mut next = *state;
            next.synced[at] = true;
            next.base[at] = base;
            next.top[at] = base;
            for instance in 1..=self.instances {
                let batch = bound[usize::from(instance) - 1];
                if batch != Batch::None {
                    next.proposed[at][usize::from(instance) - 1] = batch;
                    next.bound.set(regency, instance);
                    next.top[at] = instance.max(base);
                }
            }
            each(Step::Sync { regency, said, bound }, next);
        }
    }

    /// What can come out for an instance. `None`: nothing may be proposed up to the highest delivered one, anything
    /// above it.
    fn bindings(&self, state: &State, regency: u8, said: &Collects, instance: u8) -> Vec<Batch> {
        let is_proven = |&delivered: &u8| instance <= delivered && delivered < instance + self.proven_together();
        let is_passed = said.iter().flatten().any(|&delivered| instance <= delivered);
        if said.iter().flatten().any(is_proven) || is_passed && self.rules.deliveries_are_proven_beside_each_other {
            return vec![Batch::None];
        }
        let reports = (0..CORRECT).filter_map(|who| self.report(state, regency, who, said[who]?, instance));
        let highest: Shown = reports.max();
        let mut options = vec![highest.map_or(Batch::None, |(_, batch)| batch)];
        let shows = said[CORRECT].is_some_and(|delivered| instance > delivered);
        let all = (0..regency).flat_map(|epoch| (1..=self.instances).map(move |of| (epoch, of)));
        for (epoch, of) in all.filter(|_| shows) {
            let exists = self.view.is_quorum(voters(state, true, |me| me.wrote.has(epoch, of)));
            let passes = exists && (of == instance || !self.rules.instance_is_signed);
            let batch = state.batch(epoch, of);
            if passes && highest.is_none_or(|(known, _)| epoch >= known) && !options.contains(&batch) {
                options.push(batch);
            }
        }
        options
    }

    /// What a correct replica that has delivered so much reports about an instance when it enters this regency.
    fn report(&self, state: &State, regency: u8, who: usize, delivered: u8, instance: u8) -> Shown {
        let end = if self.rules.window_is_reported { delivered + self.alpha } else { delivered + 1 };
        let held = |&epoch: &u8| state.replicas[who].held.has(epoch, instance);
        let highest = (0..regency).rev().find(held).filter(|_| instance > delivered && instance <= end)?;
        Some((highest, state.batch(highest, instance)))
    }
}

/// How much this replica says that it delivered, if it has come to this regency.
pub fn reported(me: &Replica, regency: u8) -> Option<u8> {
    match me.regency.cmp(&regency) {
        Ordering::Less => None,
        Ordering::Equal => Some(me.delivered),
        Ordering::Greater => Some(me.reported[usize::from(regency)]),
    }
}

/// The senders of these collects.
fn heard(collects: &Collects) -> Voters {
    (0..).zip(collects).filter(|(_, said)| said.is_some()).map(|(who, _)| ReplicaId(who)).collect()
}
