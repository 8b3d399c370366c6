//! Creates, copies, changes and deletes databases. The caller has been authorized.

use crate::NOT_FOUND;
use crate::archive::Archive;
use crate::history::{History, Lineage, Source};
use crate::server::{Program, Recovery, SERVICE, Settings, package_program};
use crate::state::{ARCHIVES, Changed, Configured, Created, Deleted, HistoryHeld, Rewound};
use std::sync::Arc;
use std::time::Duration;
use stead_event::Timestamp;
use stead_log::Draft;
use stead_module::auth::{Caller, Identity};
use stead_module::resources::{Scope, View};
use stead_module::state::{EventKind, Transaction};
use stead_module::{Failure, Host, codes};
use stead_scheduler::{NO_NODE, Scheduler, Snapshot, invalid};
use stead_volumes::{Volumes, volumes_in};
use stead_workload::{Kind, Phase, Workload, check_database_name, database_app};

/// The major versions whose packages are looked for. Older ones lack settings and operators that the server needs.
const MAJORS: std::ops::RangeInclusive<u32> = 14..=30;
const MEMORY_BYTES: std::ops::RangeInclusive<u64> = 128 << 20..=1 << 44;
const HISTORY_SECS: std::ops::RangeInclusive<u64> = 60..=366 * 86_400;
const COMMAND_TIMEOUT: Duration = Duration::from_secs(120);
/// A busy volume can write a checkpoint between the preparation of its clone and the commit.
const MAX_ATTEMPTS: usize = 10;

/// Commits a transaction, archives the WAL up to it, and prints a time before it in microseconds.
///
/// A recovery stops at the first commit after its target, and fails if there is none.
const FLUSH: &str = r#"
export PGOPTIONS='-c default_transaction_read_only=off -c statement_timeout=0'
psql -XAtc 'select (extract(epoch from clock_timestamp()) * 1e6)::bigint where txid_current() > 0'
segment=$(psql -XAtc 'select pg_walfile_name(pg_switch_wal() - 1)')
for i in $(seq 1000); do
    [ -e "$PGDATA/pg_wal/archive_status/$segment.ready" ] || exit 0
    sleep 0.05
done
echo 'the server does not archive its WAL' >&2
exit 1
"#;

/// Prints the `ALTER SYSTEM` settings and [`END`], whose absence shows that the output was cut off.
const SETTINGS: &str =
    r#"touch "$PGDATA/postgresql.auto.conf"; cat "$PGDATA/postgresql.auto.conf"; echo '# end'"#;
const END: &str = "# end";

/// Managed PostgreSQL databases.
pub struct Servers {
    pub host: Host,
    pub scheduler: Arc<Scheduler>,
    pub volumes: Arc<Volumes>,
    pub system: Caller,
}

/// A database's app and its current settings.
pub struct Server {
    pub workload: Workload,
    pub settings: Settings,
}

/// The settings that a user chooses. A missing one keeps its value or its default.
#[derive(Default)]
pub struct Choices {
    pub image: Option<String>,
    pub major: Option<u32>,
    /// Zero removes the limit.
    pub memory_bytes: Option<u64>,
    pub history_secs: Option<u64>,
    pub new_password: bool,
    /// Discards the `ALTER SYSTEM` settings.
    pub reset_settings: bool,
    /// Resolves the image's name again, and restarts the server.
    pub upgrade: bool,
}

impl Choices {
    pub fn check(&self) -> Result<(), Failure> {
        let problem = match self {
            Self { image: Some(_), major: Some(_), .. } => {
                "choose an image or the major version of a package, not both"
            }
            Self { major: Some(major), .. } if !MAJORS.contains(major) => {
                "the major version must be 14 or later"
            }
            _ if self.memory_bytes.is_some_and(|bytes| bytes > 0 && !MEMORY_BYTES.contains(&bytes)) => {
                "the memory limit must be from 128 MiB to 16 TiB"
            }
            _ if self.history_secs.is_some_and(|secs| !HISTORY_SECS.contains(&secs)) => {
                "the history must last from one minute to one year"
            }
            _ => return Ok(()),
        };
        Err(invalid(problem))
    }
}

