//! Events and tables. The subject of every event is a volume's name.

use crate::tree::Link;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stead_cron::{Calendar, Rule};
use stead_event::{Position, Timestamp};
use stead_journal::{Attachment, Descriptor, Owner};
use stead_module::jobs::CalendarSet;
use stead_module::resources::trash;
use stead_module::retention::{Holds, RetentionHeld};
use stead_module::state::{EventKind, Recorded, Schema, StateError, Table, Writer};

pub const VOLUMES: Table<Volume> = Table::new("volumes").rewritten();
/// Keyed by [`snapshot_key`].
pub const SNAPSHOTS: Table<Snapshot> = Table::new("snapshots").rewritten();

pub fn snapshot_key(volume: &str, snapshot: &str) -> String {
    format!("{volume}@{snapshot}")
}

/// The content of a volume or snapshot.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub struct Image {
    pub size: u64,
    /// `None` if all bytes are zero.
    pub root: Option<Link>,
}

impl Image {
    pub fn allocated(&self) -> u64 {
        self.root.map_or(0, |root| root.bytes)
    }
}

#[derive(Clone, Serialize, Deserialize)]
pub struct Volume {
    /// The position of the event that created it. A new volume of the same name has another.
    pub id: Position,
    pub created: Timestamp,
    /// The last checkpoint.
    pub image: Image,
    /// If set, the data is there and `image` has only the size.
    pub rbd: Option<Rbd>,
    pub attachment: Option<Attachment>,
    pub write_back: bool,
    pub schedule: Option<Schedule>,
    /// The last schedule, if snapshots were stopped. The next one inherits its rules.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stopped_schedule: Option<Schedule>,
    /// The longer schedules that are still in force.
    #[serde(default, skip_serializing_if = "Holds::is_empty")]
    pub holds: Holds<Rule>,
    pub last_scheduled: Option<Timestamp>,
    pub snapshots: u32,
}

impl Volume {
    pub fn latest_schedule(&self) -> Option<Schedule> {
        self.schedule.as_ref().or(self.stopped_schedule.as_ref()).cloned()
    }
}

/// An RBD image in the pool of a Ceph store.
#[derive(Clone, Serialize, Deserialize)]
pub struct Rbd {
    pub store: String,
    /// A later store of the same name has another id.
    pub store_id: u64,
    pub image: String,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct Snapshot {
    pub position: Position,
    pub created: Timestamp,
    pub image: Image,
    pub scheduled: bool,
}

/// Automatic snapshots.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "VolumeSchedule")]
pub struct Schedule {
    #[serde(default)]
    pub every_secs: u64,
    /// The number of scheduled snapshots to keep.
    pub keep: u32,
    /// If a request omits it, the current one stays.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub calendar: Option<Calendar>,
}

impl Schedule {
    pub fn calendar(&self) -> Calendar {
        self.calendar.clone().unwrap_or_default()
    }

    pub fn rule(&self) -> Rule {
        Rule { every_secs: self.every_secs, keep: self.keep as usize, calendar: self.calendar() }
    }
}

stead_module::events! {
    "created" Created { image: Image, write_back: bool, rbd: Option<Rbd> }
    "configured" Configured { write_back: bool, schedule: Option<Schedule> }
    /// A resize or a restore.
    "replaced" Replaced { image: Image }
    /// Starts an attachment, or moves it to another journal.
    "attached" Attached { journal: Descriptor, sequence: u64 }
    "checkpointed" Checkpointed { root: Option<Link>, sequence: u64 }
    "detached" Detached {}
    "snapshot-created" SnapshotCreated { name: String, scheduled: bool }
    "snapshot-deleted" SnapshotDeleted { name: String }
}

/// Deletes a volume and its snapshots.
#[derive(Serialize, Deserialize)]
pub struct Deleted {}

impl EventKind for Deleted {
    const KIND: &'static str = "deleted";
    const DELETES: bool = true;
}

/// Changes the event's volume, and returns it.
fn change<E>(
    tables: &mut Writer<'_, '_>,
    event: &Recorded<E>,
    change: impl FnOnce(&mut Volume),
) -> Result<Volume, StateError> {
    let volume = tables.get(&VOLUMES, &event.subject)?;
    let mut volume = volume.ok_or_else(|| StateError::invalid("the volume does not exist"))?;
    change(&mut volume);
    tables.put(&VOLUMES, &event.subject, &volume)?;
    Ok(volume)
}

/// A volume in the trash.
#[derive(Serialize, Deserialize)]
pub struct Trashed {
    pub volume: Volume,
    snapshots: Vec<(String, Snapshot)>,
}

impl trash::Contents for Trashed {
    fn capture(tables: &Writer<'_, '_>, entry: &trash::Entry) -> Result<Self, StateError> {
        let prefix = snapshot_key(&entry.name, "");
        let snapshots = tables.scan(&SNAPSHOTS, prefix.as_bytes(), None, usize::MAX)?.into_iter();
        Ok(Self {
            volume: tables
                .get(&VOLUMES, &entry.name)?
                .ok_or_else(|| StateError::invalid("the volume does not exist"))?,
            snapshots: snapshots
                .map(|(key, row)| (String::from_utf8_lossy(&key[prefix.len()..]).into_owned(), row))
                .collect(),
        })
    }

