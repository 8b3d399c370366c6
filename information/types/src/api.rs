//! API routes.

use crate::collections::Bind;
use crate::history::Version;
use crate::service::{MAX_SCHEMAS, MAX_STREAM_BINDINGS, invalid, not_found};
use crate::state::{HEADS, STREAMS};
use crate::{READ, Tag, Types};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;
use stead_database::Databases;
use stead_module::api::{Access, ApiError, Endpoint, Json, JsonBody, Path, Service, StatusCode, get, put};
use stead_module::auth::Caller;
use stead_module::auth::access::Operation;
use stead_schema::MigrationStep;

/// A version to add.
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewSchema {
    /// The schema, in the IPLD Schema language.
    pub source: String,
    /// The steps that convert values of the previous version.
    #[serde(default)]
    pub migration: Vec<MigrationStep>,
    /// Only check it.
    #[serde(default)]
    pub dry_run: bool,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct AddedSchema {
    pub name: String,
    pub version: u32,
    pub cid: String,
    /// False if the latest version was the same.
    pub changed: bool,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct SchemaVersion {
    pub name: String,
    pub version: u32,
    /// The CID of `tree` as DAG-JSON.
    pub cid: String,
    pub added: String,
    pub types: Vec<String>,
    pub source: String,
    /// The schema's data model form.
    pub tree: Value,
    pub migration: Vec<MigrationStep>,
}

/// The kind of thing that has a type.
#[derive(Clone, Copy, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[allow(missing_docs)]
pub enum BindingKind {
    Bucket,
    Stream,
    Collection,
}

/// The type of a bucket, of streams or of a collection.
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Binding {
    /// Selects the meaning of `name`.
    pub kind: BindingKind,
    /// `BUCKET`, `STREAM`, `PREFIX*` or `DATABASE/COLLECTION`.
    pub name: String,
    /// `SCHEMA:Type`, or null to remove the binding.
    pub r#type: Option<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct TypedValue {
    /// `SCHEMA:Type@VERSION`.
    pub schema: String,
    #[schemars(with = "Value")]
    pub value: Box<RawValue>,
}

type Reply<T> = Result<Json<T>, ApiError>;

#[rustfmt::skip]
pub fn routes() -> Vec<Endpoint> {
    let (tag, one, any) = ("schemas", "/api/v1/schemas/{name}", Access::Authenticated);
    vec![
        get("/api/v1/schemas", tag, "Lists the latest version of each schema", list).access(any).json::<Vec<SchemaVersion>>(),
        get(one, tag, "Lists the versions of a schema, oldest first", versions).access(any).json::<Vec<SchemaVersion>>(),
        put(one, tag, "Adds a version of a schema", add).takes::<NewSchema>().json::<AddedSchema>(),
        get("/api/v1/bindings", tag, "Lists the types of buckets and streams", bindings).access(any).json::<Vec<Binding>>(),
        put("/api/v1/bindings", tag, "Sets or removes the type of a bucket, of streams or of a collection", bind).takes::<Binding>().status(204),
        get("/api/v1/values/{bucket}/{*key}", tag, "Reads an object as the latest version of its type", value).access(any).json::<TypedValue>(),
    ]
}

fn describe(name: &str, version: &Version) -> SchemaVersion {
    SchemaVersion {
        name: name.to_owned(),
        version: version.number,
        cid: version.cid.to_string(),
        added: version.added.to_string(),
        types: version.schema.names().map(str::to_owned).collect(),
        source: version.source.clone(),
        tree: version.schema.tree(),
        migration: version.steps.clone(),
    }
}

fn may_read(types: &Types, caller: &Caller, schema: &str) -> bool {
    types.host.context().authorize_granted(caller, Operation::read(READ, schema)).is_ok()
}

async fn list(Service(types): Service<Types>, caller: Caller) -> Reply<Vec<SchemaVersion>> {
    let tables = types.tables()?;
    let names = tables
        .scan(&HEADS, b"", None, MAX_SCHEMAS)?
        .into_iter()
        .map(|(name, _)| String::from_utf8_lossy(&name).into_owned());
    let visible = names.filter(|name| may_read(&types, &caller, name));
    visible
        .map(|name| Ok(describe(&name, types.history(&tables, &name)?.latest())))
        .collect::<Result<_, _>>()
        .map(Json)
}

async fn versions(
    Service(types): Service<Types>,
    caller: Caller,
    Path(name): Path<String>,
) -> Reply<Vec<SchemaVersion>> {
    types.host.context().authorize_granted(&caller, Operation::read(READ, &name))?;
    Ok(Json(
        types.history(&types.tables()?, &name)?.0.iter().map(|version| describe(&name, version)).collect(),
    ))
}

fn typed_buckets(types: &Types) -> Result<Vec<(String, Tag)>, ApiError> {
    let buckets = types.host.context().views.names()?.buckets()?.into_iter();
    buckets
        .filter_map(|(bucket, _)| types.of_bucket(&bucket).transpose().map(|tag| Ok((bucket, tag?))))
        .collect()
}

async fn add(
    Service(types): Service<Types>,
    caller: Caller,
    Path(name): Path<String>,
    JsonBody(new): JsonBody<NewSchema>,
) -> Reply<AddedSchema> {
    let before = match types.history(&types.tables()?, &name) {
        Err(error) if error.status == StatusCode::NOT_FOUND => None,
        history => Some(history?),
    };
    let (version, cid, changed) = types.add(&caller, &name, new).await?;
    if let Some(before) = before {
        // Objects are indexed only if their type is a link target, which it may have just become.
        let after = types.history(&types.tables()?, &name)?;
        for (bucket, tag) in typed_buckets(&types)?.into_iter().filter(|(_, tag)| tag.schema == name) {
            if after.latest().schema.is_link_target(&tag.name)
                && !before.latest().schema.is_link_target(&tag.name)
            {
                types.scan(&bucket, &tag, 0, true).await.map_err(|error| {
                    error.next(format!("version {version} was added; run `stead bucket set {bucket} --schema {}` to index the bucket", tag.at(None)))
                })?;
            }
        }
    }
    Ok(Json(AddedSchema { name, version, cid, changed }))
}

async fn bindings(Service(types): Service<Types>, caller: Caller) -> Reply<Vec<Binding>> {
    let mut all = Vec::from_iter(
        typed_buckets(&types)?.into_iter().map(|(bucket, tag)| (BindingKind::Bucket, bucket, tag)),
    );
    for (pattern, binding) in types.tables()?.scan(&STREAMS, b"", None, MAX_STREAM_BINDINGS)? {
        all.push((BindingKind::Stream, String::from_utf8_lossy(&pattern).into_owned(), binding.parse()?));
    }
    all.retain(|(_, _, tag)| may_read(&types, &caller, &tag.schema));
    Ok(Json(
        all.into_iter()
            .map(|(kind, name, tag)| Binding { kind, name, r#type: Some(tag.at(None).to_string()) })
            .collect(),
    ))
}

async fn bind(
    Service(types): Service<Types>,
    caller: Caller,
    JsonBody(binding): JsonBody<Binding>,
) -> Result<StatusCode, ApiError> {
    let tag = binding.r#type.map(|text| text.parse::<Tag>()).transpose()?;
    match binding.kind {
        BindingKind::Bucket => types.bind_bucket(&caller, &binding.name, tag).await?,
        BindingKind::Stream => {
            if tag.is_none() && types.tables()?.get(&STREAMS, &binding.name)?.is_none() {
                return Err(not_found(format_args!("a binding of {:.200}", binding.name))
                    .next("run `stead schema bindings`"));
            }
            types.bind_stream(&caller, binding.name, tag).await?;
        }
        BindingKind::Collection => {
            let (database, collection) =
                binding.name.split_once('/').ok_or_else(|| invalid("expected DATABASE/COLLECTION"))?;
            let tag = tag.map(|tag| types.latest(&tag)).transpose()?;
            let history = tag.as_ref().map(|tag| types.history(&types.tables()?, &tag.schema)).transpose()?;
            let versions = history
                .iter()
                .flat_map(|history| &history.0)
                .map(|own| (own.source.clone(), serde_json::json!(own.steps).to_string()));
            let procedure = Bind { collection: collection.into(), tag, versions: versions.collect() };
            types.host.require::<Databases>()?.connect(caller, database).await?.call(procedure).await?;
        }
    }
    Ok(StatusCode::NO_CONTENT)
}

async fn value(
    Service(types): Service<Types>,
    caller: Caller,
    Path((bucket, key)): Path<(String, String)>,
) -> Reply<TypedValue> {
    let (tag, value) = types.read(&caller, &bucket, &key).await?;
    Ok(Json(TypedValue { schema: tag.to_string(), value }))
}
