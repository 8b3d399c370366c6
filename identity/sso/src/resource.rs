//! Lists the providers as resources.

use crate::provider::Provider;
use stead_accounts::Directory;
use stead_cli::Confirmation;
use stead_module::Manifest;
use stead_module::resources::{Item, Kind, Resource, Result, Stage, View};

pub fn declare(manifest: Manifest) -> Manifest {
    manifest
        .resource(Kind::new("sso", Stage::Foundation, Providers))
        .declare(Confirmation::destroys(
            "sso remove",
            "This removes provider {name}; its users can no longer sign in.",
        ))
        .sentences(
            "sso/{audit.target:word}",
            &[
                ("*?audit.action=provider.added", "added sign-in provider {audit.target}"),
                ("provider", "changed sign-in provider {audit.target}"),
                ("provider-removed", "removed sign-in provider {audit.target}"),
            ],
        )
}

struct Providers;

#[stead_module::async_trait]
impl Resource for Providers {
    fn list(&self, view: &View) -> Result<Vec<Item>> {
        let providers = Directory::of_module(&view.main.views, "sso")?.list::<Provider>("")?;
        Ok(providers.into_iter().map(|provider| Item::named(provider.name)).collect())
    }
}
