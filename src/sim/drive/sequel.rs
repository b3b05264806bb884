//! [`Sequel`]: a check that continues a recovered cluster with requests of its own. The debugger and the explanations
//! follow such a check event by event.

use std::boxed::Box;

use crate::sim::drive::epilogue::{self, Epilogue};
use crate::sim::drive::service::{self, Service};
use crate::sim::drive::simulation::Simulation;
use crate::sim::world::World;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sequel {
    Service,
    Epilogue,
}

impl Sequel {
    pub fn named(name: &str) -> Option<Sequel> {
        [Sequel::Service, Sequel::Epilogue].into_iter().find(|sequel| sequel.name() == name)
    }

    /// Returns the name of the check, which is also the debugger's command for it.
    pub fn name(self) -> &'static str {
        match self {
            Sequel::Service => service::NAME,
            Sequel::Epilogue => epilogue::NAME,
        }
    }

    pub fn told(self) -> &'static str {
        match self {
            Sequel::Service => "the `service` check",
            Sequel::Epilogue => "the epilogue",
        }
    }

    pub fn begin(self, simulation: &mut Simulation) -> Underway {
        match self {
            Sequel::Service => Underway::Service(Service::begin(simulation)),
            Sequel::Epilogue => Underway::Epilogue(Box::new(Epilogue::begin(simulation))),
        }
    }

    /// Runs the sequel, and calls `tell` before each event and after the last one.
    pub fn retell(self, simulation: &mut Simulation, tell: &mut dyn FnMut(&World)) {
        let mut underway = self.begin(simulation);
        tell(&simulation.world);
        while !underway.is_over() {
            underway.step(simulation);
            tell(&simulation.world);
        }
    }
}

/// A [`Sequel`] that has begun.
#[derive(Clone)]
pub enum Underway {
    Service(Service),
    Epilogue(Box<Epilogue>),
}

impl Underway {
    pub fn is_over(&self) -> bool {
        match self {
            Underway::Service(service) => service.is_over(),
            Underway::Epilogue(epilogue) => epilogue.is_over(),
        }
    }

    /// Processes the next event.
    pub fn step(&mut self, simulation: &mut Simulation) {
        match self {
            Underway::Service(service) => service.step(simulation),
            Underway::Epilogue(epilogue) => epilogue.step(simulation),
        }
    }
}
