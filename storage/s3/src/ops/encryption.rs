//! The default encryption of a bucket.

use super::{caller, failed};
use crate::service::S3Gateway;
use crate::{errors, sse};
use http::StatusCode;
use s3s::dto::*;
use s3s::{S3Request, S3Response, S3Result, s3_error};
use stead_objects::ENCRYPTION;

/// The stored document. Only its presence matters.
const DOCUMENT: &str = r#"{"algorithm":"AES256"}"#;
/// The document if bucket keys were requested, which have no effect without a key service.
const WITH_BUCKET_KEY: &str = r#"{"algorithm":"AES256","bucket_key":true}"#;

impl S3Gateway {
    pub(crate) async fn get_bucket_encryption(
        &self,
        request: S3Request<GetBucketEncryptionInput>,
    ) -> S3Result<S3Response<GetBucketEncryptionOutput>> {
        let bucket = &request.input.bucket;
        self.bucket(bucket)?;
        let Some(kept) = self.names()?.config(bucket, ENCRYPTION).map_err(failed)? else {
            return Err(errors::custom(
                "ServerSideEncryptionConfigurationNotFoundError",
                StatusCode::NOT_FOUND,
                "The server side encryption configuration was not found".into(),
            ));
        };
        let rule = ServerSideEncryptionRule {
            apply_server_side_encryption_by_default: Some(ServerSideEncryptionByDefault {
                kms_master_key_id: None,
                sse_algorithm: ServerSideEncryption::from_static(sse::AES256),
            }),
            bucket_key_enabled: Some(kept == WITH_BUCKET_KEY),
        };
        Ok(S3Response::new(GetBucketEncryptionOutput {
            server_side_encryption_configuration: Some(ServerSideEncryptionConfiguration {
                rules: vec![rule],
            }),
        }))
    }

    pub(crate) async fn put_bucket_encryption(
        &self,
        request: S3Request<PutBucketEncryptionInput>,
    ) -> S3Result<S3Response<PutBucketEncryptionOutput>> {
        let caller = caller(&request)?;
        let input = request.input;
        let [rule] = &input.server_side_encryption_configuration.rules[..] else {
            return Err(s3_error!(MalformedXML));
        };
        let Some(default) = &rule.apply_server_side_encryption_by_default else {
            return Err(s3_error!(MalformedXML));
        };
        sse::check_method(default.sse_algorithm.as_str())?;
        if default.kms_master_key_id.is_some() {
            return Err(s3_error!(
                InvalidArgument,
                "a KMSMasterKeyID is not applicable if the default sse algorithm is not aws:kms"
            ));
        }
        let document = match rule.bucket_key_enabled {
            Some(true) => WITH_BUCKET_KEY,
            _ => DOCUMENT,
        };
        self.objects
            .configure_bucket(&input.bucket, ENCRYPTION, Some(document.into()), caller)
            .await
            .map_err(failed)?;
        Ok(S3Response::new(PutBucketEncryptionOutput {}))
    }

    pub(crate) async fn delete_bucket_encryption(
        &self,
        request: S3Request<DeleteBucketEncryptionInput>,
    ) -> S3Result<S3Response<DeleteBucketEncryptionOutput>> {
        let caller = caller(&request)?;
        let bucket = &request.input.bucket;
        self.bucket(bucket)?;
        if self.names()?.config(bucket, ENCRYPTION).map_err(failed)?.is_some() {
            self.objects.configure_bucket(bucket, ENCRYPTION, None, caller).await.map_err(failed)?;
        }
        Ok(S3Response::with_status(DeleteBucketEncryptionOutput::default(), StatusCode::NO_CONTENT))
    }
}
