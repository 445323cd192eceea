//! What all charts share: the colours, the SVG canvas, and the caption, legend and notes around it.

use plotters::coord::Shift;
use plotters::drawing::DrawingAreaErrorKind;
use plotters::prelude::{Color, DrawingArea, IntoDrawingArea as _, IntoFont as _, RGBColor, SVGBackend, TextStyle};
use plotters::style::text_anchor::{HPos, Pos, VPos};

use super::markup::Markup;

pub(super) type Canvas<'a> = DrawingArea<SVGBackend<'a>, Shift>;
pub(super) type DrawResult = Result<(), DrawingAreaErrorKind<std::io::Error>>;

/// A chart with the HTML around it. The legend is HTML, so that it wraps and covers no data.
pub(super) struct Figure<'a> {
    pub(super) title: &'a str,
    /// What a screen reader says in place of the drawing.
    pub(super) description: String,
    /// Of the drawing, in pixels.
    pub(super) height: u32,
    pub(super) legend: Vec<LegendEntry>,
    /// Numbered from one, as their flags in the drawing are.
    pub(super) events: Vec<String>,
    /// What the drawing leaves out.
    pub(super) notes: Vec<String>,
}

pub(super) struct LegendEntry {
    pub(super) name: String,
    /// The index of the series or part, which gives the colour and the letter.
    pub(super) index: usize,
    pub(super) is_dashed: bool,
}

impl Figure<'_> {
    /// Writes the figure around what `draw` draws.
    pub(super) fn write(&self, markup: &mut Markup, draw: impl FnOnce(&Canvas<'_>) -> DrawResult) {
        let mut svg = String::new();
        draw(&SVGBackend::with_string(&mut svg, (WIDTH, self.height)).into_drawing_area())
            .expect("drawing into a string opens no file and loads no font");
        markup.phrase("figcaption", &[], self.title);
        markup.element("ul", &[("class", "legend")], |markup| self.legend.iter().for_each(|it| it.write(markup)));
        markup.element("div", &[("role", "img"), ("aria-label", &self.description)], |markup| markup.svg(&svg));
        if !self.events.is_empty() {
            markup.element("ol", &[("class", "events")], |markup| {
                self.events.iter().for_each(|event| markup.phrase("li", &[], event));
            });
        }
        self.notes.iter().for_each(|note| markup.phrase("p", &[("class", "note")], note));
    }
}

impl LegendEntry {
    fn write(&self, markup: &mut Markup) {
        let RGBColor(red, green, blue) = colour(self.index);
        let style = format!("--series: rgb({red} {green} {blue})");
        let (class, sign) = if self.is_dashed { ("dashed", String::new()) } else { ("solid", letter(self.index)) };
        markup.element("li", &[], |markup| {
            markup.phrase("b", &[("class", class), ("style", &style)], &sign);
            markup.phrase("span", &[], &self.name);
        });
    }
}

pub(super) fn colour(index: usize) -> RGBColor {
    COLOURS[index % COLOURS.len()]
}

/// Tells series apart without colour: A to Z, then A2 to Z2, and so on.
pub(super) fn letter(index: usize) -> String {
    let letter = char::from(b'A' + (index % 26) as u8);
    if index < 26 { letter.to_string() } else { format!("{letter}{}", index / 26 + 1) }
}

/// The style of a text that is centred vertically on its position.
pub(super) fn text_style(colour: impl Color, alignment: HPos) -> TextStyle<'static> {
    FONT.into_font().color(&colour).pos(Pos::new(alignment, VPos::Center))
}

/// Of every drawing, in pixels. The page scales it to its column.
pub(super) const WIDTH: u32 = 520;
/// The browser picks the font.
pub(super) const FONT: (&str, u32) = ("sans-serif", 15);
pub(super) const GRID: RGBColor = RGBColor(0xdd, 0xe1, 0xe5);

/// Each is dark enough for a white letter.
const COLOURS: [RGBColor; 10] = [
    RGBColor(0x00, 0x72, 0xb2),
    RGBColor(0xd5, 0x5e, 0x00),
    RGBColor(0x00, 0x80, 0x5f),
    RGBColor(0xb0, 0x41, 0x8a),
    RGBColor(0x8a, 0x6a, 0x00),
    RGBColor(0x3a, 0x3f, 0x45),
    RGBColor(0x3f, 0x9f, 0xd8),
    RGBColor(0x8c, 0x5a, 0x3c),
    RGBColor(0x6a, 0x4f, 0xc0),
    RGBColor(0xa1, 0x1f, 0x3f),
];
