//! Translates Docker's records of a container's networks and published ports into Compose keys.

use super::Project;
use super::host::Host;
use super::record::{Keys, Record, entries, items, text};
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use stead_compose::DEFAULT_ADDRESS;
use stead_engine::if_present;
use stead_module::Failure;

/// Docker sorts the fields of a network, so each one starts with this text.
const NETWORK_START: &str = "{\"addrSpace\":";

/// Docker's networks, by name.
pub struct Networks(BTreeMap<String, Value>);

impl Networks {
    pub fn read(host: &Host) -> Result<Self, Failure> {
        let path = host.data_root.join("network/files/local-kv.db");
        let bytes = if_present(std::fs::read(&path)).map_err(|error| Failure::io(path.display(), &error))?;
        Ok(Self::parse(&String::from_utf8_lossy(&bytes.unwrap_or_default())))
    }

    /// Finds the networks in a bbolt database, which stores each value in one piece.
    ///
    /// Free pages hold old or truncated copies. A network's settings never change, so the newest of a name wins.
    fn parse(database: &str) -> Self {
        let mut found = Vec::from_iter(database.match_indices(NETWORK_START).filter_map(|(start, _)| {
            serde_json::Deserializer::from_str(&database[start..]).into_iter::<Value>().next()?.ok()
        }));
        found.sort_by_key(|network| text(&network["created"]).to_owned());
        Self(found.into_iter().map(|network| (text(&network["name"]).to_owned(), network)).collect())
    }
}

/// Returns a mapping of the project, and creates it if it is missing.
fn mapping<'a>(value: &'a mut Value, path: &str) -> Result<&'a mut Map<String, Value>, String> {
    if value.is_null() {
        *value = json!({});
    }
    value.as_object_mut().ok_or_else(|| format!("{path}: expected a mapping"))
}

fn ports(bindings: &Value, default_address: &str) -> Value {
    let mut ports = Vec::new();
    for (target, list) in entries(bindings) {
        for binding in items(list) {
            let address = binding["HostIp"].as_str().filter(|address| !address.is_empty());
            ports.push(format!(
                "{}:{}:{target}",
                address.unwrap_or(default_address),
                text(&binding["HostPort"])
            ));
        }
    }
    ports.into()
}

impl Project<'_> {
    /// Returns the key of a network in the top-level `networks`, and adds it there if necessary.
    fn declare_network(&self, declared: &mut Map<String, Value>, name: &str) -> String {
        let has_name = |(key, network): &(&String, &Value)| match network["name"]
            .as_str()
            .or(network["external"]["name"].as_str())
        {
            Some(own) => own == name,
            None if network["external"] == true => *key == name,
            None => format!("{}_{key}", self.name) == name,
        };
        if let Some((key, _)) = declared.iter().find(has_name) {
            return key.clone();
        }

        // The network of another project keeps its name, so that both apps can join it.
        let own = name.strip_prefix(&format!("{}_", self.name));
        let key = own.unwrap_or(name).to_owned();
        declared.insert(key.clone(), json!({ "name": own.is_none().then_some(name) }));
        key
    }

    /// Returns `network_mode`, or `None` if the files must decide because the joined container is gone.
    fn network_mode(&self, mode: &str) -> Option<Value> {
        let Some(id) = mode.strip_prefix("container:") else {
            return Some(match mode {
                "host" | "none" => mode.into(),
                "bridge" | "default" => "bridge".into(),
                _ => Value::Null,
            });
        };

        let owner = self.containers.iter().find(|one| one.id == id || one.name == id)?;
        Some(match owner.label("project") == self.name {
            true => format!("service:{}", owner.label("service")).into(),
            false => mode.into(),
        })
    }

    /// Returns the recorded network keys of a service, and adds its networks to the top-level `section`.
    pub fn network_keys(
        &self,
        record: &Record<'_>,
        networks: &Networks,
        declared: &Value,
        section: &mut Value,
    ) -> Result<Keys, String> {
        let Record { container, host_config, .. } = record;
        let mut joined = Map::new();
        let mut default_address = String::new();

        for (name, _) in entries(&container.network_settings["Networks"]) {
            let recorded = networks.0.get(name).unwrap_or(&Value::Null);
            let mut address = recorded["generic"]["com.docker.network.generic"][DEFAULT_ADDRESS].clone();

            if !["bridge", "host", "none"].contains(&name.as_str()) {
                let all = mapping(section, "networks")?;
                let key = self.declare_network(all, name);
                let network = all.entry(key.clone()).or_insert(Value::Null);
                // `docker network prune` deletes the networks of stopped containers.
                if recorded.is_null() {
                    address = network["driver_opts"][DEFAULT_ADDRESS].clone();
                } else {
                    mapping(network, "networks")?.insert("internal".into(), recorded["internal"].clone());
                }
                let settings = declared["networks"][&key].clone();
                joined.insert(key, settings);
            }
            if !["", "0.0.0.0"].contains(&text(&address)) {
                default_address = text(&address).to_owned();
            }
        }

        let mut keys = Keys::new();
        keys.extend(host_config.get("PortBindings").map(|all| ("ports", ports(all, &default_address))));

        // Compose 1 connects a container only when it starts it.
        let is_connected = container.has_been_started_before || !container.label("version").starts_with("1.");
        let mode = host_config["NetworkMode"].as_str().filter(|_| is_connected);
        if let Some(mode) = mode.and_then(|mode| self.network_mode(mode)) {
            keys.insert("networks", if mode.is_null() { joined.into() } else { Value::Null });
            keys.insert("network_mode", mode);
        }
        Ok(keys)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_complete_network_is_found_among_random_pages() {
        let network = |day: u8| format!(r#"{NETWORK_START}"","created":"2026-01-0{day}","name":"front"}}"#);
        let rng = stead_runtime::Rng::seeded(1);

        for _ in 0..500 {
            let truncated = network(3)[..rng.below(network(3).len() as u64) as usize].to_owned();
            let mut values = [network(1), network(2), truncated];
            values.rotate_left(rng.below(3) as usize);
            let pages = values.map(|value| [&rng.bytes::<32>()[..], value.as_bytes(), &b"\0"[..]].concat());

            let found = Networks::parse(&String::from_utf8_lossy(&pages.concat()));
            assert_eq!(found.0.len(), 1);
            assert_eq!(found.0["front"]["created"], "2026-01-02");
        }
    }
}
