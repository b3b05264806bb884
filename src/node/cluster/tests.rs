use super::*;
use crate::member::gossip::News;
use crate::node::cluster::founder::{LAYOUT_AWAITED, PATIENCE};
use crate::node::testing::{Bench, card};
use crate::quorum::ballot::Answer;

fn sender_of(gossip: &Gossip) -> Sender {
    let Card { node, generation, .. } = gossip.sender.card;
    Sender { node, generation, layout: gossip.layout, version: crate::node::wire::VERSION }
}

/// Returns the view of a founder that has not yet discovered any other member.
fn founder(bench: &mut Bench, founders: u16) -> Cluster {
    bench.shared.config.founders = founders;
    let mut env = Env::new(bench.now, &mut bench.disk, &mut bench.out);
    let (notes, shared) = (Notes::open(env.disk).expect("the disk is healthy"), &bench.shared);
    Cluster::open(notes, &shared.config, &shared.identity, &mut bench.replica.store, &mut env)
}

fn found(cluster: &mut Cluster, bench: &mut Bench) -> Option<History> {
    let mut env = Env::new(bench.now, &mut bench.disk, &mut bench.out);
    cluster.found(&bench.shared.identity, &bench.shared.config, &mut bench.shared.rng, &mut env)
}

fn adopt(cluster: &mut Cluster, bench: &mut Bench, history: &History) -> Adopted {
    let mut env = Env::new(bench.now, &mut bench.disk, &mut bench.out);
    cluster.adopt(history, &bench.shared.identity, &mut env).expect("the disk is healthy")
}

fn meet(cluster: &mut Cluster, bench: &mut Bench, node: u64, layout: LayoutId) {
    hear(cluster, bench, card(node), 1, layout);
}

fn hear(cluster: &mut Cluster, bench: &mut Bench, card: Card, heartbeat: u64, layout: LayoutId) {
    let standing = Standing { whole: layout, join: Join::Auto, ..Standing::default() };
    let sender = News { card, heartbeat, keeps_for: Vec::new(), standing };
    let (others, accusations, wanted) = (Vec::new(), Vec::new(), Vec::new());
    let gossip = Gossip { sender, others, accusations, layout, wants_reply: false, wanted };
    let mut env = Env::new(bench.now, &mut bench.disk, &mut bench.out);
    cluster.on_gossip(sender_of(&gossip), &gossip, &mut bench.shared.rng, &mut env);
}

/// Without the reply, a node that has lost its disk would learn of its earlier generation only from an accusation.
#[test]
fn a_node_that_gossips_under_an_old_generation_is_told_its_latest_one() {
    let mut bench = Bench::new(1);
    let mut cluster = founder(&mut bench, 1);
    let latest = Card { generation: crate::base::id::Generation::nth(5), ..card(2) };
    hear(&mut cluster, &mut bench, latest.clone(), 1, LayoutId::default());
    let sender = News { card: card(2), heartbeat: 1, keeps_for: Vec::new(), standing: Standing::default() };
    let (others, accusations, layout, wanted) = Default::default();
    let request = Gossip { sender, others, accusations, layout, wants_reply: true, wanted };
    assert!(cluster.is_outdated(sender_of(&request)));
    let mut out = Outbox::default();
    cluster.on_stale(latest.node, &Message::Gossip(Box::new(request)), &mut out);
    let [Send { message: Message::Gossip(reply), .. }] = &out.sends[..] else { panic!("{:?}", out.sends) };
    assert!(reply.others.iter().any(|news| news.card == latest));
}

#[test]
fn late_promises_complete_a_change_only_if_it_is_still_needed() {
    for is_needed in [true, false] {
        let mut bench = Bench::new(3);
        let (history, layout) = (bench.placement.history().clone(), bench.placement.id());
        let mut cluster = founder(&mut bench, 1);
        adopt(&mut cluster, &mut bench, &history);
        (2..=4).for_each(|node| meet(&mut cluster, &mut bench, node, layout));
        let (identity, config) = (bench.shared.identity.clone(), bench.shared.config.clone());
        let asked = (0..20).find_map(|_| cluster.propose(&identity, &config, &|_, _| false).pop());
        let Some((_, Message::Decision(ask))) = asked else { panic!("n4 should be proposed: {asked:?}") };
        if !is_needed {
            hear(&mut cluster, &mut bench, card(4), 2, LayoutId::default());
            assert_eq!(cluster.propose(&identity, &config, &|_, _| false), []);
        }
        let proceeds = (1..=3).any(|node| {
            let step = DecisionStep::Answer(Answer::Promised { accepted: None, remembers: true });
            let (promise, rng) = (Decision { step, ..(*ask).clone() }, &mut bench.shared.rng);
            let mut env = Env::new(bench.now, &mut bench.disk, &mut bench.out);
            let handled = cluster.on_decision(NodeId(node), promise, &identity, rng, &mut env);
            handled.is_ok_and(|(_, messages)| !messages.is_empty())
        });
        assert_eq!(proceeds, is_needed);
    }
}

