//! Typed data: versioned schemas, their bindings to buckets, streams and collections, and the index of typed links.
//!
//! Stored values never change. Each records the schema version that accepted it, and migrations convert it when it is
//! read. Only collections are rewritten, because their queries and indexes run on the stored documents.

mod api;
mod buckets;
mod cli;
mod collections;
mod documents;
mod history;
mod index;
mod links;
mod object_version;
mod origin;
mod resource;
mod service;
mod state;
mod targets;
mod yaml;

pub use api::{Binding, BindingKind, NewSchema};
pub use documents::DOCUMENT_PREFIX;
pub use history::Tag;
pub use links::{Edge, Node, Reference};
pub use service::Types;
pub use targets::LinkIndex;
pub use yaml::read_yaml;

use std::sync::{Arc, Weak};
use stead_module::accounts::PolicyActions;
use stead_module::api::ApiError;
use stead_module::codes::{Code, Page};
use stead_module::{ConsolePage, Failure, Host, Manifest, Module, async_trait};

const READ: &str = "schemas:Read";
const NOT_FOUND: Code = Code(860);
const INCOMPATIBLE: Code = Code(861);

const PAGES: [Page; 2] = [
    Page {
        code: NOT_FOUND,
        title: "Schema not found",
        meaning: "No schema has this name or version.",
        next: "run `stead schema list`",
    },
    Page {
        code: INCOMPATIBLE,
        title: "Incompatible schema",
        meaning: "The schema would not accept values that are, or may be, stored. Nothing was changed.",
        next: "correct the schema or the values, or declare a migration with `stead schema add --migration`",
    },
];

/// The `types` module. Register it after the `databases` module.
pub struct TypesModule;

#[async_trait]
impl Module for TypesModule {
    fn manifest(&self) -> Manifest {
        let manifest = resource::declare(Manifest::new("types", "Schemas and typed links"))
            .always_on()
            .per_tenant()
            .needs_keys()
            .state(state::schema())
            .routes(api::routes())
            .declare(PolicyActions(&[READ]))
            .declare(stead_database::procedure::<collections::Bind>())
            .declare(stead_database::Extension(collections::register))
            .declare(stead_cli::Commands::new(cli::run).group(stead_cli::Group::Data))
            .declare(ConsolePage { title: "Types", icon: "share", script: include_str!("../console.js") });
        PAGES.into_iter().fold(manifest, Manifest::error_page)
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        let types = Arc::new(Types::new(host));
        let validator: Weak<Types> = Arc::downgrade(&types);
        host.context().set_content_types(validator);
        host.provide(types);
        Ok(())
    }
}

/// Fails unless `name` is a valid stream name, or with `wildcard` also a prefix that ends with `*`.
pub fn check_stream_name(name: &str, wildcard: bool) -> Result<(), ApiError> {
    let prefix = name.strip_suffix('*').filter(|_| wildcard);
    let allowed = prefix.unwrap_or(name).chars().all(|c| c.is_ascii_alphanumeric() || "-_.:/".contains(c));
    let has_segments = prefix.is_some() || name.split('/').all(|segment| !matches!(segment, "" | "." | ".."));
    match allowed && has_segments && name.len() <= 200 && !name.starts_with("bucket/") {
        true => Ok(()),
        false => Err(ApiError::invalid(format!("invalid stream name {:?}", format!("{name:.200}"))).next(
            "use up to 200 letters, digits and -_.:/ such as orders/42; the prefix bucket/ is reserved",
        )),
    }
}
