//! Names the snapshots and backups that keep content after its erasure.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use stead_module::Host;
use stead_module::api::{ApiError, Authorizer};
use stead_module::auth::{Identity, Permission};
use stead_module::backup::BackupsSince;
use stead_objects::trash::FileState;
use stead_view::Names;

/// A schedule can keep a file in hundreds of snapshots. The API lists them all.
const MAX_PRINTED_NAMES: usize = 10;

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Copies {
    /// The snapshots that keep some of the content, oldest first, and then the folder pins.
    pub snapshots: Vec<String>,
    /// Whether a backup has run since some of the content was stored. It keeps that content until it is pruned.
    pub in_backups: bool,
    /// The targets of those backups, and this node's backup directories. Only the cluster's administrators see them.
    pub backups: BTreeSet<String>,
}

/// The erasure that a caller asks for.
pub struct Erasure<'a> {
    pub host: &'a Host,
    pub who: &'a Identity,
    pub may: &'a Authorizer,
    pub names: &'a Names,
    pub bucket: &'a str,
}

impl Erasure<'_> {
    /// The copies of these states.
    pub fn copies<'s>(&self, states: impl Iterator<Item = &'s FileState>) -> Result<Copies, ApiError> {
        let states = Vec::from_iter(states.filter(|state| state.record.size > 0));
        let mut copies = Copies::default();
        let Some(first_written) = states.iter().map(|state| state.record.at).min() else {
            return Ok(copies);
        };

        for snapshot in self.names.snapshots(self.bucket)? {
            let is_kept = states.iter().any(|state| state.record.existed_at(snapshot.position));
            if is_kept && self.may.snapshot(self.bucket, Some(snapshot.position)).is_ok() {
                copies.snapshots.push(snapshot.name);
            }
        }

        if let Some(locations) = self.names.locations(self.bucket, None)? {
            for pin in self.names.folder_pins(self.bucket)? {
                for state in &states {
                    if pin.keeps(&locations, &state.location, &state.record)? {
                        copies.snapshots.push(pin.id.clone());
                        break;
                    }
                }
            }
        }

        // A backup copies the history too, so it has every state that was written before it.
        for service in self.host.registry().of_main().services::<BackupsSince>() {
            copies.backups.extend(service.0(first_written)?);
        }
        copies.in_backups = !copies.backups.is_empty();
        if !(self.host.context().is_main() && Permission::AdministerTenant.allows(self.who)) {
            copies.backups.clear();
        }
        Ok(copies)
    }
}

impl Copies {
    /// One line for the snapshots, and one for the backups, if there are any.
    pub fn describe(&self) -> Vec<String> {
        let mut lines = Vec::new();
        if !self.snapshots.is_empty() {
            lines.push(format!(
                "Kept in these snapshots until they are removed: {}",
                list(self.snapshots.iter())
            ));
        }

        if !self.backups.is_empty() {
            lines.push(format!("Kept in these backups until they are pruned: {}", list(self.backups.iter())));
        } else if self.in_backups {
            lines.push("Kept in backups until they are pruned; ask your administrator".to_owned());
        }
        lines
    }
}

fn list<'a>(names: impl ExactSizeIterator<Item = &'a String>) -> String {
    let omitted = names.len().saturating_sub(MAX_PRINTED_NAMES);
    let text = Vec::from_iter(names.take(MAX_PRINTED_NAMES).map(String::as_str)).join(", ");
    match omitted {
        0 => text,
        _ => format!("{text} and {omitted} more"),
    }
}
