//! Stacked horizontal bars, such as a cost that is divided into stages.

use std::iter::once;

use plotters::prelude::{BLACK, ChartBuilder, Color as _, Rectangle, Text, WHITE};
use plotters::style::text_anchor::HPos;

use super::axis::{Axis, number, tick_label};
use super::figure::{Canvas, DrawResult, FONT, Figure, GRID, LegendEntry, WIDTH, colour, letter, text_style};
use super::markup::{Markup, printable};
use super::table::Table;

/// One bar for each category. All bars have the same parts in the same order.
#[derive(Clone, Debug, PartialEq)]
pub struct StackedBars {
    title: String,
    axis: Axis,
    categories: Vec<String>,
    /// The parts, from the left.
    pub parts: Vec<BarPart>,
}

/// One part of every bar.
#[derive(Clone, Debug, PartialEq)]
pub struct BarPart {
    name: String,
    values: Vec<f64>,
}

impl StackedBars {
    /// Bars without parts. The axis must be linear, and the categories run from top to bottom.
    pub fn new(title: &str, axis: Axis, categories: Vec<String>) -> Self {
        Self { title: title.to_owned(), axis, categories, parts: Vec::new() }
    }

    pub(super) fn write(&self, markup: &mut Markup) {
        let entry = |(index, part): (usize, &BarPart)| LegendEntry { name: part.name.clone(), index, is_dashed: false };
        let figure = Figure {
            title: &self.title,
            description: format!("{}: {}", self.title, self.axis.title()),
            height: ROW_HEIGHT * self.categories.len().max(1) as u32 + AXIS_HEIGHT,
            legend: self.parts.iter().enumerate().map(entry).collect(),
            events: Vec::new(),
            notes: self.note().into_iter().collect(),
        };
        markup.element("figure", &[], |markup| {
            figure.write(markup, |canvas| self.draw(canvas));
            markup.element("details", &[], |markup| {
                markup.phrase("summary", &[], "Values");
                self.table().write(markup);
            });
        });
    }

    /// Row `n` lies between the heights `-n` and `-n - 1`: first the name and the sum, then the bar.
    fn draw(&self, canvas: &Canvas<'_>) -> DrawResult {
        let sum = |row| self.parts.iter().filter_map(|part| self.value(part, row)).sum::<f64>();
        let lengths = self.axis.range((0..self.categories.len()).map(sum));
        let heights = -(self.categories.len().max(1) as f64)..0.0;
        let mut builder = ChartBuilder::on(canvas);
        builder.margin_left(12).margin_right(20).x_label_area_size(AXIS_HEIGHT);
        let mut plot = builder.build_cartesian_2d(lengths.clone(), heights)?;
        let mut mesh = plot.configure_mesh();
        mesh.x_desc(self.axis.title()).x_labels(8).x_label_formatter(&tick_label).max_light_lines(0);
        mesh.disable_y_mesh().label_style(FONT).bold_line_style(GRID).draw()?;

        let area = plot.plotting_area();
        for (row, category) in self.categories.iter().enumerate() {
            let top = -(row as f64);
            area.draw(&Text::new(printable(category), (0.0, top - 0.25), text_style(BLACK, HPos::Left)))?;
            let total = printable(&self.axis.quantity(sum(row)));
            area.draw(&Text::new(total, (lengths.end, top - 0.25), text_style(BLACK, HPos::Right)))?;
            let mut left = 0.0;
            for (index, part) in self.parts.iter().enumerate() {
                let Some(value) = self.value(part, row) else { continue };
                area.draw(&Rectangle::new([(left, top - 0.45), (left + value, top - 0.9)], colour(index).filled()))?;
                let room = value / lengths.end * f64::from(WIDTH) / CHARACTER_WIDTH;
                let labels = [format!("{} {}", letter(index), number(value)), letter(index)];
                if let Some(label) = labels.into_iter().find(|label| (label.len() as f64) < room) {
                    area.draw(&Text::new(label, (left + value / 2.0, top - 0.7), text_style(WHITE, HPos::Center)))?;
                }
                left += value;
            }
        }
        Ok(())
    }

    /// Has every value, also those of parts that are too narrow for a label.
    fn table(&self) -> Table {
        let row = |part: &BarPart| {
            let values = (0..self.categories.len()).map(|row| self.value(part, row).map(number).unwrap_or_default());
            once(part.name.clone()).chain(values).collect()
        };
        let head = once(self.axis.title()).chain(self.categories.iter().cloned()).collect();
        Table { head, rows: self.parts.iter().map(row).collect(), ..Table::default() }
    }

    fn note(&self) -> Option<String> {
        if self.categories.is_empty() {
            return Some("There are no values.".to_owned());
        }
        let missing = |part| (0..self.categories.len()).filter(|row| self.value(part, *row).is_none()).count();
        let left_out: usize = self.parts.iter().map(missing).sum();
        (left_out > 0).then(|| format!("Left out: {left_out} of the parts (no finite value of zero or more)."))
    }

    fn value(&self, part: &BarPart, row: usize) -> Option<f64> {
        part.values.get(row).copied().filter(|value| *value >= 0.0 && self.axis.can_show(*value))
    }
}

impl BarPart {
    /// A part with its length in each category. A note counts the lengths that are missing, negative or not finite.
    pub fn new(name: &str, values: Vec<f64>) -> Self {
        Self { name: name.to_owned(), values }
    }
}

/// In pixels, of a bar with its name.
const ROW_HEIGHT: u32 = 50;
const AXIS_HEIGHT: u32 = 42;
/// In pixels, with a margin.
const CHARACTER_WIDTH: f64 = 10.0;
