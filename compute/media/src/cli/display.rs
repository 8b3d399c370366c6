//! `stead display`.

use super::{Remote, ShareOptions};
use crate::shares::Device;
use clap::Subcommand;
use serde_json::json;
use stead_module::Failure;
use stead_vms::Screen;

#[derive(Subcommand)]
pub enum Action {
    /// Share a node's display, or change a share
    #[command(after_help = "Examples:
  stead display share tv --node attic --run-as kiosk
  stead display share desk --node laptop --x11 :1 --run-as ana --control
  stead display share wall --node nas --view-socket /run/user/1000/vnc

For Wayland, run wayvnc on a Unix socket. The server behind --view-socket
must ignore input, as `wayvnc --disable-input` does.")]
    Share {
        #[command(flatten)]
        options: ShareOptions,
        /// The X11 display
        #[arg(long, value_name = "DISPLAY", default_value = ":0")]
        x11: String,
        /// The display's authority file on the node
        #[arg(long, value_name = "PATH")]
        xauthority: Option<String>,
        /// Also offer the keyboard, the pointer and the clipboard
        #[arg(long)]
        control: bool,
        /// Instead of X11, the socket of a VNC server that ignores input
        #[arg(long, value_name = "PATH", conflicts_with_all = X11_OPTIONS)]
        view_socket: Option<String>,
        /// Instead of X11, the socket of a VNC server that accepts input
        #[arg(long, value_name = "PATH", conflicts_with_all = X11_OPTIONS)]
        control_socket: Option<String>,
    },
    /// Stop sharing a display, and disconnect its viewers
    #[command(after_help = "Example:\n  stead display unshare tv")]
    Unshare {
        /// The display
        name: String,
    },
    /// List the displays that you may use
    #[command(after_help = "Example:\n  stead display list")]
    List,
    /// Offer a display to a VNC viewer on this computer, until Ctrl-C
    #[command(after_help = "Example:
  stead display connect tv --port 5900
  vncviewer 127.0.0.1::5900

Only your own user can connect.")]
    Connect {
        /// The display
        name: String,
        /// Also use the keyboard and the pointer
        #[arg(long)]
        control: bool,
        /// The port on 127.0.0.1 [default: a free one]
        #[arg(long)]
        port: Option<u16>,
    },
}

const X11_OPTIONS: [&str; 4] = ["x11", "xauthority", "control", "run_as"];

pub(super) async fn run(remote: &Remote<'_>, action: Action) -> Result<(), Failure> {
    match action {
        Action::Share { options, x11, xauthority, control, view_socket, control_socket } => {
            let device = match (view_socket, control_socket) {
                (None, None) => Device::X11 { display: x11, xauthority, control },
                (view, control) => Device::Vnc { view, control },
            };
            remote.share(options, device).await
        }
        Action::Unshare { name } => remote.unshare(&name).await,
        Action::List => remote.list().await,
        Action::Connect { name, control, port } => {
            let sessions = remote.url(&name).segment("sessions");
            let screen = Screen::new(&remote.client, sessions, json!({ "control": control }));
            screen.offer(remote.global, "display", &name, port).await
        }
    }
}
