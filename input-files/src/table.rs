//! Splits a line of a table into cells, as spreadsheets export them and as people type them.
//!
//! Readers of CSV take spaces before a quote for content, and need the separator before the first line is seen.

/// What stands between cells, in the order in which a reader should try them.
pub const SEPARATORS: [char; 4] = ['\t', ';', '|', ','];

/// The cells of a line, without quotes or white space around them.
#[must_use]
pub fn cells(line: &str, separator: char) -> Vec<String> {
    let (mut cells, mut cell, mut is_quoted) = (Vec::new(), String::new(), false);
    let mut is_blank = true;
    let mut characters = line.chars().peekable();
    while let Some(character) = characters.next() {
        match character {
            '"' if is_quoted && characters.next_if_eq(&'"').is_some() => cell.push('"'),
            '"' if is_quoted || is_blank => is_quoted = !is_quoted,
            _ if character == separator && !is_quoted => cells.push(std::mem::take(&mut cell)),
            _ => cell.push(character),
        }
        is_blank = cell.chars().next_back().is_none_or(|last| is_blank && last.is_whitespace());
    }
    cells.push(cell);
    cells.iter().map(|cell| cell.trim().to_owned()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_protect_separators() {
        assert_eq!(cells(r#"a, "b,c" ,"d""e",f"g,,"""#, ','), ["a", "b,c", "d\"e", "f\"g", "", ""]);
        assert_eq!(cells("\t1,5\t", '\t'), ["", "1,5", ""]);
    }
}
