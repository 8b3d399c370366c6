//! Imports a directory into a volume, which is created only with the revision that mounts it.

use crate::agent::format;
use crate::{Scheduler, invalid};
use bytes::Bytes;
use futures::{Stream, StreamExt};
use parking_lot::Mutex;
use sha2::{Digest, Sha256};
use std::collections::HashMap;
use std::io;
use std::path::Path;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;
use stead_cli::output::size;
use stead_engine::programs::{self, command, run};
use stead_log::Draft;
use stead_module::auth::{BodyError, Caller};
use stead_module::{Failure, codes};
use stead_runtime::{TaskKind, blocking};
use stead_volumes::{StagedVolume, Volumes};
use tokio::io::AsyncWriteExt;

/// An import is dropped if the node has received no data for this long.
const IDLE_TIMEOUT: Duration = Duration::from_secs(3600);
const RESERVE_BYTES: u64 = 512 << 20;
/// Bounds the data that the file system can hold in memory before the disk's free space shows it.
const SYNC_BYTES: usize = 128 << 20;

/// The imports that wait for their revision, by app and volume.
#[derive(Default)]
pub struct Imports {
    staged: Mutex<HashMap<(String, String), Arc<StagedVolume>>>,
    /// Allows one import at a time, because they share a directory, and counts them.
    running: tokio::sync::Mutex<u64>,
}

/// An archive's announced size, and the hash that the request's signature covers.
pub struct Upload {
    pub content_bytes: u64,
    pub volume_bytes: u64,
    pub signed: Option<[u8; 32]>,
}

fn check_space(directory: &Path, bytes: u64) -> io::Result<()> {
    let (free, needed) = (stead_runtime::free_bytes(directory)?, bytes.saturating_add(RESERVE_BYTES));
    match free >= needed {
        true => Ok(()),
        false => {
            Err(io::Error::other(format!("the node has {} free, but needs {}", size(free), size(needed))))
        }
    }
}

async fn sync(mount: &Path) -> io::Result<()> {
    let mount = mount.to_owned();
    blocking(move || Ok(rustix::fs::syncfs(std::fs::File::open(mount)?)?)).await
}

/// Extracts an archive with one top-level entry, which becomes the volume's content.
async fn extract(
    scratch: &Path,
    upload: &Upload,
    body: &mut (impl Stream<Item = Result<Bytes, BodyError>> + Unpin),
) -> io::Result<()> {
    let (mount, errors) = (scratch.join("mount"), scratch.join("errors"));
    let target = mount.join(format::STATE);
    std::fs::create_dir(&target)?;
    let mut tar = command("tar", "--extract --file=- --numeric-owner --same-owner --same-permissions --xattrs --xattrs-include=* --acls --warning=none".split(' '));
    let mut tar =
        tar.current_dir(&target).stdin(Stdio::piped()).stderr(std::fs::File::create(&errors)?).spawn()?;
    let (mut input, mut hash, mut unsynced) =
        (tar.stdin.take().ok_or(io::ErrorKind::BrokenPipe)?, Sha256::new(), 0);
    while let Some(chunk) = body.next().await {
        let chunk =
            chunk.map_err(|error| io::Error::other(format!("the upload was interrupted: {error}")))?;
        hash.update(&chunk);
        // The exit status says why it has stopped reading.
        if input.write_all(&chunk).await.is_err() {
            break;
        }
        unsynced += chunk.len();
        if unsynced >= SYNC_BYTES {
            unsynced = 0;
            sync(&mount).await.and_then(|()| check_space(scratch, 0))?;
        }
    }
    drop(input);
    if !tar.wait().await?.success() {
        return Err(io::Error::other(format!(
            "{:.400}",
            String::from_utf8_lossy(&std::fs::read(errors)?).trim()
        )));
    }
    if upload.signed.is_some_and(|signed| hash.finalize()[..] != signed) {
        return Err(io::Error::other("the request body does not match its signature"));
    }
    std::fs::rename(format::only_entry(&target)?, mount.join(format::DATA))?;
    sync(&mount).await
}

