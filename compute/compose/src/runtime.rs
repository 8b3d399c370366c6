//! The devices and runtime options of a service.

use crate::document::{Document, Item, Result};
use std::collections::{BTreeMap, BTreeSet};
use stead_workload::units::{parse_bytes, parse_millis};
use stead_workload::{Options, Task, is_device_id};

/// Valid keys without an effect here. They are reported, but never as a misspelling of a similar key.
const IGNORED: &str = "annotations attach blkio_config cgroup cgroup_parent cpu_count cpu_percent cpu_period cpu_quota \
    cpu_rt_period cpu_rt_runtime cpu_shares credential_spec develop device_cgroup_rules isolation label_file logging \
    mem_swappiness memswap_limit oom_kill_disable oom_score_adj pid post_start pre_stop stdin_open tty userns_mode";
const MAX_GPUS: u32 = 64;
const MAX_CORE: u32 = 8191;
const MIN_LAYER_BYTES: u64 = 16 << 20;

pub fn configure(service: &Item<'_>, options: &mut Options) -> Result<()> {
    options.init = service.get("init").flag()?;
    options.group_add = service.get("group_add").texts()?;
    options.cpuset = service.get("cpuset").parse(cpuset)?.filter(|list| !list.is_empty());
    options.layer_bytes = service.section("storage_opt")?.get("size").parse(layer_size)?;
    let start_interval = service.section("healthcheck")?.get("start_interval");
    options.health_start_interval_millis = start_interval.parse(parse_millis)?;
    options.cdi_devices = cdi_devices(service)?;
    for item in service.get("security_opt").items() {
        match item.required()?.replace('=', ":").as_str() {
            "no-new-privileges" | "no-new-privileges:true" => options.no_new_privileges = true,
            // Containers have no SELinux label or AppArmor profile.
            "no-new-privileges:false" | "label:disable" | "apparmor:unconfined" => {}
            _ => item.warn("not supported"),
        }
    }
    let defaults: [(&str, &[&str]); 3] = [
        ("ipc", &["private", "shareable"]),
        ("pull_policy", &["always", "build"]),
        ("runtime", &["runc", "crun", "nvidia"]),
    ];
    let ignored = IGNORED.split_whitespace().map(|key| (key, &[][..]));
    for (key, accepted) in ignored.chain(defaults) {
        // Reading a missing key would make similar ones look misspelled.
        if let Some(item) = service.value.get(key).map(|_| service.get(key))
            && !accepted.iter().any(|value| item.value == value)
        {
            item.warn("not supported");
        }
    }
    Ok(())
}

fn layer_size(text: &str) -> Result<u64> {
    match parse_bytes(text)? {
        ..MIN_LAYER_BYTES => Err("the size must be at least 16 MiB".into()),
        bytes => Ok(bytes),
    }
}

fn cpuset(text: &str) -> Result<String> {
    let is_range = |range: &str| {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        matches!((first.parse::<u32>(), last.parse()), (Ok(first), Ok(last @ ..=MAX_CORE)) if first <= last)
    };
    let list = text.replace(' ', "");
    match list.split_terminator(',').all(is_range) {
        true => Ok(list),
        false => Err("expected a list of cores such as 0-2,5".into()),
    }
}

/// The `VENDOR/CLASS=NAME` of an entry of `devices`.
fn cdi_name(item: &Item<'_>) -> Option<String> {
    let name = item.value.as_str().or(item.value["source"].as_str())?;
    let is_plain = |text: &str, others: &str| {
        (1..=128).contains(&text.len())
            && text.chars().all(|c| c.is_ascii_alphanumeric() || others.contains(c))
    };
    let (kind, device) = name.split_once('=')?;
    let (vendor, class) = kind.split_once('/')?;
    (is_plain(vendor, "._-") && is_plain(class, "._-") && is_plain(device, "._-:")).then(|| name.to_owned())
}

