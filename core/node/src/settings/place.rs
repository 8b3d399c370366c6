//! `[node]` and `[[place]]`: what can fail with a node.
//!
//! Owns: which of the two counts. Promises: a node's own words win, one by one, over those that all nodes share.

use super::Settings;
use serde::{Deserialize, Serialize};
use stead_placement::map::Domains;

/// Bytes of one name.
const NAME: usize = 64;
/// Bytes of what may be several: a machine with two supplies is behind two breakers at once.
const NAMES: usize = 256;

stead_module::settings! {
    /// This node's failure domains.
    pub struct Place in "node" {
        /// The building that this node is in. Replicas are spread across sites, racks, circuits and switches
        /// ([cluster.md](cluster.md)). An unset value is unknown, and never counts as a different failure domain.
        local site: Option<String> = None, format("1 to 64 bytes");
        /// The rack or shelf that holds this node.
        local rack: Option<String> = None, format("1 to 64 bytes");
        /// The circuit breaker that supplies this node.
        local circuit: Option<String> = None, format("1 to 64 bytes");
        /// The network switch that this node is connected to.
        local switch: Option<String> = None, format("1 to 64 bytes");
    }
    check Self::validate;
}

stead_module::settings! {
    /// The failure domains of all members.
    pub struct Places in "" {
        /// Failure domains by node name. Each table has `node` and any of `site`, `rack`, `circuit` and `switch`.
        /// A node's own `[node]` values take precedence, key by key. `stead plan apply lab.toml` writes these tables
        /// ([planner.md](planner.md#applying-an-inventory)).
        live place: Vec<Placed> = Vec::new(), format("`[[place]]` tables");
    }
    check Placed::validate;
}

/// `[[place]]`: the failure domains of a named node, which `stead plan apply` shares with all nodes.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub struct Placed {
    /// The node's name.
    pub node: String,
    /// The building.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub site: Option<String>,
    /// The rack or shelf.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rack: Option<String>,
    /// The breaker, or all that feed it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub circuit: Option<String>,
    /// The network switch, or all that it is plugged into.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub switch: Option<String>,
}

fn fits(name: &str, most: usize) -> bool {
    !name.trim().is_empty() && name.len() <= most && !name.chars().any(char::is_control)
}

impl Place {
    fn validate(&self) -> Result<(), String> {
        let said = [
            ("site", &self.site),
            ("rack", &self.rack),
            ("circuit", &self.circuit),
            ("switch", &self.switch),
        ];
        for (name, value) in said {
            if value.as_ref().is_some_and(|text| !fits(text, NAME)) {
                return Err(format!("node.{name} must be 1 to {NAME} bytes long; omit it if unknown"));
            }
        }
        Ok(())
    }
}

impl Placed {
    /// Each domain's field name and value.
    pub fn said(&self) -> [(&'static str, Option<&str>); 4] {
        [
            ("site", self.site.as_deref()),
            ("rack", self.rack.as_deref()),
            ("circuit", self.circuit.as_deref()),
            ("switch", self.switch.as_deref()),
        ]
    }

    /// Checks all that are shared.
    fn validate(Places { place: places }: &Places) -> Result<(), String> {
        for (at, place) in places.iter().enumerate() {
            let node = &place.node;
            if !fits(node, NAMES) {
                return Err(format!("each [[place]] requires a node name of 1 to {NAMES} bytes"));
            }
            if places[..at].iter().any(|other| other.node == *node) {
                return Err(format!("duplicate [[place]] for node {node:?}"));
            }
            let wrong =
                place.said().into_iter().find(|(_, value)| value.is_some_and(|text| !fits(text, NAMES)));
            if let Some((name, _)) = wrong {
                return Err(format!("{name} in the [[place]] for {node:?} must be 1 to {NAMES} bytes long"));
            }
        }
        Ok(())
    }
}

impl Settings {
    /// The failure domains of the node with this name.
    pub fn domains(&self, name: &str) -> Domains {
        let own = self.node.clone();
        let shared = self.places.place.iter().find(|place| place.node == name);
        let shared = shared.cloned().unwrap_or_default();
        Domains {
            site: own.site.or(shared.site),
            rack: own.rack.or(shared.rack),
            circuit: own.circuit.or(shared.circuit),
            switch: own.switch.or(shared.switch),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_s_own_words_win_over_what_all_share() {
        let settings = Settings::parse(
            "[node]\ncircuit = \"own\"\n[[place]]\nnode = \"attic\"\nsite = \"home\"\ncircuit = \"hall\"\n\
             [[place]]\nnode = \"shed\"\nswitch = \"left + right\"\n",
        )
        .unwrap();
        let attic = settings.domains("attic");
        assert_eq!((attic.site.as_deref(), attic.circuit.as_deref()), (Some("home"), Some("own")));
        assert_eq!(settings.domains("shed").switch.as_deref(), Some("left + right"));
        assert_eq!(settings.domains("cellar").site, None);
    }

    #[test]
    fn places_that_cannot_be_are_refused_by_name() {
        let wrong = |text: &str| Settings::parse(text).unwrap_err();
        assert!(wrong("[[place]]\nsite = \"home\"\n").contains("requires a node name"));
        let twice = "[[place]]\nnode = \"a\"\n[[place]]\nnode = \"a\"\n";
        assert!(wrong(twice).contains("duplicate [[place]] for node \"a\""));
        assert!(wrong("[[place]]\nnode = \"a\"\nrack = \"\"\n").contains("rack in the [[place]] for \"a\""));
        assert!(wrong("[[place]]\nnode = \"a\"\nshelf = \"b\"\n").contains("shelf"));
        assert!(wrong("[node]\nrack = \" \"\n").contains("node.rack"));
    }
}
