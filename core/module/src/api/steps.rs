//! Progress streams: one JSON line for each update, then one with the result or the error.

use super::{ApiError, Body, IntoResponse, Response, wire};
use bytes::Bytes;
use futures::future::BoxFuture;
use serde::Serialize;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// Minimum interval between updates.
const THROTTLE: Duration = Duration::from_millis(100);
/// Interval at which unchanged progress is repeated, to keep the connection alive.
const KEEPALIVE: Duration = Duration::from_secs(10);

/// Receives progress updates. May be called often and from any thread.
pub type Progress = Arc<dyn Fn(wire::Progress) + Send + Sync>;

/// Runs `work` and streams its progress. The work is cancelled if the client disconnects.
pub fn respond<T, W>(work: impl FnOnce(Progress) -> W) -> Response
where
    T: Serialize,
    W: Future<Output = Result<T, ApiError>> + Send + 'static,
{
    let (sender, updates) = watch::channel(wire::Progress::default());
    let work = work(Arc::new(move |update| _ = sender.send_replace(update)));
    let last_line = async move {
        match work.await {
            Ok(result) => line(&wire::Step::Result(result)),
            Err(error) => line::<()>(&wire::Step::Error(*error.body)),
        }
    };
    stream(Box::pin(last_line), updates)
}

/// Not generic, so that it is compiled once.
fn stream(work: BoxFuture<'static, Bytes>, updates: watch::Receiver<wire::Progress>) -> Response {
    let lines = futures::stream::unfold(Some((work, updates)), |state| async move {
        let (mut work, mut updates) = state?;
        let (line, running) = tokio::select! {
            last = &mut work => (last, false),
            update = next_update(&mut updates) => (line::<()>(&wire::Step::Progress(update)), true),
        };
        Some((Ok::<_, Infallible>(line), running.then_some((work, updates))))
    });
    let headers = [("content-type", "application/x-ndjson"), ("x-accel-buffering", "no")];
    (headers, Body::from_stream(lines)).into_response()
}

async fn next_update(updates: &mut watch::Receiver<wire::Progress>) -> wire::Progress {
    tokio::time::sleep(THROTTLE).await;
    if let Ok(Err(_closed)) = tokio::time::timeout(KEEPALIVE, updates.changed()).await {
        tokio::time::sleep(KEEPALIVE).await;
    }
    *updates.borrow_and_update()
}

fn line<T: Serialize>(step: &wire::Step<T>) -> Bytes {
    let mut text = serde_json::to_vec(step).unwrap_or_else(|e| {
        let error = ApiError::internal(format!("cannot encode the result: {e}"));
        serde_json::to_vec(&wire::Step::<()>::Error(*error.body)).unwrap_or_default()
    });
    text.push(b'\n');
    text.into()
}
