//! Creates, branches, configures and deletes databases.

use crate::service::{Current, LEASE};
use crate::state::{Configured, Created, DATABASES, Database, HistoryHeld, Image};
use crate::takeover::Recovery;
use crate::{Databases, Error, METRICS, SYSTEM, history, retention};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use stead_event::Timestamp;
use stead_journal::{JournalError, Ownership, Takeover};
use stead_module::auth::Caller;
use stead_module::auth::Permission;
use stead_module::state::{StateError, Transaction};

const MAX_NAME_BYTES: usize = 63;
const MAX_DATABASES: usize = 1000;
pub const DEFAULT_HISTORY_SECS: u64 = 86_400;
const MAX_HISTORY_SECS: u64 = 3650 * 86_400;
const MAX_HISTORY_BYTES: u64 = 1 << 50;

/// A database's properties.
#[derive(Clone, Debug, Serialize, Deserialize, schemars::JsonSchema)]
#[schemars(rename = "DatabaseInfo")]
pub struct Info {
    /// The name.
    pub name: String,
    /// The time of creation.
    #[schemars(with = "String")]
    pub created: Timestamp,
    /// The size of the SQLite file: current on the primary, and as of the last checkpoint on other nodes.
    pub size_bytes: u64,
    /// How long past states are kept.
    pub history_secs: u64,
    /// The earliest time that can be read.
    #[schemars(with = "String")]
    pub oldest: Timestamp,
    /// The primary. An idle database has none.
    pub node: Option<String>,
    /// The nodes that store the primary's journal.
    pub journal_replicas: Vec<String>,
    /// The space that past states take, before replication.
    #[serde(default)]
    pub history_bytes: u64,
    /// The oldest states are dropped beyond this size.
    #[serde(default)]
    pub history_max_bytes: u64,
}

impl Databases {
    /// See [`Info::size_bytes`].
    pub(crate) fn size_bytes(&self, database: &Database) -> u64 {
        self.primary(database.id).map_or(database.image.size, |primary| primary.head().snapshot.size)
    }

    fn info(&self, name: &str, database: &Database) -> Result<Info, Error> {
        let tables = self.host.state().read_local(&self.system)?;
        let checkpoints = history::checkpoints(&tables, name, usize::MAX)?;
        let journal = database.attachment.as_ref().map(|at| &at.journal);
        let label = |node| self.host.cluster().display_name(node);

        Ok(Info {
            name: name.to_owned(),
            created: database.created,
            size_bytes: self.size_bytes(database),
            history_secs: database.history_secs,
            oldest: checkpoints.first().map_or(database.created, |checkpoint| checkpoint.time),
            node: journal.map(|journal| label(&journal.writer)),
            journal_replicas: journal.iter().flat_map(|journal| &journal.replicas).map(label).collect(),
            history_bytes: retention::used_bytes(&checkpoints),
            history_max_bytes: retention::budget(database, &checkpoints),
        })
    }

    async fn readable(&self, caller: &Caller) -> Result<Vec<(String, Database)>, Error> {
        self.authorize(caller, SYSTEM, false)?;
        self.host.state().read(&self.system).await?;

        let mut all = self.all()?;
        all.retain(|(name, database)| self.admit(caller, name, database).is_ok());
        Ok(all)
    }

    /// The names of the databases that the caller may read, without `system`.
    pub async fn names(&self, caller: &Caller) -> Result<Vec<String>, Error> {
        let all = self.readable(caller).await?;
        Ok(all.into_iter().map(|(name, _)| name).collect())
    }

    /// Describes the databases that the caller may read, without `system`.
    pub async fn list(&self, caller: &Caller) -> Result<Vec<Info>, Error> {
        let all = self.readable(caller).await?;
        all.iter().map(|(name, database)| self.info(name, database)).collect()
    }

    /// Describes one database.
    pub async fn show(&self, caller: &Caller, name: &str) -> Result<Info, Error> {
        self.info(name, &self.open(caller, name).await?.database)
    }

