//! The roots for garbage collection and replication: [`Names::references`] without the names.

use super::{Names, Reference, ReferenceCursor};
use crate::error::ViewError;
use crate::tables::{Read, TableId};
use stead_event::{Cid, Timestamp};

/// References read at a time.
pub(super) const PAGE: usize = 4096;

impl Names {
    /// The reason why [`Self::references`] omits a module's blocks, if it does. Check it before treating unlisted
    /// blocks as garbage, or a copy of the listed ones as complete.
    pub fn unknown_roots(&self) -> Result<Option<String>, ViewError> {
        let status = self.modules.status(&*self.snapshot)?;
        Ok(status.into_iter().find_map(|module| module.problem))
    }

    /// The roots and stripe lists of all references, except history that was superseded before `since`. A CID may
    /// appear more than once. The last item is an error if there are [unknown roots](Self::unknown_roots).
    pub fn reachable(
        &self,
        since: Option<Timestamp>,
    ) -> Result<impl Iterator<Item = Result<Cid, ViewError>> + Send + use<>, ViewError> {
        let roots = self.reachable_by_bucket(since)?;
        Ok(roots.map(|root| root.map(|(_, cid)| cid)))
    }

    /// Like [`Self::reachable`], with the bucket id of each root that belongs to an object.
    pub fn reachable_by_bucket(
        &self,
        since: Option<Timestamp>,
    ) -> Result<impl Iterator<Item = Result<(Option<u64>, Cid), ViewError>> + Send + use<>, ViewError> {
        let unknown = self.unknown_roots()?.map(|reason| Err(ViewError::Diverged(reason)));
        Ok(self.known_roots(since).chain(unknown))
    }

    /// The references behind [`Self::reachable`], with the same final error.
    pub fn retained_references(
        &self,
        since: Option<Timestamp>,
    ) -> Result<impl Iterator<Item = Result<Reference, ViewError>> + Send + use<>, ViewError> {
        let unknown = self.unknown_roots()?.map(|reason| Err(ViewError::Diverged(reason)));
        let is_expired = move |reference: &Reference| {
            reference.superseded.zip(since).is_some_and(|(at, since)| at < since)
        };
        Ok(self
            .all_references()
            .filter(move |reference| !reference.as_ref().is_ok_and(is_expired))
            .chain(unknown))
    }

    /// Whether the tenant still stores history that was superseded before `time`.
    pub fn has_history_before(&self, time: Timestamp) -> Result<bool, ViewError> {
        let end = super::rows::superseded_before(time);
        Ok(self.snapshot.rows(TableId::Superseded, &[], Some(&end))?.next().is_some())
    }

    /// Like [`Self::reachable_by_bucket`], but ignores unknown roots.
    pub fn known_roots(
        &self,
        since: Option<Timestamp>,
    ) -> impl Iterator<Item = Result<(Option<u64>, Cid), ViewError>> + Send + use<> {
        self.all_references().flat_map(move |reference| {
            let roots = match reference {
                Ok(reference) if reference.superseded.zip(since).is_some_and(|(at, since)| at < since) => {
                    [None, None]
                }
                Ok(reference) => {
                    [Some(reference.root), reference.stripes].map(|cid| Some(Ok((reference.bucket_id, cid?))))
                }
                Err(error) => [Some(Err(error)), None],
            };
            roots.into_iter().flatten()
        })
    }

    /// All pages of [`Self::references`] in this snapshot. Ends after an error.
    pub fn all_references(&self) -> impl Iterator<Item = Result<Reference, ViewError>> + Send + use<> {
        let (names, mut cursor) = (self.clone(), Some(ReferenceCursor::default()));
        let pages = std::iter::from_fn(move || {
            Some(match names.references(&cursor.take()?, PAGE) {
                Ok((page, next)) => {
                    cursor = next;
                    page.into_iter().map(Ok).collect()
                }
                Err(error) => vec![Err(error)],
            })
        });
        pages.flatten()
    }
}
