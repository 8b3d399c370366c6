//! Warns about directory targets that share a physical disk with this node's data.

use crate::service::Backups;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use stead_block::{BlockStore, DirectoryState};
use stead_module::health::{self, Check};
use stead_runtime::Threads;
use stead_runtime::device;

const INTERVAL: Duration = Duration::from_secs(30);

/// A hung disk blocks only this thread. Health reads the last result.
static PROBE: Threads = Threads::new(1);

impl Backups {
    /// Repeats the check, because disks can be mounted, unmounted and added at any time.
    pub async fn watch_disks(self: Arc<Self>) {
        loop {
            self.check_disks().await;
            tokio::time::sleep(INTERVAL).await;
        }
    }

    /// Updates the warnings. It does not return while a disk hangs.
    pub async fn check_disks(&self) {
        let mut targets = Vec::new();
        // The jobs and the health check of a target report it if it is unreadable.
        for (name, _) in self.targets().unwrap_or_default() {
            if let Ok((_, kit)) = self.target_with_newest_kit(&name)
                && let Some((path, backup)) = kit.directory().zip(kit.backup_directory())
            {
                targets.push((name, path.to_owned(), backup));
            }
        }
        if targets.is_empty() {
            self.disk_warnings.lock().clear();
            return;
        }
        let data = self.host.data().to_owned();
        let store = self.host.context().store.clone();
        let warnings = PROBE.run(move || find_warnings(targets, data, &store)).await;
        *self.disk_warnings.lock() = warnings;
    }
}

/// Each target has its name, its path and the directory of its backup. Blocking.
fn find_warnings(
    targets: Vec<(String, PathBuf, PathBuf)>,
    data: PathBuf,
    store: &BlockStore,
) -> BTreeMap<String, Check> {
    let mut directories = vec![data];
    for directory in store.directories() {
        // The mount point of an absent disk is on another device.
        if directory.state != DirectoryState::Offline {
            directories.push(directory.path);
        }
    }
    let mut warnings = BTreeMap::new();
    for (name, path, backup) in targets {
        // On the other nodes, `path` may be an empty mount point on the system disk.
        let Some(shared) = directories.iter().find(|directory| share_disk(&backup, directory)) else {
            continue;
        };
        let message = format!(
            "backup target {name} ({}) is on the same disk as the node's data in {}",
            path.display(),
            shared.display()
        );
        let next = format!(
            "check that the backup disk is mounted; move the backup there, and run `stead backup target set {name} --at DIR`"
        );
        let warning = health::warn(&format!("backup disk {name}"), message, next);
        warnings.insert(name, warning);
    }
    warnings
}

fn share_disk(first: &Path, second: &Path) -> bool {
    match (device::physical(first), device::physical(second)) {
        (Ok(first), Ok(second)) => !first.is_disjoint(&second),
        // The backup jobs and the `disks` check report inaccessible directories.
        _ => false,
    }
}
