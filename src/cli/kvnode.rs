//! `kvnode`: the command-line interface for a real node.

mod bench;
mod cluster;
mod settings;

use std::io::{IsTerminal, Write};
use std::path::PathBuf;
use std::process::ExitCode;
use std::string::String;
use std::sync::OnceLock;
use std::vec::Vec;
use std::{env, format, io};

use clap::{Args, Parser, Subcommand};
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::fmt;
use tracing_subscriber::fmt::writer::BoxMakeWriter;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

use crate::cli::kvnode::bench::Bench;
use crate::cli::kvnode::cluster::Cluster;
use crate::cli::kvnode::settings::{Given, Question, Settings, host};
use crate::cli::{BAD_INPUT, conclude};
use crate::real::config;
use crate::real::host::log::LogWriter;
use crate::real::host::{serve, signal};
use crate::real::peers::secret::Secret;
use crate::real::tools::backup;
use crate::real::tools::bench as load;
use crate::real::tools::data;
use crate::real::tools::dev::{self, Plan};
use crate::real::tools::remote::Tls;
use crate::real::tools::restore;
use crate::real::tools::top::{self, Show};

/// The exit code for every failure other than invalid input.
const FAILED: u8 = 1;

/// A node in a Dynamo-style replicated key-value store that serves Redis clients.
#[derive(Debug, Parser)]
#[command(name = "kvnode", version, arg_required_else_help = true)]
struct Typed {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run a single node.
    Serve(Serve),
    /// Run a small local cluster to experiment with.
    Dev(Dev),
    /// Show or change the members of a running cluster.
    ///
    /// If the node requires a password, set the KVNODE_PASSWORD environment variable (and KVNODE_USER for users other
    /// than `default`).
    Cluster(Cluster),
    /// Monitor requests, latencies, queues and repairs on each node of a running cluster.
    ///
    /// If the node requires a password, set the KVNODE_PASSWORD environment variable (and KVNODE_USER for users other
    /// than `default`).
    Top(Top),
    /// Measure the throughput and latency of a running cluster, or of any Redis-compatible server.
    ///
    /// If the mix includes reads, this command first writes all keys (`bench:000000000000` and so on). It never deletes
    /// them. If the node requires a password, set the KVNODE_PASSWORD environment variable (and KVNODE_USER for
    /// users other than `default`).
    Bench(Bench),
    /// Back up a running node and verify the backup.
    ///
    /// Run this command on the node's machine, as a user with read access to the node's files. If the node requires a
    /// password, set the KVNODE_PASSWORD environment variable (and KVNODE_USER for users other than `default`).
    Backup(Backup),
    /// Restore a backup into a node's data directory before starting the node.
    Restore(Restore),
    /// Generate a random shared secret for a cluster's nodes.
    Secret,
    /// Check or explain a node's configuration.
    #[command(subcommand)]
    Config(Question),
    /// Inspect a backup or a stopped node's data directory without modifying it.
    #[command(subcommand)]
    Data(Data),
}

#[derive(Debug, Args)]
struct Serve {
    #[command(flatten)]
    given: Given,
    /// Shut down cleanly when standard input is closed, so that the node does not outlive its parent process.
    #[arg(long)]
    until_eof: bool,
}

#[derive(Debug, Args)]
struct Dev {
    /// The number of nodes.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u16).range(1..=50))]
    nodes: u16,
    /// Store data in this directory and keep it on exit [default: a temporary directory, removed on exit].
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// The first client port; peer ports are 1000 higher, and HTTP ports 2000 higher [default: any free ports].
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..=63_000))]
    base_port: Option<u16>,
}

#[derive(Debug, Args)]
struct Top {
    /// The host and client port of any node in the cluster.
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:6379", value_parser = host)]
    node: String,
    #[command(flatten)]
    tls: Tls,
    /// Print a single snapshot and exit.
    #[arg(long)]
    once: bool,
    /// Print a single JSON object and exit.
    #[arg(long)]
    json: bool,
}

