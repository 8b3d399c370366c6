//! HTTP/2 connections. Services receive each request in its HTTP/1.1 form.
//!
//! This uses `h2` directly, because hyper's server neither sends `100 Continue` nor times out a stream whose client
//! has stopped reading.

use super::connection::TrackedStream;
use super::source::Source;
use super::{ListenOptions, Stream, linger};
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::{FuturesUnordered, StreamExt};
use h2::server::SendResponse;
use h2::{Reason, RecvStream, SendStream};
use http::header::{CONTENT_LENGTH, COOKIE, DATE, EXPECT, HOST, TRANSFER_ENCODING};
use http::request::Parts;
use http::{HeaderValue, Method, Request, Response, StatusCode, Uri};
use http_body::Body;
use http_body_util::BodyExt;
use http_body_util::combinators::UnsyncBoxBody;
use std::future::poll_fn;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};
use stead_runtime::{Clock, TaskKind, Tasks};
use tokio::sync::{Semaphore, oneshot};
use tokio::time::{sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

const MAX_STREAMS: u32 = 100;
const STREAM_WINDOW_BYTES: u32 = 1 << 20;
const CONNECTION_WINDOW_BYTES: u32 = 4 << 20;
const SEND_BUFFER_BYTES: usize = 256 << 10;
/// Time for an idle client to acknowledge `GOAWAY`.
const GOAWAY_TIMEOUT: Duration = Duration::from_secs(1);
/// HTTP/2 forbids these headers.
const CONNECTION_HEADERS: [&str; 5] =
    ["connection", "keep-alive", "proxy-connection", "transfer-encoding", "upgrade"];

pub(super) type Error = Box<dyn std::error::Error + Send + Sync>;
type ResponseBody = UnsyncBoxBody<Bytes, Error>;
type Handler = dyn Fn(Request<Source>) -> BoxFuture<'static, Response<ResponseBody>> + Send + Sync;

/// Serves one connection.
pub(super) struct Server {
    pub handler: Box<Handler>,
    pub options: ListenOptions,
    pub clock: Clock,
    pub tasks: Tasks,
    /// Limits the concurrent requests on all of the listener's connections.
    pub requests: Arc<Semaphore>,
}

impl Server {
    /// Runs until the client closes the connection, or until it is idle for too long or at shutdown.
    pub async fn serve(
        self,
        mut io: TrackedStream<Stream>,
        idle_timeout: &(dyn Fn() -> Duration + Sync),
    ) -> Result<(), Error> {
        // Control frames are not requests, so this loop times idleness. The listener only detects a blocked socket.
        let activity = io.activity.clone();
        let _busy = activity.request();
        let handshake = h2::server::Builder::new()
            .max_concurrent_streams(MAX_STREAMS)
            .max_header_list_size(self.options.head_bytes.try_into()?)
            .initial_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .max_send_buffer_size(SEND_BUFFER_BYTES)
            .handshake(&mut io);
        let mut connection = timeout(self.options.head_timeout, handshake).await??;
        let server = Arc::new(self);
        let mut shutdown = server.tasks.shutdown_signal();
        let mut streams = FuturesUnordered::new();
        let mut closing = false;
        loop {
            let idle = if closing { GOAWAY_TIMEOUT } else { idle_timeout() };
            tokio::select! {
                biased;
                Some(_) = streams.next() => continue,
                () = shutdown.wait(), if !closing => {}
                accepted = connection.accept() => {
                    let Some((request, sender)) = accepted.transpose()? else { break };
                    let stream = server.clone().serve_stream(request, sender);
                    let task = server.tasks.spawn(TaskKind::Connection, server.options.name, stream);
                    streams.push(AbortOnDropHandle::new(task));
                    continue;
                }
                () = sleep(idle), if streams.is_empty() => if closing && !activity.is_writing() {
                    return Ok(());
                }
            }
            closing = true;
            connection.graceful_shutdown();
        }
        drop((connection, streams));
        linger(io.inner).await;
        Ok(())
    }

    /// Handles one request. An early return resets the stream, so a truncated response never looks complete.
    async fn serve_stream(
        self: Arc<Self>,
        request: Request<RecvStream>,
        mut sender: SendResponse<Bytes>,
    ) -> Result<(), Error> {
        let Ok(_permit) = self.requests.try_acquire() else {
            sender.send_response(empty(StatusCode::SERVICE_UNAVAILABLE), true)?;
            return Ok(());
        };
        let (mut head, body) = request.into_parts();
        if to_http1(&mut head, !body.is_end_stream()).is_none() {
            sender.send_response(empty(StatusCode::BAD_REQUEST), true)?;
            return Ok(());
        }
        let is_head = head.method == Method::HEAD;
        let mut expects_continue = head.headers.contains_key(EXPECT);
        let (on_read, mut first_read) = oneshot::channel();
        let body = Source::http2(body, &head.headers, on_read);
        let mut handler = (self.handler)(Request::from_parts(head, body));
        let response = loop {
            tokio::select! {
                biased;
                reason = poll_fn(|cx| sender.poll_reset(cx)) => return Err(h2::Error::from(reason?).into()),
                response = &mut handler => break response,
                read = &mut first_read, if expects_continue => {
                    expects_continue = false;
                    if read.is_ok() {
                        sender.send_informational(empty(StatusCode::CONTINUE))?;
                    }
                }
            }
        };
        self.respond(response, is_head, sender).await
    }

    async fn respond(
        &self,
        response: Response<ResponseBody>,
        is_head: bool,
        mut sender: SendResponse<Bytes>,
    ) -> Result<(), Error> {
        let (mut head, mut body) = response.into_parts();
        for name in CONNECTION_HEADERS {
            head.headers.remove(name);
        }
        let now = UNIX_EPOCH + Duration::from_micros(self.clock.system_micros().max(0) as u64);
        head.headers.entry(DATE).or_insert(httpdate::fmt_http_date(now).try_into()?);
        let no_content = matches!(head.status, StatusCode::NO_CONTENT | StatusCode::NOT_MODIFIED);
        if no_content {
            head.headers.remove(CONTENT_LENGTH);
        } else if let Some(length) = body.size_hint().exact().filter(|length| *length > 0 || !is_head) {
            head.headers.entry(CONTENT_LENGTH).or_insert(length.into());
        }
        let mut done = is_head || no_content || body.is_end_stream();
        let mut stream = sender.send_response(Response::from_parts(head, ()), done)?;
        while !done {
            let frame = tokio::select! {
                biased;
                frame = body.frame() => frame.transpose(),
                reason = poll_fn(|cx| stream.poll_reset(cx)) => Err(h2::Error::from(reason?).into()),
            };
            let frame = frame.inspect_err(|_| stream.send_reset(Reason::INTERNAL_ERROR))?;
            done = frame.is_none() || body.is_end_stream();
            let data = frame.and_then(|frame| frame.into_data().ok()).unwrap_or_default();
            self.send_data(&mut stream, data, done).await?;
        }
        Ok(())
    }

    /// Sends data as the client's flow control window allows.
    async fn send_data(
        &self,
        stream: &mut SendStream<Bytes>,
        mut data: Bytes,
        last: bool,
    ) -> Result<(), Error> {
        if data.is_empty() && last {
            stream.send_data(Bytes::new(), true)?;
        }
        while !data.is_empty() {
            stream.reserve_capacity(data.len().min(SEND_BUFFER_BYTES));
            while stream.capacity() == 0 {
                let capacity =
                    timeout(self.options.body_stall, poll_fn(|cx| stream.poll_capacity(cx))).await?;
                capacity.ok_or("the stream is closed")??;
            }
            let chunk = data.split_to(data.len().min(stream.capacity()));
            stream.send_data(chunk, last && data.is_empty())?;
        }
        Ok(())
    }
}

fn empty(status: StatusCode) -> Response<()> {
    let mut response = Response::new(());
    *response.status_mut() = status;
    response
}

/// Moves `:authority` to `Host`, which signatures cover, joins cookies, and marks a body of unknown length as chunked.
/// Returns `None` if the request has no path or names two different hosts.
fn to_http1(head: &mut Parts, has_body: bool) -> Option<()> {
    let headers = &mut head.headers;
    if let Some(authority) = head.uri.authority() {
        let host = HeaderValue::from_str(authority.as_str()).ok()?;
        if headers.insert(HOST, host.clone()).is_some_and(|other| other != host) {
            return None;
        }
    }
    head.uri = Uri::from(head.uri.path_and_query()?.clone());
    let cookies: Vec<_> = headers.get_all(COOKIE).iter().map(HeaderValue::as_bytes).collect();
    if cookies.len() > 1 {
        let joined = HeaderValue::from_bytes(&cookies.join(&b"; "[..])).ok()?;
        headers.insert(COOKIE, joined);
    }
    if has_body && !headers.contains_key(CONTENT_LENGTH) {
        headers.insert(TRANSFER_ENCODING, HeaderValue::from_static("chunked"));
    }
    Some(())
}
