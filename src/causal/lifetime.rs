//! Key lifetimes. A key's lifetime is stored as part of its data, so that all replicas agree on the lifetime even if
//! their clocks differ. Each value is stored with its expiry time. If a client changes the lifetime later, the new
//! expiry time is stored as a separate part ([`PartContent::Expires`]), and the value itself is unchanged.
//!
//! Replicas do not remove data as soon as it expires. A read coordinator filters out data that has expired according to
//! its own clock, and an edit coordinator removes such data before applying the edit, as if a client had deleted it. If
//! each replica removed expired data according to its own clock, replicas with lagging clocks would resurrect the data.
//! The [`expiry`](crate::node::expiry) module eventually deletes the expired data.

use alloc::vec::Vec;

use crate::base::time::WallTime;
use crate::causal::clock::Clock;
use crate::causal::done::Replaced;
use crate::causal::dot::{Dot, Write};
use crate::causal::siblings::{Siblings, SiblingsOf, Value, Version, by_field};
use crate::causal::types::edit::{Edit, EditError, Edited, Update};
use crate::causal::types::part::{Holds, PartContent, TypedPart};
use crate::causal::types::view::integer;

impl<V: Value> SiblingsOf<V> {
    /// Returns a version's expiry time. This is the time set by the original write, unless a client has since changed
    /// the key's lifetime.
    pub fn version_until(&self, version: &Version<V>) -> Option<WallTime> {
        match self.last_change() {
            Some((at, until)) if at > (version.stamp, version.dot) => until,
            _ => version.until.filter(|_| version.value.is_some()),
        }
    }

    /// Returns the expiry time of the key as a whole. The parts of a convergent type expire with the key.
    pub fn until(&self) -> Option<WallTime> {
        // A counter builds on the newest value, even if a delete hides that value.
        let is_counter = self
            .parts()
            .iter()
            .any(|part| part.field.is_none() && matches!(part.content, PartContent::Counted(_)));
        let versions = self.versions().iter().filter(|version| !is_counter || version.value.is_some());
        let last = versions.max_by_key(|version| (version.stamp, version.dot));
        // A later set or hash owes nothing to the value, and a delete does not take away the expiry time of the parts
        // that have survived it.
        let is_outlived =
            |version: &Version<V>| !is_counter && self.live_parts().any(|part| part.stamp > version.stamp);
        match last.filter(|version| version.value.is_some() && !is_outlived(version)) {
            Some(version) => self.version_until(version),
            None => self.last_change().map_or_else(|| self.inherited_until(), |(_, until)| until),
        }
    }

    /// Returns the time at which the key expired if it has been deleted since, and all its parts are edits that
    /// stand-ins had accepted by then. They would have expired too if their hints had arrived before the delete.
    fn inherited_until(&self) -> Option<WallTime> {
        let until = self.recorded_expiry()?;
        let is_late = |part: &TypedPart| part.dot.actor.is_guest() && part.stamp < until;
        (self.has_live_parts() && self.live_parts().all(is_late)).then_some(until)
    }

    /// Returns the latest expiry time that a tombstone records.
    fn recorded_expiry(&self) -> Option<WallTime> {
        let tombstones = self.versions().iter().filter(|version| version.value.is_none());
        tombstones.filter_map(|tombstone| tombstone.until).max()
    }

    /// Returns the time by which all the key's data has expired, including siblings that a later write hides. Returns
    /// `None` if some of the data never expires, or if there is no data.
    pub fn ends(&self) -> Option<WallTime> {
        let values = self.versions().iter().filter(|version| version.value.is_some());
        let mut all = values
            .map(|version| self.version_until(version))
            .chain(self.has_live_parts().then(|| self.until()));
        all.try_fold(None, |latest, until| Some(latest.max(Some(until?))))?
    }

    pub(super) fn has_live_parts(&self) -> bool {
        self.live_parts().next().is_some()
    }

    fn live_parts(&self) -> impl Iterator<Item = &TypedPart> {
        self.parts()
            .iter()
            .filter(|part| !matches!(part.content, PartContent::Cleared(_) | PartContent::Expires(_)))
    }

    /// Returns whether any of the key's data has expired by `now`.
    pub fn has_expired_data(&self, now: WallTime) -> bool {
        let (versions, parts) = self.expired(now);
        !versions.is_empty() || parts
    }

    /// Returns the dots of the expired versions, and whether the parts have expired.
    fn expired(&self, now: WallTime) -> (Vec<Dot>, bool) {
        let ended = self.versions().iter().filter(|version| has_passed(self.version_until(version), now));
        (
            ended.map(|version| version.dot).collect(),
            !self.parts().is_empty() && has_passed(self.until(), now),
        )
    }

