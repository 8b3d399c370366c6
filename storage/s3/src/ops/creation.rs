//! CreateBucket. It uses the data plane's route, because `s3s` rejects documents that contain tags.

use super::failed;
use crate::facts::ConditionValues;
use crate::service::S3Gateway;
use crate::{REGION, auth, body, errors, headers, tags};
use http::header::{HeaderName, HeaderValue, LOCATION};
use http::{HeaderMap, StatusCode};
use s3s::dto::Tag;
use s3s::xml::{DeError, DeResult, Deserializer};
use s3s::{Body, S3Request, S3Response, S3Result, s3_error};
use stead_auth::access::{AccessRequest, AclSpec, Action, CannedAcl, Ownership};
use stead_objects::{BucketOptions, ObjectError};

/// The configuration document that stores the requested location.
const PLACE: &str = "location";
const LOCKS: HeaderName = HeaderName::from_static("x-amz-bucket-object-lock-enabled");
const OWNERSHIP: HeaderName = HeaderName::from_static("x-amz-object-ownership");
const NAMESPACE: HeaderName = HeaderName::from_static("x-amz-bucket-namespace");

/// The parsed `CreateBucketConfiguration`.
#[derive(Debug, Default, PartialEq)]
struct Configuration {
    location: Option<String>,
    tags: Vec<Tag>,
}

impl Configuration {
    fn read(document: &[u8]) -> S3Result<Self> {
        if document.trim_ascii().is_empty() {
            return Ok(Self::default());
        }
        Self::parse(document).map_err(|_| s3_error!(MalformedXML))
    }

    fn parse(document: &[u8]) -> DeResult<Self> {
        let mut read = Self::default();
        let mut document = Deserializer::new(document);
        document.named_element("CreateBucketConfiguration", |document| {
            document.for_each_element(|document, name| match name {
                b"LocationConstraint" if read.location.is_some() => Err(DeError::DuplicateField),
                b"LocationConstraint" => {
                    read.location = Some(document.text(|text| Ok(text.to_owned()))?);
                    Ok(())
                }
                b"Tags" => document.for_each_element(|document, name| match name {
                    b"Tag" => {
                        read.tags.push(document.content()?);
                        Ok(())
                    }
                    _ => Err(DeError::UnexpectedTagName),
                }),
                _ => Err(DeError::UnexpectedTagName),
            })
        })?;
        document.expect_eof()?;
        Ok(read)
    }
}

impl S3Gateway {
    /// `PUT` of a bucket itself.
    pub(crate) async fn create_bucket(
        &self,
        request: S3Request<Body>,
        bucket: &str,
    ) -> S3Result<S3Response<Body>> {
        let caller = auth::caller(&request.extensions)?;
        let asked = &request.headers;
        check_namespace(asked)?;
        let configuration = Configuration::read(&body::whole(request.input).await?)?;
        let signed = request.region.as_ref().map(|region| region.as_str());
        let mut documents = Vec::new();
        if let Some(place) = self.requested_location(configuration.location, signed)? {
            documents.push((PLACE, place));
        }
        if !configuration.tags.is_empty() {
            let tags = tags::from_set(configuration.tags, tags::BUCKET_MAX)?;
            documents.push((tags::DOCUMENT, tags::to_query(&tags)));
        }
        let facts = self.keys.facts(&caller, asked, request.uri.query());
        let list = self.requested_acl(&facts)?;
        let options = BucketOptions {
            locks: locks(asked)?,
            ownership: ownership(asked, &list, &caller.identity.canonical_id)?,
            acl: list,
            documents,
        };
        let objects = &self.objects;
        let made = objects.create_bucket(bucket, options.clone(), caller.clone());
        match made.await {
            Err(there @ ObjectError::BucketExists(_)) => {
                self.create_again(bucket, options, &facts, there).await?;
            }
            made => made.map_err(failed)?,
        }
        let mut answer = HeaderMap::new();
        errors::insert(&mut answer, LOCATION, &format!("/{bucket}"));
        headers::stead(&mut answer, None, Some(self.bucket(bucket)?.id));
        let mut response = S3Response::with_headers(Body::empty(), answer);
        response.status = Some(StatusCode::OK);
        Ok(response)
    }

    /// In `us-east-1`, AWS lets an owner create a bucket again, and resets its ACL (see `BucketAlreadyOwnedByYou` under
    /// CreateBucket). A request with further options fails, because they would be dropped silently.
    async fn create_again(
        &self,
        bucket: &str,
        options: BucketOptions,
        facts: &ConditionValues<'_>,
        there: ObjectError,
    ) -> S3Result<()> {
        let BucketOptions { acl: list, .. } = &options;
        let only_list = BucketOptions { acl: list.clone(), ..BucketOptions::default() };
        if options != only_list || self.place(bucket)? != REGION {
            return Err(failed(there));
        }
        let known = self.access_of(bucket)?;
        if matches!(list, AclSpec::Unspecified | AclSpec::Canned(CannedAcl::Private)) {
            // Many programs do this at every start, so avoid a write that changes nothing.
            if known.acl.is_empty() || !known.effective_ownership().has_acls() {
                return Ok(());
            }
        }
        let ask = AccessRequest::bucket(&facts.caller.identity, Action::PutBucketAcl, bucket);
        self.keys.permit(&ask.values(facts))?;
        self.objects.set_bucket_acl(bucket, list, facts.caller.clone()).await.map_err(failed)
    }

