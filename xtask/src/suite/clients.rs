//! Real S3 clients, each against a fresh `stead` on loopback.
//!
//! A test is a script under `tests/clients/` (or a pytest directory). It is given, as variables: the endpoint
//! (`STEAD_ENDPOINT`), the key (`AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY`, `AWS_DEFAULT_REGION`), an empty
//! directory of its own (`WORK`), the binary (`STEAD_BIN`) and the server's data directory (`STEAD_DATA`). Those of several
//! nodes start all of them themselves, and are given no server.

use super::{Session, steps, tools};
use crate::server::{Build, Server, Settings, binary};
use crate::{Outcome, paths, process, revision};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// How long a graceful stop may take.
const STOP: Duration = Duration::from_secs(30);

/// A day of a lifecycle rule in the behaviour suite.
const DAY_SECONDS: &str = "2";

/// What pytest is run with, before the place of its tests.
pub(super) const PYTEST: [&str; 5] = ["-m", "pytest", "-p", "no:cacheprovider", "--durations=10"];

/// A test's program, which finds the binary and nothing that whoever runs it has set for AWS. `files` is its directory.
pub(super) fn command(program: &Path, binary: &Path, files: &Path) -> Command {
    let mut command = Command::new(program);
    command
        .current_dir(paths::root())
        .env("STEAD_BIN", binary)
        .env("PATH", tools::search_path())
        .env("AWS_DEFAULT_REGION", "us-east-1")
        .env("AWS_EC2_METADATA_DISABLED", "true")
        .env("AWS_CONFIG_FILE", files.join("aws-config"))
        .env("AWS_SHARED_CREDENTIALS_FILE", files.join("aws-credentials"))
        // No test uses the plugins that the clients' packages bring, and each step would import them.
        .env("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
        .env("WORK", files)
        .env("STEAD_DATABASE_JS", paths::target().join(tools::DATABASE_CLIENTS))
        .env("STEAD_IDENTITY_JS", paths::target().join(tools::IDENTITY_PEERS))
        .env("STEAD_WEB_JS", paths::target().join("web-js"))
        .env("STEAD_COMPUTE_JS", paths::target().join(tools::WASM_TOOLS))
        .env("STEAD_INFORMATION_JS", paths::target().join(tools::INFORMATION_PEERS))
        .env("STEAD_PYTORCH", paths::target().join(tools::PYTORCH))
        .env("STEAD_LANGUAGE_MODELS", paths::target().join(tools::LANGUAGE_MODELS))
        .env("STEAD_GUEST_KERNELS", paths::target().join(tools::GUEST_KERNELS))
        .env("STEAD_DOCKER", paths::target().join(tools::DOCKER))
        .env("STEAD_N8N", paths::target().join(tools::N8N))
        .env("STEAD_NETBOX", paths::target().join(tools::NETBOX))
        // For other hosts; some clients refuse to start with it.
        .env_remove("AWS_CA_BUNDLE");
    command
}

/// Runs one script or program against a server of its own.
pub(super) fn against(session: &Session, program: &Path, arguments: &[&str]) -> Outcome {
    against_binary(session, session.step.name, &binary(Build::Test)?, program, arguments)
}

/// Like [`against`], with a given server binary and the settings of the step `suite`.
pub(super) fn against_binary(
    session: &Session,
    suite: &str,
    binary: &Path,
    program: &Path,
    arguments: &[&str],
) -> Outcome {
    let name = session.step.name;
    let work = paths::scratch(&format!("client-{name}"))?;
    let files = work.join("work");
    std::fs::create_dir(&files)?;
    let server_log = paths::logs().join(format!("{name}-server.log"));
    let _ = std::fs::remove_file(&server_log); // an earlier run's
    let settings = Settings::new(binary, &work.join("data"), &server_log);
    if let Some(text) = settings_of(suite) {
        std::fs::create_dir_all(&settings.data)?;
        std::fs::write(settings.data.join("stead.toml"), text)?;
    }
    let mut server = Server::start(&settings, None)?;
    let endpoint = format!("http://{}", server.address);
    let mut command = command(program, &settings.binary, &files);
    command
        .args(arguments)
        .env("STEAD_ENDPOINT", &endpoint)
        .env("STEAD_API", server.api.clone().unwrap_or_default())
        .env("STEAD_DATA", &settings.data)
        .env("STEAD_ACCESS_KEY", &server.key.access)
        .env("STEAD_SECRET_KEY", &server.key.secret)
        .env("AWS_ENDPOINT_URL", &endpoint)
        .env("AWS_ACCESS_KEY_ID", &server.key.access)
        .env("AWS_SECRET_ACCESS_KEY", &server.key.secret)
        .env("SHOTS", paths::target().join("console-shots"));
    if suite == "s3" {
        command.env("STEAD_LIFECYCLE_DAY_SECONDS", DAY_SECONDS);
        command.env("STEAD_READER", new_key(&settings, &["reader", "--read-only"])?);
        command.env("STEAD_SCOPED", new_key(&settings, &["scoped", "--bucket", "scoped-bucket"])?);
    }
    let status = process::run_logged(&mut command, &session.log)?;
    if !server.alive() {
        return Err(format!("the server ended meanwhile:\n{}", process::tail(&server_log, 40)).into());
    }
    server.stop(STOP)?;
    if !status.success() {
        return Err(format!("ended with {status}; the server's log is {}", server_log.display()).into());
    }
    std::fs::remove_dir_all(&work)?;
    Ok(())
}

/// What a suite needs to be other than it is by default.
fn settings_of(suite: &str) -> Option<String> {
    match suite {
        // Lifecycle rules and access logs are waited for.
        "s3" => Some(format!(
            "[s3]\nlifecycle_day_seconds = {DAY_SECONDS}\naccess_log_seconds = 1\n"
        )),
        "helia" => Some(
            "[ipfs]\nbitswap = true\nbitswap_listen = [\"/ip4/127.0.0.1/tcp/0\", \"/ip4/127.0.0.1/udp/0/quic-v1\"]\n".to_owned(),
        ),
        _ => None,
    }
}

/// Makes an access key of less rights; `ACCESS:SECRET`.
fn new_key(settings: &Settings, arguments: &[&str]) -> Outcome<String> {
    let made = process::output(settings.stead(&["key", "create", "--json"]).args(arguments))?;
    let made: serde_json::Value = serde_json::from_str(&made)?;
    match (made["access_key"].as_str(), made["secret_key"].as_str()) {
        (Some(access), Some(secret)) => Ok(format!("{access}:{secret}")),
        _ => Err("`stead key create --json` does not name the key".into()),
    }
}

fn script(session: &Session, name: &str) -> Outcome {
    let file = paths::root().join(format!("tests/clients/{name}.sh"));
    against(session, Path::new("bash"), &[&file.to_string_lossy()])
}

pub fn python() -> Outcome<PathBuf> {
    tools::python(&paths::root().join("tests/s3/requirements.txt"))
}

/// A suite that is a directory of `tests/`.
fn pytest(session: &Session, name: &str, python: &Path) -> Outcome {
    let tests = format!("tests/{name}");
    let arguments = [PYTEST.as_slice(), &[tests.as_str()]].concat();
    against(session, python, &arguments)
}

/// The behaviour suite in `tests/s3`.
pub fn s3(session: &Session) -> Outcome {
    let python = python()?;
    steps::need(&["openssl"])?; // a certificate for a webhook
    pytest(session, "s3", &python)
}

/// The behaviour suite of the HTTP API in `tests/api`.
pub fn api(session: &Session) -> Outcome {
    let python = python()?;
    steps::need(&["unzip"])?;
    pytest(session, "api", &python)
}

/// boto3's own multipart machinery and presigned URLs.
pub fn boto3(session: &Session) -> Outcome {
    let python = python()?;
    against(session, &python, &["tests/clients/boto3_transfer.py"])
}

/// The AWS command line.
pub fn aws(session: &Session) -> Outcome {
    steps::need(&["aws"])?;
    script(session, "aws")
}

/// rclone
pub fn rclone(session: &Session) -> Outcome {
    steps::need(&["rclone"])?;
    script(session, "rclone")
}

/// restic
pub fn restic(session: &Session) -> Outcome {
    steps::need(&["restic"])?;
    script(session, "restic")
}

/// s3cmd
pub fn s3cmd(session: &Session) -> Outcome {
    steps::need(&["s3cmd"])?;
    script(session, "s3cmd")
}

/// The IPFS gateway, by the specifications' cases.
pub fn ipfs(session: &Session) -> Outcome {
    let python = python()?;
    pytest(session, "ipfs", &python)
}

/// Runs a pytest file or directory whose tests start their own nodes.
pub fn standalone(session: &Session, file: &str) -> Outcome {
    if file.starts_with("cluster/") || file == "guides" {
        super::prerequisites::namespaces()?;
    }
    let python = python()?;
    let work = paths::scratch(&format!("client-{}", session.step.name))?;
    let mut command = command(&python, &binary(Build::Test)?, &work);
    command.env("STEAD_XTASK", process::own_binary()?);
    if file == "cluster/core/test_older_release.py" {
        command.env("STEAD_OLDER_BIN", revision::binary(revision::OLDER_RELEASE, Build::Test)?);
    }
    if ["cluster-apps_rolling_upgrade", "cluster-grants_upgrade", "cluster-smb_upgrade"]
        .contains(&session.step.name)
    {
        command.env("STEAD_RELEASE_BIN", revision::binary(revision::LATEST_RELEASE, Build::Test)?);
    }
    if file == "cluster/core/test_features.py" {
        command.env("STEAD_FILE_SERVER_BIN", build_file_server(session)?);
    }
    command.args(PYTEST).arg(format!("tests/{file}"));
    command.args(session.step.part.map(|part| format!("--part={part}")));
    if session.full {
        // Overrides the marker filter in pytest.ini.
        command.args(["-m", ""]);
    }
    let status = process::run_logged(&mut command, &session.log)?;
    if !status.success() {
        return Err(format!("ended with {status}").into());
    }
    std::fs::remove_dir_all(&work)?;
    Ok(())
}

/// Builds the program with only the feature `storage`, from the libraries of the test build.
fn build_file_server(session: &Session) -> Outcome<PathBuf> {
    // The executable needs its own directory, because other steps are running the complete one.
    let output = paths::target().join("file-server");
    let arguments = "build --locked --workspace --bin stead --no-default-features --features stead/storage";
    let mut command = process::cargo();
    command.args(arguments.split(' '));
    command.env("CARGO_BUILD_BUILD_DIR", paths::target()).env("CARGO_TARGET_DIR", &output);
    steps::logged(session, &mut command)?;
    Ok(output.join("debug/stead"))
}

/// The guides, followed by a person who types what is shown and compares what is printed.
pub fn guides(session: &Session) -> Outcome {
    steps::need(&["ip", "aws", "rclone", "/lib/nut/upsd", "/lib/nut/dummy-ups"])?;
    standalone(session, "guides")
}

/// The package in emulated Debian machines.
pub fn debian(session: &Session) -> Outcome {
    steps::need(&["mke2fs", "mmdebstrap", "qemu-system-x86_64", "ssh"])?;
    standalone(session, "debian")
}

/// Object CIDs, compared with another implementation's.
pub fn cids(session: &Session) -> Outcome {
    let python = python()?;
    let js = tools::npm(&paths::root().join("xtask/js"))?;
    let js = js.to_string_lossy().into_owned();
    against(session, &python, &["tests/clients/cids.py", &js])
}
