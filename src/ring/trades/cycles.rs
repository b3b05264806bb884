//! Finds trades among any number of members, as cycles in a weighted graph.

use core::iter::successors;

use alloc::vec;
use alloc::vec::Vec;

/// Returns the edges of a cycle whose weights add up to more than zero, if there is one. `weights[from][to]` is `None`
/// if there is no such edge.
///
/// This is the Bellman-Ford algorithm. Any cycle among the edges that last improved each vertex has a positive sum.
pub fn profitable(weights: &[Vec<Option<i8>>]) -> Option<Vec<(usize, usize)>> {
    let count = weights.len();
    let (mut best, mut via) = (vec![0; count], vec![None; count]);
    loop {
        let mut improved = None;
        for (from, row) in weights.iter().enumerate() {
            for (to, weight) in row.iter().enumerate() {
                let sum = weight.map_or(0, |weight| best[from] + i32::from(weight));
                if sum > best[to] {
                    (best[to], via[to], improved) = (sum, Some(from), Some(to));
                }
            }
        }
        // A walk with more steps than there are vertices ends inside a cycle.
        if let Some(start) = successors(Some(improved?), |&to| via[to]).nth(count) {
            let into = |to: usize| via[to].map(|from| (from, to));
            return Some(
                successors(into(start), |&(from, _)| into(from).filter(|_| from != start)).collect(),
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cycle_may_include_a_loss_but_must_gain_overall() {
        let mut weights = vec![vec![None; 4]; 4];
        (weights[0][1], weights[1][2], weights[2][0], weights[2][3]) = (Some(1), Some(-1), Some(0), Some(1));
        assert_eq!(profitable(&weights), None);
        weights[2][0] = Some(1);
        let mut cycle = profitable(&weights).expect("the cycle gains one");
        cycle.sort();
        assert_eq!(cycle, [(0, 1), (1, 2), (2, 0)]);
    }
}
