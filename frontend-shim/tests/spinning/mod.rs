//! Work that takes as much processor time as it is told to.

use std::time::Duration;

use nix::time::{ClockId, clock_gettime};

/// Uses so much processor time, however often the thread is interrupted.
pub fn spin(time: Duration) {
    let end = used() + time;
    while used() < end {
        std::hint::spin_loop();
    }
}

/// Processor time that this thread has used.
pub fn used() -> Duration {
    Duration::from(clock_gettime(ClockId::CLOCK_THREAD_CPUTIME_ID).unwrap())
}
