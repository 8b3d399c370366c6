//! The follower: reads the log behind everybody's back and keeps directories, roots and the index up.
//!
//! A round asks which keys of public prefixes changed, makes their directories anew, says in the log where
//! the roots are now (`ipfs.rooted`), and writes the index. Changes that come close together share a round,
//! so no write waits for this, and a busy bucket has a root every two seconds rather than one a put.
//! Objects that the bucket's policy or Block Public Access withholds are omitted; changing either rebuilds the tree.
//! Files and folders whose permissions exclude anonymous users are omitted too.

use super::barrier::reconfigured_bucket;
use super::omitted::omitted;
use super::originals::{Original, Originals, State};
use super::{permissions, renames};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};
use stead_auth::access::files::{changed_root, path_to};
use stead_block::unixfs::directory::{DirError, Directory};
use stead_block::{Block, BlockStore, Pin, extents};
use stead_event::body::IpfsRooted;
use stead_event::{Body, Cid, Position, Principal, Tenant};
use stead_log::{Append, Draft};
use stead_objects::{ObjectError, WriteContext};
use stead_runtime::blocking;
use stead_view::published::tree::{self, Directories, Keys};
use stead_view::published::{Applied, Index, Pinned, Update};
use stead_view::{DirectoryRename, Names, ObjectRecord, Publication};

/// Rounds are at least this far apart: what comes within it shares one.
const SHORTEST: Duration = Duration::from_millis(50);
/// And this far where rounds follow each other without an end.
const SUSTAINED: Duration = Duration::from_secs(2);
/// So many rounds may follow each other quickly.
const BURST: u32 = 20;
/// After an error.
const PAUSE: Duration = Duration::from_secs(2);
/// The delay before another attempt to convert a file with extents, or to read an imported DAG.
const RETRY: Duration = Duration::from_secs(15);
/// Keys that a round takes up at most; what changed behind them is the next one's.
const KEYS: usize = 100_000;
/// Lines read at a time.
const LINES: usize = 1000;
/// New blocks stored at a time, in bytes.
const BLOCKS_BYTES: usize = 4 << 20;
/// The index is made durable after so many rounds that changed it.
const DURABLE_EVERY: u32 = 64;

/// Follows the log until shutdown.
pub async fn follow(context: WriteContext, index: Index) {
    let mut stop = context.tasks.shutdown_signal();
    let mut follower = Follower {
        context,
        index,
        seen: 0,
        rounds: 0,
        omitted: KeysById::new(),
        retry_at: None,
        originals: Originals::new(),
    };
    let (mut burst, mut clock) = (BURST, follower.context.clock.instant());
    loop {
        let pause = match follower.round().await {
            Ok(changed) => {
                let now = follower.context.clock.instant();
                let passed = now.saturating_duration_since(clock).as_secs() / SUSTAINED.as_secs();
                let regained = u32::try_from(passed).unwrap_or(BURST).min(BURST);
                clock = match regained {
                    BURST => now,
                    some => clock + SUSTAINED * some,
                };
                burst = burst.saturating_add(regained).min(BURST);
                // Saying a root is an event, too: the round that finds nothing behind it is not one of a burst.
                burst = burst.saturating_sub(u32::from(changed));
                if burst > 0 { SHORTEST } else { SUSTAINED }
            }
            Err(error) => {
                tracing::warn!(%error, "cannot update IPFS publications; retrying");
                PAUSE
            }
        };
        let tenant = Tenant::main();
        let next = async {
            tokio::time::sleep(pause).await;
            let event = follower.context.tail.wait_past(&tenant, follower.seen);
            match follower.retry_at {
                Some(_) => _ = tokio::time::timeout(RETRY, event).await,
                None => _ = event.await,
            }
        };
        tokio::select! {
            () = next => {}
            () = stop.wait() => return,
        }
    }
}

struct Follower {
    context: WriteContext,
    index: Index,
    /// Everything up to here has been looked at.
    seen: Position,
    rounds: u32,
    /// The files that could not be converted, and the time of the next attempt.
    omitted: KeysById,
    retry_at: Option<Instant>,
    originals: Originals,
}

/// Keys without their publication's prefix, by publication.
type KeysById = BTreeMap<Position, BTreeSet<String>>;

