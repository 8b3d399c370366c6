//! Builds an image by adding one layer to a base image.

use crate::invalid;
use crate::manifest::{Descriptor, IMAGE};
use crate::reference::split;
use crate::resolve::Variant;
use crate::store::Images;
use bytes::Bytes;
use futures::Stream;
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value, json};
use stead_module::Failure;
use stead_module::auth::{BodyError, Caller};

const LAYER: &str = "application/vnd.oci.image.layer.v1.tar";

#[derive(Default, Deserialize, JsonSchema)]
#[serde(default)]
pub struct BuildQuery {
    /// The base image, or `scratch`.
    from: String,
    /// The new image, as `NAME:TAG`.
    tag: String,
    architecture: String,
}

fn push(list: &mut Value, item: Value) {
    *list = list
        .as_array()
        .into_iter()
        .flatten()
        .cloned()
        .chain([item])
        .collect();
}

impl Images {
    /// `layer` is an uncompressed tar archive, which must have the digest `signed` if given. Returns the image's digest.
    pub(crate) async fn build(
        &self,
        caller: &Caller,
        query: &BuildQuery,
        layer: impl Stream<Item = Result<Bytes, BodyError>> + Unpin,
        signed: Option<String>,
    ) -> Result<String, Failure> {
        let (repository, tag) = split(&query.tag)?;
        let (mut upload, mut layers) = (self.upload(caller, repository)?, Vec::new());
        let mut configuration =
            json!({ "architecture": query.architecture, "os": "linux", "rootfs": { "type": "layers" } });
        if query.from != "scratch" {
            let base = self
                .variants(caller, &query.from, &[query.architecture.clone()].into())
                .await?
                .pop();
            let base = base.filter(|base| base.configuration["rootfs"].is_object());
            let Variant {
                repository: from,
                manifest,
                configuration: own,
                ..
            } = base.ok_or_else(|| invalid("the base image has no root file system"))?;
            for link in manifest.layers.unwrap_or_default() {
                self.blob(caller, &from, &link.digest).await?;
                self.mount(caller, repository, &from, &link.digest).await?;
                layers.push(Descriptor {
                    media_type: link.media_type.replace(
                        "application/vnd.docker.image.rootfs.diff.tar.",
                        &format!("{LAYER}+"),
                    ),
                    ..link
                });
            }
            configuration = own;
        }
        upload.write(layer).await?;
        let added = upload.finish(signed.as_deref()).await?;
        push(&mut configuration["rootfs"]["diff_ids"], json!(added.digest));
        if configuration["history"].is_array() {
            push(
                &mut configuration["history"],
                json!({ "created_by": "stead image build" }),
            );
        }
        layers.push(Descriptor {
            media_type: LAYER.into(),
            ..added
        });
        let mut upload = self.upload(caller, repository)?;
        upload
            .write(futures::stream::iter([Ok::<_, BodyError>(
                configuration.to_string().into(),
            )]))
            .await?;
        let config = Descriptor {
            media_type: "application/vnd.oci.image.config.v1+json".into(),
            ..upload.finish(None).await?
        };
        let manifest = json!({ "schemaVersion": 2, "mediaType": IMAGE, "config": config, "layers": layers });
        Ok(self
            .put_manifest(caller, repository, tag, manifest.to_string().as_bytes())
            .await?
            .0)
    }
}
