//! CPU, memory and power of every member's machine, measured on request.

use crate::usage::Peers;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use stead_module::Host;
use stead_module::api::{Access, Endpoint, Json, Service, get};
use stead_module::machine::PowerReadings;

/// The interval over which CPU usage is measured.
const SAMPLE: Duration = Duration::from_millis(250);
const TIMEOUT: Duration = Duration::from_secs(2);

stead_module::requests! {
    GetLoad as "HostLoad" -> HostLoad;
}

/// The load of a whole machine. A figure is null if the machine does not report it.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
struct HostLoad {
    cpus: Option<usize>,
    /// The busy share of all CPUs, from 0 to 100.
    cpu_percent: Option<f64>,
    memory_bytes: Option<u64>,
    /// Excludes caches that the kernel can reclaim.
    memory_used_bytes: Option<u64>,
    /// The latest reading of the node's `power.sources`.
    watts: Option<f64>,
}

#[derive(Serialize, JsonSchema)]
struct MemberHost {
    id: String,
    name: String,
    /// Null if the member did not respond.
    load: Option<HostLoad>,
}

pub(crate) fn route() -> Endpoint {
    let summary = "Returns the CPU usage, memory and power of each member's machine";
    get("/api/v1/cluster/hosts", "cluster", summary, collect)
        .access(Access::Monitor)
        .allow_stale()
        .json::<Vec<MemberHost>>()
}

pub(crate) fn start(host: &Host) {
    let power = host.registry().service::<PowerReadings>();
    host.handle(&power, |power, GetLoad| async move {
        Ok(HostLoad { watts: power.and_then(|power| power.get()?.watts), ..measure().await })
    });
}

async fn measure() -> HostLoad {
    // These files are in memory, so reading them does not block.
    let read = |path| std::fs::read_to_string(path).unwrap_or_default();
    let before = read("/proc/stat");
    tokio::time::sleep(SAMPLE).await;
    load(&before, &read("/proc/stat"), &read("/proc/meminfo"))
}

/// The numbers on the line that starts with the word `label`.
fn numbers(text: &str, label: &str) -> Vec<u64> {
    let words = text.lines().find_map(|line| line.strip_prefix(label)?.strip_prefix(' '));
    let words = words.unwrap_or_default().split_whitespace();
    words.map_while(|word| word.parse().ok()).collect()
}

/// Busy and total ticks. The guest columns are omitted, because the first two include them.
fn cpu_ticks(stat: &str) -> Option<(f64, f64)> {
    let ticks = *numbers(stat, "cpu").first_chunk::<8>()?;
    let [user, nice, system, idle, iowait, irq, softirq, steal] = ticks.map(|ticks| ticks as f64);
    let busy = user + nice + system + irq + softirq + steal;
    Some((busy, busy + idle + iowait))
}

fn load(stat_before: &str, stat: &str, meminfo: &str) -> HostLoad {
    let bytes = |label| numbers(meminfo, label).first()?.checked_mul(1024);
    let (total, available) = (bytes("MemTotal:"), bytes("MemAvailable:"));
    let ticks = cpu_ticks(stat_before).zip(cpu_ticks(stat));
    HostLoad {
        // The first of these lines is the sum of the others.
        cpus: stat.lines().filter(|line| line.starts_with("cpu")).count().checked_sub(1),
        cpu_percent: ticks
            .filter(|(old, new)| new.1 > old.1)
            .map(|(old, new)| (100.0 * (new.0 - old.0) / (new.1 - old.1)).clamp(0.0, 100.0)),
        memory_bytes: total,
        memory_used_bytes: total.zip(available).map(|(total, available)| total.saturating_sub(available)),
        watts: None,
    }
}

async fn collect(Service(peers): Service<Peers>) -> Json<Vec<MemberHost>> {
    let responses = peers.0.request_all(&GetLoad, TIMEOUT).await.into_iter();
    let mut hosts = Vec::from_iter(responses.map(|(node, load)| MemberHost {
        id: node.to_string(),
        name: peers.0.cluster().display_name(&node),
        load: load.ok(),
    }));
    hosts.sort_by(|a, b| a.name.cmp(&b.name));
    Json(hosts)
}

#[cfg(test)]
mod tests {
    use super::load;

    const BEFORE: &str = "cpu  100 0 100 700 100 0 0 0 50 0\ncpu0 1\ncpu1 1\nintr 5\n";
    const AFTER: &str = "cpu  120 0 105 750 125 0 0 0 70 0\ncpu0 1\ncpu1 1\nintr 5\n";
    const MEMINFO: &str = "MemTotal:    4000 kB\nMemFree:  10 kB\nMemAvailable:  3000 kB\n";

    #[test]
    fn io_wait_is_idle_and_reclaimable_memory_is_free() {
        let load = load(BEFORE, AFTER, MEMINFO);
        assert_eq!((load.cpus, load.cpu_percent), (Some(2), Some(25.0)));
        assert_eq!(load.memory_used_bytes, Some(1_024_000));
    }

    #[test]
    fn missing_files_and_stopped_counters_are_unknown() {
        let missing = load("", "", "");
        assert_eq!((missing.cpus, missing.cpu_percent, missing.memory_bytes), (None, None, None));
        assert_eq!(load(AFTER, AFTER, MEMINFO).cpu_percent, None);
    }
}
