//! Round-trip times between sites, built in or from a CSV file.
//!
//! ```text
//! site,Ireland,Oregon,Sydney       the names of the sites
//! Ireland,,171/11,340              one line per site: the round trips in milliseconds,
//! Oregon,171/14,,205/7             optionally with the standard deviation after a slash
//! Sydney,336,,                     an empty cell takes the value of the other direction
//! ```
//!
//! Empty lines and lines that begin with `#` are skipped. The two directions may differ, as when each was measured from
//! its own end. The delay within a site is zero.
//!
//! A spreadsheet's export is read too: with tabs or semicolons, decimal commas, quotes, titles above the table, empty
//! rows or columns around it, and anything in the corner.

mod csv;

use std::path::Path;
use std::time::Duration;

use anyhow::Context as _;

/// An upper bound on the time of a consensus decision with any leader, in multiples of the longest one-way delay. The
/// proposal and two rounds of votes take three, and the request body takes one more.
pub const WAYS_PER_DECISION: u32 = 4;

/// Round-trip times between named sites.
#[derive(Clone, Debug, PartialEq)]
pub struct Matrix {
    sites: Vec<String>,
    /// `rows[a][b]` is the round trip from site `a` to site `b` and back.
    rows: Vec<Vec<RoundTrip>>,
}

/// A measured round trip, in milliseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct RoundTrip {
    /// The mean round-trip time.
    pub mean_ms: f64,
    /// The standard deviation of the round-trip time.
    pub deviation_ms: f64,
}

/// The one-way delay between two sites.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OneWay {
    /// The mean delay.
    pub mean: Duration,
    /// The standard deviation of the delay.
    pub deviation: Duration,
}

/// Why the text of a matrix does not parse.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MatrixError {
    /// The text has no header line.
    #[error("no line with the names of the sites")]
    Empty,
    /// A line is malformed.
    #[error("line {line}: {what}")]
    Line {
        /// The line number, from 1.
        line: usize,
        /// What is wrong with it.
        what: String,
    },
    /// Two sites without a time between them.
    #[error("no round trip between {from} and {to}")]
    Missing {
        /// The site of the row.
        from: String,
        /// The site of the column.
        to: String,
    },
}

impl Matrix {
    /// The round trips between five regions of EC2, from table 5.7 of Sousa's thesis of 2018.
    #[must_use]
    pub fn table_5_7() -> Self {
        let sites = TABLE_5_7_SITES.map(str::to_owned).to_vec();
        let cell = |(mean_ms, deviation_ms)| RoundTrip { mean_ms, deviation_ms };
        Self { sites, rows: TABLE_5_7.iter().map(|row| row.iter().copied().map(cell).collect()).collect() }
    }

    /// The built-in matrix of this name, such as `table-5.7`, or else the CSV file at this path.
    ///
    /// # Errors
    /// The file cannot be read, or [`MatrixError`].
    pub fn find(name: &str) -> anyhow::Result<Self> {
        if name == TABLE_5_7_NAME {
            return Ok(Self::table_5_7());
        }
        let no_file = || format!("cannot read {name}, and the only built-in matrix is {TABLE_5_7_NAME}");
        let bytes = replica_host::files::read(Path::new(name)).map_err(|error| error.cause).with_context(no_file)?;
        replica_host::files::text::decode(&bytes)
            .with_context(|| name.to_owned())?
            .parse()
            .with_context(|| name.to_owned())
    }

    /// The names of the sites.
    #[must_use]
    pub fn sites(&self) -> &[String] {
        &self.sites
    }

    /// The index of a site, ignoring ASCII case.
    #[must_use]
    pub fn place(&self, name: &str) -> Option<usize> {
        self.sites.iter().position(|site| site.eq_ignore_ascii_case(name.trim()))
    }

    /// The round trip that was measured at the first of two sites.
    ///
    /// # Panics
    /// An index is out of range.
    #[must_use]
    pub fn round_trip(&self, from: usize, to: usize) -> RoundTrip {
        self.rows[from][to]
    }

    /// The one-way delay between two sites, equal in both directions: half the mean of the two round trips. Both halves
    /// of a trip vary alike, so each has the round trip's deviation divided by the square root of two.
    ///
    /// # Panics
    /// An index is out of range.
    #[must_use]
    pub fn one_way(&self, from: usize, to: usize) -> OneWay {
        let (there, back) = (self.rows[from][to], self.rows[to][from]);
        let millis = |ms: f64| Duration::from_secs_f64(ms / 1000.0);
        OneWay {
            mean: millis((there.mean_ms + back.mean_ms) / 4.0),
            deviation: millis((there.deviation_ms + back.deviation_ms) / 2.0 / std::f64::consts::SQRT_2),
        }
    }
}

impl Matrix {
    /// The value of `BFT.Ordering.DecisionTime` that suits nodes at these sites; see [`WAYS_PER_DECISION`].
    ///
    /// # Panics
    /// An index is out of range.
    #[must_use]
    pub fn decision_time(&self, sites: &[usize]) -> Duration {
        let delays = sites.iter().flat_map(|&from| sites.iter().map(move |&to| self.one_way(from, to).mean));
        delays.max().unwrap_or_default() * WAYS_PER_DECISION
    }
}

