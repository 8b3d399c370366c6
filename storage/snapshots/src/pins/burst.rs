//! Decides whether one actor's recent changes amount to a large part of a folder.

use super::WINDOW_SECS;
use super::classify::{Hit, Kind};
use std::collections::{BTreeMap, HashMap, HashSet};
use std::ops::ControlFlow;
use stead_event::{Position, Timestamp};
use stead_module::auth::access::HOME_BUCKET;
use stead_view::{ListQuery, Names, ObjectRecord, ViewError};

/// A mass change has at least this many files, and at least a third of their folder.
const MIN_FILES: usize = 20;
/// This many files are a mass change in a folder of any size.
const MAX_FILES: usize = 10_000;
/// A longer pause separates an attack from the actor's earlier work.
const PAUSE_SECS: i64 = 60;
/// The files of a folder that one decision reads, besides a multiple of the changed ones.
const MAX_LISTED: usize = 10_000;
/// Pruning leaves files that are at least this much newer than those it deletes.
const PRUNED_AGE_SECS: i64 = 3600;
const MAX_FOLDER_BYTES: usize = 512;

/// The changes that are counted together.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Source {
    pub bucket: String,
    /// The home, or empty for a whole bucket. No pin reaches beyond it.
    pub area: String,
    pub actor: String,
}

impl Source {
    /// Returns `None` for a file between the homes, whose pin would take the place of theirs.
    pub fn new(bucket: &str, key: &str, actor: &str) -> Option<Self> {
        let area = if bucket == HOME_BUCKET { &key[..=key.find('/')?] } else { "" };
        Some(Self { bucket: bucket.to_owned(), area: area.to_owned(), actor: actor.to_owned() })
    }
}

/// A detected mass change.
#[derive(Clone)]
pub struct Damage {
    /// The innermost folder that has all changed files.
    pub folder: String,
    /// The last position before the first change.
    pub position: Position,
    pub since: Timestamp,
    pub files: u64,
    /// The time of the latest change.
    last: Timestamp,
    /// Whether overwrites were found to encrypt.
    is_scrambled: bool,
}

#[derive(Default)]
pub struct Burst {
    /// By key.
    pub hits: HashMap<String, Hit>,
    /// The time of the latest hit.
    pub last: Timestamp,
    pub damage: Option<Damage>,
    /// Whether there are hits that were not evaluated, or damage that was not recorded.
    pub is_pending: bool,
}

/// The folders above a key, outermost first. It ends before a name that an alert could not print exactly.
fn folders_of(key: &str) -> impl Iterator<Item = &str> {
    let inner = key.match_indices('/').map(|(slash, _)| &key[..=slash]);
    let is_printable = |folder: &&str| {
        folder.len() <= MAX_FOLDER_BYTES
            && !folder.contains('`')
            && stead_cli::output::escape_line(folder) == **folder
    };
    [""].into_iter().chain(inner.take_while(is_printable))
}

fn counts(hit: &Hit, is_scrambled: bool) -> bool {
    is_scrambled || hit.kind != Kind::Refreshed
}

impl Damage {
    fn add(&mut self, key: &str, at: Timestamp) {
        self.last = self.last.max(at);
        self.files += 1;
        if !key.starts_with(&self.folder) {
            let common = folders_of(key).filter(|folder| self.folder.starts_with(*folder)).last();
            self.folder = common.unwrap_or_default().to_owned();
        }
    }
}

impl Burst {
    pub fn add(&mut self, key: &str, hit: Hit) {
        self.last = self.last.max(hit.at);
        self.is_pending = true;

        if let Some(known) = self.hits.get_mut(key) {
            known.kind = known.kind.max(hit.kind);
            return;
        }

        // Routine overwrites use only half of the room, so they cannot displace an attack.
        let limit = if hit.kind == Kind::Refreshed { MAX_FILES } else { 2 * MAX_FILES };
        if self.hits.len() < limit {
            self.hits.insert(key.to_owned(), hit);
        }
    }

    /// Whether it must be evaluated before more hits are added.
    pub fn is_full(&self) -> bool {
        self.hits.len() >= 2 * MAX_FILES
    }

    /// Forgets the hits that have left the window, and returns whether anything remains.
    pub fn expire(&mut self, now: Timestamp) -> bool {
        let start = now.plus_secs(-WINDOW_SECS);
        if !self.is_pending {
            self.hits.retain(|_, hit| hit.at >= start);
            self.damage.take_if(|damage| damage.last < start);
        }
        self.is_pending || self.last >= start
    }

    /// The position of the first change that does not look routine.
    pub fn first_suspect(&self) -> Option<Position> {
        self.hits.values().filter(|hit| hit.kind != Kind::Refreshed).map(|hit| hit.position).min()
    }

    /// The keys and positions of the hits of one kind, oldest first, if their content can affect the decision.
    pub fn doubtful(&self, kind: Kind) -> Vec<(String, Position)> {
        if self.hits.len() < MIN_FILES || self.damage.is_some() {
            return Vec::new();
        }

        let hits = self.hits.iter().filter(|(_, hit)| hit.kind == kind);
        let mut doubtful = Vec::from_iter(hits.map(|(key, hit)| (key.clone(), hit.position)));
        doubtful.sort_unstable_by_key(|(_, position)| *position);
        doubtful
    }

