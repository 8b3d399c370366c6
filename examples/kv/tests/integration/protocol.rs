//! Commands, authentication and limits on one node.

use crate::support::{Client, with_kv};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

#[tokio::test(flavor = "multi_thread")]
async fn commands_work_and_bad_requests_change_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let node = with_kv(dir.path()).settings("kv.max_value_kib = 1").start().await.unwrap();
    let mut client = Client::of(&node).await;
    assert!(node.doctor().await.checks.iter().any(|check| check.message == "1/64 connections"));
    let revision = client.set("a", "two words").await;
    for (request, response) in [
        ("CAS a 0 x", "CONFLICT"),
        ("CAS a one x", "ERR STEAD-0111"),
        ("SET a", "ERR STEAD-0111"),
        ("SET  x", "ERR STEAD-0111"),
        ("", "ERR STEAD-0111"),
        (&format!("SET a {}", "x".repeat(1025)), "ERR STEAD-0110"),
        (&format!("SET {} x", "k".repeat(257)), "ERR STEAD-0110"),
        ("GET a\r", &format!("VALUE {revision} two words")),
        (&format!("CAS a {revision} x"), "OK"),
        (&format!("CAS a {revision} y"), "CONFLICT"),
        ("DEL a", "OK"),
        ("GET a", "NONE"),
        ("CAS a 0 last value", "OK"),
    ] {
        let actual = client.send(request).await;
        assert!(actual.starts_with(response), "{request}: {actual}");
    }

    let mut anonymous = Client::connect(&node.endpoints()["kv"]).await;
    let wrong_secret = format!("AUTH {} wrong", node.root().credential.access_key);
    for request in [&wrong_secret, "GET a", "SET a x", "DEL a"] {
        assert!(anonymous.send(request).await.starts_with("ERR STEAD-020"), "{request}");
    }
    assert!(anonymous.send(&"x".repeat(1024)).await.contains("exceeds 1024 bytes"));

    let mut truncated = Client::of(&node).await.0;
    truncated.write_all(b"SET a trunca").await.unwrap();
    truncated.shutdown().await.unwrap();
    assert_eq!(truncated.read_to_end(&mut Vec::new()).await.unwrap(), 0);
    assert_eq!(client.get("a").await.unwrap(), "last value");
    node.stop().await.unwrap();
}
