//! Imports and exports SQLite files.

use crate::backend::Backend;
use crate::primary::Head;
use crate::queue::THREADS;
use crate::snapshot::{PAGE, Snapshot};
use crate::state::Image;
use crate::{Databases, Error, Session, Value};
use bytes::Bytes;
use futures::{Stream, StreamExt, stream};
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::time::Duration;
use stead_event::Timestamp;
use stead_module::auth::Caller;
use stead_sparse_image::overlay::{Extent, Overlay};

const MAGIC: &[u8] = b"SQLite format 3\0";
/// The header fields that are 2 in WAL mode, and 1 otherwise.
const JOURNAL_MODE: std::ops::Range<usize> = 18..20;
const IMPORT_BATCH_BYTES: u64 = 8 << 20;
const EXPORT_CHUNK_BYTES: u64 = 1 << 20;

impl Databases {
    /// An unnamed file in the data directory, for an upload.
    pub fn temporary_file(&self) -> Result<File, Error> {
        Ok(tempfile::tempfile_in(&self.storage.directory)?)
    }

    /// Fails if more bytes in a temporary file would use the disk's reserve.
    pub fn require_space(&self, bytes: usize) -> Result<(), Error> {
        self.storage.require_space(bytes)
    }

    /// Creates a database from a SQLite file that passes `PRAGMA quick_check`.
    pub async fn import(self: &Arc<Self>, caller: &Caller, name: &str, file: File) -> Result<(), Error> {
        self.check_new(caller, name).await?;
        let (size, file, mut magic) = (file.metadata()?.len(), Arc::new(file), [0; MAGIC.len()]);
        if size < 512 || file.read_exact_at(&mut magic, 0).is_err() || magic != MAGIC {
            return Err(Error::invalid("the file is not a SQLite database"));
        }
        let (mut root, mut writer) = (None, self.host.context().store.writer());
        for offset in (0..size).step_by(IMPORT_BATCH_BYTES as usize) {
            let (file, range) = (file.clone(), offset..size.min(offset + IMPORT_BATCH_BYTES));
            let mut data = vec![0; (range.end - offset) as usize];
            let mut data = THREADS.run(move || file.read_exact_at(&mut data, offset).map(|()| data)).await?;
            if offset == 0 {
                data[JOURNAL_MODE].fill(1);
            }
            let mut overlay = Overlay::default();
            overlay.insert(Extent::new(range, Some(data.into())));
            (root, writer) = self.storage.tree.clone().merge(root, overlay, writer).await?;
        }
        let (_pins, image) = (writer.finish().await?, Image { size, root });
        let backend = Backend::new(self, None, Head::new(Snapshot::new(image, 0), 0), None, false);
        let mut session = Session::new(self, caller.clone(), (name, 0), Some(backend))?;
        session.set_timeout(Duration::MAX);
        let problem = match session.execute("PRAGMA quick_check(1)", Vec::new()).await {
            Ok(result) => match result.rows.into_iter().flatten().next() {
                Some(Value::Text(text)) => Some(text).filter(|text| text != "ok"),
                _ => Some("it cannot be checked".to_owned()),
            },
            Err(error) if error.http_status().is_client_error() || error.is("XX001") => Some(error.message),
            Err(error) => return Err(error),
        };
        if let Some(problem) = problem {
            return Err(Error::invalid(format!("the SQLite file is damaged or unsupported: {problem}")));
        }
        loop {
            let mut transaction = self.host.state().transaction(caller);
            transaction.reuse(name, 0, root.map(|root| root.cid));
            if self.commit_new(caller, name, image, transaction).await? {
                return Ok(());
            }
        }
    }

    /// The size and content of a database as a SQLite file, as it is now or was at a time.
    pub async fn export(
        self: &Arc<Self>,
        caller: &Caller,
        name: &str,
        at: Option<Timestamp>,
    ) -> Result<(u64, impl Stream<Item = Result<Bytes, Error>> + use<>), Error> {
        let snapshot = self.readable_snapshot(self.open(caller, name).await?, at).await?;
        let (size, tree) = (snapshot.size, self.storage.tree.clone());
        let read = move |start: u64| {
            let (snapshot, tree) = (snapshot.clone(), tree.clone());
            THREADS.run(move || {
                let mut chunk = vec![0; EXPORT_CHUNK_BYTES.min(size - start) as usize];
                for (page, offset) in chunk.chunks_mut(PAGE as usize).zip((start..).step_by(PAGE as usize)) {
                    snapshot.read(&tree, offset, page)?;
                }
                Ok(chunk.into())
            })
        };
        Ok((size, stream::iter((0..size).step_by(EXPORT_CHUNK_BYTES as usize)).then(read)))
    }
}
