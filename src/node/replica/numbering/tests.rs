use super::*;
use crate::base::id::Generation;
use crate::member::gossip::{Gossip, News, Standing};
use crate::node::testing::{Bench, card};

const REPLICAS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

/// Returns the numbering state of a node that has shut down cleanly and restarted with the given `series`. The
/// series is known not to have been swept.
fn start(identity: &Identity, series: u32) -> Numbering {
    let numbering = Numbering::new(&Identity { series, ..identity.clone() }, u64::from(series));
    Numbering { is_current: true, ..numbering }
}

/// Adds a write by `actor` to a key's clock. The writer knows of all the actor's earlier writes.
fn write(numbering: &Numbering, clock: &mut Clock, actor: Actor) {
    clock.claim(clock.next_dot(actor, numbering.base_for(clock, actor)));
}

#[test]
fn an_actor_survives_a_clean_shutdown_once_all_other_replicas_confirm_the_restart() {
    let identity = Bench::new(3).shared.identity;
    let mut clock = Clock::default();
    let mut first = start(&identity, 1);
    let actor = first.actor(&clock, &[], Certainty::Stored, &REPLICAS).expect("a new key needs no query");
    write(&first, &mut clock, actor);
    assert_eq!(first.actor(&clock, &[], Certainty::Stored, &REPLICAS), Some(actor));
    let mut second = start(&identity, 2);
    assert_eq!(second.actor(&clock, &[], Certainty::Stored, &REPLICAS), None, "a restart must force a query");
    second.confirm(NodeId(2));
    assert_eq!(
        second.actor(&clock, &[], Certainty::Stored, &REPLICAS),
        None,
        "the node should also need confirmation from node 3"
    );
    let spare = second.actor(&clock, &[], Certainty::Alone, &REPLICAS).expect("node 3 does not respond");
    assert!(spare.is_spare());
    second.confirm(NodeId(3));
    assert_eq!(second.actor(&clock, &[], Certainty::Stored, &REPLICAS), Some(actor));
    write(&second, &mut clock, actor);
    assert_eq!((clock.entries().len(), clock.cloud().len()), (1, 0), "{clock}");
}

#[test]
fn a_counter_continues_under_a_swept_actor_once_all_other_replicas_confirm_the_restart() {
    let identity = Bench::new(3).shared.identity;
    let (mut numbering, swept) = (start(&identity, 5), Clock::of_floor(4));
    let old = identity.actor().for_key(7);
    assert_eq!(numbering.actor(&swept, &[old], Certainty::Stored, &REPLICAS), None);
    let other = numbering.actor(&swept, &[old], Certainty::Alone, &REPLICAS);
    assert!(other.is_some_and(|other| other != old), "an unconfirmed node needs a new actor");
    REPLICAS.into_iter().for_each(|node| numbering.confirm(node));
    assert_eq!(numbering.actor(&swept, &[old], Certainty::Stored, &REPLICAS), Some(old));
    numbering.crashed();
    assert_eq!(numbering.actor(&swept, &[old], Certainty::Stored, &REPLICAS), None);
    assert_eq!(numbering.actor(&swept, &[old], Certainty::Asked, &REPLICAS), Some(old));
}

#[test]
fn after_a_crash_a_new_key_needs_a_query_until_each_of_its_replicas_has_restored_its_keys() {
    let mut numbering = start(&Bench::new(3).shared.identity, 2);
    numbering.crashed();
    let needs_query = [2, 3].map(|node| {
        numbering.has_keys_of(NodeId(node), (2..=4).map(NodeId));
        numbering.actor(&Clock::EMPTY, &[], Certainty::Stored, &REPLICAS).is_none()
    });
    assert_eq!(needs_query, [true, false]);
}

/// The second run writes once before its disk is copied and once afterwards. The third run starts from the copy.
#[test]
fn a_spare_actor_from_an_earlier_run_needs_a_query_and_skips_the_counters_of_that_run() {
    let identity = Bench::new(3).shared.identity;
    for is_current in [false, true] {
        let mut second = Numbering { is_current, ..start(&identity, 2) };
        second.crashed();
        let mut clock = Clock::default();
        let spare =
            second.actor(&clock, &[], Certainty::Partial, &REPLICAS).expect("a new actor covers nothing");
        write(&second, &mut clock, spare);
        let mut copy = clock.clone();
        write(&second, &mut clock, spare);
        let mut third = start(&identity, 3);
        third.crashed();
        assert_eq!(third.actor(&copy, &[], Certainty::Partial, &REPLICAS), None);
        assert_eq!(third.actor(&copy, &[], Certainty::Alone, &REPLICAS), Some(spare));
        write(&third, &mut copy, spare);
        assert!(copy.highest(spare) > clock.highest(spare), "{copy} reuses a dot from {clock}");
        assert_eq!(
            third.actor(&copy, &[], Certainty::Partial, &REPLICAS),
            Some(spare),
            "one query should be enough"
        );
    }
}

