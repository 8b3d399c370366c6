//! The behaviour that every [`Storage`] must have, and a reference implementation.

use crate::{Codec, PackedBackend, Storage, StorageError, probe};
use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use stead_block::{Backend, backend_conformance};
use stead_runtime::{Rng, Tasks};

/// Keeps objects in memory, for tests.
#[derive(Default)]
pub struct MemoryStorage(pub Mutex<BTreeMap<String, Bytes>>);

#[async_trait]
impl Storage for MemoryStorage {
    async fn put(&self, name: &str, bytes: Bytes) -> Result<(), StorageError> {
        self.0.lock().insert(name.to_owned(), bytes);
        Ok(())
    }

    async fn get(&self, name: &str, range: Option<Range<u64>>) -> Result<Bytes, StorageError> {
        let bytes = self.0.lock().get(name).cloned().ok_or(StorageError::NotFound)?;
        let (range, length) = (range.unwrap_or(0..u64::MAX), bytes.len() as u64);
        Ok(bytes.slice(range.start.min(length) as usize..range.end.min(length) as usize))
    }

    async fn delete(&self, name: &str) -> Result<(), StorageError> {
        self.0.lock().remove(name);
        Ok(())
    }

    async fn list(&self, directory: &str) -> Result<Vec<String>, StorageError> {
        let (objects, prefix) = (self.0.lock(), format!("{directory}/"));
        Ok(objects.keys().filter_map(|name| Some(name.strip_prefix(&prefix)?.to_owned())).collect())
    }
}

/// Panics if `storage` violates the contract of [`Storage`], or that of a block backend when it holds packs. It must be
/// empty. Requires a multi-threaded runtime.
pub async fn storage_conformance(storage: Arc<dyn Storage>) {
    probe(&*storage, 0, &Rng::system()).await.expect("probe");
    assert_eq!(storage.list("test").await.expect("list nothing"), [""; 0]);
    for range in [None, Some(0..10)] {
        assert!(matches!(storage.get("test/a", range).await, Err(StorageError::NotFound)));
    }
    let large = Bytes::from_iter((0..9_000_000_u32).map(|index| (index % 251) as u8));
    for (name, bytes) in [("test/a", large.clone()), ("test/b", "b".into()), ("tests/c", "c".into())] {
        storage.put(name, bytes.clone()).await.expect("put");
        assert!(storage.get(name, None).await.expect("get") == bytes);
    }
    let end = storage.get("test/a", Some(8_999_000..9_000_000)).await;
    assert_eq!(end.expect("get a range"), large[8_999_000..]);
    for range in [0..10, 5..10] {
        assert!(storage.get("test/b", Some(range)).await.expect("get past the end").len() <= 1);
    }
    let mut names = storage.list("test").await.expect("list");
    names.sort();
    assert_eq!(names, ["a", "b"]);
    for name in ["test/a", "test/a", "test/b", "tests/c"] {
        storage.delete(name).await.expect("delete");
    }
    assert_eq!(storage.list("test").await.expect("list"), [""; 0]);

    let open = || PackedBackend::open(storage.clone(), Codec::new(Some(&[1; 32])), Tasks::new());
    let backend = Arc::new(open().await.expect("open"));
    backend_conformance(backend.clone()).await;
    let reopened = open().await.expect("reopen");
    assert_eq!(reopened.list(None, 1000).expect("list"), backend.list(None, 1000).expect("list"));
}
