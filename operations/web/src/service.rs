//! Requests: pages and files, the session, and what goes on to the API.

use crate::assets::Assets;
use crate::navigation::{self, Navigation};
use crate::one_time::Kind;
use crate::sessions::{Refusal, Session, SignedIn};
use crate::signin::is_https;
use crate::{Answer, Web, boxed, guard, headers};
use bytes::Bytes;
use http::header::{
    AUTHORIZATION, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_TYPE, COOKIE, HeaderValue, LOCATION, VARY,
};
use http::request::Parts;
use http::{Method, Request, Response, StatusCode};
use http_body::Frame;
use http_body_util::{BodyExt, Full};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Serialize;
use std::task::Poll;
use stead_auth::Identity;
use stead_auth::Permission;
use stead_auth::access::{AccessRequest, Action};
use stead_codes::{self as codes, Code};
use stead_metrics::CompletedRequest;
use stead_module::settings::{Effective, Section};
use stead_module::{ConsolePublic, ConsoleSettings};
use stead_net::listen::{Body, Peer};
use stead_objects::Guarded;

const CHALLENGE: &str = "/session/challenge";
const HTML: &str = "text/html; charset=utf-8";

/// `GET /session`
#[derive(Serialize)]
struct SessionAnswer<'a> {
    user: &'a str,
    access_key: &'a str,
    /// Whether the user may create buckets.
    administrator: bool,
    may_monitor: bool,
    may_operate: bool,
    may_read_log: bool,
    may_manage_cluster: bool,
    tenant: &'a str,
    in_main_tenant: bool,
    /// Whether the user signed in to an account.
    has_account: bool,
    /// Whether the user has a home or a shared folder.
    has_folders: bool,
    /// Whether the user has no other access.
    only_folders: bool,
    /// Whether the user has the kind of credentials that can share folders and create links.
    may_share: bool,
    read_only: bool,
    csrf: &'a str,
    expires_micros: i64,
    node: String,
    release: &'a str,
}

/// An error, in the form of the API's.
#[derive(Serialize)]
struct Problem<'a> {
    r#type: String,
    title: &'a str,
    status: u16,
    detail: &'a str,
    code: String,
    next: &'a str,
}

pub(crate) fn answer(status: StatusCode, kind: &'static str, body: impl Into<Bytes>) -> Response<Answer> {
    let mut response = Response::new(boxed(Full::new(body.into())));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    response
}

pub(crate) fn problem(status: StatusCode, code: Code, detail: &str, next: &str) -> Response<Answer> {
    let page = codes::page(code);
    let body = Problem {
        r#type: format!("urn:stead:{code}"),
        title: page.map_or("", |page| page.title),
        status: status.as_u16(),
        detail,
        code: code.to_string(),
        next,
    };
    // Plain fields always have a JSON form.
    answer(status, "application/problem+json", serde_json::to_vec(&body).unwrap_or_default())
}

fn redirect(to: &str) -> Response<Answer> {
    let mut response = answer(StatusCode::SEE_OTHER, "text/plain; charset=utf-8", "");
    response.headers_mut().extend(HeaderValue::from_str(to).map(|to| (LOCATION, to)));
    response
}

pub(crate) fn refuse(refusal: Refusal) -> Response<Answer> {
    match refusal {
        Refusal::SignedOut => problem(
            StatusCode::UNAUTHORIZED,
            codes::UNSIGNED,
            "you are not signed in, or your session has expired",
            "sign in again",
        ),
        Refusal::Unverified => problem(
            StatusCode::SERVICE_UNAVAILABLE,
            codes::UNAVAILABLE,
            "this node cannot verify your session until it has caught up with the cluster",
            "wait, or run `stead console` on this node for a new session",
        ),
    }
}

impl Web {
    /// `cluster.name` and the names in the node's certificates and in `web.url` count as well as `web.hosts`.
    pub(crate) fn accepts_host(&self, host: &str) -> bool {
        let name = host.rsplit_once(':').map_or(host, |(name, _)| name);
        let certificate =
            || self.0.assets.modules.service::<stead_net::tls::ServerTls>()?.certificate_for(name);
        let is_public_url =
            || self.0.assets.modules.console_url().is_some_and(|url| url.split("://").nth(1) == Some(host));
        let is_cluster_name = || guard::is_ours(host, self.0.assets.modules.cluster_name().as_slice());
        guard::is_ours(host, &self.0.hosts) || certificate().is_some() || is_cluster_name() || is_public_url()
    }

    /// Whether a host name without a port is one under which Stead itself links to the console.
    pub(crate) fn is_reserved(&self, name: &str) -> bool {
        let modules = &self.0.assets.modules;
        let configured = modules.service::<Effective>();
        let configured = configured.and_then(|all| ConsoleSettings::read(&all.values.get()).ok()?.url);
        let public_host = configured.and_then(|url| Some(url.parse::<http::Uri>().ok()?.host()?.to_owned()));
        let names = Vec::from_iter(modules.cluster_name().into_iter().chain(public_host));
        guard::is_ours(name, &self.0.hosts) || guard::is_ours(name, &names)
    }

