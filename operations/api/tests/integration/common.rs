//! An in-process API client.

use serde_json::{Value, json};
use std::path::Path;
use stead_gateway_api::{Api, ApiModule, Vouched};
use stead_module::api::Body;
use stead_net::Peer;
use stead_node::{Builder, Node};

pub fn builder(data: &Path) -> Builder {
    Node::builder(data).listen(([127, 0, 0, 1], 0).into()).module(ApiModule)
}

#[derive(Clone)]
pub enum Login {
    Socket,
    Anonymous,
    Key(Vouched),
    Token(String),
}

#[derive(Clone)]
pub struct Client(pub Api, pub Login);

impl Client {
    pub fn owner(node: &Node) -> Self {
        Self(Api::clone(&node.service().unwrap()), Login::Socket)
    }

    /// A client with the key of a new ordinary user.
    pub async fn user(&self, node: &Node) -> Self {
        let (_, key) = self.send("POST keys", json!({"name": "ana"})).await;
        let identity = node.context().credentials().find(key["access_key"].as_str().unwrap());
        Self(self.0.clone(), Login::Key(Vouched(identity.unwrap())))
    }

    /// A client with a read-only token of the administrator.
    pub async fn monitor(&self) -> Self {
        let (_, token) = self.send("POST tokens", json!({"scope": {"read_only": true}})).await;
        Self(self.0.clone(), Login::Token(token["token"].as_str().unwrap().into()))
    }

    pub async fn call(&self, route: &str) -> (u16, Value) {
        self.send(route, json!({})).await
    }

    /// `route` is a method and a path under `/api/v1`. Returns the status and the last line of the body.
    pub async fn send(&self, route: &str, body: Value) -> (u16, Value) {
        let (method, path) = route.split_once(' ').unwrap();
        let request = http::Request::builder().method(method).uri(format!("/api/v1/{path}"));
        let request = match &self.1 {
            Login::Socket | Login::Anonymous => request,
            Login::Key(key) => request.extension(key.clone()),
            Login::Token(token) => request.header("authorization", format!("Bearer {token}")),
        };
        let remote = (!matches!(self.1, Login::Socket)).then(|| ([127, 0, 0, 1], 1).into());
        let request = request.body(Body::from(body.to_string())).unwrap();
        let (head, body) = self.0.answer(Peer { remote }, request).await.into_parts();
        let bytes = axum::body::to_bytes(Body::new(body), usize::MAX).await.unwrap();
        let last = str::from_utf8(&bytes).unwrap().lines().last().unwrap_or("null");
        (head.status.as_u16(), serde_json::from_str(last).unwrap())
    }
}
