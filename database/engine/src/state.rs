//! Events and tables. The subject of every event is a database's name.

use serde::{Deserialize, Serialize};
use stead_event::Timestamp;
use stead_journal::{Attachment, Descriptor, Owner};
use stead_module::resources::trash;
use stead_module::retention::Holds;
use stead_module::state::{Blob, EventKind, Position, Recorded, Schema, StateError, Table, Writer};
use stead_sparse_image::tree::Link;

pub const DATABASES: Table<Database> = Table::new("databases").rewritten();
/// Keyed by [`history_prefix`] and position.
pub const HISTORY: Table<Checkpoint> = Table::new("history").rewritten();

pub fn history_prefix(name: &str) -> String {
    format!("{name}@")
}

/// The content of a SQLite file.
#[derive(Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
pub struct Image {
    pub size: u64,
    pub root: Option<Link>,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct Database {
    /// The position of the event that created it. A new database of the same name has another.
    pub id: Position,
    pub created: Timestamp,
    /// The canonical id of the user who created it. Empty for the administrator.
    pub owner: String,
    pub history_secs: u64,
    /// `None` selects the default.
    pub history_max_bytes: Option<u64>,
    /// Longer periods that are still in force, in seconds.
    #[serde(default, skip_serializing_if = "Holds::is_empty")]
    pub holds: Holds<u64>,
    /// The last checkpoint.
    pub image: Image,
    pub attachment: Option<Attachment>,
}

/// Precedes a [`Configured`] that shortens the period.
#[derive(Serialize, Deserialize)]
pub struct HistoryHeld {
    pub holds: Holds<u64>,
}

/// A retained state.
#[derive(Clone, Serialize, Deserialize)]
pub struct Checkpoint {
    pub position: Position,
    /// The time of its last transaction.
    pub time: Timestamp,
    /// The lowest time of its transactions. After a clock error, that need not be the first one's.
    pub earliest: Timestamp,
    pub image: Image,
    /// The records that lead to it from the previous checkpoint. A large transaction has none.
    pub records: Option<Blob>,
    /// The space that going back to the previous checkpoint takes: the records and the superseded blocks.
    pub history_bytes: u64,
}

#[derive(Serialize, Deserialize)]
pub struct Created {
    pub owner: String,
    pub history_secs: u64,
    pub image: Image,
}

#[derive(Serialize, Deserialize)]
pub struct Configured {
    pub history_secs: u64,
    /// `None` keeps the budget, and zero selects the default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub history_max_bytes: Option<u64>,
    /// Checkpoints before this position are dropped.
    pub keep_from: Position,
}

impl Configured {
    pub fn apply(&self, database: &mut Database) {
        database.history_secs = self.history_secs;
        database.history_max_bytes =
            self.history_max_bytes.or(database.history_max_bytes).filter(|bytes| *bytes > 0);
    }
}

/// Starts an attachment, or moves it to another journal.
#[derive(Serialize, Deserialize)]
pub struct Attached {
    pub journal: Descriptor,
    pub sequence: u64,
}

#[derive(Serialize, Deserialize)]
pub struct Checkpointed {
    pub image: Image,
    pub sequence: u64,
    pub time: Timestamp,
    pub earliest: Timestamp,
    pub records: Option<Blob>,
    /// Zero in the checkpoints of earlier releases.
    #[serde(default)]
    pub history_bytes: u64,
    pub keep_from: Position,
}

#[derive(Serialize, Deserialize)]
pub struct Detached {}

#[derive(Serialize, Deserialize)]
pub struct Deleted {}

/// A marker without effect. Only logs of earlier releases contain it.
#[derive(Serialize, Deserialize)]
pub struct MemtablesEnabled {}

/// Follows the checkpoint that returns to an earlier state.
#[derive(Serialize, Deserialize)]
pub struct Rewound {
    pub to: Timestamp,
}

macro_rules! kinds {
    ($($name:ident = $kind:literal,)*) => {$(
        impl EventKind for $name {
            const KIND: &'static str = $kind;
        }
    )*};
}

kinds! {
    Created = "created",
    Configured = "configured",
    HistoryHeld = "history-held",
    Attached = "attached",
    Checkpointed = "checkpointed",
    Detached = "detached",
    MemtablesEnabled = "memtables-enabled",
    Rewound = "rewound",
}

impl EventKind for Deleted {
    const KIND: &'static str = "deleted";
    const DELETES: bool = true;
}

fn change<E>(
    tables: &mut Writer<'_, '_>,
    event: &Recorded<E>,
    change: impl FnOnce(&mut Database),
) -> Result<(), StateError> {
    let database = tables.get(&DATABASES, &event.subject)?;
    let mut database = database.ok_or_else(|| StateError::invalid("the database does not exist"))?;
    change(&mut database);
    tables.put(&DATABASES, &event.subject, &database)
}

fn retain(tables: &mut Writer<'_, '_>, name: &str, checkpoint: Checkpoint) -> Result<(), StateError> {
    tables.put(&HISTORY, format!("{}{:020}", history_prefix(name), checkpoint.position), &checkpoint)
}

fn prune(tables: &mut Writer<'_, '_>, name: &str, keep_from: Position) -> Result<(), StateError> {
    let rows = tables.scan(&HISTORY, history_prefix(name).as_bytes(), None, usize::MAX)?;
    let mut dropped = rows.into_iter().take_while(|(_, checkpoint)| checkpoint.position < keep_from);
    dropped.try_for_each(|(key, _)| tables.remove(&HISTORY, key))
}

/// A database in the trash.
#[derive(Serialize, Deserialize)]
pub struct Trashed {
    pub database: Database,
    history: Vec<Checkpoint>,
}

impl trash::Contents for Trashed {
    fn capture(tables: &Writer<'_, '_>, entry: &trash::Entry) -> Result<Self, StateError> {
        let history = tables.scan(&HISTORY, history_prefix(&entry.name).as_bytes(), None, usize::MAX)?;
        Ok(Self {
            database: tables
                .get(&DATABASES, &entry.name)?
                .ok_or_else(|| StateError::invalid("the database does not exist"))?,
            history: history.into_iter().map(|(_, checkpoint)| checkpoint).collect(),
        })
    }

