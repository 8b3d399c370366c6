//! The `power` and `node wake` commands.

mod args;
mod read;
mod wake;

pub use wake::node as wake_node;

use args::PowerCommand;
use stead_cli::Global;
use stead_module::Failure;

#[derive(clap::Subcommand)]
pub(crate) enum Command {
    /// Read meters and UPSes; wake nodes in order
    #[command(
        subcommand,
        after_help = "Examples:\n  stead power read --nut 10.0.0.4\n  stead power start --dry-run"
    )]
    Power(PowerCommand),
}

pub(crate) async fn run(global: &Global, Command::Power(command): Command) -> Result<u8, Failure> {
    match command {
        PowerCommand::Read(args) => read::read(global, &args).await,
        PowerCommand::Start(args) => wake::start(global, &args).await,
    }
}
