//! The settings of the core. Modules declare their own, and [`crate::config`] parses and layers all of them.

mod cluster;
mod place;
mod proxy;
mod storage;

pub use cluster::{Copies, Links, Mesh};
pub use place::{Place, Placed, Places};
pub use proxy::Proxy;
pub use storage::{Backup, Gc, LogRetention, Scrub, Storage};

use crate::config::Schema;
use stead_module::addresses::ClusterSettings;
use stead_module::settings::{Declaration, Section, Values};
use stead_module::{Registry, settings};

/// The name of the node's settings file in the data directory.
pub const FILE: &str = "stead.toml";

macro_rules! sections {
    ($($field:ident: $section:ident,)+) => {
        /// The core's settings.
        #[derive(Clone, Debug, Default, PartialEq)]
        #[non_exhaustive]
        pub struct Settings {
            $(#[doc = concat!("See [`", stringify!($section), "`].")] pub $field: $section,)+
        }

        impl Settings {
            pub(crate) fn declarations() -> Vec<Declaration> {
                vec![$(Declaration::of::<$section>(),)+]
            }

            pub(crate) fn read(values: &Values) -> Result<Self, String> {
                Ok(Self { $($field: $section::read(values)?,)+ })
            }
        }
    };
}

sections! {
    modules: Modules,
    cluster: ClusterSettings,
    proxy: Proxy,
    mesh: Mesh,
    links: Links,
    node: Place,
    places: Places,
    copies: Copies,
    storage: Storage,
    scrub: Scrub,
    gc: Gc,
    log: LogRetention,
    backup: Backup,
    drain: Drain,
}

impl Settings {
    /// Parses the settings of a node without modules.
    pub fn parse(text: &str) -> Result<Self, String> {
        let schema = Schema::new(&Registry::default()).map_err(|failure| failure.message)?;
        Self::read(&schema.parse_local(text)?)
    }
}

settings! {
    /// Optional services.
    pub struct Modules in "modules" {
        /// Optional modules to run. A node runs those in the shared list, in its own list and in `--enable`.
        live enable: Vec<String> = Vec::new(), format("list of module names");
    }
}

settings! {
    /// Shutdown.
    pub struct Drain in "drain" {
        /// Time that running requests get to finish when the node stops.
        shared seconds: u64 = 20, range(0, 3600);
    }
}
