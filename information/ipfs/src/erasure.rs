//! Finds the pins that hold erased files.
//!
//! A pin keeps its whole DAG, so it must go with any of its files. The other files remain as objects.

use crate::import::{self, Planned};
use crate::originals::{digest, keys_of, list_paths};
use futures::TryStreamExt;
use ring::digest::{Context, SHA256};
use std::collections::{HashMap, HashSet};
use stead_event::Cid;
use stead_module::space::ErasedStates;
use stead_objects::{ObjectError, ReadContext, Reader};
use stead_view::names::live_roots;
use stead_view::{ListQuery, Names, ObjectRecord, Pinned};

const PAGE: usize = 1000;

/// The pins of the bucket that hold an erased file, under its name or with its content. Blocking.
pub(crate) fn find_pins(
    context: &ReadContext,
    erasure: &ErasedStates<'_>,
) -> Result<Vec<Pinned>, ObjectError> {
    if !context.is_main() || erasure.states.is_empty() {
        return Ok(Vec::new());
    }

    // A partial import creates no files.
    let mut pins = context.views.published()?.pins()?;
    pins.retain(|pin| pin.bucket == erasure.bucket && !pin.partial);
    if pins.is_empty() {
        return Ok(pins);
    }

    let mut search = Search::new(context, erasure)?;
    pins.retain(|pin| {
        search.is_in(pin).unwrap_or_else(|error| {
            // A damaged pin must not block all erasures in its bucket, so only its key decides.
            tracing::warn!(%error, cid = %pin.cid, "cannot compare an IPFS pin with the erased files");
            let folder = import::join(&pin.key, "");
            search.keys.iter().any(|key| *key == pin.key || key.starts_with(&folder))
        })
    });
    Ok(pins)
}

struct Search<'a> {
    context: &'a ReadContext,
    erasure: &'a ErasedStates<'a>,
    names: Names,
    keys: HashSet<&'a str>,
    /// The erased states whose content no existing file has, by size. They are read only if a pinned file has that size.
    unread: HashMap<u64, Vec<&'a ObjectRecord>>,
    /// The digests of the states that have left `unread`, by size.
    digests: HashMap<u64, HashSet<Vec<u8>>>,
}

impl<'a> Search<'a> {
    fn new(context: &'a ReadContext, erasure: &'a ErasedStates<'a>) -> Result<Self, ObjectError> {
        let names = context.views.names()?;
        let mut unused: HashMap<Cid, &ObjectRecord> =
            erasure.states.iter().filter_map(|(_, state)| Some((state.cid?, *state))).collect();
        if let Some(bucket) = names.bucket(erasure.bucket)? {
            for root in live_roots(&names, bucket.id)? {
                unused.remove(&root?);
            }
        }

        let mut unread: HashMap<u64, Vec<_>> = HashMap::new();
        for state in unused.into_values() {
            unread.entry(state.size).or_default().push(state);
        }

        let keys = erasure.states.iter().map(|(key, _)| key.as_str()).collect();
        Ok(Self { context, erasure, names, keys, unread, digests: HashMap::new() })
    }

    fn is_in(&mut self, pin: &Pinned) -> Result<bool, ObjectError> {
        for file in list_paths(&self.context.store, &pin.cid)? {
            if file.size == 0 {
                continue;
            }

            // The name finds the imported version of an edited file, and the content finds a renamed one. A member
            // must not remove another's pin by erasing a copy.
            let keys = keys_of(pin, &file.key);
            let is_erased = keys.iter().any(|key| self.keys.contains(key.as_str()))
                || (self.has_content(&file)? && (self.erasure.may_erase)(&keys[0]));
            if is_erased && !self.is_stored(&file, &keys)? && !self.is_moved(&file)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether an erased state has the bytes of a pinned file. Their CIDs differ with the chunking, and with encryption.
    fn has_content(&mut self, file: &Planned) -> Result<bool, ObjectError> {
        while let Some(state) = self.unread.get_mut(&file.size).and_then(Vec::pop) {
            let digest = self.digest_of(state)?;
            self.digests.entry(file.size).or_default().extend(digest);
        }

        match self.digests.get(&file.size) {
            Some(digests) => Ok(digests.contains(&digest(&self.context.store, file.cid, file.size)?)),
            None => Ok(false),
        }
    }

    /// Whether a pinned file exists under one of these keys.
    fn is_stored(&self, file: &Planned, keys: &[String]) -> Result<bool, ObjectError> {
        for key in keys {
            if let Some(object) = self.names.object(self.erasure.bucket, key)?
                && object.size == file.size
                && self.digest_of(&object)? == Some(digest(&self.context.store, file.cid, file.size)?)
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether a pinned file exists under another name. The erased file then only had its former name.
    fn is_moved(&self, file: &Planned) -> Result<bool, ObjectError> {
        let mut query = ListQuery { max: PAGE, ..ListQuery::default() };
        loop {
            let page = self.names.list(self.erasure.bucket, &query)?;
            let candidates = page.objects.into_iter().filter(|(_, object)| object.size == file.size);

            // The result must reveal nothing about another member's files.
            let keys =
                Vec::from_iter(candidates.map(|(key, _)| key).filter(|key| (self.erasure.may_erase)(key)));
            if self.is_stored(file, &keys)? {
                return Ok(true);
            }

            query.after = page.next;
            if query.after.is_none() {
                return Ok(false);
            }
        }
    }

    /// The digest of an object's plain text. `None` if the node lacks its key, as it does a customer's.
    fn digest_of(&self, object: &ObjectRecord) -> Result<Option<Vec<u8>>, ObjectError> {
        let reader = Reader::new(self.context.clone());
        if reader.check_key(object, None).is_err() {
            return Ok(None);
        }

        tokio::runtime::Handle::current().block_on(async {
            let mut body = reader.body(object, None, None).await?.body;
            let mut hash = Context::new(&SHA256);
            while let Some(bytes) = body.try_next().await? {
                hash.update(&bytes);
            }
            Ok(Some(hash.finish().as_ref().to_vec()))
        })
    }
}
