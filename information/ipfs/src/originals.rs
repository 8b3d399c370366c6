//! Decides whether the original DAG of an import may be served: each of its files must still be a current object
//! that everyone may read.
//!
//! The result is derived from the pin and the bucket, so it needs no stored state. A withheld DAG stays pinned.

use crate::file::FilePieces;
use crate::import::{self, Planned};
use ring::digest::{Context, SHA256};
use std::collections::BTreeMap;
use stead_block::{BlockStore, extents};
use stead_event::Cid;
use stead_objects::ObjectError;
use stead_view::published::Pinned;
use stead_view::{Names, ObjectRecord};

/// Stands for the key of a DAG's root while its files are listed.
const PLACEHOLDER: &str = "_";
/// An archive has one root or several.
const LAYOUTS: usize = 2;

/// The pins below published prefixes, by their name in the index.
pub(super) type Originals = BTreeMap<String, Original>;

/// Whether file permissions let everyone read an object.
pub(super) type IsOpen<'a> = &'a dyn Fn(&str, &ObjectRecord) -> Result<bool, ObjectError>;

/// The cached comparison of one pin with its bucket.
pub(super) struct Original {
    pub(super) pin: Pinned,
    /// By path, which is empty for the root and otherwise starts with a slash.
    files: Option<BTreeMap<String, File>>,
    pub(super) state: State,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum State {
    Unchecked,
    Intact,
    Changed,
    Unreadable,
}

struct File {
    cid: Cid,
    size: u64,
    /// The object that was last compared, and whether it has the same bytes.
    compared: Option<(Cid, bool)>,
}

impl Original {
    pub(super) fn new(pin: Pinned) -> Self {
        Self { pin, files: None, state: State::Unchecked }
    }

    /// Updates the state. An error withholds only this pin, so that other deletions still take effect. Blocking.
    pub(super) fn check(&mut self, store: &BlockStore, names: &Names, is_open: IsOpen<'_>) {
        self.state = match self.is_intact(store, names, is_open) {
            Ok(true) => State::Intact,
            Ok(false) => State::Changed,
            Err(error) => {
                tracing::warn!(%error, cid = %self.pin.cid, "cannot check an imported DAG; withholding it");
                State::Unreadable
            }
        };
    }

    fn is_intact(
        &mut self,
        store: &BlockStore,
        names: &Names,
        is_open: IsOpen<'_>,
    ) -> Result<bool, ObjectError> {
        let pin = &self.pin;
        // A partial import creates no objects.
        if pin.partial {
            return Ok(true);
        }
        let files = match self.files.take() {
            Some(files) => files,
            None => list_files(store, &pin.cid)?,
        };
        let files = self.files.insert(files);
        'layouts: for layout in 0..LAYOUTS {
            for (path, file) in files.iter_mut() {
                let key = &keys_of(pin, path)[layout];
                if !file.is_stored_at(store, names, is_open, pin, key)? {
                    continue 'layouts;
                }
            }
            return Ok(true);
        }
        Ok(false)
    }
}

impl File {
    fn is_stored_at(
        &mut self,
        store: &BlockStore,
        names: &Names,
        is_open: IsOpen<'_>,
        pin: &Pinned,
        key: &str,
    ) -> Result<bool, ObjectError> {
        let Some(record) = names.object(&pin.bucket, key)? else {
            return Ok(false);
        };
        // A delete marker has no CID.
        let Some(cid) = record.cid.filter(|_| record.size == self.size) else {
            return Ok(false);
        };
        if !is_open(key, &record)? {
            return Ok(false);
        }
        if let Some((_, is_same)) = self.compared.filter(|(compared, _)| *compared == cid) {
            return Ok(is_same);
        }
        // An import writes its objects before its pin. Recognizing them avoids reading all their bytes at startup.
        let is_from_import = self.compared.is_none()
            && record.at <= pin.at
            && names.original_key(&pin.bucket, key, record.seq)? == key;
        let is_same = if cid == self.cid || is_from_import {
            true
        } else if record.encryption.is_some() || extents::is_tree(&cid) {
            false
        } else {
            // The same bytes have another CID if their chunking differs.
            digest(store, cid, self.size)? == digest(store, self.cid, self.size)?
        };
        self.compared = Some((cid, is_same));
        Ok(is_same)
    }
}

/// The keys that the file at a path of a DAG may have. A pin does not record whether its archive had several roots.
pub(super) fn keys_of(pin: &Pinned, path: &str) -> [String; LAYOUTS] {
    let roots = [pin.key.clone(), import::key_of_root(&pin.key, &pin.cid)];
    roots.map(|root| match path.strip_prefix('/') {
        Some(path) => import::join(&root, path),
        None => root,
    })
}

/// The files of a DAG, with their paths in place of keys.
pub(super) fn list_paths(store: &BlockStore, root: &Cid) -> Result<Vec<Planned>, ObjectError> {
    let mut files = Vec::new();
    import::plan(store, root, PLACEHOLDER, &mut files)?;
    for file in &mut files {
        file.key.drain(..PLACEHOLDER.len());
    }
    Ok(files)
}

fn list_files(store: &BlockStore, root: &Cid) -> Result<BTreeMap<String, File>, ObjectError> {
    let files = list_paths(store, root)?.into_iter();
    Ok(files.map(|Planned { key, cid, size }| (key, File { cid, size, compared: None })).collect())
}

pub(super) fn digest(store: &BlockStore, root: Cid, size: u64) -> Result<Vec<u8>, ObjectError> {
    let mut hash = Context::new(&SHA256);
    for piece in FilePieces::new(store.clone(), root, size, 0..size) {
        hash.update(&piece?);
    }
    Ok(hash.finish().as_ref().to_vec())
}
