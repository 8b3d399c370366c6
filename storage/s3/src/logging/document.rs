//! The configuration of server access logging, as XML and in its stored form.

use crate::acl;
use crate::errors::custom;
use crate::target::check_key;
use http::StatusCode;
use s3s::dto::{
    BucketLogsPermission, LoggingEnabled, PartitionDateSource, PartitionedPrefix, SimplePrefix, TargetGrant,
    TargetObjectKeyFormat,
};
use s3s::{S3Error, S3Result, s3_error};
use serde::{Deserialize, Serialize};
use stead_auth::access::Users;
use stead_event::Timestamp;
use stead_event::body::{Grant, Permission};

/// The maximum prefix length in bytes. The rest of the key must also fit.
const PREFIX_MAX: usize = 700;

/// The format of the keys of log objects.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum KeyFormat {
    /// Not specified, which acts like [`Self::Simple`].
    #[default]
    #[serde(rename = "unsaid")]
    Unspecified,
    /// The prefix, followed by the delivery time.
    Simple,
    /// Partitioned by the day of the requests. Each object covers one day.
    EventTime,
    /// Partitioned by the day of delivery.
    DeliveryTime,
}

/// A bucket's logging configuration in its stored form.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Logging {
    /// The bucket that the logs go to.
    pub target: String,
    /// The prefix of the log objects' keys.
    pub prefix: String,
    /// The grants on log objects, besides their owner's.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub grants: Vec<Grant>,
    /// The format of the keys of log objects.
    #[serde(default)]
    pub form: KeyFormat,
}

/// The target is none that logs can go to.
pub fn bad_target(why: &str) -> S3Error {
    custom(
        "InvalidTargetBucketForLogging",
        StatusCode::BAD_REQUEST,
        format!("The target bucket for logging {why}"),
    )
}

impl Logging {
    /// Converts an S3 document. The caller must validate the target bucket.
    ///
    /// # Errors
    /// `MalformedXML`, `InvalidArgument`, or an error about a key or a grant.
    pub fn from_s3(document: LoggingEnabled, users: &Users) -> S3Result<Self> {
        let LoggingEnabled { target_bucket, target_grants, target_object_key_format, target_prefix } =
            document;
        if target_bucket.is_empty() {
            return Err(s3_error!(MalformedXML));
        }
        if target_prefix.len() > PREFIX_MAX {
            return Err(s3_error!(
                InvalidArgument,
                "The target prefix must not be longer than {PREFIX_MAX} bytes."
            ));
        }
        check_key(&format!("{target_prefix}0"))?;
        let grants = target_grants.unwrap_or_default().into_iter();
        let grants = grants.map(|grant| granted(grant, users)).collect::<S3Result<_>>()?;
        Ok(Self {
            target: target_bucket,
            prefix: target_prefix,
            grants: acl::bounded(grants)?,
            form: target_object_key_format.map(form).transpose()?.unwrap_or_default(),
        })
    }

    /// Converts it to an S3 document.
    pub fn to_s3(&self, users: &Users) -> LoggingEnabled {
        let grants = acl::shown(&self.grants, users).into_iter().map(|grant| TargetGrant {
            grantee: grant.grantee,
            permission: grant
                .permission
                .map(|permission| BucketLogsPermission::from(permission.as_str().to_owned())),
        });
        let partitioned = |source| TargetObjectKeyFormat {
            partitioned_prefix: Some(PartitionedPrefix {
                partition_date_source: Some(PartitionDateSource::from_static(source)),
            }),
            simple_prefix: None,
        };
        LoggingEnabled {
            target_bucket: self.target.clone(),
            target_grants: (!self.grants.is_empty()).then(|| grants.collect()),
            target_object_key_format: match self.form {
                KeyFormat::Unspecified => None,
                KeyFormat::Simple => Some(TargetObjectKeyFormat {
                    partitioned_prefix: None,
                    simple_prefix: Some(SimplePrefix {}),
                }),
                KeyFormat::EventTime => Some(partitioned(PartitionDateSource::EVENT_TIME)),
                KeyFormat::DeliveryTime => Some(partitioned(PartitionDateSource::DELIVERY_TIME)),
            },
            target_prefix: self.prefix.clone(),
        }
    }

