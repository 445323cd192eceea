//! The `channel` program.

use std::io::Write as _;
use std::process::ExitCode;

use channel_tool::arguments::Arguments;
use clap::Parser as _;

/// Exits with 0 on success, 1 if the input is refused or invalid, 2 on a usage error.
fn main() -> ExitCode {
    let mut report = String::new();
    let ended = channel_tool::run(Arguments::parse(), &mut report);
    // A reader that closes the pipe early is not an error.
    let _ = std::io::stdout().write_all(report.as_bytes());
    match ended {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {}", channel_tool::describe(&error));
            channel_tool::exit_code(&error)
        }
    }
}
