//! [`Vocabulary`]: completes the words of a command. The syntax comes from the forms that `help` lists.

use std::format;
use std::string::String;
use std::vec::Vec;

use super::command::COMMANDS;
use super::condition::CONDITIONS;
use crate::base::bytes::Bytes;
use crate::base::sorted::SortedSet;
use crate::node::fact::Fact;
use crate::sim::scenario::schema;
use crate::sim::world::World;

/// The names that a run offers for completion.
pub struct Vocabulary {
    nodes: usize,
    /// The keys that clients have used so far.
    keys: SortedSet<Bytes>,
}

impl Vocabulary {
    pub fn of(world: &World) -> Vocabulary {
        let keys = world.history().iter().map(|operation| operation.key.clone()).collect();
        Vocabulary { nodes: world.hosts().len(), keys }
    }

    /// Returns the position at which the last word of `line` begins, and the words that may complete it.
    pub fn complete(&self, line: &str) -> (usize, SortedSet<String>) {
        let start = line.rfind([' ', ';']).map_or(0, |gap| gap + 1);
        let typed = line[..start].rsplit(';').next().unwrap_or_default().split_whitespace();
        let mut forms = forms();
        for word in typed {
            let fits = |slot: &str| self.words(slot).iter().any(|known| known == word);
            let rests = after(&forms, &fits);
            // An unknown word may be a key that no client has used yet.
            forms = if rests.is_empty() { after(&forms, &|slot| slot == "KEY") } else { rests };
        }
        let words = forms.iter().flat_map(|form| self.words(form.split(' ').next().unwrap_or_default()));
        (start, words.filter(|word| word.starts_with(&line[start..])).collect())
    }

    /// Returns the words for which one word of a form stands.
    fn words(&self, slot: &str) -> Vec<String> {
        match slot {
            "NODE" | "n2" | "n3" | "[n3]" | "n5" => (1..=self.nodes).map(|node| format!("n{node}")).collect(),
            "KEY" => self.keys.iter().map(|key| String::from_utf8_lossy(key).into()).collect(),
            "NAME" => Fact::ALL.iter().map(|fact| fact.name().into()).collect(),
            "KIND" => schema::fault_kinds(),
            _ if !slot.is_empty() && slot.bytes().all(|letter| letter.is_ascii_lowercase()) => {
                [slot.into()].into()
            }
            _ => Vec::new(),
        }
    }
}

/// Returns the form of each command. A command that takes a condition has one form per condition.
fn forms() -> Vec<String> {
    let mut forms = Vec::new();
    for (form, _) in COMMANDS {
        match form.strip_suffix("CONDITION") {
            Some(verb) => forms.extend(CONDITIONS.map(|(condition, _)| format!("{verb}{condition}"))),
            None => forms.push(form.into()),
        }
    }
    forms
}

/// Returns the rest of each form whose first word `fits`. The rest of a complete form is empty.
fn after(forms: &[String], fits: &dyn Fn(&str) -> bool) -> Vec<String> {
    let parts = forms.iter().map(|form| form.split_once(' ').unwrap_or((form, "")));
    parts.filter(|(slot, _)| fits(slot)).map(|(_, rest)| rest.into()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_word_is_completed_according_to_the_words_before_it() {
        let vocabulary = Vocabulary { nodes: 2, keys: ["k0", "k7"].map(Bytes::from).into() };
        for (line, start, expected) in [
            ("un", 0, "undo until"),
            ("next;sh", 5, "show"),
            ("show ", 5, "k0 k7 n1 n2"),
            ("show k0 ", 8, ""),
            ("why ", 4, "n1 n2 op"),
            ("why n1 ", 7, "down has"),
            ("why n1 has k", 11, "k0 k7"),
            ("until ", 6, "event fact k0 k7 n1 n2"),
            ("since n2 down ", 14, "n1 n2"),
            ("until k9 ", 9, "changes differs"),
            ("until fact cluster_found", 11, "cluster_founded"),
            ("fault res", 6, "restart restore"),
            ("goto ", 5, "end"),
            ("dance ", 6, ""),
        ] {
            let (at, words) = vocabulary.complete(line);
            assert_eq!((at, Vec::from_iter(words).join(" ")), (start, expected.into()), "{line}");
        }
    }
}
