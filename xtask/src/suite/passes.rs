//! Remembers the fingerprints with which a step, or one crate's tests, passed.

use crate::Outcome;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

/// Several are kept, so that reverting an edit or switching branches repeats nothing.
const MAX_FINGERPRINTS: usize = 32;

/// A file with one fingerprint on each line. It exists once the step has started.
pub struct Passes(PathBuf);

impl Passes {
    pub fn new(directory: &Path, name: &str) -> Self {
        Self(directory.join(format!("{name}.passed")))
    }

    /// Returns `None` if the step has never run here.
    pub fn contains(&self, fingerprint: &str) -> Outcome<Option<bool>> {
        Ok(self.read()?.map(|text| text.lines().any(|line| line == fingerprint)))
    }

    /// Call it before the step starts, so that an earlier pass cannot hide a failure.
    pub fn forget(&self, fingerprint: &str) -> Outcome {
        let text = self.read()?.unwrap_or_default();
        self.write(text.lines().filter(|line| *line != fingerprint))
    }

    pub fn clear(&self) -> Outcome {
        self.write(std::iter::empty())
    }

    pub fn record(&self, fingerprint: &str) -> Outcome {
        let text = self.read()?.unwrap_or_default();
        self.write([fingerprint].into_iter().chain(text.lines()))
    }

    fn read(&self) -> Outcome<Option<String>> {
        match std::fs::read(&self.0) {
            Ok(bytes) => Ok(Some(String::from_utf8_lossy(&bytes).into_owned())),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(format!("{}: {error}", self.0.display()).into()),
        }
    }

    fn write<'a>(&self, lines: impl Iterator<Item = &'a str>) -> Outcome {
        Ok(std::fs::write(&self.0, Vec::from_iter(lines.take(MAX_FINGERPRINTS)).join("\n"))?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pass_lasts_until_the_step_runs_again_with_the_same_inputs() -> Outcome {
        let directory = crate::paths::scratch("passes-test")?;
        let passes = Passes::new(&directory, "step");
        assert_eq!(passes.contains("a")?, None);
        passes.forget("a")?;
        assert_eq!(passes.contains("a")?, Some(false));
        passes.record("a")?;
        passes.record("b")?;
        assert_eq!(passes.contains("a")?, Some(true));
        passes.forget("a")?;
        assert_eq!(passes.contains("a")?, Some(false));
        assert_eq!(passes.contains("b")?, Some(true));
        assert_eq!(Passes::new(&directory, "step.essential").contains("b")?, None);
        Ok(std::fs::remove_dir_all(directory)?)
    }
}
