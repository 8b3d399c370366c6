//! The objects that NetBox should have, in dependency order. No I/O.

use crate::machines::Machine;
use ipnet::IpNet;
use serde_json::{Map, Value, json};
use std::net::IpAddr;
use stead_plan::lab::{Resolved, ThingId, ThingKind};

pub const DEVICES: &str = "dcim/devices";
pub const VMS: &str = "virtualization/virtual-machines";
pub const ADDRESSES: &str = "ipam/ip-addresses";
/// The custom field that holds an object's stable id.
pub const ID_FIELD: &str = "stead_id";
/// The custom field that holds the status and prefix length that Stead last wrote.
pub const SYNCED_FIELD: &str = "stead_synced";
pub const CUSTOM_FIELDS: &str = "extras/custom-fields";
/// The role, in ids, of devices that only the inventory file lists.
pub const PLANNED: &str = "planned";

/// A value `{"$ref": INDEX}` stands for the NetBox id of an earlier object.
pub struct Object {
    pub endpoint: &'static str,
    pub label: String,
    /// `CLUSTER:ROLE:ID`, for an object that belongs to the cluster.
    pub id: Option<String>,
    /// The query that finds an existing object.
    pub filter: Value,
    /// The fields that every sync sets, except for an operator's status or prefix length.
    pub owned: Map<String, Value>,
    /// The fields that are set only when the object is created.
    pub initial: Value,
}

struct Builder<'a> {
    all: Vec<Object>,
    cluster: &'a str,
    default_site: &'a str,
}

fn slug(name: &str) -> String {
    let part = |c: char| match c {
        _ if c.is_ascii_alphanumeric() => c.to_ascii_lowercase().to_string(),
        _ if c.is_ascii() => "-".to_owned(),
        _ => format!("u{:x}", u32::from(c)),
    };
    format!("{:.100}", name.chars().map(part).collect::<String>())
}

impl Builder<'_> {
    /// Adds an object, or more owned fields to one that was added. Null fields are left alone.
    fn add(
        &mut self,
        endpoint: &'static str,
        label: &str,
        id: Option<String>,
        [filter, owned, initial]: [Value; 3],
    ) -> Value {
        let index = self
            .all
            .iter()
            .position(|own| own.endpoint == endpoint && own.filter == filter && own.id == id)
            .unwrap_or_else(|| {
                self.all.push(Object {
                    endpoint,
                    label: label.into(),
                    id,
                    filter,
                    owned: Map::new(),
                    initial,
                });
                self.all.len() - 1
            });
        self.all[index].owned.extend(
            owned
                .as_object()
                .into_iter()
                .flatten()
                .filter(|(_, value)| !value.is_null())
                .map(|(field, value)| (field.clone(), value.clone())),
        );
        json!({ "$ref": index })
    }

    fn named(&mut self, endpoint: &'static str, name: &str) -> Value {
        self.add(
            endpoint,
            name,
            None,
            [json!({ "name__ie": name }), Value::Null, json!({ "name": name, "slug": slug(name) })],
        )
    }

    fn site(&mut self, name: Option<&str>) -> Value {
        self.named("dcim/sites", name.unwrap_or(self.default_site))
    }

    fn rack(&mut self, site: &Value, name: &str, units: Option<u32>) -> Value {
        self.add(
            "dcim/racks",
            name,
            None,
            [
                json!({ "name": name, "site_id": site }),
                json!({ "u_height": units }),
                json!({ "name": name, "site": site }),
            ],
        )
    }

    fn device(&mut self, machine: &Machine, role: &str, status: Option<&str>) -> Value {
        let (site, maker) = (self.site(machine.site.as_deref()), self.named("dcim/manufacturers", "Generic"));
        let rack = machine.rack.as_deref().map(|name| self.rack(&site, name, None));
        let model = json!({ "manufacturer": maker, "model": role, "slug": slug(role), "u_height": 0 });
        let model = self.add(
            "dcim/device-types",
            role,
            None,
            [json!({ "model": role, "manufacturer_id": maker }), Value::Null, model],
        );
        let initial =
            json!({ "site": site, "role": self.named("dcim/device-roles", role), "device_type": model });
        let owned = json!({ "name": machine.name, "site": machine.site.as_ref().map(|_| &site), "rack": rack, "status": status });
        let filter = json!({ "name__ie": machine.name, "site_id": machine.site.as_ref().map(|_| &site) });
        self.add(
            DEVICES,
            &machine.name,
            Some(format!("{}:{}:{}", self.cluster, machine.role, machine.id)),
            [filter, owned, initial],
        )
    }

    fn addresses(&mut self, machine: &Machine, parent: &Value) {
        let (endpoint, field, kind) = match machine.role {
            "vm" => ("virtualization/interfaces", "virtual_machine", "virtualization.vminterface"),
            _ => ("dcim/interfaces", "device", "dcim.interface"),
        };
        for address in machine
            .addresses
            .iter()
            .filter_map(|text| text.parse::<IpAddr>().ok())
            .filter(|address| !address.is_loopback())
        {
            let filter = json!({ "name": "stead", format!("{field}_id"): parent });
            let interface = self.add(
                endpoint,
                &format!("{} stead", machine.name),
                None,
                [filter, Value::Null, json!({ "name": "stead", field: parent, "type": "virtual" })],
            );
            // Without a known length, a new address gets /32 or /128, and an existing one keeps its own.
            let known = machine
                .networks
                .iter()
                .filter(|own| own.addr() == address)
                .min_by_key(|own| own.prefix_len());
            let owned = json!({
                "address": known, "status": "active",
                "assigned_object_type": kind, "assigned_object_id": interface,
            });
            let initial = json!({ "address": IpNet::from(address) });
            self.add(
                ADDRESSES,
                &address.to_string(),
                Some(format!("{}:{}:{address}", self.cluster, machine.role)),
                [json!({ "address": address }), owned, initial],
            );
        }
    }

    /// Adds the inventory's sites, racks and circuits, and returns its devices with their roles.
    fn inventory(&mut self, lab: &Resolved) -> Vec<(Machine, &'static str)> {
        let (name_of, mut devices) =
            (|id: Option<ThingId>| id.map(|id| lab.thing(id).name.clone()), Vec::new());
        for (id, thing) in lab.ids() {
            let (name, site) = (
                &thing.name,
                if thing.kind == ThingKind::Site { Some(thing.name.clone()) } else { name_of(thing.site) },
            );
            let role = match thing.kind {
                ThingKind::Node => "server",
                ThingKind::Switch => "switch",
                ThingKind::Ups => "ups",
                ThingKind::Pdu => "pdu",
                ThingKind::Outlet => continue,
                ThingKind::Site | ThingKind::Rack | ThingKind::Circuit => "",
            };
            let place = self.site(site.as_deref());
            if let Some(rack) = lab.rack(id) {
                self.rack(&place, name, Some(rack.units));
            } else if let Some(circuit) = lab.circuit(id) {
                let panel = self.add(
                    "dcim/power-panels",
                    "main",
                    None,
                    [
                        json!({ "name": "main", "site_id": place }),
                        Value::Null,
                        json!({ "name": "main", "site": place }),
                    ],
                );
                let [voltage, amperage, percent] = [circuit.volts, circuit.amps, circuit.continuous_percent]
                    .map(|value| value.round() as u32);
                let owned = json!({ "voltage": voltage, "amperage": amperage, "max_utilization": percent });
                self.add(
                    "dcim/power-feeds",
                    name,
                    None,
                    [
                        json!({ "name": name, "site_id": place }),
                        owned,
                        json!({ "name": name, "power_panel": panel }),
                    ],
                );
            } else if !role.is_empty() {
                devices.push((
                    Machine {
                        id: name.clone(),
                        name: name.clone(),
                        role: PLANNED,
                        site,
                        rack: name_of(thing.rack),
                        ..Machine::default()
                    },
                    role,
                ));
            }
        }
        devices
    }
}

