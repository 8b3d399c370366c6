//! The capabilities of containers, and of the programs in their images.

use crate::archive::{locate, proc_path};
use rustix::fs::{XattrFlags, getxattr, lsetxattr, setxattr};
use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use stead_workload::Task;

/// In the order of their numbers.
const ALL: &str = "CHOWN DAC_OVERRIDE DAC_READ_SEARCH FOWNER FSETID KILL SETGID SETUID SETPCAP LINUX_IMMUTABLE NET_BIND_SERVICE \
    NET_BROADCAST NET_ADMIN NET_RAW IPC_LOCK IPC_OWNER SYS_MODULE SYS_RAWIO SYS_CHROOT SYS_PTRACE SYS_PACCT SYS_ADMIN SYS_BOOT \
    SYS_NICE SYS_RESOURCE SYS_TIME SYS_TTY_CONFIG MKNOD LEASE AUDIT_WRITE AUDIT_CONTROL SETFCAP MAC_OVERRIDE MAC_ADMIN SYSLOG \
    WAKE_ALARM BLOCK_SUSPEND AUDIT_READ PERFMON BPF CHECKPOINT_RESTORE";
/// Docker's defaults without `MKNOD` and `NET_RAW`, so that a container cannot forge its address.
const DEFAULT: &str = "AUDIT_WRITE CHOWN DAC_OVERRIDE FOWNER FSETID KILL NET_BIND_SERVICE SETFCAP SETGID SETPCAP SETUID SYS_CHROOT";
const ATTRIBUTE: &str = "security.capability";
/// An attribute of a layer's directory: its files that have capabilities, each followed by a zero byte.
const INDEX: &str = "trusted.stead.capabilities";
const MAX_INDEX_BYTES: usize = 3000;

/// A set of capabilities, with one bit for each.
#[derive(Clone, Copy)]
pub struct Set(u64);

impl Set {
    pub fn of(task: &Task) -> Self {
        let has = |list: &[String], name: &str| list.iter().any(|entry| entry == name || entry == "ALL");
        let is_granted = |name: &str| {
            task.privileged
                || has(&task.cap_add, name)
                || (DEFAULT.split(' ').any(|own| own == name) && !has(&task.cap_drop, name))
        };
        let granted = ALL.split_whitespace().enumerate().filter(|(_, name)| is_granted(name));
        // A process cannot grant what the machine denies to Stead itself.
        let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
        let available = status
            .lines()
            .find_map(|line| u64::from_str_radix(line.strip_prefix("CapBnd:")?.trim(), 16).ok());
        Self(granted.map(|(bit, _)| 1 << bit).sum::<u64>() & available.unwrap_or(u64::MAX))
    }

    pub fn names(self) -> Vec<String> {
        let all = ALL.split_whitespace().enumerate();
        all.filter(|(bit, _)| self.0 & (1 << bit) != 0).map(|(_, name)| format!("CAP_{name}")).collect()
    }

    /// Removes all other capabilities from a layer's programs, in a container's mounted `rootfs`. The kernel would
    /// refuse to run a program such as `ping`, although it works without them.
    pub fn restrict_files(self, layer: &Path, rootfs: &Path) {
        let restrict = |name: &[u8]| {
            let file = locate(rootfs, OsStr::from_bytes(name).as_ref())?;
            let old = attribute(&proc_path(&file), ATTRIBUTE);
            let (mut new, mask) = (old.clone(), self.0.to_le_bytes());
            // The two halves of the permitted set.
            for (offset, mask) in (4..8).chain(12..16).zip(mask) {
                new.get_mut(offset).into_iter().for_each(|byte| *byte &= mask);
            }
            if new != old {
                setxattr(proc_path(&file), ATTRIBUTE, &new, XattrFlags::empty())?;
            }
            io::Result::Ok(())
        };
        for name in attribute(layer, INDEX).split(|byte| *byte == 0).filter(|name| !name.is_empty()) {
            // A higher layer may have deleted the file.
            let _ = restrict(name);
        }
    }
}

fn attribute(path: &Path, name: &str) -> Vec<u8> {
    let mut value = [0; MAX_INDEX_BYTES];
    let length = getxattr(path, name, &mut value[..]).unwrap_or(0);
    value[..length].to_vec()
}

/// Gives an unpacked file of the layer in `root` the capabilities of its tar entry.
pub fn unpack(entry: &mut tar::Entry<'_, impl io::Read>, root: &Path, path: &Path) -> io::Result<()> {
    let mut records = entry.pax_extensions()?.into_iter().flatten().flatten();
    let Some(record) = records.find(|record| record.key_bytes() == b"SCHILY.xattr.security.capability")
    else {
        return Ok(());
    };
    match lsetxattr(path, ATTRIBUTE, record.value_bytes(), XattrFlags::empty()) {
        // Like Docker, run the image on a file system without attributes.
        Err(rustix::io::Errno::OPNOTSUPP | rustix::io::Errno::PERM) => return Ok(()),
        result => result?,
    }
    let name = path.strip_prefix(root).unwrap_or(path).as_os_str().as_bytes();
    let index = [&attribute(root, INDEX), name, b"\0"].concat();
    if index.len() <= MAX_INDEX_BYTES {
        setxattr(root, INDEX, &index, XattrFlags::empty())?;
    }
    Ok(())
}
