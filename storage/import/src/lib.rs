//! Copies buckets and access keys from another S3 server.
//!
//! The node does the copying. Each event that it writes names the source version in `via.remote`, so a version and the
//! record of its import commit together. An import therefore resumes on any node, without a journal.

mod api;
mod attributes;
mod bucket;
mod cli;
mod configuration;
mod error;
mod job;
mod key;
mod listing;
mod report;
mod source;
mod transfer;

pub use cli::{ImportKey, import_key};

use stead_module::codes::{Code, Page};
use stead_module::{Failure, Host, Manifest, Module, async_trait};

const SOURCE_FAILED: Page = Page {
    code: Code(430),
    title: "Cannot read the import source",
    meaning: "The source server is unreachable from the node, or it rejected the request.",
    next: "check the URL, --region, AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
};

const INCOMPLETE: Page = Page {
    code: Code(431),
    title: "Import incomplete",
    meaning: "Some objects or settings could not be copied, or conflict with local changes. The rest was imported.",
    next: "fix the listed problems and repeat the command; --overwrite resolves conflicts in favor of the source",
};

const ALREADY_RUNNING: Page = Page {
    code: Code(432),
    title: "Another import is running",
    meaning: "A cluster runs one import at a time.",
    next: "wait for the other import to finish, or interrupt its command",
};

/// Imports buckets and access keys.
pub struct ImportModule;

#[async_trait]
impl Module for ImportModule {
    fn manifest(&self) -> Manifest {
        Manifest::new("import", "Imports buckets and access keys from other S3 servers")
            .always_on()
            .routes(api::routes())
            .error_page(SOURCE_FAILED)
            .error_page(INCOMPLETE)
            .error_page(ALREADY_RUNNING)
            .declare(stead_cli::Commands::new(cli::run).group(stead_cli::Group::Data))
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        api::Importer::start(host);
        Ok(())
    }
}
