//! The commands of the steps. `steps.txt` gives each its area and tier.

use super::{Session, clients, cluster, console, helia, licences, prerequisites, rust_tests, scripts, tools};
use crate::revision::LATEST_RELEASE;
use crate::server::{self, Build};
use crate::{Outcome, paths, process};
use std::process::Command;

/// How to run a step.
#[derive(Clone, Copy)]
pub struct Definition {
    /// What `--only` takes, and the log's name.
    pub name: &'static str,
    /// In a few words.
    pub what: &'static str,
    /// The Python file that it runs, relative to `tests/`, if the step was derived from one.
    pub file: Option<&'static str>,
    /// Whether it needs programs that do not come with Rust.
    pub client: bool,
    /// Whether it needs the `stead` binary.
    pub needs_binary: bool,
    /// Steps that must finish first, if they are selected.
    pub after: &'static [&'static str],
    /// Does it; an error is a failure, and so is a failed test in the log.
    pub run: fn(&Session) -> Outcome,
}

const fn step(name: &'static str, what: &'static str, run: fn(&Session) -> Outcome) -> Definition {
    Definition { name, what, file: None, client: false, needs_binary: true, after: &["build"], run }
}

/// A step that needs only the source tree, so it can run during the build.
const fn source(name: &'static str, what: &'static str, run: fn(&Session) -> Outcome) -> Definition {
    Definition { needs_binary: false, after: &[], ..step(name, what, run) }
}

pub(super) const fn client(
    name: &'static str,
    what: &'static str,
    run: fn(&Session) -> Outcome,
) -> Definition {
    Definition { name, what, client: true, ..step(name, what, run) }
}

impl Definition {
    /// The area of a cluster test, which is the name of its folder.
    pub fn area(&self) -> Option<&'static str> {
        let (area, _) = self.file?.strip_prefix("cluster/")?.split_once('/')?;
        Some(area)
    }

    const fn after(self, after: &'static [&'static str]) -> Self {
        Self { after, ..self }
    }

    const fn needs_tools(self) -> Self {
        Self { client: true, ..self }
    }
}

/// Returns every step.
pub fn all() -> Outcome<Vec<Definition>> {
    Ok([FIXED, &cluster::definitions()?].concat())
}