    /// Returns the siblings that result from a delete, along with its dot. If the delete has a context, the tombstone
    /// takes over the stamp of the data that it replaces. With a new stamp, it would hide a value that another client
    /// has written in the meantime. If data that a late edit could build on has expired by `now`, the tombstone
    /// records when.
    pub fn after_delete(&self, write: Write, seen: Option<&Clock>, now: WallTime) -> (Siblings, Dot) {
        let (mut next, dot) = self.after_put(write, seen, None);
        if let Some(seen) = seen {
            let versions = self.versions().iter().map(|version| (version.dot, version.stamp));
            let all = versions.chain(self.parts().iter().map(|part| (part.dot, part.stamp)));
            let replaced = all.filter(|&(dot, _)| seen.covers(dot)).map(|(_, stamp)| stamp);
            next.restamp(dot, replaced.max().unwrap_or_default());
        }
        let is_editable = || self.has_live_parts() || self.assigned().and_then(integer).is_some();
        let ended = self.ends().filter(|&ends| ends <= now && is_editable());
        next.expire_at(dot, ended.max(self.recorded_expiry()));
        (next, dot)
    }

    /// Returns the latest change to the key's lifetime: its stamp and dot, and the new expiry time.
    fn last_change(&self) -> Option<((WallTime, Dot), Option<WallTime>)> {
        let changes = self.parts().iter().filter_map(|part| match part.content {
            PartContent::Expires(until) => Some(((part.stamp, part.dot), until)),
            _ => None,
        });
        changes.max()
    }

    /// Returns whether a Redis client sees the key at `now`. Such a client sees only the newest of several siblings.
    pub fn exists(&self, now: WallTime) -> bool {
        let last = self.versions().iter().max_by_key(|version| (version.stamp, version.dot));
        let is_shown = |last: &Version<V>| last.value.is_some() && !has_passed(self.version_until(last), now);
        last.is_some_and(is_shown)
            || self.has_live_parts() && !has_passed(self.until(), now) && self.is_live(now)
    }

    /// Returns whether a client could read a value at `now`.
    pub fn is_live(&self, now: WallTime) -> bool {
        let is_live =
            |version: &Version<V>| version.value.is_some() && !has_passed(self.version_until(version), now);
        let is_typed = || !has_passed(self.until(), now) && self.holds_all().last() > Some(&Holds::Plain);
        self.versions().iter().any(is_live) || (!self.parts().is_empty() && is_typed())
    }
}

impl Siblings {
    /// Returns the siblings minus any data that has expired by `now`, or `None` if nothing has expired. The returned
    /// clock still covers the expired data.
    pub fn without_expired(&self, now: WallTime) -> Option<Siblings> {
        let (versions, parts) = self.expired(now);
        if versions.is_empty() && !parts {
            return None;
        }
        let mut rest = self.clone();
        rest.drop_versions(|dot| versions.contains(&dot));
        if parts {
            rest.extract(|_| true);
        }
        Some(rest)
    }

    /// Applies edits to the key as a client sees it at `now`: without expired data, and without values that a later
    /// delete or a later, expired value hides. After an error, the caller must discard the siblings.
    pub fn edit_at(&mut self, write: Write, edits: &[Edit], now: WallTime) -> Result<Edited, EditError> {
        if matches!(edits, [Edit { update: Update::Expire(_), .. }]) && !self.exists(now) {
            // The siblings and tombstones stay, because a delete may need its tombstone for a second round.
            let dot = self.number(write);
            // With `Replaced::Nothing`, the lack of a part would look like a replacement and undo a retry elsewhere.
            self.remember(write, dot, 1, Replaced::Seen(0));
            return Ok(Edited { dot, result: 0 });
        }
        let is_hidden = !self.versions().is_empty() && self.is_live(now) && !self.exists(now);
        self.remove_expired(write, now);
        self.drop_versions(|_| is_hidden);
        self.edit_in_place(write, edits)
    }

    /// Removes the data that has expired by `now`, so that the next edit does not build on it.
    fn remove_expired(&mut self, write: Write, now: WallTime) {
        let (versions, parts) = self.expired(now);
        self.drop_versions(|dot| versions.contains(&dot));
        if parts {
            for (field, gone) in by_field(self.extract(|part| !part.is_record()).into_iter()) {
                self.leave_cleared(write, &field, &gone);
            }
        }
    }

    /// Sets the stamp of the version identified by `dot`.
    pub fn restamp(&mut self, dot: Dot, stamp: WallTime) {
        if let Some(version) = self.version_mut(dot) {
            version.stamp = stamp;
        }
    }

    /// Sets the expiry time of the version identified by `dot`.
    pub fn expire_at(&mut self, dot: Dot, until: Option<WallTime>) {
        if let Some(version) = self.version_mut(dot) {
            version.until = until;
        }
    }
}

