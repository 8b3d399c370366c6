//! `plan import netbox`, `plan export netbox`.

use super::{resolved, text};
use crate::args::Global;
use crate::failure::{self, Failure};
use crate::output;
use std::path::Path;
use stead_plan::lab::netbox;

/// Prints an inventory built from NetBox's responses, and reports skipped items on standard error.
pub(super) fn import(global: &Global, path: &Path) -> Result<u8, Failure> {
    stead_inventory::print_netbox_import(global, &path.display(), &text(path, netbox::MAX_BYTES)?)?;
    Ok(failure::OK)
}

/// Prints a lab as NetBox's lists.
pub(super) fn export(global: &Global, path: &Path) -> Result<u8, Failure> {
    let lab = resolved(global, path)?;
    output::json(&netbox::export(&lab));
    Ok(failure::OK)
}
