//! Chooses a node for an instance, and explains the choice.

use crate::units::{cores, mebibytes};
use crate::{Capacity, DeviceAccess, Instance, Kind, Lease, Needs, Node, Workload};
use std::collections::BTreeMap;

/// Failure domains, widest first.
const DOMAINS: [&str; 5] = ["site", "rack", "circuit", "switch", "name"];
/// An instance without a CPU reservation is assumed to draw the power of this share of a core.
const IDLE_CPU_MILLIS: u64 = 100;

/// The reservations of the instances on each node.
#[derive(Clone, Debug, Default)]
pub struct Usage(BTreeMap<String, Vec<Needs>>);

impl Usage {
    /// Adds the live instances of a workload.
    pub fn add<'a>(&mut self, workload: &Workload, instances: impl IntoIterator<Item = &'a Instance>) {
        for instance in instances.into_iter().filter(|instance| instance.is_live()) {
            let needs = workload.service_of(instance).map(|service| service.needs.clone());
            self.0.entry(instance.node.clone()).or_default().extend(needs);
        }
    }

    /// Adds an instance that is about to be placed.
    pub(crate) fn reserve(&mut self, node: &str, needs: &Needs) {
        self.0.entry(node.to_owned()).or_default().push(needs.clone());
    }

    /// The id of a device that an instance holds, and that `needs` has a lease on.
    pub(crate) fn held_device(&self, needs: &Needs) -> Option<String> {
        self.0.values().flatten().find_map(|held| needs.common_device(held))
    }

    /// The number of instances on a node, and their reserved CPU, memory and milliwatts.
    pub fn of(&self, node: &str, capacity: &Capacity) -> (usize, [u64; 3]) {
        let all = self.0.get(node).map_or(&[][..], Vec::as_slice);
        let total = |index: usize| {
            all.iter().map(|needs| demand(needs, capacity)[index]).fold(0, u64::saturating_add)
        };
        (all.len(), [0, 1, 2].map(total))
    }
}

fn demand(needs: &Needs, capacity: &Capacity) -> [u64; 3] {
    let estimate = needs.cpu_millis.max(IDLE_CPU_MILLIS).saturating_mul(capacity.watts_per_cpu);
    [needs.cpu_millis, needs.memory_bytes, needs.watts.map_or(estimate, |watts| watts.saturating_mul(1000))]
}

/// The chosen node.
#[derive(Debug)]
pub struct Placement {
    /// Its id.
    pub node: String,
    /// The reason, for people.
    pub reason: String,
}

/// The node's load with the new instance, in percent, and its instances. The error says why it does not fit.
fn load(kind: Kind, needs: &Needs, node: &Node, usage: &Usage) -> Result<(u64, usize), String> {
    let capacity = node.offer(kind)?;
    if !needs.architectures.is_empty() && !needs.architectures.contains(&capacity.architecture) {
        return Err(format!("has the architecture {}", capacity.architecture));
    }
    if let Some(path) = needs.paths.difference(&capacity.paths).next() {
        return Err(format!("has no {}", crate::machine::describe_missing(path)));
    }
    if let Some(lease) = needs.leases.iter().find(|lease| !node.devices.contains_key(*lease)) {
        return Err(format!("has no access to device {}", lease.id));
    }
    if let Some(rule) = needs
        .constraints
        .iter()
        .filter(|rule| rule.label != crate::options::NETWORK_LABEL)
        .find(|rule| (node.labels.get(&rule.label) == Some(&rule.value)) == rule.negated)
    {
        return Err(format!(
            "does not match {} {} {}",
            rule.label,
            if rule.negated { "!=" } else { "==" },
            rule.value
        ));
    }
    let (wanted, (instances, used)) = (demand(needs, capacity), usage.of(&node.id, capacity));
    let limits = [
        capacity.cpu_millis,
        capacity.memory_bytes,
        capacity.watts.map_or(u64::MAX, |watts| watts.saturating_mul(1000)),
    ];
    let describe: [fn(u64) -> String; 3] = [
        |millis| format!("{} CPUs", cores(millis)),
        |bytes| format!("{} of memory", mebibytes(bytes)),
        |milliwatts| format!("{} W of its power budget", cores(milliwatts)),
    ];
    let mut percent = 0;
    for index in 0..3 {
        let free = limits[index].saturating_sub(used[index]);
        if wanted[index] > free {
            return Err(format!(
                "has {} free, but needs {}",
                describe[index](free),
                describe[index](wanted[index])
            ));
        }
        percent =
            percent.max(used[index].saturating_add(wanted[index]).saturating_mul(100) / limits[index].max(1));
    }
    Ok((percent, instances))
}

/// The number of leased devices that are not plugged into the node.
pub(crate) fn remote_devices(needs: &Needs, node: &Node) -> usize {
    let is_local = |lease: &Lease| node.devices.get(lease) == Some(&DeviceAccess::Local);
    needs.leases.iter().filter(|lease| !is_local(lease)).count()
}

/// Among the nodes that fit, prefers those that have the service's devices, then those that share the fewest failure
/// domains with its other `replicas`, and then the least loaded.
/// `home` is the only acceptable node, if set. The error gives each node's reason.
pub fn place(
    kind: Kind,
    needs: &Needs,
    nodes: &[Node],
    usage: &Usage,
    replicas: &[&str],
    home: Option<&str>,
) -> Result<Placement, String> {
    let replicas: Vec<_> =
        replicas.iter().filter_map(|id| nodes.iter().find(|node| node.id == *id)).collect();
    let (mut candidates, mut refusals) = (Vec::new(), Vec::new());
    for node in nodes.iter().filter(|node| home.is_none_or(|home| home == node.id)) {
        // A domain's name is local to its site, and unknown domains count as equal.
        let shares = |other: &Node, domain: &str| {
            ["site", domain].iter().all(|label| other.labels.get(*label) == node.labels.get(*label))
        };
        let shared = DOMAINS.map(|domain| replicas.iter().filter(|other| shares(other, domain)).count());
        match load(kind, needs, node, usage) {
            Ok(load) => candidates.push((remote_devices(needs, node), shared, load, node.id.as_str())),
            Err(reason) => refusals.push(format!("{} {reason}", node.name())),
        }
    }
    candidates.sort_unstable();
    let reason = match candidates.as_slice() {
        [] if home.is_some() => return Err(format!("its data is on one node, and {}", refusals.join("; "))),
        [] => return Err(format!("no node fits: {}", refusals.join("; "))),
        [_] if home.is_some() => "its data is on this node".into(),
        [_] => "the only node that fits".into(),
        [best, second, ..] if best.0 != second.0 => "its device is on this node".into(),
        [best, second, ..] => match (0..DOMAINS.len()).find(|index| best.1[*index] != second.1[*index]) {
            Some(index) => format!("its {} has the fewest replicas", DOMAINS[index].replace("name", "node")),
            None => {
                format!("the least loaded of {} suitable nodes ({}% reserved)", candidates.len(), best.2.0)
            }
        },
    };
    Ok(Placement { node: candidates[0].3.to_owned(), reason })
}
