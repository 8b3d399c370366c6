//! The loop: accept, serve, sweep, drain.

use super::bind::Accepted;
use super::connection::{Activity, RequestGuard, Timeouts, TrackedStream};
use super::linger::linger;
use super::source::Source;
use super::tcp::handshake;
use super::{AllowList, Stream, http2};
use super::{Body, ListenOptions, Listener, Peer, Runtime, Service, TrustedProxies};
use crate::boxed::{BoxedBody, box_body};
use crate::tls::Acceptor;
use bytes::Bytes;
use futures::future::BoxFuture;
use http::header::{CONNECTION, EXPECT, HeaderValue};
use http::{Request, Response, StatusCode};
use http_body::{Frame, SizeHint};
use http_body_util::Full;
use hyper::server::conn::http1;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use prometheus_client::metrics::gauge::Gauge;
use std::collections::HashMap;
use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;
use stead_runtime::TaskKind;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::Semaphore;
use tokio::task::AbortHandle;

const TOO_MANY: &[u8] =
    b"HTTP/1.1 503 Service Unavailable\r\nconnection: close\r\nretry-after: 5\r\ncontent-length: 0\r\n\r\n";
/// The maximum number of request headers. hyper allocates space for this many per request.
const HEADERS_MAX: usize = 256;
const SWEEP_EVERY: Duration = Duration::from_secs(1);
/// The timeout for completing a request head while the server drains.
const DRAIN_HEAD: Duration = Duration::from_secs(1);

/// The open connections of one listener.
struct Connections {
    open: Mutex<Open>,
    gauge: Gauge,
    draining: AtomicBool,
    proxies: TrustedProxies,
    allowed: AllowList,
    acceptor: Option<Acceptor>,
    http2_requests: Arc<Semaphore>,
    options: ListenOptions,
}

/// The open connections by id, and the last id.
#[derive(Default)]
struct Open {
    last: u64,
    by_id: HashMap<u64, (Arc<Activity>, AbortHandle)>,
}

/// Takes a connection off the list when its task ends, however it ends.
struct Entry {
    id: u64,
    connections: Arc<Connections>,
}

impl Drop for Entry {
    fn drop(&mut self) {
        self.connections.open.lock().by_id.remove(&self.id);
        self.connections.gauge.dec();
    }
}

impl Connections {
    fn count(&self) -> usize {
        self.open.lock().by_id.len()
    }

    fn sweep(&self, timeouts: Timeouts) {
        let overdue = |(activity, abort): &(Arc<Activity>, AbortHandle)| {
            activity.overdue(timeouts).then(|| abort.clone())
        };
        let given_up: Vec<_> = self.open.lock().by_id.values().filter_map(overdue).collect();
        given_up.iter().for_each(AbortHandle::abort);
    }

    fn abort_all(&self) {
        let all: Vec<_> = self.open.lock().by_id.values().map(|(_, abort)| abort.clone()).collect();
        all.iter().for_each(AbortHandle::abort);
    }
}

/// Serves until shutdown, then waits up to `options.drain` for the requests in flight.
pub async fn serve<S: Service>(listener: Listener, service: S, options: ListenOptions, runtime: Runtime) {
    let handler = move |peer, request| -> BoxFuture<'static, _> {
        let service = service.clone();
        Box::pin(async move { service.call(peer, request).await.map(box_body) })
    };
    serve_boxed(listener, Arc::new(handler), options, runtime).await;
}

/// A [`Service`] without its type, so that hyper, h2 and TLS are compiled once.
type Handler = Arc<dyn Fn(Peer, Request<Body>) -> BoxFuture<'static, Response<BoxedBody>> + Send + Sync>;

