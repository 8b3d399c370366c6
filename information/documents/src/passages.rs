//! Splits text into passages, the unit of ranking and citation.

use crate::{Format, PAGE_BREAK};

/// About 300 tokens of English, which small embedding models read whole.
const MAX_BYTES: usize = 1200;
/// Places to end a passage, best first.
const BOUNDARIES: [&[&str]; 3] = [&["\n\n"], &[". ", ".\n", "? ", "! ", "。"], &["\n", " "]];

/// A part of a document.
#[derive(Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Passage {
    /// The page of a PDF file, counted from 1.
    pub page: Option<u32>,
    /// The text, with single spaces and without control characters other than line feeds.
    pub text: String,
}

/// Splits the result of [`extract`](crate::extract).
pub fn passages(text: &str, format: Format) -> Vec<Passage> {
    let is_paged = format == Format::Pdf;
    let mut passages = Vec::new();
    for (page, text) in (1..).zip(text.split(|character| is_paged && character == PAGE_BREAK)) {
        let text = collapse_whitespace(text);
        let mut rest = text.as_str();
        while !rest.is_empty() {
            let (passage, next) = rest.split_at(first_length(rest));
            passages.push(Passage { page: is_paged.then_some(page), text: passage.trim_end().to_owned() });
            rest = next.trim_start();
        }
    }
    passages
}

fn collapse_whitespace(text: &str) -> String {
    let (mut output, mut gap) = (String::with_capacity(text.len()), "");
    for character in text.chars() {
        match character {
            '\n' => gap = if gap.contains('\n') { "\n\n" } else { "\n" },
            // Soft hyphens, and byte order marks of joined files.
            '\u{ad}' | '\u{feff}' => {}
            _ if character.is_whitespace() || character.is_control() => {
                gap = if gap.is_empty() { " " } else { gap };
            }
            _ => {
                if !output.is_empty() {
                    output.push_str(gap);
                }
                gap = "";
                output.push(character);
            }
        }
    }
    output
}

/// The length of the first passage. It leaves no tiny last one, which would rank poorly.
fn first_length(text: &str) -> usize {
    if text.len() <= MAX_BYTES {
        return text.len();
    }
    let end = text.floor_char_boundary(MAX_BYTES.min(text.len() - MAX_BYTES / 3));
    let start = text.floor_char_boundary(MAX_BYTES / 3);
    let last = |marks: &&[&str]| {
        let ends = marks.iter().filter_map(|mark| Some(start + text[start..end].rfind(mark)? + mark.len()));
        ends.max()
    };
    BOUNDARIES.iter().find_map(last).unwrap_or(end)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    #[test]
    fn only_pdf_files_have_pages() {
        let pages = |format| Vec::from_iter(passages("a\x0c\x0cb", format).into_iter().map(|one| one.page));
        assert_eq!(pages(Format::Pdf), [Some(1), Some(3)]);
        assert_eq!(pages(Format::Text), [None]);
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 64, rng_seed: RngSeed::Fixed(43), ..Default::default() })]

        #[test]
        fn passages_are_bounded_and_lose_nothing(text in "([a-zé語😀]{1,900}[ .\r\n。]{0,3}){0,12}") {
            let passages = passages(&text, Format::Text);
            prop_assert!(passages.iter().all(|passage| (1..=MAX_BYTES).contains(&passage.text.len())));
            let words = passages.iter().flat_map(|passage| passage.text.split_whitespace());
            prop_assert_eq!(String::from_iter(words), String::from_iter(text.split_whitespace()));
        }

        #[test]
        fn arbitrary_markup_does_not_panic(
            text in "(</?(p|t|v|c t='s'|si|script|Fallback)/?>|&#?[a-z0-9]*;?|.){0,40}"
        ) {
            crate::fuzz(text.as_bytes());
        }
    }
}
