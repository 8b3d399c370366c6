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
    /// The caller needs access to the past states of the key. Without a key, this is `History`.
    States,
    /// Like `States`, but a caller who may only read the object or list the prefix also passes.
    /// The handler must filter what it returns.
    Filtered,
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

pub(super) fn filtered_history(request: &Parts) -> Result<(), ApiError> {
    check(request, |_, _| Rule::Filtered)
}

pub(super) fn read(request: &Parts) -> Result<(), ApiError> {
    check(request, read_rule)
}

fn history_rule(has_key: bool) -> Rule {
    Rule::History(if has_key { Action::GetObjectVersion } else { Action::ListBucketVersions })
}

fn read_rule(has_key: bool, query: &str) -> Rule {
    if query_value(query, "at").is_some() {
        Rule::States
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
    let mut segments = path.splitn(3, '/').skip(1).map(|text| percent_decode_str(text).decode_utf8_lossy());
    let (bucket, key) = (segments.next().unwrap_or_default(), segments.next());
    let prefix = || query_value(query, "prefix").unwrap_or_default();
    match (rule(key.is_some(), query), key.as_deref()) {
        (Rule::Action(action), Some(key)) => {
            may.object(action, &bucket, key, query_value(query, "version").as_deref())
        }
        (Rule::Action(Action::ListBucket), None) if may.lists_only_folders(&bucket, &prefix()) => Ok(()),
        (Rule::Action(action), None) => may.bucket(action, &bucket),
        (Rule::States, Some(key)) => may.past_states(&bucket, key),
        (Rule::Filtered, Some(key)) => may.past_states(&bucket, key).or_else(|denial| match query {
            "" if !may.owns(&bucket) => may.object(Action::GetObject, &bucket, key, None),
            _ => Err(denial),
        }),
        (Rule::Filtered, None)
            if (!prefix().is_empty() || may.has_received(&bucket)) && !may.owns(&bucket) =>
        {
            may.list(&bucket, &prefix(), false)
        }
        (Rule::States | Rule::Filtered, None) => may.history(Action::ListBucketVersions, &bucket, None),
        (Rule::History(action), key) => may.history(action, &bucket, key),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn point_in_time_reads_need_access_to_history() {
        assert_eq!(read_rule(true, ""), Rule::Action(Action::GetObject));
        assert_eq!(read_rule(true, "at=3"), Rule::States);
        assert_eq!(read_rule(false, "%61t=3"), Rule::States);
    }
}
