//! `cargo xtask`: everything that is done to Stead rather than by it.
//!
//! Owns: the whole test run (`test`), the rules of the tree (`tidy`), the tests that need a real process to
//! be killed, starved or fed damaged files (`crash`, `torture`), the measurements (`bench`), `fuzz`.
//! Promises: every test that does not run is reported; only processes that it
//! started itself are ended.
//! Never: is linked into Stead. It speaks to the binary as any client does, so it depends on no room.
#![allow(clippy::disallowed_methods)] // real time, threads and randomness are what is being tested against

mod args;
mod bench;
mod chaos;
mod client;
mod content;
mod crash;
mod fuzz;
mod http;
mod package;
mod paths;
mod powercut;
mod process;
mod release;
mod revision;
mod server;
mod sign;
mod sim;
mod suite;
mod tidy;
mod torture;

use args::Args;
use std::process::ExitCode;

/// Why a chore failed, in words for a person.
type Failure = Box<dyn std::error::Error + Send + Sync>;
/// What a chore answers.
type Outcome<T = ()> = Result<T, Failure>;

const HELP: &str = "\
Usage: cargo xtask <COMMAND>

Checks and tests:
  test [AREA... | --all] [--full] [--changed [--since REV] | --resume]
       [--only NAME]... [--skip-clients] [--jobs N] [--list]
      Run the lints, the Rust tests, the safety tests and one client for each
      capability. AREA, such as storage, runs that capability's whole suite,
      and --all runs every area. --full adds the long tests. --changed runs
      only the steps whose inputs differ from their earlier passes, or from REV
      (default: the upstream branch, or HEAD) if they have never run. --resume
      skips steps that passed on the same sources. --list prints the steps
  tidy
      Check crate layering, dependency boundaries, file sizes and docs
  crash [--rounds N] [--seed N] [--power-cut] [--pool]
      Kill a node under load. --power-cut also discards unsynced writes.
      --pool does so on four disks, and destroys each in turn
  torture [NAME]...
      Test a single node: bit-rot, disk-full, slow-clients, idle-connections,
      refusals or volume-power-cut
  chaos [--minutes N] [--seed N] [--nodes 3|5] [--witness] [--power-cut]
        [--pool] [--fault NAME]... [--no-guest] [--no-redis] [--keep] [--json]
      Inject faults into a cluster under S3, lock, SQL and Redis load, and
      check linearizability
  chaos --check FILE...
      Check saved histories
  sim [--seed N] [--schedules N] [--minutes M] [--labs N] [--trace]
      Simulate clusters deterministically. --labs checks planner forecasts
  upgrade [--from REV] [--seconds N]
      Test a rolling upgrade from REV (default HEAD~1) under load
  fuzz [TARGET]... [--seconds N]
      Run the targets in fuzz/ with libFuzzer, by default each for a minute

Packaging:
  package [--target TRIPLE | --binary PATH] [--only tar|deb|oci]...
          [--out DIR] [--fast] [--sign KEY]
      Build a tarball, a Debian package and an OCI image in target/packages
  release --sign KEY (--url URL | --no-images) [--out DIR] [--channel NAME]
          [--binary PATH]... [--untagged] [--fast]
      Write a signed release for a static host to target/site: packages for
      amd64 and arm64, an apt repository, install.sh, and disk images. Repeat
      the command to resume. See packaging/README.md