/// The app of a database, unless it is being deleted.
pub fn find<'a>(snapshot: &'a Snapshot, name: &str) -> Result<&'a Workload, Failure> {
    let found = snapshot.find(Kind::App, &database_app(name)).ok();
    found
        .filter(|workload| workload.status.phase != Phase::Removing)
        .ok_or_else(|| Failure::new(NOT_FOUND, format!("PostgreSQL database {name:?} does not exist")))
}

pub fn history_in(view: &View, current: &Lineage) -> Result<History, Failure> {
    Ok(History::new(current, volumes_in(view, &current.volume_prefix())?))
}

/// The configured period, or a longer one that still applies.
pub fn history_secs_in_force(view: &View, lineage: &Lineage) -> Result<u64, Failure> {
    let archive = view.tables()?.get(&ARCHIVES, &lineage.id)?.unwrap_or_default();
    Ok(archive.holds.secs_in_force(archive.history_secs, &view.context))
}

pub fn history_secs_in(view: &View, lineage: &Lineage) -> Result<u64, Failure> {
    Ok(view.tables()?.get(&ARCHIVES, &lineage.id)?.unwrap_or_default().history_secs)
}

impl Servers {
    pub fn start(host: &Host) -> Result<Arc<Self>, Failure> {
        let servers = Arc::new(Self {
            host: host.clone(),
            scheduler: host.require()?,
            volumes: host.require()?,
            system: Caller::new(Identity::local(host.name()), Default::default()),
        });
        host.provide(servers.clone());
        Ok(servers)
    }

    /// The state that this node has applied.
    pub fn view(&self) -> View {
        Scope::new(&self.host, &self.system).view()
    }

    pub async fn load(&self, workload: &Workload) -> Result<Server, Failure> {
        Ok(Server {
            settings: Settings::of(&self.scheduler.server_deployment(workload).await?)?,
            workload: workload.clone(),
        })
    }

    /// Requires a quorum.
    pub async fn open(&self, name: &str) -> Result<Server, Failure> {
        self.load(find(&*self.scheduler.current().await?, name)?).await
    }

    /// Runs a shell script next to a ready server, where `psql` needs no password.
    pub async fn run(&self, workload: &Workload, script: &str) -> Result<String, Failure> {
        let unavailable = |message| Failure::new(codes::UNAVAILABLE, message);
        let instance = workload.ready(SERVICE).next();
        let instance = instance.ok_or_else(|| unavailable("the server is not ready"))?;
        let command = ["/bin/sh", "-ec", script].map(str::to_owned).into();
        let output = Box::pin(self.scheduler.run_command(workload, instance, command));
        let output = tokio::time::timeout(COMMAND_TIMEOUT, output).await;
        output.map_err(|_| unavailable("the server did not respond in time"))?
    }

    fn random<const BYTES: usize>(&self) -> String {
        hex::encode(self.host.context().rng.bytes::<BYTES>())
    }

    /// The settings of a database that has nothing in common with any other.
    pub fn new_settings(&self, name: &str, program: Program, memory_bytes: Option<u64>) -> Settings {
        Settings {
            name: name.to_owned(),
            program,
            memory_bytes: memory_bytes.filter(|bytes| *bytes > 0),
            password: self.random::<20>(),
            password_id: self.random::<8>(),
            lineage: Lineage {
                database: name.to_owned(),
                id: self.random::<4>(),
                millis: self.host.context().now().as_micros() / 1000,
            },
            recovery: Recovery::default(),
            reset: String::new(),
            nonce: self.random::<8>(),
        }
    }

    /// Fails unless a database can be created under a name.
    pub async fn check_new(&self, name: &str) -> Result<(), Failure> {
        check_database_name(name).map_err(invalid)?;
        let (snapshot, scope) = (self.scheduler.current().await?, Scope::new(&self.host, &self.system));
        let is_embedded = match scope.kind("db") {
            Ok(kind) => name == "system" || scope.view().find(&kind, name).await?.is_some(),
            Err(_) => false,
        };
        match is_embedded || snapshot.find(Kind::App, &database_app(name)).is_ok() {
            true => Err(Failure::new(codes::CONFLICT, format!("database {name} already exists"))
                .next("choose another name")),
            false => Ok(()),
        }
    }

