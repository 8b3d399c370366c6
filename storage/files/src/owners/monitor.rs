//! The health check for closed files that no user owns. It covers the buckets that a user other than an administrator
//! can reach, so it does no work on a node that has only service keys.

use super::CLOSED_FILES;
use super::census::Census;
use crate::{ErrorKind, Result};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use stead_event::{Position, Tenant};
use stead_module::auth::access::{AccessRequest, Action, HOME_BUCKET};
use stead_module::auth::directory::Directory;
use stead_module::auth::{Identity, ObjectError};
use stead_module::health::{self, Check};
use stead_module::{Host, text};
use stead_objects::ReadContext;
use stead_runtime::{blocking, checked_json};

const NAME: &str = "owners";
/// Spares a restart from reading every bucket again.
const FILE: &str = "closed-files.json";
const INTERVAL: Duration = Duration::from_secs(3);
/// The most events that a restart reads again.
const SAVE_AFTER: Position = 10_000;
const MAX_NAMED_BUCKETS: usize = 5;

struct Monitor {
    context: ReadContext,
    path: PathBuf,
    census: Census,
    saved_position: Position,
    /// The state of the system log and of the bucket configurations for which `reachable` is valid.
    checked: Option<(Position, u64)>,
    reachable: BTreeSet<String>,
    /// The highest Unix id of an account when the files were last counted.
    last_uid: Option<u64>,
    newest_uid: Option<u64>,
}

pub fn start(host: &Host) {
    if host.is_witness() {
        return;
    }

    let latest = Arc::new(Mutex::new(None::<Check>));
    let reported = latest.clone();
    host.health_check(move || {
        reported.lock().iter().map(|check| (CLOSED_FILES.code, check.clone())).collect()
    });

    let context = host.context().read_only().clone();
    let path = host.data().join(FILE);
    host.spawn("file-owners", async move {
        let mut monitor = Monitor::open(context.clone(), path);
        let system = Tenant::system();
        loop {
            tokio::time::sleep(INTERVAL).await;
            let seen = (context.views.position(&context.tenant), context.views.position(&system));
            let result;
            (result, monitor) = blocking(move || (monitor.update(), monitor)).await;

            match result {
                Ok(()) => *latest.lock() = monitor.check(),
                Err(error) => tracing::warn!(%error, "cannot count the files of unknown owners"),
            }
            tokio::select! {
                _ = context.tail.wait_past(&context.tenant, seen.0) => {}
                _ = context.tail.wait_past(&system, seen.1) => {}
            }
        }
    });
}

impl Monitor {
    fn open(context: ReadContext, path: PathBuf) -> Self {
        let census = checked_json::read::<Census>(&path, |_| false).unwrap_or_else(|error| {
            tracing::warn!(%error, "counting the files of unknown owners again");
            None
        });
        let census = census.unwrap_or_default();

        Self {
            context,
            path,
            saved_position: census.position,
            census,
            checked: None,
            reachable: BTreeSet::new(),
            last_uid: None,
            newest_uid: None,
        }
    }

    fn update(&mut self) -> Result<()> {
        let views = &self.context.views;
        let state = Some((views.position(&Tenant::system()), views.configured()));
        if self.checked != state {
            self.find_reachable()?;
            self.checked = state;
        }

        let census = self.census.update(&self.context, &self.reachable, self.last_uid != self.newest_uid)?;
        let is_far_ahead = !census.buckets.is_empty() && census.position > self.saved_position + SAVE_AFTER;
        let must_save = is_far_ahead || census.buckets != self.census.buckets;
        self.census = census;
        self.last_uid = self.newest_uid;

        if must_save {
            match self.save() {
                Ok(()) => self.saved_position = self.census.position,
                Err(error) => tracing::warn!(%error, "cannot save the count of files with unknown owners"),
            }
        }
        Ok(())
    }

    fn save(&self) -> std::io::Result<()> {
        self.path.parent().map_or(Ok(()), std::fs::create_dir_all)?;
        checked_json::write(&self.path, &self.census)
    }

    fn find_reachable(&mut self) -> Result<()> {
        let context = &self.context;
        let directory = Directory::open(&context.views)?;
        let accounts = directory.accounts(&context.tenant)?;
        self.newest_uid = accounts.iter().map(|account| account.number).max();

        let mut users = Vec::new();
        for account in accounts.iter().filter(|account| !account.disabled && !account.keys_only) {
            let who = context.credentials().of_account(&directory, account, None);
            let who = who.map_err(|error| ErrorKind::Unavailable.with(error.to_string()))?;
            if who.has_restricted_file_access() {
                users.push(who.without_file_permissions());
            }
        }

        let mut reachable = BTreeSet::new();
        for (bucket, record) in context.views.names()?.buckets()? {
            // A home's owner has full access to its files.
            for who in users.iter().filter(|_| bucket != HOME_BUCKET) {
                if can_reach(context, who, &bucket, record.owner_id.as_deref())? {
                    reachable.insert(bucket.clone());
                    break;
                }
            }
        }
        self.reachable = reachable;
        Ok(())
    }

    fn check(&self) -> Option<Check> {
        let totals = self.census.buckets.iter().map(|(bucket, counts)| (bucket, counts.total()));
        let affected = Vec::from_iter(totals.filter(|(_, total)| *total > 0));
        if affected.is_empty() {
            return None;
        }

        let files = text::count(affected.iter().map(|(_, total)| total).sum::<u64>(), "file");
        let names =
            affected.iter().take(MAX_NAMED_BUCKETS).map(|(bucket, total)| format!("{bucket} ({total})"));
        let summary = format!("users cannot open {files} whose owner is unknown");
        Some(health::warn(NAME, health::with_names(summary, names, affected.len() as u64), CLOSED_FILES.next))
    }
}

fn can_reach(
    context: &ReadContext,
    who: &Identity,
    bucket: &str,
    owner: Option<&str>,
) -> std::result::Result<bool, ObjectError> {
    let access = context.access();
    Ok(!who.folders_below(bucket, "").is_empty()
        || access.is_listed(who, bucket, owner)?
        || access.check(&AccessRequest::bucket(who, Action::ListBucket, bucket)).is_ok())
}
