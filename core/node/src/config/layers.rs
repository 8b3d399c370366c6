//! Merges a node's own settings with the shared document, and caches that document on disk.

use super::{ENABLE, Schema};
use crate::directory::write_private;
use crate::settings::Settings;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::io;
use std::path::Path;
use stead_module::settings::{Scope, Values};
use stead_runtime::Mirror;
use stead_view::{ViewError, Views};

/// The file with the last shared document that the node saw. The node needs it before the log is open.
pub(crate) const COPY: &str = "shared-settings.json";

/// One revision of the shared document.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Revision {
    pub revision: u64,
    pub document: String,
}

/// The merged settings of a node.
#[derive(PartialEq)]
pub struct Layers {
    pub(super) settings: Settings,
    pub(super) values: Values,
    /// Shared settings that this program lacks.
    pub(super) ignored: Vec<String>,
}

impl Layers {
    pub(super) fn merge(schema: &Schema, document: &str, own: &Values) -> Result<Self, String> {
        let shared = schema.parse(document, Scope::Shared)?;
        let values = overlay(shared.values, own);
        schema.validate(&values)?;
        // The module supervisor reports unknown names in `modules.enable`.
        let ignored = shared.unknown.into_iter().map(|unknown| unknown.name).filter(|name| name != ENABLE);
        Ok(Self { settings: Settings::read(&values)?, values, ignored: ignored.collect() })
    }
}

/// Overrides `base` setting by setting. The lists in `modules.enable` add up.
pub(super) fn overlay(mut base: Values, top: &Values) -> Values {
    for (name, value) in &top.0 {
        match (base.0.get_mut(name), value) {
            (Some(Value::Array(modules)), Value::Array(more)) if name == ENABLE => {
                modules.retain(|module| !more.contains(module));
                modules.extend_from_slice(more);
            }
            _ => drop(base.0.insert(name.clone(), value.clone())),
        }
    }
    base
}

impl Revision {
    /// The document in the log, as far as this node has applied it.
    pub fn read(views: &Views) -> Result<Option<Self>, ViewError> {
        Ok(views.config()?.now()?.map(|record| Self { revision: record.revision, document: record.document }))
    }

    /// The cached document, or an empty one if it is missing or unreadable.
    pub fn load(data: &Path) -> Self {
        let path = data.join(COPY);
        let read = std::fs::read(&path).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?));
        read.unwrap_or_else(|error| {
            if error.kind() != io::ErrorKind::NotFound {
                tracing::error!(path = %path.display(), %error, "the shared settings cannot be used; using stead.toml only");
            }
            Self::default()
        })
    }

    /// Replaces the cached document atomically.
    pub fn save(&self, data: &Path, mirror: &Mirror) -> io::Result<()> {
        write_private(mirror, &data.join(COPY), &serde_json::to_vec_pretty(self)?)
    }
}