    /// The latest of the major versions that the most nodes have installed.
    async fn common_major(&self) -> Result<u32, Failure> {
        let counts = self.scheduler.count_nodes_with(MAJORS.map(package_program).collect()).await;
        let count = |major: &u32| counts.get(&package_program(*major)).copied().unwrap_or(0);
        MAJORS.filter(|major| count(major) > 0).max_by_key(count).ok_or_else(|| {
            Failure::new(NO_NODE, "no node both runs apps and has PostgreSQL 14 or later").next(
                "start the nodes with `--enable apps,postgres`; then run `apt install postgresql` on them, or add --image postgres:17",
            )
        })
    }

    /// Checks that a node can run the server, and pins its image.
    pub async fn resolve(&self, caller: &Caller, settings: &Settings) -> Result<Settings, Failure> {
        let mut deployment = settings.deployment();
        self.scheduler.resolve_server(caller, &mut deployment).await?;
        Settings::of(&deployment)
    }

    /// The settings of a new, empty database. It changes nothing.
    pub async fn plan(&self, caller: &Caller, name: &str, choices: &Choices) -> Result<Settings, Failure> {
        choices.check()?;
        self.check_new(name).await?;
        let program = match (&choices.image, choices.major) {
            (Some(image), _) => Program::Image(image.clone(), Default::default()),
            (None, Some(major)) => Program::Package(major),
            (None, None) => Program::Package(self.common_major().await?),
        };
        self.resolve(caller, &self.new_settings(name, program, choices.memory_bytes)).await
    }

    /// Starts a transaction with an event, and with the length of the history if that is given.
    pub fn describe(
        &self,
        caller: &Caller,
        settings: &Settings,
        event: &impl EventKind,
        history_secs: Option<u64>,
    ) -> Result<Transaction, Failure> {
        let (mut transaction, id) = (self.host.state().transaction(caller), settings.lineage.id.clone());
        transaction.append(&settings.name, event)?;
        if let Some(history_secs) = history_secs {
            transaction.append(&settings.name, &Configured { id, history_secs })?;
        }
        Ok(transaction)
    }

    /// Commits settings together with events. `replaces` is the app's revision, or 0 for a new database.
    pub async fn deploy(
        &self,
        caller: &Caller,
        settings: &Settings,
        replaces: u32,
        events: &[Draft],
    ) -> Result<(), Failure> {
        let archive = Archive::new(&self.host, &settings.lineage);
        archive.create().await?;
        let names = (settings.name.as_str(), format!("PostgreSQL, {}", settings.program));
        self.scheduler.deploy_server(caller, names, settings.deployment(), replaces, events).await
    }

    /// Removes the bucket of a new database that was refused. After other errors, it may yet be committed.
    async fn undo_creation(&self, settings: &Settings, result: Result<(), Failure>) -> Result<(), Failure> {
        let refusals = [codes::CONFLICT, codes::INVALID, codes::PRECONDITION];
        if result.as_ref().is_err_and(|failure| refusals.iter().any(|code| failure.is(*code))) {
            Archive::new(&self.host, &settings.lineage).remove().await?;
        }
        result
    }

    pub async fn create(&self, caller: &Caller, name: &str, choices: &Choices) -> Result<(), Failure> {
        let (settings, event) = (self.plan(caller, name, choices).await?, Created { from: None, at: None });
        let events = self.describe(caller, &settings, &event, choices.history_secs)?.into_events().await?;
        self.undo_creation(&settings, self.deploy(caller, &settings, 0, &events).await).await
    }

    /// Makes the WAL up to a time available, if the server runs. Otherwise, a recovery has only what is archived.
    async fn flush(&self, server: &Server, at: Timestamp) -> Result<(), Failure> {
        if server.workload.ready(SERVICE).next().is_none() {
            return Ok(());
        }
        match self.run(&server.workload, FLUSH).await.map(|output| output.parse::<i64>()) {
            Ok(Ok(micros)) if micros < at.as_micros() => {
                return Err(invalid(format!("{at} is in the future, by the clock of the server's node")));
            }
            Ok(_) => {}
            Err(failure) => {
                tracing::warn!(server.settings.name, error = failure.message, "cannot archive WAL")
            }
        }
        Ok(self.host.context().caught_up().await?)
    }

