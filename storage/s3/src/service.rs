//! The HTTP service, through which every request and response passes.

mod in_process;

use crate::auth::{Keys, claimed_key};
use crate::body::{Checked, ErrorSlot, Kind, Tracked, UnreadBody};
use crate::content_md5::Hasher;
use crate::errors::{self, RequestInfo};
use crate::host::Domains;
use crate::logging::CapturedRequest;
use crate::target::{Target, is_extension, query_pairs, query_value};
use crate::{S3Options, framing, gate, ops, post, presigned, route, signed_date, xml};
use http::header::{
    ACCESS_CONTROL_REQUEST_METHOD, CONNECTION, HOST, HeaderName, HeaderValue, ORIGIN, SERVER, USER_AGENT,
};
use http::request::Parts;
use http::{HeaderMap, Method, Request, Response, StatusCode};
use s3s::service::{S3Service, S3ServiceBuilder};
use s3s::{Body, S3Result, s3_error};
use std::borrow::Cow;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use stead_auth::Identity;
use stead_auth::identity::{Caller, Conditions, via};
use stead_event::body::Versioning;
use stead_event::{Timestamp, Via};
use stead_metrics::CompletedRequest;
use stead_net::{Peer, listen};
use stead_objects::{Fence, ObjectError, Objects, ReadContext, WriteContext};
use stead_runtime::logging::in_request;

/// The gateway's name in events and metrics.
pub const NAME: &str = "s3";

/// Names the lock and the token that changes are only accepted with: `NAME=TOKEN`.
const LOCK: HeaderName = HeaderName::from_static("x-stead-lock");
const X_AMZ_REQUEST_ID: HeaderName = HeaderName::from_static("x-amz-request-id");
const X_AMZ_ID_2: HeaderName = HeaderName::from_static("x-amz-id-2");

/// The id and origin of a request, which its events record.
#[derive(Clone, Debug)]
pub struct RequestContext {
    /// The value of `x-amz-request-id`.
    pub id: String,
    /// The other side.
    pub peer: Peer,
    /// The client's user agent.
    pub agent: Option<String>,
    /// Whether the client used TLS.
    secure: bool,
    /// The caller, once it is authenticated.
    who: Arc<OnceLock<Arc<Identity>>>,
}

impl RequestContext {
    fn new(context: &ReadContext, peer: Peer, headers: &HeaderMap) -> Self {
        let id = hex::encode_upper(context.rng.bytes::<8>());
        let agent = headers.get(USER_AGENT).and_then(|agent| agent.to_str().ok());
        Self {
            id,
            peer,
            agent: agent.map(|agent| agent.chars().take(200).collect()),
            secure: listen::is_secure(headers),
            who: Arc::default(),
        }
    }

    /// Records the caller.
    pub fn is_of(&self, who: &Arc<Identity>) -> &Self {
        // A request that is authenticated twice has the same caller both times.
        let _ = self.who.set(who.clone());
        self
    }

    /// The caller, if it was authenticated.
    pub fn who(&self) -> Option<&Identity> {
        self.who.get().map(|who| &**who)
    }

    /// The caller of this request.
    pub(crate) fn caller(&self, who: &Identity) -> Caller {
        let conditions = Conditions { secure: self.secure, ..Conditions::default() };
        Caller::for_request(who, self.via(), conditions)
    }

    /// The origin in the form that events record.
    pub fn via(&self) -> Via {
        Via {
            protocol: NAME.into(),
            remote: self.peer.remote.map(|remote| remote.to_string()),
            agent: self.agent.clone(),
            request: Some(self.id.clone()),
        }
    }
}

/// Translates S3 requests into operations on objects.
pub struct S3Gateway {
    pub(crate) objects: Objects,
    pub(crate) options: S3Options,
    pub(crate) keys: Keys,
    /// Unset in a gateway without a data directory.
    pub(crate) md5: OnceLock<Arc<Hasher>>,
    domains: Domains,
}

impl S3Gateway {
    pub(crate) fn new(context: WriteContext, options: S3Options) -> Self {
        let keys = Keys { context: context.read_only().clone(), region: options.region.as_str().into() };
        let domains = Domains::new(&options.domains);
        Self { domains, objects: Objects::new(context), options, keys, md5: OnceLock::new() }
    }

    /// A copy whose writes require a lock.
    fn fenced(&self, fence: Fence) -> Self {
        Self {
            objects: self.objects.fenced(Some(fence)),
            options: self.options.clone(),
            keys: self.keys.clone(),
            md5: self.md5.clone(),
            domains: self.domains.clone(),
        }
    }

