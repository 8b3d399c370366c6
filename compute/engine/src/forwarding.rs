//! IPv4 forwarding for Stead's own interfaces, without turning the machine into a router.
//!
//! The kernel forwards a packet if the interface that received it has `forwarding` set. Stead sets that on each
//! interface, behind a filter, and never changes `ip_forward`. That switch therefore still shows whether anyone else
//! wants a router, and Docker adds its own filter as usual. All state is in the kernel, so it survives a restart.

use crate::programs::{command, output};
use crate::{context, if_present, ignore_missing, try_list};
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;
use std::{fs, io};
use tokio::sync::Mutex;
use tokio::time::Instant;

/// The prefix of the host's end of each instance's interface.
pub const LINK_PREFIX: &str = "stv";
/// The prefix of the overlay's and the VPN's tunnels.
const TUNNEL_PREFIX: &str = "stead";

const SETTINGS: &str = "/proc/sys/net/ipv4/conf";
const DELETE_FILTER: &str = "table ip stead-forward\ndelete table ip stead-forward\n";
/// Reloading the host's firewall can delete the filter.
const RELOAD_INTERVAL: Duration = Duration::from_secs(10);

const OFF: i32 = 0;
/// The kernel treats every value but 0 as on. Other programs write 1, so this value marks Stead's changes.
const ON_FOR_STEAD: i32 = 2;

/// The filter that was last loaded, and when. The lock serializes the updates of the overlay and the VPN.
static LOADED: Mutex<Option<(String, Instant)>> = Mutex::const_new(None);

/// The value of `forwarding` by interface. `all` is the same setting as `ip_forward`.
type Settings = BTreeMap<String, i32>;

#[derive(Debug, Default, PartialEq)]
struct Plan<'a> {
    enable: Vec<&'a str>,
    disable: Vec<&'a str>,
    /// The interfaces that may forward only to Stead's own.
    filtered: Vec<&'a str>,
}

fn is_own(interface: &str) -> bool {
    interface.starts_with(LINK_PREFIX) || interface.starts_with(TUNNEL_PREFIX)
}

fn plan(settings: &Settings) -> Plan<'_> {
    let is_router = settings.get("all").is_some_and(|value| *value != OFF);
    let is_needed = settings.keys().any(|name| is_own(name));

    let mut plan = Plan::default();
    for (name, &value) in settings {
        let name = name.as_str();
        // The filter could not name an interface with these characters, so it gets no forwarding.
        if ["all", "default", "lo"].contains(&name) || name.contains(['"', '*', '\\']) {
            continue;
        }

        if is_own(name) {
            plan.enable.extend((value == OFF).then_some(name));
        } else if is_router {
            continue;
        } else if !is_needed {
            plan.disable.extend((value == ON_FOR_STEAD).then_some(name));
        } else if [OFF, ON_FOR_STEAD].contains(&value) {
            plan.filtered.push(name);
            plan.enable.extend((value == OFF).then_some(name));
        }
    }
    plan
}

/// A script that replaces the filter atomically. The overlay's and the VPN's tables check what it lets through.
fn filter(interfaces: &[&str]) -> String {
    if interfaces.is_empty() {
        return DELETE_FILTER.to_owned();
    }

    let names = Vec::from_iter(interfaces.iter().map(|name| format!("\"{name}\""))).join(", ");
    // With `br_netfilter`, the frames that a bridge switches pass this hook too, such as those of virtual machines.
    let switched =
        Vec::from_iter(interfaces.iter().map(|name| format!("\"{name}\" . \"{name}\""))).join(", ");
    format!(
        r#"{DELETE_FILTER}table ip stead-forward {{
chain forward {{ type filter hook forward priority -10
iifname != {{ {names} }} accept
oifname "{LINK_PREFIX}*" accept
oifname "{TUNNEL_PREFIX}*" accept
meta iifkind "bridge" iifname . oifname {{ {switched} }} accept
drop
}}
}}
"#
    )
}

fn read_settings() -> io::Result<Settings> {
    let mut settings = Settings::new();
    for name in try_list(Path::new(SETTINGS))? {
        // An interface can disappear at any time.
        if let Some(text) = if_present(fs::read_to_string(format!("{SETTINGS}/{name}/forwarding")))? {
            settings.insert(name, text.trim().parse().map_err(io::Error::other)?);
        }
    }
    Ok(settings)
}

fn set(interface: &str, value: i32) -> io::Result<()> {
    let path = format!("{SETTINGS}/{interface}/forwarding");
    ignore_missing(fs::write(&path, value.to_string())).map_err(context(path))
}

/// Forwards the traffic of Stead's interfaces, or undoes all changes if there are none. Call it after adding or
/// deleting one, and regularly, to follow the machine's own interfaces and settings.
pub async fn update() -> io::Result<()> {
    let mut loaded = LOADED.lock().await;
    let settings = read_settings()?;
    let plan = plan(&settings);
    let script = filter(&plan.filtered);

    // In this order, no interface ever forwards without the filter.
    for interface in &plan.disable {
        set(interface, OFF)?;
    }

    let is_loaded = loaded.as_ref().is_some_and(|(old, since)| {
        *old == script && (plan.filtered.is_empty() || since.elapsed() < RELOAD_INTERVAL)
    });
    if !is_loaded || plan.enable.iter().any(|interface| !is_own(interface)) {
        output(&mut command("nft", ["-f", "-"]), &script).await?;
        *loaded = Some((script, Instant::now()));
    }

    for interface in &plan.enable {
        set(interface, ON_FOR_STEAD)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(values: &[(&str, i32)]) -> Settings {
        values.iter().map(|(name, value)| ((*name).to_owned(), *value)).collect()
    }

    #[test]
    fn only_interfaces_that_stead_enables_are_filtered() {
        let found = settings(&[("all", 0), ("eth0", 0), ("eth1", 2), ("wg0", 1), ("a\"b", 0), ("stv1", 0)]);
        let expected = Plan { enable: vec!["eth0", "stv1"], disable: vec![], filtered: vec!["eth0", "eth1"] };
        assert_eq!(plan(&found), expected);
    }

    #[test]
    fn a_router_keeps_its_settings() {
        let found = settings(&[("all", 1), ("eth0", 1), ("eth1", 0), ("steadvpn1", 0)]);
        assert_eq!(plan(&found), Plan { enable: vec!["steadvpn1"], ..Plan::default() });
    }

    #[test]
    fn forwarding_ends_with_the_last_own_interface() {
        let found = settings(&[("all", 0), ("eth0", 2), ("eth1", 0), ("wg0", 1)]);
        assert_eq!(plan(&found), Plan { disable: vec!["eth0"], ..Plan::default() });
    }
}
