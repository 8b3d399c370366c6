//! Admits only administrators to a held app. Their browsers get a cookie from the link of `stead app open`.

use crate::proxy::{Proxy, plain};
use crate::routes::Target;
use crate::sign_in::{CHECK_INTERVAL, SessionEnd};
use futures::FutureExt;
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Response, StatusCode, header};
use std::net::IpAddr;
use stead_module::api::Body;
use stead_module::net::Peer;
use stead_module::state::Position;
use stead_scheduler::hold_access::{Admission, COOKIE_SECONDS, LINK_PATH};

const COOKIE_PREFIX: &str = "stead-hold-";
/// Keeps other host names of the domain from setting the cookie. Browsers accept it only with HTTPS.
const SECURE_PREFIX: &str = "__Host-";
const HELD: &str = "This app is not open yet, because it is being set up.\n\n\
    If you administer Stead, open it from the console, or run `stead app open NAME`.\n\
    Once the app has its own administrator, run `stead app release NAME`.";
const BAD_LINK: &str = "This link has expired or is not valid. For a new one, run `stead app open NAME`.";

/// The hold of a route's app.
pub struct Hold {
    pub id: Position,
    /// The app's containers, which may call its public URL.
    pub instances: Vec<IpAddr>,
}

/// Removes the cookies of all holds, so that no app on the host sees one, and returns their values.
fn take_cookies(headers: &mut HeaderMap) -> Vec<String> {
    let mut values = Vec::new();
    let mut kept = Vec::new();
    let lists = headers.get_all(header::COOKIE).iter();
    for pair in lists.flat_map(|list| list.as_bytes().split(|byte| *byte == b';')) {
        let text = str::from_utf8(pair).unwrap_or_default().trim();
        let own = text.trim_start_matches(SECURE_PREFIX).strip_prefix(COOKIE_PREFIX);
        match own.and_then(|rest| rest.split_once('=')) {
            Some((_, value)) => values.push(value.to_owned()),
            None => kept.push(pair.trim_ascii()),
        }
    }

    let others = kept.join(&b"; "[..]);
    match HeaderValue::try_from(others) {
        Ok(others) if !others.is_empty() => headers.insert(header::COOKIE, others),
        _ => headers.remove(header::COOKIE),
    };
    values
}

/// A refusal must not be cached, or it would outlast the release.
fn refusal(message: &'static str) -> Response<Body> {
    let mut response = plain(StatusCode::FORBIDDEN, message);
    response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

/// Sets the cookie, and leads to the app. Without `Domain`, browsers send it only to this host name.
fn welcome(Admission { hold, cookie, path }: Admission, is_secure: bool) -> Option<Response<Body>> {
    let (prefix, secure) = if is_secure { (SECURE_PREFIX, "; Secure") } else { ("", "") };
    let attributes = format!("Path=/; Max-Age={COOKIE_SECONDS}; HttpOnly; SameSite=Lax{secure}");

    Response::builder()
        .status(StatusCode::SEE_OTHER)
        .header(header::LOCATION, if path.is_empty() { "/" } else { path.as_str() })
        .header(header::SET_COOKIE, format!("{prefix}{COOKIE_PREFIX}{hold}={cookie}; {attributes}"))
        .header(header::CACHE_CONTROL, "no-store")
        .body(Body::empty())
        .ok()
}

fn has_holds(targets: &[Target]) -> bool {
    targets.iter().any(|target| target.hold.is_some())
}

impl Proxy {
    /// Answers the request for a link, which all routes of a host share.
    pub fn open_link(&self, targets: &[Target], request: &Parts) -> Option<Response<Body>> {
        if request.uri.path() != LINK_PATH || !has_holds(targets) {
            return None;
        }

        let is_secure = request.headers.get("x-forwarded-proto").is_some_and(|scheme| scheme == "https");
        let is_for_host = |admission: &Admission| {
            targets.iter().filter_map(|target| target.hold.as_ref()).any(|hold| hold.id == admission.hold)
        };
        let admission = request.uri.query().and_then(|token| self.0.scheduler.redeem_link(token));
        let response = admission.filter(is_for_host).and_then(|admission| welcome(admission, is_secure));
        Some(response.unwrap_or_else(|| refusal(BAD_LINK)))
    }

    /// Refuses a stranger's request to a held app. For an administrator's, it returns the end of that access.
    pub fn check_hold(
        &self,
        targets: &[Target],
        target: &Target,
        peer: Peer,
        request: &mut Parts,
    ) -> Result<Option<SessionEnd>, Box<Response<Body>>> {
        if !has_holds(targets) {
            return Ok(None);
        }

        let cookies = take_cookies(&mut request.headers);
        let Some(hold) = &target.hold else {
            return Ok(None);
        };
        if peer.remote.is_some_and(|remote| hold.instances.contains(&remote.ip().to_canonical())) {
            return Ok(None);
        }

        match cookies.into_iter().find(|cookie| self.0.scheduler.admits(hold.id, cookie)) {
            Some(cookie) => Ok(Some(self.clone().until_refused(hold.id, cookie).fuse().boxed())),
            None => Err(Box::new(refusal(HELD))),
        }
    }

    /// Completes if the cookie loses its validity before the app is released.
    async fn until_refused(self, id: Position, cookie: String) {
        while self.0.scheduler.admits(id, &cookie) {
            tokio::time::sleep(CHECK_INTERVAL).await;

            let routes = self.0.routes.load_full();
            let is_held = routes.hosts.values().flatten().any(|target| target.hold_id() == Some(id));
            drop(routes);
            if !is_held {
                return std::future::pending().await;
            }
        }
    }
}
