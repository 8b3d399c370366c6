//! Compares two revisions of an app, and names the data that loses its mount.

use crate::{Deployment, MountKind, VolumeOrigin, is_on_every_node, record};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

record! {
    /// The effect of an update on an app's data.
    #[schemars(rename = "AppComparison")]
    pub struct Comparison {
        /// The data that loses its mount. Only a writable layer is deleted.
        unmounted: Vec<Unmounted>,
        /// The reasons why that list may be incomplete.
        unchecked: Vec<String>,
        /// The names of the settings that change or disappear. Null without a current revision.
        changed_settings: Option<Vec<String>>,
        /// The `SERVICE:/PATH` of each file of a small import that is added, edited or removed.
        changed_files: BTreeSet<String>,
    }

    /// Data that a service no longer finds at its path.
    pub struct Unmounted {
        /// `volume NAME`, `bucket NAME` or `host path PATH`, with any subpath; `database NAME`; or `writable layer`.
        source: String,
        /// A sentence that also names the service, the path and any replacement.
        message: String,
    }
}

impl Comparison {
    /// The result of a comparison that has failed for this reason.
    pub fn failed(reason: &str) -> Self {
        Self { unchecked: vec![format!("cannot compare the mounts: {reason}")], ..Self::default() }
    }

    /// A sentence for each finding that needs the user's consent.
    pub fn problems(&self) -> Vec<String> {
        let messages = self.unmounted.iter().map(|one| &one.message);
        messages.chain(&self.unchecked).cloned().collect()
    }
}

/// The settings that say how a service runs and who can reach it, by their Compose keys.
fn runtime_settings(crate::Definition { service, task }: &crate::Definition) -> Vec<(&'static str, String)> {
    let ports = service.ports.iter().map(|port| (port.address, port.published, port.target, port.protocol));
    let options = &task.options;
    let values: [(&str, &dyn std::fmt::Debug); 24] = [
        ("ports", &BTreeSet::from_iter(ports)),
        ("network_mode", &(task.host_network, options.no_network, service.network_owner())),
        ("networks", &(&options.networks, &options.app_networks, options.internal)),
        ("hostname", &task.hostname),
        ("extra_hosts", &task.extra_hosts),
        ("dns", &(&options.dns, &options.dns_search)),
        ("working_dir", &task.working_dir),
        ("restart", &(task.restart, task.max_restarts)),
        ("healthcheck", &task.health),
        ("stop_signal", &task.stop_signal),
        ("stop_grace_period", &task.stop_millis.map(|millis| millis / 1000)),
        ("cpus", &task.cpu_millis),
        ("mem_limit", &task.memory_bytes),
        ("pids_limit", &task.pids),
        ("shm_size", &task.shm_bytes),
        ("ulimits", &task.ulimits),
        ("read_only", &task.read_only),
        ("privileged", &task.privileged),
        ("cap_add", &BTreeSet::from_iter(&task.cap_add)),
        ("cap_drop", &BTreeSet::from_iter(&task.cap_drop)),
        ("security_opt", &options.no_new_privileges),
        ("group_add", &BTreeSet::from_iter(&options.group_add)),
        ("sysctls", &task.sysctls),
        ("devices", &(&task.devices, &options.cdi_devices)),
    ];
    values.iter().map(|(key, value)| (*key, format!("{value:?}"))).collect()
}

/// The values of an app's variables, files and runtime settings that are set, by a name for messages.
pub fn settings(deployment: &Deployment) -> BTreeMap<String, String> {
    let mut settings = BTreeMap::new();
    let defaults = runtime_settings(&crate::Definition::default());
    for (service, definition) in &deployment.services {
        let task = &definition.task;
        let mut own = Vec::from_iter(task.environment.clone());
        // Only a stored revision has the values of cluster secrets.
        own.retain(|(name, _)| !task.secret_environment.contains_key(name));
        for file in task.files.iter().filter(|file| file.secret.is_none()) {
            own.push((file.target.clone(), file.content.clone()));
        }
        for (key, words) in [("`command`", &task.command), ("`entrypoint`", &task.entrypoint)] {
            own.extend(words.as_ref().map(|words| (key.to_owned(), words.join("\0"))));
        }
        own.extend(task.user.clone().map(|user| ("`user`".to_owned(), user)));
        let changed = runtime_settings(definition).into_iter().filter(|setting| !defaults.contains(setting));
        own.extend(changed.map(|(key, value)| (format!("`{key}`"), value)));
        for (name, value) in own {
            settings.insert(format!("{name} of service {service}"), value);
        }
    }
    settings
}

/// The sources of a service's mounts, by target. They are paths, so that subpaths compare by component.
fn mounts<'a>(deployment: &'a Deployment, service: &str) -> BTreeMap<&'a Path, PathBuf> {
    let mut sources = BTreeMap::new();
    let Some(crate::Definition { task, .. }) = deployment.services.get(service) else {
        return sources;
    };

    for mount in &task.mounts {
        let mut source = PathBuf::from(match mount.kind {
            MountKind::Volume => format!("volume {}", mount.source),
            MountKind::Bind if is_on_every_node(&mount.source) => continue,
            MountKind::Bind => format!("host path {}", mount.source),
            MountKind::Tmpfs => "tmpfs".to_owned(),
        });
        source.extend(task.options.subpaths.get(&mount.target));
        sources.insert(Path::new(&mount.target), source);
    }
    for (target, mount) in &task.options.buckets {
        sources.insert(Path::new(target), format!("bucket {}", mount.bucket).into());
    }
    sources
}

