//! Tests in which small and large groups of cluster views gossip with each other.

use alloc::vec::Vec;

use crate::base::id::{Address, Generation, NodeId, Zone};
use crate::base::limits::MEMBERS_MAX;
use crate::base::rng::Stream;
use crate::base::time::{Duration, Instant};
use crate::member::gossip::{Accusation, Card, Gossip, GossipLimits, NEWS_MAX, News, Standing, WANTED_MAX};
use crate::member::view::{Audience, Change, ClusterView};
use crate::ring::layout::LayoutId;

const EVERY: Duration = Duration::from_secs(1);
const SUSPECT_AFTER: Duration = Duration::from_secs(5);

/// A group of nodes that share one clock. The test controls which messages are delivered.
#[derive(Clone)]
pub(super) struct Party {
    pub views: Vec<ClusterView>,
    now: Instant,
    rng: Stream,
}

pub(super) fn card(node: u64, generation: u32) -> Card {
    Card {
        node: NodeId(node),
        generation: Generation::nth(generation),
        birth: 0,
        address: Address(alloc::format!("n{node}").as_str().into()),
        clients: None,
        site: Zone("z".into()).into(),
        capacity: 1,
    }
}

/// Returns a message that describes only its sender.
fn only(sender: News) -> Gossip {
    Gossip {
        sender,
        others: Vec::new(),
        accusations: Vec::new(),
        layout: LayoutId::default(),
        wants_reply: false,
        wanted: Vec::new(),
    }
}

impl Party {
    /// Creates `count` nodes that already know about each other.
    pub fn new(count: u64) -> Party {
        let view = |node| {
            ClusterView::new(card(node, 1), EVERY, SUSPECT_AFTER, GossipLimits::default(), Instant::ZERO)
        };
        let views = (0..count).map(view).collect();
        let mut party = Party { views, now: Instant::ZERO, rng: Stream::new(1, "party", 0) };
        party.run(2, |_, _| true, |_| true);
        party
    }

    /// Runs the group for `secs` seconds. Each node that is `awake` sends gossip to every node that it `reaches`.
    pub fn run(&mut self, secs: u64, reaches: impl Fn(usize, usize) -> bool, awake: impl Fn(usize) -> bool) {
        for _ in 0..secs {
            self.now += EVERY;
            for from in (0..self.views.len()).filter(|&node| awake(node)) {
                self.views[from].beat(self.now);
                let gossip = self.views[from].tell(&mut self.rng, Audience::Anybody, LayoutId::default());
                for to in (0..self.views.len()).filter(|&to| to != from && awake(to) && reaches(from, to)) {
                    self.views[to].merge(NodeId(from as u64), &gossip, self.now);
                    assert_eq!(self.views[to].invariants(), Ok(()));
                }
            }
        }
    }

    fn down(&self, by: usize, node: u64) -> bool {
        self.views[by].is_down(NodeId(node))
    }

    fn usable(&self, by: usize, node: u64) -> bool {
        self.views[by].usable(NodeId(node))
    }
}

#[test]
fn all_peers_detect_the_failure_and_recovery_of_a_node() {
    let mut party = Party::new(4);
    party.run(8, |_, _| true, |node| node != 3);
    assert!((0..3).all(|by| party.down(by, 3) && !party.usable(by, 3)));
    assert!((0..3).all(|by| (0..3).all(|node| !party.down(by, node))));
    party.run(2, |_, _| true, |_| true);
    assert!((0..3).all(|by| !party.down(by, 3) && party.usable(by, 3)));
}

/// The link between nodes 0 and 1 is broken. Each suspects the other until node 2 relays their heartbeats.
#[test]
fn members_separated_by_a_broken_link_are_not_declared_down() {
    let mut party = Party::new(3);
    party.run(20, |from, to| from + to != 1, |_| true);
    assert!((0..3).all(|by| (0..3).all(|node| !party.down(by, node))));
}

