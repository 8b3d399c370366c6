//! A value that comes in parts, each through another node; it is there when it is completed, and not before.

use super::registers::{BUCKET, Registers, body, name};
use crate::chaos::history::{Outcome, Value};
use crate::client::{CallError, element};

/// Bytes of a part: S3 takes no smaller ones but the last.
const PART: usize = 5 << 20;

impl Registers<'_> {
    /// Puts a value in parts, beginning at that node; answers what came of it, and when it was asked to be completed.
    pub(super) fn upload(&mut self, door: usize, key: u32, new: Value) -> (Option<Outcome>, u64) {
        let (at, bytes) = (name(key), body(new));
        let uploaded = self.parts(door, &at, &bytes);
        let invoked_ns = self.field.clock.now_ns();
        let outcome = match uploaded {
            Ok((upload, etags)) => {
                let done = self.clients[door].complete_upload(BUCKET, &at, &upload, &etags);
                self.completed(key, new, done)
            }
            // Nobody asked for it to be there.
            Err(why) => {
                self.refused(&at, &why);
                None
            }
        };
        (outcome, invoked_ns)
    }

    fn parts(&mut self, door: usize, at: &str, bytes: &[u8]) -> Result<(String, Vec<String>), CallError> {
        let upload = self.clients[door].start_upload(BUCKET, at)?;
        let mut etags = Vec::new();
        for (number, part) in bytes.chunks(PART).enumerate() {
            let through = (door + 1 + number) % self.clients.len();
            etags.push(self.clients[through].put_part(BUCKET, at, &upload, number + 1, part)?);
        }
        Ok((upload, etags))
    }

    fn completed(
        &mut self,
        key: u32,
        new: Value,
        done: Result<crate::http::Answer, CallError>,
    ) -> Option<Outcome> {
        match done {
            Ok(answer) => {
                let text = String::from_utf8_lossy(&answer.body);
                let etag = element(&text, "ETag").unwrap_or_default().replace("&quot;", "\"");
                self.known.insert(key, (new, etag));
                Some(Outcome::Done(0))
            }
            Err(why @ CallError::Refused(400..=499, _)) => {
                self.refused(&name(key), &why);
                None
            }
            Err(_) => Some(Outcome::Unknown),
        }
    }

    /// An upload that was begun is known to every node from then on; clocks that are off are no finding.
    fn refused(&self, at: &str, why: &CallError) {
        if let CallError::Refused(status @ 400..=499, text) = why
            && !matches!(status, 403 | 409)
        {
            self.field.finding(format!("{at}: an upload in parts was answered with {status}: {text}"));
        }
    }
}
