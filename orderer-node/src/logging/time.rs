//! Formats log times, always in UTC, by a Go layout such as `2006-01-02 15:04:05.000 MST`.

use std::time::{SystemTime, UNIX_EPOCH};

use time::OffsetDateTime;

/// A parsed Go time layout.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct TimeLayout(Vec<Part>);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Part {
    Text(String),
    Element(&'static str),
    /// The fraction of the second after a dot or comma. Go's `.000` keeps trailing zeros, and `.999` drops them.
    Fraction {
        mark: char,
        digits: usize,
        keeps_zeros: bool,
    },
}

impl TimeLayout {
    /// Parses a Go time layout. This cannot fail: whatever is not an element of Go's reference time is literal text.
    pub(super) fn new(layout: &str) -> Self {
        let mut parts: Vec<Part> = Vec::new();
        let mut rest = layout;
        while let Some(first) = rest.chars().next() {
            if let Some((part, length)) = fraction(rest) {
                parts.push(part);
                rest = &rest[length..];
            } else if let Some(element) = ELEMENTS.iter().find(|element| rest.starts_with(**element)) {
                parts.push(Part::Element(element));
                rest = &rest[element.len()..];
            } else {
                match parts.last_mut() {
                    Some(Part::Text(text)) => text.push(first),
                    _ => parts.push(Part::Text(first.to_string())),
                }
                rest = &rest[first.len_utf8()..];
            }
        }
        Self(parts)
    }

    /// Appends `time` to `out` in this layout. A time before 1970 is written as the start of 1970.
    pub(super) fn write(&self, out: &mut String, time: SystemTime) {
        let since_epoch = time.duration_since(UNIX_EPOCH).unwrap_or_default();
        let at = OffsetDateTime::UNIX_EPOCH.saturating_add(since_epoch.try_into().unwrap_or(time::Duration::MAX));
        for part in &self.0 {
            match part {
                Part::Text(text) => out.push_str(text),
                Part::Element(element) => out.push_str(&element_at(element, at)),
                &Part::Fraction { mark, digits, keeps_zeros } => {
                    let all = format!("{:09}", at.nanosecond());
                    let cut = &all[..digits];
                    let cut = if keeps_zeros { cut } else { cut.trim_end_matches('0') };
                    if !cut.is_empty() {
                        out.push(mark);
                        out.push_str(cut);
                    }
                }
            }
        }
    }
}

/// Parses a fraction of seconds such as `.000` at the start of `layout`. Also returns its length in bytes.
fn fraction(layout: &str) -> Option<(Part, usize)> {
    let mark = layout.chars().next().filter(|c| matches!(c, '.' | ','))?;
    let digit = layout[1..].chars().next().filter(|c| matches!(c, '0' | '9'))?;
    let digits = layout[1..].chars().take_while(|&c| c == digit).count();
    let is_followed_by_digit = layout[1 + digits..].starts_with(|c: char| c.is_ascii_digit());
    let part = Part::Fraction { mark, digits, keeps_zeros: digit == '0' };
    (digits <= 9 && !is_followed_by_digit).then_some((part, 1 + digits))
}

fn element_at(element: &str, at: OffsetDateTime) -> String {
    let ((year, month, day), (hour, minute, second)) = (at.to_calendar_date(), at.to_hms());
    let hour_of_half = if hour % 12 == 0 { 12 } else { hour % 12 };
    match element {
        "2006" => format!("{year:04}"),
        "06" => format!("{:02}", year % 100),
        "January" => month.to_string(),
        "Jan" => month.to_string()[..3].to_owned(),
        "01" => format!("{:02}", u8::from(month)),
        "1" => u8::from(month).to_string(),
        "Monday" => at.weekday().to_string(),
        "Mon" => at.weekday().to_string()[..3].to_owned(),
        "02" => format!("{day:02}"),
        "_2" => format!("{day:2}"),
        "2" => day.to_string(),
        "15" => format!("{hour:02}"),
        "03" => format!("{hour_of_half:02}"),
        "3" => hour_of_half.to_string(),
        "04" => format!("{minute:02}"),
        "4" => minute.to_string(),
        "05" => format!("{second:02}"),
        "5" => second.to_string(),
        "PM" => if hour < 12 { "AM" } else { "PM" }.to_owned(),
        "pm" => if hour < 12 { "am" } else { "pm" }.to_owned(),
        "-07:00" => "+00:00".to_owned(),
        "-0700" => "+0000".to_owned(),
        "-07" => "+00".to_owned(),
        "Z07:00" | "Z0700" => "Z".to_owned(),
        _ => "UTC".to_owned(),
    }
}

/// The elements of Go's reference time that a layout may use. The first match wins, so of two that begin alike the
/// longer comes first.
const ELEMENTS: &[&str] = &[
    "2006", "January", "Jan", "Monday", "Mon", "MST", "Z07:00", "Z0700", "-07:00", "-0700", "-07", "_2", "01", "02",
    "03", "04", "05", "06", "15", "PM", "pm", "1", "2", "3", "4", "5",
];

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn show(layout: &str, since_epoch: Duration) -> String {
        let mut out = String::new();
        TimeLayout::new(layout).write(&mut out, UNIX_EPOCH + since_epoch);
        out
    }

    #[test]
    fn times_look_as_go_writes_them() {
        let time = Duration::new(1_795_305_907, 50_000_000);
        for (layout, expected) in [
            ("2006-01-02 15:04:05.000 MST", "2026-11-22 00:05:07.050 UTC"),
            ("2006-01-02T15:04:05.999Z07:00", "2026-11-22T00:05:07.05Z"),
            ("2006-01-02T15:04:05.000000-0700", "2026-11-22T00:05:07.050000+0000"),
            ("Mon Jan _2 3:04PM 06", "Sun Nov 22 12:05AM 26"),
            ("Monday, 2 January", "Sunday, 22 November"),
            ("it is 15 o'clock", "it is 00 o'clock"),
        ] {
            assert_eq!(show(layout, time), expected, "{layout}");
        }
        assert_eq!(show("05.999", Duration::from_secs(7)), "07");
    }

    #[test]
    fn the_calendar_is_right_at_its_corners() {
        for (seconds, expected) in [
            (0, "1970-01-01 Thu"),
            (951_782_400, "2000-02-29 Tue"),
            (951_868_800, "2000-03-01 Wed"),
            (4_107_456_000, "2100-02-28 Sun"),
            (4_107_542_400, "2100-03-01 Mon"),
            (1_735_603_200, "2024-12-31 Tue"),
        ] {
            assert_eq!(show("2006-01-02 Mon", Duration::from_secs(seconds)), expected);
        }
    }
}
