//! Lets one test act as a whole program that embeds a development network.
//!
//! `dev::run` starts its own program file with `node --config FILE`, which the test harness would refuse. So the test
//! runs in a child process whose program file appears to be a script. The script hands its arguments to the same test
//! in a variable.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

use tempfile::TempDir;

/// The files of the program.
pub struct Embedder(TempDir);

impl Embedder {
    /// The program whose `main` is the test of this name, in the module with this `module_path!`.
    pub fn of_test(module: &str, name: &str) -> Self {
        // A hard link needs the file system of its target.
        let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
        let (tests, link) = (std::env::current_exe().unwrap(), folder.path().join(LINK));
        fs::hard_link(&tests, &link).unwrap();
        let (tests, link, (_, module)) = (tests.display(), link.display(), module.split_once("::").unwrap());
        let text = format!(
            "#!/bin/sh\n\
             case $1 in dev) program='{link}' ;; *) program='{tests}' ;; esac\n\
             {ARGUMENTS}=$(printf '%s\\n' \"$@\") exec \"$program\" --exact {module}::{name} --nocapture\n"
        );
        let script = folder.path().join(SCRIPT);
        fs::write(&script, text).unwrap();
        fs::set_permissions(&script, fs::Permissions::from_mode(0o755)).unwrap();
        Self(folder)
    }

    /// Starts the program.
    pub fn command(&self) -> Command {
        // Through the shell: a file that was just written cannot be executed while another test forks.
        let mut command = Command::new("sh");
        command.arg(self.0.path().join(SCRIPT));
        command
    }

    /// The command line, if this process is the program. From now on its program file is the script.
    pub fn enter() -> Option<Vec<String>> {
        let arguments = std::env::var(ARGUMENTS).ok()?;
        let own = std::env::current_exe().unwrap();
        if own.ends_with(LINK) {
            fs::remove_file(own).unwrap();
        }
        Some([LINK].into_iter().chain(arguments.lines()).map(str::to_owned).collect())
    }
}

const ARGUMENTS: &str = "EMBEDDER_ARGUMENTS";
const LINK: &str = "embedder";
/// What Linux reports as the program file of a process once [`LINK`] is removed: see proc_pid_exe(5).
const SCRIPT: &str = "embedder (deleted)";
