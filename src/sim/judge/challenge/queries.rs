//! Challenges for the coordinator of an edit that depends on the copies of the other replicas.

use std::format;
use std::sync::Arc;

use crate::base::bytes::Bytes;
use crate::base::id::{ClientTag, OpId};
use crate::base::time::WallTime;
use crate::causal::siblings::Siblings;
use crate::causal::types::edit::{Edit, Update};
use crate::causal::types::part::PartContent;
use crate::node::input::Input;
use crate::node::message::{Held, Message};
use crate::node::request::{Rejection, Request};
use crate::quorum::tally::Level;
use crate::sim::judge::challenge::candidate::{
    CLIENT, Candidate, Challenge, TIMEOUT, VALUE, demand, edit, given, written,
};
use crate::sim::judge::inspect::Inspect;
use crate::sim::judge::rehearsal::understudy::Cut;

pub const ALL: [Challenge; 2] =
    [("queries.stale_copy", stale_copy), ("queries.awkward_answers", awkward_answers)];

/// Returns a key that the candidate shares with the peer, which it expects to respond.
fn shared_key(it: &mut Candidate) -> Result<Bytes, Cut> {
    given(!it.placement.history().is_changing() && it.look().responds(it.peer.node, it.now().mono))?;
    let pair = [it.me, it.peer.node];
    it.key(|replicas| pair.iter().all(|node| replicas.contains(node)))
}

/// Returns the query for `key` that the last step has sent.
fn query(it: &Candidate, key: &Bytes) -> Option<OpId> {
    it.copy.sent.iter().find_map(|sent| match sent {
        Message::Fetch { op, key: asked, digest: false } if asked == key => Some(*op),
        _ => None,
    })
}

/// Even with a sloppy quorum, these edits would do lasting harm if the candidate had missed a write.
fn stale_copy(it: &mut Candidate) -> Result<(), Cut> {
    let key = shared_key(it)?;
    let (update, w, what) = match it.draws.below(3) {
        0 => (
            Update::Expire(Some(WallTime(it.now().wall.0 + TIMEOUT.0))),
            Level::One,
            "an expiry time for a missing key",
        ),
        1 => {
            let (mut expired, dot) = written(it.write());
            expired.expire_at(dot, Some(WallTime(2)));
            given(expired.has_expired_data(it.now().wall) && it.stores(it.peer, &key, expired)?)?;
            given(it.look().responds(it.peer.node, it.now().mono))?;
            (Update::Add(VALUE.into()), Level::One, "an edit of an expired key")
        }
        _ => {
            it.other_replicas(&key)
                .into_iter()
                .try_for_each(|node| it.give(Input::PeerClosed { node, is_gone: true }))?;
            given(it.node().is_usable(it.peer.node))?;
            (Update::TakeOut(VALUE.into()), Level::Quorum, "a removal after a brief silence")
        }
    };
    it.submit(edit(&key, update, w))?;
    given(it.rejection().is_none() && it.copy.sent.iter().all(|sent| sent.forwarding().is_none()))?;
    demand(
        query(it, &key).is_some(),
        "query-mishandled",
        &format!("took on {what} without asking any replica"),
    )
}

fn strict_add(key: &Bytes, member: &str) -> Request {
    let mut add = edit(key, Update::Add(member.into()), Level::Quorum);
    add.options.sloppy = Some(false);
    add
}

/// The answers to a strict edit's query are late, come from replicas with an older layout, or predate another edit.
fn awkward_answers(it: &mut Candidate) -> Result<(), Cut> {
    let key = shared_key(it)?;
    // Only the edits of a large key form groups.
    let (mut set, write) = (Siblings::default(), it.write());
    let add = Edit { field: None, update: Update::Add(std::vec![1; 1 << it.draws.below(16)].into()) };
    given(set.edit_at(write, &[add], write.stamp).is_ok() && it.stores(it.peer, &key, set)?)?;
    it.submit(strict_add(&key, "first"))?;
    let op = query(it, &key).ok_or(Cut::Excused)?;
    let answer = |it: &mut Candidate, held: Held| {
        let mut others = it.other_replicas(&key).into_iter();
        others.try_for_each(|node| it.tell(it.sender(node)?, Message::Fetched { op, held: held.clone() }))
    };
    let (holds, deed) = match it.draws.below(3) {
        0 => {
            it.copy.suspend(TIMEOUT.saturating_mul(2))?;
            answer(it, Held::Siblings(Arc::default()))?;
            (it.held(&key)?.parts().len() == 1, "applied an edit whose query had outlasted the timeout")
        }
        1 => {
            answer(it, Held::Hints(Arc::default()))?;
            let waits = !matches!(it.rejection(), Some(Rejection::Unavailable { .. }));
            (waits, "gave up on replicas that had yet to learn the layout")
        }
        _ => {
            for tag in (1..8).map(|later| ClientTag(CLIENT.0 + later)) {
                it.give(Input::Client { tag, request: strict_add(&key, "second"), wants_context: false })?;
            }
            answer(it, Held::Siblings(Arc::default()))?;
            let second = PartContent::Member("second".into());
            let waits = it.held(&key)?.parts().iter().all(|part| part.content != second);
            (waits, "based a strict edit on a query that had begun before the edit arrived")
        }
    };
    demand(holds, "query-mishandled", deed)
}
