//! Recognizes a cover: the closed copy that keeps an older version from gaining readers when newer ones are deleted.
//!
//! The mark is in the `source` of the put. Later versions inherit metadata, but not the source, so a cover that somebody
//! reopens or changes becomes an ordinary version.

use stead_auth::access::files::is_withheld;
use stead_view::ObjectRecord;

const MARK: &str = "&cover";
const FOR_POLICY: &str = "&policy";

pub(crate) struct Cover {
    /// Whether the bucket's policy was the only reason for it.
    pub is_for_policy: bool,
}

impl Cover {
    pub fn of(record: &ObjectRecord) -> Option<Self> {
        let (_, reason) = record.source.as_deref()?.rsplit_once(MARK)?;
        is_withheld(&record.metadata).then(|| Self { is_for_policy: reason == FOR_POLICY })
    }

    /// It extends the source of an ordinary restore, by which shares and links recognize their files.
    pub fn source(&self, bucket: &str, key: &str, version: &str) -> String {
        let reason = if self.is_for_policy { FOR_POLICY } else { "" };
        format!("{bucket}/{key}?versionId={version}{MARK}{reason}")
    }
}
