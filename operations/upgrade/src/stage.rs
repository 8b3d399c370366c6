//! Turns a package into a verified executable in `releases/`.

use crate::build::Build;
use crate::errors::invalid_package;
use crate::package::{self, Label, MAX_BYTES};
use crate::service::Upgrades;
use crate::state::{Package, Rollout};
use crate::trust;
use futures::{Stream, StreamExt};
use sha2::{Digest, Sha256};
use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;
use stead_module::Failure;
use stead_module::api::ApiError;
use stead_release::{Releases, Upgrade};
use stead_runtime::durable;
use stead_runtime::{blocking, free_bytes};
use tempfile::{NamedTempFile, TempPath};
use tokio::io::AsyncWriteExt;

/// An upgrade must leave this much space for the log.
const SPARE_BYTES: u64 = 128 << 20;
const PROBE_TIMEOUT: Duration = Duration::from_secs(60);
const PROBE_ATTEMPTS: u32 = 10;
const PROBE_RETRY: Duration = Duration::from_millis(100);

/// A temporary copy of a package that nothing may parse yet.
pub struct Received {
    file: TempPath,
    sha256: String,
    pub size: u64,
}

/// A temporary copy of a package whose signature this node has verified.
pub struct Verified {
    pub file: TempPath,
    pub sha256: String,
    pub label: Label,
    pub signature: Vec<u8>,
}

fn reserve(directory: &Path, bytes: u64) -> io::Result<()> {
    match free_bytes(directory)? >= bytes + SPARE_BYTES {
        true => Ok(()),
        false => Err(io::Error::new(
            ErrorKind::StorageFull,
            "the data directory's disk is nearly full; an upgrade needs about 500 MB there",
        )),
    }
}

/// The usual advice for a full disk would give up the cluster's history, which an upgrade does not justify.
pub fn cannot_store(what: &str, error: &io::Error) -> ApiError {
    let failure = Failure::io(format_args!("cannot store {what}"), error);
    match error.kind() {
        ErrorKind::StorageFull => failure.next("free some space on that disk, and upgrade again"),
        _ => failure,
    }
    .into()
}

/// Deletes the files that a crash left behind.
pub fn remove_temporary_files(releases: &Releases) {
    for entry in fs::read_dir(releases.path()).into_iter().flatten().flatten() {
        if entry.file_name().as_encoded_bytes().starts_with(b".tmp") {
            let _ = fs::remove_file(entry.path()).or_else(|_| fs::remove_dir_all(entry.path()));
        }
    }
}

impl Upgrades {
    pub fn temporary_file(&self) -> io::Result<NamedTempFile> {
        let directory = self.releases.path();
        DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
        NamedTempFile::new_in(directory)
    }

    /// Writes a package to disk.
    pub async fn receive<B: AsRef<[u8]>>(
        &self,
        mut content: impl Stream<Item = Result<B, ApiError>> + Unpin,
    ) -> Result<Received, ApiError> {
        let failed = |error| cannot_store("the package", &error);
        let directory = self.releases.path();
        let (output, file) = self.temporary_file().map_err(failed)?.into_parts();
        let (mut output, mut hasher, mut size) = (tokio::fs::File::from_std(output), Sha256::new(), 0);
        while let Some(chunk) = content.next().await {
            let chunk = chunk?;
            let chunk = chunk.as_ref();
            size += chunk.len() as u64;
            if size > MAX_BYTES {
                return Err(invalid_package("the package exceeds 1 GiB"));
            }
            reserve(directory, chunk.len() as u64).map_err(failed)?;
            hasher.update(chunk);
            output.write_all(chunk).await.map_err(failed)?;
        }
        output.flush().await.map_err(failed)?;
        let sha256 = hex::encode(hasher.finalize());
        Ok(Received { file, sha256, size })
    }

    /// Checks a package's signature, and then reads its label.
    pub async fn verify(&self, package: Received, signature: Vec<u8>) -> Result<Verified, ApiError> {
        let Received { file, sha256, .. } = package;
        let data = self.host.data().to_owned();
        blocking(move || {
            trust::verify(&data, "the package", &file, &signature)?;
            let label = package::inspect(&file)
                .map_err(|error| invalid_package(format!("the file is not a Stead package: {error}")))?;
            Ok(Verified { file, sha256, label, signature })
        })
        .await
    }

