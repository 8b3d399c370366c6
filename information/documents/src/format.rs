//! Chooses a format by a file's name and content type.

const TEXT: &str = "\
    txt text md markdown mdown rst adoc asciidoc org tex csv tsv json jsonl yaml yml toml ini conf cfg xml \
    log srt vtt ics vcf sql sh py rs go c h cpp java js ts rb php css";
const HTML: &str = "html htm xhtml";
const OFFICE: &str = "docx docm dotx xlsx xlsm pptx pptm ppsx odt ott ods odp odg epub";
const LEGACY_OFFICE: &str = "doc xls ppt rtf";
/// A file without an extension or a content type is tried as text up to this size.
const MAX_UNTYPED_BYTES: u64 = 1 << 20;

/// A kind of document.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Format {
    /// Plain text in any encoding, including Markdown.
    Text,
    /// HTML and XHTML.
    Html,
    /// PDF.
    Pdf,
    /// Office Open XML, OpenDocument and EPUB.
    Office,
}

impl Format {
    /// Returns `None` for a file that is not a document, such as a photo. The name counts first, because many
    /// clients send a generic content type.
    pub fn of(name: &str, content_type: &str, size: u64) -> Option<Self> {
        let leaf = name.rsplit('/').next().unwrap_or(name);
        let extension = leaf.rsplit_once('.').map(|(_, last)| last.to_ascii_lowercase());
        let is_in = |list: &str| list.split(' ').any(|known| Some(known) == extension.as_deref());
        let media_type = content_type.split(';').next().unwrap_or_default();
        let media_type = media_type.trim().to_ascii_lowercase();
        let is_untyped = media_type.is_empty() || media_type.ends_with("/octet-stream");
        match media_type.as_str() {
            // Office programs keep lock files beside an open document.
            _ if size == 0 || leaf.starts_with("~$") || leaf.starts_with("._") => None,
            _ if is_in("pdf") => Some(Self::Pdf),
            _ if is_in(HTML) => Some(Self::Html),
            _ if is_in(OFFICE) || is_in(LEGACY_OFFICE) => Some(Self::Office),
            _ if is_in(TEXT) => Some(Self::Text),
            "application/pdf" => Some(Self::Pdf),
            "text/html" | "application/xhtml+xml" => Some(Self::Html),
            "application/json" | "application/xml" => Some(Self::Text),
            other if other.contains("officedocument") || other.contains("opendocument") => Some(Self::Office),
            other if other.starts_with("text/") => Some(Self::Text),
            _ => (extension.is_none() && is_untyped && size <= MAX_UNTYPED_BYTES).then_some(Self::Text),
        }
    }

    /// The size of the largest file that is read.
    pub fn max_file_bytes(self) -> u64 {
        match self {
            Self::Text => crate::MAX_TEXT_BYTES as u64,
            _ => 128 << 20,
        }
    }

    /// A stable name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Text => "text",
            Self::Html => "html",
            Self::Pdf => "pdf",
            Self::Office => "office",
        }
    }

    /// The inverse of [`Self::name`].
    pub fn named(name: &str) -> Option<Self> {
        [Self::Text, Self::Html, Self::Pdf, Self::Office].into_iter().find(|format| format.name() == name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_counts_before_the_content_type() {
        let generic = "application/octet-stream";
        assert_eq!(Format::of("a/Scan.PDF", "text/plain", 9), Some(Format::Pdf));
        assert_eq!(Format::of("v1.2/README", generic, 9), Some(Format::Text));
        assert_eq!(Format::of("1", "Text/HTML; charset=utf-8", 9), Some(Format::Html));
        assert_eq!(Format::of("cat.jpg", generic, 9), None);
        assert_eq!(Format::of("disk", generic, 1 << 30), None);
        assert_eq!(Format::of("a/~$report.docx", generic, 162), None);
    }
}
