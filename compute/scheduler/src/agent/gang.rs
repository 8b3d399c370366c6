//! A node's part in a gang: its tasks learn each other's addresses, start together, and never restart alone.

use super::supervisor::{Assignment, Supervisor};
use std::io;
use std::net::Ipv4Addr;
use std::time::Duration;
use stead_engine::logs;
use stead_workload::{Instance, State, Task, Workload, add_gang_variables};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

/// The exit code of a task that its node has interrupted. It is that of a process after `SIGKILL`.
const INTERRUPTED: i32 = 137;
/// The discard service. A refused connection proves that the task's network works.
const PROBE_PORT: u16 = 9;
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
const PROBE_INTERVAL: Duration = Duration::from_millis(200);

pub(super) fn host_name(instance: &Instance) -> String {
    instance.label().replace(['.', '_'], "-")
}

async fn is_reachable(address: Ipv4Addr) -> bool {
    match timeout(PROBE_TIMEOUT, TcpStream::connect((address, PROBE_PORT))).await {
        Ok(Err(error)) => error.kind() == io::ErrorKind::ConnectionRefused,
        result => result.is_ok(),
    }
}

impl Supervisor {
    /// Gives a task the names and addresses of all tasks of its attempt.
    pub(super) fn configure_gang(&self, workload: &Workload, instance: &Instance, task: &mut Task) {
        // The instances of an attempt are in the order of their ranks.
        let address = |peer| self.agent.scheduler.addresses.instance(workload, peer);
        let addresses = Vec::from_iter(workload.instances.iter().map(address));
        add_gang_variables(&mut task.environment, workload, instance, &addresses);
        let names = workload.instances.iter().map(host_name);
        task.extra_hosts.extend(names.zip(addresses.iter().map(Ipv4Addr::to_string)));
    }

    /// Whether the log says that a matching task of this instance's attempt has started.
    fn has_started(&self, own: &Assignment, matches: impl Fn(&Instance) -> bool) -> bool {
        let Ok(snapshot) = self.agent.scheduler.snapshot() else {
            // The assignment has an earlier state of the log.
            return own.workload.instances.iter().any(|one| one.started && matches(one));
        };
        let workload = snapshot.active().find(|one| one.id == own.workload.id);
        workload.is_some_and(|workload| workload.instances.iter().any(|one| one.started && matches(one)))
    }

    /// Whether a gang's task has lost its process, as it does in a reboot.
    pub(super) fn was_interrupted(&self, own: &Assignment) -> bool {
        own.task.options.gang.is_some() && self.has_started(own, |one| one.serial == own.instance.serial)
    }

    /// Records why a gang's task has ended, and returns its exit code.
    pub(super) fn interrupt(&self, own: &Assignment, problem: &str) -> i32 {
        let _ = logs::Writer::open(&self.agent.log_directory(own))
            .map(|mut log| log.line(&format!("stead: {problem}")));
        self.report(State::Stopping, problem);
        INTERRUPTED
    }

    /// Returns once every task has its network, which is prepared after its image and mounts.
    ///
    /// Otherwise, a node that unpacks the image slowly would make the other tasks fail to connect.
    pub(super) async fn wait_for_gang(&self, own: &Assignment) {
        let peers = own.workload.instances.iter();
        for peer in peers.filter(|peer| peer.serial != own.instance.serial) {
            let address = self.agent.scheduler.addresses.instance(&own.workload, peer);
            // A task that has started has seen all the others, and may already have removed its network.
            while !self.has_started(own, |_| true) && !is_reachable(address).await {
                self.report(State::Preparing, format!("waiting for {}", peer.label()));
                sleep(PROBE_INTERVAL).await;
            }
        }
        self.report(State::Preparing, "");
    }
}
