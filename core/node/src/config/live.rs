//! The settings of a running node, which follow the shared document.

mod retention;

use super::Schema;
use super::layers::{Layers, Revision, overlay};
use crate::settings::Settings;
use parking_lot::Mutex;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Duration;
use stead_client::wire::{self, Origin};
use stead_cluster::RepairOptions;
use stead_event::Tenant;
use stead_module::retention::PeriodSource;
use stead_module::settings::{Effective, Scope, Setting, Values};
use stead_module::{Failure, Registry, codes, health};
use stead_runtime::{Adjustable, Changes, Mirror, blocking};
use stead_view::Views;
use tokio::sync::{Notify, watch};

/// Poll interval for a new shared document.
const TICK: Duration = Duration::from_millis(500);

/// The address that a listener is bound to.
pub struct Listening {
    /// The name of its setting.
    pub setting: String,
    /// The address. The port is 0 if it is picked later.
    pub at: SocketAddr,
    /// Whether the command line overrides the setting.
    pub said: bool,
}

/// Settings that change while the node runs.
pub struct Live {
    data: PathBuf,
    schema: Schema,
    /// The node's own settings.
    own: Values,
    /// The shared document at startup.
    document: Revision,
    initial: Arc<Layers>,
    now: Adjustable<Arc<Layers>>,
    /// The current values of live settings, and the initial values of all others.
    effective: Adjustable<Arc<Values>>,
    repair_options: Adjustable<RepairOptions>,
    listening: Mutex<Vec<Listening>>,
    /// The address of `--listen`, if this start has one.
    listen_base: Mutex<Option<SocketAddr>>,
    /// The last revision that [`follow`] has taken.
    taken: watch::Sender<u64>,
    wake: Arc<Notify>,
    revisions: Mutex<retention::Revisions>,
}

impl Live {
    /// Reads `stead.toml` and the cached shared document. `overrides` are TOML documents that take precedence over both.
    pub fn load(data: &Path, registry: &Registry, overrides: &[String]) -> Result<Arc<Self>, Failure> {
        let invalid = |why| Failure::new(codes::SETTINGS, format!("the settings are not valid: {why}"));
        let schema = Schema::new(registry)?;
        let (mut own, _) = schema.read_file(data)?;
        for text in overrides {
            own = overlay(own, &schema.parse_local(text).map_err(invalid)?);
        }
        let local = Layers::merge(&schema, "", &own).map_err(invalid)?;
        let document = Revision::load(data);
        let layers = Arc::new(Layers::merge(&schema, &document.document, &own).unwrap_or_else(|why| {
            tracing::error!(why, "the shared settings cannot be used; using stead.toml only");
            local
        }));
        Ok(Arc::new(Self {
            data: data.to_owned(),
            schema,
            own,
            taken: watch::Sender::new(document.revision),
            document,
            initial: layers.clone(),
            effective: Adjustable::new(Arc::new(layers.values.clone())),
            repair_options: Adjustable::new(layers.settings.copies.options()),
            now: Adjustable::new(layers),
            listening: Mutex::default(),
            listen_base: Mutex::default(),
            wake: Arc::default(),
            revisions: Mutex::default(),
        }))
    }

    /// Makes the settings available to modules, and adds the health check for ignored settings.
    pub(crate) fn register(self: &Arc<Self>, registry: &Registry, listen_base: Option<SocketAddr>) {
        *self.listen_base.lock() = listen_base;
        let live = self.clone();
        let periods: PeriodSource = Box::new(move |context| live.retention(context));
        registry.provide(crate::CORE, Arc::new(periods));
        let (values, now) = (self.effective.clone(), self.now.clone());
        registry.provide(crate::CORE, Arc::new(Effective { values, listen_base }));
        registry.add_check(crate::CORE, move || {
            let names = now.get().ignored.join(", ");
            if names.is_empty() {
                return Vec::new();
            }
            let message = format!("this node ignores unknown shared settings: {names}");
            let next = "upgrade this node, or remove them with `stead config unset NAME`";
            vec![(codes::SETTINGS, health::warn("shared settings", message, next))]
        });
    }

    /// The declared settings.
    pub fn schema(&self) -> &Schema {
        &self.schema
    }

