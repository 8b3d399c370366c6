//! Authorization for routes of the form `/api/v1/NAME/{bucket}[/{*key}]`.

use crate::ApiError;
use crate::listing::truth;
use http::request::Parts;
use percent_encoding::percent_decode_str;
use stead_auth::access::Action;
use stead_module::api::{Authorizer, query_value};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Rule {
    /// The caller needs permission for the action.
    Action(Action),
    /// The caller must own the bucket, and no policy may deny the action.
    History(Action),
}

pub(super) fn create_bucket(request: &Parts) -> Result<(), ApiError> {
    check(request, |_, _| Rule::Action(Action::CreateBucket))
}

pub(super) fn delete_bucket(request: &Parts) -> Result<(), ApiError> {
    check(request, |_, _| Rule::Action(Action::DeleteBucket))
}

pub(super) fn put_object(request: &Parts) -> Result<(), ApiError> {
    check(request, |_, _| Rule::Action(Action::PutObject))
}

pub(super) fn delete_object(request: &Parts) -> Result<(), ApiError> {
    check(request, |_, _| Rule::Action(Action::DeleteObject))
}

pub(super) fn history(request: &Parts) -> Result<(), ApiError> {
    check(request, |has_key, _| history_rule(has_key))
}

pub(super) fn read(request: &Parts) -> Result<(), ApiError> {
    check(request, read_rule)
}

fn history_rule(has_key: bool) -> Rule {
    Rule::History(if has_key {
        Action::GetObjectVersion
    } else {
        Action::ListBucketVersions
    })
}

fn read_rule(has_key: bool, query: &str) -> Rule {
    if query_value(query, "at").is_some() {
        history_rule(has_key)
    } else if has_key {
        Rule::Action(Action::GetObject)
    } else if query_value(query, "versions").is_some_and(|flag| truth(&flag)) {
        Rule::Action(Action::ListBucketVersions)
    } else {
        Rule::Action(Action::ListBucket)
    }
}

fn check(request: &Parts, rule: fn(bool, &str) -> Rule) -> Result<(), ApiError> {
    let may = request.extensions.get::<Authorizer>();
    let may = may.ok_or_else(|| ApiError::internal("the request was not authenticated"))?;
    let query = request.uri.query().unwrap_or_default();
    let path = request.uri.path().strip_prefix("/api/v1/").unwrap_or_default();
    let mut segments = path
        .splitn(3, '/')
        .skip(1)
        .map(|text| percent_decode_str(text).decode_utf8_lossy());
    let (bucket, key) = (segments.next().unwrap_or_default(), segments.next());
    match (rule(key.is_some(), query), key.as_deref()) {
        (Rule::Action(action), Some(key)) => {
            may.object(action, &bucket, key, query_value(query, "version").as_deref())
        }
        (Rule::Action(action), None) => may.bucket(action, &bucket),
        (Rule::History(action), key) => may.past(action, &bucket, key),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn point_in_time_reads_need_access_to_history() {
        assert_eq!(read_rule(true, ""), Rule::Action(Action::GetObject));
        assert_eq!(read_rule(true, "at=3"), Rule::History(Action::GetObjectVersion));
        assert_eq!(
            read_rule(false, "%61t=3"),
            Rule::History(Action::ListBucketVersions)
        );
    }
}
