//! The tenants in a snapshot, and the event that closes a tenant's log.

use super::{Names, OWNER};
use crate::error::ViewError;
use crate::tables::{Read, TableId, Tables, scope};
use ipld_core::ipld::Ipld;
use std::sync::Arc;
use stead_event::body::Ext;
use stead_event::{Body, Tenant};

/// The event's field, and its row in `names.retention`.
const CLOSED: &str = "closed";

/// The last event of a deleted tenant. Its log then refuses appends, and its rows are no longer GC roots.
pub fn close_body() -> Body {
    let body = Ipld::Map([(CLOSED.to_owned(), true.into())].into());
    Ext { body, owner: OWNER.to_owned(), version: 1 }.into()
}

pub(super) fn is_close(ext: &Ext) -> bool {
    ext.owner == OWNER && matches!(ext.body.get(CLOSED), Ok(Some(_)))
}

pub(crate) fn close(tables: &mut Tables<'_>) -> Result<(), ViewError> {
    tables.put(TableId::Retention, CLOSED.as_bytes(), &[])
}

pub(crate) fn is_closed(read: &impl Read) -> Result<bool, ViewError> {
    Ok(read.get(TableId::Retention, CLOSED.as_bytes(), |_| Ok(()))?.is_some())
}

impl Names {
    /// The tenant whose buckets these are.
    pub fn tenant(&self) -> &Tenant {
        self.snapshot.tenant()
    }

    /// The buckets of another tenant at the same moment.
    #[must_use]
    pub fn of(&self, tenant: &Tenant) -> Self {
        let mut names = self.clone();
        names.snapshot = Arc::new(self.snapshot.of(tenant));
        names
    }

    /// Whether the tenant was deleted.
    pub fn is_closed(&self) -> Result<bool, ViewError> {
        Ok(scope(self.tenant()).is_some() && is_closed(&*self.snapshot)?)
    }

    /// The names of `main`, and then of every other tenant that has an open log, in order.
    pub fn tenants(&self) -> Result<Vec<Self>, ViewError> {
        let mut all = vec![self.of(&Tenant::main())];
        for (tenant, _) in self.heads()? {
            let names = self.of(&tenant);
            if scope(&tenant).is_some() && !names.is_closed()? {
                all.push(names);
            }
        }
        Ok(all)
    }
}
