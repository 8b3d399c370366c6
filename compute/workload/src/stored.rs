//! The JSON forms that differ from the types in memory.
//!
//! Events, tables and the API have these forms, and the hash of a service is computed from them. Changing one
//! changes the fold, or replaces running containers.

use crate::{
    Affinity, Constraint, Definition, Deployment, Lease, Location, Needs, Options, is_default, record,
};
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde_json::json;
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

/// Precedes the name of a service that has a destination. No name contains a slash.
const DESTINATION_PREFIX: &str = "destination/";

record! {
    /// A workload's services with their options.
    #[schemars(rename = "WorkloadSpec")]
    pub struct StoredDeployment {
        /// The services, by name.
        services: BTreeMap<String, Definition>,
        /// The time limit of a rollout. The default is five minutes.
        timeout_secs: Option<u64>,
        /// When the app starts with empty data, only administrators can reach it until one releases it.
        #[serde(skip_serializing_if = "is_default")]
        hold: bool,
        /// The options of the services that have any.
        #[serde(skip_serializing_if = "BTreeMap::is_empty")]
        options: BTreeMap<String, Options>,
    }

    /// Requirements on a node.
    #[schemars(rename = "Needs")]
    pub struct StoredNeeds {
        /// Reserved CPU, in thousandths of a core.
        cpu_millis: u64,
        /// Reserved memory.
        memory_bytes: u64,
        /// The expected power draw. By default, the node estimates it from the reserved CPU.
        watts: Option<u64>,
        /// Acceptable architectures, as images name them. Empty accepts all.
        architectures: BTreeSet<String>,
        /// Derived: devices and other paths that must exist.
        paths: BTreeSet<String>,
        /// Conditions on the node's name and failure domains.
        constraints: Vec<Constraint>,
    }
}

/// Gives a type the name and schema of its stored form. A derived schema would refer to a second definition.
macro_rules! schema_of {
    ($type:ty, $stored:ty) => {
        impl JsonSchema for $type {
            fn schema_name() -> Cow<'static, str> {
                <$stored>::schema_name()
            }

            fn schema_id() -> Cow<'static, str> {
                <$stored>::schema_id()
            }

            fn json_schema(generator: &mut SchemaGenerator) -> Schema {
                <$stored>::json_schema(generator)
            }
        }
    };
}

schema_of!(Deployment, StoredDeployment);
schema_of!(Needs, StoredNeeds);

impl From<Deployment> for StoredDeployment {
    fn from(mut deployment: Deployment) -> Self {
        let mut options = BTreeMap::new();
        for (name, Definition { task, .. }) in &mut deployment.services {
            if !is_default(&task.options) {
                options.insert(name.clone(), std::mem::take(&mut task.options));
            }
        }

        Self {
            services: deployment.services,
            timeout_secs: deployment.timeout_secs,
            hold: deployment.hold,
            options,
        }
    }
}

impl TryFrom<StoredDeployment> for Deployment {
    type Error = String;

    fn try_from(mut stored: StoredDeployment) -> Result<Self, String> {
        // Resources redact secrets by their place in this form, so options have only one place.
        for (name, Definition { task, .. }) in &mut stored.services {
            task.options = stored.options.remove(name).unwrap_or_default();
        }
        if let Some((name, _)) = stored.options.iter().find(|(_, options)| !is_default(*options)) {
            return Err(format!("options for the unknown service {name:?}"));
        }

        Ok(Self { services: stored.services, timeout_secs: stored.timeout_secs, hold: stored.hold })
    }
}

impl Definition {
    /// The input of the service's hash: all settings whose change replaces its instances.
    pub fn hash_input(&self) -> String {
        let mut task = self.task.clone();
        let options = std::mem::take(&mut task.options);
        let ports = BTreeSet::from_iter(self.service.routes.iter().map(|route| route.port));

        let mut text = json!([task, self.service.needs, ports]).to_string();
        if !is_default(&options) {
            text += &json!(options).to_string();
        }
        text
    }
}

impl Needs {
    /// Its paths, and the text of its leases.
    pub(crate) fn stored_paths(&self) -> BTreeSet<String> {
        let leases = self.leases.iter().map(Lease::to_string);
        self.paths.iter().cloned().chain(leases).collect()
    }
}

impl From<Needs> for StoredNeeds {
    fn from(needs: Needs) -> Self {
        Self {
            paths: needs.stored_paths(),
            cpu_millis: needs.cpu_millis,
            memory_bytes: needs.memory_bytes,
            watts: needs.watts,
            architectures: needs.architectures,
            constraints: needs.constraints,
        }
    }
}

impl From<StoredNeeds> for Needs {
    fn from(stored: StoredNeeds) -> Self {
        let mut paths = BTreeSet::new();
        let mut leases = BTreeSet::new();
        for entry in stored.paths {
            match Lease::parse(&entry) {
                Some(lease) => leases.insert(lease),
                None => paths.insert(entry),
            };
        }

        Self {
            cpu_millis: stored.cpu_millis,
            memory_bytes: stored.memory_bytes,
            watts: stored.watts,
            architectures: stored.architectures,
            paths,
            leases,
            constraints: stored.constraints,
        }
    }
}

impl From<Affinity> for BTreeMap<String, String> {
    fn from(affinity: Affinity) -> Self {
        let destinations = affinity.destinations.into_iter();
        let destinations =
            destinations.map(|(service, node)| (format!("{DESTINATION_PREFIX}{service}"), node));
        affinity.homes.into_iter().chain(destinations).collect()
    }
}

impl From<BTreeMap<String, String>> for Affinity {
    fn from(entries: BTreeMap<String, String>) -> Self {
        let mut affinity = Self::default();
        for (key, node) in entries {
            match key.strip_prefix(DESTINATION_PREFIX) {
                Some(service) => affinity.destinations.insert(service.to_owned(), node),
                None => affinity.homes.insert(key, node),
            };
        }
        affinity
    }
}

impl From<Location> for String {
    fn from(location: Location) -> Self {
        location.to_string()
    }
}

impl From<String> for Location {
    fn from(text: String) -> Self {
        Self::parse(&text)
    }
}

impl From<Lease> for String {
    fn from(lease: Lease) -> Self {
        lease.to_string()
    }
}

impl TryFrom<String> for Lease {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, &'static str> {
        Self::parse(&text).ok_or("invalid lease")
    }
}
