//! Builds an image by adding one layer to a base image.

use crate::invalid;
use crate::manifest::{Descriptor, IMAGE};
use crate::reference::split;
use crate::resolve::Variant;
use crate::store::{Images, Upload, check_content};
use bytes::Bytes;
use futures::channel::mpsc;
use futures::{SinkExt, Stream, StreamExt};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use stead_engine::Tree;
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
    *list = list.as_array().into_iter().flatten().cloned().chain([item]).collect();
}

pub fn as_oci_layer(link: Descriptor) -> Descriptor {
    let docker = "application/vnd.docker.image.rootfs.diff.tar";
    let media_type =
        link.media_type.replace(&format!("{docker}."), &format!("{LAYER}+")).replace(docker, LAYER);
    Descriptor { media_type, ..link }
}

/// Stores an archive as the next layer of `tree`.
async fn store_fitted(
    mut upload: Upload,
    tree: Tree,
    mut archive: impl Stream<Item = Result<Bytes, BodyError>> + Unpin,
    signed: Option<String>,
) -> Result<Descriptor, Failure> {
    let ((mut sender, input), (output, layer)) = (mpsc::channel(4), mpsc::channel(4));
    let receive = async move {
        let mut hash = Sha256::new();
        while let Some(part) = archive.next().await {
            let part = part.inspect(|bytes| hash.update(bytes));
            if sender.send(part.map_err(|error| std::io::Error::other(error.to_string()))).await.is_err() {
                break;
            }
        }
        format!("sha256:{}", hex::encode(hash.finalize()))
    };
    let (digest, fitted, written) = tokio::join!(receive, tree.fit(input, output), upload.write(layer));
    written?;
    fitted.map_err(|error| invalid(format!("cannot add the files: {error}")))?;
    check_content(signed.as_ref().unwrap_or(&digest), &digest)?;
    upload.finish(None).await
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
        let mut tree = None;
        let mut configuration =
            json!({ "architecture": query.architecture, "os": "linux", "rootfs": { "type": "layers" } });
        if query.from != "scratch" {
            let base = self.variants(caller, &query.from, &[query.architecture.clone()].into()).await?.pop();
            let base = base.filter(|base| base.configuration["rootfs"].is_object());
            let Variant { repository: from, manifest, configuration: own, .. } =
                base.ok_or_else(|| invalid("the base image has no root file system"))?;
            for link in manifest.layers.unwrap_or_default() {
                let content = self.stream(self.blob(caller, &from, &link.digest).await?, None).await?;
                let added = Tree::add_layer(tree.take().unwrap_or_default(), content).await;
                tree = Some(added.map_err(|error| invalid(format!("cannot read the base image: {error}")))?);
                self.mount(caller, repository, &from, &link.digest).await?;
                layers.push(as_oci_layer(link));
            }
            configuration = own;
        }
        let added = match tree {
            Some(tree) => Box::pin(store_fitted(upload, tree, layer, signed)).await?,
            None => {
                upload.write(layer).await?;
                upload.finish(signed.as_deref()).await?
            }
        };
        push(&mut configuration["rootfs"]["diff_ids"], json!(added.digest));
        if configuration["history"].is_array() {
            push(&mut configuration["history"], json!({ "created_by": "stead image build" }));
        }
        layers.push(Descriptor { media_type: LAYER.into(), ..added });
        let mut upload = self.upload(caller, repository)?;
        upload.write(futures::stream::iter([Ok::<_, BodyError>(configuration.to_string().into())])).await?;
        let config = Descriptor {
            media_type: "application/vnd.oci.image.config.v1+json".into(),
            ..upload.finish(None).await?
        };
        let manifest = json!({ "schemaVersion": 2, "mediaType": IMAGE, "config": config, "layers": layers });
        Ok(self.put_manifest(caller, repository, tag, manifest.to_string().as_bytes()).await?.0)
    }
}
