//! Validates an inventory, and resolves its names and values.
//!
//! A [`Resolved`] lab has no power cycle, no more plugs or cables than outlets and ports, and no two devices in one
//! rack unit. Every device has a power value or bounds, with their source. This module does not judge the design.

mod disks;
mod figures;
mod links;
mod names;
mod order;
mod racks;
mod thing;
mod watts;

pub use figures::HERE;
pub use thing::{DiskThing, Figure, Figures, Link, Thing, ThingId, ThingKind};

use super::catalogue::Catalogue;
use super::error::{LabError, LabErrorKind as Kind};
use super::model::{Circuit, Common, Lab, Node, Rack, Role, Switch, Ups};
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of items in a lab, excluding disks.
pub const MAX_THINGS: usize = 4_096;

/// The maximum number of reported errors.
const MAX_ERRORS: usize = 50;

/// A validated lab.
#[derive(Clone, Debug, PartialEq)]
pub struct Resolved {
    /// The parsed file.
    pub lab: Lab,
    /// Parts: the built-in ones and the lab's.
    pub catalogue: Catalogue,
    /// All things: by kind, and in the order of the file.
    pub things: Vec<Thing>,
    /// All network cables.
    pub links: Vec<Link>,
    /// The items with power connections, each after its sources.
    pub power_order: Vec<ThingId>,
    by_name: BTreeMap<String, ThingId>,
}

impl Lab {
    /// Resolves all names and values, with the built-in catalogue.
    ///
    /// # Errors
    ///
    /// Up to 50 errors. [`locate`](super::locate) adds their positions and sorts them.
    pub fn resolve(&self) -> Result<Resolved, Vec<LabError>> {
        let mut errors = Errors::default();
        let count = names::count(self);
        if count > MAX_THINGS {
            let message = format!("the lab has {count} items; the limit is {MAX_THINGS}");
            return Err(vec![LabError::new(Kind::TooLarge, message, "Use one file per site.")]);
        }
        let catalogue = Catalogue::built_in().clone().with(&self.parts);
        let (mut things, by_name) = names::index(self, &mut errors);
        links::feeds(self, &mut things, &by_name, &mut errors);
        racks::place(self, &mut things, &by_name, &mut errors);
        let links = links::cables(self, &things, &by_name, &mut errors);
        figures::fill(self, &catalogue, &mut things, &mut errors);
        let power_order = order::power(&things, &mut errors);
        links::sites(self, &mut things, &by_name, &power_order);
        links::room(&things, &links, &mut errors);
        racks::room(self, &things, &mut errors);
        names::data(self, &mut errors);
        errors.or(Resolved { lab: self.clone(), catalogue, things, links, power_order, by_name })
    }
}

impl Resolved {
    /// The thing of this name.
    pub fn by_name(&self, name: &str) -> Option<ThingId> {
        self.by_name.get(name).copied()
    }

    /// A thing.
    ///
    /// # Panics
    ///
    /// With an id of another lab.
    pub fn thing(&self, id: ThingId) -> &Thing {
        &self.things[id.0]
    }

    /// All things of a kind.
    pub fn of_kind(&self, kind: ThingKind) -> impl Iterator<Item = (ThingId, &Thing)> {
        self.ids().filter(move |(_, thing)| thing.kind == kind)
    }

    /// All things.
    pub fn ids(&self) -> impl Iterator<Item = (ThingId, &Thing)> {
        self.things.iter().enumerate().map(|(at, thing)| (ThingId(at), thing))
    }

    /// The file's entry for a machine. `None` for other items.
    pub fn node(&self, id: ThingId) -> Option<&Node> {
        let thing = self.thing(id);
        self.lab.nodes.get(thing.index).filter(|_| thing.kind == ThingKind::Node)
    }

    /// The file's entry for a switch.
    pub fn switch(&self, id: ThingId) -> Option<&Switch> {
        let thing = self.thing(id);
        self.lab.switches.get(thing.index).filter(|_| thing.kind == ThingKind::Switch)
    }

    /// The file's entry for a circuit.
    pub fn circuit(&self, id: ThingId) -> Option<&Circuit> {
        let thing = self.thing(id);
        self.lab.circuits.get(thing.index).filter(|_| thing.kind == ThingKind::Circuit)
    }

    /// The file's entry for a UPS.
    pub fn ups(&self, id: ThingId) -> Option<&Ups> {
        let thing = self.thing(id);
        self.lab.upses.get(thing.index).filter(|_| thing.kind == ThingKind::Ups)
    }

    /// The file's entry for a rack.
    pub fn rack(&self, id: ThingId) -> Option<&Rack> {
        let thing = self.thing(id);
        self.lab.racks.get(thing.index).filter(|_| thing.kind == ThingKind::Rack)
    }

    /// The common fields of a device.
    pub fn common(&self, id: ThingId) -> Option<&Common> {
        let thing = self.thing(id);
        names::common(&self.lab, thing.kind, thing.index)
    }

    /// The items that are plugged directly into this one.
    pub fn fed_by(&self, id: ThingId) -> impl Iterator<Item = (ThingId, &Thing)> {
        self.ids().filter(move |(_, thing)| thing.feeds.contains(&id))
    }

    /// The circuits that a thing's power may come from.
    pub fn circuits_of(&self, id: ThingId) -> BTreeSet<ThingId> {
        let mut found = BTreeSet::new();
        let mut seen = BTreeSet::new();
        let mut open = vec![id];
        while let Some(next) = open.pop() {
            if seen.insert(next) {
                let thing = self.thing(next);
                if thing.kind == ThingKind::Circuit {
                    found.insert(next);
                }
                open.extend(&thing.feeds);
            }
        }
        found
    }

    /// A machine's role. `None` for other items.
    pub fn role(&self, id: ThingId) -> Option<Role> {
        self.node(id).map(Node::role)
    }
}

/// The errors found so far.
#[derive(Debug, Default)]
struct Errors(Vec<LabError>);

impl Errors {
    fn is_full(&self) -> bool {
        self.0.len() >= MAX_ERRORS
    }

    /// Records an error, unless the limit is reached.
    fn push(&mut self, about: &str, kind: Kind, message: impl Into<String>, next: impl Into<String>) {
        if !self.is_full() {
            self.0.push(LabError::new(kind, message, next).about(about));
        }
    }

    fn or<T>(self, good: T) -> Result<T, Vec<LabError>> {
        if self.0.is_empty() { Ok(good) } else { Err(self.0) }
    }
}
