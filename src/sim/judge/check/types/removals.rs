//! [`Removals`]: which edits a reader can no longer see, because the whole key has been deleted or overwritten.

use super::edits::{Edit, Edits, Known, Shown};
use crate::base::id::ClusterId;
use crate::base::time::Instant;
use crate::causal::clock::Clock;
use crate::causal::context;
use crate::sim::world::operation::{End, Kind};

/// The combined effect of the deletes and puts that one reader may have observed.
#[derive(Default)]
pub(super) struct Removals {
    /// Covers the edits that have certainly been removed.
    sure: Clock,
    /// Covers the edits that may have been removed by a write whose context is known.
    possible: Clock,
    /// The time by which all of the writes had ended.
    ended: Option<Instant>,
    /// The time by which the writes with unknown contexts had ended.
    blind_ended: Option<Instant>,
}

impl Removals {
    pub fn of(cluster: ClusterId, key: &Edits, shown: &Shown) -> Removals {
        let mut all = Removals::default();
        for write in
            key.edits.iter().filter(|edit| matches!(edit.kind, Kind::Delete | Kind::Put | Kind::KeepTtl))
        {
            let known = write.known(shown);
            if known == Known::No {
                continue;
            }
            let ended = Some(write.ended());
            all.ended = all.ended.max(ended);
            match write.replaced(cluster) {
                Some(replaced) if known == Known::Yes => all.sure.join(replaced),
                Some(replaced) => all.possible.join(replaced),
                None => all.blind_ended = all.blind_ended.max(ended),
            }
        }
        all
    }

    pub fn is_empty(&self) -> bool {
        self.ended.is_none()
    }

    /// Returns whether the reader has observed `edit` and still sees its effect.
    pub fn leave(&self, edit: &Edit, shown: &Shown) -> Known {
        let (known, start) = (edit.known(shown), Some(edit.start));
        match edit.acknowledged.filter(|_| edit.tries == 1) {
            _ if known == Known::No || self.ended < start => known,
            // The context of a put covers the put itself.
            Some((dot, ..)) if edit.kind.is_edit() && self.sure.covers(dot) => Known::No,
            Some((dot, ..)) if !self.possible.covers(dot) && self.blind_ended < start => known,
            _ => Known::Maybe,
        }
    }
}

impl Edit<'_> {
    /// Returns the time by which this write has taken effect. An attempt without a response may do so at any time.
    pub(super) fn ended(&self) -> Instant {
        self.first.end.filter(|_| self.is_single()).unwrap_or(Instant(u64::MAX))
    }

    /// Returns whether the first attempt was acknowledged and no other followed.
    fn is_single(&self) -> bool {
        matches!(self.first.result, End::Written { rounds, .. } if self.tries == 1 + u32::from(rounds > 1))
    }

    /// Returns a clock that covers exactly what this delete or put replaced, if that is known. It is not known for a
    /// register or if the client has supplied a context, because one part can stand for several edits.
    pub(super) fn replaced(&self, cluster: ClusterId) -> Option<&Clock> {
        let open = || {
            let End::Written { context, .. } = &self.first.result else { return None };
            let is_exact = self.is_single() && !self.first.is_strong && self.first.context.is_none();
            context::open(cluster, &self.first.key, context).ok().filter(|_| is_exact)
        };
        self.replaced.get_or_init(open).as_ref()
    }
}
