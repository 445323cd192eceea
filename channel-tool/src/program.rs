//! The `channel` program.

use std::fmt;
use std::io::{self, BufWriter, ErrorKind, StdoutLock, Write as _};
use std::process::ExitCode;

use anyhow::Context as _;
use clap::Parser as _;

use crate::arguments::Arguments;

/// Exits with 0 on success, 1 if the input is refused or invalid or the output is incomplete, 2 on a usage error.
pub fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let mut output = Output(Ok(BufWriter::new(io::stdout().lock())));
    let ended = crate::run(arguments, &mut output);
    let written = output.finish().context("the standard output cannot be written");
    match ended.and(written) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {}", crate::describe(&error));
            crate::exit_code(&error)
        }
    }
}

/// The buffered standard output, replaced by the error once a write has failed.
struct Output(io::Result<BufWriter<StdoutLock<'static>>>);

impl Output {
    /// Flushes the output. It is no error if the reader has closed the pipe early.
    fn finish(self) -> io::Result<()> {
        match self.0.and_then(|mut out| out.flush()) {
            Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(()),
            other => other,
        }
    }
}

impl fmt::Write for Output {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        if let Ok(out) = &mut self.0
            && let Err(error) = out.write_all(text.as_bytes())
        {
            self.0 = Err(error);
        }
        Ok(())
    }
}
