//! Admits connections to shares, and ends them when their user, password, share or access goes away.

use crate::Server;
use crate::config::{self, Global};
use crate::hook::Connection;
use crate::logins::{Login, Logins};
use crate::mount::{Client, Mount};
use crate::process::{self, Process};
use crate::samba::Samba;
use crate::shares::Share;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use stead_event::Timestamp;
use stead_module::api::{ApiError, StatusCode};
use stead_module::resources::Result;
use tokio::time::Instant;

/// Each mount is a process.
const MAX_MOUNTS: usize = 256;
/// How long a mount without sessions is kept.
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
    /// The mount point and the description of the session. IPC$ has neither.
    share: Option<(String, Session)>,
}

struct Mounted {
    mount: Mount,
    login: Login,
    last_used: Instant,
}

#[derive(Default)]
pub struct Sessions {
    pub logins: Logins,
    /// When Samba received the current version of each login.
    login_ticks: BTreeMap<String, u64>,
    admitted: Vec<Admitted>,
    /// By mount point.
    mounts: BTreeMap<String, Mounted>,
    last_serial: u64,
}

impl Sessions {
    /// Call it after Samba has received the logins.
    pub fn set_logins(&mut self, logins: Logins) {
        let now = process::now_ticks();
        self.login_ticks
            .retain(|name, _| logins.by_name.get(name) == self.logins.by_name.get(name));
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
        let login = self
            .logins
            .by_name
            .get(&connection.login)
            .filter(|login| login.can_sign_in());
        let login = login
            .cloned()
            .ok_or_else(|| ApiError::invalid("the user cannot sign in"))?;
        if process.started() < self.login_ticks.get(&login.name).copied() {
            // The client may have authenticated with an earlier password. It connects again by itself.
            process::terminate(&[&process]).await;
            return Err(ApiError::invalid(
                "the user has changed since the client connected",
            ));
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
            let path = config::mount_point(&login.name, &connection.client, id);
            if !self.mounts.contains_key(&path) {
                if self.mounts.len() >= MAX_MOUNTS {
                    return Err(ApiError::invalid(format!(
                        "the limit of {MAX_MOUNTS} mounts is reached"
                    )));
                }
                self.last_serial += 1;
                let mount = Mount::start(samba, client, share, &path, self.last_serial)
                    .await
                    .map_err(failed)?;
                let (login, last_used) = (login.clone(), Instant::now());
                self.mounts.insert(
                    path.clone(),
                    Mounted {
                        mount,
                        login,
                        last_used,
                    },
                );
            }
            let session = Session {
                user: login.user.clone(),
                login: login.name.clone(),
                client: connection.client.clone(),
                share: share.name.clone(),
                since: server.host.context().now(),
            };
            opened = Some((path, session));
        }
        let new = Admitted {
            process,
            pid: connection.pid,
            login,
            share: opened,
        };
        if !self
            .admitted
            .iter()
            .any(|old| (old.pid, &old.login, old.path()) == (new.pid, &new.login, new.path()))
        {
            self.admitted.push(new);
        }
        Ok(())
    }

    /// Ends the sessions and mounts that the current logins, shares and policies no longer allow, and idle mounts.
    pub async fn enforce(&mut self, samba: &Samba, shares: &[Share]) {
        self.admitted.retain(|admitted| admitted.process.is_running());
        let is_current = |login: &Login| self.logins.by_name.get(&login.name) == Some(login);
        let mut ended = Vec::new();
        for (
            path,
            Mounted {
                mount,
                login,
                last_used,
            },
        ) in &mut self.mounts
        {
            if self.admitted.iter().any(|admitted| admitted.path() == Some(path)) {
                *last_used = Instant::now();
            }
            let is_denied = || {
                let result = mount.client.authorize(&mount.share.bucket);
                result.is_err_and(|error| error.status == StatusCode::FORBIDDEN)
            };
            let is_valid = is_current(login) && shares.contains(&mount.share) && mount.process.is_running();
            if !is_valid || last_used.elapsed() > IDLE_TIMEOUT || is_denied() {
                ended.push(path.clone());
            }
        }
        let revoked = Vec::from_iter(self.admitted.extract_if(.., |admitted| {
            !is_current(&admitted.login) || admitted.path().is_some_and(|path| ended.contains(path))
        }));
        self.end(samba, &revoked, &ended).await;
    }

    pub async fn end_all(&mut self, samba: &Samba) {
        let (admitted, paths) = (
            std::mem::take(&mut self.admitted),
            Vec::from_iter(self.mounts.keys().cloned()),
        );
        self.end(samba, &admitted, &paths).await;
    }

    /// The processes go first, so that they can close their files.
    async fn end(&mut self, samba: &Samba, admitted: &[Admitted], paths: &[String]) {
        process::terminate(&Vec::from_iter(admitted.iter().map(|admitted| &admitted.process))).await;
        let ended = Vec::from_iter(paths.iter().filter_map(|path| self.mounts.remove_entry(path)));
        // All at once, because each may take the whole grace period while the cluster has no quorum.
        process::terminate(&Vec::from_iter(
            ended.iter().map(|(_, mounted)| &mounted.mount.process),
        ))
        .await;
        for (path, mounted) in ended {
            mounted.mount.stop(samba, &path).await;
        }
    }

    pub fn list(&self) -> Vec<Session> {
        let opened = self
            .admitted
            .iter()
            .filter_map(|admitted| admitted.share.as_ref());
        opened.map(|(_, session)| session.clone()).collect()
    }

    pub fn mount_count(&self) -> usize {
        self.mounts.len()
    }
}

impl Admitted {
    fn path(&self) -> Option<&String> {
        self.share.as_ref().map(|(path, _)| path)
    }
}
