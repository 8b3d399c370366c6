//! The settings of a running node: they follow the document that all nodes share.

use super::document::check;
use super::known::{is_live, is_shared, leaves, shown};
use super::layers::{Copy, Layers, copy, keep};
use crate::settings::Settings;
use parking_lot::Mutex;
use serde_json::Value;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Duration;
use stead_client::wire::{self, Origin, SettingChange};
use stead_cluster::LevelOptions;
use stead_event::Tenant;
use stead_module::Failure;
use stead_runtime::{Adjustable, Changes, blocking};
use stead_view::Views;

/// How often it is looked whether another document was set.
const TICK: Duration = Duration::from_millis(500);

/// Where a part of the node listens.
pub struct Listening {
    /// The setting of it.
    pub setting: String,
    /// What is in force; port 0 where one is picked later.
    pub at: SocketAddr,
    /// Whether the command line says so, whatever the settings say.
    pub said: bool,
}

/// Settings that change while the node runs.
pub struct Live {
    data: PathBuf,
    /// The text of the node's own file when it was started.
    own: String,
    /// The document that it was started with.
    document: Copy,
    /// What it was started with.
    begun: Settings,
    now: Adjustable<Arc<Layers>>,
    level: Adjustable<LevelOptions>,
    listening: Mutex<Vec<Listening>>,
}

impl Live {
    /// What a node starts with: its own file over the document that it saw last.
    pub fn load(data: &Path) -> Result<Arc<Self>, Failure> {
        let (settings, own) = Settings::own(data)?;
        let document = copy(data);
        let layers = Layers::of(&document.document, &own).unwrap_or_else(|why| {
            tracing::error!(
                why,
                "the shared settings do not fit this node's own; it goes by its own file"
            );
            Layers::alone(settings, &own)
        });
        Ok(Arc::new(Self {
            data: data.to_owned(),
            own,
            document,
            begun: layers.settings.clone(),
            level: Adjustable::new(layers.settings.copies.options()),
            now: Adjustable::new(Arc::new(layers)),
            listening: Mutex::default(),
        }))
    }

    /// The settings that the node was started with.
    pub fn begun(&self) -> &Settings {
        &self.begun
    }

    /// The settings as they are to be now. What needs a restart may be otherwise until then.
    pub fn now(&self) -> Settings {
        self.now.get().settings.clone()
    }

    /// Whether somebody set it, for this node or for all.
    pub fn is_set(&self, name: &str) -> bool {
        self.now.get().origin(name) != Origin::Default
    }

    /// The current value of a setting, by its full name.
    pub fn value<T: serde::de::DeserializeOwned>(&self, name: &str) -> Option<T> {
        let (_, value) = leaves(&self.now()).into_iter().find(|(known, _)| known == name)?;
        serde_json::from_value(value).ok()
    }

    /// Records the address that a listener is bound to.
    pub fn listens(&self, listener: Listening) {
        let mut listening = self.listening.lock();
        listening.retain(|known| known.setting != listener.setting);
        listening.push(listener);
    }

    /// How copies are levelled now.
    pub fn level(&self) -> Adjustable<LevelOptions> {
        self.level.clone()
    }

    /// For waiting until something is another.
    pub fn changes(&self) -> Changes<Arc<Layers>> {
        self.now.changes()
    }

    /// Takes another document over; answers whether it could be kept for the next start as well.
    fn take(&self, copy: &Copy) -> bool {
        let layers = check(&copy.document).and_then(|_| Layers::of(&copy.document, &self.own));
        match layers {
            Ok(layers) => {
                self.level.set(layers.settings.copies.options());
                self.now.set(Arc::new(layers));
            }
            Err(why) => tracing::error!(
                revision = copy.revision,
                why,
                "the shared settings cannot be used by this release; those before go on to count"
            ),
        }
        match keep(&self.data, copy) {
            Ok(()) => true,
            Err(error) => {
                tracing::warn!(%error, "the shared settings could not be kept for the next start");
                false
            }
        }
    }

