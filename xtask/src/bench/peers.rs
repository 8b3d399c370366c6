//! Starts Stead and the other S3 servers as child processes on loopback, with data on the same disk.

use crate::server::{Server, Settings};
use crate::sign::Key;
use crate::suite::tools;
use crate::{Outcome, process};
use std::fs::File;
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// The version of Garage.
pub const GARAGE: &str = "2.2.0";

/// A running server of any kind; ended when dropped.
pub struct Peer {
    /// For the report.
    pub name: &'static str,
    /// Where it listens.
    pub address: SocketAddr,
    /// Who may ask.
    pub key: Key,
    /// Whether clients acknowledge at once (see `load::Target`).
    pub quick_ack: bool,
    process: Process,
}

enum Process {
    Stead(Box<Server>),
    Other(Child),
    /// Started and stopped elsewhere.
    External,
}

impl Peer {
    /// A `stead` that was started elsewhere.
    pub fn of(server: Server) -> Self {
        Self {
            name: "Stead",
            address: server.address,
            key: server.key.clone(),
            quick_ack: false,
            process: Process::Stead(Box::new(server)),
        }
    }
}

impl Peer {
    /// A server that another program runs. Its CPU time is not measured.
    pub fn external(name: &'static str, address: SocketAddr, key: Key) -> Self {
        Self { name, address, key, quick_ack: true, process: Process::External }
    }

    /// The process.
    pub fn pid(&self) -> u32 {
        match &self.process {
            Process::Stead(server) => server.pid(),
            Process::Other(child) => child.id(),
            Process::External => std::process::id(),
        }
    }

    /// SIGKILL, and gone.
    pub fn kill(self) {
        drop(self);
    }

    /// Ends it as its operator would, and answers how long that took.
    pub fn stop(mut self) -> Outcome<Duration> {
        let begin = Instant::now();
        match &mut self.process {
            // Dropping the box below is then only the second half: the process is gone.
            Process::Stead(server) => server.terminate(Duration::from_secs(60))?,
            Process::External => {}
            Process::Other(child) => {
                process::terminate(child);
                process::wait(child, Duration::from_secs(30))?;
            }
        }
        Ok(begin.elapsed())
    }
}

