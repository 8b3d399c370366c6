//! Installs and removes the place where the service records that it has had a cluster.

use super::directories;
use crate::failure::Failure;
use crate::service::unit;
use std::io;
use std::path::Path;
use stead_node::cluster_record;
use stead_runtime::{Mirror, durable};

/// Fails if the node would refuse to start, so that the installation changes nothing.
pub(super) fn check(data: &Path) -> Result<(), Failure> {
    let record = if unit::predates_record() { unit::PATH } else { unit::CLUSTER_RECORD };
    cluster_record::check(record.as_ref(), data)
}

/// Call it after the service's user exists, and before the unit is replaced.
pub(super) fn prepare() -> Result<(), Failure> {
    let record = Path::new(unit::CLUSTER_RECORD);
    if let Some(directory) = record.parent().filter(|directory| !directory.exists()) {
        directories::create(directory)?;
    }

    if unit::predates_record() {
        cluster_record::write(record).map_err(failed)?;
    }
    Ok(())
}

/// A service that is installed later is a new one, and may create a cluster.
pub(super) fn remove() -> Result<(), Failure> {
    durable::remove_if_present(&Mirror::NONE, unit::CLUSTER_RECORD.as_ref()).map_err(failed)
}

fn failed(error: io::Error) -> Failure {
    Failure::io(format_args!("cannot change {}", unit::CLUSTER_RECORD), &error)
}
