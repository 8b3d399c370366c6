//! OIDC applications as resources.

use crate::clients::{Client, Config, MAX_CLIENTS};
use serde::{Deserialize, Serialize};
use stead_accounts::errors::denied;
use stead_accounts::store::Store;
use stead_accounts::{Accounts, Directory, check_name};
use stead_cli::Confirmation;
use stead_module::Manifest;
use stead_module::api::ApiError;
use stead_module::resources::{
    Change, Item, Kind, Plan, Resource, Result, Scope, Stage, Value, View, conflict, decode, json,
};

#[rustfmt::skip]
pub fn declare(manifest: Manifest) -> Manifest {
    manifest
        .resource(Kind::new("oidc", Stage::Consumer, Clients).for_tenants().secrets(&["secret_sha256"]))
        .declare(Confirmation::destroys("oidc remove",
            "This permanently removes application {name} and its secret."))
        .sentences("oidc/{audit.target}", &[
            ("*?audit.action=application.added", "registered application {audit.target}"),
            ("*?audit.action=application.changed", "changed application {audit.target}"),
            ("*?audit.action=application.removed", "removed application {audit.target}"),
            ("*?audit.action=application.signin", "~signed in to application {audit.target}"),
            ("*?audit.action=application.code-reused", "reused a code of application {audit.target}, which ended the sign-in"),
            ("*?audit.action=application.token-reused", "reused a refresh token of application {audit.target}, which ended the sign-in"),
        ])
        .sentences("", &[
            ("*?audit.action", "recorded {audit.action} for {audit.target}"),
            ("client", "~updated an application"),
            ("client-removed", "~removed an application"),
            ("grant", "~updated a sign-in to an application"),
            ("grant-removed", "~removed a sign-in to an application"),
            ("signing-key", "~updated the OIDC signing key"),
            ("signing-key-removed", "~removed the OIDC signing key"),
        ])
}

#[derive(Serialize, Deserialize)]
struct Definition {
    #[serde(flatten)]
    config: Config,
    /// Without it, a confidential application needs `stead oidc set --new-secret`.
    secret_sha256: Option<String>,
}

struct Clients;

#[stead_module::async_trait]
impl Resource for Clients {
    fn list(&self, view: &View) -> Result<Vec<Item>> {
        let clients = Directory::of_module(&view.main.views, "oidc")?.list::<Client>("")?.into_iter();
        let item = |client: Client| {
            Item::defined(
                client.id.split('~').next().unwrap_or_default(),
                Definition { config: client.config, secret_sha256: client.secret_hash },
            )
        };
        Ok(clients.filter(|client| client.tenant == view.context.tenant).map(item).collect())
    }

    fn normalize(&self, definition: Value) -> Result<Value> {
        let mut wanted: Definition = decode(&definition)?;
        wanted.config.validate().map_err(ApiError::invalid)?;
        if wanted
            .secret_sha256
            .as_ref()
            .is_some_and(|hash| wanted.config.public || hex::decode(hash).map(|hash| hash.len()) != Ok(32))
        {
            return Err(ApiError::invalid(
                "`secret_sha256` has 64 hexadecimal digits, and a public application has none",
            ));
        }
        Ok(json!(wanted))
    }

    async fn check(&self, scope: &Scope, change: &Change, plan: &Plan) -> Result {
        let config = change.wanted::<Definition>()?.config;
        check_name("application", &change.name)?;
        config.check_host(&scope.host.registry().console_url().unwrap_or_default())?;
        let before = change.current::<Definition>()?.and_then(|old| old.config.backchannel_logout_uri);
        if !scope.caller.identity.is_in_main_tenant()
            && config.backchannel_logout_uri.is_some()
            && config.backchannel_logout_uri != before
        {
            return Err(denied(&scope.caller, "set the back-channel logout URI of", &change.name));
        }
        if change.is_new() && self.list(&scope.view())?.len() + plan.changes("oidc").count() > MAX_CLIENTS {
            return Err(conflict(
                format!("the limit of {MAX_CLIENTS} applications is reached"),
                "remove one",
            ));
        }
        config.groups.iter().try_for_each(|group| plan.require("group", group).map(drop))
    }

    async fn apply(&self, scope: &Scope, change: &Change) -> Result {
        let (Definition { config, secret_sha256 }, tenant) = (change.wanted()?, scope.tenant().clone());
        let id = if scope.host.context().is_main() {
            change.name.clone()
        } else {
            format!("{}~{tenant}", change.name)
        };
        let client = Client {
            id,
            tenant,
            nonce: scope.host.require::<Accounts>()?.random_token(),
            config,
            secret_hash: secret_sha256,
        };
        Store::new(&scope.host)
            .change(&scope.caller, |rows| match rows.rows.get::<Client>(&client.id)? {
                Some(Client { nonce, .. }) => {
                    rows.put("application.changed", &client.id, &Client { nonce, ..client.clone() })
                }
                None => rows.put("application.added", &client.id, &client),
            })
            .await
    }
}