    /// The location that a bucket was created with.
    pub(super) fn place(&self, bucket: &str) -> S3Result<String> {
        let kept = self.names()?.config(bucket, PLACE).map_err(failed)?;
        Ok(kept.unwrap_or_else(|| self.options.region.clone()))
    }

    /// The location to store: an AWS region or the signed region, or `None` for the gateway's own.
    fn requested_location(&self, asked: Option<String>, signed: Option<&str>) -> S3Result<Option<String>> {
        let Some(asked) = asked.filter(|asked| !asked.is_empty() && *asked != self.options.region) else {
            return Ok(None);
        };
        if asked != "EU" && !is_region(&asked) && Some(asked.as_str()) != signed {
            return Err(s3_error!(
                InvalidLocationConstraint,
                "The specified location-constraint is not valid"
            ));
        }
        Ok(Some(asked))
    }
}

/// The region that a place is in.
pub(super) fn region_of(place: String) -> String {
    match place.as_str() {
        "EU" => "eu-west-1".to_owned(),
        _ => place,
    }
}

/// Whether a name is built as those of Amazon's regions are: `eu-west-1`, `us-gov-east-1`.
fn is_region(name: &str) -> bool {
    let mut words: Vec<_> = name.split('-').collect();
    let number = words.pop().unwrap_or_default();
    let is_word = |word: &&str| word.len() > 1 && word.bytes().all(|b| b.is_ascii_lowercase());
    words.len() >= 2 && words.iter().all(is_word) && matches!(number.as_bytes(), [b'1'..=b'9'])
}

/// All buckets share one namespace, so per-account namespaces are not supported.
fn check_namespace(headers: &HeaderMap) -> S3Result<()> {
    match headers.get(&NAMESPACE).map(HeaderValue::as_bytes) {
        None | Some(b"global") => Ok(()),
        Some(b"account-regional") => Err(s3_error!(
            NotImplemented,
            "Account namespaces are not supported: all buckets are in the global namespace."
        )),
        Some(_) => Err(s3_error!(InvalidArgument, "{NAMESPACE} must be global or account-regional.")),
    }
}

/// Whether the new bucket is to lock objects.
fn locks(headers: &HeaderMap) -> S3Result<bool> {
    let text = headers.get(&LOCKS).map(|value| value.to_str().unwrap_or_default());
    match text.map(str::to_ascii_lowercase).as_deref() {
        None | Some("false") => Ok(false),
        Some("true") => Ok(true),
        Some(_) => Err(s3_error!(InvalidArgument, "{LOCKS} must be true or false.")),
    }
}

/// The object ownership that a new bucket of `owner` is to have; lists that open it need one that has lists.
fn ownership(headers: &HeaderMap, list: &AclSpec, owner: &str) -> S3Result<Option<Ownership>> {
    let Some(asked) = headers.get(&OWNERSHIP) else {
        return Ok(None);
    };
    let asked = asked.to_str().unwrap_or_default();
    let Some(ownership) = Ownership::parse(asked) else {
        return Err(s3_error!(InvalidArgument, "Invalid x-amz-object-ownership header: {asked}"));
    };
    let plain = list.is_valid_without_acls(owner) || *list == AclSpec::Canned(CannedAcl::Private);
    if !ownership.has_acls() && !plain {
        return Err(s3_error!(
            InvalidBucketAclWithObjectOwnership,
            "Bucket cannot have ACLs set with ObjectOwnership's BucketOwnerEnforced setting"
        ));
    }
    Ok(Some(ownership))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn regions_are_told_by_their_names() {
        for good in ["eu-west-1", "us-gov-east-1", "eusc-de-east-1"] {
            assert!(is_region(good), "{good}");
        }
        for bad in ["", "eu", "west-1", "EU-west-1", "eu-west-x", "eu-west-", "nowhere-at-all", "a-b-1"] {
            assert!(!is_region(bad), "{bad}");
        }
        assert_eq!(region_of("EU".into()), "eu-west-1");
    }

    #[test]
    fn documents_of_new_buckets() {
        let read = |inner: &str| {
            let document = format!("<CreateBucketConfiguration>{inner}</CreateBucketConfiguration>");
            Configuration::read(document.as_bytes())
        };
        assert_eq!(Configuration::read(b" ").unwrap(), Configuration::default());
        let place = read("<LocationConstraint>eu-west-1</LocationConstraint>").unwrap();
        assert_eq!(place.location.as_deref(), Some("eu-west-1"));
        let tagged = read("<Tags><Tag><Key>a</Key><Value>b</Value></Tag></Tags>").unwrap();
        assert_eq!(tagged.tags[0].key.as_deref(), Some("a"));
        let twice = "<LocationConstraint>eu-west-1</LocationConstraint>".repeat(2);
        for bad in [&*twice, "<Novelty/>", "<Tags><Label/></Tags>", "<Tags>"] {
            assert_eq!(read(bad).unwrap_err().code().as_str(), "MalformedXML", "{bad}");
        }
    }
}
