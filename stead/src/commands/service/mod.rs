//! `service install`, `service update` and `service uninstall`.

pub(super) mod directories;
mod packages;
mod record;
mod update;

use super::{progress, up};
use crate::args::{Global, ServiceCommand, ServiceInstall, Up};
use crate::client::given_directory;
use crate::failure::{self, Failure};
use crate::output;
use crate::service::{self, unit};
use clap::parser::ValueSource;
use clap::{ArgMatches, Args};
use serde_json::json;
use std::fs::{self, File, Permissions};
use std::io::{self, Read};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use stead_runtime::Mirror;
use stead_runtime::durable;
use stead_setup::Requirements;

const UNIT: &str = "stead.service";
const SYSTEM_BINARY: &str = "/usr/local/bin/stead";

pub(super) async fn run(
    global: &Global,
    command: ServiceCommand,
    matches: &ArgMatches,
) -> Result<u8, Failure> {
    let given = given_directory(global)?;
    let data = given.or_else(unit::data_directory).unwrap_or_else(|| unit::STATE_DIRECTORY.into());
    match command {
        ServiceCommand::Install(args) => {
            install(global, &args, &data, &node_options(global, matches)).await?
        }
        ServiceCommand::Update { after_join } => update::run(global, after_join).await?,
        ServiceCommand::Uninstall => uninstall(global, &data)?,
    }
    Ok(failure::OK)
}

/// The options of `stead up` that were given.
fn node_options(global: &Global, mut matches: &ArgMatches) -> Vec<String> {
    while let Some((_, inner)) = matches.subcommand() {
        matches = inner;
    }
    let mut options = Vec::from_iter(global.log.as_ref().map(|filter| format!("--log={filter}")));
    for arg in Up::augment_args(clap::Command::new("up")).get_arguments() {
        let id = arg.get_id().as_str();
        let given = matches.value_source(id) == Some(ValueSource::CommandLine);
        let Some(long) = arg.get_long().filter(|_| given) else {
            continue;
        };
        if let Ok(Some(values)) = matches.try_get_many::<String>(id) {
            // The parser has made file paths absolute.
            options.extend(values.map(|value| format!("--{long}={value}")));
        } else if arg.get_action().takes_values() {
            let values = matches.get_raw(id).into_iter().flatten();
            options.extend(values.map(|value| format!("--{long}={}", value.display())));
        } else {
            options.push(format!("--{long}"));
        }
    }
    options
}

async fn install(
    global: &Global,
    args: &ServiceInstall,
    data: &Path,
    options: &[String],
) -> Result<(), Failure> {
    // Reject invalid options now, not when the service starts.
    up::builder(global, &args.up).map(drop)?;
    if let Some(file) = args.up.how.tls.files().find(|file| unit::is_hidden(file.as_ref())) {
        return Err(Failure::usage(format!("the service's sandbox hides {file}"))
            .next("move the certificate and key to /etc/stead, readable by the user `stead`"));
    }
    let binary =
        std::env::current_exe().map_err(|error| Failure::io("cannot locate this program", &error))?;
    let program = if unit::is_hidden(&binary) { Path::new(SYSTEM_BINARY) } else { &binary };
    let required = Requirements::of(&crate::modules::registry()?, &args.up.how.enable);
    let mut text = unit::render(program, options, data, &args.writable)?;
    if required.executable_memory {
        text = unit::allow_executable_memory(&text);
    }
    let was_root = unit::runs_as_root();
    let (is_root, drop_in) =
        (was_root || required.root, (required.root && !was_root).then_some(unit::ROOT_DROP_IN_PATH));
    if args.dry_run {
        match global.json {
            true => output::json(
                &json!({ "unit": unit::PATH, "text": text, "drop_in": drop_in, "missing_packages": packages::missing(&required) }),
            ),
            false => {
                output::print(&text);
                if let Some(path) = drop_in {
                    output::notice(format!("Would also write {path}, which runs the node as root."));
                }
                if let missing @ [_, ..] = &packages::missing(&required)[..] {
                    output::notice(format!("Would install: {}", missing.join(" ")));
                }
            }
        }
        return Ok(());
    }
    check_host()?;
    if !args.no_start && !is_booted() {
        return Err(
            error("systemd is not running").next("use --no-start to prepare an image, or run `stead up`")
        );
    }
    let directories: Vec<&Path> = args.writable.iter().map(AsRef::as_ref).chain([data]).collect();
    let previous = Previous::read()?;
    let creates_cluster = args.up.join.is_none() && !crate::directory::is_stead(data)?;
    let was_scheduled = update::is_scheduled();
    // A node that has run controls its directory, and could delete the root key to obtain another update as root.
    let may_schedule = was_scheduled || !previous.has_used(data);
    // A member has the cluster's root key. No module with requirements runs on a witness.
    let will_join = may_schedule
        && args.up.join.is_some()
        && !args.up.witness
        && crate::directory::read_root(data)?.is_none();
    if !args.no_start && args.up.join.is_none() && args.up.from_disk.is_none() {
        record::check(data)?;
    }
    let port_conflict = match creates_cluster {
        true => service::standard_ports::conflict().await,
        false => None,
    };
    let for_root = directories::prepare(&directories, is_root)?;
    if args.no_start && previous.active && !for_root.is_empty() {
        return Err(error("the running node would lose access to its directories")
            .next("stop the service, or omit --no-start"));
    }
    record::prepare()?;
    packages::install(&required);
    if program != binary {
        File::open(&binary)
            .and_then(|source| replace_file(program, source, 0o755))
            .map_err(|error| Failure::io(format_args!("cannot write {SYSTEM_BINARY}"), &error))?;
    }
    let apply = async {
        // A restart keeps workloads running, and a stop ends them.
        let can_restart = previous.ready && for_root.is_empty() && previous.data.as_deref() == Some(data);
        if !args.no_start && !can_restart && previous.data.is_some() {
            execute("systemctl", &["stop", UNIT])?;
        }
        match drop_in {
            Some(_) => grant_root(&for_root)?,
            None => directories::give_to_root(&for_root)?,
        }
        match will_join {
            true => update::schedule(program)?,
            false => update::cancel()?,
        }
        set_unit(Some(&text), true)?;
        match args.no_start {
            true => Ok(None),
            false => start(global).await,
        }
    };
    let undo = || {
        if !was_scheduled {
            update::cancel()?;
        }
        drop_in.map_or(Ok(()), |_| revoke_root(&for_root))
    };
    let code = apply.await.map_err(|failure| previous.restore(failure, undo))?;

    report(global, args, data, code, &required);
    if let Some(message) = port_conflict {
        output::notice(format!("note: {message}"));
    }
    if will_join {
        output::notice(format!("\n{}", update::JOIN_NOTICE));
    }
    Ok(())
}

