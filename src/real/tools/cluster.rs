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
use crate::real::tools::inquiry::{ask, is_refusal};
use crate::real::tools::remote::Remote;

const STATUS: &str = "KV.CLUSTER STATUS";
/// How long a command waits for the members to agree on the requested change.
const DECISION: Duration = Duration::from_secs(10);
const OVERTAKEN: &str = "another change took effect first or a member went down, so the requested change was \
                         withdrawn: check `kvnode cluster status`, and repeat the command if it is still needed";
const UNKNOWN: &str = "the node has stopped answering or restarted, but the change may still take effect: check \
                       `kvnode cluster status` before you order another";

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
    let reply = if matches!(task, Task::Change(_)) { order(node, &line, ask)? } else { ask(&line)? };
    Ok(if json { reply.to_string() } else { addressed(&render(task, &reply), node) })
}

/// Orders a change, waits until the members have agreed on it, and returns its plan.
fn order(node: &Remote, line: &str, ask: impl Fn(&str) -> io::Result<Value>) -> io::Result<Value> {
    let failed = |why| io::Error::other(format!("{node}: {why}"));
    // A node that cannot be reached at all fails here, so any later silence leaves the outcome open.
    let asked = ask(STATUS)?;
    let plan = ask(line).map_err(|error| if is_refusal(&error) { error } else { failed(UNKNOWN) })?;
    let began = Instant::now();
    loop {
        match ask(STATUS) {
            Ok(status) if status["pending"] != true && is_carried_out(&plan, &status) => return Ok(plan),
            // Once a member has been removed, another member of its process answers, and may not know that yet.
            Ok(status) if status["pending"] != true && status["node"] == asked["node"] => {
                // A restart erases the order, but the members complete a change that one of them has voted for.
                return Err(failed(if status["generation"] == asked["generation"] {
                    OVERTAKEN
                } else {
                    UNKNOWN
                }));
            }
            _ if began.elapsed() < DECISION => thread::sleep(DECISION / 50),
            Ok(_) => return Err(failed(PENDING)),
            Err(_) => return Err(failed(UNKNOWN)),
        }
    }
}

/// Returns whether the members and the number of replicas in `status` are those that `plan` has ordered.
pub fn is_carried_out(plan: &Value, status: &Value) -> bool {
    let is_member = |node: &Value| {
        list(&status["members"]).iter().any(|it| it["node"] == *node && !it["slots"].is_null())
    };
    // A plan that only updates the members' descriptions shows in nothing but the layout's version.
    let has_edits = !list(&plan["added"]).is_empty() || !list(&plan["removed"]).is_empty();
    (has_edits || status["layout"].as_u64() >= plan["layout"].as_u64())
        && list(&plan["added"]).iter().all(is_member)
        && !list(&plan["removed"]).iter().any(is_member)
        && (plan["replicas_wanted"].is_null() || plan["replicas_wanted"] == status["replicas"])
}

/// Adds `--node` and the TLS options to each suggested command, so that the operator can paste it.
fn addressed(text: &str, node: &Remote) -> String {
    let lines = text.split('\n').map(|line| match line.starts_with("    kvnode cluster ") {
        true => format!("{line} {}", node.options()),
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

#[cfg(test)]
mod tests {
    use core::cell::Cell;
    use std::net::SocketAddr;

    use serde_json::json;

    use super::*;

    /// Orders a change through a node that is silent for the request with the number `silent`.
    fn order_with_silence(silent: u32) -> Result<Value, String> {
        let asked = Cell::new(0);
        let ask = |_: &str| match asked.replace(asked.get() + 1) == silent {
            true => Err(io::Error::new(io::ErrorKind::TimedOut, "timed out")),
            false => Ok(json!({})),
        };
        let node = Remote::from(SocketAddr::from(([127, 0, 0, 1], 1)));
        order(&node, "KV.CLUSTER UPDATE", ask).map_err(|error| error.to_string())
    }

    #[test]
    fn another_member_of_the_process_gets_time_to_learn_of_the_change() {
        let outcome = |answering| {
            let status = |node, slots| json!({ "node": node, "members": [{ "node": "a", "slots": slots }] });
            let plan = json!({ "removed": ["a"] });
            let replies = [status("a", Some(1)), plan, status(answering, Some(1)), status(answering, None)];
            let asked = Cell::new(0);
            let ask = |_: &str| Ok(replies[asked.replace(asked.get() + 1)].clone());
            order(&Remote::from(SocketAddr::from(([127, 0, 0, 1], 1))), "KV.CLUSTER REMOVE a", ask).is_ok()
        };
        assert_eq!(["a", "b"].map(outcome), [false, true]);
    }

    #[test]
    fn an_order_that_a_restart_has_erased_may_still_take_effect() {
        let outcome = |generation| {
            let replies =
                [json!({ "generation": 1 }), json!({ "layout": 2 }), json!({ "generation": generation })];
            let asked = Cell::new(0);
            let ask = |_: &str| Ok(replies[asked.replace(asked.get() + 1)].clone());
            let node = Remote::from(SocketAddr::from(([127, 0, 0, 1], 1)));
            order(&node, "KV.CLUSTER UPDATE", ask).map_err(|error| error.to_string())
        };
        assert_eq!([1, 2].map(outcome), [OVERTAKEN, UNKNOWN].map(|why| Err(format!("127.0.0.1:1: {why}"))));
    }

    #[test]
    fn a_commit_is_carried_out_only_once_its_layout_exists() {
        let is_done = |layout| is_carried_out(&json!({ "layout": 3 }), &json!({ "layout": layout }));
        assert_eq!([2, 3].map(is_done), [false, true]);
    }

    #[test]
    fn only_an_unanswered_order_has_an_unknown_outcome() {
        assert_eq!(order_with_silence(0), Err("timed out".into()));
        assert_eq!(order_with_silence(1), Err(format!("127.0.0.1:1: {UNKNOWN}")));
        assert_eq!(order_with_silence(2), Ok(json!({})));
    }
}