#[derive(Debug, Args)]
struct Backup {
    /// The backup directory, which must be new or empty. If it is on the same file system as the node's data, the
    /// backup consists mostly of hard links.
    #[arg(value_name = "DIR")]
    target: PathBuf,
    /// Copy damaged tables as they are, and accept a member's lost directory or layout files, instead of failing. Use
    /// this if no other replica can repair the damage.
    #[arg(long)]
    salvage: bool,
    /// The node's host and client port.
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:6379", value_parser = host)]
    node: String,
    #[command(flatten)]
    tls: Tls,
    /// Print a single JSON object instead of text.
    #[arg(long)]
    json: bool,
}

#[derive(Debug, Args)]
struct Restore {
    /// The backup directory.
    #[arg(value_name = "DIR")]
    backup: PathBuf,
    /// Refuse the backup unless it was taken under this layout, with no change in progress. When you restore a whole
    /// cluster, pass the same number on every node. `kvnode backup` prints the number.
    #[arg(long, value_name = "NUMBER")]
    layout: Option<u32>,
    /// Confirm that no other node has newer data, so that this node need not wait for one. Required if the backup was
    /// taken while this node was alone.
    #[arg(long)]
    whole_cluster: bool,
    /// Accept damaged tables. The node serves all keys that the damage does not affect.
    #[arg(long)]
    salvage: bool,
    #[command(flatten)]
    settings: Settings,
    /// Print a single JSON object instead of text.
    #[arg(long)]
    json: bool,
}

#[derive(Debug, Subcommand)]
enum Data {
    /// Verify all checksums. Exits with code 1 if anything is corrupt.
    Verify(Folder),
    /// List files with their levels, sizes and key ranges.
    Dump(Folder),
}

#[derive(Debug, Args)]
struct Folder {
    /// The data directory.
    #[arg(value_name = "DIR")]
    path: PathBuf,
    /// Print a single JSON object instead of text.
    #[arg(long)]
    json: bool,
}

/// Returns the log filter that `text`, the value of `KVNODE_LOG`, specifies.
fn log_filter(text: &str) -> Result<Targets, String> {
    // A level in `text` overrides the default.
    let items = ["info"].into_iter().chain(text.split(',').map(str::trim)).filter(|item| !item.is_empty());
    // `Targets` would take a misspelled level for the name of a module.
    let is_valid = |item: &str| item.contains(['=', ':']) || item.parse::<LevelFilter>().is_ok();
    let is_meant = items.clone().all(is_valid);
    items.collect::<Vec<_>>().join(",").parse().ok().filter(|_| is_meant).ok_or_else(|| {
        format!(
            "kvnode: KVNODE_LOG={text}: expected a level (error, warn, info, debug, trace or off), or a list of \
             modules with their levels, such as info,kvsim::real::peers=debug"
        )
    })
}

/// Only a node has a log thread, because only a node must keep working, or exit, while standard error is blocked.
static LOG: OnceLock<LogWriter> = OnceLock::new();

/// Writes a line to standard error. A failure is ignored, because there is nowhere to report it.
fn complain(text: &str) {
    let line = format!("{text}\n");
    let _unreported = match LOG.get() {
        Some(mut log) => log.write_all(line.as_bytes()),
        None => io::stderr().write_all(line.as_bytes()),
    };
}

