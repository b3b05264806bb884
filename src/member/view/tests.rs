use super::*;
use crate::member::party_tests::Party;

#[test]
fn the_invariants_detect_a_corrupt_view() {
    let mut party = Party::new(4);
    party.run(8, |_, _| true, |node| node != 3);
    let sound = &party.views[0];
    assert_eq!(sound.invariants(), Ok(()));
    let broken = |how: fn(&mut ClusterView)| {
        let mut view = sound.clone();
        how(&mut view);
        view.invariants().is_err()
    };
    fn member(view: &mut ClusterView) -> &mut Peer {
        view.members.get_mut(NodeId(3)).expect("a member")
    }
    assert!(broken(|view| view.down.clear()));
    assert!(broken(|view| view.down.extend([NodeId(2)])));
    assert!(broken(|view| view.charges.clear()));
    assert!(broken(|view| view.deck.clear()));
    assert!(broken(|view| view.unheard.extend([NodeId(0)])));
    assert!(broken(|view| view.unheard.extend([NodeId(2)])));
    assert!(broken(|view| view.ring.insert(NodeId(9))));
    assert!(broken(|view| member(view).heartbeat += 1));
    assert!(broken(|view| member(view).card.node = NodeId(1)));
    let mut double = sound.clone();
    let mut myself = double.members.get(NodeId(3)).expect("a member").clone();
    myself.card.node = NodeId(0);
    double.members.add(myself);
    assert!(double.invariants().is_err());
}
