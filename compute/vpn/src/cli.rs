//! `stead vpn`.

use crate::api::{NewVpnDevice, VpnDevice, VpnDeviceList, VpnDeviceOptions};
use crate::devices::Status;
use clap::Subcommand;
use http::Method;
use std::io::Write;
use stead_cli::Global;
use stead_cli::client::{Needs, Url, find};
use stead_cli::output::{self, count, moment, size};
use stead_module::{Failure, failure};

/// The light border that scanners need around a QR code, in modules.
const QUIET_ZONE: usize = 4;

#[derive(Subcommand)]
pub enum Command {
    /// Manage devices with remote access (needs --enable vpn)
    #[command(after_help = "Examples:\n  stead vpn add phone --user ana\n  stead vpn list")]
    Vpn {
        /// The user who owns the device [default: you]
        #[arg(long, global = true, value_name = "NAME")]
        user: Option<String>,
        #[command(subcommand)]
        action: Action,
    },
}

#[derive(Subcommand)]
pub enum Action {
    /// Add a device, and print its WireGuard configuration once
    #[command(after_help = "Examples:
  stead vpn add phone --user ana
  stead vpn add laptop > home.conf
  stead vpn add router --public-key \"$(wg pubkey < private.key)\"

A terminal also shows a QR code for the WireGuard app.")]
    Add {
        /// A name for the device
        device: String,
        /// Use a key that the device has generated
        #[arg(long, value_name = "KEY")]
        public_key: Option<String>,
    },
    /// List devices, with their last handshake and traffic
    #[command(after_help = "Example:\n  stead vpn list\n\nAdministrators see the devices of all users.")]
    List,
    /// Remove a device, and end its connections
    #[command(visible_alias = "rm", after_help = "Example:\n  stead vpn remove phone --user ana")]
    Remove {
        /// The device
        device: String,
    },
}

pub async fn run(global: &Global, Command::Vpn { user, action }: Command) -> Result<u8, Failure> {
    let client = find(global, Needs::Node).await?;
    let (devices, user) = (Url::new("/api/v1/vpn/devices"), user.as_deref());
    match action {
        Action::Add { device, public_key } => {
            let url = devices.segment(&device).maybe("user", user);
            let added = client.post(url, &VpnDeviceOptions { public_key }).await?;
            output::report(global, added, print_added);
        }
        Action::List => output::report(global, client.get(devices.maybe("user", user)).await?, print_list),
        Action::Remove { device } => {
            let url = devices.segment(&device).maybe("user", user);
            client.call(Method::DELETE, url).await?;
            let removed = std::collections::BTreeMap::from([("removed", &device)]);
            output::report(global, removed, |_| output::line(format_args!("Removed device {device}.")));
        }
    }
    Ok(failure::OK)
}

fn print_added(added: NewVpnDevice) {
    output::print(&added.config);
    if let Some(rows) = added.qr.filter(|_| output::is_terminal()) {
        // `output` would escape the colors. The configuration is already printed if this write fails.
        let _ = writeln!(std::io::stdout(), "\n{}", draw(&rows));
        output::line("Scan the code with the WireGuard app. The private key is not shown again.");
    }
}

/// Draws two rows of modules per line, black on white whatever the terminal's colors are.
fn draw(rows: &[String]) -> String {
    let is_dark = |x: usize, y: usize| {
        let module = || rows.get(y.checked_sub(QUIET_ZONE)?)?.as_bytes().get(x.checked_sub(QUIET_ZONE)?);
        module() == Some(&b'1')
    };
    let (width, mut text) = (rows.len() + 2 * QUIET_ZONE, String::new());
    for y in (0..width).step_by(2) {
        text += "\x1b[38;5;16;48;5;231m";
        text.extend((0..width).map(|x| match (is_dark(x, y), is_dark(x, y + 1)) {
            (true, true) => '█',
            (true, false) => '▀',
            (false, true) => '▄',
            (false, false) => ' ',
        }));
        text += "\x1b[0m\n";
    }
    text
}

fn print_list(list: VpnDeviceList) {
    let row = |device: VpnDevice| {
        let status = match device.status {
            Status::Active => "active",
            Status::UserDisabled => "user disabled",
            Status::Expired => "expired",
            Status::OutsideNetwork => "outside vpn.network",
        };
        vec![
            device.name,
            device.user,
            device.address.to_string(),
            status.to_owned(),
            device.last_handshake.map_or_else(|| "-".to_owned(), moment),
            size(device.uploaded_bytes),
            size(device.downloaded_bytes),
        ]
    };
    output::table(
        &["Device", "User", "Address", "Status", "Last handshake", "Uploaded", "Downloaded"],
        "No devices. Add one with `stead vpn add DEVICE`.",
        list.devices.into_iter().map(row),
    );
    if list.unavailable_nodes > 0 {
        let nodes = count(list.unavailable_nodes as u64, "node");
        output::notice(format_args!("{nodes} did not report handshakes and traffic."));
    }
}
