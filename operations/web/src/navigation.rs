//! The console's groups of pages, and the pages that a user sees.
//!
//! Hiding a page is a convenience. The API enforces access.

use quick_xml::escape::escape;
use serde_json::Value;
use std::fmt::Write;
use stead_auth::Identity;
use stead_auth::Permission;
use stead_event::Tenant;
use stead_module::api::ApiError;
use stead_module::{ConsoleNeeds, ConsolePage, Manifest, Registry};
use stead_objects::ReadContext;

/// The title, icon and pages of each group. The pages of other modules join [`DEFAULT_GROUP`].
const GROUPS: [(&str, &str, &[&str]); 8] = [
    ("Home", "overview", &["overview", "drive", "launcher", "search", "sharing", "media", "vpn", "account"]),
    ("People", "users", &["identity", "keys", "tenants", "sso", "oidc", "secrets", "audit"]),
    ("Disks", "database", &["disks", "resources", "volumes", "stores"]),
    ("Backups", "shield", &["backups", "snapshots", "schedules"]),
    ("Apps", "apps", &["apps", "vms", "devices", "functions", "inference", "ci"]),
    ("Data", "buckets", &["buckets", "files", "databases", "managed-postgres", "streams", "types", "locks"]),
    ("Monitoring", "health", &["health", "alerts", "logs", "log", "guides"]),
    (
        "System",
        "settings",
        &["settings", "services", "cluster", "netboot", "setup", "upgrade", "mirror", "plan"],
    ),
];
const DEFAULT_GROUP: usize = 7;

/// The name, title, icon and required session field of the console's own pages.
const OWN_PAGES: [(&str, &str, &str, &str); 13] = [
    ("overview", "Overview", "overview", "user"),
    ("launcher", "My apps", "apps", "user"),
    ("drive", "My files", "folder", "has_folders"),
    ("buckets", "Buckets", "buckets", "user"),
    ("log", "Events", "log", "may_read_log"),
    ("keys", "Keys", "keys", "may_operate"),
    ("cluster", "Cluster", "cluster", "may_monitor"),
    ("disks", "Disks", "database", "may_monitor"),
    ("services", "Services", "globe", "may_manage_cluster"),
    ("settings", "Settings", "settings", "may_manage_cluster"),
    ("plan", "Plan", "plan", "may_monitor"),
    ("health", "Health", "health", "may_monitor"),
    ("guides", "Guides", "guides", "user"),
];

/// Paths of the console that have no link of their own.
const DETAIL_PAGES: [&str; 3] = ["bucket", "bucket-settings", "object"];

/// The only pages of a user who has nothing but a home and shared folders.
const PERSONAL_PAGES: [&str; 6] = ["launcher", "drive", "search", "sharing", "vpn", "account"];

/// Pages that a role must allow, with the action and whether a key without roles can use them. For a page
/// with several actions, one is enough.
const ROLE_PAGES: [(&str, &str, bool); 8] = [
    ("media", "speakers:Play", false),
    ("media", "displays:View", false),
    ("volumes", "volumes:Read", false),
    ("snapshots", "snapshots:Read", false),
    ("databases", "databases:Read", true),
    ("streams", "streams:Read", true),
    ("types", "schemas:Read", true),
    ("locks", "locks:Read", true),
];

/// Pages that are listed only on request, until one of these modules is in use.
const ON_DEMAND_PAGES: [(&str, &[&str]); 15] = [
    ("search", &["search"]),
    ("devices", &["apps", "vms", "media"]),
    ("inference", &["inference"]),
    ("volumes", &["volumes", "nbd"]),
    ("stores", &["stores"]),
    ("files", &["smb", "nfs", "webdav", "quotas"]),
    ("databases", &["databases", "postgres", "redis", "rest"]),
    ("managed-postgres", &["managed-postgres"]),
    ("streams", &["streams"]),
    ("types", &["types"]),
    ("locks", &["locks"]),
    ("tenants", &["tenants"]),
    ("sso", &["sso"]),
    ("secrets", &["secrets"]),
    ("plan", &["planner"]),
];

/// The modules that were turned on, or have stored something that concerns the user's tenant.
pub(crate) fn modules_in_use(modules: &Registry, context: &ReadContext, who: &Identity) -> Vec<String> {
    let is_enabled = |module: &&Manifest| !module.always_on && modules.is_running(module.name);
    let name = |module: &Manifest| module.name.to_owned();
    match modules_with_data(context, who.tenant().unwrap_or(&context.tenant)) {
        Ok(mut in_use) => {
            in_use.extend(modules.manifests().iter().filter(is_enabled).map(name));
            in_use
        }
        // No page is hidden while the views are unreadable.
        Err(error) => {
            tracing::warn!(%error, "cannot find the modules that are in use");
            modules.manifests().iter().map(name).collect()
        }
    }
}

