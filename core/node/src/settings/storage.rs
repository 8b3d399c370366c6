//! Settings for disks, memory, scrub and garbage collection.

use std::path::PathBuf;
use std::time::Duration;
use stead_log::archive::Destination;
use stead_module::settings;

settings! {
    /// Disks and memory.
    pub struct Storage in "storage" {
        /// Directories that join the disk pool at the start, one per disk. A new pool has no parity
        /// ([reliability.md](reliability.md#several-disks)).
        local blocks: Vec<PathBuf> = Vec::new(), format("list of up to 64 absolute paths");
        /// This node's capacity, which determines its share of the replicas. 0 uses the size of the file systems that
        /// hold its blocks.
        local capacity_gib: u64 = 0, range(0, 1 << 30);
        /// Free space that client writes may not use, so that acknowledged writes still fit. Capped at a tenth of the
        /// file system.
        shared reserve_mib: u64 = 64, range(1, 1 << 20);
        /// Page cache size of the view database.
        shared cache_mib: usize = 16, range(1, 1 << 16);
        /// Memory for the buffers of all uploads and downloads ([memory.md](memory.md)).
        local buffer_mib: usize = stead_objects::transfer::DEFAULT_MIB, range(8, 1 << 16);
        /// Size at which a log segment is closed, compressed and sealed.
        shared segment_mib: u64 = 64, range(1, 1024);
    }
    check Self::validate;
}

impl Storage {
    fn validate(&self) -> Result<(), String> {
        if let Some(relative) = self.blocks.iter().find(|path| !path.is_absolute()) {
            return Err(format!("storage.blocks: {} is not an absolute path", relative.display()));
        }
        if self.blocks.len() > 64 {
            return Err("storage.blocks lists more than 64 directories".into());
        }
        Ok(())
    }
}

settings! {
    /// Periodic verification of all blocks.
    pub struct Scrub in "scrub" {
        /// Interval between scrubs, which read and verify every block. Each node adds up to 1% so that they do not all
        /// read at once. The first scrub begins one interval after the first start, and a scrub resumes after a
        /// restart. 0 disables the schedule; `stead scrub` still works.
        live every_hours: u64 = 720, range(0, 24 * 366);
        /// Read rate limit of a scheduled scrub. At 8, one TiB takes a day and a half.
        live mib_per_second: u64 = 8, range(1, 1 << 20);
    }
}

settings! {
    /// Garbage collection.
    pub struct Gc in "gc" {
        /// Interval between garbage collections. Each node adds up to a twelfth so that they do not all collect at
        /// once. A missed run begins a few minutes after the node starts or the machine wakes. 0 disables the
        /// schedule; `stead gc` still works.
        live every_hours: u64 = 24, range(0, 24 * 366);
        /// Minimum age of an unreferenced block before it is deleted.
        live grace_hours: u64 = 24, range(0, 24 * 366);
        /// Time that overwritten and deleted data stays readable with `--at` and `history`. The `log` settings
        /// limit the log itself.
        live retention_days: u64 = 30, range(0, 366 * 100);
    }
}

impl Gc {
    /// [`Self::grace_hours`] as a duration.
    pub fn grace(&self) -> Duration {
        Duration::from_secs(self.grace_hours * 3600)
    }
}

settings! {
    /// Archiving of the log ([log.md](log.md#archiving)). By default, every node keeps the whole log.
    #[non_exhaustive]
    pub struct LogRetention in "log" {
        /// The destination of the segments that exceed `keep_days` or `keep_mib`. `drop` deletes them permanently.
        live archive: Option<String> = None, format("store:NAME, backup:NAME or drop");
        /// Age at which a sealed segment is archived. 0 sets no limit.
        live keep_days: u64 = 0, range(0, 366 * 100);
        /// Space that the segments of all tenants may take on each node. 0 sets no limit.
        live keep_mib: u64 = 0, range(0, 1 << 30);
    }
    check Self::validate;
}

impl LogRetention {
    fn validate(&self) -> Result<(), String> {
        let destination = self.archive.clone().map(Destination::try_from).transpose();
        destination.map(drop).map_err(|error| format!("log.archive: {error}"))
    }
}

settings! {
    /// Backup monitoring.
    pub struct Backup in "backup" {
        /// Age at which the last backup through a node makes that node degraded. 0 disables the limit.
        live max_age_hours: u64 = 192, range(0, 24 * 366);
    }
}
