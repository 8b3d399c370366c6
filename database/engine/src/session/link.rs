//! Connects a session to its database's primary, and follows the primary when it changes.

use super::{Link, MAX_WAIT, Session, Status};
use crate::Error;
use crate::backend::{Backend, Options, Reply};
use crate::primary::{Head, Primary};
use crate::routing::Route;
use crate::rpc::{Request, Response, Role};
use futures::future::BoxFuture;
use std::time::Duration;
use stead_event::NodeId;
use stead_runtime::TaskKind;
use tokio::time::Instant;

/// While a forwarded request is pending, the primary is checked this often.
const WATCH_INTERVAL: Duration = Duration::from_millis(400);
/// Time for a commit after its statement has ended.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(120);

impl Session {
    pub(super) async fn link(&mut self) -> Result<Link, Error> {
        let (databases, link) = (self.shared.databases.clone(), self.shared.link.lock().clone());
        let route = match link {
            Some(Link::Local(backend, _))
                if backend.primary.as_ref().is_some_and(|primary| primary.stopped.is_cancelled()) =>
            {
                return self.relink().await;
            }
            // A write to a primary that failed while the session was idle would have an unknown outcome.
            Some(Link::Remote(node, session))
                if self.contacted.elapsed() > 3 * WATCH_INTERVAL
                    || !databases.is_writer(&self.name, self.shared.database, &node) =>
            {
                // The primary drops the connections of idle remote sessions.
                self.reconnected |= self.contacted.elapsed() > 3 * WATCH_INTERVAL;
                match databases.route(&self.name, self.shared.database, None).await {
                    Ok(Route::Remote(primary)) if primary == node => return Ok(Link::Remote(node, session)),
                    Err(error) if error.is("53100") => return self.relink().await,
                    route => route?,
                }
            }
            Some(Link::Local(backend, _))
                if backend.primary.is_none() && !self.fixed && self.status == Status::Idle =>
            {
                return self.relink().await;
            }
            Some(link) => return Ok(link),
            None => return self.relink().await,
        };
        self.attach(route)
    }

    /// If no node has the disk space to become the primary, the session is read-only.
    async fn relink(&mut self) -> Result<Link, Error> {
        let databases = self.shared.databases.clone();
        let id = self.shared.database;
        // Routing would replay the journal for each request. The worker retries the recovery instead.
        if databases.is_waiting_for_space(&self.name, id)
            && let Some(head) = databases.read_only_head(&self.name, id).await?
        {
            return Ok(self.attach_read_only(head));
        }
        let error = match databases.route(&self.name, id, None).await {
            Err(error) if error.is("53100") => error,
            route => return self.attach(route?),
        };
        let head = databases.read_only_head(&self.name, id).await?.ok_or(error)?;
        Ok(self.attach_read_only(head))
    }

    fn attach_read_only(&mut self, head: Head) -> Link {
        // A new connection would lose the session's pragmas.
        let existing = self.shared.link.lock().clone();
        if let Some(link) = existing.filter(|_| self.read_only_version == Some(head.version)) {
            return link;
        }
        self.unlink();
        self.read_only_version = Some(head.version);
        let link = Link::Local(Backend::new(&self.shared.databases, None, head, None, false), 0);
        *self.shared.link.lock() = Some(link.clone());
        link
    }

    fn attach(&mut self, route: Route) -> Result<Link, Error> {
        self.unlink();
        let databases = &self.shared.databases;
        let session = u64::from_le_bytes(databases.host.context().rng.bytes());
        let link = match route {
            Route::Local(primary) => Link::Local(Primary::backend(&primary, session, false)?, session),
            Route::Remote(node) => Link::Remote(node, session),
        };
        *self.shared.link.lock() = Some(link.clone());
        Ok(link)
    }

    /// Takes over the unfinished results of a local link.
    pub(super) fn keep_unfetched(&mut self) {
        if let Some(Link::Local(backend, _)) = &*self.shared.link.lock() {
            self.unfetched.append(backend.take_unfetched().unwrap_or_default());
        }
    }

    pub(super) fn unlink(&mut self) {
        self.keep_unfetched();
        self.read_only_version = None;
        self.reconnected = true;
        let (databases, database) = (self.shared.databases.clone(), self.shared.database);
        let link = self.shared.link.lock().take_if(|_| !self.fixed);
        match link {
            Some(Link::Local(backend, session)) => {
                backend.primary.iter().for_each(|primary| primary.close(session))
            }
            Some(Link::Remote(node, session)) => {
                let close = async move {
                    drop(databases.request(&node, &Request::Close { database, session }, MAX_WAIT).await)
                };
                self.shared.databases.host.tasks().spawn(TaskKind::Connection, "database-close", close);
            }
            None => {}
        }
    }

    /// Waits for a response for as long as `node` is the primary.
    pub(super) async fn forward(
        &mut self,
        node: &NodeId,
        request: &Request,
        timeout: Duration,
    ) -> Result<Response, Error> {
        let (databases, id) = (&self.shared.databases, self.shared.database);
        let watch = async {
            loop {
                tokio::time::sleep(WATCH_INTERVAL).await;
                let role = databases.ping(node, id).await;
                if !matches!(role, Some(Role::Primary | Role::Changing)) {
                    match databases.route(&self.name, id, role.is_none().then(|| node.clone())).await {
                        Ok(Route::Remote(primary)) if primary == *node => {}
                        Ok(_) => return Error::unavailable("the database's primary has changed"),
                        Err(error) => return error,
                    }
                }
            }
        };
        let response = tokio::select! {
            biased;
            response = databases.request(node, request, timeout) => response?,
            error = watch => return Err(error),
        };
        self.contacted = Instant::now();
        Ok(response)
    }

    pub(super) fn call_remote<'a>(
        &'a mut self,
        node: &'a NodeId,
        call: &'a Request,
        options: Options,
        may_commit: bool,
    ) -> BoxFuture<'a, Reply<bytes::Bytes>> {
        Box::pin(async move {
            let error = match self.forward(node, call, options.timeout + COMMIT_TIMEOUT).await {
                Ok(Response::Called(reply)) => return reply,
                Err(error) if may_commit => Error::unknown_outcome(error),
                _ => Error::new("40001", format!("the primary of database {} has changed", self.name)),
            };
            Reply { moved: true, ..Reply::refused(error, options) }
        })
    }
}