    /// Whether a managed PostgreSQL database has the name. `stead db` addresses both kinds.
    async fn is_managed(&self, name: &str) -> Result<bool, Error> {
        let scope = stead_module::resources::Scope::new(&self.host, &self.system);
        // The kind is unknown if this build lacks the module.
        let Ok(kind) = scope.kind("postgres") else {
            return Ok(false);
        };
        let found = scope.view().find(&kind, name).await;
        Ok(found.map_err(stead_module::Failure::from)?.is_some())
    }

    /// Like buckets, databases are created and deleted only with unrestricted keys.
    fn require_unrestricted(&self, caller: &Caller, name: &str) -> Result<(), Error> {
        self.authorize(caller, name, true)?;
        match caller.identity.may_administer() {
            true => Ok(()),
            false => Err(Error::new("42501", "a scoped key cannot create, configure or delete databases")),
        }
    }

    /// Fails unless the caller may create a database of this name now.
    pub async fn check_new(&self, caller: &Caller, name: &str) -> Result<(), Error> {
        let allowed = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
        if name.len() > MAX_NAME_BYTES
            || !name.starts_with(|c: char| c.is_ascii_alphanumeric())
            || !name.chars().all(allowed)
        {
            return Err(Error::invalid(format!(
                "invalid name {name:?}: use up to {MAX_NAME_BYTES} letters, digits, dots, hyphens and underscores, starting with a letter or digit"
            )));
        }
        self.require_unrestricted(caller, name)?;
        // Otherwise a user could own the database that others write to without naming it.
        let is_default =
            name == METRICS || name.trim_end_matches(|c: char| c.is_ascii_digit() || c == '-') == "redis";
        if is_default && !Permission::CreateForTenant.allows(&caller.identity) {
            return Err(Error::new("42501", format!("only the administrator may create database {name}")));
        }
        if name == SYSTEM
            || self.is_managed(name).await?
            || self.host.state().read(&self.system).await?.get(&DATABASES, name)?.is_some()
        {
            return Err(Error::new("42P04", format!("database {name} already exists")));
        }
        match self.all()?.len() < MAX_DATABASES {
            true => Ok(()),
            false => Err(Error::new("54000", format!("the limit of {MAX_DATABASES} databases is reached"))),
        }
    }

    /// `transaction` must protect the image's blocks. Returns false if one of its preconditions failed.
    pub(crate) async fn commit_new(
        &self,
        caller: &Caller,
        name: &str,
        image: Image,
        mut transaction: Transaction,
    ) -> Result<bool, Error> {
        self.check_new(caller, name).await?;
        self.check_quota(image.size)?;
        transaction.expect(name, 0);
        let who = &caller.identity;
        let owner =
            if Permission::CreateForTenant.allows(who) { String::new() } else { who.canonical_id.clone() };
        transaction.append(name, &Created { owner, history_secs: DEFAULT_HISTORY_SECS, image })?;
        committed(transaction).await
    }

    /// Creates an empty database.
    pub async fn create(&self, caller: &Caller, name: &str) -> Result<(), Error> {
        while !self.commit_new(caller, name, Image::default(), self.host.state().transaction(caller)).await? {
        }
        Ok(())
    }

    /// Creates a database that shares the blocks of `source`, as it is now or was at a time.
    pub async fn branch(
        self: &Arc<Self>,
        caller: &Caller,
        source: &str,
        name: &str,
        at: Option<Timestamp>,
    ) -> Result<(), Error> {
        self.check_new(caller, name).await?;
        loop {
            let (snapshot, Current { revision, .. }) =
                self.snapshot(self.open(caller, source).await?, at).await?;
            let (root, pins) =
                self.storage.tree.clone().store(snapshot.base.root, snapshot.overlay()).await?;
            let mut transaction = self.host.state().transaction(caller);
            transaction.keep_pinned(&Arc::new(pins));
            transaction.reuse(source, revision, root.map(|root| root.cid));
            if self.commit_new(caller, name, Image { size: snapshot.size, root }, transaction).await? {
                return Ok(());
            }
        }
    }

