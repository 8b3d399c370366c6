//! Extracts the text of documents, and splits it into passages.
//!
//! Plain text takes linear time, so a node decodes it itself. All other formats are parsed in a [`child`]
//! process, which may run Tesseract and LibreOffice. No file is ever changed.

pub mod child;
mod format;
mod html;
mod kind;
mod libreoffice;
mod mail;
mod ocr;
mod office;
mod passages;
mod pdf;
mod process;
mod programs;
mod reader;
mod text;

pub use format::Format;
pub use kind::Kind;
pub use ocr::NO_TEXT_IN_PICTURE;
pub use passages::{Passage, passages};
pub use process::{command, outcome};
pub use programs::TESSERACT;
pub use reader::{Extraction, Gap, Options, read};
pub use text::decode;

/// The most text that one document may have.
pub const MAX_TEXT_BYTES: usize = 16 << 20;

/// Ends each page of a PDF file.
const PAGE_BREAK: char = '\x0c';
const TOO_MUCH_TEXT: &str = "it has more than 16 MiB of text";

/// Returns the text of a file, or the reason why it cannot be read. It runs no other program.
pub fn extract(format: Format, bytes: Vec<u8>) -> Result<String, String> {
    read(Kind::Document(format), bytes, &Options::default()).into_text()
}

fn check_size(text: &str) -> Result<(), String> {
    match text.len() > MAX_TEXT_BYTES {
        true => Err(TOO_MUCH_TEXT.to_owned()),
        false => Ok(()),
    }
}

/// Runs the parsers that need no process of their own on arbitrary bytes.
pub fn fuzz(bytes: &[u8]) {
    for format in [Format::Text, Format::Html, Format::Office] {
        if let Ok(text) = extract(format, bytes.to_vec()) {
            passages(&text, format);
        }
    }
    office::fuzz(bytes);
    ocr::parse(&String::from_utf8_lossy(bytes));
    read(Kind::Mail, bytes.to_vec(), &Options::default());
}