    /// Detects damage, or extends the known damage. Blocks.
    pub fn evaluate(&mut self, names: &Names, source: &Source, is_scrambled: bool) -> Result<(), ViewError> {
        if self.damage.is_none() {
            self.damage = self.detect(names, source, is_scrambled)?;
        }
        let Some(damage) = &mut self.damage else {
            return Ok(());
        };

        let is_scrambled = damage.is_scrambled;
        for (key, hit) in self.hits.drain() {
            // Each file counts once, however often the actor overwrites it.
            if counts(&hit, is_scrambled) && hit.position > damage.position && hit.written <= damage.position
            {
                damage.add(&key, hit.at);
            }
        }
        Ok(())
    }

    fn detect(
        &mut self,
        names: &Names,
        source: &Source,
        is_scrambled: bool,
    ) -> Result<Option<Damage>, ViewError> {
        let mut hits = Vec::from_iter(self.hits.iter().filter(|(_, hit)| counts(hit, is_scrambled)));
        if hits.len() < MIN_FILES {
            return Ok(None);
        }
        hits.sort_unstable_by_key(|(_, hit)| hit.position);

        let mut by_folder = BTreeMap::<&str, Vec<&Hit>>::new();
        for &(key, hit) in &hits {
            for folder in folders_of(key).filter(|folder| folder.len() >= source.area.len()) {
                by_folder.entry(folder).or_default().push(hit);
            }
        }

        // Inner folders come first, so that their pruning does not count against the folders above.
        let mut pruned = HashSet::new();
        let mut start = Position::MAX;
        for (folder, mut changed) in by_folder.into_iter().rev() {
            changed.retain(|hit| !pruned.contains(&hit.position));
            if changed.len() < MIN_FILES || !is_large_part(names, &source.bucket, folder, &changed)? {
                continue;
            }

            if is_pruning(names, source, folder, &changed)? {
                pruned.extend(changed.iter().map(|hit| hit.position));
            } else {
                start = start.min(changed[0].position);
            }
        }

        hits.retain(|(_, hit)| hit.position == start || !pruned.contains(&hit.position));
        let Some(mut first) = hits.iter().position(|(_, hit)| hit.position == start) else {
            return Ok(None);
        };

        // The attack may have begun in other folders.
        while first > 0 && hits[first].1.at <= hits[first - 1].1.at.plus_secs(PAUSE_SECS) {
            first -= 1;
        }
        let (key, hit) = hits[first];
        let damage = Damage {
            folder: folders_of(key).last().unwrap_or_default().to_owned(),
            position: hit.position - 1,
            since: hit.at,
            files: 0,
            last: hit.at,
            is_scrambled,
        };

        self.hits.retain(|key, hit| key.starts_with(&damage.folder) || !pruned.contains(&hit.position));
        Ok(Some(damage))
    }
}

/// Visits up to about `max` present files of a folder. Returns whether it has visited all.
fn visit_files(
    names: &Names,
    bucket: &str,
    folder: &str,
    max: usize,
    mut visit: impl FnMut(&ObjectRecord) -> ControlFlow<()>,
) -> Result<bool, ViewError> {
    let mut query = ListQuery { prefix: folder.to_owned(), max: 200, ..ListQuery::default() };
    for _ in 0..max.div_ceil(query.max) {
        let page = names.list(bucket, &query)?;
        let mut files = page.objects.iter().map(|(_, record)| record).filter(|record| record.size > 0);
        if files.try_for_each(&mut visit).is_break() {
            return Ok(false);
        }

        query.after = page.next;
        if query.after.is_none() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Whether the changed files, oldest change first, were at least a third of the folder.
fn is_large_part(names: &Names, bucket: &str, folder: &str, changed: &[&Hit]) -> Result<bool, ViewError> {
    if changed.len() >= MAX_FILES {
        return Ok(true);
    }

    let limit = 2 * changed.len();
    let mut untouched = 0;
    visit_files(names, bucket, folder, MAX_LISTED + 2 * limit, |record| {
        untouched += usize::from(record.seq < changed[0].position);
        if untouched > limit { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    })?;
    Ok(untouched <= limit)
}

/// Whether the oldest files of a series are being deleted, as by a camera or a backup program.
fn is_pruning(names: &Names, source: &Source, folder: &str, changed: &[&Hit]) -> Result<bool, ViewError> {
    if changed.iter().any(|hit| hit.kind != Kind::Removed) {
        return Ok(false);
    }

    // A series can span folders that are named after dates or numbers.
    let is_dated = |folder: &str| {
        let name = folder.trim_end_matches('/').rsplit('/').next().unwrap_or_default();
        name.bytes().filter(u8::is_ascii_digit).count() * 2 >= name.len().max(1)
    };
    let inner = folders_of(folder).skip_while(|above| above.len() <= source.area.len());
    let series = inner.take_while(|above| !is_dated(above)).last().unwrap_or(&source.area);

    let is_dated_series = series != folder;

    let newest = changed.iter().map(|hit| (hit.written, hit.written_at)).max().unwrap_or_default();
    let mut older = 0_usize;
    let mut newer = 0_usize;
    let mut continues = false;
    let is_complete = visit_files(names, &source.bucket, series, MAX_LISTED, |record| {
        // The latest files beside the deleted ones may be their encrypted copies, so they prove nothing.
        if record.seq < newest.0 {
            older += 1;
        } else if record.at.plus_secs(PAUSE_SECS) < changed[0].at || is_dated_series {
            newer += 1;
            continues |= record.at >= newest.1.plus_secs(PRUNED_AGE_SECS);
        }
        ControlFlow::Continue(())
    })?;

    Ok((continues && newer >= older.max(MIN_FILES)) || (is_dated_series && !is_complete))
}
