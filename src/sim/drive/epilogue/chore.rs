//! [`Chore`]: one piece of routine maintenance, which a healthy cluster must survive without losing anything.

use core::fmt;
use std::vec::Vec;

use crate::base::rng::Stream;
use crate::base::time::Duration;
use crate::member::gossip::Join;
use crate::node::cluster::plan::{Order, Orders};
use crate::ring::layout::Layout;
use crate::ring::placement::Placement;
use crate::sim::drive::casualty::survivors;
use crate::sim::judge::ghost::newest_placement;
use crate::sim::judge::inspect::Inspect;
use crate::sim::world::World;
use crate::sim::world::addresses::Addressing;
use crate::sim::world::event::Maintenance;
use crate::sim::world::fault::Action;

/// The highest N and the highest capacity that a chore sets.
const N_MAX: u64 = 5;
const CAPACITY_MAX: u64 = 3;
/// A chore waits for a sweep or a Merkle exchange only if they are at least this frequent.
const INTERVAL_MAX: Duration = Duration::from_secs(20);

/// A chore. The number in a variant is the index of a host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Chore {
    /// The cluster idles for long enough to sweep.
    Pause(Duration),
    Blackout,
    Machine(usize, Maintenance),
    /// A node that is not a member is replaced with a new one, which joins.
    Join(usize),
    Leave(usize),
    Capacity(usize, u16),
    Replicas(u8),
}

impl Chore {
    /// Draws one of the chores that the cluster has enough members and copies for.
    pub fn draw(world: &World, layout: &Layout, draws: &mut Stream) -> Chore {
        let (scenario, hosts) = (world.scenario(), world.hosts());
        let config = &scenario.nodes[0];
        // Spares come and go by themselves.
        let regular =
            (0..hosts.len()).filter(|&host| hosts[host].is_up() && hosts[host].config().join != Join::Spare);
        let (members, others): (Vec<_>, Vec<_>) =
            regular.partition(|&host| layout.member(hosts[host].id()).is_some());
        let (member, other) = (draws.pick(&members).copied(), draws.pick(&others).copied());
        let n = 1 + draws.below(N_MAX.min(layout.members().len() as u64)) as u8;
        let capacity = 1 + draws.below(CAPACITY_MAX) as u16;
        // A node that moves, or that has lost its disk, relies on its seeds to find the others.
        let has_seeds = !world.has_casualties();
        let stays = keeps_addresses(world);
        let restartable = member.filter(|_| has_seeds || stays);
        // A spare may leave at any moment, so the majority must not depend on it.
        let expendable = member.filter(|_| has_seeds && layout.copies() > 1 && members.len() > 2);
        // The members may be about to admit this node. Replacing it would leave them with a dead member.
        let is_applicant = |host: usize| hosts[host].node.as_ref().is_some_and(Inspect::awaits_admission);
        let sweeps = (Duration(1)..=INTERVAL_MAX).contains(&config.sweep_every);
        let pause =
            Duration(config.sweep_every.0 + config.exchange_every.min(INTERVAL_MAX).0).saturating_mul(2);
        let mut chores = [
            sweeps.then_some(Chore::Pause(pause)),
            (has_seeds || stays).then_some(Chore::Blackout),
            restartable.map(|host| Chore::Machine(host, Maintenance::Restart)),
            expendable
                .filter(|_| config.exchange_every <= INTERVAL_MAX)
                .map(|host| Chore::Machine(host, Maintenance::Restore)),
            expendable.map(|host| Chore::Machine(host, Maintenance::Wipe)),
            expendable.filter(|_| stays).map(|host| Chore::Machine(host, Maintenance::Replace)),
            other.filter(|&host| has_seeds && !is_applicant(host)).map(Chore::Join),
            member.filter(|_| members.len() > 1).map(Chore::Leave),
            restartable.map(|host| Chore::Capacity(host, capacity)),
            (n != layout.n).then_some(Chore::Replicas(n)),
        ];
        draws.shuffle(&mut chores);
        chores.into_iter().flatten().next().unwrap_or(Chore::Pause(Duration::ZERO))
    }

    /// Draws a power cut that interrupts a chore, and its delay.
    pub fn draw_interruption(world: &World, draws: &mut Stream) -> Option<(Chore, Duration)> {
        let host = draws.below(world.hosts().len() as u64) as usize;
        let cut =
            if draws.below(2) == 0 { Chore::Blackout } else { Chore::Machine(host, Maintenance::PowerCut) };
        let after = draws.between(Duration::ZERO, world.scenario().nodes[0].gossip_every.saturating_mul(8));
        (draws.below(3) == 0 && keeps_addresses(world) && world.hosts()[host].is_up()).then_some((cut, after))
    }

