//! Sets of directed links and their notation in reports. Nodes are numbered from 0.

use std::format;
use std::string::{String, ToString};
use std::vec::Vec;

/// Returns the links that must be cut to separate the groups from each other and, unless the cut is `partial`, from all
/// other nodes. A `one_way` cut blocks only frames from a group to the groups listed after it and to nodes outside the
/// groups.
pub fn links_between(
    groups: &[Vec<usize>],
    nodes: usize,
    one_way: bool,
    partial: bool,
) -> Vec<(usize, usize)> {
    let side = |node: usize| groups.iter().position(|group| group.contains(&node));
    let is_cut = |&(from, to): &(usize, usize)| {
        let (from, to) = (side(from), side(to));
        let outside = partial && (from.is_none() || to.is_none());
        from != to && !outside && !(one_way && (from.is_none() || to.is_some_and(|to| from > Some(to))))
    };
    let pairs = (0..nodes).flat_map(|from| (0..nodes).map(move |to| (from, to)));
    pairs.filter(is_cut).collect()
}

/// Returns all links from a node in `from` to a node in `to`.
pub fn links_of(from: &[usize], to: &[usize]) -> Vec<(usize, usize)> {
    let pairs = from.iter().flat_map(|from| to.iter().map(move |to| (*from, *to)));
    pairs.filter(|(from, to)| from != to).collect()
}

/// Returns the notation for the links from one set of nodes to another, such as `n1 > all`.
pub fn ends(from: &[usize], to: &[usize], nodes: usize) -> String {
    let named = |side: &[usize]| if side.len() == nodes { "all".to_string() } else { names(side) };
    format!("{} > {}", named(from), named(to))
}

/// Returns the notation for a partition, such as `n4 n5 | n1 n2 n3`, or `n4 n5 > n1 n2 n3` for a one-way cut.
pub fn sides(groups: &[Vec<usize>], nodes: usize, one_way: bool, partial: bool) -> String {
    let is_in = |node: &usize| groups.iter().any(|group| group.contains(node));
    let rest: Vec<usize> = (0..nodes).filter(|node| !is_in(node)).collect();
    let rest = Some(&rest).filter(|rest| !partial && !rest.is_empty());
    let sides: Vec<String> = groups.iter().chain(rest).map(|group| names(group)).collect();
    sides.join(if one_way { " > " } else { " | " })
}

fn names(nodes: &[usize]) -> String {
    nodes.iter().map(|node| format!("n{}", node + 1)).collect::<Vec<String>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_is_cut_off_from_the_rest_in_both_directions() {
        let links = links_between(&[std::vec![2]], 3, false, false);
        assert_eq!(links, [(0, 2), (1, 2), (2, 0), (2, 1)]);
    }

    #[test]
    fn a_one_way_partition_blocks_only_outbound_frames() {
        let links = links_between(&[std::vec![2]], 3, true, false);
        assert_eq!(links, [(2, 0), (2, 1)]);
    }

    #[test]
    fn several_groups_are_also_cut_off_from_each_other() {
        let links = links_between(&[std::vec![0], std::vec![1]], 3, false, false);
        assert_eq!(links.len(), 6);
    }

    #[test]
    fn a_partial_cut_leaves_the_rest_connected_to_both_groups() {
        let links = links_between(&[std::vec![0], std::vec![1]], 3, false, true);
        assert_eq!(links, [(0, 1), (1, 0)]);
    }
}
