//! Renders a [`Diagram`] as SVG.
//!
//! Time runs from top to bottom. The distance between rows does not depend on the time between them, because most
//! events happen in quick succession. The drawing adapts to light and dark themes, and each arrow has a tooltip.

use std::format;
use std::string::String;
use std::vec::Vec;

use minijinja::HtmlEscape;

use super::diagram::{Diagram, NAMES_EVERY, described};
use super::record::{Kind, Row};
use crate::sim::report::story;

/// Sizes in SVG user units: the width of the time column on the left, the distance between participants, the height of
/// a row, and a conservative estimate of the character width.
const LEFT: usize = 170;
const STEP: usize = 56;
const HEIGHT: usize = 22;
const LETTER: usize = 8;
/// Descriptions wrap so that the diagram fits into a page of this width, but they always get this many characters.
const WIDTH: usize = 1040;
const LETTERS_MIN: usize = 40;

const STYLE: &str = "\
:root { color-scheme: light dark }
.diagram text { font: 12px system-ui, sans-serif; fill: light-dark(#222, #ddd) }
.diagram .line { stroke: light-dark(#ccc, #444) }
.diagram .arrow { stroke: light-dark(#69a, #7ab); fill: light-dark(#69a, #7ab) }
.diagram .lost { stroke: light-dark(#999, #888); fill: light-dark(#999, #888); stroke-dasharray: 4 3 }
.diagram .fault { fill: light-dark(#b50, #f94) }
.diagram .needed .arrow { stroke: light-dark(#c00, #f66); fill: light-dark(#c00, #f66); stroke-width: 2.5 }
.diagram .needed text { font-weight: bold }
.diagram g { scroll-margin-top: 40vh }
.diagram rect { fill: #fb0; opacity: 0 }
.diagram g:hover rect, .diagram g:target rect { opacity: .2 }";

/// Renders the diagram as an `svg` element, which can be saved as a file or embedded in a page. `title` describes the
/// whole diagram. The first row of each event gets an ID, such as `{prefix}-7` for event 7, so that a page can link to
/// the row.
pub fn svg(diagram: &Diagram, title: &str, prefix: &str) -> String {
    let (mut body, mut y, mut last) = (String::new(), 0, None);
    for rows in diagram.rows.chunks(NAMES_EVERY) {
        y += HEIGHT;
        let count: usize = rows.iter().map(|(_, row)| lines(diagram, row).len()).sum();
        let (top, end) = (y + 8, y + count * HEIGHT + 8);
        for (place, lane) in diagram.lanes.iter().enumerate() {
            let x = x(place);
            body.push_str(&format!(
                "<text x=\"{x}\" y=\"{y}\" text-anchor=\"middle\">{lane}</text>\n\
                 <line class=\"line\" x1=\"{x}\" y1=\"{top}\" x2=\"{x}\" y2=\"{end}\"/>\n"
            ));
        }
        for (skipped, row) in rows {
            y += HEIGHT;
            let class = if diagram.mark(row).is_some() { "needed" } else { "row" };
            let is_first = last.replace(row.event) != Some(row.event);
            let id = if is_first { format!(" id=\"{prefix}-{}\"", row.event) } else { String::new() };
            body.push_str(&format!("<g class=\"{class}\"{id}>{}</g>\n", of_row(diagram, row, y, *skipped)));
            y += (lines(diagram, row).len() - 1) * HEIGHT;
        }
    }
    let letters = diagram
        .rows
        .iter()
        .flat_map(|(_, row)| lines(diagram, row))
        .map(|line| line.chars().count())
        .max()
        .unwrap_or(0);
    let (width, height) = (x(diagram.lanes.len()) + letters * LETTER, y + HEIGHT);
    format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" class=\"diagram\" width=\"{width}\" height=\"{height}\" \
         viewBox=\"0 0 {width} {height}\" role=\"img\">\n<title>{}</title>\n<style>\n{STYLE}\n</style>\n{body}</svg>\n",
        HtmlEscape(title)
    )
}

fn x(place: usize) -> usize {
    LEFT + place * STEP + STEP / 2
}

/// Splits a row's description into one or more lines. The lines keep their spaces, so a browser can search across them.
fn lines(diagram: &Diagram, row: &Row) -> Vec<String> {
    let room = (WIDTH.saturating_sub(x(diagram.lanes.len())) / LETTER).max(LETTERS_MIN);
    let mut lines = Vec::from([String::new()]);
    for word in described(row).split_inclusive(' ') {
        match lines.last_mut() {
            Some(line) if line.is_empty() || line.len() + word.len() <= room => line.push_str(word),
            _ => lines.push(word.into()),
        }
    }
    lines
}

fn of_row(diagram: &Diagram, row: &Row, y: usize, skipped: usize) -> String {
    let skipped = if skipped > 0 { format!(" (preceding events omitted: {skipped})") } else { String::new() };
    let (what, lines) = (described(row), lines(diagram, row));
    let (event, at, mark) = (row.event, story::exact(row.at), diagram.mark(row).unwrap_or(' '));
    let mut svg = format!(
        "<title>#{event} at {at}: {}{skipped}</title>\n<rect y=\"{}\" width=\"100%\" height=\"{}\"/>\n\
         <text x=\"8\" y=\"{}\">#{event} {at} {mark}</text>\n",
        HtmlEscape(&what),
        y - HEIGHT / 2,
        lines.len() * HEIGHT,
        y + 4,
    );
    let style = match row.kind {
        Kind::Lost => "lost",
        Kind::Fault => "fault",
        _ => "arrow",
    };
    match (diagram.place(row.from), diagram.place(row.to)) {
        (Some(from), Some(to)) if from != to => {
            let (from, to) = (x(from), x(to));
            // The tip of the arrow and the two corners behind it.
            let back = if from < to { to - 8 } else { to + 8 };
            svg.push_str(&format!(
                "<line class=\"{style}\" x1=\"{from}\" y1=\"{y}\" x2=\"{back}\" y2=\"{y}\"/>\n\
                 <path class=\"{style}\" d=\"M{to} {y}L{back} {}L{back} {}Z\"/>\n",
                y - 4,
                y + 4
            ));
        }
        (_, Some(at)) => {
            svg.push_str(&format!("<circle class=\"{style}\" cx=\"{}\" cy=\"{y}\" r=\"5\"/>\n", x(at)));
        }
        _ => {}
    }
    let right = LEFT + diagram.lanes.len() * STEP + 10;
    let spans = lines.iter().zip((y + 4..).step_by(HEIGHT));
    let spans = spans.map(|(line, y)| format!("<tspan x=\"{right}\" y=\"{y}\">{}</tspan>", HtmlEscape(line)));
    svg + &format!("<text>{}</text>", spans.collect::<String>())
}
