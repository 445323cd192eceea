//! When two states of model 2 are the same for everything that can follow.
//!
//! Correct replicas are interchangeable, and where no block is looked at so are the first two requests. What can change
//! nothing any more is left out: reports that a SYNC has used; of a regency that all correct replicas have left, what
//! began it, and votes, certificates and proposals where they were too few and no certificate or decision came of them;
//! and of an instance that all have delivered, and every SYNC to come proves, all but what it decided (with a rule
//! dropped even that may matter).

use crate::model::rules::Rules;
use crate::model::windows::Windows;
use crate::model::windows::state::{Batch, Replica, State, voters};
use crate::model::windows::sync::reported;

/// The key of a state: a state again.
pub fn key(model: &Windows, state: &State) -> State {
    let forgotten = forget(model, state);
    if model.looks_at_blocks() {
        return sorted(forgotten);
    }
    sorted(forgotten).min(sorted(renamed(model, forgotten)))
}

fn forget(model: &Windows, state: &State) -> State {
    let mut key = *state;
    let furthest = state.replicas.iter().map(|me| me.delivered).max().unwrap_or_default();
    for regency in 0..model.regencies {
        let (at, is_left) = (usize::from(regency), state.is_left(regency));
        key.synced[at] |= is_left;
        if key.synced[at] {
            key.replicas.iter_mut().for_each(|me| me.reported[at] = 0);
        }
        if is_left && state.base[at] <= furthest {
            key.base[at] = 0; // Whoever lacks what it proves can learn it from a correct replica.
        }
        if !model.looks_at_blocks() {
            key.top[at] = 0;
        }
    }
    let left = (0..model.regencies).take_while(|&regency| state.is_left(regency)).count() as u8;
    for (epoch, instance) in (0..left).flat_map(|epoch| (1..=model.instances).map(move |instance| (epoch, instance))) {
        key.bound.put(epoch, instance, false);
        forget_votes(model, state, &mut key, epoch, instance, left);
    }
    if !model.looks_at_blocks() && model.rules == Rules::ALL {
        forget_delivered(model, state, &mut key);
    }
    key
}

/// What remains of votes in an epoch that all have left: the decision, and the certificates that can still be shown.
/// Whoever has passed a decided instance may as well have accepted it.
fn forget_votes(model: &Windows, state: &State, key: &mut State, epoch: u8, instance: u8, left: u8) {
    let all_synced = key.synced[..usize::from(model.regencies)].iter().all(|&synced| synced);
    let is_decided = model.view.is_quorum(voters(state, true, |me| me.held.has(epoch, instance)));
    let holds = |me: Replica| {
        let has_held = me.held.has(epoch, instance);
        let has_passed = says_at_least(model, key, &me) >= instance;
        let has_newer = (epoch + 1..left).any(|later| me.held.has(later, instance));
        if is_decided { has_held || has_passed } else { has_held && !has_passed && !has_newer && !all_synced }
    };
    if !model.looks_at_blocks() && model.rules.delivery_is_durable {
        let held = state.replicas.map(holds);
        key.replicas.iter_mut().zip(held).for_each(|(me, held)| me.held.put(epoch, instance, held));
    }
    let is_certified =
        model.has_adversary() && model.view.is_quorum(voters(state, true, |me| me.wrote.has(epoch, instance)));
    let can_matter =
        is_decided || is_certified && !all_synced || key.replicas.iter().any(|me| me.held.has(epoch, instance));
    key.replicas.iter_mut().for_each(|me| me.wrote.put(epoch, instance, can_matter));
    if !can_matter {
        key.proposed[usize::from(epoch)][usize::from(instance) - 1] = Batch::None;
    }
}

/// How much this replica says that it delivered in every SYNC to come.
fn says_at_least(model: &Windows, key: &State, me: &Replica) -> u8 {
    let to_come = (0..model.regencies).filter(|&regency| !key.synced[usize::from(regency)]);
    to_come.filter_map(|regency| reported(me, regency)).fold(me.delivered, u8::min)
}

/// What remains of an instance that is behind everybody is its decision, noted as one of epoch 0.
fn forget_delivered(model: &Windows, state: &State, key: &mut State) {
    let behind = state.replicas.iter().map(|me| says_at_least(model, key, me)).min().unwrap_or_default();
    for instance in 1..=behind {
        let decided = model.decided(state, instance).unwrap_or_default();
        for epoch in 0..model.regencies {
            let is_noted = epoch == 0;
            key.proposed[usize::from(epoch)][usize::from(instance) - 1] = if is_noted { decided } else { Batch::None };
            key.bound.put(epoch, instance, false);
            for me in &mut key.replicas {
                me.wrote.put(epoch, instance, is_noted);
                me.held.put(epoch, instance, is_noted);
            }
        }
    }
}

fn renamed(model: &Windows, mut state: State) -> State {
    if model.requests < 2 {
        return state;
    }
    for batch in state.proposed.iter_mut().flatten() {
        *batch = match *batch {
            Batch::Request(1) => Batch::Request(2),
            Batch::Request(2) => Batch::Request(1),
            other => other,
        };
    }
    state
}

fn sorted(mut state: State) -> State {
    state.replicas.sort_unstable();
    state
}
