//! Unsupported configurations that clients probe for. Reads respond as AWS does for a bucket without one, and writes
//! return the default `NotImplemented` of `s3s`.

use crate::errors::custom;
use crate::service::S3Gateway;
use http::StatusCode;
use s3s::dto::*;
use s3s::{S3Error, S3Request, S3Response, S3Result};

fn not_found(code: &'static str, message: &str) -> S3Error {
    custom(code, StatusCode::NOT_FOUND, message.to_owned())
}

/// Operations that return a fixed error for an existing bucket.
macro_rules! absent {
    ($($name:ident: $input:ident => $output:ident, $error:expr;)*) => {
        impl S3Gateway {
            $(pub(crate) async fn $name(&self, request: S3Request<$input>) -> S3Result<S3Response<$output>> {
                self.bucket(&request.input.bucket)?;
                Err($error)
            })*
        }
    };
}

absent! {
    get_bucket_replication: GetBucketReplicationInput => GetBucketReplicationOutput,
        not_found("ReplicationConfigurationNotFoundError", "The replication configuration was not found");
}

/// Operations that return an empty result for an existing bucket.
macro_rules! empty {
    ($($name:ident: $input:ident => $output:ident, $status:ident;)*) => {
        impl S3Gateway {
            $(pub(crate) async fn $name(&self, request: S3Request<$input>) -> S3Result<S3Response<$output>> {
                self.bucket(&request.input.bucket)?;
                Ok(S3Response::with_status($output::default(), StatusCode::$status))
            })*
        }
    };
}

empty! {
    delete_bucket_replication: DeleteBucketReplicationInput => DeleteBucketReplicationOutput, NO_CONTENT;
}
