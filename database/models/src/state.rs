//! Events and tables. The subject of an event is a CID, or `retention/DATABASE`.

use serde::{Deserialize, Serialize};
use stead_event::Timestamp;
use stead_module::state::{Blob, EventKind, Schema, StateError, Table};

/// By CID. These rows are GC roots.
pub const CONTENTS: Table<Content> = Table::new("contents");
/// The names of the databases to which the leader applies retention policies, by subject.
pub const RETENTION: Table<String> = Table::new("retention");

#[derive(Serialize, Deserialize)]
pub struct Content {
    pub blob: Blob,
    /// When a sweep first found that no database holds it.
    pub unused_since: Option<Timestamp>,
}

pub fn retention_subject(database: &str) -> String {
    format!("retention/{database}")
}

macro_rules! events {
    ($($kind:literal $name:ident { $($field:ident: $type:ty),* } deletes: $deletes:literal,)*) => {$(
        #[derive(Serialize, Deserialize)]
        pub struct $name { $(pub $field: $type),* }

        impl EventKind for $name {
            const KIND: &'static str = $kind;
            const DELETES: bool = $deletes;
        }
    )*};
}

events! {
    "content-stored" ContentStored { blob: Blob } deletes: false,
    "content-marked" ContentMarked { unused: bool } deletes: false,
    "content-released" ContentReleased {} deletes: true,
    "retention-enabled" RetentionEnabled { database: String } deletes: false,
    "retention-disabled" RetentionDisabled {} deletes: true,
}

pub fn schema() -> Schema {
    Schema::new(1)
        .on::<ContentStored>(|tables, event| {
            tables.put(&CONTENTS, event.subject, &Content { blob: event.data.blob, unused_since: None })
        })
        .on::<ContentMarked>(|tables, event| {
            let content = tables.get(&CONTENTS, &event.subject)?;
            let mut content = content.ok_or_else(|| StateError::invalid("the content does not exist"))?;
            content.unused_since = event.data.unused.then_some(event.at);
            tables.put(&CONTENTS, event.subject, &content)
        })
        .on::<ContentReleased>(|tables, event| tables.remove(&CONTENTS, event.subject))
        .on::<RetentionEnabled>(|tables, event| tables.put(&RETENTION, event.subject, &event.data.database))
        .on::<RetentionDisabled>(|tables, event| tables.remove(&RETENTION, event.subject))
}
