//! [`Lister`]: a client that pages through all keys again and again, as `SCAN` does.
//!
//! A page describes many keys at once, so the pages are kept apart from the history of operations.

use std::sync::Arc;
use std::vec::Vec;

use crate::base::bytes::Bytes;
use crate::base::id::{ClientTag, Slot};
use crate::base::rng::Stream;
use crate::base::time::Instant;
use crate::node::input::Input;
use crate::node::listing::Listed;
use crate::node::request::Outcome;
use crate::repair::refetch::Place;

/// The lister's client number, which no other client has.
pub const LISTER: u32 = u32::MAX;

/// One request for a page of keys.
#[derive(Clone, Debug, Hash)]
pub struct Listing {
    pub host: usize,
    pub from: Place,
    pub start: Instant,
    /// The time of the reply and its page, or `None` unless the request has succeeded.
    pub reply: Option<(Instant, Arc<Listed>)>,
}

#[derive(Clone, Debug, Default, Hash)]
pub struct Lister {
    listings: Vec<Listing>,
    /// The start of the next page, or `None` to start over.
    next: Option<Place>,
}

impl Lister {
    pub fn listings(&self) -> &[Listing] {
        &self.listings
    }

    /// Returns the request for the next page and the host that receives it. Earlier requests may still be open.
    pub fn ask(&mut self, seed: u64, hosts: usize, now: Instant) -> (usize, Input) {
        let ordinal = self.listings.len() as u64;
        let mut draws = Stream::new(seed, "lister", ordinal);
        let (host, max) = (draws.below(hosts as u64) as usize, 1 << draws.below(10));
        let from = self.next.clone().unwrap_or((Slot(0), Bytes::default()));
        self.listings.push(Listing { host, from: from.clone(), start: now, reply: None });
        (host, Input::List { tag: ClientTag(u64::from(LISTER) << 32 | ordinal), from, max })
    }

    pub fn answer(&mut self, ordinal: u32, outcome: Outcome, now: Instant) {
        if let Outcome::Listed(page) = outcome {
            self.next = page.next.clone();
            self.listings[ordinal as usize].reply = Some((now, page.into()));
        }
    }
}
