//! Write locks. They are replicated state, so they hold on every node and across restarts. The object service enforces them.

mod paths;
pub mod protocols;

use crate::NAME;
use crate::session::{Session, segments};
use dav_server::davpath::DavPath;
use dav_server::ls::{DavLock, DavLockSystem, LsFuture};
use futures::FutureExt;

use serde::{Deserialize, Serialize};
use std::time::Duration;
use stead_event::Timestamp;
use stead_files::{ErrorKind, Result, is_within, overlaps};
use stead_module::auth::access::Action;
use stead_module::state::{EventKind, Schema, StateError, Table, Writer};
use xmltree::Element;

/// By bucket.
const LOCKS: Table<Vec<Lock>> = Table::new("locks");
const MAX_LOCKS_PER_BUCKET: usize = 1000;
const MAX_OWNER_BYTES: usize = 1024;
/// The timeout of a lock that names none. Every lock expires.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(600);
const MAX_ATTEMPTS: usize = 20;

#[derive(Clone, Serialize, Deserialize)]
struct Lock {
    token: String,
    /// URL-encoded, with the bucket.
    path: String,
    access_key: String,
    /// The client's description of its user, as encrypted XML.
    owner: Option<String>,
    expires: Timestamp,
    shared: bool,
    deep: bool,
}

impl EventKind for Lock {
    const KIND: &'static str = "locked";
}

#[derive(Serialize, Deserialize)]
struct Unlocked {
    tokens: Vec<String>,
}

impl EventKind for Unlocked {
    const KIND: &'static str = "unlocked";
}

pub fn schema() -> Schema {
    fn replace(
        tables: &mut Writer<'_, '_>,
        bucket: &str,
        now: Timestamp,
        tokens: &[String],
        new: Option<Lock>,
    ) -> std::result::Result<(), StateError> {
        let mut locks = tables.get(&LOCKS, bucket)?.unwrap_or_default();
        locks.retain(|lock| lock.expires > now && !tokens.contains(&lock.token));
        if let Some(new) = new {
            locks.retain(|lock| lock.token != new.token);
            locks.push(new);
        }
        if locks.is_empty() { tables.remove(&LOCKS, bucket) } else { tables.put(&LOCKS, bucket, &locks) }
    }
    Schema::new(1)
        .on::<Lock>(|tables, event| replace(tables, &event.subject, event.at, &[], Some(event.data)))
        .on::<Unlocked>(|tables, event| replace(tables, &event.subject, event.at, &event.data.tokens, None))
}

impl Lock {
    /// Whether it locks the path, or with `deep` anything below it.
    fn covers(&self, path: &str, deep: bool) -> bool {
        overlaps((&self.path, self.deep), (path, deep))
    }
}

enum Decision {
    Keep,
    Put(Lock),
    Remove(Vec<String>),
}

impl Session {
    /// The unexpired locks of a path's bucket, and their revision.
    fn locks(&self, path: &DavPath) -> Result<(Vec<Lock>, u64)> {
        let (host, names) = (&self.0.server.host, segments(path)?);
        let Some(bucket) = names.first().filter(|bucket| self.0.caller.identity.may_read(bucket)) else {
            return Ok(Default::default());
        };
        let (tables, now) = (host.state().read_local(&self.0.caller)?, host.context().now());
        let mut locks = tables.get(&LOCKS, bucket)?.unwrap_or_default();
        locks.retain(|lock| lock.expires > now);
        Ok((locks, tables.revision(bucket)?))
    }

