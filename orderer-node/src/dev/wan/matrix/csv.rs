//! Parses a matrix of round-trip times from CSV, or from a similar text table.

use std::str::FromStr;

use super::{Matrix, MatrixError, RoundTrip};

impl FromStr for Matrix {
    type Err = MatrixError;

    fn from_str(text: &str) -> Result<Self, MatrixError> {
        read(text)
    }
}

fn read(text: &str) -> Result<Matrix, MatrixError> {
    let (separator, rows) = table_in(text)?;
    let Some(((line, header), rows)) = rows.split_first() else { return Err(MatrixError::Empty) };
    let sites = read_header(header).map_err(|what| MatrixError::Line { line: *line, what })?;
    let mut written: Vec<Option<Vec<Option<RoundTrip>>>> = vec![None; sites.len()];
    let has_decimal_commas =
        separator == ';' || rows.iter().flat_map(|(_, cells)| &cells[1..]).any(|it| it.contains(','));
    // Skip repeats of the header, which a table may have on each page.
    for (line, cells) in rows.iter().filter(|(_, cells)| cells != header) {
        let wrong = |what: String| MatrixError::Line { line: *line, what };
        let (name, cells) = (&cells[0], without_padding(&cells[1..], sites.len()));
        let row = place(&sites, name).ok_or_else(|| wrong(format!("{name:?} is no site of the first line")))?;
        if cells.len() != sites.len() {
            let may_be_split = separator == ',' && cells.len() > sites.len();
            let advice = if may_be_split { "; between commas, decimals need a point" } else { "" };
            return Err(wrong(format!("{} round trips for {} sites{advice}", cells.len(), sites.len())));
        }
        let cells = cells
            .iter()
            .map(|cell| read_cell(cell, has_decimal_commas))
            .collect::<Result<Vec<_>, _>>()
            .map_err(wrong)?;
        if written[row].replace(cells).is_some() {
            return Err(wrong(format!("{name} has a line already")));
        }
    }
    let cell = |from: usize, to: usize| written[from].as_ref().and_then(|row| row[to]);
    let find = |from: usize, to: usize| {
        if from == to {
            return Ok(RoundTrip::default());
        }
        let missing = || MatrixError::Missing { from: sites[from].clone(), to: sites[to].clone() };
        cell(from, to).or_else(|| cell(to, from)).ok_or_else(missing)
    };
    let all = 0..sites.len();
    let rows = all.clone().map(|from| all.clone().map(|to| find(from, to)).collect()).collect::<Result<_, _>>()?;
    Ok(Matrix { sites, rows })
}

/// A line's number, and its cells, of which there is at least one.
type Row = (usize, Vec<String>);

/// Finds the table in `text`. Returns its cell separator and its rows from the header on, without empty columns at the
/// left.
fn table_in(text: &str) -> Result<(char, Vec<Row>), MatrixError> {
    let content = text.lines().filter(|line| !is_comment(line));
    let separator =
        ['\t', ';', '|'].into_iter().find(|it| content.clone().any(|line| line.contains(*it))).unwrap_or(',');
    let mut rows = rows(text, separator);
    match (0..rows.len()).find(|at| is_header(&rows[*at].1, rows.get(at + 1))) {
        Some(header) => Ok((separator, rows.split_off(header))),
        None => Err(rows
            .first()
            .map_or(MatrixError::Empty, |(line, _)| MatrixError::Line { line: *line, what: NO_HEADER.to_owned() })),
    }
}

fn is_comment(line: &str) -> bool {
    line.trim_start_matches([' ', '\t', '"']).starts_with('#')
}

fn rows(text: &str, separator: char) -> Vec<Row> {
    // Append a blank to every line, because the CSV reader skips empty lines, and errors would then give wrong line
    // numbers.
    let text: String = text.lines().flat_map(|line| [if is_comment(line) { "" } else { line }, " \n"]).collect();
    let mut reader = csv::ReaderBuilder::new();
    reader.delimiter(separator as u8).has_headers(false).flexible(true).trim(csv::Trim::All);
    // Dropping errors loses nothing: the reader accepts rows of any length, and reading from a string cannot fail.
    let records = reader.from_reader(text.as_bytes()).into_records().flatten();
    let rows =
        records.map(|it| (it.position().map_or(0, |at| at.line() as usize), it.iter().map(str::to_owned).collect()));
    // A row of dashes is the rule below the header of a table in Markdown.
    let mut rows: Vec<Row> = rows.filter(|(_, cells): &Row| cells.concat().contains(|it| !"-:".contains(it))).collect();
    let indents = rows.iter().filter(|(_, cells)| cells.iter().filter(|cell| !cell.is_empty()).count() > 1);
    let margin = indents.filter_map(|(_, cells)| cells.iter().position(|cell| !cell.is_empty())).min().unwrap_or(0);
    for (_, cells) in &mut rows {
        let empty = cells.iter().take(margin).take_while(|cell| cell.is_empty()).count();
        cells.drain(..empty);
    }
    rows
}

/// Whether a row is the table's header: it begins with `site`, or it lists the name that begins the next row.
fn is_header(cells: &[String], next: Option<&Row>) -> bool {
    let names = without_padding(&cells[1..], 0);
    let heads_next = next.is_some_and(|(_, row)| place(names, &row[0]).is_some() && !row[0].is_empty());
    !names.is_empty() && (cells[0].eq_ignore_ascii_case("site") || heads_next)
}

