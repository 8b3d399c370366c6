//! PING, CLIENT, INFO, CONFIG and COMMAND: what client libraries ask about the server.

use crate::args::Args;
use crate::batch::Request;
use crate::connection::Connection;
use crate::limit::Usage;
use crate::reply::{Fault, Reply, Result, fail, replies};
use crate::{MAX_CONNECTIONS, commands, control, glob};
use std::collections::BTreeMap;
use std::time::Duration;
use stead_module::auth::Permission;
use stead_module::net::Peer;

/// The Redis version whose commands are supported. Clients use it to detect features.
pub const VERSION: &str = "7.2.0";

/// INFO leaves out the figures of a database that does not respond within this time.
const USAGE_TIMEOUT: Duration = Duration::from_secs(5);

/// Facts that clients check before they trust a server with their data.
const CONFIGURATION: [(&str, &str); 5] = [
    ("appendfsync", "always"),
    ("appendonly", "yes"),
    ("databases", "16"),
    ("notify-keyspace-events", ""),
    ("save", ""),
];

#[derive(Default)]
pub struct Client {
    address: String,
    name: String,
    pub access_key: String,
    pub database: Option<String>,
}

/// The connections of this node.
#[derive(Default)]
pub struct Clients {
    last_id: u64,
    open: BTreeMap<u64, Client>,
}

impl Clients {
    pub fn add(&mut self, peer: Peer) -> u64 {
        self.last_id += 1;
        self.get(self.last_id).address = peer.remote.map(|address| address.to_string()).unwrap_or_default();
        self.last_id
    }

    pub fn get(&mut self, id: u64) -> &mut Client {
        self.open.entry(id).or_default()
    }

    pub fn reset(&mut self, id: u64) {
        let address = std::mem::take(&mut self.get(id).address);
        *self.get(id) = Client { address, ..Client::default() };
    }

    pub fn remove(&mut self, id: u64) {
        self.open.remove(&id);
    }

    fn describe(&self, include: impl Fn(u64, &Client) -> bool) -> String {
        let line = |(id, client): (&u64, &Client)| {
            let (Client { address, name, access_key, .. }, database) =
                (client, client.database.as_deref().unwrap_or("0"));
            format!("id={id} addr={address} name={name} db={database} user={access_key}\n")
        };
        self.open.iter().filter(|(id, client)| include(**id, client)).map(line).collect()
    }
}

impl Connection {
    pub async fn introspect(&mut self, args: &mut Args<'_>) -> Result {
        let name = args.name;
        let reply = match name {
            "ping" => {
                match (args.optional(Args::bytes)?, self.state.subscriber.is_some() && !self.state.resp3) {
                    (text, true) => Reply::Array(replies!["pong", text.cloned().unwrap_or_default()]),
                    (text, false) => text.map_or(Reply::Status("PONG".into()), Reply::from),
                }
            }
            "echo" => args.bytes()?.into(),
            "info" => Box::pin(self.info(args)).await?.into(),
            "config" if args.flag("get") => self.get_configuration(args).await?,
            "config" if args.flag("set") => self.set_configuration(args).await?,
            _ => self.subcommand(args)?,
        };
        args.end().map(|()| reply)
    }

    fn subcommand(&mut self, args: &mut Args) -> Result {
        let mut names: Vec<_> = match args.name {
            "command" => commands::COMMANDS.values().map(|command| command.name).collect(),
            _ => Vec::new(),
        };
        names.extend(control::COMMANDS.iter().map(|command| command.0));
        names.sort_unstable();
        names.dedup();
        let (clients, key) = (&self.server.clients, &self.caller()?.identity.access_key);
        Ok(match (args.name, args.option().unwrap_or_else(|| "info".into()).as_str()) {
            ("client", "id") => (self.id as i64).into(),
            ("client", "setname") => self.set_name(args.bytes()?).map(|()| Reply::Ok)?,
            ("client", "getname") => {
                Some(clients.lock().get(self.id).name.clone()).filter(|name| !name.is_empty()).into()
            }
            ("client", "setinfo") => args.take(2).map(|_| Reply::Ok)?,
            ("client", "info") => clients.lock().describe(|id, _| id == self.id).into(),
            ("client", "list") => clients.lock().describe(|_, client| client.access_key == *key).into(),
            ("command", "count") => names.len().into(),
            ("command", "list") => names.into_iter().collect(),
            ("command", "docs") => args.take(args.len()).map(|_| Reply::Map(Vec::new()))?,
            ("command", "info") => args.rest().iter().map(|_| Reply::Nil).collect(),
            (_, other) => return args.unknown_subcommand(other),
        })
    }

    /// False if the client cannot open the default database, and has yet to select another.
    async fn has_database(&mut self) -> Result<bool> {
        match self.bind().await {
            Err(Fault::Database(error)) if ["3D000", "28000", "42501"].contains(&error.sqlstate.as_str()) => {
                Ok(false)
            }
            bound => bound.map(|_| true),
        }
    }

