//! Request bodies with a stall timeout and a minimum transfer rate.

use super::source::Source;
use bytes::Bytes;
use http_body::{Body as _, Frame, SizeHint};
use http_body_util::BodyExt;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};
use stead_runtime::Clock;
use tokio::sync::oneshot;
use tokio::time::Sleep;

/// The largest unread body that is drained, in bytes.
const DRAIN_MAX_BYTES: u64 = 64 << 10;
/// The timeout for draining it.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(500);

/// Why a body ended before its end.
#[derive(Debug, thiserror::Error)]
pub enum BodyError {
    /// No byte for longer than [`ListenOptions::body_stall`](super::ListenOptions::body_stall).
    #[error("timed out waiting for body data after {0:?}")]
    Stalled(Duration),
    /// Slower on average than [`ListenOptions::body_rate`](super::ListenOptions::body_rate).
    #[error("the transfer rate is below {0} bytes per second")]
    TooSlow(u64),
    /// The connection broke or the framing was wrong.
    #[error("the body was truncated: {0}")]
    Interrupted(Box<dyn std::error::Error + Send + Sync>),
}

/// A request body. Only time spent waiting for the client counts, and a body that is ready needs no timer.
#[derive(Debug)]
pub struct Body {
    /// Present until the body is dropped.
    inner: Option<Source>,
    unwanted: Option<oneshot::Sender<Source>>,
    clock: Clock,
    stall: Duration,
    rate: u64,
    received: u64,
    waited: Duration,
    waiting: Option<Instant>,
    timer: Option<Pin<Box<Sleep>>>,
}

impl Body {
    pub(super) fn new(inner: Source, clock: Clock, stall: Duration, rate: u64) -> Self {
        Self {
            inner: Some(inner),
            unwanted: None,
            clock,
            stall,
            rate,
            received: 0,
            waited: Duration::ZERO,
            waiting: None,
            timer: None,
        }
    }

    /// Receives the rest of the body if it is dropped before its end. `None` if there is no body.
    /// `waits` is true if the client expects `100 Continue`.
    pub(super) fn leftover(&mut self, waits: bool) -> Option<Leftover> {
        if self.is_end_stream() {
            return None;
        }
        let drain = !waits && self.size_hint().exact().is_some_and(|length| length <= DRAIN_MAX_BYTES);
        let (sender, body) = oneshot::channel();
        self.unwanted = Some(sender);
        Some(Leftover { body, drain })
    }

    /// Bytes received so far.
    pub fn received(&self) -> u64 {
        self.received
    }

    fn arrived(&mut self, bytes: usize) -> Result<(), BodyError> {
        self.received += bytes as u64;
        let Some(since) = self.waiting.take() else {
            return Ok(());
        };
        self.waited += self.clock.instant().duration_since(since);
        let due = self.waited.as_secs().saturating_mul(self.rate);
        if self.waited > self.stall && self.received < due {
            return Err(BodyError::TooSlow(self.rate));
        }
        Ok(())
    }

    fn wait(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        let stall = self.stall;
        if self.waiting.is_none() {
            self.waiting = Some(self.clock.instant());
            match &mut self.timer {
                Some(timer) => timer.as_mut().reset(tokio::time::Instant::now() + stall),
                None => self.timer = Some(Box::pin(tokio::time::sleep(stall))),
            }
        }
        match self.timer.as_mut().map(|timer| timer.as_mut().poll(cx)) {
            Some(Poll::Ready(())) => Poll::Ready(Some(Err(BodyError::Stalled(stall)))),
            _ => Poll::Pending,
        }
    }
}

impl http_body::Body for Body {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        let Some(inner) = &mut self.inner else {
            return Poll::Ready(None);
        };
        match Pin::new(inner).poll_frame(cx) {
            Poll::Pending => self.wait(cx),
            Poll::Ready(None) => {
                self.unwanted = None;
                Poll::Ready(None)
            }
            Poll::Ready(Some(Err(e))) => Poll::Ready(Some(Err(BodyError::Interrupted(e)))),
            Poll::Ready(Some(Ok(frame))) => {
                let arrived = self.arrived(frame.data_ref().map_or(0, Bytes::len));
                Poll::Ready(Some(arrived.map(|()| frame)))
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        self.inner.as_ref().is_none_or(Source::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.as_ref().map(Source::size_hint).unwrap_or_default()
    }
}

impl Drop for Body {
    fn drop(&mut self) {
        if let (Some(inner), Some(unwanted)) = (self.inner.take(), self.unwanted.take())
            && !inner.is_end_stream()
        {
            // The receiver is gone if the request was cancelled.
            let _ = unwanted.send(inner);
        }
    }
}

/// The unread rest of a body.
#[derive(Debug)]
pub(super) struct Leftover {
    body: oneshot::Receiver<Source>,
    /// Whether reading it is cheaper than a new connection.
    drain: bool,
}

impl Leftover {
    /// Discards a small remainder. Returns whether the connection can serve another request.
    pub async fn read(mut self) -> bool {
        let Ok(mut body) = self.body.try_recv() else {
            return true;
        };
        let to_the_end = async { while let Some(Ok(_)) = body.frame().await {} };
        self.drain && tokio::time::timeout(DRAIN_TIMEOUT, to_the_end).await.is_ok()
    }
}
