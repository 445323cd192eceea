//! Formatting of times in UTC.

use std::time::{SystemTime, UNIX_EPOCH};

use block_store::certificate::time::{BlockTime, Reading};
use time::{Duration, OffsetDateTime};

/// Seconds since 1970.
pub fn now_unix_s() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |elapsed| elapsed.as_secs() as i64)
}

/// Formats a date, such as `2026-11-21`.
pub fn date(unix_s: i64) -> String {
    // Split off whole 400-year cycles of the calendar first: an envelope may name any time, and the `time` crate knows
    // only the years up to 9999.
    let (cycles, rest) = (unix_s.div_euclid(CALENDAR_CYCLE_S), unix_s.rem_euclid(CALENDAR_CYCLE_S));
    let (year, month, day) = (OffsetDateTime::UNIX_EPOCH + Duration::seconds(rest)).to_calendar_date();
    format!("{:04}-{:02}-{day:02}", i64::from(year) + 400 * cycles, u8::from(month))
}

/// Formats a time as RFC 3339. As in the JSON of Go's protobuf, the fraction of a second has none, three, six or nine
/// digits.
pub fn instant(unix_s: i64, nanos: i32) -> String {
    let second = unix_s.rem_euclid(DAY_S);
    let (hour, minute, second) = (second / 3600, second / 60 % 60, second % 60);
    let fraction = match nanos {
        0 => String::new(),
        nanos if nanos % 1_000_000 == 0 => format!(".{:03}", nanos / 1_000_000),
        nanos if nanos % 1_000 == 0 => format!(".{:06}", nanos / 1_000),
        nanos => format!(".{nanos:09}"),
    };
    format!("{}T{hour:02}:{minute:02}:{second:02}{fraction}Z", date(unix_s))
}

/// Formats a consenter's clock reading, such as `2026-11-21T03:00:00.120Z`.
pub fn reading(Reading(unix_ms): Reading) -> String {
    instant((unix_ms / 1_000) as i64, (unix_ms % 1_000 * 1_000_000) as i32)
}

/// Formats a block's time, such as `2026-11-21T03:00:00.120Z, the median of 3 clocks that span 4 ms`.
pub fn of_block(time: BlockTime) -> String {
    let clocks = match time.clocks {
        1 => "by one clock".to_owned(),
        count => format!("the median of {count} clocks that span {} ms", time.spread_ms),
    };
    format!("{}, {clocks}", reading(time.median))
}

const DAY_S: i64 = 86_400;

/// The calendar repeats itself after 400 years.
const CALENDAR_CYCLE_S: i64 = 146_097 * DAY_S;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_those_of_the_calendar() {
        for (unix_s, text) in [
            (0, "1970-01-01T00:00:00Z"),
            (951_782_399, "2000-02-28T23:59:59Z"),
            (951_782_400, "2000-02-29T00:00:00Z"),
            (1_795_230_000, "2026-11-21T03:00:00Z"),
            (4_107_542_400, "2100-03-01T00:00:00Z"),
            (-1, "1969-12-31T23:59:59Z"),
            (253_402_300_800, "10000-01-01T00:00:00Z"),
            (i64::MAX, "292277026596-12-04T15:30:07Z"),
            (i64::MIN, "-292277022657-01-27T08:29:52Z"),
        ] {
            assert_eq!(instant(unix_s, 0), text);
        }
        assert_eq!(instant(0, 120_000_000), "1970-01-01T00:00:00.120Z");
        assert_eq!(instant(0, 1_500), "1970-01-01T00:00:00.000001500Z");
        assert_eq!(instant(0, 2_000), "1970-01-01T00:00:00.000002Z");
    }
}
