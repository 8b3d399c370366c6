//! Recognizes a cover: the closed copy that keeps an older version from gaining readers when newer ones are deleted.
//!
//! The mark is in the `source` of the put. Later versions inherit metadata, but not the source, so a cover that somebody
//! reopens or changes becomes an ordinary version.

use stead_auth::access::files::is_withheld;
use stead_event::EventId;
use stead_view::ObjectRecord;

const SEPARATOR: &str = "&covers=";
const FOR_POLICY: &str = "&policy";

pub(crate) struct Cover {
    /// The event of the covered version.
    pub covered: EventId,
    /// Whether the bucket's policy was the only reason for it.
    pub is_for_policy: bool,
}

impl Cover {
    pub fn of(record: &ObjectRecord) -> Option<Self> {
        let (_, mark) = record.source.as_deref()?.rsplit_once(SEPARATOR)?;
        let covered = mark.trim_end_matches(FOR_POLICY).parse().ok()?;
        is_withheld(&record.metadata).then(|| Self { covered, is_for_policy: mark.ends_with(FOR_POLICY) })
    }

    /// It extends the source of an ordinary restore, by which shares and links recognize their files.
    pub fn source(&self, bucket: &str, key: &str, version: &str) -> String {
        let reason = if self.is_for_policy { FOR_POLICY } else { "" };
        format!("{bucket}/{key}?versionId={version}{SEPARATOR}{}{reason}", self.covered)
    }
}