/// What a round found and made, before it is said.
struct Made {
    publication: Publication,
    directories: Directories,
    root: Cid,
}

/// All that a round makes.
struct Round {
    seen: Position,
    made: Vec<Made>,
    gone: Vec<Position>,
    pinned: Vec<(String, Cid)>,
    unpinned: Vec<String>,
    originals: Originals,
    omitted: KeysById,
    /// New blocks are not the collector's until the roots are said.
    pins: Vec<Pin>,
}

impl Follower {
    /// Whether anything had changed.
    async fn round(&mut self) -> Result<bool, ObjectError> {
        let (context, index, seen) = (self.context.clone(), self.index.clone(), self.seen);
        let started = self.context.clock.instant();
        let is_due = self.retry_at.is_some_and(|at| at <= started);
        let retry = if is_due { self.omitted.clone() } else { KeysById::new() };
        let mut originals = std::mem::take(&mut self.originals);
        if is_due {
            originals.retain(|_, original| original.state != State::Unreadable);
        }
        let mut round = blocking(move || plan(&context, &index, seen, retry, originals)).await?;
        self.originals = std::mem::take(&mut round.originals);
        let (seen, omitted) = (round.seen, std::mem::take(&mut round.omitted));
        if round.is_empty() {
            self.schedule(omitted, is_due);
            self.index.set_seen(seen);
            self.seen = seen;
            return Ok(false);
        }
        // Every node makes the same directories; one says so.
        if self.context.is_leader() {
            self.say(&round).await?;
        }
        self.rounds += 1;
        let durably = self.rounds % DURABLE_EVERY == 1;
        let now = self.context.clock.now_micros();
        let (index, store) = (self.index.clone(), self.context.store.clone());
        blocking(move || write(&index, &store, round, now, durably)).await?;
        self.schedule(omitted, is_due);
        self.index.set_seen(seen);
        self.seen = seen;
        Ok(true)
    }

    /// Records the files that a finished round omitted. They replace the earlier ones if it retried those.
    fn schedule(&mut self, omitted: KeysById, has_retried: bool) {
        if has_retried {
            (self.omitted, self.retry_at) = (KeysById::new(), None);
        }
        if self.originals.values().any(|original| original.state == State::Unreadable) {
            self.retry_at.get_or_insert(self.context.clock.instant() + RETRY);
        }
        for (id, keys) in omitted.into_iter().filter(|(_, keys)| !keys.is_empty()) {
            self.omitted.entry(id).or_default().extend(keys);
            self.retry_at.get_or_insert(self.context.clock.instant() + RETRY);
        }
    }

    /// Says in the log where the roots are, once their blocks are durable.
    async fn say(&self, round: &Round) -> Result<(), ObjectError> {
        let changed = round.made.iter().filter(|made| {
            let root = made.publication.root;
            root.is_none_or(|root| root.cid != made.root)
        });
        let events: Vec<Draft> = changed
            .map(|made| Draft {
                actor: Principal::node(),
                at: self.context.now(),
                body: IpfsRooted {
                    bucket: made.publication.bucket.clone(),
                    cid: made.root,
                    position: round.seen,
                    prefix: made.publication.prefix.clone(),
                    sequence: made.publication.sequence + 1,
                }
                .into(),
                cause: None,
                id: self.context.event_id(),
            })
            .collect();
        if events.is_empty() {
            return Ok(());
        }
        let store = self.context.store.clone();
        blocking(move || store.sync()).await?;
        let append =
            Append { node: None, tenant: Tenant::main(), require: Vec::new(), events, blocks: Vec::new() };
        let appended = self.context.log().append(append).await?;
        self.context.metrics.appended(appended.last + 1 - appended.first);
        Ok(())
    }
}

impl Round {
    /// Records the difference between the pins that should be public and those in the index.
    fn set_public_pins(
        &mut self,
        pins: &[Pinned],
        mut indexed: BTreeMap<String, Cid>,
        mut check: impl FnMut(&str, &Pinned) -> Original,
    ) {
        for pin in pins {
            let name = format!("{}\0{}\0{}", pin.bucket, pin.key, pin.cid);
            let original = check(&name, pin);
            if original.state == State::Intact && indexed.remove(&name).is_none() {
                self.pinned.push((name.clone(), pin.cid));
            }
            self.originals.insert(name, original);
        }
        self.unpinned = indexed.into_keys().collect();
    }

