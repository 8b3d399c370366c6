//! The length and digests that a request declares for its body: `Content-MD5`, and checksums in headers or trailers.

use crate::{errors, framing};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use http::HeaderMap;
use http::header::{CONTENT_LENGTH, HeaderValue};
use s3s::{S3Result, TrailingHeaders, s3_error};
use stead_objects::{Algorithm, ChecksumSpec, Verify};

/// The largest body of one request, in bytes (5 GiB).
const BODY_MAX: u64 = 5 << 30;

/// The values of `x-amz-content-sha256` that are not hashes.
const PAYLOADS: [&str; 6] = [
    "UNSIGNED-PAYLOAD",
    "STREAMING-UNSIGNED-PAYLOAD-TRAILER",
    "STREAMING-AWS4-HMAC-SHA256-PAYLOAD",
    "STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER",
    "STREAMING-AWS4-ECDSA-P256-SHA256-PAYLOAD",
    "STREAMING-AWS4-ECDSA-P256-SHA256-PAYLOAD-TRAILER",
];

/// The algorithm that a library computed a checksum by, which it sends as well.
pub const BY_SDK: &str = "x-amz-sdk-checksum-algorithm";
/// The header that requests a checksum algorithm.
pub const WANTED: &str = "x-amz-checksum-algorithm";

/// Whether the request declares a digest, which some operations require.
pub fn has_digest(headers: &HeaderMap) -> bool {
    let checksums = Algorithm::ALL.iter().map(|algorithm| algorithm.header());
    checksums.chain(["content-md5", "x-amz-trailer"]).any(|name| headers.contains_key(name))
}

/// Parses the declarations of a PUT. `trailers` provides any trailing headers after the body has ended.
///
/// # Errors
/// `InvalidDigest`, `InvalidRequest`, `MissingContentLength` or `EntityTooLarge`. Contradictory declarations are
/// rejected before the body is read.
pub fn of_put(headers: &HeaderMap, trailers: Option<TrailingHeaders>) -> S3Result<Verify> {
    let unknown_length = framing::has_unknown_length(headers);
    let content_length = (!unknown_length).then(|| length(headers)).transpose()?;
    if content_length.is_some_and(|length| length > BODY_MAX) {
        return Err(s3_error!(EntityTooLarge));
    }
    let checksum = match trailing(headers)? {
        Some(algorithm) => {
            let value = move || trailers?.take()?.get(algorithm.header())?.to_str().ok().map(str::to_owned);
            ChecksumSpec::Trailer(algorithm, Box::new(value))
        }
        None => in_headers(headers)?,
    };
    Ok(Verify {
        content_length,
        md5: md5(headers)?,
        // `s3s` verifies the hash of every other body.
        sha256: sha256(headers).filter(|_| framing::is_data_detached(headers)),
        checksum,
    })
}

/// The hash in `x-amz-content-sha256`, if it holds one.
pub fn sha256(headers: &HeaderMap) -> Option<[u8; 32]> {
    hex::FromHex::from_hex(headers.get("x-amz-content-sha256")?).ok()
}

/// The length of the body, decoded.
fn length(headers: &HeaderMap) -> S3Result<u64> {
    let decoded = headers.get("x-amz-decoded-content-length");
    let Some(value) = decoded.or_else(|| headers.get(CONTENT_LENGTH)) else {
        return Err(s3_error!(MissingContentLength));
    };
    value
        .to_str()
        .ok()
        .filter(|text| text.bytes().all(|b| b.is_ascii_digit()))
        .and_then(|text| text.parse().ok())
        .ok_or_else(|| s3_error!(InvalidArgument, "The length of the body is not a number."))
}

/// Rejects an invalid `x-amz-content-sha256`.
pub fn payload(headers: &HeaderMap) -> S3Result<()> {
    let said = headers.get("x-amz-content-sha256").map(HeaderValue::as_bytes);
    if said.is_none_or(|said| is_digest(said) || PAYLOADS.iter().any(|known| known.as_bytes() == said)) {
        return Ok(());
    }
    Err(s3_error!(
        InvalidArgument,
        "x-amz-content-sha256 must be {}, or the body's SHA-256 in lower-case hexadecimal digits.",
        PAYLOADS.join(", ")
    ))
}

/// Whether a text is 32 bytes in the only way that signatures and hashes are written.
pub fn is_digest(text: &[u8]) -> bool {
    text.len() == 64 && text.iter().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}

/// `Content-MD5`.
pub fn md5(headers: &HeaderMap) -> S3Result<Option<[u8; 16]>> {
    let Some(value) = headers.get("content-md5") else {
        return Ok(None);
    };
    let invalid = || s3_error!(InvalidDigest, "The Content-MD5 you specified is not valid.");
    let bytes = STANDARD.decode(value.as_bytes().trim_ascii()).map_err(|_| invalid())?;
    bytes.try_into().map(Some).map_err(|_| invalid())
}

