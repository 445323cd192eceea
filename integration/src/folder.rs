//! The folders that tests work in: creates temporary ones, copies them, and keeps those of a failed test.

use std::path::Path;

use tempfile::TempDir;

use crate::process::tail;

/// Creates a folder for a network. Its path is short, because it holds Unix sockets.
///
/// # Errors
/// It cannot be made.
pub fn temporary_folder() -> anyhow::Result<TempDir> {
    Ok(tempfile::Builder::new().prefix("ordering-").tempdir()?)
}

/// Copies a folder with all that is in it.
///
/// # Errors
/// Something cannot be read or written.
pub fn copy(from: &Path, to: &Path) -> std::io::Result<()> {
    std::fs::create_dir_all(to)?;
    for entry in std::fs::read_dir(from)? {
        let path = entry?.path();
        let to = to.join(path.file_name().unwrap_or_default());
        if path.is_dir() {
            copy(&path, &to)?;
        } else {
            std::fs::copy(path, to)?;
        }
    }
    Ok(())
}

/// Prints the ends of a failed network's logs, each under the name of its process, and keeps the network's folder.
pub(crate) fn keep_for_inspection(folder: &mut TempDir, logs: &[(String, String)]) {
    for (name, log) in logs {
        eprintln!("--- the end of what {name} said:\n{}", tail(log, LOG_LINES));
    }
    eprintln!("--- everything is in {}", folder.path().display());
    folder.disable_cleanup(true);
}

const LOG_LINES: usize = 30;