Benchmarks (complete runs update docs/internals/benchmarks.md):
  bench s3 [--quick] [--only PEER]... [--part small|large|full|uploads]...
      S3 against MinIO, SeaweedFS, Garage and nginx; a million small objects
  bench install SITE
      The time from install.sh to a stored file, and package sizes; needs root
  bench footprint [--minutes N]
      Idle memory, and the disk writes of a quiet node, over an hour
  bench soak [--minutes N] [--smoke]
      S3, files, SQL, Redis and an app on three nodes for an hour, with faults; needs root
  bench ceph [--rounds N]
      S3 on a Ceph store against RGW on the same Ceph
  bench backup [--rounds N] [--gib N]
      Encrypted backup and restore against restic
  bench scale [--objects N] [--only join|gc]
      Joining, idle repair and GC memory with a million objects
  bench files [--gib N] [--files N]
      NFS against nfs-ganesha, SMB against Samba, and FUSE against rclone mount and weed mount
  bench https [--rounds N] [--smoke]
      S3 over TLS against MinIO
  bench compute [--smoke]
      the registry, container starts, the ingress and functions; needs root
  bench apps [--smoke]
      app installs, failover, and pgbench on an app volume; needs root
  bench templates CATALOGUE [--smoke]
      dry runs of a catalogue of app templates (path or URL); needs root
  bench postgres [--smoke]
      managed PostgreSQL against a synchronous standby, and branches; needs root
  bench models [--smoke]
      the token rate of a language model against llama.cpp by itself; needs root
  bench streams [--smoke]
      appends against UmaDB, and typed against untyped PUTs
  bench identity [--rounds N] [--smoke]
      1,000 users and 100 tenants against an empty node; simultaneous sign-ins
  bench release [--from REV] [--rounds N]
      S3 against an earlier commit (default: the last release)
  bench sse [--subscribers N] [--rate N] [--seconds N]
      Event stream fan-out; every subscriber must receive every event
  bench ipfs [--quick] [--rounds N] [--keys N]
      Blocks, CAR files and publishing against Stead's S3 gateway
  bench notifications [--rounds N] [--puts N]
      Ordered delivery to one webhook
  bench cluster [--rounds N] [--losses N]
      Three nodes against Garage, leader failover and idle resource use
  bench failover [--rounds N]
      The time until each service works again after a node's death; needs root
  bench copies [--only erasure|repair|many]... [--rounds N] [--gib N]
               [--nodes N]
      Erasure coding, node repair (needs 31 GiB of disk) and a 44-node cluster
  bench disks [DIR DIR DIR DIR] [--rounds N]
      A pool of four disks (default: tmpfs) against MinIO; needs root
  bench links [--mbit N] [--seconds N] [--smoke]
      Throughput over two shaped network links, and the pause when one fails
  bench search --xquad DIR [--smoke]
      Quality, latency and memory of document search, against SQLite's FTS5
  bench nbd [--rounds N] [--smoke]
      Volumes against nbdkit and Ceph RBD, and snapshot time
  bench database [--part sql|cluster|redis|ranks|series|failover|memory|log]...
                 [--rounds N] [--gib N] [--updates N] [--smoke]
      Databases against PostgreSQL and Valkey; failover, memory and log growth
  bench overwrites [--minutes N] [--smoke]
      Disk use of volumes, SQL and Redis under 20 minutes of overwrites
  bench log [--divisor N]
      Joins, restores, history and disk use as the log grows
  bench restore [--divisor N]
      Time and memory of `stead restore` among a million objects
  bench resources [--smoke]
      `du` with a million objects, and the restore of one database
  bench console [--part overview|photos] [--rounds N] [--photos N]
      First paint of the overview, and thumbnails of a large folder, in Chromium
  bench mirror [--part NAME]...
      Mirror serving, sync and placement against nginx and rsync

Set STEAD_BIN=PATH to use an existing binary instead of building one.
";

fn main() -> ExitCode {
    let mut args = Args::from_env();
    let chore = args.positional();
    let done = match chore.as_deref() {
        Some("test") => suite::run(args),
        Some("tidy") => tidy::run(args),
        Some("crash") => crash::run(args),
        Some("torture") => torture::run(args),
        Some("chaos") => return exit(chaos::run(args)),
        Some("sim") => return exit(sim::run(args)),
        Some("upgrade") => return exit(chaos::upgrade::run(args)),
        Some("bench") => bench::run(args),
        Some("package") => package::run(args),
        Some("release") => release::run(args),
        Some("fuzz") => fuzz::run(args),
        None | Some("help") => {
            print!("{HELP}");
            Ok(())
        }
        Some(other) => Err(format!("unknown command {other:?}\n\n{HELP}").into()),
    };
    exit(done.map(|()| ExitCode::SUCCESS))
}

fn exit(done: Outcome<ExitCode>) -> ExitCode {
    match done {
        Ok(code) => code,
        Err(failure) => {
            eprintln!("error: {failure}");
            ExitCode::FAILURE
        }
    }
}