    /// An `s3s` service that authenticates, authorizes and runs this gateway's operations.
    pub(crate) fn dispatcher(self: &Arc<Self>) -> S3ServiceBuilder {
        let mut builder = S3ServiceBuilder::new(ops::Operations(self.clone()));
        builder.set_auth(self.keys.clone());
        builder.set_access(self.keys.clone());
        builder.set_host(self.domains.clone());
        builder
    }

    /// Parses a request's target from its host and path.
    pub(crate) fn target(&self, head: &Parts) -> S3Result<Target> {
        let host = host(head);
        let bucket = self.domains.site(host).or_else(|| self.domains.bucket(host));
        Target::parse(bucket.as_deref(), head.uri.path())
    }

    /// Captures a request if its bucket has access logging.
    fn note(
        &self,
        arrival: &RequestContext,
        head: &Parts,
        (is_site, began): (bool, Instant),
    ) -> Option<CapturedRequest> {
        let target = self.target(head).ok()?;
        let logged = self.options.access_logs.of(self.context(), target.bucket()?)?;
        let at = (self.context().now(), began);
        Some(CapturedRequest::new(logged, arrival, (head, &target, is_site), at))
    }

    /// The bucket of a website request. CORS preflights are not website requests.
    fn site_of(&self, head: &Parts) -> Option<String> {
        let asks = head.method != Method::OPTIONS;
        asks.then(|| self.domains.site(host(head))).flatten()
    }

    /// The read context.
    pub(crate) fn context(&self) -> &ReadContext {
        self.objects.context().read_only()
    }

    /// Buckets and objects as they are now.
    pub(crate) fn names(&self) -> S3Result<stead_view::Names> {
        self.context().views.names().map_err(|error| errors::from_object(error.into()))
    }

    /// The record of an existing bucket.
    pub(crate) fn bucket(&self, bucket: &str) -> S3Result<stead_view::BucketRecord> {
        self.names()?
            .bucket(bucket)
            .map_err(|error| errors::from_object(error.into()))?
            .ok_or_else(|| errors::from_object(ObjectError::NoSuchBucket(bucket.to_owned())))
    }

    /// Whether a bucket's versioning was ever enabled.
    pub(crate) fn is_versioned(&self, bucket: &str) -> S3Result<bool> {
        Ok(self.bucket(bucket)?.versioning != Versioning::Off)
    }
}

/// The S3 protocol as a service for [`listen::serve`]. Cheap to clone.
#[derive(Clone)]
pub struct Service {
    gateway: Arc<S3Gateway>,
    s3s: S3Service,
}

impl Service {
    /// Creates the service.
    pub(crate) fn new(context: WriteContext, options: S3Options) -> Self {
        Self::of(Arc::new(S3Gateway::new(context, options)))
    }

    /// Reports the MD5s of edited files, and caches them in a directory.
    pub(crate) fn enable_md5(&self, directory: std::path::PathBuf) {
        let hasher = Hasher::new(self.gateway.objects.clone(), directory);
        self.gateway.md5.get_or_init(|| Arc::new(hasher));
    }

    /// Serves the buckets below `s3.NAME` too.
    pub(crate) fn set_cluster_name(&self, name: Option<String>) {
        self.gateway.domains.set(&self.gateway.options.domains, name);
    }

    fn of(gateway: Arc<S3Gateway>) -> Self {
        let mut builder = gateway.dispatcher();
        builder.set_route(route::DataPlane(gateway.clone()));
        Self { gateway, s3s: builder.build() }
    }

    /// A copy for one request whose writes require the named lock.
    fn fenced(&self, named: &HeaderValue) -> S3Result<Self> {
        let fence = named.to_str().map_err(|_| s3_error!(InvalidRequest, "x-stead-lock is not valid text"));
        let fence = Fence::parse(fence?).map_err(errors::from_object)?;
        Ok(Self::of(Arc::new(self.gateway.fenced(fence))))
    }

