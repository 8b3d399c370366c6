//! The database service: shared state, authorization, and the opening of sessions.

use crate::backend::Backend;
use crate::files::Storage;
use crate::full_disk::Replayed;
use crate::monitor::Monitor;
use crate::primary::{Head, Primary};
use crate::queue::Queue;
use crate::sql::Spellings;
use crate::state::{DATABASES, Database};
use crate::{Error, SYSTEM, Session, Settings, worker};
use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;
use stead_event::{NodeId, Timestamp};
use stead_journal::Journals;
use stead_module::auth::Permission;
use stead_module::auth::access::Operation;
use stead_module::auth::{Caller, Identity};
use stead_module::backup::BeforeBackup;
use stead_module::space::Discardable;
use stead_module::state::{Position, Reader};
use stead_module::{Failure, Host};
use stead_objects::Usage;
use tokio::sync::Semaphore;

/// After a primary fails, another node can take over once this has passed.
pub const LEASE: Duration = Duration::from_millis(1800);
const MAX_SESSIONS: usize = 512;

/// The databases of one tenant. Modules get it with [`Host::require`].
pub struct Databases {
    pub(crate) host: Host,
    pub(crate) journals: Arc<Journals>,
    pub(crate) storage: Arc<Storage>,
    /// The databases that this node is working on, by id.
    pub(crate) claims: Mutex<HashMap<Position, Option<Arc<Primary>>>>,
    /// The journals whose recovery waits for disk space, by database id.
    pub(crate) replayed: Mutex<HashMap<Position, Replayed>>,
    /// For each primary, a cache of the columns that hold only canonical values.
    pub(crate) spellings: Mutex<Vec<(Weak<Primary>, Arc<Spellings>)>>,
    /// For each node that answered its last ping through another member, that member.
    pub(crate) relays: Mutex<HashMap<NodeId, NodeId>>,
    pub(crate) sessions: Arc<Semaphore>,
    /// The requests of all databases that need no write lock.
    pub(crate) reads: Arc<Queue>,
    pub(crate) settings: Settings,
    pub(crate) monitor: Monitor,
    /// The caller of background work.
    pub(crate) system: Caller,
}

/// A database as of one linearizable read.
pub struct Current {
    pub name: String,
    pub database: Database,
    pub revision: Position,
    pub tables: Reader,
}

impl Current {
    /// Fails if this is a later database of the same name.
    pub fn with_id(self, id: Position) -> Result<Self, Error> {
        match self.database.id == id {
            true => Ok(self),
            false => Err(Error::new("3D000", format!("database {:?} was deleted", self.name))),
        }
    }
}

impl Databases {
    /// Starts the service. It must run on every member, since any may store a journal replica.
    pub fn start(host: &Host) {
        // All tenants share the node's cache, threads and session limit.
        let main = host.registry().of_main().service::<Self>().filter(|_| !host.context().is_main());
        let databases = Arc::new(Self {
            host: host.clone(),
            journals: Journals::start(host, LEASE),
            storage: main.as_ref().map_or_else(|| Storage::new(host), |main| main.storage.clone()),
            claims: Mutex::default(),
            replayed: Mutex::default(),
            spellings: Mutex::default(),
            relays: Mutex::default(),
            sessions: main
                .as_ref()
                .map_or_else(|| Arc::new(Semaphore::new(MAX_SESSIONS)), |main| main.sessions.clone()),
            reads: main.as_ref().map(|main| main.reads.clone()).unwrap_or_default(),
            settings: host.settings().unwrap_or_default(),
            monitor: main.map_or_else(|| Monitor::new(host), |main| main.monitor.for_tenant()),
            system: Caller::new(Identity::local(host.name()), Default::default()),
        });
        databases.serve_members();
        let this = databases.clone();
        host.health_check(move || this.checks(MAX_SESSIONS));
        let this = databases.clone();
        host.provide(Arc::new(BeforeBackup(Box::new(move || worker::prepare_backup(this.clone()).boxed()))));
        host.spawn("databases", worker::run(databases.clone()));
        host.provide(Arc::new(databases.clone() as Arc<dyn Discardable>));
        host.provide(databases);
    }

    /// Separates the database ids of tenants. A failed read must not yield 0, which is the number of `main`.
    pub(crate) fn tenant_number(&self) -> Result<u64, Error> {
        let context = self.host.context();
        if context.is_main() {
            return Ok(0);
        }
        let row = context.credentials().tenant(&context.tenant).map_err(Error::unavailable)?;
        Ok(row.map_or(0, |row| row.number))
    }

    /// The databases of the caller's tenant.
    pub async fn of(self: &Arc<Self>, caller: &Caller) -> Result<Arc<Self>, Error> {
        match caller.identity.tenant().is_none_or(|tenant| *tenant == self.host.context().tenant) {
            true => Ok(self.clone()),
            false => Ok(self.host.of(caller).await?.require()?),
        }
    }

