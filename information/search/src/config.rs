//! The bucket configuration document that turns indexing on, and its effect on each object.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use stead_documents::Format;
use stead_event::Position;
use stead_event::body::KeyHolder;
use stead_module::api::ApiError;
use stead_module::resources::{self, BucketDocument, Change, Kind, Plan, Scope, Stage};
use stead_view::{Names, ObjectRecord, ViewError};

pub const DOCUMENT: &str = "stead-index";

/// How a bucket is indexed.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct IndexConfig {
    /// Also index encrypted objects. Each node then stores their text unencrypted.
    pub encrypted: bool,
    /// The embedding model for search by meaning.
    pub model: Option<String>,
}

/// The id and configuration of each indexed bucket, by name.
pub type Configs = BTreeMap<String, (u64, IndexConfig)>;

pub fn read(names: &Names) -> Result<Configs, ViewError> {
    let mut configs = Configs::new();
    for (bucket, record) in names.buckets()? {
        let document = names.config(&bucket, DOCUMENT)?;
        if let Some(config) = document.and_then(|text| serde_json::from_str(&text).ok()) {
            configs.insert(bucket, (record.id, config));
        }
    }
    Ok(configs)
}

pub fn kind() -> Kind {
    let check = |scope: &Scope, change: &Change, _: &Plan| {
        change
            .wanted::<IndexConfig>()?
            .check(scope.host.context().is_main())
    };
    let document = BucketDocument::new(DOCUMENT, resources::normalize::<IndexConfig>).check(check);
    Kind::new("bucket.index", Stage::Consumer, document).for_tenants()
}

/// The bytes of a document. Copies and renamed files share them, so they are extracted and embedded once.
pub struct Content {
    /// Equal on all nodes.
    pub identity: String,
    pub format: Format,
    /// The log position of the write. Newer content is indexed first.
    pub position: Position,
    /// The reason why it must not be read.
    pub skipped: Option<String>,
}

impl IndexConfig {
    pub fn check(&self, is_main_tenant: bool) -> Result<(), ApiError> {
        match self.model.is_some() && !is_main_tenant {
            true => Err(ApiError::invalid("only the main tenant can use embedding models")),
            false => Ok(()),
        }
    }

    /// Returns `None` unless the object is a document.
    pub fn content(&self, key: &str, record: &ObjectRecord) -> Option<Content> {
        let cid = record.cid.filter(|_| !record.marker)?;
        let format = Format::of(
            key,
            record.headers.get("content-type").map_or("", String::as_str),
            record.size,
        )?;
        let skipped = match record.encryption.as_ref().map(|encryption| encryption.holder) {
            Some(KeyHolder::Customer) => Some("it is encrypted with a customer-provided key".to_owned()),
            Some(_) if !self.encrypted => Some("it is encrypted, and the index lacks --encrypted".to_owned()),
            _ if record.size > format.max_file_bytes() => {
                Some(format!("it is larger than {} MiB", format.max_file_bytes() >> 20))
            }
            _ => None,
        };
        let own = || format!("{} {} {cid}", format.name(), record.size);
        Some(Content {
            identity: skipped.clone().unwrap_or_else(own),
            format,
            position: record.seq,
            skipped,
        })
    }
}
