//! Decides which commands of a [pipelined](crate::real::redis::server::Transactions::Pipelined) transaction can run at
//! the same time.

use std::collections::HashMap;
use std::vec::Vec;

use crate::real::redis::keys::Touch;
use crate::ring::strong::StrongPrefixes;

/// The number of keys that the commands of one group may access together. A larger command forms its own group.
const GROUP_KEYS_MAX: usize = 256;

/// Returns a wave number for each command. A wave starts when all waves with lower numbers have ended.
///
/// A command follows the earlier ones on its keys. It overtakes others only within a small group, so that an `EXPIRE`
/// stays close to the write before it. A command on a strong key keeps its place, because it may release a lock that
/// guards the other keys. So does a command that names no keys.
pub fn waves(commands: impl Iterator<Item = Vec<Touch>>, strong: &StrongPrefixes) -> Vec<usize> {
    let (mut next_for_key, mut first, mut end, mut room) = (HashMap::new(), 0, 0, 0);
    let wave_of = |touches: Vec<Touch>| {
        let keys = || touches.iter().filter_map(Touch::key);
        let is_alone = keys().next().is_none() || keys().any(|key| strong.cover(key));
        let weight = if is_alone { GROUP_KEYS_MAX } else { touches.len().min(GROUP_KEYS_MAX) };
        if weight > room {
            (first, room) = (end, GROUP_KEYS_MAX);
            next_for_key.clear();
        }
        room -= weight;
        let wave = keys().filter_map(|key| next_for_key.get(key).copied()).fold(first, usize::max);
        next_for_key.extend(keys().take(weight).map(|key| (key.clone(), wave + 1)));
        end = end.max(wave + 1);
        wave
    };
    commands.map(wave_of).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::real::redis::command::tests::of;
    use crate::real::redis::perform::touches;

    fn planned(commands: &str) -> Vec<usize> {
        waves(commands.split(", ").map(|line| touches(&of(line))), &StrongPrefixes::default())
    }

    #[test]
    fn a_command_follows_the_earlier_ones_on_its_keys() {
        assert_eq!(planned("INCR a, EXPIRE a 9, INCR b, MGET a b, SET b v, GET c"), [0, 1, 0, 2, 3, 0]);
    }

    #[test]
    fn strong_keys_and_keyless_commands_keep_their_place() {
        for middle in ["DEL strong:lock", "MGET x strong:y", "FLUSHDB", "DBSIZE", "SCRIPT FLUSH"] {
            assert_eq!(planned(&std::format!("INCR a, INCR a, INCR b, {middle}, INCR c")), [0, 1, 0, 2, 3]);
        }
    }

    #[test]
    fn a_group_ends_before_the_next_one_starts() {
        let pairs: Vec<_> =
            (0..=GROUP_KEYS_MAX / 2).map(|key| std::format!("INCR {key}, GET {key}")).collect();
        assert_eq!(planned(&pairs.join(", "))[GROUP_KEYS_MAX - 2..], [0, 1, 2, 3]);
    }
}
