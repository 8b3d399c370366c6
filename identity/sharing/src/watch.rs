//! Suspends the shares and links of a deleted folder, resumes them after a restore, and ends them if the path is reused.

use crate::Sharing;
use crate::grants::{Grant, Item};
use crate::identity::{Presence, contents, presence};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use stead_accounts::store::Change;
use stead_accounts::{Result, Row, actor};
use stead_event::{Position, Tenant, Timestamp, Via};
use stead_module::api::ApiError;
use stead_module::auth::directory::Directory;
use stead_view::Names;

const PAUSE: Duration = Duration::from_millis(500);
const RETRY: Duration = Duration::from_secs(5);
/// Grants also expire while no log advances.
const MAX_IDLE: Duration = Duration::from_secs(60);
/// Leaves time for a recipient's undo, and for programs that save by renaming.
const GRACE_SECS: i64 = 30;

/// Identifies a grant until it is moved, suspended or resumed.
#[derive(PartialEq, Eq, Hash)]
struct Stamp {
    row: String,
    is_suspended: bool,
    /// A position in the system log for an active link, and in the tenant's log otherwise.
    position: Position,
}

#[derive(Clone, Copy, Default)]
struct Watch {
    /// The position up to which the path is known to hold nothing unrelated.
    checked: Option<Position>,
    gone_since: Option<Timestamp>,
}

fn stamped(rows: &Directory, prefix: &str, now: Timestamp) -> Result<Vec<(Stamp, Grant)>> {
    let mut all = Vec::new();
    for grant in Grant::list(rows, prefix, now)? {
        let row = grant.key();
        let position = match (grant.suspension, &grant.item) {
            (Some(suspension), _) => suspension.position,
            (None, Item::Share(share)) => share.history_start.saturating_sub(1),
            (None, Item::Link(_)) => rows.revision(&format!("link/{row}"))?,
        };
        let is_suspended = grant.suspension.is_some();
        all.push((Stamp { row, is_suspended, position }, grant));
    }
    Ok(all)
}

struct Watcher {
    sharing: Arc<Sharing>,
    watches: HashMap<Stamp, Watch>,
    /// The position of each log before the last pass read it. It is `None` for a deleted or locked tenant.
    positions: HashMap<Tenant, Option<Position>>,
    is_first_pass: bool,
}

pub fn start(sharing: &Arc<Sharing>) {
    let shared = sharing.clone();
    sharing.host.spawn_on_leader("unused-shares", move || {
        let watcher = Watcher {
            sharing: shared.clone(),
            watches: HashMap::new(),
            positions: HashMap::new(),
            is_first_pass: true,
        };
        watcher.run()
    });
}

impl Watcher {
    async fn run(mut self) {
        let views = self.sharing.host.context().views.clone();
        let system = Tenant::system();
        loop {
            let position = views.position(&system);
            self.positions = HashMap::from([(system.clone(), Some(position))]);
            if let Err(error) = self.check_all().await {
                tracing::warn!(error = error.body.detail, "cannot check the shared paths");
                tokio::time::sleep(RETRY).await;
                continue;
            }
            // The longer pause bounds the CPU time for thousands of links.
            tokio::time::sleep(PAUSE + Duration::from_millis(self.watches.len() as u64)).await;
            if self.watches.is_empty() {
                views.at(&system, position + 1).await;
            } else if self.watches.values().all(|watch| watch.gone_since.is_none()) {
                // No grace period is running, so only an event can change a finding.
                self.wait_for_event().await;
            }
        }
    }

    /// Waits until a log has advanced since the last pass, for at most [`MAX_IDLE`].
    async fn wait_for_event(&self) {
        let mut waited = Duration::ZERO;
        while waited < MAX_IDLE {
            for (tenant, position) in &self.positions {
                if self.position(tenant).await != *position {
                    return;
                }
            }
            tokio::time::sleep(PAUSE).await;
            waited += PAUSE;
        }
    }

