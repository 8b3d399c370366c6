//! The node's name. Commands, `[[place]]` and `power.ups_nodes` refer to it, so it must survive a restart.

use super::members;
use crate::directory::{Directory, write_private};

const FILE: &str = "name";

/// Returns `--name` and saves it. Without the flag, returns the saved name or the host name.
pub(super) fn resolve(directory: &Directory, given: Option<String>) -> String {
    let path = directory.path().join(FILE);
    let saved = crate::state_file::read_text(&path).map(|text| text.trim_end().to_owned());
    if given != saved
        && let Some(name) = &given
        && let Err(error) = write_private(directory.mirror(), &path, format!("{name}\n").as_bytes())
    {
        tracing::warn!(%error, "cannot save the node's name; pass --name again at the next start");
    }
    given.or(saved.filter(|name| !name.is_empty())).unwrap_or_else(members::label)
}
