//! The filesystem layer that NFS, WebDAV and FUSE share.
//!
//! A file is an object, and a directory is a key prefix. Every change is an ordinary put or delete, so history, policies,
//! versioning and backups need no knowledge of files. POSIX attributes are object metadata. An inode number is derived
//! from the log position that created the file; a table records only the inodes that were renamed or linked.
//!
//! A [`Share`] authorizes each call through the object service, which also applies the permissions of files.

mod api;
mod attributes;
mod changes;
mod checksum;
mod defaults;
mod edit;
mod erase;
mod error;
mod exclusion;
mod flush;
mod history;
mod locks;
mod moves;
mod names;
mod namespace;
mod owners;
mod pending;
mod permissions;
mod restore;
mod samba;
mod share;
mod shared_mount;
mod stat;
mod state;
mod transfer;
mod tree;
mod usage;
mod versions;
mod windows;
pub mod wire;
mod xattrs;

pub use attributes::{Change, Kind, NewFile, Node, Stat, Time, Xattrs};
pub use error::{Error, ErrorKind, Result};
pub use exclusion::{
    ChangedFile, FileInUse, FileProtocol, PathLock, SmbFileInUse, SmbOpenFiles, has_bucket_row, is_within,
    overlaps,
};
pub use locks::{LOCK_LEASE, LockRange, LockRequest};
pub use names::{MAX_NAME_BYTES, decode_name, encode_name, fuzz_name};
pub use namespace::{MAX_LINKS, MAX_TARGET_BYTES};
pub use permissions::{Granted, MOUNT_USER_HEADER, is_acl};
pub use restore::{Comparison, matches_backup, root_matches_backup, sign_restored};
pub use samba::names::{smb_name, smb_paths, with_reserved_characters};
pub use share::{DirEntry, MAX_IO_BYTES, Share, Usage};
pub use shared_mount::{
    CALLERS_PATH, CLIENT_HEADER, Callers, SHORT_PATH_ETAG, VERSIONS_PATH, Versions, open_files_directory,
};
pub use stead_module::auth::access::files::{FILE_DEFAULTS, UnixUser, fuzz_acl, fuzz_windows_acl};
pub use stead_objects::trash::UNLINKED_PREFIX;
pub use transfer::{Download, Upload};
pub use windows::ReadAhead;
pub use xattrs::MAX_XATTR_VALUE_BYTES;

use parking_lot::Mutex;
use std::sync::Arc;
use stead_module::auth::Caller;
use stead_module::{ConsolePage, Failure, Host, Manifest, Module, async_trait};
use stead_objects::Objects;

/// The largest file that can be written.
pub const MAX_FILE_BYTES: u64 = stead_objects::Editor::MAX_BYTES;

/// The filesystem service of a node.
pub struct Files {
    host: Host,
    objects: Objects,
    keys: tree::KeyCache,
    changes: Mutex<changes::Changes>,
    windows: windows::Windows,
    writes: Arc<pending::Writes>,
    locks: Mutex<locks::Table>,
    protocols: exclusion::Protocols,
}

impl Files {
    /// A bucket as a caller sees it. This checks nothing yet.
    pub fn share(self: &Arc<Self>, bucket: &str, caller: Caller) -> Share {
        // Not at startup, so that a node without file clients returns its memory.
        static IN_USE: std::sync::Once = std::sync::Once::new();
        IN_USE.call_once(stead_runtime::keep_large_buffers);
        self.internal_share(bucket, caller)
    }

    /// Like [`Self::share`], for work that transfers no content.
    fn internal_share(self: &Arc<Self>, bucket: &str, caller: Caller) -> Share {
        Share {
            files: self.clone(),
            bucket: bucket.to_owned(),
            caller,
            any_position: false,
            samba: None,
            mount_uid: None,
        }
    }

    /// The object service.
    pub fn objects(&self) -> &Objects {
        &self.objects
    }

    fn now(&self) -> i64 {
        attributes::nanos(self.host.context().now())
    }
}

/// Provides [`Files`], and the API route of `stead mount`.
pub struct FilesModule;

#[async_trait]
impl Module for FilesModule {
    fn manifest(&self) -> Manifest {
        owners::declare(defaults::declare(Manifest::new("files", "Buckets as file systems")))
            .sentences(
                "",
                &[
                    ("moved", "~recorded the new names of moved or linked files"),
                    ("extents_used", "~started to store small writes as extents"),
                    ("directory_renamed", "~recorded the rename of a directory"),
                    ("folder_preconditions_used", "~started to check file and folder names atomically"),
                    ("erased", "erased deleted files in bucket/{bucket}"),
                    ("files_erased", "erased deleted files in bucket/{bucket}"),
                    ("linked", "~recorded the names of a linked file"),
                    ("range_locks_used", "~started to enforce byte-range locks in a bucket"),
                    (stead_view::folders::ROOT_CHANGED, "changed the attributes of a root directory"),
                ],
            )
            .always_on()
            .per_tenant()
            .state(state::schema())
            .declare(stead_module::log_archive::ObjectOrigin(tree::origin))
            .declare(stead_module::log_archive::RoutineKinds(&["linked", "moved"]))
            .routes(api::routes())
            .routes([moves::route(), moves::transfer::route(), history::route()])
            .declare(stead_cli::Commands::new(moves::cli::run).group(stead_cli::Group::Data))
            .routes([restore::reopen::route()])
            .declare(stead_cli::Commands::new(restore::reopen::run).group(stead_cli::Group::Data))
            .routes([erase::route()])
            .declare(stead_cli::Commands::new(erase::cli::run).group(stead_cli::Group::Data))
            .declare(stead_cli::Confirmation::self_assessed("erase"))
            .declare(stead_module::ConsoleNeeds("may_operate"))
            .declare(ConsolePage {
                title: "Network shares",
                icon: "share",
                script: include_str!("../console.js"),
            })
    }

    async fn start(&self, host: &Host) -> std::result::Result<(), Failure> {
        let files = Arc::new(Files {
            host: host.clone(),
            objects: Objects::new(host.context().clone()),
            keys: Default::default(),
            changes: Default::default(),
            windows: Default::default(),
            writes: Arc::new(
                pending::Writes::open(host)
                    .map_err(|error| Failure::io("cannot reset the write verifiers", &error))?,
            ),
            locks: Default::default(),
            protocols: exclusion::Protocols::new(host),
        });
        let protocols = Arc::downgrade(&files);
        host.context().set_file_protocols(protocols);
        locks::start(&files);
        flush::start(&files);
        owners::start(host);
        restore::links::start(&files);
        host.provide(files);
        Ok(())
    }

    async fn stop(&self, host: &Host) {
        if let Some(files) = host.registry().service::<Files>() {
            files.writes.close(host).await;
        }
    }
}