    /// What this node runs with, and what is different until it is started anew. Only the mesh is opened later than all
    /// else: `mesh` is its port, once it has one.
    pub fn show(&self, revision: u64, document: String, mesh: Option<u16>) -> wire::Config {
        let layers = self.now.get();
        let running: Vec<(String, Value)> = leaves(&self.begun);
        let settings: Vec<wire::Setting> = leaves(&layers.settings)
            .into_iter()
            .map(|(name, value)| {
                let begun = running
                    .iter()
                    .find(|(known, _)| *known == name)
                    .map(|(_, value)| value);
                let waits = begun.filter(|begun| !is_live(&name) && **begun != value);
                let listening = self.listening.lock();
                let in_force = listening.iter().find(|part| part.setting == name);
                wire::Setting {
                    running: waits.map(|begun| shown(&name, begun.clone())),
                    origin: match in_force {
                        Some(part) if part.said => Origin::Start,
                        _ => layers.origin(&name),
                    },
                    shared: is_shared(&name),
                    live: is_live(&name),
                    value: match in_force {
                        Some(Listening { at, .. }) if at.port() == 0 => {
                            SocketAddr::new(at.ip(), mesh.unwrap_or(0)).to_string().into()
                        }
                        Some(part) => part.at.to_string().into(),
                        None => shown(&name, value),
                    },
                    name,
                }
            })
            .collect();
        let waiting = settings.iter().filter(|setting| setting.running.is_some());
        wire::Config {
            revision,
            document,
            waiting: waiting.map(|setting| setting.name.clone()).collect(),
            settings,
        }
    }
}

/// What another document changes for a node that has no file of its own.
pub(crate) fn changes(from: &Settings, to: &Settings) -> Vec<SettingChange> {
    let before = leaves(from);
    let differs = leaves(to).into_iter().filter_map(|(name, to)| {
        let from = before.iter().find(|(known, _)| *known == name)?.1.clone();
        (from != to).then(|| SettingChange {
            restart: !is_live(&name),
            name,
            from,
            to,
        })
    });
    differs.collect()
}

/// Takes documents over as they are set, until nobody needs the settings any more.
pub async fn follow(live: Weak<Live>, views: Views, mut stop: stead_runtime::Shutdown) {
    let Some(mut kept) = live.upgrade().map(|live| live.document.clone()) else {
        return;
    };
    // Where the log was when the view was asked last: as long as it is there, nothing is new.
    let mut asked = None;
    let mut stopping = false;
    loop {
        let position = Some(views.position(&Tenant::system()));
        match live.upgrade() {
            None => return,
            Some(live) if asked != position => {
                if catch_up(live, &views, &mut kept).await {
                    asked = position;
                }
            }
            Some(_) => {}
        }
        if stopping {
            return;
        }
        // One more pass follows the shutdown signal, so that the next start sees the latest settings.
        stopping = tokio::time::timeout(TICK, stop.wait()).await.is_ok();
    }
}

/// Takes the document over that counts now, if that is not the one that is kept. Answers whether it is kept.
async fn catch_up(live: Arc<Live>, views: &Views, kept: &mut Copy) -> bool {
    let views = views.clone();
    let now = match blocking(move || views.config().and_then(|config| config.now())).await {
        Ok(Some(record)) => Copy {
            revision: record.revision,
            document: record.document,
        },
        Ok(None) => return true,
        Err(error) => {
            tracing::debug!(%error, "the shared settings cannot be read now");
            return false;
        }
    };
    if now == *kept {
        return true;
    }
    tracing::info!(revision = now.revision, "shared settings");
    let copy = now.clone();
    let taken = blocking(move || live.take(&copy)).await;
    if taken {
        *kept = now;
    }
    taken
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn where_the_node_listens_is_shown_as_it_is_in_force() {
        let data = tempfile::tempdir().unwrap();
        let live = Live::load(data.path()).unwrap();
        let part = |setting, at: &str, said| Listening {
            setting,
            at: at.parse().unwrap(),
            said,
        };
        live.listens(part("s3.listen".into(), "10.0.0.1:7400", true));
        live.listens(part("mesh.listen".into(), "0.0.0.0:0", false));
        let config = live.show(0, String::new(), Some(7405));
        let shown = |name: &str| {
            let setting = config.settings.iter().find(|setting| setting.name == name);
            setting
                .map(|setting| (setting.value.clone(), setting.origin))
                .unwrap()
        };
        assert_eq!(shown("s3.listen"), (Value::from("10.0.0.1:7400"), Origin::Start));
        assert_eq!(
            shown("mesh.listen"),
            (Value::from("0.0.0.0:7405"), Origin::Default)
        );
        assert_eq!(
            shown("api.listen"),
            (Value::from("127.0.0.1:7301"), Origin::Default)
        );
        assert!(config.waiting.is_empty());
    }
}
