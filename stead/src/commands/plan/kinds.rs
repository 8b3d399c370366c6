//! Kinds of failures, as people name them behind `--survive`.

use crate::failure::Failure;
use std::collections::BTreeSet;
use stead_plan::failures::FailureKind;

/// Words for some of them besides their own, of those that `what-if` knows.
const ALSO: [(&str, FailureKind); 8] = [
    ("machine", FailureKind::Node),
    ("server", FailureKind::Node),
    ("drive", FailureKind::Disk),
    ("nic", FailureKind::Card),
    ("psu", FailureKind::Supply),
    ("breaker", FailureKind::Circuit),
    ("router", FailureKind::Switch),
    ("strip", FailureKind::Pdu),
];

fn own(kind: FailureKind) -> String {
    format!("{kind:?}").to_lowercase()
}

/// Parses failure kinds, and accepts only those in `some`.
pub(super) fn kinds(words: &[String], some: &[FailureKind]) -> Result<BTreeSet<FailureKind>, Failure> {
    let kind = |word: &String| {
        let asked = word.trim().to_lowercase();
        let also = ALSO.iter().find(|(word, _)| *word == asked).map(|(_, kind)| *kind);
        let mut known = some.iter().copied();
        let found = known.find(|kind| own(*kind) == asked || also == Some(*kind));
        found.ok_or_else(|| {
            let all: Vec<String> = some.iter().copied().map(own).collect();
            Failure::usage(format!("--survive accepts {}, not {word:?}", all.join(", ")))
        })
    };
    words.iter().map(kind).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use stead_plan::design::SURVIVABLE;

    #[test]
    fn words_of_people_are_kinds_and_others_are_told_which_there_are() {
        let asked = ["nic", " PSU", "supply", "Node"].map(str::to_owned);
        let wanted = [FailureKind::Node, FailureKind::Card, FailureKind::Supply];
        assert_eq!(kinds(&asked, &SURVIVABLE).unwrap(), BTreeSet::from(wanted));
        let refused = kinds(&["strip".to_owned()], &SURVIVABLE).unwrap_err();
        assert!(refused.message.contains("disk, node, card"), "{}", refused.message);
    }
}
