//! The vote ledger checks that register replicas keep their promises.
//!
//! When a replica makes a promise for a ballot, it reports the state that it has accepted. The proposer relies on two
//! facts: the replica has accepted no newer state, and it will accept no other state with a lower ballot
//! ([`quorum::register`](crate::quorum::register)). If a replica breaks its promise, an update can be lost, but only if
//! a second proposer is active at just the right moment. The ledger detects the violation even without such a race,
//! because it cross-checks all replies from each replica.
//!
//! A replica may forget an accepted state after a layout change has taken the register away from it, or after the
//! register has been deleted and swept. A replica removes the tombstone as soon as it learns of the sweep from another
//! replica, so the ledger uses the highest floor that any replica has reported. A replica can receive a tombstone
//! through repair without voting for it, so the ledger tracks every proposed tombstone. If a fault causes a replica to
//! lose data silently, the ledger disregards that replica's earlier replies.

use std::format;

use crate::base::bytes::Bytes;
use crate::base::id::OpId;
use crate::base::recent::keep_last;
use crate::base::sorted::SortedMap;
use crate::base::time::Instant;
use crate::causal::ballot::RegisterBallot;
use crate::causal::siblings::Siblings;
use crate::quorum::register::{RegisterAnswer, RegisterAsk};
use crate::sim::judge::check::finding::{Check, Finding, Findings};

/// The number of requests that the ledger retains per proposer. Replies to older requests are ignored.
const QUESTIONS_MAX: usize = 256;

#[derive(Clone, Debug, Default, Hash)]
pub struct VoteLedger {
    /// The most recent requests from each proposer.
    questions: SortedMap<usize, SortedMap<OpId, (Bytes, RegisterAsk)>>,
    /// What each replica has reported about each register.
    words: SortedMap<(usize, Bytes), Word>,
    /// The highest floor that any replica has reported. Tombstones from older series may have been removed everywhere.
    floor: u32,
    /// The series of each proposed tombstone, by register and ballot.
    deletes: SortedMap<Bytes, SortedMap<RegisterBallot, u32>>,
    count: u64,
    findings: Findings,
}

/// The commitments that a replica made in earlier replies, which constrain its later replies.
#[derive(Clone, Debug, Default, Hash)]
struct Word {
    /// The highest ballot that the replica has promised, and the ballot of the state that it reported at the time.
    promised: RegisterBallot,
    reported: Option<RegisterBallot>,
    /// The highest ballot under which the replica has accepted a state.
    accepted: Option<RegisterBallot>,
    /// Whether the replica has kept the register through every layout that it has adopted since its first reply.
    has_stayed: Option<bool>,
}

impl VoteLedger {
    /// Records a request. A proposer sends the same request to each replica and may retransmit it.
    pub fn asked(&mut self, proposer: usize, op: OpId, key: &Bytes, ask: &RegisterAsk) {
        if let RegisterAsk::Accept(state) = ask
            && let (Some(ballot), [version]) = (state.ballot(), state.versions())
            && version.value.is_none()
        {
            self.deletes.entry(key.clone()).or_default().insert(ballot, version.dot.series());
        }
        let questions = self.questions.entry(proposer).or_default();
        questions.entry(op).or_insert_with(|| (key.clone(), ask.clone()));
        keep_last(questions, QUESTIONS_MAX);
    }

    /// Checks a replica's reply against its earlier replies.
    pub fn answered(
        &mut self,
        replica: usize,
        question: (usize, OpId),
        answer: &RegisterAnswer,
        now: Instant,
    ) {
        let Some((key, ask)) = self.questions.get(&question.0).and_then(|asked| asked.get(&question.1))
        else {
            return;
        };
        if let RegisterAnswer::Holds { state, .. } = answer {
            self.floor = self.floor.max(state.clock().floor());
        }
        let word = self.words.entry((replica, key.clone())).or_default();
        let broken = match (ask, answer) {
            (RegisterAsk::Promise(ballot), RegisterAnswer::Holds { state, .. }) => {
                let deletes = self.deletes.get(key).into_iter().flatten();
                let swept = deletes.rev().find(|(_, series)| **series < self.floor);
                word.promise(*ballot, state.ballot(), swept.map(|(ballot, _)| *ballot))
            }
            (RegisterAsk::Accept(state), RegisterAnswer::Accepted) => word.accept(state),
            _ => return,
        };
        self.count += 1;
        if let Some((kind, why)) = broken {
            let text = || format!("n{} {why} (register {}, at {now})", replica + 1, key.escape_ascii());
            self.findings.add(|| Finding::new(kind, text()).key(key).on_host(replica).at(now));
        }
    }

