//! Tracks leases while this node is the leader, and releases the locks whose leases expire.
//!
//! A release commits only in the term in which its lease was tracked. A paused or partitioned leader therefore cannot
//! release a lock that its successor has renewed.

use super::deadlines::{Deadlines, Held};
use async_trait::async_trait;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use stead_event::body::{LockEnd, LockReleased};
use stead_event::{Body, Position, Principal, Tenant, Via};
use stead_log::{Append, Draft, Leases, LogError, Precondition, Renewal};
use stead_objects::WriteContext;
use stead_view::{LockRecord, ViewError};

/// The interval between checks for expired leases.
const TICK: Duration = Duration::from_millis(500);

/// The node's lease table.
pub(crate) struct LeaseKeeper {
    context: WriteContext,
    deadlines: Mutex<Deadlines>,
}

fn held(lock: LockRecord) -> Held {
    (lock.name, (lock.token, Duration::from_secs(lock.ttl_s)))
}

fn unavailable(error: ViewError) -> LogError {
    LogError::Unavailable(error.to_string())
}

impl LeaseKeeper {
    pub fn new(context: WriteContext) -> Arc<Self> {
        Arc::new(Self { context, deadlines: Mutex::default() })
    }

    /// Releases expired locks whenever this node is the leader. Never returns.
    pub async fn run(self: Arc<Self>) {
        let mut failing = false;
        loop {
            tokio::time::sleep(TICK).await;
            let result = self.tick().await;
            if !failing && let Err(error) = &result {
                tracing::warn!(%error, "cannot check lock leases; will retry");
            }
            failing = result.is_err();
        }
    }

    async fn tick(&self) -> Result<(), ViewError> {
        let Some(term) = self.context.log().term() else {
            return Ok(());
        };

        let locks = self.context.views.locks()?.held()?;
        let now = self.context.clock.instant();
        let due = self.deadlines.lock().due(term, now, locks.into_iter().map(held));

        for (name, token) in due {
            match self.end(term, &name, token).await {
                Ok(()) => tracing::info!(lock = name, token, "lock lease expired"),
                Err(error) => {
                    tracing::warn!(lock = name, %error, "cannot release an expired lock; will retry");
                    self.deadlines.lock().resume(term, &name, token);
                }
            }
        }
        Ok(())
    }

    async fn end(&self, term: u64, name: &str, token: Position) -> Result<(), LogError> {
        let context = &self.context;
        let released = LockReleased {
            name: name.to_owned(),
            token,
            why: LockEnd::Expired,
            via: Via { protocol: "lease".into(), ..Via::default() },
        };
        let draft = Draft {
            actor: Principal::node(),
            at: context.now(),
            body: Body::from(released),
            cause: None,
            id: context.event_id(),
        };
        let name = name.to_owned();
        let append = Append {
            node: None,
            tenant: Tenant::main(),
            require: vec![Precondition::Term(term), Precondition::LockHeld { name, token }],
            events: vec![draft],
            blocks: Vec::new(),
        };
        context.log().append(append).await.map(drop)
    }
}

#[async_trait]
impl Leases for LeaseKeeper {
    async fn renew(&self, renewal: &Renewal) -> Result<bool, LogError> {
        let log = self.context.log();
        let not_leader = || LogError::Unavailable("this node is not the leader".into());
        let term = log.term().ok_or_else(not_leader)?;

        // The read barrier proves that this node was still the leader at `began`. A later leader restarts the lease.
        let began = self.context.clock.instant();
        log.caught_up().await?;
        if log.term() != Some(term) {
            return Err(not_leader());
        }

        let lock = self.context.views.locks().and_then(|locks| locks.lock(&renewal.name));
        let lock = lock.map_err(unavailable)?.filter(|lock| lock.token == renewal.token);
        let lock = lock.filter(|lock| renewal.of.as_ref().is_none_or(|user| lock.user == *user));
        Ok(lock.is_some_and(|lock| self.deadlines.lock().renew(term, began, held(lock))))
    }
}
