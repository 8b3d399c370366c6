//! Updates the accounts of directory users without waiting for their next sign-in.
//!
//! A sync reads everything before it changes anything, so a directory that fails halfway suspends nobody.

use super::client::{Connection, Entry, present};
use super::{groups, users};
use crate::provider::Provider;
use crate::{Sso, with_timeout};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;
use stead_accounts::errors::{PROVIDER, conflict};
use stead_accounts::{Account, Person, Result, actor};
use stead_event::Via;
use stead_metrics::prometheus_client::metrics::counter::Counter;
use stead_module::api::{ApiError, StatusCode};
use stead_module::{Failure, Host, health};

/// Ends a search whose server never sends a last page.
const MAX_PAGES: usize = 2500;

stead_module::settings! {
    /// The sync with LDAP directories.
    pub struct Settings in "sso" {
        /// The time between syncs of LDAP and Active Directory users, or 0 for none ([sso.md](sso.md#directory-sync)).
        live sync_interval_secs: u64 = 300, range(0, 604_800);
    }
}

#[derive(Default)]
pub struct Status {
    /// By provider, the error of this node's last sync.
    pub errors: parking_lot::Mutex<BTreeMap<String, String>>,
    /// Keeps an older result from replacing a newer one.
    turn: tokio::sync::Mutex<()>,
    runs: Counter,
    failures: Counter,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
pub struct SsoSyncResult {
    /// The number of accounts that belong to the provider.
    pub checked: usize,
    /// The accounts whose state or roles changed.
    pub changes: Vec<SsoSyncChange>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct SsoSyncChange {
    pub user: String,
    /// `suspended`, `resumed` or `updated`.
    pub change: String,
    /// The user's state in the directory.
    pub reason: String,
}

/// An account, and its user in the directory.
struct Finding {
    account: Account,
    /// `None` if the directory no longer has the user.
    person: Option<Person>,
    is_blocked: bool,
}

impl Finding {
    fn reason(&self) -> String {
        match &self.person {
            None => "not in the directory".into(),
            Some(_) if self.is_blocked => "disabled or expired in the directory".into(),
            Some(person) if person.roles.is_empty() => "in no mapped group".into(),
            Some(person) => format!("has the roles {}", Vec::from_iter(person.roles.clone()).join(", ")),
        }
    }
}

pub fn start(host: &Host, sso: &Arc<Sso>) -> Result<(), Failure> {
    let (mut settings, this) = (host.watch_settings::<Settings>()?, sso.clone());
    host.spawn("directory-sync", async move {
        // The copy of a restore drill must not contact the directory.
        this.accounts.host().registry().promoted().await;
        loop {
            let seconds = settings.current().sync_interval_secs;
            tokio::select! {
                () = tokio::time::sleep(Duration::from_secs(seconds)), if seconds > 0 => this.sync_all().await,
                _ = settings.changed() => {}
            }
        }
    });
    host.context().metrics.register("sso", |registry| {
        registry.register("syncs", "Syncs with LDAP directories", sso.sync.runs.clone());
        registry.register("sync_failures", "Syncs that failed", sso.sync.failures.clone());
    });
    let this = sso.clone();
    host.health_check(move || {
        let warn = |(name, error): (&String, &String)| {
            let next = format!("correct the cause, and run `stead sso sync {name}`");
            (PROVIDER, health::warn("directory sync", error.clone(), next))
        };
        this.sync.errors.lock().iter().map(warn).collect()
    });
    Ok(())
}

impl Sso {
    async fn sync_all(&self) {
        let mut providers = self.providers().unwrap_or_default();
        providers.retain(|provider| provider.config.is_ldap() && self.accounts.context().is_leader());
        self.sync.errors.lock().retain(|name, _| providers.iter().any(|provider| provider.name == *name));
        for provider in providers {
            if let Err(error) = self.sync(&provider, false).await {
                tracing::warn!(
                    provider = provider.name,
                    error = error.body.detail,
                    "the directory sync failed"
                );
            }
        }
    }

    /// Syncs the accounts of an LDAP provider. `force` accepts a result that looks incomplete.
    pub(crate) async fn sync(&self, provider: &Provider, force: bool) -> Result<SsoSyncResult> {
        let _turn = self.sync.turn.lock().await;
        let result = self.sync_accounts(provider, force).await;
        self.sync.runs.inc();
        let mut errors = self.sync.errors.lock();
        errors.remove(&provider.name);
        if let Err(error) = &result {
            self.sync.failures.inc();
            errors.insert(provider.name.clone(), error.body.detail.clone());
        }
        result
    }

