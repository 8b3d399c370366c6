//! The files that an image adds to the base system.

use crate::at;
use std::fs::{self, Permissions};
use std::io::{Error, Result};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use tempfile::TempDir;

const FILES: &[(&str, &str)] = &[
    // systemd generates an id at the first boot, without running its interactive setup.
    ("etc/machine-id", ""),
    ("etc/hosts", "127.0.0.1 localhost\n::1 localhost\n"),
    ("etc/systemd/system.conf.d/stead.conf", "[Manager]\nRuntimeWatchdogSec=2min\n"),
    ("etc/systemd/resolved.conf.d/stead.conf", "[Resolve]\nLLMNR=no\nMulticastDNS=no\n"),
    ("etc/ssh/sshd_config.d/stead.conf", "AuthenticationMethods publickey\n"),
    (
        "etc/systemd/system/ssh.service.d/stead.conf",
        "[Unit]\nConditionPathExists=/root/.ssh/authorized_keys\n\n\
         [Service]\nExecStartPre=\nExecStartPre=/usr/bin/ssh-keygen -A\n",
    ),
];

/// A private working directory, whose `overlay` holds the files. Dropping it removes them.
pub struct Overlay(TempDir);

impl Overlay {
    /// Creates the directory in `parent`, with the files that every image has. Without `ssh_keys`, SSH is disabled.
    pub fn new(parent: &Path, ssh_keys: Option<&str>) -> Result<Self> {
        let directory = tempfile::Builder::new()
            .prefix("stead-image-")
            .permissions(Permissions::from_mode(0o700))
            .tempdir_in(parent)
            .map_err(at(parent))?;
        let overlay = Self(directory);
        for (path, text) in FILES {
            overlay.add(path, text, 0o644)?;
        }
        if let Some(keys) = ssh_keys {
            overlay.add("root/.ssh/authorized_keys", public_keys(keys, " AAAA", "SSH")?, 0o644)?;
        }
        Ok(overlay)
    }

    /// The working directory of the script that assembles the image.
    pub fn directory(&self) -> &Path {
        self.0.path()
    }

    /// Adds a file. All modes are explicit, so that the image does not depend on the umask.
    pub fn add(&self, path: &str, content: impl AsRef<[u8]>, mode: u32) -> Result<()> {
        let root = self.directory().join("overlay");
        for parent in Path::new(path).ancestors().skip(1) {
            fs::create_dir_all(root.join(parent))?;
            fs::set_permissions(root.join(parent), Permissions::from_mode(0o755))?;
        }
        fs::write(root.join(path), content)?;
        fs::set_permissions(root.join(path), Permissions::from_mode(mode))
    }

    /// Adds the x86-64 executable in the file `source`.
    pub fn add_executable(&self, path: &str, source: &Path) -> Result<()> {
        let binary = fs::read(source).map_err(at(source))?;
        if !binary.starts_with(b"\x7fELF") || binary.get(18) != Some(&0x3e) {
            return Err(at(source)(Error::other("not an x86-64 Linux executable")));
        }
        self.add(path, binary, 0o755)
    }
}

/// Normalizes a key file, and keeps private keys out of the image.
pub fn public_keys(text: &str, marker: &str, kind: &str) -> Result<String> {
    if text.contains("PRIVATE KEY") || !text.contains(marker) {
        return Err(Error::other(format!("the key file must contain only {kind} public keys")));
    }
    Ok(stead_text::strip_bom(text).replace("\r\n", "\n"))
}
