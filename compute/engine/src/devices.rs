//! The devices of this machine, including those of the Container Device Interface (CDI).
//!
//! A vendor's tool describes each device in a CDI file, with the device nodes, libraries, variables and hooks that a
//! container needs for it.

use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;

/// A later directory takes precedence.
const DIRECTORIES: [&str; 2] = ["/etc/cdi", "/run/cdi"];
const MAX_FILE_BYTES: u64 = 4 << 20;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Specification {
    /// `VENDOR/CLASS`.
    kind: String,
    devices: Vec<Device>,
    /// Applies once, if any device is used.
    #[serde(default)]
    container_edits: Edits,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Device {
    name: String,
    #[serde(default)]
    container_edits: Edits,
}

/// Changes to a container's configuration.
#[derive(Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Edits {
    pub env: Vec<String>,
    pub device_nodes: Vec<DeviceNode>,
    pub mounts: Vec<Mount>,
    pub hooks: Vec<Hook>,
    pub additional_gids: Vec<u32>,
}

#[derive(Clone, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DeviceNode {
    path: String,
    host_path: Option<String>,
    #[serde(rename = "type")]
    kind: Option<String>,
    major: Option<u32>,
    minor: Option<u32>,
    file_mode: Option<u32>,
    permissions: Option<String>,
    uid: Option<u32>,
    gid: Option<u32>,
}

#[derive(Clone, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Mount {
    host_path: String,
    container_path: String,
    #[serde(rename = "type")]
    kind: Option<String>,
    #[serde(default)]
    options: Vec<String>,
}

#[derive(Clone, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Hook {
    hook_name: String,
    path: String,
    args: Option<Vec<String>>,
    env: Option<Vec<String>>,
    timeout: Option<u32>,
}

/// Parses JSON or YAML.
pub fn parse(text: &str) -> Result<Specification, String> {
    let text = stead_text::strip_bom(text);
    serde_json::from_str(text).or_else(|_| serde_saphyr::from_str(text).map_err(|error| error.to_string()))
}

/// The valid files in order of precedence, lowest first. Like other runtimes, this skips invalid ones.
fn specifications() -> Vec<Specification> {
    let files = DIRECTORIES.map(Path::new).into_iter().flat_map(|directory| {
        BTreeSet::from_iter(crate::list(directory)).into_iter().map(|name| directory.join(name))
    });
    files
        .filter(|file| file.extension().is_some_and(|end| end == "json" || end == "yaml"))
        .filter_map(|file| parse(&crate::archive::read_text("/".as_ref(), &file, MAX_FILE_BYTES).ok()?).ok())
        .collect()
}

/// The indexes of the file and the device for everything that `KIND=NAME` selects. The kind `gpu` matches any vendor.
fn select(all: &[Specification], request: &str) -> Vec<(usize, usize)> {
    let (kind, name) = request.split_once('=').unwrap_or_default();
    let mut kinds = BTreeMap::<&str, BTreeMap<&str, _>>::new();
    for (file, own) in all.iter().enumerate() {
        if own.kind == kind || (kind == "gpu" && own.kind.ends_with("/gpu")) {
            let devices = own.devices.iter().enumerate();
            let devices = devices.map(|(index, device)| (device.name.as_str(), (file, index)));
            kinds.entry(&own.kind).or_default().extend(devices);
        }
    }
    let pick = |devices: BTreeMap<&str, _>| match devices.get(name) {
        None if name == "all" => devices.into_values().collect(),
        found => Vec::from_iter(found.copied()),
    };
    kinds.into_values().flat_map(pick).collect()
}

fn merge<T: Clone + PartialEq>(list: &mut Vec<T>, more: &[T]) {
    for item in more {
        if !list.contains(item) {
            list.push(item.clone());
        }
    }
}

impl Edits {
    /// The changes that these devices need.
    pub fn of(requests: &BTreeSet<String>) -> io::Result<Self> {
        let all = if requests.is_empty() { Vec::new() } else { specifications() };
        let (mut edits, mut used) = (Self::default(), BTreeSet::new());
        for request in requests {
            let selected = select(&all, request);
            if selected.is_empty() {
                return Err(io::Error::other(format!(
                    "no file in /etc/cdi or /run/cdi describes the device {request}"
                )));
            }
            for (file, device) in selected {
                if used.insert(file) {
                    edits.add(&all[file].container_edits);
                }
                edits.add(&all[file].devices[device].container_edits);
            }
        }
        Ok(edits)
    }

    fn add(&mut self, other: &Self) {
        merge(&mut self.env, &other.env);
        merge(&mut self.device_nodes, &other.device_nodes);
        merge(&mut self.mounts, &other.mounts);
        merge(&mut self.hooks, &other.hooks);
        merge(&mut self.additional_gids, &other.additional_gids);
    }

    /// The `hooks` of an OCI configuration.
    pub fn oci_hooks(&self) -> Value {
        let mut hooks = BTreeMap::<_, Vec<_>>::new();
        for hook in &self.hooks {
            let mut fields =
                json!({ "path": hook.path, "args": hook.args, "env": hook.env, "timeout": hook.timeout });
            fields.as_object_mut().into_iter().for_each(|fields| fields.retain(|_, value| !value.is_null()));
            hooks.entry(&hook.hook_name).or_default().push(fields);
        }
        json!(hooks)
    }
}

impl DeviceNode {
    /// Its entry in an OCI configuration, and its cgroup permissions. The node on the host supplies missing fields.
    pub fn to_oci(&self, user: &Value) -> io::Result<(Value, &str)> {
        let (source, mut found) = (self.host_path.as_ref().unwrap_or(&self.path), Vec::new());
        if self.kind.is_none() || self.major.is_none() || Path::new(source).exists() {
            crate::oci::add_devices(source.as_ref(), self.path.as_ref(), &mut found)?;
        }
        let mut device =
            found.pop().unwrap_or_else(|| json!({ "path": self.path, "minor": 0, "fileMode": 0o666 }));
        // As in other runtimes, the container's user owns the node, so it needs no group of the host.
        (device["uid"], device["gid"]) = (user["uid"].clone(), user["gid"].clone());
        let own = [
            ("type", json!(self.kind)),
            ("major", json!(self.major)),
            ("minor", json!(self.minor)),
            ("fileMode", json!(self.file_mode.map(|mode| mode & 0o777))),
            ("uid", json!(self.uid)),
            ("gid", json!(self.gid)),
        ];
        for (key, value) in own.into_iter().filter(|(_, value)| !value.is_null()) {
            device[key] = value;
        }
        Ok((device, self.permissions.as_deref().unwrap_or("rwm")))
    }
}

impl Mount {
    pub fn to_oci(&self) -> Value {
        let kind = self.kind.as_deref().unwrap_or("none");
        json!({ "type": kind, "source": self.host_path, "destination": self.container_path, "options": self.options })
    }
}

/// Whether this machine has an entry of [`Needs::paths`](stead_workload::Needs::paths): a path, a program in
/// `PATH` or a CDI device.
pub fn is_present(path: &str) -> bool {
    match path.starts_with('/') {
        true => Path::new(path).exists(),
        false if !path.contains(['=', '/']) => crate::programs::find(path).is_some(),
        false => !select(&specifications(), path).is_empty(),
    }
}