/// The data at a path of the container. The innermost mount sorts last.
fn locate(mounts: &BTreeMap<&Path, PathBuf>, path: &Path) -> Option<PathBuf> {
    let (target, source) = mounts.iter().rfind(|(target, _)| path.starts_with(target))?;
    Some(source.iter().chain(path.strip_prefix(target).ok()?).collect())
}

/// The managed database that a service of `old` would no longer reach in `new`.
fn disconnected(service: &str, old: &Deployment, new: &Deployment) -> Option<Unmounted> {
    let database = old.services.get(service)?.task.options.postgres.as_ref()?;
    let is_client = |one: &crate::Definition| one.task.options.postgres.as_ref() == Some(database);

    // The database of a removed service may pass to its new name, or stay with another client.
    let is_kept = match new.services.get(service) {
        Some(same) => is_client(same),
        None => new.services.values().any(is_client),
    };
    let source = format!("database {database}");
    let message = format!("service {service} stops using {source}");
    (!is_kept).then_some(Unmounted { source, message })
}

/// The data that the services of `old` would no longer find in `new`. Both must have their images' volumes.
pub fn unmounted(app: &str, old: &Deployment, new: &Deployment) -> Vec<Unmounted> {
    let copies = format!("volume {}", VolumeOrigin::Copy.prefix(app));
    let is_data =
        |source: &PathBuf| !source.starts_with("tmpfs") && !source.to_string_lossy().starts_with(&copies);
    let mut found = Vec::new();
    for service in old.services.keys() {
        found.extend(disconnected(service, old, new));

        let before = mounts(old, service);
        let after = mounts(new, service);
        // The new targets matter too, because a mount hides the data below it.
        for path in BTreeSet::from_iter(before.keys().chain(after.keys())) {
            let Some(source) = locate(&before, path).filter(is_data) else {
                continue;
            };
            // The data of a removed service may pass to its new name, or stay with a service that shared it.
            let inherits = |other: &String| {
                let has_source = |side| mounts(side, other).values().any(|own| source.starts_with(own));
                locate(&mounts(new, other), path).as_ref() == Some(&source)
                    || (has_source(old) && has_source(new))
            };
            let effect = match locate(&after, path) {
                Some(replacement) if replacement == source => continue,
                Some(replacement) => format!(", and gets {} instead", replacement.display()),
                None if new.services.contains_key(service) => String::new(),
                None if new.services.keys().any(inherits) => continue,
                None => ", because the service is removed".to_owned(),
            };
            let source = source.display().to_string();
            let message = format!("service {service} stops using {source} at {}{effect}", path.display());
            found.push(Unmounted { source, message });
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parses words of the form `SERVICE:VOLUME:TARGET`.
    fn deployment(text: &str) -> Deployment {
        let mut deployment = Deployment::default();
        for fields in text.split(' ').map(|word| Vec::from_iter(word.split(':'))) {
            let service = deployment.services.entry(fields[0].into()).or_default();
            service.task.mounts.push(crate::Mount {
                source: fields[1].into(),
                target: fields[2].into(),
                ..Default::default()
            });
        }
        deployment
    }

    #[test]
    fn a_service_must_keep_its_managed_database() {
        let client = |service: &str, database: Option<&str>| {
            let mut deployment = Deployment::default();
            let definition = deployment.services.entry(service.into()).or_default();
            definition.task.options.postgres = database.map(str::to_owned);
            deployment
        };

        for (service, database, expected) in [
            ("web", Some("shop"), ""),
            ("renamed", Some("shop"), ""),
            ("web", Some("shop2"), "database shop"),
            ("web", None, "database shop"),
            ("renamed", None, "database shop"),
        ] {
            let found = unmounted("app", &client("web", Some("shop")), &client(service, database));
            assert_eq!(String::from_iter(found.into_iter().map(|one| one.source)), expected);
        }
    }

    #[test]
    fn only_data_that_leaves_its_path_is_named() {
        for (old, new, expected) in [
            ("db:a:/data", "db:a:/data/ db:b:/database", ""),
            ("db:a:/data", "renamed:a:/data", ""),
            ("db:a:/data backup:a:/in", "db:a:/data", ""),
            ("db:app.copy.1:/data", "db:app.copy.2:/data", ""),
            ("db:a:/data", "renamed:a:/moved", "volume a"),
            ("db:a:/data backup:a:/in", "db:b:/data backup:a:/in", "volume a"),
            ("db:a:/data", "db:a:/data db:b:/data/sub", "volume a/sub"),
        ] {
            let found = unmounted("app", &deployment(old), &deployment(new));
            let sources = String::from_iter(found.into_iter().map(|one| one.source));
            assert_eq!(sources, expected, "{old} -> {new}");
        }
    }
}
