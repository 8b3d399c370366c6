//! The list of pods: its state, routes and command.

use crate::{NAME, Solid, refuse};
use clap::Subcommand;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use stead_cli::Global;
use stead_cli::client::{self, Needs, Url, find};
use stead_cli::output::{self, report, table};
use stead_module::api::{ApiError, Endpoint, Json, JsonBody, Path, Service, StatusCode, delete, get, put};
use stead_module::auth::{Caller, Identity, ObjectError};
use stead_module::failure::{self, Failure};
use stead_module::state::{Reader, Schema, Table};
use stead_module::{codes, health};

const PODS: Table<Pod> = Table::new("pods");

#[derive(Clone, Serialize, Deserialize)]
pub struct Pod {
    pub owner: String,
    pub access_key: String,
    /// A new bucket with the same name is not a pod.
    bucket_id: u64,
}

stead_module::events! {
    /// The subject is the bucket.
    "set" PodSet { pod: Option<Pod> }
}

pub fn schema() -> Schema {
    Schema::new(1).on::<PodSet>(|tables, event| match event.data.pod {
        Some(pod) => tables.put(&PODS, event.subject, &pod),
        None => tables.remove(&PODS, event.subject),
    })
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct NewPod {
    /// The WebID that always controls the pod.
    owner: String,
    /// The key whose rights the pod has. Defaults to the root key.
    access_key: Option<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct PodInfo {
    bucket: String,
    url: String,
    owner: String,
    access_key: String,
}

impl Solid {
    fn tables(&self) -> Result<Reader, ApiError> {
        Ok(self.host.state().read_local(&Caller::new(Identity::local(NAME), Default::default()))?)
    }

    fn bucket_id(&self, bucket: &str) -> Result<Option<u64>, ApiError> {
        Ok(self.host.context().views.names()?.bucket(bucket)?.map(|record| record.id))
    }

    pub(crate) fn pod(&self, bucket: &str) -> Result<Pod, ApiError> {
        let id = self.bucket_id(bucket)?;
        self.tables()?
            .get(&PODS, bucket)?
            .filter(|pod| Some(pod.bucket_id) == id)
            .ok_or_else(|| refuse(StatusCode::NOT_FOUND, "there is no such pod"))
    }

    pub(crate) fn identity(&self, access_key: &str) -> Option<Arc<Identity>> {
        let credentials = self.host.context().credentials();
        credentials.find(&credentials.successor(access_key)).ok()
    }

    fn pods(&self) -> Result<Vec<PodInfo>, ApiError> {
        let (origin, rows) = (self.origin()?, self.tables()?.scan(&PODS, b"", None, usize::MAX)?);
        let buckets = rows.into_iter().map(|(bucket, _)| String::from_utf8_lossy(&bucket).into_owned());
        Ok(buckets
            .filter_map(|bucket| {
                self.pod(&bucket).ok().map(|pod| PodInfo {
                    url: format!("{origin}/{bucket}/"),
                    bucket,
                    owner: pod.owner,
                    access_key: pod.access_key,
                })
            })
            .collect())
    }

    pub(crate) fn checks(&self) -> Vec<(codes::Code, health::Check)> {
        let revoked = self
            .pods()
            .unwrap_or_default()
            .into_iter()
            .filter(|pod| self.identity(&pod.access_key).is_none());
        let warn = |PodInfo { bucket, .. }| {
            health::warn(
                "pods",
                format!("pod {bucket} uses a revoked access key"),
                format!("run `stead pod create {bucket} --owner WEBID --key ID`"),
            )
        };
        revoked.map(|pod| (codes::UNKNOWN_KEY, warn(pod))).collect()
    }

    async fn set(&self, caller: &Caller, bucket: &str, pod: Option<Pod>) -> Result<(), ApiError> {
        let mut transaction = self.host.state().transaction(caller);
        transaction.append(bucket, &PodSet { pod })?;
        Ok(transaction.commit().await.map(drop)?)
    }
}

pub fn routes() -> [Endpoint; 3] {
    let one = "/api/v1/pods/{bucket}";
    [
        get("/api/v1/pods", NAME, "Lists the Solid pods", list).json::<Vec<PodInfo>>(),
        put(one, NAME, "Serves a bucket as a pod", create).reserved().takes::<NewPod>().json::<PodInfo>(),
        delete(one, NAME, "Stops serving a pod; its bucket remains", remove).status(204),
    ]
}

async fn list(Service(solid): Service<Solid>) -> Result<Json<Vec<PodInfo>>, ApiError> {
    solid.pods().map(Json)
}

async fn create(
    Service(solid): Service<Solid>,
    caller: Caller,
    Path(bucket): Path<String>,
    JsonBody(new): JsonBody<NewPod>,
) -> Result<Json<PodInfo>, ApiError> {
    let bucket_id = solid.bucket_id(&bucket)?.ok_or_else(|| ObjectError::NoSuchBucket(bucket.clone()))?;
    if !new.owner.starts_with("http")
        || new.owner.len() > 1000
        || oxrdf::NamedNodeRef::new(&new.owner).is_err()
    {
        return Err(ApiError::invalid("the owner must be a WebID")
            .next("give a URL such as https://id.example.org/ana#me"));
    }
    let (owner, access_key) =
        (new.owner, new.access_key.unwrap_or_else(|| solid.host.root_access_key().to_owned()));
    // The error must not repeat the text, which could be a secret key.
    let identity = solid.identity(&access_key).ok_or_else(|| {
        ApiError::invalid("the access key does not exist or was revoked")
            .next("give --key an id from `stead key list`")
    })?;
    identity.check_read(&bucket)?;
    solid
        .set(&caller, &bucket, Some(Pod { owner: owner.clone(), access_key: access_key.clone(), bucket_id }))
        .await?;
    Ok(Json(PodInfo { url: format!("{}/{bucket}/", solid.origin()?), bucket, owner, access_key }))
}

async fn remove(
    Service(solid): Service<Solid>,
    caller: Caller,
    Path(bucket): Path<String>,
) -> Result<StatusCode, ApiError> {
    solid.pod(&bucket)?;
    solid.set(&caller, &bucket, None).await.map(|()| StatusCode::NO_CONTENT)
}

#[derive(Subcommand)]
pub enum Command {
    /// Serve buckets as Solid pods (needs --enable solid)
    #[command(
        subcommand,
        after_help = "Example:\n  stead pod create ana --owner 'https://id.example.org/ana#me'"
    )]
    Pod(Action),
}

