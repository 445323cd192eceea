//! The file names of segments.

/// The file name of a segment.
pub(crate) fn name(number: u32) -> String {
    format!("journal-{number:06}.log")
}

/// The number of the segment with this file name, if it is one.
pub(crate) fn parse(file: &str) -> Option<u32> {
    let number = file.strip_prefix("journal-")?.strip_suffix(".log")?.parse().ok()?;
    (name(number) == file).then_some(number)
}
