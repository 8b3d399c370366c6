//! Raises the fencing tokens after a restore or a forced recovery, which reuse log positions.

use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;
use stead_auth::{Caller, Identity};
use stead_event::body::Via;
use stead_module::state::{EventKind, Schema};
use stead_module::stores::REWOUND_FILE;
use stead_module::{Failure, Host};
use tokio::sync::OnceCell;

const RETRY: Duration = Duration::from_secs(1);

#[derive(Serialize, Deserialize)]
struct Raised {}

impl EventKind for Raised {
    const KIND: &'static str = stead_view::Locks::TOKENS_RAISED;
}

/// The core's view of locks applies the event. The schema only registers its kind.
pub(crate) fn schema() -> Schema {
    Schema::new(1).on::<Raised>(|_, _| Ok(()))
}

pub(crate) struct Tokens {
    host: Host,
    raised: OnceCell<()>,
}

impl Tokens {
    pub async fn start(host: &Host) {
        let tokens = Arc::new(Self { host: host.clone(), raised: OnceCell::new() });
        host.provide(tokens.clone());
        // A node with a full disk must still start.
        if let Err(failure) = tokens.ready().await {
            tracing::warn!(failure.message, "cannot raise the fencing tokens; locks are unavailable");
            host.spawn("fencing-tokens", async move {
                while tokens.ready().await.is_err() {
                    tokio::time::sleep(RETRY).await;
                }
                tracing::info!("raised the fencing tokens; locks are available");
            });
        }
    }

    /// Succeeds once new tokens exceed all earlier ones.
    pub async fn ready(&self) -> Result<(), Failure> {
        self.raised.get_or_try_init(|| self.raise()).await.map(drop)
    }

    async fn raise(&self) -> Result<(), Failure> {
        let marker = self.host.data().join(REWOUND_FILE);
        let failed = |error| Failure::io(marker.display(), &error);
        if !marker.try_exists().map_err(failed)? {
            return Ok(());
        }
        let via = Via { protocol: self.host.name().into(), ..Via::default() };
        let mut transaction =
            self.host.state().transaction(&Caller::new(Identity::local(self.host.name()), via));
        transaction.append("tokens", &Raised {})?;
        transaction.commit().await?;
        stead_runtime::durable::remove_if_present(self.host.mirror(), &marker).map_err(failed)
    }
}
