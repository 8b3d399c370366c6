//! The past states of a database. This file does no I/O.
//!
//! A *lineage* is one volume, and the WAL that its server has archived. A rewind starts a new one. A *base* is a snapshot
//! of that volume, whose name has the first WAL segment that a recovery from it needs.

use stead_event::Timestamp;
use stead_module::Failure;
use stead_scheduler::invalid;
use stead_volumes::VolumeSummary;
use stead_workload::{database_app, database_of};

const BASE_PREFIX: &str = "base-";

/// Identifies a volume of a database.
#[derive(Clone, PartialEq)]
pub struct Lineage {
    pub database: String,
    /// Random. It tells a database from earlier ones of the same name.
    pub id: String,
    /// The time of its start, in milliseconds since the Unix epoch.
    pub millis: i64,
}

impl Lineage {
    /// The start of the names of all of the database's volumes.
    pub fn volume_prefix(&self) -> String {
        format!("{}.{}-", database_app(&self.database), self.id)
    }

    pub fn volume(&self) -> String {
        self.volume_prefix() + &self.key()
    }

    /// The start of the keys of its WAL.
    pub fn key(&self) -> String {
        format!("{:011x}", self.millis)
    }

    /// The database's bucket. Each has its own, because a server can read all that it mounts.
    pub fn bucket(&self) -> String {
        format!("postgres-wal-{}", self.id)
    }

    /// Parses the name of a volume.
    pub fn parse(volume: &str) -> Option<Self> {
        let (app, rest) = volume.split_once('.')?;
        let (id, key) = rest.split_once('-')?;
        Some(Self {
            database: database_of(app)?.to_owned(),
            id: id.to_owned(),
            millis: i64::from_str_radix(key, 16).ok()?,
        })
    }
}

/// A snapshot from which WAL can be replayed.
#[derive(Clone)]
pub struct Base {
    pub snapshot: String,
    pub at: Timestamp,
    pub first_segment: String,
}

pub fn base_name(first_segment: &str, now: Timestamp) -> String {
    format!("{BASE_PREFIX}{}-{first_segment}", now.as_secs())
}

/// A lineage and what is stored for it.
pub struct Stored {
    pub lineage: Lineage,
    pub volume: VolumeSummary,
    /// Oldest first. The first is taken once the server has been ready, so a failed rewind has none.
    pub bases: Vec<Base>,
}

impl Stored {
    fn new(volume: VolumeSummary) -> Option<Self> {
        let base = |(snapshot, at): &(String, Timestamp)| {
            Some(Base {
                first_segment: snapshot.strip_prefix(BASE_PREFIX)?.split_once('-')?.1.to_owned(),
                snapshot: snapshot.clone(),
                at: *at,
            })
        };
        Some(Self {
            lineage: Lineage::parse(&volume.name)?,
            bases: volume.snapshots.iter().filter_map(base).collect(),
            volume,
        })
    }
}

/// The data from which a new lineage starts.
pub enum Source<'a> {
    /// A volume as it is.
    Latest(&'a Stored),
    /// A base as it is.
    Base(&'a Stored, &'a Base),
    /// A base, and the WAL up to a time.
    Replay(&'a Stored, &'a Base, Timestamp),
}

/// All lineages of a database, oldest first.
pub struct History {
    pub lineages: Vec<Stored>,
    current: Lineage,
}

impl History {
    pub fn new(current: &Lineage, volumes: Vec<VolumeSummary>) -> Self {
        Self { lineages: volumes.into_iter().filter_map(Stored::new).collect(), current: current.clone() }
    }

    /// The lineage that the server runs on. Its volume does not exist before the first start.
    pub fn current(&self) -> Option<&Stored> {
        self.lineages.iter().find(|one| one.lineage == self.current)
    }

    pub fn bases(&self) -> impl DoubleEndedIterator<Item = (&Stored, &Base)> {
        let all = self.lineages.iter();
        all.flat_map(|stored| stored.bases.iter().map(move |base| (stored, base)))
    }

    /// The last lineage that has served clients.
    pub fn latest(&self) -> Result<&Stored, Failure> {
        let found = self.bases().next_back().map(|(stored, _)| stored);
        found.ok_or_else(|| {
            let name = &self.current.database;
            invalid(format!("database {name} has not finished its first start"))
                .next(format!("run `stead db show {name}`"))
        })
    }

    /// The data of a past time.
    pub fn source_at(&self, at: Timestamp) -> Result<Source<'_>, Failure> {
        self.latest()?;
        let served = self.lineages.iter().filter(|one| !one.bases.is_empty() || one.lineage == self.current);
        let begun = Vec::from_iter(served.take_while(|one| one.volume.created <= at));
        let base = begun.last().and_then(|last| last.bases.iter().rfind(|base| base.at <= at));
        match (&begun[..], base) {
            ([.., last], Some(base)) if base.at == at => Ok(Source::Base(last, base)),
            ([.., last], Some(base)) => Ok(Source::Replay(last, base, at)),
            // The time of a rewind stands for all that it has replaced.
            ([.., replaced, last], None) if last.volume.created == at => Ok(Source::Latest(replaced)),
            ([.., _, last], None) => {
                let after = last.bases.first().map(|base| format!(", or {} for the one after it", base.at));
                Err(invalid(format!("the database was being rewound at {at}")).next(format!(
                    "use {} for the state before that rewind{}",
                    last.volume.created,
                    after.unwrap_or_default()
                )))
            }
            _ => {
                let oldest = self.bases().next().map(|(_, base)| base.at).unwrap_or_default();
                Err(invalid(format!("the history of the database starts at {oldest}"))
                    .next("choose a later time, or restore a backup"))
            }
        }
    }

    /// The oldest base that the times since `cutoff` need.
    pub fn oldest_needed(&self, cutoff: Timestamp) -> Option<(&Stored, &Base)> {
        let last_before = self.bases().rfind(|(_, base)| base.at <= cutoff);
        last_before.or_else(|| self.bases().next())
    }
}
