//! Compares the first bytes of overwritten files with their new content.

use super::burst::Burst;
use super::classify::Kind;
use stead_event::Position;
use stead_module::net::range::ByteRange;
use stead_objects::{ObjectError, ReadContext, Reader};
use stead_view::{Names, ObjectRecord};

const HEAD_BYTES: u64 = 256;
/// Fewer bytes cannot show whether content is random.
const MIN_HEAD_BYTES: usize = 32;
const MAGIC_BYTES: usize = 3;
const LATEST_SAMPLES: usize = 3;
const EARLIEST_SAMPLES: usize = 32;

/// The kind of change to a file's content.
#[derive(Clone, Copy, PartialEq)]
enum Outcome {
    /// Text or a file header became random bytes.
    Scrambled,
    /// It starts with the same binary signature.
    SameFormat,
    /// The new content is text.
    Readable,
    Unknown,
}

fn is_random(head: &[u8]) -> bool {
    let mut seen = [false; 256];
    head.iter().for_each(|byte| seen[usize::from(*byte)] = true);
    let distinct = seen.iter().filter(|seen| **seen).count();
    let high = head.iter().filter(|byte| !byte.is_ascii()).count();

    distinct * 2 >= head.len() && high * 4 >= head.len()
}

fn compare(old: &[u8], new: &[u8]) -> Outcome {
    let is_text = |byte: &u8| byte.is_ascii_graphic() || byte.is_ascii_whitespace();
    if new.iter().all(is_text) {
        return Outcome::Readable;
    }

    // Some programs fill a file with zeros before they write it.
    if old.len().min(new.len()) < MIN_HEAD_BYTES || old.iter().all(|byte| *byte == 0) {
        return Outcome::Unknown;
    }

    if old[..MAGIC_BYTES] == new[..MAGIC_BYTES] && !new[..=MAGIC_BYTES].iter().all(is_text) {
        Outcome::SameFormat
    } else if is_random(new) && !is_random(old) {
        Outcome::Scrambled
    } else {
        Outcome::Unknown
    }
}

async fn head(reader: &Reader, record: &ObjectRecord) -> Result<Vec<u8>, ObjectError> {
    let opened = reader.body(record, Some(ByteRange::From(0, Some(HEAD_BYTES - 1))), None).await?;
    Ok(opened.body.into_bytes().await?.to_vec())
}

/// Reads samples of a burst's overwrites.
pub struct Sampler<'a> {
    reader: Reader,
    names: Names,
    bucket: &'a str,
}

impl<'a> Sampler<'a> {
    pub fn new(context: &ReadContext, bucket: &'a str) -> Result<Self, ObjectError> {
        Ok(Self { reader: Reader::new(context.clone()), names: context.views.names()?, bucket })
    }

    /// Clears the hits whose content is harmless. Returns whether routine overwrites have encrypted their files.
    pub async fn review(&self, burst: &mut Burst) -> bool {
        let rewritten = burst.doubtful(Kind::Rewritten);
        if self.latest_are(Outcome::SameFormat, &rewritten).await {
            for hit in burst.hits.values_mut().filter(|hit| hit.kind == Kind::Rewritten) {
                hit.kind = Kind::Refreshed;
            }
        }

        let refreshed = burst.doubtful(Kind::Refreshed);
        if !self.latest_are(Outcome::Scrambled, &refreshed).await {
            return false;
        }

        // The actor's own edits before the attack must not be undone with it.
        for (key, position) in refreshed.iter().take(EARLIEST_SAMPLES) {
            if matches!(self.outcome(key, *position).await, Outcome::Readable | Outcome::SameFormat) {
                burst.hits.remove(key);
            }
        }
        true
    }

    /// Whether most of the latest overwrites have this outcome.
    async fn latest_are(&self, wanted: Outcome, overwrites: &[(String, Position)]) -> bool {
        let mut matches = 0;
        for (key, position) in &overwrites[overwrites.len().saturating_sub(LATEST_SAMPLES)..] {
            matches += usize::from(self.outcome(key, *position).await == wanted);
        }
        matches * 2 > LATEST_SAMPLES
    }

    async fn outcome(&self, key: &str, position: Position) -> Outcome {
        self.examine(key, position).await.unwrap_or_else(|error| {
            // The file may need a customer's key, or its blocks may be gone.
            tracing::debug!(bucket = self.bucket, %error, "cannot compare an overwritten file");
            Outcome::Unknown
        })
    }

    /// Compares a file as it was before `position` with its present state.
    async fn examine(&self, key: &str, position: Position) -> Result<Outcome, ObjectError> {
        let old = self.names.states_before(self.bucket, key, position, 1)?.pop();
        let new = self.names.object(self.bucket, key)?;
        let Some((old, new)) = old.zip(new).filter(|(old, new)| old.size > 0 && new.size > 0) else {
            return Ok(Outcome::Unknown);
        };

        Ok(compare(&head(&self.reader, &old).await?, &head(&self.reader, &new).await?))
    }
}
