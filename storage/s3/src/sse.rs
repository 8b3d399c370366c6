//! The headers of server-side encryption.
//!
//! SSE-S3 uses the node's key, and SSE-C a key from each request. SSE-KMS is rejected, because there is no key service.

use crate::errors;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use http::HeaderMap;
use http::header::{HeaderName, HeaderValue};
use md5::{Digest as _, Md5};
use s3s::{S3Error, S3ErrorCode, S3Result, s3_error};
use stead_event::Via;
use stead_event::body::KeyHolder;
use stead_net::listen::is_secure;
use stead_objects::{CustomerKey, EncryptionMode, ObjectError, ReadContext};
use subtle::ConstantTimeEq;

/// The header of encryption with server-managed keys.
pub const ENCRYPTION: HeaderName = HeaderName::from_static("x-amz-server-side-encryption");
const KMS_KEY: HeaderName = HeaderName::from_static("x-amz-server-side-encryption-aws-kms-key-id");
const KMS_CONTEXT: HeaderName = HeaderName::from_static("x-amz-server-side-encryption-context");
/// The only algorithm.
pub const AES256: &str = "AES256";

/// A trio of headers that bring a key.
pub struct CustomerKeyHeaders {
    algorithm: HeaderName,
    key: HeaderName,
    md5: HeaderName,
}

/// The key of the object that a request is about.
pub const OBJECT: CustomerKeyHeaders = CustomerKeyHeaders {
    algorithm: HeaderName::from_static("x-amz-server-side-encryption-customer-algorithm"),
    key: HeaderName::from_static("x-amz-server-side-encryption-customer-key"),
    md5: HeaderName::from_static("x-amz-server-side-encryption-customer-key-md5"),
};

/// The key of the object that is copied from.
pub const SOURCE: CustomerKeyHeaders = CustomerKeyHeaders {
    algorithm: HeaderName::from_static("x-amz-copy-source-server-side-encryption-customer-algorithm"),
    key: HeaderName::from_static("x-amz-copy-source-server-side-encryption-customer-key"),
    md5: HeaderName::from_static("x-amz-copy-source-server-side-encryption-customer-key-md5"),
};

fn invalid(text: &'static str) -> S3Error {
    S3Error::with_message(S3ErrorCode::InvalidArgument, text)
}

/// Refuses a request that has a customer key, if the client may not send secrets over its connection.
pub fn check_transport(context: &ReadContext, via: &Via, headers: &HeaderMap) -> S3Result<()> {
    if !headers.contains_key(&OBJECT.key) && !headers.contains_key(&SOURCE.key) {
        return Ok(());
    }

    context.plaintext().check(via, is_secure(headers)).map_err(crate::errors::from_object)
}

impl CustomerKeyHeaders {
    /// Parses the customer key of a request.
    pub fn read(&self, headers: &HeaderMap) -> S3Result<Option<CustomerKey>> {
        let [algorithm, key, md5] = [&self.algorithm, &self.key, &self.md5].map(|name| headers.get(name));
        if algorithm.is_none() && key.is_none() && md5.is_none() {
            return Ok(None);
        }
        let Some(algorithm) = algorithm else {
            return Err(invalid(
                "Requests specifying Server Side Encryption with Customer provided keys must provide a valid \
                 encryption algorithm.",
            ));
        };
        if algorithm.as_bytes() != AES256.as_bytes() {
            return Err(errors::custom(
                "InvalidEncryptionAlgorithmError",
                http::StatusCode::BAD_REQUEST,
                "The encryption request you specified is not valid. The valid value is AES256.".into(),
            ));
        }
        let Some(key) = key else {
            return Err(invalid(
                "Requests specifying Server Side Encryption with Customer provided keys must provide an \
                 appropriate secret key.",
            ));
        };
        let Some(md5) = md5 else {
            return Err(invalid(
                "Requests specifying Server Side Encryption with Customer provided keys must provide the client \
                 calculated MD5 of the secret key.",
            ));
        };
        let bytes: Option<[u8; 32]> = BASE64.decode(key.as_bytes()).ok().and_then(|key| key.try_into().ok());
        let Some(bytes) = bytes else {
            return Err(invalid("The secret key was invalid for the specified algorithm."));
        };
        let found = BASE64.encode(Md5::digest(bytes));
        if !bool::from(found.as_bytes().ct_eq(md5.as_bytes())) {
            return Err(invalid(
                "The calculated MD5 hash of the key did not match the hash that was provided.",
            ));
        }
        Ok(Some(CustomerKey::new(bytes)))
    }
}