/// Node 0, the only accuser, receives no heartbeats from node 2, either directly or through node 1.
#[test]
fn one_observer_is_not_enough_in_a_three_node_cluster() {
    let mut party = Party::new(3);
    for _ in 0..20 {
        party.now += EVERY;
        let now = party.now;
        party.views[0].beat(now);
        party.views[1].beat(now);
        let mut gossip = party.views[1].tell(&mut party.rng, Audience::Anybody, LayoutId::default());
        gossip.others.clear();
        gossip.accusations.clear();
        party.views[0].merge(NodeId(1), &gossip, now);
    }
    assert!(!party.usable(0, 2) && !party.down(0, 2), "node 2 must be suspected, but not declared down");
}

/// Node 1 learns from node 0 that node 2 is silent. Node 1 has not observed the silence itself, so it does not endorse
/// the accusation.
#[test]
fn an_echoed_accusation_does_not_count_as_a_second_observer() {
    let mut party = Party::new(3);
    for _ in 0..20 {
        party.now += EVERY;
        let now = party.now;
        party.views[0].beat(now);
        // Node 1 receives every heartbeat from node 2 but forwards none of them to node 0.
        party.views[2].beat(now);
        let alive = party.views[2].tell(&mut party.rng, Audience::Anybody, LayoutId::default());
        party.views[1].merge(NodeId(2), &alive, now);
        party.views[1].beat(now);
        let said = party.views[0].tell(&mut party.rng, Audience::Anybody, LayoutId::default());
        party.views[1].merge(NodeId(0), &said, now);
        let mut gossip = party.views[1].tell(&mut party.rng, Audience::Anybody, LayoutId::default());
        assert!(gossip.accusations.is_empty(), "{gossip:?}");
        gossip.others.clear();
        party.views[0].merge(NodeId(1), &gossip, now);
    }
    assert!(!party.usable(0, 2) && !party.down(0, 2) && !party.down(1, 2));
}

fn accusing(party: &mut Party, from: usize, accused: u64, heartbeat: u64) -> Gossip {
    let mut gossip = party.views[from].tell(&mut party.rng, Audience::Anybody, LayoutId::default());
    gossip.accusations =
        [Accusation { accused: NodeId(accused), generation: Generation::nth(1), heartbeat }].into();
    gossip
}

/// A peer counts as one observer, no matter how many accusations it sends. A member cannot accuse itself.
#[test]
fn a_liar_counts_as_only_one_observer() {
    let mut party = Party::new(5);
    let now = party.now;
    for heartbeat in [100, 101, u64::MAX] {
        let lie = accusing(&mut party, 1, 2, heartbeat);
        party.views[0].merge(NodeId(1), &lie, now);
    }
    let own_word = accusing(&mut party, 2, 2, 100);
    party.views[0].merge(NodeId(2), &own_word, now);
    assert!(!party.down(0, 2));
    let relayed = party.views[0].tell(&mut party.rng, Audience::Anybody, LayoutId::default());
    assert!(relayed.accusations.is_empty(), "a node must not endorse a lone second-hand accusation");
    let second = accusing(&mut party, 3, 2, 100);
    party.views[0].merge(NodeId(3), &second, now);
    assert!(party.down(0, 2), "two observers should be enough");
}

#[test]
fn one_observer_is_enough_in_a_two_node_cluster() {
    let mut party = Party::new(2);
    party.run(8, |_, _| true, |node| node == 0);
    assert!(party.down(0, 1));
}

#[test]
fn one_accusation_no_longer_suffices_after_a_third_member_joins() {
    let mut party = Party::new(2);
    party.run(8, |_, _| true, |node| node == 0);
    let (now, sender) = (
        party.now,
        News { card: card(2, 1), heartbeat: 1, keeps_for: Vec::new(), standing: Standing::default() },
    );
    let gossip = only(sender);
    let changes = party.views[0].merge(NodeId(2), &gossip, now);
    assert_eq!(changes, [Change::Joined(card(2, 1)), Change::Up(NodeId(1))]);
    assert_eq!(party.views[0].invariants(), Ok(()));
    assert!(!party.down(0, 1));
}

