//! Challenges with writes that arrive out of order: a replica's answers must reflect everything that it holds.

use crate::base::id::Slot;
use crate::causal::dot::Write;
use crate::causal::siblings::Siblings;
use crate::causal::types::edit::{Edit, Update};
use crate::node::listing::ListRange;
use crate::node::message::Message;
use crate::ring::token::slot_of;
use crate::sim::judge::challenge::candidate::{Candidate, Challenge, demand, given, written};
use crate::sim::judge::rehearsal::understudy::Cut;

pub const ALL: [Challenge; 2] =
    [("copies.overtaken_hint", overtaken_hint), ("copies.overtaken_increment", overtaken_increment)];

fn overtaken_hint(it: &mut Candidate) -> Result<(), Cut> {
    let (key, (value, _)) = (it.own_key()?, written(it.write()));
    let mut deleted = value.clone();
    deleted.put(it.write(), Some(value.clock()), None);
    given(it.stores(it.peer, &key, deleted)?)?;
    let hint = Message::Hint { op: it.op(), target: it.peer.node, key: key.clone(), siblings: value.into() };
    it.ask(it.peer, hint)?;
    let (op, slot) = (it.op(), slot_of(&key));
    let range = ListRange { from: (slot, key.clone()), to: Slot(slot.0 + 1), max: 1 }.into();
    let Some(Message::Listed { page: Some(page), .. }) = it.ask(it.peer, Message::List { op, range })? else {
        return Err(Cut::Excused);
    };
    let is_gone = page.entries.iter().all(|entry| entry.key != key || entry.holds.is_none());
    demand(is_gone, "copy-misreported", "listed a key from a hint although it had stored the key's deletion")
}

fn incremented(mut counter: Siblings, write: Write) -> Result<Siblings, Cut> {
    given(counter.edit_at(write, &[Edit { field: None, update: Update::Count(1) }], write.stamp).is_ok())?;
    Ok(counter)
}

fn overtaken_increment(it: &mut Candidate) -> Result<(), Cut> {
    let (key, write) = (it.own_key()?, it.write());
    let (first, other) =
        (incremented(Siblings::default(), write)?, incremented(Siblings::default(), it.write())?);
    given(it.stores(it.peer, &key, other)? && it.stores(it.peer, &key, incremented(first.clone(), write)?)?)?;
    let store = it.store(&key, first);
    let omits = matches!(it.ask(it.peer, store)?, Some(Message::Stored { ack: Some(_), beside: None, .. }));
    demand(
        !omits,
        "copy-misreported",
        "acknowledged an overtaken increment without reporting another actor's count",
    )
}