    /// Fails if a database may not grow by this much.
    pub(crate) fn check_quota(&self, bytes: u64) -> Result<(), Error> {
        let checked = self.host.context().check_tenant_quota(Usage { bytes, ..Usage::default() });
        checked.map_err(|error| match error.is_quota_exceeded() {
            true => Error::new("53100", error.to_string()),
            false => Failure::from(error).into(),
        })
    }

    pub(crate) fn current<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<Current, Error>> {
        Box::pin(async move {
            let tables = self.host.state().read(&self.system).await?;
            let missing = || Error::new("3D000", format!("database {name:?} does not exist"));
            Ok(Current {
                name: name.to_owned(),
                database: tables.get(&DATABASES, name)?.ok_or_else(missing)?,
                revision: tables.revision(name)?,
                tables,
            })
        })
    }

    /// All databases as this node knows them. After a read barrier, the list is current.
    pub(crate) fn all(&self) -> Result<Vec<(String, Database)>, Error> {
        let rows = self.host.state().read_local(&self.system)?.scan(&DATABASES, &[], None, usize::MAX)?;
        Ok(rows
            .into_iter()
            .map(|(name, database)| (String::from_utf8_lossy(&name).into_owned(), database))
            .collect())
    }

    /// Whether a node is attached to a database, as far as this node knows. If its state is unreadable, it assumes so.
    pub(crate) fn is_writer(&self, name: &str, id: Position, node: &NodeId) -> bool {
        let local =
            self.host.state().read_local(&self.system).and_then(|tables| tables.get(&DATABASES, name));
        let is_attached = |database: Database| {
            database.id == id && database.attachment.is_some_and(|at| at.journal.writer == *node)
        };
        local.map_or(true, |database| database.is_some_and(is_attached))
    }

    /// Checks the key's tenant, validity and scope.
    pub(crate) fn authorize(&self, caller: &Caller, name: &str, write: bool) -> Result<(), Error> {
        // Any key may open `system`, whose tables show only what the key may see.
        if name == SYSTEM && !write && !caller.identity.is_anonymous() {
            return Ok(self.host.context().check_caller(&caller.identity).map_err(Failure::from)?);
        }
        let operation = if write {
            Operation::write("databases:Write", name)
        } else {
            Operation::read("databases:Read", name)
        };
        Ok(self.host.context().authorize(caller, operation).map_err(Failure::from)?)
    }

    /// A database is open to the administrator and to its owner. The administrator's own are also open to scoped keys.
    /// Other users' are not, because any user could create a database under a name that a grant has.
    pub(crate) fn admit(&self, caller: &Caller, name: &str, database: &Database) -> Result<(), Error> {
        self.authorize(caller, name, false)?;
        let who = &caller.identity;
        let granted = match database.owner.as_str() {
            "" => self.host.context().access().is_scoped(who).map_err(Failure::from)?,
            owner => owner == who.canonical_id,
        };
        // A role has already been checked, and needs no ownership.
        if granted || Permission::OpenOthersDatabase.allows(who) {
            return Ok(());
        }
        Err(Error::new("42501", format!("database {name} belongs to another user")))
    }

    /// The current state of a database that the caller may read.
    pub(crate) async fn open(&self, caller: &Caller, name: &str) -> Result<Current, Error> {
        self.authorize(caller, name, false)?;
        let current = self.current(name).await?;
        self.admit(caller, name, &current.database)?;
        Ok(current)
    }

    /// Opens a session in the caller's tenant. Its first request finds the primary.
    pub async fn connect(self: &Arc<Self>, caller: Caller, name: &str) -> Result<Session, Error> {
        let this = &self.of(&caller).await?;
        if name == SYSTEM {
            this.authorize(&caller, name, false)?;
            let backend = Backend::new(this, None, Head::default(), Some(caller.clone()), false);
            return Session::new(this, caller, (name, 0), Some(backend));
        }
        let id = this.open(&caller, name).await?.database.id;
        Session::new(this, caller, (name, id), None)
    }

    /// Opens a read-only session on the state after the last transaction at or before a time.
    pub async fn connect_at(
        self: &Arc<Self>,
        caller: Caller,
        name: &str,
        at: Timestamp,
    ) -> Result<Session, Error> {
        if name == SYSTEM {
            return Err(Error::invalid("the system database has no history"));
        }
        let this = &self.of(&caller).await?;
        let current = this.open(&caller, name).await?;
        let id = current.database.id;
        let snapshot = this.readable_snapshot(current, Some(at)).await?;
        let backend = Backend::new(this, None, Head::new(snapshot, 0), None, false);
        Session::new(this, caller, (name, id), Some(backend))
    }
}
