//! Named locks for programs: acquired, kept alive, released; with fencing tokens.
//!
//! Owns: who may lock what, waiting for a lock, and ([`LeaseKeeper`]) ending leases that have run out.
//! Promises: of two that ask for a lock, one has it, by the log. A holder that is not heard of for as long as its lease
//! lasts loses it, and not before. The token grows with every acquisition, also across a restore, so that
//! whoever keeps the highest that it has seen can refuse what comes late from a former holder; a write through Stead that
//! names lock and token ([`Fence`]) is refused in the very append when the lock is not held with it any more.
//! Never: knows whether a holder has stopped. Between its last sign of life and the end of its lease it must, by itself.
//!
//! The idea of fencing tokens: M. Burrows, "The Chubby lock service", OSDI 2006, section 2.4 (sequencers). Leases that a
//! new leader begins anew: the same, section 2.9.

mod api;
mod cli;
mod deadlines;
mod keeper;
mod module;
mod tokens;

pub use api::routes;
pub use keeper::LeaseKeeper;
pub use module::LocksModule;
pub use stead_objects::Fence;

use std::time::Duration;
use stead_auth::access::Operation;
use stead_auth::Permission;
use stead_auth::{Caller, Identity};
use stead_event::Position;
use stead_event::body::{LockAcquired, LockEnd, LockReleased};
use stead_log::{Precondition, Renewal};
use stead_objects::fence::check_name;
use stead_objects::{ObjectError, Objects, WriteContext};
use stead_view::LockRecord;

/// Leases last from one second to a day.
pub const TTL_SECONDS: std::ops::RangeInclusive<u64> = 1..=86_400;
/// How long one request waits at most.
pub const WAIT_MAX: Duration = Duration::from_secs(60);
/// Locks that may be held at once.
pub const LOCKS_MAX: usize = 10_000;
/// An owner's words, and what a request draws, are at most this many bytes long.
const WORDS_MAX: usize = 256;
/// Between two tries of one that waits, at least; and at most, where nothing is heard.
const RETRY: (Duration, Duration) = (Duration::from_millis(50), Duration::from_secs(5));

/// A wish for a lock.
#[derive(Clone, Debug)]
pub struct LockRequest {
    /// The lock.
    pub name: String,
    /// The holder in words for people.
    pub owner: String,
    /// Drawn by whoever asks: the same request made again is granted the same.
    pub request: String,
    /// The lease, in seconds.
    pub ttl_s: u64,
    /// How long to wait where somebody else holds it; [`WAIT_MAX`] at most.
    pub wait: Duration,
}

fn check_words(what: &str, words: &str) -> Result<(), ObjectError> {
    if words.len() <= WORDS_MAX && !words.chars().any(char::is_control) {
        return Ok(());
    }
    Err(ObjectError::Invalid(format!(
        "{what} must be at most {WORDS_MAX} bytes, without control characters"
    )))
}

/// Whether somebody may know of a lock: as it may lock it, also where it may only read.
pub fn may_see(who: &Identity, name: &str) -> bool {
    Operation::read("locks:Read", name).check(who).is_ok()
}

/// Whose a lock has to be that this one may renew or release.
fn of(who: &Identity) -> Option<String> {
    (!Permission::OverrideOwner.allows(who)).then(|| who.canonical_id.clone())
}

/// Locks over a context. Cheap to clone.
#[derive(Clone)]
pub struct LockService {
    objects: Objects,
}

impl LockService {
    /// Over what appends.
    pub fn new(objects: impl Into<Objects>) -> Self {
        Self {
            objects: objects.into(),
        }
    }

    fn context(&self) -> &WriteContext {
        self.objects.context()
    }

    fn authorize(&self, name: &str, caller: &Caller) -> Result<(), ObjectError> {
        self.context()
            .authorize(caller, Operation::write("locks:Write", name))
    }

    /// A caller that may not hold the lock gets the same error as one with a wrong token.
    fn authorize_holder(&self, name: &str, token: Position, caller: &Caller) -> Result<(), ObjectError> {
        self.authorize(name, caller).map_err(|error| match error {
            ObjectError::Denied { .. } => ObjectError::LockLost {
                name: name.to_owned(),
                token,
            },
            error => error,
        })
    }

    /// Every lock that is held, by name.
    pub fn held(&self) -> Result<Vec<LockRecord>, ObjectError> {
        Ok(self.context().views.locks()?.held()?)
    }

    /// Whoever holds a lock.
    ///
    /// # Errors
    /// [`ObjectError::NoSuchLock`] where nobody does.
    pub fn lock(&self, name: &str) -> Result<LockRecord, ObjectError> {
        let lock = self.context().views.locks()?.lock(name)?;
        lock.ok_or_else(|| ObjectError::NoSuchLock(name.to_owned()))
    }