    /// Decides on a bucket's current locks and commits the result. Locking requires the right to write.
    async fn decide(
        &self,
        path: &DavPath,
        decide: impl Fn(Vec<Lock>) -> Result<Decision>,
    ) -> Result<Decision> {
        let (host, caller, names) = (&self.0.server.host, &self.0.caller, segments(&self.real_path(path))?);
        let (bucket, key) = names.split_first().ok_or(ErrorKind::NotPermitted)?;
        let key = key.join("/");
        for _ in 0..MAX_ATTEMPTS {
            let (locks, revision) = self.locks(path)?;
            let (decision, mut transaction) = (decide(locks)?, host.state().transaction(caller));
            transaction.expect(bucket, revision);
            match &decision {
                Decision::Keep => return Ok(decision),
                Decision::Put(lock) => transaction.append(bucket, lock)?,
                Decision::Remove(tokens) => {
                    transaction.append(bucket, &Unlocked { tokens: tokens.clone() })?
                }
            }
            host.context().authorize_object(&caller.identity, Action::PutObject, bucket, &key, None)?;
            match transaction.commit().await {
                Err(StateError::Conflict) => {}
                committed => return Ok(committed.map(|_| decision)?),
            }
        }
        Err(ErrorKind::Unavailable.with("too many concurrent lock requests"))
    }

    fn expiry(&self, timeout: Option<Duration>) -> Timestamp {
        self.0.server.host.context().now().plus_secs(timeout.unwrap_or(DEFAULT_TIMEOUT).as_secs() as i64)
    }

    fn describe(&self, lock: &Lock, requested: &DavPath) -> DavLock {
        let context = self.0.server.host.context();
        let owner = lock
            .owner
            .as_ref()
            .and_then(|sealed| Element::parse(context.secrets.unseal(NAME, sealed).ok()?.as_bytes()).ok());
        DavLock {
            token: lock.token.clone(),
            owner: owner.map(Box::new),
            timeout: Some(Duration::from_secs(
                (lock.expires.as_secs() - context.now().as_secs()).max(0) as u64
            )),
            shared: lock.shared,
            deep: lock.deep,
            ..refusal(
                &DavPath::new(&lock.path)
                    .map_or_else(|_| requested.clone(), |root| self.shown_root(root, requested)),
            )
        }
    }

    fn is_own(&self, lock: &Lock, token: &str, path: &DavPath) -> bool {
        lock.token == token
            && lock.access_key == self.0.caller.identity.access_key
            && lock.covers(&self.real_path(path).as_url_string(), false)
    }
}

/// The library ignores the lock in an error.
fn refusal(path: &DavPath) -> DavLock {
    DavLock {
        token: String::new(),
        path: Box::new(path.clone()),
        principal: None,
        owner: None,
        timeout_at: None,
        timeout: None,
        shared: false,
        deep: false,
    }
}

