//! Authorized listings of buckets, objects, versions, uploads and parts.
//!
//! Permission to list does not include an object's content, metadata or tags. Use [`Reader::head`] for those.

use super::multipart::no_upload;
use super::visible::visible_page;
use super::{ObjectError, Reader};
use crate::bucket_history::check_bucket_kept;
use stead_auth::Identity;
use stead_auth::access::policy::{Key, Values};
use stead_auth::access::{AccessRequest, Action};
use stead_event::Position;
use stead_view::{
    BucketRecord, ListQuery, Names, Page, PartRecord, UploadPage, UploadQuery, UploadRecord, VersionPage,
    VersionQuery,
};

/// Adds the parameters of a listing to the caller's condition keys.
pub(super) struct Listing<'a> {
    who: &'a Identity,
    prefix: &'a str,
    delimiter: Option<&'a str>,
    max: usize,
}

impl<'a> Listing<'a> {
    pub(super) fn new(who: &'a Identity, prefix: &'a str, delimiter: Option<&'a str>, max: usize) -> Self {
        Self { who, prefix, delimiter, max }
    }

    pub(super) fn ask(&'a self, action: Action, bucket: &'a str) -> AccessRequest<'a> {
        AccessRequest::bucket(self.who, action, bucket).values(self)
    }
}

impl Values for Listing<'_> {
    fn get(&self, key: &Key) -> Option<Vec<String>> {
        Some(vec![match key.name {
            "s3:prefix" => self.prefix.to_owned(),
            "s3:delimiter" => self.delimiter?.to_owned(),
            "s3:max-keys" => self.max.to_string(),
            _ => return self.who.get(key),
        }])
    }
}

impl Reader {
    /// The buckets that the caller owns or that its key is scoped to, by name.
    pub fn list_buckets(&self, who: &Identity) -> Result<Vec<(String, BucketRecord)>, ObjectError> {
        self.context.authorize_bucket(who, Action::ListAllMyBuckets, "")?;
        let mut visible = Vec::new();
        for (name, record) in self.context.views.names()?.buckets()? {
            if self.context.access().is_listed(who, &name, record.owner_id.as_deref())? {
                visible.push((name, record));
            }
        }
        Ok(visible)
    }

    /// A page of current objects, and the log position that it reflects.
    pub fn list(
        &self,
        who: &Identity,
        bucket: &str,
        query: &ListQuery,
    ) -> Result<(Page, Position), ObjectError> {
        let listing = Listing::new(who, &query.prefix, query.delimiter.as_deref(), query.max);
        let names = self.open_bucket(&listing.ask(Action::ListBucket, bucket))?;
        let page = match query.max {
            0 => Page::default(),
            _ => {
                let files = self.context.access().files(who, bucket)?;
                visible_page(files.as_ref(), &query.prefix, query, |query| names.list(bucket, query))?
            }
        };
        Ok((page, names.position()?))
    }

    /// A page of the objects that existed at a log position.
    pub fn list_at(
        &self,
        who: &Identity,
        bucket: &str,
        query: &ListQuery,
        at: Position,
    ) -> Result<Page, ObjectError> {
        let listing = Listing::new(who, &query.prefix, query.delimiter.as_deref(), query.max);
        self.context.authorize_position(&listing.ask(Action::ListBucketVersions, bucket), at)?;
        let names = self.context.views.names()?;
        check_bucket_kept(&names, bucket, &query.prefix, at)?;
        if names.bucket_at(bucket, at)?.is_none() {
            return Err(ObjectError::NoSuchBucket(bucket.to_owned()));
        }

        let files = self.context.access().files(who, bucket)?.map(|files| files.at(at));
        if !files.as_ref().map_or(Ok(true), |files| files.may_list(&query.prefix))? {
            let on = format!("{bucket}/{}", query.prefix);
            return Err(ObjectError::Denied { who: who.principal.0.clone(), what: "list".into(), on });
        }
        visible_page(files.as_ref(), &query.prefix, query, |query| names.list_at(bucket, query, at))
    }

    /// A page of versions and delete markers, and the log position that it reflects.
    pub fn list_versions(
        &self,
        who: &Identity,
        bucket: &str,
        query: &VersionQuery,
    ) -> Result<(VersionPage, Position), ObjectError> {
        let listing = Listing::new(who, &query.prefix, query.delimiter.as_deref(), query.max);
        let names = self.open_bucket(&listing.ask(Action::ListBucketVersions, bucket))?;
        let page = match query.max {
            0 => VersionPage::default(),
            _ => {
                let files = self.context.access().files(who, bucket)?;
                visible_page(files.as_ref(), &query.prefix, query, |query| {
                    names.list_versions(bucket, query)
                })?
            }
        };
        Ok((page, names.position()?))
    }

    /// A page of open multipart uploads.
    pub fn list_uploads(
        &self,
        who: &Identity,
        bucket: &str,
        query: &UploadQuery,
    ) -> Result<UploadPage, ObjectError> {
        let names =
            self.open_bucket(&AccessRequest::bucket(who, Action::ListBucketMultipartUploads, bucket))?;
        Ok(match query.max {
            0 => UploadPage::default(),
            _ => {
                // The prefix of this listing is not authorized, so every folder is checked.
                let files = self.context.access().files(who, bucket)?;
                visible_page(files.as_ref(), "", query, |query| names.uploads(bucket, query))?
            }
        })
    }

    /// An open upload, and at most `max` of its parts with a number above `after`.
    pub fn list_parts(
        &self,
        who: &Identity,
        bucket: &str,
        key: &str,
        upload: &str,
        after: u32,
        max: usize,
    ) -> Result<(UploadRecord, Vec<PartRecord>), ObjectError> {
        self.context.authorize_action(&AccessRequest {
            upload: Some(upload),
            ..AccessRequest::object(who, Action::ListMultipartUploadParts, bucket, key)
        })?;
        let names = self.context.views.names()?;
        let record = names.upload(bucket, key, upload)?.ok_or_else(|| no_upload(bucket, key, upload))?;
        Ok((record, names.parts(upload, after, max)?))
    }

    /// Authorizes the request, and opens a view in which its bucket exists.
    fn open_bucket(&self, ask: &AccessRequest<'_>) -> Result<Names, ObjectError> {
        self.context.authorize_action(ask)?;
        let names = self.context.views.names()?;
        match names.bucket(ask.bucket)? {
            Some(_) => Ok(names),
            None => Err(ObjectError::NoSuchBucket(ask.bucket.to_owned())),
        }
    }
}