/// Also removes what a crash has left.
async fn clear(scratch: &Path) -> io::Result<()> {
    if stead_engine::is_mount_point(&scratch.join("mount")) {
        run("umount", &[&"--lazy", &scratch.join("mount")]).await?;
    }
    let scratch = scratch.to_owned();
    blocking(move || stead_engine::ignore_missing(std::fs::remove_dir_all(scratch))).await
}

impl Scheduler {
    /// Stores a tar archive as the content of a future volume. The caller must be an administrator.
    pub(crate) async fn import(
        self: &Arc<Self>,
        key: (String, String),
        upload: Upload,
        mut body: impl Stream<Item = Result<Bytes, BodyError>> + Unpin + Send + 'static,
    ) -> Result<(), Failure> {
        if let Some(problem) = programs::missing(&[("tar", "tar"), ("mkfs.ext4", "e2fsprogs")]) {
            return Err(
                invalid(format!("this node {problem}")).next("run the command on a node that runs apps")
            );
        }
        let this = self.clone();
        // A task of its own, because a cancelled request would leave a mount behind.
        let task = self.host.tasks().spawn(TaskKind::Background, "import", async move {
            let staged = Box::pin(this.stage_import(&upload, &mut body)).await;
            stead_module::api::body::drain(body).await;
            let (staged, host) = (Arc::new(staged?), this.host.clone());
            let handle = Arc::downgrade(&staged);
            this.imports.staged.lock().insert(key, staged);
            host.spawn("import expiry", async move {
                // The app's other volumes may take hours to upload.
                let mut seen = 0;
                while seen != *this.imports.running.lock().await {
                    seen = *this.imports.running.lock().await;
                    tokio::time::sleep(IDLE_TIMEOUT).await;
                }
                this.imports.staged.lock().retain(|_, staged| Arc::as_ptr(staged) != handle.as_ptr());
            });
            Ok(())
        });
        task.await.map_err(|error| Failure::new(codes::INTERNAL, error.to_string()))?
    }

    async fn stage_import(
        &self,
        upload: &Upload,
        body: &mut (impl Stream<Item = Result<Bytes, BodyError>> + Unpin),
    ) -> Result<StagedVolume, Failure> {
        let mut running = self.imports.running.lock().await;
        *running += 1;
        let scratch = crate::agent::Agent::root(&self.host).join("import");
        let fill = async {
            clear(&scratch).await?;
            let (image, mount) = (scratch.join("image"), scratch.join("mount"));
            std::fs::create_dir_all(&mount)?;
            std::fs::set_permissions(&scratch, std::os::unix::fs::PermissionsExt::from_mode(0o700))?;
            check_space(&scratch, upload.content_bytes.saturating_mul(2))?;
            format::create(&image, upload.volume_bytes, None).await?;
            stead_engine::ext4::mount(&image, &mount, "noatime,nodev,nosuid", "").await?;
            extract(&scratch, upload, body).await?;
            run("umount", &[&mount]).await?;
            std::fs::File::open(image)
        };
        let image = fill.await.map_err(|error| Failure::io("cannot import the files", &error));
        // The open file outlives its name.
        clear(&scratch).await.map_err(|error| Failure::io("cannot remove temporary files", &error))?;
        let (image, volumes) = (image?, self.host.require::<Volumes>()?);
        volumes.stage_sparse(upload.volume_bytes, format::extents(&image)).await
    }

    /// Takes imports, and returns the events that create their volumes. Keep the contents until the commit.
    pub(crate) async fn take_imports(
        &self,
        caller: &Caller,
        app: &str,
        names: &[String],
    ) -> Result<(Vec<Draft>, Vec<Arc<StagedVolume>>), Failure> {
        let (mut events, mut contents) = (Vec::new(), Vec::new());
        for name in names {
            let staged = self.imports.staged.lock().remove(&(app.to_owned(), name.clone()));
            let staged = staged.ok_or_else(|| {
                invalid(format!("the import of volume {name} has expired")).next("repeat the command")
            })?;
            events.extend(self.host.require::<Volumes>()?.stage_creation(caller, name, &staged).await?);
            contents.push(staged);
        }
        Ok((events, contents))
    }
}
