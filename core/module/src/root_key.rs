//! Keeps the file of the root credential in step with the log.

use crate::files::{ROOT_FILE, write_private};
use crate::{Failure, codes};
use serde_json::{Value, json};
use std::path::Path;
use std::sync::Arc;
use stead_auth::{Credentials, Identity};
use stead_runtime::Mirror;

/// If a rotation has replaced the root key `access_key`, stores the current key in the directory `data`.
///
/// Returns the current key if the file had to change.
pub fn follow_root_rotation(
    credentials: &Credentials,
    data: &Path,
    access_key: &str,
    mirror: &Mirror,
) -> Result<Option<Arc<Identity>>, Failure> {
    let current = credentials.successor(access_key);
    let path = data.join(ROOT_FILE);
    // A missing or damaged file is replaced too.
    let stored = || serde_json::from_slice::<Value>(&std::fs::read(&path).ok()?).ok();
    if current == access_key || stored().is_some_and(|root| root["access_key"] == current) {
        return Ok(None);
    }
    let identity = credentials
        .find(&current)
        .map_err(|error| Failure::new(codes::INTERNAL, format!("cannot read the root key: {error}")))?;
    let root = json!({ "access_key": current, "secret_key": identity.secret() });
    write_private(mirror, &path, format!("{root:#}").as_bytes())
        .map_err(|error| Failure::io(path.display(), &error))?;
    Ok(Some(identity))
}
