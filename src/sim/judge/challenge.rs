//! Challenges: the judge plays the peers and clients of an isolated copy of a node, and checks one rule at a time.
//!
//! Many safeguards matter only if a frame is very late, or if it reaches a node at an awkward moment. A world rarely
//! produces such a frame, and another safeguard usually hides the result. A challenge makes the frame up, and the world
//! supplies the state of the [candidate]. A challenge that does not apply to that state ends without a verdict.

pub mod candidate;
pub mod copies;
pub mod disks;
pub mod forwards;
pub mod members;
pub mod queries;
pub mod routes;
pub mod sweeps;

use std::vec::Vec;

use crate::base::rng::Stream;
use crate::sim::judge::challenge::candidate::{Candidate, Challenge};
use crate::sim::judge::rehearsal::understudy::Cut;
use crate::sim::world::World;

pub fn all() -> Vec<Challenge> {
    let mut all: Vec<Challenge> = Vec::new();
    all.extend(forwards::ALL);
    all.extend(sweeps::ALL);
    all.extend(members::ALL);
    all.extend(queries::ALL);
    all.extend(routes::ALL);
    all.extend(disks::ALL);
    all.extend(copies::ALL);
    all
}

/// Draws a challenge for a copy of the node on `host`, and returns its name and its result.
pub fn pose(world: &World, host: usize, mut draws: Stream) -> (&'static str, Result<(), Cut>) {
    let (name, script) = *draws.pick(&all()).expect("there are challenges");
    (name, Candidate::new(world, host, draws).and_then(|mut it| script(&mut it)))
}