pub fn objects(
    cluster: &str,
    default_site: &str,
    machines: &[Machine],
    lab: Option<&Resolved>,
) -> Vec<Object> {
    let mut builder = Builder { all: Vec::new(), cluster, default_site };
    for (name, label, editable) in [(ID_FIELD, "Stead id", "yes"), (SYNCED_FIELD, "Last set by Stead", "no")]
    {
        let field = json!({
            "name": name, "type": "text", "label": label, "ui_editable": editable,
            "object_types": ["dcim.device", "virtualization.virtualmachine", "ipam.ipaddress"],
        });
        builder.add(CUSTOM_FIELDS, name, None, [json!({ "name": name }), Value::Null, field]);
    }
    let mut planned = lab.map(|lab| builder.inventory(lab)).unwrap_or_default();
    for machine in machines {
        let status = machine.online.map(|online| if online { "active" } else { "offline" });
        let object = if machine.role == "vm" {
            let initial =
                json!({ "name": cluster, "type": builder.named("virtualization/cluster-types", "Stead") });
            let group = builder.add(
                "virtualization/clusters",
                cluster,
                None,
                [json!({ "name": cluster }), Value::Null, initial],
            );
            let fields = [
                json!({ "name": machine.name, "cluster_id": group }),
                json!({ "name": machine.name, "cluster": group, "status": status }),
                json!({}),
            ];
            builder.add(VMS, &machine.name, Some(format!("{cluster}:vm:{}", machine.id)), fields)
        } else {
            // The inventory supplies the place of a member that has none.
            let plan = planned
                .iter()
                .position(|(own, _)| own.name == machine.name)
                .map(|index| planned.remove(index).0)
                .unwrap_or_default();
            let placed = Machine {
                site: machine.site.clone().or(plan.site),
                rack: machine.rack.clone().or(plan.rack),
                ..machine.clone()
            };
            builder.device(&placed, "server", status)
        };
        builder.addresses(machine, &object);
    }
    for (machine, role) in &planned {
        builder.device(machine, role, None);
    }
    builder.all
}
