//! Small private files in the data directory.

use crate::errors::{DAMAGED, failure};
use serde::Serialize;
use serde::de::DeserializeOwned;
use sha2::{Digest, Sha256};
use std::fs::{self, DirBuilder, File, TryLockError};
use std::io::ErrorKind;
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;
use stead_module::files::write_private;
use stead_module::{Failure, codes};
use stead_runtime::blocking;

#[derive(Clone)]
pub(crate) struct Store(pub PathBuf);

impl Store {
    /// Creates the directory, and locks it until the result is dropped.
    pub fn lock(&self) -> Result<File, Failure> {
        let dir = self.0.display();
        if self.0.join("node.key").exists() {
            let failure = Failure::usage(format!("{dir} belongs to a cluster member"));
            return Err(failure.next("give the edge its own directory with --data"));
        }
        let failed = |error| Failure::io(format_args!("cannot open {dir}"), &error);
        DirBuilder::new().recursive(true).mode(0o700).create(&self.0).map_err(failed)?;
        let file = File::create(self.0.join("lock")).map_err(failed)?;
        match file.try_lock() {
            Ok(()) => Ok(file),
            Err(TryLockError::Error(error)) => Err(failed(error)),
            Err(TryLockError::WouldBlock) => {
                Err(Failure::new(codes::LOCKED, format!("another edge is using {dir}"))
                    .next("stop the other edge, or choose a different --data directory"))
            }
        }
    }

    pub fn load<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>, Failure> {
        let path = self.0.join(name);
        match fs::read(&path) {
            Ok(bytes) => serde_json::from_slice(&bytes).map_err(|_| self.damaged(name)),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(Failure::io(format_args!("cannot read {}", path.display()), &error)),
        }
    }

    /// For a file whose loss must not stop the node.
    pub fn load_or_default<T: DeserializeOwned + Default>(&self, name: &str) -> T {
        let loaded =
            self.load(name).inspect_err(|failure| tracing::warn!("{}; ignoring it", failure.message));
        loaded.ok().flatten().unwrap_or_default()
    }

    pub fn damaged(&self, name: &str) -> Failure {
        failure(DAMAGED, format!("{} is damaged", self.0.join(name).display()))
    }

    pub async fn save(&self, name: &str, value: &impl Serialize) -> Result<(), Failure> {
        let json = serde_json::to_vec(value).expect("saved values have only string keys");
        self.write(name, json).await.map(drop)
    }

    /// Returns a file that holds the CA certificate, for the HTTP client.
    pub async fn ca_file(&self, pem: Option<&str>) -> Result<Option<PathBuf>, Failure> {
        let Some(pem) = pem else { return Ok(None) };
        let name = format!("ca-{}.pem", hex::encode(&Sha256::digest(pem)[..8]));
        self.write(&name, pem.into()).await.map(Some)
    }

    /// Leaves an unchanged file alone, so that an edge can restart on a full disk.
    async fn write(&self, name: &str, bytes: Vec<u8>) -> Result<PathBuf, Failure> {
        let path = self.0.join(name);
        blocking(move || {
            if !fs::read(&path).is_ok_and(|current| current == bytes) {
                write_private(&stead_runtime::Mirror::NONE, &path, &bytes)
                    .map_err(|error| Failure::io(format_args!("cannot write {}", path.display()), &error))?;
            }
            Ok(path)
        })
        .await
    }
}
