//! Turns the messages of an MQTT broker into sync requests. Only the leader subscribes.
//!
//! The session is not persistent. Instead, each new subscription requests a sync of every mapped project, which
//! covers the messages that were sent during an outage or that a former leader had not stored.

mod connection;
mod pending;

use crate::errors::MQTT;
use crate::service::{Mirror, internal_caller};
use crate::state::{Snapshot, SyncKind, SyncRequested, sync_subject};
use crate::triggers::PUSH_WINDOW;
use connection::Connection;
use parking_lot::Mutex;
use pending::Pending;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use stead_accounts::Accounts;
use stead_auth::Caller;
use stead_metrics::prometheus_client::metrics::counter::Counter;
use stead_metrics::prometheus_client::metrics::gauge::Gauge;
use stead_metrics::prometheus_client::registry::Registry;
use stead_mirror_fleet::options::{Mqtt, Options};
use stead_module::api::{ApiError, StatusCode};
use stead_module::{Failure, health};
use stead_runtime::{Backoff, scaled};

const RECONNECT: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));
/// The backoff is reset after a connection has lasted this long.
const STABLE: Duration = Duration::from_secs(60);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(20);
const CHECK: &str = "mirror mqtt";

#[derive(Default)]
pub struct Metrics {
    connected: Gauge,
    messages: Counter,
}

impl Metrics {
    pub fn register(&self, registry: &mut Registry) {
        let help = "Whether this member is subscribed to the MQTT broker";
        registry.register("mqtt_connected", help, self.connected.clone());
        registry.register("mqtt_messages", "MQTT messages received", self.messages.clone());
    }
}

struct Subscriber {
    mirror: Arc<Mirror>,
    /// The result of the last connection attempt, or `None` while this member does not subscribe.
    state: Mutex<Option<Result<(), String>>>,
}

/// Clears the state when the subscription is cancelled.
struct Active<'a>(&'a Subscriber);

impl Drop for Active<'_> {
    fn drop(&mut self) {
        self.0.set_state(None);
    }
}

pub fn start(mirror: &Arc<Mirror>) {
    let subscriber = Arc::new(Subscriber { mirror: mirror.clone(), state: Mutex::default() });
    let host = &mirror.host;
    let checked = subscriber.clone();
    host.health_check(move || match &*checked.state.lock() {
        None => Vec::new(),
        Some(Ok(())) => vec![(MQTT.code, health::ok(CHECK, "subscribed"))],
        Some(Err(error)) => vec![(MQTT.code, health::warn(CHECK, error.clone(), MQTT.next))],
    });
    host.spawn_on_leader("mirror-mqtt", move || subscriber.clone().run());
}

impl Mirror {
    /// Checks that the caller may read the password, because the file chooses the broker that receives it.
    /// Returns a warning if the password would be sent unencrypted.
    pub fn authorize_mqtt(
        &self,
        caller: &Caller,
        old: &Snapshot,
        new: &Options,
    ) -> Result<Option<String>, ApiError> {
        let Some(mqtt) = new.mqtt.as_ref().filter(|_| new.mqtt != old.options.mqtt) else {
            return Ok(None);
        };
        let exposed = self.mqtt_password(caller, mqtt)?.is_some() && !mqtt.is_encrypted();
        Ok(exposed.then(|| "the MQTT password is sent unencrypted; use an mqtts:// broker".into()))
    }

    fn mqtt_password(&self, caller: &Caller, mqtt: &Mqtt) -> Result<Option<String>, ApiError> {
        let Some(name) = &mqtt.password_secret else {
            return Ok(None);
        };
        match self.host.require::<Accounts>()?.secret(caller, None, name) {
            Ok(value) if value.len() > u16::MAX.into() => {
                Err(ApiError::invalid("the MQTT password exceeds 65,535 bytes"))
            }
            Ok(value) => Ok(Some(value.trim_end_matches(['\r', '\n']).into())),
            // The name is not repeated, in case it is the password itself.
            Err(error) if error.status == StatusCode::NOT_FOUND => {
                Err(ApiError::invalid("the secret in mqtt.password_secret does not exist")
                    .next("create it with `stead secret set NAME`"))
            }
            Err(error) => Err(error),
        }
    }
}

