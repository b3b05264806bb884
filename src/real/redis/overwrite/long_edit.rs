//! Splits a command with too many members or fields for one request, so that no size limit stops it halfway.

use std::vec::Vec;

use super::{Elements, elements, named, pack, weight};
use crate::base::limits::{VALUE_MAX, siblings_bytes_max};
use crate::causal::types::edit::Edit;
use crate::node::request::Rejection;
use crate::real::redis::held::Content;

/// Returns the requests that apply `edits` to the value `old`. The edits must be all removals, all assignments or all
/// additions of members.
pub fn split(old: &Content, edits: Vec<Edit>, value_max: usize) -> Result<Vec<Vec<Edit>>, Rejection> {
    let (max, adds) = (siblings_bytes_max(value_max), edits.iter().any(Edit::adds));
    // A removal may name a member that was stored under a higher limit.
    let longest = if adds { value_max } else { VALUE_MAX };
    if edits.iter().any(|edit| edit.update.bytes() > longest) {
        return Err(Rejection::ValueLength { max: value_max as u32 });
    }
    let edits = if adds { arrange(old, edits, max)? } else { edits };
    Ok(pack(edits.chunks(1), max))
}

/// Keeps the last edit of each element, and begins with the edits that free space. No step then makes the key larger
/// than both the old value and the result.
fn arrange(old: &Content, edits: Vec<Edit>, max: usize) -> Result<Vec<Edit>, Rejection> {
    let is_hash = edits.iter().any(|edit| edit.field.is_some());
    // If the key has another type, the first request will report that.
    let old = if is_hash == matches!(old, Content::Map(_)) { elements(old) } else { Elements::new() };
    let new: Elements = edits.into_iter().map(named).collect();
    let kept = old.iter().filter(|(name, _)| !new.contains_key(name)).map(|(_, edit)| edit);
    let size = weight(kept.chain(new.values()));
    let (mut first, mut growing) = (Vec::new(), Vec::new());
    for (name, edit) in new {
        if weight([&edit]) > weight(old.get(&name)) { growing.push(edit) } else { first.push(edit) }
    }
    // A key that is over the limit may shrink, but no request may take back the space that an earlier one has freed.
    if size > max && !growing.is_empty() {
        return Err(Rejection::Large { max: max as u32 });
    }
    first.append(&mut growing);
    Ok(first)
}
