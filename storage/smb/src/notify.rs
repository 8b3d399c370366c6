//! Routes change notifications in place of Samba's `notifyd`.
//!
//! `notifyd` reports every name below a watched directory, which would show a member the names in other homes. The node
//! therefore takes over its socket, and authorizes each name for the watching user.

use crate::config::{self, Global};
use crate::leases::Leases;
use crate::logins::Principal;
use crate::messaging::{self, Fields, Fragments, MAX_DATAGRAM_BYTES, Message, Outbox};
use crate::process::{POLL, Process};
use crate::samba::{START_TIMEOUT, Samba};
use crate::share_modes::WritableFiles;
use crate::shares::Share;
use crate::short_paths::{self, ShortPaths};
use crate::{NAME, Server, feed, hook, unavailable};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::{fs, io};
use stead_files::Files;
use stead_files::with_reserved_characters;
use stead_module::auth::Caller;
use stead_module::auth::access::ShortPath;
use stead_module::auth::identity::{Conditions, via};
use stead_module::net::Peer;
use stead_module::{Failure, Host};
use stead_view::ListQuery;
use tokio::net::UnixDatagram;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

const MSG_PVFS_NOTIFY: u32 = 0x310;
const MSG_SMB_NOTIFY_REC_CHANGE: u32 = 0x31a;
const MSG_SMB_NOTIFY_TRIGGER: u32 = 0x31b;

pub struct Change {
    /// Seconds and nanoseconds. Samba sorts a response by them.
    pub time: [u64; 2],
    /// A `FILE_ACTION_*` value.
    pub action: u32,
    /// `FILE_NOTIFY_CHANGE_*` bits.
    pub filter: u32,
    /// The absolute path in Samba's namespace.
    pub path: String,
}

struct Watch {
    filter: u32,
    subdirectory_filter: u32,
    directory: String,
}

impl Watch {
    /// The name to report, if the change concerns this watch. `path` is the change's path as the watcher sees it.
    fn name_of<'a>(&self, change: &Change, path: &'a str) -> Option<&'a str> {
        let name = below(&self.directory, path)?;
        let filter = if name.contains('/') { self.subdirectory_filter } else { self.filter };
        (filter & change.filter != 0).then_some(name)
    }
}

fn below<'a>(directory: &str, path: &'a str) -> Option<&'a str> {
    path.strip_prefix(directory)?.strip_prefix('/')
}

/// A user who has opened a share.
#[derive(PartialEq)]
struct User {
    principal: Principal,
    address: IpAddr,
    bucket: String,
    mount_point: String,
}

/// One smbd process.
struct Connection {
    process: Process,
    outbox: Outbox,
    users: Vec<User>,
    /// For each of the users.
    short_paths: Vec<ShortPaths>,
    /// By the token with which smbd identifies the directory handle.
    watches: HashMap<u64, Watch>,
}

impl Connection {
    fn short_paths(&mut self, host: &Host) -> Vec<ShortPath> {
        let mut all = Vec::new();
        for (user, paths) in self.users.iter().zip(&mut self.short_paths) {
            all.extend_from_slice(paths.get(host, &user.principal, &user.bucket, &user.mount_point));
        }
        all
    }
}

pub struct Router {
    pub leases: Leases,
    pub writable_files: WritableFiles,
    host: Host,
    files: Arc<Files>,
    is_encrypted: bool,
    /// By process id.
    connections: Mutex<HashMap<u32, Connection>>,
}

/// Delivers notifications and lease breaks until it is dropped.
pub struct Notifications {
    router: Arc<Router>,
    notifyd: Process,
    stop: oneshot::Sender<()>,
}

impl Notifications {
    /// Call it after Samba has started, and before a connection is admitted.
    pub async fn start(server: &Server, samba: &Samba, global: &Global) -> io::Result<Self> {
        let (notifyd, path) = timeout(START_TIMEOUT, find_notifyd(samba)).await??;
        fs::remove_file(&path)?;
        let socket = UnixDatagram::bind(&path)?;
        let router = Arc::new(Router {
            leases: Leases::new(samba),
            writable_files: WritableFiles::default(),
            host: server.host.clone(),
            files: server.files.clone(),
            is_encrypted: global.settings.require_encryption,
            connections: Mutex::default(),
        });
        let receiving = router.clone().receive(socket);
        let following = feed::follow(server.host.clone(), router.clone());
        *server.router.lock() = Arc::downgrade(&router);
        let (stop, stopped) = oneshot::channel();
        server.host.spawn("smb-notify", async move {
            tokio::select! {
                _ = stopped => {}
                () = following => {}
                error = receiving => tracing::warn!(%error, "cannot receive Samba's messages"),
            }
        });
        Ok(Self { router, notifyd, stop })
    }

