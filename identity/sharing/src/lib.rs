//! Home folders, shared folders and share links.
//!
//! `stead-auth` turns homes and shares into rights. This crate stores the shares and serves the links. Both act with
//! their owner's current rights, so neither outlasts the owner's own access.

mod api;
mod audiences;
mod cli;
mod gallery;
mod grants;
mod homes;
mod identity;
mod links;
mod offboarding;
mod page;
mod paths;
mod shares;
mod target;
mod visit;
mod watch;

use std::sync::Arc;
use stead_accounts::store::{Rows, Store};
use stead_accounts::{Account, Accounts, FolderShare, Result, SHARING_MODULE};
use stead_event::Tenant;
use stead_module::auth::Caller;
use stead_module::auth::{Permission, has_roles};
use stead_module::state::Schema;
use stead_module::{ConsoleNeeds, ConsolePage, ConsolePublic, Failure, Host, Manifest, Module, async_trait};

/// The `sharing` module. Register it after the identity module.
pub struct SharingModule;

struct Sharing {
    host: Host,
    accounts: Arc<Accounts>,
    store: Store,
}

#[async_trait]
impl Module for SharingModule {
    fn manifest(&self) -> Manifest {
        Manifest::new(SHARING_MODULE, "Home folders, shared folders and share links")
            .always_on()
            .needs_keys()
            .state(Schema::new(1).rows::<FolderShare>().rows::<links::Link>().rows::<grants::Grant>())
            .sentences("", SENTENCES)
            .routes(api::routes())
            .routes(visit::routes())
            .offboarding(offboarding::Offboarder)
            .declare(ConsolePublic { prefix: visit::PREFIX, any_host: false })
            .declare(stead_cli::Commands::new(cli::run).group(stead_cli::Group::Data))
            .declare(ConsolePage { title: "Sharing", icon: "share", script: include_str!("../console.js") })
            .declare(ConsoleNeeds("may_share"))
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        let sharing =
            Arc::new(Sharing { host: host.clone(), accounts: host.require()?, store: Store::new(host) });
        host.context().set_audiences(audiences::list);
        paths::start(&sharing);
        watch::start(&sharing);
        homes::start(host, &sharing.accounts);
        host.provide(sharing);
        Ok(())
    }
}

const SENTENCES: &[(&str, &str)] = &[
    ("*?audit.action=share.created", "shared {audit.target}"),
    ("*?audit.action=share.removed", "stopped sharing {audit.target}"),
    ("*?audit.action=link.created", "created a link to {audit.target}"),
    ("*?audit.action=link.revoked", "revoked a link to {audit.target}"),
    ("*?audit.action=share.ended", "ended a share of {audit.target}, which was moved or deleted"),
    ("*?audit.action=link.ended", "ended a link to {audit.target}, which was moved or deleted"),
    ("*?audit.action=share.restored", "resumed a share of {audit.target}, which was restored"),
    ("*?audit.action=link.restored", "resumed a link to {audit.target}, which was restored"),
    ("suspended", "~kept a share or link for a restore"),
    ("suspended-removed", "~removed a suspended share or link"),
    ("share", "~updated a shared folder"),
    ("share-removed", "~removed a shared folder"),
    ("link", "~updated a share link"),
    ("link-removed", "~removed a share link"),
];

fn tenant_of(caller: &Caller) -> Tenant {
    caller.identity.tenant().cloned().unwrap_or_else(Tenant::main)
}

/// The `owner` of the caller's shares and links. The root user has no account.
fn owner_id(caller: &Caller) -> Option<String> {
    let who = &caller.identity;
    (has_roles(who) || !Permission::AdministerTenant.allows(who)).then(|| who.canonical_id.clone())
}

/// Whether the caller may see and end a share or link: its own, one into its home, or any as an administrator.
fn manages(caller: &Caller, owner: Option<&String>, bucket: &str, key: &str) -> bool {
    let who = &caller.identity;
    Permission::OverrideOwner.allows(who)
        || (who.may_read(bucket) && (owner == owner_id(caller).as_ref() || who.is_in_home(bucket, key)))
}

impl Sharing {
    fn account(&self, tenant: &Tenant, id: Option<&String>) -> Result<Option<Account>> {
        id.map_or(Ok(None), |id| Ok(self.accounts.rows()?.of_tenant(tenant, id)?))
    }

    /// The name of a share's or link's owner.
    fn owner_name(&self, tenant: &Tenant, id: Option<&String>) -> Result<String> {
        Ok(self.account(tenant, id)?.map_or_else(|| "root".into(), |account| account.name))
    }

    fn new_id(&self) -> String {
        hex::encode(self.host.context().rng.bytes::<6>())
    }
}
