//! Extracts the text of documents, and splits it into passages.
//!
//! Plain text takes linear time, so a node decodes it itself. All other formats are parsed in a [`child`]
//! process.

pub mod child;
mod format;
mod html;
mod office;
mod passages;
mod pdf;
mod text;

pub use format::Format;
pub use passages::{Passage, passages};

/// The most text that one document may have.
pub const MAX_TEXT_BYTES: usize = 16 << 20;

/// Ends each page of a PDF file.
const PAGE_BREAK: char = '\x0c';
const TOO_MUCH_TEXT: &str = "it has more than 16 MiB of text";

/// Returns the text of a file, or the reason why it cannot be read.
pub fn extract(format: Format, bytes: Vec<u8>) -> Result<String, String> {
    let text = match format {
        Format::Text => text::unescape_json(text::decode(&bytes, None)?),
        Format::Html => html::extract(&bytes)?,
        Format::Pdf => pdf::extract(bytes)?,
        Format::Office => office::extract(&bytes)?,
    };
    check_size(&text)?;
    Ok(text)
}

fn check_size(text: &str) -> Result<(), String> {
    match text.len() > MAX_TEXT_BYTES {
        true => Err(TOO_MUCH_TEXT.to_owned()),
        false => Ok(()),
    }
}

/// Runs the parsers that need no process of their own on arbitrary bytes.
#[doc(hidden)]
pub fn fuzz(bytes: &[u8]) {
    for format in [Format::Text, Format::Html, Format::Office] {
        if let Ok(text) = extract(format, bytes.to_vec()) {
            passages(&text, format);
        }
    }
    office::fuzz(bytes);
}
