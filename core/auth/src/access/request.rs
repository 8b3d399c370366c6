//! The input of an authorization decision.

use super::Action;
use super::policy::Values;
use crate::Identity;
use stead_view::ObjectRecord;

/// The object that an action is about.
#[derive(Clone, Copy, Debug, Default)]
pub enum ObjectState<'a> {
    /// Not loaded yet. The decision loads it if necessary.
    #[default]
    Unknown,
    /// The object exists and has this record.
    Present(&'a ObjectRecord),
    /// The object does not exist, or is a delete marker.
    Missing,
}

/// A request to perform an action on a bucket or an object.
#[derive(Clone, Copy)]
pub struct AccessRequest<'a> {
    /// The caller.
    pub who: &'a Identity,
    /// The requested action.
    pub action: Action,
    /// The bucket's name.
    pub bucket: &'a str,
    /// The object's key, for an action on an object.
    pub key: Option<&'a str>,
    /// The version id, if the request names one.
    pub version: Option<&'a str>,
    /// Which multipart upload, of an action that is about one.
    pub upload: Option<&'a str>,
    /// The object's record, if the caller has loaded it.
    pub object: ObjectState<'a>,
    /// The values of the request's condition keys.
    pub values: &'a dyn Values,
}

impl<'a> AccessRequest<'a> {
    /// A request for an action on a bucket.
    pub fn bucket(who: &'a Identity, action: Action, bucket: &'a str) -> Self {
        Self {
            who,
            action,
            bucket,
            key: None,
            version: None,
            upload: None,
            object: ObjectState::Unknown,
            values: who,
        }
    }

    /// A request for an action on an object.
    pub fn object(who: &'a Identity, action: Action, bucket: &'a str, key: &'a str) -> Self {
        Self { key: Some(key), ..Self::bucket(who, action, bucket) }
    }

    /// Sets the version, and switches to the versioned action if there is one.
    pub fn version(self, version: Option<&'a str>) -> Self {
        Self { action: self.action.of(version), version, ..self }
    }

    /// Sets the values of the condition keys.
    pub fn values(self, values: &'a dyn Values) -> Self {
        Self { values, ..self }
    }
}