const TABLE_5_7_NAME: &str = "table-5.7";
const TABLE_5_7_SITES: [&str; 5] = ["Ireland", "Sao Paulo", "Oregon", "Sydney", "Virginia"];
/// The mean and standard deviation of each round trip in ms, from the site of the row to the site of the column.
const TABLE_5_7: [[(f64, f64); 5]; 5] = [
    [(0.0, 0.0), (211.0, 10.0), (171.0, 11.0), (340.0, 11.0), (88.0, 10.0)],
    [(208.0, 14.0), (0.0, 0.0), (217.0, 19.0), (359.0, 4.0), (123.0, 3.0)],
    [(171.0, 14.0), (217.0, 11.0), (0.0, 0.0), (205.0, 7.0), (70.0, 12.0)],
    [(336.0, 26.0), (359.0, 4.0), (205.0, 10.0), (0.0, 0.0), (255.0, 12.0)],
    [(88.0, 10.0), (123.0, 4.0), (71.0, 13.0), (256.0, 5.0), (0.0, 0.0)],
];

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn one_way_is_half_of_the_mean_of_both_directions() {
        let matrix = Matrix::table_5_7();
        let [ireland, sao_paulo] = ["IRELAND", " sao paulo"].map(|name| matrix.place(name).unwrap());
        let there = matrix.one_way(ireland, sao_paulo);
        assert_eq!(there.mean, Duration::from_micros(104_750));
        assert_eq!(there.deviation.as_micros(), 8_485);
        assert_eq!(there, matrix.one_way(sao_paulo, ireland));
        assert_eq!(matrix.one_way(ireland, ireland), OneWay::default());
        assert_eq!(matrix.decision_time(&[ireland, sao_paulo]), Duration::from_millis(419));
        assert_eq!(matrix.decision_time(&[]), Duration::ZERO);
        assert_eq!(matrix.round_trip(3, 0), RoundTrip { mean_ms: 336.0, deviation_ms: 26.0 });
    }

    #[test]
    fn a_file_may_have_comments_and_deviations_and_leave_a_direction_away() {
        let text = "# made up\n\nsite,a, b,c\nb,9.5/3,7,30\n\na , 0,10.5+-1,20\n";
        let matrix: Matrix = text.parse().unwrap();
        assert_eq!(matrix.sites(), ["a", "b", "c"]);
        assert_eq!(matrix.one_way(0, 1).mean, Duration::from_millis(5));
        assert_eq!(matrix.round_trip(1, 0), RoundTrip { mean_ms: 9.5, deviation_ms: 3.0 });
        assert_eq!(matrix.round_trip(2, 1), matrix.round_trip(1, 2), "c has no line");
        assert_eq!(matrix.round_trip(1, 1), RoundTrip::default(), "within a site");
    }

    #[test]
    fn mistakes_are_named_with_their_line() {
        let error = |text: &str| text.parse::<Matrix>().unwrap_err().to_string();
        assert_eq!(error("\n# nothing"), "no line with the names of the sites");
        assert_eq!(error("a,b"), "line 1: the first line names the sites, as site,Oregon,Ireland");
        assert_eq!(error("site,a,b,A\n"), "line 1: site \"A\" is empty or there twice");
        assert_eq!(error("site,a,,b\n"), "line 1: site \"\" is empty or there twice");
        assert_eq!(error("site,a,b\na,0,1\n\nb,1\n"), "line 4: 1 round trips for 2 sites");
        assert_eq!(error("site,a,b\nc,0,1\n"), "line 2: \"c\" is no site of the first line");
        assert_eq!(error("site,a,b\na,0,1\na,0,1\n"), "line 3: a has a line already");
        assert_eq!(error("site,a,b\na,0,\n"), "no round trip between a and b");
        for cell in ["x", "-1", "nan", "inf", "1/", "10001", "1/x", "/1"] {
            assert!(error(&format!("site,a,b\na,0,{cell}\n")).starts_with("line 2: "), "{cell}");
        }
        assert!(error(&format!("site{}", ",x".repeat(129))).starts_with("line 1: 129 sites"));
    }

    #[test]
    fn a_matrix_is_built_in_or_in_a_file() {
        assert_eq!(Matrix::find("table-5.7").unwrap(), Matrix::table_5_7());
        let error = format!("{:#}", Matrix::find("no such file").unwrap_err());
        assert!(error.starts_with("cannot read no such file, and the only built-in matrix is table-5.7"), "{error}");
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("m.csv");
        std::fs::write(&file, "site,a\na,b\n").unwrap();
        let error = format!("{:#}", Matrix::find(file.to_str().unwrap()).unwrap_err());
        assert!(
            error.ends_with("m.csv: line 2: \"b\" is not a time in ms from 0 to 10000, as 171 or 171/11"),
            "{error}"
        );
    }
}
