//! Changes that take one more machine that holds data: beside the others, or in another building.

use super::super::prices;
use super::candidates::Made;
use super::edit::Edit;
use crate::interval::Interval;
use crate::lab::model::{Common, Node, Rack, RackKind, Role, Site, Switch};
use crate::lab::{Figure, Resolved, ThingId};

/// The last machine that holds data, which another is to be like.
fn last(lab: &Resolved) -> Option<(ThingId, &Node)> {
    let holds = |node: &&Node| node.role() == Role::Storage && node.disks.iter().any(|disk| disk.data);
    let last = lab.lab.nodes.iter().rev().find(holds)?;
    Some((lab.by_name(&last.common.name)?, last))
}

/// A change that costs what a machine like this one does, with its disks.
fn priced(lab: &Resolved, id: ThingId, title: String) -> Made {
    let thing = lab.thing(id);
    let dollars = |price: &Figure<f64>| Some(Interval::exactly(price.value / super::rate(lab)?));
    let board = thing.figures.as_ref().and_then(|figures| dollars(figures.price.as_ref()?));
    let disks = thing.disks.iter().map(|disk| match &disk.price {
        Some(price) => dollars(price),
        None => Some(prices::disk_per_tb(disk.kind) * (disk.size_gb / 1e3)),
    });
    Made {
        price: disks.chain([board]).sum(),
        assumed: thing.disks.iter().any(|disk| disk.price.is_none()),
        ..Made::free(title)
    }
}

/// One more machine like the last one that holds data.
pub(super) fn another(lab: &Resolved, edit: &mut Edit) -> Option<Made> {
    let (id, like) = last(lab)?;
    let name = edit.fresh("node");
    let title = format!("Add {name}, one more machine like {}.", like.common.name);
    let mut node = like.clone();
    (node.common.name, node.common.at_u) = (name, None);
    edit.lab.nodes.push(node);
    Some(priced(lab, id, title))
}

/// Such a machine in a second building, which the internet connects. None where some thing would be in no building
/// then, and so seem to survive the loss of the first.
pub(super) fn elsewhere(lab: &Resolved, edit: &mut Edit) -> Option<Made> {
    let [home] = lab.lab.sites.as_slice() else {
        return None;
    };
    let (id, like) = last(lab)?;
    if !lab.lab.switches.iter().any(|switch| switch.uplink) {
        return None;
    }
    let [name, site, rack, switch] = ["node", "site", "rack", "switch"].map(|word| edit.fresh(word));
    let title = format!("Add {name}, a machine like {}, in another building.", like.common.name);
    let circuits = edit.lab.circuits.iter_mut().map(|it| &mut it.site);
    let racks = edit.lab.racks.iter_mut().map(|it| &mut it.site);
    circuits.chain(racks).for_each(|site| *site = Some(home.name.clone()));
    edit.lab.sites.push(Site { name: site.clone() });
    edit.lab.racks.push(Rack {
        name: rack.clone(),
        site: Some(site),
        kind: RackKind::Shelf,
        units: 1,
        price: None,
    });
    edit.lab.switches.push(Switch {
        common: Common { name: switch.clone(), rack: Some(rack.clone()), ..Common::default() },
        uplink: true,
        ..Switch::default()
    });
    let mut node = like.clone();
    (node.common.name, node.common.at_u) = (name, None);
    (node.common.rack, node.common.power, node.network) = (Some(rack), Vec::new(), vec![switch]);
    edit.lab.nodes.push(node);
    let both = edit.lab.resolve().ok()?;
    let stays = |name: &str| both.by_name(name).map(|id| both.thing(id).site);
    let all_stay = lab.things.iter().all(|thing| stays(&thing.name) == Some(thing.site));
    let note = "It needs capacity for a full replica. An off-site backup also helps: `stead guide restoring-everything`.";
    all_stay.then(|| priced(lab, id, title).note(note))
}
