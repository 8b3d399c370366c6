//! The recorded mass changes, and the rules for creating and releasing their pins.

use super::Pins;
use super::burst::{Damage, Source};
use crate::service::Result;
use serde::{Deserialize, Serialize};
use stead_event::body::BucketConfigured;
use stead_event::{Position, Timestamp, Via};
use stead_module::api::{ApiError, StatusCode};
use stead_module::auth::{Caller, Identity, Permission};
use stead_module::codes;
use stead_module::resources::{Scope, not_found};
use stead_module::retention::periods;
use stead_module::state::{Recorded, StateError, Table, Transaction, Writer};
use stead_view::names::{FolderPin, PIN_PREFIX, SNAPSHOT_DOCUMENT};

/// By position.
const INCIDENTS: Table<Incident> = Table::new("incidents");
/// One subject serializes all changes, because the rules span several pins.
const SUBJECT: &str = "incidents";
/// One actor's mass changes in nested folders are one incident if they start within this time.
const MERGE_SECS: i64 = 3600;
/// With this many pins in one home or bucket, the next one covers all of it.
const MAX_PINS: usize = 16;

/// One actor's mass change. It has no pin of its own if an earlier one already covers its folder.
#[derive(Clone, Serialize, Deserialize)]
pub struct Incident {
    pub bucket: String,
    pub bucket_id: u64,
    pub folder: String,
    pub actor: String,
    /// The last position before the first change.
    pub position: Position,
    /// The time of the first change.
    pub since: Timestamp,
    pub detected: Timestamp,
    /// A lower bound of the number of changed files.
    pub files: u64,
    /// Whether its pin was released to free disk space.
    pub gave_way: bool,
    /// The position at which the files were restored, or an administrator released the pin.
    pub closed: Option<Position>,
}

stead_module::events! {
    /// Accompanies every change of a pin, and keeps out the releases that would take it for a snapshot.
    "incident-set" IncidentSet { position: Position, incident: Option<Incident> }
}

pub fn fold(
    tables: &mut Writer<'_, '_>,
    event: Recorded<IncidentSet>,
) -> std::result::Result<(), StateError> {
    let key = event.data.position.to_be_bytes();
    match &event.data.incident {
        Some(incident) => tables.put(&INCIDENTS, key, incident),
        None => tables.remove(&INCIDENTS, key),
    }
}

impl Incident {
    /// The name of its pin.
    pub fn name(&self) -> String {
        format!("{PIN_PREFIX}{}", self.position)
    }

    /// Whether it includes a change, and is closed.
    pub fn has_settled(&self, source: &Source, key: &str, position: Position) -> bool {
        self.closed.is_some_and(|closed| position <= closed)
            && self.bucket == source.bucket
            && self.actor == source.actor
            && key.starts_with(&self.folder)
    }

    /// A restore skips the files that others have changed since, so half of them are enough.
    pub fn is_repaired_by(&self, restored_files: u64) -> bool {
        restored_files * 2 >= self.files
    }
}

fn detector() -> Caller {
    Caller::new(Identity::local("node"), Via { protocol: "pins".into(), ..Via::default() })
}

/// A change that commits only if no incident or pin has changed since it began.
struct Change {
    scope: Scope,
    transaction: Transaction,
    incidents: Vec<Incident>,
}

impl Change {
    fn set(&mut self, incident: Incident) -> Result<()> {
        let event = IncidentSet { position: incident.position, incident: Some(incident) };
        Ok(self.transaction.append(SUBJECT, &event)?)
    }

    fn remove(&mut self, incident: &Incident) -> Result<()> {
        Ok(self.transaction.append(SUBJECT, &IncidentSet { position: incident.position, incident: None })?)
    }

    fn configure(&mut self, bucket: &str, name: &str, document: Option<String>) {
        let body = BucketConfigured {
            bucket: bucket.to_owned(),
            name: format!("{SNAPSHOT_DOCUMENT}{name}"),
            document,
            via: self.scope.caller.via.clone(),
        };
        self.transaction.attach([self.scope.draft(body)]);
    }