    fn is_empty(&self) -> bool {
        self.made.is_empty() && self.gone.is_empty() && self.pinned.is_empty() && self.unpinned.is_empty()
    }
}

fn write(
    index: &Index,
    store: &BlockStore,
    round: Round,
    now: i64,
    durably: bool,
) -> Result<(), ObjectError> {
    let moved = round.made.into_iter().map(|made| {
        let applied = Applied { position: round.seen, root: made.root };
        (made.publication.id, (applied, made.directories))
    });
    let update = Update {
        moved: moved.collect(),
        gone: round.gone,
        pinned: round.pinned,
        unpinned: round.unpinned,
        now,
    };
    if let Err(error) = index.write(store, &update, durably) {
        tracing::warn!(%error, "rebuilding the index of published blocks");
        index.clear()?;
        return Err(error.into());
    }
    drop(round.pins);
    Ok(())
}

/// Makes what is new since the last round. Blocks.
fn plan(
    context: &WriteContext,
    index: &Index,
    seen: Position,
    retry: KeysById,
    mut originals: Originals,
) -> Result<Round, ObjectError> {
    let (views, store) = (&context.views, &context.store);
    // The names first: then what is published is never older than what it is made of.
    let names = views.names()?;
    let published = views.published()?;
    let (active, applied) = (published.active()?, index.applied()?);
    let rules = active.iter().map(|p| context.access().publish_rules(&names, &p.bucket, &p.prefix));
    let rules = rules.collect::<Result<Vec<_>, _>>()?;
    let mut round = Round {
        seen: names.position()?,
        made: Vec::new(),
        gone: Vec::new(),
        pinned: Vec::new(),
        unpinned: Vec::new(),
        originals: Originals::new(),
        omitted: KeysById::new(),
        pins: Vec::new(),
    };
    let rules_of = |pin: &Pinned| {
        let covering = active.iter().zip(&rules).filter(|(p, _)| p.covers(&pin.bucket, &pin.key));
        // The innermost publication checks the fewest folders.
        covering.max_by_key(|(p, _)| p.prefix.len()).map(|(_, rules)| rules)
    };
    let mut pins = Vec::new();
    for pin in published.pins()? {
        if rules_of(&pin).map_or(Ok(false), |rules| rules.allows_pin(&pin.key))? {
            pins.push(pin);
        }
    }
    let ids: BTreeSet<Position> = active.iter().map(|publication| publication.id).collect();
    round.gone = applied.keys().copied().filter(|id| !ids.contains(id)).collect();

    // An index from before the local log cannot be brought up to date, so it is built again.
    let archived = stead_log::archive::archived(&context.tail, &context.tenant);
    let is_current = |applied: &Applied| applied.position.max(seen) >= archived;
    let outdated = applied.iter().filter(|(id, applied)| ids.contains(id) && !is_current(applied));
    round.gone.extend(outdated.map(|(id, _)| *id));
    let known =
        |publication: &Publication| applied.get(&publication.id).filter(|applied| is_current(applied));
    let from = active.iter().filter_map(|p| Some(known(p)?.position.max(seen))).min();
    let mut dirty = match from {
        Some(from) => dirty(&active, &names, &context.tail, from, &mut round.seen)?,
        None => Changes::default(),
    };
    for (publication, rules) in active.iter().zip(&rules).filter(|(p, _)| known(p).is_some()) {
        if let Some(changed) = dirty.keys.get_mut(&publication.id)
            && !permissions::add_dependents(&names, index, (publication, rules), changed, KEYS)?
        {
            dirty.unlisted.insert(publication.id, Position::MAX);
        }
    }

    round.set_public_pins(&pins, index.pins()?, |name, pin| {
        let cached = originals.remove(name).filter(|original| original.pin == *pin);
        // Without `from` the log was not read, so any key may have changed.
        let is_stale = cached.is_none() || from.is_none() || active.iter().any(|p| dirty.affects_pin(p, pin));
        let mut original = cached.unwrap_or_else(|| Original::new(pin.clone()));
        if is_stale {
            let is_open = |key: &str, record: &ObjectRecord| {
                rules_of(pin).map_or(Ok(false), |rules| rules.is_open_file(key, record))
            };
            original.check(store, &names, &is_open);
        }
        original
    });
    for (id, keys) in retry {
        dirty.keys.entry(id).or_default().extend(keys);
    }
    let mut blocks = Blocks::new(store);
    for (publication, rules) in active.iter().zip(&rules) {
        let keys = Keys { names: &names, store, bucket: &publication.bucket, prefix: &publication.prefix };
        let changed = dirty.keys.get(&publication.id);
        let mut base = known(publication);
        let stale = base.take_if(|base| {
            let reconfigured = dirty.rules.get(&publication.bucket) > Some(&base.position);
            let announced = publication.root.is_some_and(|root| root.cid == base.root);
            let unlisted = dirty.unlisted.get(&publication.id) > Some(&base.position);
            reconfigured || unlisted || (!announced && changed.is_none() && context.is_leader())
        });
        round.gone.extend(stale.map(|_| publication.id));
        let converted = RefCell::new(BTreeSet::new());
        let failure = RefCell::new(None);
        let include = |key: &str, record: &ObjectRecord| {
            let is_allowed = rules.allows_object(key, record).unwrap_or_else(|error| {
                failure.replace(Some(error));
                false
            });
            if is_allowed
                && record.encryption.is_none()
                && record.cid.is_some_and(|root| extents::is_tree(&root))
            {
                let below = key.strip_prefix(&publication.prefix).filter(|key| !key.is_empty());
                converted.borrow_mut().extend(below.map(str::to_owned));
            }
            is_allowed
        };
        let made = make(&keys, &include, publication, index, base, changed, &mut blocks)?;
        if let Some(error) = failure.take() {
            return Err(error);
        }
        if let Some((directories, _)) = made.as_ref().filter(|_| !converted.borrow().is_empty()) {
            blocks.store()?;
            let stored = |prefix: &str| base.and_then(|_| index.directory(publication.id, prefix).ok()?);
            let find = |prefix: &str| directories.get(prefix).copied().unwrap_or_else(|| stored(prefix));
            round.omitted.insert(publication.id, omitted(store, &find, &converted.borrow()));
        }
        round.made.extend(made.map(|(directories, root)| Made {
            publication: publication.clone(),
            directories,
            root,
        }));
    }
    round.pins = blocks.finish()?;
    Ok(round)
}