    /// Throttles wrong signatures, and ends an upload whose key is revoked.
    async fn guarded(&self, arrival: &RequestContext, head: Parts, body: Body) -> Response<Body> {
        let (context, key, via) = (self.gateway.context(), claimed_key(&head), via(NAME, arrival.peer));
        if let Some(Err(blocked)) = key.as_ref().map(|key| context.check_throttle(key, &via)) {
            return errors::answer(errors::from_object(blocked));
        }
        if let Err(error) = crate::sse::check_transport(context, &via, &head.headers) {
            return errors::answer(error);
        }
        let revoked = async {
            loop {
                tokio::time::sleep(Duration::from_secs(1)).await;
                if let Some(who) = arrival.who() {
                    return context.revoked(who).await;
                }
            }
        };
        let uploads = !head.method.is_safe();
        let answer = tokio::select! {
            biased;
            answer = self.answer(arrival, head, body) => answer,
            error = revoked, if uploads => errors::answer(errors::from_object(error)),
        };
        let signed = arrival.who().is_some();
        let is_guess = || {
            let text = answer
                .body()
                .bytes()
                .map(|body| String::from_utf8_lossy(&body).into_owned())
                .unwrap_or_default();
            // The response to HEAD names no cause.
            text.is_empty()
                || ["<Code>SignatureDoesNotMatch<", "<Code>InvalidAccessKeyId<"]
                    .iter()
                    .any(|code| text.contains(code))
        };
        if let Some(key) = key.filter(|_| signed || (answer.status() == StatusCode::FORBIDDEN && is_guess()))
        {
            context.record_attempt(&key, &via, signed);
        }
        answer
    }

    async fn answer(&self, arrival: &RequestContext, head: Parts, body: Body) -> Response<Body> {
        let fenced = match head.headers.get(LOCK).map(|named| self.fenced(named)).transpose() {
            Ok(fenced) => fenced,
            Err(error) => return errors::answer(error),
        };
        // Use a single call, because a second one would enlarge the future of every connection.
        fenced.as_ref().unwrap_or(self).answer_as(arrival, head, body).await
    }

    async fn answer_as(&self, arrival: &RequestContext, mut head: Parts, body: Body) -> Response<Body> {
        // Catch up before any lookup, so that writes acknowledged by other nodes are visible.
        if let Err(behind) = self.gateway.objects.context().caught_up().await {
            return errors::answer(errors::from_object(behind));
        }
        if let Some(bucket) = self.gateway.site_of(&head) {
            return self.gateway.site(arrival, &head, &bucket).await;
        }
        if head.method == Method::OPTIONS {
            return self.preflight(&head).unwrap_or_else(errors::answer);
        }
        match self.enter(&mut head) {
            Ok(Target::Bucket(bucket)) if is_upload_form(&head) => {
                self.gateway.post(arrival, &head, &bucket, body).await.unwrap_or_else(errors::answer)
            }
            Ok(target) if is_plain_post(&head) => errors::answer(not_a_form(&target)),
            Ok(target) => self.through_s3s(arrival, head, &target, body).await,
            Err(error) => errors::answer(error),
        }
    }

    fn preflight(&self, head: &Parts) -> S3Result<Response<Body>> {
        let target = self.gateway.target(head)?;
        self.gateway.preflight(target.bucket(), &head.headers)
    }

    /// Validates a request before `s3s`, which authenticates it again.
    fn enter(&self, head: &mut Parts) -> S3Result<Target> {
        presigned::unfold(head)?;
        signed_date::remove_empty_authorization(&mut head.headers);
        let host = self.gateway.domains.bucket(host(head));
        let target = gate::enter(head, host.as_deref(), &self.gateway.options.region)?;
        presigned::hoist(&mut head.headers, head.uri.query());
        if let Some(bucket) = target.bucket() {
            let expected = head.headers.get("x-amz-expected-bucket-owner");
            self.gateway.check_expected_owner(bucket, expected.filter(|owner| !owner.is_empty()))?;
        }
        let now = Timestamp::from_micros(self.gateway.context().clock.system_micros());
        signed_date::settle(&mut head.headers, now)?;
        presigned::verify(head, host.as_deref(), &target, &self.gateway.keys, now)?;
        Ok(target)
    }

    /// Writes the document of an error response. Its resource includes the bucket in either addressing style.
    fn rendered(
        &self,
        answer: Response<Body>,
        about: &RequestInfo<'_>,
        host: Option<&HeaderValue>,
    ) -> Response<Body> {
        if answer.status().is_success() {
            return answer;
        }
        let host = host.and_then(|host| host.to_str().ok()).unwrap_or_default();
        let bucket = self.gateway.domains.bucket(host);
        let target = Target::parse(bucket.as_deref(), about.path).ok();
        let path = match &bucket {
            Some(bucket) => Cow::from(format!("/{bucket}{}", about.path)),
            None => Cow::from(about.path),
        };
        let about = RequestInfo {
            method: about.method,
            path: &path,
            request: about.request,
            target: target.as_ref(),
        };
        errors::render(answer, &about)
    }

