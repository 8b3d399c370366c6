//! Detects the language of a passage, and stems its words with Snowball.

use crate::tokens::{self, fold};
use snowball_stemmers_rs::{Algorithm, Stemmer};
use whatlang::{Detector, Lang};

/// The index stores positions in this table, so new rows go at its end. Related languages share a stemmer.
#[rustfmt::skip]
const LANGUAGES: [(Option<Algorithm>, &[Lang]); 35] = {
    use Algorithm::*;
    [
        (None, &[]), (Some(English), &[Lang::Eng]), (Some(Basque), &[]), (Some(Irish), &[]),
        (Some(Arabic), &[Lang::Ara]), (Some(Armenian), &[Lang::Hye]), (Some(Catalan), &[Lang::Cat]),
        (Some(Czech), &[Lang::Ces, Lang::Slk]), (Some(Danish), &[Lang::Dan]), (Some(Dutch), &[Lang::Nld, Lang::Afr]),
        (Some(Esperanto), &[Lang::Epo]), (Some(Estonian), &[Lang::Est]), (Some(Finnish), &[Lang::Fin]),
        (Some(French), &[Lang::Fra]), (Some(German), &[Lang::Deu]), (Some(Greek), &[Lang::Ell]),
        (Some(Hindi), &[Lang::Hin]), (Some(Hungarian), &[Lang::Hun]), (Some(Indonesian), &[Lang::Ind, Lang::Jav]),
        (Some(Italian), &[Lang::Ita]), (Some(Lithuanian), &[Lang::Lit]), (Some(Nepali), &[Lang::Nep]),
        (Some(Norwegian), &[Lang::Nob]), (Some(Persian), &[Lang::Pes]), (Some(Polish), &[Lang::Pol]),
        (Some(Portuguese), &[Lang::Por]), (Some(Romanian), &[Lang::Ron]), (Some(Russian), &[Lang::Rus, Lang::Bul]),
        (Some(Serbian), &[Lang::Srp, Lang::Hrv]), (Some(Spanish), &[Lang::Spa]), (Some(Swedish), &[Lang::Swe]),
        (Some(Tamil), &[Lang::Tam]), (Some(Turkish), &[Lang::Tur]), (Some(Ukrainian), &[Lang::Ukr]),
        (Some(Yiddish), &[Lang::Yid]),
    ]
};
/// The detector lacks these languages, so their word for "and" identifies them.
const BY_CONJUNCTION: [(Language, &str); 2] = [(Language(2), " eta "), (Language(3), " agus ")];
/// The bytes that decide the language of a document, and those that can overrule it in a passage.
const DOCUMENT_SAMPLE: usize = 4000;
const PASSAGE_SAMPLE: usize = 500;
/// Below this, the detector chooses among the usual languages only.
const MIN_CONFIDENCE: f64 = 0.5;
/// Longer words are codes.
const MAX_STEMMED_BYTES: usize = 100;
/// The shortest first and last part of a compound.
const MIN_HEAD: usize = 3;
const MIN_TAIL: usize = 4;

/// A position in [`LANGUAGES`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Language(pub u8);

impl Language {
    pub const WITHOUT_STEMMER: Self = Self(0);
    pub const ENGLISH: Self = Self(1);

    fn row(self) -> (Option<Algorithm>, &'static [Lang]) {
        LANGUAGES.get(usize::from(self.0)).copied().unwrap_or(LANGUAGES[0])
    }

    fn of(detected: Lang) -> Self {
        let position = LANGUAGES.iter().position(|(_, all)| all.contains(&detected));
        position.map_or(Self::WITHOUT_STEMMER, |position| Self(position as u8))
    }

    /// The folded stem of one of [`tokens::words`].
    pub fn stem(self, word: &str) -> String {
        let has_stem = word.len() <= MAX_STEMMED_BYTES && !tokens::is_gram(word);
        let algorithm = self.row().0.filter(|_| has_stem);
        let stem = algorithm.map(|algorithm| fold(&Stemmer::create(algorithm).stem(word)));
        stem.filter(|stem| !stem.is_empty()).unwrap_or_else(|| fold(word))
    }

