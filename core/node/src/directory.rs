//! The data directory: its lock, format version, permissions, keys and root credential.
//!
//! One process at a time can open a directory. It must run as the owner, and support the format; otherwise, the error
//! names the next step. This module changes nothing outside the directory, and does not read the log, the blocks or
//! the views.

pub mod binding;
mod restoring;
mod salvage;

pub use stead_module::files::{ROOT_FILE, write_private};

use ed25519_dalek::SigningKey;
use serde::{Deserialize, Serialize};
use std::fs::{self, DirBuilder, File, OpenOptions, TryLockError};
use std::io::{self, Read, Seek, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use stead_event::NodeId;
use stead_module::Failure;
use stead_module::codes;
use stead_runtime::{Mirror, Rng};

/// The newest format of the directory that this release knows. Format 2 is format 1 with module state, and format 3
/// has a disk pool.
pub const FORMAT: u32 = 3;

const FORMAT_FILE: &str = "format";
const LOCK_FILE: &str = "lock";
/// The file of the node's identity.
pub const NODE_KEY: &str = "node.key";
/// The file of the key that seals stored secrets.
pub const SECRET_KEY: &str = "secret.key";

const SOCKET: &str = "stead.sock";

/// The entries that a new data directory may already contain.
const FOREIGN_ALLOWED: [&str; 5] = [crate::settings::FILE, LOCK_FILE, FORMAT_FILE, "lost+found", SOCKET];

/// The root access key, kept so that programs can read it. On a witness, it is empty.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct RootCredential {
    /// The access key.
    pub access_key: String,
    /// Its secret.
    pub secret_key: String,
}

/// A data directory that this process holds.
pub struct Directory {
    path: PathBuf,
    mirror: Mirror,
    fresh: bool,
    // Held for its lock, which the system releases when the process ends, however it ends. None where there
    // is no lock file, and none can be made: then nobody else can have made one either.
    _lock: Option<File>,
}

impl Directory {
    /// Opens and locks `path`, and creates it if necessary. A directory with a pool is repaired from its copies.
    pub fn create_or_open(path: &Path) -> Result<Self, Failure> {
        restoring::check_finished(path)?;
        if !crate::disks::has_register(path) {
            return Self::prepare(path);
        }

        check_owner(path)?;
        check_writable(path)?;
        let lock = lock(path)?;
        let mirror = Mirror::new(path);
        crate::disks::repair_directory(path, &mirror)?;
        read_format(path)?;
        Ok(Self { path: path.to_owned(), mirror, fresh: false, _lock: Some(lock) })
    }

    fn prepare(path: &Path) -> Result<Self, Failure> {
        if !path.exists() {
            DirBuilder::new().recursive(true).mode(0o700).create(path).map_err(|e| unusable(path, &e))?;
            // Its name in the parent is to survive a power cut as well; a parent that cannot be opened is not
            // ours to sync.
            if let Some(parent) = path.parent().and_then(|parent| fs::File::open(parent).ok()) {
                parent.sync_all().map_err(|e| unusable(path, &e))?;
            }
        }
        check_owner(path)?;
        check_writable(path)?;
        let begun = read_format(path)?.is_some();
        if !begun && !salvage::applies(path) {
            check_empty(path)?;
        }
        let lock = lock(path)?;
        if salvage::applies(path) {
            salvage::prepare(path).map_err(|e| unusable(path, &e))?;
        }
        // Asked again: until it was locked, another process could begin in it.
        let fresh = match read_format(path)? {
            Some(_) => false,
            None => {
                fs::set_permissions(path, fs::Permissions::from_mode(0o700))
                    .map_err(|e| unusable(path, &e))?;
                write_private(&Mirror::NONE, &path.join(FORMAT_FILE), b"1\n")
                    .map_err(|e| unusable(path, &e))?;
                true
            }
        };
        Ok(Self { path: path.to_owned(), mirror: Mirror::new(path), fresh, _lock: Some(lock) })
    }

    /// Opens a directory that exists, to read it: locked as far as that can be done without writing, so that a
    /// directory or a file system that is read-only can be read as well.
    pub fn open(path: &Path) -> Result<Self, Failure> {
        if !is_stead(path)? {
            return Err(Failure::new(codes::NO_DIRECTORY, format!("no Stead data in {}", path.display())));
        }
        check_owner(path)?;
        restoring::check_finished(path)?;
        let lock = lock_to_read(path)?;
        read_format(path)?;
        Ok(Self { path: path.to_owned(), mirror: Mirror::new(path), fresh: false, _lock: lock })
    }

