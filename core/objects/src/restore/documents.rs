//! The access documents of buckets: those that a bucket had in the past, and those that a copy of it gets.

use crate::log_index::Subject;
use crate::moves::read_events;
use crate::{ENCRYPTION, ObjectError, ReadContext};
use stead_auth::access::document::{OWNERSHIP, POLICY, PUBLIC_ACCESS_BLOCK};
use stead_auth::access::files::FILE_DEFAULTS;
use stead_auth::access::policy::denials_for_copy;
use stead_auth::access::{Place, Users};
use stead_event::{Body, Position};
use stead_view::Names;

/// The documents that restrict a bucket, for a copy of it under another name. The copy gets no grants.
pub fn documents_for_copy(
    read: impl Fn(&str) -> Result<Option<String>, ObjectError>,
    bucket: &str,
    copy: &str,
    users: &Users,
) -> Result<Vec<(&'static str, String)>, ObjectError> {
    let mut documents = Vec::new();
    for name in [ENCRYPTION, FILE_DEFAULTS, OWNERSHIP, PUBLIC_ACCESS_BLOCK] {
        documents.extend(read(name)?.map(|text| (name, text)));
    }

    let denials = read(POLICY)?.and_then(|text| denials_for_copy(&text, bucket, copy, users));
    documents.extend(denials.map(|text| (POLICY, text)));
    Ok(documents)
}

/// A key with the current documents of its bucket.
pub(super) fn place(names: &Names, bucket: &str, key: &str) -> Result<Place, ObjectError> {
    Ok(Place {
        bucket: bucket.to_owned(),
        key: key.to_owned(),
        policy: names.config(bucket, POLICY)?,
        block: names.config(bucket, PUBLIC_ACCESS_BLOCK)?,
    })
}

/// A key with the documents that its bucket had before the event at `end`.
pub(super) fn place_before(
    context: &ReadContext,
    names: &Names,
    (bucket, key): (&str, &str),
    end: Position,
) -> Result<Place, ObjectError> {
    let created = names.bucket_at(bucket, end - 1)?.map_or(end, |record| record.id);
    let head = names.position()?;

    let document = |name: &str| -> Result<Option<String>, ObjectError> {
        // Most documents have not changed since, which only the recent part of the log must show.
        let subject = Subject::Document { bucket, name };
        if context.log_index().find(context, &subject, end..head + 1)?.is_empty() {
            return Ok(names.config(bucket, name)?);
        }

        for position in context.log_index().find(context, &subject, created..end)? {
            if let Some(Body::BucketConfigured(set)) =
                read_events(context, position, 1)?.pop().map(|event| event.body)
                && set.bucket == bucket
                && set.name == name
            {
                return Ok(set.document);
            }
        }
        Ok(None)
    };

    Ok(Place {
        bucket: bucket.to_owned(),
        key: key.to_owned(),
        policy: document(POLICY)?,
        block: document(PUBLIC_ACCESS_BLOCK)?,
    })
}
