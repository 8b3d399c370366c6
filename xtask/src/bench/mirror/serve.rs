//! An enrolled edge against nginx: throughput per CPU second, and memory.

use crate::bench::page::{Row, Section};
use crate::bench::peers::{free_port, listening, spawn};
use crate::server::{Server, Settings};
use crate::{Outcome, process, suite};
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::Path;
use std::process::{Child, Command};
use std::time::Duration;

const ROUNDS: usize = 9;
const SCHEMES: [&str; 2] = ["http", "https"];
const MIB: f64 = (1 << 20) as f64;
const WRK_SCRIPT: &str = "function done(s) local e = s.errors \
    print(string.format('%.0f %d', s.bytes, e.connect + e.read + e.write + e.status)) end";

/// A server process, which is killed when dropped. A web server has a port for each of [`SCHEMES`].
pub struct Daemon {
    child: Child,
    ports: Vec<u16>,
}

impl Daemon {
    pub fn start(command: &mut Command, log: &Path, ports: &[u16]) -> Outcome<Self> {
        let daemon = Self { child: spawn(command, log)?, ports: ports.to_vec() };
        for port in ports {
            listening(([127, 0, 0, 1], *port).into(), log)?;
        }
        Ok(daemon)
    }

    fn url(&self, scheme: usize, file: &str) -> String {
        format!("{}://127.0.0.1:{}/bench/{file}", SCHEMES[scheme], self.ports[scheme])
    }

    /// GiB sent per second of this process's CPU time.
    fn throughput(&self, dir: &Path, url: &str, connections: usize) -> Outcome<f64> {
        let before = process::cpu_us(self.child.id())?;
        let wrk = format!("taskset -c 1 wrk -t1 -c{connections} -d2s --timeout 60s -s summary.lua {url}");
        let output = process::output(&mut command(dir, &wrk))?;
        let seconds = (process::cpu_us(self.child.id())? - before) as f64 / 1e6;
        match output.lines().last().and_then(|line| line.split_once(' ')) {
            Some((bytes, "0")) if seconds > 0.0 => Ok(bytes.parse::<f64>()? / MIB / 1024.0 / seconds),
            _ => Err(format!("requests to {url} failed:\n{output}").into()),
        }
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        // It may have exited already.
        let _ = self.child.kill().and_then(|()| self.child.wait());
    }
}

fn command(dir: &Path, line: &str) -> Command {
    let mut words = line.split_whitespace();
    let mut command = Command::new(words.next().unwrap_or_default());
    command.args(words).current_dir(dir);
    command
}

pub fn run(stead: &Path, dir: &Path, section: &mut Section) -> Outcome {
    suite::need(&["nginx", "openssl", "rsync", "wrk"])?;
    std::os::unix::fs::symlink(stead.canonicalize()?, dir.join("stead"))?;
    fs::write(dir.join("summary.lua"), WRK_SCRIPT)?;
    let openssl = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=bench \
        -addext subjectAltName=IP:127.0.0.1 -keyout key.pem -out cert.pem";
    process::output(&mut command(dir, openssl))?;
    let upstream = upstream(dir)?;
    let settings = Settings::new(stead, &dir.join("cluster"), &dir.join("cluster.log"));
    fs::create_dir(&settings.data)?;
    fs::write(settings.data.join("stead.toml"), "[mirror]\nlisten = '127.0.0.1:0'\n")?;
    let _cluster = Server::start(&settings, None)?;
    let cli = |arguments| process::output(&mut command(dir, &format!("./stead --data cluster {arguments}")));
    let ports @ [http, https] = [free_port()?, free_port()?];
    let fleet = format!(
        "[project.bench]\nupstream = 'rsync://127.0.0.1:{}/bench'\n\
         [node.edge]\nhostname = '127.0.0.1'\nhttp_port = {http}\nhttps_port = {https}\nrsync_port = {}\n",
        upstream.ports[0],
        free_port()?
    );
    fs::write(dir.join("fleet.toml"), fleet)?;
    cli("module enable mirror")?;
    cli("mirror apply fleet.toml")?;
    fs::write(dir.join("token"), cli("mirror token edge")?)?;
    let start_edge = |prefix| {
        let line = "./stead mirror edge --data edge --token-file token --tls-cert cert.pem --tls-key key.pem";
        Daemon::start(&mut command(dir, &format!("{prefix} {line}")), &dir.join("edge.log"), &ports)
    };
    let edge = start_edge("")?;
    cli("mirror sync bench --wait")?;
    // The edge unmaps its code once after startup. A later sync maps the parts that stay resident.
    std::thread::sleep(Duration::from_secs(20));
    cli("mirror sync bench --full --wait")?;
    memory(dir, &edge, section)?;
    drop(edge);
    compare(dir, [start_edge("taskset -c 0")?, nginx(dir)?], section)
}

