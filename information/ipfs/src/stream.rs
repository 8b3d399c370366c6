//! Response bodies made of blocks, read off the async threads within the transfer budget.

use bytes::{Bytes, BytesMut};
use futures::{Stream, StreamExt, stream};
use http_body::Frame;
use std::pin::Pin;
use std::task::{Context, Poll};
use stead_objects::transfer::{BLOCK_BYTES, Batch, Budget, Download, FRAME_BYTES};
use stead_objects::{ObjectError, ReadContext};
use stead_runtime::blocking;

/// The pieces of a body, in their order. Ends after an error.
pub type Pieces = Box<dyn Iterator<Item = Result<Bytes, ObjectError>> + Send>;

/// A body of pieces.
pub struct BlockBody {
    download: Download,
    budgeted: bool,
}

impl BlockBody {
    /// Bytes that are there.
    pub fn of(bytes: Bytes) -> Self {
        Self { download: Download::of(bytes), budgeted: false }
    }

    /// Nothing, of a length that is not told.
    pub fn unsized_empty() -> Self {
        Self { download: Download::default(), budgeted: true }
    }

    /// Streams `pieces` within the node's budget. An error in the first piece is returned here.
    pub async fn stream(
        pieces: Pieces,
        length: Option<u64>,
        context: &ReadContext,
    ) -> Result<Self, ObjectError> {
        Self::start(pieces, length, false, context).await
    }

    /// Like [`Self::stream`], but any error in the first MiB is returned here.
    pub(super) async fn stream_strict(pieces: Pieces, context: &ReadContext) -> Result<Self, ObjectError> {
        Self::start(pieces, None, true, context).await
    }

    /// Moves a large body made by [`Self::of`] into the node's budget. Other bodies stay as they are.
    pub async fn budgeted(self, context: &ReadContext) -> Result<Self, ObjectError> {
        match self.download.peek() {
            Some(bytes) if !self.budgeted && bytes.len() > FRAME_BYTES => {
                let pieces: Pieces = Box::new(std::iter::once(Ok(bytes.clone())));
                Self::stream(pieces, self.download.remaining(), context).await
            }
            _ => Ok(self),
        }
    }

    async fn start(
        pieces: Pieces,
        length: Option<u64>,
        strict: bool,
        context: &ReadContext,
    ) -> Result<Self, ObjectError> {
        let budget = context.transfers();
        let source = Source { pieces, strict, budget: budget.clone() };
        let batches = stream::try_unfold(source, Source::next).boxed();
        let download = Download::start(batches, length, budget, &context.tasks).await?;
        Ok(Self { download, budgeted: true })
    }

    /// The first bytes, where they are there already.
    pub fn first(&mut self) -> Option<Bytes> {
        self.download.peek().cloned()
    }

    /// All of it at once, for what is known to be small.
    pub async fn whole(mut self) -> Result<Bytes, ObjectError> {
        let mut bytes = BytesMut::new();
        while let Some(piece) = self.next().await {
            bytes.extend_from_slice(&piece?);
        }
        Ok(bytes.freeze())
    }
}

/// Groups pieces into batches of about one block.
struct Source {
    pieces: Pieces,
    /// Whether an error discards the pieces before it in the next batch.
    strict: bool,
    budget: Budget,
}

impl Source {
    async fn next(mut self) -> Result<Option<(Batch, Self)>, ObjectError> {
        // Any piece may have to come from another node.
        let _turn = self.budget.remote(BLOCK_BYTES).await;
        let work = self.budget.work(BLOCK_BYTES).await;
        blocking(move || {
            let (mut pieces, mut size) = (Vec::new(), 0);
            while size < BLOCK_BYTES {
                match self.pieces.next() {
                    Some(Ok(bytes)) => {
                        size += bytes.len();
                        pieces.push(bytes);
                    }
                    Some(Err(error)) if self.strict || pieces.is_empty() => return Err(error),
                    Some(Err(error)) => {
                        self.pieces = Box::new(std::iter::once(Err(error)));
                        break;
                    }
                    None => break,
                }
            }
            self.strict = false;
            let memory = size.max(BLOCK_BYTES);
            Ok((!pieces.is_empty()).then_some((Batch { pieces, memory, work }, self)))
        })
        .await
    }
}

impl Stream for BlockBody {
    type Item = Result<Bytes, ObjectError>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.download.poll_next_unpin(cx)
    }
}

impl http_body::Body for BlockBody {
    type Data = Bytes;
    type Error = ObjectError;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, ObjectError>>> {
        self.poll_next(cx).map_ok(Frame::data)
    }

    fn is_end_stream(&self) -> bool {
        self.download.is_finished()
    }

    fn size_hint(&self) -> http_body::SizeHint {
        self.download.remaining().map(http_body::SizeHint::with_exact).unwrap_or_default()
    }
}