    /// The directory's path.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The handle that copies changes of this directory to the disk pool.
    pub fn mirror(&self) -> &Mirror {
        &self.mirror
    }

    /// The node's signing key, which the first start generates.
    pub fn node_key(&self, rng: &Rng) -> Result<SigningKey, Failure> {
        Ok(SigningKey::from_bytes(&self.key_file(NODE_KEY, rng)?))
    }

    /// The key that encrypts stored secrets, which the first start generates.
    pub fn storage_key(&self, rng: &Rng) -> Result<[u8; 32], Failure> {
        self.key_file(SECRET_KEY, rng)
    }

    /// Keeps the storage key that a cluster gave, in the place of one that sealed nothing yet.
    pub fn save_storage_key(&self, key: &[u8; 32]) -> Result<(), Failure> {
        let path = self.path.join(SECRET_KEY);
        write_private(&self.mirror, &path, format!("{}\n", hex::encode(key)).as_bytes())
            .map_err(|e| Failure::io(format_args!("cannot write {}", path.display()), &e))
    }

    /// Whether a node has run here and so has a log of its own.
    pub fn has_history(&self) -> bool {
        self.path.join("raft").exists() || self.path.join("log").exists()
    }

    /// Makes the node use TLS from now on, unless `tls.mode` is `off`.
    pub(crate) fn default_to_tls(&self) -> Result<(), Failure> {
        let path = self.path.join(stead_module::files::TLS_CACHE);
        if path.exists() {
            return Ok(());
        }

        write_private(&self.mirror, &path, b"").map_err(|error| Failure::io(path.display(), &error))
    }

    /// The root credential, if the first start got as far as making one.
    pub fn root_credential(&self) -> Result<Option<RootCredential>, Failure> {
        read_root(&self.path)
    }

    /// Keeps the root credential.
    pub fn save_root_credential(&self, root: &RootCredential) -> Result<(), Failure> {
        let path = self.path.join(ROOT_FILE);
        let text =
            serde_json::to_string_pretty(root).map_err(|e| Failure::new(codes::INTERNAL, e.to_string()))?;
        write_private(&self.mirror, &path, text.as_bytes())
            .map_err(|e| Failure::io(format_args!("cannot write {}", path.display()), &e))
    }

    /// Reads or generates a hexadecimal 32-byte key. Refuses a file that other users can access.
    fn key_file(&self, name: &str, rng: &Rng) -> Result<[u8; 32], Failure> {
        let path = self.path.join(name);
        let text = match fs::read_to_string(&path) {
            Ok(text) => text,
            Err(e) if e.kind() == io::ErrorKind::NotFound && self.may_make(name) => {
                let key = rng.bytes::<32>();
                write_private(&self.mirror, &path, format!("{}\n", hex::encode(key)).as_bytes())
                    .map_err(|e| Failure::io(format_args!("cannot write {}", path.display()), &e))?;
                return Ok(key);
            }
            Err(e) if e.kind() == io::ErrorKind::NotFound => {
                return Err(Failure::new(codes::KEY_FILE, format!("{} is missing", path.display())));
            }
            Err(e) => return Err(Failure::io(format_args!("cannot read {}", path.display()), &e)),
        };
        let mode = fs::metadata(&path).map(|m| m.mode() & 0o777).unwrap_or(0o600);
        if mode & 0o077 != 0 {
            return Err(Failure::new(
                codes::KEY_FILE,
                format!("{} is readable by others (mode {mode:o})", path.display()),
            )
            .next(format!("run `chmod 600 {}`, and check whether the key was exposed", path.display())));
        }
        let mut key = [0; 32];
        hex::decode_to_slice(text.trim(), &mut key).map(|()| key).map_err(|_| {
            Failure::new(
                codes::KEY_FILE,
                format!("{} does not contain 64 hexadecimal digits", path.display()),
            )
        })
    }

    /// Whether a missing key may be generated, because no data depends on an earlier one.
    fn may_make(&self, name: &str) -> bool {
        self.fresh || (name == NODE_KEY || name == SECRET_KEY) && !self.path.join("raft").exists()
    }
}

