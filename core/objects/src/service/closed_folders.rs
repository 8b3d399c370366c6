//! Keeps a folder closed after an S3 client has deleted only its marker.
//!
//! Such a folder takes its permissions from the history, so it needs a marker again before any history is removed.

use super::{Expect, ObjectError, Objects, Version};
use stead_auth::{Caller, Identity};
use stead_event::{TextMap, Via};
use stead_runtime::blocking;

impl Objects {
    /// Writes the markers of a bucket's closed folders that have none. Call it before you remove history.
    ///
    /// After a failure, the history must stay. A full disk or quota is only logged, because the removal frees space.
    pub async fn keep_folders_closed(&self, bucket: &str) -> Result<(), ObjectError> {
        let context = self.context().clone();
        let name = bucket.to_owned();
        let folders = blocking(move || context.views.names()?.unmarked_folders(&name)).await?;

        for folder in folders {
            match self.renew_marker(bucket, &folder).await {
                // A client was first, and its marker has inherited the permissions.
                Ok(()) | Err(ObjectError::Precondition(_)) => {}
                Err(error @ (ObjectError::Full | ObjectError::QuotaExceeded { .. })) => {
                    tracing::warn!(bucket, folder, %error, "cannot write the marker of a closed folder")
                }
                Err(error) => return Err(error),
            }
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    async fn renew_marker(&self, bucket: &str, folder: &str) -> Result<(), ObjectError> {
        let rules = self.context().access().file_rules(bucket)?;
        let Some(permissions) = rules.map_or(Ok(None), |rules| rules.removed_marker(folder))? else {
            return Ok(());
        };
        let mut metadata = TextMap::new();
        permissions.write_to(&mut metadata);

        let mut marker = Version::new(self.editor(bucket, None).await?.finish().await?);
        marker.metadata = metadata;

        let caller = Caller::new(Identity::local("node"), Via { protocol: "gc".into(), ..Via::default() });
        let mut batch = self.without_name_rule().batch(bucket, &caller);
        batch.expect(folder, Expect::Absent);
        batch.put(folder, marker)?;
        batch.commit().await.map(drop)
    }
}
