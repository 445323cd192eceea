//! The command that puts the known mistakes back one by one, in a copy of the tree.

use clap::Parser;
use replica_host::files::console::{print, progress};

use crate::mutants::{self, Budget, Tree, Verdict};

/// Builds the simulator with each known mistake and runs seeds until one fails.
#[derive(Debug, Parser)]
pub struct Arguments {
    /// Only mutants whose name contains this.
    #[arg(default_value = "")]
    name: String,
    /// Seeds after which a mutant counts as alive.
    #[arg(long, default_value_t = 2000)]
    seeds: u64,
    /// Threads of the simulator.
    #[arg(long, default_value_t = 2)]
    jobs: usize,
    /// Only list them.
    #[arg(long)]
    list: bool,
}

/// Prints a row for each mutant. Are all of them killed?
///
/// # Errors
/// See [`mutants::run`].
pub fn run(arguments: &Arguments) -> anyhow::Result<bool> {
    let tree = Tree::new(mutants::folder());
    let budget = Budget { seeds: arguments.seeds, jobs: arguments.jobs };
    let mut alive = 0;
    let mut chosen = mutants::all()?;
    chosen.retain(|mutant| mutant.name.contains(&arguments.name));
    if !arguments.list {
        // Mutants of one file follow each other, so that few crates are built again.
        chosen.sort_by_key(|mutant| (mutant.test.is_some(), mutant.replacements[0].file.clone()));
    }
    for mutant in chosen {
        if arguments.list {
            print(format!("{}: {}\n", mutant.name, mutant.prose))?;
            continue;
        }
        match mutants::run(&tree, &mutant, budget)? {
            Verdict::Killed { seeds, why, took } => {
                print(format!("| {} | killed | {seeds} seeds, {:.1} s | {why} |\n", mutant.name, took.as_secs_f64()))?;
            }
            Verdict::KilledByTest { test, took } => {
                print(format!("| {} | killed | {:.1} s | test `{test}` |\n", mutant.name, took.as_secs_f64()))?;
            }
            Verdict::Alive { took } => {
                alive += 1;
                print(format!(
                    "| {} | ALIVE | {} seeds, {:.1} s | |\n",
                    mutant.name,
                    budget.seeds,
                    took.as_secs_f64()
                ))?;
            }
        }
    }
    if alive > 0 {
        progress(format!("{alive} mutants are alive"));
    }
    Ok(alive == 0)
}
