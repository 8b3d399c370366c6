//! Keeps a service whose data directory is lost from starting as a new, empty cluster.
//!
//! The record is a file outside the data directory. Only its existence counts, so damage cannot lift the protection.

use crate::directory::{Directory, write_private};
use crate::disks::has_register;
use std::io;
use std::path::Path;
use stead_module::failure::USAGE;
use stead_module::{Failure, codes};
use stead_runtime::Mirror;

const TEXT: &str = "This service has had a cluster. While this file exists, it does not create another.\n";

/// With one of these or a pool, a start continues a cluster, or reports what the data directory lacks.
const CLUSTER_FILES: [&str; 4] = ["raft", "log", "cluster.json", Directory::RESTORE_MARKER];

/// Fails if `record` exists, and a start on `data` would create a cluster. Changes nothing.
pub fn check(record: &Path, data: &Path) -> Result<(), Failure> {
    let exists = |path: &Path| {
        path.try_exists().map_err(|error| Failure::io(format_args!("cannot read {}", path.display()), &error))
    };
    for name in CLUSTER_FILES {
        if exists(&data.join(name))? {
            return Ok(());
        }
    }
    if has_register(data) || !exists(record)? {
        return Ok(());
    }

    let message = format!(
        "{} holds no cluster, but this service has had one (recorded by {})",
        data.display(),
        record.display()
    );
    // Only the operator can resolve this, and the systemd unit does not restart after this exit code.
    Err(Failure { exit: USAGE, ..Failure::new(codes::CLUSTER_LOST, message) })
}

/// Creates the record, unless it exists.
pub fn write(record: &Path) -> io::Result<()> {
    if record.try_exists()? {
        return Ok(());
    }
    write_private(&Mirror::NONE, record, TEXT.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn only_a_recorded_service_without_a_cluster_is_refused() {
        let temp = tempfile::tempdir().unwrap();
        let record = temp.path().join("record");
        let data = temp.path().join("data");
        check(&record, &data).unwrap();

        write(&record).unwrap();
        let failure = check(&record, &data).unwrap_err();
        assert!(failure.is(codes::CLUSTER_LOST));
        assert_eq!(failure.exit, USAGE);
        assert!(!data.exists());

        // An abandoned join leaves these files.
        fs::create_dir(&data).unwrap();
        fs::write(data.join("format"), "1\n").unwrap();
        fs::write(data.join("node.key"), "").unwrap();
        assert!(check(&record, &data).unwrap_err().is(codes::CLUSTER_LOST));

        fs::create_dir(data.join("log")).unwrap();
        check(&record, &data).unwrap();
    }
}
