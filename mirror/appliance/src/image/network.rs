//! Generates the configuration of systemd-networkd.

use stead_mirror_fleet::Network;
use stead_mirror_fleet::options::Bond;

/// Not `bond0`, which the kernel module may create first, with another mode.
const BOND_NAME: &str = "uplink";

/// The names and contents of the files in `/etc/systemd/network`.
pub fn files(network: &Network, bond: Option<&Bond>) -> Vec<(String, String)> {
    let selector = match (bond, &network.interface) {
        (Some(_), _) => format!("Name={BOND_NAME}"),
        (None, Some(interface)) => select(interface, "MACAddress"),
        (None, None) => "Type=ether".into(),
    };
    let mut files = vec![("50-stead.network".into(), addresses(network, &selector))];
    if let Some(bond) = bond {
        files.push(("40-stead-bond.netdev".into(), netdev(bond)));
        for (index, port) in bond.ports.iter().enumerate() {
            // A bond overwrites the current address of its ports.
            let selector = select(port, "PermanentMACAddress");
            let unit = format!("[Match]\n{selector}\n\n[Network]\nBond={BOND_NAME}\n");
            files.push((format!("40-stead-port{index}.network"), unit));
        }
    }
    files
}

fn select(interface: &str, address_key: &str) -> String {
    match interface.matches(':').count() {
        5 => format!("{address_key}={interface}"),
        _ => format!("Name={interface}"),
    }
}

fn netdev(Bond { mode, .. }: &Bond) -> String {
    // Hashing the TCP ports spreads the connections of one client over all links.
    let tuning = match mode.as_str() {
        "802.3ad" => "TransmitHashPolicy=layer3+4\nLACPTransmitRate=fast\n",
        "balance-xor" => "TransmitHashPolicy=layer3+4\n",
        _ => "",
    };
    format!("[NetDev]\nName={BOND_NAME}\nKind=bond\n\n[Bond]\nMode={mode}\nMIIMonitorSec=100ms\n{tuning}")
}

fn addresses(network: &Network, selector: &str) -> String {
    // Upstreams allow mirrors by address, so a static node must not acquire another one.
    let mode = if network.addresses.is_empty() { "DHCP=yes" } else { "IPv6AcceptRA=no" };
    let mut unit = format!("[Match]\n{selector}\n\n[Network]\n{mode}\n");
    unit.extend(network.addresses.iter().map(|address| format!("Address={address}\n")));
    unit.extend(network.dns.iter().map(|server| format!("DNS={server}\n")));
    unit.extend(
        network.gateways.iter().map(|gateway| format!("\n[Route]\nGateway={gateway}\nGatewayOnLink=yes\n")),
    );
    unit
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn static_addresses_replace_dhcp() {
        let network_unit = |network: &Network| files(network, None).remove(0).1;
        assert!(network_unit(&Network::default()).ends_with("Type=ether\n\n[Network]\nDHCP=yes\n"));
        let network = Network {
            addresses: vec!["192.0.2.1/31".parse().unwrap()],
            interface: Some("02:00:00:00:00:01".into()),
            ..Network::default()
        };
        assert_eq!(
            network_unit(&network),
            "[Match]\nMACAddress=02:00:00:00:00:01\n\n[Network]\nIPv6AcceptRA=no\nAddress=192.0.2.1/31\n"
        );
    }
}
