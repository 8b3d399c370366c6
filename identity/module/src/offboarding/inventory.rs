//! Combines the log with the current state into the list of a user's items.

use super::ending::Ending;
use super::history::{Author, Changes, Found, History};
use super::rules::Setup;
use super::{Offboarder, Step};
use std::collections::{BTreeMap, BTreeSet};
use stead_accounts::{Account, Credential, CredentialKind, Directory, Result};
use stead_client::Url;
use stead_module::api::ApiError;
use stead_module::auth::access::Folder;
use stead_objects::ReadContext;
use stead_view::ListQuery;

/// The item of a module or kind that cannot be listed, so that an incomplete list never looks complete.
fn unlisted(module: &str, error: &ApiError) -> Step {
    let mut step = Step::review("module", module, "Its items could not be listed");
    step.item.fail(error);
    step
}

impl Offboarder {
    /// The pending items, followed by those for review.
    pub(super) async fn inventory(&self) -> Result<Vec<Step>> {
        let History { slots, changes, .. } = self.read_history().await?;
        let (mut steps, home) = {
            let rows = self.accounts.rows()?;
            let mut steps = self.own_credentials(&rows)?;
            for found in slots.into_values().flatten() {
                steps.extend(self.step_of(&rows, found)?);
            }
            (steps, Folder::home(&rows, &self.account)?)
        };
        for (index, (host, part)) in self.scope.host.offboarding().into_iter().enumerate() {
            match part.list(&host, &self.scope.caller, &self.account).await {
                Ok(items) => steps.extend(items.into_iter().map(|item| {
                    Step::ends(&item.kind, &item.name, &item.description, Ending::Module(index, item.clone()))
                })),
                Err(error) => steps.push(unlisted(host.name(), &error)),
            }
        }
        steps.extend(self.resources(&changes).await);
        let query = ListQuery { prefix: home.prefix.clone(), max: 1, ..ListQuery::default() };
        if !self.scope.host.context().views.names()?.list(&home.bucket, &query)?.objects.is_empty() {
            steps.push(Step::review(
                "folder",
                format!("{}/{}", home.bucket, home.prefix),
                "The user's home folder",
            ));
        }
        let mut seen = BTreeSet::new();
        steps.retain(|step| seen.insert(step.item.id()));
        steps.sort_by_key(|step| step.ending.is_none());
        Ok(steps)
    }

    async fn read_history(&self) -> Result<History> {
        let account = self.account.clone();
        let all = self.accounts.rows()?.list::<Account>(&format!("{}/", account.tenant))?;
        let has_predecessor = all.iter().any(|other| other.name == account.name && other.id != account.id);
        let (context, since) =
            (ReadContext::clone(self.scope.host.context()), has_predecessor.then_some(account.created));
        let sentences = self.accounts.host().registry().sentences();
        stead_runtime::blocking(move || History::read(&context, &sentences, account, since)).await
    }

    /// The account itself, and its keys and invitation, regardless of their creator.
    fn own_credentials(&self, rows: &Directory) -> Result<Vec<Step>> {
        let (accounts, mut steps) = (&self.accounts, Vec::new());
        let Some(account) = self.live_account(rows, &self.account.id)? else {
            return Ok(steps);
        };
        if !account.disabled || accounts.is_suspended(rows, &account)? {
            let description = "The account, with its sessions and its sign-ins to applications";
            steps.push(Step::ends("user", &account.name, description, Ending::Disable));
        }
        let keys = accounts.context().views.keys()?.keys()?.into_iter();
        let keys = keys.filter(|key| key.canonical_id == account.id).map(|key| key.access_key);
        for id in keys.chain(accounts.credentials(rows, &account)?.into_iter().map(|own| own.id)) {
            steps.extend(self.key(rows, id)?);
        }
        steps.extend(self.invitation(rows, &account.id)?);
        Ok(steps)
    }

