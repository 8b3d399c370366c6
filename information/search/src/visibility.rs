//! Decides which objects a caller may find.

use crate::config::{self, Configs};
use crate::index::{Error, Result, names};
use rusqlite::Connection;
use std::borrow::Cow;
use std::collections::HashMap;
use stead_module::api::{ApiError, Authorizer};
use stead_module::auth::{Caller, Identity};
use stead_objects::ReadContext;
use stead_view::{Names, ObjectRecord};

/// A caller's rights, and the part of the tenant that it searches.
#[derive(Clone)]
pub struct Viewer {
    context: ReadContext,
    caller: Authorizer,
    anonymous: Authorizer,
    /// `BUCKET/PREFIX`, or empty.
    scope: String,
}

impl Viewer {
    pub fn new(context: &ReadContext, caller: Authorizer, scope: Option<&str>) -> Self {
        let anonymous = Caller::new(Identity::anonymous(), Default::default());
        Self {
            context: context.clone(),
            caller,
            anonymous: Authorizer::for_caller(context, &anonymous),
            scope: match scope.unwrap_or_default().trim_start_matches('/') {
                bucket if !bucket.is_empty() && !bucket.contains('/') => format!("{bucket}/"),
                other => other.to_owned(),
            },
        }
    }

    /// The indexed buckets within the scope.
    pub fn configs(&self, names: &Names) -> std::result::Result<Configs, ApiError> {
        let (mut configs, only) = (config::read(names)?, self.scope.split_once('/'));
        configs.retain(|bucket, _| only.is_none_or(|(only, _)| only == bucket));
        Ok(configs)
    }

    /// Whether the caller may know that nothing in the scope is indexed.
    pub fn may_know_scope(&self) -> bool {
        let scope = self.scope.split_once('/');
        scope.is_none_or(|(bucket, prefix)| self.caller.list(bucket, prefix, false).is_ok())
    }

    /// The current object, if the caller may read it. A public object must be listable too, because its name
    /// may be its only protection.
    pub fn object(
        &self,
        names: &Names,
        bucket: &str,
        key: &str,
    ) -> std::result::Result<Option<ObjectRecord>, ApiError> {
        let Some(record) = names.object(bucket, key)?.filter(|record| !record.marker) else {
            return Ok(None);
        };
        match self.caller.read(bucket, key, &record) {
            Err(error) if error.status.is_server_error() => return Err(error),
            Err(_) => return Ok(None),
            Ok(()) => {}
        }
        if !self.caller.may_find(bucket, key)? {
            return Ok(None);
        }

        let folder = &key[..key.rfind('/').map_or(0, |slash| slash + 1)];
        let is_listed = |prefix| {
            self.caller.list(bucket, prefix, false).is_ok() && !self.caller.lists_only_folders(bucket, prefix)
        };
        let is_private = || match self.anonymous.read(bucket, key, &record) {
            Err(error) if error.status.is_server_error() => Err(error),
            result => Ok(result.is_err()),
        };
        let is_visible = is_listed(folder) || is_private()? || is_listed(key);
        Ok(is_visible.then_some(record))
    }

    /// The key as the caller sees it, without the folders above a share.
    pub fn shown_key<'k>(&self, bucket: &str, key: &'k str) -> Cow<'k, str> {
        self.caller.identity().shown_key(bucket, key)
    }

    /// Whether a key is in the scope. A part of a hidden folder's name must not confirm a guess.
    fn has_in_scope(&self, bucket: &str, key: &str) -> bool {
        let prefix = self.scope.split_once('/').unwrap_or_default().1;
        let mut short_paths =
            self.caller.identity().short_paths().iter().filter(|path| path.bucket == bucket);

        key.starts_with(prefix)
            && short_paths.all(|path| {
                path.is_known_from(prefix) || path.shorten(key).is_none_or(|shown| shown.starts_with(prefix))
            })
    }

    pub fn check_credentials(&self) -> std::result::Result<(), ApiError> {
        self.caller.check_credentials()
    }
}

/// An object that the caller may read.
#[derive(Clone)]
pub struct Source {
    pub bucket: String,
    pub key: String,
    pub record: ObjectRecord,
    pub model: Option<String>,
    /// The id of its name. It is missing while an older index is upgraded.
    pub name: Option<i64>,
}

/// Finds the readable objects of contents, for one query.
pub struct Filter<'a> {
    pub db: &'a Connection,
    pub viewer: &'a Viewer,
    names: Names,
    configs: Configs,
    /// The most objects to find for one content.
    limit: usize,
    known: HashMap<i64, Vec<Source>>,
}

impl<'a> Filter<'a> {
    pub fn new(db: &'a Connection, viewer: &'a Viewer, limit: usize) -> Result<Self> {
        let names = viewer.context.views.names()?;
        Ok(Self {
            configs: viewer.configs(&names).map_err(Error::Other)?,
            known: HashMap::new(),
            db,
            viewer,
            names,
            limit,
        })
    }

    /// The objects that have this content now, so a stale index cannot reveal an earlier version.
    pub fn sources(&mut self, content: i64) -> Result<&[Source]> {
        if !self.known.contains_key(&content) {
            let sources = self.look_up(content)?;
            self.known.insert(content, sources);
        }
        Ok(&self.known[&content])
    }

    /// The number of contents that were checked.
    pub fn checked(&self) -> usize {
        self.known.len()
    }

    /// The object of a document, if it is in the scope and readable, and the identity of its content now.
    fn source(&self, bucket: String, key: String, name: Option<i64>) -> Result<Option<(Source, String)>> {
        let Some((_, config)) = self.configs.get(&bucket).filter(|_| self.viewer.has_in_scope(&bucket, &key))
        else {
            return Ok(None);
        };
        let record = self.viewer.object(&self.names, &bucket, &key).map_err(Error::Other)?;
        Ok(record.and_then(|record| {
            let identity = config.content(&key, &record)?.identity;
            let model = config.model.clone();
            Some((Source { bucket, key, record, model, name }, identity))
        }))
    }

    fn look_up(&self, content: i64) -> Result<Vec<Source>> {
        let mut statement = self.db.prepare_cached(
            "SELECT bucket, key, name, identity FROM documents JOIN contents ON id = content WHERE content = ?",
        )?;
        let mut sources = Vec::new();
        for row in statement.query_map([content], |row| row.try_into())? {
            let (bucket, key, name, identity): (_, _, _, String) = row?;
            let current = self.source(bucket, key, name)?.filter(|(_, now)| *now == identity);
            sources.extend(current.map(|(source, _)| source));
            if sources.len() == self.limit {
                break;
            }
        }
        Ok(sources)
    }

    /// The object with a name, and its content unless the index is behind.
    pub fn named(&self, name: i64) -> Result<Option<(Source, Option<i64>)>> {
        let Some((bucket, key, content, identity)) = names::document(self.db, name)? else {
            return Ok(None);
        };
        let found = self.source(bucket, key, Some(name))?;
        Ok(found.map(|(source, now)| (source, (now == identity).then_some(content))))
    }

    /// Whether the caller can find any document that uses a model.
    pub fn sees_model(&mut self, model: &str) -> Result<bool> {
        let mut statement =
            self.db.prepare("SELECT content FROM embeddings WHERE model = ? AND passages > 0")?;
        for content in statement.query_map([model], |row| row.get(0))? {
            if self.sources(content?)?.iter().any(|source| source.model.as_deref() == Some(model)) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
