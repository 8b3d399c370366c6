//! Opens `mirror.directory`, unless its disk appears to be unmounted.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;
use stead_mirror_edge::Site;
use stead_mirror_sync::DIRECTORY_MARKER;
use stead_module::{Failure, Host, codes};
use stead_runtime::durable;

/// The default directory, relative to the data directory.
pub const DEFAULT: &str = "mirror";
/// A file in the default directory, with the path of the last other directory that was used.
const LAST_USED: &str = "last-directory";

pub fn open(host: &Host, setting: &Path) -> Result<Site, Failure> {
    let (directory, default) = (host.data().join(setting), host.data().join(DEFAULT));
    let (record, marker) = (default.join(LAST_USED), directory.join(DIRECTORY_MARKER));
    let failed = |error| Failure::io(format_args!("cannot open {}", directory.display()), &error);
    let setting = setting.as_os_str().as_encoded_bytes();
    let was_used = match fs::read(&record) {
        Ok(last) => last == setting,
        Err(error) if error.kind() == ErrorKind::NotFound => false,
        Err(error) => {
            tracing::warn!(?record, %error, "cannot read the path of the last mirror directory");
            // Keep the check below for any directory that the record could name.
            directory != default
        }
    };
    // Syncing into an empty mount point would fill the system disk.
    if was_used && !marker.try_exists().map_err(failed)? {
        let message = format!("{} no longer contains this node's mirror", directory.display());
        let next = format!("mount its disk, or create {} to download everything again", marker.display());
        return Err(Failure::new(codes::FILE, message).next(next));
    }
    let site = Site::open(&directory, host.runtime()).map_err(failed)?;
    if !was_used && directory != default {
        fs::create_dir_all(default)
            .and_then(|()| durable::replace(&stead_runtime::Mirror::NONE, &record, durable::DEFAULT, setting))
            .map_err(|error| Failure::io(format_args!("cannot write {}", record.display()), &error))?;
    }
    Ok(site)
}
