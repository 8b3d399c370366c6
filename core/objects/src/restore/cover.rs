//! Recognizes a cover: the closed copy that keeps an older version from gaining readers when newer ones are deleted.
//!
//! The mark is in the `source` of the put. Later versions inherit metadata, but not the source, so a cover that somebody
//! reopens or changes becomes an ordinary version.

use stead_auth::access::files::is_withheld;
use stead_view::ObjectRecord;

const MARK: &str = "&cover";
const FOR_POLICY: &str = "&policy";

/// Whether a version is a cover whose only reason was the bucket's policy.
pub(crate) fn is_for_policy(record: &ObjectRecord) -> bool {
    let reason = record.source.as_deref().and_then(|source| source.rsplit_once(MARK));
    reason.is_some_and(|(_, reason)| reason == FOR_POLICY) && is_withheld(&record.metadata)
}

/// The source of a cover. It extends that of an ordinary restore, by which shares and links recognize their files.
pub(crate) fn source(bucket: &str, key: &str, version: &str, is_for_policy: bool) -> String {
    let reason = if is_for_policy { FOR_POLICY } else { "" };
    format!("{bucket}/{key}?versionId={version}{MARK}{reason}")
}