    /// Fails if Samba must be restarted. A new `notifyd` would have its own socket, and would authorize nothing.
    pub fn check(&self) -> Result<(), Failure> {
        if self.stop.is_closed() || !self.notifyd.is_running() {
            return Err(unavailable("Samba's change notifications stopped")
                .next("read the node's log; the node starts Samba again"));
        }
        Ok(())
    }

    pub fn remove_closed_connections(&self) {
        let mut connections = self.router.connections.lock();
        connections.retain(|_, connection| connection.process.is_running());
    }

    /// Records that a user has opened a share.
    pub fn admit(
        &self,
        samba: &Samba,
        request: &hook::Connection,
        principal: &Principal,
        share: &Share,
    ) -> io::Result<()> {
        let user = User {
            principal: principal.clone(),
            address: request.client.parse::<IpAddr>().map_err(io::Error::other)?,
            bucket: share.bucket.clone(),
            mount_point: config::mount_point(share.id),
        };
        let mut connections = self.router.connections.lock();
        let connection = match connections.entry(request.pid) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => new.insert(Connection {
                process: samba.process(request.pid)?,
                outbox: Outbox::connect(&self.router.host, samba, request.pid)?,
                users: Vec::new(),
                short_paths: Vec::new(),
                watches: HashMap::new(),
            }),
        };
        if !connection.users.contains(&user) {
            connection.users.push(user);
            connection.short_paths.push(ShortPaths::default());
        }
        Ok(())
    }
}

/// Waits for `notifyd`, and returns it with the path of its socket.
async fn find_notifyd(samba: &Samba) -> io::Result<(Process, PathBuf)> {
    loop {
        for socket in fs::read_dir(messaging::socket_directory(samba))? {
            let socket = socket?;
            let directory = samba.path("/proc").join(socket.file_name());
            if fs::read_to_string(directory.join("comm")).is_ok_and(|name| name.trim() == "smbd-notifyd") {
                return Ok((Process::open(&directory)?, socket.path()));
            }
        }
        sleep(POLL).await;
    }
}

impl Router {
    /// The mount points of the buckets that clients have opened, by bucket name.
    pub fn mount_points(&self) -> HashMap<String, String> {
        self.connections
            .lock()
            .values()
            .flat_map(|connection| &connection.users)
            .map(|user| (user.bucket.clone(), user.mount_point.clone()))
            .collect()
    }

    /// Sends a message to an smbd process, unless its connection has closed.
    pub fn send(&self, pid: u32, kind: u32, body: &[u8]) {
        if let Some(connection) = self.connections.lock().get(&pid) {
            connection.outbox.send(kind, body);
        }
    }

    /// The short paths of all connected users.
    pub fn short_paths(&self) -> Vec<ShortPath> {
        self.connections
            .lock()
            .values_mut()
            .flat_map(|connection| connection.short_paths(&self.host))
            .collect()
    }

    pub fn publish(&self, change: &Change) {
        let real = short_paths::expand(&self.short_paths(), &change.path);

        for connection in self.connections.lock().values_mut() {
            let own_paths = connection.short_paths(&self.host);
            // Several watches can match, but one authorization covers them all.
            let mut is_visible = None::<bool>;
            for (token, watch) in &connection.watches {
                let shown = short_paths::shown(&own_paths, &watch.directory, &real);
                if let Some(name) = watch.name_of(change, &shown)
                    && !connection.outbox.is_congested()
                    && *is_visible.get_or_insert_with(|| self.is_visible(connection, &real))
                {
                    let mut body = change.time.map(u64::to_le_bytes).concat();
                    body.extend(token.to_le_bytes());
                    body.extend(change.action.to_le_bytes());
                    body.extend_from_slice(name.as_bytes());
                    body.push(0);
                    connection.outbox.send(MSG_PVFS_NOTIFY, &body);
                }
            }
        }
    }