/// The directories of a publication that are new, and its root; `None` where nothing changed.
fn make(
    keys: &Keys<'_>,
    include: tree::Include<'_>,
    publication: &Publication,
    index: &Index,
    known: Option<&Applied>,
    changed: Option<&BTreeSet<String>>,
    blocks: &mut Blocks<'_>,
) -> Result<Option<(Directories, Cid)>, ObjectError> {
    let failed = |error: tree::TreeError| ObjectError::Internal(error.to_string());
    if let Some(known) = known {
        let Some(changed) = changed else { return Ok(None) };
        let find = |prefix: &str| index.directory(publication.id, prefix);
        match tree::update(keys, include, &find, changed, &mut |block| blocks.push(block)) {
            Ok(directories) => {
                let root = directories.get("").copied().flatten();
                return Ok(Some((directories, root.map_or(known.root, |root: Directory| root.cid))));
            }
            Err(error) => {
                let (bucket, prefix) = (&publication.bucket, &publication.prefix);
                tracing::warn!(%error, bucket, prefix, "rebuilding a published directory");
            }
        }
    }
    let temporary = index.path().parent().unwrap_or(index.path());
    let directories =
        tree::build(temporary, keys, include, &mut |block| blocks.push(block)).map_err(failed)?;
    let root = directories.get("").copied().flatten();
    let root = root.ok_or_else(|| ObjectError::Internal("a tree without a root".into()))?;
    Ok(Some((directories, root.cid)))
}

/// Changes found in a range of the log.
#[derive(Default)]
struct Changes {
    /// Changed keys, by publication.
    keys: KeysById,
    /// The position of the last change to the policy, Block Public Access or the file defaults, by bucket.
    rules: BTreeMap<String, Position>,
    /// The position of the last change to a folder whose keys were not listed, by publication.
    unlisted: BTreeMap<Position, Position>,
}

