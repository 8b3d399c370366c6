//! Restores a deleted folder, or the deleted files in a folder.
//!
//! Each file leaves the trash as it returns, so repeating an interrupted request continues it.

use super::file::Source;
use super::{Restore, not_in_trash};
use crate::{ApiError, wire};
use futures::future::join_all;
use http::StatusCode;
use std::collections::BTreeMap;
use stead_auth::access::Action;
use stead_event::Timestamp;
use stead_objects::trash::{Deletion, Entry, Sees, Trash};

const CONCURRENT_FILES: usize = 32;

/// Adds the outcome for one key of a folder. Returns the errors that would also affect all other keys.
fn record(
    total: &mut wire::Undeleted,
    key: &str,
    outcome: Result<wire::Undeleted, ApiError>,
) -> Result<(), ApiError> {
    match outcome {
        Ok(done) => {
            total.position = total.position.max(done.position);
            total.restored += 1;
            total.closed |= done.closed;
            total.closed_keys.extend(done.closed_keys);
        }
        Err(error) if error.status == StatusCode::PRECONDITION_FAILED => {
            total.taken += u64::from(!key.ends_with('/'))
        }
        Err(error) if super::history::is_refusal_to_close(&error) => total.skipped += 1,
        Err(error) if error.status == StatusCode::SERVICE_UNAVAILABLE => return Err(error),
        Err(error) => {
            total.failed += 1;
            let mut problem = *error.body;
            problem.detail = format!("{key}: {}", problem.detail);
            total.failure.get_or_insert(problem);
        }
    }
    Ok(())
}

impl Restore<'_> {
    /// Restores a folder's entry into the folder `to`.
    pub(super) async fn folder(&self, entry: &Entry, to: &str) -> Result<wire::Undeleted, ApiError> {
        self.may.object(Action::PutObject, self.bucket, to, None)?;

        let mut total = wire::Undeleted { key: to.to_owned(), ..wire::Undeleted::default() };
        self.files(&entry.members, (&entry.prefix, to), &mut total).await?;
        Ok(total)
    }

    /// Restores the folder itself, if that was the last deletion in it. Otherwise, it restores the newest deletion of
    /// each name in the folder.
    pub(super) async fn prefix(
        &self,
        prefix: &str,
        since: Option<Timestamp>,
    ) -> Result<wire::Undeleted, ApiError> {
        let Self { may, bucket, .. } = *self;
        if !prefix.is_empty() && !prefix.ends_with('/') {
            return Err(ApiError::invalid("`prefix` must be empty or end with a slash"));
        }
        match !may.owns(bucket) && (!prefix.is_empty() || may.has_received(bucket)) {
            true => may.list(bucket, prefix, false)?,
            false => may.history(Action::ListBucketVersions, bucket, None)?,
        }

        if !prefix.is_empty()
            && since.is_none()
            && let Some((entry, earlier)) = self.read(|trash, sees| deleted_folder(trash, prefix, sees))?
        {
            let done = self.folder(&entry, prefix).await?;
            return Ok(wire::Undeleted { earlier, ..done });
        }

        let mut total = wire::Undeleted { key: prefix.to_owned(), ..wire::Undeleted::default() };
        let mut is_found = false;
        let mut after = None::<String>;
        loop {
            let (mut deletions, next) =
                self.read(|trash, sees| trash.page(prefix, after.as_deref(), sees))?;
            deletions.retain(|deletion| deletion.is_listed() && Some(deletion.at) >= since);
            deletions.dedup_by(|older, newer| older.key == newer.key);
            is_found |= !deletions.is_empty();
            self.files(&deletions, (prefix, prefix), &mut total).await?;

            after = next;
            if after.is_none() {
                return is_found
                    .then_some(total)
                    .ok_or_else(|| not_in_trash(bucket, &format!("{bucket}/{prefix}")));
            }
        }
    }

    /// Restores deletions below the folder `from` to the same paths below `to`.
    async fn files(
        &self,
        deletions: &[Deletion],
        (from, to): (&str, &str),
        total: &mut wire::Undeleted,
    ) -> Result<(), ApiError> {
        for group in parents_first(deletions) {
            for chunk in group.chunks(CONCURRENT_FILES) {
                let keys: Vec<_> =
                    chunk.iter().map(|deletion| format!("{to}{}", &deletion.key[from.len()..])).collect();
                let sources = self.read(|trash, _| {
                    let sources =
                        chunk.iter().zip(&keys).map(|(deletion, key)| Source::of(trash, deletion, key));
                    Ok(Vec::from_iter(sources))
                })?;

                let mut restores = Vec::new();
                for (source, key) in sources.into_iter().zip(&keys) {
                    restores.push(async move { self.file(&source?, key).await });
                }
                let outcomes = join_all(restores).await;
                for (key, outcome) in keys.iter().zip(outcomes) {
                    record(total, key, outcome)?;
                }
            }
        }
        Ok(())
    }
}

/// The entry of a deleted folder, and the number of files that were deleted from it before.
fn deleted_folder(
    trash: &Trash<'_>,
    folder: &str,
    sees: Sees<'_, ApiError>,
) -> Result<Option<(Entry, u64)>, ApiError> {
    let is_listed_file = |deletion: &&Deletion| deletion.is_listed() && deletion.is_file();
    let deletions = trash.below(folder, sees)?;
    if deletions.is_empty() {
        return Ok(trash.displaced_folder(folder, sees)?.map(|entry| (entry, 0)));
    }

    let files = deletions.iter().filter(is_listed_file).count();
    let entry = trash.last_folder(folder, deletions)?.filter(|entry| entry.key == folder);
    Ok(entry.map(|entry| {
        let earlier = files - entry.members.iter().filter(is_listed_file).count();
        (entry, earlier as u64)
    }))
}

/// The markers of folders by depth, and then the files. A folder's permissions must protect the keys below it.
fn parents_first(deletions: &[Deletion]) -> Vec<Vec<&Deletion>> {
    let mut groups = BTreeMap::<usize, Vec<&Deletion>>::new();
    for deletion in deletions {
        let rank = if deletion.key.ends_with('/') { deletion.key.matches('/').count() } else { usize::MAX };
        groups.entry(rank).or_default().push(deletion);
    }
    groups.into_values().collect()
}
