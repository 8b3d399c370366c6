//! Translates Docker's record of a container into the keys of a Compose service.
//!
//! The Compose parser then checks them like any other service. A field that Docker has not written yields no key,
//! so the files decide it. A null value removes the key.

use super::host::{Container, Host};
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use stead_module::Failure;

/// The keys whose values `hostconfig.json` has in a form that Compose accepts.
const HOST_KEYS: [(&str, &str); 14] = [
    ("cap_add", "CapAdd"),
    ("cap_drop", "CapDrop"),
    ("cpuset", "CpusetCpus"),
    ("dns", "Dns"),
    ("dns_search", "DnsSearch"),
    ("extra_hosts", "ExtraHosts"),
    ("group_add", "GroupAdd"),
    ("init", "Init"),
    ("mem_limit", "Memory"),
    ("mem_reservation", "MemoryReservation"),
    ("privileged", "Privileged"),
    ("read_only", "ReadonlyRootfs"),
    ("security_opt", "SecurityOpt"),
    ("sysctls", "Sysctls"),
];
const HEALTH_KEYS: [(&str, &str); 6] = [
    ("test", "Test"),
    ("retries", "Retries"),
    ("interval", "Interval"),
    ("timeout", "Timeout"),
    ("start_period", "StartPeriod"),
    ("start_interval", "StartInterval"),
];
const DEFAULT_SHM_BYTES: u64 = 64 << 20;
const SHORT_ID_LENGTH: usize = 12;

pub type Keys = BTreeMap<&'static str, Value>;

pub struct Record<'a> {
    pub container: &'a Container,
    pub host_config: Value,
    /// The image's defaults, unless the image is missing.
    pub image: Option<Value>,
}

/// Docker writes an unset field as the zero value of its type.
fn unless_zero(value: &Value) -> Value {
    let is_zero = [json!(""), json!(0), json!(false), json!([])].contains(value);
    if is_zero { Value::Null } else { value.clone() }
}

pub fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

pub fn entries(mapping: &Value) -> impl Iterator<Item = (&String, &Value)> {
    mapping.as_object().into_iter().flatten()
}

pub fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn restart(policy: &Value) -> Value {
    match (text(&policy["Name"]), policy["MaximumRetryCount"].as_u64()) {
        ("on-failure", Some(limit @ 1..)) => format!("on-failure:{limit}").into(),
        _ => unless_zero(&policy["Name"]),
    }
}

fn device(device: &Value) -> Value {
    json!({
        "source": device["PathOnHost"],
        "target": device["PathInContainer"],
        "permissions": device["CgroupPermissions"],
    })
}

fn gpu(request: &Value) -> Value {
    json!({
        "driver": request["Driver"],
        "count": request["Count"].as_u64().filter(|count| *count > 0),
        "device_ids": request["DeviceIDs"],
        "capabilities": Vec::from_iter(items(&request["Capabilities"]).flat_map(items)),
    })
}

fn ulimit(limit: &Value) -> (String, Value) {
    (text(&limit["Name"]).to_owned(), json!({ "soft": limit["Soft"], "hard": limit["Hard"] }))
}

impl<'a> Record<'a> {
    pub fn read(host: &Host, container: &'a Container) -> Result<Self, Failure> {
        Ok(Self {
            container,
            host_config: host.host_config(container)?,
            image: host.image_config(container)?,
        })
    }

    /// Returns the recorded keys of a service, which the files define as `declared`.
    pub fn keys(&self, declared: &Value) -> Keys {
        let mut keys = self.process(declared);
        keys.extend(self.resources(declared));
        keys.extend(self.health_check(&declared["healthcheck"]).map(|check| ("healthcheck", check)));
        keys
    }

    /// Returns a field of the container's settings, unless it only repeats a default of the image.
    ///
    /// A default must not become a setting of the app, where it would outlive its image.
    fn own(&self, pointer: &str, is_declared: bool) -> Option<&Value> {
        let value = self.container.config.pointer(pointer)?;
        let differs =
            |image: &Value| image.pointer(pointer).map(unless_zero).unwrap_or_default() != unless_zero(value);
        (is_declared || self.image.as_ref().is_some_and(differs)).then_some(value)
    }

