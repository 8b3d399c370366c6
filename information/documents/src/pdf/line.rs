//! Puts the glyphs of a line into reading order.
//!
//! Left-to-right text is drawn in that order. Hebrew and Arabic are drawn in any order, so their glyphs are sorted
//! by position, and the Unicode bidirectional algorithm then undoes the layout.

use unicode_bidi::{BidiClass, Level, ParagraphBidiInfo, bidi_class};
use unicode_normalization::UnicodeNormalization;
use unicode_normalization::char::is_combining_mark;

/// Glyphs have this many units per em.
pub const EM: f64 = 1000.0;
/// The smallest gap between words. Kerning stays below it.
const WORD_GAP: f64 = 0.14 * EM;

/// A glyph, or several that stand for one text. Positions are along the line, in the units of its first glyph.
pub struct Cluster {
    /// In reading order, if it has several characters.
    pub text: String,
    pub start: f64,
    pub end: f64,
    /// The font size, relative to the first glyph's.
    pub size: f64,
}

fn is_right_to_left(character: char) -> bool {
    !character.is_ascii() && matches!(bidi_class(character), BidiClass::R | BidiClass::AL)
}

pub fn text(mut line: Vec<Cluster>) -> String {
    let count = |test: fn(char) -> bool| line.iter().filter(|one| one.text.contains(test)).count();
    let reversed = count(is_right_to_left);
    if reversed == 0 {
        return with_spaces(&line).concat();
    }
    // A line of right-to-left text often has long names or addresses in Latin letters.
    let is_reversed = reversed * 3 >= count(char::is_alphabetic);
    attach_marks(&mut line);
    line.sort_by(|a, b| (a.start + a.end).total_cmp(&(b.start + b.end)));
    let visual = with_spaces(&line);
    let representative =
        |text: &&str| text.chars().find(|one| is_right_to_left(*one)).or(text.chars().next());
    let sample = String::from_iter(visual.iter().map(|text| representative(text).unwrap_or('\u{200b}')));
    let base = if is_reversed { Level::rtl() } else { Level::ltr() };
    let levels = ParagraphBidiInfo::new(&sample, Some(base)).reordered_levels_per_char(0..sample.len());
    let mut text = String::new();
    for index in ParagraphBidiInfo::reorder_visual(&levels) {
        // Fonts often name the shape of an Arabic letter instead of the letter.
        text.extend(visual[index].nfkc());
    }
    text
}

/// The texts of the clusters, and a space for each gap.
fn with_spaces(line: &[Cluster]) -> Vec<&str> {
    let mut texts = Vec::new();
    let mut previous: Option<&Cluster> = None;
    for cluster in line {
        let is_apart = |last: &Cluster| {
            cluster.start - last.end > WORD_GAP * last.size
                || cluster.start - last.start < -2.0 * EM * last.size
        };
        // A mark is drawn within its letter, so the next letter must be measured from that one.
        if cluster.end > cluster.start || !cluster.text.starts_with(is_combining_mark) {
            texts.extend(previous.is_some_and(is_apart).then_some(" "));
            previous = Some(cluster);
        }
        texts.push(&cluster.text);
    }
    texts
}

/// Makes each vowel mark a part of the nearest letter.
fn attach_marks(line: &mut Vec<Cluster>) {
    let is_mark = |one: &mut Cluster| one.text.chars().all(is_combining_mark) && !one.text.is_empty();
    let marks = Vec::from_iter(line.extract_if(.., is_mark));
    for mark in marks {
        let distance = |one: &Cluster| ((one.start + one.end) / 2.0 - mark.start).abs();
        let letters = line.iter_mut().filter(|one| !one.text.trim().is_empty());
        if let Some(letter) = letters.min_by(|a, b| distance(a).total_cmp(&distance(b))) {
            letter.text += &mark.text;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The clusters are given from left to right. An empty one is a gap.
    fn drawn(clusters: &[&str]) -> Vec<Cluster> {
        let cluster = |(index, text): (i32, &&str)| Cluster {
            text: (*text).to_owned(),
            start: f64::from(index) * 500.0,
            end: f64::from(index + 1) * 500.0,
            size: 1.0,
        };
        Vec::from_iter((0..).zip(clusters).filter(|(_, text)| !text.is_empty()).map(cluster))
    }

    #[test]
    fn right_to_left_text_is_read_in_any_drawing_order() {
        let clusters = ["ח", "ש", "", "1", "2", "0", "", "ר", "כ", "ש"];
        assert_eq!(text(drawn(&clusters)), "שכר 120 שח");
        assert_eq!(text(drawn(&clusters).into_iter().rev().collect()), "שכר 120 שח");
    }

    #[test]
    fn a_ligature_keeps_its_own_order() {
        assert_eq!(text(drawn(&["\u{fee1}", "لا", "\u{feb3}"])), "سلام");
    }
}
