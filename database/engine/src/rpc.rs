//! Requests from other members to a primary. They are MessagePack, with field names.

use crate::backend::{Options, Reply};
use crate::procedure::Registered;
use crate::{Databases, Error};
use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;
use stead_event::NodeId;
use stead_module::cluster::RequestError;
use stead_module::state::Position;

const PREFIX: &[u8] = b"\0database-1\0";
/// Below the mesh's limit on a message.
const MAX_PAYLOAD_BYTES: usize = 20 << 20;
/// A gateway of release 1d823f41 adds this to the name of a procedure. The statement itself names the zone.
const IN_ZONE: &str = " in a time zone other than UTC";

/// A position is the id of a database.
#[derive(Clone, Serialize, Deserialize)]
pub enum Request {
    /// The response is `Done` if the node could be a primary.
    Suitable,
    Attach(Position, String),
    Role(Position),
    Sync(Position),
    /// Makes the primary write a checkpoint and detach.
    Release(Position),
    Erase(Position),
    Call {
        database: Position,
        session: u64,
        options: Options,
        procedure: String,
        input: Bytes,
    },
    Cancel {
        database: Position,
        session: u64,
    },
    Close {
        database: Position,
        session: u64,
    },
    Changed {
        database: Position,
        version: u64,
        timeout: Duration,
    },
    /// Passes a request on to another member, once.
    Relay {
        to: NodeId,
        request: Box<Request>,
        timeout: Duration,
    },
}

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
pub enum Role {
    /// The node will never write any journal that the database has had so far.
    None,
    Primary,
    /// Attaching, detaching or recovering.
    Changing,
}

#[derive(Serialize, Deserialize)]
pub enum Response {
    /// Also the response to any request that needs the primary, if the node is not.
    Role(Role),
    Synced(Result<(), Error>),
    Called(Reply<Bytes>),
    Done,
    Refused,
    Relayed(Box<Result<Response, Error>>),
}

pub fn encode(value: &impl Serialize) -> Result<Bytes, Error> {
    let bytes = rmp_serde::to_vec_named(value).map_err(Error::internal)?;
    match bytes.len() <= MAX_PAYLOAD_BYTES {
        true => Ok(bytes.into()),
        false => Err(Error::new("54000", "a request or its result exceeds 20 MiB")),
    }
}

pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Error> {
    rmp_serde::from_slice(bytes).map_err(Error::internal)
}

impl Databases {
    pub(crate) fn serve_members(self: &Arc<Self>) {
        let this = self.clone();
        self.host.registry().add_binary_rpc(self.host.name(), PREFIX.to_vec(), move |request| {
            let (this, request) = (this.clone(), decode(request));
            async move {
                let response = this.handle(request.map_err(|error| error.message)?).await;
                rmp_serde::to_vec_named(&response).map(Bytes::from).map_err(|error| error.to_string())
            }
            .boxed()
        });
    }

    pub(crate) fn request_directly<'a>(
        &'a self,
        node: &'a NodeId,
        request: &'a Request,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<Response, Error>> {
        Box::pin(async move {
            let mut bytes = PREFIX.to_vec();
            rmp_serde::encode::write_named(&mut bytes, request).map_err(Error::internal)?;
            let response = tokio::time::timeout(
                timeout,
                self.host.cluster().request_peer(node, self.host.address_request(bytes), timeout),
            )
            .await;
            match response.map_err(Error::unavailable)? {
                Ok(response) => decode(&response),
                // The request did not run: the node is stopping, or has left.
                Err(RequestError::Refused(_)) => Ok(Response::Refused),
                Err(error) => Err(Error::unavailable(error)),
            }
        })
    }

    async fn handle(self: &Arc<Self>, request: Request) -> Response {
        let id = match request {
            Request::Relay { to, request, timeout } => {
                let response = self.request_directly(&to, &request, timeout).await;
                return Response::Relayed(Box::new(response));
            }
            Request::Suitable if self.is_suitable().await => return Response::Done,
            Request::Suitable => return Response::Role(Role::None),
            Request::Attach(id, ref name) => {
                if self.is_suitable().await {
                    // The requester tries again after a failure.
                    let routed = self.route(name, id, None).await;
                    if let Err(error) = routed {
                        tracing::warn!(database = %name, %error, "cannot take over a database");
                    }
                }
                id
            }
            Request::Role(id)
            | Request::Sync(id)
            | Request::Release(id)
            | Request::Erase(id)
            | Request::Call { database: id, .. }
            | Request::Cancel { database: id, .. }
            | Request::Close { database: id, .. }
            | Request::Changed { database: id, .. } => id,
        };
        let Some(primary) = self.primary(id) else {
            return Response::Role(self.role(id));
        };
        match request {
            Request::Suitable | Request::Attach(..) | Request::Role(_) | Request::Relay { .. } => {
                return Response::Role(Role::Primary);
            }
            Request::Release(_) => drop(primary.stop()),
            Request::Erase(_) => return Response::Synced(Box::pin(primary.erase()).await),
            Request::Sync(_) => return Response::Synced(primary.sync().await),
            Request::Call { session, options, procedure, input, .. } => {
                let name = procedure.strip_suffix(IN_ZONE).unwrap_or(&procedure);
                let mut procedures = self.host.registry().declared::<Registered>();
                let run = procedures.find(|(_, known)| known.name == name).map(|(_, known)| known.run);
                drop(procedures);
                let run = run.ok_or_else(|| {
                    Error::new("0A000", format!("the primary's release does not support {procedure}"))
                });
                return Response::Called(
                    match run.and_then(|run| Ok((run, primary.backend(session, true)?))) {
                        Ok((run, backend)) => run(backend, options, input).await,
                        Err(error) => Reply::refused(error, options),
                    },
                );
            }
            Request::Cancel { session, .. } => {
                primary.backends.lock().get(&session).into_iter().for_each(|backend| backend.cancel())
            }
            Request::Close { session, .. } => primary.close(session),
            Request::Changed { version, timeout, .. } => primary.changed(version, timeout).await,
        }
        Response::Done
    }
}