    /// The declaration that opens a path to requests without a session.
    fn public(&self, path: &str) -> Option<&ConsolePublic> {
        let mut declared = self.0.assets.modules.declared::<ConsolePublic>().map(|(_, public)| public);
        declared.find(|public| path.starts_with(public.prefix))
    }

    /// Answers one request.
    pub(crate) async fn answer(&self, peer: Peer, request: Request<Body>) -> Response<Answer> {
        let context = &self.0.context;
        let began = context.clock.instant();
        let (parts, body) = request.into_parts();
        // What goes on to the API is counted there.
        let public = self.public(parts.uri.path());
        let counted = public.is_none() && !parts.uri.path().starts_with("/api/");
        let mut response = match guard::host(&parts) {
            Some(host) if public.is_some_and(|public| public.any_host || self.accepts_host(host)) => {
                self.0.backend.call(Identity::anonymous(), peer, Request::from_parts(parts, body)).await
            }
            Some(host) if self.accepts_host(host) => self.route(peer, parts, body).await,
            _ => answer(
                StatusCode::MISDIRECTED_REQUEST,
                "text/plain; charset=utf-8",
                "This host name is not allowed. Open the console by IP address, or add the name to stead.toml: [web] hosts = [\"…\"].\n",
            ),
        };
        headers::always(response.headers_mut());
        if counted {
            context.metrics.record_request(CompletedRequest {
                gateway: "web",
                operation: "Page",
                status: response.status().as_u16(),
                took: context.clock.instant().saturating_duration_since(began),
            });
        }
        response
    }

    async fn route(&self, peer: Peer, parts: Parts, body: Body) -> Response<Answer> {
        let path = parts.uri.path();
        if path == "/session" || (path == CHALLENGE && parts.method == Method::POST) {
            return self.session(peer, parts, body).await;
        }
        if path.starts_with("/api/") {
            return self.api(peer, parts, body).await;
        }
        if !guard::is_safe(&parts.method) {
            return problem(
                StatusCode::METHOD_NOT_ALLOWED,
                codes::INVALID,
                "method not allowed for a page",
                "use GET",
            );
        }
        if ["vms", "media"].iter().any(|name| self.0.assets.modules.is_running(name))
            && let Some(script) = crate::novnc::script(path).await
        {
            return answer(StatusCode::OK, crate::assets::SCRIPT, script);
        }
        self.page(&parts).await
    }

    /// Pages and files. All but the pages themselves is the same for everybody, and in the source.
    async fn page(&self, parts: &Parts) -> Response<Answer> {
        let (path, assets) = (parts.uri.path(), &self.0.assets);
        if navigation::is_page(&assets.modules, path) {
            return match self.user_of(parts).await {
                Ok(user) => {
                    let in_use = navigation::modules_in_use(&assets.modules, &self.0.context, &user.identity);
                    let links =
                        Navigation::of(&assets.modules, &user.identity, &self.describe(&user), &in_use);

                    let mut response =
                        match links.start.as_deref().filter(|start| path == "/" && *start != "/") {
                            Some(start) => redirect(start),
                            None => answer(StatusCode::OK, HTML, assets.index(path, &links)),
                        };
                    self.renew_cookie(&mut response, &user.session, is_https(parts));
                    response
                }
                Err(_) => redirect(&match parts.uri.query() {
                    Some(query) => format!(
                        "/signin?next={}",
                        utf8_percent_encode(&format!("{path}?{query}"), NON_ALPHANUMERIC)
                    ),
                    None => "/signin".to_owned(),
                }),
            };
        }
        if path == "/signin" {
            return answer(StatusCode::OK, HTML, assets.sign_in());
        }
        let kept = match path {
            "/icon.svg" => Some(("image/svg+xml", Assets::icon(), "public, max-age=86400")),
            "/link.js" => Some((crate::assets::SCRIPT, assets.link_script(), "no-cache")),
            path => assets.find(path).map(|(kind, text)| (kind, text, "public, max-age=31536000, immutable")),
        };
        let Some((kind, text, keep)) = kept else {
            return answer(
                StatusCode::NOT_FOUND,
                "text/plain; charset=utf-8",
                "Page not found. The console is at /.\n",
            );
        };
        let compressed = assets.gzip.get(&parts.headers, path, &text);
        let encoding = compressed.is_some().then_some((CONTENT_ENCODING, "gzip"));
        let mut response = answer(StatusCode::OK, kind, compressed.unwrap_or(text));
        for (name, value) in [(CACHE_CONTROL, keep), (VARY, "accept-encoding")].into_iter().chain(encoding) {
            response.headers_mut().insert(name, HeaderValue::from_static(value));
        }
        response
    }