#[test]
fn an_order_lapses_once_a_node_that_its_plan_relied_on_is_silent() {
    let mut bench = Bench::new(3);
    let (history, layout) = (bench.placement.history().clone(), bench.placement.id());
    let mut cluster = founder(&mut bench, 1);
    adopt(&mut cluster, &mut bench, &history);
    (2..=3).for_each(|node| meet(&mut cluster, &mut bench, node, layout));
    let removal = Orders::of(NodeId(3), Order::Leave);
    cluster.order(Orders { basis: Some(layout), relies_on: [NodeId(2)].into(), ..removal });
    while cluster.view.usable(NodeId(2)) {
        cluster.propose(&bench.shared.identity, &bench.shared.config, &|_, _| false);
        assert!(cluster.has_plan());
        bench.pass(bench.shared.config.gossip_every);
        cluster.view.beat(bench.now.mono);
    }
    cluster.propose(&bench.shared.identity, &bench.shared.config, &|_, _| false);
    assert!(!cluster.has_plan());
}

#[test]
fn the_founder_waits_for_enough_members() {
    let mut bench = Bench::new(1);
    let mut cluster = founder(&mut bench, 2);
    assert_eq!(found(&mut cluster, &mut bench), None);
    meet(&mut cluster, &mut bench, 2, LayoutId::default());
    let history = found(&mut cluster, &mut bench).expect("two members are up");
    assert_eq!((history.newest().version, history.newest().members().len()), (1, 2));
    bench.shared.config.seeds = alloc::vec![card(2).address];
    assert_eq!(found(&mut cluster, &mut bench), None, "only the first seed may found the cluster");
}

#[test]
fn a_node_is_elected_founder_only_while_its_seeds_are_up() {
    for is_silent in [false, true] {
        let mut bench = Bench::new(1);
        bench.shared.config.seeds = alloc::vec![card(2).address];
        let mut cluster = founder(&mut bench, 1);
        meet(&mut cluster, &mut bench, 2, LayoutId::default());
        assert!((0..=PATIENCE).all(|_| found(&mut cluster, &mut bench).is_none()), "the seed may hang");
        hear(&mut cluster, &mut bench, card(2), u64::from(PATIENCE) + 1, LayoutId::default());
        for _ in 0..100 * u32::from(is_silent) {
            bench.pass(bench.shared.config.gossip_every);
            cluster.beat(
                Vec::new(),
                &mut bench.shared,
                &mut Env::new(bench.now, &mut bench.disk, &mut bench.out),
            );
        }
        assert_eq!((0..=PATIENCE).any(|_| found(&mut cluster, &mut bench).is_some()), !is_silent);
    }
}

/// A founder that has lost its disk must not found a second cluster alongside the existing one.
#[test]
fn no_second_cluster_is_founded_alongside_an_existing_one() {
    let mut bench = Bench::new(1);
    let mut cluster = founder(&mut bench, 1);
    meet(&mut cluster, &mut bench, 2, LayoutId { founding: 5, version: 7 });
    assert_eq!(bench.sent(), [(NodeId(2), Message::LayoutWanted)]);
    assert_eq!(found(&mut cluster, &mut bench), None);
}

#[test]
fn a_node_asks_once_for_a_newer_layout_that_a_peer_reports() {
    let mut bench = Bench::new(3);
    let (mut cluster, history) = (founder(&mut bench, 1), bench.placement.history().clone());
    adopt(&mut cluster, &mut bench, &history);
    bench.out.sends.clear();
    for (layout, node) in [(history.id(), 2), (history.id().next(), 3), (history.id().next(), 2)] {
        cluster.hear_of(layout, NodeId(node), &mut bench.out);
    }
    assert_eq!(bench.sent(), [(NodeId(3), Message::LayoutWanted)]);
}

#[test]
fn an_order_that_leaves_n_unchanged_is_discarded() {
    let mut bench = Bench::new(3);
    let mut cluster = founder(&mut bench, 1);
    let history = bench.placement.history().clone();
    adopt(&mut cluster, &mut bench, &history);
    for (n, is_kept) in [(history.newest().n, false), (history.newest().n - 1, true)] {
        cluster.order(Orders { n: Some(n), ..Orders::default() });
        assert_eq!(cluster.has_orders(), is_kept);
    }
}

#[test]
fn a_layout_survives_a_restart() {
    let mut bench = Bench::new(3);
    let mut cluster = founder(&mut bench, 1);
    let history = bench.placement.history().clone();
    assert_eq!(adopt(&mut cluster, &mut bench, &history), Adopted::News);
    assert_eq!(adopt(&mut cluster, &mut bench, &history), Adopted::Nothing);
    bench.pass(Duration::from_secs(1));
    assert_eq!(founder(&mut bench, 1).layout(), history.id());
}

