//! Attaches volumes for instances.
//!
//! An NBD client connects to a private socket, and holds all I/O while the node restarts. A virtual machine's client is
//! QEMU, and a container's is one of the engine's front ends, under ext4. The socket serves an export only
//! while the log grants its lease to this node, so a stale page cache can never write to a volume that has moved.

use super::file_task::FileTask;
use super::format::{self, Content};
use super::operations::VolumeSpace;
use super::{Agent, mounts};
use crate::Snapshot;
use crate::rpc::Warning;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;
use stead_engine::programs::{command, run};
use stead_engine::volume::{self, daemon};
use stead_engine::{ext4, ignore_missing};
use stead_engine::{if_present, try_list};
use stead_module::health::{self, Check};
use stead_module::net::{Listener, listen};
use stead_module::text::count;
use stead_module::{Failure, codes};
use stead_runtime::{TaskKind, blocking};
use stead_volumes::{Export, Freezer, Volumes};
use stead_workload::{Instance, Mount, Workload};
use subtle::ConstantTimeEq;
use tokio::sync::OwnedMutexGuard;

const FULL_PERCENT: u64 = 90;
const POLL: Duration = Duration::from_secs(5);

/// Serializes the work on each lease.
#[derive(Default)]
pub struct Locks(Mutex<HashMap<String, Arc<tokio::sync::Mutex<()>>>>);

impl Locks {
    async fn lock(&self, lease: &str) -> OwnedMutexGuard<()> {
        self.0.lock().retain(|_, lock| Arc::strong_count(lock) > 1);
        let lock = self.0.lock().entry(lease.to_owned()).or_default().clone();
        lock.lock_owned().await
    }
}

/// False once ext4 has stopped writing after an I/O error, such as a full disk. It waits while the volume does, in a
/// child process for the reason in [`file_task`](super::file_task).
async fn is_writable(directory: &Path) -> bool {
    let mut sync = command("sync", [directory.join("mount")]);
    // A process that cannot be started says nothing about the volume.
    sync.stderr(Stdio::null()).status().await.map_or(true, |status| status.success())
}

fn is_mounted(directory: &Path) -> bool {
    daemon(directory).is_some() && stead_engine::is_mount_point(&directory.join("mount"))
}

/// A warning for the workload that has a lease.
fn warning(lease: &str, text: String) -> Warning {
    let workload = lease.split_once('@').and_then(|(_, id)| id.split('-').next()?.parse().ok());
    Warning { workload, text }
}

/// Ends the daemon, and detaches both mounts without waiting for their writes.
async fn disconnect(directory: &Path) -> io::Result<()> {
    volume::abort(directory).await?;
    mounts::unbind(directory, "").await?;
    for name in ["mount", "disk"] {
        // Nothing may be mounted. If something stays, the removal below fails.
        let _ = run("umount", &[&"--lazy", &"--no-canonicalize", &directory.join(name)]).await;
    }
    ignore_missing(fs::remove_dir(directory.join("mount")))
        .and(ignore_missing(fs::remove_file(directory.join("disk"))))
}

#[stead_module::async_trait]
impl Freezer for Agent {
    async fn freeze(&self, volume: &str) -> io::Result<Option<Box<dyn Send>>> {
        let snapshot = self.scheduler.snapshot().map_err(io::Error::other)?;
        let mut leases = try_list(&self.root.join("volumes"))?.into_iter();
        let lease =
            leases.find(|lease| lease.split('@').next() == Some(volume) && self.holds(&snapshot, lease));
        // A virtual machine has no daemon: its guest mounts the volume.
        match lease.map(|lease| self.directory(&lease)).filter(|directory| daemon(directory).is_some()) {
            Some(directory) => Ok(Some(Box::new(super::freeze::freeze(&directory).await?))),
            None => Ok(None),
        }
    }
}

