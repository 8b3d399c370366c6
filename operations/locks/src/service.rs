//! Acquires, renews and releases locks on behalf of a caller.

use std::ops::RangeInclusive;
use std::time::Duration;
use stead_auth::access::Operation;
use stead_auth::{Caller, Identity, Permission};
use stead_event::Position;
use stead_event::body::{LockAcquired, LockEnd, LockReleased};
use stead_log::{Precondition, Renewal};
use stead_objects::fence::check_name;
use stead_objects::{ObjectError, Objects, WriteContext};
use stead_view::LockRecord;

/// The allowed lease durations.
const TTL_SECONDS: RangeInclusive<u64> = 1..=86_400;
/// The longest time that one request waits for a lock.
const MAX_WAIT: Duration = Duration::from_secs(60);
/// The maximum number of held locks.
const MAX_LOCKS: usize = 10_000;
/// The maximum length of an owner's name and of a request id.
const MAX_TEXT_BYTES: usize = 256;
/// The minimum interval between attempts, which limits the load while the log is busy.
const MIN_RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// The interval between attempts while the log is idle.
const MAX_RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// A request to acquire a lock.
#[derive(Clone, Debug)]
pub struct LockRequest {
    /// The lock's name.
    pub name: String,
    /// The holder's display name.
    pub owner: String,
    /// An idempotency key: a retry with the same value returns the same grant.
    pub request: String,
    /// The lease duration, in seconds.
    pub ttl_s: u64,
    /// How long to wait if the lock is held, up to one minute.
    pub wait: Duration,
}

impl LockRequest {
    fn validate(&self) -> Result<(), ObjectError> {
        check_name(&self.name)?;
        check_text("the owner", &self.owner)?;
        check_text("the request", &self.request)?;

        if self.request.is_empty() || !TTL_SECONDS.contains(&self.ttl_s) {
            return Err(ObjectError::Invalid(format!(
                "the request id must not be empty, and the lease must last {} to {} seconds",
                TTL_SECONDS.start(),
                TTL_SECONDS.end()
            )));
        }
        Ok(())
    }
}

fn check_text(field: &str, text: &str) -> Result<(), ObjectError> {
    if text.len() <= MAX_TEXT_BYTES && !text.chars().any(char::is_control) {
        return Ok(());
    }
    Err(ObjectError::Invalid(format!(
        "{field} must be at most {MAX_TEXT_BYTES} bytes, without control characters"
    )))
}

/// Whether a caller may see a lock.
pub(crate) fn may_see(identity: &Identity, name: &str) -> bool {
    Operation::read("locks:Read", name).check(identity).is_ok()
}

/// The user whose locks a caller may renew or release, or `None` for any user.
fn required_holder(identity: &Identity) -> Option<String> {
    (!Permission::OverrideOwner.allows(identity)).then(|| identity.canonical_id.clone())
}

fn lost(name: &str, token: Position) -> ObjectError {
    ObjectError::LockLost { name: name.to_owned(), token }
}

/// The outcome of one attempt to acquire a lock.
enum Attempt {
    Granted(LockRecord),
    /// The lock is held under this display name, or was a moment ago.
    HeldBy(String),
}

/// The lock operations. Each change authorizes its caller. Cheap to clone.
#[derive(Clone)]
pub struct LockService {
    objects: Objects,
}

impl LockService {
    /// Creates the service.
    pub fn new(objects: Objects) -> Self {
        Self { objects }
    }

    fn context(&self) -> &WriteContext {
        self.objects.context()
    }

    fn authorize(&self, name: &str, caller: &Caller) -> Result<(), ObjectError> {
        self.context().authorize(caller, Operation::write("locks:Write", name))
    }

    /// A caller that may not hold the lock gets the same error as one with a wrong token.
    fn authorize_holder(&self, name: &str, token: Position, caller: &Caller) -> Result<(), ObjectError> {
        self.authorize(name, caller).map_err(|error| match error {
            ObjectError::Denied { .. } => lost(name, token),
            error => error,
        })
    }

    /// Returns a held lock.
    ///
    /// # Errors
    /// [`ObjectError::NoSuchLock`] if it is not held.
    pub fn lock(&self, name: &str) -> Result<LockRecord, ObjectError> {
        self.find(name)?.ok_or_else(|| ObjectError::NoSuchLock(name.to_owned()))
    }

    fn find(&self, name: &str) -> Result<Option<LockRecord>, ObjectError> {
        Ok(self.context().views.locks()?.lock(name)?)
    }

