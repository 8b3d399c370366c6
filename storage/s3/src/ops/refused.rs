//! Unsupported S3 features. Reads return the documented response for an unconfigured bucket or object, and
//! writes are rejected. `docs/reference/s3.md` gives the reason for each.

use super::failed;
use crate::errors::custom;
use crate::service::S3Gateway;
use http::{HeaderValue, StatusCode};
use s3s::dto::*;
use s3s::{S3Error, S3Request, S3Response, S3Result, s3_error};
use stead_auth::access::Action;
use stead_objects::GetRequest;

fn no_configuration() -> S3Error {
    custom("NoSuchConfiguration", StatusCode::NOT_FOUND, "The specified configuration does not exist.".into())
}

/// Families of configurations that no bucket has: lists are empty, and none can be read or removed.
macro_rules! none {
    ($($name:ident: $input:ident => $output:ident, $answer:expr;)*) => {
        impl S3Gateway {
            $(pub(crate) async fn $name(&self, request: S3Request<$input>) -> S3Result<S3Response<$output>> {
                self.bucket(&request.input.bucket)?;
                $answer
            })*
        }
    };
}

/// A list of no configurations, which ends here.
macro_rules! none_of {
    ($output:ident) => {
        Ok(S3Response::new($output { is_truncated: Some(false), ..Default::default() }))
    };
}

none! {
    list_bucket_analytics_configurations:
        ListBucketAnalyticsConfigurationsInput => ListBucketAnalyticsConfigurationsOutput,
        none_of!(ListBucketAnalyticsConfigurationsOutput);
    list_bucket_intelligent_tiering_configurations:
        ListBucketIntelligentTieringConfigurationsInput => ListBucketIntelligentTieringConfigurationsOutput,
        none_of!(ListBucketIntelligentTieringConfigurationsOutput);
    list_bucket_inventory_configurations:
        ListBucketInventoryConfigurationsInput => ListBucketInventoryConfigurationsOutput,
        none_of!(ListBucketInventoryConfigurationsOutput);
    list_bucket_metrics_configurations:
        ListBucketMetricsConfigurationsInput => ListBucketMetricsConfigurationsOutput,
        none_of!(ListBucketMetricsConfigurationsOutput);
    get_bucket_analytics_configuration:
        GetBucketAnalyticsConfigurationInput => GetBucketAnalyticsConfigurationOutput, Err(no_configuration());
    get_bucket_intelligent_tiering_configuration:
        GetBucketIntelligentTieringConfigurationInput => GetBucketIntelligentTieringConfigurationOutput,
        Err(no_configuration());
    get_bucket_inventory_configuration:
        GetBucketInventoryConfigurationInput => GetBucketInventoryConfigurationOutput, Err(no_configuration());
    get_bucket_metrics_configuration:
        GetBucketMetricsConfigurationInput => GetBucketMetricsConfigurationOutput, Err(no_configuration());
    delete_bucket_analytics_configuration:
        DeleteBucketAnalyticsConfigurationInput => DeleteBucketAnalyticsConfigurationOutput,
        Err(no_configuration());
    delete_bucket_intelligent_tiering_configuration:
        DeleteBucketIntelligentTieringConfigurationInput => DeleteBucketIntelligentTieringConfigurationOutput,
        Err(no_configuration());
    delete_bucket_inventory_configuration:
        DeleteBucketInventoryConfigurationInput => DeleteBucketInventoryConfigurationOutput,
        Err(no_configuration());
    delete_bucket_metrics_configuration:
        DeleteBucketMetricsConfigurationInput => DeleteBucketMetricsConfigurationOutput, Err(no_configuration());
}

/// The configuration document that records that acceleration was suspended.
const ACCELERATION: &str = "accelerate";

impl S3Gateway {
    /// Reports no status unless acceleration was suspended.
    pub(crate) async fn get_bucket_accelerate_configuration(
        &self,
        request: S3Request<GetBucketAccelerateConfigurationInput>,
    ) -> S3Result<S3Response<GetBucketAccelerateConfigurationOutput>> {
        let bucket = &request.input.bucket;
        self.bucket(bucket)?;
        let kept = self.names()?.config(bucket, ACCELERATION).map_err(failed)?;
        Ok(S3Response::new(GetBucketAccelerateConfigurationOutput {
            status: kept.map(BucketAccelerateStatus::from),
            ..Default::default()
        }))
    }

    /// Accepts only suspending acceleration, which is always off.
    pub(crate) async fn put_bucket_accelerate_configuration(
        &self,
        request: S3Request<PutBucketAccelerateConfigurationInput>,
    ) -> S3Result<S3Response<PutBucketAccelerateConfigurationOutput>> {
        let caller = super::caller(&request)?;
        let bucket = request.input.bucket;
        self.bucket(&bucket)?;
        let status = request.input.accelerate_configuration.status;
        match status.as_ref().map(BucketAccelerateStatus::as_str) {
            Some(off @ BucketAccelerateStatus::SUSPENDED) => {
                self.objects
                    .configure_bucket(&bucket, ACCELERATION, Some(off.to_owned()), caller)
                    .await
                    .map_err(failed)?;
                Ok(S3Response::new(PutBucketAccelerateConfigurationOutput {}))
            }
            Some(BucketAccelerateStatus::ENABLED) => {
                Err(s3_error!(NotImplemented, "Transfer Acceleration is not supported."))
            }
            _ => Err(s3_error!(MalformedXML)),
        }
    }

    /// Stead has no archive classes to restore from.
    pub(crate) async fn restore_object(
        &self,
        request: S3Request<RestoreObjectInput>,
    ) -> S3Result<S3Response<RestoreObjectOutput>> {
        let caller = super::caller(&request)?;
        let input = request.input;
        let get = GetRequest {
            who: &caller.identity,
            bucket: &input.bucket,
            key: &input.key,
            version: input.version_id.as_deref(),
            at: None,
            range: None,
        };
        self.objects.head_for(&get, Action::RestoreObject, get.who).map_err(failed)?;
        Err(s3_error!(InvalidObjectState, "Restore is not allowed for the object's current storage class"))
    }

    /// Fails if the bucket's owner is not the one that the request expects.
    pub(crate) fn check_expected_owner(&self, bucket: &str, expected: Option<&HeaderValue>) -> S3Result<()> {
        let Some(expected) = expected else {
            return Ok(());
        };
        let Some(record) = self.names()?.bucket(bucket).map_err(failed)? else {
            return Ok(()); // which is said by the operation
        };
        let users = self.context().access().users().map_err(failed)?;
        let owner = record.owner_id.as_deref().unwrap_or_else(|| users.administrator());
        if expected == owner { Ok(()) } else { Err(s3_error!(AccessDenied, "Access Denied")) }
    }
}
