//! Mounts buckets for containers. Each mount is a `stead mount` process under a shim, so it outlives the node.

use super::supervisor::Supervisor;
use std::fs;
use std::io;
use std::path::PathBuf;
use std::time::Duration;
use stead_engine::programs::{command, run};
use stead_engine::try_list;
use stead_engine::{Container, logs};
use stead_workload::BucketMount;
use tokio::time::{sleep, timeout};

const POLL: Duration = Duration::from_millis(50);
/// Also the time for open files to be saved.
const TIMEOUT: Duration = Duration::from_secs(60);

impl Supervisor {
    /// Mount points are outside the containers' directories, which are deleted recursively.
    fn mount_points(&self) -> PathBuf {
        self.agent.root.join("buckets")
    }

    /// The name, and the process, of each of the instance's mounts.
    fn bucket_mounts(&self) -> io::Result<Vec<(String, Container)>> {
        let names = try_list(&self.mount_points())?
            .into_iter()
            .filter(|name| name.starts_with(&format!("{}.", self.id)));
        Ok(names.map(|name| (name.clone(), self.agent.engine.container(&name))).collect())
    }

    pub(super) async fn mount_bucket(&self, number: usize, mount: &BucketMount) -> io::Result<PathBuf> {
        let name = format!("{}.bucket-{number}", self.id);
        let (point, process) = (self.mount_points().join(&name), self.agent.engine.container(&name));
        fs::create_dir_all(&point).and(fs::create_dir_all(&process.directory))?;
        let mut fuse = command("/proc/self/exe", ["mount", "--allow-other", "--shared"]);
        fuse.args(mount.read_only.then_some("--read-only"))
            .arg("--data")
            .arg(std::path::absolute(self.agent.host().data())?);
        let log = process.directory.join("log");
        process.start(fuse.args(["--", &mount.bucket]).arg(&point), &log)?;
        // The mount table, unlike the mount, can be read without this node's help.
        let is_mounted = || {
            fs::read_to_string("/proc/self/mounts")
                .is_ok_and(|table| table.contains(&format!("/buckets/{name} ")))
        };
        let started = async {
            while !is_mounted() && process.is_running() {
                sleep(POLL).await;
            }
        };
        let _ = timeout(TIMEOUT, started).await;
        if !is_mounted() {
            let lines = Vec::from_iter(logs::read(&log, None)?.0.into_iter().map(|(_, text)| text));
            return Err(io::Error::other(format!(
                "cannot mount bucket {}: {}",
                mount.bucket,
                lines.join(" ")
            )));
        }
        Ok(point)
    }

    /// Returns if one of the instance's buckets must be mounted again.
    pub(super) async fn bucket_failure(&self) {
        let mounts = super::mounts::retry_listing(|| self.bucket_mounts()).await;
        if mounts.is_empty() {
            return std::future::pending().await;
        }
        futures::future::select_all(mounts.iter().map(|(_, process)| Box::pin(process.wait()))).await;
    }

    pub(super) async fn unmount_buckets(&self) -> io::Result<()> {
        for (name, process) in self.bucket_mounts()? {
            process.signal("TERM").await;
            if timeout(TIMEOUT, process.wait()).await.is_err() {
                process.signal("KILL").await;
            }
            let point = self.mount_points().join(name);
            // Nothing may be mounted. If something stays, the removal fails.
            let _ = run("umount", &[&"--lazy", &"--no-canonicalize", &point]).await;
            fs::remove_dir(point)?;
        }
        Ok(())
    }
}
