//! Finds the data of each mount. Volumes get the names that a later `app install` of the project uses.

use super::host::{Container, MountPoint};
use super::presence::Presence;
use super::{Project, docker_volume};
use crate::app::import::{DockerData, Selection};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use stead_compose::{Application, is_engine_socket};
use stead_module::Failure;
use stead_scheduler::invalid;
use stead_workload::{Mount, MountKind, VolumeOrigin, is_on_every_node};

/// These directories hold devices, sockets and kernel interfaces rather than data.
const RUNTIME_PATHS: [&str; 5] = ["/dev", "/proc", "/run", "/sys", "/var/run"];

/// Gives a service all mounts of its container. With `uses_files`, it adds only anonymous volumes.
pub fn add_recorded(app: &mut Application, container: &Container, uses_files: bool) {
    let service = container.label("service");
    let tasks = app.deployment.services.values().map(|one| &one.task);
    let sources = BTreeSet::from_iter(tasks.flat_map(|task| &task.mounts).map(|mount| mount.source.clone()));
    let Some(definition) = app.deployment.services.get_mut(service) else {
        return;
    };
    let task = &mut definition.task;
    let mut warn = |text: String| app.warnings.push(format!("service {service}: {text}"));

    for (path, MountPoint { name, source, is_writable, spec, .. }) in &container.mount_points {
        let target = path.display().to_string();
        let mut others = task.files.iter().map(|file| &file.target).chain(task.options.buckets.keys());
        if others.any(|other| Path::new(other) == path) {
            continue;
        }

        let subpath = spec["VolumeOptions"]["Subpath"].as_str().filter(|_| !uses_files);
        let subpath = subpath.map(|path| path.trim_start_matches("./").trim_matches('/').to_owned());
        if let Some(mount) = task.mounts.iter_mut().find(|mount| Path::new(&mount.target) == path) {
            // `${DATA}:/data` looks like an anonymous volume if the variable is not set.
            if name.is_empty() && !uses_files && VolumeOrigin::Anonymous.matches(&app.name, &mount.source) {
                mount.kind = MountKind::Bind;
                mount.source.clone_from(source);
            }
            mount.read_only |= !is_writable && !uses_files;
            let subpath = subpath.filter(|_| mount.kind == MountKind::Volume);
            task.options.subpaths.extend(subpath.map(|path| (mount.target.clone(), path)));
            continue;
        }

        let mut mount = Mount { target: target.clone(), read_only: !is_writable, ..Mount::default() };
        let data = if name.is_empty() { source } else { name };
        let is_anonymous = name.len() == 64 && hex::decode(name).is_ok();
        if is_anonymous {
            let mut origin = VolumeOrigin::Image;
            // An update would drop an image's volume that is inside another mount.
            if task.mounts.iter().any(|mount| path.starts_with(&mount.target)) {
                origin = VolumeOrigin::Anonymous;
                warn(format!("add {target} to `volumes` before the next `app install`"));
            }
            mount.source = origin.name(&app.name, &format!("{service}{target}"));
        } else if uses_files || is_engine_socket(source) {
            warn(format!("{data} is not imported: no file mounts {target}"));
            continue;
        } else {
            warn(format!("{data} is mounted at {target}; add it to `volumes` before the next `app install`"));
            // A volume that the files name explicitly keeps that name.
            let key = name.strip_prefix(&format!("{}_", container.label("project")));
            let key = key.filter(|_| !sources.contains(name));
            mount.source = key.map_or_else(|| data.clone(), |key| format!("{}.{key}", app.name));
            mount.kind = if name.is_empty() { MountKind::Bind } else { MountKind::Volume };
        }

        task.options.subpaths.extend(subpath.map(|path| (target, path)));
        task.mounts.push(mount);
    }
}

