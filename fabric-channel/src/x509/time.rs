//! The timestamps of X.509, as Go parses them: a UTCTime or a GeneralizedTime that ends with `Z` or an offset.

use fabric_proto::der::Elements;
use time::{Date, Month};

/// The next element, a UTCTime or a GeneralizedTime, in seconds since the Unix epoch.
pub(crate) fn read(elements: &mut Elements<'_>) -> Option<i64> {
    let element = elements.any()?;
    let text = std::str::from_utf8(element.content).ok().filter(|text| text.is_ascii())?;
    match element.tag {
        UTC_TIME => utc_time(text),
        GENERALIZED_TIME => {
            let (year, rest) = digits(text, 4)?;
            moment(year, rest, true)
        }
        _ => None,
    }
}

/// Reads the next element as a time in a revocation list, in seconds since the Unix epoch. A GeneralizedTime may have
/// fractions of a second there: up to nine digits, the last not zero.
pub(crate) fn read_in_crl(elements: &mut Elements<'_>) -> Option<i64> {
    let mut same = *elements;
    let element = same.any()?;
    let text = std::str::from_utf8(element.content).ok()?;
    match text.split_at_checked(14) {
        Some((whole, rest)) if element.tag == GENERALIZED_TIME && rest.starts_with('.') => {
            let digits = rest[1..].bytes().take_while(u8::is_ascii_digit).count();
            let (fraction, zone) = rest[1..].split_at(digits);
            *elements = same;
            let is_fraction = (1..=9).contains(&digits) && !fraction.ends_with('0');
            let (year, rest) = self::digits(whole, 4)?;
            is_fraction.then(|| moment(year, &format!("{rest}{zone}"), true)).flatten()
        }
        _ => read(elements),
    }
}

/// True if the next element is a UTCTime or a GeneralizedTime.
pub(crate) fn is_next(elements: Elements<'_>) -> bool {
    elements.begins_with(UTC_TIME) || elements.begins_with(GENERALIZED_TIME)
}

/// Parses a UTCTime. Its two-digit year means 1950 to 2049, and the seconds may be absent.
fn utc_time(text: &str) -> Option<i64> {
    let (year, rest) = digits(text, 2)?;
    let year = if year < 50 { 2000 + year } else { 1900 + year };
    moment(year, rest, false).or_else(|| moment(year, rest, true))
}

fn moment(year: i64, text: &str, has_seconds: bool) -> Option<i64> {
    let (month, rest) = digits(text, 2)?;
    let (day, rest) = digits(rest, 2)?;
    let (hour, rest) = digits(rest, 2)?;
    let (minute, rest) = digits(rest, 2)?;
    let (second, zone) = if has_seconds { digits(rest, 2)? } else { (0, rest) };
    // The casts to `u8` lose nothing, because each number has two decimal digits.
    let date = Date::from_calendar_date(year.try_into().ok()?, Month::try_from(month as u8).ok()?, day as u8).ok()?;
    let local = date.with_hms(hour as u8, minute as u8, second as u8).ok()?;
    Some(local.assume_utc().unix_timestamp() - offset(zone)?)
}

/// A time zone's offset in seconds. The zone is `Z`, or a sign with hours and minutes that are not both zero.
fn offset(text: &str) -> Option<i64> {
    if text == "Z" {
        return Some(0);
    }
    let (sign, rest) = text.split_at_checked(1)?;
    let (hours, rest) = digits(rest, 2)?;
    let (minutes, rest) = digits(rest, 2)?;
    let is_one = rest.is_empty() && hours <= 24 && minutes <= 59 && hours + minutes > 0;
    match sign {
        "+" if is_one => Some(hours * 3600 + minutes * 60),
        "-" if is_one => Some(-hours * 3600 - minutes * 60),
        _ => None,
    }
}

fn digits(text: &str, count: usize) -> Option<(i64, &str)> {
    let (digits, rest) = text.split_at_checked(count)?;
    let is_number = digits.bytes().all(|byte| byte.is_ascii_digit());
    is_number.then(|| digits.parse().ok()).flatten().map(|number| (number, rest))
}

const UTC_TIME: u8 = 0x17;
const GENERALIZED_TIME: u8 = 0x18;

#[cfg(test)]
mod tests {
    use super::*;

    fn of(tag: u8, text: &str) -> Option<i64> {
        let encoded = [&[tag, text.len() as u8], text.as_bytes()].concat();
        read(&mut Elements::new(&encoded))
    }

    #[test]
    fn times_are_seconds_since_the_epoch() {
        for (text, seconds) in [
            ("700101000000Z", 0),
            ("7001010000Z", 0),
            ("000229120000Z", 951_825_600),
            ("500101000000Z", -631_152_000),
            ("491231235959Z", 2_524_607_999),
            ("700101010000+0100", 0),
            ("691231233000-0030", 0),
        ] {
            assert_eq!(of(UTC_TIME, text), Some(seconds), "{text}");
        }
        assert_eq!(of(GENERALIZED_TIME, "20500101000000Z"), Some(2_524_608_000));
        assert_eq!(of(GENERALIZED_TIME, "00000101000000Z"), Some(-62_167_219_200));
        assert_eq!(of(GENERALIZED_TIME, "99991231235959Z"), Some(253_402_300_799));
    }

    #[test]
    fn fractions_of_seconds_stand_in_lists_only() {
        let in_list = |text: &str| {
            let encoded = [&[GENERALIZED_TIME, text.len() as u8], text.as_bytes()].concat();
            read_in_crl(&mut Elements::new(&encoded))
        };
        assert_eq!(in_list("19700101000001.5Z"), Some(1));
        assert_eq!(in_list("19700101000001Z"), Some(1));
        for text in ["19700101000001.50Z", "19700101000001.Z", "19700101000001.1234567891Z", "19700101000001.5"] {
            assert_eq!(in_list(text), None, "{text}");
        }
        assert_eq!(of(GENERALIZED_TIME, "19700101000001.5Z"), None);
    }

    #[test]
    fn other_forms_are_none() {
        for text in [
            "700101000000",
            "700101000000+0000",
            "700132000000Z",
            "700229000000Z",
            "700101240000Z",
            "700101000060Z",
            "7001010000 0Z",
            "700101000000.5Z",
        ] {
            assert_eq!(of(UTC_TIME, text), None, "{text}");
        }
        for text in ["20500101000000", "205001010000Z", "2050010100000000Z", "20501301000000Z"] {
            assert_eq!(of(GENERALIZED_TIME, text), None, "{text}");
        }
    }
}