    /// Downloads and verifies this node's package, and checks that its executable runs here, has the
    /// package's version, and is no downgrade.
    pub async fn stage(&self, rollout: &Rollout, packages: &[Package]) -> Result<Upgrade, Failure> {
        let architecture = self.build.architecture();
        let package = packages
            .iter()
            .find(|package| package.architecture == architecture && package.version == rollout.version);
        let package =
            package.ok_or_else(|| invalid_package(format!("there is no package for {architecture}")))?;
        let content = self.host.system_state().stream_blob(package.content, None).await?;
        let content = content.map(|chunk| chunk.map_err(ApiError::from));
        let signature = trust::decode(&package.signature)?;
        let verified = self.verify(self.receive(content).await?, signature).await?;
        let releases = self.releases.clone();
        let (sha256, size) = blocking(move || unpack(&verified.file, releases.path()))
            .await
            .map_err(|error| invalid_package(format!("cannot unpack the package: {error}")))?;
        let upgrade = Upgrade { sha256, size, ..rollout.upgrade() };
        let build = probe(&self.releases.executable(&upgrade), self.releases.path())
            .await
            .map_err(|error| invalid_package(format!("the new executable does not run: {error}")))?;
        if build.version != package.version {
            return Err(invalid_package(format!(
                "the package is labelled {}, but its executable is {build}",
                package.version
            ))
            .into());
        }
        self.build.check_successor(&build).map_err(invalid_package)?;
        Ok(upgrade)
    }
}

impl Rollout {
    /// The launcher's view of this rollout, without an executable.
    pub fn upgrade(&self) -> Upgrade {
        Upgrade {
            rollout: self.id.clone(),
            soak_secs: self.soak_secs,
            timeout_secs: self.timeout_secs,
            ..Upgrade::default()
        }
    }
}

struct HashingWriter<'a>(&'a File, Sha256);

impl Write for HashingWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.write(bytes).inspect(|written| self.1.update(&bytes[..*written]))
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

/// Stores the executable under its digest, and returns the digest and the size.
fn unpack(package: &Path, directory: &Path) -> io::Result<(String, u64)> {
    let file = NamedTempFile::new_in(directory)?;
    let mut writer = HashingWriter(file.as_file(), Sha256::new());
    package::extract(package, &mut writer, |size| reserve(directory, size))?;
    let (sha256, size) = (hex::encode(writer.1.finalize()), file.as_file().metadata()?.len());
    // The running release may have this digest, and its file must stay in place.
    if !directory.join(&sha256).try_exists()? {
        file.as_file().set_permissions(PermissionsExt::from_mode(0o700))?;
        durable::rename(&stead_module::Mirror::NONE, file.as_file(), file.path(), &directory.join(&sha256))?;
    }
    Ok((sha256, size))
}

/// Runs `version`, which finds a missing library or a `noexec` mount before any node restarts.
async fn probe(executable: &Path, no_node: &Path) -> io::Result<Build> {
    let mut command = tokio::process::Command::new(executable);
    // With a node's data directory, the command would describe that node's staged release.
    command.args(["version", "--json", "--data"]).arg(no_node);
    command.stdin(Stdio::null()).kill_on_drop(true);
    let mut attempts = 1;
    let output = loop {
        match tokio::time::timeout(PROBE_TIMEOUT, command.output()).await? {
            // A process that was forked during the write holds the file open until its own exec.
            Err(error) if error.kind() == ErrorKind::ExecutableFileBusy && attempts < PROBE_ATTEMPTS => {
                attempts += 1;
                tokio::time::sleep(PROBE_RETRY).await;
            }
            Err(error) if error.kind() == ErrorKind::PermissionDenied => {
                return Err(io::Error::other(format!("{error}; is the data directory mounted noexec?")));
            }
            output => break output?,
        }
    };
    if !output.status.success() {
        let details = String::from_utf8_lossy(&output.stderr);
        return Err(io::Error::other(format!("{}: {:.300}", output.status, details.trim())));
    }
    Ok(serde_json::from_slice(&output.stdout)?)
}
