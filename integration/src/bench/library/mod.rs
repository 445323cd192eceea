//! `bench library`: what an operation of `replicated-service` costs, beside BFT-SMaRt under the same load.
//!
//! Both replicate a service that does nothing on four processes, as the microbenchmark of the thesis does (section
//! 4.5.2). A fifth process holds the clients.
//!
//! BFT-SMaRt's benchmark is one process with 200 threads, each of which needs a proxy of its own. The `shared` loads
//! are that program written with our library, so their ratio compares one connection with 200. The `waiting` and
//! `query` loads give each task a key and connections of its own, as 200 programs would have. In the `pipelined` loads
//! both systems share connections.
//!
//! Our clients sign with Ed25519, our journal is synced unless `--without-sync` is given, and all links have TLS. Our
//! members allocate with mimalloc, and their service declares quick queries. BFT-SMaRt writes nothing and has TLS only
//! between members. It runs once without signatures of clients, and once with ECDSA for each operation.
//!
//! Processor time is the mean over the four members. Only three of ours answer a read, so in the `shared-query` loads
//! the busiest can take a third more. If `in flight` is far below the load's number, the clients could not send fast
//! enough, and smaller batches raise the cost.

mod bft_smart;
mod load;
mod measure;
pub(super) mod ours;
mod row;

use std::collections::BTreeSet;

use clap::ValueEnum as _;

use self::bft_smart::{BftSmart, Configuration};
use self::load::Load;
use self::row::Row;
use super::args::{LibraryArgs, LibraryLoad};
use super::console::{columns, number, print};
use super::machine::MachineFacts;
use super::table::Goal;

/// Prints the table. Returns whether everything was measured, and every ratio meets the target.
pub(super) async fn run(args: &LibraryArgs) -> anyhow::Result<bool> {
    let theirs = BftSmart::find(args.bft_smart.as_deref())?;
    let wanted = LibraryLoad::value_variants().iter().filter(|name| args.only.is_empty() || args.only.contains(name));
    let loads: Vec<Load> = wanted.map(|name| Load::new(*name, args.clients.into())).collect();
    let mut rows = Vec::new();
    // BFT-SMaRt's servers learn the size of their replies when they start.
    for loads in loads.chunk_by(|one, other| one.bytes == other.bytes) {
        rows.extend(ours::measure(args, loads).await?);
        let names: BTreeSet<LibraryLoad> = loads.iter().map(|load| Load::theirs(load.name)).collect();
        let their_loads: Vec<Load> = names.into_iter().map(|name| Load::new(name, args.clients.into())).collect();
        for configuration in [Configuration::Shipped, Configuration::Signed] {
            if let Ok(theirs) = &theirs {
                let measured = theirs.measure(args, configuration, &their_loads).await?;
                rows.extend(measured.iter().flat_map(|row| row.for_each_of(loads)));
            }
        }
    }
    rows.sort_by_key(|row| row.load);
    let (table, is_met) = table(&rows);
    print(format!("machine: {}\n\n{table}\n", MachineFacts::this()))?;
    loads.iter().try_for_each(|load| print(format!("{}: {load}\n", load.name)))?;
    print(format!("{}: {}\n", ours::NAME, ours::conditions(args)))?;
    match &theirs {
        Ok(_) => print(format!("{}\n", bft_smart::CONDITIONS))?,
        Err(why) => print(format!("skipped: BFT-SMaRt itself, because {why}\n"))?,
    }
    print(format!("{PUBLISHED}\n"))?;
    Ok(is_met)
}

fn table(rows: &[Row]) -> (String, bool) {
    let header = [
        "load",
        "system",
        "CPU us/op/member",
        "ops/s",
        "in flight",
        "p50 ms",
        "p99 ms",
        "others",
        "times ours",
        "verdict",
    ];
    let (mut lines, mut failures, mut is_met) = (vec![header.map(str::to_owned)], String::new(), true);
    for row in rows {
        let mut line: [String; 10] = Default::default();
        (line[0], line[1]) = (row.load.to_string(), row.system.to_owned());
        match &row.figures {
            Ok(it) => {
                let figures = [it.cpu_us, it.per_s, it.in_flight, it.p50_ms, it.p99_ms, it.processors_used_by_others];
                line[2..8].clone_from_slice(&figures.map(number));
                let ours = rows.iter().find(|ours| ours.load == row.load && ours.system == ours::NAME);
                if let Some(Ok(ours)) = ours.filter(|_| row.system != ours::NAME).map(|ours| &ours.figures) {
                    let ratio = it.cpu_us / ours.cpu_us;
                    let verdict = if GOAL.is_met_by(ratio) { "met" } else { "MISSED" };
                    (line[8], line[9]) = (number(ratio), format!("{GOAL} {verdict}"));
                    is_met &= GOAL.is_met_by(ratio);
                }
            }
            Err(error) => {
                (line[9], is_met) = ("FAILED".to_owned(), false);
                failures += &format!("FAILED: {}, {}: {error:#}\n", row.load, row.system);
            }
        }
        lines.push(line);
    }
    (columns(&lines) + &failures, is_met)
}

/// BFT-SMaRt's processor time, divided by ours.
const GOAL: Goal = Goal::AtLeast(4.0);

const PUBLISHED: &str = "published for BFT-SMaRt: 83,000 ops/s of 0 B and 16,000 of 1024 B, with 1,600 waiting clients \
    that do not sign, and a machine of 16 hardware threads for each member";

#[cfg(test)]
mod tests {
    use super::measure::Figures;
    use super::*;

    fn row(load: LibraryLoad, system: &'static str, cpu_us: f64) -> Row {
        Row { load, system, figures: Ok(Figures { cpu_us, ..Figures::default() }) }
    }

    #[test]
    fn one_run_of_bft_smart_stands_beside_clients_that_wait_and_beside_tasks_that_share_one() {
        let loads: Vec<Load> = LibraryLoad::value_variants().iter().map(|name| Load::new(*name, 200)).collect();
        let beside = |load| row(load, "other", 1.0).for_each_of(&loads).map(|row| row.load).collect::<Vec<_>>();
        assert_eq!(beside(LibraryLoad::Query1024), [LibraryLoad::Query1024, LibraryLoad::SharedQuery1024]);
        for ours in &loads {
            let work = |load: Load| (load.bytes, load.is_query, load.clients * load.in_flight);
            assert_eq!(work(*ours), work(Load::new(Load::theirs(ours.name), 200)), "{}", ours.name);
        }
    }

    #[test]
    fn each_row_is_divided_by_ours_of_the_same_load_and_a_miss_stays_in_the_table() {
        let mut rows = vec![row(LibraryLoad::Pipelined0, ours::NAME, 2.0), row(LibraryLoad::Pipelined0, "other", 8.0)];
        assert!(table(&rows).1);
        rows.extend([row(LibraryLoad::Waiting0, ours::NAME, 50.0), row(LibraryLoad::Waiting0, "other", 100.0)]);
        let (text, is_met) = table(&rows);
        let lines: Vec<&str> = text.lines().collect();
        assert!(!is_met && lines[2].contains("4.00") && lines[2].ends_with("met"), "{text}");
        assert!(lines[4].contains("2.00") && lines[4].ends_with("MISSED"), "{text}");
    }
}
