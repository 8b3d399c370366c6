//! Splits text into the words of the index. Documents, names and queries all pass through here.
//!
//! The index stores these results and needs them again to erase a passage, so any change needs a new version of it.

use unicode_normalization::UnicodeNormalization;
use unicode_normalization::char::is_combining_mark;

/// The characters in each token of a script that has no spaces between words, or attaches particles to them. It is
/// 0 for other scripts. Alphabets need longer tokens, because each pair of their letters is in most passages.
pub fn gram_length(character: char) -> usize {
    match character {
        '\u{e00}'..='\u{eff}' | '\u{1000}'..='\u{109f}' | '\u{1780}'..='\u{17ff}' => 3,
        '\u{3040}'..='\u{30ff}' | '\u{3400}'..='\u{9fff}' | '\u{ac00}'..='\u{d7af}' => 2,
        '\u{20000}'..='\u{3ffff}' => 2,
        _ => 0,
    }
}

pub fn is_gram(word: &str) -> bool {
    word.starts_with(|first| gram_length(first) > 0)
}

/// Whether the word is at the end of a run of an unspaced script, and so shorter than other tokens.
pub fn is_short_gram(word: &str) -> bool {
    word.starts_with(|first| word.chars().count() < gram_length(first))
}

pub fn is_word_character(character: char) -> bool {
    character.is_alphanumeric() || (!character.is_ascii() && is_combining_mark(character))
}

/// The words in lower case. An unspaced script has one token for each character, which starts at it. Those tokens
/// reach across spaces and punctuation, because lines break within words.
pub fn words(text: &str) -> Vec<String> {
    if text.is_ascii() {
        let parts = text.split(|character: char| !character.is_ascii_alphanumeric());
        return parts.filter(|part| !part.is_empty()).map(str::to_ascii_lowercase).collect();
    }
    let mut words = Vec::new();
    let mut run = Vec::<char>::new();
    let mut end_run = |run: &mut Vec<char>| {
        match run.first().map(|first| gram_length(*first)) {
            None => {}
            Some(0) => words.push(String::from_iter(&*run)),
            Some(length) => {
                let gram = |start: usize| String::from_iter(run[start..].iter().take(length));
                words.extend((0..run.len()).map(gram));
            }
        }
        run.clear();
    };
    // The lower case of the Turkish İ would otherwise have two characters.
    let lower = text.nfkc().filter_map(|character| character.to_lowercase().next());
    for character in lower {
        let current = run.first().map(|first| gram_length(*first));
        if !is_word_character(character) {
            if current == Some(0) {
                end_run(&mut run);
            }
            continue;
        }
        if current != Some(gram_length(character)) {
            end_run(&mut run);
        }
        run.push(character);
    }
    end_run(&mut run);
    words
}

/// Lower case, without ligatures and without the marks that writers may omit: those of Latin, Greek, Cyrillic, Hebrew
/// and Arabic, but not those of Indic scripts.
pub fn without_accents(text: &str) -> String {
    let is_accent = |character: char| character < '\u{700}' && is_combining_mark(character);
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
            _ => output.push(character),
        }
    }
    output
}

/// The one spelling of a word that the index stores.
pub fn fold(word: &str) -> String {
    if word.is_ascii() || is_gram(word) {
        return word.to_owned();
    }
    // Arabic, Persian and Urdu have different characters for letters that look alike, and fonts confuse them.
    let unify = |character| match character {
        '\u{640}' => None,
        '\u{6cc}' | '\u{649}' => Some('\u{64a}'),
        '\u{6a9}' => Some('\u{643}'),
        '\u{6be}' | '\u{6c1}' | '\u{6d5}' => Some('\u{647}'),
        '\u{660}'..='\u{669}' | '\u{6f0}'..='\u{6f9}' => char::from_digit(character as u32 % 16, 10),
        other => Some(other),
    };
    without_accents(word).chars().filter_map(unify).collect()
}

/// The folded words.
pub fn exact(text: &str) -> Vec<String> {
    let folded = words(text).into_iter().map(|word| fold(&word));
    folded.filter(|word| !word.is_empty()).collect()
}

/// The token for a part of a word. Its first character is in no word.
pub fn marked(part: impl Iterator<Item = char>) -> String {
    String::from_iter(std::iter::once('\u{e000}').chain(part))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spellings_of_one_word_are_equal() {
        assert_eq!(
            exact("Straße Łódź Œuvre ΕΛΛΆΣ ёж שָׁלוֹם ﬁle İzmir کتابـی ۱۲"),
            exact("STRASSE lodz oeuvre ελλας еж שלום file izmir كتابي 12")
        );
    }

    #[test]
    fn unspaced_scripts_overlap_across_lines() {
        assert_eq!(words("東京\n都2026年"), ["東京", "京都", "都", "2026", "年"]);
        assert_eq!(words("ภาษา"), ["ภาษ", "าษา", "ษา", "า"]);
    }
}