    /// A watch does not name its user, so all of the connection's users of that share must be allowed to see the path.
    fn is_visible(&self, connection: &Connection, path: &str) -> bool {
        let mut has_user = false;
        for user in &connection.users {
            if let Some(name) = below(&user.mount_point, path) {
                // A name with substitute characters can stand for either of two keys.
                let other = with_reserved_characters(name);
                if !self.may_see(user, name) || other.is_some_and(|key| !self.may_see(user, &key)) {
                    return false;
                }
                has_user = true;
            }
        }
        has_user
    }

    /// Whether the user may list the key's directory, or the key leads to one of the user's folders.
    fn may_see(&self, user: &User, key: &str) -> bool {
        let Ok(identity) = user.principal.identity(&self.host) else {
            return false;
        };
        let peer = Peer { remote: Some((user.address, 0).into()) };
        let caller = Caller::new(identity, via(NAME, peer))
            .with_conditions(Conditions { secure: self.is_encrypted, keys: Vec::new() });
        let entries_of = |directory: &str| ListQuery {
            prefix: directory.to_owned(),
            delimiter: Some("/".into()),
            ..ListQuery::default()
        };
        let parent = entries_of(key.trim_end_matches(|character: char| character != '/'));
        let own = entries_of(&format!("{key}/"));
        let objects = self.files.objects();
        let who = &caller.identity;
        if !who.folders_below(&user.bucket, &own.prefix).is_empty() {
            // A folder above a short path opens by its name, but that name is never reported.
            let is_listed =
                |(shown, real): (&str, &str)| shown.starts_with(&own.prefix) || real == own.prefix;
            let is_shown = who.listed_folders(&user.bucket, "").into_iter().any(is_listed);
            return is_shown && objects.browse(who, &user.bucket, &own).is_ok()
                || objects.list(who, &user.bucket, &own).is_ok()
                || objects.list(who, &user.bucket, &parent).is_ok();
        }

        // A recursive watch reports whole paths, so every folder on the way must be listable.
        let files = self.host.context().access().files(who, &user.bucket);
        let may_find = files.and_then(|files| files.map_or(Ok(true), |files| files.may_find(key)));
        may_find.unwrap_or(false) && objects.list(who, &user.bucket, &parent).is_ok()
    }

    async fn receive(self: Arc<Self>, socket: UnixDatagram) -> io::Error {
        let mut fragments = Fragments::default();
        let mut datagram = [0_u8; MAX_DATAGRAM_BYTES];
        loop {
            let length = match socket.recv(&mut datagram).await {
                Ok(length) => length,
                Err(error) => return error,
            };
            if let Some(message) = fragments.add(&datagram[..length])
                && self.handle(&message).is_none()
            {
                tracing::warn!(kind = message.kind, "cannot decode a message from this version of Samba");
            }
        }
    }

    /// Returns `None` if the message is malformed.
    fn handle(&self, message: &Message) -> Option<()> {
        let mut fields = Fields(&message.body);
        match message.kind {
            MSG_SMB_NOTIFY_TRIGGER => self.publish(&Change {
                time: [fields.u64()?, fields.u64()?],
                action: fields.u32()?,
                filter: fields.u32()?,
                path: fields.path()?.to_owned(),
            }),
            MSG_SMB_NOTIFY_REC_CHANGE => {
                let _creation_time = fields.bytes::<16>()?;
                let filter = fields.u32()?;
                let subdirectory_filter = fields.u32()?;
                let token = fields.u64()?;
                let directory = fields.path()?.to_owned();
                if let Some(connection) = self.connections.lock().get_mut(&message.sender) {
                    if filter == 0 && subdirectory_filter == 0 {
                        connection.watches.remove(&token);
                    } else {
                        let watch = Watch { filter, subdirectory_filter, directory };
                        connection.watches.insert(token, watch);
                    }
                }
            }
            // Samba also broadcasts messages to all of its processes.
            _ => {}
        }
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_watch_matches_whole_names_and_the_filter_of_their_depth() {
        let watch = Watch { filter: 1, subdirectory_filter: 2, directory: "/1".into() };
        for (path, filter, expected) in [
            ("/1/a", 1, Some("a")),
            ("/1/a", 2, None),
            ("/1/a/b", 1, None),
            ("/1/a/b", 2, Some("a/b")),
            ("/12/a", 3, None),
            ("/1", 3, None),
        ] {
            let change = Change { time: [0, 0], action: 1, filter, path: path.into() };
            assert_eq!(watch.name_of(&change, path), expected, "{path}");
        }
    }
}
