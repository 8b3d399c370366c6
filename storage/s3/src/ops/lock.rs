//! Object lock: a bucket's configuration, retention and legal holds of versions.

use super::{caller, failed};
use crate::facts::ConditionValues;
use crate::lock::{self, BYPASS};
use crate::service::S3Gateway;
use http::StatusCode;
use s3s::dto::*;
use s3s::{S3Error, S3Request, S3Response, S3Result, s3_error};
use stead_auth::Caller;
use stead_auth::access::{AccessRequest, Action, Requirement};
use stead_objects::{DefaultRetention, GetRequest, HoldRequest, LockConfig, Period, RetainRequest};
use stead_view::ObjectRecord;

/// The longest default retention.
const YEARS_MAX: u32 = 100;

fn none_there() -> S3Error {
    let mut error = s3_error!(
        NoSuchObjectLockConfiguration,
        "The specified object does not have a ObjectLock configuration"
    );
    error.set_status_code(StatusCode::NOT_FOUND);
    error
}

impl S3Gateway {
    /// Whether the caller requests to bypass governance retention, and may. Without permission, the header is ignored.
    pub(super) fn bypasses(&self, facts: &ConditionValues<'_>, bucket: &str, key: &str) -> bool {
        let asked =
            facts.headers.get(BYPASS).is_some_and(|value| value.as_bytes().eq_ignore_ascii_case(b"true"));
        let ask =
            AccessRequest::object(&facts.caller.identity, Action::BypassGovernanceRetention, bucket, key);
        asked && self.context().access().permit(&ask.values(facts), Requirement::OnBucket).is_ok()
    }

    pub(crate) async fn get_object_lock_configuration(
        &self,
        request: S3Request<GetObjectLockConfigurationInput>,
    ) -> S3Result<S3Response<GetObjectLockConfigurationOutput>> {
        let bucket = request.input.bucket;
        self.bucket(&bucket)?;
        let Some(config) = self.objects.lock_config(&bucket).map_err(failed)? else {
            let mut error = s3_error!(
                ObjectLockConfigurationNotFoundError,
                "Object Lock configuration does not exist for this bucket"
            );
            error.set_status_code(StatusCode::NOT_FOUND);
            return Err(error);
        };
        Ok(S3Response::new(GetObjectLockConfigurationOutput {
            object_lock_configuration: Some(ObjectLockConfiguration {
                object_lock_enabled: Some(ObjectLockEnabled::from_static(ObjectLockEnabled::ENABLED)),
                rule: config.default.map(written),
            }),
        }))
    }

    pub(crate) async fn put_object_lock_configuration(
        &self,
        request: S3Request<PutObjectLockConfigurationInput>,
    ) -> S3Result<S3Response<PutObjectLockConfigurationOutput>> {
        let caller = caller(&request)?;
        let PutObjectLockConfigurationInput { bucket, object_lock_configuration, .. } = request.input;
        let config = read(object_lock_configuration.ok_or_else(|| s3_error!(MissingRequestBodyError))?)?;
        self.objects.configure_lock(&bucket, config, caller).await.map_err(failed)?;
        Ok(S3Response::new(PutObjectLockConfigurationOutput::default()))
    }

    /// Looks up an existing version in a bucket that has Object Lock enabled.
    fn lockable(
        &self,
        action: Action,
        caller: &Caller,
        bucket: &str,
        key: &str,
        version: Option<&str>,
    ) -> S3Result<ObjectRecord> {
        self.objects.require_lock(bucket).map_err(failed)?;
        let get = GetRequest { who: &caller.identity, bucket, key, version, at: None, range: None };
        self.objects.head_for(&get, action, get.who).map_err(failed)
    }

    pub(crate) async fn get_object_retention(
        &self,
        request: S3Request<GetObjectRetentionInput>,
    ) -> S3Result<S3Response<GetObjectRetentionOutput>> {
        let caller = caller(&request)?;
        let input = request.input;
        let record = self.lockable(
            Action::GetObjectRetention,
            &caller,
            &input.bucket,
            &input.key,
            input.version_id.as_deref(),
        )?;
        let retention = record.retention.ok_or_else(none_there)?;
        Ok(S3Response::new(GetObjectRetentionOutput {
            retention: Some(ObjectLockRetention {
                mode: Some(ObjectLockRetentionMode::from_static(lock::mode_name(retention.mode))),
                retain_until_date: Some(super::when(retention.until)),
            }),
        }))
    }

