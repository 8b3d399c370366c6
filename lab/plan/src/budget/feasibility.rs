//! Checks for labs that cannot work physically, or that the cluster would refuse.

use super::storage::{Holder, Usable, domains, holders};
use super::{counts, listed};
use crate::NodeState;
use crate::failures::disconnected;
use crate::lab::model::{RackKind, Role};
use crate::lab::{Resolved, ThingKind};
use crate::policy::{Policy, Redundancy, Writes};
use std::ops::RangeInclusive;

/// Shard counts that the block store accepts. A test in `stead/tests/integration/plan.rs` keeps the two in step.
const DATA_SHARDS: RangeInclusive<u8> = 2..=12;
const MAX_PARITY_SHARDS: u8 = 4;
/// Output of the strongest standard PoE port (IEEE 802.3bt, type 4).
const POE_PORT_W: f64 = 90.0;

/// Returns all problems. Clears `fits` for datasets that fit separately but not together.
pub(super) fn check(lab: &Resolved, usable: &mut [Usable]) -> Vec<String> {
    if lab.things.is_empty() {
        return vec!["The inventory is empty. `stead plan init -` prints an example.".to_owned()];
    }
    let holders = holders(lab);
    let nodes = match holders.len() {
        0 => storage_nodes(lab),
        with_disks => with_disks,
    };
    let datasets = lab.lab.data.iter();
    let mut problems: Vec<String> =
        datasets.filter_map(|data| redundancy(&data.name, data.redundancy, nodes)).collect();
    if let Some(problem) = capacity(lab, &holders, usable) {
        problems.push(problem);
        usable.iter_mut().for_each(|dataset| dataset.fits = dataset.fits.and(Some(false)));
    }
    let isolated = disconnected(lab);
    if !isolated.is_empty() {
        problems.push(format!(
            "No network path connects {} to the other nodes. Set `network`, or `uplink` on each site's router.",
            listed(&isolated)
        ));
    }
    problems.extend(overfull_racks(lab));
    problems.extend(overloaded_poe_ports(lab));
    problems
}

fn storage_nodes(lab: &Resolved) -> usize {
    lab.members()
        .filter(|(_, node)| {
            node.role() == Role::Storage && matches!(node.state, NodeState::Active | NodeState::Down)
        })
        .count()
}

fn redundancy(name: &str, policy: Policy, nodes: usize) -> Option<String> {
    let unit = match policy.redundancy() {
        Redundancy::Erasure { k, m } if !DATA_SHARDS.contains(&k) || m > MAX_PARITY_SHARDS => {
            return Some(format!(
                "`{name}` uses {policy}, which the cluster does not support. Use {} to {} data shards and 1 to \
                 {MAX_PARITY_SHARDS} parity shards.",
                DATA_SHARDS.start(),
                DATA_SHARDS.end()
            ));
        }
        Redundancy::Erasure { .. } => "shards",
        Redundancy::Replicas(_) if policy.writes() == Writes::Strict || nodes == 0 => "replicas",
        // The cluster keeps one replica per node until more nodes join.
        Redundancy::Replicas(_) => return None,
    };
    let needed = policy.stored();
    (nodes < needed).then(|| {
        format!(
            "`{name}` uses {policy}: {needed} {unit} need {needed} storage nodes, but the lab has {nodes}. \
             Add nodes with data disks, or use fewer {unit}."
        )
    })
}

/// A dataset as `count` replicas or shards of `gb` each.
struct Demand {
    count: usize,
    gb: f64,
}

fn capacity(lab: &Resolved, holders: &[Holder], usable: &[Usable]) -> Option<String> {
    // A dataset that is too large by itself is already reported.
    if usable.iter().any(|dataset| dataset.fits == Some(false)) {
        return None;
    }
    let demands = lab.lab.data.iter().zip(usable).filter_map(|(data, usable)| {
        let gb = data.size_gb.filter(|gb| *gb > 0.0)? / data.redundancy.to_read() as f64;
        Some(Demand { count: usable.stored, gb })
    });
    let demands: Vec<Demand> = demands.collect();
    if holders.is_empty() && !demands.is_empty() {
        return Some("The lab has data but no data disk. Add `disk` to the storage nodes.".to_owned());
    }
    let nodes: Vec<f64> = holders.iter().map(|holder| holder.size).collect();
    let present = nodes.iter().sum::<f64>() / 1e3;
    let mut levels = domains(lab, holders).into_iter().chain([nodes]);
    if levels.all(|sizes| fit_together(sizes, &demands)) {
        return None;
    }
    let needed = demands.iter().map(|it| it.count as f64 * it.gb).sum::<f64>() / 1e3;
    let cause =
        if needed > present { "" } else { ", but the smaller nodes or failure domains fill up first" };
    Some(format!(
        "Together the datasets need {needed:.1} TB of raw space. The lab has {present:.1} TB{cause}. \
         Add disks, or reduce the data or its redundancy."
    ))
}

/// A failure domain holds at most its even share of a block's replicas, rounded up. So for every n, the data that
/// the n largest domains may not hold must fit into the others.
fn fit_together(mut sizes: Vec<f64>, demands: &[Demand]) -> bool {
    sizes.sort_by(|a, b| b.total_cmp(a));
    (0..sizes.len()).all(|n| {
        let rest = |it: &Demand| it.count.saturating_sub(n * it.count.div_ceil(sizes.len())) as f64 * it.gb;
        demands.iter().map(rest).sum::<f64>() <= sizes[n..].iter().sum::<f64>() * (1.0 + 1e-9)
    })
}

/// Counts devices of known height, with or without a position. On a shelf they can stand side by side.
fn overfull_racks(lab: &Resolved) -> impl Iterator<Item = String> {
    lab.of_kind(ThingKind::Rack).filter_map(|(id, _)| {
        let rack = lab.rack(id).filter(|rack| rack.kind != RackKind::Shelf)?;
        let devices = lab.ids().filter(|(device, thing)| thing.rack == Some(id) && counts(lab, *device));
        let heights = devices.filter_map(|(_, thing)| Some(&thing.figures.as_ref()?.height_u));
        let used = super::round(heights.filter(|height| height.known).map(|height| height.value).sum());
        (used > f64::from(rack.units)).then(|| {
            format!(
                "Rack `{}` has {} U, but its devices need {used} U. Move some, or use a larger rack.",
                rack.name, rack.units
            )
        })
    })
}

fn overloaded_poe_ports(lab: &Resolved) -> impl Iterator<Item = String> {
    lab.ids().filter_map(|(id, thing)| {
        let figures = thing.figures.as_ref().filter(|_| counts(lab, id))?;
        let watts = figures.stress_w.value.low.max(figures.start_w.value.low);
        let uses_poe = thing.feeds.iter().any(|feed| lab.thing(*feed).kind == ThingKind::Switch);
        (uses_poe && watts > POE_PORT_W).then(|| {
            format!("`{}` draws {watts:.0} W, but a PoE port supplies at most {POE_PORT_W} W. Plug it into an outlet.", thing.name)
        })
    })
}
