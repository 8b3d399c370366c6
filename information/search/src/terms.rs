//! Parses a query. Besides quotes and a final `*` it has no operators, so every text is a valid one.

use crate::tokens::{self, fold};

const MAX_TERMS: usize = 64;
const APOSTROPHES: [char; 2] = ['\'', '’'];
const QUOTES: [char; 6] = ['"', '“', '”', '„', '«', '»'];

/// A word, or several that the user has joined, as in INV-2026-17.
#[derive(Debug, PartialEq)]
pub struct Term {
    /// As from [`tokens::words`].
    pub words: Vec<String>,
    /// Whether it stands for all words that start with it.
    pub is_prefix: bool,
}

impl Term {
    /// The word, if it is only one.
    pub fn word(&self) -> Option<&str> {
        match &self.words[..] {
            [word] => Some(word),
            _ => None,
        }
    }
}

/// A token or a phrase in FTS5 syntax. Tokens have no quotes.
pub fn quoted(tokens: &str) -> String {
    format!("\"{tokens}\"")
}

/// Words that must occur in this order and form.
#[derive(Debug, PartialEq)]
pub struct Phrase(pub String);

impl Phrase {
    /// In FTS5 syntax. In an unspaced script, the text may continue after the phrase.
    pub fn expression(&self) -> String {
        let mut words = tokens::exact(&self.0);
        let tail = words.iter().rev().take_while(|word| tokens::is_short_gram(word)).count();
        if tail == 2 && words[words.len() - 2].ends_with(&words[words.len() - 1]) {
            words.pop();
        }
        quoted(&words.join(" ")) + if tail > 0 { "*" } else { "" }
    }

    /// Each way to divide it in two, up to a limit.
    pub fn halves(&self) -> impl Iterator<Item = (Self, Self)> {
        let is_boundary =
            |(_, next): &(usize, char)| !tokens::is_word_character(*next) || tokens::gram_length(*next) > 0;
        let halves = self.0.char_indices().filter(is_boundary).map(|(at, _)| self.0.split_at(at));
        let has_words = |text: &str| text.contains(char::is_alphanumeric);
        let useful = halves.filter(move |(start, end)| has_words(start) && has_words(end));
        useful.take(MAX_TERMS).map(|(start, end)| (Self(start.to_owned()), Self(end.to_owned())))
    }

    pub fn is_end_of(&self, text: &str) -> bool {
        tokens::exact(text).ends_with(&tokens::exact(&self.0))
    }
}

/// A parsed query. A document matches if it has all phrases, or without phrases any of the terms.
#[derive(Default)]
pub struct Terms {
    pub terms: Vec<Term>,
    pub phrases: Vec<Phrase>,
}

impl Terms {
    pub fn parse(query: &str) -> Self {
        let mut this = Self::default();
        let parts = Vec::from_iter(query.split(QUOTES));
        // An odd quote, such as that for inches, leaves no way to tell the phrases.
        let has_pairs = parts.len() % 2 == 1;
        for (index, part) in parts.into_iter().enumerate() {
            if index % 2 == 0 || !has_pairs {
                part.split_whitespace().for_each(|token| this.add_token(token));
            } else if !tokens::exact(part).is_empty() && this.phrases.len() < MAX_TERMS {
                this.phrases.push(Phrase(part.to_owned()));
            }
        }
        this
    }

    /// Treats the phrases as words.
    pub fn parse_loosely(query: &str) -> Self {
        Self::parse(&query.replace(QUOTES, " "))
    }

    pub fn is_empty(&self) -> bool {
        self.terms.is_empty() && self.phrases.is_empty()
    }

    fn add_token(&mut self, token: &str) {
        let mut words = tokens::words(token);
        words.retain(|word| !fold(word).is_empty());
        // The short parts of Ann's and l'eau are in most passages.
        let is_long = |word: &String| word.chars().count() > 2 || tokens::is_gram(word);
        if token.contains(APOSTROPHES) && words.iter().any(is_long) {
            words.retain(is_long);
        }
        for (index, word) in words.iter().enumerate() {
            let is_short = tokens::is_short_gram(word);
            // The previous token already covers the end of a run.
            if is_short && index > 0 && words[index - 1].ends_with(word) {
                continue;
            }
            let has_star = index + 1 == words.len() && token.ends_with('*') && word.chars().count() > 1;
            self.add(vec![word.clone()], is_short || has_star);
        }
        // INV-2026-17 ranks above documents that have only its parts.
        let is_code = !token.contains(APOSTROPHES)
            && !token.ends_with('*')
            && !words.iter().any(|word| tokens::is_gram(word));
        if words.len() > 1 && is_code {
            self.add(words, false);
        }
    }

    fn add(&mut self, words: Vec<String>, is_prefix: bool) {
        let term = Term { words, is_prefix };
        if self.terms.len() < MAX_TERMS && !self.terms.contains(&term) {
            self.terms.push(term);
        }
    }
}

/// Checks that any query becomes well-formed expressions.
pub fn fuzz_query(text: &str) {
    let query = Terms::parse(text);
    for phrase in &query.phrases {
        let halves = phrase.halves().flat_map(<[Phrase; 2]>::from).map(|half| half.expression());
        for expression in halves.chain([phrase.expression()]) {
            assert_eq!(expression.matches('"').count(), 2, "{expression}");
        }
    }
    let mut words = query.terms.iter().flat_map(|term| &term.words);
    assert!(words.all(|word| !fold(word).contains('"')));
    crate::snippet::snippet(&query, text);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn terms(query: &str) -> Vec<String> {
        let text = |term: Term| term.words.join(" ") + if term.is_prefix { "*" } else { "" };
        Terms::parse(query).terms.into_iter().map(text).collect()
    }

    #[test]
    fn a_query_has_words_and_prefixes_but_no_other_operators() {
        assert_eq!(terms("INV-17 NOT Ann's ﬁl* a*"), ["inv", "17", "inv 17", "not", "ann", "fil*", "a"]);
        assert_eq!(terms("東京都 税"), ["東京", "京都", "税*"]);
        assert_eq!(terms("27\" screen"), ["27", "screen"]);
    }

    #[test]
    fn phrases_stand_beside_words() {
        let query = Terms::parse("rent “Due Date” \"ภาษา\" \"?\"");
        let phrases = Vec::from_iter(query.phrases.iter().map(Phrase::expression));
        assert_eq!(phrases, ["\"due date\"", "\"ภาษ าษา ษา\"*"]);
        assert_eq!(query.terms.len(), 1);
    }
}
