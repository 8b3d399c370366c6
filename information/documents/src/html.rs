//! The visible text of HTML.

use encoding_rs::Encoding;
use html5gum::{DefaultEmitter, Token, Tokenizer};

const HIDDEN: [&str; 6] = ["script", "style", "template", "noscript", "iframe", "noframes"];
/// Elements that can be inside a word.
const INLINE: &str = "\
    a abbr b bdi bdo cite code del em font i ins kbd mark q s samp small span strong sub sup time tt u var \
    wbr";
const WITHIN_PARAGRAPH: [&str; 5] = ["br", "td", "th", "img", "label"];

pub fn extract(bytes: &[u8]) -> Result<String, String> {
    visible_text(&crate::text::decode(bytes, declared_encoding(bytes))?)
}

pub fn visible_text(source: &str) -> Result<String, String> {
    let (mut text, mut hidden) = (String::new(), None);
    let mut tokens = Tokenizer::new_with_emitter(source, DefaultEmitter::<()>::default());
    while let Some(Ok(token)) = tokens.next() {
        let (name, opens) = match token {
            Token::StartTag(tag) => (tag.name, !tag.self_closing),
            Token::EndTag(tag) => (tag.name, false),
            Token::String(string) if hidden.is_none() => {
                text.push_str(&String::from_utf8_lossy(&string).replace(['\n', '\r'], " "));
                crate::check_size(&text)?;
                continue;
            }
            _ => continue,
        };
        let name = String::from_utf8_lossy(&name);
        match HIDDEN.into_iter().find(|other| *other == name) {
            // XHTML may close a script in its start tag, so the tokenizer must not switch states by itself.
            Some(name) if opens && hidden.is_none() => {
                hidden = Some(name);
                tokens.set_state(html5gum::State::RawText);
            }
            Some(name) if hidden == Some(name) => hidden = None,
            _ if INLINE.split(' ').any(|other| other == name) => {}
            _ if WITHIN_PARAGRAPH.contains(&&*name) => text.push(' '),
            _ if text.trim_end_matches(' ').ends_with('\n') => {}
            _ => text.push_str("\n\n"),
        }
    }
    Ok(text)
}

/// The encoding that a `meta` element names.
fn declared_encoding(bytes: &[u8]) -> Option<&'static Encoding> {
    let head = String::from_utf8_lossy(&bytes[..bytes.len().min(2048)]).to_ascii_lowercase();
    let value = head.split_once("charset=")?.1.trim_start_matches(['"', '\'']);
    let label = value.split(['"', '\'', ' ', ';', '>', '/']).next()?;
    Encoding::for_label_no_replacement(label.as_bytes()).map(Encoding::output_encoding)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_visible_text_remains() {
        let page = b"<meta charset=latin1><title>Caf\xe9</title><script>if (a<b) x = '<p>code'</script>\
                     <script src=a /><p>Un<b>bro</b>ken &amp; whole<td>cell<!-- note --><style>p{}</style>";
        let text = extract(page).unwrap();
        assert_eq!(Vec::from_iter(text.split_whitespace()), ["Café", "Unbroken", "&", "whole", "cell"]);
    }
}
