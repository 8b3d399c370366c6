//! Turns text and queries into terms for FTS5. No query has operators, so every text is a valid one.

use std::borrow::Cow;
use unicode_normalization::UnicodeNormalization;
use unicode_normalization::char::is_combining_mark;

const MAX_TERMS: usize = 64;
const SNIPPET_CHARACTERS: usize = 200;
/// Ignored where they are frequent. That changes little in a ranking, and saves most of its time.
const STOP_WORDS: &str = "\
    a an and are as at be by did do does for from had has have how in is it many much of on or s that the \
    their this to was were what when where which who why with";

/// Whether the character's script has no spaces between words, or attaches particles to them.
fn is_unspaced(character: char) -> bool {
    matches!(character, '\u{e00}'..='\u{eff}' | '\u{1000}'..='\u{109f}' | '\u{1780}'..='\u{17ff}'
        | '\u{3040}'..='\u{30ff}' | '\u{3400}'..='\u{9fff}' | '\u{ac00}'..='\u{d7af}'
        | '\u{20000}'..='\u{3ffff}')
}

/// Whether writers may omit the mark: in Latin, Greek, Cyrillic, Hebrew and Arabic, but not in Indic scripts.
fn is_accent(character: char) -> bool {
    character < '\u{700}' && is_combining_mark(character)
}

/// The text that FTS5 receives: without accents and ligatures, and with each character of an unspaced script
/// as a word.
pub fn indexed(text: &str) -> Cow<'_, str> {
    if text.is_ascii() {
        return text.into();
    }
    let mut output = String::with_capacity(text.len());
    let plain = text.nfkd().filter(|character| !is_accent(*character)).nfc();
    for character in plain.flat_map(char::to_lowercase) {
        match character {
            'ß' => output.push_str("ss"),
            'æ' => output.push_str("ae"),
            'œ' => output.push_str("oe"),
            'đ' => output.push('d'),
            'ı' => output.push('i'),
            'ł' => output.push('l'),
            'ø' => output.push('o'),
            'ς' => output.push('σ'),
            _ if is_unspaced(character) => output.extend([' ', character, ' ']),
            _ => output.push(character),
        }
    }
    output.into()
}

fn words(text: &str) -> Vec<String> {
    let text = indexed(text);
    let parts = text.split(|character: char| !character.is_alphanumeric() && !is_combining_mark(character));
    parts
        .filter(|word| !word.is_empty())
        .map(str::to_lowercase)
        .collect()
}

/// A word or a phrase.
#[derive(Debug, PartialEq)]
pub struct Term(String);

impl Term {
    /// In FTS5 syntax. A term has no quotes.
    pub fn quoted(&self) -> String {
        format!("\"{}\"", self.0)
    }

    /// Each way to divide a phrase in two, up to a limit.
    pub fn halves(&self) -> impl Iterator<Item = (Self, Self)> {
        let halves = |(at, _)| (Self(self.0[..at].to_owned()), Self(self.0[at + 1..].to_owned()));
        self.0.match_indices(' ').take(MAX_TERMS).map(halves)
    }

    pub fn is_end_of(&self, text: &str) -> bool {
        words(text).ends_with(&words(&self.0))
    }

    pub fn is_stop_word(&self) -> bool {
        STOP_WORDS.split(' ').any(|word| word == self.0)
    }
}

/// A parsed query. A passage matches if it has any of the terms.
pub struct Terms {
    pub terms: Vec<Term>,
    /// Whether the query is one phrase in quotes.
    pub is_exact: bool,
}

impl Terms {
    pub fn parse(query: &str) -> Self {
        const QUOTES: [char; 4] = ['"', '“', '”', '„'];
        let inner = query
            .trim()
            .strip_prefix(QUOTES)
            .and_then(|rest| rest.strip_suffix(QUOTES));
        let is_exact = inner.is_some_and(|inner| !inner.contains(QUOTES));
        let mut terms = Vec::new();
        let mut add = |words: &[String]| {
            let term = Term(words.join(" "));
            if !words.is_empty() && terms.len() < MAX_TERMS && !terms.contains(&term) {
                terms.push(term);
            }
        };
        if is_exact {
            add(&words(query));
            return Self { terms, is_exact };
        }
        for token in query.split_whitespace().map(words) {
            let unspaced = |word: &String| word.starts_with(is_unspaced);
            for run in token.chunk_by(|a, b| unspaced(a) == unspaced(b)) {
                run.windows(if unspaced(&run[0]) { run.len().min(2) } else { 1 })
                    .for_each(&mut add);
            }
            // INV-2026-17 ranks above documents that have only its parts.
            if token.last().is_none_or(|last| last != "s") {
                add(&token);
            }
        }
        Self { terms, is_exact }
    }

    /// The part of a passage that has the most terms, on one line.
    pub fn snippet(&self, text: &str) -> String {
        let characters = Vec::from_iter(text.chars().map(|one| if one == '\n' { ' ' } else { one }));
        let terms = self.terms.iter().filter(|term| !term.is_stop_word());
        // The start of a word stands for its other forms.
        let stem = |term: &Term| {
            let length = if term.0.contains(' ') { usize::MAX } else { 5 };
            format!(" {}", String::from_iter(term.0.chars().take(length)))
        };
        let stems = Vec::from_iter(terms.map(stem));
        let window = |start: usize| {
            let boundary = |at: usize| match at == 0 || at >= characters.len() {
                true => at.min(characters.len()),
                false => (at.saturating_sub(20)..=at)
                    .rfind(|at| characters[*at] == ' ')
                    .unwrap_or(at),
            };
            boundary(start)..boundary(start + SNIPPET_CHARACTERS)
        };
        let starts = (0..characters.len().saturating_sub(SNIPPET_CHARACTERS / 2).max(1))
            .step_by(SNIPPET_CHARACTERS / 2);
        let best = starts.map(window).min_by_key(|range| {
            let part = format!(
                " {}",
                words(&String::from_iter(&characters[range.clone()])).join(" ")
            );
            stems.iter().filter(|stem| !part.contains(*stem)).count()
        });
        let range = best.unwrap_or_default();
        let [before, after] =
            [range.start > 0, range.end < characters.len()].map(|cut| if cut { "…" } else { "" });
        let part = String::from_iter(&characters[range]);
        format!(
            "{before}{}{after}",
            Vec::from_iter(part.split_whitespace()).join(" ")
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn terms(query: &str) -> Vec<String> {
        Terms::parse(query).terms.into_iter().map(|term| term.0).collect()
    }

    #[test]
    fn a_query_has_words_and_phrases_but_no_operators() {
        assert_eq!(
            terms("INV-17 NOT Ann's* ﬁle"),
            ["inv", "17", "inv 17", "not", "ann", "s", "file"]
        );
        assert_eq!(terms(" “due date” "), ["due date"]);
        assert_eq!(
            terms("Straße Łódź Œuvre ΕΛΛΆΣ ёж שָׁלוֹם"),
            terms("STRASSE lodz oeuvre ελλας еж שלום")
        );
        assert_eq!(terms("\"a\" \"b\""), ["a", "b"]);
        assert_eq!(terms("東京都"), ["東 京", "京 都", "東 京 都"]);
    }

    #[test]
    fn a_snippet_shows_the_match() {
        let text = format!(
            "{} the boiler\nwas serviced {}",
            "filler ".repeat(90),
            "end ".repeat(90)
        );
        let snippet = Terms::parse("boilers service").snippet(&text);
        assert!(
            snippet.starts_with("…filler") && snippet.ends_with("end…"),
            "{snippet}"
        );
        assert!(snippet.contains("boiler was serviced"));
    }
}
