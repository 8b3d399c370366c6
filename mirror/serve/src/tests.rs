//! Tests against real sockets, files and the rsync client.

use super::*;
use std::fs::{self, File};
use std::net::SocketAddr;
use std::os::unix::fs::symlink;
use std::time::{Duration, UNIX_EPOCH};
use stead_net::{ListenOptions, Listener};
use stead_runtime::{Clock, Rng, TaskKind, Tasks};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const DATE: &str = "Thu, 01 Jan 1970 00:16:40 GMT";
const EARLIER: &str = "Thu, 01 Jan 1970 00:00:01 GMT";
const ETAG: &str = "\"3e8-a\"";

struct Fixture {
    dir: tempfile::TempDir,
    tree: PathBuf,
    server: Arc<Server>,
    address: SocketAddr,
}

async fn bind() -> (SocketAddr, Listener) {
    let listener = Listener::bind(([127, 0, 0, 1], 0).into()).await.unwrap();
    (listener.address().unwrap(), listener)
}

impl Fixture {
    async fn new() -> Self {
        Self::with(ListenOptions::new("mirror")).await
    }

    async fn with(options: ListenOptions) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let trees = dir.path().join("my trees");
        let tree = trees.join("demo");
        for (path, text) in [("demo/digits", "0123456789"), ("demo/sub/empty", ""), ("other/file", "secret")]
        {
            let path = trees.join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(&path, text).unwrap();
            File::open(path).unwrap().set_modified(UNIX_EPOCH + Duration::from_secs(1000)).unwrap();
        }
        let runtime =
            Runtime { clock: Clock::system(), tasks: Tasks::new(), metrics: stead_metrics::Metrics::new() };
        let server = Server::new(&trees, dir.path().join("rsyncd.conf"), runtime).unwrap();
        let mut assignment = Assignment::default();
        assignment.node.sponsor = Some("A <b> & C".into());
        assignment.node.sponsor_url = Some("https://example.org/\"".into());
        assignment.projects.entry("demo".into()).or_default().project.description =
            Some("%TREES%\nread only = no\\".into());
        server.assign(assignment);
        let echo: Hook = Arc::new(|_, request| {
            Box::pin(async { (request.uri() == "/echo").then(|| ::http::Response::new(request.into_body())) })
        });
        let (address, listener) = bind().await;
        let serve = server.clone().serve_http(listener, options, Some(echo));
        server.runtime.tasks.spawn(TaskKind::Listener, "http", serve);
        Self { dir, tree, server, address }
    }

    async fn send(&self, request: &str) -> TcpStream {
        let mut stream = TcpStream::connect(self.address).await.unwrap();
        stream.write_all(request.as_bytes()).await.unwrap();
        stream
    }

    async fn exchange(&self, request: &str) -> String {
        let mut response = String::new();
        self.send(request).await.read_to_string(&mut response).await.unwrap();
        response
    }

    async fn get(&self, path: &str, headers: &str) -> (u16, String) {
        let response = self.exchange(&format!("GET {path} HTTP/1.0\r\n{headers}\r\n\r\n")).await;
        let (head, body) = response.split_once("\r\n\r\n").unwrap();
        let status = head[9..12].parse().unwrap();
        assert!(status == 304 || head.contains(&format!("Content-Length: {}\r\n", body.len())));
        (status, body.to_owned())
    }
}

#[tokio::test]
async fn ranges_and_conditions() {
    let (fixture, all) = (Fixture::new().await, "0123456789");
    for (headers, status, body) in [
        ("Range: bytes=2-4", 206, "234"),
        ("Range: bytes=-3", 206, "789"),
        ("Range: bytes=8-99999999999999999999999", 206, "89"),
        ("Range: bytes=10-", 416, "416 Range Not Satisfiable\n"),
        ("Range: bytes=4-2", 200, all),
        ("Range: bytes=0-,0-", 200, all),
        (&format!("Range: bytes=9-\r\nIf-Range: {ETAG}"), 206, "9"),
        (&format!("Range: bytes=9-\r\nIf-Range: {DATE}"), 206, "9"),
        (&format!("Range: bytes=9-\r\nIf-Range: W/{ETAG}"), 200, all),
        (&format!("Range: bytes=9-\r\nIf-Range: {EARLIER}"), 200, all),
        (&format!("If-None-Match: \"x\", W/{ETAG}"), 304, ""),
        (&format!("If-None-Match: \"x\"\r\nIf-Modified-Since: {DATE}"), 200, all),
        (&format!("If-Modified-Since: {DATE}"), 304, ""),
        (&format!("If-Modified-Since: {EARLIER}"), 200, all),
        (&format!("If-Unmodified-Since: {EARLIER}"), 412, "412 Precondition Failed\n"),
        ("If-Match: \"x\"", 412, "412 Precondition Failed\n"),
    ] {
        assert_eq!(fixture.get("/demo/digits", headers).await, (status, body.into()), "{headers}");
    }
    let (_, body) = fixture.get("/demo/digits", "Range: bytes=0-1, 8-").await;
    assert!(body.contains("bytes 0-1/10\r\n\r\n01\r\n--") && body.contains("bytes 8-9/10\r\n\r\n89\r\n--"));
    assert_eq!(fixture.get("/demo/sub/empty", "Range: bytes=0-").await, (200, String::new()));
}

