//! Admits connections to shares, and ends them when their user, password, share or access goes away.

use crate::Server;
use crate::config::Global;
use crate::hook::Connection;
use crate::logins::{Login, Logins};
use crate::mount::{Client, Mount};
use crate::process::{self, Process};
use crate::samba::Samba;
use crate::shares::Share;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use stead_event::Timestamp;
use stead_files::Callers;
use stead_module::api::{ApiError, StatusCode};
use stead_module::resources::Result;
use tokio::time::Instant;

/// Each mount is a process.
const MAX_MOUNTS: usize = 256;
/// How long a mount or a client without sessions is kept.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// A connection that has opened a share.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "SmbSession")]
pub struct Session {
    pub user: String,
    /// The user name that the client gave: the user's own, or an access key in lowercase.
    pub login: String,
    /// The client's IP address.
    pub client: String,
    pub share: String,
    #[schemars(with = "String")]
    pub since: Timestamp,
}

/// An smbd process that acts for a user.
struct Admitted {
    process: Process,
    pid: u32,
    login: Login,
    /// The id of the client and the description of the session. IPC$ has neither.
    share: Option<(u32, Session)>,
}

/// A login that has opened a share from one address.
struct Known {
    bucket_id: u64,
    login: Login,
    address: IpAddr,
    client: Client,
    last_used: Instant,
}

struct Mounted {
    mount: Mount,
    last_used: Instant,
}

#[derive(Default)]
pub struct Sessions {
    pub logins: Logins,
    /// When Samba received the current version of each login.
    login_ticks: BTreeMap<String, u64>,
    admitted: Vec<Admitted>,
    /// By client id.
    clients: BTreeMap<u32, Known>,
    /// By bucket id.
    mounts: BTreeMap<u64, Mounted>,
    /// Numbers the clients and the mounts.
    last_serial: u32,
}

impl Sessions {
    /// Call it after Samba has received the logins.
    pub fn set_logins(&mut self, logins: Logins) {
        let now = process::now_ticks();
        self.login_ticks.retain(|name, _| logins.by_name.get(name) == self.logins.by_name.get(name));
        for name in logins.by_name.keys() {
            self.login_ticks.entry(name.clone()).or_insert(now);
        }
        self.logins = logins;
    }

    /// Authorizes a connection, and mounts its bucket.
    pub async fn admit(
        &mut self,
        server: &Arc<Server>,
        (samba, global, shares): (&Samba, &Global, &[Share]),
        connection: &Connection,
    ) -> Result {
        let failed = |error: std::io::Error| ApiError::internal(error.to_string());
        let process = samba.process(connection.pid).map_err(failed)?;
        let login = self.logins.by_name.get(&connection.login).filter(|login| login.can_sign_in());
        let login = login.cloned().ok_or_else(|| ApiError::invalid("the user cannot sign in"))?;
        if process.started() < self.login_ticks.get(&login.name).copied() {
            // The client may have authenticated with an earlier password. It connects again by itself.
            process::terminate(&[&process]).await;
            return Err(ApiError::invalid("the user has changed since the client connected"));
        }
        let mut opened = None;
        if let Some(id) = connection.bucket_id {
            let share = shares.iter().find(|share| share.id == id);
            let share = share.ok_or_else(|| ApiError::invalid("the share was removed"))?;
            let address = connection.client.parse();
            let address =
                address.map_err(|_| ApiError::invalid("link-local IPv6 clients are not supported"))?;
            let client = Client::new(
                server,
                &login.principal,
                self.logins.unix_user(&login),
                address,
                global.settings.require_encryption,
            );
            client.authorize(&share.bucket)?;
            self.check_unambiguous(connection.pid, &login, share)?;
            self.ensure_mounted(server, samba, share).await?;
            let client_id = self.register(Known {
                bucket_id: id,
                login: login.clone(),
                address,
                client,
                last_used: Instant::now(),
            });
            let session = Session {
                user: login.user.clone(),
                login: login.name.clone(),
                client: connection.client.clone(),
                share: share.name.clone(),
                since: server.host.context().now(),
            };
            opened = Some((client_id, session));
        }
        let new = Admitted { process, pid: connection.pid, login, share: opened };
        if !self
            .admitted
            .iter()
            .any(|old| (old.pid, &old.login, old.client_id()) == (new.pid, &new.login, new.client_id()))
        {
            self.admitted.push(new);
        }
        self.publish();
        Ok(())
    }

    /// The mount tells the logins of a process apart by uid, but an access key has the uid of its user.
    fn check_unambiguous(&self, pid: u32, login: &Login, share: &Share) -> Result {
        let own = self.admitted.iter().filter(|admitted| admitted.pid == pid);
        for other in own.filter_map(|admitted| self.clients.get(&admitted.client_id()?)) {
            if other.bucket_id == share.id && other.login.uid == login.uid && other.login != *login {
                return Err(ApiError::invalid(
                    "the connection has opened the share with another login of this user",
                ));
            }
        }
        Ok(())
    }

