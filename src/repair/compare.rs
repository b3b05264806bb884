//! Compares one leaf across two replicas, key by key.

use core::cmp::Ordering;

use alloc::vec::Vec;

use crate::base::bytes::Bytes;
use crate::repair::exchange::Exchange;
use crate::repair::page::{KEYS_MAX, Listing, Page, Span};

/// The result of a comparison. The node must send `messages` to the peer, along with the siblings stored under the keys
/// in `send`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Difference {
    pub send: Vec<Bytes>,
    pub messages: Vec<Exchange>,
}

impl Difference {
    /// Returns the number of values that the two nodes will send each other.
    pub fn repairs(&self) -> usize {
        let wanted =
            |message: &Exchange| if let Exchange::Want { keys, .. } = message { keys.len() } else { 0 };
        self.send.len() + self.messages.iter().map(wanted).sum::<usize>()
    }
}

/// Compares a page from the peer with this node's listing of the same span. The page must have been accepted by
/// [`respond`](crate::repair::exchange::respond). If the two nodes have different digests for a key, each node sends
/// its siblings to the other, so that both end up with the merged set.
pub fn compare(theirs: Page, mine: Listing) -> Difference {
    let Page { span, listing: theirs } = theirs;
    let mine = Page { span, listing: mine };
    assert!(mine.is_well_formed(), "the local listing must be well-formed");
    let Page { span, listing: mine } = mine;
    // The comparison stops where the first incomplete listing ends, because the keys after that point are unknown.
    let through = match (theirs.through(), mine.through()) {
        (Some(one), Some(two)) => Some(one.min(two).clone()),
        (one, two) => one.or(two).cloned(),
    };
    let covered = |listing: Listing| {
        let through = through.clone();
        let within = move |(key, _): &(Bytes, u128)| through.as_ref().is_none_or(|through| key <= through);
        listing.entries.into_iter().take_while(within).peekable()
    };
    let (mut theirs, mut mine) = (covered(theirs), covered(mine));
    let (mut send, mut want) = (Vec::new(), Vec::new());
    loop {
        let order = match (mine.peek(), theirs.peek()) {
            (None, None) => break,
            (Some(_), None) => Ordering::Less,
            (None, Some(_)) => Ordering::Greater,
            (Some((left, _)), Some((right, _))) => left.cmp(right),
        };
        let ours = if order != Ordering::Greater { mine.next() } else { None };
        let other = if order != Ordering::Less { theirs.next() } else { None };
        if ours != other {
            send.extend(ours.map(|(key, _)| key));
            want.extend(other.map(|(key, _)| key));
        }
    }
    assert!(send.len() <= KEYS_MAX && want.len() <= KEYS_MAX);
    let slot = span.slot;
    let want = (!want.is_empty()).then_some(Exchange::Want { slot, keys: want });
    let more = through.map(|through| Exchange::More(Span { after: Some(through), ..span }));
    Difference { send, messages: want.into_iter().chain(more).collect() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::repair::page::kit::{keys, listing, page, span};
    use crate::ring::token::slot_of;
    use alloc::vec;

    fn want(keys: &[&Bytes]) -> Exchange {
        Exchange::Want { slot: slot_of(b"tag"), keys: keys.iter().copied().cloned().collect() }
    }

    #[test]
    fn identical_pages_produce_no_messages() {
        let k = keys(2);
        let both = listing(&[(&k[0], 1), (&k[1], 2)], true);
        assert_eq!(compare(page(both.clone()), both), Difference::default());
    }

    #[test]
    fn missing_and_conflicting_keys_are_exchanged() {
        let k = keys(4);
        let mine = listing(&[(&k[0], 1), (&k[1], 1), (&k[3], 1)], true);
        let theirs = listing(&[(&k[1], 1), (&k[2], 1), (&k[3], 2)], true);
        let difference = compare(page(theirs), mine);
        assert_eq!(difference.send, [k[0].clone(), k[3].clone()]);
        assert_eq!(difference.messages, [want(&[&k[2], &k[3]])]);
    }

    #[test]
    fn keys_beyond_the_shorter_listing_are_not_compared() {
        let k = keys(4);
        let all: Vec<(&Bytes, u128)> = k.iter().map(|key| (key, 1)).collect();
        let more = Exchange::More(span(Some(&k[1])));
        // The peer's page ends with the second key. The peer may already have the remaining keys, so they are not sent.
        let difference = compare(page(listing(&all[1..2], false)), listing(&all, true));
        assert_eq!((difference.send, difference.messages), (vec![k[0].clone()], vec![more.clone()]));
        // This node's listing ends with the second key. The node may already have the remaining keys, so it does not
        // request them.
        let difference = compare(page(listing(&all, true)), listing(&all[1..2], false));
        assert_eq!((difference.send, difference.messages), (vec![], vec![want(&[&k[0]]), more.clone()]));
        let difference = compare(page(listing(&all[..2], false)), listing(&all[..3], false));
        assert_eq!((difference.send, difference.messages), (vec![], vec![more]));
    }
}