    /// Records that a replica has adopted a layout. `keeps` returns whether it must keep a register under that layout.
    pub fn adopted(&mut self, replica: usize, keeps: impl Fn(&Bytes) -> bool) {
        for ((_, key), word) in self.words.iter_mut().filter(|((host, _), _)| *host == replica) {
            word.has_stayed = Some(word.has_stayed != Some(false) && keeps(key));
        }
    }

    /// Discards the replies of a replica that has silently lost data.
    pub fn excuse(&mut self, replica: usize) {
        self.words.retain(|(host, _), _| *host != replica);
    }

    /// Discards all replies about the given registers because no copy of their newest state remains.
    pub fn excuse_keys(&mut self, keys: &[Bytes]) {
        self.words.retain(|(_, key), _| !keys.contains(key));
    }

    /// Forgets that a replica has accepted a state unless `survives` returns true for the state's key and ballot. The
    /// replica's promises still bind it.
    pub fn excuse_unless(
        &mut self,
        replica: usize,
        mut survives: impl FnMut(&Bytes, RegisterBallot) -> bool,
    ) {
        for ((_, key), word) in self.words.iter_mut().filter(|((host, _), _)| *host == replica) {
            word.accepted.take_if(|accepted| !survives(key, *accepted));
        }
    }

    /// Returns the result of the vote check, or `None` if no replica has promised or accepted anything.
    pub fn check(&self) -> Option<Check> {
        let looked_at = format!("{} promises and votes on registers, all kept", self.count);
        (self.count > 0).then(|| self.findings.clone().conclude("votes", looked_at))
    }
}

/// The kind of finding and a description of the replica's violation.
type Broken = (&'static str, &'static str);

impl Word {
    /// Checks and records a promise. `swept` is the highest ballot of a tombstone that may have been removed.
    fn promise(
        &mut self,
        ballot: RegisterBallot,
        reported: Option<RegisterBallot>,
        swept: Option<RegisterBallot>,
    ) -> Option<Broken> {
        let is_forgotten = self.accepted.is_some_and(|accepted| {
            let is_swept = reported.is_none() && swept >= Some(accepted);
            let is_same_layout = (accepted.newest, accepted.oldest) == (ballot.newest, ballot.oldest);
            reported < Some(accepted) && (is_same_layout || self.has_stayed == Some(true)) && !is_swept
        });
        if ballot >= self.promised {
            (self.promised, self.reported) = (ballot, reported);
        }
        is_forgotten.then_some(("vote-forgotten", "forgot its accepted state"))
    }

