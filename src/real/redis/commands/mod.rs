//! The command implementations. Each file covers one command family and defines that family's table and handlers.

use std::string::String;
use std::vec;
use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::few::Few;
use crate::base::limits::{EDITS_MAX, KEY_MAX};
use crate::causal::types::edit::{Edit, Update};
use crate::node::request::{Command, Outcome};
use crate::real::host::clock::wall;
use crate::real::redis::action::{Action, request};
use crate::real::redis::held::Content;
use crate::real::redis::keys::Touch;
use crate::real::redis::options::Taker;
use crate::real::redis::overwrite::long_edit;
use crate::real::redis::reply;
use crate::real::redis::resp::Value;
use crate::real::redis::shape::Shape;
use crate::real::redis::task::Task;

pub mod cluster;
pub mod connection;
pub mod expiry;
pub mod hashes;
mod idioms;
pub mod keys;
pub mod migration;
pub mod numbers;
pub mod own;
pub mod refused;
pub mod scans;
pub mod scripts;
pub mod server;
pub mod sets;
pub mod strings;

/// The compatibility note for commands that return the number of changed fields or keys.
const BOTH: &str = "The returned count comes from a single replica, which may be out of date unless the consistency \
                    is `quorum`. If two clients make the same change at the same moment, both replies can count it.";

fn edit(field: Option<&[u8]>, update: Update) -> Edit {
    Edit { field: field.map(Bytes::new), update }
}

/// Rejects an overlong field name. The node would reject it too, but without naming the cause.
fn check_field(name: &[u8]) -> Result<(), String> {
    if name.len() > KEY_MAX {
        return Err(std::format!("REJECTED a field name cannot exceed {KEY_MAX} bytes"));
    }
    Ok(())
}

/// Returns an action that applies `edits` to a key. Depending on `shape`, the reply is either `OK` or the result of the
/// edits. If the edits do not fit in one request, they are applied in several steps.
fn change(shape: Shape, key: &[u8], edits: Vec<Edit>) -> Action {
    if let Err(error) = edits.iter().filter_map(|edit| edit.field.as_deref()).try_for_each(check_field) {
        return Action::Reply(Value::Error(error));
    }
    if edits.len() <= EDITS_MAX {
        return Action::ask(shape, Few::one(request(key, Command::Edit { edits })));
    }
    let key = Bytes::new(key);
    let touches = vec![Touch::write(&key)];
    Action::Task(Task::new(Taker::Writes, touches, async move |node| {
        let held = if edits.iter().any(Edit::adds) { node.read(&key).await.ok() } else { None };
        let (old, until) = held.map_or((Content::Nothing, None), |held| (held.content, held.until));
        let requests = long_edit::split(&old, edits, node.server.node.value_max as usize)
            .map_err(|why| reply::error(&Outcome::Rejected(why)))?;
        drop(old);
        let mut sum = 0;
        for edits in &requests {
            sum += node.edit(&key, edits.clone()).await?;
        }
        // If the key has expired between two steps, it holds only the later ones, and it would never expire.
        if until.is_some_and(|until| until <= wall()) {
            // Every element is new to the key that the command recreates.
            sum = requests.iter().map(|edits| edits.len() as i64).sum();
            for edits in requests {
                node.edit(&key, edits).await?;
            }
        }
        Ok(if shape == Shape::Set { Value::Simple("OK") } else { Value::Integer(sum) })
    }))
}

/// Returns the wrong-number-of-arguments error. Used by commands whose arity the table cannot express.
pub fn wrong_number(name: &str) -> String {
    std::format!("ERR wrong number of arguments for '{name}' command")
}

pub fn owned(words: &[&[u8]]) -> Vec<Bytes> {
    words.iter().map(|word| Bytes::new(word)).collect()
}

fn bulks(all: Vec<Bytes>) -> Value {
    Value::Array(all.into_iter().map(Value::Bulk).collect())
}