fn has_passed(until: Option<WallTime>, now: WallTime) -> bool {
    until.is_some_and(|until| until <= now)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::bytes::Bytes;
    use crate::base::id::{NodeId, RequestId};
    use crate::causal::dot::Actor;

    fn by(node: u64, stamp: u64) -> Write {
        let actor = Actor { node: NodeId(node), epoch: 0 };
        Write { actor, above: 0, stamp: WallTime(stamp), id: None }
    }

    fn edit(siblings: &mut Siblings, write: Write, update: Update) {
        result(siblings, write, update);
    }

    fn result(siblings: &mut Siblings, write: Write, update: Update) -> i64 {
        siblings
            .edit_at(write, &[Edit { field: None, update }], write.stamp)
            .expect("the edit should succeed")
            .result
    }

    /// Returns siblings holding a value that was written at time 10 and expires at time 50.
    fn value() -> Siblings {
        let mut siblings = Siblings::default();
        let dot = siblings.put(by(1, 10), None, Some("v".into()));
        siblings.expire_at(dot, Some(WallTime(50)));
        siblings
    }

    /// Returns [`value`] and a later, concurrent write.
    fn with_sibling(sibling: Option<&str>, until: Option<u64>) -> Siblings {
        let mut siblings = value();
        let dot = siblings.put(by(2, 20), Some(&Clock::EMPTY), sibling.map(Bytes::from));
        siblings.expire_at(dot, until.map(WallTime));
        siblings
    }

    #[test]
    fn a_key_ends_with_its_last_value_even_if_that_value_is_hidden() {
        let all = [(None, None), (Some("w"), Some(30)), (Some("w"), Some(70)), (Some("w"), None)];
        let ends = all.map(|(sibling, until)| with_sibling(sibling, until).ends().map(|ends| ends.0));
        assert_eq!(ends, [Some(50), Some(50), Some(70), None]);
    }

    #[test]
    fn an_edit_does_not_revive_a_hidden_value() {
        for mut siblings in [with_sibling(None, None), with_sibling(Some("w"), Some(30))] {
            let before = siblings.versions().to_vec();
            assert_eq!(result(&mut siblings, by(1, 40), Update::Expire(None)), 0);
            assert_eq!(siblings.versions(), before);
            assert_eq!(result(&mut siblings, by(1, 41), Update::Count(1)), 1);
        }
    }

    #[test]
    fn an_expired_counter_hides_an_older_sibling() {
        let mut siblings = with_sibling(Some("0"), Some(30));
        edit(&mut siblings, by(2, 25), Update::Count(1));
        assert!(siblings.exists(WallTime(29)) && !siblings.exists(WallTime(30)));
        assert_eq!(result(&mut siblings, by(2, 40), Update::Count(1)), 1);
    }

    #[test]
    fn a_reported_expiry_time_does_not_change_the_result_of_an_increment() {
        let mut counted = Siblings::default();
        counted.put(by(1, 10), None, Some("100".into()));
        let (mut other, decrement) = (counted.clone(), Edit { field: None, update: Update::Count(-1) });
        let dot = counted.edit(by(1, 11), core::slice::from_ref(&decrement)).expect("an integer").dot;
        edit(&mut other, by(2, 11), Update::Expire(None));
        let reported = other.beside(&counted).expect("the expiry time is news");
        assert_eq!(counted.counted_with(&reported, dot, &decrement), 99);
    }

    #[test]
    fn a_coordinator_whose_clock_is_behind_can_change_the_lifetime() {
        let mut siblings = value();
        edit(&mut siblings, by(2, 5), Update::Expire(None));
        assert_eq!(siblings.until(), None);
    }

    #[test]
    fn a_counter_that_survives_a_delete_keeps_its_expiry_time() {
        let mut siblings = Siblings::default();
        edit(&mut siblings, by(1, 10), Update::Count(1));
        edit(&mut siblings, by(1, 11), Update::Expire(Some(WallTime(50))));
        siblings.put(by(2, 20), Some(&Clock::EMPTY), None);
        assert_eq!(siblings.until(), Some(WallTime(50)));
    }

    #[test]
    fn only_the_earlier_edits_of_a_stand_in_expire_with_a_deleted_key() {
        let mut counter = Siblings::default();
        edit(&mut counter, by(1, 10), Update::Count(1));
        edit(&mut counter, by(1, 11), Update::Expire(Some(WallTime(50))));
        let until = |old: &Siblings, at, late: Write| {
            let (mut deleted, _) = old.after_delete(by(1, at), Some(old.clock()), WallTime(at));
            assert!(!deleted.has_expired_data(WallTime(99)) && deleted.ends().is_none());
            let mut hint = Siblings::default();
            edit(&mut hint, late, Update::Count(1));
            deleted.merge(&hint);
            deleted.ends().map(|until| until.0)
        };
        let guest = |stamp| Write { actor: Actor::guest(NodeId(2), 0), ..by(2, stamp) };
        assert_eq!([until(&counter, 60, guest(49)), until(&counter, 60, guest(50))], [Some(50), None]);
        assert_eq!(
            until(&counter, 40, guest(30)),
            None,
            "a client has deleted the key along with its lifetime"
        );
        assert_eq!(until(&counter, 60, by(2, 49)), None, "a replica may have deleted and recreated the key");
        assert_eq!(until(&value(), 60, guest(49)), None, "the stand-in may have deleted the string");
    }

    #[test]
    fn the_clock_still_covers_an_expired_value() {
        let siblings = value();
        assert!(siblings.is_live(WallTime(49)) && siblings.without_expired(WallTime(49)).is_none());
        assert!(!siblings.is_live(WallTime(50)));
        let rest = siblings.without_expired(WallTime(50)).expect("the value should have expired");
        assert!(rest.versions().is_empty() && rest.clock() == siblings.clock());
    }

    #[test]
    fn the_last_change_to_the_lifetime_wins() {
        let (mut later, mut never) = (value(), value());
        edit(&mut later, by(1, 20), Update::Expire(Some(WallTime(90))));
        edit(&mut never, by(2, 30), Update::Expire(None));
        assert_eq!(later.until(), Some(WallTime(90)));
        let mut both = later.clone();
        both.merge(&never);
        never.merge(&later);
        assert_eq!((both.until(), &both), (None, &never));
        let dot = both.put(by(1, 40), None, Some("w".into()));
        both.expire_at(dot, Some(WallTime(60)));
        assert_eq!(both.until(), Some(WallTime(60)), "a new value should have its own lifetime");
    }

    #[test]
    fn an_edit_to_an_expired_key_starts_from_scratch() {
        let mut set = Siblings::default();
        edit(&mut set, by(1, 10), Update::Add("a".into()));
        edit(&mut set, by(1, 10), Update::Expire(Some(WallTime(50))));
        let behind = set.clone();
        edit(&mut set, by(1, 60), Update::Add("b".into()));
        assert_eq!((set.parts().len(), set.until()), (1, None));
        assert!(!set.merge(&behind), "the expired member must not reappear");

        let mut counter = value();
        let dot = counter.put(by(1, 10), None, Some("5".into()));
        counter.expire_at(dot, Some(WallTime(50)));
        edit(&mut counter, by(2, 20), Update::Count(1));
        assert_eq!(counter.until(), Some(WallTime(50)), "an increment should not change the lifetime");
        assert!(!counter.is_live(WallTime(50)));
        edit(&mut counter, by(2, 60), Update::Count(1));
        let count = Edit { field: None, update: Update::Count(0) };
        assert_eq!((counter.counted(&count), counter.until()), (1, None));
    }

    #[test]
    fn missing_keys_and_emptied_sets_have_no_lifetime() {
        let mut set = Siblings::default();
        edit(&mut set, by(1, 10), Update::Expire(Some(WallTime(50))));
        edit(&mut set, by(1, 11), Update::Add("a".into()));
        assert_eq!(set.until(), None, "a missing key should not acquire a lifetime");
        edit(&mut set, by(1, 12), Update::Expire(Some(WallTime(50))));
        edit(&mut set, by(1, 13), Update::TakeOut("a".into()));
        edit(&mut set, by(1, 14), Update::Add("b".into()));
        assert_eq!(set.until(), None, "a new set must not inherit the old lifetime");
    }

    #[test]
    fn an_attempt_that_found_no_key_does_not_undo_its_retry() {
        let attempt = |node| Write { id: Some(RequestId::default()), ..by(node, 20) };
        let (mut first, mut retry) = (Siblings::default(), Siblings::default());
        edit(&mut retry, by(2, 10), Update::Add("member".into()));
        edit(&mut first, attempt(1), Update::Expire(Some(WallTime(50))));
        edit(&mut retry, attempt(2), Update::Expire(Some(WallTime(50))));
        retry.merge(&first);
        assert_eq!(retry.until(), Some(WallTime(50)));
    }

    #[test]
    fn an_emptied_set_does_not_pass_its_expiry_time_to_a_concurrent_addition() {
        let mut one = Siblings::default();
        edit(&mut one, by(1, 10), Update::Add("a".into()));
        edit(&mut one, by(1, 11), Update::Expire(Some(WallTime(50))));
        let mut other = one.clone();
        edit(&mut one, by(1, 12), Update::TakeOut("a".into()));
        edit(&mut other, by(2, 13), Update::Add("b".into()));
        one.merge(&other);
        assert_eq!(one.until(), None);
    }
}