    /// Acquires a lock, waiting up to `request.wait` for it.
    ///
    /// # Errors
    /// [`ObjectError::LockTaken`] if it is still held after that; [`ObjectError::TooManyLocks`]. After
    /// [`ObjectError::Unavailable`], it is safe to repeat the request.
    pub async fn acquire(&self, request: LockRequest, caller: &Caller) -> Result<LockRecord, ObjectError> {
        request.validate()?;

        let context = self.context();
        let deadline = context.clock.instant() + request.wait.min(MAX_WAIT);
        loop {
            // The caller's key may be revoked while it waits.
            self.authorize(&request.name, caller)?;

            // Read the position before the attempt, so that a release during the attempt ends the wait below.
            let position = context.views.position(&context.tenant);
            let owner = match self.try_acquire(&request, caller).await? {
                Attempt::Granted(lock) => return Ok(lock),
                Attempt::HeldBy(owner) => owner,
            };

            let remaining = deadline.saturating_duration_since(context.clock.instant());
            if remaining.is_zero() {
                let name = request.name;
                return Err(ObjectError::LockTaken { name, owner });
            }

            tokio::time::sleep(MIN_RETRY_INTERVAL.min(remaining)).await;
            let next_event = context.tail.wait_past(&context.tenant, position);
            // Both a new event and the timeout lead to another attempt.
            let _ = tokio::time::timeout(MAX_RETRY_INTERVAL.min(remaining), next_event).await;
        }
    }

    async fn try_acquire(&self, request: &LockRequest, caller: &Caller) -> Result<Attempt, ObjectError> {
        let user = &caller.identity.canonical_id;
        let is_own = |lock: &LockRecord| lock.request == request.request && lock.user == *user;

        if let Some(lock) = self.find(&request.name)? {
            if !is_own(&lock) {
                return Ok(Attempt::HeldBy(lock.owner));
            }
            // This is a retry of a granted request. The client counts its lease from the retry, so renew it.
            return match self.renew(&request.name, lock.token, caller).await {
                Ok(lock) => Ok(Attempt::Granted(lock)),
                Err(ObjectError::LockLost { .. }) => Ok(Attempt::HeldBy(lock.owner)),
                Err(error) => Err(error),
            };
        }

        if self.context().views.locks()?.count(MAX_LOCKS)? >= MAX_LOCKS {
            return Err(ObjectError::TooManyLocks(MAX_LOCKS));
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
            // If this process was paused after the append, the lease may have expired and the lock changed hands.
            Ok(_) => Ok(match self.find(&request.name)?.filter(is_own) {
                Some(lock) => Attempt::Granted(lock),
                None => Attempt::HeldBy(request.owner.clone()),
            }),
            Err(ObjectError::LockTaken { owner, .. }) => Ok(Attempt::HeldBy(owner)),
            Err(error) => Err(error),
        }
    }

    /// Renews a lock's lease.
    ///
    /// # Errors
    /// [`ObjectError::LockLost`] unless the caller holds the lock with this token.
    pub async fn renew(
        &self,
        name: &str,
        token: Position,
        caller: &Caller,
    ) -> Result<LockRecord, ObjectError> {
        self.authorize_holder(name, token, caller)?;

        let renewal = Renewal { name: name.to_owned(), token, of: required_holder(&caller.identity) };
        if !self.context().log().renew(renewal).await? {
            return Err(lost(name, token));
        }

        // The lock may have been released since the leader renewed it.
        let lock = self.find(name)?.filter(|lock| lock.token == token);
        lock.ok_or_else(|| lost(name, token))
    }

    /// Releases a lock.
    ///
    /// # Errors
    /// [`ObjectError::LockLost`] unless the caller holds the lock with this token.
    pub async fn release(&self, name: &str, token: Position, caller: &Caller) -> Result<(), ObjectError> {
        self.authorize_holder(name, token, caller)?;

        let holder = required_holder(&caller.identity);
        let held = self
            .find(name)?
            .filter(|lock| lock.token == token && holder.is_none_or(|user| user == lock.user))
            .ok_or_else(|| lost(name, token))?;
        self.end(held, LockEnd::Released, caller).await
    }

    /// Releases a lock regardless of its holder. Only administrators may do this.
    ///
    /// # Errors
    /// [`ObjectError::NoSuchLock`] if it is not held.
    pub async fn break_lock(&self, name: &str, caller: &Caller) -> Result<LockRecord, ObjectError> {
        self.context().check_caller(&caller.identity)?;
        Permission::OverrideOwner.require(&caller.identity)?;

        let held = self.lock(name)?;
        self.end(held.clone(), LockEnd::Broken, caller).await?;
        Ok(held)
    }

    async fn end(&self, held: LockRecord, why: LockEnd, caller: &Caller) -> Result<(), ObjectError> {
        let LockRecord { name, token, .. } = held;
        let require = vec![Precondition::LockHeld { name: name.clone(), token }];
        let released = LockReleased { name, token, why, via: caller.via.clone() };
        self.objects.append_one(&caller.identity, require, released).await.map(drop)
    }
}