    pub(crate) async fn put_object_retention(
        &self,
        request: S3Request<PutObjectRetentionInput>,
    ) -> S3Result<S3Response<PutObjectRetentionOutput>> {
        let caller = caller(&request)?;
        let PutObjectRetentionInput { bucket, key, retention, version_id: version, .. } = request.input;
        let wanted = retention.ok_or_else(|| s3_error!(MalformedXML))?;
        let facts = self.keys.facts(&caller, &request.headers, request.uri.query());
        let ask = AccessRequest::object(&caller.identity, Action::PutObjectRetention, &bucket, &key)
            .version(version.as_deref());
        let mut document_values = Vec::new();
        let retention = match (wanted.mode, wanted.retain_until_date) {
            // An empty document removes it.
            (None, None) => None,
            (Some(mode), Some(until)) => {
                let mode = lock::mode(mode.as_str()).ok_or_else(|| s3_error!(MalformedXML))?;
                let until = crate::dates::from_s3(until);
                document_values.push((lock::MODE, lock::mode_name(mode).to_owned()));
                document_values.push((lock::UNTIL, crate::dates::millis(until)));
                Some((mode, until))
            }
            _ => return Err(s3_error!(MalformedXML)),
        };
        self.keys.permit(&ask.values(&ConditionValues { document_values: &document_values, ..facts }))?;
        self.objects.require_lock(&bucket).map_err(failed)?;
        let retention =
            retention.map(|(mode, until)| lock::retention(mode, until, self.context().now())).transpose()?;
        let bypass = self.bypasses(&facts, &bucket, &key);
        self.objects
            .retain(RetainRequest { bucket, key, version, retention, bypass, caller: caller.clone() })
            .await
            .map_err(failed)?;
        Ok(S3Response::new(PutObjectRetentionOutput::default()))
    }

    pub(crate) async fn get_object_legal_hold(
        &self,
        request: S3Request<GetObjectLegalHoldInput>,
    ) -> S3Result<S3Response<GetObjectLegalHoldOutput>> {
        let caller = caller(&request)?;
        let input = request.input;
        let record = self.lockable(
            Action::GetObjectLegalHold,
            &caller,
            &input.bucket,
            &input.key,
            input.version_id.as_deref(),
        )?;
        if !record.has_hold_status {
            return Err(none_there());
        }
        let status = ObjectLockLegalHoldStatus::from_static(lock::hold_name(record.hold));
        Ok(S3Response::new(GetObjectLegalHoldOutput {
            legal_hold: Some(ObjectLockLegalHold { status: Some(status) }),
        }))
    }

    pub(crate) async fn put_object_legal_hold(
        &self,
        request: S3Request<PutObjectLegalHoldInput>,
    ) -> S3Result<S3Response<PutObjectLegalHoldOutput>> {
        let caller = caller(&request)?;
        let PutObjectLegalHoldInput { bucket, key, legal_hold, version_id: version, .. } = request.input;
        let legal_hold = legal_hold.ok_or_else(|| s3_error!(MalformedXML))?;
        let hold = legal_hold
            .status
            .and_then(|status| lock::hold(status.as_str()))
            .ok_or_else(|| s3_error!(MalformedXML))?;
        let document_values = [(lock::HOLD, lock::hold_name(hold).to_owned())];
        let facts = ConditionValues {
            document_values: &document_values,
            ..self.keys.facts(&caller, &request.headers, request.uri.query())
        };
        let ask = AccessRequest::object(&caller.identity, Action::PutObjectLegalHold, &bucket, &key);
        self.keys.permit(&ask.version(version.as_deref()).values(&facts))?;
        self.objects.require_lock(&bucket).map_err(failed)?;
        self.objects.hold(HoldRequest { bucket, key, version, hold, caller }).await.map_err(failed)?;
        Ok(S3Response::new(PutObjectLegalHoldOutput::default()))
    }
}

