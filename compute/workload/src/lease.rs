//! Leases on devices.

use crate::spec::{is_word, require};
use crate::{Definition, Deployment, Instance, Needs, Service, Workload};
use serde::{Deserialize, Serialize};
use std::cmp::Ordering;
use std::fmt;

const PREFIX: &str = "lease:";
const MAX_ID_BYTES: usize = 96;
/// Follows the id of a USB device in the id of each of its serial ports, if it has several.
pub const PORT_SUFFIX: &str = ".port";
/// The directory of the device files that give raw access to USB devices.
pub const RAW_USB: &str = "/dev/bus/usb/";

/// Whether `text` has the form of a device id.
pub fn is_device_id(text: &str) -> bool {
    let kinds = ["usb-", "serial-", "gpu-", "audio-"];
    kinds.iter().any(|kind| text.starts_with(kind)) && is_word(text, MAX_ID_BYTES, "-_.@")
}

/// Whether only one service may use the device. GPUs and built-in sound cards are shared.
pub fn is_exclusive_device(id: &str) -> bool {
    id.starts_with("usb-") || id.starts_with("serial-")
}

/// Whether two ids name the same device, or a device and one of its ports.
pub(crate) fn overlap(one: &str, other: &str) -> bool {
    let contains = |whole: &str, part: &str| {
        let rest = part.strip_prefix(whole);
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(PORT_SUFFIX))
    };
    contains(one, other) || contains(other, one)
}

/// Names each device file by its type and its position among those of that type, such as `ttyUSB#0`. Unlike
/// the kernel's numbers, these names survive a replug.
pub(crate) fn roles(files: &[String]) -> impl Iterator<Item = (String, &String)> {
    let family =
        |file: &str| file.trim_start_matches("/dev/").replace(|c: char| !c.is_ascii_alphabetic(), "");
    files.iter().enumerate().map(move |(index, file)| {
        let own = family(file);
        let earlier = files[..index].iter().filter(|other| family(other) == own);
        (format!("{own}#{}", earlier.count()), file)
    })
}

/// A service's right to a device.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Lease {
    /// The device's id.
    pub id: String,
    /// The device's location at the deployment. It identifies the device if another has the same serial
    /// number.
    pub location: String,
    /// The device file that `source` named, such as `ttyUSB#0`. It is empty if `source` is an id.
    pub role: String,
    /// The id or path that the user wrote.
    pub source: String,
}

impl fmt::Display for Lease {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (id, location, role, source) = (&self.id, &self.location, &self.role, &self.source);
        write!(formatter, "{PREFIX}{id}:{location}:{role}:{source}")
    }
}

/// Leases sort like their text, because the order of a service's leases is part of its hash.
impl Ord for Lease {
    fn cmp(&self, other: &Self) -> Ordering {
        self.to_string().cmp(&other.to_string())
    }
}

impl PartialOrd for Lease {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Lease {
    /// Reads the text that `Display` writes.
    pub fn parse(entry: &str) -> Option<Self> {
        let mut parts = entry.strip_prefix(PREFIX)?.splitn(4, ':').map(str::to_owned);
        Some(Self { id: parts.next()?, location: parts.next()?, role: parts.next()?, source: parts.next()? })
    }

    /// Whether two services may not have these leases at the same time.
    pub fn excludes(&self, other: &Self) -> bool {
        is_exclusive_device(&self.id)
            && (overlap(&self.id, &other.id)
                || overlap(&self.id, &other.location)
                || overlap(&self.location, &other.id))
    }

    /// The one of the device's files that belongs at `target` in a container.
    pub fn select<'a>(&self, files: &'a [String], target: &str) -> Option<&'a String> {
        if !self.role.is_empty() {
            return roles(files).find_map(|(role, file)| (role == self.role).then_some(file));
        }
        let mut suitable =
            files.iter().filter(|file| file.starts_with(RAW_USB) == target.starts_with(RAW_USB));
        let serial = suitable.clone().find(|file| file.starts_with("/dev/tty"));
        serial.or_else(|| suitable.next())
    }
}

impl Needs {
    /// The id of a device that both need exclusively.
    pub fn common_device(&self, other: &Self) -> Option<String> {
        let common = self.leases.iter().find(|own| other.leases.iter().any(|other| own.excludes(other)));
        common.map(|lease| lease.id.clone())
    }
}

impl Service {
    /// Fails if this many instances would open an exclusive device together.
    pub fn check_replicas(&self, replicas: u32) -> Result<(), String> {
        let exclusive = self.needs.common_device(&self.needs);
        match exclusive.filter(|_| replicas > 1) {
            Some(id) => Err(format!("only one replica can use device {id}")),
            None => Ok(()),
        }
    }
}

/// The leases of these workloads, including those that a rollback or a running instance needs.
pub fn leases_of<'a>(workloads: impl IntoIterator<Item = &'a Workload>) -> Vec<Lease> {
    let services = workloads.into_iter().flat_map(Workload::services_in_use);
    services.flat_map(|(_, service)| service.needs.leases.clone()).collect()
}

impl Workload {
    /// The services of the current and the stable revision, and of live instances.
    pub fn services_in_use(&self) -> impl Iterator<Item = (&String, &Service)> {
        let revisions = self.revisions.iter();
        revisions.flat_map(move |revision| {
            let is_active = [Some(self.status.current), self.status.stable].contains(&Some(revision.number));
            revision.services.iter().filter(move |(name, _)| {
                let runs = |one: &Instance| one.revision == revision.number && one.service == **name;
                is_active || self.instances.iter().any(|one| one.is_live() && runs(one))
            })
        })
    }
}

impl Deployment {
    /// Returns to the ids and paths that the user wrote.
    pub fn clear_leases(&mut self) {
        for Definition { service, task } in self.services.values_mut() {
            let leases = std::mem::take(&mut service.needs.leases).into_iter();
            service.needs.paths.extend(leases.map(|lease| lease.source));
            task.options.leases.clear();
        }
    }

    /// Replaces the ids and paths that have a lease in each service's needs, and checks that none is used
    /// twice.
    pub(crate) fn apply_leases(&mut self) -> Result<(), String> {
        let mut earlier = Vec::<(&String, Needs)>::new();
        for (name, Definition { service, task }) in &mut self.services {
            for lease in &task.options.leases {
                let is_needed = service.needs.paths.remove(&lease.source);
                require(is_needed, || format!("service {name}: invalid lease"))?;
                service.needs.leases.insert(lease.clone());
            }
            service
                .check_replicas(service.running())
                .map_err(|problem| format!("service {name}: {problem}"))?;
            for (other, needs) in &earlier {
                if let Some(id) = needs.common_device(&service.needs) {
                    return Err(format!("services {other} and {name} cannot both use device {id}"));
                }
            }
            earlier.push((name, service.needs.clone()));
        }
        Ok(())
    }
}
