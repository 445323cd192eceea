//! Line charts, with dashed bounds and numbered events.

use plotters::coord::ranged1d::{AsRangedCoord, ValueFormatter};
use plotters::element::DashedPathElement;
use plotters::prelude::{
    BLACK, ChartBuilder, Circle, Color as _, EmptyElement, IntoLogRange as _, PathElement, Text, WHITE,
};
use plotters::style::text_anchor::HPos;

use super::axis::{Axis, tick_label};
use super::figure::{Canvas, DrawResult, FONT, Figure, GRID, LegendEntry, colour, letter, text_style};
use super::markup::Markup;
use super::thin::{POINTS_MAX, thin};

/// Series over one pair of axes.
#[derive(Clone, Debug, PartialEq)]
pub struct Chart {
    /// The caption.
    pub title: String,
    /// The horizontal axis: time, or the parameter that was varied.
    pub x: Axis,
    /// The vertical axis: the measured quantity.
    pub y: Axis,
    /// The measurements.
    pub series: Vec<Series>,
    /// The events during the measurement.
    pub marks: Vec<Mark>,
    /// The expected values.
    pub bounds: Vec<Bound>,
}

/// Measured points that are joined by a line. A note counts the points that the axes cannot show.
#[derive(Clone, Debug, PartialEq)]
pub struct Series {
    name: String,
    points: Vec<(f64, f64)>,
    /// Each value holds until the next point.
    is_stepped: bool,
}

/// An event. It is drawn as a numbered vertical line, and explained below the chart.
#[derive(Clone, Debug, PartialEq)]
pub struct Mark {
    /// The position on the horizontal axis.
    pub x: f64,
    /// What happened.
    pub text: String,
}

/// A dashed line for a limit or a model.
#[derive(Clone, Debug, PartialEq)]
pub struct Bound {
    /// The name in the legend.
    pub name: String,
    /// The index of the series whose colour the line has.
    pub series: usize,
    /// The points that the line joins.
    pub points: Vec<(f64, f64)>,
}

impl Chart {
    /// An empty chart.
    pub fn new(title: &str, x: Axis, y: Axis) -> Self {
        Self { title: title.to_owned(), x, y, series: Vec::new(), marks: Vec::new(), bounds: Vec::new() }
    }

    pub(super) fn write(&self, markup: &mut Markup) {
        let shown = self.shown();
        let series = self.series.iter().enumerate();
        let series = series.map(|(index, it)| LegendEntry { name: it.name.clone(), index, is_dashed: false });
        let bounds = shown.bounds.iter();
        let bounds = bounds.map(|it| LegendEntry { name: it.name.clone(), index: it.series, is_dashed: true });
        let figure = Figure {
            title: &self.title,
            description: format!("{}: {} against {}", self.title, self.y.title(), self.x.title()),
            height: HEIGHT,
            legend: series.chain(bounds).collect(),
            events: shown.marks.iter().map(|mark| format!("{}: {}", self.x.quantity(mark.x), mark.text)).collect(),
            notes: self.notes(),
        };
        let points = shown.series.iter().flat_map(|it| &it.points).chain(shown.bounds.iter().flat_map(|it| &it.points));
        let x = self.x.range(points.clone().map(|point| point.0).chain(shown.marks.iter().map(|mark| mark.x)));
        let y = self.y.range(points.map(|point| point.1));
        markup.element("figure", &[], |markup| {
            figure.write(markup, |canvas| match (self.x.is_logarithmic, self.y.is_logarithmic) {
                (false, false) => shown.draw(canvas, x, y),
                (false, true) => shown.draw(canvas, x, y.log_scale()),
                (true, false) => shown.draw(canvas, x.log_scale(), y),
                (true, true) => shown.draw(canvas, x.log_scale(), y.log_scale()),
            });
        });
    }

    /// The part of this chart that is drawn.
    fn shown(&self) -> Self {
        let shown_series =
            |it: &Series| Series { name: it.name.clone(), points: thin(&self.showable(&it.points)), ..*it };
        let series: Vec<Series> = self.series.iter().map(shown_series).collect();
        let highest = series.iter().flat_map(|it| &it.points).map(|point| point.1).fold(0.0, f64::max);
        let ceiling = if highest > 0.0 { highest * BOUND_REACH } else { f64::INFINITY };
        Self {
            series,
            marks: self.marks.iter().filter(|mark| self.x.can_show(mark.x)).cloned().collect(),
            bounds: self.bounds.iter().map(|bound| self.shown_bound(bound, ceiling)).collect(),
            ..Self::new(&self.title, self.x.clone(), self.y.clone())
        }
    }

    /// Points above the ceiling would flatten the measurements, so the legend names the lowest of them instead.
    fn shown_bound(&self, bound: &Bound, ceiling: f64) -> Bound {
        let (points, above): (Vec<_>, Vec<_>) =
            self.showable(&bound.points).into_iter().partition(|it| it.1 <= ceiling);
        let name = match above.iter().map(|point| point.1).reduce(f64::min) {
            Some(lowest) => format!("{} (above the drawing, from {})", bound.name, self.y.quantity(lowest)),
            None => bound.name.clone(),
        };
        Bound { name, series: bound.series, points }
    }

    fn showable(&self, points: &[(f64, f64)]) -> Vec<(f64, f64)> {
        points.iter().copied().filter(|&(x, y)| self.x.can_show(x) && self.y.can_show(y)).collect()
    }

