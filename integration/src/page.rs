//! Renders measurements as one self-contained HTML file.
//!
//! A [`Page`] has [`Section`]s of charts, tables and facts. `plotters` draws the charts as inline SVG, and the page
//! fetches no script, font or picture.
//!
//! Each axis names its unit. Solid lines are measured, and dashed lines are bounds. A series has a letter as well as a
//! colour. A note below a chart counts the values that are not drawn.
//!
//! ```
//! use integration::page::{Axis, Chart, Page, Section, Series};
//!
//! let (x, y) = (Axis::linear("Receivers", "streams"), Axis::linear("Delivered", "envelopes/s"));
//! let mut chart = Chart::new("Throughput", x, y);
//! chart.series.push(Series::line("1 KiB", vec![(1.0, 9_000.0), (32.0, 7_100.0)]));
//! let mut section = Section::new("Receivers");
//! section.parts.push(chart.into());
//! let mut page = Page::new("Experiments", "four nodes, one machine");
//! page.sections.push(section);
//! assert!(page.render().contains("Delivered (envelopes/s)"));
//! ```

mod axis;
mod bars;
mod chart;
mod document;
mod figure;
mod markup;
mod table;
#[cfg(test)]
mod tests;
mod thin;

pub use axis::Axis;
pub use bars::{BarPart, StackedBars};
pub use chart::{Bound, Chart, Mark, Series};
pub use document::{Page, Part, Section};
pub use table::Table;
