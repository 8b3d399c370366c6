//! Turns an image reference into everything that a node needs to run it.

use crate::invalid;
use crate::manifest::Document;
use crate::reference::{split, split_host};
use crate::state::REPOSITORIES;
use crate::store::{Images, not_found};
use futures::future::BoxFuture;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use stead_module::auth::Caller;
use stead_module::state::Blob;
use stead_module::{Failure, codes};
use stead_workload::{HealthCheck, Image, Layer};

/// More layers do not fit into the options of an overlay mount.
const MAX_LAYERS: usize = 120;

/// One architecture of an image.
pub struct Variant {
    pub repository: String,
    pub digest: String,
    pub manifest: Document,
    pub configuration: Value,
}

/// The metadata of an image for one architecture.
#[derive(Clone, Debug, Default)]
pub struct Summary {
    /// The digest of its manifest.
    pub digest: String,
    /// The paths of its `VOLUME` instructions.
    pub volumes: BTreeSet<String>,
}

fn texts(value: &Value) -> Vec<String> {
    value.as_array().into_iter().flatten().filter_map(|text| Some(text.as_str()?.to_owned())).collect()
}

impl Images {
    /// An image's `StartInterval`, or zero. Adding it to [`Image`] would change the hashes of running services.
    pub async fn start_interval_millis(&self, caller: &Caller, image: &Image) -> Result<u64, Failure> {
        let reference = format!("{}@{}", image.repository, image.digest);
        let variants = self.variants(caller, &reference, &BTreeSet::new()).await?;
        let nanos = variants[0].configuration["config"]["Healthcheck"]["StartInterval"].as_u64();
        Ok(nanos.unwrap_or(0) / 1_000_000)
    }

    /// A name means a cached upstream, else a repository of the cluster with or without its host, else Docker Hub.
    async fn repository_of(&self, name: &str) -> Result<String, Failure> {
        let (host, path) = split_host(name);
        let tables = self.tables().await?;
        let hub = crate::public_names::hub_repository(path);
        let exists = |name: &str| tables.get(&REPOSITORIES, name).map(|row| row.is_some());
        let is_pushed = |name: &str| crate::public_names::has_manifest(&tables, name);
        Ok(match host {
            "docker.io" | "index.docker.io" | "registry-1.docker.io" | "registry.hub.docker.com" => hub,
            _ if self.upstream(name)?.is_some() || is_pushed(name)? => name.to_owned(),
            _ if is_pushed(path)? => path.to_owned(),
            "" if self.upstream(&hub)?.is_some() || exists(&hub)? => hub,
            "" => return Err(not_found(format_args!("image {name:.255}"))),
            _ => {
                return Err(not_found(format_args!("image {path:.255}"))
                    .next(format!("push it to the cluster, or add {host:.255} to images.upstreams")));
            }
        })
    }

    pub(crate) async fn readable_repository(&self, caller: &Caller, name: &str) -> Result<String, Failure> {
        // Only a caller who may read a name learns that it does not exist.
        let repository = self.repository_of(name).await.map_err(|missing| {
            self.authorize_read(caller, name)
                .err()
                .filter(|refusal| refusal.is(codes::ACCESS_DENIED))
                .unwrap_or(missing)
        })?;
        self.authorize_read(caller, &repository)?;
        Ok(repository)
    }

    async fn document(
        &self,
        caller: &Caller,
        repository: &str,
        version: &str,
    ) -> Result<(String, Document), Failure> {
        let (digest, content) = self.manifest(caller, repository, version).await?;
        Ok((digest, Document::parse(&self.read_small(content.blob).await?)?))
    }

