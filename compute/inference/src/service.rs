//! The models of the cluster, and the changes to them.

use crate::state::{Added, Audience, Changed, Deleted, MODELS, Model, ModelChanges, ModelSettings, Source};
use crate::{NOT_FOUND, cache, invalid, local, monitor, relay, resource};
use std::sync::Arc;
use stead_module::api::{ApiError, StatusCode};
use stead_module::auth::{Caller, Identity};
use stead_module::resources::{conflict, trash};
use stead_module::state::{Position, StateError, Transaction};
use stead_module::{Failure, Host};
use stead_scheduler::Scheduler;

const MAX_MODELS: usize = 200;

pub type Result<T = (), E = ApiError> = std::result::Result<T, E>;

pub struct Models {
    pub host: Host,
    pub system: Caller,
    pub scheduler: Arc<Scheduler>,
    pub cache: cache::Cache,
    pub activity: local::Activity,
    pub sessions: relay::Sessions,
    pub monitor: monitor::Monitor,
}

/// The state of a name before a model is added under it.
pub struct Slot {
    pub revision: Position,
    replaced: Option<Model>,
}

pub fn not_found(name: &str) -> ApiError {
    let message = format!("model {name:?} does not exist");
    ApiError::new(StatusCode::NOT_FOUND, NOT_FOUND, message)
}

pub fn already_exists(name: &str) -> ApiError {
    conflict(format!("model {name} already exists"), "choose another name, or add --replace")
}

/// Like the names of apps, and with the dots of version numbers.
pub fn check_name(name: &str) -> Result<(), Failure> {
    let is_valid = stead_workload::check_name(&name.replace('.', "-")).is_ok();
    let rule = "use up to 40 lowercase letters, digits, dots, hyphens and underscores";
    is_valid.then_some(()).ok_or_else(|| invalid(format!("invalid model name {name:?}: {rule}")))
}

async fn commit(transaction: Transaction, name: &str) -> Result {
    match transaction.commit().await {
        Err(StateError::Conflict) => {
            Err(conflict(format!("model {name} was changed at the same time"), "repeat the command"))
        }
        result => Ok(result.map(drop)?),
    }
}

impl Models {
    pub fn new(host: &Host) -> Result<Self, Failure> {
        Ok(Self {
            host: host.clone(),
            system: Caller::new(Identity::local(host.name()), Default::default()),
            scheduler: host.require()?,
            cache: cache::Cache::new(host),
            activity: Default::default(),
            sessions: Default::default(),
            monitor: Default::default(),
        })
    }

    /// All models in this node's view, sorted by name.
    pub fn list(&self) -> Result<Vec<(String, Model)>> {
        let tables = self.host.state().read_local(&self.system)?;
        let rows = tables.scan(&MODELS, b"", None, usize::MAX)?.into_iter();
        Ok(Vec::from_iter(rows.map(|(name, model)| (String::from_utf8_lossy(&name).into_owned(), model))))
    }

    /// A model if it exists, and the revision of its name.
    pub fn lookup(&self, name: &str) -> Result<(Option<Model>, Position)> {
        if check_name(name).is_err() {
            return Ok((None, 0));
        }
        let tables = self.host.state().read_local(&self.system)?;
        Ok((tables.get(&MODELS, name)?, tables.revision(name)?))
    }

    pub fn find(&self, name: &str) -> Result<Model> {
        self.lookup(name)?.0.ok_or_else(|| not_found(name))
    }

    /// Fails unless a model can be added under this name.
    pub fn slot(&self, name: &str, replace: bool) -> Result<Slot> {
        check_name(name)?;
        match self.lookup(name)? {
            (Some(_), _) if !replace => Err(already_exists(name)),
            (None, _) if self.list()?.len() >= MAX_MODELS => {
                Err(invalid(format!("the limit of {MAX_MODELS} models is reached")).into())
            }
            (replaced, revision) => Ok(Slot { revision, replaced }),
        }
    }

    async fn keep_in_trash(&self, transaction: &mut Transaction, name: &str, model: &Model) -> Result {
        if trash::is_available(&self.host).await {
            trash::keep(transaction, &trash::Entry::new(resource::KIND, name, model.size_bytes()))?;
        }
        Ok(())
    }

    /// Commits a model whose file, if it has one, is stored in the transaction.
    pub async fn add(
        &self,
        mut transaction: Transaction,
        (name, slot): (&str, Slot),
        source: Source,
        changes: &ModelChanges,
    ) -> Result {
        let mut defaults = ModelSettings::defaults(source.summary());
        transaction.expect(name, slot.revision);
        if let Some(replaced) = &slot.replaced {
            // New weights must not open a restricted name to all users.
            if replaced.settings.access == Audience::Granted {
                defaults.access = replaced.settings.access;
            }
            self.keep_in_trash(&mut transaction, name, replaced).await?;
        }
        let settings = defaults.with(changes, source.summary())?;
        transaction.append(name, &Added { source, settings })?;
        commit(transaction, name).await
    }

    fn change(&self, caller: &Caller, name: &str) -> Result<(Model, Transaction)> {
        let ((model, revision), mut transaction) =
            (self.lookup(name)?, self.host.state().transaction(caller));
        transaction.expect(name, revision);
        Ok((model.ok_or_else(|| not_found(name))?, transaction))
    }

    pub async fn configure(&self, caller: &Caller, name: &str, changes: &ModelChanges) -> Result {
        let (model, mut transaction) = self.change(caller, name)?;
        let settings = model.settings.with(changes, model.source.summary())?;
        transaction.append(name, &Changed { settings })?;
        commit(transaction, name).await
    }

    /// The leader then stops its server.
    pub async fn delete(&self, caller: &Caller, name: &str) -> Result {
        let (model, mut transaction) = self.change(caller, name)?;
        self.keep_in_trash(&mut transaction, name, &model).await?;
        transaction.append(name, &Deleted {})?;
        commit(transaction, name).await
    }
}