    async fn through_s3s(
        &self,
        arrival: &RequestContext,
        head: Parts,
        target: &Target,
        body: Body,
    ) -> Response<Body> {
        let findings = ErrorSlot::default();
        // Clients use HEAD to discover a bucket's region, even without access to it.
        let asked_for = target.bucket().filter(|_| head.method == Method::HEAD);
        // Objects leave through the data plane only.
        let is_document = !route::is_data(&head.method, head.uri.query(), &head.headers, target);
        let body = match watched(&head, target) {
            Some(kind) => Body::http_body_unsync(Checked::new(body, kind, &head.headers, findings.clone())),
            None => body,
        };
        let mut request = framing::prepare(head, body, is_document);
        request.extensions_mut().insert(arrival.clone());
        request.extensions_mut().insert(target.clone());
        match self.s3s.call(request).await {
            Ok(answer) => {
                let mut answer = findings.take().map_or(answer, errors::answer);
                if answer.status() == StatusCode::FORBIDDEN
                    && let Some(region) = asked_for.and_then(|bucket| self.gateway.region(bucket).ok())
                {
                    errors::insert(answer.headers_mut(), errors::X_AMZ_BUCKET_REGION, &region);
                }
                if is_document {
                    xml::escape_carriage_returns(xml::add_namespace(xml::place(answer)))
                } else {
                    answer
                }
            }
            Err(error) => {
                tracing::error!(?error, "cannot encode the response");
                errors::answer(s3_error!(InternalError))
            }
        }
    }
}

/// The host that the client addressed.
fn host(head: &Parts) -> &str {
    let host = head.headers.get(HOST).and_then(|host| host.to_str().ok());
    host.unwrap_or_default()
}

/// A form is on a bucket itself and signed within, if at all.
fn is_upload_form(head: &Parts) -> bool {
    is_plain_post(head) && post::is_form(&head.headers)
}

/// Whether a request can only be a form upload.
fn is_plain_post(head: &Parts) -> bool {
    head.method == Method::POST
        && query_pairs(head.uri.query().unwrap_or_default()).all(|(name, _)| is_extension(&name))
}

fn not_a_form(target: &Target) -> s3s::S3Error {
    match target {
        Target::Bucket(_) => {
            s3_error!(PreconditionFailed, "Bucket POST must be of the enclosure-type multipart/form-data")
        }
        _ => s3_error!(MethodNotAllowed),
    }
}

/// The verification that a body needs. All bodies except objects and parts are documents.
fn watched(head: &Parts, target: &Target) -> Option<Kind> {
    let query = head.uri.query();
    match head.method {
        Method::POST if query_value(query, "uploadId").is_some() => Some(Kind::Completion),
        Method::POST => Some(Kind::Document),
        Method::PUT if !route::is_data(&head.method, query, &head.headers, target) => Some(Kind::Document),
        Method::PUT => {
            let hash = head.headers.get("x-amz-content-sha256")?;
            (hash.as_bytes() == b"STREAMING-AWS4-HMAC-SHA256-PAYLOAD").then_some(Kind::Chunks)
        }
        _ => None,
    }
}

/// A cross-origin request from a browser.
struct Page {
    bucket: String,
    method: Method,
    headers: HeaderMap,
}

impl Page {
    fn of(gateway: &S3Gateway, head: &Parts) -> Option<Self> {
        if !head.headers.contains_key(ORIGIN) || head.method == Method::OPTIONS {
            return None;
        }
        let target = gateway.target(head).ok()?;
        let asked = |name: HeaderName| Some((name.clone(), head.headers.get(name)?.clone()));
        Some(Self {
            bucket: target.bucket()?.to_owned(),
            method: head.method.clone(),
            headers: [ORIGIN, ACCESS_CONTROL_REQUEST_METHOD].into_iter().filter_map(asked).collect(),
        })
    }

    fn share(&self, gateway: &S3Gateway, answer: &mut Response<Body>) {
        gateway.share(&self.bucket, &self.method, &self.headers, answer.headers_mut());
    }
}

impl listen::Service for Service {
    type Body = Body;

