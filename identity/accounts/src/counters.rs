//! Counters that make refresh tokens and scheduled calls single-use without an event for each use.
//!
//! Every member keeps each counter in a file. A use counts once a majority has stored it, so a second use meets at least one
//! member that knows of the first.

use crate::Accounts;
use parking_lot::Mutex;
use sha2::{Digest, Sha256};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};
use stead_event::Timestamp;
use stead_module::files::write_private;
use stead_module::{Host, MemberError};

const DIRECTORY: &str = "counters";
const TIMEOUT: Duration = Duration::from_secs(3);

stead_module::requests! {
    /// Records the use of a series' number until a time. Returns false if it or a later one was used before.
    TokenUse(String, u64, Timestamp) -> bool;
}

/// The last number, and its expiry. `None` for a missing or incomplete file.
fn read(path: &Path) -> io::Result<Option<(u64, Timestamp)>> {
    match fs::read(path) {
        Ok(bytes) => Ok(serde_json::from_slice(&bytes).ok()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

fn record(host: &Host, TokenUse(series, number, expires): TokenUse) -> io::Result<bool> {
    let directory = host.data().join(DIRECTORY);
    let path = directory.join(hex::encode(Sha256::digest(series)));
    match read(&path)? {
        Some((last, _)) if last >= number => return Ok(false),
        Some(_) => {}
        None => fs::create_dir_all(&directory)?,
    }
    write_private(host.mirror(), &path, &serde_json::to_vec(&(number, expires))?)?;
    // One use in 256 removes the expired counters.
    if host.context().rng.bytes() == [0] {
        for path in fs::read_dir(&directory)?.flatten().map(|file| file.path()) {
            match read(&path) {
                Ok(Some((_, expires))) if expires >= host.context().retention_now() => {}
                Ok(_) => stead_runtime::durable::remove_if_present(host.mirror(), &path)?,
                Err(error) => tracing::warn!(%error, "cannot read a use counter; keeping it"),
            }
        }
    }
    Ok(true)
}

pub fn start(host: &Host) {
    host.handle(&Arc::new(Mutex::new(host.clone())), |host, request: TokenUse| async move {
        tokio::task::block_in_place(|| record(&host.lock(), request))
            .inspect_err(|error| tracing::warn!(%error, "cannot update a use counter"))
            .map_err(|error| error.to_string())
    });
}

impl Accounts {
    /// Whether this is the first use of a series' number. `None` if the members cannot tell, because too few stored it;
    /// the caller must then record the use in the log.
    pub async fn is_first_use(&self, series: &str, number: u64, expires: Timestamp) -> Option<bool> {
        let mut members = 0;
        let mut stored = 0;
        for (_, response) in
            self.host.request_members(&TokenUse(series.to_owned(), number, expires), TIMEOUT).await
        {
            match response {
                Ok(false) => return Some(false),
                Ok(true) => stored += 1,
                Err(MemberError::Witness) => continue,
                Err(_) => {}
            }
            members += 1;
        }

        (2 * stored > members).then_some(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unreadable_counter_is_not_reported_as_unused() {
        let directory = Path::new(".");
        assert!(read(directory).is_err());
        assert!(read(&directory.join("missing-counter")).unwrap().is_none());
    }
}
