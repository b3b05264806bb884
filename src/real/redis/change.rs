//! [`change`]: atomically updates a register on behalf of a script or transaction.

use std::borrow::ToOwned;
use std::string::String;

use crate::base::bytes::Bytes;
use crate::node::request::{Command, Expiry};
use crate::real::redis::attempts::{ATTEMPTS, BUSY};
use crate::real::redis::handle::Handle;
use crate::real::redis::one_key::OneKey;

/// Reads the register `key`, applies `work` to a copy of its value, and writes the result. Retries with the new value
/// if another client has changed the register in the meantime. Returns the result of `work`.
///
/// `since` is the context from an earlier read. If the register has changed since then, this function writes nothing
/// and returns `None`.
pub async fn change<T, F: Future<Output = Result<(T, OneKey), String>>>(
    node: &Handle,
    key: &Bytes,
    since: Option<&Bytes>,
    work: impl Fn(OneKey) -> F,
) -> Result<Option<T>, String> {
    for _ in 0..ATTEMPTS {
        let node = &node.for_step();
        let held = node.read(key).await?;
        let context = held.context.clone();
        if since.is_some_and(|since| *since != context) {
            return Ok(None);
        }
        let before = OneKey::of(key, held, node.server.node.value_max as usize)?;
        let (result, after) = work(before.clone()).await?;
        if after == before {
            return Ok(Some(result));
        }
        let context = Some(context);
        let command = match after.value {
            Some(value) => {
                Command::Put { value, context, expiry: after.until.map_or(Expiry::Never, Expiry::At) }
            }
            None => Command::Delete { context },
        };
        if node.write_if(key, command).await?.is_some() {
            return Ok(Some(result));
        }
    }
    Err(BUSY.to_owned())
}
