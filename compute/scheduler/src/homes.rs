//! Chooses the node of services that store data in host directories, so that the data is never split or left behind.

use crate::rpc::Probes;
use crate::{Scheduler, Snapshot};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use stead_engine::if_present;
use stead_workload::{Definition, Deployment, Home, Kind, MountKind, Needs, Node, Usage, place};

/// Appended to a path in a request for a report, this asks whether it has any content.
pub const CONTENT_SUFFIX: &str = "/\0content";
/// Like [`CONTENT_SUFFIX`], and asks whether the path is a directory that nobody has created yet.
pub const NEW_SUFFIX: &str = "/\0new";
/// Besides the users' homes, the directories in which Compose files expect Docker to create their own.
const SYSTEM_DIRECTORIES: &str = "/etc /opt /root /srv /usr/share /var/cache /var/lib /var/log";

/// The probes that placing a deployment and [`Scheduler::choose_homes`] need.
pub fn probes(deployment: &Deployment) -> Probes {
    let mut probes = Probes::of(deployment.services.values().map(|one| &one.service));
    for Definition { task, .. } in deployment.services.values() {
        let content = task.host_data().map(|path| format!("{path}{CONTENT_SUFFIX}"));
        let binds = task.mounts_of(MountKind::Bind);
        let new = binds.map(|mount| format!("{}{NEW_SUFFIX}", mount.source));
        probes.paths.extend(content.chain(new));
    }
    probes
}

/// The mount points in a table like `/etc/fstab`, except those of file systems that keep no data.
pub fn mount_points(table: &str) -> impl Iterator<Item = String> {
    table.lines().filter_map(|line| match Vec::from_iter(line.split_whitespace())[..] {
        [_, _, "tmpfs" | "swap", ..] => None,
        [device, point, ..] if !device.starts_with('#') => Some(point.replace("\\040", " ")),
        _ => None,
    })
}

/// Whether a path is missing, without any sign that it belongs to a disk that is not mounted.
fn is_new(path: &Path) -> std::io::Result<bool> {
    let mut existing = path;
    while if_present(existing.symlink_metadata())?.is_none() {
        existing = existing.parent().ok_or(std::io::ErrorKind::NotFound)?;
    }
    // Any other directory may be a mount point, and so may an empty one.
    let is_system = SYSTEM_DIRECTORIES.split(' ').any(|one| existing == Path::new(one));
    let is_home = existing.parent() == Some(Path::new("/home"));
    if existing == path || !(is_system || is_home) || existing.read_dir()?.next().is_none() {
        return Ok(false);
    }
    // ZFS removes the mount point with its dataset, and an exported pool leaves no record of its paths.
    if stead_engine::programs::find("zpool").is_some() || Path::new("/sys/module/zfs").exists() {
        return Ok(false);
    }
    let fstab = if_present(std::fs::read_to_string("/etc/fstab"))?.unwrap_or_default();
    let points = mount_points(&fstab);
    let mut related = points.filter(|point| path.starts_with(point) || Path::new(point).starts_with(path));
    Ok(related.all(|point| point == "/" || stead_engine::is_mount_point(point.as_ref())))
}

/// Answers an entry of a request for a report.
pub fn probe(entry: &str) -> bool {
    if let Some(path) = entry.strip_suffix(NEW_SUFFIX) {
        // After an error, the path stays a host path, which must exist.
        return is_new(path.as_ref()).unwrap_or(false);
    }
    let has_content = match entry.strip_suffix(CONTENT_SUFFIX).map(Path::new) {
        Some(path) if path.is_dir() => path.read_dir().map(|mut entries| entries.next().is_some()),
        Some(path) => path.metadata().map(|file| file.len() > 0),
        None => return stead_engine::is_present(entry),
    };
    // An unreadable path may hold the app's data, and the app must not start empty on another node.
    has_content.unwrap_or_else(|error| !stead_engine::is_absent(&error))
}

/// The nodes that have an app's host data, from the latest revision to the earliest installation.
pub fn known(state: &Snapshot, name: &str) -> Vec<Home> {
    let current = state.find(Kind::App, name).map(|workload| workload.homes());
    [current.unwrap_or_default(), state.data_of(Kind::App, name).homes].concat()
}

impl Scheduler {
    /// The node of each pinned service that has none in the cluster, unless any will do.
    pub(crate) fn choose_homes(
        &self,
        state: &Snapshot,
        name: &str,
        deployment: &Deployment,
        nodes: &[Node],
    ) -> BTreeMap<String, String> {
        let (known, mut homes) = (known(state, name), BTreeMap::new());
        let settled = state.find(Kind::App, name).map(|workload| workload.homes()).unwrap_or_default();
        for (service, own) in deployment.services.iter().filter(|(_, one)| one.service.pinned) {
            let current = settled.iter().find(|home| home.service == *service);
            if current.is_some_and(|home| nodes.iter().any(|node| node.id == home.node)) {
                continue;
            }
            let group = Vec::from_iter(
                deployment.group_of(service).into_iter().map(|name| &deployment.services[name]),
            );
            let stored = BTreeSet::from_iter(group.iter().flat_map(|one| one.task.host_data()));
            let needs = Needs::combine(group.iter().map(|one| &one.service.needs));
            let fits = |node: &&Node| {
                place(Kind::App, &needs, std::slice::from_ref(node), &Usage::default(), &[], None).is_ok()
            };
            let has_data = |home: &&Home| {
                home.paths.iter().any(|old| {
                    stored
                        .iter()
                        .any(|new| Path::new(new).starts_with(old) || Path::new(old).starts_with(new))
                })
            };
            let earlier =
                known.iter().filter(has_data).find_map(|home| nodes.iter().find(|node| node.id == home.node));
            // The app waits for a node that is offline, but follows data that its user has moved.
            let is_still_home = |node: &&Node| {
                own.service.needs.named_node().is_none_or(|named| named == node.name())
                    && node
                        .capacity
                        .as_ref()
                        .is_none_or(|capacity| stored.iter().any(|path| capacity.paths.contains(*path)))
            };
            let rank = |node: &&Node| {
                let paths = node.capacity.iter().flat_map(|capacity| &capacity.paths);
                let filled = paths
                    .filter_map(|path| path.strip_suffix(CONTENT_SUFFIX))
                    .filter(|path| stored.contains(path));
                (filled.count(), node.id == self.node())
            };
            let best = nodes.iter().filter(fits).max_by_key(rank);
            let home = match current {
                // Its node has left the cluster, so it waits until a member has the data.
                Some(_) => best.filter(|node| rank(node).0 > 0),
                None => earlier.filter(is_still_home).or(best),
            };
            homes.extend(home.map(|node| (service.clone(), node.id.clone())));
        }
        homes
    }
}
