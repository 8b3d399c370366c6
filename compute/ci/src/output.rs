//! Prints the lines of steps, with secrets masked.

use base64::prelude::{BASE64_STANDARD_NO_PAD, Engine};
use stead_cli::output;

/// Shorter lines of a secret, such as a brace, would mask too much.
const MIN_SECRET_BYTES: usize = 3;

pub struct Printer {
    /// Longest first, so that one secret cannot hide part of another.
    masks: Vec<String>,
    json: bool,
}

impl Printer {
    /// Masks each line of each secret, and the base64 of the whole.
    pub fn new<'a>(secrets: impl Iterator<Item = &'a String>, json: bool) -> Self {
        let forms = |secret: &'a String| {
            secret
                .lines()
                .map(|line| line.trim().to_owned())
                .chain([BASE64_STANDARD_NO_PAD.encode(&secret.as_bytes()[..secret.len() / 3 * 3])])
        };
        let mut masks: Vec<_> =
            secrets.flat_map(forms).filter(|mask| mask.len() >= MIN_SECRET_BYTES).collect();
        masks.sort_by_key(|mask| std::cmp::Reverse(mask.len()));
        Self { masks, json }
    }

    pub fn mask(&self, text: &str) -> String {
        self.masks.iter().fold(text.to_owned(), |text, mask| text.replace(mask, "********"))
    }

    pub fn line(&self, step: &str, text: &str) {
        match self.json {
            true => output::line(serde_json::json!({ "step": step, "text": self.mask(text) })),
            false => output::line(format_args!("[{step}] {}", self.mask(text))),
        }
    }
}
