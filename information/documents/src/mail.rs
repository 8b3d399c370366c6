//! The text of messages and mailboxes, with their attachments.

use crate::kind::Kind;
use crate::ocr::NO_TEXT_IN_PICTURE;
use crate::reader::{Gap, Reader};
use crate::{MAX_TEXT_BYTES, TOO_MUCH_TEXT, html};
use mail_parser::mailbox::mbox::MessageIterator;
use mail_parser::{Message, MessageParser, MessagePart, MimeHeaders, PartType};

/// Messages that are attached to messages.
const MAX_DEPTH: usize = 8;
/// A smaller picture within the text is a logo.
const MAX_LOGO_BYTES: usize = 32 << 10;

impl Reader<'_> {
    pub fn mail(&mut self, bytes: &[u8]) -> Result<String, Gap> {
        let bytes = stead_text::strip_bom_bytes(bytes);
        // Mailboxes from classic Mac OS end their lines with a carriage return alone.
        if !bytes.contains(&b'\n') && bytes.contains(&b'\r') {
            let lines = Vec::from_iter(bytes.split(|byte| *byte == b'\r'));
            return self.mail(&lines.join(&b'\n'));
        }
        let mut text = String::new();
        if !bytes.starts_with(b"From ") {
            self.message(&parse(bytes)?, &mut text)?;
            return Ok(text);
        }
        for entry in MessageIterator::new(bytes) {
            let entry = entry.map_err(|_| "it is damaged")?;
            let length = text.len();
            if let Err(gap) = parse(entry.contents()).and_then(|message| self.message(&message, &mut text)) {
                self.note(gap.within("a message"));
            }
            if text.len() > MAX_TEXT_BYTES {
                text.truncate(length);
                self.gap = Some(Gap::from(TOO_MUCH_TEXT).within("its end"));
                break;
            }
        }
        Ok(text)
    }

    fn message(&mut self, message: &Message<'_>, text: &mut String) -> Result<(), Gap> {
        if self.depth == MAX_DEPTH {
            return Err("it is nested too deeply".into());
        }
        for (name, addresses) in [("From", message.from()), ("To", message.to()), ("Cc", message.cc())] {
            let people = addresses.into_iter().flat_map(|addresses| addresses.iter());
            let words = Vec::from_iter(people.flat_map(|one| one.name().into_iter().chain(one.address())));
            if !words.is_empty() {
                *text += &format!("{name}: {}\n", words.join(" "));
            }
        }
        text.extend(message.date().map(|date| format!("Date: {}\n", date.to_rfc822())));
        text.extend(message.subject().map(|subject| format!("Subject: {subject}\n")));
        // Some senders put the whole text only into one of the two alternatives.
        let mut bodies = [String::new(), String::new()];
        for (body, parts) in bodies.iter_mut().zip([&message.text_body, &message.html_body]) {
            for part in parts.iter().filter_map(|id| message.part(*id)) {
                match &part.body {
                    PartType::Text(plain) => *body += plain,
                    PartType::Html(page) => *body += &html::visible_text(page)?,
                    _ => {}
                }
                *body += "\n\n";
            }
        }
        let [plain, page] = bodies.each_ref().map(|body| body.split_whitespace().count());
        text.extend(["\n", &bodies[usize::from(page > plain)]]);
        self.depth += 1;
        for part in message.attachments() {
            match self.attachment(part, text) {
                Err(gap) if gap.reason != NO_TEXT_IN_PICTURE => self.note(gap.within("an attachment")),
                _ => {}
            }
            text.push_str("\n\n");
        }
        self.depth -= 1;
        Ok(())
    }

    fn attachment(&mut self, part: &MessagePart<'_>, text: &mut String) -> Result<(), Gap> {
        let name = part.attachment_name().unwrap_or_default();
        let (major, minor) =
            part.content_type().map_or(("", ""), |kind| (kind.ctype(), kind.subtype().unwrap_or_default()));
        let bytes = part.contents();
        let is_logo = major == "image" && part.content_id().is_some() && bytes.len() < MAX_LOGO_BYTES;
        if is_logo || minor.ends_with("-signature") {
            return Ok(());
        }
        if !name.is_empty() {
            *text += &format!("Attachment: {name}\n");
        }
        // The parser has already decoded text parts, whatever encoding they declare.
        match &part.body {
            PartType::Message(message) => self.message(message, text)?,
            PartType::Html(page) => *text += &html::visible_text(page)?,
            PartType::Text(plain) if !minor.contains("rtf") => *text += plain,
            _ if bytes.is_empty() => {}
            _ => {
                let kind = Kind::of(name, &format!("{major}/{minor}"), bytes.len() as u64);
                *text += &self.read(kind.ok_or("its format is not supported")?, bytes.to_vec())?;
            }
        }
        Ok(())
    }
}

fn parse(bytes: &[u8]) -> Result<Message<'_>, Gap> {
    let message = MessageParser::default().parse(bytes);
    let is_mail = |message: &Message<'_>| message.headers().iter().any(|header| !header.name.is_other());
    Ok(message.filter(is_mail).ok_or("it is damaged, or is not a message")?)
}

#[cfg(test)]
mod tests {
    use crate::kind::Kind;
    use crate::reader::{Extraction, Options, read};
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    fn mail(text: &str) -> Extraction {
        read(Kind::Mail, text.into(), &Options::default())
    }

    #[test]
    fn an_unreadable_attachment_leaves_the_rest() {
        let found = mail(
            "Subject: =?iso-8859-1?q?K=FCndigung?=\r\nContent-Type: multipart/mixed; boundary=b\r\n\r\n\
             --b\r\nContent-Type: text/html\r\n\r\n<p>Dear <b>tenant</b>\r\n\
             --b\r\nContent-Type: application/zip; name=keys.zip\r\n\r\nPK\r\n\
             --b\r\nContent-Type: message/rfc822\r\n\r\nSubject: earlier\r\n\r\nforwarded\r\n--b--\r\n",
        );
        for word in ["Kündigung", "Dear tenant", "keys.zip", "forwarded"] {
            assert!(found.text.contains(word), "{word} in {}", found.text);
        }
        assert!(found.gap.unwrap().reason.starts_with("an attachment was not read"));
    }

    #[test]
    fn a_mailbox_has_all_messages() {
        let found = mail("From a\nSubject: one\n\nfirst\n\nFrom b\nSubject: two\n\nsecond\n");
        assert!(found.text.contains("first") && found.text.contains("second") && found.gap.is_none());
        assert!(mail("From a\rSubject: one\r\rfirst\r").text.contains("Subject: one\n"));
    }

    #[test]
    fn nesting_is_limited() {
        let found = mail(&("Content-Type: message/rfc822\n\n".repeat(20) + "Subject: core\n\ntext"));
        assert!(found.gap.unwrap().reason.contains("nested too deeply"));
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 128, rng_seed: RngSeed::Fixed(74), ..Default::default() })]

        #[test]
        fn arbitrary_mail_and_tables_do_not_panic(
            text in "(From |Subject: |Content-Type: (multipart/mixed; boundary=b|message/rfc822)|--b|[1345\t\n]|.){0,40}"
        ) {
            crate::fuzz(text.as_bytes());
        }
    }
}
