//! Remembers the steps that passed, so that `--resume` can continue an interrupted or failed run.
//!
//! A pass counts only for the same sources, binary and options.

use crate::{Outcome, process};
use sha2::{Digest, Sha256};
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Hashes the files that Git does not ignore, and a binary that is tested instead of their build.
pub fn fingerprint(root: &Path, binary: Option<PathBuf>) -> Outcome<String> {
    let arguments = ["ls-files", "-z", "--cached", "--others", "--exclude-standard"];
    let listing = process::output(Command::new("git").args(arguments).current_dir(root))?;
    let mut files: Vec<_> = listing
        .split_terminator('\0')
        .map(|file| root.join(file))
        .collect();
    files.sort();
    files.extend(binary);
    let mut hash = Sha256::new();
    for file in files.iter().filter(|file| file.is_file()) {
        hash.update(file.as_os_str().as_encoded_bytes());
        hash.update(Sha256::digest(fs::read(file)?));
    }
    Ok(hex::encode(hash.finalize()))
}

/// A file next to a step's log, which holds the inputs with which the step passed.
pub struct Stamp {
    path: PathBuf,
    /// `None` if they are unknown, as outside a Git checkout.
    inputs: Option<String>,
}

impl Stamp {
    pub fn new(log: &Path, inputs: Option<String>) -> Self {
        Self {
            path: log.with_extension("passed"),
            inputs,
        }
    }

    pub fn is_current(&self) -> bool {
        self.inputs.is_some() && fs::read_to_string(&self.path).ok() == self.inputs
    }

    /// Called before a step starts, so that an earlier pass cannot hide a failure.
    pub fn clear(&self) -> Outcome {
        match fs::remove_file(&self.path) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(error.into()),
            _ => Ok(()),
        }
    }

    pub fn record(&self) -> Outcome {
        Ok(self
            .inputs
            .iter()
            .try_for_each(|inputs| fs::write(&self.path, inputs))?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pass_lasts_until_a_source_changes_or_the_step_runs_again() -> Outcome {
        let root = crate::paths::scratch("resume-test")?;
        let git =
            |arguments: &[&str]| process::output(Command::new("git").args(arguments).current_dir(&root));
        git(&["init"])?;
        fs::write(root.join(".gitignore"), "*.passed")?;
        fs::write(root.join("source"), "one")?;
        let stamp = || Stamp::new(&root.join("step.log"), fingerprint(&root, None).ok());
        assert!(!stamp().is_current());
        stamp().record()?;
        git(&["add", "source"])?;
        assert!(stamp().is_current());
        for file in ["source", "untracked"] {
            fs::write(root.join(file), "two")?;
            assert!(!stamp().is_current());
            stamp().record()?;
        }
        stamp().clear()?;
        assert!(!stamp().is_current());
        assert!(!Stamp::new(&root.join("step.log"), None).is_current());
        Ok(fs::remove_dir_all(root)?)
    }
}
