//! Strict validation of request documents, for the input that `s3s` would misread:
//!
//! - Unknown elements below the root or in lists, which it skips. A typo would disable the setting.
//! - Documented elements for features that Stead lacks.
//! - Malformed numbers. It reads only the leading digits, so `1.5` days would be one day.
//! - CDATA sections, which it skips. A prefix in one would be empty, and its rule would match everything.
//!
//! Other values and required elements are left to `s3s`.

use s3s::dto::Tag;
use s3s::xml::{DeError, DeResult, Deserializer};
use s3s::{S3Error, S3Result, s3_error};

/// The elements whose unknown children `s3s` skips, with their valid children. It includes the ancestors of nested
/// ones.
const KNOWN: &[(&str, &[&str])] = &[
    ("AccelerateConfiguration", &["Status"]),
    ("AccessControlList", &["Grant"]),
    ("AccessControlPolicy", &["AccessControlList", "Owner"]),
    ("BucketLoggingStatus", &["LoggingEnabled"]),
    ("CORSConfiguration", &["CORSRule"]),
    ("CompleteMultipartUpload", &["Part"]),
    ("CompletedMultipartUpload", &["Part"]),
    ("Delete", &["Object", "Quiet"]),
    ("LegalHold", &["Status"]),
    ("LifecycleConfiguration", &["Rule"]),
    ("LoggingEnabled", &["TargetBucket", "TargetGrants", "TargetObjectKeyFormat", "TargetPrefix"]),
    (
        "NotificationConfiguration",
        &[
            "CloudFunctionConfiguration",
            "EventBridgeConfiguration",
            "QueueConfiguration",
            "TopicConfiguration",
        ],
    ),
    ("ObjectLockConfiguration", &["ObjectLockEnabled", "Rule"]),
    ("OwnershipControls", &["Rule"]),
    (
        "PublicAccessBlockConfiguration",
        &["BlockPublicAcls", "BlockPublicPolicy", "IgnorePublicAcls", "RestrictPublicBuckets"],
    ),
    ("RequestPaymentConfiguration", &["Payer"]),
    ("Retention", &["Mode", "RetainUntilDate"]),
    ("RoutingRules", &["RoutingRule"]),
    ("ServerSideEncryptionConfiguration", &["Rule"]),
    ("TagSet", &["Tag"]),
    ("Tagging", &["TagSet"]),
    ("TargetGrants", &["Grant"]),
    ("VersioningConfiguration", &["MfaDelete", "Status"]),
    ("WebsiteConfiguration", &["ErrorDocument", "IndexDocument", "RedirectAllRequestsTo", "RoutingRules"]),
];

/// Documented elements for features that Stead lacks.
const UNSUPPORTED: [&str; 4] =
    ["BlockedEncryptionTypes", "DefaultEventHold", "EventHold", "EventHoldDuration"];
/// The elements that contain an integer.
const NUMBERS: [&str; 10] = [
    "Days",
    "DaysAfterInitiation",
    "MaxAgeSeconds",
    "NewerNoncurrentVersions",
    "NoncurrentDays",
    "ObjectSizeGreaterThan",
    "ObjectSizeLessThan",
    "PartNumber",
    "Size",
    "Years",
];
/// Begins text that `s3s` does not read.
const CDATA: &[u8] = b"<![CDATA[";
/// The maximum depth of these elements below the root.
const DEPTH_MAX: usize = 4;

/// Validates a document's element names and numbers.
///
/// # Errors
/// `MalformedXML`, or `NotImplemented` for unsupported features and CDATA sections.
pub fn check(document: &[u8]) -> S3Result<()> {
    let is_policy = document.trim_ascii_start().first() == Some(&b'{');
    if !is_policy && document.windows(CDATA.len()).any(|some| some == CDATA) {
        return Err(s3_error!(
            NotImplemented,
            "CDATA sections are not supported. Use entities instead, such as &amp; for an ampersand."
        ));
    }
    let mut fault = None;
    let _ = Deserializer::new(document).element(|document, root| look(document, root, 0, &mut fault));
    fault.map_or(Ok(()), Err)
}

fn stranger(name: &[u8]) -> S3Error {
    let name = String::from_utf8_lossy(name);
    if UNSUPPORTED.contains(&&*name) {
        return s3_error!(NotImplemented, "{name} is not implemented.");
    }
    s3_error!(MalformedXML, "Unexpected element {name:?}.")
}