    /// The key of a log object that is delivered `now`, for requests to `bucket` that start at `from`.
    pub fn key(
        &self,
        (owner, region, bucket): (&str, &str, &str),
        from: Timestamp,
        now: Timestamp,
        end: &str,
    ) -> String {
        let prefix = &self.prefix;
        let at = match self.form {
            KeyFormat::EventTime => from,
            _ => now,
        };
        let at = at.to_string();
        let (day, time) = (&at[..10], at[11..19].replace(':', "-"));
        let folders = day.replace('-', "/");
        match self.form {
            KeyFormat::Unspecified | KeyFormat::Simple => format!("{prefix}{day}-{time}-{end}"),
            KeyFormat::EventTime => {
                format!("{prefix}{owner}/{region}/{bucket}/{folders}/{day}-00-00-00-{end}")
            }
            KeyFormat::DeliveryTime => {
                format!("{prefix}{owner}/{region}/{bucket}/{folders}/{day}-{time}-{end}")
            }
        }
    }
}

fn form(found: TargetObjectKeyFormat) -> S3Result<KeyFormat> {
    match (found.simple_prefix, found.partitioned_prefix) {
        (Some(_), None) => Ok(KeyFormat::Simple),
        (None, Some(partitioned)) => {
            let source = partitioned.partition_date_source;
            match source.as_ref().map(PartitionDateSource::as_str) {
                None | Some(PartitionDateSource::EVENT_TIME) => Ok(KeyFormat::EventTime),
                Some(PartitionDateSource::DELIVERY_TIME) => Ok(KeyFormat::DeliveryTime),
                Some(_) => Err(s3_error!(MalformedXML)),
            }
        }
        _ => Err(s3_error!(MalformedXML)),
    }
}

fn granted(grant: TargetGrant, users: &Users) -> S3Result<Grant> {
    let malformed = || s3_error!(MalformedXML);
    let permission = match grant.permission.as_ref().map(BucketLogsPermission::as_str) {
        Some(BucketLogsPermission::FULL_CONTROL) => Permission::FullControl,
        Some(BucketLogsPermission::READ) => Permission::Read,
        Some(BucketLogsPermission::WRITE) => Permission::Write,
        _ => return Err(malformed()),
    };
    let to = acl::in_grant(grant.grantee.ok_or_else(malformed)?, users)?;
    Ok(Grant { permission, to })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_key_format_keeps_its_stored_name() {
        assert_eq!(serde_json::from_str::<KeyFormat>("\"unsaid\"").unwrap(), KeyFormat::Unspecified);
    }

    #[test]
    fn keys_are_made_as_they_are_documented() {
        let at = |text: &str| text.parse::<Timestamp>().unwrap();
        let (from, now) = (at("2026-01-31T23:59:58Z"), at("2026-02-01T00:05:07Z"));
        let key = |form| {
            let logging = Logging { prefix: "logs/".into(), form, ..Logging::default() };
            logging.key(("0a1b", "us-east-1", "photos"), from, now, "77AF")
        };
        assert_eq!(key(KeyFormat::Unspecified), "logs/2026-02-01-00-05-07-77AF");
        assert_eq!(key(KeyFormat::Simple), "logs/2026-02-01-00-05-07-77AF");
        assert_eq!(
            key(KeyFormat::EventTime),
            "logs/0a1b/us-east-1/photos/2026/01/31/2026-01-31-00-00-00-77AF"
        );
        assert_eq!(
            key(KeyFormat::DeliveryTime),
            "logs/0a1b/us-east-1/photos/2026/02/01/2026-02-01-00-05-07-77AF"
        );
    }
}