/// The checksum that `x-amz-trailer` announces.
fn trailing(headers: &HeaderMap) -> S3Result<Option<Algorithm>> {
    let Some(value) = headers.get("x-amz-trailer") else {
        return Ok(None);
    };
    let name = value.to_str().unwrap_or_default().trim().to_ascii_lowercase();
    let Some(algorithm) = Algorithm::from_header(&name) else {
        return Err(s3_error!(
            InvalidRequest,
            "The value specified in the x-amz-trailer header is not supported"
        ));
    };
    if Algorithm::ALL.iter().any(|other| headers.contains_key(other.header())) {
        return Err(s3_error!(InvalidRequest, "Expecting a single x-amz-checksum- header"));
    }
    if named(headers)?.is_some_and(|named| named != algorithm) {
        return Err(s3_error!(
            BadDigest,
            "The trailing checksum does not match x-amz-sdk-checksum-algorithm."
        ));
    }
    Ok(Some(algorithm))
}

/// The checksum in a header, or the algorithm that one is to be computed by.
pub fn in_headers(headers: &HeaderMap) -> S3Result<ChecksumSpec> {
    let mut found = Algorithm::ALL.into_iter().filter(|a| headers.contains_key(a.header()));
    let named = named(headers)?;
    let Some(algorithm) = found.next() else {
        // An SDK that names its algorithm must also send the checksum.
        if headers.contains_key(BY_SDK) && named.is_some() && !headers.contains_key("x-amz-trailer") {
            return Err(s3_error!(
                InvalidRequest,
                "x-amz-sdk-checksum-algorithm specified, but no corresponding x-amz-checksum-* or x-amz-trailer headers \
                 were found."
            ));
        }
        return Ok(named.map_or(ChecksumSpec::Default, ChecksumSpec::Compute));
    };
    if found.next().is_some() {
        return Err(s3_error!(
            InvalidRequest,
            "Expecting a single x-amz-checksum- header. Multiple checksum Types are not allowed."
        ));
    }
    if named.is_some_and(|named| named != algorithm) {
        return Err(s3_error!(BadDigest, "The checksum header does not match x-amz-sdk-checksum-algorithm."));
    }
    let value = headers[algorithm.header()].to_str().unwrap_or_default().trim().to_owned();
    let right = STANDARD.decode(&value).is_ok_and(|bytes| bytes.len() == algorithm.width());
    if !right {
        return Err(s3_error!(InvalidRequest, "Value for {} header is invalid.", algorithm.header()));
    }
    Ok(ChecksumSpec::Expect(algorithm, value))
}

/// Removes the algorithm header if a part also has a checksum. UploadPart then uses only the checksum, whereas
/// PutObject requires both to agree.
pub fn prefer_checksum(headers: &mut HeaderMap) {
    let has_one = Algorithm::ALL.iter().any(|algorithm| headers.contains_key(algorithm.header()));
    if has_one {
        headers.remove(BY_SDK);
    }
}

/// The algorithm that a request names without a value.
pub fn named(headers: &HeaderMap) -> S3Result<Option<Algorithm>> {
    let names = [BY_SDK, WANTED];
    algorithm(names.iter().find_map(|name| headers.get(*name)))
}

/// The algorithm that a header's value names.
pub fn algorithm(value: Option<&HeaderValue>) -> S3Result<Option<Algorithm>> {
    let Some(value) = value else {
        return Ok(None);
    };
    let value = value.to_str().unwrap_or_default();
    if value.is_empty() {
        return Ok(None);
    }
    value.parse().map(Some).map_err(|_| {
        s3_error!(
            InvalidRequest,
            "Checksum algorithm provided is unsupported. Please try again with any of the valid types: \
             [CRC32, CRC32C, CRC64NVME, MD5, SHA1, SHA256, SHA512, XXHASH3, XXHASH64, XXHASH128]"
        )
    })
}

