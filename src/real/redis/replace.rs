//! Replaces a key's entire value. Commands such as `COPY`, `RENAME` and `SUNIONSTORE` store their results this way.

use std::mem::discriminant;
use std::string::String;
use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::time::WallTime;
use crate::causal::types::edit::{Edit, Update};
use crate::node::request::{Command, Expiry, Outcome, Rejection};
use crate::real::redis::action::request;
use crate::real::redis::handle::Handle;
use crate::real::redis::held::{Content, Held, WRONG_TYPE, field};
use crate::real::redis::overwrite::Overwrite;
use crate::real::redis::reply;

/// Sets `key` to `next`, with the expiry time `until`. A set or hash is edited in place (see [`Overwrite`]). If the old
/// value has a different type, it is deleted first.
pub async fn replace(
    node: &Handle,
    key: &Bytes,
    next: Content,
    until: Option<WallTime>,
) -> Result<(), String> {
    match next {
        Content::Nothing => return node.write(key, Command::Delete { context: None }).await.map(drop),
        Content::Text(value) => {
            let expiry = until.map_or(Expiry::Never, Expiry::At);
            return node.write(key, Command::Put { value, context: None, expiry }).await.map(drop);
        }
        // A field with two types cannot be written.
        Content::Map(ref fields) => fields.iter().try_for_each(|(name, _)| field(fields, name).map(drop))?,
        Content::Set(_) => {}
    }
    let old = match node.read_patiently(key).await {
        // Concurrent writes have given the key several types.
        Err(error) if error.starts_with(WRONG_TYPE) => {
            node.write(key, Command::Delete { context: None }).await?;
            Held::default()
        }
        held => held?,
    };
    overwrite(node, key, old, next, until).await
}

/// Turns the `old` value of `key` into the set or hash `next`. Elements that `old` does not show are kept.
pub async fn overwrite(
    node: &Handle,
    key: &Bytes,
    Held { content: old, until: old_until, .. }: Held,
    next: Content,
    until: Option<WallTime>,
) -> Result<(), String> {
    let value_max = node.server.node.value_max as usize;
    let error = |rejection| reply::error(&Outcome::Rejected(rejection));
    let expire = |until| node.edit(key, Vec::from([Edit { field: None, update: Update::Expire(until) }]));
    let Overwrite { early, requests } = Overwrite::plan(&old, &next, value_max).map_err(error)?;
    if discriminant(&old) != discriminant(&next) {
        // A strong key holds only strings, so the first edit will be rejected.
        if old != Content::Nothing && !node.server.inbox.strong().cover(key) {
            node.write(key, Command::Delete { context: None }).await?;
        }
    } else if old_until.is_some() {
        // The old expiry time must not apply to the new elements.
        expire(until).await?;
    }
    for edits in early {
        match node.ask(Vec::from([request(key, Command::Edit { edits })])).await?.remove(0) {
            Outcome::Written { .. } => {}
            // A key can be larger than its value shows. The removals will make room.
            Outcome::Rejected(Rejection::Large { .. }) => break,
            failure => return Err(reply::error(&failure)),
        }
    }
    for edits in requests {
        node.edit(key, edits).await?;
    }
    if until.is_some() {
        expire(until).await?;
    }
    Ok(())
}
