//! [`Diagram`]: a space-time diagram of a run's clients and nodes. Time runs from top to bottom.
//!
//! ```text
//!                  c0    n1    n2
//!    #98 2.000118s ●────▶│     │    put a = 1
//!  * #99 2.000902s │     ●────▶│    store 1 → n2 has 1
//! ```

use std::format;
use std::string::{String, ToString};
use std::vec::Vec;

use super::record::{Kind, Lane, Row};
use crate::base::sorted::{SortedMap, SortedSet};
use crate::sim::report::{story, wrap};

/// The largest and the smallest distance between adjacent participants, in columns.
const STEP_MAX: usize = 6;
const STEP_MIN: usize = 2;
/// The width of a row's mark, event number and time.
const MARGIN: usize = 24;
/// The participants move closer together if the descriptions would have fewer columns than this.
const ROOM: usize = 28;
/// The participants' names are repeated after this many rows so that they stay in view.
pub const NAMES_EVERY: usize = 24;

pub struct Diagram<'a> {
    pub lanes: Vec<Lane>,
    /// The rows to show, each with the number of rows omitted before it.
    pub rows: Vec<(usize, &'a Row)>,
    /// The events on which the failure depends, each with its mark.
    pub marks: &'a SortedMap<u64, char>,
}

impl<'a> Diagram<'a> {
    /// Selects the faults, the rows that involve the key, and the rows that the failure depends on. If there are more
    /// than `most` rows, only the last `most` rows and those that the failure depends on are kept.
    pub fn new(rows: &'a [Row], marks: &'a SortedMap<u64, char>, most: usize) -> Diagram<'a> {
        let is_shown = |row: &Row| row.concerns_key || marks.contains_key(&row.event);
        let surplus = rows.iter().filter(|row| is_shown(row)).count().saturating_sub(most);
        let (mut shown, mut seen, mut skipped) = (Vec::new(), 0, 0);
        for row in rows.iter().filter(|row| is_shown(row)) {
            seen += 1;
            if seen > surplus || marks.contains_key(&row.event) {
                shown.push((skipped, row));
                skipped = 0;
            } else {
                skipped += 1;
            }
        }
        let lanes = shown.iter().flat_map(|(_, row)| [row.from, row.to]).flatten();
        let lanes: SortedSet<Lane> = lanes.collect();
        Diagram { lanes: lanes.into_iter().collect(), rows: shown, marks }
    }

    pub fn place(&self, lane: Option<Lane>) -> Option<usize> {
        lane.and_then(|lane| self.lanes.binary_search(&lane).ok())
    }

    /// Returns a row's mark. A frame dropped at send time shares the sending event's number, but not its mark.
    pub fn mark(&self, row: &Row) -> Option<char> {
        self.marks.get(&row.event).copied().filter(|_| row.kind != Kind::Lost)
    }

    /// Renders the diagram as text, with a newline after each row. If the participants' lines do not fit into `width`,
    /// each row names its participants instead.
    pub fn text(&self, width: usize) -> String {
        let step = |room: usize| width.saturating_sub(MARGIN + room) / self.lanes.len().max(1);
        let step = (step(wrap::ROOM_MIN) >= STEP_MIN).then(|| step(ROOM).clamp(STEP_MIN, STEP_MAX));
        let mut text = String::new();
        for (number, (skipped, row)) in self.rows.iter().enumerate() {
            if let Some(step) = step.filter(|_| number.is_multiple_of(NAMES_EVERY)) {
                text.push_str(&self.names(step));
            }
            if *skipped > 0 {
                text.push_str(&wrap::beside(
                    &" ".repeat(MARGIN),
                    &format!("events not shown: {skipped}"),
                    width,
                ));
            }
            let (mark, event) = (self.mark(row).unwrap_or(' '), format!("#{}", row.event));
            let who = step.map_or_else(|| ends(row), |step| self.arrow(row, step));
            let head = format!("{mark} {event:>7} {:>12}  {who}", story::exact(row.at));
            text.push_str(&wrap::beside(&head, &described(row), width));
        }
        text
    }

    /// Returns the participants' names, each above its line. Names that would touch take turns on several rows.
    fn names(&self, step: usize) -> String {
        let names: Vec<String> = self.lanes.iter().map(ToString::to_string).collect();
        let rows = names.iter().map(|name| (name.len() + 1).div_ceil(step)).max().unwrap_or_default();
        let row = |first: usize| {
            let names = names.iter().skip(first).step_by(rows);
            let names: String = names.map(|name| format!("{name:0$}", rows * step)).collect();
            format!("{}{}\n", " ".repeat(MARGIN + first * step), names.trim_end())
        };
        (0..rows.min(names.len())).map(row).collect()
    }

    fn arrow(&self, row: &Row, step: usize) -> String {
        let mut cells = std::vec![' '; self.lanes.len() * step];
        (0..self.lanes.len()).for_each(|lane| cells[lane * step] = '│');
        match (self.place(row.from), self.place(row.to)) {
            (Some(from), Some(to)) if from != to => {
                let (low, high) = (from.min(to) * step, from.max(to) * step);
                cells[low..=high].fill('─');
                (from.min(to) + 1..from.max(to)).for_each(|lane| cells[lane * step] = '┼');
                cells[from * step] = '●';
                let head = if row.kind == Kind::Lost {
                    '✗'
                } else if from < to {
                    '▶'
                } else {
                    '◀'
                };
                // The arrowhead is next to the recipient's line.
                cells[to * step] = '│';
                cells[if from < to { to * step - 1 } else { to * step + 1 }] = head;
            }
            (_, Some(at)) => cells[at * step] = '●',
            _ => {}
        }
        cells.into_iter().collect()
    }
}