    /// Deploys `settings` on a copy of a database's state at a time, or of its current state.
    async fn deploy_copy(
        &self,
        caller: &Caller,
        (original, at): (&Server, Option<Timestamp>),
        settings: &mut Settings,
        replaces: u32,
        description: Transaction,
    ) -> Result<(), Failure> {
        let history = history_in(&self.view(), &original.settings.lineage)?;
        let source = match at {
            Some(at) if at > self.host.context().now() => {
                return Err(invalid(format!("{at} is in the future")));
            }
            Some(at) => history.source_at(at)?,
            None => Source::Latest(history.latest()?),
        };
        let description = description.into_events().await?;
        match at {
            Some(at) => self.flush(original, at).await?,
            // This only shortens the copy's crash recovery.
            None => drop(self.run(&original.workload, "psql -Xc checkpoint").await),
        }
        let (stored, snapshot) = match source {
            Source::Latest(stored) => {
                self.volumes.sync_for_snapshots(&[stored.volume.name.clone()].into()).await?;
                (stored, None)
            }
            Source::Base(stored, base) => (stored, Some(base.snapshot.as_str())),
            Source::Replay(stored, base, at) => {
                let [new, old] =
                    [&settings.lineage, &stored.lineage].map(|one| Archive::new(&self.host, one));
                new.create().await?;
                new.stage(&settings.lineage, &old, &stored.lineage, base).await?;
                settings.recovery = Recovery::replay(at, base.at);
                (stored, Some(base.snapshot.as_str()))
            }
        };
        if at.is_some() {
            let text = self.run(&original.workload, SETTINGS).await.ok();
            settings.recovery.settings = text.and_then(|text| Some(text.strip_suffix(END)?.to_owned()));
            if settings.recovery.settings.is_none() {
                tracing::warn!(
                    app = original.workload.name,
                    "cannot read a database's current settings; recovering without them"
                );
            }
        }
        let (volume, mut attempts) = (settings.lineage.volume(), 0);
        loop {
            let clone = self.volumes.prepare_clone(caller, &stored.volume.name, snapshot, &volume);
            let events = [clone.await?.into_events().await?, description.clone()].concat();
            attempts += 1;
            match self.deploy(caller, settings, replaces, &events).await {
                Err(failure) if failure.is(codes::PRECONDITION) && attempts < MAX_ATTEMPTS => {}
                result => return result,
            }
        }
    }

    pub async fn branch(
        &self,
        caller: &Caller,
        from: &str,
        name: &str,
        at: Option<Timestamp>,
    ) -> Result<(), Failure> {
        self.check_new(name).await?;
        let original = self.open(from).await?;
        let Settings { program, memory_bytes, lineage, .. } = &original.settings;
        let mut settings =
            self.resolve(caller, &self.new_settings(name, program.clone(), *memory_bytes)).await?;
        let (from, history_secs) = (Some(from.to_owned()), history_secs_in(&self.view(), lineage)?);
        let description = self.describe(caller, &settings, &Created { from, at }, Some(history_secs))?;
        let result = Box::pin(self.deploy_copy(caller, (&original, at), &mut settings, 0, description)).await;
        self.undo_creation(&settings, result).await
    }

    /// The settings of a database's next lineage.
    pub fn next_lineage(&self, current: &Settings) -> Result<Settings, Failure> {
        let newest = history_in(&self.view(), &current.lineage)?.lineages.pop();
        let mut settings =
            Settings { recovery: Recovery::default(), nonce: self.random::<8>(), ..current.clone() };

        // Names give lineages their order, whatever the clock does.
        let earliest = newest.map_or(0, |stored| stored.lineage.millis + 1);
        settings.lineage.millis = earliest.max(self.host.context().now().as_micros() / 1000);
        Ok(settings)
    }

    /// Returns the time that undoes it.
    pub async fn rewind(&self, caller: &Caller, name: &str, to: Timestamp) -> Result<Timestamp, Failure> {
        let original = self.open(name).await?;
        self.save_passwords(&original.workload).await;
        let mut settings = self.next_lineage(&original.settings)?;
        let (description, replaces) =
            (self.describe(caller, &settings, &Rewound { to }, None)?, original.workload.status.current);
        Box::pin(self.deploy_copy(caller, (&original, Some(to)), &mut settings, replaces, description))
            .await?;
        self.host.context().caught_up().await?;
        let history = history_in(&self.view(), &settings.lineage)?;
        Ok(history.current().map(|stored| stored.volume.created).unwrap_or_default())
    }