#[tokio::test]
async fn paths_and_symlinks_stay_inside_the_project() {
    let fixture = Fixture::new().await;
    let absolute = fixture.tree.with_file_name("other");
    for (link, target) in [
        ("sub/inside", "../digits"),
        ("self", "."),
        ("bad-chain", "self/../other"),
        ("bad-relative", "../other"),
        ("bad-absolute", absolute.to_str().unwrap()),
        ("bad-loop", "bad-loop"),
    ] {
        symlink(target, fixture.tree.join(link)).unwrap();
        assert_eq!(fixture.get(&format!("/demo/{link}/file"), "").await.0, 404, "{link}");
    }
    rustix::fs::mkfifoat(rustix::fs::CWD, fixture.tree.join("bad-fifo"), 0o644.into()).unwrap();
    for (path, status) in [
        ("/demo/self/sub/inside", 200),
        ("//demo/./sub/../digits?query", 200),
        ("/demo", 301),
        ("/demo/bad-fifo", 404),
        ("/demo/bad-relative/", 404),
        ("/demo/%2e%2e%2fother/file", 404),
        ("/demo/../../rsyncd.conf", 400),
        ("/demo/%00", 400),
    ] {
        assert_eq!(fixture.get(path, "").await.0, status, "{path}");
    }
    assert!(!fixture.get("/demo/", "").await.1.contains("bad-"));
}

#[tokio::test]
async fn index_pages_escape_names_and_link_the_sponsor() {
    let fixture = Fixture::new().await;
    fs::write(fixture.tree.join("a:<b>#"), "x").unwrap();
    for (path, link) in [("/", "\"demo/\">demo/<"), ("/demo/", "\"a%3A%3Cb%3E%23\">a:&lt;b&gt;#<")] {
        let (_, page) = fixture.get(path, "").await;
        assert!(page.contains("<a href=\"https://example.org/&quot;\">A &lt;b&gt; &amp; C</a>"));
        assert!(page.contains(link), "{page}");
    }
    assert_eq!(fixture.get("/demo/a%3A%3Cb%3E%23", "").await.1, "x");
}

#[tokio::test]
async fn pipelined_requests_are_served_in_order_and_counted() {
    let fixture = Fixture::new().await;
    let requests = "GET /demo/digits HTTP/1.1\r\nHost: a\r\n\r\n\
        POST /echo HTTP/1.1\r\nHost: a\r\nContent-Length: 2\r\n\r\nhi\
        HEAD /demo/digits HTTP/1.1\r\nHost: a\r\n\r\n\
        GET /demo/digits HTTP/1.1\r\nHost: a\r\nUser-Agent: stead-probe\r\nConnection: close\r\n\r\n";
    let text = fixture.exchange(requests).await;
    let responses = text.split("HTTP/1.1 200 OK").filter_map(|text| text.split_once("\r\n\r\n"));
    assert_eq!(responses.map(|(_, body)| body).collect::<Vec<_>>(), ["0123456789", "hi", "", "0123456789"]);
    let row = &fixture.server.traffic().report().traffic[0];
    assert_eq!((row.network, row.requests, row.bytes), ("127.0.0.0/24".parse().ok(), 2, 10));
}

#[tokio::test]
async fn invalid_and_slow_requests_are_rejected() {
    let head_timeout = Duration::from_secs(1);
    let fixture = Fixture::with(ListenOptions { head_timeout, ..ListenOptions::new("mirror") }).await;
    for (request, status) in [
        ("GET / HTTP/1.1\r\n\r\n", "400"),
        ("POST / HTTP/1.0\r\nContent-Length: 1\r\nContent-Length: 2\r\n\r\n", "400"),
        ("DELETE /demo/digits HTTP/1.0\r\n\r\n", "405"),
        ("GET / HT", "408"),
        ("POST / HTTP/1.0\r\nTransfer-Encoding: chunked\r\n\r\n", "411"),
        ("POST / HTTP/1.0\r\nContent-Length: 5000000\r\n\r\n", "413"),
        (&format!("GET /{}", "a".repeat(20_000)), "431"),
    ] {
        assert_eq!(&fixture.exchange(request).await[9..12], status);
    }
}

#[tokio::test]
async fn one_client_gets_half_of_the_connections() {
    let fixture = Fixture::with(ListenOptions { max_connections: 2, ..ListenOptions::new("mirror") }).await;
    let request = "GET / HTTP/1.1\r\nHost: a\r\n\r\n";
    let mut first = fixture.send(request).await;
    first.read_u8().await.unwrap();
    assert!(fixture.send(request).await.read_u8().await.is_err());
}

