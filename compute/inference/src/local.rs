//! Sends requests to the servers on this node, and tracks their activity in memory.

use crate::server;
use crate::service::Models;
use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt};
use http::header::CONTENT_TYPE;
use http::{Request, Response, StatusCode};
use http_body_util::{BodyExt, Full};
use parking_lot::Mutex;
use rustix::fs::{FileType, Mode, OFlags};
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::os::fd::{AsRawFd, OwnedFd};
use std::sync::Arc;
use std::time::Duration;
use stead_module::net::client::{Endpoint, HttpClient, HttpError};
use tokio::time::{Instant, sleep};

/// The time that a stopping server has for its running requests.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(120);
/// An idle server accepts no requests for this long, so that none starts while the leader removes it.
const RETIREMENT: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(100);

/// A request for one server.
#[derive(Clone, Serialize, Deserialize)]
pub struct Call {
    pub instance: String,
    pub path: String,
    /// JSON.
    pub body: String,
}

/// A step of a response.
#[derive(Serialize, Deserialize)]
pub enum Part {
    /// The status and the content type.
    Head(u16, String),
    Data(#[serde(with = "crate::relay::base64_bytes")] Bytes),
    End,
    /// The server cannot take the request yet, or its node is unreachable.
    NotReady(String),
    /// The server failed while it had the request.
    Failed(String),
}

/// A response. Dropping it cancels the request.
pub type Parts = BoxStream<'static, Part>;

/// Converts an HTTP response to its parts.
pub fn parts_of<B>(response: Response<B>) -> Parts
where
    B: BodyExt<Data = Bytes, Error: std::fmt::Display> + Send + 'static,
{
    let kind = response.headers().get(CONTENT_TYPE).and_then(|value| value.to_str().ok());
    let head = Part::Head(response.status().as_u16(), kind.unwrap_or_default().to_owned());
    let data = response.into_body().into_data_stream();
    let data = data.map(|chunk| chunk.map_or_else(|error| Part::Failed(error.to_string()), Part::Data));
    stream::iter([head]).chain(data).chain(stream::iter([Part::End])).boxed()
}

struct Usage {
    requests: usize,
    last_used: Instant,
    closed_until: Instant,
}

/// By instance id.
#[derive(Clone, Default)]
pub struct Activity(Arc<Mutex<HashMap<String, Usage>>>);

/// Counts as a running request until it is dropped.
struct Running(Activity, String);

impl Drop for Running {
    fn drop(&mut self) {
        self.0.update(&self.1, |usage| {
            (usage.requests, usage.last_used) = (usage.requests.saturating_sub(1), Instant::now());
        });
    }
}

impl Activity {
    fn update<T>(&self, instance: &str, change: impl FnOnce(&mut Usage) -> T) -> T {
        let now = Instant::now();
        change(self.0.lock().entry(instance.to_owned()).or_insert(Usage {
            requests: 0,
            last_used: now,
            closed_until: now,
        }))
    }

    fn begin(&self, instance: &str) -> Option<Running> {
        let is_open = self.update(instance, |usage| {
            let is_open = usage.closed_until <= Instant::now();
            usage.requests += usize::from(is_open);
            is_open
        });
        is_open.then(|| Running(self.clone(), instance.to_owned()))
    }

    /// Closes a server if it has been idle for this long, and returns whether it has.
    pub fn retire(&self, instance: &str, idle: Duration) -> bool {
        self.update(instance, |usage| {
            let is_idle = usage.requests == 0 && usage.last_used.elapsed() >= idle;
            if is_idle {
                usage.closed_until = Instant::now() + RETIREMENT;
            }
            is_idle
        })
    }

    /// Closes a server, and waits for its running requests.
    pub async fn drain(&self, instance: &str) {
        let deadline = Instant::now() + DRAIN_TIMEOUT;
        self.update(instance, |usage| usage.closed_until = deadline + RETIREMENT);
        while self.update(instance, |usage| usage.requests > 0) && Instant::now() < deadline {
            sleep(POLL).await;
        }
    }

    /// Forgets the instances that no longer exist, and returns the number of running requests.
    pub fn sweep(&self, exists: impl Fn(&str) -> bool) -> usize {
        let mut all = self.0.lock();
        all.retain(|instance, usage| usage.requests > 0 || exists(instance));
        all.values().map(|usage| usage.requests).sum()
    }
}

impl Models {
    /// A handle of the socket itself. The server owns the directory, so a link there must not be followed.
    fn open_socket(&self, instance: &str) -> Option<OwnedFd> {
        let path = server::socket(&self.scheduler.container(instance));
        let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let handle = rustix::fs::open(path, flags, Mode::empty()).ok()?;
        (FileType::from_raw_mode(rustix::fs::fstat(&handle).ok()?.st_mode) == FileType::Socket)
            .then_some(handle)
    }

    /// Sends a request to a server on this node. Waiting for it to start also counts as activity.
    pub fn call_local(&self, call: Call) -> Parts {
        let only = |part| stream::iter([part]).boxed();
        let loading = move || only(Part::NotReady("its server is loading it".into()));
        let Some(running) = self.activity.begin(&call.instance) else {
            return only(Part::NotReady("its server is stopping".into()));
        };
        let Some(socket) = self.open_socket(&call.instance) else {
            return loading();
        };
        let tasks = self.host.tasks().clone();
        let response = async move {
            // This path also avoids the length limit of a socket's address.
            let endpoint = Endpoint::Unix(format!("/proc/self/fd/{}", socket.as_raw_fd()).into());
            let request = Request::post(call.path).header(CONTENT_TYPE, "application/json");
            let request = match request.body(Full::new(Bytes::from(call.body))) {
                Ok(request) => request,
                Err(error) => return only(Part::Failed(error.to_string())),
            };
            let response = HttpClient::new(endpoint, tasks).send(request).await;
            drop(socket);
            match response {
                Ok(response) if response.status() != StatusCode::SERVICE_UNAVAILABLE => parts_of(response),
                Ok(_) | Err(HttpError::Connect(_)) => loading(),
                Err(error) => only(Part::Failed(error.to_string())),
            }
        };
        let keep_running = move |_: &Part| {
            let _running = &running;
        };
        response.flatten_stream().inspect(keep_running).boxed()
    }
}