fn serve_boxed(
    listener: Listener,
    service: Handler,
    options: ListenOptions,
    runtime: Runtime,
) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let connections = Arc::new(Connections {
            open: Mutex::default(),
            gauge: runtime.metrics.connections(options.name),
            draining: AtomicBool::new(false),
            proxies: listener.proxies().clone(),
            allowed: listener.allow_list().clone(),
            acceptor: listener.tls().map(|tls| tls.acceptor(&["h2", "http/1.1"])),
            http2_requests: Arc::new(Semaphore::new(options.max_connections.min(Semaphore::MAX_PERMITS))),
            options: options.clone(),
        });
        let mut shutdown = runtime.tasks.shutdown_signal();
        let mut sweep = tokio::time::interval(SWEEP_EVERY);
        sweep.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                biased;
                () = shutdown.wait() => break,
                _ = sweep.tick() => connections.sweep(timeouts(&options, connections.count())),
                accepted = listener.accept() => match accepted {
                    Ok(accepted) => admit(accepted, &service, &options, &runtime, &connections),
                    Err(error) => back_off(&error).await,
                },
            }
        }
        drop(listener);
        drain(&connections, &options).await;
    })
}

/// Ignores an aborted connection, but pauses after running out of file descriptors, to avoid a busy loop.
pub(super) async fn back_off(error: &std::io::Error) {
    tracing::debug!(%error, "cannot accept a connection");
    tokio::time::sleep(Duration::from_millis(20)).await;
}

fn timeouts(options: &ListenOptions, open: usize) -> Timeouts {
    let crowded = open > options.max_connections / 2;
    let idle = if crowded { options.idle_timeout / 10 } else { options.idle_timeout };
    Timeouts { idle, head: options.head_timeout, stall: options.body_stall }
}

async fn drain(connections: &Connections, options: &ListenOptions) {
    connections.draining.store(true, Ordering::Release);
    let timeouts = Timeouts { idle: Duration::ZERO, head: DRAIN_HEAD, stall: options.body_stall };
    let step = Duration::from_millis(10);
    let mut left = options.drain;
    while connections.count() > 0 && !left.is_zero() {
        connections.sweep(timeouts);
        tokio::time::sleep(step).await;
        left = left.saturating_sub(step);
    }
    connections.abort_all();
}

fn admit(
    accepted: Accepted,
    service: &Handler,
    options: &ListenOptions,
    runtime: &Runtime,
    connections: &Arc<Connections>,
) {
    if connections.count() >= options.max_connections {
        runtime.metrics.refused(options.name);
        // Try only once. A client that is not ready just sees the connection close.
        let _ = match &accepted {
            Accepted::Tcp(..) if connections.acceptor.is_some() => Ok(0),
            Accepted::Tcp(stream, _) => stream.try_write(TOO_MANY),
            Accepted::Unix(stream) => stream.try_write(TOO_MANY),
        };
        return;
    }
    let remote = match &accepted {
        Accepted::Tcp(_, remote) => Some(*remote),
        Accepted::Unix(_) => None,
    };
    let activity = Activity::new(runtime.clock.clone());
    let answering = ConnectionState {
        service: service.clone(),
        peer: Peer { remote },
        activity: activity.clone(),
        connections: connections.clone(),
        runtime: runtime.clone(),
    };
    // The lock is held until the task is on the list; a task that ends at once waits for it.
    let mut open = connections.open.lock();
    open.last += 1;
    let id = open.last;
    let entry = Entry { id, connections: connections.clone() };
    connections.gauge.inc();
    let task = runtime.tasks.spawn(TaskKind::Connection, options.name, async move {
        let _entry = entry;
        // Errors that the client causes are not server faults.
        if let Err(error) = connection(accepted, answering).await {
            tracing::trace!(%error, "connection closed");
        }
    });
    open.by_id.insert(id, (activity, task.abort_handle()));
}

/// Performs the TLS handshake, if any, and serves the negotiated protocol.
async fn connection(accepted: Accepted, answering: ConnectionState) -> Result<(), http2::Error> {
    let connections = answering.connections.clone();
    let (options, activity) = (&connections.options, answering.activity.clone());
    let inner = match accepted {
        Accepted::Unix(inner) => return Ok(serve_http1(TrackedStream { inner, activity }, answering).await?),
        Accepted::Tcp(stream, _) => {
            handshake(stream, connections.acceptor.as_ref(), options.head_timeout).await?
        }
    };
    let io = TrackedStream { inner, activity };
    if !matches!(&io.inner, Stream::Right(tls) if tls.get_ref().1.alpn_protocol() == Some(b"h2")) {
        return Ok(serve_http1(io, answering).await?);
    }
    let server = http2::Server {
        options: options.clone(),
        clock: answering.runtime.clock.clone(),
        tasks: answering.runtime.tasks.clone(),
        requests: connections.http2_requests.clone(),
        handler: Box::new(move |request| Box::pin(answering.clone().answer(request))),
    };
    Box::pin(server.serve(io, &|| timeouts(options, connections.count()).idle)).await
}

