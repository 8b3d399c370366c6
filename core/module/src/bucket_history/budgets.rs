//! Decides which budget pays for the history of a key.

use super::Policy;
use crate::resources::Result;
use stead_auth::access::HOME_BUCKET;
use stead_event::Position;
use stead_objects::folder_quota;
use stead_units::Size;
use stead_view::Names;
use stead_view::names::quotas_above;

/// The smallest budget that follows from a quota.
const MIN_DEFAULT: Size = Size(16 << 20);

/// The limit on the history of a home, of a folder with a size quota, or of the rest of a bucket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Budget {
    /// The folder's key, or empty for the rest of the bucket.
    pub folder: String,
    /// The size in bytes.
    pub bytes: u64,
}

impl Budget {
    /// The size that follows from a quota of `bytes`.
    pub fn default_size(bytes: u64) -> Size {
        Size(bytes.min(stead_units::MAX_BYTES)).max(MIN_DEFAULT)
    }
}

impl Policy {
    /// The size that an administrator chose for the whole bucket. It replaces the budgets that follow from quotas.
    pub fn chosen_size(&self) -> Option<Size> {
        self.limits.size.filter(|_| self.exempt == 0)
    }

    /// Whether any history of the bucket has a budget.
    pub fn has_budgets(&self) -> bool {
        self.limits.size.is_some() || self.folders_from > 0
    }

    /// The budgets spare the states that were written up to this position.
    pub fn spared_until(&self) -> Position {
        match self.chosen_size() {
            Some(_) => 0,
            None => self.exempt.max(self.folders_from),
        }
    }

    /// The budget of a key. A home without a quota has one of its own, of the size of its bucket's.
    pub fn budget(&self, names: &Names, bucket: &str, key: &str) -> Result<Option<Budget>> {
        let home = key.find('/').filter(|_| bucket == HOME_BUCKET);
        let mut folder = home.map_or("", |slash| &key[..=slash]);
        let mut size = self.limits.size;

        let follows_quotas = self.folders_from > 0 && self.chosen_size().is_none();
        for inner in quotas_above(names, bucket, key)? {
            if let Some(bytes) = folder_quota(names, bucket, inner)?.bytes {
                folder = inner;
                if follows_quotas {
                    size = Some(Budget::default_size(bytes));
                }
            }
        }
        Ok(size.map(|size| Budget { folder: folder.to_owned(), bytes: size.0 }))
    }
}
