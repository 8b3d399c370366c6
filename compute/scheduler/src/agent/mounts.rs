//! Provides the sources of a container's mounts: volumes, paths inside them, seeds and buckets.

use super::file_task::FileTask;
use super::format::{Content, STATE};
use super::seeds;
use super::supervisor::{Assignment, StartError, Supervisor};
use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;
use stead_engine::programs::run;
use stead_engine::try_list;
use stead_runtime::blocking;
use stead_volumes::Volumes;
use stead_workload::{Mount, MountKind, Task, VolumeOrigin};

/// In a lease's directory, the mount points of paths inside its volume.
const BINDS: &str = "binds";

/// Mounts a path inside a volume at a point of its own.
async fn bind(lease: &Path, name: &str, root: PathBuf, subpath: String) -> io::Result<PathBuf> {
    unbind(lease, name).await?;
    fs::create_dir_all(lease.join(BINDS))?;
    let point = lease.join(BINDS).join(name);
    FileTask::Bind { root, subpath, point: point.clone() }.spawn().await.map(|()| point)
}

/// Removes the mount points whose names have a prefix. It fails rather than delete anything inside them.
pub async fn unbind(lease: &Path, prefix: &str) -> io::Result<()> {
    for name in try_list(&lease.join(BINDS))?.iter().filter(|name| name.starts_with(prefix)) {
        let point = lease.join(BINDS).join(name);
        // Nothing may be mounted. If something stays, the removal fails.
        let _ = run("umount", &[&"--lazy", &"--no-canonicalize", &point]).await;
        fs::remove_dir(&point).or_else(|_| fs::remove_file(&point))?;
    }
    Ok(())
}

/// Repeats a listing of mounts until it succeeds, so that a read error does not leave them unmonitored.
pub async fn retry_listing<T>(list: impl Fn() -> io::Result<T>) -> T {
    loop {
        match list() {
            Ok(mounts) => return mounts,
            Err(error) => tracing::warn!(%error, "cannot list the mounts of an instance; retrying"),
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

fn host_mount(source: &Path, target: &str, read_only: bool) -> Mount {
    Mount {
        kind: MountKind::Bind,
        source: source.display().to_string(),
        target: target.into(),
        read_only,
        ..Mount::default()
    }
}

/// The read-only mounts that let a container without an image run the node's programs.
pub fn system_mounts() -> impl Iterator<Item = Mount> {
    ["/usr", "/lib", "/lib64", "/bin", "/etc/alternatives", "/etc/ld.so.cache", "/etc/localtime"]
        .into_iter()
        .filter(|path| Path::new(path).exists())
        .map(|path| host_mount(path.as_ref(), path, true))
}

impl Supervisor {
    async fn volume_source(
        &self,
        assignment: &Assignment,
        number: usize,
        mount: &Mount,
    ) -> Result<PathBuf, StartError> {
        let Assignment { workload, instance, task, .. } = assignment;
        let options = &task.options;
        let has_origin = |origin: VolumeOrigin| origin.matches(&workload.name, &mount.source);
        let (lease, subpath) =
            (self.agent.lease(workload, instance, &mount.source), options.subpaths.get(&mount.target));
        // An empty volume would pass for the import.
        if has_origin(VolumeOrigin::Copy)
            && !self.agent.host().require::<Volumes>()?.exists(&mount.source).await?
        {
            return Err(io::Error::other(format!(
                "the files for {} are missing; run `stead app install`",
                mount.target
            ))
            .into());
        }
        // The instance waits, and starts once the volume is restored. With a seed, an install imports the files again.
        if !options.seeds.contains_key(&mount.target)
            && let Err(failure) = self.agent.scheduler.require_not_deleted(workload, &mount.source).await
        {
            return Err(StartError::Waiting(format!("{}; {}", failure.message, failure.next)));
        }

        let content = Content {
            rootfs: self.container.rootfs(),
            copies_image: subpath.is_none() && !has_origin(VolumeOrigin::Directory),
            seed: options.seeds.get(&mount.target).cloned(),
            owner: options.volume_owner,
        };
        let data = self.agent.mount_volume(lease.clone(), self.id.clone(), mount.clone(), content).await?;
        self.agent.scheduler.record_use(workload, &mount.source).await;

        let is_private =
            (has_origin(VolumeOrigin::Anonymous) || has_origin(VolumeOrigin::Image)) && instance.index > 0;
        match subpath.cloned() {
            // Like an anonymous volume in Docker, it belongs to one replica.
            _ if is_private && !instance.is_one_off() => {
                let own = data.with_file_name(STATE).join(format!("replica-{}", instance.index + 1));
                let (rootfs, target) = (self.container.rootfs(), mount.target.clone());
                Ok(FileTask::CopyFromImage { directory: own.clone(), rootfs, target }
                    .spawn()
                    .await
                    .map(|()| own)?)
            }
            Some(subpath) => {
                Ok(bind(&self.agent.directory(&lease), &format!("{}.{number}.", self.id), data, subpath)
                    .await?)
            }
            None => Ok(data),
        }
    }

    /// Returns the source of each volume mount by its target, and adds the other mounts to the task.
    pub(super) async fn provide_mounts(
        &self,
        assignment: &Assignment,
        task: &mut Task,
    ) -> Result<BTreeMap<String, PathBuf>, StartError> {
        let mut sources = BTreeMap::new();
        for (number, mount) in assignment.task.mounts.iter().enumerate() {
            if mount.kind == MountKind::Volume {
                sources.insert(mount.target.clone(), self.volume_source(assignment, number, mount).await?);
            }
        }
        for (number, (target, seed)) in assignment.task.options.seeds.iter().enumerate() {
            if !sources.contains_key(target) {
                let (seed, directory) =
                    (seed.clone(), self.container.directory.join(format!("seed-{number}")));
                task.mounts.push(host_mount(
                    &blocking(move || seeds::unpack(&seed, &directory)).await?,
                    target,
                    true,
                ));
            }
        }
        for (number, (target, bucket)) in assignment.task.options.buckets.iter().enumerate() {
            task.mounts.push(host_mount(&self.mount_bucket(number, bucket).await?, target, bucket.read_only));
        }
        if assignment.task.options.host_program.is_some() {
            task.mounts.extend(system_mounts());
        }
        Ok(sources)
    }
}
