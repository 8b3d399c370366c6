//! Builds a Debian disk image for one edge, in two steps: a cached base system, and the node's own files.

mod network;
mod overlay;

pub use stead_debian::Base;

use std::fs::{self, Permissions};
use std::io::{Error, Result};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf, absolute};
use stead_debian::{Overlay, run, script};
use stead_mirror_fleet::Node;
use stead_mirror_fleet::options::NodeOptions;

const ASSEMBLE_SCRIPT: &str = include_str!("assemble.sh");

/// The inputs that are specific to one image.
pub struct Appliance {
    /// The node's name.
    pub name: String,
    /// The node's table in the fleet file.
    pub node: Node,
    /// The `stead` executable.
    pub binary: PathBuf,
    /// The `authorized_keys` of root. Without them, SSH is disabled.
    pub ssh_keys: Option<String>,
    /// Armored OpenPGP keys, one of which must sign each upgrade.
    pub upgrade_keys: Option<String>,
}

/// An image whose inputs are valid. Dropping it removes its temporary files.
pub struct Image {
    work: Overlay,
    output: PathBuf,
}

impl Image {
    /// Validates the inputs and writes the node's files, so that mistakes surface before the slow steps.
    pub fn prepare(appliance: &Appliance, options: &NodeOptions, output: &Path) -> Result<Self> {
        let output = absolute(output)?;
        let (Err(_), Some(parent)) = (output.symlink_metadata(), output.parent()) else {
            return Err(Error::other(format!("{} already exists", output.display())));
        };
        let work = Overlay::new(parent, appliance.ssh_keys.as_deref())?;
        overlay::write(appliance, options.network.bond.as_ref(), &work)?;
        Ok(Self { work, output })
    }

    /// Writes the image. Only its owner can read it, because it contains the enrolment token.
    pub fn assemble(self, base: &Path, token: &str) -> Result<PathBuf> {
        self.work.add("etc/stead/token", token, 0o600)?;
        run(script(ASSEMBLE_SCRIPT).arg(base).current_dir(self.work.directory()))?;
        let disk = self.work.directory().join("disk.img");
        fs::set_permissions(&disk, Permissions::from_mode(0o600))?;
        fs::rename(disk, &self.output)?;
        Ok(self.output)
    }
}