async fn serve_http1<T>(mut io: TrackedStream<T>, answering: ConnectionState) -> Result<(), hyper::Error>
where
    T: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let head_bytes = answering.connections.options.head_bytes;
    let service = hyper::service::service_fn(move |request: Request<_>| {
        let answering = answering.clone();
        // Box the future, or hyper would reserve tens of KiB for it in every idle connection.
        Box::pin(async move {
            let _in_request = answering.activity.request();
            let activity = answering.activity.clone();
            let mut response = answering.answer(request.map(Source::Http1)).await;
            if let Some(upgrade) = response.extensions_mut().remove() {
                let _ = activity.upgrade.set(upgrade);
            }
            Ok::<_, Infallible>(response.map(|inner| Tracked { inner, _in_request }))
        })
    });
    let mut connection = http1::Builder::new()
        .max_buf_size(head_bytes)
        .max_headers(HEADERS_MAX)
        .header_read_timeout(None) // it would end idle connections, too; the sweep knows the difference
        .serve_connection(TokioIo::new(&mut io), service);
    (&mut connection).await?;
    let read = connection.into_parts().read_buf;
    if let Some(upgrade) = io.activity.upgrade.get().cloned() {
        let _in_request = io.activity.request();
        upgrade.run(Box::new(io), read).await;
        return Ok(());
    }
    Box::pin(linger(io.inner)).await;
    Ok(())
}

/// The state that the requests of one connection share.
#[derive(Clone)]
struct ConnectionState {
    service: Handler,
    peer: Peer,
    activity: Arc<Activity>,
    connections: Arc<Connections>,
    runtime: Runtime,
}

/// The parser stops reading a head at its limit, but may have read up to that much more by then.
fn head_bytes(request: &Request<Body>) -> usize {
    let uri = request.uri().path_and_query().map_or(0, |path| path.as_str().len());
    uri + request.headers().iter().map(|(name, value)| name.as_str().len() + value.len() + 4).sum::<usize>()
}

fn reject(status: StatusCode, message: &'static str) -> Response<BoxedBody> {
    let mut response = Response::new(box_body(Full::from(message)));
    *response.status_mut() = status;
    response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    response
}

impl ConnectionState {
    async fn answer(self, request: Request<Source>) -> Response<BoxedBody> {
        let Connections { options, proxies, acceptor, .. } = &*self.connections;
        let clock = self.runtime.clock.clone();
        let mut request = request.map(|body| Body::new(body, clock, options.body_stall, options.body_rate));
        let waits = request.headers().contains_key(EXPECT);
        let leftover = request.body_mut().leftover(waits);
        let mut response =
            if head_bytes(&request) <= options.head_bytes && request.headers().len() <= HEADERS_MAX {
                match proxies.resolve(self.peer, request.headers_mut()) {
                    Ok(client) if !self.connections.allowed.allows(client) => {
                        self.runtime.metrics.refused(options.name);
                        reject(StatusCode::FORBIDDEN, "Your address is not in this service's allow list.\n")
                    }
                    Ok(client) => {
                        if acceptor.is_some() {
                            proxies.mark_secure(self.peer, request.headers_mut());
                        }
                        (self.service)(client, request).await
                    }
                    Err(message) => reject(StatusCode::BAD_REQUEST, message),
                }
            } else {
                reject(StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE, "")
            };
        let reusable = match leftover {
            Some(leftover) => leftover.read().await,
            None => true,
        };
        if !reusable || self.connections.draining.load(Ordering::Acquire) {
            response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        }
        response
    }
}

/// A response body that ends its request when it is dropped.
struct Tracked<B> {
    inner: B,
    _in_request: RequestGuard,
}

impl<B: http_body::Body<Data = Bytes> + Unpin> http_body::Body for Tracked<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        Pin::new(&mut self.inner).poll_frame(cx)
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}