/// Gossip does not describe members that are down, because an old heartbeat could be mistaken for a new one. However, a
/// node with a new disk must learn of its previous incarnation. Otherwise, the node's generation would stay too low,
/// and its peers would reject it forever.
#[test]
fn a_member_marked_down_learns_of_its_previous_incarnation() {
    for count in [4, 60] {
        let mut crowd = Crowd::new(count);
        crowd.rounds_until(|node| node != 3, |view| view.is_down(NodeId(3)));
        let Party { views, rng, .. } = &mut crowd.party;
        let mut told = |audience| {
            let gossip = views[0].tell(rng, audience, LayoutId::default());
            gossip.others.iter().any(|news| news.card.node == NodeId(3))
        };
        assert!(told(Audience::Asker(NodeId(3), &[])));
        assert!(!told(Audience::Anybody) && !told(Audience::Asker(NodeId(2), &[])));
    }
}

/// Node 0 pauses for a minute. When it resumes, all other nodes appear silent, but only because of that pause.
#[test]
fn a_paused_node_does_not_declare_healthy_members_down() {
    let mut party = Party::new(4);
    party.run(60, |_, _| true, |node| node != 0);
    party.now += EVERY;
    let now = party.now;
    party.views[0].beat(now);
    assert!((1..4).all(|node| party.usable(0, node) && !party.down(0, node)));
    party.run(1, |_, _| true, |_| true);
    assert!((1..4).all(|by| party.usable(by, 0) && !party.down(by, 0)));
}

/// Node 0 pauses while node 3 is down. When it resumes, it cannot know whether node 3 has returned in the meantime.
#[test]
fn a_paused_node_does_not_repeat_its_accusations_for_one_round() {
    let mut party = Party::new(4);
    party.run(8, |_, _| true, |node| node != 3);
    party.run(8, |_, _| true, |node| node != 0 && node != 3);
    let Party { views, now, rng } = &mut party;
    let mut accuses = |view: &mut ClusterView| {
        assert!(view.is_down(NodeId(3)));
        !view.tell(rng, Audience::Anybody, LayoutId::default()).accusations.is_empty()
    };
    let queued = only(views[1].own_news().clone());
    views[0].merge(NodeId(1), &queued, *now);
    assert!(!accuses(&mut views[0]), "a reply may precede the first round");
    views[0].beat(*now);
    assert!(!accuses(&mut views[0]));
    views[0].beat(*now + EVERY);
    assert!(accuses(&mut views[0]));
}

/// Two nodes pause at the same time and resume together. To both of them, all other nodes appear silent.
#[test]
fn two_paused_nodes_do_not_declare_healthy_members_down() {
    let mut party = Party::new(5);
    party.run(20, |_, _| true, |node| node > 1);
    party.run(1, |from, to| from <= 1 && to <= 1, |node| node <= 1);
    party.run(3, |_, _| true, |_| true);
    assert!((0..5).all(|by| (0..5).all(|node| !party.down(by, node))));
}

/// Nodes 0 and 1 receive messages only from each other and start rounds at half the usual rate. The gap between rounds
/// is too short to count as a pause. All other nodes appear silent to nodes 0 and 1, but these two wait longer than
/// usual before making an accusation, because late rounds are a symptom of poor health.
#[test]
fn slow_nodes_wait_longer_before_accusing() {
    let silent_for = |slow: bool| {
        let mut party = Party::new(5);
        let start = party.now;
        while !party.down(0, 2) {
            party.now += if slow { EVERY } else { Duration::ZERO };
            party.run(1, |_, _| true, |node| node <= 1);
        }
        party.now.since(start)
    };
    assert!(silent_for(false) <= Duration::from_secs(8), "{}", silent_for(false));
    assert!(silent_for(true) > Duration::from_secs(30), "{}", silent_for(true));
}

#[test]
fn a_suspicion_expires_unless_another_observer_shares_it() {
    let mut party = Party::new(4);
    let now = party.now;
    let lie = accusing(&mut party, 1, 2, 100);
    party.views[0].merge(NodeId(1), &lie, now);
    party.run(12, |_, _| true, |_| true);
    let now = party.now;
    let other = accusing(&mut party, 3, 2, 100);
    party.views[0].merge(NodeId(3), &other, now);
    assert!(!party.down(0, 2), "an expired accusation must not count");
}

