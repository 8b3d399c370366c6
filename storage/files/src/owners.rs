//! Files whose owner or group is an id of another server: the health check that counts them, and the routes and
//! commands that list and map those ids.

mod api;
mod census;
mod cli;
mod known;
mod list;
mod map;
mod monitor;
mod remembered;

pub use monitor::start;

use stead_module::Manifest;
use stead_module::codes::{Code, Page};

const CLOSED_FILES: Page = Page {
    code: Code(945),
    title: "Files are closed because their owner is unknown",
    meaning: "These files were not readable by everyone, and their owner's Unix id belongs to no user. They usually \
        come from another server. No user has the owner's access to them.",
    next: "run `stead owners list BUCKET`, and give the files to users with `stead owners map`",
};

pub fn declare(manifest: Manifest) -> Manifest {
    manifest
        .routes(api::routes())
        .error_page(CLOSED_FILES)
        .declare(stead_cli::Commands::new(cli::run).group(stead_cli::Group::Data))
}
