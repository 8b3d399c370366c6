//! Translates [short paths](stead_auth::access::ShortPath) in the operations that `s3s` parses, and in errors. The object
//! service translates listings.

use crate::errors;
use crate::xml::printable;
use http::Response;
use s3s::Body;
use s3s::dto::*;
use std::any::Any;
use stead_auth::Identity;

/// Replaces the keys of an operation's input with real ones. Returns the key as the client sent it.
pub fn expand(who: &Identity, input: &mut dyn Any) -> Option<String> {
    macro_rules! expand_sources {
        ($($input:ty),*) => {$(
            if let Some(input) = input.downcast_mut::<$input>()
                && let CopySource::Bucket { bucket, key, .. } = &mut input.copy_source
            {
                *key = who.real_key(bucket, key).into_owned().into();
            }
        )*};
    }
    expand_sources!(CopyObjectInput, UploadPartCopyInput);

    macro_rules! expand_keys {
        ($($input:ty,)*) => {$(
            if let Some(input) = input.downcast_mut::<$input>() {
                let real = who.real_key(&input.bucket, &input.key).into_owned();
                return Some(std::mem::replace(&mut input.key, real));
            }
        )*};
    }
    expand_keys!(
        AbortMultipartUploadInput,
        CompleteMultipartUploadInput,
        CopyObjectInput,
        CreateMultipartUploadInput,
        DeleteObjectInput,
        DeleteObjectTaggingInput,
        GetObjectAclInput,
        GetObjectLegalHoldInput,
        GetObjectRetentionInput,
        GetObjectTaggingInput,
        ListPartsInput,
        PutObjectAclInput,
        PutObjectLegalHoldInput,
        PutObjectRetentionInput,
        PutObjectTaggingInput,
        RestoreObjectInput,
        UploadPartCopyInput,
    );
    None
}

/// Makes an operation's output repeat the key that the client sent.
pub fn echo(output: &mut dyn Any, key: &str) {
    macro_rules! echo_keys {
        ($($output:ty),*) => {$(
            if let Some(output) = output.downcast_mut::<$output>() {
                output.key = Some(printable(key));
            }
        )*};
    }
    echo_keys!(CompleteMultipartUploadOutput, CreateMultipartUploadOutput, ListPartsOutput);
}

/// Shortens the paths in a rendered error.
pub fn shorten_error(who: Option<&Identity>, answer: Response<Body>) -> Response<Body> {
    let is_error = answer.status().is_client_error() || answer.status().is_server_error();
    let Some(who) = who.filter(|who| is_error && !who.short_paths().is_empty()) else {
        return answer;
    };

    answer.map(|body| match body.bytes().filter(|text| !text.is_empty()) {
        Some(text) => Body::from(who.shown_message(&String::from_utf8_lossy(&text), errors::escape)),
        None => body,
    })
}