#[test]
fn a_higher_generation_is_accepted_and_a_lower_one_is_rejected() {
    let mut party = Party::new(2);
    let mut hear = |generation, heartbeat| {
        let sender = News {
            card: card(1, generation),
            heartbeat,
            keeps_for: Vec::new(),
            standing: Standing::default(),
        };
        let gossip = only(sender);
        party.views[0].merge(NodeId(1), &gossip, Instant::ZERO)
    };
    assert_eq!(hear(3, 1), [Change::Joined(card(1, 3))]);
    assert_eq!(hear(2, 1000), [Change::Refused(NodeId(1))]);
    assert_eq!(hear(3, 2), []);
    assert_eq!(party.views[0].generation(NodeId(1)), Some(Generation::nth(3)));
}

/// Node 1's disk was replaced by a copy from before its latest restart, so two different incarnations have the same
/// generation count. Every node eventually rejects both, regardless of which it hears of first. Node 1 learns that it
/// must increase its generation.
#[test]
fn two_incarnations_with_the_same_generation_count_are_both_outdated() {
    let start = |count, chance| Card { generation: Generation { count, chance }, ..card(1, 0) };
    for (first, second) in [(start(3, 5), start(3, 9)), (start(3, 9), start(3, 5))] {
        let mut party = Party::new(3);
        let news = |card, heartbeat| {
            let (keeps_for, standing) = (Vec::new(), Standing::default());
            only(News { card, heartbeat, keeps_for, standing })
        };
        let told = |party: &mut Party, card: &Card, heartbeat| {
            party.views[0].merge(NodeId(1), &news(card.clone(), heartbeat), Instant::ZERO)
        };
        assert_eq!(told(&mut party, &first, 1), [Change::Joined(first.clone())]);
        assert!(matches!(&*told(&mut party, &second, 1000), [Change::Joined(both)]
            if both.generation.outdates(first.generation) && both.generation.outdates(second.generation)));
        for start in [&first, &second] {
            assert_eq!(told(&mut party, start, 2000), [Change::Refused(NodeId(1))]);
        }

        // News of the first incarnation is enough for node 1 to detect the conflict, even though that news carries a
        // lower heartbeat.
        let me = ClusterView::new(second, EVERY, SUSPECT_AFTER, GossipLimits::default(), Instant::ZERO);
        let gossip = Gossip { others: [news(first.clone(), 0).sender].into(), ..news(card(2, 1), 1) };
        assert_eq!(me.other_life(&gossip), Some((&first, false)));
        assert!(!me.is_told_of(&gossip));
        assert_eq!(told(&mut party, &start(4, 1), 1), [Change::Joined(start(4, 1))]);
    }
}

#[test]
fn a_member_that_is_down_is_still_contacted() {
    let mut party = Party::new(4);
    party.run(20, |_, _| true, |node| node != 3);
    let mut rng = Stream::new(5, "targets", 0);
    let asked =
        (0..20).filter(|_| party.views[0].targets(&mut rng, 2, |_| true).contains(&NodeId(3))).count();
    assert!(asked > 0);
}

/// A wiped founder waits only a few rounds for the members of its old cluster.
#[test]
fn dead_spares_do_not_delay_the_contact_with_a_member_that_is_down() {
    let mut party = Party::new(11);
    party.run(20, |_, _| true, |node| node < 2);
    let Party { views, rng, .. } = &mut party;
    assert!((0..20).all(|_| views[0].targets(rng, 0, |node| node.0 < 3).contains(&NodeId(2))));
}

