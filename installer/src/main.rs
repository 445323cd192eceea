//! Writes the four programs into a folder, as copies of itself.
//!
//! Link-time optimisation compiles the whole node again for each program that contains it. This program contains all
//! four, so that is done once. One byte in each copy says which program it is. Unlike the file's name, that byte survives
//! when an operator renames the file or links to it.

use std::fs::{self, File};
use std::hint::black_box;
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

use anyhow::{Context as _, bail, ensure};
use clap::Parser;
use mimalloc::MiMalloc;
use nix::sys::stat::{Mode, umask};
use tempfile::TempPath;

/// Keeps memory use flat in a process that runs for months.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

struct Program {
    name: &'static str,
    main: fn() -> ExitCode,
}

const PROGRAMS: [Program; 4] = [
    Program { name: "orderer", main: orderer_node::programs::orderer::main },
    Program { name: "orderer-node", main: orderer_node::programs::orderer_node::main },
    Program { name: "frontend-shim", main: frontend_shim::program::main },
    Program { name: "channel", main: channel_tool::program::main },
];

/// A copy has an index into [`PROGRAMS`] at [`CHOICE`]. The text only serves to find that byte in the file.
static STAMP: [u8; 33] = *b"\xff is the program of this copy \xfe\xfd\xfc";
const CHOICE: usize = 0;

/// Writes the programs orderer, orderer-node, frontend-shim and channel into a folder.
#[derive(Debug, Parser)]
#[command(version = orderer_node::operations::version::WITH_COMMIT)]
struct Arguments {
    /// The folder, which is made if it is missing. The default is the installer's own.
    folder: Option<PathBuf>,
}

fn main() -> ExitCode {
    if let Some(program) = PROGRAMS.get(usize::from(stamp()[CHOICE])) {
        return (program.main)();
    }
    match install(Arguments::parse().folder) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

/// The stamp as it is in the file, not as the compiler knows it.
fn stamp() -> &'static [u8] {
    black_box(&STAMP)
}

fn install(folder: Option<PathBuf>) -> anyhow::Result<()> {
    let own = std::env::current_exe().context("cannot find this program's own file")?;
    let folder = folder.unwrap_or_else(|| own.with_file_name(""));
    let mut image = fs::read(&own).with_context(|| format!("cannot read {}", own.display()))?;
    let [start] = memchr::memmem::find_iter(&image, stamp()).collect::<Vec<_>>()[..] else {
        bail!("{} does not hold its stamp exactly once; {OTHER_WAY}", own.display());
    };

    let places = PROGRAMS.map(|program| folder.join(program.name));
    if let Some(place) = places.iter().find(|place| place.is_dir()) {
        bail!("{} is a folder; name another place for the programs", place.display());
    }
    ensure!(folder.is_dir() || folder.symlink_metadata().is_err(), "{} is not a folder", folder.display());
    let cannot_write = || format!("cannot write into {}; name a folder that is yours and has room", folder.display());
    // Whatever root's umask is, the node's own user must be able to run the programs.
    umask(Mode::S_IWGRP | Mode::S_IWOTH);
    let turn = fs::create_dir_all(&folder).and_then(|()| File::open(&folder)).with_context(cannot_write)?;
    // Two installers would share their temporary files. Some network file systems cannot lock a folder.
    drop(turn.lock());

    // A full disk shall not leave programs of two releases, so none is replaced before all are written.
    let mut copies = Vec::new();
    for (choice, program) in (0..).zip(&PROGRAMS) {
        image[start + CHOICE] = choice;
        let copy = write(&image, folder.join(format!(".installing-{}", program.name))).with_context(cannot_write)?;
        check(&copy, program.name)?;
        copies.push(copy);
    }
    // Renaming leaves alone a program that runs, and the files that cargo has linked to these names.
    for (copy, place) in copies.into_iter().zip(places) {
        let renamed = copy.persist(&place).map_err(|failed| failed.error);
        renamed.with_context(|| format!("cannot replace {}", place.display()))?;
        // A reader that has gone must not end the installation half-way.
        drop(writeln!(std::io::stdout(), "installed {}", place.display()));
    }
    Ok(())
}

/// Replaces what an interrupted installer has left at `path`.
fn write(image: &[u8], path: PathBuf) -> std::io::Result<TempPath> {
    drop(fs::remove_file(&path));
    let mut file = File::options().write(true).create_new(true).mode(0o755).open(&path)?;
    let copy = TempPath::try_from_path(path)?;
    file.write_all(image)?;
    file.sync_all()?;
    Ok(copy)
}

/// The compiler does not promise to honour `black_box`, so each copy is asked who it is.
fn check(copy: &Path, name: &str) -> anyhow::Result<()> {
    let answer = Command::new(copy).arg("--version").output();
    let answer =
        answer.with_context(|| format!("cannot run {}; name a folder that allows programs", copy.display()))?;
    let version = String::from_utf8_lossy(&answer.stdout);
    ensure!(version.split(' ').next() == Some(name), "the copy for {name} answers {version:?}; {OTHER_WAY}");
    Ok(())
}

const OTHER_WAY: &str = "build the programs one by one, as docs/install.md says";
