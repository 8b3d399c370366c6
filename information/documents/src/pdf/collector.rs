//! Collects the glyphs of a page into lines, and measures how much of the page is not text.

use super::line::{self, Cluster, EM};
use hayro_interpret::font::{Glyph, GlyphRun};
use hayro_interpret::hayro_cmap::{BfString, WritingMode};
use hayro_interpret::hayro_syntax::object::Dict;
use hayro_interpret::kurbo::{Affine, BezPath, Point};
use hayro_interpret::{BlendMode, ClipPath, Device, DrawMode, DrawProps, Image, ImageDrawProps, SoftMask};

/// The smallest distance between lines. Subscripts stay below it.
const LINE_GAP: f64 = 0.6 * EM;
const PARAGRAPH_GAP: f64 = 1.7 * EM;
/// A stamp, a caption or the header of a fax has fewer glyphs than this, and a page of text has more.
const FULL_PAGE_GLYPHS: usize = 500;
const FEW_GLYPHS: usize = 40;
/// Letters that are drawn as outlines take this many path segments for one short line.
const OUTLINE_SEGMENTS: usize = 500;

/// Marked content that states its own text, because its glyphs are ligatures or out of order.
struct ActualText {
    /// The nesting of marked content at its start.
    depth: usize,
    /// Its first glyph takes the text.
    text: Option<String>,
}

#[derive(Default)]
pub struct Collector {
    text: String,
    line: Vec<Cluster>,
    /// The transforms of the line's first and last glyph.
    ends: Option<(Affine, Affine)>,
    depth: usize,
    actual: Option<ActualText>,
    glyphs: usize,
    /// Glyphs whose font does not say which character they are.
    unknown_glyphs: usize,
    /// Glyphs with the characters that a font in another encoding seems to have.
    odd_glyphs: usize,
    /// An earlier OCR leaves its result as invisible glyphs.
    invisible_glyphs: usize,
    path_segments: usize,
    image_area: f64,
}

impl Collector {
    /// Whether the page may show text that it does not contain as characters.
    pub fn needs_ocr(&self, page_area: f64) -> bool {
        let share = self.image_area / page_area;
        let has_few_glyphs = self.glyphs < FEW_GLYPHS;
        let is_scan = (share > 0.5 && self.glyphs < FULL_PAGE_GLYPHS) || (share > 0.05 && has_few_glyphs);
        let is_outlined = has_few_glyphs && self.path_segments > OUTLINE_SEGMENTS;
        let is_unknown = self.unknown_glyphs * 4 > self.glyphs || self.odd_glyphs * 2 > self.glyphs;
        is_unknown || is_outlined || (is_scan && self.invisible_glyphs < FEW_GLYPHS)
    }

    pub fn finish(mut self) -> String {
        self.end_line("");
        self.text
    }

    fn end_line(&mut self, separator: &str) {
        for character in line::text(std::mem::take(&mut self.line)).chars() {
            let visible = if character.is_control() { ' ' } else { character };
            crate::text::push_joined(&mut self.text, visible);
        }
        self.text.push_str(separator);
        self.ends = None;
    }

    fn add(&mut self, glyph: &Glyph<'_>, transform: Affine, is_vertical: bool) {
        let width = match glyph {
            _ if is_vertical => None,
            Glyph::Outline(outline) => outline.advance_width(),
            Glyph::Type3(drawn) => drawn.advance_width(),
        };
        let width = width.map_or(if is_vertical { EM } else { EM / 2.0 }, f64::from);
        // The position in another glyph's coordinates, with `x` along the line.
        let relative_to = |other: Affine| {
            let offset = other.inverse() * (transform * Point::ZERO);
            if is_vertical { Point::new(-offset.y, offset.x) } else { offset }
        };
        if let Some((_, last)) = self.ends {
            // Outlined text is drawn twice.
            if last == transform && width > 0.0 && self.line.last().is_some_and(|one| one.end > one.start) {
                return;
            }
            match relative_to(last).y.abs() {
                // A vowel mark can be far above or below its letter.
                distance if width == 0.0 && distance <= PARAGRAPH_GAP => {}
                distance if distance > PARAGRAPH_GAP => self.end_line("\n\n"),
                distance if distance > LINE_GAP => self.end_line("\n"),
                _ => {}
            }
        }
        let (first, last) = self.ends.unwrap_or((transform, transform));
        self.ends = Some((first, if width == 0.0 { last } else { transform }));
        let size = (transform.determinant() / first.determinant()).abs().sqrt();
        let start = relative_to(first).x;
        let end = start + width * size;
        let text = match (&mut self.actual, glyph.as_unicode()) {
            (Some(actual), _) => match (actual.text.take(), self.line.last_mut()) {
                (None, Some(cluster)) => {
                    cluster.start = cluster.start.min(start);
                    cluster.end = cluster.end.max(end);
                    return;
                }
                (text, _) => text.unwrap_or_default(),
            },
            (None, Some(BfString::Char(character))) if character != '\0' => character.into(),
            (None, Some(BfString::String(text))) => text,
            (None, _) => {
                self.unknown_glyphs += 1;
                String::new()
            }
        };
        let is_odd = |one| matches!(one, '\u{a1}'..='\u{ff}' | '\u{e000}'..='\u{f8ff}');
        self.odd_glyphs += usize::from(text.starts_with(is_odd));
        self.line.push(Cluster { text, start, end, size });
    }
}

impl Device<'_> for Collector {
    fn draw_glyph_run(&mut self, run: &GlyphRun<'_, '_>, props: DrawProps<'_>, mode: &DrawMode) {
        let is_vertical = matches!(run.writing_mode(), WritingMode::Vertical);
        for glyph in run.glyphs() {
            self.glyphs += 1;
            self.invisible_glyphs += usize::from(matches!(mode, DrawMode::Invisible));
            self.add(glyph, props.transform * glyph.transform(), is_vertical);
        }
    }

    fn begin_marked_content(&mut self, _: &[u8], properties: Option<&Dict<'_>>) {
        self.depth += 1;
        let text = properties.and_then(|properties| super::decode(&properties.get(&b"ActualText"[..])?));
        if self.actual.is_none() && text.is_some() {
            let depth = self.depth;
            self.actual = Some(ActualText { depth, text });
        }
    }

    fn end_marked_content(&mut self) {
        self.actual.take_if(|actual| actual.depth == self.depth);
        self.depth = self.depth.saturating_sub(1);
    }

    fn draw_path(&mut self, path: &BezPath, _: DrawProps<'_>, _: &DrawMode) {
        self.path_segments += path.elements().len();
    }

    fn draw_image(&mut self, image: Image<'_, '_>, props: ImageDrawProps<'_>) {
        let pixels = f64::from(image.width()) * f64::from(image.height());
        self.image_area += pixels * props.transform.determinant().abs();
    }

    fn push_clip_path(&mut self, _: &ClipPath) {}
    fn pop_clip(&mut self) {}
    fn push_transparency_group(&mut self, _: f32, _: Option<SoftMask<'_>>, _: BlendMode, _: bool, _: bool) {}
    fn pop_transparency_group(&mut self) {}
}