    async fn ensure_mounted(&mut self, server: &Arc<Server>, samba: &Samba, share: &Share) -> Result {
        if self.mounts.contains_key(&share.id) {
            return Ok(());
        }
        if self.mounts.len() >= MAX_MOUNTS {
            return Err(ApiError::invalid(format!("the limit of {MAX_MOUNTS} mounts is reached")));
        }
        self.last_serial += 1;
        let started = Mount::start(server, samba, share, self.last_serial).await;
        let mount = started.map_err(|error| ApiError::internal(error.to_string()))?;
        let last_used = Instant::now();
        self.mounts.insert(share.id, Mounted { mount, last_used });
        Ok(())
    }

    /// Returns the client's id.
    fn register(&mut self, new: Known) -> u32 {
        for (id, old) in &self.clients {
            if old.bucket_id == new.bucket_id && old.login == new.login && old.address == new.address {
                return *id;
            }
        }
        self.last_serial += 1;
        self.clients.insert(self.last_serial, new);
        self.last_serial
    }

    /// Gives each mount its current clients and processes.
    fn publish(&self) {
        for (bucket_id, mounted) in &self.mounts {
            let own = BTreeMap::from_iter(
                self.clients
                    .iter()
                    .filter(|(_, known)| known.bucket_id == *bucket_id)
                    .map(|(id, known)| (*id, known)),
            );
            let mut callers = Callers::default();
            for admitted in &self.admitted {
                if let Some(id) = admitted.client_id().filter(|id| own.contains_key(id)) {
                    let users = callers.processes.entry(admitted.pid).or_default();
                    users.insert(admitted.login.uid as u32, id);
                }
            }
            for (id, known) in &own {
                // A restricted access key must not gain the rights of its user's other logins.
                let mut same_uid = own.values().filter(|other| other.login.uid == known.login.uid);
                if same_uid.all(|other| other.login == known.login) {
                    callers.absent_users.insert(known.login.uid as u32, *id);
                }
            }
            let clients = own.iter().map(|(id, known)| (*id, known.client.clone()));
            mounted.mount.gateway.allow(clients.collect(), callers);
        }
    }

    /// Ends the sessions and mounts that the current logins, shares and policies no longer allow, and idle mounts.
    pub async fn enforce(&mut self, samba: &Samba, shares: &[Share]) {
        self.admitted.retain(|admitted| admitted.process.is_running());
        let mut denied = Vec::new();
        for id in self.admitted.iter().filter_map(Admitted::client_id) {
            if let Some(known) = self.clients.get_mut(&id)
                && let Some(mounted) = self.mounts.get_mut(&known.bucket_id)
            {
                known.last_used = Instant::now();
                mounted.last_used = known.last_used;
                let result = known.client.authorize(&mounted.mount.share.bucket);
                if result.is_err_and(|error| error.status == StatusCode::FORBIDDEN) {
                    denied.push(id);
                }
            }
        }
        let mut ended = Vec::new();
        for (bucket_id, Mounted { mount, last_used }) in &self.mounts {
            let is_valid = shares.contains(&mount.share) && mount.process.is_running();
            if !is_valid || last_used.elapsed() > IDLE_TIMEOUT {
                ended.push(*bucket_id);
            }
        }
        let is_current = |login: &Login| self.logins.by_name.get(&login.name) == Some(login);
        self.clients.retain(|id, known| {
            is_current(&known.login) && !denied.contains(id) && !ended.contains(&known.bucket_id)
        });
        let revoked = Vec::from_iter(self.admitted.extract_if(.., |admitted| {
            !is_current(&admitted.login)
                || admitted.client_id().is_some_and(|id| !self.clients.contains_key(&id))
        }));
        self.forget_idle_clients();
        self.end(samba, &revoked, &ended).await;
        self.publish();
    }

    /// Keeps the newest client of each login, because a file that it has deleted is removed only at the last close.
    fn forget_idle_clients(&mut self) {
        let key = |known: &Known| (known.bucket_id, known.login.name.clone());
        let mut newest = BTreeMap::new();
        for (id, known) in &self.clients {
            newest.insert(key(known), *id);
        }
        self.clients.retain(|id, known| {
            known.last_used.elapsed() <= IDLE_TIMEOUT || newest.get(&key(known)) == Some(id)
        });
    }

    pub async fn end_all(&mut self, samba: &Samba) {
        let admitted = std::mem::take(&mut self.admitted);
        let bucket_ids = Vec::from_iter(self.mounts.keys().copied());
        self.end(samba, &admitted, &bucket_ids).await;
    }

    /// The processes go first, so that they can close their files.
    async fn end(&mut self, samba: &Samba, admitted: &[Admitted], bucket_ids: &[u64]) {
        process::terminate(&Vec::from_iter(admitted.iter().map(|admitted| &admitted.process))).await;
        let ended = Vec::from_iter(bucket_ids.iter().filter_map(|id| self.mounts.remove(id)));
        // All at once, because each may take the whole grace period while the cluster has no quorum.
        process::terminate(&Vec::from_iter(ended.iter().map(|mounted| &mounted.mount.process))).await;
        for mounted in ended {
            mounted.mount.stop(samba).await;
        }
    }

    pub fn list(&self) -> Vec<Session> {
        let opened = self.admitted.iter().filter_map(|admitted| admitted.share.as_ref());
        opened.map(|(_, session)| session.clone()).collect()
    }

    pub fn mount_count(&self) -> usize {
        self.mounts.len()
    }
}

impl Admitted {
    fn client_id(&self) -> Option<u32> {
        self.share.as_ref().map(|(id, _)| *id)
    }
}
