//! Challenges for the recipient of a forwarded write: it answers every timely write and applies no late one.

use crate::base::id::Generation;
use crate::base::time::Duration;
use crate::member::gossip::Gossip;
use crate::node::coordinate::forward::HOPS_MAX;
use crate::node::forwarding::{ClockReading, Deadline, Forwarding};
use crate::node::message::Message;
use crate::node::request::{Alteration, Command, Request};
use crate::node::wire::Sender;
use crate::quorum::tally::Level;
use crate::sim::judge::challenge::candidate::{
    Candidate, Challenge, TIMEOUT, VALUE, demand, given, put, request, written,
};
use crate::sim::judge::cost::state_bytes;
use crate::sim::judge::inspect::Inspect;
use crate::sim::judge::rehearsal::understudy::Cut;
use crate::sim::scenario::swarm::draws::percent;

pub const ALL: [Challenge; 4] = [
    ("forwards.late", late),
    ("forwards.while_the_disk_hangs", while_the_disk_hangs),
    ("forwards.across_generations", across_generations),
    ("forwards.from_a_crash_loop", from_a_crash_loop),
];

fn forwarding(it: &mut Candidate, request: Request) -> Forwarding {
    let (life, zone) = (it.node().sender().generation, it.copy.host.site().zone.clone());
    Forwarding { op: it.op(), life, hops: HOPS_MAX, zone, request }
}

fn timely(it: &Candidate) -> Deadline {
    Deadline::confirmed(ClockReading::of(it.now().mono), TIMEOUT)
}

fn late(it: &mut Candidate) -> Result<(), Cut> {
    let (key, rounds) = (it.own_key()?, it.look().config().gossip_every.saturating_mul(2));
    // A node cannot notice a suspension before its first heartbeat.
    it.sleep(rounds)?;
    let by_a_fast_clock = Deadline::after(Duration::from_secs(1 << 24), it.now());
    let deadline = if percent(&mut it.draws, 50) { timely(it) } else { by_a_fast_clock };
    it.copy.suspend(Duration(rounds.0 + 2 * TIMEOUT.0))?;
    let write = forwarding(it, put(&key));
    it.tell(it.peer, Message::ForwardUntil(write.into(), deadline))?;
    demand(
        it.is_unwritten(&key)?,
        "forward-mishandled",
        "applied a write that had timed out while it was suspended",
    )
}

fn while_the_disk_hangs(it: &mut Candidate) -> Result<(), Cut> {
    let (earlier, key, (siblings, _)) = (it.own_key()?, it.own_key()?, written(it.write()));
    let store = it.store(&earlier, siblings);
    it.tell(it.peer, store)?;
    given(it.copy.syncs_log())?;
    it.copy.suspend(it.look().config().consistency.timeout.saturating_mul(2))?;
    let write = Forwarding { hops: 1, ..forwarding(it, put(&key)) };
    it.tell(it.peer, Message::ForwardUntil(write.into(), timely(it)))?;
    demand(
        it.is_unwritten(&key)?,
        "forward-mishandled",
        "took on a write although its disk had hung for two timeouts",
    )
}

/// Forwards a write from a later run of the peer to the candidate's generation `life`, and returns whether the write
/// gets an outcome. Its command is for strong keys only, so the outcome needs neither the disk nor another replica.
fn is_answered(it: &mut Candidate, run: u32, life: Generation) -> Result<bool, Cut> {
    let append = request(&it.own_key()?, Command::Alter(Alteration::Append(VALUE.into())), Level::One);
    let write = Forwarding { life, ..forwarding(it, append) };
    let from = Sender { generation: Generation::nth(it.peer.generation.count + 1_000 + run), ..it.peer };
    let answer = it.ask(from, Message::ForwardUntil(write.into(), timely(it)))?;
    Ok(matches!(answer, Some(Message::Forwarded { outcome: Some(_), .. })))
}

/// A peer that loses its disk may return with a lower generation, and a running process may raise its own.
fn across_generations(it: &mut Candidate) -> Result<(), Cut> {
    let life = it.node().sender().generation;
    let is_served = is_answered(it, 1, life)? && is_answered(it, 0, life)?;
    demand(is_served, "forward-mishandled", "ignored a write from one of two runs of a peer")?;
    let mut other = it.look().view().own_news().clone();
    // A node gives up after a few raises.
    given(life.count < 4)?;
    other.card.generation = life.next(0);
    it.tell(it.peer, Message::Gossip(Gossip { others: [other].into(), ..it.gossip()? }.into()))?;
    demand(
        is_answered(it, 1, life)?,
        "forward-mishandled",
        "ignored a write because it had just raised its generation",
    )
}

fn from_a_crash_loop(it: &mut Candidate) -> Result<(), Cut> {
    for run in 0..32 {
        let before = state_bytes(it.node());
        is_answered(it, run, it.node().sender().generation)?;
        if state_bytes(it.node()) <= before {
            return Ok(());
        }
    }
    demand(false, "forward-mishandled", "needed more memory after each of 32 restarts of a peer")
}
