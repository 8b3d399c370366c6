//! Chooses the precision at which rsync compares modification times.
//!
//! Nanoseconds reveal a second change within one second. But some mirrors keep only whole seconds, so a failover to
//! or from one would replace every file. The first such replacement switches the project to whole seconds.

use super::Rsync;
use crate::error::{Result, bail};
use crate::manifest::Record;
use crate::store::Store;
use std::ffi::OsString;
use std::path::Path;

impl Rsync<'_> {
    /// Copies from `url` to `target`.
    pub(super) fn transfer(
        &mut self,
        store: &Store,
        options: &[OsString],
        url: &str,
        target: &Path,
    ) -> Result {
        let is_precise = !store.state.has_whole_seconds && !self.has_whole_seconds;
        let mut command = self.command(store)?;
        command.args(is_precise.then_some("--modify-window=-1"));
        command.args(options).args(["--", url]).arg(target);

        let mut previous: Option<String> = None;
        let mut is_mixed = false;
        // A file is complete when rsync announces the next one, or exits.
        let mut check = |next: Option<String>| -> Result {
            if let Some(path) = std::mem::replace(&mut previous, next)
                && is_precise
                && differ_only_in_precision(&store.live.join(&path), &target.join(&path))?
            {
                is_mixed = true;
                bail!(UPSTREAM, "the time of {path} has a different precision");
            }
            Ok(())
        };
        let result = self.run(command, &mut |path| check(Some(path.into())));
        let result = result.and_then(|()| check(None));
        if !is_mixed {
            return result;
        }
        tracing::info!(url, "modification times differ in precision; comparing whole seconds");
        self.has_whole_seconds = true;
        // `--link-dest` turns the needless copies back into links to the published files.
        self.transfer(store, options, url, target)
    }
}

fn differ_only_in_precision(old: &Path, new: &Path) -> Result<bool> {
    let records = Record::read(old)?.zip(Record::read(new)?);
    Ok(records.is_some_and(|(old, new)| {
        old.size_and_time() == new.size_and_time() && (old.modified.1 == 0) != (new.modified.1 == 0)
    }))
}
