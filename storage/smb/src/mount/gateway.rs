//! Answers the requests of a share's mount, and passes each file operation to the API as the client that it names.

use super::Client;
use crate::{NAME, Server};
use http::Request;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use stead_event::{Body as EventBody, Position, Tenant};
use stead_files::{CALLERS_PATH, CLIENT_HEADER, Callers, VERSIONS_PATH, Versions};
use stead_module::api::{ApiError, Body, IntoResponse, Json, Response, StatusCode};
use stead_module::codes;
use stead_module::net::{self, Peer};

/// Beyond this many new events, refilling the mount's caches is cheaper than reading them.
const MAX_EVENTS: u64 = 64;

#[derive(Clone)]
pub struct Gateway {
    server: Arc<Server>,
    bucket: Arc<str>,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    clients: BTreeMap<u32, Client>,
    callers: Callers,
    versions: Versions,
    /// The log positions that the versions include.
    main_position: Position,
    system_position: Position,
}

impl Gateway {
    pub fn new(server: &Arc<Server>, bucket: &str) -> Self {
        Self { server: server.clone(), bucket: bucket.into(), state: Arc::default() }
    }

    /// Replaces the clients and the processes that may use the mount.
    pub fn allow(&self, clients: BTreeMap<u32, Client>, callers: Callers) {
        let mut state = self.state.lock();
        state.clients = clients;
        if state.callers != callers {
            state.callers = callers;
            state.versions.callers += 1;
        }
    }

    async fn versions(&self) -> Versions {
        let context = self.server.host.context();
        // Without a quorum the mount drops its caches, and its next file operation reports the outage.
        let is_current = context.caught_up().await.is_ok();
        let mut state = self.state.lock();
        let main = context.views.position(&Tenant::main());
        let system = context.views.position(&Tenant::system());
        if !is_current || system != state.system_position || self.may_have_changed(state.main_position, main)
        {
            state.versions.bucket += 1;
        }
        state.main_position = main;
        state.system_position = system;
        state.versions
    }

    /// An event that cannot be read counts as a change.
    fn may_have_changed(&self, after: Position, head: Position) -> bool {
        let count = head.saturating_sub(after);
        if count == 0 {
            return false;
        }
        if count > MAX_EVENTS {
            return true;
        }
        let tail = &self.server.host.context().tail;
        let lines = tail.read_unparsed(&Tenant::main(), after + 1, count as usize).unwrap_or_default();
        let events = lines.iter().filter_map(|line| line.event().ok());
        let harmless = events.filter(|event| keeps_caches_valid(&event.body, &self.bucket));
        harmless.count() as u64 != count
    }

    fn client(&self, request: &Request<Body>) -> Option<Client> {
        let id: u32 = request.headers().get(CLIENT_HEADER)?.to_str().ok()?.parse().ok()?;
        self.state.lock().clients.get(&id).cloned()
    }
}

/// The mount knows its own changes. Other events, such as new policies, can affect any file.
fn keeps_caches_valid(event: &EventBody, bucket: &str) -> bool {
    match event {
        EventBody::ObjectPut(put) => put.bucket != bucket || put.via.protocol == NAME,
        EventBody::ObjectDeleted(deleted) => deleted.bucket != bucket || deleted.via.protocol == NAME,
        EventBody::Ext(ext) => {
            serde_json::to_value(&ext.body).is_ok_and(|body| body["via"]["protocol"] == NAME)
        }
        _ => false,
    }
}

impl net::Service for Gateway {
    type Body = Body;

    async fn call(&self, _: Peer, request: Request<net::listen::Body>) -> Response {
        let request = request.map(Body::new);
        if request.uri().path() == VERSIONS_PATH {
            return Json(self.versions().await).into_response();
        }
        if request.uri().path() == CALLERS_PATH {
            return Json(self.state.lock().callers.clone()).into_response();
        }
        let Some(client) = self.client(&request) else {
            return ApiError::new(StatusCode::FORBIDDEN, codes::ACCESS_DENIED, "the SMB session has ended")
                .into_response();
        };
        client.forward(request).await.unwrap_or_else(IntoResponse::into_response)
    }
}