    /// The figures of the selected database.
    async fn usage(&mut self) -> Result<Usage> {
        if !self.has_database().await? {
            return Ok(Usage::default());
        }
        Ok(Usage::from_reply(&self.call(Usage::request(), false).await?))
    }

    async fn get_configuration(&mut self, args: &mut Args<'_>) -> Result {
        let patterns =
            args.rest().iter().map(|pattern| glob::checked(pattern).map(<[u8]>::to_ascii_lowercase));
        let patterns = patterns.collect::<Result<Vec<_>>>()?;
        let wanted = |name: &str| patterns.iter().any(|pattern| glob::matches(pattern, name.as_bytes()));
        let mut settings: BTreeMap<_, _> =
            CONFIGURATION.map(|(name, value)| (name, Reply::from(value))).into();
        if wanted("maxmemory") || wanted("maxmemory-policy") {
            let limit = self.usage().await?.limit;
            settings.insert("maxmemory", limit.max_bytes.to_string().into());
            settings.insert("maxmemory-policy", limit.policy.name().into());
        }
        let settings = settings.into_iter().filter(|(name, _)| wanted(name));
        Ok(Reply::Map(settings.flat_map(|(name, value)| [name.into(), value]).collect()))
    }

    async fn set_configuration(&mut self, args: &mut Args<'_>) -> Result {
        if !Permission::AdministerTenant.allows(&self.caller()?.identity) {
            return Err(Fault::Reply("NOPERM only an administrator may run CONFIG SET".into()));
        }
        let words = [&["config".into(), "set".into()], args.pairs()?.as_flattened()].concat();
        self.call(Request::Command(words), true).await
    }

    pub fn set_name(&self, name: &[u8]) -> Result<()> {
        if name.len() > 1024 || !name.iter().all(u8::is_ascii_graphic) {
            return fail(
                "Client names cannot contain spaces, newlines or special characters, or exceed 1 KiB",
            );
        }
        self.server.clients.lock().get(self.id).name = String::from_utf8_lossy(name).into_owned();
        Ok(())
    }

    async fn info(&mut self, args: &mut Args<'_>) -> Result<String> {
        let wanted: Vec<_> = std::iter::from_fn(|| args.option()).collect();
        let is_shown = |title: &str| {
            let names = [title, "all", "default", "everything"];
            wanted.is_empty()
                || wanted.iter().any(|wanted| names.iter().any(|name| name.eq_ignore_ascii_case(wanted)))
        };

        // Counting keys takes linear time, and clients send a plain INFO whenever they connect.
        let mut keyspace = None;
        if wanted.iter().any(|wanted| ["keyspace", "all", "everything"].contains(&wanted.as_str())) {
            let lines = if self.has_database().await? { self.keyspace().await? } else { Vec::new() };
            keyspace = Some(("Keyspace", lines.join(" ")));
        }

        let (mut memory, mut evicted) = (String::new(), String::new());
        if (is_shown("memory") || is_shown("stats"))
            && let Ok(Ok(usage)) = tokio::time::timeout(USAGE_TIMEOUT, Box::pin(self.usage())).await
        {
            let (used, max, policy) = (usage.used_bytes, usage.limit.max_bytes, usage.limit.policy.name());
            memory = format!("used_memory:{used} maxmemory:{max} maxmemory_policy:{policy}");
            evicted = format!(" evicted_keys:{}", usage.evicted_keys);
        }
        let (server, metrics) = (&self.server, &self.server.metrics);
        let (uptime, stead) =
            (server.host.context().clock.instant() - server.started, env!("CARGO_PKG_VERSION"));
        let (connected, blocked) = (server.clients.lock().open.len(), metrics.blocked_clients.get());
        let (commands, errors, uptime) = (metrics.commands.get(), metrics.errors.get(), uptime.as_secs());
        let sections = [
            (
                "Server",
                format!(
                    "redis_version:{VERSION} stead_version:{stead} redis_mode:standalone uptime_in_seconds:{uptime}"
                ),
            ),
            (
                "Clients",
                format!(
                    "connected_clients:{connected} blocked_clients:{blocked} maxclients:{MAX_CONNECTIONS}"
                ),
            ),
            ("Memory", memory),
            ("Persistence", "loading:0 aof_enabled:1".into()),
            ("Stats", format!("total_commands_processed:{commands} total_error_replies:{errors}{evicted}")),
            ("Replication", "role:master connected_slaves:0".into()),
            ("Cluster", "cluster_enabled:0".into()),
        ];
        let shown = sections.iter().filter(|(title, _)| is_shown(title)).chain(&keyspace);
        let text: Vec<_> = shown
            .map(|(title, fields)| format!("# {title}\r\n{}\r\n", fields.replace(' ', "\r\n")))
            .collect();
        Ok(text.join("\r\n"))
    }
}