impl Changes {
    /// Whether an object of an import may have changed within a publication.
    fn affects_pin(&self, publication: &Publication, pin: &Pinned) -> bool {
        if !publication.covers(&pin.bucket, &pin.key) {
            return false;
        }
        let prefix = pin.key[publication.prefix.len()..].trim_end_matches('/');
        let keys = self.keys.get(&publication.id);
        let first = keys.and_then(|keys| keys.range(prefix.to_owned()..).next());
        first.is_some_and(|key| key.starts_with(prefix))
            || keys.is_some_and(|keys| path_to(prefix).any(|folder| keys.contains(folder)))
            || self.unlisted.contains_key(&publication.id)
            || self.rules.contains_key(&pin.bucket)
    }

    /// Returns for how many publications the key is new.
    fn add(&mut self, active: &[Publication], bucket: &str, key: &str) -> usize {
        let mut count = 0;
        for publication in active.iter().filter(|p| p.covers(bucket, key)) {
            let below = key[publication.prefix.len()..].to_owned();
            count += usize::from(self.keys.entry(publication.id).or_default().insert(below));
        }
        count
    }
}

/// The keys of public prefixes that events behind `from` are about, below their prefix, by publication.
/// Where there are too many, `to` is where the reading stopped.
fn dirty(
    active: &[Publication],
    names: &Names,
    tail: &stead_log::Tail,
    from: Position,
    to: &mut Position,
) -> Result<Changes, ObjectError> {
    let mut found = Changes::default();
    let (mut at, mut count) = (from, 0);
    while at < *to && count < KEYS {
        let lines = tail
            .read(&Tenant::main(), at + 1, LINES)
            .map_err(|error| ObjectError::State(error.to_string()))?;
        if lines.is_empty() {
            break;
        }
        for line in lines {
            at = line.seq;
            let event = line.event().map_err(|error| ObjectError::State(error.to_string()))?;
            if let Some(bucket) = reconfigured_bucket(&event.body) {
                found.rules.insert(bucket.to_owned(), at);
            }
            if let Some((bucket, key)) = subject(&event.body) {
                count += found.add(active, bucket, key);
            }
            if let Some(bucket) = changed_root(&event.body) {
                count += found.add(active, &bucket, "");
            }
            // `names` cannot list a later position, which is left to the next round.
            let Some(rename) = DirectoryRename::of(&event.body).filter(|_| at <= *to) else {
                continue;
            };
            let mut affected = active.iter().filter(|p| renames::affects(&rename, p)).peekable();
            if affected.peek().is_some() {
                match renames::changed_keys(names, &rename, at, KEYS.saturating_sub(count))? {
                    Some(keys) => {
                        count += keys.iter().map(|key| found.add(active, &rename.bucket, key)).sum::<usize>()
                    }
                    None => found.unlisted.extend(affected.map(|p| (p.id, at))),
                }
            }
        }
    }
    *to = at.min(*to).max(from);
    Ok(found)
}

/// The object that an event may have changed.
fn subject(body: &Body) -> Option<(&str, &str)> {
    match body {
        Body::ObjectPut(put) => Some((&put.bucket, &put.key)),
        Body::ObjectTagged(tagged) => Some((&tagged.bucket, &tagged.key)),
        Body::ObjectDeleted(deleted) => Some((&deleted.bucket, &deleted.key)),
        _ => None,
    }
}

/// Stores new blocks, some at a time.
struct Blocks<'a> {
    store: &'a BlockStore,
    waiting: Vec<(Cid, bytes::Bytes)>,
    bytes: usize,
    pins: Vec<Pin>,
}

impl<'a> Blocks<'a> {
    fn new(store: &'a BlockStore) -> Self {
        Self { store, waiting: Vec::new(), bytes: 0, pins: Vec::new() }
    }

    fn push(&mut self, block: Block) -> Result<(), DirError> {
        self.bytes += block.bytes.len();
        self.waiting.push((block.cid, block.bytes));
        if self.bytes >= BLOCKS_BYTES {
            self.store()?;
        }
        Ok(())
    }

    fn store(&mut self) -> Result<(), stead_block::BlockError> {
        self.pins.push(self.store.append_unsynced(&self.waiting)?);
        self.waiting.clear();
        self.bytes = 0;
        Ok(())
    }

    fn finish(mut self) -> Result<Vec<Pin>, ObjectError> {
        self.store()?;
        Ok(self.pins)
    }
}