    fn step_of(
        &self,
        rows: &Directory,
        Found { setup, author, position, .. }: Found,
    ) -> Result<Option<Step>> {
        let is_own = matches!(&setup, Setup::SmbPassword(id) if *id == self.account.id);
        let step = match setup {
            _ if author == Author::Other && !is_own => None,
            Setup::Key(id) => self.key(rows, id)?,
            Setup::Invitation(id) => self.invitation(rows, &id)?,
            Setup::SmbPassword(id) => self.live_account(rows, &id)?.map(|Account { name, .. }| {
                let ending = Ending::delete(Url::new("/api/v1/smb/passwords").segment(&name));
                Step::ends("smb-password", &name, format!("The SMB password of {name}"), ending)
            }),
            Setup::OfBucket(bucket, step) => self.has_bucket(&bucket, position)?.then_some(step),
            Setup::Other(step) => Some(step),
        };
        Ok(step.map(|step| match author == Author::Namesake && !is_own {
            true => {
                let description =
                    format!("{} (set up on a node by a system user of this name)", step.item.description);
                Step::review(&step.item.kind, &step.item.name, description)
            }
            false => step,
        }))
    }

    fn live_account(&self, rows: &Directory, id: &str) -> Result<Option<Account>> {
        Ok(rows.find(&format!("id/{id}"))?)
    }

    /// Whether a bucket exists, and was created before a position of the log.
    fn has_bucket(&self, name: &str, before: u64) -> Result<bool> {
        let bucket = self.scope.host.context().views.names()?.bucket(name)?;
        Ok(bucket.is_some_and(|bucket| bucket.id <= before))
    }

    /// The step for an access key that is still valid.
    fn key(&self, rows: &Directory, id: String) -> Result<Option<Step>> {
        let (host, context) = (self.accounts.host(), self.accounts.context());
        if id == context.credentials().successor(host.root_access_key()) {
            let description = "The root key, which the user created; replace it with `stead key rotate`";
            return Ok(Some(Step::review("key", id, description)));
        }
        let holder = match rows.get::<Credential>(&id)? {
            Some(key) if key.kind == CredentialKind::Session || !key.is_valid(context.now()) => None,
            Some(key) => self.live_account(rows, &key.user)?.map(|holder| (holder.sign_in_name(), key.label)),
            None => {
                let key = context.views.keys()?.key(&id)?;
                key.filter(|key| key.revoked.is_none()).map(|key| (key.name, String::new()))
            }
        };
        Ok(holder.map(|(holder, label)| {
            let description = match label.is_empty() {
                true => format!("An access key of {holder}"),
                false => format!("An access key of {holder} ({label})"),
            };
            Step::ends("key", &id, description, Ending::Key(id.clone()))
        }))
    }

    fn invitation(&self, rows: &Directory, id: &str) -> Result<Option<Step>> {
        match self.live_account(rows, id)? {
            Some(invited) if self.accounts.is_invited(rows, &invited)? => {
                let name = invited.sign_in_name();
                let description = format!("An unused link that sets the password of {name}");
                Ok(Some(Step::ends("invitation", name, description, Ending::Invitation(Box::new(invited)))))
            }
            _ => Ok(None),
        }
    }

    /// The existing resources that the user has created or changed.
    async fn resources(&self, changes: &BTreeMap<String, Changes>) -> Vec<Step> {
        let (own, mut steps) = (format!("user/{}", self.account.name), Vec::new());
        for kind in self.scope.kinds() {
            let prefix = format!("{}/", kind.name);
            if !changes.keys().any(|resource| resource.starts_with(&prefix)) {
                continue;
            }
            let items = match self.scope.view().list(&kind).await {
                Ok(items) => items,
                Err(error) => {
                    steps.push(unlisted(kind.module, &error));
                    continue;
                }
            };
            for item in items {
                let resource = format!("{prefix}{}", item.name);
                // Changes from before its creation concerned a deleted resource of the same name.
                let is_current =
                    |found: &&Changes| item.created.is_none_or(|(_, at)| found.latest >= Some(at));
                if let Some(found) = changes.get(&resource).filter(is_current).filter(|_| resource != own) {
                    let description = format!("{} {}", self.account.name, found.sentences.join("; "));
                    steps.push(Step::review(kind.name, &item.name, description));
                }
            }
        }
        steps
    }
}
