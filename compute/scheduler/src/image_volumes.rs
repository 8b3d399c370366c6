//! Keeps the data under an image's `VOLUME`, for which the Compose file has no mount.

use std::collections::BTreeSet;
use std::path::Path;
use stead_workload::{Definition, Deployment, Mount, MountKind, Task, VolumeOrigin};

/// The size of a volume whose user has chosen none. Volumes are thin, so only their content takes space.
pub const THIN_VOLUME_BYTES: u64 = 1 << 40;

/// Mounts a volume at each path that no other mount covers. The temporary directories of a read-only service get a
/// memory file system.
pub fn add(app: &str, name: &str, Definition { task, .. }: &mut Definition, paths: BTreeSet<String>) {
    for path in paths {
        let parts = Vec::from_iter(path.split('/').filter(|part| !["", "."].contains(part)));
        let target = format!("/{}", parts.join("/"));
        let others = task.options.seeds.keys().chain(task.options.buckets.keys());
        let is_covered = task
            .mounts
            .iter()
            .map(|mount| &mount.target)
            .chain(others)
            .any(|other| Path::new(&target).starts_with(other));
        // Images that run systemd declare kernel file systems and runtime state.
        let is_system = matches!(parts[..], [] | ["dev" | "proc" | "sys", ..]);
        let is_temporary = matches!(parts[..], ["run" | "tmp", ..]) || target.starts_with("/var/run");
        let kind = match is_temporary {
            true if task.read_only => MountKind::Tmpfs,
            true => continue,
            false => MountKind::Volume,
        };
        if !is_covered && !is_system && !parts.contains(&"..") {
            task.mounts.push(Mount {
                kind,
                // `remove` recognizes both kinds by this name.
                source: VolumeOrigin::Image.name(app, &format!("{name}{target}")),
                target,
                size_bytes: (!is_temporary).then_some(THIN_VOLUME_BYTES),
                ..Mount::default()
            });
        }
    }
}

/// The `paths` that a deployed task stores in its writable layer. Earlier releases gave replicas no volumes.
pub fn without_volume(app: &str, name: &str, task: &Task, paths: BTreeSet<String>) -> Vec<String> {
    if task.read_only {
        return Vec::new();
    }

    let mut completed = Definition { task: task.clone(), ..Definition::default() };
    add(app, name, &mut completed, paths);
    completed.task.mounts.into_iter().skip(task.mounts.len()).map(|mount| mount.target).collect()
}

/// Returns a deployment to the form in which it was submitted.
pub fn remove(app: &str, deployment: &mut Deployment) {
    for Definition { service, task } in deployment.services.values_mut() {
        let is_added = |volume: &str| VolumeOrigin::Image.matches(app, volume);
        task.mounts.retain(|mount| !is_added(&mount.source));
        service.volumes.retain(|volume| !is_added(volume));
    }
}
