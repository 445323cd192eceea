//! Worlds in which one faulty member attacks the liveness of a group, from before its founding to the end.
//!
//! The network is timely, the limits are the defaults, and the load never stops. The adversary follows no script but a
//! drawn strategy. A seed is a search: it draws some, and then varies the one that does the most harm.
//! The replicas and the frontends' rules are real
//! (docs/internals/testing.md#worlds-of-endurance).
//!
//! A seed screens strategies on a founding and in short runs, which go on only while something is late. Only the
//! variations of the most harmful one run to the end.

mod adversary;
mod frontend;
mod judge;
mod setting;
mod strategy;
mod world;

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use self::judge::Harm;
use self::setting::Group;
use self::strategy::Plan;
use self::world::Stage;
use crate::series::{Outcome, Worlds};

/// Groups of four, for which the bound is stated.
pub const WORLDS: Worlds = Worlds { flag: "--endurance", run: |seed, tells| search(|_| Group::Flat(4), seed, tells) };

/// Larger, weighted and crash-only groups.
pub const OTHER_GROUPS: Worlds =
    Worlds { flag: "--endurance --other-groups", run: |seed, tells| search(Group::draw_other, seed, tells) };

fn search(group: fn(&mut fastrand::Rng) -> Group, seed: u64, tells_story: bool) -> Outcome {
    let (mut random, mut outcome, mut hash) =
        (fastrand::Rng::with_seed(seed), Outcome::default(), DefaultHasher::new());
    let mut worst: Option<(Plan, Harm)> = None;
    for step in 0..FOUNDINGS + DRAWS + VARIATIONS {
        let stage = match step {
            ..FOUNDINGS => Stage::Founding,
            _ if step < FOUNDINGS + DRAWS => Stage::Screening,
            _ => Stage::Lasting,
        };
        let plan = match &worst {
            Some((plan, _)) if stage == Stage::Lasting => plan.vary(&mut random),
            _ => Plan::draw(group(&mut random), &mut random),
        };
        // A heavy flood hurts at once, and would draw every search away from the harm that takes several habits.
        let plan = if seed.is_multiple_of(2) { plan } else { plan.without_heavy_floods() };
        let harm = world::run(&plan, stage);
        harm.hash(&mut hash);
        outcome.story.extend(tells_story.then(|| format!("{plan}\n    {harm}")));
        *outcome.counts.entry(stage.name()).or_default() += 1;
        harm.record(&plan, &mut outcome);
        outcome.violation = harm.violation(&plan);
        if outcome.violation.is_some() {
            break;
        }
        if stage != Stage::Founding && worst.as_ref().is_none_or(|(_, worst)| harm.severity() >= worst.severity()) {
            worst = Some((plan, harm));
        }
    }
    Outcome { hash: hash.finish(), ..outcome }
}

const FOUNDINGS: usize = 32;
const DRAWS: usize = 16;
const VARIATIONS: usize = 6;
