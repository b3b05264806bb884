//! The command-line arguments that select a node's configuration, and the `kvnode config` subcommands.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::ExitCode;
use std::string::{String, ToString};
use std::vec::Vec;
use std::{env, eprintln, format, fs};

use clap::{Args, Subcommand};
use serde_json::{Value, json};
use tracing::warn;

use crate::cli::BAD_INPUT;
use crate::file::Problem;
use crate::real::config::environment::Environment;
use crate::real::config::explain::{Setting, explain};
use crate::real::config::{self, Overrides};

#[derive(Debug, Args)]
pub struct Settings {
    /// The configuration file (TOML) [default: the environment variables KVNODE_CLUSTER, KVNODE_SEEDS and so on].
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// The data directory. Overrides the configuration file.
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// The address to listen on for clients. Overrides the configuration file.
    #[arg(long, value_name = "IP:PORT", value_parser = listen)]
    listen_client: Option<SocketAddr>,
    /// The address to listen on for peers. Overrides the configuration file.
    #[arg(long, value_name = "IP:PORT", value_parser = listen)]
    listen_peer: Option<SocketAddr>,
    /// The address of a seed node. Overrides the configuration file. Can be repeated.
    #[arg(long, value_name = "HOST:PORT", value_parser = host)]
    seed: Vec<String>,
}

/// The configuration arguments for commands that also accept the configuration file as a positional argument.
#[derive(Debug, Args)]
pub struct Given {
    /// The configuration file; equivalent to --config FILE.
    #[arg(value_name = "FILE", conflicts_with = "config")]
    file: Option<PathBuf>,
    #[command(flatten)]
    settings: Settings,
}

impl From<Given> for Settings {
    fn from(Given { file, settings }: Given) -> Settings {
        Settings { config: file.or(settings.config), ..settings }
    }
}

#[derive(Debug, Subcommand)]
pub enum Question {
    /// Validate a configuration without starting a node. Exits with code 2 if it is invalid.
    Check(Shown),
    /// List the effective settings and their sources. Sensitive values are redacted.
    Explain(Shown),
}

#[derive(Debug, Args)]
pub struct Shown {
    #[command(flatten)]
    given: Given,
    /// Print JSON instead of text.
    #[arg(long)]
    json: bool,
}

pub fn host(text: &str) -> Result<String, &'static str> {
    if config::is_host(text) {
        Ok(text.into())
    } else {
        Err("expected a host and a port, such as node1:7379")
    }
}

fn listen(text: &str) -> Result<SocketAddr, &'static str> {
    config::listen_address(text).ok_or("expected an IP address and port, such as 127.0.0.1:6379")
}

impl Settings {
    /// Passes the configuration text and the overrides to `read`. Returns an error message if the configuration cannot
    /// be read or is invalid.
    pub fn load<T>(self, read: impl Fn(&str, &Overrides) -> Result<T, Problem>) -> Result<T, String> {
        let Settings { config: path, data, listen_client, listen_peer, seed } = self;
        let overrides = Overrides { data, client: listen_client, peer: listen_peer, seeds: seed };
        let (name, text) = match path {
            Some(path) => {
                let name = path.display().to_string();
                let text = fs::read_to_string(path).map_err(|error| format!("kvnode: {name}: {error}"))?;
                (name, text)
            }
            None => ("the environment".into(), from_environment()),
        };
        read(&text, &overrides).map_err(|problem| problem.render(&name, &text))
    }
}

/// Returns the settings from the environment in configuration-file format.
fn from_environment() -> String {
    let variables = env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)));
    let Environment { text, unknown } = Environment::of(variables);
    unknown.iter().for_each(|variable| warn!("no setting matches the environment variable {variable}"));
    text
}

/// Runs a `kvnode config` subcommand, prints the result and returns the exit code.
#[allow(clippy::print_stdout, reason = "the answer is the command's output")]
pub fn answer(question: Question) -> ExitCode {
    let (Shown { given, json }, all) = match question {
        Question::Check(shown) => (shown, false),
        Question::Explain(shown) => (shown, true),
    };
    let settings = Settings::from(given);
    let is_file = settings.config.is_some();
    let explain = |text: &str, overrides: &Overrides| {
        let mut settings = explain(text, overrides)?;
        for setting in settings.iter_mut().filter(|setting| !is_file && setting.source == "file") {
            setting.source = "environment".into();
        }
        Ok(settings)
    };
    match settings.load(explain) {
        Ok(settings) if json && all => say!("{}", Value::from_iter(settings.iter().map(object))),
        Ok(_) if json => say!("{}", json!({ "valid": true })),
        Ok(settings) if all => settings.iter().for_each(|setting| say!("{}", line(setting))),
        Ok(_) => say!("The configuration is valid."),
        Err(report) if json => {
            say!("{}", json!({ "valid": false, "report": report }));
            return ExitCode::from(BAD_INPUT);
        }
        Err(report) => {
            eprintln!("{report}");
            return ExitCode::from(BAD_INPUT);
        }
    }
    ExitCode::SUCCESS
}

fn object(setting: &Setting) -> Value {
    json!({ "name": setting.name, "value": setting.value, "source": setting.source })
}

fn line(setting: &Setting) -> String {
    let Setting { name, value, source } = setting;
    format!("{name:<24}  {value:<32}  {source}")
}
