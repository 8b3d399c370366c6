//! The text of Office Open XML, OpenDocument and EPUB files, which are ZIP archives.

mod xml;

use crate::check_size;
use rawzip::{CompressionMethod, ZipArchive};
use std::io::Read;

/// The most that the parts with text may unpack to.
const MAX_UNPACKED_BYTES: u64 = 256 << 20;
pub const COMPOUND_FILE: &[u8] = b"\xd0\xcf\x11\xe0";
const SHARED_STRINGS: &str = "xl/sharedStrings.xml";
const MANIFEST: &str = "META-INF/manifest.xml";
/// The starts of the names of parts with text, in the order of reading.
const PARTS: [&str; 20] = [
    MANIFEST,
    "content.xml",
    "word/document",
    "word/footnotes",
    "word/endnotes",
    "word/header",
    "word/footer",
    "word/comments.xml",
    "word/charts/chart",
    "word/diagrams/data",
    "ppt/presentation.xml",
    "ppt/slides/slide",
    "ppt/charts/chart",
    "ppt/diagrams/data",
    "ppt/notesSlides/notesSlide",
    SHARED_STRINGS,
    "xl/worksheets/sheet",
    "xl/comments",
    "xl/drawings/drawing",
    "xl/charts/chart",
];

/// Whether a compound file, the container of the old Microsoft formats, has a stream of this name.
pub fn has_stream(bytes: &[u8], name: &str) -> bool {
    let name = Vec::from_iter(name.encode_utf16().flat_map(u16::to_le_bytes));
    bytes.starts_with(COMPOUND_FILE) && memchr::memmem::find(bytes, &name).is_some()
}

pub fn is_encrypted(bytes: &[u8]) -> bool {
    has_stream(bytes, "EncryptedPackage")
}

/// Returns `None` for an archive of another format.
pub fn extract(bytes: &[u8]) -> Result<Option<String>, String> {
    extract_if(bytes, |_| true)
}

/// Also returns `None` unless `accepts` the body of an OpenDocument file.
pub fn extract_if(bytes: &[u8], accepts: fn(&[u8]) -> bool) -> Result<Option<String>, String> {
    let archive = ZipArchive::from_slice(bytes).map_err(damaged)?;
    let (mut entries, mut parts) = (archive.entries(), Vec::new());
    let mut is_binary_workbook = false;
    while let Some(entry) = entries.next_entry().map_err(damaged)? {
        let name = String::from_utf8_lossy(entry.file_path().as_ref()).replace('\\', "/");
        is_binary_workbook |= name == "xl/workbook.bin";
        if let Some(order) = reading_order(&name) {
            parts.push((order, name, entry.wayfinder(), entry.compression_method()));
        }
    }
    // The sheets of an XLSB file are binary, but its drawings are not.
    if parts.is_empty() || is_binary_workbook {
        return Ok(None);
    }
    parts.sort_by(|a, b| (a.0, a.1.len(), &a.1).cmp(&(b.0, b.1.len(), &b.1)));
    let (mut text, mut shared, mut budget) = (String::new(), Vec::new(), MAX_UNPACKED_BYTES);
    for (order, name, place, method) in parts {
        budget =
            budget.checked_sub(place.uncompressed_size_hint()).ok_or("it unpacks to more than 256 MiB")?;
        let entry = archive.get_entry(place).map_err(damaged)?;
        let packed: Box<dyn Read> = match method {
            CompressionMethod::STORE => Box::new(entry.data()),
            CompressionMethod::DEFLATE => Box::new(flate2::bufread::DeflateDecoder::new(entry.data())),
            _ => return Err("it uses an unsupported compression method".to_owned()),
        };
        let mut part = Vec::new();
        let mut checked = entry.verifying_reader(packed).take(place.uncompressed_size_hint() + 1);
        checked.read_to_end(&mut part).map_err(damaged)?;
        match name.as_str() {
            MANIFEST if String::from_utf8_lossy(&part).contains("encryption-data") => {
                return Err("it has a password".to_owned());
            }
            MANIFEST => {}
            SHARED_STRINGS => shared = xml::shared_strings(&part)?,
            "content.xml" if !accepts(&part) => return Ok(None),
            "content.xml" => xml::open_document(&part, &mut text)?,
            _ if order == PARTS.len() => text += &crate::html::extract(&part)?,
            _ => xml::open_xml(&part, &shared, &mut text)?,
        }
        text.push_str("\n\n");
        check_size(&text)?;
    }
    Ok(Some(text))
}

fn reading_order(name: &str) -> Option<usize> {
    match name.rsplit_once('.')?.1 {
        "xml" => PARTS.iter().position(|start| name.starts_with(start)),
        "xhtml" | "html" | "htm" => Some(PARTS.len()),
        _ => None,
    }
}

fn damaged(error: impl std::fmt::Display) -> String {
    format!("it is damaged ({error})")
}

/// Reaches the XML readers without a valid archive.
pub fn fuzz(bytes: &[u8]) {
    let shared = xml::shared_strings(bytes).unwrap_or_default();
    let _ = xml::open_xml(bytes, &shared, &mut String::new());
    let _ = xml::open_document(bytes, &mut String::new());
}
