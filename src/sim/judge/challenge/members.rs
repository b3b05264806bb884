//! Challenges about what a node concludes about itself and its peers, and whether it remembers that after a restart.

use crate::base::id::Generation;
use crate::base::time::Duration;
use crate::member::gossip::{Accusation, Gossip};
use crate::node::cluster::testimony::{Mark, Testimony};
use crate::node::input::Input;
use crate::node::message::Message;
use crate::node::wire::Sender;
use crate::sim::judge::challenge::candidate::{Candidate, Challenge, STRANGER, demand, given, written};
use crate::sim::judge::inspect::Inspect;
use crate::sim::judge::rehearsal::understudy::Cut;
use crate::sim::judge::remains;
use crate::sim::scenario::swarm::draws::percent;
use crate::sim::world::disk::DiskFault;
use crate::storage::Position;

pub const ALL: [Challenge; 4] = [
    ("members.accused", accused),
    ("members.own_echo", own_echo),
    ("members.suspended", suspended),
    ("members.entrusted", entrusted),
];

/// Only a higher generation refutes an accusation against a later run, so even a full disk is no excuse.
fn accused(it: &mut Candidate) -> Result<(), Cut> {
    let (generation, mut gossip) = (it.node().sender().generation.next(0), it.gossip()?);
    gossip.accusations.push(Accusation { accused: it.me, generation, heartbeat: 1 });
    if percent(&mut it.draws, 50) {
        it.copy.host.disk.begin_fault(0, DiskFault::Full { free: 0, is_visible: false }, it.draws.clone());
    }
    it.tell(it.peer, Message::Gossip(gossip.into()))?;
    let outranks = it.node().sender().generation.count > generation.count;
    demand(outranks, "member-misjudged", "did not outrank a later run of itself that a peer had accused")
}

/// An earlier run at another address has replied to the previous tenant of the candidate's address.
fn own_echo(it: &mut Candidate) -> Result<(), Cut> {
    let (me, mut earlier, tenant) =
        (it.node().sender(), it.look().view().own_news().clone(), it.gossip()?.sender);
    let generation = Generation::nth(me.generation.count - 1);
    (earlier.card.address, earlier.card.generation) = (tenant.card.address.clone(), generation);
    earlier.heartbeat += 1_000;
    let reply = Gossip { others: [tenant].into(), ..Gossip::of(earlier, me.layout) };
    it.tell(Sender { generation, ..me }, Message::Gossip(reply.into()))?;
    demand(
        it.node().sender() == me,
        "member-misjudged",
        "took a late reply from its previous run for a second process",
    )
}

fn suspended(it: &mut Candidate) -> Result<(), Cut> {
    let suspects = |it: &Candidate| it.look().view().beliefs().filter(|belief| belief.suspected).count();
    let before = suspects(it);
    it.copy.suspend(it.look().config().suspect_after.saturating_mul(8))?;
    it.give(Input::Wake)?;
    demand(
        suspects(it) <= before,
        "member-misjudged",
        "suspected a peer because it had been suspended itself",
    )
}

/// The peer relies on the candidate to remember a leaver, and how far the peer's log was durable.
fn entrusted(it: &mut Candidate) -> Result<(), Cut> {
    let (mut gossip, position) = (it.gossip()?, Position(1 << 40));
    let testimony = Testimony { reached: Some(position), earlier: None, has_checked: true };
    // A source repeats its list. The first step may also time out many writes, whose hints stall the disk.
    for _ in 0..2 {
        it.ask(it.peer, Message::Leavers([(STRANGER, Duration::ZERO)].into()))?;
    }
    it.tell(it.peer, Message::Attested(gossip.clone().into(), testimony))?;
    // The mark shares the sync of the next write. At shutdown, the hints for open writes may leave no room for it.
    let (key, (siblings, _)) = (it.own_key()?, written(it.write()));
    it.stores(it.peer, &key, siblings)?;
    let mark = Some(Mark { generation: it.peer.generation, position });
    given(remains::after_power_loss(&it.copy.host).and_then(|mut store| store.mark(it.peer.node)) == mark)?;
    it.restart()?;
    demand(
        it.node().awaited_leavers().contains(&STRANGER),
        "member-misjudged",
        "forgot a leaver that a peer had reported",
    )?;
    let generation = it.peer.generation.next(0);
    given(it.look().view().generation(it.peer.node) <= Some(it.peer.generation))?;
    (gossip.sender.card.generation, gossip.wants_reply) = (generation, true);
    it.tell(Sender { generation, ..it.peer }, Message::Gossip(gossip.into()))?;
    let tells =
        it.copy.sent.iter().any(|sent| matches!(sent, Message::Attested(_, told) if told.earlier == mark));
    demand(tells, "member-misjudged", "forgot at a restart how far a peer's log had been durable")
}