#[derive(Subcommand)]
pub enum Action {
    /// Serve a bucket as a pod, or change its owner or key
    #[command(after_help = "Example:\n  stead pod create ana --owner 'https://id.example.org/ana#me'")]
    Create {
        /// The bucket
        bucket: String,
        /// The WebID that always controls the pod
        #[arg(long, value_name = "WEBID")]
        owner: String,
        /// The access key whose rights the pod has [default: the root key]
        #[arg(long, value_name = "ID")]
        key: Option<String>,
    },
    /// List the pods
    #[command(after_help = "Example:\n  stead pod list")]
    List,
    /// Stop serving a pod. Its bucket remains
    #[command(visible_alias = "rm", after_help = "Example:\n  stead pod delete ana")]
    Delete {
        /// The bucket
        bucket: String,
    },
}

pub async fn run(global: &Global, Command::Pod(action): Command) -> Result<u8, Failure> {
    let (client, url) = (find(global, Needs::Node).await?, Url::new("/api/v1/pods"));
    match action {
        Action::Create { bucket, owner, key } => {
            let request = client::json_request(
                http::Method::PUT,
                url.segment(&bucket),
                &NewPod { owner, access_key: key },
            )?;
            report(global, client::read(client.send(request).await?).await?, |pod: PodInfo| {
                output::line(format_args!("serving pod {}", pod.url))
            });
        }
        Action::List => report(global, client.get(url).await?, |all: Vec<PodInfo>| {
            table(
                &["Pod", "Owner", "Access key"],
                "no pods",
                all.into_iter().map(|pod| vec![pod.url, pod.owner, pod.access_key]),
            );
        }),
        Action::Delete { bucket } => {
            client.call(http::Method::DELETE, url.segment(&bucket)).await?;
            report(global, serde_json::json!({ "deleted": bucket }), |_| {
                output::line(format_args!("bucket {bucket} is no longer a pod"))
            });
        }
    }
    Ok(failure::OK)
}
