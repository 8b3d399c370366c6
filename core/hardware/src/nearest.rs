//! Suggestions for misspelt names.

use std::collections::BTreeSet;

/// Texts longer than this are compared by their beginnings.
const COMPARED: usize = 64;

/// The maximum number of suggestions.
const SHOWN: usize = 3;

/// The kind of match, best first, with its edit distance.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Near {
    /// It begins with the text, up to the end of a word.
    Longer(usize),
    /// It has all the words of the text, which are several.
    Words(usize),
    /// A typo: the edit distance is at most a third of the text.
    Typo(usize),
    /// One text contains the other.
    Contains(usize),
}

impl Near {
    /// The comparison ignores case.
    fn of(wanted: &str, candidate: &str) -> Option<Self> {
        let other = candidate.to_lowercase();
        let few = (wanted.chars().count().min(COMPARED) / 3).max(1);
        let changes = changes(wanted, &other);
        // A shorter text occurs in many words by chance.
        let telling = wanted.chars().count().min(other.chars().count()) > 2;
        let rest = other.strip_prefix(wanted).filter(|_| telling);
        if rest.is_some_and(|rest| !rest.starts_with(char::is_alphanumeric)) {
            return Some(Self::Longer(changes));
        }
        if has_words(&other, wanted) {
            return Some(Self::Words(changes));
        }
        if changes <= few {
            return Some(Self::Typo(changes));
        }
        (telling && (other.contains(wanted) || wanted.contains(&other))).then_some(Self::Contains(changes))
    }

    /// Whether to suggest it alongside the best match. A prefix or a set of words may mean any candidate that has
    /// them.
    fn is_as_good_as(self, best: Self) -> bool {
        match (self, best) {
            (Self::Longer(_), Self::Longer(_)) | (Self::Words(_), Self::Words(_)) => true,
            _ => self == best,
        }
    }
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    let words = text.split(|letter: char| !letter.is_alphanumeric());
    words.filter(|word| !word.is_empty())
}

/// Whether a text has all of these words, if they are several. `4b` may be a number and a word.
fn has_words(text: &str, wanted: &str) -> bool {
    let there: BTreeSet<&str> = words(text).collect();
    let is_there = |word: &str| {
        let (number, rest) = word.split_at(word.find(char::is_alphabetic).unwrap_or(word.len()));
        there.contains(word) || (there.contains(number) && there.contains(rest))
    };
    words(wanted).count() > 1 && words(wanted).all(is_there)
}

/// Up to three suggestions, best first.
fn few<'a>(text: &str, candidates: impl IntoIterator<Item = &'a str>) -> Vec<&'a str> {
    let wanted = text.trim().to_lowercase();
    if wanted.is_empty() {
        return Vec::new();
    }
    let rated = |candidate: &'a str| Some((Near::of(&wanted, candidate)?, candidate));
    let mut found: Vec<(Near, &str)> = candidates.into_iter().filter_map(rated).collect();
    found.sort_unstable();
    found.dedup();
    let Some((best, _)) = found.first().copied() else {
        return Vec::new();
    };
    let good = found.into_iter().filter(|(near, _)| near.is_as_good_as(best));
    good.map(|(_, candidate)| candidate).take(SHOWN).collect()
}

/// The best suggestion, if any is close enough.
pub fn nearest<'a>(text: &str, candidates: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    few(text, candidates).into_iter().next()
}

/// `Did you mean …?`, or an empty string.
pub(super) fn did_you_mean<'a>(text: &str, candidates: impl IntoIterator<Item = &'a str>) -> Option<String> {
    match few(text, candidates).as_slice() {
        [] => None,
        [one] => Some(format!("Did you mean `{one}`?")),
        [all @ .., last] => Some(format!("Did you mean `{}` or `{last}`?", all.join("`, `"))),
    }
}

/// The edit distance between two texts, counting swaps of adjacent characters (optimal string alignment).
fn changes(one: &str, other: &str) -> usize {
    let one: Vec<char> = one.chars().take(COMPARED).collect();
    let other: Vec<char> = other.chars().take(COMPARED).collect();
    let mut before: Vec<usize> = Vec::new();
    let mut last: Vec<usize> = (0..=other.len()).collect();
    for (row, letter) in one.iter().enumerate() {
        let mut next = vec![row + 1];
        for (column, against) in other.iter().enumerate() {
            let change = last[column] + usize::from(letter != against);
            let mut fewest = change.min(last[column + 1] + 1).min(next[column] + 1);
            let swapped = row > 0 && column > 0 && one[row - 1] == *against && *letter == other[column - 1];
            if swapped {
                fewest = fewest.min(before[column - 1] + 1);
            }
            next.push(fewest);
        }
        before = std::mem::replace(&mut last, next);
    }
    last[other.len()]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slips_are_seen_and_strangers_are_not() {
        let fields = ["idle_w", "stress_w", "power", "part"];
        for (typed, meant) in [
            ("idel_w", Some("idle_w")),
            ("Idle_W", Some("idle_w")),
            ("stres_w", Some("stress_w")),
            ("powr", Some("power")),
            ("pwoer", Some("power")),
            ("colour", None),
            ("", None),
        ] {
            assert_eq!(nearest(typed, fields), meant, "{typed}");
        }
        let parts = ["Raspberry Pi 5 model B", "Raspberry Pi 4 model B"];
        assert_eq!(nearest("raspberry pi 5", parts), Some("Raspberry Pi 5 model B"));
    }

    #[test]
    fn whole_words_come_before_slips_and_equals_are_told_together() {
        let parts = || {
            let all = crate::Catalogue::built_in().parts();
            all.map(|part| part.name.as_str())
        };
        for (typed, meant) in [
            ("Raspberry Pi 4", "Did you mean `Raspberry Pi 4 model B`?"),
            ("Raspberry Pi 5", "Did you mean `Raspberry Pi 5 model B`?"),
            ("Raspberry Pi 4B", "Did you mean `Raspberry Pi 4 model B`?"),
            ("Raspberry Pi CM4", "Did you mean `Raspberry Pi CM4 + NVMe`?"),
        ] {
            assert_eq!(did_you_mean(typed, parts()).as_deref(), Some(meant));
        }
        let five = did_you_mean("Pi 5", parts()).unwrap_or_default();
        assert!(five.contains("`Raspberry Pi 5 model B`"), "{five}");
        assert_eq!(did_you_mean("nowhere", ["o", "wall"]), None);
        assert_eq!(
            did_you_mean("pi-9", ["pi-2", "tower", "pi-1", "pi-3", "pi-4"]).as_deref(),
            Some("Did you mean `pi-1`, `pi-2` or `pi-3`?")
        );
    }
}
