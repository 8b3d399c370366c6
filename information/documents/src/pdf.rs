//! The text of PDF files, page by page. hayro interprets the pages and their fonts.

mod collector;
mod line;

use crate::reader::{Gap, Reader};
use collector::Collector;
use hayro_interpret::hayro_syntax::object::dict::keys;
use hayro_interpret::hayro_syntax::object::{self, Array, Dict, Name, Object, Stream};
use hayro_interpret::hayro_syntax::page::Page;
use hayro_interpret::hayro_syntax::{LoadPdfError, Pdf};
use hayro_interpret::kurbo::{Affine, Rect};
use hayro_interpret::{Context, InterpreterCache, InterpreterSettings, interpret_page};
use std::sync::Arc;

/// The flag of a form field whose value is a password.
const PASSWORD_FIELD: u32 = 1 << 13;
/// A form field inherits from at most this many ancestors, which also ends a cycle.
const MAX_FIELD_DEPTH: usize = 16;

impl Reader<'_> {
    pub fn pdf(&mut self, bytes: Vec<u8>) -> Result<String, Gap> {
        let bytes = Arc::new(bytes);
        let pdf = Pdf::new(bytes.clone()).map_err(|error| match error {
            LoadPdfError::Decryption(_) => "it has a password",
            _ => "it is damaged, or is not a PDF file",
        })?;
        let cache = InterpreterCache::new();
        let mut text = String::new();
        let mut unread = None;
        for (number, page) in (1..).zip(pdf.pages().iter()) {
            let (width, height) = page.render_dimensions();
            let bounds = Rect::new(0.0, 0.0, width.into(), height.into());
            let settings = InterpreterSettings::default();
            let mut context = Context::new(Affine::IDENTITY, bounds, &cache, pdf.xref(), settings);
            let mut collector = Collector::default();
            interpret_page(page, &mut context, &mut collector);
            let needs_ocr = collector.needs_ocr(bounds.area());
            let mut own = collector.finish();
            if needs_ocr {
                match self.scanned_page(&bytes, number, width.max(height)) {
                    Ok(scanned) => add_missing(&mut own, scanned.split("\n\n")),
                    Err(gap) => unread = unread.or(Some(gap)),
                }
            }
            add_missing(&mut own, annotations(page).iter().map(String::as_str));
            if number == 1 {
                add_missing(&mut own, xfa_entries(&pdf)?.split("\n\n"));
            }
            text += &own.replace(crate::PAGE_BREAK, " ");
            text.push(crate::PAGE_BREAK);
            crate::check_size(&text)?;
        }
        match unread {
            Some(gap) if text.trim().is_empty() => return Err(gap),
            Some(gap) => self.note(gap.within("a scanned page")),
            None => {}
        }
        Ok(text)
    }
}

/// Appends the paragraphs that the page has not drawn as text.
fn add_missing<'a>(page: &mut String, paragraphs: impl Iterator<Item = &'a str>) {
    let spaced = |text: &str| format!(" {} ", Vec::from_iter(text.split_whitespace()).join(" "));
    let drawn = spaced(page);
    for paragraph in paragraphs.filter(|paragraph| !drawn.contains(&spaced(paragraph))) {
        page.extend(["\n\n", paragraph]);
    }
}

fn decode(string: &object::String<'_>) -> Option<String> {
    crate::text::decode(string.as_bytes(), Some(encoding_rs::WINDOWS_1252)).ok()
}

/// The entries of a form in Adobe's XFA format. Its pages only ask the reader to use another viewer.
fn xfa_entries(pdf: &Pdf) -> Result<String, String> {
    let catalog = pdf.xref().get::<Dict<'_>>(pdf.xref().root_id());
    let Some(form) = catalog.and_then(|catalog| catalog.get::<Dict<'_>>(keys::ACRO_FORM)) else {
        return Ok(String::new());
    };
    // It is one stream, or a list of names and streams.
    let parts = form.get::<Array<'_>>(keys::XFA).unwrap_or_default();
    let parts = parts.filter_iter::<Object<'_>>().filter_map(Object::into_stream);
    for part in form.get::<Stream<'_>>(keys::XFA).into_iter().chain(parts) {
        let xml = part.decoded().map_err(|_| "its form is damaged")?;
        let xml = String::from_utf8_lossy(&xml);
        // Adobe's programs break lines within tags.
        let mut starts = xml.split("<xfa:data").skip(1);
        if let Some(data) = starts.find(|rest| rest.starts_with([' ', '\n', '\r', '>'])) {
            let data = data.split_once("</xfa:data").map_or(data, |(data, _)| data);
            return crate::html::visible_text(&format!("<data{data}"));
        }
    }
    Ok(String::new())
}

