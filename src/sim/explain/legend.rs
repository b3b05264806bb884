//! Explains the notation that a text uses.

const DOTS: &str = "n1/2a:1.9f.3 names a write: number 3 in series 1.9f, coordinated by n1 as actor 2a. {…} is a \
                    clock: the latest write that a replica has seen from each actor.";
const IDENTITIES: &str = "n47002 is the ID of a node on host n2: the last three digits name the host. A replacement \
                          runs on the same host, but has another ID.";
const TYPED: &str = "In a node's data, {…} is what a client would read from a counter, set or hash. A counter includes \
                     any plain number beside it, so \"2 and {102}\" is the value 2 plus increments of 100.";

/// Returns an explanation for each notation that occurs in `text`.
pub fn legend(text: &str) -> impl Iterator<Item = &'static str> + use<> {
    // Each word that begins with the name of a node, as the length of the node's number and the rest.
    let names = text.split_whitespace().filter_map(|word| {
        let number = word.trim_start_matches(['{', '+', '(', '[']).strip_prefix('n')?;
        let rest = number.trim_start_matches(|letter: char| letter.is_ascii_digit());
        (rest.len() < number.len()).then_some((number.len() - rest.len(), rest))
    });
    let has_dots = names.clone().any(|(_, rest)| rest.starts_with('/') && rest.contains(':'));
    let has_identities = names.clone().any(|(digits, _)| digits > 3);
    let has_both = text.match_indices("and {").any(|(at, found)| !text[at + found.len()..].starts_with('n'));
    [has_dots.then_some(DOTS), has_identities.then_some(IDENTITIES), has_both.then_some(TYPED)]
        .into_iter()
        .flatten()
}

#[cfg(test)]
mod tests {
    use std::vec::Vec;

    use super::*;

    #[test]
    fn only_the_notation_that_occurs_is_explained() {
        let explained = |text| legend(text).collect::<Vec<_>>();
        assert_eq!(explained("n1 has nothing for n/a: k1000"), [""; 0]);
        assert_eq!(explained("clock {n1/2a:1.9f.3}"), [DOTS]);
        assert_eq!(explained("round 1 by n304002."), [IDENTITIES]);
        assert_eq!(explained("n2 has 2 and {102}"), [TYPED]);
    }
}
