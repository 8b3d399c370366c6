//! Tells clients to reclaim their locks after a restart or a failover, through their status monitors (NSM).
//!
//! The log records which process serves each client at each address, before the client gets its first lock. A process
//! that has the address and finds another one recorded takes over, and notifies the client.

use super::Client;
use super::callback::Callback;
use crate::Server;
use crate::exports::node;
use crate::portmapper::{NOTIFY, STATUS_PROGRAM, STATUS_VERSION};
use crate::xdr::Writer;
use futures::{StreamExt, stream};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::{HashMap, HashSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};
use stead_files::{ErrorKind, Result};
use stead_module::state::{EventKind, Schema, Table};

/// By the subject of the pair.
const CLIENTS: Table<Monitored> = Table::new("lock_clients");
const INTERVAL: Duration = Duration::from_secs(1);
const CONCURRENT_NOTIFICATIONS: usize = 32;
/// A client that is unreachable for this long is assumed to have rebooted or left.
const GIVE_UP_AFTER: Duration = Duration::from_secs(3600);
/// The time that a client has to reclaim its locks. The protocol does not say when it has finished.
const RECLAIM_PERIOD: Duration = Duration::from_secs(5);

/// A client's address, and the address that it mounted.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct Pair {
    pub client: IpAddr,
    pub server: IpAddr,
}

#[derive(Serialize, Deserialize)]
struct Monitored {
    client: String,
    server: String,
    /// The random id of the process that serves the client. Absent once the client is forgotten.
    process: Option<u64>,
}

impl EventKind for Monitored {
    const KIND: &'static str = "monitored";
}

pub fn with_events(schema: Schema) -> Schema {
    schema.on::<Monitored>(|tables, event| match event.data.process {
        Some(_) => tables.put(&CLIENTS, &event.subject, &event.data),
        None => tables.remove(&CLIENTS, &event.subject),
    })
}

pub struct Monitor {
    process: u64,
    /// This process's clients that have not been told to reclaim yet.
    to_notify: Mutex<HashSet<Pair>>,
    unreachable_since: Mutex<HashMap<Pair, Instant>>,
    /// The end of the period in which a client may still have locks from another process.
    reclaims_until: Mutex<HashMap<Pair, Instant>>,
}

impl Monitor {
    pub fn new(process: u64) -> Self {
        Self {
            process,
            to_notify: Mutex::default(),
            unreachable_since: Mutex::default(),
            reclaims_until: Mutex::default(),
        }
    }

    pub(super) fn request_reclaim(&self, pair: Pair) {
        self.to_notify.lock().insert(pair);
    }
}

impl Client {
    pub(super) fn pair(self) -> Pair {
        Pair { client: self.address.ip().to_canonical(), server: self.server.to_canonical() }
    }
}

impl Pair {
    fn subject(self) -> String {
        format!("lock-client/{}/{}", self.client, self.server)
    }
}

impl Server {
    fn serving_process(&self, pair: Pair) -> Result<Option<u64>> {
        let row = self.host.state().read_local(&node())?.get(&CLIENTS, pair.subject())?;
        Ok(row.and_then(|row| row.process))
    }

    pub(super) fn is_served_elsewhere(&self, pair: Pair) -> bool {
        matches!(self.serving_process(pair), Ok(Some(process)) if process != self.monitor.process)
    }

    /// Whether a client may have locks that this process does not know yet. A client that cannot be told to reclaim
    /// them gets one period from its first write.
    pub(super) fn may_reclaim(&self, pair: Pair, now: Instant) -> bool {
        let is_elsewhere = self.is_served_elsewhere(pair);
        let mut periods = self.monitor.reclaims_until.lock();
        if is_elsewhere {
            return *periods.entry(pair).or_insert(now + RECLAIM_PERIOD) > now;
        }

        let is_running = periods.get(&pair).is_some_and(|end| *end > now);
        if !is_running {
            periods.remove(&pair);
        }
        is_running
    }