    /// The Linux images for the wanted architectures. A reference without an index gives its only image.
    pub(crate) async fn variants(
        &self,
        caller: &Caller,
        reference: &str,
        wanted: &BTreeSet<String>,
    ) -> Result<Vec<Variant>, Failure> {
        let (name, version) = split(reference)?;
        let repository = self.readable_repository(caller, name).await?;
        let (mut manifests, mut variants) =
            (vec![self.document(caller, &repository, version).await?], Vec::new());
        if let Some(children) = manifests[0].1.manifests.take() {
            manifests.clear();
            for architecture in wanted {
                let matching = children.iter().filter(|child| {
                    child.platform["os"] == "linux" && child.platform["architecture"] == **architecture
                });
                // The lowest variant runs on the most processors: a Raspberry Pi cannot run arm64/v9.
                if let Some(child) = matching.min_by_key(|child| child.platform["variant"].as_str()) {
                    manifests.push(self.document(caller, &repository, &child.digest).await?);
                }
            }
        }
        for (digest, manifest) in manifests {
            let link =
                manifest.config.as_ref().ok_or_else(|| invalid(format!("{reference} has a nested index")))?;
            let bytes = self.read_small(self.blob(caller, &repository, &link.digest).await?).await?;
            let configuration = serde_json::from_slice::<Value>(&bytes)
                .ok()
                .filter(|configuration| configuration["os"] == "linux");
            let configuration =
                configuration.ok_or_else(|| invalid(format!("{reference} is not a Linux image")))?;
            variants.push(Variant { repository: repository.clone(), digest, manifest, configuration });
        }
        match variants.is_empty() {
            true => Err(not_found(format_args!(
                "image {reference} for {}",
                Vec::from_iter(wanted.iter().cloned()).join(" or ")
            ))),
            false => Ok(variants),
        }
    }

    /// Describes a reference for each architecture. It downloads no layers.
    pub fn inspect<'a>(
        &'a self,
        caller: &'a Caller,
        reference: &'a str,
        architectures: &'a BTreeSet<String>,
    ) -> BoxFuture<'a, Result<BTreeMap<String, Summary>, Failure>> {
        let summarize = |Variant { digest, configuration, .. }| {
            let volumes = configuration["config"]["Volumes"].as_object().into_iter().flatten();
            let volumes = volumes.map(|(path, _)| path.clone()).collect();
            let architecture = configuration["architecture"].as_str().unwrap_or_default();
            (architecture.to_owned(), Summary { digest, volumes })
        };
        Box::pin(async move {
            let variants = self.variants(caller, reference, architectures).await?;
            Ok(variants.into_iter().map(summarize).collect())
        })
    }

    /// Resolves a reference for each architecture, and caches its layers in the block store.
    pub async fn resolve(
        &self,
        caller: &Caller,
        reference: &str,
        architectures: &BTreeSet<String>,
    ) -> Result<BTreeMap<String, Image>, Failure> {
        self.resolve_boxed(caller, reference, architectures).await
    }

    fn resolve_boxed<'a>(
        &'a self,
        caller: &'a Caller,
        reference: &'a str,
        architectures: &'a BTreeSet<String>,
    ) -> BoxFuture<'a, Result<BTreeMap<String, Image>, Failure>> {
        Box::pin(async move {
            let mut images = BTreeMap::new();
            for Variant { repository, digest, manifest, configuration } in
                self.variants(caller, reference, architectures).await?
            {
                let (links, mut layers) = (manifest.layers.unwrap_or_default(), Vec::new());
                if links.len() > MAX_LAYERS {
                    return Err(invalid(format!("{reference} exceeds the limit of {MAX_LAYERS} layers")));
                }
                for link in links {
                    let Blob { cid, size } = self.blob(caller, &repository, &link.digest).await?;
                    layers.push(Layer { digest: link.digest, cid: cid.to_string(), size });
                }
                let (settings, text) =
                    (&configuration["config"], |value: &Value| value.as_str().unwrap_or_default().to_owned());
                let (check, variables) = (&settings["Healthcheck"], texts(&settings["Env"]));
                let millis =
                    |key| check[key].as_u64().filter(|nanos| *nanos > 0).map(|nanos| nanos / 1_000_000);
                let health = HealthCheck {
                    command: HealthCheck::command_of(&texts(&check["Test"])).ok(),
                    interval_millis: millis("Interval"),
                    timeout_millis: millis("Timeout"),
                    start_millis: millis("StartPeriod"),
                    retries: check["Retries"].as_u64().and_then(|retries| retries.try_into().ok()),
                };
                let image = Image {
                    repository,
                    digest,
                    layers,
                    health,
                    entrypoint: texts(&settings["Entrypoint"]),
                    command: texts(&settings["Cmd"]),
                    environment: variables
                        .iter()
                        .filter_map(|pair| pair.split_once('='))
                        .map(|(name, value)| (name.into(), value.into()))
                        .collect(),
                    user: text(&settings["User"]),
                    working_dir: text(&settings["WorkingDir"]),
                    stop_signal: text(&settings["StopSignal"]),
                };
                images.insert(text(&configuration["architecture"]), image);
            }
            Ok(images)
        })
    }
}