    fn accept(&mut self, state: &Siblings) -> Option<Broken> {
        let ballot = state.ballot()?;
        self.accepted = self.accepted.max(Some(ballot));
        // A replica may re-accept the state that it reported.
        let is_broken = ballot < self.promised && self.reported != Some(ballot);
        is_broken.then_some(("promise-broken", "accepted a state that it had promised to ignore"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::time::WallTime;
    use crate::causal::ballot::Accepted;
    use crate::causal::dot::{Write, last_before};
    use crate::causal::register::ACTOR;
    use std::sync::Arc;
    use std::vec;
    use std::vec::Vec;

    const LAYOUT: u32 = 4;

    fn ballot(newest: u32, round: u64) -> RegisterBallot {
        RegisterBallot { newest, oldest: newest, round, ..RegisterBallot::default() }
    }

    /// Returns a state that was written in series 2.
    fn state(newest: u32, round: u64) -> Arc<Siblings> {
        let (mut state, ballot) = (Siblings::default(), ballot(newest, round));
        state.put(Write { actor: ACTOR, above: last_before(2), stamp: WallTime(0), id: None }, None, None);
        state.accept(Accepted::new(ballot, None));
        Arc::new(state)
    }

    fn swept(floor: u32) -> Arc<Siblings> {
        let mut state = Siblings::default();
        state.raise_floor(floor);
        Arc::new(state)
    }

    enum Reply {
        /// The replica promised a ballot and reported a state.
        Promise(RegisterBallot, Arc<Siblings>),
        Vote(Arc<Siblings>),
        /// The replica's disk was replaced with an old copy.
        Forget,
        /// The replica adopted a layout, under which it does or does not keep the register.
        Adopt(bool),
    }
    use Reply::{Adopt, Forget, Promise, Vote};

    /// Checks one replica's `replies` and returns the kind of each finding.
    fn found(replies: Vec<Reply>) -> Vec<&'static str> {
        let mut ledger = VoteLedger::default();
        for (number, reply) in replies.into_iter().enumerate() {
            let (ask, answer) = match reply {
                Promise(ballot, state) => {
                    (RegisterAsk::Promise(ballot), RegisterAnswer::Holds { state, is_vote: true })
                }
                Vote(state) => (RegisterAsk::Accept(state), RegisterAnswer::Accepted),
                Adopt(keeps) => {
                    ledger.adopted(2, |_| keeps);
                    continue;
                }
                Forget => {
                    ledger.excuse(2);
                    continue;
                }
            };
            // Each request comes from a different proposer.
            ledger.asked(number, OpId(7), &Bytes::from("strong:k"), &ask);
            ledger.answered(2, (number, OpId(7)), &answer, Instant(5));
        }
        let check = ledger.check().expect("there are replies");
        check.findings.iter().map(|finding| finding.kind).collect()
    }

    #[test]
    fn a_replica_accepts_no_other_state_below_its_promised_ballot() {
        let promise = || Promise(ballot(LAYOUT, 9), state(LAYOUT, 5));
        assert_eq!(found(vec![promise(), Vote(state(LAYOUT, 8))]), ["promise-broken"]);
        assert_eq!(found(vec![promise(), Vote(state(LAYOUT - 1, 99))]), ["promise-broken"]);
        for allowed in [state(LAYOUT, 9), state(LAYOUT, 12), state(LAYOUT, 5)] {
            assert!(found(vec![promise(), Vote(allowed)]).is_empty());
        }
        assert!(found(vec![promise(), Forget, Vote(state(LAYOUT, 8))]).is_empty());
    }

    #[test]
    fn a_replica_reports_the_newest_state_that_it_has_accepted() {
        let after =
            |reported, newest| found(vec![Vote(state(LAYOUT, 7)), Promise(ballot(newest, 9), reported)]);
        assert!(after(state(LAYOUT, 7), LAYOUT).is_empty());
        assert_eq!(after(state(LAYOUT, 6), LAYOUT), ["vote-forgotten"]);
        assert_eq!(after(swept(2), LAYOUT), ["vote-forgotten"]);
        assert!(after(swept(3), LAYOUT).is_empty());
    }

    #[test]
    fn a_layout_change_excuses_only_a_replica_that_has_lost_the_register() {
        let after = |keeps| {
            let older = Promise(ballot(LAYOUT + 2, 9), state(LAYOUT, 6));
            found(vec![Vote(state(LAYOUT, 7)), Adopt(keeps), Adopt(true), older])
        };
        assert_eq!([after(true), after(false)], [vec!["vote-forgotten"], vec![]]);
    }

    /// A replica removes a tombstone as soon as it learns of the sweep from another replica.
    #[test]
    fn only_tombstones_below_the_highest_reported_floor_may_be_swept() {
        let forgotten = |accepted: Arc<Siblings>, floor| {
            let (mut ledger, key) = (VoteLedger::default(), Bytes::from("strong:k"));
            let holds = |floor| RegisterAnswer::Holds { state: swept(floor), is_vote: true };
            let promise = RegisterAsk::Promise(ballot(LAYOUT, 9));
            let accept = (RegisterAsk::Accept(accepted), RegisterAnswer::Accepted);
            let replies = [(2, accept), (1, (promise.clone(), holds(floor))), (2, (promise, holds(0)))];
            for (number, (replica, (ask, answer))) in replies.into_iter().enumerate() {
                ledger.asked(number, OpId(7), &key, &ask);
                ledger.answered(replica, (number, OpId(7)), &answer, Instant(5));
            }
            !ledger.check().expect("there are replies").ok
        };
        assert!(!forgotten(state(LAYOUT, 7), 3) && forgotten(state(LAYOUT, 7), 2));
        let (mut written, ballot) = (Siblings::default(), ballot(LAYOUT, 7));
        let write = Write { actor: ACTOR, above: last_before(2), stamp: WallTime(0), id: None };
        written.put(write, None, Some(Bytes::from("1")));
        written.accept(Accepted::new(ballot, None));
        assert!(forgotten(Arc::new(written), 3));
    }
}