/// Runs `kvnode` with the process's command-line arguments.
pub fn main() -> ExitCode {
    // If the arguments are invalid, the process exits here with code 2.
    let typed = Typed::parse();
    // A node that cannot start a thread soon says so.
    let is_node = matches!(typed.command, Command::Serve(_));
    let log = is_node.then(|| LogWriter::spawn(io::stderr())).and_then(Result::ok);
    let log = log.map(|log| LOG.get_or_init(|| log));
    match log_filter(&env::var(config::environment::LOG).unwrap_or_default()) {
        Ok(filter) => {
            let sink =
                log.map_or_else(|| BoxMakeWriter::new(io::stderr), |log| BoxMakeWriter::new(move || log));
            let lines = fmt::layer().with_writer(sink).with_ansi(io::stderr().is_terminal());
            // Reporting a failed write would panic once the terminal has been closed.
            let lines = lines.log_internal_errors(false);
            tracing_subscriber::registry().with(filter).with(lines).init();
        }
        Err(complaint) => return refuse(&complaint),
    }
    let code = match typed.command {
        Command::Serve(typed) => serve(typed),
        Command::Dev(typed) => {
            let Dev { nodes, data, base_port } = typed;
            finish(dev::run(&Plan { nodes, data, base_port }))
        }
        Command::Cluster(typed) => print(typed.run()),
        Command::Bench(typed) => print(typed.plan().and_then(|plan| load::run(&plan, typed.json))),
        Command::Top(Top { node, tls, once, json }) => {
            let show = match () {
                () if json => Show::Json,
                () if once => Show::Once,
                () => Show::Live,
            };
            finish(tls.remote(&node).and_then(|node| top::run(&node, show)))
        }
        Command::Backup(Backup { target, salvage, node, tls, json }) => {
            print(tls.remote(&node).and_then(|node| backup::run(&node, &target, salvage, json)))
        }
        Command::Restore(typed) => match typed.settings.load(config::read) {
            Ok(config) => print(restore::run(
                &typed.backup,
                &config,
                typed.layout,
                typed.whole_cluster,
                typed.salvage,
                typed.json,
            )),
            Err(report) => refuse(&report),
        },
        Command::Secret => secret(),
        Command::Config(question) => settings::answer(question),
        Command::Data(Data::Verify(folder)) => look(&folder, true),
        Command::Data(Data::Dump(folder)) => look(&folder, false),
    };
    if let Some(log) = log {
        log.finish();
    }
    conclude("kvnode", code)
}

fn serve(typed: Serve) -> ExitCode {
    match Settings::from(typed.given).load(config::read) {
        Ok(config) => match serve::run(&config, || signal::stop(typed.until_eof)) {
            // A duplicate that a supervisor kept restarting would take the original's place during its next restart.
            Err(error) if error.forbids_restart() => refuse(&format!("kvnode: {error}")),
            ended => finish(ended),
        },
        Err(report) => refuse(&report),
    }
}

/// Reports an invalid configuration.
fn refuse(report: &str) -> ExitCode {
    complain(report);
    ExitCode::from(BAD_INPUT)
}

/// Prints a command's result or error.
#[allow(clippy::print_stdout, reason = "the text is the command's output")]
fn print(result: io::Result<String>) -> ExitCode {
    finish(result.map(|text| say!("{}", text.trim_end())))
}

#[allow(clippy::print_stdout, reason = "the secret is the command's output")]
fn secret() -> ExitCode {
    finish(Secret::random().map(|secret| say!("{}", secret.text())))
}

#[allow(clippy::print_stdout, reason = "the report is the command's output")]
fn look(folder: &Folder, verify: bool) -> ExitCode {
    match data::look(&folder.path, verify, folder.json) {
        Ok(report) => {
            say!("{}", report.text.trim_end());
            if report.is_sound { ExitCode::SUCCESS } else { ExitCode::from(FAILED) }
        }
        Err(error) => finish(Err(std::format!("{}: {error}", folder.path.display()))),
    }
}

fn finish(result: Result<(), impl core::fmt::Display>) -> ExitCode {
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            complain(&format!("kvnode: {error}"));
            ExitCode::from(FAILED)
        }
    }
}

#[cfg(test)]
mod tests {
    use tracing::Level;

    use super::*;

    #[test]
    fn the_command_line_definition_is_valid() {
        <Typed as clap::CommandFactory>::command().debug_assert();
    }

    #[test]
    fn a_mistake_in_the_log_level_never_silences_the_log() {
        let warns =
            |text| log_filter(text).map(|filter| filter.would_enable("kvsim::real", &Level::WARN)).ok();
        assert_eq!(["", "debug ", "WARN", "off, kvsim=info", "other=debug"].map(warns), [Some(true); 5]);
        assert_eq!(["warning", "info,verbose", "kvsim=loud"].map(warns), [None; 3]);
        assert_eq!(warns("off"), Some(false));
    }
}
