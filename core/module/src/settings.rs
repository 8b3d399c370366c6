//! Settings, each declared once with [`settings!`](crate::settings!).
//!
//! The node derives parsing, validation, `stead config show` and the reference from the declarations.
//!
//! ```
//! stead_module::settings! {
//!     /// Settings of the job queue.
//!     pub struct Queue in "queue" {
//!         /// Maximum number of waiting jobs.
//!         live max_jobs: u64 = 1000, range(1, 100_000);
//!         /// The token that workers present.
//!         local token: Option<String> = None, secret();
//!     }
//! }
//!
//! let manifest = stead_module::Manifest::new("queue", "A job queue").settings::<Queue>();
//! assert_eq!(Queue::default().max_jobs, 1000);
//! ```

mod macros;
mod setting;

pub use setting::{Scope, Setting};

use crate::{Failure, Host, Manifest, codes};
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use stead_runtime::{Adjustable, Changes};

/// A group of settings in one TOML table. Several sections may share a table.
pub trait Section: Sized {
    /// The declarations of the fields.
    fn settings() -> Vec<Setting>;

    /// Builds the section, with defaults for unset fields, and runs its `check` function.
    fn read(values: &Values) -> Result<Self, String>;
}

/// A [`Section`] without its type.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Declaration {
    /// The section's settings.
    pub settings: Vec<Setting>,
    /// Validates the section as a whole.
    pub check: fn(&Values) -> Result<(), String>,
}

impl Declaration {
    /// The declaration of `T`.
    pub fn of<T: Section>() -> Self {
        Self { settings: T::settings(), check: |values| T::read(values).map(drop) }
    }
}

/// The settings that are set explicitly, by full name. It has no `Debug`, because values can be secret.
#[derive(Clone, Default, PartialEq)]
pub struct Values(pub BTreeMap<String, Value>);

impl Values {
    /// The value of a setting, or its default.
    pub fn of<'a>(&'a self, setting: &'a Setting) -> &'a Value {
        self.0.get(&setting.name).unwrap_or(&setting.default)
    }

    /// Decodes one setting, or returns `default` if it is not set. The `settings!` macro calls this.
    pub fn field<T: DeserializeOwned>(&self, table: &str, key: &str, default: T) -> Result<T, String> {
        let name = setting::full_name(table, key);
        self.0.get(&name).map_or(Ok(default), |value| {
            T::deserialize(value).map_err(|_| format!("{name} is declared with another type"))
        })
    }
}

/// The settings in effect. Only `stead-node` provides this service.
pub struct Effective {
    /// The current values.
    pub values: Adjustable<Arc<Values>>,
    /// The address given with `--listen`.
    pub listen_base: Option<SocketAddr>,
}

/// Follows the live settings of a section.
pub struct Watch<T> {
    current: T,
    values: Adjustable<Arc<Values>>,
    changes: Changes<Arc<Values>>,
}

impl<T: Section + PartialEq> Watch<T> {
    /// The section as of the last call to [`Self::changed`].
    pub fn current(&self) -> &T {
        &self.current
    }

    /// Waits until a setting of this section changes. Cancel safe.
    pub async fn changed(&mut self) -> &T {
        loop {
            self.changes.next().await;
            if let Ok(new) = T::read(&self.values.get())
                && new != self.current
            {
                self.current = new;
                return &self.current;
            }
        }
    }
}

impl Manifest {
    /// Declares a section of settings. They are validated even while the module is disabled.
    #[must_use]
    pub fn settings<T: Section>(self) -> Self {
        self.declare(Declaration::of::<T>())
    }
}

impl Host {
    /// Reads a section. Live settings are current; all others keep the value that the node started with.
    pub fn settings<T: Section>(&self) -> Result<T, Failure> {
        T::read(&self.require::<Effective>()?.values.get()).map_err(|why| Failure::new(codes::SETTINGS, why))
    }

    /// Reads a section and follows its changes.
    pub fn watch_settings<T: Section>(&self) -> Result<Watch<T>, Failure> {
        let values = self.require::<Effective>()?.values.clone();
        // Subscribe before reading, so that no change is missed.
        let changes = values.changes();
        Ok(Watch { current: self.settings()?, values, changes })
    }

    /// Whether the operator has set the setting with this full name.
    pub fn is_set(&self, name: &str) -> bool {
        self.registry()
            .service::<Effective>()
            .is_some_and(|effective| effective.values.get().0.contains_key(name))
    }

    /// The address given with `--listen`. If its port is 0, a module that binds its own sockets picks free ports.
    pub fn listen_base(&self) -> Option<SocketAddr> {
        self.registry().service::<Effective>()?.listen_base
    }
}
