//! The arguments of `kvnode cluster`.

use std::string::String;
use std::vec::Vec;
use std::{format, io};

use clap::{Args, Subcommand};

use crate::cli::kvnode::settings::host;
use crate::real::tools::cluster::{self, Task};
use crate::real::tools::remote::Tls;

#[derive(Debug, Args)]
pub struct Cluster {
    /// The host and client port of any node in the cluster.
    #[arg(long, global = true, value_name = "HOST:PORT", default_value = "127.0.0.1:6379", value_parser = host)]
    node: String,
    #[command(flatten)]
    tls: Tls,
    /// Print JSON instead of text.
    #[arg(long, global = true)]
    json: bool,
    #[command(subcommand)]
    change: Change,
}

#[derive(Debug, Subcommand)]
enum Change {
    /// List each node with its state and its share of the data.
    Status,
    /// Add a node as a member. Only needed with `join = "manual"`.
    Add(Subject),
    /// Remove a member. Its data moves to the other members.
    Remove {
        #[command(flatten)]
        subject: Subject,
        /// Remove the member even if it is down and holds data that no other member has. That data will be lost.
        #[arg(long)]
        force: bool,
    },
    /// Change the number of replicas per key.
    Replicas {
        /// The new number of replicas, from 1 to 7.
        n: u8,
        /// Show what data would move, without changing anything.
        #[arg(long)]
        plan: bool,
    },
    /// Preview what data would move if several changes were made in one step.
    Plan(Edits),
    /// Apply several changes in one step. This moves less data than applying them one at a time.
    ///
    /// An added node takes over the slots of a removed one. The step also applies any change to a member's configured
    /// zone or capacity. Without options, it applies only those changes.
    Commit(Edits),
    /// Roll back the change in progress, restoring the previous membership and replica count.
    Abort {
        /// Proceed even if unresponsive new nodes may hold writes that no other node has.
        #[arg(long)]
        force: bool,
        /// Show the result without changing anything.
        #[arg(long)]
        plan: bool,
    },
    /// Recover a cluster that has permanently lost half or more of its members.
    ///
    /// Writes held only by the missing nodes are lost, including changes to strong keys. Make sure that those nodes are
    /// no longer running: if they are merely isolated by a partition, anything that clients write to them will be lost
    /// too.
    Force {
        /// The complete list of unresponsive nodes, as shown by `status`.
        #[arg(value_name = "NODE", value_parser = name)]
        gone: Vec<String>,
        /// Show what data would be lost, without changing anything.
        #[arg(long)]
        plan: bool,
    },
}

#[derive(Debug, Args)]
struct Subject {
    /// The node's ID or address, as listed by `status`.
    #[arg(value_name = "NODE", value_parser = name)]
    name: String,
    /// Show what data would move, without changing anything.
    #[arg(long)]
    plan: bool,
}

#[derive(Debug, Args)]
struct Edits {
    /// Add this node as a member. Can be repeated.
    #[arg(long, value_name = "NODE", value_parser = name)]
    add: Vec<String>,
    /// Remove this member. Can be repeated.
    #[arg(long, value_name = "NODE", value_parser = name)]
    remove: Vec<String>,
    /// Remove the members even if they are down and hold data that no other member has. That data will be lost.
    #[arg(long, requires = "remove")]
    force: bool,
    /// Change the number of replicas per key.
    #[arg(long, value_name = "N")]
    replicas: Option<u8>,
}

/// Parses a node's ID or address. It becomes one word of an inline command, so it must not start another.
fn name(text: &str) -> Result<String, &'static str> {
    match !text.is_empty() && text.chars().all(|it| it.is_ascii_graphic() && !"\"'".contains(it)) {
        true => Ok(text.into()),
        false => Err("give one node's ID or address, as listed by `status`, without spaces or quotes"),
    }
}

impl Edits {
    fn words(&self) -> String {
        let added = self.add.iter().map(|node| format!("ADD {node}"));
        let force = if self.force { " FORCE" } else { "" };
        let removed = self.remove.iter().map(|node| format!("REMOVE {node}{force}"));
        let words: Vec<_> =
            added.chain(removed).chain(self.replicas.map(|n| format!("REPLICAS {n}"))).collect();
        if words.is_empty() { "UPDATE".into() } else { words.join(" ") }
    }
}

impl Cluster {
    /// Runs the command and returns the text to print.
    pub fn run(&self) -> io::Result<String> {
        let task = |plan, change| if plan { Task::Plan(change) } else { Task::Change(change) };
        let task = match &self.change {
            Change::Status => Task::Status,
            Change::Add(subject) => task(subject.plan, format!("ADD {}", subject.name)),
            Change::Remove { subject, force } => {
                let force = if *force { " FORCE" } else { "" };
                task(subject.plan, format!("REMOVE {}{force}", subject.name))
            }
            Change::Replicas { n, plan } => task(*plan, format!("REPLICAS {n}")),
            Change::Plan(edits) => Task::Plan(edits.words()),
            Change::Commit(edits) => Task::Change(edits.words()),
            Change::Abort { force, plan } => task(*plan, if *force { "ABORT FORCE" } else { "ABORT" }.into()),
            Change::Force { gone, plan } => task(*plan, format!("FORCE {}", gone.join(" "))),
        };
        cluster::run(&self.tls.remote(&self.node)?, &task, self.json)
    }
}
