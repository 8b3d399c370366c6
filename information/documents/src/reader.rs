//! Reads a file of any kind, and notes what it had to leave out.

use crate::kind::Kind;
use crate::{Format, Passage, check_size, html, libreoffice, office, text};
use serde::{Deserialize, Serialize};
use std::path::PathBuf;

/// The means of one extraction.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Options {
    /// A directory for temporary files, which a child process deletes at its end. Without one, no other program runs.
    pub scratch: Option<PathBuf>,
    /// Tesseract's languages, joined by `+`. The default is all that are installed.
    pub ocr_languages: Option<String>,
}

/// The reason why a file, or a part of it, was not read.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Gap {
    /// A clause about the file, such as "it has a password".
    pub reason: String,
    /// The Debian packages that would help.
    pub package: Option<String>,
}

impl From<String> for Gap {
    fn from(reason: String) -> Self {
        Self { reason, package: None }
    }
}

impl From<&str> for Gap {
    fn from(reason: &str) -> Self {
        reason.to_owned().into()
    }
}

impl Gap {
    /// The same gap in a part of a file, such as "an attachment".
    pub(crate) fn within(self, part: &str) -> Self {
        let reason = format!("{part} was not read, because {}", self.reason);
        Self { reason, ..self }
    }
}

/// The text of a file.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Extraction {
    /// Empty if nothing was read.
    pub text: String,
    /// Whether a form feed ends each page.
    pub is_paged: bool,
    /// Set unless the text is complete.
    pub gap: Option<Gap>,
    /// Whether an extraction with [`Options::scratch`] would read more.
    pub needs_programs: bool,
}

impl From<Gap> for Extraction {
    fn from(gap: Gap) -> Self {
        Self { gap: Some(gap), ..Self::default() }
    }
}

impl Extraction {
    /// Splits the text.
    pub fn passages(&self) -> Vec<Passage> {
        crate::passages(&self.text, if self.is_paged { Format::Pdf } else { Format::Text })
    }

    pub(crate) fn into_text(self) -> Result<String, String> {
        match self.gap {
            Some(gap) if self.text.trim().is_empty() => Err(gap.reason),
            _ => Ok(self.text),
        }
    }
}

/// The state of one extraction, which may cover several attachments.
pub struct Reader<'a> {
    pub options: &'a Options,
    pub gap: Option<Gap>,
    pub needs_programs: bool,
    /// The pages of PDF files that needed OCR.
    pub scanned_pages: usize,
    /// The `-l` and `--psm` arguments of Tesseract.
    pub ocr_arguments: Option<String>,
    /// The number of messages around the current one.
    pub depth: usize,
}

impl Reader<'_> {
    /// Keeps the first gap, unless a package would close a later one.
    pub fn note(&mut self, gap: Gap) {
        let is_better = |known: &Gap| known.package.is_none() && gap.package.is_some();
        if self.gap.as_ref().is_none_or(is_better) {
            self.gap = Some(gap);
        }
    }

    /// An error means that nothing was read.
    pub fn read(&mut self, kind: Kind, bytes: Vec<u8>) -> Result<String, Gap> {
        let text = match kind {
            Kind::Document(Format::Text) => text::unescape_json(text::decode(&bytes, None)?),
            Kind::Document(Format::Html) => html::extract(&bytes)?,
            Kind::Document(Format::Pdf) => self.pdf(bytes)?,
            Kind::Document(Format::Office) => self.office(&bytes)?,
            Kind::Picture => self.picture(&bytes)?,
            Kind::Mail => self.mail(&bytes)?,
        };
        check_size(&text)?;
        Ok(text)
    }

    /// Chooses by the content, because programs save tables and web pages under the names of office files.
    fn office(&mut self, bytes: &[u8]) -> Result<String, Gap> {
        if bytes.starts_with(b"PK\x03\x04")
            && let Some(text) = office::extract(bytes)?
        {
            return Ok(text);
        }
        if office::is_encrypted(bytes) {
            return Err("it has a password".into());
        }
        if libreoffice::is_convertible(bytes) {
            return self.convert(bytes);
        }
        match text::decode(bytes, None).map_err(|_| "it is damaged, or is not an office document")? {
            text if text.trim_start().starts_with('<') => Ok(html::extract(bytes)?),
            text if text.starts_with("MIME-Version:") => self.mail(bytes),
            text => Ok(text),
        }
    }
}

/// Reads a file in this process.
pub fn read(kind: Kind, bytes: Vec<u8>, options: &Options) -> Extraction {
    let mut reader =
        Reader { options, gap: None, needs_programs: false, scanned_pages: 0, ocr_arguments: None, depth: 0 };
    let text = reader.read(kind, bytes).unwrap_or_else(|gap| {
        reader.gap = Some(gap);
        String::new()
    });
    let has_pages = kind == Kind::Picture && text.trim_end().contains(crate::PAGE_BREAK);
    Extraction {
        text,
        is_paged: has_pages || kind == Kind::Document(Format::Pdf),
        gap: reader.gap,
        needs_programs: reader.needs_programs,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tables_and_pages_with_office_names_need_no_program() {
        let text = |bytes: &[u8]| crate::extract(Format::Office, bytes.to_vec());
        assert_eq!(text(b"date\tsum\r\n").unwrap(), "date\tsum\r\n");
        assert_eq!(text(b"\xef\xbb\xbf <table><td>rent</table>").unwrap().trim(), "rent");
        assert!(text(b"{\\rtf1 rent}").unwrap_err().contains("LibreOffice"));
    }
}
