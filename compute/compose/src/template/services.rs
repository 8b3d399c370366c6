//! Adapts the services of a template to Stead, and limits what they can reach.

use super::addresses::is_address;
use super::generator::Generator;
use super::{Variables, plain};
use crate::document::Result;
use crate::merge::{to_list, to_mapping};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use stead_workload::{Condition, Deployment, MAX_SERVICES, MountKind, Protocol, Restart};

/// The time for a first start, which may migrate or download data.
const START_SECS: u64 = 20 * 60;
/// Coolify's default.
const STOP_MILLIS: u64 = 30_000;
/// SQL Server, MySQL, PostgreSQL, Redis, ClickHouse, Elasticsearch, memcached and MongoDB.
const DATABASE_PORTS: [u16; 8] = [1433, 3306, 5432, 6379, 8123, 9200, 11211, 27017];
const REFUSED_KEYS: [(&str, &str); 4] = [
    ("build", "a template has no build context"),
    ("extends", "a template cannot use it"),
    ("pid", "Stead does not share process namespaces"),
    ("stdin_open", "a service has no standard input in Stead"),
];

pub fn all(file: &Value) -> impl Iterator<Item = (&String, &Value)> {
    file["services"].as_object().into_iter().flatten()
}

pub fn environment(service: &Value) -> impl Iterator<Item = (&String, &Value)> {
    service["environment"].as_object().into_iter().flatten()
}

/// A service's name as a part of a variable's.
pub fn identifier(service: &str) -> String {
    service.to_ascii_uppercase().replace(['-', '.'], "_")
}

fn has_extension(value: &Value) -> bool {
    match value {
        Value::Object(entries) => entries.iter().any(|(key, inner)| key == "x-stead" || has_extension(inner)),
        Value::Array(items) => items.iter().any(has_extension),
        _ => false,
    }
}

/// Refuses the keys that a template must not have, and turns Coolify's own into standard ones.
pub fn prepare(file: &mut Value) -> Result<()> {
    if has_extension(file) || !file["include"].is_null() {
        return Err("a template cannot use `x-stead` or `include`".into());
    }
    if !(1..=MAX_SERVICES).contains(&all(file).count()) {
        return Err(format!("it must have 1 to {MAX_SERVICES} services"));
    }

    // The anchors in them are already resolved.
    if let Some(root) = file.as_object_mut() {
        root.retain(|key, _| !key.starts_with("x-"));
    }

    let networks = file["networks"].clone();
    for (name, service) in file["services"].as_object_mut().into_iter().flatten() {
        check(service).map_err(|problem| format!("service {name} {problem}"))?;
        adapt(service, &networks);
    }
    Ok(())
}

fn check(service: &Value) -> Result<()> {
    if !service.is_object() {
        return Err("is not a mapping".into());
    }
    for (key, reason) in REFUSED_KEYS {
        if !service[key].is_null() && service[key] != false {
            return Err(format!("needs `{key}`, but {reason}"));
        }
    }

    let is_own = |entry: &Value| matches!(entry.as_str().or(entry["path"].as_str()), Some(".env" | "./.env"));
    if !to_list(service["env_file"].clone()).iter().all(is_own) {
        return Err("has an `env_file`, but a template cannot read files".into());
    }

    let labels = to_mapping("labels", service["labels"].clone());
    let mut keys = labels.as_object().into_iter().flat_map(|labels| labels.keys());
    match keys.any(|key| key.starts_with("traefik.http.routers.") && key.ends_with(".rule")) {
        true => Err("routes requests with Traefik's labels, which Stead's ingress does not read".into()),
        false => Ok(()),
    }
}

fn adapt(service: &mut Value, networks: &Value) {
    let Some(fields) = service.as_object_mut() else { return };
    for key in ["env_file", "exclude_from_hc", "labels", "logging"] {
        fields.remove(key);
    }
    fields.entry("restart").or_insert(json!("unless-stopped"));

    if let Some(variables) = fields.get_mut("environment") {
        *variables = to_mapping("environment", variables.take());
    }

    // Coolify adds every service to the app's network. Here, one that has only internal networks stays isolated.
    if let Some(own) = fields.get_mut("networks") {
        *own = to_mapping("networks", own.take());
        if let Some(own) = own.as_object_mut()
            && !own.keys().all(|name| networks[name]["internal"] == true)
        {
            own.entry("default").or_insert(Value::Null);
        }
    }
}