/// The devices of an entry of `gpus` or `deploy.resources.reservations.devices`.
fn reservation(item: &Item<'_>) -> Result<Vec<String>> {
    let (driver, capabilities) = (item.get("driver").text()?, item.get("capabilities").texts()?);
    let count = if item.value.is_object() { item.get("count") } else { item.clone() };
    let ids = item.get("device_ids").items();
    let kind = match driver.as_deref().unwrap_or_default() {
        "cdi" => {
            let name =
                |id: &Item<'_>| cdi_name(id).map_or_else(|| id.error("expected VENDOR/CLASS=NAME"), Ok);
            return ids.iter().map(name).collect();
        }
        "nvidia" => "nvidia.com/gpu",
        "amd" => "amd.com/gpu",
        "" if capabilities.is_empty() || capabilities.iter().any(|name| name == "gpu") => "gpu",
        _ => return item.error("expected the capability gpu, or the driver nvidia, amd or cdi"),
    };
    let names = match count.text()?.as_deref() {
        Some(_) if !ids.is_empty() => return item.error("set either count or device_ids"),
        None if !ids.is_empty() => ids.iter().map(Item::required).collect::<Result<_>>()?,
        None | Some("all" | "-1") => vec!["all".into()],
        Some(number) => match number.parse() {
            Ok(number @ ..=MAX_GPUS) => (0..number).map(|index| index.to_string()).collect(),
            _ => return count.error(format!("expected all, or a number up to {MAX_GPUS}")),
        },
    };
    Ok(names.iter().map(|name| format!("{kind}={name}")).collect())
}

fn cdi_devices(service: &Item<'_>) -> Result<BTreeSet<String>> {
    let mut names = BTreeSet::from_iter(service.get("devices").items().iter().filter_map(cdi_name));
    let reserved = service.section("deploy")?.section("resources")?.section("reservations")?;
    for item in [service.get("gpus").items(), reserved.get("devices").items()].concat() {
        names.extend(reservation(&item)?);
    }
    if names.is_empty() && service.value["runtime"] == "nvidia" {
        let variable = service.get("environment").pairs()?.remove("NVIDIA_VISIBLE_DEVICES").flatten();
        let visible = variable.as_deref().unwrap_or("all").split(',').map(str::trim);
        let visible = visible.filter(|name| !["", "none", "void"].contains(name));
        names.extend(
            visible.map(|name| format!("nvidia.com/gpu={}", name.trim_start_matches("nvidia.com/gpu="))),
        );
    }
    Ok(names)
}

/// The container path and the source of an entry of `devices`. Only the long syntax allows colons in a path.
fn device(item: &Item<'_>) -> Result<(String, String)> {
    let mut parts = match item.value.is_object() {
        true => {
            let optional = [item.get("target").text()?, item.get("permissions").text()?];
            let optional = optional.into_iter().flatten();
            Vec::from_iter([item.get("source").required()?].into_iter().chain(optional))
        }
        false => item.required()?.split(':').map(str::to_owned).collect(),
    };
    parts.retain(|part| !part.is_empty());
    let has_three = parts.len() == 3;
    let permissions = parts.pop_if(|part| has_three || part.chars().all(|c| "rwmo".contains(c)));
    if permissions.is_some_and(|permissions| !permissions.contains('w')) {
        item.warn("device permissions are not supported, so it is writable");
    }
    let is_name = |part: &String| part.starts_with('/') || is_device_id(part);
    match &parts[..] {
        [source] if is_name(source) => Ok((source.clone(), source.clone())),
        [source, target] if is_name(source) && is_name(target) => Ok((target.clone(), source.clone())),
        _ => item.error(
            "expected HOST_PATH[:CONTAINER_PATH], DEVICE_ID[:CONTAINER_PATH], or VENDOR/CLASS=NAME; \
             for a path with a colon, use `source` and `target`",
        ),
    }
}

pub fn devices(service: &Item<'_>) -> Result<BTreeMap<String, String>> {
    let mut devices = BTreeMap::new();
    for item in service.get("devices").items() {
        if cdi_name(&item).is_some() {
            continue;
        }
        let (target, source) = device(&item)?;
        let earlier = devices.insert(target, source.clone());
        if let Some(earlier) = earlier.filter(|earlier| *earlier != source) {
            item.warn(&format!("it replaces {earlier}, which has the same path in the container"));
        }
    }
    Ok(devices)
}

/// Gives a task the devices that a service with these `devices` and `gpus` would get.
///
/// A command line has no warnings, so an entry that would get one is an error.
pub fn add_devices(entries: &[String], gpus: Option<&str>, task: &mut Task) -> Result<()> {
    let document = Document::from_value(serde_json::json!({ "devices": entries, "gpus": gpus }));
    task.devices = devices(&document.root())?;
    task.options.cdi_devices = cdi_devices(&document.root())?;
    document.warnings().into_iter().next().map_or(Ok(()), Err)
}
