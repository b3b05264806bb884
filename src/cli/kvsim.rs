//! `kvsim`: the simulator's commands. Most commands have their own module.

mod certificate;
mod check;
mod ci;
mod compare;
mod coverage;
mod debug;
mod explain;
mod good;
mod ledger;
mod load;
mod merge;
mod parallel;
mod progress;
mod record;
mod replay;
mod run;
mod save;
mod scenarios;
mod shrink;
mod summary;
mod sweep;
mod terminal;
mod typed;
mod watchdog;

use std::eprintln;
use std::process::ExitCode;

use clap::Parser;

use self::typed::{Command, Typed};
use crate::cli::{BAD_INPUT, conclude};

/// Runs `kvsim` with the process's command-line arguments.
pub fn main() -> ExitCode {
    // If the arguments are invalid, the process exits here with code 2.
    let result = match Typed::parse().command {
        Command::Run(typed) => run::run(&typed),
        Command::Sweep(typed) => sweep::sweep(&typed.scenarios, typed.vary, &typed.seeds),
        Command::Swarm(typed) => sweep::sweep(&["swarm".into()], false, &typed),
        Command::Merge(typed) => merge::merge(&typed),
        Command::Shrink(typed) => shrink::shrink(&typed),
        Command::Explain(typed) => explain::explain(&typed),
        Command::Debug(typed) => debug::debug(&typed),
        Command::Replay(typed) => replay::replay(&typed),
        Command::Check(typed) => check::check(&typed),
        Command::New(typed) => scenarios::new(&typed),
        Command::List(typed) => scenarios::list(&typed),
        Command::Schema => scenarios::schema(),
    };
    match result {
        Ok(code) => conclude("kvsim", ExitCode::from(code)),
        Err(complaint) => {
            eprintln!("{complaint}");
            ExitCode::from(BAD_INPUT)
        }
    }
}
