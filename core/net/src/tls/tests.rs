//! Certificate parsing, and the limits of TLS and HTTP/2 listeners.

use super::*;
use crate::listen::{
    Body, ListenOptions, Listener, Peer, Runtime, Service, TrustedProxies, scheme, serve, serve_tcp,
};
use bytes::Bytes;
use h2::client::SendRequest;
use http::{Request, Response};
use http_body_util::{BodyExt, Full};
use proptest::prelude::*;
use std::net::SocketAddr;
use std::time::Duration;
use stead_runtime::{Clock, TaskKind, Tasks};
use tokio::io::AsyncReadExt;
use tokio::task::JoinHandle;

const SHORT: Duration = Duration::from_millis(300);
const LONG: Duration = Duration::from_secs(60);
const RESPONSE_BYTES: usize = 1 << 20;

fn pem() -> (String, String) {
    let generated = rcgen::generate_simple_self_signed(["*.example.test".to_owned()]).unwrap();
    (generated.cert.pem(), generated.signing_key.serialize_pem())
}

/// Reads the request and returns a large body. The status is 400 if the request's body fails.
#[derive(Clone)]
struct Large;

impl Service for Large {
    type Body = Full<Bytes>;

    async fn call(&self, _: Peer, request: Request<Body>) -> Response<Self::Body> {
        let response = Response::builder().header("scheme", scheme(request.headers()));
        let status = request.into_body().collect().await.map_or(400, |_| 200);
        response.status(status).body(vec![0; RESPONSE_BYTES].into()).unwrap()
    }
}

struct Fixture {
    address: SocketAddr,
    tls: ServerTls,
    tasks: Tasks,
}

impl Fixture {
    async fn start<F: Future<Output = ()> + Send + 'static>(
        server: impl FnOnce(Listener, Runtime) -> F,
    ) -> Self {
        let ((chain, key), tls, tasks) = (pem(), ServerTls::default(), Tasks::new());
        tls.set(Certificate::from_pem(&chain, &key).unwrap());
        let listener = Listener::bind(([127, 0, 0, 1], 0).into()).await.unwrap();
        let listener =
            listener.with_tls(tls.clone()).behind(TrustedProxies::parse(&["127.0.0.1".into()]).unwrap());
        let address = listener.address().unwrap();
        let runtime =
            Runtime { clock: Clock::system(), tasks: tasks.clone(), metrics: stead_metrics::Metrics::new() };
        tasks.spawn(TaskKind::Listener, "server", server(listener, runtime));
        Self { address, tls, tasks }
    }

    async fn http(configure: fn(&mut ListenOptions)) -> Self {
        let mut options = ListenOptions::new("test");
        configure(&mut options);
        Self::start(|listener, runtime| serve(listener, Large, options, runtime)).await
    }

    async fn connect(&self) -> tokio_rustls::client::TlsStream<TcpStream> {
        let mut roots = rustls::RootCertStore::empty();
        roots.add(self.tls.certificate().unwrap().key.cert[0].clone()).unwrap();
        let builder =
            rustls::ClientConfig::builder_with_provider(provider()).with_safe_default_protocol_versions();
        let mut config = builder.unwrap().with_root_certificates(roots).with_no_client_auth();
        config.alpn_protocols = vec![b"h2".to_vec()];
        let stream = TcpStream::connect(self.address).await.unwrap();
        let connector = tokio_rustls::TlsConnector::from(Arc::new(config));
        connector.connect("a.example.test".try_into().unwrap(), stream).await.unwrap()
    }

    async fn http2(&self) -> (SendRequest<Bytes>, JoinHandle<Result<(), h2::Error>>) {
        let (client, connection) = h2::client::handshake(self.connect().await).await.unwrap();
        (client, self.tasks.spawn(TaskKind::Background, "client", connection))
    }
}

async fn send(client: &SendRequest<Bytes>, headers: &[(&str, &str)], end: bool) -> Response<h2::RecvStream> {
    let request = headers.iter().fold(Request::put("https://a.example.test/"), |request, (name, value)| {
        request.header(*name, *value)
    });
    let mut client = client.clone().ready().await.unwrap();
    let (response, _body) = client.send_request(request.body(()).unwrap(), end).unwrap();
    eventually(response).await.unwrap()
}

async fn eventually<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(LONG, future).await.unwrap()
}

#[tokio::test]
async fn other_protocols_get_tls() {
    let greet = async |mut stream: crate::Stream, _| {
        stream.write_u8(7).await.unwrap();
        stream.flush().await.unwrap();
    };
    let server =
        Fixture::start(|listener, runtime| serve_tcp(listener, ListenOptions::new("test"), runtime, greet))
            .await;
    assert_eq!(server.connect().await.read_u8().await.unwrap(), 7);
}

#[tokio::test]
async fn silent_handshakes_and_idle_connections_time_out() {
    let server = Fixture::http(|options| options.head_timeout = SHORT).await;
    assert!(eventually(TcpStream::connect(server.address).await.unwrap().read_u8()).await.is_err());
    let server = Fixture::http(|options| options.idle_timeout = SHORT).await;
    let (_client, connection) = server.http2().await;
    assert!(eventually(connection).await.is_ok());
}

#[tokio::test]
async fn stalled_streams_time_out_in_both_directions() {
    let server = Fixture::http(|options| options.body_stall = SHORT).await;
    let mut response = send(&server.http2().await.0, &[], false).await;
    assert_eq!(response.status(), 400);
    // The client never reopens its window, so the stream must end with a reset.
    while eventually(response.body_mut().data()).await.unwrap().is_ok() {}
}

#[tokio::test]
async fn http2_applies_the_header_and_proxy_rules() {
    let server = Fixture::http(|_| {}).await;
    let (client, _) = server.http2().await;
    assert_eq!(send(&client, &[], true).await.headers()["scheme"], "https");
    assert_eq!(send(&client, &[("x-forwarded-proto", "http")], true).await.headers()["scheme"], "http");
    assert_eq!(send(&client, &[("host", "b.example.test")], true).await.status(), 400);
    assert_eq!(send(&client, &[("a", "b"); 300], true).await.status(), 431);
}

#[tokio::test]
async fn requests_are_limited_and_finish_at_shutdown() {
    let server = Fixture::http(|options| options.max_connections = 1).await;
    let (client, _) = server.http2().await;
    let mut body = send(&client, &[], true).await.into_body();
    assert_eq!(send(&client, &[], true).await.status(), 503);
    server.tasks.shutdown();
    let mut received = 0;
    while let Some(data) = body.data().await.transpose().unwrap() {
        received += data.len();
        body.flow_control().release_capacity(data.len()).unwrap();
    }
    assert_eq!(received, RESPONSE_BYTES);
    assert_eq!(server.tasks.drain(TaskKind::Listener, LONG).await, 0);
}

#[test]
fn a_wildcard_matches_one_label() {
    let (chain, key) = pem();
    let certificate = Certificate::from_pem(&chain, &key).unwrap();
    let hosts = ["A.Example.test", "example.test", "a.b.example.test"];
    assert_eq!(hosts.map(|host| certificate.covers(host)), [true, false, false]);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn whitespace_is_ignored_and_truncation_is_an_error(newline in "[ \t\u{a0}]?(\r|\n|\r\n)[ \t\u{feff}]?", length in 0..400usize) {
        let (chain, key) = pem();
        let combined = format!("\n{key}{chain}").replace('\n', &newline);
        prop_assert_eq!(&Certificate::from_pem(&combined, &combined).unwrap().chain_pem(), &chain);
        prop_assert!(Certificate::from_pem(&chain[..length], &key).is_err());
    }
}