impl Agent {
    /// `VOLUME@WORKLOAD-SERIAL`.
    pub(super) fn lease(&self, workload: &Workload, instance: &Instance, volume: &str) -> String {
        format!("{volume}@{}-{}", workload.id, instance.leases.get(volume).unwrap_or(&0))
    }

    fn holds(&self, snapshot: &Snapshot, lease: &str) -> bool {
        let mut instances =
            snapshot.instances_on(self.scheduler.node()).filter(|(_, instance)| instance.is_live());
        instances.any(|(workload, instance)| {
            instance.leases.keys().any(|volume| self.lease(workload, instance, volume) == lease)
        })
    }

    pub(super) fn directory(&self, lease: &str) -> PathBuf {
        self.root.join("volumes").join(lease)
    }

    fn socket(&self) -> PathBuf {
        self.root.join("nbd/socket")
    }

    pub(super) async fn serve_volumes(self: &Arc<Self>) -> io::Result<()> {
        self.host().provide::<Arc<dyn Freezer>>(Arc::new(self.clone()));
        fs::create_dir_all(self.root.join("nbd"))?;
        let (listener, this) = (Listener::unix(&self.socket()).await?, self.clone());
        let handler = move |stream| {
            let this = this.clone();
            async move {
                let result = stead_gateway_nbd::serve_private(stream, |name| this.open_export(name)).await;
                result.unwrap_or_else(|error| tracing::debug!(%error, "a volume's connection ended"));
            }
        };
        self.host().serve("volume socket", listen::serve_unix(listener, self.host().runtime(), handler));
        Ok(())
    }

    async fn open_export(&self, name: String) -> Result<Export, Failure> {
        let (lease, token) = name.split_once(':').unwrap_or_default();
        let is_known = || {
            fs::read(self.directory(lease).join("token")).is_ok_and(|own| own.ct_eq(token.as_bytes()).into())
        };
        let check = |snapshot: Arc<Snapshot>| {
            (self.holds(&snapshot, lease) && is_known())
                .then_some(())
                .ok_or_else(|| Failure::new(codes::ACCESS_DENIED, "the volume has moved"))
        };
        check(self.scheduler.current().await?)?;
        let export = self
            .host()
            .require::<Volumes>()?
            .open_reserved(lease.split('@').next().unwrap_or_default())
            .await?;
        // Another node may have had the volume while this one waited to attach it.
        check(self.scheduler.current().await?).map(|()| export)
    }

    /// Registers an instance as a user of a lease. Returns the socket and the export name.
    pub(super) fn export(&self, lease: &str, user: &str) -> io::Result<(PathBuf, String)> {
        let directory = self.directory(lease);
        fs::create_dir_all(directory.join("users"))?;
        fs::write(directory.join("users").join(user), "")?;
        if !directory.join("token").try_exists()? {
            stead_module::files::write_private(
                &stead_module::Mirror::NONE,
                &directory.join("token"),
                hex::encode(self.host().context().rng.bytes::<16>()).as_bytes(),
            )?;
        }
        Ok((self.socket(), format!("{lease}:{}", fs::read_to_string(directory.join("token"))?)))
    }

    async fn attach(&self, directory: &Path, export: &str) -> io::Result<()> {
        disconnect(directory).await?;
        let device =
            volume::mount(directory, &self.socket(), export, &self.settings.volume_front_end).await?;
        tracing::info!(device, path = %directory.display(), "mounted a volume");
        // Follows a volume that has grown. Unlike an offline resize, this is safe in a crash.
        if ext4::has_room_to_grow(&device).await?
            && let Err(error) = run("resize2fs", &[&device]).await
        {
            tracing::warn!(%error, path = %directory.display(), "a volume's file system keeps its size");
        }
        Ok(())
    }

