//! Single values as people and their tools write them: numbers, sizes, durations, booleans, lists.
//!
//! An error text completes a sentence whose subject is the value, as in "is not a duration", and says what would have
//! been right.

use std::time::Duration;

/// A duration as Go writes it: `1h2m`, `1.5s`, `300ms`, `0`. A bare number counts nanoseconds, as in Fabric.
///
/// # Errors
/// Anything else, or a bare number that amounts to less than a millisecond.
pub fn duration(text: &str) -> Result<Duration, &'static str> {
    const EXPECTED: &str = "is not a duration, as in 500ms, 20s or 1h2m";
    let text = unquoted(text);
    if let Ok(nanos) = number::<i64>(text).map(i64::unsigned_abs) {
        let is_meant = nanos == 0 || nanos >= BARE_NANOS_MIN;
        return is_meant.then(|| Duration::from_nanos(nanos)).ok_or("has no unit, as 500ms, 20s or 1h2m have");
    }
    let mut rest = text.strip_prefix('+').unwrap_or(text);
    let mut nanos: u128 = 0;
    if rest.is_empty() {
        return Err(EXPECTED);
    }
    while !rest.is_empty() {
        let number_end = rest.find(|c: char| !c.is_ascii_digit() && c != '.').ok_or(EXPECTED)?;
        let (number, tail) = rest.split_at(number_end);
        let unit_end = tail.find(|c: char| c.is_ascii_digit() || c == '.').unwrap_or(tail.len());
        let (unit, tail) = tail.split_at(unit_end);
        nanos = nanos.saturating_add(nanos_of(number, unit.trim()).ok_or(EXPECTED)?);
        rest = tail;
    }
    // Refuse what Go would refuse: its durations are 64-bit nanoseconds, and so end at 292 years.
    let nanos = i64::try_from(nanos).map_err(|_| EXPECTED)?;
    Ok(Duration::from_nanos(nanos.unsigned_abs()))
}

fn nanos_of(number: &str, unit: &str) -> Option<u128> {
    let per_unit: u128 = match unit {
        "ns" => 1,
        "us" | "µs" | "μs" => 1_000,
        "ms" => 1_000_000,
        "s" => 1_000_000_000,
        "m" => 60_000_000_000,
        "h" => 3_600_000_000_000,
        _ => return None,
    };
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    if (whole.is_empty() && fraction.is_empty()) || fraction.contains('.') || number.len() > DIGITS_MAX {
        return None;
    }
    let parse = |digits: &str| if digits.is_empty() { Some(0) } else { digits.parse::<u128>().ok() };
    let scale = 10_u128.pow(u32::try_from(fraction.len()).ok()?);
    Some(parse(whole)? * per_unit + parse(fraction)? * per_unit / scale)
}

/// A whole number: `7050`, `1_000`, `0x1b8a`, or a float without a fraction, as Helm writes large numbers (`1e+08`).
///
/// # Errors
/// Anything else. That includes a leading zero where it matters, because Fabric reads `07050` as octal.
pub fn number<N: TryFrom<u64>>(text: &str) -> Result<N, &'static str> {
    let text = unquoted(text);
    let digits = text.strip_prefix('+').unwrap_or(text).replace('_', "").to_ascii_lowercase();
    let number = match digits.split_at_checked(2) {
        Some(("0x", rest)) => u64::from_str_radix(rest, 16).ok(),
        Some(("0o", rest)) => u64::from_str_radix(rest, 8).ok(),
        Some(("0b", rest)) => u64::from_str_radix(rest, 2).ok(),
        _ if digits.starts_with('0') && u64::from_str_radix(&digits, 8).is_ok_and(|octal| octal > 7) => {
            return Err(LEADING_ZERO);
        }
        _ if is_grouped(&digits) => return Err(GROUPED),
        _ => digits.parse().ok().or_else(|| whole(digits.parse().ok()?)),
    };
    number.and_then(|number| N::try_from(number).ok()).ok_or(NOT_A_NUMBER)
}

/// Strips the leading zeros of a decimal number, so that [`number`] does not refuse it as octal. For numbers that
/// Fabric does not read, which are therefore never octal.
#[must_use]
pub fn unpadded(text: &str) -> &str {
    let rest = text.trim_start_matches('0');
    if !rest.is_empty() && rest.bytes().all(|byte| byte.is_ascii_digit()) { rest } else { text }
}

