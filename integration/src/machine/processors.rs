//! Processor affinity, to keep a competing program off the processors of the network.

use std::{fs, process};

use anyhow::{Context as _, ensure};
use nix::errno::Errno;
use nix::sched::{CpuSet, sched_getaffinity, sched_setaffinity};
use nix::unistd::Pid;

/// Processors, by their numbers in the system.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Processors(Vec<usize>);

impl Processors {
    /// Those that this process may use.
    ///
    /// # Errors
    /// The system does not say.
    pub fn own() -> anyhow::Result<Self> {
        let set = sched_getaffinity(Pid::from_raw(0)).context("the processors of this process")?;
        Ok(Self((0..CpuSet::count()).filter(|&at| set.is_set(at) == Ok(true)).collect()))
    }

    /// One of them, and the others.
    ///
    /// # Errors
    /// There is one only.
    pub fn one_and_others(mut self) -> anyhow::Result<(Self, Self)> {
        ensure!(self.0.len() > 1, "this takes two processors");
        let one = self.0.pop().into_iter().collect();
        Ok((Self(one), self))
    }

    /// How many.
    #[must_use]
    pub fn count(&self) -> usize {
        self.0.len()
    }

    /// Lets all threads of a process, and all that they start from now on, use these only.
    ///
    /// # Errors
    /// There is no such process, or it is somebody else's.
    pub fn confine(&self, process: u32) -> anyhow::Result<()> {
        let mut set = CpuSet::new();
        for &at in &self.0 {
            set.set(at)?;
        }
        // Whoever is started while this reads is started by one of those that it has read, before or after its turn:
        // the second round finds it.
        for _ in 0..2 {
            let threads = format!("/proc/{process}/task");
            for thread in fs::read_dir(&threads).with_context(|| threads.clone())? {
                let number = thread?.file_name().to_string_lossy().parse()?;
                match sched_setaffinity(Pid::from_raw(number), &set) {
                    // It has ended meanwhile.
                    Ok(()) | Err(Errno::ESRCH) => {}
                    Err(error) => return Err(error).context(format!("cannot confine thread {number} of {process}")),
                }
            }
        }
        Ok(())
    }
}

/// This process is confined for as long as this lives.
#[derive(Debug)]
pub struct Confined {
    before: Processors,
}

impl Confined {
    /// Confines this process, too.
    ///
    /// # Errors
    /// As [`Processors::confine`].
    pub fn to(processors: &Processors) -> anyhow::Result<Self> {
        let before = Processors::own()?;
        processors.confine(process::id())?;
        Ok(Self { before })
    }
}

impl Drop for Confined {
    fn drop(&mut self) {
        if let Err(error) = self.before.confine(process::id()) {
            eprintln!("the processors of this process: {error:#}");
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::sync::mpsc;
    use std::thread;

    use super::*;

    /// One test: affinity is the whole process's.
    #[test]
    fn a_confined_process_has_what_it_was_left_until_it_is_free_again() {
        let (go, told) = mpsc::channel();
        let (say, heard) = mpsc::channel();
        let other = thread::spawn(move || {
            while told.recv().is_ok() {
                say.send(Processors::own().unwrap()).unwrap();
            }
        });
        let seen_there = || {
            go.send(()).unwrap();
            heard.recv_timeout(std::time::Duration::from_secs(60)).unwrap()
        };
        let all = Processors::own().unwrap();
        let Ok((one, others)) = all.clone().one_and_others() else {
            assert_eq!(all.count(), 1);
            return skips::excused("confining a process: this machine has one processor");
        };
        assert_eq!((one.count(), others.count()), (1, all.count() - 1));
        {
            let _confined = Confined::to(&others).unwrap();
            assert_eq!(seen_there(), others, "a thread that was there before");
            assert_eq!(thread::spawn(|| Processors::own().unwrap()).join().unwrap(), others, "one that came later");
        }
        assert_eq!(seen_there(), all);
        drop(go);
        other.join().unwrap();
    }
}
