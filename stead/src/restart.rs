//! Restarts a node by executing the program again. The process keeps its id, so a service manager sees no exit.

use crate::failure::Failure;
use rustix::process::{Pid, WaitOptions, waitpid};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::time::Duration;
use stead_module::api::ApiContext;
use stead_node::Node;
use stead_release::Releases;
use stead_runtime::Mirror;
use stead_runtime::durable;

const VARIABLE: &str = "STEAD_RESTART";
/// In `releases/`. It carries a handover to the children of the launcher.
const FILE: &str = "handover.json";
const REAP_INTERVAL: Duration = Duration::from_secs(10);

/// The state that a node passes on to its next run.
#[derive(Serialize, Deserialize)]
pub struct Handover {
    /// Child processes inherit the variable, so it counts only in this process.
    pid: u32,
    /// The listeners that got a free port from `--listen HOST:0`, and must keep it for their clients.
    pub listeners: BTreeMap<String, SocketAddr>,
}

impl Handover {
    /// The handover from the previous run, if the node has restarted.
    pub fn received(releases: &Releases) -> Option<Self> {
        let parse = |json: String| serde_json::from_str::<Self>(&json).ok();
        let own = std::env::var(VARIABLE).ok().and_then(parse);
        own.filter(|handover| handover.pid == std::process::id()).or_else(|| {
            let file = crate::launcher::is_child().then(|| releases.path().join(FILE))?;
            parse(std::fs::read_to_string(file).ok()?)
        })
    }

    /// Sets or clears the handover for the launcher's next children.
    pub fn store(handover: Option<&Self>, releases: &Releases) {
        let path = releases.path().join(FILE);
        if let Err(error) = durable::remove_if_present(&Mirror::NONE, &path) {
            tracing::warn!(%error, "cannot remove the previous handover");
        }
        if let Some(handover) = handover
            && let Err(error) = std::fs::write(path, serde_json::json!(handover).to_string())
        {
            tracing::warn!(%error, "cannot pass the listeners to the next release");
        }
    }

    /// Starts the next run of a stopped node. Returns an exit code if the launcher must do that.
    pub fn restart(&self, program: &Path, releases: &Releases) -> Result<u8, Failure> {
        if releases.load().candidate.is_some() {
            if crate::launcher::is_child() {
                Self::store(Some(self), releases);
                return Ok(crate::failure::OK);
            }
            crate::staged::record_base(releases);
        }
        Err(self.execute(program))
    }

    /// Records the state of a running node. `base` is the address of `--listen`.
    pub fn of(node: &Node, base: Option<SocketAddr>) -> Self {
        let mut listeners = BTreeMap::new();
        if let Some(api) = node.service::<ApiContext>()
            && base.is_some_and(|base| base.port() == 0)
        {
            for module in api.registry().manifests().iter().filter(|module| module.always_on) {
                let address = api.registry().listener_address(module.name);
                listeners.extend(address.map(|address| (module.name.to_owned(), address)));
            }
        }
        Self { pid: std::process::id(), listeners }
    }

    /// Executes `program` with this process's arguments, or the running binary if that fails. Returns only on failure.
    fn execute(&self, program: &Path) -> Failure {
        let execute = |program: &Path| {
            let mut arguments = std::env::args_os();
            std::process::Command::new(program)
                .arg0(arguments.next().unwrap_or_default())
                .args(arguments)
                .env(VARIABLE, serde_json::json!(self).to_string())
                .exec()
        };
        let error = execute(program);
        tracing::warn!(%error, program = %program.display(), "restarting with the running binary instead");
        Failure::io("cannot restart the node", &execute(Path::new("/proc/self/exe")))
    }
}

/// The children that the previous run left, such as the shims of containers. Call it before starting any.
pub fn inherited_children() -> Vec<Pid> {
    let threads = std::fs::read_dir("/proc/self/task").into_iter().flatten().flatten();
    let lists = threads.filter_map(|thread| std::fs::read_to_string(thread.path().join("children")).ok());
    let lists = Vec::from_iter(lists).join(" ");
    let ids = lists.split_whitespace();
    ids.filter_map(|id| Pid::from_raw(id.parse().ok()?)).collect()
}

/// Collects the exit status of each child, which would otherwise remain a zombie.
pub async fn reap(mut children: Vec<Pid>) {
    while !children.is_empty() {
        children.retain(|child| matches!(waitpid(Some(*child), WaitOptions::NOHANG), Ok(None)));
        tokio::time::sleep(REAP_INTERVAL).await;
    }
}