/// Whether the text looks like `1,000` or `1.000`, which mean a thousand in some countries and one in others.
fn is_grouped(text: &str) -> bool {
    let mut groups = text.split(['.', ',', ' ', '\'']);
    let is_digits = |group: &str| group.bytes().all(|byte| byte.is_ascii_digit());
    let first = groups.next().unwrap_or_default();
    let may_lead = (1..=3).contains(&first.len()) && is_digits(first) && !first.starts_with('0');
    may_lead && first != text && groups.all(|group| group.len() == 3 && is_digits(group))
}

fn whole(float: f64) -> Option<u64> {
    (float.fract() == 0.0 && (0.0..=EXACT_FLOAT_MAX).contains(&float)).then_some(float as u64)
}

/// A number of bytes: `1048576`, `10 KB`, `1.5 MB`, `2g`, `100Mi`. Units are powers of 1024, as in Fabric.
///
/// # Errors
/// Anything else, or a fraction of a byte.
pub fn bytes(text: &str) -> Result<u64, &'static str> {
    const EXPECTED: &str = "is not a size, as in 1048576, 10 KB or 1 MB";
    let text = unquoted(text);
    if let Ok(bytes) = number(text) {
        return Ok(bytes);
    }
    let amount = text.trim_end_matches(|it: char| it.is_ascii_alphabetic());
    let unit: u32 = match text[amount.len()..].to_ascii_lowercase().as_str() {
        "" | "b" => 1,
        "k" | "kb" | "ki" | "kib" => 1 << 10,
        "m" | "mb" | "mi" | "mib" => 1 << 20,
        "g" | "gb" | "gi" | "gib" => 1 << 30,
        _ => return Err(EXPECTED),
    };
    let bytes = match number::<u64>(amount) {
        Ok(amount) => amount.checked_mul(unit.into()),
        Err(why @ (LEADING_ZERO | GROUPED)) => return Err(why),
        Err(_) => amount.trim().parse().ok().and_then(|amount: f64| whole(amount * f64::from(unit))),
    };
    bytes.ok_or(EXPECTED)
}

/// A boolean as Go or YAML 1.1 writes it, in any case: `true`, `t`, `1`, `yes`, `y`, `on` and their opposites.
///
/// # Errors
/// Anything else.
pub fn boolean(text: &str) -> Result<bool, &'static str> {
    match unquoted(text).to_ascii_lowercase().as_str() {
        "1" | "t" | "true" | "y" | "yes" | "on" => Ok(true),
        "0" | "f" | "false" | "n" | "no" | "off" => Ok(false),
        _ => Err("is neither true nor false"),
    }
}

/// A list in one text: `[a, b]` or `["a", "b"]`, or else a single value. Empty items are left out.
#[must_use]
pub fn list(text: &str) -> Vec<String> {
    match unquoted(text).strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
        Some(inside) => inside.split(',').map(unquoted).filter(|item| !item.is_empty()).map(str::to_owned).collect(),
        None => vec![text.to_owned()],
    }
}

/// Strips white space and one pair of quotes around a value. Docker's Compose files and `--env-file` leave both in the
/// values of environment variables.
#[must_use]
pub fn unquoted(text: &str) -> &str {
    let text = text.trim();
    let inside = |(open, close)| text.strip_prefix::<char>(open)?.strip_suffix::<char>(close);
    [('"', '"'), ('\'', '\''), ('“', '”'), ('‘', '’')].into_iter().find_map(inside).map_or(text, str::trim)
}