    fn restore(self, tables: &mut Writer<'_, '_>, name: &str, id: Position) -> Result<(), StateError> {
        self.history.into_iter().try_for_each(|checkpoint| retain(tables, name, checkpoint))?;
        tables.put(&DATABASES, name, &Database { id, attachment: None, ..self.database })
    }
}

pub fn journal_owner() -> Owner {
    Owner::new("database", |tables| {
        let rows = tables.scan(&DATABASES, &[], None, usize::MAX)?.into_iter();
        let attached = rows.filter_map(|(name, database)| Some((name, database.attachment?)));
        Ok(attached
            .map(|(name, at)| (String::from_utf8_lossy(&name).into_owned(), at.journal, at.sequence))
            .collect())
    })
}

pub fn schema() -> Schema {
    trash::with_trash::<Trashed>(Schema::new(2))
        .on::<MemtablesEnabled>(|_, _| Ok(()))
        .on::<Rewound>(|_, _| Ok(()))
        .on::<Created>(|tables, event| {
            let (Created { owner, history_secs, image }, position, time) =
                (event.data, event.position, event.at);
            retain(
                tables,
                &event.subject,
                Checkpoint { position, time, earliest: time, image, records: None, history_bytes: 0 },
            )?;
            let database = Database {
                id: position,
                created: time,
                owner,
                history_secs,
                image,
                attachment: None,
                history_max_bytes: None,
                holds: Holds::default(),
            };
            tables.put(&DATABASES, event.subject, &database)
        })
        .on::<Configured>(|tables, event| {
            prune(tables, &event.subject, event.data.keep_from)?;
            change(tables, &event, |database| event.data.apply(database))
        })
        .on::<HistoryHeld>(|tables, event| {
            change(tables, &event, |database| database.holds = event.data.holds.clone())
        })
        .on::<Attached>(|tables, event| {
            let attachment = Attachment::new(event.data.journal.clone(), event.data.sequence, event.position);
            change(tables, &event, |database| database.attachment = Some(attachment))
        })
        .on::<Checkpointed>(|tables, event| {
            let (
                Checkpointed { image, sequence, time, earliest, records, history_bytes, keep_from },
                position,
            ) = (&event.data, event.position);
            prune(tables, &event.subject, *keep_from)?;
            retain(
                tables,
                &event.subject,
                Checkpoint {
                    position,
                    time: *time,
                    earliest: *earliest,
                    image: *image,
                    records: *records,
                    history_bytes: *history_bytes,
                },
            )?;
            change(tables, &event, |database| {
                database.image = *image;
                if let Some(attachment) = &mut database.attachment {
                    attachment.sequence = *sequence;
                }
            })
        })
        .on::<Detached>(|tables, event| change(tables, &event, |database| database.attachment = None))
        .on::<Deleted>(|tables, event| {
            prune(tables, &event.subject, Position::MAX)?;
            tables.remove(&DATABASES, event.subject)
        })
}
