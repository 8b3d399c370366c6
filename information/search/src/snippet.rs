//! Chooses the part of a passage that a hit shows.

use crate::terms::Terms;
use crate::tokens::{exact, fold};

const CHARACTERS: usize = 200;
/// The start of a word stands for its other forms.
const STEM_CHARACTERS: usize = 5;

/// The part that has the most terms, on one line.
pub fn snippet(query: &Terms, text: &str) -> String {
    let characters = Vec::from_iter(text.chars().map(|one| if one == '\n' { ' ' } else { one }));
    let words = query.terms.iter().filter_map(|term| term.word());
    let stems = words.map(|word| String::from_iter(fold(word).chars().take(STEM_CHARACTERS)));
    let phrases = query.phrases.iter().map(|phrase| exact(&phrase.0).join(" "));
    let wanted = Vec::from_iter(stems.chain(phrases));
    let boundary = |at: usize| match at == 0 || at >= characters.len() {
        true => at.min(characters.len()),
        false => (at.saturating_sub(20)..=at).rfind(|at| characters[*at] == ' ').unwrap_or(at),
    };
    let starts = (0..characters.len().saturating_sub(CHARACTERS / 2).max(1)).step_by(CHARACTERS / 2);
    let windows = starts.map(|start| boundary(start)..boundary(start + CHARACTERS));
    let best = windows.min_by_key(|range| {
        let part = exact(&String::from_iter(&characters[range.clone()])).join(" ");
        // Short words are common in every language, so they count less.
        let missing = wanted.iter().filter(|text| !part.contains(*text));
        missing.map(|text| text.len().pow(2)).sum::<usize>()
    });
    let range = best.unwrap_or_default();
    let [before, after] =
        [range.start > 0, range.end < characters.len()].map(|cut| if cut { "…" } else { "" });
    let part = String::from_iter(&characters[range]);
    format!("{before}{}{after}", Vec::from_iter(part.split_whitespace()).join(" "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snippet_shows_the_match() {
        let text = format!("{} the boiler\nwas serviced {}", "filler ".repeat(90), "end ".repeat(90));
        let snippet = snippet(&Terms::parse("boilers service"), &text);
        assert!(snippet.starts_with("…filler") && snippet.ends_with("end…"), "{snippet}");
        assert!(snippet.contains("boiler was serviced"));
    }
}
