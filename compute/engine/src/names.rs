//! The host name and the resolver files of a container, which another one shares when it joins its network.

use crate::programs::run;
use crate::{Container, disk};
use serde::Deserialize;
use std::path::PathBuf;
use std::{fs, io};
use stead_workload::{Mount, MountKind};

/// The file system with a container's writable `hosts`, `hostname` and `resolv.conf`.
pub(crate) const DIRECTORY: &str = "names";

/// Mounts an empty [`DIRECTORY`]. It limits their size, and sharing them keeps no writable layer mounted.
pub(crate) async fn mount(container: &Container) -> io::Result<()> {
    let directory = container.directory.join(DIRECTORY);
    disk::unmount(&directory).await?;
    fs::create_dir_all(&directory)?;

    let options = "size=8m,mode=700,nosuid,nodev,noexec";
    run("mount", &[&"-t", &"tmpfs", &"-o", &options, &"names", &directory]).await.map(drop)
}

/// The parts of a running container's runtime configuration that concern names.
#[derive(Deserialize)]
pub struct Names {
    /// Its host name.
    pub hostname: String,
    mounts: Vec<Entry>,
}

#[derive(Deserialize)]
struct Entry {
    destination: String,
    source: PathBuf,
    options: Vec<String>,
}

impl Names {
    /// Reads those of a running container.
    pub fn of(container: &Container) -> io::Result<Self> {
        let mut names: Self = serde_json::from_slice(&fs::read(container.directory.join("config.json"))?)?;

        // The container could replace a file in its own root with a link to any file of the node.
        let rootfs = container.rootfs();
        names.mounts.retain(|entry| entry.source.is_absolute() && !entry.source.starts_with(&rootfs));
        Ok(names)
    }

    /// A mount of the very file that the container has at `target`, so that changes to it show at once.
    pub fn share(&self, target: &str) -> Option<Mount> {
        let entry = self.mounts.iter().rfind(|entry| entry.destination == target)?;
        Some(Mount {
            kind: MountKind::Bind,
            source: entry.source.display().to_string(),
            target: target.to_owned(),
            read_only: !entry.options.iter().any(|option| option == "rw"),
            ..Mount::default()
        })
    }
}
