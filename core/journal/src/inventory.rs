//! Lists the current journals of all modules and tenants.
//!
//! The list comes from the views, so it works on a witness, on a stopped node, and while a writer is offline.

use crate::segments::Segments;
use crate::{DIRECTORY, Descriptor, Journals};
use std::fmt;
use std::path::{Path, PathBuf};
use stead_event::Tenant;
use stead_module::state::{Reader, StateError};
use stead_module::{Registry, tenants};
use stead_view::Views;

/// Returns the name of each resource that has a journal, the journal, and the first record that no checkpoint covers.
type List = fn(&Reader) -> Result<Vec<(String, Descriptor, u64)>, StateError>;

/// Declared in the manifest of a module that uses journals.
pub struct Owner {
    kind: &'static str,
    list: List,
}

impl Owner {
    /// `kind` is the noun for the module's resources, such as `volume`.
    pub fn new(kind: &'static str, list: List) -> Self {
        Self { kind, list }
    }
}

/// A journal that may hold acknowledged writes. It displays as its resource, such as `database shop of tenant acme`.
#[non_exhaustive]
pub struct Active {
    /// The journal's replicas.
    pub descriptor: Descriptor,
    module: &'static str,
    kind: &'static str,
    name: String,
    /// `None` for `main`.
    tenant: Option<Tenant>,
    checkpoint: u64,
}

impl fmt::Display for Active {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.kind, self.name)?;
        self.tenant.iter().try_for_each(|tenant| write!(f, " of tenant {tenant}"))
    }
}

impl Active {
    /// The tenant, noun and name of its resource.
    pub fn resource(&self) -> (Tenant, &str, &str) {
        let tenant = self.tenant.clone().unwrap_or_else(Tenant::main);
        (tenant, self.kind, &self.name)
    }

    /// The place of its replica in a node's data directory.
    pub fn directory(&self, data: &Path) -> PathBuf {
        let data =
            self.tenant.as_ref().map_or_else(|| data.to_owned(), |tenant| tenants::directory(data, tenant));
        data.join(DIRECTORY).join(self.module).join(&self.descriptor.id)
    }

    /// Reads this node's replica, and describes any damage. A running writer then replaces the journal. Blocking.
    pub fn verify(&self, data: &Path, registry: &Registry) -> Result<(), String> {
        let dir = self.directory(data);
        let mut running = registry.all_services::<Journals>().into_iter();
        let result = match running.find(|journals| dir.starts_with(&journals.dir)) {
            Some(journals) => {
                let replica = journals.replica(&self.descriptor.id).map_err(|error| error.to_string())?;
                replica.lock().verify(self.checkpoint)
            }
            None => Segments::list(&dir)
                .and_then(|segments| segments.verify(self.checkpoint..segments.tail()?.end)),
        };
        result.map_err(|error| error.to_string())
    }
}

/// The journals as this node knows them. After a read barrier, the list is current.
pub fn inventory(registry: &Registry, views: &Views) -> Result<Vec<Active>, StateError> {
    let mut journals = Vec::new();
    for tenant in views.tenants() {
        if tenant == Tenant::system() || views.of(&tenant).names()?.is_closed()? {
            continue;
        }
        for (module, Owner { kind, list }) in registry.declared() {
            for (name, descriptor, checkpoint) in list(&views.module(module, &tenant)?)? {
                let tenant = Some(tenant.clone()).filter(|tenant| *tenant != Tenant::main());
                journals.push(Active { module, descriptor, kind, name, tenant, checkpoint });
            }
        }
    }
    Ok(journals)
}