    /// The core's settings at startup.
    pub fn initial(&self) -> &Settings {
        &self.initial.settings
    }

    /// The core's current settings, including changes that wait for a restart.
    pub fn now(&self) -> Settings {
        self.now.get().settings.clone()
    }

    /// The values that modules see.
    pub fn effective(&self) -> Arc<Values> {
        self.effective.get()
    }

    /// Whether a setting is set, locally or in the shared document.
    pub fn is_set(&self, name: &str) -> bool {
        self.now.get().values.0.contains_key(name)
    }

    /// Whether this node's own settings have a value for a setting.
    pub(super) fn is_local(&self, name: &str) -> bool {
        self.own.0.contains_key(name)
    }

    /// The current value of a setting, by its full name.
    pub fn value<T: serde::de::DeserializeOwned>(&self, name: &str) -> Option<T> {
        T::deserialize(self.now.get().values.of(self.schema.get(name)?)).ok()
    }

    /// Records the address that a listener is bound to.
    pub fn listens(&self, listener: Listening) {
        let mut listening = self.listening.lock();
        listening.retain(|known| known.setting != listener.setting);
        listening.push(listener);
    }

    /// The current options of the repair worker.
    pub fn repair_options(&self) -> Adjustable<RepairOptions> {
        self.repair_options.clone()
    }

    /// Subscribes to changes.
    pub fn changes(&self) -> Changes<Arc<Layers>> {
        self.now.changes()
    }

    /// Whether the log or a join has provided a newer document that changes a setting which is read only at startup.
    /// If so, that document is cached for the next start. Blocking.
    pub(crate) fn needs_restart(&self, views: &Views, mirror: &Mirror) -> bool {
        let logged = Revision::read(views).ok().flatten().unwrap_or_default();
        let newest = std::cmp::max_by_key(Revision::load(&self.data), logged, |known| known.revision);
        let differs = |layers: Layers| {
            let mut fixed = self.schema.settings().filter(|setting| setting.scope != Scope::Live);
            fixed.any(|setting| layers.values.of(setting) != self.initial.values.of(setting))
        };
        newest != self.document
            && Layers::merge(&self.schema, &newest.document, &self.own).is_ok_and(differs)
            && self.save(&newest, mirror)
    }

    /// Applies the document that a join has cached. A new node downloads its blocks and starts its modules
    /// before [`follow`] starts. Blocking.
    pub(crate) fn take_cached(&self, mirror: &Mirror) {
        let cached = Revision::load(&self.data);
        if cached != self.document {
            self.take(&cached, mirror);
        }
    }

    /// The cached shared document, which [`follow`] keeps current. Blocking.
    pub(super) fn cached(&self) -> Revision {
        Revision::load(&self.data)
    }

    /// Applies only the repair rate of a peer's document, if that is newer. [`follow`] applies the rest later.
    pub(super) fn apply_repair_rate(&self, shared: &Revision) -> Result<(), String> {
        if shared.revision <= *self.taken.borrow() {
            return Ok(());
        }
        let layers = Layers::merge(&self.schema, &shared.document, &self.own)?;
        let mut options = self.repair_options.get();
        options.bytes_per_second = layers.settings.copies.options().bytes_per_second;
        self.repair_options.set(options);
        Ok(())
    }

    /// Applies a shared document, or changes nothing.
    pub(super) fn apply(&self, document: &str) -> Result<(), String> {
        let layers = Layers::merge(&self.schema, document, &self.own)?;
        let effective = self.schema.settings().filter_map(|setting| {
            let source = if setting.scope == Scope::Live { &layers } else { &*self.initial };
            Some((setting.name.clone(), source.values.0.get(&setting.name)?.clone()))
        });
        let effective = Values(effective.collect());
        self.schema.validate(&effective)?;
        self.effective.set(Arc::new(effective));
        self.repair_options.set(layers.settings.copies.options());
        self.now.set(Arc::new(layers));
        Ok(())
    }

    /// Waits briefly until a committed revision is in effect on this node.
    pub(crate) async fn wait_for(&self, revision: u64) {
        self.wake.notify_one();
        _ = tokio::time::timeout(4 * TICK, self.taken.subscribe().wait_for(|taken| *taken >= revision)).await;
    }

