//! The Requester Pays configuration.

use super::{caller, failed};
use crate::service::S3Gateway;
use s3s::dto::*;
use s3s::{S3Request, S3Response, S3Result, s3_error};
use stead_auth::access::document;

impl S3Gateway {
    pub(crate) async fn get_bucket_request_payment(
        &self,
        request: S3Request<GetBucketRequestPaymentInput>,
    ) -> S3Result<S3Response<GetBucketRequestPaymentOutput>> {
        let payer = match self.access_of(&request.input.bucket)?.requester_pays {
            true => Payer::REQUESTER,
            false => Payer::BUCKET_OWNER,
        };
        let payer = Some(Payer::from_static(payer));
        Ok(S3Response::new(GetBucketRequestPaymentOutput { payer }))
    }

    pub(crate) async fn put_bucket_request_payment(
        &self,
        request: S3Request<PutBucketRequestPaymentInput>,
    ) -> S3Result<S3Response<PutBucketRequestPaymentOutput>> {
        let caller = caller(&request)?;
        let payer = request.input.request_payment_configuration.payer;
        let kept = match payer.as_str() {
            Payer::BUCKET_OWNER => None,
            Payer::REQUESTER => Some(Payer::REQUESTER.to_owned()),
            _ => return Err(s3_error!(MalformedXML)),
        };
        self.objects
            .configure_bucket(&request.input.bucket, document::REQUEST_PAYMENT, kept, caller)
            .await
            .map_err(failed)?;
        Ok(S3Response::new(PutBucketRequestPaymentOutput::default()))
    }
}
