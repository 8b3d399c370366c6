//! The console's groups of pages, and the pages that a user sees.
//!
//! Hiding a page is a convenience. The API enforces access.

use serde_json::Value;
use std::fmt::Write;
use stead_auth::Identity;
use stead_auth::internal::Permission;
use stead_module::{ConsoleNeeds, ConsolePage, Manifest, Registry};

/// The title, icon and pages of each group. The pages of other modules join [`DEFAULT_GROUP`].
#[rustfmt::skip]
const GROUPS: [(&str, &str, &[&str]); 8] = [
    ("Home", "overview", &["overview", "launcher", "drive", "search", "sharing", "media", "vpn", "account"]),
    ("Compute", "apps", &["apps", "vms", "devices", "functions", "inference", "ci"]),
    ("Storage", "buckets", &["buckets", "volumes", "files", "snapshots", "stores", "resources"]),
    ("Data", "database", &["databases", "managed-postgres", "streams", "types", "locks"]),
    ("Protection", "shield", &["backups", "schedules"]),
    ("Access", "users", &["identity", "keys", "tenants", "sso", "oidc", "secrets", "audit"]),
    ("Monitoring", "health", &["health", "alerts", "logs", "log", "guides"]),
    ("System", "cluster", &["cluster", "disks", "netboot", "services", "settings", "setup", "upgrade", "mirror", "plan"]),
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

    fn is_for(&self, who: &Identity, session: &Value) -> bool {
        let by_role = |(_, action, by_key): &(&str, &str, bool)| {
            Permission::ActionOnAny {
                action,
                by_key: *by_key,
            }
            .allows(who)
        };
        let mut required = ROLE_PAGES
            .iter()
            .filter(|(name, ..)| *name == self.name)
            .peekable();
        !matches!(session[self.needs], Value::Null | Value::Bool(false))
            && (required.peek().is_none() || required.any(by_role))
            && (PERSONAL_PAGES.contains(&self.name) || Permission::SeeTenantPages.allows(who))
    }
}

/// The console's own pages and those of the running modules, in the order of the groups.
fn pages(modules: &Registry) -> Vec<Page> {
    let of_module = |module: &Manifest| {
        let page = module.declared::<ConsolePage>().next()?;
        let default = if module.is_per_tenant() {
            "user"
        } else {
            "in_main_tenant"
        };
        modules.is_running(module.name).then(|| Page {
            name: module.name,
            title: page.title,
            icon: page.icon,
            needs: module
                .declared::<ConsoleNeeds>()
                .next()
                .map_or(default, |needs| needs.0),
        })
    };
    let own = OWN_PAGES.map(|(name, title, icon, needs)| Page {
        name,
        title,
        icon,
        needs,
    });
    let mut pages = Vec::from_iter(
        own.into_iter()
            .chain(modules.manifests().iter().filter_map(of_module)),
    );
    pages.sort_by_key(Page::place);
    pages
}

/// Whether a path is a page of the console.
pub(crate) fn is_page(modules: &Registry, path: &str) -> bool {
    DETAIL_PAGES.contains(&path.strip_prefix('/').unwrap_or_default())
        || pages(modules).iter().any(|page| page.path() == path)
}

fn escape(text: &str) -> String {
    text.replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('"', "&quot;")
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
    /// `session` is the response of `GET /session`.
    pub(crate) fn of(modules: &Registry, who: &Identity, session: &Value) -> Self {
        let (mut navigation, mut previous) = (Self::default(), None);
        let (visible, hidden): (Vec<_>, Vec<_>) = pages(modules)
            .into_iter()
            .partition(|page| page.is_for(who, session));
        for page in &visible {
            let (group, icon) = match GROUPS[page.place().0] {
                _ if visible.len() <= GROUPS.len() => (page.title, page.icon),
                (title, icon, _) => (title, icon),
            };
            let (path, title, icon) = (page.path(), escape(group), escape(icon));
            if previous.replace(group) != Some(group) {
                let link = format!(r#"<a href="{path}" data-group="{title}" data-icon="{icon}">{title}</a>"#);
                navigation.groups += &link;
            }
            navigation.add_tab(page, &title);
            navigation.start.get_or_insert(path);
        }
        hidden.iter().for_each(|page| navigation.add_tab(page, ""));
        navigation
    }

    fn add_tab(&mut self, page: &Page, group: &str) {
        let (path, name, title) = (page.path(), page.name, escape(page.title));
        // Writing to a string cannot fail.
        let _ = write!(
            self.tabs,
            r#"<a href="{path}" data-page="{name}" data-group="{group}" hidden>{title}</a>"#
        );
    }
}