/// Removes the keys that only declare a magic variable. Their services get the shared value.
pub fn remove_declarations(file: &mut Value) {
    for service in crate::files::definitions(file, "services") {
        if let Some(variables) = service.get_mut("environment").and_then(Value::as_object_mut) {
            variables.retain(|name, value| {
                let is_empty = value.as_str().is_some_and(str::is_empty);
                !(is_address(name) || (is_empty && Generator::of(name).is_some()))
            });
        }
    }
}

/// Gives the services the app's variables, and lets them start as they would in Docker.
pub fn complete(deployment: &mut Deployment, shared: &Variables) {
    let dependencies = deployment.services.values().flat_map(|one| &one.service.depends_on);
    let completing = dependencies.filter(|(_, condition)| **condition == Condition::Completed);
    let completing = BTreeSet::from_iter(completing.map(|(name, _)| name.clone()));

    deployment.timeout_secs = Some(START_SECS);
    for (name, one) in &mut deployment.services {
        let task = &mut one.task;
        // An isolated service may run untrusted code, so it gets only the variables that it names.
        if !task.options.internal {
            for (variable, value) in shared {
                task.environment.entry(variable.clone()).or_insert_with(|| value.clone());
            }
        }

        // Docker lets a slow container recover from failed checks, whereas they would fail Stead's rollout.
        let health = task.health.get_or_insert_default();
        health.start_millis = health.start_millis.max(Some(START_SECS * 1000));
        task.stop_millis.get_or_insert(STOP_MILLIS);

        if task.restart == Restart::Always && completing.contains(name) {
            task.restart = Restart::Failure;
        }
    }
}

/// Closes the published ports that the ingress serves, and those of the app's own databases. Returns warnings.
pub fn close_needless_ports(deployment: &mut Deployment) -> Vec<String> {
    let has_web_interface = deployment.services.values().any(|one| !one.service.routes.is_empty());
    let mut warnings = Vec::new();

    for (name, one) in &mut deployment.services {
        let routed = Vec::from_iter(one.service.routes.iter().map(|route| route.port));
        let is_backend = has_web_interface && routed.is_empty();
        one.service.ports.retain(|port| {
            let reason = match port.protocol {
                Protocol::Tcp if routed.contains(&port.target) => "the ingress serves it",
                Protocol::Tcp if is_backend && DATABASE_PORTS.contains(&port.target) => {
                    "only the app needs it"
                }
                _ => return true,
            };
            warnings
                .push(format!("service {name}: port {} is not published, because {reason}", port.published));
            false
        });
    }
    warnings
}

/// Refuses everything that belongs to the cluster or to other apps. It checks the parser's result, so no spelling
/// avoids it.
pub fn check_isolation(deployment: &Deployment) -> Result<()> {
    for (name, one) in &deployment.services {
        if one.task.secrets().next().is_some() {
            return Err(format!("service {name} uses an external secret, which a template cannot read"));
        }
        if !one.task.options.networks.is_empty() {
            return Err(format!("service {name} joins a network of other apps, which a template cannot do"));
        }
    }
    Ok(())
}

/// Every setting that gives a service access to its node.
pub fn privileges(deployment: &Deployment) -> Vec<String> {
    let mut all = Vec::new();
    for (name, one) in &deployment.services {
        let task = &one.task;
        let mut own = Vec::new();
        own.extend(task.privileged.then(|| "privileged".to_owned()));
        own.extend(task.host_network.then(|| "the node's network, so the app cannot be held".to_owned()));
        own.extend(task.cap_add.iter().map(|capability| format!("capability {capability}")));
        own.extend(
            task.devices.values().chain(&task.options.cdi_devices).map(|device| format!("device {device}")),
        );
        own.extend(task.sysctls.iter().map(|(key, value)| format!("sysctl {key}={value}")));
        own.extend(task.privileged_ulimits().map(|limit| format!("ulimit {limit}")));
        own.extend(task.mounts_of(MountKind::Bind).map(|mount| {
            let access = if mount.read_only { "read-only" } else { "writable" };
            format!("{access} host path {}", mount.source)
        }));

        // Callers join the list with semicolons.
        all.extend(
            own.iter().map(|privilege| {
                plain(&format!("service {name}: {privilege}"), usize::MAX).replace(';', ",")
            }),
        );
    }
    all
}