/// The comments on a page, and the entries of its form. Many have no appearance, so they are not drawn.
fn annotations(page: &Page<'_>) -> Vec<String> {
    let mut texts = Vec::new();
    let all = page.raw().get::<Array<'_>>(keys::ANNOTS).unwrap_or_default();
    for annotation in all.filter_iter::<Dict<'_>>() {
        texts.extend(annotation.get(keys::CONTENTS).and_then(|string| decode(&string)));
        let parents = std::iter::successors(Some(annotation), |field| field.get(keys::PARENT));
        let fields = Vec::<Dict<'_>>::from_iter(parents.take(MAX_FIELD_DEPTH));
        let kind = fields.iter().find_map(|field| field.get::<Name<'_>>(keys::FT));
        let flags = fields.iter().find_map(|field| field.get::<u32>(keys::FF));
        let has_text = kind.is_some_and(|kind| matches!(kind.as_str(), "Tx" | "Ch"));
        let owner = fields.iter().find(|field| field.contains_key(keys::V));
        if let Some(field) = owner.filter(|_| has_text && flags.unwrap_or(0) & PASSWORD_FIELD == 0) {
            let choices = field.get::<Array<'_>>(keys::V).unwrap_or_default();
            let values = field.get(keys::V).into_iter().chain(choices.filter_iter());
            texts.extend(values.filter_map(|string| decode(&string)));
        }
    }
    texts
}

#[cfg(test)]
mod tests {
    use crate::Format;
    use crate::kind::Kind;
    use crate::reader::{Extraction, Options, read};

    const SCAN: &str = "q 200 0 0 200 0 0 cm BI /W 1 /H 1 /BPC 8 /CS /G ID x EI Q";

    fn page(content: &str, annotations: &str) -> Extraction {
        let file = format!(
            "%PDF-1.4\n1 0 obj<</Type/Catalog/Pages 2 0 R/AcroForm<</XFA[(datasets) 4 0 R]>>>>endobj\n\
             2 0 obj<</Type/Pages/Kids[3 0 R]/Count 1>>endobj\n\
             3 0 obj<</Type/Page/Parent 2 0 R/MediaBox[0 0 200 200]/Contents 4 0 R/Annots[{annotations}]\
             /Resources<</Font<</F<</Type/Font/Subtype/Type1/BaseFont/Helvetica>>>>>>>>endobj\n\
             4 0 obj<</Length {}>>stream\n{content}\nendstream endobj\ntrailer<</Root 1 0 R>>\n%%EOF\n",
            content.len()
        );
        read(Kind::Document(Format::Pdf), file.into(), &Options::default())
    }

    #[test]
    fn form_entries_are_read_without_passwords() {
        let fields = "<</Subtype/Widget/Parent<</FT/Tx/V<FEFF004D00FC006C006C00650072>>>>>\
                      <</Subtype/Widget/FT/Ch/V[(gas)(water)]>><</Subtype/Widget/FT/Tx/Ff 8192/V(secret)>>";
        let text = page("BT /F 9 Tf (gas) Tj ET", fields).text;
        assert_eq!(Vec::from_iter(text.split_whitespace()), ["gas", "Müller", "water"]);
    }

    #[test]
    fn the_entries_of_an_xfa_form_are_read() {
        let data = "% <xfa:datasets><xfa:data ><Name>M&#252;ller</Name></xfa:data><List>other</List>";
        assert_eq!(page(data, "").text.trim(), "Müller");
    }

    #[test]
    fn text_in_a_wrong_encoding_needs_ocr() {
        let garbled = page("BT /F 9 Tf <A1A2A3A5A7ABBBBF> Tj ET", "");
        assert!(garbled.gap.unwrap().reason.contains("OCR"));
    }

    #[test]
    fn actual_text_replaces_its_glyphs() {
        let content = "BT /F 9 Tf (o) Tj /Span<</ActualText(ffi)>>BDC (xy) Tj EMC (ce) Tj ET";
        assert_eq!(page(content, "").text.trim(), "office");
    }

    #[test]
    fn a_printed_line_does_not_hide_a_scan() {
        let stamped = page(&format!("{SCAN} BT /F 9 Tf (Received) Tj ET"), "");
        assert_eq!(stamped.text.trim(), "Received");
        assert!(stamped.gap.unwrap().reason.contains("OCR"));
        let layer = "recognized ".repeat(9);
        assert_eq!(page(&format!("{SCAN} BT 3 Tr /F 2 Tf ({layer}) Tj ET"), "").gap, None);
    }
}