impl Drop for Peer {
    fn drop(&mut self) {
        if let Process::Other(child) = &mut self.process {
            // Gone already is fine.
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

/// A port that was free a moment ago.
pub(super) fn free_port() -> Outcome<u16> {
    Ok(TcpListener::bind("127.0.0.1:0")?.local_addr()?.port())
}

fn garage_program() -> Outcome<PathBuf> {
    tools::conda("garage", &format!("garage={GARAGE}"))
}

pub(super) fn spawn(command: &mut Command, log: &Path) -> Outcome<Child> {
    let out = File::create(log)?;
    let err = out.try_clone()?;
    let child = command.stdin(Stdio::null()).stdout(out).stderr(err).spawn();
    child.map_err(|why| format!("{}: {why}", command.get_program().to_string_lossy()).into())
}

pub(super) fn listening(address: SocketAddr, log: &Path) -> Outcome {
    let until = Instant::now() + Duration::from_secs(30);
    while TcpStream::connect_timeout(&address, Duration::from_secs(1)).is_err() {
        if Instant::now() > until {
            return Err(format!("nothing listens at {address}:\n{}", process::tail(log, 20)).into());
        }
        std::thread::sleep(Duration::from_millis(50));
    }
    Ok(())
}

/// Stead on `dir/stead` (kept if it is there).
pub fn stead(binary: &Path, dir: &Path, known: Option<&Key>) -> Outcome<(Peer, Duration)> {
    let settings = Settings::new(binary, &dir.join("stead"), &dir.join("stead.log"));
    let server = Server::start(&settings, known)?;
    let (address, key, ready) = (server.address, server.key.clone(), server.ready_after);
    let process = Process::Stead(Box::new(server));
    Ok((Peer { name: "Stead", address, key, quick_ack: false, process }, ready))
}

/// Garage as one node on a fresh directory.
pub fn garage(dir: &Path) -> Outcome<Peer> {
    let mut all = garages(dir, false, 1)?;
    all.pop().ok_or_else(|| "no node of Garage".into())
}

/// Garage as so many nodes on fresh directories, each with every object; the last one is the one to ask.
pub fn garages(dir: &Path, fsync: bool, nodes: usize) -> Outcome<Vec<Peer>> {
    let mut all = Vec::new();
    for number in 0..nodes {
        all.push(garage_node(dir, fsync, (number, nodes))?);
    }
    let (configs, mut peers): (Vec<_>, Vec<_>) = all.into_iter().unzip();
    let binary = garage_program()?;
    let ask = |config: &Path, arguments: &[&str]| {
        process::output(Command::new(&binary).arg("-c").arg(config).args(arguments))
    };
    let last = configs.last().ok_or("no node of Garage")?.clone();
    for config in &configs {
        let id = ask(config, &["node", "id", "-q"])?;
        if *config != last {
            ask(&last, &["node", "connect", id.trim()])?;
        }
        let node = id.trim().split('@').next().unwrap_or_default();
        ask(&last, &["layout", "assign", "-z", "dc1", "-c", "50G", node])?;
    }
    ask(&last, &["layout", "apply", "--version", "1"])?;
    let made = ask(&last, &["key", "create", "bench"])?;
    let field = |name: &str| {
        let line = made.lines().find(|line| line.starts_with(name));
        line.and_then(|line| line.split_whitespace().last()).map(str::to_owned)
    };
    for peer in &mut peers {
        peer.key.access = field("Key ID").ok_or_else(|| format!("no key id in: {made}"))?;
        peer.key.secret = field("Secret key").ok_or_else(|| format!("no secret key in: {made}"))?;
    }
    ask(&last, &["bucket", "create", "bench"])?;
    ask(&last, &["bucket", "allow", "--read", "--write", "--owner", "bench", "--key", "bench"])?;
    Ok(peers)
}

/// One process of Garage, and its configuration.
fn garage_node(dir: &Path, fsync: bool, (number, nodes): (usize, usize)) -> Outcome<(PathBuf, Peer)> {
    let binary = garage_program()?;
    let name = if fsync { "Garage, fsync" } else { "Garage" };
    let own = if fsync { "garage-fsync" } else { "garage" };
    let dir = dir.join(format!("{own}-{number}"));
    std::fs::create_dir_all(&dir)?;
    let (rpc, s3, admin) = (free_port()?, free_port()?, free_port()?);
    let config = dir.join("garage.toml");
    let root = dir.display();
    std::fs::write(
        &config,
        format!(
            "metadata_dir = \"{root}/meta\"\ndata_dir = \"{root}/data\"\ndb_engine = \"lmdb\"\n\
             metadata_fsync = {fsync}\ndata_fsync = {fsync}\nreplication_factor = {nodes}\n\
             rpc_bind_addr = \"127.0.0.1:{rpc}\"\nrpc_public_addr = \"127.0.0.1:{rpc}\"\nrpc_secret = \"{}\"\n\
             [s3_api]\ns3_region = \"garage\"\napi_bind_addr = \"127.0.0.1:{s3}\"\n\
             [admin]\napi_bind_addr = \"127.0.0.1:{admin}\"\n",
            "5e".repeat(32)
        ),
    )?;
    let log = dir.join("garage.log");
    let mut server = Command::new(&binary);
    let child = spawn(server.arg("-c").arg(&config).arg("server").env("RUST_LOG", "garage=warn"), &log)?;
    let address = SocketAddr::from(([127, 0, 0, 1], s3));
    let key = Key { access: String::new(), secret: String::new(), region: "garage".to_owned() };
    let peer = Peer { name, address, key, quick_ack: true, process: Process::Other(child) };
    listening(address, &log)?;
    Ok((config, peer))
}

/// nginx, serving the files of `dir/nginx`.
pub fn nginx(dir: &Path) -> Outcome<Peer> {
    crate::suite::need(&["nginx"])?;
    let root = dir.join("nginx");
    std::fs::create_dir_all(root.join("bench"))?;
    let port = free_port()?;
    let config = dir.join("nginx.conf");
    let at = dir.display();
    std::fs::write(
        &config,
        format!(
            "daemon off;\nmaster_process off;\npid {at}/nginx.pid;\nerror_log {at}/nginx-error.log;\n\
             events {{ worker_connections 1024; }}\nhttp {{\n  access_log off;\n  sendfile on;\n  tcp_nopush on;\n\
             client_body_temp_path {at}/t1;\n  proxy_temp_path {at}/t2;\n  fastcgi_temp_path {at}/t3;\n  uwsgi_temp_path {at}/t4;\n  \
             scgi_temp_path {at}/t5;\n  keepalive_requests 1000000;\n  \
             server {{ listen 127.0.0.1:{port}; root {}; }}\n}}\n",
            root.display()
        ),
    )?;
    let log = dir.join("nginx.log");
    let program = if process::installed("nginx") { "nginx" } else { "/usr/sbin/nginx" };
    let child = spawn(Command::new(program).arg("-c").arg(&config), &log)?;
    let address = SocketAddr::from(([127, 0, 0, 1], port));
    let key = Key { access: "none".to_owned(), secret: "none".to_owned(), region: "us-east-1".to_owned() };
    let peer = Peer { name: "nginx", address, key, quick_ack: false, process: Process::Other(child) };
    listening(address, &log)?;
    Ok(peer)
}

/// Single-drive MinIO in `dir/minio`, over TLS if `dir` has `public.crt` and `private.key`.
pub fn minio(dir: &Path) -> Outcome<Peer> {
    minio_on(dir, &[dir.join("minio")])
}

/// Like [`minio`], with the data on these drives. Several drives get single parity.
pub fn minio_on(dir: &Path, drives: &[PathBuf]) -> Outcome<Peer> {
    tools::programs(&["minio"])?;
    let address = SocketAddr::from(([127, 0, 0, 1], free_port()?));
    let key = Key { access: "minio".into(), secret: "minio-secret".into(), region: "us-east-1".into() };
    let mut command = Command::new("minio");
    command
        .args(["server", "--address", &address.to_string(), "--certs-dir"])
        .arg(dir)
        .args(drives)
        .env("PATH", tools::search_path())
        .envs([("MINIO_ROOT_USER", &key.access), ("MINIO_ROOT_PASSWORD", &key.secret)])
        .envs([("MINIO_BROWSER", "off"), ("MINIO_UPDATE", "off")]);
    if drives.len() > 1 {
        command.env("MINIO_STORAGE_CLASS_STANDARD", "EC:1");
        // MinIO otherwise rejects a drive on the root file system.
        command.env("MINIO_CI_CD", "1");
    }
    let log = dir.join("minio.log");
    let process = Process::Other(spawn(&mut command, &log)?);
    let peer = Peer { name: "MinIO", address, key, quick_ack: false, process };
    listening(address, &log)?;
    Ok(peer)
}

/// SeaweedFS in `dir/seaweedfs`: master, volume server, filer and S3 gateway in one process.
pub fn seaweedfs(dir: &Path) -> Outcome<Peer> {
    let data = super::made(dir, "seaweedfs")?;
    let key = Key { access: "bench".into(), secret: "bench-secret".into(), region: "us-east-1".into() };
    let mut command = Command::new(tools::conda("weed", "seaweedfs=4.18")?);
    command.args(["server", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-dir=.", "-s3", "-s3.port.iceberg=0"]);
    command.args(["-master.telemetry=false", "-master.volumeSizeLimitMB=2048", "-volume.max=64"]);
    let address = SocketAddr::from(([127, 0, 0, 1], free_port()?));
    for service in ["master", "volume", "filer", "s3"] {
        let port = if service == "s3" { address.port() } else { free_port()? };
        command.args([format!("-{service}.port={port}"), format!("-{service}.port.grpc={}", free_port()?)]);
    }
    command.envs([("AWS_ACCESS_KEY_ID", &key.access), ("AWS_SECRET_ACCESS_KEY", &key.secret)]);
    let log = dir.join("seaweedfs.log");
    let process = Process::Other(spawn(command.current_dir(data), &log)?);
    let peer = Peer { name: "SeaweedFS", address, key, quick_ack: false, process };
    listening(address, &log)?;
    Ok(peer)
}