    /// The tokens through which the last part of a compound finds the whole. They are reversed, because the index
    /// can only search for the start of a token. Each form between the stem and the word has one.
    pub fn endings(self, folded: &str, stem: &str) -> Vec<String> {
        use Algorithm::{Danish, Dutch, Estonian, Finnish, German, Hungarian, Norwegian, Swedish};
        let head = match self.row().0 {
            Some(Danish | Dutch | Estonian | Finnish | German | Hungarian | Norwegian | Swedish) => MIN_HEAD,
            // Hebrew joins articles and prepositions to the next word.
            _ if folded.starts_with(|first| ('א'..='ת').contains(&first)) => 1,
            _ => return Vec::new(),
        };
        let letters = Vec::from_iter(folded.chars());
        if folded.len() > MAX_STEMMED_BYTES || folded.contains(char::is_numeric) {
            return Vec::new();
        }
        let ends = stem.chars().count().min(letters.len()).max(head + MIN_TAIL)..=letters.len();
        Vec::from_iter(ends.map(|end| tokens::marked(letters[head..end].iter().rev().copied())))
    }
}

/// The start of the [`Language::endings`] that a word finds.
pub fn ending(folded: &str) -> Option<String> {
    (folded.chars().count() >= MIN_TAIL).then(|| tokens::marked(folded.chars().rev()))
}

fn start(text: &str, bytes: usize) -> &str {
    &text[..text.floor_char_boundary(bytes)]
}

/// `usual` are the commonest languages of other documents, which decide when a text is too short.
fn of_document(text: &str, usual: &[Language]) -> Language {
    let words = text.split_whitespace().count();
    let has_often = |(_, word): &(Language, &str)| text.matches(word).count() > 1 + words / 100;
    if let Some((language, _)) = BY_CONJUNCTION.into_iter().find(has_often) {
        return language;
    }
    let Some(guess) = whatlang::detect(text) else {
        return Language::WITHOUT_STEMMER;
    };
    let likely = usual.iter().chain([&Language::ENGLISH]).flat_map(|language| language.row().1);
    let likely = Vec::from_iter(likely.copied().filter(|one| guess.script().langs().contains(one)));
    if guess.confidence() >= MIN_CONFIDENCE || likely.is_empty() {
        return Language::of(guess.lang());
    }
    Language::of(Detector::with_allowlist(likely).detect_lang(text).unwrap_or(guess.lang()))
}

/// The language of each passage of one document. A manual may have several.
pub fn detect(texts: &[&str], usual: &[Language]) -> Vec<Language> {
    let spread = Vec::from_iter(texts.iter().copied().step_by(1 + texts.len() / 4)).join("\n");
    let main = of_document(start(&spread, DOCUMENT_SAMPLE), usual);
    let is_uniform = texts.len() == 1 || BY_CONJUNCTION.iter().any(|(language, _)| *language == main);
    let own = |text: &&str| {
        let guess = (!is_uniform).then(|| whatlang::detect(start(text, PASSAGE_SAMPLE)));
        let reliable = guess.flatten().filter(whatlang::Info::is_reliable);
        reliable.map_or(main, |guess| Language::of(guess.lang()))
    };
    texts.iter().map(own).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const GERMAN: &str =
        "Bitte lesen Sie diese Anleitung sorgfältig durch, bevor Sie das Gerät zum ersten Mal benutzen.";
    const FRENCH: &str = "Veuillez lire attentivement les instructions avant la première utilisation de cet appareil, \
                          et conservez-les pour pouvoir les consulter plus tard.";

    #[test]
    fn each_passage_of_a_manual_has_its_language() {
        let found = detect(&[GERMAN, FRENCH], &[]);
        assert_eq!(found, [Language::of(Lang::Deu), Language::of(Lang::Fra)]);
    }

    #[test]
    fn a_short_note_has_a_usual_language() {
        assert_eq!(detect(&["boiler notes"], &[]), [Language::ENGLISH]);
        let german = Language::of(Lang::Deu);
        assert_eq!(detect(&["Rechnungen Heizung"], &[german]), [german]);
    }

    #[test]
    fn basque_is_recognized_without_the_detector() {
        let found = detect(&["Etxeak eta autoak eta lurrak saldu zituzten."], &[]);
        assert_eq!(found[0].row().0, Some(Algorithm::Basque));
    }
}