/// Runs the service as root from its next start. The node must be stopped.
fn grant_root(owned: &[&Path]) -> Result<(), Failure> {
    let path = unit::ROOT_DROP_IN_PATH;
    replace_file(path.as_ref(), unit::ROOT_DROP_IN.as_bytes(), 0o644)
        .map_err(|error| Failure::io(format_args!("cannot write {path}"), &error))?;
    directories::give_to_root(owned)
}

/// Undoes [`grant_root`], if that got as far as its drop-in.
fn revoke_root(owned: &[&Path]) -> Result<(), Failure> {
    let path = unit::ROOT_DROP_IN_PATH;
    if !Path::new(path).exists() {
        return Ok(());
    }

    directories::return_to_user(owned)?;
    fs::remove_file(path).map_err(|error| Failure::io(format_args!("cannot remove {path}"), &error))
}

fn report(
    global: &Global,
    args: &ServiceInstall,
    data: &Path,
    code: Option<String>,
    required: &Requirements,
) {
    let user = if unit::runs_as_root() { "root" } else { directories::USER };
    if !global.json {
        output::line(format!(
            "Installed {}. The node runs as {user}, and its data directory is {}.",
            unit::PATH,
            data.display()
        ));
    }
    let (state, next) = match &code {
        _ if args.no_start => {
            ("enabled", "Start the node with:\n\n  sudo systemctl restart stead".to_owned())
        }
        Some(code) => (
            "waiting",
            format!("The node is waiting to join. On a member, run:\n\n  sudo stead approve {code}"),
        ),
        None => {
            ("running", "The node is running. Next:\n\n  sudo stead console\n  sudo stead status".to_owned())
        }
    };
    match global.json {
        true => output::json(
            &json!({ "unit": unit::PATH, "data": data, "state": state, "code": code, "user": user, "missing_packages": packages::missing(required) }),
        ),
        false => output::line(next),
    }
}

fn uninstall(global: &Global, data: &Path) -> Result<(), Failure> {
    check_host()?;
    if unit::data_directory().is_none() {
        return Err(
            error("the service is not installed").next("`stead stop` stops a node that runs in a terminal")
        );
    }
    if is_booted() {
        execute("systemctl", &["stop", UNIT])?;
    }
    update::cancel()?;
    set_unit(None, false)?;
    record::remove()?;
    match global.json {
        true => output::json(&json!({ "data": data, "state": "removed" })),
        false => output::line(format!("Removed the service. Its data remains in {}.", data.display())),
    }
    Ok(())
}

/// The service before an installation, so that a wrong option does not leave the node offline.
struct Previous {
    unit: Option<String>,
    enabled: bool,
    active: bool,
    ready: bool,
    data: Option<PathBuf>,
}

impl Previous {
    fn read() -> Result<Self, Failure> {
        Ok(Self {
            unit: read_unit()?,
            enabled: execute("systemctl", &["is-enabled", UNIT]).is_ok(),
            ready: execute("systemctl", &["is-active", UNIT]).is_ok(),
            data: unit::data_directory(),
            active: execute("systemctl", &["show", "--value", "--property=MainPID", UNIT])
                .is_ok_and(|pid| pid.trim().parse().is_ok_and(|pid: u32| pid != 0)),
        })
    }

