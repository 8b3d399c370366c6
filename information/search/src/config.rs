//! The bucket configuration document that turns indexing on, and its effect on each object.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use stead_documents::Kind as FileKind;
use stead_event::Position;
use stead_event::body::KeyHolder;
use stead_module::api::ApiError;
use stead_module::resources::{self, BucketDocument, Change, Kind, Plan, Scope, Stage};
use stead_view::{Names, ObjectRecord, ViewError};

pub const DOCUMENT: &str = "stead-index";
/// The reasons for files that are not documents.
const UNSUPPORTED: &str = "its format is not supported";
const EMPTY: &str = "it is empty";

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
        change.wanted::<IndexConfig>()?.check(scope.host.context().is_main())
    };
    let document = BucketDocument::new(DOCUMENT, resources::normalize::<IndexConfig>).check(check);
    Kind::new("bucket.index", Stage::Consumer, document).for_tenants()
}

/// The bytes of a file. Copies and renamed files share them, so they are extracted and embedded once.
pub struct Content {
    /// Equal on all nodes. All files that are not read for one reason have that as their identity.
    pub identity: String,
    /// Or the reason why it is not read.
    pub kind: Result<FileKind, String>,
    /// The log position of the write. Newer content is indexed first.
    pub position: Position,
}

impl Content {
    /// Whether a user would expect its text to be found.
    pub fn is_document(&self) -> bool {
        ![UNSUPPORTED, EMPTY].contains(&self.identity.as_str())
    }
}

/// Whether the key is a folder, or a file that a program keeps beside the user's.
fn is_hidden(key: &str) -> bool {
    let name = key.rsplit('/').next().unwrap_or(key);
    let is_companion = ["~$", "._", ".~lock.", ".fuse_hidden"].iter().any(|start| name.starts_with(start));
    is_companion || ["", ".DS_Store", "Thumbs.db", "desktop.ini"].contains(&name)
}

impl IndexConfig {
    pub fn check(&self, is_main_tenant: bool) -> Result<(), ApiError> {
        match self.model.is_some() && !is_main_tenant {
            true => Err(ApiError::invalid("only the main tenant can use embedding models")),
            false => Ok(()),
        }
    }

    /// For a caller who may read the object, or after the bucket's own configuration has admitted it.
    pub fn unrestricted() -> Self {
        Self { encrypted: true, model: None }
    }

    /// Returns `None` unless the object is a user's file.
    pub fn content(&self, key: &str, record: &ObjectRecord) -> Option<Content> {
        if record.marker || is_hidden(key) {
            return None;
        }
        let content_type = record.headers.get("content-type").map_or("", String::as_str);
        let holder = record.encryption.as_ref().map(|encryption| encryption.holder);
        let kind = match (FileKind::of(key, content_type, record.size), holder) {
            _ if record.size == 0 => Err(EMPTY.to_owned()),
            (None, _) => Err(UNSUPPORTED.to_owned()),
            (_, Some(KeyHolder::Customer)) => Err("it is encrypted with a customer-provided key".to_owned()),
            (_, Some(_)) if !self.encrypted => {
                Err("it is encrypted, and the index lacks --encrypted".to_owned())
            }
            (Some(kind), _) if record.size > kind.max_file_bytes() => {
                Err(format!("it is larger than {} MiB", kind.max_file_bytes() >> 20))
            }
            (Some(kind), _) => Ok(kind),
        };
        let identity = match &kind {
            Ok(kind) => format!("{} {} {}", kind.name(), record.size, record.cid?),
            Err(reason) => reason.clone(),
        };
        Some(Content { identity, kind, position: record.seq })
    }
}