    /// `/session`: sign-in, who this is, sign-out.
    async fn session(&self, peer: Peer, parts: Parts, body: Body) -> Response<Answer> {
        if !guard::is_same_origin(&parts) {
            return foreign();
        }
        match parts.method {
            Method::POST if parts.uri.path() == CHALLENGE => {
                let (challenge, _) = self.0.tokens.issue(Kind::Challenge, "");
                let body = serde_json::json!({ "challenge": challenge });
                answer(StatusCode::OK, "application/json", body.to_string())
            }
            Method::POST => self.sign_in(peer, &parts, body).await,
            Method::GET => self.who(&parts).await,
            Method::DELETE => self.sign_out(&parts).await,
            _ => problem(
                StatusCode::METHOD_NOT_ALLOWED,
                codes::INVALID,
                "method not allowed for a session",
                "use POST, GET or DELETE",
            ),
        }
    }

    async fn who(&self, parts: &Parts) -> Response<Answer> {
        let user = match self.user_of(parts).await {
            Ok(user) => user,
            // Without a session, the response is empty rather than an error.
            Err(Refusal::SignedOut) => return answer(StatusCode::OK, "application/json", "{}"),
            Err(refusal) => return refuse(refusal),
        };

        let mut response = answer(StatusCode::OK, "application/json", self.describe(&user).to_string());
        self.renew_cookie(&mut response, &user.session, is_https(parts));
        response
    }

    fn describe(&self, user: &SignedIn) -> serde_json::Value {
        let identity: &Identity = &user.identity;
        let body = SessionAnswer {
            user: &identity.principal.0,
            access_key: &identity.access_key,
            administrator: self
                .0
                .context
                .access()
                .check(&AccessRequest::bucket(identity, Action::CreateBucket, ""))
                .is_ok(),
            may_monitor: identity.may_monitor(),
            may_read_log: Permission::ReadLog.allows(identity),
            may_manage_cluster: Permission::AdministerCluster.allows(identity),
            tenant: identity.tenant().unwrap_or(&self.0.context.tenant).as_str(),
            in_main_tenant: identity.is_in_main_tenant(),
            has_account: identity.is_session(),
            has_folders: !identity.folders().is_empty(),
            only_folders: !Permission::SeeTenantPages.allows(identity),
            may_share: Permission::Share.allows(identity),
            may_operate: Permission::AdministerTenant.allows(identity),
            read_only: identity.scope.read_only,
            csrf: &user.session.csrf,
            expires_micros: self.0.sessions.used_now(&user.session).expires().as_micros(),
            node: self.0.context.node.to_string(),
            release: env!("CARGO_PKG_VERSION"),
        };
        serde_json::json!(body)
    }

    /// Passes a request to the API, in the name of the session's user.
    async fn api(&self, peer: Peer, mut parts: Parts, body: Body) -> Response<Answer> {
        let SignedIn { identity, session, is_current } = match self.user_of(&parts).await {
            Ok(user) => user,
            Err(refusal) => return refuse(refusal),
        };
        let trusted = guard::is_safe(&parts.method) || guard::has_token(&parts.headers, &session.csrf);
        if !trusted || !guard::is_same_origin(&parts) {
            return foreign();
        }

        // The API gets no credentials.
        parts.headers.remove(COOKIE);
        parts.headers.remove(AUTHORIZATION);
        parts.headers.remove(guard::CSRF);
        let uri = parts.uri.clone();
        let is_https = is_https(&parts);

        // The API may wait for a quorum, and this node may learn only then that the session has ended. A session that
        // was checked against a stale view is therefore checked again before each poll of the call.
        let mut call = self.0.backend.call(identity, peer, Request::from_parts(parts, body));
        let checked_call = std::future::poll_fn(|cx| {
            if !is_current && let Err(refusal) = self.0.sessions.verify(&session) {
                return Poll::Ready(refuse(refusal));
            }
            call.as_mut().poll(cx)
        });
        let mut response = checked_call.await;

        let streams = response
            .headers()
            .get(CONTENT_TYPE)
            .is_some_and(|kind| kind.as_bytes().starts_with(b"text/event-stream"));
        headers::data(response.headers_mut(), &uri);
        self.renew_cookie(&mut response, &session, is_https);

        response.map(|body| self.until_signed_out(body, session, streams))
    }

    /// Ends a response with its session. A running download counts as activity; an open event stream does not.
    fn until_signed_out(&self, mut body: Answer, session: Session, is_event_stream: bool) -> Answer {
        let sessions = self.0.sessions.clone();
        let is_open = move || sessions.keep_alive(&session, !is_event_stream);

        // `Guarded` does not check the first frame, but that of an event stream can come long after the request.
        if is_event_stream {
            let mut first_check = Some(is_open.clone());
            body = boxed(body.map_frame(move |frame| match first_check.take() {
                Some(is_open) if !is_open() => Frame::data(Bytes::new()),
                _ => frame,
            }));
        }

        let check = move || is_open().then_some(()).ok_or("the console session has ended");
        boxed(Guarded::new(&self.0.context, body, check))
    }
}

pub(crate) fn foreign() -> Response<Answer> {
    problem(
        StatusCode::FORBIDDEN,
        codes::ACCESS_DENIED,
        "the request did not originate from this console",
        "reload the page and try again",
    )
}