    async fn call(&self, peer: Peer, request: Request<listen::Body>) -> Response<Body> {
        let context = self.gateway.context();
        let began = context.clock.instant();
        let (head, body) = request.into_parts();
        let arrival = RequestContext::new(context, peer, &head.headers);
        let (method, uri) = (head.method.clone(), head.uri.clone());
        let is_site = self.gateway.site_of(&head).is_some();
        let named_host = head.headers.get(HOST).cloned();
        let page = Page::of(&self.gateway, &head);
        let offered = self.gateway.offered(&head);
        let seen = self.gateway.note(&arrival, &head, (is_site, began));
        let rest = UnreadBody::new(&head.headers);
        let body = Body::http_body(Tracked::new(body, rest.clone()));
        let answer = in_request(&arrival.id, self.guarded(&arrival, head, body)).await;
        let about = RequestInfo { method: &method, path: uri.path(), request: &arrival.id, target: None };
        let answer = match is_site {
            true => answer, // its errors are pages
            false => crate::short_paths::shorten_error(
                arrival.who(),
                self.rendered(answer, &about, named_host.as_ref()),
            ),
        };
        let mut answer =
            finish(answer, &arrival).map(|body| crate::download::log_abort(body, &arrival.id, &uri));
        if let Some(page) = page {
            page.share(&self.gateway, &mut answer);
        }
        if let Some(bucket) = offered {
            self.gateway.charge(&arrival, &bucket, &mut answer);
        }
        if let Some(seen) = seen {
            self.gateway.options.access_logs.note(&seen, &answer);
        }
        log(&about, answer.status().as_u16());
        if !rest.drained().await {
            answer.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        }
        let sent = http_body::Body::size_hint(answer.body()).exact().unwrap_or(0);
        context.metrics.received(NAME, rest.announced());
        context.metrics.sent(NAME, sent);
        context.metrics.record_request(CompletedRequest {
            gateway: NAME,
            operation: verb(&method),
            status: answer.status().as_u16(),
            took: began.elapsed(),
        });
        answer
    }
}

fn finish(mut answer: Response<Body>, arrival: &RequestContext) -> Response<Body> {
    let headers = answer.headers_mut();
    errors::insert(headers, X_AMZ_REQUEST_ID, &arrival.id);
    headers.insert(X_AMZ_ID_2, HeaderValue::from_static("stead"));
    headers.insert(SERVER, HeaderValue::from_static("Stead"));
    answer
}

/// Logs a response without its headers or query, which can contain a signature. The statuses 501, 503 and 507 are not
/// logged as server faults.
fn log(about: &RequestInfo<'_>, status: u16) {
    let RequestInfo { method, path, request, .. } = *about;
    match status {
        503 | 507 => tracing::warn!(request, %method, path, status, "request failed: service unavailable"),
        501 => tracing::debug!(request, %method, path, status, "request failed: not implemented"),
        500.. => tracing::error!(request, %method, path, status, "request failed"),
        _ => tracing::debug!(request, %method, path, status, "request completed"),
    }
}

/// A bounded set of names for metrics.
fn verb(method: &Method) -> &'static str {
    match *method {
        Method::GET => "GET",
        Method::HEAD => "HEAD",
        Method::PUT => "PUT",
        Method::POST => "POST",
        Method::DELETE => "DELETE",
        Method::OPTIONS => "OPTIONS",
        _ => "other",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{self, Write};
    use std::sync::{Mutex, PoisonError};

    #[derive(Clone, Default)]
    struct Lines(Arc<Mutex<Vec<u8>>>);

    impl Write for Lines {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.lock().unwrap_or_else(PoisonError::into_inner).write(bytes)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn failures_are_logged_by_their_weight() {
        let lines = Lines::default();
        let writer = lines.clone();
        let subscriber = tracing_subscriber::fmt()
            .with_max_level(tracing::Level::DEBUG)
            .with_ansi(false)
            .with_writer(move || writer.clone())
            .finish();
        let about = RequestInfo {
            method: &Method::GET,
            path: "/bucket/key",
            request: "0123456789ABCDEF",
            target: None,
        };
        let statuses =
            [(200, "DEBUG"), (404, "DEBUG"), (500, "ERROR"), (501, "DEBUG"), (503, "WARN"), (507, "WARN")];
        tracing::subscriber::with_default(subscriber, || {
            for (status, _) in statuses {
                log(&about, status);
            }
        });
        let text = String::from_utf8(lines.0.lock().unwrap().clone()).unwrap();
        assert_eq!(text.lines().count(), statuses.len(), "{text}");
        for (line, (status, level)) in text.lines().zip(statuses) {
            assert!(line.contains(level), "{line}");
            for field in ["0123456789ABCDEF", "method=GET", "/bucket/key", &format!("status={status}")] {
                assert!(line.contains(field), "{field}: {line}");
            }
        }
    }
}