/// Names the sender and the recipient of a row, such as `n1 ▶ n2`.
fn ends(row: &Row) -> String {
    let names: Vec<String> = [row.from, row.to].iter().flatten().map(ToString::to_string).collect();
    format!("{:10} ", names.join(" ▶ "))
}

/// Describes a row, including any resulting data changes and the facts that the nodes reported.
pub fn described(row: &Row) -> String {
    let late = if row.is_too_late { " (arrives after the failure)" } else { "" };
    let lost = if row.kind == Kind::Lost { " (lost)" } else { late };
    let remarks = row.aside() + lost;
    let text = match (row.changes.is_empty(), row.what.is_empty()) {
        (true, _) => format!("{}{remarks}", row.what),
        (false, true) => row.changes.join(", "),
        (false, false) => format!("{}{remarks} → {}", row.what, row.changes.join(", ")),
    };
    let text = row.key.as_ref().map_or_default(|key| format!("{key}: ")) + &text;
    if row.facts.is_empty() { text } else { format!("{text} [{}]", row.facts.join(", ")) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::time::Instant;

    fn row(event: u64, kind: Kind, from: Lane, to: Lane, what: &str) -> Row {
        let row = Row::new(event, Instant(event * 1_000_000), kind, what.into());
        Row { from: Some(from), to: Some(to), ..row }
    }

    #[test]
    fn a_diagram_with_many_participants_fits_into_the_terminal() {
        let what = "asks to store a value with a description that takes up more than one line";
        let rows: Vec<Row> = (1..12)
            .map(|node| row(node.into(), Kind::Frame, Lane::Client(18), Lane::Node(node), what))
            .collect();
        let marks = SortedMap::new();
        for (width, part) in
            [(120, "c18  n1   n2"), (80, "\n                          n1  n3"), (40, "c18 ▶ n11")]
        {
            let text = Diagram::new(&rows, &marks, 99).text(width);
            assert!(text.contains(part) && text.lines().all(|line| line.chars().count() <= width), "{text}");
        }
    }

    #[test]
    fn arrows_point_from_the_sender_to_the_recipient() {
        let (client, one, two) = (Lane::Client(0), Lane::Node(1), Lane::Node(2));
        let mut rows = std::vec![
            row(1, Kind::Request, client, one, "put a = 1"),
            row(2, Kind::Frame, client, two, "store 1"),
            row(3, Kind::Lost, two, one, "stored"),
        ];
        rows[1].changes.push("n2 has 1".into());
        let marks = SortedMap::from([(2, '*')]);
        let text = Diagram::new(&rows, &marks, 9).text(100);
        let lines: Vec<&str> = text.lines().map(str::trim_end).collect();
        assert_eq!(lines[0].trim(), "c0    n1    n2");
        assert_eq!(lines[1], "       #1    0.001000s  ●────▶│     │     put a = 1");
        assert_eq!(lines[2], "*      #2    0.002000s  ●─────┼────▶│     store 1 → n2 has 1");
        assert_eq!(lines[3], "       #3    0.003000s  │     │✗────●     stored (lost)");
        // If the rows do not all fit, the diagram shows the last ones and those that the failure depends on.
        let shown: Vec<(usize, u64)> =
            Diagram::new(&rows, &marks, 1).rows.iter().map(|(skipped, row)| (*skipped, row.event)).collect();
        assert_eq!(shown, [(1, 2), (0, 3)]);
    }
}
