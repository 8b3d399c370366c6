//! Image repositories as resources.

use crate::state::{CONTENT, REPOSITORIES, Stored, TAGS, Tagged, key};
use stead_cli::Confirmation;
use stead_module::Manifest;
use stead_module::resources::{Item, Kind, Resource, Restore, Result, Retained, Scope, Stage, View};

pub fn declare(manifest: Manifest) -> Manifest {
    manifest
        .resource(Kind::new("image", Stage::Foundation, Repositories).tables(&[("content", Retained::Live)]))
        .declare(Confirmation::destroys("image rm", "This permanently deletes {reference}."))
        .declare(Confirmation::destroys(
            "image gc --untagged",
            "This permanently deletes all images without a tag.",
        ))
        .sentences(
            "image/{subject}",
            &[
                ("stored?manifest", "stored image {subject}@{digest}"),
                ("stored", "~stored a layer of image {subject} ({blob.size:size})"),
                ("tagged?digest", "tagged {digest} as {subject}:{tag}"),
                ("tagged", "deleted the tag {subject}:{tag}"),
                ("condemned", "~found unused layers of image {subject}"),
                ("removed", "removed layers or manifests of image {subject}"),
            ],
        )
}

struct Repositories;

#[stead_module::async_trait]
impl Resource for Repositories {
    fn list(&self, view: &View) -> Result<Vec<Item>> {
        Ok(view.rows(&REPOSITORIES)?.into_iter().map(|(name, _)| Item::named(name)).collect())
    }

    fn first_at_or_below(&self, view: &View, name: &str) -> Result<Option<Item>> {
        view.first_at_or_below(&REPOSITORIES, name)
    }

    async fn restore(&self, scope: &Scope, backup: &Restore, item: &Item, name: &str) -> Result {
        crate::reference::check_repository(name)?;
        let (view, revision) = (backup.view(scope), scope.view().tables()?.revision(name)?);
        for (row, content) in view.rows(&CONTENT)? {
            let Some(digest) = row.strip_prefix(&key(&item.name, "")).filter(|_| content.condemned.is_none())
            else {
                continue;
            };
            backup.copy(scope, vec![content.blob.cid]).await?;
            let mut transaction = scope.transaction();
            transaction.reuse(name, revision, [content.blob.cid]);
            transaction.append(
                name,
                &Stored { digest: digest.to_owned(), blob: content.blob, manifest: content.manifest },
            )?;
            backup.stage(transaction).await?;
        }
        for (row, digest) in view.rows(&TAGS)? {
            let Some((_, tag)) = row.rsplit_once(':').filter(|(repository, _)| *repository == item.name)
            else {
                continue;
            };
            let mut transaction = scope.transaction();
            transaction.append(name, &Tagged { tag: tag.to_owned(), digest: Some(digest) })?;
            backup.stage(transaction).await?;
        }
        Ok(())
    }
}