    fn process(&self, declared: &Value) -> Keys {
        let config = &self.container.config;
        let own = |key: &str, pointer: &str| self.own(pointer, !declared[key].is_null());
        let mut keys = Keys::new();

        for (key, pointer) in
            [("user", "/User"), ("working_dir", "/WorkingDir"), ("stop_signal", "/StopSignal")]
        {
            keys.extend(own(key, pointer).map(|value| (key, unless_zero(value))));
        }

        // An entrypoint also replaces the image's command, so both are taken together.
        if let Some(entrypoint) = own("entrypoint", "/Entrypoint") {
            keys.insert("entrypoint", items(entrypoint).cloned().collect());
            keys.insert("command", config["Cmd"].clone());
        } else if let Some(command) = own("command", "/Cmd").filter(|command| command.is_array()) {
            keys.insert("command", command.clone());
        }

        // Without a name of its own, a container has its id, or the name of the namespace that it joins.
        let mode = text(&self.host_config["NetworkMode"]);
        let is_shared =
            mode == "host" || mode.starts_with("container:") || self.host_config["UTSMode"] == "host";
        if let Some(name) = config["Hostname"].as_str().filter(|_| !is_shared) {
            let is_id = name.len() == SHORT_ID_LENGTH && hex::decode(name).is_ok();
            keys.insert("hostname", if is_id { Value::Null } else { unless_zero(&config["Hostname"]) });
        }

        if let Some(seconds) = config["StopTimeout"].as_u64() {
            keys.insert("stop_grace_period", format!("{seconds}s").into());
        }
        keys
    }

    fn health_check(&self, declared: &Value) -> Option<Value> {
        self.container.config["Healthcheck"].as_object()?;

        let mut check = Map::new();
        for (key, field) in HEALTH_KEYS {
            let is_declared = !declared[key].is_null() || (key == "test" && !declared["disable"].is_null());
            let Some(value) = self.own(&format!("/Healthcheck/{field}"), is_declared) else {
                continue;
            };
            let nanos = value.as_u64().filter(|_| key != "retries");
            let duration = nanos.map(|nanos| Value::from(format!("{}ms", nanos / 1_000_000)));
            check.insert(key.to_owned(), duration.unwrap_or_else(|| value.clone()));
        }
        Some(if check.is_empty() { Value::Null } else { check.into() })
    }

    fn resources(&self, declared: &Value) -> Keys {
        let mut keys = Keys::new();
        let mut add = |key: &'static str, field: &str, convert: &dyn Fn(&Value) -> Value| {
            keys.extend(self.host_config.get(field).map(|value| (key, convert(value))));
        };

        for (key, field) in HOST_KEYS {
            add(key, field, &unless_zero);
        }
        add("restart", "RestartPolicy", &restart);
        add("cpus", "NanoCpus", &|nanos| json!(nanos.as_f64().map(|nanos| nanos / 1e9)));
        add("devices", "Devices", &|list| items(list).map(device).collect());
        add("gpus", "DeviceRequests", &|list| items(list).map(gpu).collect());
        add("ulimits", "Ulimits", &|list| Value::Object(items(list).map(ulimit).collect()));
        add("tmpfs", "Tmpfs", &|mounts| {
            entries(mounts).map(|(target, options)| format!("{target}:{}", text(options))).collect()
        });

        // Docker writes these defaults whether or not the files ask for them.
        if let Some(limit @ 1..) = self.host_config["PidsLimit"].as_u64() {
            keys.insert("pids_limit", limit.into());
        }
        if let Some(bytes @ 1..) = self.host_config["ShmSize"].as_u64()
            && (bytes != DEFAULT_SHM_BYTES || !declared["shm_size"].is_null())
        {
            keys.insert("shm_size", bytes.into());
        }
        keys
    }
}