    async fn position(&self, tenant: &Tenant) -> Option<Position> {
        if *tenant == Tenant::system() {
            return Some(self.sharing.host.context().views.position(tenant));
        }
        let host = self.sharing.host.for_tenant(tenant).await.ok()?;
        Some(host.context().views.position(tenant))
    }

    async fn check_all(&mut self) -> Result<()> {
        let grants = stamped(&self.sharing.store.rows()?, "", self.sharing.host.context().now())?;
        let mut watches = HashMap::new();
        let mut result = Ok(());
        for (stamp, grant) in grants {
            if !self.positions.contains_key(&grant.tenant) {
                let position = self.position(&grant.tenant).await;
                self.positions.insert(grant.tenant.clone(), position);
            }
            let mut watch = self.watches.get(&stamp).copied().unwrap_or_default();
            if let Err(error) = self.check(&stamp, &grant, &mut watch).await {
                result = Err(error);
            }
            watches.insert(stamp, watch);
        }
        self.watches = watches;
        self.is_first_pass = false;
        result
    }

    /// The position from which a grant that has not been checked yet is watched.
    fn first_position(&self, names: &Names, stamp: &Stamp, grant: &Grant) -> Result<Position> {
        if stamp.is_suspended {
            return Ok(stamp.position);
        }
        // The history since an old grant's creation may have expired.
        if self.is_first_pass {
            return Ok(names.position()?);
        }
        let mut position = stamp.position;
        if matches!(grant.item, Item::Link(_)) {
            let lines = self.sharing.host.context().tail.read(&Tenant::system(), stamp.position, 1);
            let Some(line) = lines.map_err(ApiError::log_damaged)?.pop() else {
                return Ok(names.position()?);
            };
            position = names.position_at(line.event().map_err(ApiError::log_damaged)?.at)?;
        }
        if contents(names, grant, Some(position), 1)?.is_empty() {
            return Ok(names.position()?);
        }
        Ok(position)
    }

    /// Examines a grant's path, and returns the finding if it requires a change.
    fn examine(
        &self,
        names: &Names,
        stamp: &Stamp,
        grant: &Grant,
        watch: &mut Watch,
    ) -> Result<Option<Presence>> {
        let now = self.sharing.host.context().now();
        if grant.is_expired(now) {
            return Ok(Some(Presence::Replaced));
        }
        let since = match watch.checked {
            Some(position) => position,
            None => self.first_position(names, stamp, grant)?,
        };
        watch.checked = Some(since);
        let owner = self.sharing.owner_name(&grant.tenant, grant.owner())?;
        let found = presence(names, grant, &owner, since)?;
        let needs_change = match found {
            Presence::Replaced => true,
            _ if stamp.is_suspended => found == Presence::Same,
            Presence::Gone => watch.gone_since.get_or_insert(now).plus_secs(GRACE_SECS) <= now,
            Presence::Same => {
                watch.checked = Some(names.position()?);
                watch.gone_since = None;
                false
            }
        };
        Ok(needs_change.then_some(found))
    }

    async fn check(&self, stamp: &Stamp, grant: &Grant, watch: &mut Watch) -> Result<()> {
        // A deleted or locked tenant has no paths to check.
        let Ok(host) = self.sharing.host.for_tenant(&grant.tenant).await else {
            return Ok(());
        };
        let context = host.context();
        let finding = self.examine(&context.views.names()?, stamp, grant, watch)?;
        if finding.is_none() {
            return Ok(());
        }
        // Examine it again, because it may have been revoked or moved, and the views may have been stale.
        let update = |change: &mut Change| -> Result<()> {
            let rows = stamped(&change.rows, &stamp.row, context.now())?;
            let Some((_, grant)) = rows.into_iter().find(|(current, _)| current == stamp) else {
                return Ok(());
            };
            let names = context.views.names()?;
            match self.examine(&names, stamp, &grant, watch)? {
                Some(Presence::Same) => grant.resume(change),
                Some(Presence::Gone) => self.sharing.suspend(change, grant, names.position()?),
                Some(Presence::Replaced) => grant.remove(change, "ended"),
                None => Ok(()),
            }
        };
        self.sharing.store.change(&actor("node", &Via::default()), update).await
    }
}