    /// Acquires a lock, waiting for it as long as the request says.
    ///
    /// # Errors
    /// [`ObjectError::LockTaken`] where somebody else holds it until then; [`ObjectError::TooManyLocks`]. After
    /// [`ObjectError::Unavailable`] the same request may be made again: it is granted once.
    pub async fn acquire(&self, request: LockRequest, caller: &Caller) -> Result<LockRecord, ObjectError> {
        check_name(&request.name)?;
        check_words("the owner", &request.owner)?;
        check_words("the request", &request.request)?;
        if request.request.is_empty() || !TTL_SECONDS.contains(&request.ttl_s) {
            let (least, most) = (TTL_SECONDS.start(), TTL_SECONDS.end());
            let why = format!(
                "the request id must not be empty, and the lease must last {least} to {most} seconds"
            );
            return Err(ObjectError::Invalid(why));
        }
        let until = self.context().clock.instant() + request.wait.min(WAIT_MAX);
        loop {
            self.authorize(&request.name, caller)?;
            let seen = self.context().views.position(&self.context().tenant);
            let owner = match self.try_acquire(&request, caller).await? {
                Ok(lock) => return Ok(lock),
                Err(owner) => owner,
            };
            let left = until.saturating_duration_since(self.context().clock.instant());
            if left.is_zero() {
                let name = request.name;
                return Err(ObjectError::LockTaken { name, owner });
            }
            tokio::time::sleep(RETRY.0.min(left)).await;
            let tail = self.context().tail.clone();
            let news = tail.wait_past(&self.context().tenant, seen);
            // Whatever it was that happened: what matters is looked at again.
            let _ = tokio::time::timeout(RETRY.1.min(left), news).await;
        }
    }

    /// One try: the lock, or who holds it, or did a moment ago.
    async fn try_acquire(
        &self,
        request: &LockRequest,
        caller: &Caller,
    ) -> Result<Result<LockRecord, String>, ObjectError> {
        let user = &caller.identity.canonical_id;
        if let Some(lock) = self.context().views.locks()?.lock(&request.name)? {
            let same = lock.request == request.request && lock.user == *user;
            if !same {
                return Ok(Err(lock.owner));
            }
            // Made before, and its lease has been counted since: whoever asks counts from now on. Where it was lost
            // meanwhile, the wish is still one.
            return match self.renew(&request.name, lock.token, caller).await {
                Ok(lock) => Ok(Ok(lock)),
                Err(ObjectError::LockLost { .. }) => Ok(Err(lock.owner)),
                Err(error) => Err(error),
            };
        }
        if self.context().views.locks()?.count(LOCKS_MAX)? >= LOCKS_MAX {
            return Err(ObjectError::TooManyLocks(LOCKS_MAX));
        }
        let acquired = LockAcquired {
            name: request.name.clone(),
            owner: request.owner.clone(),
            user: user.clone(),
            request: request.request.clone(),
            ttl_s: request.ttl_s,
            via: caller.via.clone(),
        };
        let require = vec![Precondition::LockFree(request.name.clone())];
        match self.objects.append_one(&caller.identity, require, acquired).await {
            Ok(_) => {
                // A process that was stopped just here may find its lease over, and the lock another's.
                let lock = self.context().views.locks()?.lock(&request.name)?;
                let own = lock.filter(|lock| lock.request == request.request && lock.user == *user);
                Ok(own.ok_or_else(|| request.owner.clone()))
            }
            Err(ObjectError::LockTaken { owner, .. }) => Ok(Err(owner)),
            Err(error) => Err(error),
        }
    }

    /// Begins a lease anew; answers the lock.
    ///
    /// # Errors
    /// [`ObjectError::LockLost`] where it is not held with that token, or not by the caller.
    pub async fn renew(
        &self,
        name: &str,
        token: Position,
        caller: &Caller,
    ) -> Result<LockRecord, ObjectError> {
        self.authorize_holder(name, token, caller)?;
        let name = name.to_owned();
        let lost = ObjectError::LockLost {
            name: name.clone(),
            token,
        };
        let renewal = Renewal {
            name: name.clone(),
            token,
            of: of(&caller.identity),
        };
        if !self.context().log().renew(renewal).await? {
            return Err(lost);
        }
        // Held a moment ago by whoever leads; here it may be over already.
        let lock = self.context().views.locks()?.lock(&name)?;
        lock.filter(|lock| lock.token == token).ok_or(lost)
    }

    /// Gives a lock up.
    ///
    /// # Errors
    /// [`ObjectError::LockLost`] where it is not held with that token, or not by the caller.
    pub async fn release(&self, name: &str, token: Position, caller: &Caller) -> Result<(), ObjectError> {
        self.authorize_holder(name, token, caller)?;
        let held = self.context().views.locks()?.lock(name)?;
        let of = of(&caller.identity);
        let held = held.filter(|lock| lock.token == token && of.is_none_or(|user| user == lock.user));
        let Some(held) = held else {
            let name = name.to_owned();
            return Err(ObjectError::LockLost { name, token });
        };
        self.end(held, LockEnd::Released, caller).await
    }

    /// Takes a lock away from whoever holds it; for the administrator.
    ///
    /// # Errors
    /// [`ObjectError::NoSuchLock`] where nobody does.
    pub async fn break_lock(&self, name: &str, caller: &Caller) -> Result<LockRecord, ObjectError> {
        self.context().check_caller(&caller.identity)?;
        Permission::OverrideOwner.require(&caller.identity)?;
        let held = self.lock(name)?;
        self.end(held.clone(), LockEnd::Broken, caller).await?;
        Ok(held)
    }

    async fn end(&self, held: LockRecord, why: LockEnd, caller: &Caller) -> Result<(), ObjectError> {
        let LockRecord { name, token, .. } = held;
        let require = vec![Precondition::LockHeld {
            name: name.clone(),
            token,
        }];
        let released = LockReleased {
            name,
            token,
            why,
            via: caller.via.clone(),
        };
        self.objects
            .append_one(&caller.identity, require, released)
            .await
            .map(drop)
    }
}
