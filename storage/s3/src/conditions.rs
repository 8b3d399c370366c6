//! Conditional reads, copies and writes: `If-Match` and the related headers.
//!
//! Precedence follows RFC 9110 §13.2.2, which S3 also documents for the two conflicting pairs.

use crate::dates;
use http::HeaderMap;
use http::header::{HeaderName, IF_MATCH, IF_MODIFIED_SINCE, IF_NONE_MATCH, IF_RANGE, IF_UNMODIFIED_SINCE};

/// The result of evaluating the conditions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// Go on.
    Met,
    /// The client has this state already.
    NotModified,
    /// A precondition failed.
    Failed,
}

/// The names of the four headers.
#[derive(Debug)]
pub struct Names([HeaderName; 4]);

/// `If-Match` and companions, for GET and HEAD.
pub const READ: Names = Names([IF_MATCH, IF_UNMODIFIED_SINCE, IF_NONE_MATCH, IF_MODIFIED_SINCE]);

/// `x-amz-copy-source-if-match` and companions.
pub const COPY: Names = Names([
    HeaderName::from_static("x-amz-copy-source-if-match"),
    HeaderName::from_static("x-amz-copy-source-if-unmodified-since"),
    HeaderName::from_static("x-amz-copy-source-if-none-match"),
    HeaderName::from_static("x-amz-copy-source-if-modified-since"),
]);

/// Judges the headers against an ETag (without quotes) and a time of change in whole seconds since the
/// epoch. A date that does not parse counts as absent.
pub fn evaluate(names: &Names, headers: &HeaderMap, etag: &str, changed: i64) -> Outcome {
    let text = |name: &HeaderName| headers.get(name).and_then(|value| value.to_str().ok());
    let Names([matches, unmodified, none_match, modified]) = names;
    if let Some(expected) = text(matches) {
        if !any_tag(expected, etag) {
            return Outcome::Failed;
        }
    } else if text(unmodified).and_then(dates::parse_http).is_some_and(|since| changed > since) {
        return Outcome::Failed;
    }
    if let Some(known) = text(none_match) {
        if any_tag(known, etag) {
            return Outcome::NotModified;
        }
    } else if text(modified).and_then(dates::parse_http).is_some_and(|since| changed <= since) {
        return Outcome::NotModified;
    }
    Outcome::Met
}

/// Whether `Range` applies: `If-Range` is absent, or matches the ETag or the exact modification time (RFC 9110
/// §13.1.5).
pub fn range_applies(headers: &HeaderMap, etag: &str, changed: i64) -> bool {
    let Some(value) = headers.get(IF_RANGE) else {
        return true;
    };
    let value = value.to_str().unwrap_or_default().trim();
    match dates::parse_http(value) {
        Some(at) => at == changed,
        None => !value.starts_with("W/") && bare_tag(value) == etag,
    }
}

/// Whether a list of tags (`*`, or quoted or bare tags with commas between) names `etag`.
pub fn any_tag(list: &str, etag: &str) -> bool {
    list.split(',').map(bare_tag).any(|tag| tag == "*" || tag == etag)
}

/// A tag without its quotes and its weakness.
pub fn bare_tag(tag: &str) -> &str {
    let tag = tag.trim();
    let tag = tag.strip_prefix("W/").unwrap_or(tag);
    tag.strip_prefix('"').and_then(|tag| tag.strip_suffix('"')).unwrap_or(tag)
}

#[cfg(test)]
mod tests {
    use super::*;

    const CHANGED: i64 = 784_111_777; // Sun, 06 Nov 1994 08:49:37 GMT
    const THEN: &str = "Sun, 06 Nov 1994 08:49:37 GMT";
    const BEFORE: &str = "Sun, 06 Nov 1994 08:49:36 GMT";

    fn verdict(pairs: &[(&'static str, &str)]) -> Outcome {
        let headers = pairs.iter().map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap()));
        evaluate(&READ, &headers.collect(), "abc", CHANGED)
    }

    #[test]
    fn single_conditions() {
        assert_eq!(verdict(&[]), Outcome::Met);
        assert_eq!(verdict(&[("if-match", "\"abc\"")]), Outcome::Met);
        assert_eq!(verdict(&[("if-match", "abc")]), Outcome::Met);
        assert_eq!(verdict(&[("if-match", "*")]), Outcome::Met);
        assert_eq!(verdict(&[("if-match", "\"x\", \"abc\"")]), Outcome::Met);
        assert_eq!(verdict(&[("if-match", "\"x\"")]), Outcome::Failed);
        assert_eq!(verdict(&[("if-none-match", "\"abc\"")]), Outcome::NotModified);
        assert_eq!(verdict(&[("if-none-match", "\"x\"")]), Outcome::Met);
        assert_eq!(verdict(&[("if-modified-since", THEN)]), Outcome::NotModified);
        assert_eq!(verdict(&[("if-modified-since", BEFORE)]), Outcome::Met);
        assert_eq!(verdict(&[("if-unmodified-since", THEN)]), Outcome::Met);
        assert_eq!(verdict(&[("if-unmodified-since", BEFORE)]), Outcome::Failed);
        assert_eq!(verdict(&[("if-modified-since", "yesterday")]), Outcome::Met);
    }

    #[test]
    fn a_range_is_of_the_state_that_it_names() {
        let holds = |value: &str| {
            let headers = [(IF_RANGE, value.parse().unwrap())].into_iter().collect();
            range_applies(&headers, "abc", CHANGED)
        };
        assert!(range_applies(&HeaderMap::new(), "abc", CHANGED));
        assert!(holds("\"abc\"") && holds("abc") && holds(THEN));
        assert!(!holds("\"x\"") && !holds("W/\"abc\"") && !holds(BEFORE) && !holds(""));
    }

    #[test]
    fn a_tag_outweighs_a_date() {
        assert_eq!(verdict(&[("if-match", "abc"), ("if-unmodified-since", BEFORE)]), Outcome::Met);
        assert_eq!(verdict(&[("if-none-match", "abc"), ("if-modified-since", BEFORE)]), Outcome::NotModified);
        assert_eq!(verdict(&[("if-none-match", "x"), ("if-modified-since", THEN)]), Outcome::Met);
    }
}
