//! Computes the fewest moves that a layout change can make, as a minimum-cost flow. This is too slow for a node, but it
//! shares no code with the trades, so the tests can judge them by it.

use std::collections::{BTreeMap, VecDeque};

use kvsim::base::id::NodeId;
use kvsim::ring::layout::Layout;

/// The cost of a second replica in a zone. It exceeds any number of moves, so the flow first maximises the zones.
const SAME_ZONE: i64 = 1 << 20;
const SOURCE: usize = 0;
const SINK: usize = 1;

struct Pipe {
    to: usize,
    room: i64,
    cost: i64,
}

struct FlowGraph {
    /// Each pipe is followed by its reverse.
    pipes: Vec<Pipe>,
    /// The pipes that leave each vertex.
    outgoing: Vec<Vec<usize>>,
}

impl FlowGraph {
    fn connect(&mut self, from: usize, to: usize, room: i64, cost: i64) {
        self.outgoing[from].push(self.pipes.len());
        self.outgoing[to].push(self.pipes.len() + 1);
        self.pipes.extend([Pipe { to, room, cost }, Pipe { to: from, room: 0, cost: -cost }]);
    }

    /// Adds a vertex that `from` supplies at no cost.
    fn branch(&mut self, from: usize, room: i64) -> usize {
        let vertex = self.outgoing.len();
        self.outgoing.push(Vec::new());
        self.connect(from, vertex, room, 0);
        vertex
    }

    /// Fills the cheapest path from the source to the sink, if there is one, and returns the cost.
    fn augment(&mut self) -> Option<i64> {
        let (mut costs, mut via) = (vec![i64::MAX; self.outgoing.len()], vec![None; self.outgoing.len()]);
        let mut queue = VecDeque::from([SOURCE]);
        costs[SOURCE] = 0;
        while let Some(from) = queue.pop_front() {
            for &index in &self.outgoing[from] {
                let Pipe { to, room, cost } = self.pipes[index];
                if room > 0 && costs[from] + cost < costs[to] {
                    (costs[to], via[to]) = (costs[from] + cost, Some(index));
                    queue.push_back(to);
                }
            }
        }
        let path: Vec<usize> =
            std::iter::successors(via[SINK], |index| via[self.pipes[index ^ 1].to]).collect();
        let amount = path.iter().map(|&index| self.pipes[index].room).min()?;
        for index in path {
            self.pipes[index].room -= amount;
            self.pipes[index ^ 1].room += amount;
        }
        Some(amount * costs[SINK])
    }
}

/// Returns the fewest copies that must be made to give the members of `next` their `loads`. `held` counts the slots of
/// each present replica set.
pub fn least(held: &BTreeMap<Vec<NodeId>, i64>, next: &Layout, loads: &BTreeMap<NodeId, i64>) -> i64 {
    let mut graph = FlowGraph { pipes: Vec::new(), outgoing: vec![Vec::new(); 2 + next.members().len()] };
    let members = || (SINK + 1..).zip(next.members());
    members().for_each(|(vertex, member)| graph.connect(vertex, SINK, loads[&member.node], 0));
    for (replicas, &slots) in held {
        let copies = slots * next.copies() as i64;
        let (set, mut zones, mut hosts) = (graph.branch(SOURCE, copies), BTreeMap::new(), BTreeMap::new());
        for (vertex, member) in members() {
            let zone = *zones.entry(&member.site.zone).or_insert_with(|| {
                let zone = graph.branch(set, slots);
                graph.connect(set, zone, copies, SAME_ZONE);
                zone
            });
            let host = match member.site.host {
                Some(_) => *hosts.entry(&member.site).or_insert_with(|| graph.branch(zone, slots)),
                None => zone,
            };
            graph.connect(host, vertex, slots, (!replicas.contains(&member.node)).into());
        }
    }
    std::iter::from_fn(|| graph.augment()).sum::<i64>() % SAME_ZONE
}
