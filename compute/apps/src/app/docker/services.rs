//! Builds each service from its container. The files supply the names, and all that Docker does not record.

use super::networks::Networks;
use super::record::{Keys, Record, items, text};
use super::{Overrides, Project};
use crate::app::load::{FileOptions, load_mapped};
use serde_json::Value;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use stead_compose::Application;
use stead_module::Failure;
use stead_workload::{Task, settings};

const DIFFERS: &str = "comes from the container; put its value in the files before the next `app install`";
/// The keys that an import takes from the containers.
const RECORDED_KEYS: &str = "cap_add cap_drop command cpus cpuset devices dns dns_search entrypoint \
    environment extra_hosts gpus group_add healthcheck hostname image init mem_limit mem_reservation \
    network_mode networks pids_limit ports privileged read_only restart scale security_opt shm_size \
    stop_grace_period stop_signal sysctls tmpfs ulimits user volumes working_dir";
/// Other spellings of recorded keys, which would take precedence over them.
const SYNONYMS: [(&str, &str); 7] = [
    ("cpus", "/deploy/resources/limits/cpus"),
    ("gpus", "/deploy/resources/reservations/devices"),
    ("mem_limit", "/deploy/resources/limits/memory"),
    ("mem_reservation", "/deploy/resources/reservations/memory"),
    ("pids_limit", "/deploy/resources/limits/pids"),
    ("restart", "/deploy/restart_policy"),
    ("scale", "/deploy/replicas"),
];

/// Checks a value of `--from-files`.
pub fn parse_key(entry: &str) -> Result<String, String> {
    let key = entry.rsplit_once('.').map_or(entry, |(_, key)| key);
    match RECORDED_KEYS.split(' ').any(|known| known == key) {
        true => Ok(entry.to_owned()),
        false => Err(format!("expected one of {}", RECORDED_KEYS.replace(' ', ", "))),
    }
}

fn apply(service: &mut Value, keys: Keys) {
    for (key, value) in keys {
        let synonym = SYNONYMS.iter().find(|(own, _)| *own == key);
        if let Some(other) = synonym.and_then(|(_, pointer)| service.pointer_mut(pointer)) {
            *other = Value::Null;
        }
        service[key] = value;
    }
}

/// Replaces a task's variables with those of its container, except for the image's defaults.
fn restore_environment(task: &mut Task, record: &Record<'_>, declared: &Value) {
    let variables = &record.container.config["Env"];
    if variables.is_null() {
        return;
    }

    // A variable that the files pass through from the shell is not among the task's.
    let declared = declared.to_string();
    let names = BTreeSet::from_iter(declared.split(|c: char| !c.is_alphanumeric() && c != '_'));
    let from_files = std::mem::take(&mut task.environment);
    for pair in items(variables) {
        let Some((name, value)) = text(pair).split_once('=') else {
            continue;
        };
        let is_added = |image: &Value| items(&image["Env"]).all(|default| default != pair);
        if from_files.contains_key(name)
            || names.contains(name)
            || record.image.as_ref().is_some_and(is_added)
        {
            task.environment.insert(name.to_owned(), value.to_owned());
        }
    }
}

/// Warns about each setting that the files alone would not reproduce.
fn report_differences(app: &mut Application, from_files: Result<Application, Failure>) {
    let from_files = match from_files {
        Ok(other) => other.deployment,
        Err(failure) => {
            let message = failure.message;
            app.warnings.push(format!("correct the files before the next `app install`: {message}"));
            return;
        }
    };

    let recorded = settings(&app.deployment);
    let declared = settings(&from_files);
    let names = BTreeSet::from_iter(recorded.keys().chain(declared.keys()));
    for name in names.into_iter().filter(|name| recorded.get(*name) != declared.get(*name)) {
        if let Some((setting, service)) = name.rsplit_once(" of service ") {
            app.warnings.push(format!("service {service}: {setting} {DIFFERS}"));
        }
    }

    for (name, own) in &app.deployment.services {
        if from_files.services.get(name).is_some_and(|other| other.service.replicas != own.service.replicas) {
            app.warnings.push(format!("service {name}: `scale` {DIFFERS}"));
        }
    }
}

