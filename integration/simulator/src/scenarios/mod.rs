//! Worlds with fixed parameters, each of which measures one thing.
//!
//! They use the same nodes and checkers with the default timeouts; only the network is random. An hour is some ten
//! thousand decisions. The simulator models no processors, so a group's throughput is its batch size divided by the
//! time of a decision.

mod dead_leaders;
mod far;
mod idle;
mod overload;
mod place;
mod report;
mod slow_leader;

pub use self::report::Report;

/// A named measurement.
#[derive(Clone, Copy, Debug)]
pub struct Scenario {
    /// Its name on the command line.
    pub name: &'static str,
    /// One line on what it shows.
    pub about: &'static str,
    run: fn(&mut Report) -> anyhow::Result<()>,
}

impl Scenario {
    /// The scenarios that the command line offers.
    #[must_use]
    pub fn all() -> &'static [Self] {
        ALL
    }

    /// Runs its worlds and collects their figures.
    ///
    /// # Errors
    /// The world cannot be built. What goes wrong in it is in the report.
    pub fn run(&self) -> anyhow::Result<Report> {
        let mut report = Report::default();
        (self.run)(&mut report)?;
        Ok(report)
    }
}

const ALL: &[Scenario] = &[
    Scenario { name: "idle", about: "an idle hour, n = 4", run: idle::flat },
    Scenario { name: "idle-weighted", about: "an idle hour, n = 6 with weights 3-3-1-1-1-1", run: idle::weighted },
    Scenario { name: "overload", about: "an hour at twice the load the group carries, n = 4", run: overload::flat },
    Scenario { name: "far", about: "a round trip of 200 ms with default settings, n = 4", run: far::unconfigured },
    Scenario {
        name: "dead-leaders",
        about: "up to three dead leaders in a row, n = 7 and 10",
        run: dead_leaders::in_a_row,
    },
    Scenario {
        name: "slow-leader",
        about: "a leader just under the timeout, and what it costs once noticed, n = 4",
        run: slow_leader::under_the_timeout,
    },
    Scenario {
        name: "slow-leaders",
        about: "two of them one after the other, n = 7",
        run: slow_leader::two_under_the_timeout,
    },
    Scenario {
        name: "slow-leader-pace",
        about: "a leader just under the limit of the pace, n = 4",
        run: slow_leader::under_the_pace,
    },
    Scenario {
        name: "slow-leader-raised",
        about: "a leader that raises the limits it stays under, n = 4",
        run: slow_leader::under_raised_limits,
    },
];