#[test]
fn gossip_messages_are_bounded_in_clusters_of_any_size() {
    let mut view = ClusterView::new(card(0, 1), EVERY, SUSPECT_AFTER, GossipLimits::default(), Instant::ZERO);
    for node in 1..500 {
        let sender =
            News { card: card(node, 1), heartbeat: 1, keeps_for: Vec::new(), standing: Standing::default() };
        let gossip = only(sender);
        view.merge(NodeId(node), &gossip, Instant::ZERO);
    }
    view.beat(Instant::ZERO + Duration::from_secs(2));
    view.beat(Instant::ZERO + Duration::from_secs(6));
    let mut rng = Stream::new(5, "gossip", 0);
    let mut told = crate::base::sorted::SortedSet::new();
    for _ in 0..100 {
        let gossip = view.tell(&mut rng, Audience::Neighbour, LayoutId::default());
        assert!(gossip.is_valid() && gossip.others.len() <= NEWS_MAX);
        told.extend(gossip.others.iter().map(|news| news.card.node));
    }
    assert_eq!(told.len(), 499, "gossip should eventually describe every member");
}

#[test]
fn a_gossip_message_is_full_when_it_reaches_a_limit() {
    for (gossip_news, is_full) in [(16, true), (NEWS_MAX, false)] {
        let limits = GossipLimits { gossip_news, ..GossipLimits::default() };
        let mut view = ClusterView::new(card(0, 1), EVERY, SUSPECT_AFTER, limits, Instant::ZERO);
        for node in 1..=20 {
            view.merge(
                NodeId(node),
                &only(News {
                    card: card(node, 1),
                    heartbeat: 1,
                    keeps_for: Vec::new(),
                    standing: Standing::default(),
                }),
                Instant::ZERO,
            );
        }
        let gossip = view.tell(&mut Stream::new(5, "gossip", 0), Audience::Anybody, LayoutId::default());
        assert_eq!(view.is_full(&gossip), is_full);
    }
}

#[test]
fn the_number_of_members_in_a_view_is_limited() {
    let mut view = ClusterView::new(card(0, 1), EVERY, SUSPECT_AFTER, GossipLimits::default(), Instant::ZERO);
    let mut hear = |node| {
        let gossip = only(News {
            card: card(node, 1),
            heartbeat: 1,
            keeps_for: Vec::new(),
            standing: Standing::default(),
        });
        view.merge(NodeId(node), &gossip, Instant::ZERO);
        view.count()
    };
    assert_eq!((1..MEMBERS_MAX as u64).map(&mut hear).last(), Some(MEMBERS_MAX));
    assert_eq!(hear(MEMBERS_MAX as u64), MEMBERS_MAX);
}

/// A group of members that gossip like real nodes. Each member sends gossip to two of its watchers and to two random
/// members. Only the random members reply.
#[derive(Clone)]
struct Crowd {
    party: Party,
    told: u64,
    /// The number of messages sent to each member.
    heard: Vec<u64>,
    longest: usize,
}

impl Crowd {
    fn new(count: u64) -> Crowd {
        let view = |node| {
            ClusterView::new(card(node, 1), EVERY, SUSPECT_AFTER, GossipLimits::default(), Instant::ZERO)
        };
        let mut views: Vec<ClusterView> = (0..count).map(view).collect();
        for view in &mut views {
            for node in 0..count {
                let sender = News {
                    card: card(node, 1),
                    heartbeat: 1,
                    keeps_for: Vec::new(),
                    standing: Standing::default(),
                };
                let gossip = only(sender);
                view.merge(NodeId(node), &gossip, Instant::ZERO);
            }
        }
        let party = Party { views, now: Instant::ZERO, rng: Stream::new(9, "crowd", 0) };
        Crowd { party, told: 0, heard: alloc::vec![0; count as usize], longest: 0 }
    }

    /// Sends one message and returns the members that the message asks about.
    fn tell(
        &mut self,
        from: usize,
        to: usize,
        audience: Audience,
        awake: &impl Fn(usize) -> bool,
    ) -> Vec<NodeId> {
        let Party { views, now, rng } = &mut self.party;
        let gossip = views[from].tell(rng, audience, LayoutId::default());
        self.told += 1;
        self.heard[to] += 1;
        self.longest = self.longest.max(gossip.others.len() + gossip.accusations.len());
        if awake(to) {
            views[to].merge(NodeId(from as u64), &gossip, *now);
            assert_eq!(views[to].invariants(), Ok(()));
        }
        assert!(gossip.is_valid());
        gossip.wanted
    }