    async fn record(&self, pair: Pair, process: Option<u64>) -> Result<()> {
        let (client, server) = (pair.client.to_string(), pair.server.to_string());
        let mut transaction = self.host.state().transaction(&node());
        transaction.append(&pair.subject(), &Monitored { client, server, process })?;
        Ok(transaction.commit().await.map(drop)?)
    }

    /// Records that this process serves a client.
    pub(super) async fn monitor_client(&self, pair: Pair) -> Result<()> {
        let (own, previous) = (Some(self.monitor.process), self.serving_process(pair)?);
        if previous == own {
            return Ok(());
        }
        if previous.is_some() {
            // The notification follows within one interval.
            let end = self.host.context().clock.instant() + INTERVAL + RECLAIM_PERIOD;
            self.monitor.reclaims_until.lock().insert(pair, end);
            self.monitor.request_reclaim(pair);
        }
        self.record(pair, own).await
    }

    /// Notifies the clients of `listen`, which may be the wildcard address, for as long as the module runs.
    pub async fn notify_clients(self: Arc<Self>, listen: IpAddr) {
        loop {
            tokio::time::sleep(INTERVAL).await;
            let due = self.clients_to_notify(listen).unwrap_or_else(|error| {
                tracing::warn!(%error, "cannot read the NFS lock clients");
                Vec::new()
            });
            self.monitor.unreachable_since.lock().retain(|pair, _| due.contains(pair));
            stream::iter(due)
                .for_each_concurrent(CONCURRENT_NOTIFICATIONS, |pair| self.notify_or_forget(pair))
                .await;
        }
    }

    fn clients_to_notify(&self, listen: IpAddr) -> Result<Vec<Pair>> {
        let (tables, mut due) = (self.host.state().read_local(&node())?, Vec::new());
        for (_, row) in tables.scan(&CLIENTS, b"", None, usize::MAX)? {
            let (Ok(client), Ok(server)) = (row.client.parse(), row.server.parse()) else {
                continue;
            };
            let pair = Pair { client, server };
            let is_due =
                row.process != Some(self.monitor.process) || self.monitor.to_notify.lock().contains(&pair);
            let has_address = || std::net::UdpSocket::bind((server, 0)).is_ok();
            if is_due && (listen.is_unspecified() || listen == server) && has_address() {
                due.push(pair);
            }
        }
        Ok(due)
    }

    async fn notify_or_forget(&self, pair: Pair) {
        let Err(error) = self.notify(pair).await else {
            return;
        };
        let now = self.host.context().clock.instant();
        let since = *self.monitor.unreachable_since.lock().entry(pair).or_insert(now);
        if since == now {
            tracing::warn!(%error, client = %pair.client, "cannot tell an NFS client to reclaim its locks; retrying");
        }
        if now - since > GIVE_UP_AFTER {
            // A client that has locked again since must stay recorded.
            let is_own = self.monitor.to_notify.lock().remove(&pair);
            if !is_own && let Err(error) = self.record(pair, None).await {
                tracing::debug!(%error, "cannot forget an NFS lock client");
            }
        }
    }

    async fn notify(&self, pair: Pair) -> Result<()> {
        let failed = |error: std::io::Error| ErrorKind::Io.with(error.to_string());
        // The connection proves that the address is this node's.
        let mut callback = Callback::connect(pair, STATUS_PROGRAM, STATUS_VERSION).await.map_err(failed)?;
        self.monitor_client(pair).await?;
        self.monitor.to_notify.lock().remove(&pair);
        // Clients ignore a state that they have seen. An odd one means that the server is up.
        let seconds = self.host.context().now().as_micros() / 1_000_000;
        let state = (seconds % (1 << 30)) as u32 * 2 + 1;
        let mut arguments = Writer::default();
        arguments.opaque(pair.server.to_string().as_bytes()).words(&[state]);
        let sent = callback.call(NOTIFY, &arguments).await.map(drop).map_err(failed);
        sent.inspect_err(|_| self.monitor.request_reclaim(pair))
    }
}