/// Reads a bucket's configuration.
fn read(found: ObjectLockConfiguration) -> S3Result<LockConfig> {
    let malformed = || s3_error!(MalformedXML);
    let enabled = found.object_lock_enabled.ok_or_else(malformed)?;
    if enabled.as_str() != ObjectLockEnabled::ENABLED {
        return Err(malformed());
    }
    let Some(rule) = found.rule else {
        return Ok(LockConfig::default());
    };
    let default = rule.default_retention.ok_or_else(malformed)?;
    let mode = default.mode.and_then(|mode| lock::mode(mode.as_str())).ok_or_else(malformed)?;
    let period = match (default.days, default.years) {
        (Some(days), None) => Period::Days(length(days, YEARS_MAX * 365)?),
        (None, Some(years)) => Period::Years(length(years, YEARS_MAX)?),
        _ => return Err(malformed()),
    };
    Ok(LockConfig { default: Some(DefaultRetention { mode, period }) })
}

/// The length of a default retention, in days or years.
fn length(number: i32, max: u32) -> S3Result<u32> {
    let wrong =
        |why: &str| crate::errors::custom("InvalidRetentionPeriod", StatusCode::BAD_REQUEST, why.to_owned());
    match u32::try_from(number) {
        Err(_) | Ok(0) => Err(wrong("Default retention period must be a positive integer value.")),
        Ok(number) if number > max => Err(wrong("Default retention period must not exceed 100 years.")),
        Ok(number) => Ok(number),
    }
}

fn written(default: DefaultRetention) -> ObjectLockRule {
    let number = |number: u32| Some(i32::try_from(number).unwrap_or(i32::MAX));
    let (days, years) = match default.period {
        Period::Days(days) => (number(days), None),
        Period::Years(years) => (None, number(years)),
    };
    ObjectLockRule {
        default_retention: Some(s3s::dto::DefaultRetention {
            days,
            mode: Some(ObjectLockRetentionMode::from_static(lock::mode_name(default.mode))),
            years,
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use stead_event::body::LockMode;

    fn config(
        enabled: &str,
        mode: &str,
        days: Option<i32>,
        years: Option<i32>,
    ) -> Result<LockConfig, String> {
        let default_retention = s3s::dto::DefaultRetention {
            days,
            mode: Some(ObjectLockRetentionMode::from(mode.to_owned())),
            years,
        };
        read(ObjectLockConfiguration {
            object_lock_enabled: Some(ObjectLockEnabled::from(enabled.to_owned())),
            rule: Some(ObjectLockRule { default_retention: Some(default_retention) }),
        })
        .map_err(|error| error.code().as_str().to_owned())
    }

    #[test]
    fn a_default_has_a_mode_and_one_period() {
        let good = config("Enabled", "GOVERNANCE", Some(3), None).unwrap().default.unwrap();
        assert_eq!((good.mode, good.period), (LockMode::Governance, Period::Days(3)));
        let good = config("Enabled", "COMPLIANCE", None, Some(1)).unwrap().default.unwrap();
        assert_eq!((good.mode, good.period), (LockMode::Compliance, Period::Years(1)));
        for (enabled, mode, days, years) in [
            ("Disabled", "GOVERNANCE", Some(1), None),
            ("Enabled", "governance", Some(1), None),
            ("Enabled", "GOVERNANCE", None, None),
            ("Enabled", "GOVERNANCE", Some(1), Some(1)),
        ] {
            assert_eq!(config(enabled, mode, days, years).unwrap_err(), "MalformedXML");
        }
        for (days, years) in [(Some(0), None), (Some(-1), None), (Some(36_501), None), (None, Some(101))] {
            let code = config("Enabled", "GOVERNANCE", days, years).unwrap_err();
            assert_eq!(code, "InvalidRetentionPeriod");
        }
        assert!(config("Enabled", "GOVERNANCE", Some(36_500), None).is_ok());
    }
}