/// Makes this node, the cluster's only member, decide on the next layout. Returns the layouts in force afterwards,
/// or `None` if there was nothing to decide.
fn decide(cluster: &mut Cluster, bench: &mut Bench) -> Option<History> {
    let mut messages = cluster.propose(&bench.shared.identity, &bench.shared.config, &|_, _| false);
    while let Some((to, message)) = messages.pop() {
        let Message::Decision(decision) = message else { panic!("{message:?}") };
        assert_eq!(to, NodeId(1));
        let mut env = Env::new(bench.now, &mut bench.disk, &mut bench.out);
        let (identity, rng) = (&bench.shared.identity, &mut bench.shared.rng);
        let taken = cluster.on_decision(NodeId(1), *decision, identity, rng, &mut env);
        let (decided, more) = taken.expect("the disk is healthy");
        if decided.is_some() {
            return decided;
        }
        messages.extend(more);
    }
    None
}

#[test]
fn a_layout_change_completes_once_the_new_member_has_its_data() {
    let mut bench = Bench::new(1);
    let mut cluster = founder(&mut bench, 1);
    let history = found(&mut cluster, &mut bench).expect("the node is the sole founder");
    adopt(&mut cluster, &mut bench, &history);
    meet(&mut cluster, &mut bench, 2, LayoutId::default());
    assert_eq!(decide(&mut cluster, &mut bench), None, "node 2 must not join before it has the layout");
    let news = |cluster: &mut Cluster, bench: &mut Bench, layout| {
        bench.pass(Duration::from_secs(1));
        let standing = Standing { whole: layout, join: Join::Auto, ..Standing::default() };
        let sender = News { card: card(2), heartbeat: bench.now.mono.0, keeps_for: Vec::new(), standing };
        let (others, accusations, wanted) = (Vec::new(), Vec::new(), Vec::new());
        let gossip = Gossip { sender, others, accusations, layout, wants_reply: false, wanted };
        let mut env = Env::new(bench.now, &mut bench.disk, &mut bench.out);
        cluster.on_gossip(sender_of(&gossip), &gossip, &mut bench.shared.rng, &mut env);
    };
    news(&mut cluster, &mut bench, history.id());
    let changing = decide(&mut cluster, &mut bench).expect("the only member has voted");
    assert_eq!(founder(&mut bench, 1).notes, cluster.notes, "the vote should survive a restart");
    assert_eq!((changing.layouts().len(), changing.newest().members().len()), (2, 2));
    adopt(&mut cluster, &mut bench, &changing);
    assert_eq!(cluster.settled(), None, "the change must not finish before node 2 has its data");
    news(&mut cluster, &mut bench, changing.id());
    assert_eq!(cluster.settled(), Some(changing.settled()));
    news(&mut cluster, &mut bench, changing.id().next());
    assert_eq!(cluster.settled(), None, "a report for a newer layout must not finish the change");
}

#[test]
fn a_founder_ignores_a_first_layout_that_lists_its_lost_disk() {
    let mut bench = Bench::new(1);
    let mut cluster = founder(&mut bench, 1);
    let history = found(&mut cluster, &mut bench).expect("the node is the sole founder");
    assert!(!cluster.ignores(&history, &bench.shared.identity));
    bench.shared.identity.birth ^= 2;
    assert!(cluster.ignores(&history, &bench.shared.identity));
}

/// The ongoing layout change is waiting for the member that lost its disk, so replacing that member must not depend
/// on the change completing.
#[test]
fn a_member_that_loses_its_disk_during_a_change_is_replaced() {
    let mut bench = Bench::new(1);
    let mut cluster = founder(&mut bench, 1);
    let members = |nodes: &[u64]| {
        nodes.iter().map(|&node| Member::new(NodeId(node), card(node).site, 1, node)).collect::<Vec<_>>()
    };
    let first = Layout::new(1, 3, members(&[1, 2, 4])).expect("a valid layout");
    let next = first.next(3, members(&[1, 2]), Vec::new()).expect("a valid layout");
    let history = History::from(first).followed_by(next).expect("two layouts");
    adopt(&mut cluster, &mut bench, &history);
    meet(&mut cluster, &mut bench, 2, history.id());
    let plan = |cluster: &Cluster| {
        let placement = cluster.placement().expect("the node is a member");
        plan::next(NodeId(1), placement, &Orders::default(), Role::Leads, cluster.view(), &|_, _| false)
    };
    let hear_at = |cluster: &mut Cluster, bench: &mut Bench, node: u64, at: u64| {
        let card = Card { address: card(at).address, ..card(node) };
        hear(cluster, bench, card, bench.now.mono.0, history.id());
    };
    for _ in 0..100 {
        bench.pass(Duration::from_secs(1));
        hear_at(&mut cluster, &mut bench, 6, 6);
        cluster.beat(
            Vec::new(),
            &mut bench.shared,
            &mut Env::new(bench.now, &mut bench.disk, &mut bench.out),
        );
    }
    assert_eq!(plan(&cluster), None, "node 6 must wait until the change completes");
    hear_at(&mut cluster, &mut bench, 5, 2);
    let next = plan(&cluster).expect("node 5 replaces node 2").expect("a valid layout");
    assert!(next.nodes().eq([1, 5].map(NodeId)) && next.is_lost(NodeId(2)));
}

