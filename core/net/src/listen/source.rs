//! The raw body of an HTTP/1.1 or HTTP/2 request.

use super::http2::Error;
use bytes::Bytes;
use h2::RecvStream;
use http::HeaderMap;
use http::header::CONTENT_LENGTH;
use http_body::{Body, Frame, SizeHint};
use hyper::body::Incoming;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::sync::oneshot;

#[derive(Debug)]
pub(super) enum Source {
    Http1(Incoming),
    Http2 {
        stream: RecvStream,
        /// Unread bytes, if the length is known. `h2` enforces the declared length.
        remaining: Option<u64>,
        /// Fires on the first read, to trigger `100 Continue`.
        on_read: Option<oneshot::Sender<()>>,
    },
}

impl Source {
    pub fn http2(stream: RecvStream, headers: &HeaderMap, on_read: oneshot::Sender<()>) -> Self {
        let declared = headers.get(CONTENT_LENGTH).and_then(|value| value.to_str().ok()?.parse().ok());
        Self::Http2 {
            remaining: declared.or(stream.is_end_stream().then_some(0)),
            stream,
            on_read: Some(on_read),
        }
    }
}

impl Body for Source {
    type Data = Bytes;
    type Error = Error;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Error>>> {
        match self.get_mut() {
            Self::Http1(body) => Pin::new(body).poll_frame(cx).map_err(Error::from),
            Self::Http2 { stream, remaining, on_read } => {
                if let Some(on_read) = on_read.take() {
                    let _ = on_read.send(());
                }
                let Some(data) = ready!(stream.poll_data(cx)).transpose()? else {
                    return Poll::Ready(None);
                };
                stream.flow_control().release_capacity(data.len())?;
                *remaining = remaining.map(|bytes| bytes.saturating_sub(data.len() as u64));
                Poll::Ready(Some(Ok(Frame::data(data))))
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        match self {
            Self::Http1(body) => body.is_end_stream(),
            Self::Http2 { remaining, .. } => *remaining == Some(0),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Self::Http1(body) => body.size_hint(),
            Self::Http2 { remaining, .. } => remaining.map(SizeHint::with_exact).unwrap_or_default(),
        }
    }
}