    fn restore(self, tables: &mut Writer<'_, '_>, name: &str, id: Position) -> Result<(), StateError> {
        for (snapshot, row) in &self.snapshots {
            tables.put(&SNAPSHOTS, snapshot_key(name, snapshot), row)?;
        }
        tables.put(&VOLUMES, name, &Volume { id, attachment: None, ..self.volume })
    }
}

pub fn journal_owner() -> Owner {
    Owner::new("volume", |tables| {
        let rows = tables.scan(&VOLUMES, &[], None, usize::MAX)?.into_iter();
        let attached = rows.filter_map(|(name, volume)| Some((name, volume.attachment?)));
        Ok(attached
            .map(|(name, at)| (String::from_utf8_lossy(&name).into_owned(), at.journal, at.sequence))
            .collect())
    })
}

pub fn schema() -> Schema {
    trash::with_trash::<Trashed>(Schema::new(1))
        .on::<CalendarSet>(|_, _| Ok(()))
        .on::<Created>(|tables, event| {
            let volume = Volume {
                id: event.position,
                created: event.at,
                image: event.data.image,
                rbd: event.data.rbd,
                attachment: None,
                write_back: event.data.write_back,
                schedule: None,
                stopped_schedule: None,
                holds: Holds::default(),
                last_scheduled: None,
                snapshots: 0,
            };
            tables.put(&VOLUMES, event.subject, &volume)
        })
        .on::<Configured>(|tables, event| {
            let Configured { write_back, schedule } = &event.data;
            change(tables, &event, |volume| {
                volume.stopped_schedule = volume.latest_schedule().filter(|_| schedule.is_none());
                (volume.write_back, volume.schedule) = (*write_back, schedule.clone())
            })
            .map(drop)
        })
        .on::<RetentionHeld<Rule>>(|tables, event| {
            change(tables, &event, |volume| volume.holds = event.data.holds.clone()).map(drop)
        })
        .on::<Replaced>(|tables, event| {
            change(tables, &event, |volume| volume.image = event.data.image).map(drop)
        })
        .on::<Attached>(|tables, event| {
            let attachment = Attachment::new(event.data.journal.clone(), event.data.sequence, event.position);
            change(tables, &event, |volume| volume.attachment = Some(attachment)).map(drop)
        })
        .on::<Checkpointed>(|tables, event| {
            let checkpoint = |volume: &mut Volume| {
                volume.image.root = event.data.root;
                if let Some(attachment) = &mut volume.attachment {
                    attachment.sequence = event.data.sequence;
                }
            };
            change(tables, &event, checkpoint).map(drop)
        })
        .on::<Detached>(|tables, event| change(tables, &event, |volume| volume.attachment = None).map(drop))
        .on::<SnapshotCreated>(|tables, event| {
            let scheduled = event.data.scheduled;
            let volume = change(tables, &event, |volume| {
                volume.snapshots += 1;
                volume.last_scheduled = scheduled.then_some(event.at).or(volume.last_scheduled);
            })?;
            let snapshot =
                Snapshot { position: event.position, created: event.at, image: volume.image, scheduled };
            tables.put(&SNAPSHOTS, snapshot_key(&event.subject, &event.data.name), &snapshot)
        })
        .on::<SnapshotDeleted>(|tables, event| {
            change(tables, &event, |volume| volume.snapshots -= 1)?;
            tables.remove(&SNAPSHOTS, snapshot_key(&event.subject, &event.data.name))
        })
        .on::<Deleted>(|tables, event| {
            let prefix = snapshot_key(&event.subject, "");
            for (key, _) in tables.scan(&SNAPSHOTS, prefix.as_bytes(), None, usize::MAX)? {
                tables.remove(&SNAPSHOTS, key)?;
            }
            tables.remove(&VOLUMES, event.subject)
        })
}