    /// Whether the service was set up for this directory. The package's unit counts only once it is in use.
    fn has_used(&self, data: &Path) -> bool {
        let is_set_up = self.unit.is_some() || self.enabled || self.active;
        is_set_up && self.data.as_deref() == Some(data)
    }

    fn restore(&self, failure: Failure, while_stopped: impl FnOnce() -> Result<(), Failure>) -> Failure {
        let restore = || {
            if is_booted() {
                execute("systemctl", &["stop", UNIT])?;
            }
            while_stopped()?;
            set_unit(self.unit.as_deref(), self.enabled)?;
            if self.active {
                execute("systemctl", &["start", "--no-block", UNIT])?;
            }
            Ok::<_, Failure>(())
        };
        failure.next(match restore() {
            Ok(()) => "the change to the service was undone; fix the cause and repeat the command".to_owned(),
            Err(cause) => format!("check {}, which could not be restored: {}", unit::PATH, cause.message),
        })
    }
}

/// An unreadable unit must not count as absent, or it would be overwritten or deleted.
fn read_unit() -> Result<Option<String>, Failure> {
    match fs::read(unit::PATH) {
        Ok(bytes) => Ok(Some(String::from_utf8_lossy(&bytes).into_owned())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(Failure::io(format_args!("cannot read {}", unit::PATH), &error)),
    }
}

/// Writes or removes the unit. The package's unit, if any, applies in its absence.
fn set_unit(text: Option<&str>, enable: bool) -> Result<(), Failure> {
    if unit::data_directory().is_some() {
        execute("systemctl", &["disable", "--no-reload", UNIT])?;
    }
    let path = Path::new(unit::PATH);
    match text {
        Some(text) => replace_file(path, text.as_bytes(), 0o644),
        None if path.exists() => fs::remove_file(path),
        None => Ok(()),
    }
    .map_err(|error| Failure::io(format_args!("cannot change {}", unit::PATH), &error))?;
    if enable {
        execute("systemctl", &["enable", "--no-reload", UNIT])?;
    }
    if is_booted() {
        execute("systemctl", &["daemon-reload"])?;
    }
    Ok(())
}

fn check_host() -> Result<(), Failure> {
    if !rustix::process::geteuid().is_root() {
        return Err(error("this command requires root").next("run it with sudo"));
    }
    if read_unit()?.is_some_and(|text| !unit::is_generated(&text)) {
        return Err(error(format!("{} was not written by Stead", unit::PATH))
            .next("move that file away, and pass its --data and other options to `stead service install`"));
    }
    execute("systemctl", &["--version"]).map(drop)
}

fn is_booted() -> bool {
    sd_notify::booted().unwrap_or(false)
}

/// Restarts the service, and waits until it is ready or has an approval code.
async fn start(global: &Global) -> Result<Option<String>, Failure> {
    let spinner = progress::spinner("starting", global.json);
    let previous = execute("systemctl", &["show", "--value", "--property=ExecMainPID", UNIT])?;
    execute("systemctl", &["restart", "--no-block", UNIT])?;
    let outcome = loop {
        tokio::time::sleep(Duration::from_millis(250)).await;
        let properties = execute("systemctl", &["show", UNIT])?;
        let get =
            |name: &str| properties.lines().find_map(|line| line.strip_prefix(name)).unwrap_or_default();
        match (get("SubState="), get("StatusText=").strip_prefix(service::WAITING)) {
            // The old process is still stopping, or the job is queued behind the network.
            _ if !get("Job=").is_empty() && get("ExecMainPID=") == previous.trim() => {}
            ("running", _) => break Ok(None),
            ("start", Some(code)) => break Ok(Some(code.to_owned())),
            ("start", None) => {}
            _ => {
                let log =
                    execute("journalctl", &["--unit", UNIT, "--lines=8", "--output=cat"]).unwrap_or_default();
                break Err(error(format!("the service failed to start:\n{}", log.trim_end())));
            }
        }
    };
    spinner.finish_and_clear();
    outcome
}

/// Replaces a file atomically, even if it is a running program.
fn replace_file(path: &Path, mut content: impl Read, mode: u32) -> io::Result<()> {
    let parent = path.parent().unwrap_or(path);
    fs::create_dir_all(parent)?;
    let mut file = tempfile::NamedTempFile::new_in(parent)?;
    io::copy(&mut content, file.as_file_mut())?;
    file.as_file().set_permissions(Permissions::from_mode(mode))?;
    durable::rename(&Mirror::NONE, file.as_file(), file.path(), path)
}

pub(super) fn execute(program: &str, arguments: &[&str]) -> Result<String, Failure> {
    let done = Command::new(program).args(arguments).output().map_err(|cause| {
        error(format!("cannot run {program}: {cause}")).next("install it, or add its directory to PATH")
    })?;
    if !done.status.success() {
        let cause = String::from_utf8_lossy(&done.stderr);
        return Err(error(format!("`{program} {}` failed: {}", arguments.join(" "), cause.trim())));
    }
    Ok(String::from_utf8_lossy(&done.stdout).into_owned())
}

fn error(message: impl Into<String>) -> Failure {
    Failure::new(service::ERROR.code, message)
}
