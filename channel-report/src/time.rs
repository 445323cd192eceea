//! Formatting of times in UTC.

use std::time::{SystemTime, UNIX_EPOCH};

use block_store::certificate::time::{BlockTime, Reading};

/// Seconds since 1970.
pub fn now_unix_s() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |elapsed| elapsed.as_secs() as i64)
}

/// `2026-11-21`
pub fn date(unix_s: i64) -> String {
    let (year, month, day) = civil(unix_s.div_euclid(DAY_S));
    format!("{year:04}-{month:02}-{day:02}")
}

/// RFC 3339 with as many digits of a second as JSON of Go's protobuf has: none, three, six or nine.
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

/// `2026-11-21T03:00:00.120Z`
pub fn reading(Reading(unix_ms): Reading) -> String {
    instant((unix_ms / 1_000) as i64, (unix_ms % 1_000 * 1_000_000) as i32)
}

/// `2026-11-21T03:00:00.120Z, the median of 3 clocks that span 4 ms`
pub fn of_block(time: BlockTime) -> String {
    let clocks = match time.clocks {
        1 => "by one clock".to_owned(),
        count => format!("the median of {count} clocks that span {} ms", time.spread_ms),
    };
    format!("{}, {clocks}", reading(time.median))
}

/// Year, month and day of a day counted from 1970-01-01, in the Gregorian calendar.
fn civil(day: i64) -> (i64, i64, i64) {
    // Days are counted from 0000-03-01, so that the leap day ends a year. An era of 400 years has 146,097 days.
    let day = day.saturating_add(719_468);
    let (era, day) = (day.div_euclid(146_097), day.rem_euclid(146_097));
    let year = (day - day / 1_460 + day / 36_524 - day / 146_096) / 365;
    let day = day - (365 * year + year / 4 - year / 100);
    let month = (5 * day + 2) / 153;
    let day = day - (153 * month + 2) / 5 + 1;
    let month = if month < 10 { month + 3 } else { month - 9 };
    (era * 400 + year + i64::from(month <= 2), month, day)
}

const DAY_S: i64 = 86_400;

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
        ] {
            assert_eq!(instant(unix_s, 0), text);
        }
        assert_eq!(instant(0, 120_000_000), "1970-01-01T00:00:00.120Z");
        assert_eq!(instant(0, 1_500), "1970-01-01T00:00:00.000001500Z");
        assert_eq!(instant(0, 2_000), "1970-01-01T00:00:00.000002Z");
    }
}