impl Subscriber {
    async fn run(self: Arc<Self>) {
        let mut snapshots = self.mirror.subscribe();
        loop {
            let current = snapshots.borrow_and_update().options.mqtt.clone();
            let subscribe = async {
                let Some(mqtt) = &current else {
                    return std::future::pending().await;
                };
                let (_active, pending) = (Active(&self), Mutex::default());
                tokio::join!(self.stay_connected(mqtt, &pending), self.store_requests(&pending));
            };
            tokio::select! {
                () = subscribe => {}
                _ = snapshots.wait_for(|snapshot| snapshot.options.mqtt != current) => {}
            }
        }
    }

    fn set_state(&self, state: Option<Result<(), String>>) {
        self.mirror.mqtt.connected.set((state == Some(Ok(()))).into());
        let mut current = self.state.lock();
        if let Some(Err(error)) = state.as_ref().filter(|_| *current != state) {
            tracing::warn!("{error}");
        }
        *current = state;
    }

    async fn stay_connected(&self, mqtt: &Mqtt, pending: &Mutex<Pending>) {
        let mut failures = 0;
        loop {
            let started = self.mirror.instant();
            let Err(error) = self.receive(mqtt, pending).await;
            self.set_state(Some(Err(format!("MQTT broker {}: {error}", mqtt.broker))));
            let stable = self.mirror.instant().saturating_duration_since(started) > STABLE;
            failures = if stable { 1 } else { failures + 1 };
            tokio::time::sleep(scaled(RECONNECT.delay(failures, &self.mirror.host.context().rng))).await;
        }
    }

    async fn receive(&self, mqtt: &Mqtt, pending: &Mutex<Pending>) -> Result<Infallible, String> {
        let host = &self.mirror.host;
        let password = self.mirror.mqtt_password(&internal_caller("mirror-mqtt"), mqtt);
        let password = password.map_err(|error| Failure::from(error).message)?;
        // A fixed ID would let two clusters on one broker disconnect each other.
        let id = format!("stead{}", hex::encode(host.context().rng.bytes::<8>()));
        let subscribe = Connection::subscribe(mqtt, host.data(), id, password);
        let mut connection = tokio::time::timeout(CONNECT_TIMEOUT, subscribe)
            .await
            .map_err(|_| "the connection timed out")??;
        self.set_state(Some(Ok(())));
        pending.lock().add(mqtt.projects(None));
        loop {
            let topic = connection.next_topic().await?;
            self.mirror.mqtt.messages.inc();
            pending.lock().add(mqtt.projects(Some(&topic)));
        }
    }

    /// Runs beside the connection, so that a slow commit does not make the broker drop messages.
    async fn store_requests(&self, pending: &Mutex<Pending>) {
        loop {
            tokio::time::sleep(scaled(PUSH_WINDOW)).await;
            let due = pending.lock().tick();
            if !due.is_empty()
                && let Err(error) = self.request_syncs(&due).await
            {
                tracing::warn!("cannot store MQTT sync requests, retrying: {}", error.message);
                pending.lock().add(&due);
            }
        }
    }

    async fn request_syncs(&self, projects: &[String]) -> Result<(), Failure> {
        let caller = internal_caller("mirror-mqtt");
        for batch in projects.chunks(100) {
            let mut transaction = self.mirror.host.state().transaction(&caller);
            for project in batch {
                let subject = sync_subject(SyncKind::Normal, Some(project), None);
                transaction.append(&subject, &SyncRequested {})?;
            }
            self.mirror.commit(transaction).await?;
        }
        Ok(())
    }
}
