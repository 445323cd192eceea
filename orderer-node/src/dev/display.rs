//! Console output with a status line, which is rewritten in place only on a terminal.

use std::io::{IsTerminal as _, Write as _};

use replica_host::log::output;

/// Standard output.
pub(super) struct Display {
    is_terminal: bool,
    /// Set while the terminal shows a status line without a newline.
    is_line_open: bool,
}

impl Display {
    pub(super) fn new() -> Self {
        Self { is_terminal: std::io::stdout().is_terminal(), is_line_open: false }
    }

    /// Prints a line that the next status line does not overwrite.
    pub(super) fn say(&mut self, text: &str) {
        self.end_line();
        self.write(&format!("{text}\n"));
    }

    /// Prints the status; on a terminal it replaces the previous one.
    pub(super) fn status(&mut self, text: &str) {
        if self.is_terminal {
            self.write(&format!("\r{text}{CLEAR_TO_END}"));
            self.is_line_open = true;
        } else {
            self.write(&format!("{text}\n"));
        }
    }

    fn end_line(&mut self) {
        if std::mem::take(&mut self.is_line_open) {
            self.write("\n");
        }
    }

    /// Ignores errors: a pipe that is closed or not read is no reason to stop the network.
    fn write(&mut self, text: &str) {
        let _ = output::stdout().write_all(text.as_bytes());
    }
}

impl Drop for Display {
    fn drop(&mut self) {
        self.end_line();
        let _ = output::stdout().flush();
    }
}

const CLEAR_TO_END: &str = "\x1b[K";
