//! Validates the time of a request that has a Version 4 `Authorization` header.
//!
//! `s3s` reads only `x-amz-date`, and its errors differ from AWS's. This module falls back to `Date`, and reports an
//! invalid or skewed time before the signature is computed.

use crate::{dates, gate};
use http::HeaderMap;
use http::header::{AUTHORIZATION, DATE, HeaderName, HeaderValue};
use s3s::{S3Result, s3_error};
use stead_auth::sigv4;
use stead_auth::sigv4::MAX_SKEW;
use stead_event::Timestamp;

const X_AMZ_DATE: HeaderName = HeaderName::from_static("x-amz-date");

/// An empty `Authorization` header means an anonymous request.
pub fn remove_empty_authorization(headers: &mut HeaderMap) {
    let mut values = headers.get_all(AUTHORIZATION).iter().peekable();
    if values.peek().is_some() && values.all(|value| value.as_bytes().trim_ascii().is_empty()) {
        headers.remove(AUTHORIZATION);
    }
}

/// Checks the signing time against `now`, and derives a missing `x-amz-date` from `Date`. Other requests are accepted.
///
/// # Errors
/// `AccessDenied` without a valid time, `RequestTimeTooSkewed` beyond 15 minutes, or `AuthorizationHeaderMalformed` if
/// the credential is for another day.
pub fn settle(headers: &mut HeaderMap, now: Timestamp) -> S3Result<()> {
    let version_4 = |value: &HeaderValue| value.as_bytes().starts_with(b"AWS4-");
    if !headers.get(AUTHORIZATION).is_some_and(version_4) {
        return Ok(());
    }
    let at = signed_at(headers).ok_or_else(|| {
        s3_error!(AccessDenied, "AWS authentication requires a valid Date or x-amz-date header")
    })?;
    if (now.as_secs() - at.as_secs()).unsigned_abs() > MAX_SKEW.as_secs() {
        return Err(s3_error!(RequestTimeTooSkewed));
    }
    if !headers.contains_key(X_AMZ_DATE) {
        let value = HeaderValue::try_from(sigv4::format_date(at));
        headers.insert(X_AMZ_DATE, value.map_err(|_| s3_error!(AccessDenied))?);
    }
    let is_of = |day: &str| headers[X_AMZ_DATE].as_bytes().starts_with(day.as_bytes());
    if scope_day(headers).is_some_and(|day| !is_of(day)) {
        return Err(s3_error!(
            AuthorizationHeaderMalformed,
            "The authorization header is malformed; the Credential date does not match the request date."
        ));
    }
    Ok(())
}

/// The day in the scope of the credential: `AK/20260101/us-east-1/s3/aws4_request`.
fn scope_day(headers: &HeaderMap) -> Option<&str> {
    let (_, rest) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once("Credential=")?;
    let (day, _) = gate::scope(rest.split(',').next()?)?;
    Some(day)
}

fn signed_at(headers: &HeaderMap) -> Option<Timestamp> {
    if let Some(value) = headers.get(X_AMZ_DATE) {
        return sigv4::parse_date(value.to_str().ok()?);
    }
    let text = headers.get(DATE)?.to_str().ok()?.trim();
    // botocore writes a numeric zone, as in RFC 2822.
    let gmt = ["-0000", "+0000"].iter().find_map(|zone| text.strip_suffix(zone));
    let http = gmt.map_or_else(|| text.to_owned(), |start| format!("{start}GMT"));
    let from_http = || dates::parse_http(&http).map(|secs| Timestamp::default().plus_secs(secs));
    sigv4::parse_date(text).or_else(from_http)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settled(pairs: &[(&'static str, &'static str)]) -> Result<String, String> {
        let mut headers = HeaderMap::new();
        for (name, value) in pairs {
            headers.append(*name, HeaderValue::from_static(value));
        }
        remove_empty_authorization(&mut headers);
        let now = sigv4::parse_date("20260101T000000Z").unwrap();
        settle(&mut headers, now).map_err(|error| error.code().as_str().to_owned())?;
        let date = headers.get(X_AMZ_DATE).map(|value| value.to_str().unwrap());
        Ok(date.unwrap_or_default().to_owned())
    }

    #[test]
    fn the_time_of_signing() {
        let signed = ("authorization", "AWS4-HMAC-SHA256 x");
        let at = |name, value| settled(&[signed, (name, value)]);
        assert_eq!(at("x-amz-date", "20260101T001000Z").unwrap(), "20260101T001000Z");
        assert_eq!(at("date", "Thu, 01 Jan 2026 00:05:00 GMT").unwrap(), "20260101T000500Z");
        assert_eq!(at("date", "20260101T000500Z").unwrap(), "20260101T000500Z");
        let mail = at("date", "Thu, 01 Jan 2026 00:05:00 -0000");
        assert_eq!(mail.unwrap(), "20260101T000500Z");
        for wrong in ["", "Bad Date", "Thu, 01 Jan 2026 00:05:00 GMT"] {
            assert_eq!(at("x-amz-date", wrong).unwrap_err(), "AccessDenied");
        }
        for far in ["20260101T002000Z", "19500101T000000Z", "99990101T000000Z"] {
            assert_eq!(at("x-amz-date", far).unwrap_err(), "RequestTimeTooSkewed");
        }
        let scoped =
            "AWS4-HMAC-SHA256 Credential=AK/20260101/r/s3/aws4_request, SignedHeaders=host, Signature=0";
        let at = |date| settled(&[("authorization", scoped), ("x-amz-date", date)]);
        assert!(at("20260101T000500Z").is_ok());
        assert_eq!(at("20251231T235500Z").unwrap_err(), "AuthorizationHeaderMalformed");
        assert_eq!(settled(&[signed]).unwrap_err(), "AccessDenied");
        assert_eq!(settled(&[("x-amz-date", "x")]).unwrap(), "x", "nobody signed");
        assert_eq!(settled(&[("authorization", "")]).unwrap(), "");
    }
}
