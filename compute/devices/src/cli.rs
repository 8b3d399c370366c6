//! `stead device`.

use crate::api::{DeviceHolder, DeviceList, ListedDevice, MissingDevice};
use clap::Subcommand;
use stead_cli::client::{Needs, Url, find};
use stead_cli::{Global, output};
use stead_module::{Failure, failure};
use stead_workload::RAW_USB;

#[derive(Subcommand)]
pub enum Command {
    /// List the USB, serial, GPU and audio devices of all nodes
    #[command(subcommand, after_help = "Example:\n  stead device list")]
    Device(Action),
}

#[derive(Subcommand)]
pub enum Action {
    /// List devices by stable id, with their node and holder
    #[command(after_help = "Examples:
  stead device list
  stead device list --json

Use an id in a Compose file, as in `devices: [\"ID:/dev/ttyUSB0\"]`, or with
the --usb option of a virtual machine.")]
    List,
}

pub async fn run(global: &Global, Command::Device(Action::List): Command) -> Result<u8, Failure> {
    let client = find(global, Needs::Node).await?;
    output::report(global, client.get(Url::new("/api/v1/devices")).await?, print);
    Ok(failure::OK)
}

fn describe(holder: &DeviceHolder) -> String {
    let node = String::from_iter(holder.node.iter().map(|node| format!(" on {node}")));
    format!("{} {}{node}", holder.kind, holder.name)
}

fn row(device: ListedDevice) -> Vec<String> {
    let file = device.files.iter().min_by_key(|file| file.starts_with(RAW_USB));
    let unheld = if device.shared { "shared" } else { "-" };
    vec![
        device.id,
        device.kind.to_string(),
        device.node,
        file.map_or("-", String::as_str).to_owned(),
        device.holder.as_ref().map_or_else(|| unheld.to_owned(), describe),
        device.description,
    ]
}

fn print(list: DeviceList) {
    let missing = |MissingDevice { id, holder }| {
        let cells = [id.as_str(), "-", "missing", "-", &describe(&holder), ""];
        Vec::from(cells.map(str::to_owned))
    };
    output::table(
        &["ID", "Kind", "Node", "File", "Holder", "Description"],
        "No devices.",
        list.devices.into_iter().map(row).chain(list.missing.into_iter().map(missing)),
    );
    for node in list.unavailable_nodes {
        output::notice(format_args!("Node {node} did not report its devices."));
    }
    for problem in list.usbip_problems {
        output::notice(format_args!("USB/IP is unavailable: {problem}."));
    }
}
