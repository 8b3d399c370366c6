//! Corrects the XML that `s3s` reads and writes. It never modifies object data.
//!
//! `s3s` writes forbidden characters, which make a parser reject the document, and raw carriage returns, which a parser
//! reads as line feeds. It also omits the namespace of some documents, and rejects some valid character references. An
//! operation can replace its response with a [`Document`].

use http::Response;
use http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use s3s::xml::{Deserialize, Deserializer};
use s3s::{Body, S3Result, s3_error};

/// The namespace of S3's documents.
pub const NAMESPACE: &str = "http://s3.amazonaws.com/doc/2006-03-01/";

/// A response extension that replaces the document that `s3s` writes.
#[derive(Clone, Debug)]
pub struct Document(pub Vec<u8>);

/// Replaces a response's body with its [`Document`], if it has one.
pub fn place(mut answer: Response<Body>) -> Response<Body> {
    if let Some(Document(text)) = answer.extensions_mut().remove() {
        answer.headers_mut().remove(CONTENT_LENGTH);
        *answer.body_mut() = Body::from(text);
    }
    answer
}

fn is_xml(answer: &Response<Body>) -> bool {
    let kind = answer.headers().get(CONTENT_TYPE);
    kind.is_some_and(|kind| kind.as_bytes().starts_with(b"application/xml"))
}

/// Adds S3's namespace to a root element that lacks one. As in AWS, errors have none.
pub fn add_namespace(mut answer: Response<Body>) -> Response<Body> {
    if !answer.status().is_success() || !is_xml(&answer) {
        return answer;
    }
    let Some(document) = answer.body().bytes() else {
        return answer;
    };
    let Some(place) = root_without_namespace(&document) else {
        return answer;
    };
    let mut written = Vec::with_capacity(document.len() + 64);
    written.extend_from_slice(&document[..place]);
    written.extend_from_slice(format!(" xmlns=\"{NAMESPACE}\"").as_bytes());
    written.extend_from_slice(&document[place..]);
    answer.headers_mut().remove(CONTENT_LENGTH); // of the document as it was
    *answer.body_mut() = Body::from(written);
    answer
}

/// The end of the root's name, if the root has no attributes. `s3s` writes none except the namespace.
fn root_without_namespace(document: &[u8]) -> Option<usize> {
    let is_root = |pair: &[u8]| pair[0] == b'<' && pair[1].is_ascii_alphabetic();
    let start = document.windows(2).position(is_root)? + 1;
    let length = document[start..].iter().position(|byte| !byte.is_ascii_alphanumeric())?;
    let end = start + length;
    let is_bare = matches!(document[end], b'>' | b'/') && &document[start..end] != b"Error";
    is_bare.then_some(end)
}

/// Parses a whole document, and rejects trailing content. Fails with `MalformedXML`.
pub fn read<'xml, T: Deserialize<'xml>>(document: &'xml [u8]) -> S3Result<T> {
    let mut reader = Deserializer::new(document);
    let read = T::deserialize(&mut reader).and_then(|read| reader.expect_eof().map(|()| read));
    read.map_err(|_| s3_error!(MalformedXML))
}

/// Expands references to characters above U+FFFF, such as `&#128512;`, because `s3s` rejects most of them. None of
/// these characters is markup.
pub fn expand_references(document: Vec<u8>) -> Vec<u8> {
    let next = |text: &[u8]| text.windows(2).position(|pair| pair == b"&#");
    if next(&document).is_none() {
        return document;
    }
    let mut written = Vec::with_capacity(document.len());
    let mut rest = &document[..];
    while let Some(at) = next(rest) {
        let (before, reference) = rest.split_at(at);
        written.extend_from_slice(before);
        let length = match referred(reference) {
            Some((character, length)) => {
                written.extend_from_slice(character.to_string().as_bytes());
                length
            }
            None => {
                written.extend_from_slice(b"&#");
                2
            }
        };
        rest = &reference[length..];
    }
    written.extend_from_slice(rest);
    written
}

