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
    /// The host and the client port of any node in the cluster.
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
    /// List the nodes, their state and their share of the data.
    Status,
    /// Make a node a member. Only needed with `join = "manual"`.
    Add(Subject),
    /// Remove a member. Its data moves to the other members.
    Remove {
        #[command(flatten)]
        subject: Subject,
        /// Remove the member even if it is down and has data that no other member has. This data is lost.
        #[arg(long)]
        force: bool,
    },
    /// Change the number of replicas of each key.
    Replicas {
        /// The new number of replicas, from 1 to 7.
        n: u8,
        /// Show what would move, without changing anything.
        #[arg(long)]
        plan: bool,
    },
    /// Show what several changes in one step would move, without changing anything.
    Plan(Edits),
    /// Make several changes in one step. This moves less data than one change after another.
    Commit(Edits),
    /// Undo the change in progress: return to the earlier members and number of replicas.
    Abort {
        /// Show the result, without changing anything.
        #[arg(long)]
        plan: bool,
    },
    /// Rescue a cluster that has lost half of its members or more for good.
    ///
    /// Writes that only the lost nodes had are lost, including changes to strong keys. Make sure that these nodes no
    /// longer run: if they are only cut off, everything that clients write to them is lost too.
    Force {
        /// All nodes that do not respond, as `status` prints them.
        #[arg(value_name = "NODE")]
        gone: Vec<String>,
        /// Show what would be lost, without changing anything.
        #[arg(long)]
        plan: bool,
    },
}

#[derive(Debug, Args)]
struct Subject {
    /// The identifier or the address of the node, as `status` prints it.
    #[arg(value_name = "NODE")]
    name: String,
    /// Show what would move, without changing anything.
    #[arg(long)]
    plan: bool,
}

#[derive(Debug, Args)]
#[group(required = true, multiple = true)]
struct Edits {
    /// Make this node a member. Can be repeated.
    #[arg(long, value_name = "NODE")]
    add: Vec<String>,
    /// Remove this member. Can be repeated.
    #[arg(long, value_name = "NODE")]
    remove: Vec<String>,
    /// Change the number of replicas of each key.
    #[arg(long, value_name = "N")]
    replicas: Option<u8>,
}

impl Edits {
    fn words(&self) -> String {
        let added = self.add.iter().map(|node| format!("ADD {node}"));
        let removed = self.remove.iter().map(|node| format!("REMOVE {node}"));
        added
            .chain(removed)
            .chain(self.replicas.map(|n| format!("REPLICAS {n}")))
            .collect::<Vec<_>>()
            .join(" ")
    }
}

impl Cluster {
    /// Carries out the command, and returns the text to print.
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
            Change::Abort { plan } => task(*plan, "ABORT".into()),
            Change::Force { gone, plan } => task(*plan, format!("FORCE {}", gone.join(" "))),
        };
        cluster::run(&self.tls.remote(&self.node)?, &task, self.json)
    }
}
