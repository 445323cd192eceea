//! The results of `bench scale`, and the words that describe a curve.

use serde::{Deserialize, Serialize};

use crate::bench::args::ScaleCurve;
use crate::bench::console::number;
use crate::bench::machine::MachineFacts;
use crate::bench::numbers::Line;

/// All curves.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ScaleReport {
    /// [`SCHEMA`](crate::bench::SCHEMA).
    pub schema: u32,
    /// What it ran on.
    pub machine: MachineFacts,
    /// What envelopes are, who checks them, what is on the disk when.
    pub conditions: String,
    /// Seconds of a point.
    pub seconds: u64,
    /// In the order in which they were measured.
    pub curves: Vec<Curve>,
}

/// One of them.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Curve {
    /// What x is.
    pub against: String,
    /// What else holds for its points.
    pub conditions: String,
    /// By x.
    pub points: Vec<ScalePoint>,
    /// Through the points that could be measured; none through less than two.
    pub line: Option<Line>,
}

/// One measurement.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ScalePoint {
    /// How many.
    pub x: f64,
    /// Mean over the nodes, microseconds; none if it could not be measured.
    pub cpu_us_per_envelope: Option<f64>,
    /// Envelopes delivered a second.
    pub delivered_per_s: Option<f64>,
    /// What went wrong.
    pub failures: Vec<String>,
}

pub(super) const fn against(curve: ScaleCurve) -> &'static str {
    match curve {
        ScaleCurve::Nodes => "nodes",
        ScaleCurve::Channels => "channels",
        ScaleCurve::Receivers => "receivers",
        ScaleCurve::Ledger => "blocks",
    }
}

/// The slope for one more, or for a thousand more of what there are many of.
pub(super) fn describe(line: Option<Line>, against: &str) -> String {
    let Some(Line { slope, intercept, r_squared }) = line else { return "too few points for a line\n".to_owned() };
    let is_long = against == self::against(ScaleCurve::Ledger);
    let (slope, more) = if is_long { (1000.0 * slope, "1000 ") } else { (slope, "one of the ") };
    let (intercept, slope) = (number(intercept), number(slope));
    format!("line: {intercept} us + {slope} us for each {more}{against} (r^2 = {r_squared:.2})\n")
}
