//! `kvnode cluster`: shows and changes the membership of a running cluster via any of its nodes.

mod change;
mod fields;
mod health;
mod plan;
mod status;

use std::format;
use std::io;
use std::string::{String, ToString};
use std::thread;
use std::time::{Duration, Instant};
use std::vec::Vec;

use serde_json::Value;

use crate::real::tools::cluster::fields::list;
use crate::real::tools::cluster::plan::plan;
use crate::real::tools::cluster::status::{PENDING, status};
use crate::real::tools::inquiry::ask;
use crate::real::tools::remote::Remote;

const STATUS: &str = "KV.CLUSTER STATUS";
/// How long a command waits for the members to agree on the requested change.
const DECISION: Duration = Duration::from_secs(10);
const OVERTAKEN: &str = "another change took effect first, so the requested change was withdrawn: check \
                         `kvnode cluster status`, and repeat the command if the change is still needed";

/// A `kvnode cluster` subcommand.
#[derive(Clone, Debug)]
pub enum Task {
    Status,
    /// Show which data a change would move, without applying the change. The string specifies the change in
    /// `KV.CLUSTER` syntax, for example `REMOVE n3`.
    Plan(String),
    Change(String),
}

/// Runs `task` via `node` and returns the text to print.
pub fn run(node: &Remote, task: &Task, json: bool) -> io::Result<String> {
    let line = match task {
        Task::Status => String::from(STATUS),
        Task::Plan(change) => format!("KV.CLUSTER PLAN {change}"),
        Task::Change(change) => format!("KV.CLUSTER {change}"),
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let ask = |line: &str| -> io::Result<Value> {
        let reply = runtime.block_on(ask(node, line))?;
        serde_json::from_str(&reply).map_err(io::Error::other)
    };
    let reply = ask(&line)?;
    if matches!(task, Task::Change(_)) {
        let began = Instant::now();
        let mut status = ask(STATUS)?;
        while status["pending"] == true && began.elapsed() < DECISION {
            thread::sleep(DECISION / 50);
            status = ask(STATUS)?;
        }
        if status["pending"] == true || !is_carried_out(&reply, &status) {
            let why = if status["pending"] == true { PENDING } else { OVERTAKEN };
            return Err(io::Error::other(format!("{node}: {why}")));
        }
    }
    Ok(if json { reply.to_string() } else { addressed(&render(task, &reply), node) })
}

/// Returns whether the members and the number of replicas in `status` are those that `plan` has ordered.
pub fn is_carried_out(plan: &Value, status: &Value) -> bool {
    let is_member = |node: &Value| {
        list(&status["members"]).iter().any(|it| it["node"] == *node && !it["slots"].is_null())
    };
    list(&plan["added"]).iter().all(is_member)
        && !list(&plan["removed"]).iter().any(is_member)
        && (plan["replicas_wanted"].is_null() || plan["replicas_wanted"] == status["replicas"])
}

/// Adds `--node` to each suggested command, so that the operator can paste it.
fn addressed(text: &str, node: &Remote) -> String {
    let lines = text.split('\n').map(|line| match line.starts_with("    kvnode cluster ") {
        true => format!("{line} --node {node}"),
        false => line.into(),
    });
    lines.collect::<Vec<_>>().join("\n")
}

/// Puts a node's reply to `task` into words.
pub fn render(task: &Task, reply: &Value) -> String {
    match task {
        Task::Status => status(reply),
        _ if reply["withdraws"] == true => {
            "`abort` withdraws the pending change, unless members have already voted for it.".into()
        }
        Task::Plan(_) => plan(reply),
        Task::Change(_) => format!("{}\nRun `kvnode cluster status` to see progress.", plan(reply)),
    }
}