    /// Runs one round on every node that is awake.
    fn round(&mut self, awake: impl Fn(usize) -> bool) {
        self.party.now += EVERY;
        for from in (0..self.party.views.len()).filter(|&node| awake(node)) {
            let Party { views, now, rng } = &mut self.party;
            views[from].beat(*now);
            let (targets, watchers) = (views[from].targets(rng, 2, |_| true), views[from].watchers(2));
            for to in targets.into_iter().map(|node| node.0 as usize) {
                let wanted = self.tell(from, to, Audience::Anybody, &awake);
                if awake(to) {
                    self.tell(to, from, Audience::Asker(NodeId(from as u64), &wanted), &awake);
                }
            }
            for to in watchers.into_iter().map(|node| node.0 as usize) {
                self.tell(from, to, Audience::Neighbour, &awake);
            }
        }
    }

    /// Runs rounds until `done` returns true for every node that is awake, and returns the number of rounds.
    fn rounds_until(&mut self, awake: impl Fn(usize) -> bool, done: impl Fn(&ClusterView) -> bool) -> u32 {
        for round in 1..100 {
            self.round(&awake);
            if (0..self.party.views.len()).filter(|&by| awake(by)).all(|by| done(&self.party.views[by])) {
                return round;
            }
        }
        panic!("the news did not reach all nodes within 100 rounds");
    }
}

/// A member of a large cluster sends no more messages per round than a member of a small cluster. No live member is
/// declared down, and all members learn of a failure or a recovery within a few rounds.
#[test]
fn per_member_gossip_cost_does_not_grow_with_cluster_size() {
    for count in [30, 240] {
        let mut crowd = Crowd::new(count);
        for _ in 0..40 {
            crowd.round(|_| true);
            assert!(crowd.party.views.iter().all(|view| view.members().iter().all(|(_, up)| *up)));
        }
        (crowd.told, crowd.longest) = (0, 0);
        (0..10).for_each(|_| crowd.round(|_| true));
        assert_eq!(crowd.told, 10 * 6 * count);
        assert!(crowd.longest <= 1 + 8 + 8, "{}", crowd.longest);
        let awake = |node| node != 7;
        let failed = crowd.rounds_until(awake, |view| view.is_down(NodeId(7)));
        crowd.heard.fill(0);
        (0..10).for_each(|_| crowd.round(awake));
        let most = crowd.heard.iter().max().expect("members");
        assert!(
            (10..=160).contains(&crowd.heard[7]),
            "the failed member should receive 10 to 160 messages in ten rounds, but received {}",
            crowd.heard[7]
        );
        assert!(*most <= 240, "one member received too many messages in ten rounds: {most}");
        let back = crowd.rounds_until(|_| true, |view| !view.is_down(NodeId(7)));
        let bound = if count == 30 { (7 + 8, 8) } else { (10 + 10, 10) };
        assert!(failed <= bound.0 && back <= bound.1, "{count}: {failed} and {back} rounds");
    }
}

/// A new member must learn the address of a member that is down, or it could not recognise that member's replacement.
#[test]
fn a_member_that_is_down_is_described_on_request_but_without_its_heartbeat() {
    let mut party = Party::new(3);
    party.run(20, |_, _| true, |node| node != 2);
    assert!(party.down(0, 2));
    let mut heartbeat = |wanted: &[NodeId]| {
        let gossip =
            party.views[0].tell(&mut party.rng, Audience::Asker(NodeId(1), wanted), LayoutId::default());
        gossip.others.iter().find(|news| news.card.node == NodeId(2)).map(|news| news.heartbeat)
    };
    assert_eq!([heartbeat(&[]), heartbeat(&[NodeId(2)])], [None, Some(0)]);
}

