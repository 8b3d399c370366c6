//! Lets a node with a new identity use the replicas that were copied from a lost data directory.

use crate::DIRECTORY;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

/// Marks a replica that stands for one of the nodes in its descriptor. Others that it does not name may be incomplete.
const ADOPTED_FILE: &str = "adopted";

pub(crate) fn is_adopted(replica: &Path) -> bool {
    replica.join(ADOPTED_FILE).exists()
}

/// Refuses links, which may lead into a running node.
fn subdirectories(dir: &Path) -> io::Result<Vec<PathBuf>> {
    if dir.is_symlink() {
        return Err(io::Error::other(format!("{} is a link; copy it instead", dir.display())));
    }
    if !dir.try_exists()? {
        return Ok(Vec::new());
    }
    let entries = fs::read_dir(dir)?.map(|entry| Ok(entry?.path()));
    let mut paths = entries.collect::<io::Result<Vec<_>>>()?;
    paths.retain(|path| path.is_dir());
    Ok(paths)
}

/// Adopts the replicas of all tenants in a data directory that is about to start a new cluster. Blocking.
pub fn adopt_replicas(data: &Path) -> io::Result<()> {
    let mut tenants = subdirectories(&data.join("tenants"))?;
    tenants.push(data.to_owned());
    for tenant in tenants {
        for module in subdirectories(&tenant.join(DIRECTORY))? {
            for replica in subdirectories(&module)? {
                File::create(replica.join(ADOPTED_FILE))?.sync_all()?;
                File::open(replica)?.sync_all()?;
            }
        }
    }
    Ok(())
}