impl DavLockSystem for Session {
    fn lock(
        &self,
        path: &DavPath,
        _: Option<&str>,
        owner: Option<&Element>,
        timeout: Option<Duration>,
        shared: bool,
        deep: bool,
    ) -> LsFuture<'_, std::result::Result<DavLock, DavLock>> {
        let (context, path, mut xml) = (self.0.server.host.context(), path.clone(), Vec::new());
        let owner = owner.and_then(|owner| {
            let mut owner = owner.clone();
            // The library renames the prefix without declaring it.
            owner.namespaces.get_or_insert_with(xmltree::Namespace::empty).force_put("D", "DAV:");
            owner.write(&mut xml).ok().filter(|()| xml.len() <= MAX_OWNER_BYTES)
        });
        let lock = Lock {
            token: format!("urn:stead:lock:{}", hex::encode(context.rng.bytes::<16>())),
            path: self.real_path(&path).as_url_string(),
            access_key: self.0.caller.identity.access_key.clone(),
            owner: owner.map(|()| context.secrets.seal(NAME, &String::from_utf8_lossy(&xml), &context.rng)),
            expires: self.expiry(timeout),
            shared,
            deep,
        };
        async move {
            if !self.may_claim(&path, deep).await {
                return Err(refusal(&path));
            }
            let decision = self.decide(&path, |locks| match locks.len() {
                _ if locks.iter().any(|held| held.covers(&lock.path, deep) && !(held.shared && shared)) => {
                    Ok(Decision::Keep)
                }
                MAX_LOCKS_PER_BUCKET.. => Err(ErrorKind::NoSpace.with("the bucket has too many locks")),
                _ => Ok(Decision::Put(lock.clone())),
            });
            match decision.await.map_err(|error| self.report(error)) {
                Ok(Decision::Put(lock)) => Ok(self.describe(&lock, &path)),
                _ => Err(refusal(&path)),
            }
        }
        .boxed()
    }

    fn unlock(&self, path: &DavPath, token: &str) -> LsFuture<'_, std::result::Result<(), ()>> {
        let (path, token) = (path.clone(), token.to_owned());
        async move {
            let decision =
                self.decide(&path, |locks| match locks.iter().any(|lock| self.is_own(lock, &token, &path)) {
                    true => Ok(Decision::Remove(vec![token.clone()])),
                    false => Err(ErrorKind::NotFound.into()),
                });
            decision.await.map(drop).map_err(|error| _ = self.report(error))
        }
        .boxed()
    }

    fn refresh(
        &self,
        path: &DavPath,
        token: &str,
        timeout: Option<Duration>,
    ) -> LsFuture<'_, std::result::Result<DavLock, ()>> {
        let (path, token) = (path.clone(), token.to_owned());
        async move {
            let decision = self.decide(&path, |locks| {
                let lock = locks.into_iter().find(|lock| self.is_own(lock, &token, &path));
                Ok(lock.map_or(Decision::Keep, |lock| {
                    Decision::Put(Lock { expires: self.expiry(timeout), ..lock })
                }))
            });
            match decision.await.map_err(|error| _ = self.report(error))? {
                Decision::Put(lock) => Ok(self.describe(&lock, &path)),
                _ => Err(()),
            }
        }
        .boxed()
    }

    fn check(
        &self,
        path: &DavPath,
        _: Option<&str>,
        is_condition: bool,
        deep: bool,
        tokens: &[String],
    ) -> LsFuture<'_, std::result::Result<(), DavLock>> {
        let mut is_locked = false;
        let allowed = self.locks(path).map_err(|error| self.report(error)).is_ok_and(|(mut locks, _)| {
            locks.retain(|lock| lock.covers(&self.real_path(path).as_url_string(), deep));
            is_locked = locks.iter().any(|lock| lock.covers(&self.real_path(path).as_url_string(), false));
            let is_held = |lock: &Lock| {
                tokens.contains(&lock.token)
                    && (is_condition || lock.access_key == self.0.caller.identity.access_key)
            };
            let holds_shared = locks.iter().any(|lock| lock.shared && is_held(lock));
            match is_condition {
                // A condition on a token fails once its lock has expired.
                true => locks.iter().any(is_held),
                false => locks.iter().all(|lock| is_held(lock) || lock.shared && holds_shared),
            }
        });
        let path = path.clone();
        async move {
            // The holder of a lock came first, so a client that has opened the file since cannot block it.
            match allowed && (is_locked || self.may_claim(&path, deep).await) {
                true => Ok(()),
                false => Err(refusal(&path)),
            }
        }
        .boxed()
    }

    fn discover(&self, path: &DavPath) -> LsFuture<'_, Vec<DavLock>> {
        let (locks, url) = (self.locks(path).unwrap_or_default().0, self.real_path(path).as_url_string());
        futures::future::ready(
            locks
                .iter()
                .filter(|lock| lock.covers(&url, false))
                .map(|lock| self.describe(lock, path))
                .collect(),
        )
        .boxed()
    }

    fn delete(&self, path: &DavPath) -> LsFuture<'_, std::result::Result<(), ()>> {
        let (path, url) = (path.clone(), self.real_path(path).as_url_string());
        async move {
            let decision = self.decide(&path, |locks| {
                let tokens: Vec<_> = locks
                    .into_iter()
                    .filter(|lock| is_within(&lock.path, &url))
                    .map(|lock| lock.token)
                    .collect();
                Ok(if tokens.is_empty() { Decision::Keep } else { Decision::Remove(tokens) })
            });
            decision.await.map(drop).map_err(|error| _ = self.report(error))
        }
        .boxed()
    }
}