    /// Schedules the work on the machines, which begins `after` a delay.
    pub fn begin(self, after: Duration, world: &mut World) {
        match self {
            Chore::Pause(_) | Chore::Leave(_) | Chore::Replicas(_) => {}
            Chore::Blackout => {
                for host in 0..world.hosts().len() {
                    if world.hosts()[host].is_up() {
                        world.schedule_maintenance(host, Maintenance::PowerCut, after);
                    }
                }
            }
            Chore::Machine(host, work) => world.schedule_maintenance(host, work, after),
            Chore::Join(host) => world.schedule_maintenance(host, Maintenance::Replace, after),
            Chore::Capacity(host, capacity) => {
                // The restart would otherwise apply an earlier edit, which would replace this one.
                world.apply_configuration(host);
                world.host_mut(host).configure(None, Some(capacity));
                world.schedule_maintenance(host, Maintenance::Restart, after);
            }
        }
    }

    /// Returns whether the newest layout is the one that this chore should produce.
    pub fn is_reflected_in(self, layout: &Layout, world: &World) -> bool {
        let member = |host: usize| layout.member(world.hosts()[host].id());
        // The members may decide on the scenario's last order only after the epilogue has begun.
        let last_order = |host| Some(&world.faults()[world.last_order_for(host)?].action);
        let has_left =
            |host| member(host).is_none() && matches!(last_order(host), Some(Action::Leave { .. }));
        match self {
            Chore::Pause(_) | Chore::Blackout => true,
            Chore::Capacity(host, _) if has_left(host) => true,
            Chore::Machine(host, _) | Chore::Join(host) => member(host).is_some(),
            Chore::Leave(host) => member(host).is_none(),
            Chore::Capacity(host, capacity) => member(host).is_some_and(|member| member.capacity == capacity),
            Chore::Replicas(n) => layout.n == n,
        }
    }
}

/// Gives the orders that a `chore` still needs. A cluster with automatic joins must do everything else by itself,
/// whereas a manual one needs a commit for each new disk or setting.
pub fn give_orders(chore: Option<Chore>, world: &mut World) {
    let Some(layout) = newest_placement(world).map(Placement::layout) else { return };
    let is_manual = world.scenario().nodes.iter().any(|node| node.join == Join::Manual);
    let mut orders = Orders { updates: is_manual, ..Orders::default() };
    match chore {
        Some(Chore::Replicas(n)) => orders.n = Some(n).filter(|&n| n != layout.n),
        Some(Chore::Leave(host)) => {
            let node = world.hosts()[host].id();
            orders.nodes.extend(layout.member(node).map(|_| (node, Order::Leave)));
        }
        Some(Chore::Join(host) | Chore::Machine(host, Maintenance::Replace)) if is_manual => {
            let node = world.hosts()[host].id();
            orders.nodes.extend(layout.member(node).is_none().then_some((node, Order::Join)));
            let gone = layout.nodes().filter(|&node| world.is_replaced(node));
            orders.nodes.extend(gone.map(|node| (node, Order::ForceLeave)));
        }
        _ => {}
    }
    let is_subject = |host| matches!(chore, Some(Chore::Leave(it) | Chore::Machine(it, _)) if it == host);
    let recipient = survivors(world).map(|(host, _)| host).find(|&host| !is_subject(host));
    if let Some(host) = recipient.filter(|_| !orders.is_empty()) {
        world.give_order(host, orders);
    }
}

fn keeps_addresses(world: &World) -> bool {
    world.scenario().addressing.is_none_or(|addressing| addressing == Addressing::Fixed)
}

impl fmt::Display for Chore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Chore::Pause(span) => write!(f, "the cluster idles for {span}"),
            Chore::Blackout => f.write_str("all nodes lose power"),
            Chore::Machine(host, work) => write!(f, "n{} {}", host + 1, work.told()),
            Chore::Join(host) => write!(f, "n{} joins with an empty disk", host + 1),
            Chore::Leave(host) => write!(f, "n{} leaves", host + 1),
            Chore::Capacity(host, capacity) => write!(f, "n{} restarts with capacity {capacity}", host + 1),
            Chore::Replicas(n) => write!(f, "N changes to {n}"),
        }
    }
}
