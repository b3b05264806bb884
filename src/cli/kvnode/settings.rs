//! The command-line arguments that select a node's configuration, and the `kvnode config` subcommands.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::ExitCode;
use std::string::{String, ToString};
use std::vec::Vec;
use std::{env, eprintln, format, fs};

use clap::{Args, Subcommand};
use serde_json::{Value, json};
use tracing::{info, warn};

use crate::cli::BAD_INPUT;
use crate::file::Problem;
use crate::real::config::environment::{self, Environment};
use crate::real::config::explain::{Setting, explain};
use crate::real::config::{self, Overrides};

/// The name that error messages give to the settings from environment variables.
const ENVIRONMENT: &str = "the environment";

#[derive(Debug, Args)]
pub struct Settings {
    /// The configuration file (TOML). Environment variables such as KVNODE_CLUSTER and KVNODE_SEEDS override its
    /// settings [default: the file named by KVNODE_CONFIG, if any].
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// The data directory. Overrides the file and the environment.
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// The address to listen on for clients. Overrides the file and the environment.
    #[arg(long, value_name = "IP:PORT", value_parser = listen)]
    listen_client: Option<SocketAddr>,
    /// The address to listen on for peers. Overrides the file and the environment.
    #[arg(long, value_name = "IP:PORT", value_parser = listen)]
    listen_peer: Option<SocketAddr>,
    /// The address of a seed node. Overrides the file and the environment. Can be repeated.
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
        let path = path
            .or_else(|| env::var_os(environment::CONFIG).filter(|path| !path.is_empty()).map(PathBuf::from));
        let file = path.as_ref().map(|path| path.display().to_string());
        let text = path.map(fs::read_to_string).transpose().map_err(|error| {
            let (name, variable) = (file.as_deref().unwrap_or_default(), environment::CONFIG);
            format!("kvnode: {name}: {error}; --config or {variable} must name a readable configuration file")
        })?;
        let text = text.unwrap_or_default();
        let environment = from_environment(file.as_deref(), &text)?;
        let overrides =
            Overrides { data, client: listen_client, peer: listen_peer, seeds: seed, environment };
        let variables = &overrides.environment.text;
        read(&text, &overrides).map_err(|problem| match (problem.in_overlay(&text), file) {
            (Some(problem), _) => problem.render(ENVIRONMENT, variables),
            (None, Some(file)) if problem.span.is_some() || variables.is_empty() => {
                problem.render(&file, &text)
            }
            (None, Some(file)) => problem.render(&format!("{file} or {ENVIRONMENT}"), &text),
            (None, None) => problem.render(ENVIRONMENT, &text),
        })
    }
}

/// Returns the settings from the environment. `file` is the name of the configuration file, and `text` is its contents.
fn from_environment(file: Option<&str>, text: &str) -> Result<Environment, String> {
    let found = Environment::of(environment::variables()).map_err(|error| format!("kvnode: {error}"))?;
    for variable in found.unknown.iter().filter(|variable| !environment::is_referenced(variable, text)) {
        let complaint = format!(
            "no setting matches the environment variable {variable}; `kvnode config explain` lists the settings"
        );
        if environment::restricts_access(variable) {
            return Err(format!("kvnode: {complaint}"));
        }
        warn!("{complaint}");
    }
    if let Some(file) = file.filter(|_| !found.sources.is_empty()) {
        let variables: Vec<&str> = found.sources.values().map(String::as_str).collect();
        info!("these environment variables take precedence over {file}: {}", variables.join(", "));
    }
    Ok(found)
}

/// Runs a `kvnode config` subcommand, prints the result and returns the exit code.
#[allow(clippy::print_stdout, reason = "the answer is the command's output")]
pub fn answer(question: Question) -> ExitCode {
    let (Shown { given, json }, all) = match question {
        Question::Check(shown) => (shown, false),
        Question::Explain(shown) => (shown, true),
    };
    match Settings::from(given).load(explain) {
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
