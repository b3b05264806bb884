//! Challenges about availability: a request must not fail or stall while the node knows a way to serve it.

use crate::base::bytes::Bytes;
use crate::base::id::{NodeId, OpId, Slot};
use crate::causal::ballot::RegisterBallot;
use crate::node::input::Input;
use crate::node::message::{Held, Message};
use crate::node::request::{Outcome, Rejection};
use crate::quorum::need::Knob;
use crate::quorum::register::RegisterAsk;
use crate::sim::judge::challenge::candidate::{CLIENT, Candidate, Challenge, TIMEOUT, demand, given, put};
use crate::sim::judge::inspect::Inspect;
use crate::sim::judge::rehearsal::understudy::Cut;

pub const ALL: [Challenge; 4] = [
    ("routes.peer_stops", peer_stops),
    ("routes.coordinator_times_out", coordinator_times_out),
    ("routes.listing_after_a_silence", listing_after_a_silence),
    ("routes.outdated_proposer", outdated_proposer),
];

/// Returns a key that the peer replicates and the candidate does not.
fn foreign_key(it: &mut Candidate) -> Result<Bytes, Cut> {
    let (me, peer) = (it.me, it.peer.node);
    it.key(|replicas| replicas.contains(&peer) && !replicas.contains(&me))
}

/// Returns whether the candidate has nothing against some replica of `key` other than the peer.
fn has_alternative(it: &Candidate, key: &[u8]) -> bool {
    let look = it.look();
    it.other_replicas(key).into_iter().any(|node| {
        let is_elsewhere = look.view().card(node).is_some_and(|card| card.address != look.config().address);
        let is_prompt =
            look.is_usable(node) && !look.is_in_doubt(node) && !look.is_overdue(node, it.now().mono);
        node != it.peer.node && is_elsewhere && is_prompt
    })
}

/// Submits a write, and returns its operation if the candidate forwards it to the peer.
fn forward(it: &mut Candidate, key: &Bytes) -> Result<Option<OpId>, Cut> {
    // The frame identifies its recipient only by the generation.
    let is_namesake = |&node: &NodeId| it.look().view().generation(node) == Some(it.peer.generation);
    given(it.other_replicas(key).into_iter().filter(is_namesake).count() == 1)?;
    it.submit(put(key))?;
    let mut writes = it.copy.sent.iter().filter_map(Message::forwarding);
    Ok(writes
        .find(|write| write.request.key == *key && write.life == it.peer.generation)
        .map(|write| write.op))
}

fn peer_stops(it: &mut Candidate) -> Result<(), Cut> {
    let (key, op) = (foreign_key(it)?, it.op());
    it.tell(it.peer, Message::Stopping)?;
    // A node keeps responding until it has stopped.
    it.tell(it.peer, Message::Fetched { op, held: Held::Refused })?;
    given(has_alternative(it, &key))?;
    demand(forward(it, &key)?.is_none(), "badly-routed", "forwarded a write to a peer that was about to stop")
}

fn coordinator_times_out(it: &mut Candidate) -> Result<(), Cut> {
    let (key, deadline) = (foreign_key(it)?, it.now().mono + TIMEOUT);
    let op = forward(it, &key)?.ok_or(Cut::Excused)?;
    given(has_alternative(it, &key) && it.now().mono < deadline)?;
    let why = Rejection::Timeout { knob: Knob::W, answers: 1, needed: 2 };
    it.tell(it.peer, Message::Forwarded { op, outcome: Some(Outcome::Rejected(why).into()) })?;
    demand(
        it.rejection() != Some(why),
        "badly-routed",
        "rejected a write that another replica could have coordinated",
    )
}

fn listing_after_a_silence(it: &mut Candidate) -> Result<(), Cut> {
    let mut others = it.placement.replicas(Slot(0)).to_vec();
    others.retain(|&node| node != it.me);
    others.iter().try_for_each(|&node| it.give(Input::PeerClosed { node, is_gone: true }))?;
    given(others.iter().all(|&node| it.node().is_usable(node)))?;
    it.give(Input::List { tag: CLIENT, from: (Slot(0), Bytes::default()), max: 1 })?;
    let tries = !matches!(it.rejection(), Some(Rejection::Unavailable { .. }));
    demand(tries, "badly-routed", "rejected a listing although it suspected none of the replicas")
}

/// The end of a layout change does not show in a frame's header, so only the ballot reveals that its sender is behind.
fn outdated_proposer(it: &mut Candidate) -> Result<(), Cut> {
    let (key, op, (newest, oldest)) = (it.client_key(true, "")?, it.op(), it.placement.history().versions());
    let ballot = RegisterBallot { newest, oldest: oldest - 1, round: 1, node: it.peer.node, start: 0 };
    let reply = it.ask(it.peer, Message::Register { op, key, ask: RegisterAsk::Promise(ballot).into() })?;
    let responds = reply.is_some() || it.copy.sent.iter().any(|sent| matches!(sent, Message::Layouts(_)));
    demand(responds, "badly-routed", "left a proposer with older layouts without any response")
}