    fn notes(&self) -> Vec<String> {
        let lengths: Vec<usize> = self.series.iter().map(|it| self.showable(&it.points).len()).collect();
        let longest = lengths.iter().copied().max().unwrap_or_default();
        let left_out = self.series.iter().map(|it| it.points.len()).sum::<usize>() - lengths.iter().sum::<usize>();
        let mut notes = Vec::new();
        if longest == 0 {
            notes.push("There are no values.".to_owned());
        }
        if longest > POINTS_MAX {
            notes.push(format!(
                "Long series (up to {longest} points) are drawn with fewer; peaks, dips and ends are kept."
            ));
        }
        if left_out > 0 {
            notes.push(format!(
                "Left out: {left_out} of the points (not finite, or not above zero on a logarithmic axis)."
            ));
        }
        notes
    }

    fn draw<X, Y>(&self, canvas: &Canvas<'_>, x: X, y: Y) -> DrawResult
    where
        X: AsRangedCoord<Value = f64, CoordDescType: ValueFormatter<f64>>,
        Y: AsRangedCoord<Value = f64, CoordDescType: ValueFormatter<f64>>,
    {
        // Some titles are longer than the vertical axis, so this one stands above the chart.
        canvas.draw(&Text::new(self.y.title(), (6, 12), text_style(BLACK, HPos::Left)))?;
        let mut builder = ChartBuilder::on(canvas);
        builder.margin_top(46).margin_right(20).x_label_area_size(42).y_label_area_size(66);
        let mut plot = builder.build_cartesian_2d(x, y)?;
        let light_lines = |axis: &Axis| if axis.is_logarithmic { 10 } else { 0 };
        let mut mesh = plot.configure_mesh();
        mesh.x_desc(self.x.title()).x_labels(8).x_label_formatter(&tick_label).x_max_light_lines(light_lines(&self.x));
        mesh.y_labels(8).y_label_formatter(&tick_label).y_max_light_lines(light_lines(&self.y));
        mesh.label_style(FONT).bold_line_style(GRID).light_line_style(GRID.mix(0.4)).draw()?;

        let (area, heights) = (plot.plotting_area(), plot.y_range());
        for (number, mark) in (1..).zip(&self.marks) {
            area.draw(&PathElement::new([(mark.x, heights.start), (mark.x, heights.end)], BLACK.mix(0.4)))?;
            // Neighbours stand at two heights, so that close flags can be read.
            let offset = (0, if number % 2 == 1 { -7 } else { -18 });
            let flag = Text::new(number.to_string(), offset, text_style(BLACK, HPos::Center));
            area.draw(&(EmptyElement::at((mark.x, heights.end)) + flag))?;
        }
        for bound in &self.bounds {
            area.draw(&DashedPathElement::new(bound.points.clone(), 8, 4, colour(bound.series).stroke_width(2)))?;
        }
        for (index, series) in self.series.iter().enumerate() {
            let (colour, points) = (colour(index), &series.points);
            let is_sparse = points.len() <= SPARSE_POINTS_MAX;
            area.draw(&PathElement::new(series.path(), colour.stroke_width(if is_sparse { 2 } else { 1 })))?;
            for point in points.iter().filter(|_| is_sparse) {
                area.draw(&Circle::new(*point, 3, colour.filled()))?;
            }
        }
        // The letters lie above all lines. Each series has its letter at two places of its own, because lines can coincide.
        for (index, Series { points, .. }) in self.series.iter().enumerate() {
            let first = points.len() * (index + 1) / (2 * (self.series.len() + 1));
            for point in points.iter().skip(first).step_by(points.len().div_ceil(2).max(1)) {
                let disc = EmptyElement::at(*point) + Circle::new((0, 0), 8, colour(index).filled());
                area.draw(&(disc + Text::new(letter(index), (0, 1), text_style(WHITE, HPos::Center))))?;
            }
        }
        Ok(())
    }
}

impl Series {
    /// Points that are joined by straight lines.
    pub fn line(name: &str, points: Vec<(f64, f64)>) -> Self {
        Self { name: name.to_owned(), points, is_stepped: false }
    }

    /// Points whose values hold until the next point.
    pub fn steps(name: &str, points: Vec<(f64, f64)>) -> Self {
        Self { is_stepped: true, ..Self::line(name, points) }
    }

    /// The cumulative distribution of the values, with shares from 0 to 1.
    pub fn distribution(name: &str, mut values: Vec<f64>) -> Self {
        values.retain(|value| value.is_finite());
        values.sort_unstable_by(f64::total_cmp);
        let count = values.len() as f64;
        let start = values.first().map(|first| (*first, 0.0));
        let shares = (1..).zip(&values).map(|(rank, value)| (*value, f64::from(rank) / count));
        Self::steps(name, start.into_iter().chain(shares).collect())
    }

    /// The points, and the corners of the steps between them.
    fn path(&self) -> Vec<(f64, f64)> {
        if !self.is_stepped {
            return self.points.clone();
        }
        let steps = self.points.array_windows().flat_map(|[from, to]| [(to.0, from.1), *to]);
        self.points.first().copied().into_iter().chain(steps).collect()
    }
}

const HEIGHT: u32 = 340;
/// A series of at most so many points has a dot on each.
const SPARSE_POINTS_MAX: usize = 40;
/// A bound is drawn up to this multiple of the highest measurement.
const BOUND_REACH: f64 = 4.0;
