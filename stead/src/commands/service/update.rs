//! `service update`: gives the service the privileges and packages of the modules in `modules.enable`.
//!
//! A node learns the cluster's modules only when it is approved, and by then `service install --join` has returned. So
//! that command leaves a unit that runs the update once, after the join. Later updates are the operator's decision: a
//! sandboxed node must not be able to make itself root by writing a setting.

use super::{
    Previous, UNIT, check_host, directories, error, execute, is_booted, packages, replace_file, set_unit,
};
use crate::args::Global;
use crate::failure::Failure;
use crate::service::unit;
use crate::{directory, output};
use serde_json::json;
use std::path::{Path, PathBuf};
use std::time::Duration;
use stead_node::config::Live;
use stead_runtime::{Mirror, durable};
use stead_setup::Requirements;

const JOIN_UNIT: &str = "stead-join.service";
const JOIN_UNIT_PATH: &str = "/etc/systemd/system/stead-join.service";
const POLL_INTERVAL: Duration = Duration::from_secs(2);

pub(super) const JOIN_NOTICE: &str = "\
After the approval, this machine installs the packages that the cluster's services
need. If the cluster runs apps, SMB or another service that requires root, the node
then restarts as root, without a sandbox. `journalctl -u stead-join` shows the result.";

/// Runs the update when the node first becomes ready.
pub(super) fn schedule(program: &Path) -> Result<(), Failure> {
    let text = unit::render_join(program)?;
    replace_file(JOIN_UNIT_PATH.as_ref(), text.as_bytes(), 0o644)
        .map_err(|error| Failure::io(format_args!("cannot write {JOIN_UNIT_PATH}"), &error))?;
    execute("systemctl", &["enable", "--no-reload", JOIN_UNIT]).map(drop)
}

/// Undoes [`schedule`], if that was called.
pub(super) fn cancel() -> Result<(), Failure> {
    if !is_scheduled() {
        return Ok(());
    }

    execute("systemctl", &["disable", "--no-reload", JOIN_UNIT])?;
    durable::remove_if_present(&Mirror::NONE, JOIN_UNIT_PATH.as_ref())
        .map_err(|error| Failure::io(format_args!("cannot remove {JOIN_UNIT_PATH}"), &error))?;
    if is_booted() {
        execute("systemctl", &["daemon-reload"])?;
    }
    Ok(())
}

pub(super) fn is_scheduled() -> bool {
    Path::new(JOIN_UNIT_PATH).exists()
}

pub(super) async fn run(global: &Global, after_join: bool) -> Result<(), Failure> {
    check_host()?;
    if !after_join {
        return update(global, &Previous::read()?).await;
    }

    // systemd also starts the unit if the node fails or stops before its approval, and may not start it a second time.
    while execute("systemctl", &["is-enabled", JOIN_UNIT]).is_ok() {
        let previous = Previous::read()?;
        if previous.ready {
            let result = update(global, &previous).await;
            return result.and(cancel());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    output::line("The update after the join was cancelled.");
    Ok(())
}

async fn update(global: &Global, previous: &Previous) -> Result<(), Failure> {
    let (Some(text), Some(data)) = (unit::installed(), previous.data.as_deref()) else {
        return Err(error("the service is not installed").next("run `sudo stead service install`"));
    };
    let required = requirements(data)?;
    packages::install(&required);

    let was_root = unit::runs_as_root();
    let becomes_root = required.root && !was_root;
    let new_text = match required.executable_memory && !was_root && !becomes_root {
        true => unit::allow_executable_memory(&text),
        false => text.clone(),
    };

    let has_changed = becomes_root || new_text != text;
    if has_changed {
        if becomes_root {
            output::notice("The enabled services require root, so the node now runs without a sandbox.");
        }
        let mut owned = unit::writable_directories(&text);
        owned.retain(|path| becomes_root && path.is_dir());
        let owned = Vec::from_iter(owned.iter().map(PathBuf::as_path));

        let apply = async {
            if previous.active {
                execute("systemctl", &["stop", UNIT])?;
            }
            if becomes_root {
                super::grant_root(&owned)?;
            }
            // The package's unit stays in use unless it must change.
            let own_unit = if new_text == text { previous.unit.as_deref() } else { Some(new_text.as_str()) };
            set_unit(own_unit, previous.enabled)?;
            if previous.active {
                super::start(global).await?;
            }
            Ok::<(), Failure>(())
        };
        let undo = || if becomes_root { super::revoke_root(&owned) } else { Ok(()) };
        apply.await.map_err(|failure| previous.restore(failure, undo))?;
    }

    let user = if unit::runs_as_root() { "root" } else { directories::USER };
    let restarted = has_changed && previous.active;
    let missing = packages::missing(&required);
    match global.json {
        true => output::json(&json!({ "user": user, "restarted": restarted, "missing_packages": missing })),
        false if restarted => output::line(format!("Restarted the node. It runs as {user}.")),
        false => output::line(format!("The node runs as {user}, and needed no restart.")),
    }
    Ok(())
}

fn requirements(data: &Path) -> Result<Requirements, Failure> {
    // No module with requirements runs on a witness.
    if directory::is_witness(data) {
        return Ok(Requirements::default());
    }

    let registry = crate::modules::registry()?;
    let settings = Live::load(data, &registry, &[])?.now();
    Ok(Requirements::of(&registry, &settings.modules.enable))
}