    async fn sync_accounts(&self, provider: &Provider, force: bool) -> Result<SsoSyncResult> {
        let name = &provider.name;
        let mut accounts = self.accounts.rows()?.accounts(&provider.tenant)?;
        accounts.retain(|account| account.external.as_ref().is_some_and(|own| own.provider == *name));
        if accounts.is_empty() {
            return Ok(SsoSyncResult::default());
        }
        let secret = self.secret(provider)?;
        let read = async {
            let mut connection = with_timeout(self.connect(provider, secret.as_deref())).await?;
            let findings = self.read_directory(&mut connection, accounts, force).await?;
            if !force {
                check_complete(&mut connection, &findings).await?;
            }
            Ok(findings)
        };
        let findings = read.await.map_err(|cause: String| {
            let message = format!("cannot sync provider {name}, so no account was changed: {cause:.400}");
            ApiError::new(StatusCode::BAD_GATEWAY, PROVIDER, message).next(format!(
                "run `stead sso test {name}`; if the users have really left, run `stead sso sync {name} --force`"
            ))
        })?;
        if self.provider(name)?.config != provider.config {
            return Err(conflict(format!("provider {name} was changed during its sync")).next("try again"));
        }
        self.apply_findings(provider, findings).await
    }

    /// Accounts store only a hash of their subject, so this lists all users. That also finds renamed ones.
    async fn read_directory(
        &self,
        connection: &mut Connection<'_>,
        accounts: Vec<Account>,
        force: bool,
    ) -> Result<Vec<Finding>, String> {
        let (provider, now) = (connection.provider, self.accounts.context().now());
        let subject = |account: &Account| account.external.clone().map(|own| own.subject).unwrap_or_default();
        let mut entries: HashMap<_, Option<Entry>> =
            accounts.iter().map(|account| (subject(account), None)).collect();
        let (attributes, mut cookie, mut is_empty) = (users::attributes(&provider.config), Vec::new(), true);
        for page in 1.. {
            let filter = present(provider.config.user_attribute());
            let mut reply = with_timeout(connection.page(filter, &attributes, &cookie)).await?;
            cookie = std::mem::take(&mut reply.cookie);
            for user in reply.succeeded("the search for all users")? {
                is_empty = false;
                if let Some(slot) =
                    entries.get_mut(&self.accounts.external_subject(&users::person(provider, &user)))
                {
                    *slot = Some(user);
                }
            }
            match cookie.is_empty() {
                true => break,
                false if page == MAX_PAGES => {
                    return Err(format!("it has more than {MAX_PAGES} pages of users"));
                }
                false => {}
            }
        }
        if is_empty && !force {
            return Err(format!("no user is visible below {}", provider.config.base));
        }
        let mut findings = Vec::new();
        for account in accounts {
            let (mut person, mut is_blocked) = (None, false);
            if let Some(user) = entries.remove(&subject(&account)).flatten() {
                is_blocked = users::is_blocked(&user, now);
                with_timeout(connection.add_groups(&user, person.insert(users::person(provider, &user))))
                    .await?;
            }
            findings.push(Finding { account, person, is_blocked });
        }
        Ok(findings)
    }

    /// A failure for one account does not keep the others from being updated.
    async fn apply_findings(&self, provider: &Provider, findings: Vec<Finding>) -> Result<SsoSyncResult> {
        let via = Via { protocol: "sync".into(), ..Via::default() };
        let (caller, mut changes, mut outcome) = (actor(&provider.name, &via), Vec::new(), Ok(()));
        for finding in &findings {
            let (before, person) =
                (&finding.account, finding.person.as_ref().filter(|_| !finding.is_blocked));
            let change = match self.accounts.refresh_external(&caller, before, person).await {
                Ok(after) if after.disabled && !before.disabled => "suspended",
                Ok(after) if before.disabled && !after.disabled => "resumed",
                Ok(after) if after.external != before.external => "updated",
                result => {
                    outcome = outcome.and(result.map(drop));
                    continue;
                }
            };
            changes.push(SsoSyncChange {
                user: before.name.clone(),
                change: change.into(),
                reason: finding.reason(),
            });
        }
        outcome.map(|()| SsoSyncResult { checked: findings.len(), changes })
    }
}

/// A search account that has lost its permissions gets empty results instead of errors.
async fn check_complete(connection: &mut Connection<'_>, findings: &[Finding]) -> Result<(), String> {
    let (provider, people) =
        (connection.provider, Vec::from_iter(findings.iter().flat_map(|own| &own.person)));
    let enabled = Vec::from_iter(findings.iter().filter(|own| !own.account.disabled && !own.is_blocked));
    if people.is_empty() && enabled.len() > 1 {
        return Err(format!("none of its {} users is in the directory", enabled.len()));
    }
    let (of_everyone, mapped) = (provider.roles(|_| false), Vec::from_iter(provider.config.roles.keys()));
    if people.iter().any(|person| mapped.iter().any(|group| groups::is_member(&person.groups, group))) {
        return Ok(());
    }
    let had_group =
        |account: &Account| account.external.as_ref().is_some_and(|own| !own.roles.is_subset(&of_everyone));
    match enabled.iter().filter(|own| own.person.is_some() && had_group(&own.account)).count() {
        0 => Ok(()),
        1 if with_timeout(connection.sees_mapped_group()).await? => Ok(()),
        _ => Err("none of its users is in a mapped group any more".into()),
    }
}
