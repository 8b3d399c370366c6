//! Routes that a module declares.

use crate::common::{Client, Login, builder};
use serde_json::json;
use std::collections::BTreeSet;
use std::sync::Arc;
use stead_auth::Caller;
use stead_gateway_api::Api;
use stead_module::api::{Access, ApiError, Endpoint, Json, JsonBody, Service, get, post};
use stead_module::codes::{self, Code, Page};
use stead_module::{Failure, Host, Manifest, Module, async_trait};
use stead_node::directory::Directory;

struct Demo(Vec<Endpoint>);
struct Factor(u64);

#[async_trait]
impl Module for Demo {
    fn manifest(&self) -> Manifest {
        let route = post("/api/v1/multiply", "demo", "Multiplies", multiply).label("Multiply");
        let page = Page {
            code: Code(9000),
            title: "Overflow",
            meaning: "The product is too large.",
            next: "Send a smaller number.",
        };
        Manifest::new("demo", "A test module").routes([route]).routes(self.0.clone()).error_page(page)
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        host.provide(Arc::new(Factor(3)));
        Ok(())
    }
}

async fn multiply(
    Service(factor): Service<Factor>,
    caller: Caller,
    JsonBody(number): JsonBody<u64>,
) -> Result<Json<(String, u64)>, ApiError> {
    let product =
        number.checked_mul(factor.0).ok_or_else(|| Failure::usage("too large").next("send less"))?;
    Ok(Json((caller.identity.principal.0.clone(), product)))
}

fn empty(path: &'static str) -> Endpoint {
    get(path, "demo", "Returns nothing", || async {})
}

#[tokio::test(flavor = "multi_thread")]
async fn a_handler_gets_its_service_caller_and_body() {
    let dir = tempfile::tempdir().unwrap();
    let node = builder(dir.path()).module(Demo(vec![])).enable("demo").start().await.unwrap();
    let client = Client::owner(&node);
    assert_eq!(client.send("POST multiply", json!(7)).await, (200, json!(["owner", 21])));
    assert_eq!(client.send("POST multiply", json!("seven")).await.0, 400);
    let (status, problem) = client.send("POST multiply", json!(u64::MAX)).await;
    assert_eq!((status, &problem["next"]), (400, &json!("send less")));
    let context = node.context().read_only();
    let metrics = context.metrics.render(context, stead_metrics::Audience::Public);
    assert!(metrics.contains(r#"operation="Multiply""#));
    node.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_service_is_explained_online_and_offline() {
    let dir = tempfile::tempdir().unwrap();
    let builder = builder(dir.path()).module(Demo(vec![]));
    let node = builder.clone().start().await.unwrap();
    let (status, problem) = Client::owner(&node).send("POST multiply", json!(7)).await;
    assert_eq!(status, 503);
    assert_eq!(problem["code"], codes::MODULE_DISABLED.to_string());
    assert!(problem["next"].as_str().unwrap().contains("--enable demo"));
    node.stop().await.unwrap();

    let offline =
        stead_node::offline::open(Directory::open(dir.path()).unwrap(), builder.registry().unwrap());
    let client = Client(Api::open(offline.await.unwrap()).unwrap(), Login::Socket);
    let (_, problem) = client.send("POST multiply", json!(7)).await;
    assert_eq!(problem["code"], codes::NOT_RUNNING.to_string());
    assert_eq!(client.call("GET status").await.1["running"], false);
    drop(client);
    builder.start().await.unwrap().stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn routes_are_for_the_administrator_unless_declared_otherwise() {
    let dir = tempfile::tempdir().unwrap();
    let demo = Demo(vec![
        empty("/api/v1/public").access(Access::Public),
        empty("/api/v1/users").access(Access::Authenticated),
        empty("/api/v1/monitor").access(Access::Monitor),
        empty("/api/v1/default"),
    ]);
    let node = builder(dir.path()).module(demo).start().await.unwrap();
    let owner = Client::owner(&node);
    let clients =
        [Client(owner.0.clone(), Login::Anonymous), owner.user(&node).await, owner.monitor().await, owner];
    for (route, statuses) in [
        ("GET public", [200; 4]),
        ("GET users", [403, 200, 200, 200]),
        ("GET monitor", [403, 403, 200, 200]),
        ("GET default", [403, 403, 403, 200]),
        ("GET keys", [403, 403, 403, 200]),
        ("PUT public", [405; 4]),
        ("POST objects/bucket/key", [403, 403, 403, 405]),
        ("GET gc", [403, 403, 403, 405]),
        ("GET scrub", [403, 403, 403, 405]),
        ("GET disks", [403, 403, 200, 200]),
        ("GET disks/novelty", [403, 403, 403, 404]),
        ("GET view", [403, 403, 403, 404]),
        ("GET novelty", [403, 403, 403, 404]),
        ("GET ", [403, 403, 403, 404]),
    ] {
        for (client, status) in clients.iter().zip(statuses) {
            assert_eq!(client.call(route).await.0, status, "{route}");
        }
    }
    node.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn duplicate_and_malformed_routes_fail_the_start() {
    let dir = tempfile::tempdir().unwrap();
    for path in ["/api/v1/status", "/api/v1/guides/{other}", "relative", "/:id", "/{*rest}/more"] {
        let started = builder(dir.path()).module(Demo(vec![empty(path)])).start().await;
        let failure = started.err().unwrap();
        assert!(failure.message.starts_with(&format!("module demo cannot declare GET {path}:")), "{failure}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_route_and_error_code_is_documented() {
    let dir = tempfile::tempdir().unwrap();
    let node = builder(dir.path()).module(Demo(vec![])).start().await.unwrap();
    let client = Client::owner(&node);
    for page in codes::all() {
        assert_eq!(client.call(&format!("GET explain/{}", page.code)).await.1["title"], page.title);
    }
    assert_eq!(client.call("GET explain/STEAD-9000").await.1["title"], "Overflow");

    let (_, document) = client.call("GET openapi.json").await;
    assert_eq!(document["paths"]["/api/v1/multiply"]["post"]["summary"], "Multiplies");
    let item = document.pointer("/components/schemas/ConfigRevisionPage/properties/items/items/$ref");
    assert_eq!(item.unwrap(), "#/components/schemas/ConfigRevision");
    let text = document.to_string();
    let values = |prefix| text.split(prefix).skip(1).map(|rest| rest.split('"').next().unwrap());
    for pointer in values("\"$ref\":\"#") {
        assert!(document.pointer(pointer).is_some(), "{pointer}");
    }
    let mut ids = BTreeSet::new();
    for id in values("\"operationId\":\"") {
        assert!(ids.insert(id), "{id}");
    }
    node.stop().await.unwrap();
}