/// The character beyond the first 65,536 that a text begins with a reference to, and the reference's length.
fn referred(text: &[u8]) -> Option<(char, usize)> {
    let end = text.iter().take(12).position(|byte| *byte == b';')?;
    let number = std::str::from_utf8(text.get(2..end)?).ok()?;
    let number = Some(number).filter(|number| !number.contains('+'))?;
    let code = match number.strip_prefix('x') {
        Some(digits) => u32::from_str_radix(digits, 16),
        None => number.parse(),
    };
    let character = char::from_u32(code.ok()?)?;
    (character > '\u{ffff}').then_some((character, end + 1))
}

/// Whether XML 1.0 has no way to write a character, not even as a reference (section 2.2, `Char`).
pub fn is_forbidden(c: char) -> bool {
    matches!(c, '\0'..='\u{8}' | '\u{b}' | '\u{c}' | '\u{e}'..='\u{1f}' | '\u{fffe}' | '\u{ffff}')
}

/// Replaces the characters that XML forbids with U+FFFD.
pub fn printable(text: &str) -> String {
    text.replace(is_forbidden, "\u{fffd}")
}

/// Escapes the carriage returns of a response document, because parsers read raw ones as line feeds (XML 1.0, section
/// 2.11). Streamed bodies are unchanged. Never pass object data, which can look like a document.
pub fn escape_carriage_returns(mut answer: Response<Body>) -> Response<Body> {
    if !is_xml(&answer) {
        return answer;
    }
    let Some(document) = answer.body().bytes().filter(|bytes| bytes.contains(&b'\r')) else {
        return answer;
    };
    let mut written = Vec::with_capacity(document.len() + 64);
    for &byte in &document {
        match byte {
            b'\r' => written.extend_from_slice(b"&#13;"),
            _ => written.push(byte),
        }
    }
    answer.headers_mut().remove(CONTENT_LENGTH); // of the document as it was
    *answer.body_mut() = Body::from(written);
    answer
}

#[cfg(test)]
mod tests {
    use super::*;
    use http::HeaderValue;

    #[test]
    fn only_what_xml_cannot_hold_is_replaced() {
        assert_eq!(printable("a\u{1}b\u{fffe}c\u{ffff}"), "a\u{fffd}b\u{fffd}c\u{fffd}");
        for kept in ["", "a\t\r\n b", "ä\u{7f}\u{e000}\u{fffd}\u{10ffff}", "<&>"] {
            assert_eq!(printable(kept), kept);
        }
    }

    fn kept(kind: &'static str, body: &'static str) -> Response<Body> {
        let mut answer = Response::new(Body::from(body.to_owned()));
        let headers = answer.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(kind));
        headers.insert(CONTENT_LENGTH, HeaderValue::from(body.len()));
        escape_carriage_returns(answer)
    }

    #[test]
    fn roots_are_in_the_namespace() {
        let declared = "<?xml version=\"1.0\" encoding=\"UTF-8\"?>";
        let named = |root: &str| root_without_namespace(format!("{declared}{root}").as_bytes());
        assert_eq!(named("<Status><A/></Status>"), Some(declared.len() + 7));
        assert_eq!(named("<Status/>"), Some(declared.len() + 7));
        assert_eq!(named("<Status xmlns=\"x\"/>"), None);
        assert_eq!(named("<Error><Code>a</Code></Error>"), None);
        assert_eq!(named(""), None);
    }

    #[test]
    fn references_to_emoji_become_characters() {
        let with = |text: &str| String::from_utf8(expand_references(text.into())).unwrap();
        assert_eq!(with("a&#128512;&#x1f600;b"), "a😀😀b");
        for kept in ["", "a", "&#38;&#xe9;", "&#", "&#;", "&#x;", "&#+128512;", "&#x110000;", "&#128512"] {
            assert_eq!(with(kept), kept);
        }
    }

    #[test]
    fn carriage_returns_in_documents_become_references() {
        let answer = kept("application/xml", "<Key>a\rb\r\nä</Key>");
        assert_eq!(answer.body().bytes().unwrap(), "<Key>a&#13;b&#13;\nä</Key>");
        assert!(!answer.headers().contains_key(CONTENT_LENGTH));
        for (kind, body) in [("application/xml", "<Key>a\nb</Key>"), ("text/plain", "a\rb")] {
            let answer = kept(kind, body);
            assert_eq!(answer.body().bytes().unwrap(), body);
            assert!(answer.headers().contains_key(CONTENT_LENGTH));
        }
    }
}
