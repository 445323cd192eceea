//! Runs `bench` for a single figure, as a user would.

use std::path::Path;
use std::process::{Command, Output};
use std::time::Instant;

use integration::bench::{TargetsTable, Unit};
use integration::binary;
use integration::machine::ports::alone;
use skips::deadline::InTime as _;

#[test]
#[ignore = "long tier: slow"]
fn one_row_is_measured_written_and_not_compared_with_what_it_says_nothing_about() {
    // The nodes' program is another package's, which cargo does not build for this test.
    binary::orderer().unwrap();
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("table.json");
    let since = Instant::now();
    let measured =
        bench(&["targets", "--only", "idle", "--runs", "1", "--seconds", "6", "--dir"], folder.path(), &file);
    let said = String::from_utf8_lossy(&measured.stdout).into_owned() + &String::from_utf8_lossy(&measured.stderr);
    assert!(measured.status.success(), "{}: {said}", measured.status);
    let table: TargetsTable = serde_json::from_slice(&std::fs::read(&file).unwrap()).unwrap();
    let [row] = &table.rows[..] else { panic!("{table:?}") };
    assert_eq!((row.name.as_str(), row.unit, row.failures.len()), ("idle", Unit::Milliseconds, 0), "{row:?}");
    let p50_ms = row.spread.unwrap().median;
    assert!(p50_ms > 0.1 && p50_ms < since.elapsed().as_secs_f64() * 1e3, "{p50_ms} ms");
    for part in ["machine: ", "n = 4", "blocks of 1 ", "window alpha", "load average before", " IFMA"] {
        assert!(said.contains(part), "{part}: {said}");
    }
    assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 1, "the network's folder is gone");

    let compared = Command::new(env!("CARGO_BIN_EXE_bench"))
        .args(["compare", "--against"])
        .arg(&file)
        .arg("--with")
        .arg(&file)
        .output_in_time()
        .unwrap();
    let said = String::from_utf8_lossy(&compared.stderr);
    assert_eq!(compared.status.code(), Some(2), "{said}");
    assert!(said.contains("no cost per envelope is in both tables"), "{said}");
}

#[test]
fn a_run_that_would_leave_no_figures_is_refused_before_it_begins() {
    let folder = tempfile::tempdir().unwrap();
    let refusal = |row: &str, json: &Path| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_bench"));
        command.env_remove("FABRIC_BIN").args(["targets", "--runs", "1", "--only", row, "--json"]).arg(json);
        let output = command.output_in_time().unwrap();
        assert_eq!((output.status.code(), &output.stdout[..]), (Some(2), &b""[..]), "{row}");
        String::from_utf8(output.stderr).unwrap()
    };
    assert!(refusal("etcdraft-headline-rate", &folder.path().join("table.json")).contains("set FABRIC_BIN"));
    assert!(refusal("idle", &folder.path().join("absent/table.json")).contains("its folder does not exist"));
    assert!(refusal("idle", folder.path()).contains("it is a folder"));
}

#[tokio::test]
#[ignore = "long tier: slow"]
async fn the_library_is_measured_and_bft_smart_is_skipped_without_its_folder() {
    // The members draw their ports from a range that includes the fixed ones of Fabric's chain in the test data.
    let _alone = alone().await;
    let folder = tempfile::tempdir().unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_bench"));
    command.args("library --only waiting-1024 --clients 2 --warmup 0 --seconds 6 --dir".split(' ')).arg(folder.path());
    let measured = command.output_in_time().unwrap();
    let said = String::from_utf8_lossy(&measured.stdout).into_owned() + &String::from_utf8_lossy(&measured.stderr);
    assert!(measured.status.success() && said.contains("\nskipped: BFT-SMaRt"), "{said}");
    let row = said.lines().find(|line| line.starts_with("waiting-1024 ")).unwrap();
    let figures: Vec<f64> = row.split_whitespace().filter_map(|field| field.parse().ok()).collect();
    assert!(figures.len() == 6 && figures[..5].iter().all(|figure| figure.is_finite() && *figure > 0.0), "{said}");
    assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0, "the members' folder is gone");
}

fn bench(arguments: &[&str], folder: &Path, json: &Path) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_bench"));
    command.args(arguments).arg(folder).arg("--json").arg(json).output_in_time().unwrap()
}

#[test]
fn a_reader_that_has_closed_the_pipe_changes_no_exit_code() {
    for (arguments, code) in [("targets --list", 0), ("targets --only idle --json /", 2)] {
        let (reader, writer) = std::io::pipe().unwrap();
        drop(reader);
        let mut command = Command::new(env!("CARGO_BIN_EXE_bench"));
        command.args(arguments.split(' ')).stdout(writer.try_clone().unwrap()).stderr(writer);
        assert_eq!(command.status_in_time().unwrap().code(), Some(code), "{arguments}");
    }
}