/// The path of the control socket.
pub fn socket(data: &Path) -> PathBuf {
    data.join(SOCKET)
}

/// Whether `path` is a Stead data directory of any format. If access is denied, the error names the owner.
pub fn is_stead(path: &Path) -> Result<bool, Failure> {
    match fs::metadata(path.join(FORMAT_FILE)) {
        Ok(meta) => Ok(meta.is_file()),
        Err(e) if e.kind() == io::ErrorKind::PermissionDenied => {
            if fs::metadata(path).is_ok() {
                check_owner(path)?;
            }
            let message = format!("this user cannot access {}: {e}", path.display());
            Err(Failure::new(codes::OWNER, message))
        }
        // A start restores the missing file.
        Err(_) => Ok(crate::disks::has_register(path)),
    }
}

/// Reads the root credential.
pub fn read_root(data: &Path) -> Result<Option<RootCredential>, Failure> {
    let path = data.join(ROOT_FILE);
    match fs::read(&path) {
        Ok(text) => serde_json::from_slice(&text)
            .map(Some)
            .map_err(|e| Failure::new(codes::KEY_FILE, format!("{} is not valid: {e}", path.display()))),
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(e) => Err(Failure::io(format_args!("cannot read {}", path.display()), &e)),
    }
}

/// Whether the node joined as a witness, and so has none of the cluster's keys.
pub fn is_witness(data: &Path) -> bool {
    read_root(data).is_ok_and(|root| root.is_some_and(|root| root.access_key.is_empty()))
}

/// The text of the keyring file, if there is one.
pub fn read_keyring(data: &Path) -> Result<Option<String>, Failure> {
    let path = data.join(stead_auth::keyring::FILE);
    match fs::read(&path) {
        Ok(bytes) => Ok(Some(String::from_utf8_lossy(&bytes).into_owned())),
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(e) => Err(Failure::io(format_args!("cannot read {}", path.display()), &e)),
    }
}

/// The node's name from its key.
pub fn node_id(key: &SigningKey) -> NodeId {
    NodeId::from_public_key(&key.verifying_key().to_bytes())
}

/// The default data directory: the system's for root, and otherwise the user's.
pub fn default_path() -> PathBuf {
    if rustix::process::geteuid().is_root() {
        return PathBuf::from("/var/lib/stead");
    }
    let home = || std::env::var_os("HOME").map(|home| PathBuf::from(home).join(".local/share"));
    std::env::var_os("XDG_DATA_HOME")
        .map(PathBuf::from)
        .filter(|path| path.is_absolute())
        .or_else(home)
        .unwrap_or_else(|| PathBuf::from("."))
        .join("stead")
}

/// Whether the directory belongs to the current user.
pub fn is_own(path: &Path) -> bool {
    fs::metadata(path).is_ok_and(|meta| meta.uid() == rustix::process::geteuid().as_raw())
}

fn unusable(path: &Path, source: &io::Error) -> Failure {
    use io::ErrorKind::{PermissionDenied, ReadOnlyFilesystem};
    let message = format!("cannot use {} as a data directory: {source}", path.display());
    match source.kind() {
        ReadOnlyFilesystem | PermissionDenied => Failure::new(codes::READ_ONLY, message),
        _ => Failure::io(format_args!("cannot use {} as a data directory", path.display()), source),
    }
}

fn check_owner(path: &Path) -> Result<(), Failure> {
    let meta = fs::metadata(path).map_err(|e| unusable(path, &e))?;
    if !meta.is_dir() {
        return Err(Failure::new(codes::NO_DIRECTORY, format!("{} is not a directory", path.display())));
    }
    let me = rustix::process::geteuid().as_raw();
    if meta.uid() != me {
        return Err(Failure::new(
            codes::OWNER,
            format!("{} belongs to user {}, and this process runs as user {me}", path.display(), meta.uid()),
        )
        .next(format!("run stead as that user, or change the owner: chown -R {me} {}", path.display())));
    }
    Ok(())
}

fn check_writable(path: &Path) -> Result<(), Failure> {
    let meta = fs::metadata(path).map_err(|e| unusable(path, &e))?;
    if meta.mode() & 0o200 == 0 {
        return Err(Failure::new(codes::READ_ONLY, format!("{} is read-only", path.display())));
    }
    Ok(())
}