    /// The settings after a change, and its description. That is empty if the server need not restart.
    pub async fn plan_change(
        &self,
        caller: &Caller,
        server: &Server,
        choices: &Choices,
    ) -> Result<(Settings, String), Failure> {
        choices.check()?;
        let (mut settings, mut changes) = (server.settings.clone(), Vec::new());
        match (&mut settings.program, &choices.image) {
            (Program::Package(_), Some(_)) => {
                return Err(invalid("the database runs from a package, and cannot move to an image")
                    .next("create a new database, and copy the data with pg_dump"));
            }
            (Program::Image(name, images), new)
                if choices.upgrade || new.as_ref().is_some_and(|new| new != name) =>
            {
                (*name, *images) = (new.clone().unwrap_or(name.clone()), Default::default());
                changes.push(format!("the current image {name}"));
            }
            _ => changes.extend(choices.upgrade.then(|| "the installed package".to_owned())),
        }
        if let Some(bytes) = choices.memory_bytes.filter(|bytes| *bytes != settings.memory_bytes.unwrap_or(0))
        {
            settings.memory_bytes = Some(bytes).filter(|bytes| *bytes > 0);
            changes.push("a new memory limit".into());
        }
        if choices.new_password {
            settings.password = self.random::<20>();
            settings.password_id = self.random::<8>();
            changes.push("a new password".into());
        }
        changes.extend(choices.reset_settings.then(|| "the default settings".to_owned()));
        if !changes.is_empty() {
            settings.nonce = self.random::<8>();
            if choices.reset_settings {
                settings.reset = settings.nonce.clone();
            }
            settings = self.resolve(caller, &settings).await?;
        }
        Ok((settings, changes.join(" and ")))
    }

    /// Keeps the current period in force for the trash period, if `secs` is shorter.
    async fn hold_history(&self, caller: &Caller, settings: &Settings, secs: u64) -> Result<(), Failure> {
        let id = settings.lineage.id.clone();
        let revision = self.view().tables()?.revision(&settings.name)?;
        let archive = self.view().tables()?.get(&ARCHIVES, &id)?.unwrap_or_default();
        let Some(holds) = archive.holds.after_change(&archive.history_secs, &secs, &self.host)? else {
            return Ok(());
        };
        let mut transaction = self.host.state().transaction(caller);
        transaction.expect(&settings.name, revision);
        transaction.append(&settings.name, &HistoryHeld { id, holds })?;
        transaction.commit().await?;
        Ok(())
    }

    pub async fn change(&self, caller: &Caller, name: &str, choices: &Choices) -> Result<(), Failure> {
        let server = self.open(name).await?;
        let (settings, what) = self.plan_change(caller, &server, choices).await?;
        if let Some(secs) = choices.history_secs {
            self.hold_history(caller, &settings, secs).await?;
        }
        if !what.is_empty() {
            let description = self.describe(caller, &settings, &Changed { what }, choices.history_secs)?;
            let events = description.into_events().await?;
            return self.deploy(caller, &settings, server.workload.status.current, &events).await;
        }
        if let Some(history_secs) = choices.history_secs {
            let event = Configured { id: settings.lineage.id.clone(), history_secs };
            self.describe(caller, &settings, &event, None)?.commit().await?;
        }
        Ok(())
    }

    /// Fails while an app that is not in `leaving` uses the database.
    pub async fn check_unused(&self, name: &str, leaving: &[&str]) -> Result<(), Failure> {
        let snapshot = self.scheduler.current().await?;
        match snapshot.clients_of(name).into_iter().find(|app| !leaving.contains(app)) {
            Some(app) => Err(Failure::new(codes::CONFLICT, format!("app {app} uses database {name}"))
                .next(format!("run `stead app down {app}` first"))),
            None => Ok(()),
        }
    }

    /// Stops the server, and moves its app, its volumes and its bucket to the trash.
    pub async fn delete(&self, caller: &Caller, name: &str) -> Result<(), Failure> {
        let Server { workload, settings } = self.open(name).await?;
        self.check_unused(name, &[]).await?;
        let scope = Scope::new(&self.host, &stead_scheduler::managed::elevated(caller));
        let apps = scope.kind("app")?;
        apps.resource.delete(&scope.of(&apps), &workload.name).await?;
        let event = Deleted { id: settings.lineage.id.clone() };
        self.describe(caller, &settings, &event, None)?.commit().await?;
        for stored in history_in(&self.view(), &settings.lineage)?.lineages {
            self.volumes.delete(caller, &stored.volume.name, true).await?;
        }
        Archive::new(&self.host, &settings.lineage).remove().await
    }
}
