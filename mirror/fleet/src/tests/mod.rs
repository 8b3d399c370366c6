//! Tests of the public interface. tests/cluster/mirror/test_mirror_fleet.py covers import and registration.

mod file;
mod import;
mod mqtt;
mod parsers;
mod routing;

const FLEET: &str = r#"[project.epel]
upstream = "rsync://hub.test/epel"
size = "300 GB"
subtrees = { "9" = "100 GB" }
variant.amd64 = { exclude = "aarch64/", size = "120 GB" }

[node.ams]
hostname = "ams.test"
disk = "1 TB"
egress = "1 Gbps"
prefixes = ["192.0.2.0/24"]
location = { country = "NL", latitude = 52.4, longitude = 4.9 }
network = { addresses = "203.0.113.0/31", gateway = "203.0.113.1" }

[node.fra]
hostname = "fra.test"
egress = "3 Gbit/s"
projects = ["epel:amd64"]
location = { country = "DE", latitude = 50.1, longitude = 8.7 }

[node.sjc]
hostname = "sjc.test"
asn = 64500
prefixes = "192.0.2.128/25"
projects = ["epel/9"]
location = { country = "US", latitude = 37, longitude = -122 }
"#;

fn fleet() -> crate::Fleet {
    crate::Fleet::parse(FLEET).unwrap().0
}
