//! The node's cache of recently read parts of large files, and its read-ahead.
//!
//! A block is verified as a whole, however little of it a client reads, so files are read in aligned windows.

use crate::{Download, Files, MAX_IO_BYTES};
use bytes::Bytes;
use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use parking_lot::Mutex;
use std::collections::VecDeque;
use stead_event::Position;
use stead_objects::LeafCache;
use stead_runtime::TaskKind;
use stead_view::ObjectRecord;

pub const WINDOW: u64 = MAX_IO_BYTES as u64;
const MAX_WINDOWS: usize = 16;
const NEAR_BYTES: u64 = MAX_WINDOWS as u64 * WINDOW;
/// Windows that are read before a sequential reader asks for them.
const READ_AHEAD: u64 = 2;

/// A read that is running or has finished. A failure gives `None`.
type Read = Shared<BoxFuture<'static, Option<Bytes>>>;

struct Window {
    /// The version's position in the log, and the offset.
    id: (Position, u64),
    read: Read,
    /// Shared with the windows near it.
    leaves: LeafCache,
}

/// The most recently used window is first.
#[derive(Default)]
pub struct Windows(Mutex<VecDeque<Window>>);

/// Reads the data that follows a read, if its client is sequential. Start it once the response has been sent, so that the
/// two do not compete for the CPU.
#[must_use]
#[derive(Default)]
pub struct ReadAhead(pub(crate) Option<(Download, u64)>);

impl ReadAhead {
    /// Returns at once.
    pub fn start(self) {
        if let Some((download, end)) = self.0 {
            download.read_ahead(end);
        }
    }
}

impl Windows {
    /// The window at an aligned offset. A failure is not cached.
    pub async fn read(&self, files: &Files, record: &ObjectRecord, start: u64) -> Option<Bytes> {
        let read = begin(&mut self.0.lock(), files, record, start);
        let bytes = read.await;
        if bytes.is_none() {
            self.0.lock().retain(|window| window.id != (record.seq, start));
        }
        bytes
    }

    /// Starts reading the windows after the one that contains an offset, if the one before it was read too.
    pub fn read_ahead(&self, files: &Files, record: &ObjectRecord, offset: u64) {
        let (mut windows, start) = (self.0.lock(), offset - offset % WINDOW);
        let previous = (record.seq, start.wrapping_sub(WINDOW));
        if windows.iter().any(|window| window.id == previous) {
            let ahead = (1..=READ_AHEAD).map(|count| start + count * WINDOW);
            for next in ahead.filter(|next| *next < record.size) {
                drop(begin(&mut windows, files, record, next));
            }
        }
    }
}

/// Starts reading a window in a task, unless it is cached. Makes it the most recently used.
fn begin(windows: &mut VecDeque<Window>, files: &Files, record: &ObjectRecord, start: u64) -> Read {
    let id = (record.seq, start);
    let cached = windows.iter().position(|window| window.id == id);
    let window = cached.and_then(|index| windows.remove(index)).unwrap_or_else(|| {
        // Samba reads several ranges at once, so its requests are only roughly in order.
        let is_near =
            |(seq, other): (Position, u64)| seq == record.seq && other.abs_diff(start) <= NEAR_BYTES;
        let near = windows.iter().find(|window| is_near(window.id));
        let leaves = near.map(|window| window.leaves.clone());
        let (objects, record, cache) = (files.objects.clone(), record.clone(), leaves.clone());
        let read = async move { objects.read_range(&record, start..start + WINDOW, cache).await };
        let task = files.host.tasks().spawn(TaskKind::Connection, "file-read", read);
        Window {
            id,
            read: task.map(|result| result.ok()?.ok()).boxed().shared(),
            leaves: leaves.unwrap_or_default(),
        }
    });
    let read = window.read.clone();
    windows.truncate(MAX_WINDOWS - 1);
    windows.push_front(window);
    read
}
