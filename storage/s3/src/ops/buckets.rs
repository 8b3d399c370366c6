//! Buckets: list, create, head, delete, location, versioning.

use super::creation::region_of;
use super::{caller, failed, small, when};
use crate::acl;
use crate::service::S3Gateway;
use crate::token;
use s3s::dto::*;
use s3s::{S3Request, S3Response, S3Result, s3_error};
use stead_event::body::Versioning;

impl S3Gateway {
    pub(crate) async fn list_buckets(
        &self,
        request: S3Request<ListBucketsInput>,
    ) -> S3Result<S3Response<ListBucketsOutput>> {
        let identity = caller(&request)?.identity;
        let input = request.input;
        let prefix = input.prefix.clone().unwrap_or_default();
        // An empty token begins at the beginning: the reference gives it no least length.
        let token = input.continuation_token.as_deref().filter(|token| !token.is_empty());
        let after = token.map(token::read).transpose()?;
        let wanted_region = input.bucket_region.as_deref().filter(|region| !region.is_empty());
        // The region is reported only if the request uses one of the newer parameters.
        let says_region = input.max_buckets.is_some()
            || input.prefix.is_some()
            || token.is_some()
            || wanted_region.is_some();
        let max = match input.max_buckets {
            None => 10_000,
            Some(max) => {
                usize::try_from(max).ok().filter(|max| (1..=10_000).contains(max)).ok_or_else(|| {
                    s3_error!(InvalidArgument, "Argument max-buckets must be an integer between 1 and 10000")
                })?
            }
        };
        let mut found = self.objects.list_buckets(&identity).map_err(failed)?;
        found
            .retain(|(name, _)| name.starts_with(&prefix) && after.as_ref().is_none_or(|after| name > after));
        let mut buckets = Vec::new();
        for (name, record) in found {
            let region = match says_region {
                true => Some(region_of(self.place(&name)?)),
                false => None,
            };
            if wanted_region.is_none_or(|wanted| region.as_deref() == Some(wanted)) {
                buckets.push(Bucket {
                    bucket_region: region,
                    creation_date: Some(when(record.created)),
                    name: Some(name),
                });
            }
            if buckets.len() > max {
                break;
            }
        }
        let more = buckets.len() > max;
        buckets.truncate(max);
        let last = buckets.last().and_then(|bucket| bucket.name.as_deref());
        let next = last.filter(|_| more).map(token::write);
        Ok(S3Response::new(ListBucketsOutput {
            buckets: Some(buckets),
            continuation_token: next,
            owner: Some(acl::owner(&identity.canonical_id, &*self.users()?)),
            prefix: input.prefix,
        }))
    }

    pub(crate) async fn head_bucket(
        &self,
        request: S3Request<HeadBucketInput>,
    ) -> S3Result<S3Response<HeadBucketOutput>> {
        Ok(S3Response::new(HeadBucketOutput {
            access_point_alias: Some(false),
            bucket_region: Some(self.region(&request.input.bucket)?),
            ..Default::default()
        }))
    }

    /// The region of an existing bucket.
    pub(crate) fn region(&self, bucket: &str) -> S3Result<String> {
        self.bucket(bucket)?;
        Ok(region_of(self.place(bucket)?))
    }

    pub(crate) async fn delete_bucket(
        &self,
        request: S3Request<DeleteBucketInput>,
    ) -> S3Result<S3Response<DeleteBucketOutput>> {
        let caller = caller(&request)?;
        self.objects.delete_bucket(&request.input.bucket, caller).await.map_err(failed)?;
        Ok(S3Response::with_status(DeleteBucketOutput {}, http::StatusCode::NO_CONTENT))
    }

    pub(crate) async fn get_bucket_location(
        &self,
        request: S3Request<GetBucketLocationInput>,
    ) -> S3Result<S3Response<GetBucketLocationOutput>> {
        self.bucket(&request.input.bucket)?;
        let location = self.place(&request.input.bucket)?;
        // S3 reports no location constraint for `us-east-1`.
        let location_constraint = (location != "us-east-1").then(|| BucketLocationConstraint::from(location));
        Ok(S3Response::new(GetBucketLocationOutput { location_constraint }))
    }

    pub(crate) async fn get_bucket_versioning(
        &self,
        request: S3Request<GetBucketVersioningInput>,
    ) -> S3Result<S3Response<GetBucketVersioningOutput>> {
        let status = match self.bucket(&request.input.bucket)?.versioning {
            Versioning::Off => None,
            Versioning::Enabled => Some(BucketVersioningStatus::ENABLED),
            Versioning::Suspended => Some(BucketVersioningStatus::SUSPENDED),
        };
        let status = status.map(BucketVersioningStatus::from_static);
        Ok(S3Response::new(GetBucketVersioningOutput { status, ..Default::default() }))
    }

    pub(crate) async fn put_bucket_versioning(
        &self,
        request: S3Request<PutBucketVersioningInput>,
    ) -> S3Result<S3Response<PutBucketVersioningOutput>> {
        let caller = caller(&request)?;
        let PutBucketVersioningInput { bucket, versioning_configuration: wanted, .. } = request.input;
        match wanted.mfa_delete.as_ref().map(MFADelete::as_str) {
            None | Some(MFADelete::DISABLED) => {}
            Some(MFADelete::ENABLED) => {
                return Err(s3_error!(NotImplemented, "MFA delete is not implemented."));
            }
            Some(_) => return Err(s3_error!(MalformedXML)),
        }
        let state = match wanted.status.as_ref().map(BucketVersioningStatus::as_str) {
            Some(BucketVersioningStatus::ENABLED) => Versioning::Enabled,
            Some(BucketVersioningStatus::SUSPENDED) => Versioning::Suspended,
            Some(_) => return Err(s3_error!(MalformedXML)),
            None => {
                return Err(s3_error!(
                    IllegalVersioningConfigurationException,
                    "The Versioning element must be specified"
                ));
            }
        };
        self.objects.set_versioning(&bucket, state, caller).await.map_err(failed)?;
        Ok(S3Response::new(PutBucketVersioningOutput {}))
    }
}

/// Parses the limit of a listing, and caps it at 1,000 as S3 does.
pub(crate) fn limit(name: &str, asked: Option<i32>) -> S3Result<(usize, i32)> {
    let max = usize::try_from(asked.unwrap_or(1000))
        .map_err(|_| {
            s3_error!(InvalidArgument, "Argument {name} must be an integer between 0 and 2147483647")
        })?
        .min(1000);
    Ok((max, small(max)))
}
