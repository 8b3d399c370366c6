//! The keys that rotations have added after a box's first one.

use super::SecretBox;
use crate::directory::{Directory, TenantRow};
use crate::keyring::Keyring;
use parking_lot::RwLock;
use std::sync::Arc;
use stead_event::{Position, Tenant};
use stead_view::Views;

/// Keys with their ids, newest first.
type Generations = Arc<[(String, SecretBox)]>;

pub(super) struct Rotation {
    views: Views,
    pub keyring: Keyring,
    tenant: Tenant,
    /// The position of the system log and the version of the keyring, and the keys at that time.
    cache: RwLock<(Option<(Position, u64)>, Generations)>,
}

impl Rotation {
    pub fn new(views: Views, keyring: Keyring, tenant: Tenant) -> Self {
        Self { views, keyring, tenant, cache: RwLock::default() }
    }

    /// Omits keys that this node has not received yet. While the views are unreadable, the last list stays.
    pub fn generations(&self) -> Generations {
        let now = Some((self.views.position(&Tenant::system()), self.keyring.version()));
        let (at, known) = self.cache.read().clone();
        if at == now {
            return known;
        }
        let Ok(row) =
            Directory::open(&self.views).and_then(|rows| rows.get::<TenantRow>(self.tenant.as_str()))
        else {
            return known;
        };
        let ids = row.into_iter().flat_map(|row| row.keys).rev();
        let keys: Generations = ids.filter_map(|id| Some((id.clone(), self.keyring.secrets(&id)?))).collect();
        *self.cache.write() = (now, keys.clone());
        keys
    }
}
