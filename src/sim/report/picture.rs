//! Renders a run as a text chart that shows the faults, one per row, and the success rate of client requests. Time runs
//! from left to right.

use std::format;
use std::string::String;
use std::vec::Vec;

use super::stats::{self, Classes};
use super::{series, timeline, wrap};
use crate::base::sorted::SortedMap;
use crate::base::time::{Duration, Instant};
use crate::sim::drive::run::Ended;
use crate::sim::world::World;

/// The width of the labels, in columns.
pub const LABEL: usize = 14;
/// The characters that represent bar heights, from lowest to highest.
const LEVELS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];

struct Canvas {
    end: Instant,
    columns: usize,
}

impl Canvas {
    /// Returns the column for a point in time.
    fn column(&self, at: Instant) -> usize {
        let column = u128::from(at.0) * self.columns as u128 / u128::from(self.end.0.max(1));
        (column as usize).min(self.columns - 1)
    }

    /// Returns a row with a bar that spans the given time range.
    fn bar(&self, from: Instant, to: Instant) -> String {
        let (from, to) = (self.column(from), self.column(to));
        (0..self.columns).map(|column| if (from..=to).contains(&column) { '█' } else { '·' }).collect()
    }

    fn axis(&self) -> String {
        let step = self.columns / 4;
        let mark = |part: usize| {
            let at = Duration(self.end.0 / 4 * part as u64);
            let at = Duration(at.0 - at.0 % 100_000_000);
            format!("{:<step$}", format!("|{at}"))
        };
        (0..4).map(mark).collect()
    }
}

/// A row of the chart: its label and drawing, and a note.
pub struct Row {
    drawn: String,
    note: String,
}

impl Row {
    /// Returns the row as one line. The note is cut to fit.
    pub fn cut(&self, width: usize) -> String {
        wrap::cut(format!("{} {}", self.drawn, self.note).trim_end(), width) + "\n"
    }

    /// Returns the row with its whole note, which moves below the drawing if it does not fit beside it.
    pub fn whole(&self, width: usize) -> String {
        match self.note.is_empty() || self.drawn.chars().count() + self.note.chars().count() < width {
            true => self.cut(width),
            false => {
                format!("{}\n{}", self.drawn.trim_end(), wrap::beside(&" ".repeat(LABEL), &self.note, width))
            }
        }
    }
}

fn row(label: &str, drawing: &str, note: &str) -> Row {
    Row { drawn: format!("{label:<LABEL$}{drawing}"), note: note.into() }
}

/// Draws the chart. `columns` is the length of the time axis.
pub fn draw(ended: &Ended, columns: usize) -> Vec<Row> {
    let world = &ended.world;
    let canvas = Canvas { end: world.now(), columns };
    let mut rows = std::vec![row("", &canvas.axis(), "")];
    for span in timeline::spans(ended).iter().filter(|span| !span.drawn) {
        rows.push(row(&span.label, &canvas.bar(span.from, span.to), &span.note));
    }
    rows.extend(of_drawn(world, &canvas));
    rows.extend(clients(world, &canvas));
    rows
}

/// Draws the chart in three rows: the axis, all faults together with the failure, and the availability.
pub fn brief(ended: &Ended, columns: usize) -> [Row; 3] {
    let canvas = Canvas { end: ended.world.now(), columns };
    let (mut bar, mut note) = (std::vec!['·'; columns], "");
    // The failure comes last, so no fault hides it.
    for span in timeline::spans(ended).iter().filter(|span| span.kind != "calm") {
        let is_failure = span.kind == "failure";
        let (from, to) = (canvas.column(span.from), canvas.column(span.to.max(span.from)));
        bar[from..=to].fill(if is_failure { '✗' } else { '█' });
        note = if is_failure { "✗ the failure" } else { "" };
    }
    let [available, _] = clients(&ended.world, &canvas);
    [row("", &canvas.axis(), ""), row("faults", &String::from_iter(bar), note), available]
}

/// Returns one row for each kind of randomly generated fault.
fn of_drawn(world: &World, canvas: &Canvas) -> Vec<Row> {
    let mut kinds: SortedMap<&str, (Vec<char>, [u64; 3])> = SortedMap::new();
    let faults = world.faults().iter().zip(world.effects());
    for (fault, effect) in faults.filter(|(fault, _)| fault.drawn && fault.aim.is_none()) {
        let Some(began) = effect.began else { continue };
        let empty = || (std::vec!['·'; canvas.columns], [0; 3]);
        let (bar, counts) = kinds.entry(fault.action.kind().name()).or_insert_with(empty);
        let ended = if fault.action.ends() { effect.ended.unwrap_or(canvas.end) } else { began };
        if effect.effective {
            bar[canvas.column(began)..=canvas.column(ended)].fill('█');
        }
        counts[0] += 1;
        counts[1] += u64::from(effect.effective);
        counts[2] += u64::from(effect.refused);
    }
    let drawn = kinds.into_iter().map(|(kind, (bar, [attempted, effective, refused]))| {
        let refused = if refused > 0 { format!(", {refused} refused") } else { String::new() };
        let bar: String = bar.into_iter().collect();
        row(kind, &bar, &format!("{attempted} drawn, {effective} effective{refused}"))
    });
    drawn.collect()
}

/// Draws two rows: the success rate of outstanding operations, and the number of operations started.
fn clients(world: &World, canvas: &Canvas) -> [Row; 2] {
    let mut columns: Vec<Vec<_>> = (0..canvas.columns).map(|_| Vec::new()).collect();
    for operation in world.history() {
        columns[canvas.column(operation.start)].push(operation);
    }
    let classes: Vec<Classes> = columns.into_iter().map(Classes::of).collect();
    let most = classes.iter().map(Classes::total).max().unwrap_or(0);
    let level = |part: u64, whole: u64| {
        let top = LEVELS.len() as u64 - 1;
        LEVELS[(part * top).div_ceil(whole.max(1)).min(top) as usize]
    };
    let awaited = series::awaited(world.history(), canvas.columns, |operation| {
        canvas.column(operation.start)..=canvas.column(stats::waited_until(world, operation))
    });
    let drawn = |classes: &[Classes], of: &dyn Fn(&Classes) -> char| -> String {
        classes.iter().map(|classes| if classes.total() == 0 { ' ' } else { of(classes) }).collect()
    };
    // A column shows a full block only if all its operations succeeded, so even a single failure is visible.
    let available = drawn(&awaited, &|classes| match classes.availability() {
        Some(10_000) => '█',
        _ => level(classes.ok, classes.total()).min('▇'),
    });
    let busy = drawn(&classes, &|classes| level(classes.total(), most));
    let per_second =
        u128::from(most) * canvas.columns as u128 * 1_000_000_000 / u128::from(canvas.end.0.max(1));
    [
        row("available", &available, "█ all succeeded, ▇ or lower: some failed"),
        row("operations", &busy, &format!("█ {per_second}/s")),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_length_of_a_bar_is_proportional_to_its_duration() {
        let canvas = Canvas { end: Instant(60), columns: 60 };
        let bar = canvas.bar(Instant(10), Instant(19));
        assert_eq!(bar.chars().count(), canvas.columns);
        assert_eq!(bar.chars().filter(|&mark| mark == '█').count(), 10);
        assert_eq!(bar.chars().position(|mark| mark == '█'), Some(10));
        assert!(canvas.bar(Instant(60), Instant(99)).ends_with("·█"));
    }
}