fn read_header(cells: &[String]) -> Result<Vec<String>, String> {
    let names = without_padding(&cells[1..], 0);
    if names.len() > SITES_MAX {
        return Err(format!("{} sites, of 1 to {SITES_MAX}", names.len()));
    }
    for (at, name) in names.iter().enumerate() {
        if name.is_empty() || place(&names[..at], name).is_some() {
            return Err(format!("site {name:?} is empty or there twice"));
        }
    }
    Ok(names.to_vec())
}

fn place(sites: &[String], name: &str) -> Option<usize> {
    let name = name.to_lowercase();
    sites.iter().position(|site| site.to_lowercase() == name)
}

/// The cells without the empty ones at their end, but at least `count` of them.
fn without_padding(cells: &[String], count: usize) -> &[String] {
    let filled = cells.iter().rposition(|cell| !cell.is_empty()).map_or(0, |last| last + 1);
    &cells[..filled.max(count).min(cells.len())]
}

fn read_cell(cell: &str, has_decimal_commas: bool) -> Result<Option<RoundTrip>, String> {
    if NO_VALUE.iter().any(|word| word.eq_ignore_ascii_case(cell)) {
        return Ok(None);
    }
    let millis = |text: &str| {
        let number = text.trim().trim_end_matches("ms").trim_end();
        if is_ambiguous(number, has_decimal_commas) {
            return Err(format!(
                "{cell:?} may have decimals or thousands; write thousands without a separator, or \
                                fewer than three decimals"
            ));
        }
        let ms = number.replace(',', ".").parse::<f64>().ok().filter(|ms| (0.0..=ROUND_TRIP_MS_MAX).contains(ms));
        ms.ok_or_else(|| format!("{cell:?} is not a time in ms from 0 to {ROUND_TRIP_MS_MAX}, as 171 or 171/11"))
    };
    let parts = ["+/-", "/", "+-", "±"].into_iter().find_map(|sign| cell.split_once(sign));
    let (mean, deviation) = parts.unwrap_or((cell, "0"));
    Ok(Some(RoundTrip { mean_ms: millis(mean)?, deviation_ms: millis(deviation)? }))
}

/// Whether `number` could have either decimals or a thousands separator. `1,234` is a time in range in both readings,
/// and so is `1.234` in a table with decimal commas.
fn is_ambiguous(number: &str, has_decimal_commas: bool) -> bool {
    let marks: &[char] = if has_decimal_commas { &[',', '.'] } else { &[','] };
    let is_grouped = |(whole, rest): (&str, &str)| whole.len() == 1 && whole != "0" && rest.len() == 3;
    number.split_once(marks).is_some_and(is_grouped)
}

const NO_HEADER: &str = "the first line names the sites, as site,Oregon,Ireland";
const NO_VALUE: [&str; 7] = ["", "-", "–", "—", "n/a", "na", "#n/a"];
/// The most sites in a matrix. More would need more emulated links than one process can hold.
const SITES_MAX: usize = 128;
/// The longest round trip that a matrix may hold. Longer than any on Earth.
const ROUND_TRIP_MS_MAX: f64 = 10_000.0;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn the_export_of_a_spreadsheet_is_the_same_matrix() {
        let plain = read("site,a,b c\na,,10.5/2\nb c,11,\n").unwrap();
        for text in [
            "sep=;\nSite;a;b c\na;;10,5/2\nb c;11;\n",
            "\ta\tb c\na\t\t10.5 ± 2 ms\nb c\t11 ms\t\n",
            "Round trips, in ms,,\n,,\nfrom/to,a,b c\nA,-,10.5+/-2\n,,\nb c,1.1E+01,N/A\n",
            "\"site\",\"a\",\"b c\"\n\"a\",\"\",\"10,5/2\"\n\"b c\",\"11\",\"\"\n",
            "Title;;;;;\n;;a;b c;;\n;a;0;10,5/2;;\n;b c;11;0;;\n;;;;;\n",
            "| site | a | b c |\n|---|--:|---|\n| a | | 10.5/2 |\n| b c | 11 | |\n",
        ] {
            assert_eq!(read(text).as_ref(), Ok(&plain), "{text}");
        }
    }

    #[test]
    fn no_table_causes_a_panic() {
        let cells = ["site", "a", "A", "ß", "", " ", "\"", "-", "#", "1", "1,5/2", "\n", ",", ";", "\t", "|"];
        // Every fifth text of three pieces, after each of two beginnings.
        for start in ["", "site,a,ß\na,"] {
            for number in (0..cells.len().pow(3)).step_by(5) {
                let rest: String = (0..3).map(|digit| cells[number / cells.len().pow(digit) % cells.len()]).collect();
                if let Ok(matrix) = read(&format!("{start}{rest}")) {
                    assert!(matrix.rows.iter().all(|row| row.len() == matrix.sites.len()), "{start}{rest}");
                }
            }
        }
    }

    #[test]
    fn what_could_be_misread_is_refused() {
        for (text, cause) in [
            ("site;a;b\na;;1,234\n", "line 2: \"1,234\" may have decimals or thousands"),
            ("site;a;b\na;;1.234\n", "line 2: \"1.234\" may have decimals or thousands"),
            ("site\ta\tb\na\t\t1.234\nb\t987,5\t\n", "line 2: \"1.234\" may have decimals or thousands"),
            ("site,a,b\na,0,10,5\n", "decimals need a point"),
            ("site,a,b\na,0,1 s\n", "is not a time in ms"),
            ("site,a,b\na,0,1\ntotal,0,1\n", "line 3: \"total\" is no site"),
        ] {
            assert!(read(text).unwrap_err().to_string().contains(cause), "{text}");
        }
        assert_eq!(read("site,SÃO,b\nSão,,1.234\n").unwrap().round_trip(0, 1).mean_ms, 1.234);
    }
}
