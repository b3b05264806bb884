//! [`Pins`]: the slots whose replicas a layout names explicitly, because following the ring would have moved data
//! needlessly or put too many of them into one zone.

use core::ops::Range;

use alloc::vec::Vec;

use crate::base::codec::{Decode, Encode, Extension};
use crate::base::few::Few;
use crate::base::limits::SLOTS;
use crate::ring::spread::Spread;

/// The replicas of consecutive slots.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub struct Pin {
    pub slots: Range<u16>,
    /// The replicas' indexes among the members of the layout.
    pub members: Few<u32, 4>,
}

/// The pins of a layout, in the order of their slots. A layout without pins has the same encoding as in version 25.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Encode, Decode)]
pub struct Pins(Extension<Pin>);

impl FromIterator<Pin> for Pins {
    /// Collects pins that are in the order of their slots, and joins adjacent pins that have the same members.
    fn from_iter<I: IntoIterator<Item = Pin>>(pins: I) -> Pins {
        let mut joined: Vec<Pin> = Vec::new();
        for pin in pins {
            match joined.last_mut() {
                Some(last) if last.slots.end == pin.slots.start && last.members == pin.members => {
                    last.slots.end = pin.slots.end;
                }
                _ => joined.push(pin),
            }
        }
        Pins(Extension(joined.into()))
    }
}

impl Pins {
    pub fn all(&self) -> &[Pin] {
        &self.0.0
    }

    /// Returns whether the pins name existing slots in ascending order, and replicas that obey `spread`.
    pub fn are_valid(&self, spread: &Spread) -> bool {
        let is_valid =
            |pin: &Pin| !pin.slots.is_empty() && pin.slots.end <= SLOTS && spread.allows(&pin.members);
        self.all().iter().all(is_valid)
            && self.all().is_sorted_by(|one, next| one.slots.end <= next.slots.start)
    }

    /// Returns the members that `slot` is pinned to, if any, and the next slot at which a pin begins or ends.
    pub fn at(&self, slot: u16) -> (Option<&[u32]>, u16) {
        match self.all().get(self.all().partition_point(|pin| pin.slots.end <= slot)) {
            Some(pin) if pin.slots.start <= slot => (Some(&pin.members), pin.slots.end),
            next => (None, next.map_or(SLOTS, |pin| pin.slots.start)),
        }
    }
}