/// Validates the children of an element, and records the first error.
fn look(
    document: &mut Deserializer<'_>,
    element: &[u8],
    depth: usize,
    fault: &mut Option<S3Error>,
) -> DeResult {
    let is_it = |known: &&str| known.as_bytes() == element;
    if let Some(name) = NUMBERS.iter().find(|known| is_it(known)) {
        return document.text(|text| match text.trim().parse::<i64>() {
            Ok(_) => Ok(()),
            Err(_) => {
                *fault = Some(s3_error!(MalformedXML, "{name} must be an integer."));
                Err(DeError::InvalidContent)
            }
        });
    }
    if depth == DEPTH_MAX {
        // Reading a list of an impossible name skips all children.
        return document.list_content::<Tag>("").map(|_| ());
    }
    let known = KNOWN.iter().find(|(known, _)| is_it(known));
    document.for_each_element(|document, name| {
        let has_it = |names: &[&str]| names.iter().any(|known| known.as_bytes() == name);
        if known.is_none_or(|(_, inner)| has_it(inner)) && !has_it(&UNSUPPORTED) {
            return look(document, name, depth + 1, fault);
        }
        *fault = Some(stranger(name));
        Err(DeError::UnexpectedTagName)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn verdict(document: &str) -> String {
        match check(document.as_bytes()) {
            Ok(()) => "good".into(),
            Err(error) => error.code().as_str().to_owned(),
        }
    }

    #[test]
    fn strangers_are_refused_where_they_would_be_passed_over() {
        for good in [
            "<?xml version=\"1.0\"?>\n<Tagging xmlns=\"x\"><TagSet><Tag><Key>a</Key></Tag></TagSet></Tagging>",
            "<VersioningConfiguration> <Status>Enabled</Status> </VersioningConfiguration>",
            "<BucketLoggingStatus/>",
            "<Retention><Mode>GOVERNANCE</Mode></Retention>",
        ] {
            assert_eq!(verdict(good), "good", "{good}");
        }
        for bad in [
            "<PublicAccessBlockConfiguration><BlockPublicACLs>true</BlockPublicACLs></PublicAccessBlockConfiguration>",
            "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rules/></ObjectLockConfiguration>",
            "<Tagging><TagSet><tag/></TagSet></Tagging>",
            "<BucketLoggingStatus><LoggingEnabled><TargetGrants><grant/></TargetGrants></LoggingEnabled></BucketLoggingStatus>",
        ] {
            assert_eq!(verdict(bad), "MalformedXML", "{bad}");
        }
        for absent in [
            "<Retention><EventHold>ON</EventHold></Retention>",
            "<ObjectLockConfiguration><Rule><DefaultRetention><DefaultEventHold/></DefaultRetention></Rule></ObjectLockConfiguration>",
            "<ServerSideEncryptionConfiguration><Rule><BlockedEncryptionTypes/></Rule></ServerSideEncryptionConfiguration>",
        ] {
            assert_eq!(verdict(absent), "NotImplemented", "{absent}");
        }
    }

    #[test]
    fn numbers_are_whole() {
        let days = |text: &str| {
            let expiration = format!("<Expiration><Days>{text}</Days></Expiration>");
            verdict(&format!("<LifecycleConfiguration><Rule>{expiration}</Rule></LifecycleConfiguration>"))
        };
        for good in ["1", "0", "-1", "1\n"] {
            assert_eq!(days(good), "good", "{good}");
        }
        for bad in ["1.5", "3x", "x", ""] {
            assert_eq!(days(bad), "MalformedXML", "{bad}");
        }
        let deepest = "<LifecycleConfiguration><Rule><Filter><And><ObjectSizeLessThan>9k</ObjectSizeLessThan></And></Filter></Rule></LifecycleConfiguration>";
        assert_eq!(verdict(deepest), "MalformedXML");
    }

    #[test]
    fn text_that_would_be_lost_is_refused() {
        let key = |text: &str| {
            verdict(&format!("<Tagging><TagSet><Tag><Key>{text}</Key></Tag></TagSet></Tagging>"))
        };
        assert_eq!(key("<![CDATA[a]]>"), "NotImplemented");
        assert_eq!(key("&lt;![CDATA[a]]"), "good");
        assert_eq!(verdict("{\"Sid\": \"<![CDATA[\"}"), "good");
    }

    #[test]
    fn what_is_no_document_of_these_is_left_to_others() {
        let deep = "<a>".repeat(100_000);
        for other in ["", "{\"Version\": \"2012-10-17\"}", "<Other><x/></Other>", "<Tagging>", &deep] {
            assert_eq!(verdict(other), "good");
        }
    }
}
