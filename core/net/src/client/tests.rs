//! The client against scripted local servers.

use super::*;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, UnixListener};
use tokio::time::timeout;

const OK: &str = "HTTP/1.1 200 OK\r\ncontent-length: 5\r\n\r\nhello";

/// Reads a request without a body, writes `response` and returns the request.
async fn respond(stream: &mut impl connect::Stream, response: &str) -> String {
    let mut request = String::new();
    while !request.ends_with("\r\n\r\n") {
        request.push(stream.read_u8().await.unwrap().into());
    }
    stream.write_all(response.as_bytes()).await.unwrap();
    request
}

async fn post(client: &HttpClient, limit: usize) -> Result<Bytes, HttpError> {
    let request = Request::post("/a/..//%2E?b").body(Full::default()).unwrap();
    let response = timeout(Duration::from_secs(30), client.send(request)).await.unwrap()?;
    read_body(response, limit).await
}

#[tokio::test]
async fn paths_are_unchanged_and_responses_are_limited() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("socket");
    let listener = UnixListener::bind(&path).unwrap();
    let client = HttpClient::new(Endpoint::Unix(path), Tasks::new());
    let server = async { respond(&mut listener.accept().await.unwrap().0, OK).await };
    let (request, result) = tokio::join!(server, post(&client, 4));
    assert!(request.starts_with("POST /a/..//%2E?b HTTP/1.1\r\nhost: stead\r\n"));
    assert!(matches!(result, Err(HttpError::TooLarge(4))));
}

#[tokio::test]
async fn a_request_that_fails_on_a_reused_connection_is_not_retried() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let client = HttpClient::new(Endpoint::tcp(&listener.local_addr().unwrap().to_string()), Tasks::new());
    let server = async {
        let (mut stream, _) = listener.accept().await.unwrap();
        drop(listener); // A retry would fail with `Connect`.
        respond(&mut stream, OK).await;
        respond(&mut stream, "").await;
    };
    tokio::join!(server, async {
        assert_eq!(post(&client, 5).await.unwrap(), "hello");
        tokio::task::yield_now().await; // Lets the connection return to the pool.
        assert!(matches!(post(&client, 5).await, Err(HttpError::Transfer(_))));
    });
}

#[tokio::test]
async fn private_addresses_are_refused_after_resolution() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    listener.set_nonblocking(true).unwrap();
    let mut endpoint = TcpEndpoint::new(&format!("localhost:{}", listener.local_addr().unwrap().port()));
    endpoint.allow_private = false;
    let client = HttpClient::new(Endpoint::Tcp(endpoint), Tasks::new());
    let error = post(&client, 5).await.unwrap_err().to_string();
    assert!(error.contains("not a public address"), "{error}");
    assert!(listener.accept().is_err());
}

#[test]
fn authorities_are_split_into_host_and_port() {
    for (authority, expected) in [
        ("a", Some(("a", 80))),
        ("::1", Some(("::1", 80))),
        ("[::1]", Some(("::1", 80))),
        ("[::1]:81", Some(("::1", 81))),
        ("a:65536", None),
    ] {
        assert_eq!(TcpEndpoint::new(authority).host_and_port().ok(), expected);
    }
}

#[test]
fn urls_select_the_transport_or_are_refused() {
    let endpoint = TcpEndpoint::from_url("https://[::1]/path?query").unwrap();
    assert_eq!(endpoint.host_and_port().unwrap(), ("::1", 443));
    for url in ["a:1", "ftp://a", "http://", "http://:1", "http://user@a", "http://a:65536"] {
        assert!(TcpEndpoint::from_url(url).is_err(), "{url}");
    }
}

fn behind_proxy(url: &str, proxy: &str) -> TcpEndpoint {
    let rules = hyper_util::client::proxy::matcher::Matcher::builder();
    let proxies = proxy::Proxies(rules.all(proxy).no(".lan").build());
    let mut endpoint = TcpEndpoint::from_url(url).unwrap();
    proxies.apply(&mut endpoint).unwrap();
    endpoint
}

#[tokio::test]
async fn a_proxy_receives_the_target_and_credentials_that_messages_omit() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let proxy = format!("http://user:secret@{}", listener.local_addr().unwrap());
    let endpoint = behind_proxy("https://registry.invalid", &proxy);
    let debug = format!("{endpoint:?}");
    let client = HttpClient::new(Endpoint::Tcp(endpoint), Tasks::new());
    let server = async { respond(&mut listener.accept().await.unwrap().0, "HTTP/1.1 407 No\r\n\r\n").await };
    let (request, result) = tokio::join!(server, post(&client, 5));
    assert!(request.starts_with("CONNECT registry.invalid:443 HTTP/1.1\r\n"));
    assert!(request.contains("Basic dXNlcjpzZWNyZXQ="));
    let message = result.unwrap_err().to_string();
    assert!(message.contains("proxy authorization required"), "{message}");
    for text in [message, debug] {
        assert!(!text.contains("secret") && !text.contains("dXNlcj"), "{text}");
    }
}

#[tokio::test]
async fn a_proxy_skips_exempt_hosts_and_keeps_the_check_for_private_addresses() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let proxy = listener.local_addr().unwrap().to_string();
    for url in ["https://nas.lan", "https://[::1]:5000", "http://registry.invalid"] {
        assert!(behind_proxy(url, &proxy).proxy.is_none(), "{url}");
    }
    let mut endpoint = behind_proxy("https://192.168.0.1", &proxy);
    assert!(endpoint.proxy.is_some());
    endpoint.allow_private = false;
    let client = HttpClient::new(Endpoint::Tcp(endpoint), Tasks::new());
    let message = post(&client, 5).await.unwrap_err().to_string();
    assert!(message.contains("not a public address"), "{message}");
}