/// The error of [`number`] that has no more particular cause.
pub const NOT_A_NUMBER: &str = "is not a number in range";
const LEADING_ZERO: &str = "has a leading zero, which Fabric takes for octal; write it without";
const GROUPED: &str = "seems to have a separator of thousands; write it without";
/// The bound up to which an `f64` represents every whole number exactly: 2^53.
const EXACT_FLOAT_MAX: f64 = (1_u64 << 53) as f64;
/// The smallest duration without a unit, other than 0, that is accepted as nanoseconds. A smaller number was surely
/// meant in another unit.
const BARE_NANOS_MIN: u64 = 1_000_000;
/// The most characters of one number in a duration. No duration that Go prints has so many.
const DIGITS_MAX: usize = 24;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_those_of_go() {
        for (text, nanos) in [
            ("0", 0),
            ("0s", 0),
            ("15m", 900_000_000_000),
            ("1h2m", 3_720_000_000_000),
            ("7200s", 7_200_000_000_000),
            ("1.5s", 1_500_000_000),
            (".5ms", 500_000),
            ("1.s", 1_000_000_000),
            ("+3us", 3_000),
            ("3µs2ns", 3_002),
            ("5 s", 5_000_000_000),
            ("'1h 2m'\r", 3_720_000_000_000),
            ("60000000000", 60_000_000_000),
            ("6e+10", 60_000_000_000),
            ("168h", 604_800_000_000_000),
        ] {
            assert_eq!(duration(text), Ok(Duration::from_nanos(nanos)), "{text}");
        }
        for text in ["", "+", "5", "s", "5 0s", "1,5s", "5x", "-5s", "1..5s", ".s", "1h2", "9999999h", &"9".repeat(40)]
        {
            assert!(duration(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_number_is_read_in_every_unambiguous_form() {
        for text in ["7050", "+7050", "7_050", "0x1B8A", "0o15612", "7050.0", "7050.000", "7.05e+03", " '7050'\r"] {
            assert_eq!(number(text), Ok(7050_u16), "{text}");
        }
        assert_eq!((number("007"), number("08443")), (Ok(7_u16), Ok(8443_u16)));
        assert_eq!(number::<u16>("07050"), Err(LEADING_ZERO));
        assert_eq!(["07050", "0", "0x10", "0.5"].map(unpadded), ["7050", "0", "0x10", "0.5"]);
        for text in ["1.000", "7,050", "7 050", "1'000'000"] {
            assert_eq!(number::<u32>(text), Err(GROUPED), "{text}");
        }
        for text in ["", "-1", "7050.5", "65536", "1e99", "nan", "0x", "é"] {
            assert!(number::<u16>(text).is_err(), "{text}");
        }
    }

    #[test]
    fn sizes_have_units_of_1024() {
        for (text, number) in [
            ("0", 0),
            ("104857600", 104_857_600),
            ("1 MB", 1 << 20),
            ("10 KB", 10 << 10),
            ("10kb", 10 << 10),
            ("3M", 3 << 20),
            ("2  g", 2 << 30),
            ("1.048576e+08", 100 << 20),
            ("1.5 MB", 3 << 19),
            ("\"100Mi\" ", 100 << 20),
            ("7 B", 7),
        ] {
            assert_eq!(bytes(text), Ok(number), "{text}");
        }
        for text in [
            "",
            "MB",
            "1 TB",
            "0.1 KB",
            "1.024 KB",
            "1,5 MB",
            "010 KB",
            "-1",
            "-1 KB",
            "inf",
            "99999999999999999999",
            "99999999999999999 GB",
        ] {
            assert!(bytes(text).is_err(), "{text}");
        }
    }

    #[test]
    fn booleans_are_those_of_go_or_of_yaml() {
        assert_eq!((boolean("true"), boolean("T"), boolean("0")), (Ok(true), Ok(true), Ok(false)));
        assert_eq!((boolean("Yes"), boolean("\"on\"\r"), boolean("OFF")), (Ok(true), Ok(true), Ok(false)));
        assert!(boolean("enabled").is_err() && boolean("\"true").is_err() && boolean("").is_err());
    }

    #[test]
    fn lists_are_in_brackets_or_single() {
        assert_eq!(list("[a.crt, b.crt]"), ["a.crt", "b.crt"]);
        assert_eq!(list("'[\"a.crt\", \"b.crt\"]'\r"), ["a.crt", "b.crt"]);
        assert_eq!(list("a.crt"), ["a.crt"]);
        assert_eq!(list("a,b"), ["a,b"]);
        assert!(list("[]").is_empty());
        assert_eq!(list("[a,]"), ["a"]);
        assert_eq!(list("["), ["["]);
    }
}