impl Project<'_> {
    /// Enables the services that have containers, and returns a profile of each that needs one.
    fn activate(&self, document: &mut Value) -> BTreeSet<String> {
        let mut profiles = BTreeSet::new();
        let services = document.get_mut("services").and_then(Value::as_object_mut);
        for (_, service) in services.into_iter().flatten().filter(|(name, _)| self.container(name).is_some())
        {
            let own = service.as_object_mut().and_then(|keys| keys.remove("profiles")).unwrap_or_default();
            profiles.extend(own[0].as_str().or(own.as_str()).map(str::to_owned));
        }
        profiles
    }

    fn rewrite(
        &self,
        document: &mut Value,
        records: &BTreeMap<&str, Record<'_>>,
        networks: &Networks,
        overrides: &Overrides,
    ) -> Result<(), String> {
        for (name, record) in records {
            // The parser reports a service that is not a mapping.
            let declared = document["services"][*name].clone();
            if !declared.is_object() {
                continue;
            }

            let mut keys = record.keys(&declared);
            keys.extend(self.network_keys(record, networks, &declared, &mut document["networks"])?);
            if !keys.contains_key("ports")
                && !declared["ports"].is_null()
                && !overrides.uses_files(name, "ports")
            {
                return Err(format!(
                    "Docker has no record of the ports of {name}; add --from-files {name}.ports"
                ));
            }

            let replicas = self.own().filter(|one| one.label("service") == *name);
            let numbers = BTreeSet::from_iter(replicas.map(|one| one.label("container-number")));
            keys.insert("scale", numbers.len().into());
            if !overrides.no_pin && declared["build"].is_null() {
                keys.extend(record.container.config.get("Image").map(|image| ("image", image.clone())));
            }

            keys.retain(|key, _| !overrides.uses_files(name, key));
            apply(&mut document["services"][*name], keys);
        }
        Ok(())
    }

    /// Returns the app that the containers describe, with its directory. Adds their profiles to `options`.
    pub fn load(
        &self,
        options: &mut FileOptions,
        overrides: &Overrides,
    ) -> Result<(Application, PathBuf), Failure> {
        let networks = Networks::read(self.host)?;
        let mut records = BTreeMap::new();
        for container in self.own() {
            if let Entry::Vacant(entry) = records.entry(container.label("service")) {
                entry.insert(Record::read(self.host, container)?);
            }
        }

        let mut declared = Value::Null;
        let mut profiles = BTreeSet::new();
        let locate = |path: &Path| self.locate(options, path);
        let from_files = load_mapped(options, Path::new("."), locate, &mut |document| {
            if options.profile.is_empty() {
                profiles = self.activate(document);
            }
            declared.clone_from(document);
            Ok(())
        });
        let (mut app, directory) = load_mapped(options, Path::new("."), locate, &mut |document| {
            document.clone_from(&declared);
            self.rewrite(document, &records, &networks, overrides)
        })?;
        options.profile.extend(profiles);

        for (service, _) in overrides.from_files.iter().filter_map(|entry| entry.rsplit_once('.')) {
            if !app.deployment.services.contains_key(service) {
                return Err(Failure::usage(format!("--from-files names the unknown service {service}")));
            }
        }
        for (service, definition) in &mut app.deployment.services {
            let record = records.get(service.as_str());
            if let Some(record) = record.filter(|_| !overrides.uses_files(service, "environment")) {
                let variables = &declared["services"][service]["environment"];
                restore_environment(&mut definition.task, record, variables);
            }
        }

        report_differences(&mut app, from_files.map(|(other, _)| other));
        self.pin_images(&mut app, &declared, overrides)?;
        Ok((app, directory))
    }

    /// A tag may have moved to a version that cannot read the data, or that converts it.
    fn pin_images(
        &self,
        app: &mut Application,
        declared: &Value,
        overrides: &Overrides,
    ) -> Result<(), Failure> {
        for (service, definition) in &mut app.deployment.services {
            let mut warn = |text: &str| app.warnings.push(format!("service {service}: {text}"));
            let Some(container) = self.container(service) else {
                warn(
                    "it has no container, so its settings come from the files, and its image version is unknown",
                );
                continue;
            };
            if overrides.no_pin || overrides.uses_files(service, "image") {
                continue;
            }

            let image = text(&container.config["Image"]);
            let named = declared["services"][service]["image"].as_str();
            if named
                .is_some_and(|named| named.trim_end_matches(":latest") != image.trim_end_matches(":latest"))
            {
                warn(&format!("the image {image} {DIFFERS}"));
            }

            let Some(digest) = self.host.digest(container, app.builds.contains_key(service))? else {
                warn("its image has no registry digest, so it is pulled or built again and may differ");
                continue;
            };
            definition.task.image = format!("{}@{digest}", image.split('@').next().unwrap_or(image));
            app.builds.remove(service);
        }
        Ok(())
    }
}