fn upstream(dir: &Path) -> Outcome<Daemon> {
    let root = dir.join("upstream");
    fs::create_dir(&root)?;
    for (name, bytes) in [("large", 1 << 30), ("small", 64 << 10)] {
        io::copy(&mut File::open("/dev/urandom")?.take(bytes), &mut File::create(root.join(name))?)?;
    }
    fs::write(dir.join("rsyncd.conf"), format!("[bench]\npath = {}\n", root.display()))?;
    let port = free_port()?;
    let line = format!("rsync --daemon --no-detach --config rsyncd.conf --address 127.0.0.1 --port {port}");
    Daemon::start(&mut command(dir, &line), &dir.join("rsyncd.log"), &[port])
}

fn nginx(dir: &Path) -> Outcome<Daemon> {
    let ports @ [http, https] = [free_port()?, free_port()?];
    let temporary =
        ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(|name| format!("{name}_temp_path tmp;"));
    let config = format!(
        "daemon off; master_process off; pid nginx.pid; error_log stderr; events {{}}
         http {{ access_log off; sendfile on; tcp_nopush on; keepalive_requests 100000000; {}
           ssl_certificate cert.pem; ssl_certificate_key key.pem;
           ssl_protocols TLSv1.3; ssl_conf_command Ciphersuites TLS_AES_128_GCM_SHA256;
           server {{ listen 127.0.0.1:{http}; listen 127.0.0.1:{https} ssl; root edge/trees; }} }}",
        temporary.concat()
    );
    fs::write(dir.join("nginx.conf"), config)?;
    let prefix = if process::installed("nginx") { "" } else { "/usr/sbin/" };
    let line = format!("taskset -c 0 {prefix}nginx -c nginx.conf -p");
    Daemon::start(command(dir, &line).arg(dir), &dir.join("nginx.log"), &ports)
}

fn memory(dir: &Path, edge: &Daemon, section: &mut Section) -> Outcome {
    let mut row = |state: &str, limit: f64, mib: f64| {
        section.row(&Row {
            what: format!("edge memory, {state}"),
            bar: format!("≤ {limit} MiB"),
            figure: format!("**{mib:.0} MiB**"),
            met: Some(mib <= limit),
        });
    };
    std::thread::sleep(Duration::from_secs(1));
    let pid = edge.child.id();
    row("idle after a sync", 48.0, process::resident(pid)? as f64 / MIB);
    fs::write(dir.join("downloads.py"), include_str!("downloads.py"))?;
    for (scheme, name) in SCHEMES.iter().enumerate() {
        let line = format!("python3 downloads.py {} 1000 {pid} cert.pem", edge.url(scheme, "large"));
        let kib: f64 = process::output(&mut command(dir, &line))?.trim().parse()?;
        row(&format!("1,000 stalled {} downloads", name.to_uppercase()), 150.0, kib / 1024.0);
    }
    Ok(())
}

fn compare(dir: &Path, servers: [Daemon; 2], section: &mut Section) -> Outcome {
    io::copy(&mut File::open(dir.join("edge/trees/bench/large"))?, &mut io::sink())?;
    for (what, scheme, file, connections, target) in [
        ("HTTP, 1 GiB file", 0, "large", 4, 0.9),
        ("HTTP, 64 KiB file", 0, "small", 64, 0.8),
        ("HTTPS, 1 GiB file", 1, "large", 4, 0.9),
        ("HTTPS, 64 KiB file", 1, "small", 64, 0.9),
    ] {
        let mut samples = [[0.0; ROUNDS]; 2];
        for round in 0..ROUNDS {
            for (server, samples) in servers.iter().zip(&mut samples) {
                samples[round] = server.throughput(dir, &server.url(scheme, file), connections)?;
            }
        }
        let [edge, nginx] =
            samples.map(|mut samples| *samples.select_nth_unstable_by(ROUNDS / 2, f64::total_cmp).1);
        section.row(&Row {
            what: format!("{what}, {connections} connections"),
            bar: format!("≥ {target}× nginx"),
            figure: format!("**{:.2}×** ({edge:.2} and {nginx:.2} GiB/s)", edge / nginx),
            met: Some(edge / nginx >= target),
        });
    }
    Ok(())
}