    /// Releases the incident's own pin, if it is among `pins`.
    fn unpin(&mut self, incident: &Incident, pins: &[FolderPin]) {
        if pins.iter().any(|pin| pin.position == incident.position) {
            self.configure(&incident.bucket, &incident.name(), None);
        }
    }

    async fn commit(self) -> Result<()> {
        self.transaction.commit().await?;
        Ok(())
    }
}

impl Pins {
    /// All incidents, oldest first.
    pub fn incidents(&self) -> Result<Vec<Incident>> {
        let rows = self.host.state().read_local(&detector())?.scan(&INCIDENTS, b"", None, usize::MAX)?;
        Ok(rows.into_iter().map(|(_, incident)| incident).collect())
    }

    fn begin(&self, caller: &Caller) -> Result<Change> {
        let state = self.host.state();
        let mut transaction = state.transaction(caller);
        transaction.expect(SUBJECT, state.read_local(caller)?.revision(SUBJECT)?);
        Ok(Change { scope: Scope::new(&self.host, caller), transaction, incidents: self.incidents()? })
    }

    /// Records new or grown damage, and pins its folder unless a pin already covers it.
    pub(super) async fn record(&self, source: &Source, damage: &Damage) -> Result<()> {
        let mut change = self.begin(&detector())?;
        let names = self.host.context().views.names()?;
        let Some(bucket) = names.bucket(&source.bucket)?.filter(|bucket| bucket.id <= damage.position) else {
            return Ok(());
        };
        let pins = names.folder_pins(&source.bucket)?;

        let mut incident = Incident {
            bucket: source.bucket.clone(),
            bucket_id: bucket.id,
            folder: damage.folder.clone(),
            actor: source.actor.clone(),
            position: damage.position,
            since: damage.since,
            detected: self.host.context().now(),
            files: damage.files,
            gave_way: false,
            closed: None,
        };
        let mut related = std::mem::take(&mut change.incidents);
        if related.iter().any(|known| known.has_settled(source, &damage.folder, damage.position + 1)) {
            return Ok(());
        }
        related.retain(|known| {
            known.bucket_id == bucket.id
                && known.actor == source.actor
                && known.closed.is_none()
                && damage.since <= known.since.plus_secs(MERGE_SECS)
        });

        let covers =
            |known: &&Incident| known.position <= damage.position && damage.folder.starts_with(&known.folder);
        if let Some(known) = related.iter().find(covers) {
            // The count is updated only when it doubles, so that an attack adds few events.
            if damage.files < 2 * known.files {
                return Ok(());
            }
            change.set(Incident { files: damage.files, ..known.clone() })?;
            return change.commit().await;
        }

        let is_pinned = pins.iter().any(|pin| incident.folder.starts_with(&pin.folder));
        if !is_pinned && pins.iter().filter(|pin| pin.folder.starts_with(&source.area)).count() >= MAX_PINS {
            incident.folder = source.area.clone();
        }

        // An attack that spreads takes its pin along, at the earliest position.
        related.retain(|known| known.folder.starts_with(&incident.folder));
        for known in &related {
            incident.position = incident.position.min(known.position);
            incident.since = incident.since.min(known.since);
            incident.files = incident.files.max(known.files);
            change.unpin(known, &pins);
            change.remove(known)?;
        }

        let mut remaining =
            pins.iter().filter(|pin| related.iter().all(|known| known.position != pin.position));
        if !remaining.any(|pin| incident.folder.starts_with(&pin.folder)) {
            let pin = FolderPin {
                id: incident.name(),
                folder: incident.folder.clone(),
                position: incident.position,
            };
            change.configure(&source.bucket, &pin.id, Some(pin.document()));
        }
        change.set(incident.clone())?;
        change.commit().await?;

        tracing::warn!(incident.bucket, incident.position, incident.files, "detected a mass change of files");
        Ok(())
    }

