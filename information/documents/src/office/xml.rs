//! The text of the XML parts of office files.

use super::damaged;
use crate::check_size;
use quick_xml::Reader;
use quick_xml::escape::resolve_xml_entity;
use quick_xml::events::{BytesStart, Event};

/// Elements whose text is deleted, repeated elsewhere, or not for reading.
const SKIPPED: [&[u8]; 5] = [b"Fallback", b"rPh", b"moveFrom", b"tracked-changes", b"binary-data"];

enum Item<'a> {
    Start(&'a BytesStart<'a>),
    /// The element's local name.
    End(&'a [u8]),
    Text(&'a str),
}

fn walk(part: &[u8], mut visit: impl FnMut(Item<'_>) -> Result<(), String>) -> Result<(), String> {
    let source = crate::text::decode(part, None)?;
    let mut reader = Reader::from_str(&source);
    reader.config_mut().expand_empty_elements = true;
    loop {
        match reader.read_event().map_err(damaged)? {
            Event::Start(tag) if SKIPPED.contains(&tag.local_name().as_ref()) => {
                reader.read_to_end(tag.name()).map_err(damaged)?;
            }
            Event::Start(tag) => visit(Item::Start(&tag))?,
            Event::End(tag) => visit(Item::End(tag.local_name().as_ref()))?,
            Event::Text(text) => visit(Item::Text(&String::from_utf8_lossy(&text)))?,
            Event::CData(text) => visit(Item::Text(&String::from_utf8_lossy(&text)))?,
            Event::GeneralRef(name) => match name.resolve_char_ref().map_err(damaged)? {
                Some(character) => visit(Item::Text(character.encode_utf8(&mut [0; 4])))?,
                None => {
                    visit(Item::Text(resolve_xml_entity(&String::from_utf8_lossy(&name)).unwrap_or(" ")))?
                }
            },
            Event::Eof => return Ok(()),
            _ => {}
        }
    }
}

/// The strings that the cells of a workbook refer to by number.
pub fn shared_strings(part: &[u8]) -> Result<Vec<String>, String> {
    let (mut strings, mut current, mut is_text) = (Vec::new(), String::new(), false);
    walk(part, |item| {
        match item {
            Item::Start(tag) => is_text = tag.local_name().as_ref() == b"t",
            Item::Text(text) if is_text => current.push_str(text),
            Item::End(b"si") => strings.push(std::mem::take(&mut current)),
            _ => is_text = false,
        }
        Ok(())
    })?;
    Ok(strings)
}

/// Appends the text of a document, slide or worksheet.
pub fn open_xml(part: &[u8], shared: &[String], output: &mut String) -> Result<(), String> {
    let (mut is_text, mut is_shared) = (false, false);
    walk(part, |item| {
        match item {
            Item::Start(tag) => {
                is_text = matches!(tag.local_name().as_ref(), b"t" | b"v");
                if tag.local_name().as_ref() == b"c" {
                    let kind = tag.try_get_attribute("t").map_err(damaged)?;
                    is_shared = kind.is_some_and(|kind| *kind.value == *b"s");
                }
            }
            Item::Text(_) if !is_text => {}
            Item::Text(number) if is_shared => {
                let string = number.trim().parse().ok().and_then(|index: usize| shared.get(index));
                output.push_str(string.map_or("", String::as_str));
            }
            Item::Text(text) => output.push_str(text),
            Item::End(name) => {
                is_text = false;
                match name {
                    b"p" | b"row" | b"comment" => separate(output, "\n\n"),
                    b"c" | b"v" | b"tab" | b"br" | b"cr" => separate(output, " "),
                    b"noBreakHyphen" => output.push('-'),
                    _ => {}
                }
            }
        }
        check_size(output)
    })
}

/// Appends the text of an OpenDocument file.
pub fn open_document(part: &[u8], output: &mut String) -> Result<(), String> {
    let (mut paragraphs, mut cells) = (0_usize, 0_usize);
    walk(part, |item| {
        match item {
            Item::Start(tag) => match tag.local_name().as_ref() {
                b"p" | b"h" => {
                    paragraphs += 1;
                    separate(output, " ");
                }
                b"table-cell" => cells += 1,
                b"s" | b"tab" | b"line-break" | b"note" | b"annotation" => separate(output, " "),
                _ => {}
            },
            Item::Text(text) if paragraphs > 0 => output.push_str(text),
            Item::End(b"p" | b"h") => {
                paragraphs = paragraphs.saturating_sub(1);
                separate(output, if cells + paragraphs > 0 { " " } else { "\n\n" });
            }
            Item::End(b"table-cell") => cells = cells.saturating_sub(1),
            Item::End(b"table-row") => separate(output, "\n\n"),
            _ => {}
        }
        check_size(output)
    })
}

/// Empty cells and paragraphs add nothing, so they do not count against the limit.
fn separate(output: &mut String, separator: &str) {
    if !output.ends_with(separator) && !output.ends_with('\n') {
        output.push_str(separator);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn runs_join_and_deleted_text_is_omitted() {
        let part =
            b"<w:p><w:r><w:t>In</w:t></w:r><w:r><w:t>voice</w:t><w:tab/><w:t>A&amp;B&#233;</w:t></w:r>\
                     <w:del><w:delText>old</w:delText></w:del><w:instrText>PAGE</w:instrText></w:p>";
        let mut text = String::new();
        open_xml(part, &[], &mut text).unwrap();
        assert_eq!(text, "Invoice A&Bé\n\n");
    }

    #[test]
    fn cells_show_values_instead_of_formulas_or_indexes() {
        let shared =
            shared_strings(b"<sst><si><t>Rent</t></si><si><r><t>Wa</t></r><r><t>ter</t></r></si></sst>");
        let part = br#"<row><c t="s"><v>1</v></c><c><f>SUM(A1)</f><v>42</v></c><c t="s"><v>9</v></c></row>"#;
        let mut text = String::new();
        open_xml(part, &shared.unwrap(), &mut text).unwrap();
        assert_eq!(text.trim_end(), "Water 42");
    }
}