fn lock(path: &Path) -> Result<File, Failure> {
    let mut file = open_lock(path).map_err(|e| unusable(path, &e))?;
    hold(path, &mut file)?;
    let written = file
        .set_len(0)
        .and_then(|()| file.rewind())
        .and_then(|()| file.write_all(format!("{}\n", std::process::id()).as_bytes()));
    // The PID only improves the error message of a second process. The lock works without it.
    if let Err(e) = written {
        tracing::debug!(error = %e, "cannot record the PID in the lock file");
    }
    Ok(file)
}

/// The lock of a directory that is only read. What may not be written is locked all the same: the system locks
/// files that are open for reading, too.
fn lock_to_read(path: &Path) -> Result<Option<File>, Failure> {
    use io::ErrorKind::{NotFound, PermissionDenied, ReadOnlyFilesystem, StorageFull};
    match open_lock(path) {
        Ok(_) => return lock(path).map(Some),
        Err(e) if matches!(e.kind(), PermissionDenied | ReadOnlyFilesystem | StorageFull) => {}
        Err(e) => return Err(unusable(path, &e)),
    }
    match File::open(path.join(LOCK_FILE)) {
        Ok(mut file) => hold(path, &mut file).map(|()| Some(file)),
        Err(e) if e.kind() == NotFound => Ok(None),
        Err(e) => Err(unusable(path, &e)),
    }
}

/// Blocks until no process holds the directory.
pub fn wait_until_unlocked(path: &Path) -> io::Result<()> {
    File::open(path.join(LOCK_FILE))?.lock_shared()
}

fn open_lock(path: &Path) -> io::Result<File> {
    OpenOptions::new()
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .mode(0o600)
        .open(path.join(LOCK_FILE))
}

fn hold(path: &Path, file: &mut File) -> Result<(), Failure> {
    match file.try_lock() {
        Ok(()) => {}
        Err(TryLockError::WouldBlock) => {
            let mut pid = String::new();
            let _ = file.read_to_string(&mut pid);
            let who = if pid.trim().is_empty() {
                "another process".into()
            } else {
                format!("process {}", pid.trim())
            };
            return Err(Failure::new(codes::LOCKED, format!("{} is in use by {who}", path.display())));
        }
        Err(TryLockError::Error(e)) => return Err(unusable(path, &e)),
    }
    Ok(())
}

/// Raises a locked directory to format 2. Older releases must refuse it: they would ignore the preconditions of module
/// events and collect their blocks.
pub(crate) fn require_module_support(path: &Path, mirror: &Mirror) -> io::Result<()> {
    raise_format(path, mirror, 2)
}

/// Raises a locked directory to format 3. Older releases must refuse it: they would not find the blocks in the pool.
pub(crate) fn require_pool_support(path: &Path, mirror: &Mirror) -> io::Result<()> {
    raise_format(path, mirror, 3)
}

/// Whether a disk was ever added.
pub(crate) fn has_pool(path: &Path) -> bool {
    read_format(path).is_ok_and(|format| format >= Some(3))
}

fn raise_format(path: &Path, mirror: &Mirror, wanted: u32) -> io::Result<()> {
    // Two concurrent raises must not end at the lower format.
    static RAISING: parking_lot::Mutex<()> = parking_lot::Mutex::new(());
    let _raising = RAISING.lock();
    if read_format(path).is_ok_and(|format| format >= Some(wanted)) {
        return Ok(());
    }
    write_private(mirror, &path.join(FORMAT_FILE), format!("{wanted}\n").as_bytes())
}

/// The directory's format; `None` where it has none yet.
fn read_format(path: &Path) -> Result<Option<u32>, Failure> {
    let at = path.join(FORMAT_FILE);
    let text = match fs::read_to_string(&at) {
        Ok(text) => text,
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(e) => return Err(Failure::io(format_args!("cannot read {}", at.display()), &e)),
    };
    match text.trim().parse::<u32>() {
        Ok(found @ 1..=FORMAT) => Ok(Some(found)),
        Ok(found) if found > FORMAT => Err(Failure::new(
            codes::NEWER_FORMAT,
            format!(
                "{} has format {found}, but this release (stead {}) supports formats up to {FORMAT}",
                path.display(),
                env!("CARGO_PKG_VERSION")
            ),
        )),
        _ => Err(Failure::new(
            codes::FORMAT_FILE,
            format!("{} does not contain a format version: {:?}", at.display(), text.trim()),
        )),
    }
}

