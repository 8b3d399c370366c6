//! Items for Stead's own crates. They are not part of the stable API.

use crate::confirm::Confirmations;

/// Keeps only the confirmations of one top-level command.
pub fn retain_confirmations(confirmations: &mut Confirmations<'_>, command: &str) {
    confirmations.retain(command);
}
