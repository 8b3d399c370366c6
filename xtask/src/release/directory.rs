//! The directory of one version. A file is complete once it has a valid signature, which lets a run resume.

use crate::Outcome;
use crate::package::{VERSION, sha256, sign};
use crate::process::output;
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

/// Identifies the executables that the version's files were made from.
const INPUTS: &str = "inputs.json";
/// Once it exists, the version may have been published, and its files never change.
pub const CHECKSUMS: &str = "SHA256SUMS";

/// Dropping it removes the unfinished files.
pub struct Directory {
    path: PathBuf,
    /// On the same file system, so that finished files can be renamed into place.
    work: PathBuf,
    key: String,
    _lock: File,
}

impl Directory {
    /// Opens the version's directory in `site`. Unfinished work from other `inputs` is discarded.
    pub fn open(site: &Path, key: &str, public_key: &str, inputs: &str) -> Outcome<Self> {
        fs::create_dir_all(site)?;
        let lock = File::open(site)?;
        lock.try_lock().map_err(|_| format!("another release is being written to {}", site.display()))?;
        let path = site.join(VERSION);
        if path.join(INPUTS).try_exists()? && fs::read_to_string(path.join(INPUTS))? != inputs {
            if path.join(CHECKSUMS).try_exists()? {
                let path = path.display();
                return Err(format!(
                    "{path} was made from other binaries or options; raise the version, or delete it"
                )
                .into());
            }
            fs::remove_dir_all(&path)?;
        }
        let work = site.join(".unfinished");
        if work.try_exists()? {
            fs::remove_dir_all(&work)?;
        }
        fs::create_dir_all(&work)?;
        fs::create_dir_all(&path)?;
        let directory = Self { path, work, key: key.into(), _lock: lock };
        fs::write(directory.public_key(), public_key)?;
        directory.replace(&directory.path.join(INPUTS), inputs)?;
        Ok(directory)
    }

    /// The path of a finished file.
    pub fn file(&self, name: &str) -> PathBuf {
        self.path.join(name)
    }

    /// The directory for unfinished files.
    pub fn work(&self) -> &Path {
        &self.work
    }

    /// A file with the armored public key.
    pub fn public_key(&self) -> PathBuf {
        self.work.join("key.asc")
    }

    /// Signs the file that `build` writes to the given path, unless an earlier run has finished it.
    pub fn add(&self, name: &str, build: impl FnOnce(&Path) -> Outcome) -> Outcome {
        let file = self.file(name);
        if file.try_exists()? {
            let signature = file.with_added_extension("sig");
            output(Command::new("gpg").args(["--batch", "--verify"]).arg(signature).arg(&file)).map_err(
                |error| format!("{} is damaged; delete it to build it again: {error}", file.display()),
            )?;
            println!("kept      {name}");
            return Ok(());
        }
        println!("building  {name}");
        let unfinished = self.work.join(name);
        build(&unfinished)?;
        self.publish(&unfinished, &file)
    }

    /// Writes a signed file.
    pub fn replace_signed(&self, file: &Path, content: &str) -> Outcome {
        let unfinished = self.work.join("signed");
        fs::write(&unfinished, content)?;
        self.publish(&unfinished, file)
    }

    /// Writes a file without a signature.
    pub fn replace(&self, file: &Path, content: &str) -> Outcome {
        let unfinished = self.work.join("unsigned");
        fs::write(&unfinished, content)?;
        rename(&unfinished, file)
    }

    fn publish(&self, unfinished: &Path, file: &Path) -> Outcome {
        sign::sign(unfinished, Some(&self.key))?;
        rename(&unfinished.with_added_extension("sig"), &file.with_added_extension("sig"))?;
        rename(unfinished, file)
    }

    /// The digests of the signed files, in the format of `sha256sum`.
    pub fn checksums(&self) -> Outcome<String> {
        let mut names = BTreeSet::new();
        for entry in fs::read_dir(&self.path)? {
            names.insert(entry?.file_name().to_string_lossy().into_owned());
        }
        let signed = names.iter().filter(|name| *name != CHECKSUMS && names.contains(&format!("{name}.sig")));
        signed.map(|name| Ok(format!("{}  {name}\n", sha256(&self.file(name))?))).collect()
    }
}

fn rename(from: &Path, to: &Path) -> Outcome {
    File::open(from)?.sync_all()?;
    fs::create_dir_all(to.parent().ok_or("the path has no parent")?)?;
    Ok(fs::rename(from, to)?)
}

impl Drop for Directory {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir_all(&self.work) {
            eprintln!("warning: cannot remove {}: {error}", self.work.display());
        }
    }
}