/// The requested encryption of a new object.
pub fn requested(headers: &HeaderMap) -> S3Result<EncryptionMode> {
    let customer = OBJECT.read(headers)?;
    let method = headers.get(&ENCRYPTION).map(HeaderValue::as_bytes);
    let of_kms = [KMS_KEY, KMS_CONTEXT].iter().any(|name| headers.contains_key(name));
    if of_kms && !method.is_some_and(|method| method.starts_with(b"aws:kms")) {
        return Err(invalid(
            "Server Side Encryption with AWS KMS managed key requires HTTP header x-amz-server-side-encryption : aws:kms",
        ));
    }
    match (headers.get(&ENCRYPTION), customer) {
        (None, None) => Ok(EncryptionMode::BucketDefault),
        (None, Some(key)) => Ok(EncryptionMode::Customer(key)),
        (Some(_), Some(_)) => Err(invalid(
            "Server Side Encryption with Customer provided key is incompatible with the encryption method specified",
        )),
        (Some(method), None) => {
            check_method(method.to_str().unwrap_or_default())?;
            Ok(EncryptionMode::Node)
        }
    }
}

/// Rejects an unsupported encryption method.
pub fn check_method(method: &str) -> S3Result<()> {
    match method {
        AES256 => Ok(()),
        "aws:kms" | "aws:kms:dsse" => {
            Err(s3_error!(NotImplemented, "KMS is not supported: use AES256 or customer-provided keys."))
        }
        _ => Err(invalid("The encryption method specified is not supported")),
    }
}

/// The customer key of a read, which must not name an encryption method.
pub fn of_read(headers: &HeaderMap) -> S3Result<Option<CustomerKey>> {
    if headers.contains_key(&ENCRYPTION) {
        return Err(invalid("x-amz-server-side-encryption header is not supported for this operation."));
    }
    OBJECT.read(headers)
}

/// Adds an object's encryption to a response. The SSE-C headers echo the request's.
pub fn answer(answer: &mut HeaderMap, holder: Option<KeyHolder>, request: &HeaderMap) {
    match holder {
        None => {}
        Some(KeyHolder::Node) => {
            answer.insert(ENCRYPTION, HeaderValue::from_static(AES256));
        }
        Some(KeyHolder::Customer) => {
            answer.insert(OBJECT.algorithm, HeaderValue::from_static(AES256));
            if let Some(md5) = request.get(&OBJECT.md5) {
                answer.insert(OBJECT.md5, md5.clone());
            }
        }
    }
}

/// Converts the error of a part whose key differs from its upload's.
pub fn of_part(error: ObjectError) -> S3Error {
    match error {
        ObjectError::CustomerKeyRequired => s3_error!(
            InvalidRequest,
            "The multipart upload initiate requested encryption. Subsequent part requests must include the \
             appropriate encryption parameters."
        ),
        ObjectError::WrongKey => s3_error!(
            InvalidRequest,
            "The provided encryption parameters did not match the ones used originally."
        ),
        error => errors::from_object(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(pairs: &[(&HeaderName, &str)]) -> HeaderMap {
        let pair = |(name, value): &(&HeaderName, &str)| ((*name).clone(), value.parse().unwrap());
        pairs.iter().map(pair).collect()
    }

    #[test]
    fn a_key_is_taken_whole_or_not_at_all() {
        let key = BASE64.encode([7; 32]);
        let md5 = BASE64.encode(Md5::digest([7; 32]));
        let CustomerKeyHeaders { algorithm, key: k, md5: m } = &OBJECT;
        let code = |pairs: &[(&HeaderName, &str)]| match requested(&headers(pairs)) {
            Ok(_) => "ok".to_owned(),
            Err(error) => error.code().as_str().to_owned(),
        };
        assert_eq!(code(&[(algorithm, AES256), (k, &key), (m, &md5)]), "ok");
        assert_eq!(code(&[(k, &key), (m, &md5)]), "InvalidArgument");
        assert_eq!(code(&[(algorithm, AES256), (m, &md5)]), "InvalidArgument");
        assert_eq!(code(&[(algorithm, AES256), (k, &key)]), "InvalidArgument");
        assert_eq!(code(&[(algorithm, AES256), (k, "AAAA"), (m, &md5)]), "InvalidArgument");
        assert_eq!(code(&[(algorithm, AES256), (k, &key), (m, "AAAA")]), "InvalidArgument");
        assert_eq!(code(&[(algorithm, "AES128"), (k, &key), (m, &md5)]), "InvalidEncryptionAlgorithmError");
        let both = [(algorithm, AES256), (k, &key), (m, &md5), (&ENCRYPTION, AES256)];
        assert_eq!(code(&both), "InvalidArgument");
    }

    #[test]
    fn a_method_is_there_or_refused() {
        assert!(matches!(requested(&headers(&[(&ENCRYPTION, AES256)])), Ok(EncryptionMode::Node)));
        assert!(matches!(requested(&HeaderMap::new()), Ok(EncryptionMode::BucketDefault)));
        let code = |method| check_method(method).unwrap_err().code().as_str().to_owned();
        assert_eq!(code("aws:kms"), "NotImplemented");
        assert_eq!(code("aes256"), "InvalidArgument");
        assert!(of_read(&headers(&[(&ENCRYPTION, AES256)])).is_err());
    }
}