    /// Mounts a volume unless another instance has, and returns its directory.
    pub(super) async fn mount_volume(
        self: &Arc<Self>,
        lease: String,
        user: String,
        mount: Mount,
        content: Content,
    ) -> Result<PathBuf, Failure> {
        let (this, guard) = (self.clone(), self.volumes.lock(&lease).await);
        // A task of its own, because a cancelled start could leave a daemon behind.
        let task = self
            .host()
            .tasks()
            .spawn(TaskKind::Background, "mount", async move {
                let (_guard, directory) = (guard, this.directory(&lease));
                let failed = |error: io::Error| {
                    Failure::io(format_args!("cannot mount volume {}", mount.source), &error)
                };
                let ((_, export), target) = (
                    this.export(&lease, &user).map_err(failed)?,
                    directory.join("mount"),
                );
                if !(is_mounted(&directory) && is_writable(&directory).await) {
                    let volumes = this.host().require::<Volumes>()?;
                    if !mount.external && !volumes.exists(&mount.source).await? {
                        format::create_volume(&volumes, &directory, &mount, &content).await?;
                    }
                    volumes
                        .grow(&mount.source, mount.size_bytes.unwrap_or(0) & !4095)
                        .await?;
                    this.attach(&directory, &export).await.map_err(failed)?;
                }
                if let Some(seed) = &content.seed {
                    let conflict = FileTask::refresh(target.clone(), seed).await.map_err(failed)?;
                    let text = conflict.map(|name| {
                        format!("volume {} keeps its files, because {name:.200} has changed both there and in the project; use `stead app cp`", mount.source)
                    });
                    this.conflicts.lock().insert(lease, text);
                }
                blocking(move || format::visible_path(target)).await.map_err(failed)
            });
        task.await.map_err(|error| Failure::new(codes::INTERNAL, error.to_string()))?
    }

    fn leases_of(&self, user: &str) -> io::Result<Vec<String>> {
        let mut leases = Vec::new();
        for lease in try_list(&self.root.join("volumes"))? {
            let registration = self.directory(&lease).join("users").join(user);
            if if_present(registration.metadata())?.is_some() {
                leases.push(lease);
            }
        }
        Ok(leases)
    }

    /// Returns if one of the instance's volumes must be mounted again.
    pub(super) async fn volume_failure(&self, user: &str) {
        let leases = mounts::retry_listing(|| self.leases_of(user)).await;
        let directories: Vec<_> = leases
            .iter()
            .map(|lease| self.directory(lease))
            .filter(|directory| directory.join("pid").exists())
            .collect();
        let daemons: Vec<_> = directories.iter().map(|directory| daemon(directory)).collect();
        if daemons.is_empty() {
            return std::future::pending().await;
        }
        let daemon_ended = async {
            while directories
                .iter()
                .zip(&daemons)
                .all(|(directory, first)| first.is_some() && daemon(directory) == *first)
            {
                tokio::time::sleep(POLL).await;
            }
        };
        let write_failed = async {
            loop {
                tokio::time::sleep(POLL).await;
                for directory in &directories {
                    if !is_writable(directory).await {
                        return;
                    }
                }
                self.measure_volumes(user).await;
            }
        };
        // Without its daemon, an NBD device never reconnects. That blocks both the probe and the container's exit.
        tokio::select! {
            () = daemon_ended => {}
            () = write_failed => {}
        }
        while let Err(error) = self.abandon_volumes(user).await {
            tracing::warn!(%error, instance = user, "cannot detach a failed volume; retrying");
            tokio::time::sleep(POLL).await;
        }
    }

    /// Names the front end of each mounted volume.
    pub fn front_end_check(&self) -> Option<Check> {
        let leases = try_list(&self.root.join("volumes"))
            .inspect_err(|error| tracing::warn!(%error, "cannot list the mounted volumes"))
            .ok()?;
        let mut names = Vec::from_iter(leases.iter().filter_map(|lease| {
            let front_end = volume::front_end(&self.directory(lease))?;
            Some(format!("{} ({front_end})", lease.split('@').next()?))
        }));
        names.sort();
        let total = names.len() as u64;
        let message = health::with_names(format!("{} mounted", count(total, "volume")), names, total);
        (total > 0).then(|| health::ok("volume-front-end", message))
    }