fn modules_with_data(context: &ReadContext, tenant: &Tenant) -> Result<Vec<String>, ApiError> {
    let mut found = Vec::new();
    for status in context.views.module_status()? {
        if status.kinds.is_empty() || ![tenant, &Tenant::system()].contains(&&status.tenant) {
            continue;
        }
        // These two are stored with the accounts.
        for (kind, module) in [("secret", "secrets"), ("tenant", "tenants")] {
            if status.kinds.contains(kind) {
                found.push(module.to_owned());
            }
        }
        found.push(status.module);
    }
    if context.views.locks()?.count(1)? > 0 {
        found.push("locks".to_owned());
    }
    // A search index is a part of its bucket's configuration.
    let names = context.views.names()?.of(tenant);
    for (bucket, _) in names.buckets()? {
        if names.config(&bucket, "stead-index")?.is_some() {
            found.push("search".to_owned());
            break;
        }
    }
    Ok(found)
}

struct Page {
    name: &'static str,
    title: &'static str,
    icon: &'static str,
    needs: &'static str,
}

impl Page {
    fn path(&self) -> String {
        format!("/{}", if self.name == "overview" { "" } else { self.name })
    }

    /// The page's group, and its place in it.
    fn place(&self) -> (usize, usize) {
        let mut groups = GROUPS.iter().enumerate();
        groups
            .find_map(|(group, (.., names))| Some((group, names.iter().position(|name| *name == self.name)?)))
            .unwrap_or((DEFAULT_GROUP, usize::MAX))
    }

    fn is_unused(&self, in_use: &[String]) -> bool {
        let is_used = |module: &&str| in_use.iter().any(|used| used == module);
        let mut on_demand = ON_DEMAND_PAGES.iter();
        on_demand.any(|(name, modules)| *name == self.name && !modules.iter().any(is_used))
    }

    fn is_for(&self, who: &Identity, session: &Value) -> bool {
        let by_role = |(_, action, by_key): &(&str, &str, bool)| {
            Permission::ActionOnAny { action, by_key: *by_key }.allows(who)
        };
        let mut required = ROLE_PAGES.iter().filter(|(name, ..)| *name == self.name).peekable();
        !matches!(session[self.needs], Value::Null | Value::Bool(false))
            && (required.peek().is_none() || required.any(by_role))
            && (PERSONAL_PAGES.contains(&self.name) || Permission::SeeTenantPages.allows(who))
    }
}

/// The console's own pages and those of the running modules, in the order of the groups.
fn pages(modules: &Registry) -> Vec<Page> {
    let of_module = |module: &Manifest| {
        let page = module.declared::<ConsolePage>().next()?;
        let default = if module.is_per_tenant() { "user" } else { "in_main_tenant" };
        modules.is_running(module.name).then(|| Page {
            name: module.name,
            title: page.title,
            icon: page.icon,
            needs: module.declared::<ConsoleNeeds>().next().map_or(default, |needs| needs.0),
        })
    };
    let own = OWN_PAGES.map(|(name, title, icon, needs)| Page { name, title, icon, needs });
    let mut pages = Vec::from_iter(own.into_iter().chain(modules.manifests().iter().filter_map(of_module)));
    pages.sort_by_key(Page::place);
    pages
}

/// Whether a path is a page of the console.
pub(crate) fn is_page(modules: &Registry, path: &str) -> bool {
    DETAIL_PAGES.contains(&path.strip_prefix('/').unwrap_or_default())
        || pages(modules).iter().any(|page| page.path() == path)
}

/// The links of one user, as HTML.
#[derive(Default)]
pub(crate) struct Navigation {
    /// One link for each group, or for each page if there are few.
    pub groups: String,
    /// One hidden link for each page. The script shows those of the current group.
    pub tabs: String,
    /// The user's first page.
    pub start: Option<String>,
}

impl Navigation {
    /// `session` is the response of `GET /session`, and `in_use` the result of [`modules_in_use`].
    pub(crate) fn of(modules: &Registry, who: &Identity, session: &Value, in_use: &[String]) -> Self {
        let mut navigation = Self::default();
        let (visible, hidden): (Vec<_>, Vec<_>) =
            pages(modules).into_iter().partition(|page| page.is_for(who, session));
        let group_of = |page: &Page| match GROUPS[page.place().0] {
            _ if visible.len() <= GROUPS.len() => (page.title, page.icon),
            (title, icon, _) => (title, icon),
        };
        let unused = |page: &Page| {
            if page.is_unused(in_use) { " data-unused" } else { "" }
        };
        for pages in visible.chunk_by(|page, next| group_of(page) == group_of(next)) {
            let first = pages.iter().find(|page| !page.is_unused(in_use)).unwrap_or(&pages[0]);
            let (title, icon) = group_of(first);
            let (path, title, icon, mark) = (first.path(), escape(title), escape(icon), unused(first));
            navigation.groups +=
                &format!(r#"<a href="{path}" data-group="{title}" data-icon="{icon}"{mark}>{title}</a>"#);
            pages.iter().for_each(|page| navigation.add_tab(page, &title, unused(page)));
            navigation.start.get_or_insert(path);
        }
        hidden.iter().for_each(|page| navigation.add_tab(page, "", ""));
        navigation
    }

    fn add_tab(&mut self, page: &Page, group: &str, mark: &str) {
        let (path, name, title) = (page.path(), page.name, escape(page.title));
        // Writing to a string cannot fail.
        let _ = write!(
            self.tabs,
            r#"<a href="{path}" data-page="{name}" data-group="{group}"{mark} hidden>{title}</a>"#
        );
    }
}
