//! Describes incidents for listings, health checks and metrics.

use super::Pins;
use super::incidents::Incident;
use crate::service::Result;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stead_module::codes::Code;
use stead_module::health::{self, Check};
use stead_module::{ADVICE, text};
use stead_objects::check_bucket_kept;
use stead_view::Names;

/// Many files that one actor overwrote, renamed or deleted in a short time.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct MassChange {
    pub bucket: String,
    /// Deleting the snapshot of this name ends the alert, and releases the pin.
    pub name: String,
    /// Empty for the whole bucket; otherwise it ends with a slash.
    pub folder: String,
    pub actor: String,
    /// A lower bound of the number of files.
    pub files: u64,
    /// The last log position before the first change.
    pub position: u64,
    /// The time of the first change, in RFC 3339.
    pub since: String,
    /// The time at which the alert and the pin end, in RFC 3339.
    pub expires: String,
    /// The pin that keeps the folder. It is an earlier one if the folder already had a pin.
    pub pin: Option<String>,
    /// Whether its pin was released to free disk space.
    pub gave_way: bool,
    /// Whether most of the files were restored.
    pub restored: bool,
    /// The command that undoes the changes.
    pub undo: String,
    /// The position that this command restores.
    pub undo_position: u64,
}

impl MassChange {
    pub fn has_own_pin(&self) -> bool {
        self.pin.as_ref() == Some(&self.name)
    }

    /// One sentence about what happened.
    pub fn summary(&self) -> String {
        let Self { actor, bucket, folder, .. } = self;
        let files = text::count(self.files, "file");
        format!("{actor} overwrote, renamed or deleted at least {files} in {bucket}/{folder}")
    }

    fn check(&self) -> Check {
        let Self { bucket, name, undo, .. } = self;
        let expires = self.expires.parse().map_or_else(|_| self.expires.clone(), text::moment);
        let state = match &self.pin {
            _ if self.gave_way => {
                "the disk is nearly full, so the pin was released, and the earlier files may be lost"
                    .to_owned()
            }
            Some(pin) if pin == name => format!(
                "the earlier state is pinned until {expires}; if the disk fills, this bucket's writes may be refused \
                 first, and then the pin is released"
            ),
            Some(pin) => format!("the folder keeps its older pin {pin}"),
            None => "the folder's older pin has ended".to_owned(),
        };

        // A new name sends a new alert, with the right command, when the damage spreads or loses its pin.
        let depth = self.folder.matches('/').count();
        let id =
            format!("mass-change-{}-{depth}{}", self.position, if self.gave_way { "-unpinned" } else { "" });
        let next = format!(
            "to undo it, run `{undo}` after you have stopped the device; if it was intended, run \
             `stead snapshot delete {bucket} {name}`"
        );
        health::warn(&id, format!("{}; {state}", self.summary()), next)
    }
}

impl Pins {
    /// The mass changes that have an alert or a pin, oldest first.
    pub fn mass_changes(&self) -> Result<Vec<MassChange>> {
        let incidents = self.incidents()?;
        let names = self.host.context().views.names()?;

        let mut changes = Vec::new();
        for incident in incidents {
            changes.extend(self.describe(&names, incident)?);
        }
        Ok(changes)
    }

    fn describe(&self, names: &Names, incident: Incident) -> Result<Option<MassChange>> {
        if names.bucket(&incident.bucket)?.is_none_or(|bucket| bucket.id != incident.bucket_id) {
            return Ok(None);
        }

        let pins = names.folder_pins(&incident.bucket)?;
        let own = pins.iter().find(|pin| pin.position == incident.position);
        if own.is_none() && incident.closed.is_some() {
            return Ok(None);
        }
        let pin = own.or_else(|| pins.iter().find(|pin| incident.folder.starts_with(&pin.folder)));

        // After a second attack, a budget may have left only the older pin's state.
        let is_kept = check_bucket_kept(names, &incident.bucket, &incident.folder, incident.position).is_ok();
        let undo_position = pin.filter(|_| !is_kept).map_or(incident.position, |pin| pin.position);

        // Only a NUL cannot be quoted, and no folder or user name contains one.
        let quote = |word: &str| shlex::try_quote(word).unwrap_or_default().into_owned();
        let path = quote(&format!("{}/{}", incident.bucket, incident.folder));

        Ok(Some(MassChange {
            name: incident.name(),
            expires: self.expiry(&incident)?.to_string(),
            since: incident.since.to_string(),
            pin: pin.map(|pin| pin.id.clone()),
            undo: format!("stead restore {path} --at {undo_position} --by {}", quote(&incident.actor)),
            undo_position,
            restored: incident.closed.is_some(),
            gave_way: incident.gave_way,
            position: incident.position,
            files: incident.files,
            actor: incident.actor,
            folder: incident.folder,
            bucket: incident.bucket,
        }))
    }

    /// One warning for each mass change that was not undone or dismissed. Also updates the metrics.
    pub(super) fn health(&self) -> Vec<(Code, Check)> {
        let changes = match self.mass_changes() {
            Ok(changes) => changes,
            Err(error) => {
                tracing::debug!(error = %error.body.detail, "cannot list the mass changes");
                return Vec::new();
            }
        };

        let open = changes.iter().filter(|change| !change.restored);
        let mut checks = Vec::from_iter(open.map(MassChange::check));
        self.open_gauge.set(checks.len() as i64);
        self.pins_gauge.set(changes.iter().filter(|change| change.has_own_pin()).count() as i64);

        // The operator sees the checks of all tenants, but not the names of their folders.
        if !self.host.context().is_main() {
            for check in &mut checks {
                check.message = "one user overwrote, renamed or deleted a large part of a folder".into();
                check.next =
                    "tell the tenant's administrator, for whom `stead snapshot list` shows the details"
                        .into();
            }
        }

        // This code does not halt an upgrade.
        checks.into_iter().map(|check| (ADVICE.code, check)).collect()
    }
}
