//! Authorizes builds, and finds their results.

use crate::plan::{Plan, Request, SEAL, context_repository};
use crate::{digest_of, invalid};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::collections::BTreeMap;
use stead_engine::dockerfile::replace_images;
use stead_images::{BaseImage, Images, check_digest, local_name};
use stead_module::Failure;
use stead_module::api::{
    Access, ApiContext, ApiError, Endpoint, Json, JsonBody, Query, Service, State, get, post,
};
use stead_module::auth::Caller;
use stead_scheduler::Scheduler;

pub const PATH: &str = "/api/v1/builds";
const TICKET_MICROS: i64 = 3_600_000_000;
const MAX_BASES: usize = 32;
const MAX_SECRETS: usize = 32;
/// A job must have room for the sealed plan.
const MAX_PLAN_BYTES: usize = 400 << 10;
const MAX_TIMEOUT_MILLIS: u64 = 86_400_000;
const MIN_DISK_BYTES: u64 = 16 << 20;

/// A build that is finished or may start.
#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "PreparedImageBuild")]
pub struct Prepared {
    /// The hash of its inputs.
    pub key: String,
    /// The image's architecture.
    pub architecture: String,
    /// An earlier image with the same inputs, which now has the tag.
    pub digest: Option<String>,
    /// Otherwise, the value for the `build.ticket` option of a job. It is valid for an hour.
    pub ticket: Option<String>,
    /// Whether the job expects the encrypted context. It does not while a member runs an earlier release.
    #[serde(default)]
    pub is_encrypted: bool,
}

#[derive(Deserialize, JsonSchema)]
struct ResultQuery {
    /// The image's repository.
    repository: String,
    /// The hash of the build's inputs.
    key: String,
}

/// The routes of builds. They need the same permissions as pushing the image and pulling its bases.
pub fn routes() -> Vec<Endpoint> {
    vec![
        post(PATH, "images", "Prepares a Dockerfile build, or reuses an earlier one", prepare)
            .access(Access::Authenticated)
            .takes::<Request>()
            .json::<Prepared>(),
        get(PATH, "images", "Returns the digest of a build's image, or null", result)
            .access(Access::Authenticated)
            .query::<ResultQuery>()
            .json::<Option<String>>(),
    ]
}

fn check(request: &Request) -> Result<(), Failure> {
    let is_id =
        |id: &String| id.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c)) && !id.is_empty();
    let is_pair = |(name, value): (&String, &String)| {
        !name.is_empty() && !name.contains(['=', '\0']) && !value.contains('\0')
    };
    if let Some(encrypted) = &request.encrypted_context {
        encrypted.key().map_err(|error| invalid(error.to_string()))?;
        check_digest(&encrypted.digest)?;
    }

    let limits = &request.limits;
    let rules = [
        (request.secrets.keys().all(is_id), "a secret's id may have letters, digits and . _ -"),
        (request.secrets.len() <= MAX_SECRETS, "the limit is 32 secrets"),
        (
            request.args.iter().chain(&request.labels).all(is_pair),
            "an argument or a label has an invalid name",
        ),
        (
            limits.disk_bytes.is_none_or(|bytes| bytes >= MIN_DISK_BYTES),
            "the disk limit must be at least 16 MiB",
        ),
        (
            limits.timeout_millis.is_none_or(|millis| (1000..=MAX_TIMEOUT_MILLIS).contains(&millis)),
            "the timeout must be from 1 s to 24 h",
        ),
    ];
    match rules.into_iter().find(|(holds, _)| !holds) {
        Some((_, problem)) => Err(invalid(problem)),
        None => check_digest(&request.context),
    }
}

/// Pins the base images, and makes the Dockerfile refer to them.
async fn pin_bases(
    images: &Images,
    caller: &Caller,
    request: &mut Request,
    architecture: &str,
) -> Result<BTreeMap<String, BaseImage>, Failure> {
    let mut arguments = request.args.clone();
    for (suffix, value) in
        [("PLATFORM", format!("linux/{architecture}")), ("OS", "linux".into()), ("ARCH", architecture.into())]
    {
        for prefix in ["TARGET", "BUILD"] {
            arguments.entry(format!("{prefix}{suffix}")).or_insert(value.clone());
        }
    }
    let rewrite = |replace: &mut dyn FnMut(&str) -> String| {
        replace_images(&request.dockerfile, &arguments, &request.target, replace)
            .map_err(|problem| invalid(format!("invalid Dockerfile: {problem}")))
    };
    let (mut names, mut bases) = (BTreeMap::new(), BTreeMap::new());
    rewrite(&mut |reference| names.insert(reference.to_owned(), String::new()).unwrap_or_default())?;
    if names.len() > MAX_BASES {
        return Err(invalid(format!("the Dockerfile exceeds the limit of {MAX_BASES} base images")));
    }
    for (reference, name) in &mut names {
        let base = images.base_image(caller, reference, architecture).await?;
        *name =
            format!("localhost/{}:{:.12}", base.repository, base.configuration.trim_start_matches("sha256:"));
        bases.insert(name.clone(), base);
    }
    request.dockerfile = rewrite(&mut |reference| names.get(reference).cloned().unwrap_or_default())?;
    Ok(bases)
}

async fn plan(
    context: &ApiContext,
    images: &Images,
    caller: &Caller,
    mut request: Request,
) -> Result<Prepared, Failure> {
    let (repository, tag) = local_name(&request.tag).map(|(name, tag)| (name.to_owned(), tag.to_owned()))?;
    for name in [&repository, &context_repository(&repository)] {
        images.authorize_write(caller, name, true)?;
    }
    check(&request)?;
    request.tag = format!("{repository}:{tag}");
    let architecture = request.architecture.clone().unwrap_or(stead_engine::architecture().into());
    let bases = pin_bases(images, caller, &mut request, &architecture).await?;
    let inputs =
        json!([request.context, request.dockerfile, request.args, request.labels, architecture, bases]);
    let key = digest_of(inputs.to_string().as_bytes())
        .map_err(|error| Failure::io("cannot hash the build", &error))?;
    let mut prepared =
        Prepared { key: key.clone(), architecture, digest: None, ticket: None, is_encrypted: false };
    if !request.no_cache {
        prepared.digest = images.find_built(caller, &repository, &key, Some(&tag)).await?;
    }
    if prepared.digest.is_none() {
        let scheduler = context.service::<Scheduler>()?;
        prepared.is_encrypted = request.encrypted_context.is_some() && scheduler.is_upgraded();
        request.encrypted_context.take_if(|_| !prepared.is_encrypted);

        let (context, expires_micros) = (context.read(), context.read().clock.now_micros() + TICKET_MICROS);
        let text = json!(Plan { request, repository, bases, key, expires_micros }).to_string();
        if text.len() > MAX_PLAN_BYTES {
            return Err(invalid("the Dockerfile, arguments, labels and secrets exceed 400 KiB"));
        }
        prepared.ticket = Some(context.secrets.seal(SEAL, &text, &context.rng));
    }
    Ok(prepared)
}

async fn prepare(
    State(context): State<ApiContext>,
    Service(images): Service<Images>,
    caller: Caller,
    JsonBody(request): JsonBody<Request>,
) -> Result<Json<Prepared>, ApiError> {
    plan(&context, &images, &caller, request).await.map(Json).map_err(Images::to_api)
}

async fn result(
    Service(images): Service<Images>,
    caller: Caller,
    Query(query): Query<ResultQuery>,
) -> Result<Json<Option<String>>, ApiError> {
    let found = images.find_built(&caller, &query.repository, &query.key, None).await;
    found.map(Json).map_err(Images::to_api)
}
