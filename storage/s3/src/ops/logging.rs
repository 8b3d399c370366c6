//! A bucket's server access logging, as documents.

use super::{caller, failed};
use crate::logging::{DOCUMENT, Logging, bad_target};
use crate::service::S3Gateway;
use s3s::dto::*;
use s3s::{S3Request, S3Response, S3Result, s3_error};
use stead_auth::Identity;
use stead_objects::ObjectError;

impl S3Gateway {
    pub(crate) async fn get_bucket_logging(
        &self,
        request: S3Request<GetBucketLoggingInput>,
    ) -> S3Result<S3Response<GetBucketLoggingOutput>> {
        let bucket = &request.input.bucket;
        self.bucket(bucket)?;
        let kept = self.names()?.config(bucket, DOCUMENT).map_err(failed)?;
        let logging: Option<Logging> = kept
            .map(|kept| serde_json::from_str(&kept))
            .transpose()
            .map_err(|error| s3_error!(InternalError, "the logging of {bucket} cannot be read: {error}"))?;
        let users = self.users()?;
        Ok(S3Response::new(GetBucketLoggingOutput {
            logging_enabled: logging.map(|logging| logging.to_s3(&users)),
        }))
    }

    pub(crate) async fn put_bucket_logging(
        &self,
        request: S3Request<PutBucketLoggingInput>,
    ) -> S3Result<S3Response<PutBucketLoggingOutput>> {
        let caller = caller(&request)?;
        let PutBucketLoggingInput { bucket, bucket_logging_status: status, .. } = request.input;
        self.bucket(&bucket)?;
        let kept = match status.logging_enabled {
            Some(document) => {
                let logging = Logging::from_s3(document, &*self.users()?)?;
                self.check_target(&caller.identity, &bucket, &logging)?;
                Some(serde_json::to_string(&logging).map_err(|error| s3_error!(InternalError, "{error}"))?)
            }
            None => None,
        };
        self.objects.configure_bucket(&bucket, DOCUMENT, kept, caller).await.map_err(failed)?;
        Ok(S3Response::new(PutBucketLoggingOutput::default()))
    }

    /// The target must exist and have the same owner as the source. The caller must be that owner or have a key for the
    /// target, because the node writes there with its own identity.
    fn check_target(&self, who: &Identity, bucket: &str, logging: &Logging) -> S3Result<()> {
        let source = self.access_of(bucket)?;
        let target = match self.context().access().existing(&logging.target) {
            Ok(target) => target,
            Err(ObjectError::NoSuchBucket(_)) => return Err(bad_target("does not exist")),
            Err(error) => return Err(failed(error)),
        };
        if target.owner != source.owner {
            return Err(bad_target("is not owned by you"));
        }
        self.context().access().check_owner(who, &logging.target).map_err(failed)?;
        if target.requester_pays {
            return Err(bad_target("must not have Requester Pays enabled"));
        }
        let locks = self.objects.lock_config(&logging.target).map_err(failed)?;
        if locks.is_some_and(|locks| locks.default.is_some()) {
            return Err(bad_target("must not have a default Object Lock retention"));
        }
        if !logging.grants.is_empty() && !target.effective_ownership().has_acls() {
            return Err(failed(ObjectError::AclsDisabled(logging.target.clone())));
        }
        Ok(())
    }
}
