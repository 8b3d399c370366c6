//! A node for tests, which runs in the test's process on a temporary directory.

use crate::{Builder, Failure, Node};
use http_body_util::BodyExt;
use serde_json::Value;
use std::net::Ipv4Addr;
use std::ops::Deref;
use stead_auth::Identity;
use stead_module::api::{Body, InProcessApi};
use stead_net::Peer;
use tempfile::TempDir;

/// A [`Node`] that listens on free loopback ports, and deletes its data when it is dropped.
///
/// It requires `#[tokio::test(flavor = "multi_thread")]`.
#[non_exhaustive]
pub struct TestNode {
    /// `None` after a failed restart.
    node: Option<Node>,
    directory: TempDir,
}

impl TestNode {
    /// Starts a new cluster of one node. `configure` adds the modules and settings.
    pub async fn start(configure: impl FnOnce(Builder) -> Builder) -> Result<Self, Failure> {
        let directory = tempfile::tempdir()
            .map_err(|error| Failure::io("cannot create a temporary directory", &error))?;
        let mut this = Self { node: None, directory };
        this.restart(configure).await?;
        Ok(this)
    }

    /// Starts another node, and approves it as a member of this node's cluster.
    pub async fn add_member(&self, configure: impl FnOnce(Builder) -> Builder) -> Result<Self, Failure> {
        let target = self.ticket().await?.parse().map_err(invalid)?;
        let (sender, mut codes) = tokio::sync::watch::channel(String::new());
        let on_code = move |code: &str| drop(sender.send_replace(code.to_owned()));
        let start = Self::start(|builder| configure(builder).join(target, on_code));
        let approve = async {
            // The channel closes without a code only if the start fails, which reports the cause.
            if codes.changed().await.is_ok() {
                let code = codes.borrow().clone();
                self.approve(&code).await?;
            }
            Ok(())
        };
        let (member, ()) = tokio::try_join!(start, approve)?;
        Ok(member)
    }

    /// Stops the node, and starts it on the same data with a new configuration.
    ///
    /// If the start fails, any use other than another restart or [`Self::stop`] panics.
    pub async fn restart(&mut self, configure: impl FnOnce(Builder) -> Builder) -> Result<(), Failure> {
        if let Some(node) = self.node.take() {
            node.stop().await?;
        }
        let builder = Node::builder(self.directory.path()).listen((Ipv4Addr::LOCALHOST, 0).into());
        self.node = Some(configure(builder).start().await?);
        Ok(())
    }

    /// Calls the API as the node's owner. The node needs the module `api`.
    ///
    /// `route` is a method and a path below `/api/v1`, such as `PUT buckets/photos`. Null stands for an empty body,
    /// in both directions.
    pub async fn call(&self, route: &str, body: Value) -> Result<Value, Failure> {
        let api = self.service::<Box<dyn InProcessApi>>();
        let api = api.ok_or_else(|| invalid("the node has no API module"))?;
        let (method, path) =
            route.split_once(' ').ok_or_else(|| invalid("a route is a method and a path"))?;
        let body = match body {
            Value::Null => Body::empty(),
            body => Body::from(body.to_string()),
        };
        let request = http::Request::builder().method(method).uri(format!("/api/v1/{path}"));
        let request = request.body(body).map_err(invalid)?;
        let response = api.call(Identity::local("owner"), Peer { remote: None }, request).await;
        let status = response.status();
        let bytes = response.into_body().collect().await.map_err(invalid)?.to_bytes();
        if !status.is_success() {
            let problem = serde_json::from_slice(&bytes).map_err(invalid)?;
            return Err(stead_client::Error::Refused(problem).into());
        }
        match bytes.is_empty() {
            true => Ok(Value::Null),
            false => serde_json::from_slice(&bytes).map_err(invalid),
        }
    }

    /// Stops the node, and then deletes its data.
    pub async fn stop(mut self) -> Result<(), Failure> {
        match self.node.take() {
            Some(node) => node.stop().await,
            None => Ok(()),
        }
    }
}

impl Deref for TestNode {
    type Target = Node;

    fn deref(&self) -> &Node {
        self.node.as_ref().expect("the node's last start succeeded")
    }
}

fn invalid(cause: impl ToString) -> Failure {
    Failure::usage(cause.to_string())
}
