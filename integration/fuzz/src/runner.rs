//! One input through one target: its outcome, or what went wrong.

use std::panic::{self, AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::Once;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};
use std::{fmt, fs, io};

use crate::outcome::Outcome;
use crate::target::Target;

/// What an input must not cause.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    /// Something panicked, whether it was caught or not: a bug, or a property that does not hold. It has been printed.
    Panic,
    /// More memory than an input of this length may cost.
    Memory {
        /// Bytes at the peak.
        peak: usize,
        /// Bytes allowed.
        bytes_max: usize,
    },
    /// More hashing than an input of this length may cost.
    Hashing {
        /// Bytes hashed.
        hashed: u64,
        /// Bytes allowed.
        hashed_max: u64,
    },
    /// More time than any input may take.
    Time(Duration),
}

/// Runs an input. Memory and panics are counted for the whole process, so only one run may be in progress.
///
/// # Errors
/// See [`Failure`].
pub fn run(target: &Target, input: &[u8]) -> Result<Outcome, Failure> {
    measure(target, input).map(|(outcome, _)| outcome)
}

/// As [`run`], with the bytes of memory at the peak.
///
/// # Errors
/// See [`Failure`].
pub fn measure(target: &Target, input: &[u8]) -> Result<(Outcome, usize), Failure> {
    let (bytes_max, hashed_max) = (target.heap.bytes_max(input.len()), target.heap.hashed_bytes_max(input.len()));
    let mut run = once(target, input)?;
    // What is made once for all runs counts for the first one only.
    if run.peak > bytes_max || run.hashed > hashed_max {
        run = once(target, input)?;
    }
    let Run { outcome, peak, hashed, time } = run;
    if peak > bytes_max {
        return Err(Failure::Memory { peak, bytes_max });
    }
    if hashed > hashed_max {
        return Err(Failure::Hashing { hashed, hashed_max });
    }
    if time > RUN_TIME_MAX {
        return Err(Failure::Time(time));
    }
    Ok((outcome, peak))
}

/// What one run of a target has said and cost.
struct Run {
    outcome: Outcome,
    peak: usize,
    hashed: u64,
    time: Duration,
}

fn once(target: &Target, input: &[u8]) -> Result<Run, Failure> {
    let panics_before = panics();
    HEAP.reset_peak_usage();
    let (before, hashed_before) = (HEAP.current_usage(), fabric_channel::hashed_bytes());
    let start = Instant::now();
    let outcome = catch_unwind(AssertUnwindSafe(|| (target.run)(input))).map_err(|_| Failure::Panic)?;
    if panics() != panics_before {
        return Err(Failure::Panic);
    }
    let peak = HEAP.peak_usage().saturating_sub(before);
    Ok(Run { outcome, peak, hashed: fabric_channel::hashed_bytes() - hashed_before, time: start.elapsed() })
}

/// The panics of all threads since the first call. A server catches those of its streams, tasks and pools, so they never
/// unwind into the target.
fn panics() -> usize {
    static HOOK: Once = Once::new();
    static PANICS: AtomicUsize = AtomicUsize::new(0);
    HOOK.call_once(|| {
        let print = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            PANICS.fetch_add(1, Ordering::SeqCst);
            print(info);
        }));
    });
    PANICS.load(Ordering::SeqCst)
}

/// Keeps an input that failed, and says how to run it again.
///
/// # Errors
/// The file cannot be written.
pub fn report(target: &Target, input: &[u8], failure: &Failure) -> io::Result<String> {
    let folder = failures();
    fs::create_dir_all(&folder)?;
    let path = folder.join(format!("{}-{:08x}", target.name, crc32c::crc32c(input)));
    fs::write(&path, input)?;
    Ok(format!("{}: {failure}\n  {}", target.name, replay_command(target, &path)))
}

/// The command that runs one input again.
#[must_use]
pub fn replay_command(target: &Target, path: &Path) -> String {
    format!("cargo run -p fuzz -- replay {} {}", target.name, path.display())
}

fn failures() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("failures")
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Panic => f.write_str("panicked"),
            Self::Memory { peak, bytes_max } => write!(f, "took {peak} bytes of memory, {bytes_max} are allowed"),
            Self::Hashing { hashed, hashed_max } => write!(f, "hashed {hashed} bytes, {hashed_max} are allowed"),
            Self::Time(time) => write!(f, "took {time:?}, {RUN_TIME_MAX:?} are allowed"),
        }
    }
}

/// Longest run of one input, with a margin for a busy machine.
pub const RUN_TIME_MAX: Duration = Duration::from_secs(60);

/// Counts what is allocated, so that a bound on it can be checked.
#[global_allocator]
static HEAP: peak_alloc::PeakAlloc = peak_alloc::PeakAlloc;
