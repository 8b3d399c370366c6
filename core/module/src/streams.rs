//! Byte streams that travel as chunks in requests: consoles, media, model responses and USB devices.
//!
//! Requests pass every proxy and survive a reconnection. Each module defines its own messages.

use futures::stream::{self, BoxStream};
use futures::{FutureExt, Stream, StreamExt};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};

/// The chunks that may wait for a slow reader before the writer blocks.
pub const QUEUED_CHUNKS: usize = 8;
const CHUNK_BYTES: usize = 64 << 10;
/// A poll takes no further chunk once it has this much.
const POLL_BYTES: usize = 512 << 10;

/// The open streams of a module, by id, with the time of each one's last request.
pub struct Sessions<S>(Mutex<HashMap<String, (Arc<S>, Instant)>>);

impl<S> Default for Sessions<S> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<S> Sessions<S> {
    /// Adds a session.
    pub fn insert(&self, id: &str, session: Arc<S>) {
        self.0.lock().insert(id.to_owned(), (session, Instant::now()));
    }

    /// Adds a session if `admit` accepts the existing ones. The check and the insertion are atomic.
    pub fn try_insert<E>(
        &self,
        id: &str,
        session: Arc<S>,
        admit: impl FnOnce(Vec<&S>) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut sessions = self.0.lock();
        admit(sessions.values().map(|(session, _)| &**session).collect())?;
        sessions.insert(id.to_owned(), (session, Instant::now()));
        Ok(())
    }

    /// Finds a session for a request. Only its owner's requests find it, and keep it alive.
    pub fn touch(&self, id: &str, is_owner: impl FnOnce(&S) -> bool) -> Option<Arc<S>> {
        let mut sessions = self.0.lock();
        let (session, used) = sessions.get_mut(id).filter(|(session, _)| is_owner(session))?;
        *used = Instant::now();
        Some(session.clone())
    }

    /// The time since a session's last request.
    pub fn idle_time(&self, id: &str) -> Option<Duration> {
        self.0.lock().get(id).map(|(_, used)| used.elapsed())
    }

    /// All sessions.
    pub fn list(&self) -> Vec<Arc<S>> {
        self.0.lock().values().map(|(session, _)| session.clone()).collect()
    }

    /// Removes a session.
    pub fn remove(&self, id: &str) {
        self.0.lock().remove(id);
    }

    /// Removes the sessions whose ids start with `prefix`.
    pub fn remove_prefix(&self, prefix: &str) {
        self.0.lock().retain(|id, _| !id.starts_with(prefix));
    }

    /// Removes the sessions that have been idle for `limit`. `kind` names them in the log.
    pub fn expire(&self, kind: &str, limit: Duration) {
        let count = self.0.lock().extract_if(|_, (_, used)| used.elapsed() >= limit).count();
        if count > 0 {
            tracing::info!(kind, count, "closed sessions whose clients stopped polling");
        }
    }
}

/// Output that a client fetches by long polling.
pub struct Outbox<T>(tokio::sync::Mutex<BoxStream<'static, T>>);

impl<T: Send + 'static> Outbox<T> {
    /// Serves the chunks of a stream.
    pub fn new(chunks: impl Stream<Item = T> + Send + 'static) -> Self {
        Self(chunks.fuse().boxed().into())
    }

    /// Serves the chunks of a new queue.
    pub fn channel() -> (mpsc::Sender<T>, Self) {
        let (sender, mut receiver) = mpsc::channel(QUEUED_CHUNKS);
        (sender, Self::new(stream::poll_fn(move |context| receiver.poll_recv(context))))
    }

    /// Returns the chunks that are ready, after waiting at most `wait` for the first. `None` is the end of the output.
    pub async fn poll(&self, wait: Duration, size: fn(&T) -> usize) -> Option<Vec<T>> {
        let batch = async {
            let mut chunks = self.0.lock().await;
            let first = chunks.next().await?;
            // Nothing waits from here on, so the timeout cannot drop a chunk.
            let mut bytes = size(&first);
            let mut batch = vec![first];
            while bytes < POLL_BYTES
                && let Some(Some(chunk)) = chunks.next().now_or_never()
            {
                bytes += size(&chunk);
                batch.push(chunk);
            }
            Some(batch)
        };
        timeout(wait, batch).await.unwrap_or(Some(Vec::new()))
    }
}

/// Copies a reader into a queue, until either closes.
pub async fn read_into<T>(
    mut reader: impl AsyncRead + Unpin,
    queue: &mpsc::Sender<T>,
    wrap: impl Fn(Vec<u8>) -> T,
) -> io::Result<()> {
    let mut buffer = vec![0; CHUNK_BYTES];
    loop {
        let length = reader.read(&mut buffer).await?;
        if length == 0 || queue.send(wrap(buffer[..length].to_vec())).await.is_err() {
            return Ok(());
        }
    }
}

/// Copies a queue into a writer, until the queue closes or `is_end` accepts a chunk.
pub async fn write_from(
    queue: &mut mpsc::Receiver<Vec<u8>>,
    mut writer: impl AsyncWrite + Unpin,
    is_end: fn(&[u8]) -> bool,
) -> io::Result<()> {
    while let Some(bytes) = queue.recv().await.filter(|bytes| !is_end(bytes)) {
        writer.write_all(&bytes).await?;
        writer.flush().await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[tokio::test]
    async fn an_empty_chunk_ends_the_input_only_on_request() {
        let (sender, mut queue) = mpsc::channel(QUEUED_CHUNKS);
        for chunk in ["a", "", "b", "", "c"] {
            sender.send(chunk.as_bytes().to_vec()).await.unwrap();
        }
        drop(sender);
        let mut written = Vec::<u8>::new();
        write_from(&mut queue, &mut written, <[u8]>::is_empty).await.unwrap();
        assert_eq!(written, b"a");
        write_from(&mut queue, &mut written, |_| false).await.unwrap();
        assert_eq!(written, b"abc");
    }

    #[tokio::test(start_paused = true)]
    async fn polls_return_every_byte_in_bounded_batches_and_then_the_end() {
        let data = Vec::from_iter((0..3 * POLL_BYTES).map(|index| (index % 251) as u8));
        let (sender, outbox) = Outbox::channel();
        assert_eq!(outbox.poll(SECOND, Vec::len).await, Some(Vec::new()));
        let send = async {
            read_into(&data[..], &sender, |bytes| bytes).await.unwrap();
            drop(sender);
        };
        let mut received = Vec::new();
        let receive = async {
            while let Some(batch) = outbox.poll(SECOND, Vec::len).await {
                assert!(batch.concat().len() <= POLL_BYTES);
                received.extend(batch.concat());
            }
        };
        tokio::join!(send, receive);
        assert!(received == data);
        assert_eq!(outbox.poll(SECOND, Vec::len).await, None);
    }

    #[tokio::test(start_paused = true)]
    async fn only_the_owner_keeps_a_session_alive() {
        let sessions = Sessions::default();
        sessions.insert("first", Arc::new(1));
        sessions.insert("second", Arc::new(2));
        tokio::time::sleep(SECOND).await;
        assert!(sessions.touch("first", |owner| *owner == 1).is_some());
        assert!(sessions.touch("second", |owner| *owner == 1).is_none());
        sessions.expire("test", SECOND);
        assert_eq!(sessions.list(), [Arc::new(1)]);
    }
}
