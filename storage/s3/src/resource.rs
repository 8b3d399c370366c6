//! S3's configuration documents in a bucket's definition. Each passes through the conversion that validates a request.

use crate::lifecycle::{document, rules::Rules};
use crate::website::Website;
use crate::{cors, tags};
use s3s::dto;
use stead_auth::access::{Ownership, PublicAccessBlock, policy::Policy};
use stead_module::Manifest;
use stead_module::api::ApiError;
use stead_module::resources::{
    BucketDocument, Change, Kind, Plan, Result, Scope, Stage, Value, decode, json, normalize,
};
use stead_objects::{LockConfig, ObjectError, Period};

pub fn declare(manifest: Manifest) -> Manifest {
    let documents = [
        ("bucket.ownership", BucketDocument::new("ownership", ownership)),
        (
            "bucket.public_access_block",
            BucketDocument::new("public-access-block", normalize::<PublicAccessBlock>),
        ),
        ("bucket.policy", BucketDocument::new("policy", policy).check(check_policy)),
        ("bucket.encryption", BucketDocument::new(stead_objects::ENCRYPTION, encryption)),
        (
            "bucket.object_lock",
            BucketDocument::new(stead_view::OBJECT_LOCK, normalize::<LockConfig>).check(check_lock),
        ),
        ("bucket.lifecycle", BucketDocument::new("lifecycle", lifecycle).check(check_classes)),
        ("bucket.cors", BucketDocument::new("cors", cors)),
        ("bucket.website", BucketDocument::new("website", website)),
        ("bucket.tags", BucketDocument::new(tags::DOCUMENT, tagging)),
    ];
    documents.into_iter().fold(manifest, |manifest, (name, document)| {
        manifest.resource(Kind::new(name, Stage::Data, document).for_tenants())
    })
}

fn invalid(error: s3s::S3Error) -> ApiError {
    ApiError::invalid(error.message().unwrap_or(error.code().as_str()))
}

/// The document is a JSON string, with its quotes.
fn ownership(definition: Value) -> Result<Value> {
    let name = json!(decode::<String>(&definition)?.trim_matches('"'));
    Ok(normalize::<Ownership>(name)?.to_string().into())
}

/// Also accepts the text of a policy.
fn policy(definition: Value) -> Result<Value> {
    match definition.as_str() {
        Some(text) => {
            serde_json::from_str(text).map_err(|error| ApiError::invalid(format!("invalid JSON: {error}")))
        }
        None => Ok(definition),
    }
}

fn check_policy(scope: &Scope, change: &Change, plan: &Plan) -> Result {
    // The administrator stands in for the users that the plan creates.
    let text = plan.changes("user").fold(change.wanted.to_string(), |text, (name, _)| {
        text.replace(&format!(":user/{name}\""), ":user/root\"")
    });
    let policy = Policy::parse(&text, &change.name, &*scope.host.context().access().users()?);
    let policy = policy
        .and_then(|policy| policy.check_keys().map(|()| policy))
        .map_err(|error| ObjectError::Policy(error.0))?;
    let block = plan
        .find("bucket.public_access_block", &change.name)?
        .as_ref()
        .map(decode::<PublicAccessBlock>)
        .transpose()?;
    match policy.is_public() && block.is_some_and(|block| block.block_public_policy) {
        true => Err(ApiError::invalid("`public_access_block` rules out a public policy")),
        false => Ok(()),
    }
}

fn encryption(definition: Value) -> Result<Value> {
    match definition["algorithm"] == "AES256" {
        true => Ok(
            json!({ "algorithm": "AES256", "bucket_key": (definition["bucket_key"] == true).then_some(true) }),
        ),
        false => Err(ApiError::invalid("`algorithm` must be AES256")),
    }
}

fn check_lock(_: &Scope, change: &Change, plan: &Plan) -> Result {
    let period = change.wanted::<LockConfig>()?.default.map(|default| default.period);
    if !matches!(period, None | Some(Period::Days(1..=36_500) | Period::Years(1..=100))) {
        return Err(ApiError::invalid("the retention period must be from a day to 100 years"));
    }
    match plan.require("bucket", &change.name)?["versioning"] == "enabled" {
        true => Ok(()),
        false => Err(ApiError::invalid("object lock needs `versioning = \"enabled\"`")),
    }
}

fn lifecycle(definition: Value) -> Result<Value> {
    let mut wanted: Rules = decode(&definition)?;
    let smallest_moved =
        document::smallest_moved(wanted.smallest_moved.take().map(Into::into)).map_err(invalid)?;
    let (configuration, mut numbers) =
        (dto::BucketLifecycleConfiguration { rules: document::write(wanted) }, 1..);
    let rules =
        document::read(configuration, || format!("rule-{}", numbers.next().unwrap_or(0))).map_err(invalid)?;
    Ok(json!(Rules { smallest_moved, ..rules }))
}

fn check_classes(scope: &Scope, change: &Change, plan: &Plan) -> Result {
    let exists = |class: &str| {
        let mut planned =
            plan.changes("store").filter_map(|(name, store)| Some(store?["class"].as_str().unwrap_or(name)));
        planned.any(|other| other.eq_ignore_ascii_case(class))
            || scope.host.context().stores().is_some_and(|stores| stores.has_class(class))
    };
    let rules: Rules = change.wanted()?;
    rules
        .classes()
        .find(|class| !exists(class))
        .map_or(Ok(()), |class| Err(ApiError::invalid(format!("no store has the storage class {class:?}"))))
}

fn cors(definition: Value) -> Result<Value> {
    let cors_rules = decode::<cors::Rules>(&definition)?.to_s3();
    Ok(json!(cors::Rules::from_s3(dto::CORSConfiguration { cors_rules }).map_err(invalid)?))
}

fn website(definition: Value) -> Result<Value> {
    let dto::GetBucketWebsiteOutput {
        error_document,
        index_document,
        redirect_all_requests_to,
        routing_rules,
    } = decode::<Website>(&definition)?.to_s3();
    let configuration =
        dto::WebsiteConfiguration { error_document, index_document, redirect_all_requests_to, routing_rules };
    Ok(json!(Website::from_s3(configuration).map_err(invalid)?))
}

fn tagging(definition: Value) -> Result<Value> {
    let wanted = tags::to_set(&tags::from_query(&decode::<String>(&definition)?));
    Ok(tags::to_query(&tags::from_set(wanted, tags::BUCKET_MAX).map_err(invalid)?).into())
}