#[tokio::test]
async fn uncached_files_arrive_intact_and_truncation_closes_the_connection() {
    let fixture = Fixture::new().await;
    let (path, content) = (fixture.tree.join("large"), "0123456".repeat(1 << 20));
    fs::write(&path, &content).unwrap();
    let file = File::options().write(true).open(path).unwrap();
    file.sync_all().unwrap();
    rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed).unwrap();
    for _ in ["uncached", "cached"] {
        assert!(fixture.get("/demo/large", "").await.1 == content);
    }
    file.set_len(1 << 30).unwrap();
    let mut stream = fixture.send("GET /demo/large HTTP/1.1\r\nHost: a\r\n\r\n").await;
    stream.read_u8().await.unwrap();
    file.set_len(0).unwrap();
    assert!(stream.read_to_end(&mut Vec::new()).await.unwrap() < 1 << 29);
}

#[tokio::test]
async fn rsync_is_read_only_confined_and_counted() {
    let fixture = Fixture::new().await;
    let (address, listener) = bind().await;
    let serve = fixture.server.clone().serve_rsync(listener);
    fixture.server.runtime.tasks.spawn(TaskKind::Listener, "rsync", serve);
    let rsync = async |arguments: &str| {
        let mut command = tokio::process::Command::new("rsync");
        command.args(arguments.replace("URL", &format!("rsync://{address}")).split(' '));
        let output = command.current_dir(&fixture.dir).output().await.expect("rsync is installed");
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    };
    assert_eq!(rsync("-a URL/demo/ copy").await, "");
    assert_eq!(fs::read(fixture.dir.path().join("copy/digits")).unwrap(), b"0123456789");
    assert!(rsync("URL/").await.contains("TREES  read only = no"));
    assert!(rsync("-a copy URL/demo/").await.contains("read only"));
    assert!(rsync("URL/other/").await.contains("Unknown module"));
    symlink("../other/file", fixture.tree.join("outside")).unwrap();
    rsync("-rL URL/demo/ copy").await;
    assert!(!fixture.dir.path().join("copy/outside").exists());
    let tasks = &fixture.server.runtime.tasks;
    assert_eq!(tasks.drain(TaskKind::Connection, Duration::from_secs(60)).await, 0);
    let traffic = fixture.server.traffic().report().traffic;
    assert!(matches!(&traffic[..], [row] if row.project == "demo" && row.bytes > 10));
    let _idle = [(); 8].map(|()| std::net::TcpStream::connect(address).unwrap());
    assert!(rsync("URL/").await.contains("max connections"));
}

#[test]
fn random_paths_and_ranges_stay_in_bounds() {
    let rng = Rng::seeded(1);
    let text = |words: &[&str]| -> String {
        (0..rng.below(8)).map(|_| words[rng.below(words.len() as u64) as usize]).collect()
    };
    for _ in 0..10_000 {
        let path = text(&["a/", "/", ".", "..", "%2e", "%2f", "%00", "%", "%ff"]);
        let ranges = text(&["-", "0-3,", "5-", ",", "7", "18446744073709551615"]);
        let request = format!("GET /{path} HTTP/1.0\r\nRange: bytes={ranges}\r\n\r\n");
        check_request_parser(request.as_bytes(), rng.below(20));
    }
}

#[tokio::test]
async fn digests_come_from_the_lookup_or_from_small_files() {
    use sha2::{Digest, Sha256};
    use stead_mirror_fleet::Recorded;
    let fixture = Fixture::new().await;
    for name in ["known", "unknown"] {
        let file = File::create(fixture.tree.join(name)).unwrap();
        file.set_len(9 << 20).unwrap();
    }
    let digest = async |path| fixture.server.describe("demo", path).await.unwrap().1;
    assert_eq!(digest("unknown").await, None);
    assert_eq!(digest("digits").await, Some(Sha256::digest("0123456789").into()));

    fixture.server.set_lookup(Arc::new(|project, path, metadata| {
        match (project, path.to_str(), metadata.len()) == ("demo", Some("known"), 9 << 20) {
            true => Recorded::Current([7; 32]),
            false => Recorded::Unknown,
        }
    }));
    assert_eq!(digest("known").await, Some([7; 32]));
    assert!(fixture.server.describe("demo", "../other/file").await.is_err());
}

#[tokio::test]
async fn a_copied_file_has_a_digest_only_if_it_matches_the_manifest() {
    use sha2::{Digest, Sha256};
    use stead_mirror_fleet::Recorded;
    let fixture = Fixture::new().await;
    let hash: [u8; 32] = Sha256::digest("0123456789").into();
    for (recorded, expected) in [
        (Recorded::Unverified(hash), Ok(Some(hash))),
        (Recorded::Unverified([7; 32]), Ok(None)),
        (Recorded::Unknown, Ok(None)),
        (Recorded::Stray, Err(std::io::ErrorKind::NotFound)),
    ] {
        fixture.server.set_lookup(Arc::new(move |_, _, _| recorded));
        let described = fixture.server.describe("demo", "digits").await;
        assert_eq!(described.map(|file| file.1).map_err(|error| error.kind()), expected);
    }
}
