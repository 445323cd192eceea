//! Visits to stages of which few are timed: a process of its own, for the other tests have all of them timed.
#![allow(clippy::unwrap_used)]

mod spinning;

use std::time::Duration;

use replica_host::stages::{Stage, StageReport};
use spinning::{spin, used};

/// Visits that alternate, for no pattern may hide one kind from the clock.
#[test]
fn few_visits_are_timed_and_stand_for_all_of_them() {
    let (short, long) = (Duration::from_micros(10), Duration::from_micros(20));
    let mut disturbed = Duration::ZERO;
    for _ in 0..VISITS {
        let before = used();
        Stage::Admission.within(|| {
            spin(short);
            Stage::VerifyClient.within(|| spin(long));
        });
        Stage::Relay.within(|| spin(long));
        disturbed += used().saturating_sub(before + Duration::from_micros(500));
    }
    let report = StageReport::now();
    for (stage, each) in [(Stage::Admission, short), (Stage::VerifyClient, long), (Stage::Relay, long)] {
        let told = report.stages.iter().find(|told| told.stage == stage.name()).unwrap();
        assert_eq!(told.entries, u64::from(VISITS), "each is counted");
        // Some 500 of each are timed, so by chance alone the estimate is 5 % off. A busy machine charges milliseconds
        // to whoever runs, and they count 16 times if a visit is timed then. With a wrong weight all would be off by
        // 16.
        let ratio = told.processor_ns as f64 / (each * VISITS).as_nanos() as f64;
        let ratio_max = 4.0 + 16.0 * disturbed.div_duration_f64(each * VISITS);
        assert!((0.4..ratio_max).contains(&ratio), "{}: {ratio}", stage.name());
    }
}

const VISITS: u32 = 8000;
