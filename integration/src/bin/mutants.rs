//! `mutants`: the released name of `simulator mutants`, which is quicker to build.
#![forbid(unsafe_code)]

use std::process::ExitCode;

use clap::Parser as _;
use simulator::mutants::command::{Arguments, run};

fn main() -> anyhow::Result<ExitCode> {
    Ok(if run(&Arguments::parse())? { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
