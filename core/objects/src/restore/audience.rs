//! The grants that reach files by their path, and include no history from before they were made.

use crate::{ObjectError, ReadContext};
use stead_auth::access::HOME_BUCKET;
use stead_event::{Position, Timestamp};

/// Lists the shares and links of a context's tenant, including those that a restore would resume.
pub type ListAudiences = fn(&ReadContext) -> Result<Vec<Audience>, ObjectError>;

/// The readers of a share, a link or an IPFS publication.
pub struct Audience {
    /// Equal for all grants to the same readers.
    pub readers: String,
    /// The home folder of the only reader, if that is a member.
    pub home: Option<String>,
    /// The bucket.
    pub bucket: String,
    /// A key, or a prefix that is empty or ends with a slash.
    pub path: String,
    /// The time of the grant.
    pub created: Timestamp,
    /// The position from which it has applied to this path, or 0 if only the time is known.
    pub since: Position,
}

/// Whether a key is the file `path`, or lies in the folder `path`.
pub(super) fn is_at(path: &str, key: &str) -> bool {
    key == path || ((path.is_empty() || path.ends_with('/')) && key.starts_with(path))
}

impl Audience {
    pub(super) fn covers(&self, bucket: &str, key: &str) -> bool {
        self.bucket == bucket && is_at(&self.path, key)
    }

    pub(super) fn owns(&self, bucket: &str, key: &str) -> bool {
        bucket == HOME_BUCKET && self.home.as_ref().is_some_and(|home| key.starts_with(home))
    }

    /// Whether a share, a link or a publication names a folder, or anything in it.
    pub fn exists_within(context: &ReadContext, bucket: &str, folder: &str) -> Result<bool, ObjectError> {
        let all = Self::list(context)?;
        Ok(all.iter().any(|audience| audience.bucket == bucket && audience.path.starts_with(folder)))
    }

    /// All audiences of a tenant.
    pub(super) fn list(context: &ReadContext) -> Result<Vec<Self>, ObjectError> {
        let mut all = context.audiences().map_or(Ok(Vec::new()), |list| list(context))?;
        if !context.is_main() {
            return Ok(all);
        }

        all.extend(context.views.published()?.active()?.into_iter().map(|publication| Self {
            readers: "ipfs".to_owned(),
            home: None,
            bucket: publication.bucket,
            path: publication.prefix,
            created: Timestamp::default(),
            since: publication.id,
        }));
        Ok(all)
    }
}
