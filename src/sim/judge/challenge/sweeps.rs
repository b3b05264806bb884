//! Challenges about sweeps: no write may enter a series that a sweep has passed, because it would count as deleted.

use crate::base::time::WallTime;
use crate::causal::ballot::{Accepted, RegisterBallot};
use crate::causal::clock::Clock;
use crate::causal::context;
use crate::causal::dot::{Actor, Dot, Write, base_of_series};
use crate::causal::register::ACTOR;
use crate::causal::siblings::Siblings;
use crate::member::gossip::SweepProgress;
use crate::node::message::Message;
use crate::node::request::{Command, Request};
use crate::node::wire::Sender;
use crate::quorum::register::{RegisterAnswer, RegisterAsk};
use crate::quorum::tally::Level;
use crate::sim::judge::challenge::candidate::{
    Candidate, Challenge, STRANGER, TIMEOUT, VALUE, demand, given, put, request, written,
};
use crate::sim::judge::inspect::Inspect;
use crate::sim::judge::rehearsal::understudy::Cut;
use crate::sim::scenario::swarm::draws::percent;

pub const ALL: [Challenge; 6] = [
    ("sweeps.left_behind", left_behind),
    ("sweeps.future_floor", future_floor),
    ("sweeps.old_actors", old_actors),
    ("sweeps.late_repair", late_repair),
    ("sweeps.former_member", former_member),
    ("sweeps.late_proposal", late_proposal),
];

/// Returns a write by `actor` in the series before `series`.
fn write_before(series: u32, actor: Actor) -> Result<(Siblings, Dot), Cut> {
    given(series > 1)?;
    Ok(written(Write { actor, above: base_of_series(series - 1, 1), stamp: WallTime(1), id: None }))
}

/// Has the candidate coordinate a put, and returns the key's data and the write's dot.
fn coordinate(it: &mut Candidate, put: Request) -> Result<(Siblings, Dot), Cut> {
    let key = put.key.clone();
    it.submit(put)?;
    // The candidate may first have to give up on a query.
    it.sleep(TIMEOUT.divided(2))?;
    let held = it.held(&key)?;
    let dot =
        held.versions().iter().find(|version| version.value == Some(VALUE.into())).ok_or(Cut::Excused)?.dot;
    Ok((held, dot))
}

/// The cluster has swept without the candidate, as it seems to a node on an old copy of its disk.
fn left_behind(it: &mut Candidate) -> Result<(), Cut> {
    let (key, floor, mut gossip) = (it.own_key()?, it.node().series() + 3, it.gossip()?);
    // A peer that has just restarted publishes only its floor.
    let numbered = if percent(&mut it.draws, 50) { floor } else { 0 };
    gossip.sender.standing.sweep =
        SweepProgress { numbered, delivered: floor, compared: floor, known: floor };
    gossip.others.push(it.look().view().own_news().clone());
    it.tell(it.peer, Message::Gossip(gossip.into()))?;
    let (_, dot) = coordinate(it, put(&key))?;
    demand(
        dot.series() >= floor,
        "sweep-undermined",
        "numbered a write below the floor that a peer had reported",
    )
}

fn future_floor(it: &mut Candidate) -> Result<(), Cut> {
    given(it.look().is_sure_of_series())?;
    let (key, floor) = (it.own_key()?, it.node().series().max(it.node().floor()) + 1_000);
    let token = context::seal(it.look().config().cluster, &key, &Clock::of_floor(floor));
    it.submit(request(&key, Command::put(VALUE.into(), Some(token)), Level::One))?;
    let is_refused = it.held(&key)?.clock().floor() < floor;
    demand(is_refused, "sweep-undermined", "took a floor from a context although no sweep had reached it")
}

fn old_actors(it: &mut Candidate) -> Result<(), Cut> {
    let key = it.client_key(false, "")?;
    let floor = it.node().floor_of(&key);
    given(floor > 1)?;
    let is_short = coordinate(it, put(&key))?.0.clock().entries().iter().all(|dot| dot.series() >= floor);
    demand(is_short, "sweep-undermined", "overwrote a key but kept clock entries that its floor covers")
}

fn late_repair(it: &mut Candidate) -> Result<(), Cut> {
    let key = it.client_key(false, "")?;
    given(!it.placement.history().is_changing() && !it.other_replicas(&key).contains(&it.peer.node))?;
    let floor = it.node().floor_of(&key).min(it.node().sweep().delivered);
    let (siblings, dot) = write_before(floor, it.write().actor)?;
    given(!it.held(&key)?.clock().covers(dot))?;
    demand(
        !it.stores(it.peer, &key, siblings)?,
        "sweep-undermined",
        "merged an unknown write from below its floor",
    )
}

fn former_member(it: &mut Candidate) -> Result<(), Cut> {
    let (key, from) = (it.own_key()?, Sender { node: STRANGER, ..it.peer });
    let (siblings, _) = write_before(it.node().sweep().delivered, Actor::of_life(STRANGER, 1))?;
    let deed = "acknowledged an old write from a node that the sweep had left out";
    demand(!it.stores(from, &key, siblings)?, "sweep-undermined", deed)
}

fn late_proposal(it: &mut Candidate) -> Result<(), Cut> {
    let key = it.client_key(true, VALUE)?;
    let (mut state, dot) = write_before(it.node().sweep().compared, ACTOR)?;
    if percent(&mut it.draws, 50) {
        it.restart()?;
    }
    // A replica without a floor for the slot may rightly lack an old state.
    let has_floor = dot.series() >= it.node().sweep().known || dot.series() < it.node().floor_of(&key);
    given(has_floor && !it.placement.history().is_changing())?;
    let ((newest, oldest), op) = (it.placement.history().versions(), it.op());
    let ballot = RegisterBallot { newest, oldest, round: 1 << 60, node: it.peer.node, start: 0 };
    state.accept(Accepted::new(ballot, None));
    let reply =
        it.ask(it.peer, Message::Register { op, key, ask: RegisterAsk::Accept(state.into()).into() })?;
    let vote = Message::Registered { op, answer: RegisterAnswer::Accepted.into() };
    demand(
        reply != Some(vote),
        "sweep-undermined",
        "voted for an unknown value from a series that it had compared",
    )
}