/// Refuses a directory with unrelated files, because the path is probably a typo.
fn check_empty(path: &Path) -> Result<(), Failure> {
    for entry in fs::read_dir(path).map_err(|e| unusable(path, &e))? {
        let name = entry.map_err(|e| unusable(path, &e))?.file_name();
        let name = name.to_string_lossy();
        if !FOREIGN_ALLOWED.contains(&name.as_ref()) && !name.starts_with('.') {
            return Err(Failure::new(
                codes::NOT_EMPTY,
                format!(
                    "{} is not empty (it contains {name:?}) and is not a Stead data directory",
                    path.display()
                ),
            ));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(opened: Result<Directory, Failure>) -> Failure {
        match opened {
            Ok(_) => panic!("it was opened"),
            Err(failure) => failure,
        }
    }

    #[test]
    fn a_new_directory_is_private_and_keeps_its_keys() {
        let temp = tempfile::tempdir().unwrap();
        let path = temp.path().join("deep/data");
        let rng = Rng::seeded(1);
        let first = Directory::create_or_open(&path).unwrap();
        let (node, storage) = (first.node_key(&rng).unwrap(), first.storage_key(&rng).unwrap());
        drop(first);
        assert_eq!(fs::metadata(&path).unwrap().mode() & 0o777, 0o700);
        assert_eq!(fs::metadata(path.join(NODE_KEY)).unwrap().mode() & 0o777, 0o600);
        let again = Directory::open(&path).unwrap();
        assert_eq!(again.node_key(&rng).unwrap().to_bytes(), node.to_bytes());
        assert_eq!(again.storage_key(&rng).unwrap(), storage);
    }

    #[test]
    fn held_newer_foreign_and_absent_directories_are_refused_by_code() {
        let temp = tempfile::tempdir().unwrap();
        let path = temp.path().join("data");
        let held = Directory::create_or_open(&path).unwrap();
        let second = refused(Directory::create_or_open(&path));
        assert!(second.is(codes::LOCKED));
        assert!(second.message.contains(&format!("process {}", std::process::id())), "{second}");
        drop(held);

        fs::write(path.join(FORMAT_FILE), "4\n").unwrap();
        assert!(refused(Directory::open(&path)).is(codes::NEWER_FORMAT));
        fs::write(path.join(FORMAT_FILE), "x\n").unwrap();
        assert!(refused(Directory::create_or_open(&path)).is(codes::FORMAT_FILE));

        let foreign = temp.path().join("home");
        fs::create_dir(&foreign).unwrap();
        fs::write(foreign.join("letter.txt"), "dear").unwrap();
        assert!(refused(Directory::create_or_open(&foreign)).is(codes::NOT_EMPTY));
        assert!(refused(Directory::open(&temp.path().join("none"))).is(codes::NO_DIRECTORY));
    }

    #[test]
    fn a_directory_that_may_not_be_looked_into_is_not_taken_for_none() {
        let temp = tempfile::tempdir().unwrap();
        let path = temp.path().join("data");
        drop(Directory::create_or_open(&path).unwrap());
        assert!(is_stead(&path).unwrap());
        assert!(!is_stead(&temp.path().join("none")).unwrap());
        fs::set_permissions(&path, fs::Permissions::from_mode(0o200)).unwrap();
        let looked = is_stead(&path);
        fs::set_permissions(&path, fs::Permissions::from_mode(0o700)).unwrap();
        // Root may look into everything.
        match looked {
            Ok(there) => assert!(there && rustix::process::geteuid().is_root()),
            Err(failure) => assert!(failure.is(codes::OWNER), "{failure}"),
        }
    }

    #[test]
    fn a_key_that_others_may_read_is_refused() {
        let temp = tempfile::tempdir().unwrap();
        let directory = Directory::create_or_open(temp.path()).unwrap();
        directory.node_key(&Rng::seeded(1)).unwrap();
        let path = temp.path().join(NODE_KEY);
        fs::set_permissions(&path, fs::Permissions::from_mode(0o644)).unwrap();
        assert!(directory.node_key(&Rng::seeded(1)).unwrap_err().is(codes::KEY_FILE));
    }
}
