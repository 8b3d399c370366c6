//! The resources that a container uses.

use crate::{Container, context};
use serde::{Deserialize, Serialize};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::{fs, io};
use stead_runtime::blocking;

const CGROUPS: &str = "/sys/fs/cgroup";
/// The warning for a machine without the memory cgroup.
pub const NO_MEMORY_LIMITS: &str = "this node cannot limit memory, because its memory cgroup is off; add \
    `cgroup_enable=memory` to the kernel command line (/boot/firmware/cmdline.txt on a Raspberry Pi), and \
    reboot";

/// Whether the kernel can limit memory. A failed read counts as yes, so that it never removes a limit.
pub fn has_memory_cgroup() -> bool {
    let root = Path::new(CGROUPS);
    let version_1 = root.join("memory/memory.limit_in_bytes");
    match fs::read_to_string(root.join("cgroup.controllers")) {
        Ok(controllers) => controllers.split_whitespace().any(|name| name == "memory"),
        Err(error) => error.kind() != io::ErrorKind::NotFound || version_1.try_exists().unwrap_or(true),
    }
}

/// The resources that a running container uses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Usage {
    /// CPU time since it started.
    pub cpu_micros: u64,
    /// Memory, without the inactive page cache.
    pub memory_bytes: u64,
    /// Processes and threads.
    pub processes: u64,
    /// The size of its writable layer.
    pub layer_bytes: u64,
}

/// The number after `key` in a cgroup's file. A controller that is disabled counts as zero.
fn counter(file: &Path, key: &str) -> u64 {
    let text = fs::read_to_string(file).unwrap_or_default();
    text.lines().find_map(|line| line.strip_prefix(key)?.trim().parse().ok()).unwrap_or(0)
}

fn directory_bytes(root: &Path) -> u64 {
    let (mut bytes, mut pending) = (0, vec![root.to_owned()]);
    while let Some(directory) = pending.pop() {
        for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
            if let Ok(metadata) = entry.metadata() {
                bytes += metadata.blocks() * 512;
                pending.extend(metadata.is_dir().then(|| entry.path()));
            }
        }
    }
    bytes
}

impl Container {
    /// Measures its resources. Fails unless it runs.
    pub async fn usage(&self) -> io::Result<Usage> {
        let this = self.clone();
        blocking(move || this.measure()).await
    }

    fn measure(&self) -> io::Result<Usage> {
        let is_v2 = Path::new(CGROUPS).join("cgroup.controllers").exists();
        let group = |controller| {
            let hierarchy = Path::new(CGROUPS).join(if is_v2 { "" } else { controller });
            hierarchy.join("stead").join(self.name())
        };
        let read = |controller, file, key| counter(&group(controller).join(file), key);
        group("cpuacct").metadata().map_err(context("the container is not running"))?;
        let (cpu_micros, memory_bytes, cache_bytes) = match is_v2 {
            true => (
                read("cpu", "cpu.stat", "usage_usec "),
                read("memory", "memory.current", ""),
                read("memory", "memory.stat", "inactive_file "),
            ),
            false => (
                read("cpuacct", "cpuacct.usage", "") / 1000,
                read("memory", "memory.usage_in_bytes", ""),
                read("memory", "memory.stat", "total_inactive_file "),
            ),
        };
        let layer_bytes = match self.has_limited_layer() {
            true => {
                let space = rustix::fs::statvfs(self.rootfs())?;
                space.f_blocks.saturating_sub(space.f_bfree) * space.f_frsize
            }
            false => directory_bytes(&self.directory.join("upper")),
        };
        Ok(Usage {
            cpu_micros,
            memory_bytes: memory_bytes.saturating_sub(cache_bytes),
            processes: read("pids", "pids.current", ""),
            layer_bytes,
        })
    }
}
