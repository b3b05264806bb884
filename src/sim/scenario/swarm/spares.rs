//! Generates spares, plus a load spike that makes them join the cluster.

use toml::Value;

use super::clients;
use super::cluster::Size;
use super::draft::Draft;
use super::draws::{log_span, number, percent, span};
use crate::base::time::Duration;

/// For `share` percent of seeds, turns the last few nodes into spares. Founders never become spares. A world with
/// spares has slow CPUs, so a few requests are enough to overload the nodes. `has_clients` is true if the file
/// configures its own clients. Returns whether the seed or the file asks for spares.
pub fn draw(draft: &mut Draft, duration: Duration, size: &Size, has_clients: bool, share: u32) -> bool {
    let founders = draft.get("cluster", "founders").and_then(Value::as_integer).unwrap_or(1).max(1);
    let room = size.nodes.saturating_sub(founders as u64);
    draft.set("cluster", "spares", |draws| {
        (percent(draws, share) && room > 0).then(|| number(1 + draws.below(room)))
    });
    if draft.get("cluster", "spares").and_then(Value::as_integer).unwrap_or(0) == 0 {
        return percent(&mut draft.stream("cluster", "spares", 0), share);
    }
    // Steps must be fast enough that gossip alone leaves a node mostly idle.
    let slowest = Duration::from_millis(2).min(size.gossip.divided(100));
    draft.set("cluster", "step", |draws| Some(span(log_span(draws, slowest.divided(2), slowest))));
    for (key, longest) in [("grow_after", duration.divided(10)), ("shrink_after", duration.divided(4))] {
        draft.set("cluster", key, |draws| Some(span(log_span(draws, longest.divided(20), longest))));
    }
    if !has_clients {
        let mut wave = clients::wave(draft, duration, size);
        // The guarantees of sessions are checked for all clients, but promised only to those that use a session.
        if draft.get("expect", "holds").is_some() {
            wave.insert("sessions".into(), true.into());
        }
        if let Some(groups) = draft.made.get_mut("clients").and_then(Value::as_array_mut) {
            groups.push(wave.into());
        }
    }
    true
}
