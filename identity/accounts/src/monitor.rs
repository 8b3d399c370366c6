//! The throttle's settings, health check and metrics, and the removal of expired rows.

use crate::errors::THROTTLED;
use crate::tickets::Ticket;
use crate::{Account, Accounts, Credential, CredentialKind, Directory, Result, Row, actor};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;
use stead_metrics::prometheus_client::metrics::{counter::Counter, gauge::Gauge};
use stead_module::auth::Caller;
use stead_module::auth::throttle::Failed;
use stead_module::{Failure, health};

const SWEEP_INTERVAL: Duration = Duration::from_secs(3600);
/// How long ended keys stay in listings, and how long applications can refresh after their session has expired.
const KEEP_SECONDS: i64 = 30 * 86_400;
const BATCH: usize = 200;

stead_module::settings! {
    /// The limit on failed sign-ins.
    pub struct Settings in "signin" {
        /// Wrong passwords for one user from one address before a block ([security.md](security.md#failed-sign-ins)).
        live max_failures: u32 = 10, range(1, 1_000_000);
        /// The length of a block, and the time after which failures are forgotten.
        live block_secs: u64 = 300, range(1, 86_400);
    }
}

stead_module::requests! {
    /// Asks for a member's recent failed sign-ins.
    pub FailedSignIns -> Vec<Failed>;
    /// Also lifts its blocks.
    pub UnblockSignIns -> Vec<Failed>;
}

/// The same requests for `Host::broadcast`.
#[derive(Serialize, Deserialize)]
pub enum Request {
    /// Changes nothing.
    FailedSignIns,
    /// Lifts all blocks.
    UnblockSignIns,
}

pub fn start(accounts: &Arc<Accounts>) -> Result<(), Failure> {
    let (host, context) = (&accounts.host, accounts.context().clone());
    let mut settings = host.watch_settings::<Settings>()?;
    host.spawn("signin-settings", async move {
        loop {
            let Settings { max_failures, block_secs } = *settings.current();
            context.throttle().configure(max_failures, Duration::from_secs(block_secs));
            settings.changed().await;
        }
    });
    host.handle(accounts.context(), |context, FailedSignIns| async move { Ok(context.throttle().recent()) });
    host.handle(accounts.context(), |context, UnblockSignIns| async move {
        context.throttle().reset();
        Ok(context.throttle().recent())
    });
    let (context, failures, blocks) =
        (accounts.context().clone(), Counter::<u64>::default(), Gauge::<i64>::default());
    context.metrics.register("identity", |registry| {
        registry.register("failed_signins", "Failed sign-ins in all protocols", failures.clone());
        registry.register("blocks", "Clients and accounts that are blocked", blocks.clone());
    });
    host.health_check(move || {
        let blocked = context.throttle().blocked();
        failures.inner().fetch_max(context.throttle().total(), std::sync::atomic::Ordering::Relaxed);
        blocks.set(blocked.len() as i64);
        let more = if blocked.len() > 1 { format!(" and {} more", blocked.len() - 1) } else { String::new() };
        let warn = |first| {
            health::warn(
                "sign-ins",
                format!("too many failed sign-ins: blocking {first}{more}"),
                "see `stead audit --failed`; `stead access unblock` lifts all blocks",
            )
        };
        blocked.first().map(|first| (THROTTLED, warn(first))).into_iter().collect()
    });
    let this = accounts.clone();
    host.spawn("credential-expiry", async move {
        loop {
            tokio::time::sleep(stead_runtime::scaled(SWEEP_INTERVAL)).await;
            if this.context().is_leader()
                && let Err(error) = this.sweep().await
            {
                tracing::warn!(%error, "cannot remove expired credentials");
            }
        }
    });
    Ok(())
}

impl Accounts {
    async fn sweep(&self) -> Result<()> {
        let (caller, now) = (actor("node", &Default::default()), self.context().retention_now());
        self.remove_all::<Ticket>(&caller, |_, ticket| Ok(ticket.expires < now)).await?;
        self.remove_all::<Credential>(&caller, |rows, credential| {
            let keep = if credential.kind == CredentialKind::Temporary { 0 } else { KEEP_SECONDS };
            let is_orphan = rows
                .of_tenant::<Account>(&credential.tenant, &credential.user)?
                .is_none_or(|account| account.deleted);
            Ok(is_orphan
                || credential.revoked.or(credential.expires).is_some_and(|ended| ended.plus_secs(keep) < now))
        })
        .await?;
        self.remove_all::<crate::KeyGrants>(&caller, |rows, row| {
            let is_event = self.context().views.keys()?.key(&row.access_key)?.is_some();
            Ok(!is_event && rows.get::<Credential>(&row.access_key)?.is_none())
        })
        .await
        .map(drop)
    }

    /// Removes rows in batches, and returns their number.
    pub(crate) async fn remove_all<R: Row>(
        &self,
        caller: &Caller,
        is_due: impl Fn(&Directory, &R) -> Result<bool>,
    ) -> Result<usize> {
        let mut due = Vec::new();
        {
            let rows = self.rows()?;
            for row in rows.list::<R>("")? {
                due.extend(is_due(&rows, &row)?.then_some(row));
            }
        }
        for batch in due.chunks(BATCH) {
            self.store
                .change(caller, |change| batch.iter().try_for_each(|row| change.remove("", "", row)))
                .await?;
        }
        Ok(due.len())
    }
}