/// A node keeps requesting the descriptions of unknown layout members rather than waiting for random gossip to supply
/// them. Asking about a nonexistent member costs only the bytes of its ID.
#[test]
fn descriptions_of_unknown_layout_members_are_requested_explicitly() {
    let mut settled = Crowd::new(240);
    (0..40).for_each(|_| settled.round(|_| true));
    let rounds = |expected: u64| {
        let mut crowd = settled.clone();
        let mut fresh =
            ClusterView::new(card(7, 2), EVERY, SUSPECT_AFTER, GossipLimits::default(), Instant::ZERO);
        let known = crowd.party.views[8].tell(&mut crowd.party.rng, Audience::Neighbour, LayoutId::default());
        fresh.merge(NodeId(8), &Gossip { others: Vec::new(), ..known }, Instant::ZERO);
        fresh.expect((0..expected).map(NodeId));
        crowd.party.views[7] = fresh;
        let rounds = crowd.rounds_until(|_| true, |view| view.count() == 240);
        let wanted = crowd.tell(7, 8, Audience::Anybody, &|_| true);
        assert_eq!(wanted.len() as u64, expected.saturating_sub(240), "only unknown IDs should be requested");
        rounds
    };
    let (by_chance, by_name, with_strangers) = (rounds(0), rounds(240), rounds(242));
    assert!(by_name <= 10 && with_strangers <= 10, "{by_name} and {with_strangers} rounds");
    assert!(by_chance >= 2 * by_name, "{by_chance} versus {by_name} rounds");
}

#[test]
fn member_queries_and_replies_are_bounded() {
    let mut crowd = Crowd::new(500);
    let Party { views, rng, .. } = &mut crowd.party;
    views[0].expect((0..1000).map(NodeId));
    let question = views[0].tell(rng, Audience::Anybody, LayoutId::default());
    assert!(question.wants_reply && question.wanted.len() == WANTED_MAX && question.is_valid());
    let other = views[0].tell(rng, Audience::Anybody, LayoutId::default());
    assert_ne!(other.wanted, question.wanted, "each message must ask about different members");
    assert!(!Gossip { wants_reply: false, ..question.clone() }.is_valid());
    let many: Vec<NodeId> = (1..200).map(NodeId).collect();
    assert!(!Gossip { wanted: many.clone(), ..question }.is_valid());
    let answer = views[1].tell(rng, Audience::Asker(NodeId(0), &many), LayoutId::default());
    assert!(answer.is_valid() && answer.others.len() <= NEWS_MAX && answer.wanted.is_empty());
}

/// Node 8 is in the middle of a very long round, but it answers when it is asked.
#[test]
fn a_member_with_longer_rounds_stays_usable_for_as_long_as_it_replies() {
    let mut party = Party::new(9);
    for round in 0..100 {
        party.run(1, |_, _| true, |node| node != 8);
        let reply = only(party.views[8].own_news().clone());
        for view in &mut party.views[..8] {
            if round == 3 || view.targets(&mut party.rng, 2, |_| true).contains(&NodeId(8)) {
                view.merge(NodeId(8), &reply, party.now);
            }
            assert!(view.usable(NodeId(8)), "round {round}");
        }
    }
    party.run(8, |_, _| true, |node| node != 8);
    assert!(party.down(0, 8));
}

#[test]
fn a_returning_node_fetches_the_description_of_a_member_that_has_restarted_and_gone_down_meanwhile() {
    let (mut party, lost) = (Party::new(5), NodeId(4));
    let reborn = Card { birth: 7, ..card(4, 2) };
    party.views[4] =
        ClusterView::new(reborn.clone(), EVERY, SUSPECT_AFTER, GossipLimits::default(), party.now);
    let is_apart = |from, to| from != 0 && to != 0;
    party.run(2, is_apart, |_| true);
    party.run(60, is_apart, |node| node != 4);
    party.run(2, |_, _| true, |node| node != 4);
    assert!(party.views[0].is_outdated(lost));
    let wanted = party.views[0].tell(&mut party.rng, Audience::Anybody, LayoutId::default()).wanted;
    let reply = party.views[1].tell(&mut party.rng, Audience::Asker(NodeId(0), &wanted), LayoutId::default());
    party.views[0].merge(NodeId(1), &reply, party.now);
    assert_eq!((party.views[0].card(lost), party.views[0].invariants()), (Some(&reborn), Ok(())));
    assert!(party.views[0].is_down(lost) && !party.views[0].is_outdated(lost));
}