    /// Ends an incident's alert. Its pin stays.
    pub(super) async fn mark_repaired(&self, incident: &Incident, position: Position) -> Result<()> {
        let mut change = self.begin(&detector())?;
        let current = change.incidents.iter().find(|known| known.position == incident.position);
        let Some(current) = current.filter(|known| known.closed.is_none()).cloned() else {
            return Ok(());
        };

        change.set(Incident { closed: Some(position), ..current })?;
        change.commit().await
    }

    /// Releases a pin early, and ends the alerts that relied on it.
    pub async fn release(&self, caller: &Caller, bucket: &str, name: &str) -> Result<()> {
        let context = self.host.context();
        context.check_caller(&caller.identity)?;
        Permission::ManageSnapshots.require(&caller.identity)?;

        let mut change = self.begin(caller)?;
        let names = context.views.names()?;
        let pins = names.folder_pins(bucket)?;
        let has_pin = |incident: &Incident| pins.iter().any(|pin| pin.position == incident.position);
        let mut ended = std::mem::take(&mut change.incidents);
        ended.retain(|known| known.bucket == bucket && (known.closed.is_none() || has_pin(known)));
        let Some(named) = ended.iter().find(|known| known.name() == name).cloned() else {
            return Err(not_found(format!("bucket {bucket} has no pin {name:?}"))
                .next(format!("run `stead snapshot list {bucket}`")));
        };
        ended.retain(|known| {
            let relies_on_it = has_pin(&named) && !has_pin(known) && known.folder.starts_with(&named.folder);
            known.position == named.position || relies_on_it
        });

        let who = &caller.identity;
        if !who.is_local() && !who.is_session() && ended.iter().any(|known| known.actor == who.principal.0) {
            let message = "a key of the user who changed the files cannot release their pin";
            return Err(ApiError::new(StatusCode::FORBIDDEN, codes::ACCESS_DENIED, message)
                .next("sign in to the console, run the command on a node, or ask another administrator"));
        }

        let position = names.position()?;
        change.unpin(&named, &pins);
        for incident in ended {
            change.set(Incident { closed: incident.closed.or(Some(position)), ..incident })?;
        }
        change.commit().await
    }

    /// Releases a pin to free disk space. Its alert stays, and says so.
    pub(super) async fn release_for_space(&self, bucket: &str, pin: &FolderPin) -> Result<bool> {
        let mut change = self.begin(&detector())?;
        let Some(incident) = change.incidents.iter().find(|known| known.position == pin.position).cloned()
        else {
            return Ok(false);
        };

        change.configure(bucket, &pin.id, None);
        change.set(Incident { gave_way: true, ..incident })?;
        change.commit().await?;

        tracing::warn!(bucket, pin.position, "released a pin, because the disk is nearly full");
        Ok(true)
    }

    /// The retention time at which an incident and its pin are removed.
    pub fn expiry(&self, incident: &Incident) -> Result<Timestamp> {
        Ok(periods(&self.host)?.trash_expiry(incident.detected, self.host.context()))
    }

    /// Removes the incidents that are older than the trash period, or whose bucket was deleted.
    pub(super) async fn expire(&self) -> Result<()> {
        let context = self.host.context();
        for incident in self.incidents()? {
            let exists = context
                .views
                .names()?
                .bucket(&incident.bucket)?
                .is_some_and(|now| now.id == incident.bucket_id);
            if exists && self.expiry(&incident)? > context.retention_now() {
                continue;
            }

            // The trash period may have been extended through another member.
            context.caught_up().await?;
            let mut change = self.begin(&detector())?;
            if !exists || self.expiry(&incident)? <= context.retention_now() {
                change.unpin(&incident, &context.views.names()?.folder_pins(&incident.bucket)?);
                change.remove(&incident)?;
                change.commit().await?;
            }
        }
        Ok(())
    }
}
