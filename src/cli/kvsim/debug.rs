//! `kvsim debug`: an interactive prompt for stepping forwards and backwards through a run.

use std::io::{self, IsTerminal};
use std::string::String;
use std::sync::atomic::Ordering;
use std::vec::Vec;
use std::{eprintln, format};

use rustyline::completion::{Completer, Pair};
use rustyline::error::ReadlineError;
use rustyline::highlight::Highlighter;
use rustyline::hint::Hinter;
use rustyline::history::DefaultHistory;
use rustyline::validate::Validator;
use rustyline::{Context, Editor, Helper};
use serde_json::json;
use signal_hook::consts::SIGINT;
use signal_hook::flag;

use super::typed::Debug;
use super::{load, terminal};
use crate::sim::debug::command::Debugger;
use crate::sim::debug::complete::Vocabulary;
use crate::sim::debug::session::Session;
use crate::sim::debug::{Reply, address};
use crate::sim::report::wrap;

/// The exit code when a scripted command fails.
const FAILED: u8 = 1;

pub(super) fn debug(typed: &Debug) -> Result<u8, String> {
    let loaded = load::subject(&typed.subject)?;
    let seed = loaded.seed(typed.seed).ok_or_else(|| {
        let path = loaded.argument();
        format!("kvsim: which run do you want to debug? Add its seed: kvsim debug {path} --seed 42")
    })?;
    let mut debugger = open(&loaded, seed, typed.at.as_deref())?;
    if typed.execute.is_empty() && io::stdin().is_terminal() {
        return prompt(&mut debugger).map(|()| 0).map_err(|error| format!("kvsim: {error}"));
    }
    // A program may wait for each answer before it sends its next command, so lines are read one at a time.
    let input = typed.execute.is_empty().then(|| io::stdin().lines());
    for line in typed.execute.iter().cloned().map(Ok).chain(input.into_iter().flatten()) {
        for command in commands(&line.map_err(|error| format!("kvsim: {error}"))?) {
            if is_quit(command) {
                return Ok(0);
            }
            if let Err(error) = execute(&mut debugger, command, typed.json) {
                eprintln!("kvsim: {command}: {error}");
                return Ok(FAILED);
            }
        }
    }
    Ok(0)
}

/// Opens a run at the address `at`, or else at its beginning.
pub(super) fn open(loaded: &load::Loaded, seed: u64, at: Option<&str>) -> Result<Debugger, String> {
    let loaded = loaded.for_seed(seed)?;
    let session = Session::new(loaded.scenario.clone(), seed);
    let opening = format!("kvsim debug {}", loaded.arguments(seed));
    let mut debugger =
        Debugger { session, text: loaded.text.clone(), opening, width: terminal::width(), target: None };
    for command in at.into_iter().flat_map(address::commands) {
        debugger.obey(&command).map_err(|error| format!("kvsim: --at: {error}"))?;
    }
    Ok(debugger)
}

/// Runs one command of a script and prints its answer.
pub(super) fn execute(debugger: &mut Debugger, command: &str, json: bool) -> Result<(), String> {
    let answer = debugger.obey(command);
    if json {
        let world = debugger.session.world();
        let (reply, error) = (answer.as_ref().ok(), answer.as_ref().err());
        let (event, at_ns) = (world.events(), world.now().0);
        let object = json!({
            "command": command, "event": event, "at_ns": at_ns, "address": address::of(&debugger.session),
            "data": reply.map(|reply| &reply.data), "text": reply.map(|reply| &reply.text), "error": error,
        });
        say!("{object}");
    } else if let Ok(Reply { text, .. }) = &answer {
        terminal::show(&format!("> {command}\n{text}"));
    }
    answer.map(drop)
}

fn commands(line: &str) -> impl Iterator<Item = &str> {
    line.split(';').map(str::trim).filter(|command| !command.is_empty())
}

fn is_quit(command: &str) -> bool {
    matches!(command, "quit" | "exit" | "q")
}

/// Reads commands from a terminal until the user quits.
fn prompt(debugger: &mut Debugger) -> Result<(), ReadlineError> {
    let mut editor: Editor<Words, DefaultHistory> = Editor::new()?;
    let interrupt = debugger.session.interrupt.clone();
    // A second Ctrl-C ends the program if the command has not reacted to the first.
    flag::register_conditional_default(SIGINT, interrupt.clone())?;
    flag::register(SIGINT, interrupt.clone())?;
    say!("`help` lists all commands. Ctrl-C interrupts a command, and Ctrl-D quits.");
    show_wrapped(&debugger.place().text);
    loop {
        editor.set_helper(Some(Words(Vocabulary::of(debugger.session.world()))));
        let line = match editor.readline(&format!("#{}> ", debugger.session.events())) {
            Ok(line) => line,
            Err(ReadlineError::Interrupted) => continue,
            Err(ReadlineError::Eof) => return Ok(()),
            Err(error) => return Err(error),
        };
        editor.add_history_entry(&line)?;
        interrupt.store(false, Ordering::Relaxed);
        let obey = |command| debugger.obey(command).map(|reply| show_wrapped(&reply.text));
        if let Err(error) = commands(&line).take_while(|command| !is_quit(command)).try_for_each(obey) {
            show_wrapped(&error);
        } else if commands(&line).any(is_quit) {
            return Ok(());
        }
    }
}

/// Wraps an answer to the terminal. Shell commands stay whole, so that they can be copied.
fn show_wrapped(text: &str) {
    let width = terminal::width();
    let wrapped = |line: &str| {
        if line.contains("kvsim ") { format!("{line}\n") } else { wrap::lines(&format!("{line}\n"), width) }
    };
    terminal::show(&text.lines().map(wrapped).collect::<String>());
}

/// Provides completion at the prompt.
struct Words(Vocabulary);

impl Completer for Words {
    type Candidate = Pair;

    fn complete(&self, line: &str, end: usize, _: &Context) -> rustyline::Result<(usize, Vec<Pair>)> {
        let (start, words) = self.0.complete(&line[..end]);
        let pair = |word: String| Pair { replacement: format!("{word} "), display: word };
        Ok((start, words.into_iter().map(pair).collect()))
    }
}

impl Hinter for Words {
    type Hint = String;
}

impl Highlighter for Words {}

impl Validator for Words {}

impl Helper for Words {}
