//! Names the nodes' failure domains for an inventory.
//!
//! All names are unique. An unset domain becomes a separate one, with the name from the example.

use std::collections::BTreeSet;
use stead_client::wire::NodeMachine;
use stead_hardware::steers;

/// Maximum length of a name, which leaves space for a numeric suffix.
const LETTERS: usize = 56;

/// Something that nodes share, in a building.
#[derive(Debug, PartialEq)]
pub(super) struct Place {
    /// The name in the nodes' settings.
    said: String,
    /// Its name in the file.
    pub name: String,
    /// The building, by its place in [`Places::sites`].
    pub site: usize,
}

/// A node's location, as indexes into the lists of [`Places`].
#[derive(Debug)]
pub(super) struct Location {
    pub name: String,
    pub circuit: usize,
    pub rack: usize,
    pub switch: usize,
}

/// Everything that nodes are in or behind.
#[derive(Debug, Default)]
pub(super) struct Places {
    pub sites: Vec<Place>,
    pub circuits: Vec<Place>,
    /// An outlet of each circuit, in the same order.
    pub outlets: Vec<String>,
    pub racks: Vec<Place>,
    pub switches: Vec<Place>,
    /// The location of each node, in order.
    pub spots: Vec<Location>,
    taken: BTreeSet<String>,
}

impl Places {
    pub fn of(nodes: &[NodeMachine]) -> Self {
        let mut all = Self::default();
        let mut behind = Vec::new();
        for node in nodes {
            let site = all.place(|all| &mut all.sites, node.site.as_deref().unwrap_or("home"), 0);
            let circuit = node.circuit.as_deref().unwrap_or("kitchen");
            let circuit = all.place(|all| &mut all.circuits, circuit, site);
            if circuit == all.outlets.len() {
                let outlet = match (circuit, &all.circuits[circuit].name) {
                    (0, _) => "wall".to_owned(),
                    (_, name) => format!("{name} outlet"),
                };
                let outlet = all.unique(&outlet);
                all.outlets.push(outlet);
            }
            let rack = all.place(|all| &mut all.racks, node.rack.as_deref().unwrap_or("shelf"), site);
            let switch = node.switch.as_deref().unwrap_or("switch");
            let switch = all.place(|all| &mut all.switches, switch, site);
            behind.push((circuit, rack, switch));
        }
        for (node, (circuit, rack, switch)) in nodes.iter().zip(behind) {
            let name = all.unique(&node.name);
            all.spots.push(Location { name, circuit, rack, switch });
        }
        all
    }

    /// Finds or adds the domain with this name in a site.
    fn place(&mut self, list: impl Fn(&mut Self) -> &mut Vec<Place>, said: &str, site: usize) -> usize {
        let known = list(self).iter().position(|place| place.said == said && place.site == site);
        known.unwrap_or_else(|| {
            let name = self.unique(said);
            let list = list(self);
            list.push(Place { said: said.to_owned(), name, site });
            list.len() - 1
        })
    }

    /// A name that nothing has yet, as near to this one as can be.
    fn unique(&mut self, wanted: &str) -> String {
        let clean: String = wanted.chars().filter(|it| !steers(*it)).collect();
        let clean: String = clean.trim().chars().take(LETTERS).collect();
        let first = match clean.trim() {
            "" => "machine".to_owned(),
            name => name.to_owned(),
        };
        let numbered = (2..).map(|number| format!("{first}-{number}"));
        let free = std::iter::once(first.clone()).chain(numbered).find(|name| !self.taken.contains(name));
        let name = free.unwrap_or(first);
        self.taken.insert(name.clone());
        name
    }
}