    /// Applies a revision, and returns whether it was saved for the next start.
    fn take(&self, new: &Revision, mirror: &Mirror) -> bool {
        if let Err(why) = self.apply(&new.document) {
            tracing::error!(
                revision = new.revision,
                why,
                "the shared settings cannot be used; keeping the previous values"
            );
        }
        self.taken.send_replace(new.revision);
        self.save(new, mirror)
    }

    /// Caches a revision for the next start, and returns whether that succeeded.
    fn save(&self, new: &Revision, mirror: &Mirror) -> bool {
        new.save(&self.data, mirror)
            .inspect_err(|error| tracing::warn!(%error, "cannot save the shared settings"))
            .is_ok()
    }

    /// All settings with their values and origins. `mesh` is the mesh port, which is bound later than the others.
    pub fn show(&self, revision: u64, document: String, mesh: Option<u16>) -> wire::Config {
        let layers = self.now.get();
        let settings: Vec<_> =
            self.schema.settings().map(|setting| self.describe(setting, &layers.values, mesh)).collect();
        let waiting = settings.iter().filter(|setting| setting.running.is_some());
        wire::Config {
            revision,
            document,
            waiting: waiting.map(|setting| setting.name.clone()).collect(),
            settings,
        }
    }

    fn describe(&self, setting: &Setting, values: &Values, mesh: Option<u16>) -> wire::Setting {
        let (name, live) = (setting.name.clone(), setting.scope == Scope::Live);
        let (value, initial) = (values.of(setting), self.initial.values.of(setting));
        let listening = self.listening.lock();
        let bound = listening.iter().find(|listener| listener.setting == name);
        // `--listen` takes the place of this setting, so a restart would change nothing.
        let is_unused = name == "cluster.listen_address" && self.listen_base.lock().is_some();
        wire::Setting {
            running: (!live && !is_unused && initial != value).then(|| setting.redact(initial)),
            origin: match bound {
                Some(listener) if listener.said => Origin::Start,
                _ if self.own.0.contains_key(&name) => Origin::Node,
                _ if values.0.contains_key(&name) => Origin::Cluster,
                _ => Origin::Default,
            },
            shared: setting.scope != Scope::Local,
            live,
            value: match bound {
                Some(Listening { at, .. }) if at.port() == 0 => {
                    SocketAddr::new(at.ip(), mesh.unwrap_or(0)).to_string().into()
                }
                Some(listener) => listener.at.to_string().into(),
                None => setting.redact(value),
            },
            name,
        }
    }
}

/// Applies each new shared document, until shutdown.
pub async fn follow(live: Weak<Live>, views: Views, mirror: Mirror, mut stop: stead_runtime::Shutdown) {
    let Some((mut kept, wake)) = live.upgrade().map(|live| (live.document.clone(), live.wake.clone())) else {
        return;
    };
    // The log position at the last read of the view.
    let mut asked = None;
    let mut stopping = false;
    loop {
        let position = Some(views.position(&Tenant::system()));
        match live.upgrade() {
            None => return,
            Some(live) if asked != position => {
                if catch_up(live, &views, &mirror, &mut kept).await {
                    asked = position;
                }
            }
            Some(_) => {}
        }
        if stopping {
            return;
        }
        // One more pass follows the shutdown signal, so that the next start sees the latest settings.
        stopping = tokio::select! {
            () = stop.wait() => true,
            _ = tokio::time::timeout(TICK, wake.notified()) => false,
        };
    }
}

/// Applies the current document if it differs from `kept`. Returns false if that must be retried.
async fn catch_up(live: Arc<Live>, views: &Views, mirror: &Mirror, kept: &mut Revision) -> bool {
    let views = views.clone();
    let now = match blocking(move || Revision::read(&views)).await {
        Ok(Some(now)) => now,
        Ok(None) => return true,
        Err(error) => {
            tracing::warn!(%error, "cannot read the shared settings; will retry");
            return false;
        }
    };
    if now == *kept {
        return true;
    }
    tracing::info!(revision = now.revision, "shared settings");
    let copy = now.clone();
    let mirror = mirror.clone();
    let taken = blocking(move || live.take(&copy, &mirror)).await;
    if taken {
        *kept = now;
    }
    taken
}