#[test]
fn an_actor_survives_a_crash_only_if_all_other_replicas_have_answered() {
    let identity = Bench::new(3).shared.identity;
    let mut clock = Clock::default();
    let mut before = start(&identity, 1);
    let actor = before.actor(&clock, &[], Certainty::Stored, &REPLICAS).expect("a new key needs no query");
    write(&before, &mut clock, actor);
    let mut after = start(&identity, 2);
    REPLICAS.into_iter().for_each(|node| after.confirm(node));
    after.crashed();
    assert_eq!((after.loss(), after.sure_since()), (Some(OwnLoss::Possible), 2));
    assert_eq!(after.actor(&clock, &[], Certainty::Stored, &REPLICAS), None);
    let spare = after.actor(&clock, &[], Certainty::Alone, &REPLICAS).expect("a spare is used");
    assert!(spare.is_spare() && spare != actor);
    write(&after, &mut clock, spare);
    assert_eq!(
        after.actor(&clock, &[], Certainty::Alone, &REPLICAS),
        Some(spare),
        "the node should reuse its spare actor"
    );
    assert_eq!(
        after.actor(&clock, &[], Certainty::Stored, &REPLICAS),
        None,
        "a query should still be needed"
    );
    assert_eq!(after.actor(&clock, &[], Certainty::Asked, &REPLICAS), Some(actor));
    write(&after, &mut clock, actor);
    assert_eq!(
        after.actor(&clock, &[], Certainty::Stored, &REPLICAS),
        Some(actor),
        "one query per key should be enough"
    );
    after.doubt();
    assert_eq!(
        after.actor(&clock, &[], Certainty::Stored, &REPLICAS),
        None,
        "a further loss should require another query"
    );
}

#[test]
fn a_spare_actor_that_a_forged_context_has_exhausted_is_replaced_once() {
    let mut numbering = start(&Bench::new(3).shared.identity, 2);
    numbering.crashed();
    let forged = numbering.life().spare().for_key(u64::MAX);
    let mut clock = Clock::of_run(Dot { actor: forged, counter: u64::MAX - (1 << 16) }, 1);
    REPLICAS.into_iter().for_each(|node| numbering.confirm(node));
    for _ in 0..2 {
        let spare = numbering.actor(&clock, &[forged], Certainty::Alone, &REPLICAS).expect("no query");
        write(&numbering, &mut clock, spare);
        assert!(clock.is_valid() && clock.len() == 2, "{clock}");
    }
}

/// The node may have dropped its own most recent writes.
#[test]
fn a_node_that_regains_a_slot_queries_replicas_for_its_earlier_writes() {
    let mut numbering = start(&Bench::new(3).shared.identity, 1);
    numbering.gain();
    assert_eq!(numbering.loss(), None, "gaining new slots should not count as a loss");
    numbering.has_dropped();
    numbering.gain();
    assert_eq!(numbering.loss(), Some(OwnLoss::Possible));
    let mut restarted =
        start(&Identity { generation: Generation::nth(2), ..Bench::new(3).shared.identity }, 2);
    restarted.gain();
    assert_eq!(restarted.loss(), Some(OwnLoss::Possible), "an earlier run may have dropped the slot");
}

#[test]
fn a_life_ends_if_no_crash_explains_a_missing_write() {
    let mut identity = Bench::new(3).shared.identity;
    let mut clock = Clock::default();
    let mut numbering = start(&identity, 2);
    let actor = numbering.actor(&clock, &[], Certainty::Stored, &REPLICAS).expect("a new key needs no query");
    let dot = clock.next_dot(actor, numbering.base());
    clock.claim(dot);
    numbering.crashed();
    numbering.note_missing(None);
    numbering.note_missing(Some(Dot { actor, counter: base_of_series(1, 5) }));
    assert_eq!(numbering.loss(), Some(OwnLoss::Possible), "the crash should explain the loss");
    numbering.note_missing(Some(dot));
    assert_eq!(numbering.loss(), Some(OwnLoss::Certain));
    let between = numbering.actor(&clock, &[], Certainty::Stored, &REPLICAS).expect("no query is needed");
    assert!(between.is_guest());
    identity.life += 1;
    numbering.renew(&identity);
    assert!(
        !core::mem::replace(&mut numbering.is_current, true),
        "the new series should need confirmation too"
    );
    let next =
        numbering.actor(&clock, &[], Certainty::Stored, &REPLICAS).expect("a new life has no writes yet");
    assert!(numbering.loss().is_none() && !next.shares_life(actor) && !next.is_guest());
}

