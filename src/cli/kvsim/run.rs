//! `kvsim run`: runs one scenario with one seed.

use std::eprintln;
use std::format;
use std::fs;
use std::hash::{BuildHasher, Hasher, RandomState};
use std::io::{self, BufWriter, IsTerminal, Write};
use std::path::Path;
use std::string::String;
use std::time::Instant as RealInstant;
use std::vec::Vec;

use indicatif::{ProgressBar, ProgressStyle};

use super::record::Record;
use super::typed::{Effort, Run};
use super::watchdog::watch;
use super::{load, save, shrink, terminal};
use crate::sim::drive::narrate;
use crate::sim::drive::run::{self, Ended};
use crate::sim::judge::history;
use crate::sim::report::{Setting, json, page, text};
use crate::sim::scenario::Scenario;
use crate::sim::scenario::verdict::Verdict;
use crate::sim::world::World;

pub(super) fn run(typed: &Run) -> Result<u8, String> {
    let loaded = load::subject(&typed.subject)?;
    let seed = loaded.seed(typed.seed).unwrap_or_else(new_seed);
    let loaded = loaded.for_seed(seed)?;
    spare_scenario(typed, &loaded.text)?;
    let bar = progress_bar(&loaded.scenario);
    let began = RealInstant::now();
    let mut progress = |world: &World| bar.set_position(world.now().0 / 1_000_000);
    let (scenario, twin) = (loaded.scenario.clone(), typed.check_determinism);
    let mut lines = typed.events.as_deref().map(Lines::create).transpose()?;
    let ended = watch(&loaded, seed, || match &mut lines {
        None => run::run(scenario, seed, twin, &mut progress),
        Some(lines) => run::run_told(scenario, seed, twin, &mut progress, &mut |world| lines.tell(world)),
    });
    let setting = loaded.setting(&ended, began);
    bar.finish_and_clear();
    // A file that cannot be written must not cost the report, which may be the only record of a random seed.
    let written = write_files(typed, &loaded.text, &ended, &setting);
    let shrinks = typed.shrink && matches!(ended.verdict, Verdict::Safety | Verdict::Liveness);
    // Errors that occur after the run are printed but do not affect the exit code, which must reflect the verdict.
    let complain = |complaint: String| eprintln!("{complaint}");
    if typed.json {
        let search = || shrink::search(&loaded, &ended, &Effort::default()).map_err(complain).ok();
        let shrunk = shrinks.then(search).flatten().map(|(_, shrunk)| shrunk);
        say!("{}", json::render_with(&ended, &setting, shrunk));
    } else {
        if loaded.varies {
            let comment = loaded.text.lines().map_while(|line| line.strip_prefix("# "));
            say!("{}\n", comment.collect::<Vec<_>>().join("\n"));
        }
        let render = if typed.verbose { text::render } else { text::short };
        terminal::show(&render(&ended, &setting));
    }
    written.and(lines.map_or(Ok(()), Lines::end))?;
    if typed.check_determinism && ended.verdict != Verdict::Nondeterminism && !typed.json {
        say!("\ndeterministic: the run and its twin matched after every event");
    }
    if typed.save && ended.verdict != Verdict::Pass {
        let record = Record::new(&loaded, &ended);
        save::save(&loaded, &record).map_or_else(complain, |path| eprintln!("saved {}", path.display()));
    }
    if shrinks && !typed.json {
        shrink::shrink_run(&loaded, &ended, &Effort::default(), false).unwrap_or_else(complain);
    }
    Ok(ended.verdict.exit_code())
}

/// Returns an error if an output would replace the scenario's file. `text` is the scenario that `--out` saves.
fn spare_scenario(typed: &Run, text: &str) -> Result<(), String> {
    let Ok(input) = fs::canonicalize(&typed.subject.scenario) else { return Ok(()) };
    let copy = typed.out.as_ref().map(|folder| folder.join("scenario.toml"));
    let copy = copy.filter(|_| fs::read(&input).is_ok_and(|bytes| bytes != text.as_bytes()));
    let mut outputs = [&typed.html, &typed.events, &copy].into_iter().flatten();
    match outputs.find(|path| fs::canonicalize(path).is_ok_and(|path| path == input)) {
        Some(path) => {
            Err(format!("kvsim: {} is the scenario; choose another path for the output", path.display()))
        }
        None => Ok(()),
    }
}

/// Returns a random seed that is short enough to type easily (at most six digits).
fn new_seed() -> u64 {
    RandomState::new().build_hasher().finish() % 1_000_000
}

/// The `--events` file, which receives one line per event.
struct Lines<'a> {
    path: &'a Path,
    file: BufWriter<fs::File>,
    /// The result of the last write to the file. After the first error, nothing more is written, and the error is
    /// printed after the report.
    result: io::Result<()>,
}

impl Lines<'_> {
    fn create(path: &Path) -> Result<Lines<'_>, String> {
        let file = fs::File::create(path).map_err(|error| load::complain(path, &error))?;
        Ok(Lines { path, file: BufWriter::new(file), result: Ok(()) })
    }

    fn tell(&mut self, world: &World) {
        if self.result.is_ok()
            && let Some(line) = narrate::next(world)
        {
            self.result = writeln!(self.file, "{line}");
        }
    }

    fn end(mut self) -> Result<(), String> {
        self.result.and_then(|()| self.file.flush()).map_err(|error| load::complain(self.path, &error))
    }
}

/// Returns a progress bar that is drawn only if standard error is a terminal.
fn progress_bar(scenario: &Scenario) -> ProgressBar {
    if !io::stderr().is_terminal() {
        return ProgressBar::hidden();
    }
    let style = ProgressStyle::with_template("{msg} {wide_bar} {pos}/{len} ms simulated, {elapsed}");
    let style = style.unwrap_or_else(|_| ProgressStyle::default_bar());
    ProgressBar::new(scenario.duration.as_millis()).with_style(style).with_message(scenario.name.0.clone())
}

/// Writes the files that `--out` and `--html` ask for.
fn write_files(typed: &Run, scenario: &str, ended: &Ended, setting: &Setting) -> Result<(), String> {
    if let Some(folder) = &typed.out {
        write(folder, scenario, ended, setting).map_err(|error| load::complain(folder, &error))?;
    }
    if let Some(path) = &typed.html {
        fs::write(path, page::render(ended, setting)).map_err(|error| load::complain(path, &error))?;
    }
    Ok(())
}

fn write(folder: &Path, scenario: &str, ended: &Ended, setting: &Setting) -> io::Result<()> {
    fs::create_dir_all(folder)?;
    fs::write(folder.join("scenario.toml"), scenario)?;
    fs::write(folder.join("run.json"), json::render(ended, setting) + "\n")?;
    fs::write(folder.join("report.txt"), text::render(ended, setting))?;
    let mut lines = BufWriter::new(fs::File::create(folder.join("history.jsonl"))?);
    for operation in ended.judge.history(&ended.world).iter() {
        writeln!(lines, "{}", history::to_line(operation))?;
    }
    lines.flush()
}
