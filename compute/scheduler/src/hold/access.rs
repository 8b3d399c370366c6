//! An administrator's way into a held app: a short-lived link, which the ingress exchanges for a cookie.
//!
//! Both are sealed tokens that any member can check. They need neither TLS nor the `oidc` module, and are valid only
//! for one hold, so they give the app none of the administrator's credentials.

use crate::Scheduler;
use crate::api::{Name, Reply, Scope, WorkloadInfo, refusal};
use crate::service::require_administrator;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stead_accounts::Accounts;
use stead_module::Failure;
use stead_module::api::{Endpoint, Extension, Json, Path, State, post};
use stead_module::auth::{Caller, Permission};
use stead_module::state::Position;
use stead_workload::{Kind, Location};

/// The path of a link on the app's host name. Its query is the token.
pub const LINK_PATH: &str = "/.stead/open";
/// The lifetime of the cookie.
pub const COOKIE_SECONDS: i64 = 12 * 3600;
const LINK_SECONDS: i64 = 600;
const LINK: &str = "held app link";
const COOKIE: &str = "held app cookie";

/// The content of a token.
#[derive(Serialize, Deserialize)]
struct Pass {
    hold: Position,
    /// The administrator's key or session. It is empty for a command on a node.
    access_key: String,
}

/// The result of opening a link.
pub struct Admission {
    /// The id of the hold.
    pub hold: Position,
    /// The value of the cookie.
    pub cookie: String,
    /// The path of the app's route.
    pub path: String,
}

/// The addresses at which the caller can open an app.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct AppLinks {
    /// One for each route. The links of a held app are secret, and expire after ten minutes.
    pub links: Vec<String>,
    /// Whether the app is held.
    pub held: bool,
}

impl WorkloadInfo {
    /// The steps that end the hold. Empty unless the app is held.
    pub fn hold_steps(&self) -> Vec<String> {
        if !self.held {
            return Vec::new();
        }

        let name = &self.name;
        vec![
            format!("{name} is held: only Stead's administrators can reach it."),
            format!("1. Run `stead app open {name}`, and create the app's administrator at that link."),
            format!("2. Run `stead app release {name}` to open it to everyone."),
        ]
    }
}

impl Scheduler {
    /// A pass ends with its key or session, and when that loses the rights of an administrator.
    fn is_valid(&self, pass: &Pass) -> bool {
        if pass.access_key.is_empty() {
            return true;
        }

        let found = self.host.context().credentials().find_in_any_tenant(&pass.access_key);
        found.is_ok_and(|who| Permission::AccessHost.allows(&who))
    }

    /// Exchanges the token of a link for a cookie, unless it is forged, expired or revoked.
    pub fn redeem_link(&self, token: &str) -> Option<Admission> {
        let accounts = self.host.registry().service::<Accounts>()?;
        let (pass, path): (Pass, String) = accounts.open_token(LINK, token)?;

        self.is_valid(&pass).then(|| Admission {
            hold: pass.hold,
            cookie: accounts.seal_token(COOKIE, &pass, COOKIE_SECONDS),
            path,
        })
    }

    /// Whether a cookie admits its browser to the app with this hold.
    pub fn admits(&self, hold: Position, cookie: &str) -> bool {
        let accounts = self.host.registry().service::<Accounts>();
        let pass = accounts.and_then(|accounts| accounts.open_token::<Pass>(COOKIE, cookie));
        pass.is_some_and(|pass| pass.hold == hold && self.is_valid(&pass))
    }

    async fn links(&self, caller: &Caller, name: &str) -> Result<AppLinks, Failure> {
        let snapshot = self.current().await?;
        let app = snapshot.find(Kind::App, name)?;
        let Some(hold) = snapshot.hold_id(app) else {
            return Ok(AppLinks { links: self.urls(app), held: false });
        };
        require_administrator(caller, &format!("app {name} is held"))?;

        let accounts = self.host.require::<Accounts>()?;
        let pass = Pass { hold, access_key: caller.identity.access_key.clone() };
        let mut links = Vec::new();
        for route in app.services().flat_map(|(_, service)| &service.routes) {
            let token = accounts.seal_token(LINK, &(&pass, route.location.url_path()), LINK_SECONDS);
            let root = Location { host: route.location.host.clone(), path: String::new(), strip: false };
            links.push(format!("{}{LINK_PATH}?{token}", self.ingress_url(&root)));
        }
        Ok(AppLinks { links, held: true })
    }
}

pub(crate) fn routes() -> [Endpoint<Scope>; 2] {
    let tag = "apps";
    [
        post("/api/v1/apps/{name}/links", tag, "Returns links that open an app, even a held one", links)
            .json::<AppLinks>(),
        post("/api/v1/apps/{name}/release", tag, "Opens a held app to everyone", release)
            .json::<WorkloadInfo>(),
    ]
}

async fn links(
    State(scope): State<Scope>,
    Extension(caller): Extension<Caller>,
    Path(name): Name,
) -> Reply<AppLinks> {
    scope.scheduler()?.links(&caller, &name).await.map(Json).map_err(refusal)
}

async fn release(
    State(scope): State<Scope>,
    Extension(caller): Extension<Caller>,
    Path(name): Name,
) -> Reply<WorkloadInfo> {
    let scheduler = scope.scheduler()?;
    scheduler.release(&caller, &name).await.map_err(refusal)?;
    scheduler.info(Kind::App, &name).await
}