/// The disk may be an old copy, and the cluster may have swept the node's series.
#[test]
fn writes_are_exempt_from_sweeps_until_the_restart_is_confirmed() {
    let mut bench = Bench::new(3);
    let identity = &mut bench.shared.identity;
    (identity.series, identity.generation) = (2, Generation::nth(2));
    let (mut numbering, mut clock) = (Numbering::new(identity, 1), Clock::default());
    let standing =
        Standing { sweep: SweepProgress { known: 1, ..SweepProgress::default() }, ..Standing::default() };
    let news = News { card: card(2), heartbeat: 2, keeps_for: Default::default(), standing };
    bench.view.merge(NodeId(2), &Gossip::of(news, bench.placement.id()), bench.now.mono);
    bench.act(|_, ctx| {
        numbering.look_around(ctx);
        assert_eq!(numbering.actor(&clock, &[], Certainty::Stored, &REPLICAS), None);
        let spare = numbering.actor(&clock, &[], Certainty::Alone, &REPLICAS).expect("no reply is expected");
        let dot = clock.next_dot(spare, numbering.base());
        assert!(spare.is_spare() && dot.series() > SERIES_MAX);
        clock.claim(dot);
        assert_eq!(numbering.actor(&clock, &[], Certainty::Alone, &REPLICAS), Some(spare), "one is enough");
        numbering.confirm(NodeId(2));
        numbering.look_around(ctx);
        assert!(!numbering.is_current(), "the node should wait for node 2 to report its series");
        numbering.confirm_by_gossip(NodeId(2), LayoutId::default());
        numbering.look_around(ctx);
        let actor =
            numbering.actor(&clock, &[], Certainty::Asked, &REPLICAS).expect("a majority has responded");
        assert!(!actor.is_spare() && clock.next_dot(actor, numbering.base()).series() == 2);
    });
}

/// A client's context may predate the last write that the stand-in has handed off.
#[test]
fn a_stand_in_reuses_an_actor_only_if_it_keeps_a_hint_and_knows_the_last_dot() {
    let mut numbering = start(&Bench::new(3).shared.identity, 1);
    let (key, mut clock) = (Bytes::from("key"), Clock::default());
    let actor = numbering.stand_in_actor(&key, &clock);
    let dot = clock.next_dot(actor, numbering.base());
    numbering.numbered_as_stand_in(&key, dot);
    assert_ne!(numbering.stand_in_actor(&key, &clock), actor, "an unknown dot should force a new actor");
    clock.record(dot);
    assert_ne!(numbering.stand_in_actor(&key, &clock), actor, "earlier dots may be missing");
    clock.claim(dot);
    assert_eq!(numbering.stand_in_actor(&key, &clock), actor);
    numbering.hint_gone(&key);
    assert_ne!(numbering.stand_in_actor(&key, &clock), actor);
}

/// An earlier version of the code tracked only about 4,000 keys and evicted the smallest first. Each subsequent
/// write to an evicted key got a new actor, until the key's clock filled up and further writes failed.
#[test]
fn a_stand_in_reuses_its_actors_even_with_many_keys() {
    let mut numbering = start(&Bench::new(3).shared.identity, 1);
    let mut clocks = alloc::vec![Clock::default(); 6_000];
    let mut all = || -> alloc::vec::Vec<Actor> {
        let write = |(number, clock): (usize, &mut Clock)| {
            let key = Bytes::from(alloc::format!("{number:05}").as_str());
            let actor = numbering.stand_in_actor(&key, clock);
            let dot = clock.next_dot(actor, numbering.base());
            clock.claim(dot);
            numbering.numbered_as_stand_in(&key, dot);
            actor
        };
        clocks.iter_mut().enumerate().map(write).collect()
    };
    assert!(all() == all());
}

#[test]
fn stamps_increase_and_ignore_clocks_that_run_far_ahead() {
    let mut bench = Bench::new(3);
    let now = bench.now.wall;
    let far = WallTime(now.0 + 10 * bench.shared.config.clock_skew_max.0);
    bench.act(|replica, ctx| {
        let first = replica.numbering.stamp(WallTime(0), ctx);
        assert_eq!(first, now);
        assert_eq!(replica.numbering.stamp(first, ctx), WallTime(now.0 + 1));
        assert_eq!(replica.numbering.stamp(far, ctx), WallTime(now.0 + 2));
    });
    assert_eq!(bench.out.facts, [Fact::StampRefused]);
}

#[test]
fn a_stamp_assigned_before_the_clock_was_set_back_is_ignored() {
    let mut bench = Bench::new(3);
    let (now, stamp) =
        (bench.now, |bench: &mut Bench| bench.act(|replica, ctx| replica.numbering.stamp(WallTime(0), ctx)));
    bench.pass(Duration::from_secs(60));
    assert_eq!(stamp(&mut bench), bench.now.wall);
    bench.now = now;
    assert_eq!(stamp(&mut bench), now.wall);
    assert_eq!(bench.out.facts, [Fact::ClockSetBack]);
}

#[test]
fn a_node_that_regains_slots_does_not_reuse_its_counters_beyond_the_sweeps() {
    let mut numbering = Numbering::new(&Bench::new(3).shared.identity, 1);
    let before = numbering.base();
    numbering.has_dropped();
    numbering.gain();
    assert!(!numbering.is_current && numbering.base() != before);
}