/// Mounts share a copy if their sources are nested, so their data must be nested in the same way.
fn check_sharing(others: &DockerData, source: &Path, data: &Path) -> Result<(), Failure> {
    for (other, other_data) in others {
        if source.strip_prefix(other) != data.strip_prefix(other_data)
            || other.strip_prefix(source) != other_data.strip_prefix(data)
        {
            let problem = format!("{source:?} and {other:?} would not share data as they did in Docker");
            let advice = "set the variables in both paths, and write them in the same form without links";
            return Err(invalid(problem).next(advice));
        }
    }
    Ok(())
}

impl Project<'_> {
    /// Selects the data to copy. Data that stays on the host must be read-only.
    pub fn select_data(
        &self,
        app: &mut Application,
        keep: &[PathBuf],
        presence: &Presence,
    ) -> Result<Selection, Failure> {
        let mut selected = Selection::default();
        let mut unused = keep.to_vec();
        for (service, definition) in &mut app.deployment.services {
            let container = self.container(service);
            for mount in &mut definition.task.mounts {
                let is_bind = mount.kind == MountKind::Bind;
                let is_relative = app.relative_paths.contains(&mount.source);
                let recorded = container.and_then(|one| one.mount_points.get(Path::new(&mount.target)));
                // A bind mount in the files may replace a volume that cannot be read, such as one on NFS.
                let is_readable = |point: &MountPoint| self.host.data(point).is_ok_and(|path| path.exists());
                let recorded =
                    recorded.filter(|point| !is_bind || point.name.is_empty() || is_readable(point));
                // Docker has recorded the path with `~` and the variables expanded.
                if let Some(point) = recorded.filter(|point| is_bind && !is_relative && point.name.is_empty())
                {
                    mount.source.clone_from(&point.source);
                }
                let source = PathBuf::from(&mount.source);
                // Desktops mount removable disks below /run/media.
                let is_runtime = RUNTIME_PATHS.iter().any(|path| source.starts_with(path));
                if mount.kind == MountKind::Tmpfs || (is_runtime && !source.starts_with("/run/media")) {
                    continue;
                }
                let mut warn = |text: String| app.warnings.push(format!("service {service}: {text}"));
                if is_on_every_node(&mount.source) || mount.source == "/" {
                    mount.read_only = true;
                    continue;
                }
                let volume = docker_volume(self.name, &app.name, &mount.source);
                let data = match recorded {
                    Some(point) => self.host.data(point)?,
                    None if is_relative => match source.strip_prefix(&self.host.root) {
                        Ok(path) => self.host.locate(path)?,
                        Err(_) => source.clone(),
                    },
                    None if is_bind => self.host.locate(&source)?,
                    None => self.host.volume(&volume)?,
                };
                let shown = data.display();
                if recorded.is_none() && VolumeOrigin::Anonymous.matches(&app.name, &mount.source) {
                    // Only a container knows which anonymous volume was its own.
                    warn(format!("the anonymous volume at {} starts empty", mount.target));
                    continue;
                }
                presence.check(service, &data)?;

                let is_kept = |path: &PathBuf| source.starts_with(path) || data.starts_with(path);
                if is_bind && keep.iter().any(is_kept) {
                    // Only the files can make it read-only for later installs too.
                    if !mount.read_only {
                        return Err(invalid(format!("service {service} could change {shown}"))
                            .next("add :ro to the mount, or omit --keep to copy it"));
                    }
                    warn(format!("{shown} is not imported, and stays on the host"));
                    unused.retain(|path| !is_kept(path));
                    mount.source = shown.to_string();
                    selected.keep.push(data);
                    continue;
                }
                // The import creates the volume, so it does not have to exist.
                mount.external = false;
                app.required_paths.remove(&mount.source);
                // A later install may copy this path again only if it is the same file on this machine.
                selected.import.extend((source == data).then(|| source.clone()));
                check_sharing(&selected.docker, &source, &data)?;
                selected.docker.insert(source, data);
            }
        }
        // The installer reports the paths that no service mounts.
        selected.keep.extend(unused);
        Ok(selected)
    }
}
