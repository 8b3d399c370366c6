//! Creates the home folders of users who become members through a group, a provider or a restore.

use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use stead_accounts::{Accounts, Result, TenantRow};
use stead_event::{Position, Tenant};
use stead_module::{Host, codes, health};

/// The minimum interval between two passes.
const PAUSE: Duration = Duration::from_secs(1);
const RETRY: Duration = Duration::from_secs(10);

pub fn start(host: &Host, accounts: &Arc<Accounts>) {
    let (accounts, problem) = (accounts.clone(), Arc::new(Mutex::new(None)));
    let (reported, context) = (problem.clone(), host.context().clone());
    host.health_check(move || {
        let warning = reported.lock().clone().filter(|_| context.is_leader());
        Vec::from_iter(warning.map(|warning| (codes::SETTINGS, warning)))
    });
    host.spawn_on_leader("homes", move || {
        let (accounts, problem) = (accounts.clone(), problem.clone());
        async move {
            let (views, system, mut done) = (&accounts.context().views, Tenant::system(), HashMap::new());
            loop {
                let position = views.position(&system);
                let error = create_missing(&accounts, &mut done).await.err();
                let has_failed = error.is_some();
                *problem.lock() = error.map(|error| {
                    let message = format!("cannot create home folders: {}", error.body.detail);
                    health::warn("homes", message, &error.body.next)
                });
                tokio::time::sleep(if has_failed { RETRY } else { PAUSE }).await;
                if !has_failed {
                    views.at(&system, position + 1).await;
                }
            }
        }
    });
}

/// `done` has the revision of each tenant's directory for which all homes exist.
async fn create_missing(accounts: &Accounts, done: &mut HashMap<Tenant, Position>) -> Result<()> {
    let others = accounts.rows()?.list::<TenantRow>("")?.into_iter().filter(|row| !row.deleted);
    let mut result = Ok(());
    for tenant in [Tenant::main()].into_iter().chain(others.map(|row| row.name)) {
        let revision = accounts.rows()?.revision(&format!("directory/{tenant}"))?;
        if done.get(&tenant) != Some(&revision) {
            let members = accounts.rows()?.accounts(&tenant)?;
            match accounts.create_homes(&members).await {
                Ok(()) => drop(done.insert(tenant, revision)),
                error => result = error,
            }
        }
    }
    result
}
