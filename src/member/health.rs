//! Local health: a measure of how far a node can trust its own observations. To a node that is paused, overloaded or
//! isolated, all other nodes appear silent. A node in poor health therefore waits longer before accusing its peers (the
//! "local health multiplier" of Dadgar, Phillips and Currey, "Lifeguard: Local Health Awareness for More Accurate
//! Failure Detection", 2018).

use crate::base::time::Duration;

/// The worst possible health score. A node with this score waits nine times as long as a healthy node.
const WORST: u8 = 8;

/// A health score: 0 is healthy, and higher is worse.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Health(u8);

/// A node's own symptoms of poor health during one gossip round.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Symptoms {
    /// Whether the round started late, which means that the node was not scheduled in time.
    pub late: bool,
    /// Whether the node received no messages despite expecting several.
    pub deaf: bool,
    /// Whether other members have accused this node.
    pub accused: bool,
}

impl Health {
    pub const WORST: Health = Health(WORST);

    /// Updates the score after a round: increments it if there were any symptoms, and decrements it otherwise.
    pub fn note(&mut self, symptoms: Symptoms) {
        self.0 = match symptoms == Symptoms::default() {
            true => self.0.saturating_sub(1),
            false => (self.0 + 1).min(WORST),
        };
    }

    /// Scales `span`, the timeout that a healthy node would use, by this node's health multiplier.
    pub fn stretch(self, span: Duration) -> Duration {
        span.saturating_mul(1 + u64::from(self.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_symptom_worsens_the_score_and_a_healthy_round_improves_it() {
        let symptoms = [
            Symptoms { late: true, ..Symptoms::default() },
            Symptoms { deaf: true, ..Symptoms::default() },
            Symptoms { accused: true, ..Symptoms::default() },
        ];
        let mut health = Health::default();
        for (count, symptom) in symptoms.into_iter().enumerate() {
            health.note(symptom);
            assert_eq!(health.stretch(Duration(10)), Duration(10 * (count as u64 + 2)));
        }
        (0..20).for_each(|_| health.note(symptoms[0]));
        assert_eq!(health.stretch(Duration(10)), Duration(90), "the score should be capped");
        (0..8).for_each(|_| health.note(Symptoms::default()));
        assert_eq!(health, Health::default());
    }
}
