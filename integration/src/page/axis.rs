//! An axis of a chart: its title, its range and the format of its numbers.

use std::ops::Range;

use super::markup::printable;

/// One axis of a chart.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Axis {
    label: String,
    pub(super) unit: String,
    pub(super) is_logarithmic: bool,
}

impl Axis {
    /// A linear axis, such as "Latency" in "ms".
    pub fn linear(label: &str, unit: &str) -> Self {
        Self { label: label.to_owned(), unit: unit.to_owned(), is_logarithmic: false }
    }

    /// A logarithmic axis. It cannot show values of zero or less.
    pub fn log10(label: &str, unit: &str) -> Self {
        Self { is_logarithmic: true, ..Self::linear(label, unit) }
    }

    pub(super) fn title(&self) -> String {
        let scale = if self.is_logarithmic { ", logarithmic" } else { "" };
        printable(&format!("{} ({}{scale})", self.label, self.unit))
    }

    /// A value with about three significant digits, and the unit.
    pub(super) fn quantity(&self, value: f64) -> String {
        format!("{} {}", number(value), self.unit)
    }

    pub(super) fn can_show(&self, value: f64) -> bool {
        value.abs() <= VALUE_MAX && (!self.is_logarithmic || value >= 1.0 / VALUE_MAX)
    }

    /// A range around values that the axis can show. A linear range includes zero, so that lengths can be compared. A
    /// logarithmic range covers whole decades, because `plotters` labels only the powers of ten.
    pub(super) fn range(&self, values: impl Iterator<Item = f64> + Clone) -> Range<f64> {
        let low = values.clone().reduce(f64::min).unwrap_or(1.0);
        let high = values.reduce(f64::max).unwrap_or(1.0);
        if self.is_logarithmic {
            let first = low.log10().floor();
            let last = high.log10().ceil().max(first + 1.0);
            return 10_f64.powf(first) / MARGIN..10_f64.powf(last) * MARGIN;
        }
        let (low, high) = (low.min(0.0), high.max(0.0));
        if high - low < 1.0 / VALUE_MAX { 0.0..MARGIN } else { low * MARGIN..high * MARGIN }
    }
}

/// A value with about three significant digits. A larger value keeps all digits before the point.
pub(super) fn number(value: f64) -> String {
    rounded(value, (2.0 - value.abs().log10().floor()).clamp(0.0, DECIMALS_MAX))
}

/// The label of a tick, without the rounding error of its position.
pub(super) fn tick_label(value: &f64) -> String {
    rounded(*value, DECIMALS_MAX)
}

fn rounded(value: f64, decimals: f64) -> String {
    let factor = 10_f64.powf(decimals);
    // Adding zero turns -0 into 0.
    ((value * factor).round() / factor + 0.0).to_string()
}

/// A larger value is not a measurement.
const VALUE_MAX: f64 = 1e15;
/// The factor by which a range exceeds its values.
const MARGIN: f64 = 1.04;
const DECIMALS_MAX: f64 = 6.0;