/// A base64 checksum of one algorithm, or the error that names its header.
pub fn value(algorithm: Algorithm, text: &str) -> S3Result<String> {
    // A composite value ends in `-N`.
    let bare = text.split('-').next().unwrap_or(text);
    match STANDARD.decode(bare) {
        Ok(bytes) if bytes.len() == algorithm.width() => Ok(text.to_owned()),
        _ => Err(errors::from_object(stead_objects::ObjectError::ChecksumText {
            algorithm,
            value: text.to_owned(),
        })),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn from(pairs: &[(&'static str, &str)]) -> HeaderMap {
        pairs.iter().map(|(n, v)| (n.parse().unwrap(), v.parse().unwrap())).collect()
    }

    fn claims(pairs: &[(&'static str, &str)]) -> Result<Verify, String> {
        of_put(&from(pairs), None).map_err(|error| error.code().as_str().to_owned())
    }

    #[test]
    fn lengths() {
        assert_eq!(claims(&[("content-length", "7")]).unwrap().content_length, Some(7));
        let chunked = [("content-length", "99"), ("x-amz-decoded-content-length", "7")];
        assert_eq!(claims(&chunked).unwrap().content_length, Some(7));
        assert_eq!(claims(&[]).unwrap_err(), "MissingContentLength");
        assert_eq!(claims(&[("content-length", "-7")]).unwrap_err(), "InvalidArgument");
        assert_eq!(claims(&[("content-length", "5368709121")]).unwrap_err(), "EntityTooLarge");
    }

    #[test]
    fn what_is_said_of_the_body_is_known() {
        let with = |said: &str| payload(&from(&[("x-amz-content-sha256", said)]));
        let digest = "0a".repeat(32);
        for good in [&*digest, "UNSIGNED-PAYLOAD", "STREAMING-AWS4-HMAC-SHA256-PAYLOAD"] {
            assert!(with(good).is_ok(), "{good}");
        }
        for bad in ["", "0a", "unsigned-payload", &digest.to_uppercase()] {
            assert_eq!(with(bad).unwrap_err().code().as_str(), "InvalidArgument", "{bad}");
        }
    }

    #[test]
    fn md5_must_be_one() {
        let with = |md5| claims(&[("content-length", "7"), ("content-md5", md5)]);
        assert!(with("1B2M2Y8AsgTpgAmY7PhCfg==").unwrap().md5.is_some());
        for bad in ["", "abc", "1B2M2Y8AsgTpgAmY7PhC"] {
            assert_eq!(with(bad).unwrap_err(), "InvalidDigest", "{bad}");
        }
    }

    #[test]
    fn a_parts_checksum_outweighs_the_algorithm_that_is_named() {
        let mut headers = from(&[("x-amz-checksum-crc32", "AAAAAA=="), (BY_SDK, "SHA256")]);
        assert!(in_headers(&headers).is_err());
        prefer_checksum(&mut headers);
        assert!(matches!(in_headers(&headers), Ok(ChecksumSpec::Expect(Algorithm::Crc32, _))));
        let mut alone = from(&[(BY_SDK, "SHA256")]);
        prefer_checksum(&mut alone);
        assert!(alone.contains_key(BY_SDK));
    }

    #[test]
    fn checksums() {
        let with = |pairs: &[(&'static str, &str)]| {
            in_headers(&from(pairs)).map_err(|e| e.code().as_str().to_owned())
        };
        assert!(matches!(with(&[]), Ok(ChecksumSpec::Default)));
        let named = [("x-amz-checksum-algorithm", "SHA256")];
        assert!(matches!(with(&named), Ok(ChecksumSpec::Compute(Algorithm::Sha256))));
        let crc = ("x-amz-checksum-crc32", "AAAAAA==");
        assert!(matches!(with(&[crc]), Ok(ChecksumSpec::Expect(Algorithm::Crc32, _))));
        assert_eq!(with(&[crc, named[0]]).unwrap_err(), "BadDigest");
        assert_eq!(with(&[(BY_SDK, "SHA256")]).unwrap_err(), "InvalidRequest");
        assert_eq!(with(&[crc, ("x-amz-checksum-crc32c", "AAAAAA==")]).unwrap_err(), "InvalidRequest");
        assert_eq!(with(&[("x-amz-checksum-crc32", "AAAA")]).unwrap_err(), "InvalidRequest");
        assert_eq!(with(&[("x-amz-sdk-checksum-algorithm", "MD4")]).unwrap_err(), "InvalidRequest");
        let length = ("content-length", "1");
        let trailer = claims(&[length, ("x-amz-trailer", "x-amz-checksum-crc32c")]).unwrap();
        assert!(matches!(trailer.checksum, ChecksumSpec::Trailer(Algorithm::Crc32c, _)));
        let other = [length, (BY_SDK, "SHA256"), ("x-amz-trailer", "x-amz-checksum-crc32c")];
        assert_eq!(claims(&other).unwrap_err(), "BadDigest");
        assert_eq!(claims(&[length, ("x-amz-trailer", "expires")]).unwrap_err(), "InvalidRequest");
        assert_eq!(
            claims(&[length, crc, ("x-amz-trailer", "x-amz-checksum-crc32")]).unwrap_err(),
            "InvalidRequest"
        );
    }
}