    /// Records the space of an instance's volumes, and returns it.
    pub(super) async fn measure_volumes(&self, user: &str) -> Vec<VolumeSpace> {
        let mut all = Vec::new();
        for lease in self.leases_of(user).unwrap_or_default() {
            let directory = self.directory(&lease);
            let status = blocking(move || {
                rustix::fs::statvfs(directory.join("mount")).ok().filter(|_| is_mounted(&directory))
            })
            .await;
            if let Some(space) =
                status.map(|status| VolumeSpace::new(lease.split('@').next().unwrap_or_default(), &status))
            {
                all.push(space.clone());
                self.space.lock().insert(lease, space);
            }
        }
        all
    }

    pub fn full_volumes(&self) -> Vec<Warning> {
        let space = self.space.lock();
        let full = space.iter().filter(|(_, space)| space.used_percent >= FULL_PERCENT);
        full.map(|(lease, space)| {
            warning(lease, format!("volume {} is {}% full", space.volume, space.used_percent))
        })
        .collect()
    }

    pub(super) fn seed_conflicts(&self) -> Vec<Warning> {
        self.conflicts.lock().iter().filter_map(|(lease, text)| Some(warning(lease, text.clone()?))).collect()
    }

    pub(super) fn has_volumes(&self) -> bool {
        let Ok(leases) = try_list(&self.root.join("volumes")) else {
            // A shutdown must wait, because a volume may have unwritten data.
            return true;
        };
        leases.iter().any(|lease| daemon(&self.directory(lease)).is_some())
    }

    /// Detaches every volume without writing it back.
    pub(super) async fn disconnect_volumes(&self) {
        let leases = try_list(&self.root.join("volumes"))
            .inspect_err(|error| tracing::warn!(%error, "cannot list the volumes to detach"))
            .unwrap_or_default();
        for lease in leases {
            if let Err(error) = disconnect(&self.directory(&lease)).await {
                tracing::warn!(%error, lease, "cannot detach a volume");
            }
        }
    }

    /// Fails all I/O of the instance's volumes whose leases or daemons have ended.
    pub(super) async fn abandon_volumes(&self, user: &str) -> io::Result<()> {
        let snapshot = self.scheduler.snapshot().map_err(io::Error::other)?;
        for lease in self.leases_of(user)? {
            let directory = self.directory(&lease);
            if !self.holds(&snapshot, &lease) || daemon(&directory).is_none() {
                volume::abort(&directory).await?;
            }
        }
        Ok(())
    }

    /// Writes back and unmounts the volumes of which the instance was the last user.
    pub(super) async fn release_volumes(&self, user: &str) -> io::Result<()> {
        self.abandon_volumes(user).await?;
        for lease in self.leases_of(user)? {
            let registration = self.directory(&lease).join("users").join(user);
            let (_guard, directory) = (self.volumes.lock(&lease).await, self.directory(&lease));
            mounts::unbind(&directory, &format!("{user}.")).await?;
            if try_list(&directory.join("users"))?.len() > 1 {
                fs::remove_file(registration)?;
                continue;
            }
            if daemon(&directory).is_some() {
                // Without a quorum this times out, and is repeated. Other errors leave nothing to wait for.
                if let Err(error) = run("sync", &[&"--file-system", &directory.join("mount")]).await {
                    if error.kind() == io::ErrorKind::TimedOut {
                        return Err(error);
                    }
                    tracing::warn!(%error, lease, "cannot write a volume back; it keeps only synced data");
                }
                let _ = run("umount", &[&directory.join("mount")]).await;
            }
            disconnect(&directory).await?;
            fs::remove_dir_all(directory)?;
            self.space.lock().remove(&lease);
            self.conflicts.lock().remove(&lease);
        }
        Ok(())
    }
}
