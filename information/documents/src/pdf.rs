//! The text of PDF files, in the order in which they draw it. hayro interprets the pages and their fonts.

use hayro_interpret::font::{Glyph, GlyphRun};
use hayro_interpret::hayro_cmap::{BfString, WritingMode};
use hayro_interpret::hayro_syntax::object::{self, Array, Dict};
use hayro_interpret::hayro_syntax::page::Page;
use hayro_interpret::hayro_syntax::{LoadPdfError, Pdf};
use hayro_interpret::kurbo::{Affine, BezPath, Point, Rect};
use hayro_interpret::{
    BlendMode, ClipPath, Context, Device, DrawMode, DrawProps, Image, ImageDrawProps, InterpreterCache,
    InterpreterSettings, SoftMask, interpret_page,
};

/// Glyphs have this many units per em.
const EM: f64 = 1000.0;
/// The smallest gap between words. Kerning stays below it.
const WORD_GAP: f64 = 0.14 * EM;
/// The smallest distance between lines. Subscripts stay below it.
const LINE_GAP: f64 = 0.6 * EM;
const PARAGRAPH_GAP: f64 = 1.7 * EM;

pub fn extract(bytes: Vec<u8>) -> Result<String, String> {
    let pdf = Pdf::new(bytes).map_err(|error| match error {
        LoadPdfError::Decryption(_) => "it has a password",
        _ => "it is damaged, or is not a PDF file",
    })?;
    let (cache, mut collector) = (InterpreterCache::new(), Collector::default());
    for page in pdf.pages().iter() {
        let (width, height) = page.render_dimensions();
        let bounds = Rect::new(0.0, 0.0, width.into(), height.into());
        let settings = InterpreterSettings::default();
        let mut context = Context::new(Affine::IDENTITY, bounds, &cache, pdf.xref(), settings);
        interpret_page(page, &mut context, &mut collector);
        for note in notes(page) {
            collector.text.push_str("\n\n");
            note.chars().for_each(|character| collector.push(character));
        }
        collector.text.push(crate::PAGE_BREAK);
        collector.previous = None;
        crate::check_size(&collector.text)?;
    }
    match collector.text.contains(char::is_alphanumeric) {
        true => Ok(collector.text),
        false => Err("it has no readable text; a scan needs OCR first".to_owned()),
    }
}

/// The comments on a page, most of which are not drawn.
fn notes(page: &Page<'_>) -> Vec<String> {
    let Some(annotations) = page.raw().get::<Array<'_>>(object::dict::keys::ANNOTS) else {
        return Vec::new();
    };
    let text = |annotation: Dict<'_>| {
        let contents = annotation.get::<object::String<'_>>(object::dict::keys::CONTENTS)?;
        crate::text::decode(contents.as_bytes(), Some(encoding_rs::WINDOWS_1252)).ok()
    };
    annotations.filter_iter().filter_map(text).collect()
}

#[derive(Default)]
struct Collector {
    text: String,
    /// The last glyph's transform and width.
    previous: Option<(Affine, f64)>,
}

impl Collector {
    /// Adds a space or a line break, by the next glyph's position in the last one's coordinates.
    fn separate(&mut self, offset: Point, width: f64) {
        if offset.y.abs() > PARAGRAPH_GAP {
            self.text.push_str("\n\n");
        } else if offset.y.abs() > LINE_GAP {
            self.text.push('\n');
        } else if offset.x - width > WORD_GAP || offset.x < -2.0 * EM {
            self.text.push(' ');
        }
    }

    fn push(&mut self, character: char) {
        // A word that was hyphenated at the end of a line.
        if character.is_lowercase()
            && let Some(start) = self.text.strip_suffix("-\n")
            && start.ends_with(char::is_lowercase)
        {
            self.text.truncate(start.len());
        }
        self.text
            .push(if character.is_control() { ' ' } else { character });
    }
}

impl Device<'_> for Collector {
    fn draw_glyph_run(&mut self, run: &GlyphRun<'_, '_>, props: DrawProps<'_>, _: &DrawMode) {
        let is_vertical = matches!(run.writing_mode(), WritingMode::Vertical);
        for glyph in run.glyphs() {
            let transform = props.transform * glyph.transform();
            if let Some((previous, width)) = self.previous {
                // Outlined text is drawn twice.
                if previous == transform && width > 0.0 {
                    continue;
                }
                let offset = previous.inverse() * (transform * Point::ZERO);
                match is_vertical {
                    true => self.separate(Point::new(-offset.y, offset.x), EM),
                    false => self.separate(offset, width),
                }
            }
            let width = match &**glyph {
                Glyph::Outline(outline) => outline.advance_width(),
                Glyph::Type3(drawn) => drawn.advance_width(),
            };
            self.previous = Some((transform, width.map_or(EM / 2.0, f64::from)));
            match glyph.as_unicode() {
                Some(BfString::Char(character)) => self.push(character),
                Some(BfString::String(text)) => text.chars().for_each(|character| self.push(character)),
                None => {}
            }
        }
    }

    fn draw_path(&mut self, _: &BezPath, _: DrawProps<'_>, _: &DrawMode) {}
    fn draw_image(&mut self, _: Image<'_, '_>, _: ImageDrawProps<'_>) {}
    fn push_clip_path(&mut self, _: &ClipPath) {}
    fn pop_clip(&mut self) {}
    fn push_transparency_group(&mut self, _: f32, _: Option<SoftMask<'_>>, _: BlendMode, _: bool, _: bool) {}
    fn pop_transparency_group(&mut self) {}
}