#[test]
fn a_node_that_would_exceed_the_total_capacity_does_not_keep_others_from_joining() {
    let mut bench = Bench::new(1);
    let mut cluster = founder(&mut bench, 1);
    let only = Member::new(NodeId(1), card(1).site, 1, 1);
    let history = History::from(Layout::new(1, 3, [only].into()).expect("a valid layout"));
    adopt(&mut cluster, &mut bench, &history);
    for node in 2..=19 {
        let card = Card { capacity: if node < 19 { 1000 } else { 1 }, ..card(node) };
        hear(&mut cluster, &mut bench, card, 1, history.id());
    }
    let placement = cluster.placement().expect("the node is a member");
    let next =
        plan::next(NodeId(1), placement, &Orders::default(), Role::Leads, cluster.view(), &|_, _| false);
    let next = next.expect("nodes are ready to join").expect("a valid layout");
    assert!(next.nodes().eq((1..=17).chain([19]).map(NodeId)));
}

#[test]
fn a_first_seed_that_has_lost_its_layouts_waits_for_the_members_that_it_knows() {
    let mut bench = Bench::new(1);
    bench.shared.identity.memory = Memory::Whole;
    assert!(found(&mut founder(&mut bench, 1), &mut bench).is_some(), "the node has always been alone");
    acquaintances::save(&card(2), &mut bench.replica.store, &mut bench.disk);
    let [_, mut restarted] = [(); 2].map(|()| founder(&mut bench, 1));
    assert_eq!(found(&mut restarted, &mut bench), None);
    bench.pass(LAYOUT_AWAITED);
    assert!(found(&mut restarted, &mut bench).is_some());
}

#[test]
fn a_member_that_reports_a_transfer_after_fetching_its_new_slots_is_incomplete() {
    let mut bench = Bench::new(1);
    let mut cluster = founder(&mut bench, 1);
    let birth = cluster.view().members()[0].0.birth;
    let members =
        |count| (1..=count).map(|node| Member::new(NodeId(node), card(node).site, 1, birth)).collect();
    let first = Layout::new(1, 3, members(4)).expect("a valid layout");
    let next = first.next(3, members(3), Vec::new()).expect("a valid layout");
    let stages = [first.id(), next.id()];
    adopt(&mut cluster, &mut bench, &History::from(first).followed_by(next).expect("two layouts"));
    let incomplete = stages.map(|whole| {
        let standing = Standing { whole, transfer: Some(Default::default()), ..Standing::default() };
        cluster.publish(standing, &bench.shared.config);
        plan::incomplete(cluster.placement().expect("the node is a member"), cluster.view()).len()
    });
    assert_eq!(incomplete, [0, 1]);
}

#[test]
fn a_new_node_replaces_a_member_only_once_it_is_suspected_whatever_their_ids() {
    for (old, new) in [(2, 3), (3, 2)] {
        let mut bench = Bench::new(1);
        let mut cluster = founder(&mut bench, 1);
        let members = [1, old].map(|node| Member::new(NodeId(node), card(node).site, 1, node));
        let history = History::from(Layout::new(1, 3, members.into()).expect("a valid layout"));
        adopt(&mut cluster, &mut bench, &history);
        meet(&mut cluster, &mut bench, old, history.id());
        let next = (1..100).find_map(|heartbeat| {
            let successor = Card { address: card(old).address, ..card(new) };
            hear(&mut cluster, &mut bench, successor, heartbeat, history.id());
            bench.pass(bench.shared.config.gossip_every);
            cluster.view.beat(bench.now.mono);
            let (placement, view) = (cluster.placement().expect("the node is a member"), cluster.view());
            let next = plan::next(NodeId(1), placement, &Orders::default(), Role::Leads, view, &|_, _| false);
            assert_eq!(next.is_none(), view.usable(NodeId(old)));
            next
        });
        let next = next.expect("a replacement is due").expect("a valid layout");
        assert!(next.nodes().eq([1, new].map(NodeId)) && next.lost() == [NodeId(old)], "{next:?}");
    }
}
