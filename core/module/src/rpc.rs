//! Named, typed requests between members.
//!
//! A request travels as the JSON object `{"NAME": FIELDS}`, and reaches the one handler of that name.

use crate::cluster::RequestError;
use crate::registry::{NO_HANDLER, Response};
use crate::{Host, Registry};
use bytes::Bytes;
use futures::future::{BoxFuture, FutureExt, join_all};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use stead_event::NodeId;

/// A request between members. Declare it with [`requests!`](crate::requests).
pub trait Rpc: Serialize + DeserializeOwned + Send + Sync + 'static {
    /// Unique among all modules, and the same in all releases.
    const NAME: &'static str;
    /// The handler's response.
    type Response: Serialize + DeserializeOwned + Send;
}

/// Declares [requests](Rpc) as structs, each with the type of its response. `as` sets another name than the struct's.
///
/// ```
/// stead_module::requests! {
///     /// Returns the size of the cache.
///     CacheSize -> u64;
///     CacheEvict { key: String } as "cache_evict" -> ();
/// }
/// ```
#[macro_export]
macro_rules! requests {
    (@struct [$($head:tt)*] { $($fields:tt)* }) => { $($head)* { $($fields)* } };
    (@struct [$($head:tt)*] $($fields:tt)?) => { $($head)* $($fields)?; };
    ($(
        $(#[$attribute:meta])* $visibility:vis $name:ident
        $(($($item:ty),*))? $({ $($field:ident: $kind:ty),* $(,)? })? $(as $wire:literal)? -> $response:ty;
    )*) => {$(
        $crate::requests!(
            @struct [$(#[$attribute])* #[derive(::serde::Serialize, ::serde::Deserialize)] $visibility struct $name]
            $(($(pub $item),*))? $({ $(pub $field: $kind),* })?
        );

        impl $crate::Rpc for $name {
            const NAME: &'static str = [$($wire,)? stringify!($name)][0];
            type Response = $response;
        }
    )*};
}

/// Why a member has no response.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum MemberError {
    /// The leader considers the member offline. Only [`Host::request_members`] asks it.
    Offline,
    /// The member did not respond in time. It may be running, and may have handled the request.
    Unreachable,
    /// The member is a witness that does not run the module.
    Witness,
    /// The member runs an older release, or does not run the module.
    Unsupported,
    /// The handler returned an error.
    Failed(String),
}

impl MemberError {
    /// Whether the member took no part, as opposed to refusing the request.
    pub fn is_absent(&self) -> bool {
        matches!(self, Self::Offline | Self::Unreachable | Self::Witness)
    }

    /// Peers report errors as text, so this phrase is part of the protocol.
    fn refused(message: String) -> Self {
        match message.contains(NO_HANDLER) {
            true => Self::Unsupported,
            false => Self::Failed(message),
        }
    }
}

impl std::fmt::Display for MemberError {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str(match self {
            Self::Offline => "the node is offline",
            Self::Unreachable => "the node did not respond",
            Self::Witness | Self::Unsupported => NO_HANDLER,
            Self::Failed(error) => error,
        })
    }
}

impl std::error::Error for MemberError {}

/// Each member's result.
pub type Responses<R> = Vec<(NodeId, Result<R, MemberError>)>;

struct Handler {
    name: &'static str,
    call: Box<dyn Fn(&str) -> Response + Send + Sync>,
}

fn encode<Q: Rpc>(request: &Q) -> Vec<u8> {
    let fields = serde_json::to_string(request).expect("requests encode as JSON");
    format!(r#"{{"{}":{fields}}}"#, Q::NAME).into()
}

fn decode<R: DeserializeOwned>(response: Result<Bytes, MemberError>) -> Result<R, MemberError> {
    serde_json::from_slice(&response?).map_err(|error| MemberError::Failed(error.to_string()))
}

fn decode_all<R: DeserializeOwned>(responses: Responses<Bytes>) -> Responses<R> {
    responses.into_iter().map(|(node, response)| (node, decode(response))).collect()
}

/// The name and the fields of a request.
fn split(request: &[u8]) -> Option<(&str, &str)> {
    // Binary requests are frequent, and a failed parse allocates its error.
    if !request.starts_with(b"{") {
        return None;
    }

    let mut object: BTreeMap<&str, &RawValue> = serde_json::from_slice(request).ok()?;
    let (name, fields) = object.pop_first()?;
    Some((name, fields.get()))
}

impl Registry {
    /// See [`Host::handle`].
    pub fn handle<S, Q, F>(
        &self,
        owner: &'static str,
        state: &S,
        handler: impl Fn(S, Q) -> F + Send + Sync + 'static,
    ) where
        S: Clone + Send + Sync + 'static,
        Q: Rpc,
        F: Future<Output = Result<Q::Response, String>> + Send + 'static,
    {
        assert!(self.handler(Q::NAME).is_none(), "module {owner} adds a second handler for {}", Q::NAME);
        let state = state.clone();
        let call = move |fields: &str| {
            let response = serde_json::from_str(fields).map(|request| handler(state.clone(), request));
            async move {
                let response = response.map_err(|error| format!("invalid {} request: {error}", Q::NAME))?;
                serde_json::to_vec(&response.await?).map(Bytes::from).map_err(|error| error.to_string())
            }
            .boxed()
        };
        self.provide(owner, Arc::new(Handler { name: Q::NAME, call: Box::new(call) }));
    }

    fn handler(&self, name: &str) -> Option<Arc<Handler>> {
        self.services::<Handler>().into_iter().find(|handler| handler.name == name)
    }

    pub(crate) fn dispatch_by_name(&self, request: &[u8]) -> Option<Response> {
        let (name, fields) = split(request)?;
        Some((self.handler(name)?.call)(fields))
    }
}

impl Host {
    /// Handles one type of request while the module runs. Each call gets a clone of `state`.
    ///
    /// # Panics
    /// If a request of that name already has a handler.
    pub fn handle<S, Q, F>(&self, state: &S, handler: impl Fn(S, Q) -> F + Send + Sync + 'static)
    where
        S: Clone + Send + Sync + 'static,
        Q: Rpc,
        F: Future<Output = Result<Q::Response, String>> + Send + 'static,
    {
        self.registry().handle(self.name(), state, handler);
    }

    /// Sends a request to one member, which may be this one.
    pub async fn request<Q: Rpc>(
        &self,
        node: &NodeId,
        request: &Q,
        timeout: Duration,
    ) -> Result<Q::Response, MemberError> {
        decode(self.send(node, encode(request), timeout).await)
    }

    /// Sends a request to all members, and returns a result for each. It needs no leader.
    pub async fn request_all<Q: Rpc>(&self, request: &Q, timeout: Duration) -> Responses<Q::Response> {
        decode_all(self.send_to_all(encode(request), timeout).await)
    }

    /// Sends a request to the members that store data and are awake, and tells offline ones from slow ones.
    pub async fn request_members<Q: Rpc>(&self, request: &Q, timeout: Duration) -> Responses<Q::Response> {
        decode_all(self.send_to_members(encode(request), timeout).await)
    }

    fn send<'a>(
        &'a self,
        node: &'a NodeId,
        request: Vec<u8>,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<Bytes, MemberError>> {
        let exchange = async move {
            if *node == self.context().node {
                return self.registry().dispatch(&request).await.map_err(MemberError::refused);
            }
            let response = self.cluster().request_peer(node, self.address_request(request), timeout);
            response.await.map_err(|error| match error {
                RequestError::Refused(message) => MemberError::refused(message),
                RequestError::Unavailable(_) => MemberError::Unreachable,
            })
        };
        tokio::time::timeout(timeout, exchange)
            .map(|result| result.unwrap_or(Err(MemberError::Unreachable)))
            .boxed()
    }

    fn send_to_all(&self, request: Vec<u8>, timeout: Duration) -> BoxFuture<'_, Responses<Bytes>> {
        Box::pin(async move {
            let replies = self.cluster().broadcast(self.address_request(request), timeout).await;
            let mut responses = Vec::from_iter(
                replies.into_iter().map(|(node, reply)| (node, reply.map_err(MemberError::refused))),
            );
            for (peer, is_witness) in self.cluster().peer_ids() {
                match responses.iter_mut().find(|(node, _)| *node == peer) {
                    None => responses.push((peer, Err(MemberError::Unreachable))),
                    Some((_, Err(error @ MemberError::Unsupported))) if is_witness => {
                        *error = MemberError::Witness
                    }
                    Some(_) => {}
                }
            }
            responses
        })
    }

    fn send_to_members(&self, request: Vec<u8>, timeout: Duration) -> BoxFuture<'_, Responses<Bytes>> {
        Box::pin(async move {
            let mut members = self.cluster().nodes().await;
            members.retain(|member| !member.witness && (!member.asleep || member.up == Some(true)));
            let mut requests = Vec::new();
            for member in members {
                let request = request.clone();
                requests.push(async move {
                    let response = match member.up {
                        Some(false) if member.node != self.context().node => Err(MemberError::Offline),
                        _ => self.send(&member.node, request, timeout).await,
                    };
                    // The member may have gone offline during the request.
                    let is_offline =
                        matches!(response, Err(MemberError::Unreachable | MemberError::Failed(_)))
                            && self
                                .cluster()
                                .nodes()
                                .await
                                .iter()
                                .any(|now| now.node == member.node && now.up == Some(false));
                    (member.node, if is_offline { Err(MemberError::Offline) } else { response })
                });
            }
            join_all(requests).await
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    requests! {
        Ping -> u8;
        Add(u8, u8) -> u8;
        Double { value: u8 } as "double" -> u8;
    }

    fn registry() -> Registry {
        let registry = Registry::default();
        registry.handle("test", &1, |one, Ping| async move { Ok(one) });
        registry.handle("test", &(), |(), Add(a, b)| async move { Ok(a + b) });
        registry.handle("test", &(), |(), Double { value }| async move { Ok(2 * value) });
        registry
    }

    fn call(request: &[u8]) -> Result<Bytes, String> {
        registry().dispatch(request).now_or_never().unwrap()
    }

    #[test]
    fn the_wire_format_is_stable() {
        for (request, json, response) in [
            (encode(&Ping), r#"{"Ping":null}"#, "1"),
            (encode(&Add(2, 3)), r#"{"Add":[2,3]}"#, "5"),
            (encode(&Double { value: 4 }), r#"{"double":{"value":4}}"#, "8"),
        ] {
            assert_eq!(request, json.as_bytes());
            assert_eq!(call(&request).unwrap(), response);
        }
    }

    #[test]
    fn a_malformed_request_is_refused() {
        assert!(call(br#"{"Add":"two"}"#).unwrap_err().starts_with("invalid Add request"));
    }

    #[test]
    #[should_panic(expected = "second handler for Ping")]
    fn a_name_has_one_handler() {
        registry().handle("other", &(), |(), Ping| async { Ok(0) });
    }
}