const FIXED: &[Definition] = &[
    source("format", "rustfmt", |session| {
        prerequisites::rust_component("fmt", "rustfmt")?;
        cargo(session, &["fmt", "--all", "--check"])
    }),
    source("tidy", "layers, fences, sizes, docs", |session| logged(session, &mut own(&["tidy"])?)),
    source("tools", "install the programs that later steps need", |_| tools::install_all()).needs_tools(),
    source("licences", "cargo-deny: licences, bans and sources", licences::check).needs_tools(),
    source("scripts", "ruff, oxlint and tsc on Python and JavaScript", scripts::check).needs_tools(),
    source("advisories", "cargo-deny: security advisories of dependencies", licences::advisories)
        .needs_tools(),
    source("build", "binaries and test executables", rust_tests::build),
    step("tests", "unit, property and integration tests in Rust", rust_tests::run),
    step("cli", "the program's integration tests in Rust", rust_tests::run_cli),
    // Selecting fewer packages would change the features of dependencies and rebuild them.
    step("doc-tests", "examples in documentation", |session| {
        cargo(session, &["test", "--quiet", "--workspace", "--doc", "--locked"])
    }),
    // Clippy holds Cargo's build lock, so it follows the other steps that need the lock.
    source("lints", "clippy, warnings are errors", lints).after(&[
        "build",
        "tests",
        "doc-tests",
        "cli",
        "cluster-features",
    ]),
    client("s3", "the S3 behaviour suite (boto3, raw sockets)", clients::s3),
    client(
        "api",
        "the HTTP API: tokens, pages, proofs, live events, zips, its OpenAPI document",
        clients::api,
    ),
    client("boto3", "TransferManager multipart, presigned URLs", clients::boto3),
    client("aws", "aws s3 cp and sync, both ways", clients::aws),
    client("rclone", "copy, check, sync, both ways, multipart", clients::rclone),
    client("restic", "init, backup, check --read-data, restore", clients::restic),
    client("s3cmd", "put, get, sync, multipart", clients::s3cmd),
    client(
        "console",
        "the web console in Chromium: every page, live events, axe-core, sign-out",
        console::console,
    ),
    step("crash", "SIGKILL under load, then everything acknowledged reads back", |session| {
        tried(session, &["crash", "--rounds", &session.rounds.to_string()])
    }),
    step("power-cut", "what was not fsynced is dropped, under load", |session| {
        tried(session, &["crash", "--power-cut", "--rounds", &(session.rounds / 2).max(1).to_string()])
    }),
    step("pool-power-cut", "a disk pool survives power cuts and the loss of each disk", |session| {
        tried(session, &["crash", "--power-cut", "--pool", "--rounds=8"])
    }),
    client("chaos-pool", "linearizability with faulty pool disks", |session| {
        chaos(
            session,
            "--minutes=0 --power-cut --pool --fault=pool-unmounted --fault=pool-read-only --fault=pool-stalled",
        )
    }),
    client("chaos-power-cut", "linearizability under process, network and disk faults", |session| {
        chaos(session, "--minutes=1 --power-cut")
    }),
    client("chaos-startup", "a rollback and wrong clocks at startup, under load", |session| {
        chaos(session, "--minutes=0 --fault=rollback --fault=boot-1970 --fault=boot-future")
    }),
    client("chaos-real-disks", "linearizability on real disks", |session| chaos(session, "--minutes=1")),
    client("chaos-witness", "linearizability with a witness", |session| {
        chaos(session, "--minutes=1 --witness")
    }),
    step("upgrade", "a rolling upgrade from the latest release, under load", |session| {
        tried(session, &["upgrade", "--from", LATEST_RELEASE])
    })
    // Both steps build a release, in the same directory.
    .after(&["build", "cluster-older_release"]),
    step(
        "cargo-install",
        "cargo install --locked --git, then S3 outside the checkout",
        super::install::from_git,
    ),
    step("bit-rot", "a flipped bit in each kind of file", |session| tried(session, &["torture", "bit-rot"])),
    step("disk-full", "a small file system fills up and is freed", |session| {
        prerequisites::mounts()?;
        tried(session, &["torture", "disk-full"])
    }),
    step("slow-clients", "stalled bodies and heads are bounded", |session| {
        tried(session, &["torture", "slow-clients"])
    }),
    step("idle-connections", "10,000 connections that say nothing", |session| {
        tried(session, &["torture", "idle-connections"])
    }),
    step("refusals", "second process, newer format, read-only directory, wrong owner", |session| {
        tried(session, &["torture", "refusals"])
    }),
    client("volume-power-cut", "acknowledged NBD writes survive power cuts", |session| {
        need(&["qemu-img"])?;
        tried(session, &["torture", "volume-power-cut"])
    }),
    client(
        "pictures",
        "the planner's pictures and page to print in Chromium: texts apart, inside, readable",
        console::pictures,
    ),
    client("ipfs", "the gateway specifications' cases over their CAR fixtures", clients::ipfs),
    client(
        "helia",
        "helia fetches by the trustless gateway and Bitswap, and refuses changed blocks",
        helia::helia,
    ),
    client(
        "debian",
        "the package on Debian 12 and 13: an app through an upgrade, a reboot and a power cut",
        clients::debian,
    ),
    client(
        "arm64",
        "the arm64 program under QEMU: packages, S3, format fixtures and a mixed cluster",
        super::arm64::run,
    )
    .after(&["build", "tests", "doc-tests"]),
    client("cids", "object CIDs against ipfs-unixfs-importer", clients::cids),
    client(
        "guides",
        "every guide followed line by line, on nodes of its own; their commands and links exist",
        clients::guides,
    ),
];

pub(super) fn logged(session: &Session, command: &mut Command) -> Outcome {
    let status = process::run_logged(command.current_dir(paths::root()), &session.log)?;
    if status.success() { Ok(()) } else { Err(format!("ended with {status}").into()) }
}

fn cargo(session: &Session, arguments: &[&str]) -> Outcome {
    logged(session, process::cargo().args(arguments))
}

/// A chore of this program that tries the test build.
fn tried(session: &Session, arguments: &[&str]) -> Outcome {
    if arguments.iter().any(|argument| argument.ends_with("power-cut")) {
        prerequisites::fuse()?;
    }
    logged(session, own(arguments)?.env("STEAD_BIN", server::binary(Build::Test)?))
}

/// Another chore of this program, as a process of its own, so that its output has a log.
fn own(arguments: &[&str]) -> Outcome<Command> {
    let mut command = Command::new(process::own_binary()?);
    command.args(arguments);
    Ok(command)
}

fn chaos(session: &Session, options: &str) -> Outcome {
    // `chaos` itself only warns about faults that it cannot inject.
    need(&["ip", "unshare", "faketime"])?;
    let arguments: Vec<_> = ["chaos"].into_iter().chain(options.split(' ')).collect();
    tried(session, &arguments)
}

/// Runs at the lowest priority, on the CPU time that the tests leave unused.
fn lints(session: &Session) -> Outcome {
    prerequisites::rust_component("clippy", "clippy")?;
    rustix::process::nice(19)?;
    let arguments = "clippy --quiet --workspace --lib --bins --tests --examples \
                     --features stead-fuzz/driver --locked --keep-going -- -D warnings";
    logged(session, process::cargo().args(arguments.split(' ')))?;
    let without_features =
        "clippy --quiet --workspace --bin stead --no-default-features --locked -- -D warnings";
    logged(session, process::cargo().args(without_features.split(' ')))
}

/// Programs that a step needs, installed or named.
pub fn need(programs: &[&str]) -> Outcome {
    tools::programs(programs)
}
