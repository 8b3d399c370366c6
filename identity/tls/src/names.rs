//! The names and addresses of a node, and their division into certificates.

use crate::constraints::Constraints;
use crate::settings::{Settings, canonical_names, wildcards};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::net::IpAddr;
use stead_module::addresses::primary_address;
use stead_module::{ConsoleSettings, Failure, Host};

/// Provided by a module that announces host names of this node, which its certificate must then have.
#[derive(Default)]
pub struct AnnouncedNames(pub Mutex<Vec<String>>);

pub(crate) struct Names {
    /// The CA is extended for these.
    pub required: Vec<String>,
    /// These are included if the CA permits them.
    optional: Vec<String>,
}

impl Names {
    pub fn current(host: &Host) -> Result<Self, Failure> {
        let registry = host.registry();
        let mut required = host.settings::<Settings>()?.names;
        if let Some(name) = registry.cluster_name() {
            required.extend(wildcards(&name));
            required.push(name);
        }
        required.extend(console_host(host));
        required.extend(["localhost", "*.s3.localhost", "127.0.0.1", "::1"].map(str::to_owned));
        let hostname = rustix::system::uname().nodename().to_string_lossy().into_owned();
        required.push(format!("{hostname}.local"));
        for announced in registry.services::<AnnouncedNames>() {
            required.extend(announced.0.lock().clone());
        }
        // A sandbox may hide the interfaces; `--listen` and `tls.names` still apply.
        let interfaces = if_addrs::get_if_addrs().unwrap_or_default();
        // Public IPv6 addresses change daily in many homes.
        let (ipv4, ipv6): (Vec<_>, Vec<_>) = interfaces.iter().map(|one| one.ip()).partition(IpAddr::is_ipv4);
        let printed = host.listen_base().map(|base| base.ip()).into_iter();
        let addresses = printed.chain(primary_address()).chain(ipv4);
        required.extend(addresses.filter(|ip| !ip.is_unspecified()).map(|ip| ip.to_string()));
        let mut optional = Vec::from_iter(ipv6.iter().map(IpAddr::to_string));
        // As a constraint, a host name such as `cloud` would permit a whole top-level domain.
        match hostname.contains('.') {
            true => required.push(hostname),
            false => optional.push(hostname),
        }
        Ok(Self { required: canonical_names(&required), optional: canonical_names(&optional) })
    }

    /// The names of each certificate. The first has the addresses, and is the default.
    ///
    /// A client rejects a certificate if its copy of the CA does not permit all of its names. Each public domain has
    /// its own certificate, so that adding one does not affect the devices that trust an earlier copy.
    pub fn certificates(&self, constraints: Option<&Constraints>) -> Vec<Vec<String>> {
        let mut all = canonical_names(&[&self.required[..], &self.optional].concat());
        let Some(constraints) = constraints else {
            return vec![all];
        };
        all.retain(|name| constraints.permits(name));
        let private = Constraints::private();
        let is_address = |name: &String| name.parse::<IpAddr>().is_ok();
        let (default, public): (Vec<_>, Vec<_>) =
            all.into_iter().partition(|name| is_address(name) || private.permits(name));
        let mut by_domain = BTreeMap::<String, Vec<String>>::new();
        for name in public {
            let domain = name.trim_start_matches("*.").to_owned();
            by_domain.entry(domain).or_default().push(name);
        }
        // A public address is a later addition too, so the private names are then repeated without it.
        let has_public_address = default.iter().any(|name| !private.permits(name));
        let private_names = default.iter().filter(|name| !is_address(name)).cloned().collect();
        [default]
            .into_iter()
            .chain(has_public_address.then_some(private_names))
            .chain(by_domain.into_values())
            .collect()
    }
}

/// The host in `web.url`. A program without the console has no such setting.
fn console_host(host: &Host) -> Option<String> {
    let url = host.settings::<ConsoleSettings>().ok()?.url?;
    let url = url.parse::<http::Uri>().ok()?;
    Some(url.host()?.trim_matches(['[', ']']).to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn later_names_stay_out_of_the_certificates_of_earlier_ones() {
        let list = |text: &str| Vec::from_iter(text.split(' ').map(str::to_owned));
        let names = Names {
            required: list("*.a.org a.org b.org stead.local 10.0.0.1 203.0.113.7"),
            optional: list("cloud fd00::1 2001:db8::1"),
        };
        assert_eq!(names.certificates(None)[0].len(), 9);
        let mut constraints = Constraints::private();
        assert_eq!(names.certificates(Some(&constraints)), [list("10.0.0.1 fd00::1 stead.local")]);
        names.required.iter().for_each(|name| constraints.add(name));
        let expected = ["10.0.0.1 203.0.113.7 fd00::1 stead.local", "stead.local", "*.a.org a.org", "b.org"];
        assert_eq!(names.certificates(Some(&constraints)), expected.map(list));
    }
}