    pub(crate) async fn manage(&self, caller: &Caller, name: &str) -> Result<(Current, Transaction), Error> {
        self.require_unrestricted(caller, name)?;
        let (current, mut transaction) =
            (self.open(caller, name).await?, self.host.state().transaction(caller));
        transaction.expect(name, current.revision);
        Ok((current, transaction))
    }

    /// Changes the given limits of the history. Zero bytes selects the default budget.
    /// A shorter period takes effect after the trash period. A budget protects the disk, so it applies at once.
    pub async fn limit_history(
        &self,
        caller: &Caller,
        name: &str,
        secs: Option<u64>,
        max_bytes: Option<u64>,
    ) -> Result<(), Error> {
        check_history(secs, max_bytes)?;
        loop {
            let (mut current, mut transaction) = self.manage(caller, name).await?;
            let mut event = Configured {
                history_secs: secs.unwrap_or(current.database.history_secs),
                history_max_bytes: max_bytes,
                keep_from: 0,
            };
            let old = current.database.history_secs;
            event.apply(&mut current.database);
            let database = &mut current.database;
            if let Some(holds) = database.holds.after_change(&old, &database.history_secs, &self.host)? {
                database.holds = holds.clone();
                transaction.append(name, &HistoryHeld { holds })?;
            }
            event.keep_from = self.keep_from(&current, 0)?;
            transaction.append(name, &event)?;
            if committed(transaction).await? {
                return Ok(());
            }
        }
    }

    /// Deletes a database and its history, into the trash if there is one. Its branches stay.
    pub async fn delete(&self, caller: &Caller, name: &str) -> Result<(), Error> {
        let database = self.host.require::<Self>()?.commit_deletion(caller, name).await?;
        self.primary(database.id).inspect(|primary| drop(primary.stop()));
        // No session may go on to use the deleted database.
        if let Some(journal) = database.attachment.map(|attachment| attachment.journal) {
            let takeover = Takeover { writer_stopped: true, ..Takeover::default() };
            if matches!(
                self.journals.seal(&journal, takeover).await,
                Ok(_) | Err(JournalError::Unavailable(_))
            ) && journal.writer != self.host.context().node
            {
                tokio::time::sleep(LEASE).await;
            }
            self.journals.remove(journal);
        }
        Ok(())
    }

    /// Runs [`Self::recover_journal`] in another tenant, for the cluster's administrator.
    pub async fn recover_for_tenant(
        &self,
        caller: &Caller,
        tenant: &str,
        name: &str,
        force: bool,
    ) -> Result<Info, Error> {
        if !Permission::ManageOtherTenants.allows(&caller.identity) {
            return Err(Error::new("42501", "only the cluster's administrator can name a tenant"));
        }
        let tenant = tenant.parse().map_err(|_| Error::invalid(format!("invalid tenant {tenant:?}")))?;
        let databases = self.host.for_tenant(&tenant).await?.require::<Self>()?;
        databases.recover_journal(&databases.system, name, force).await?;
        databases.show(&databases.system, name).await
    }

    /// Moves the journal into a checkpoint. With `force`, transactions whose journal replicas are lost are discarded.
    pub async fn recover_journal(
        self: &Arc<Self>,
        caller: &Caller,
        name: &str,
        force: bool,
    ) -> Result<(), Error> {
        let id = self.manage(caller, name).await?.0.database.id;
        let result = self.sync(name).await;
        if result.is_ok() || !force {
            return result;
        }
        match Recovery::new(self, name, id, &mut None).attempt(true).await? {
            Ownership::Detached => self.restart_feeds(name, id).await,
            _ => result,
        }
    }
}

pub fn check_history(secs: Option<u64>, max_bytes: Option<u64>) -> Result<(), Error> {
    match secs <= Some(MAX_HISTORY_SECS) && max_bytes <= Some(MAX_HISTORY_BYTES) {
        true => Ok(()),
        false => Err(Error::invalid("the history may be at most 3650 days and 1 PiB")),
    }
}

pub async fn committed(transaction: Transaction) -> Result<bool, Error> {
    match transaction.commit().await {
        Err(StateError::Conflict) => Ok(false),
        result => Ok(result.map(|_| true)?),
    }
}
