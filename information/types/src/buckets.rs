//! Typed buckets: validates writes, binds existing buckets, and converts objects when they are read.

use crate::history::History;
use crate::object_version::{METADATA, stored_version};
use crate::service::{incompatible, invalid, to_json};
use crate::state::BucketUnbound;
use crate::{Node, Tag, Types};
use bytes::Bytes;
use serde_json::value::RawValue;
use stead_event::Position;
use stead_event::body::ObjectPut;
use stead_log::Draft;
use stead_module::api::ApiError;
use stead_module::async_trait;
use stead_module::auth::Permission;
use stead_module::auth::{Caller, ObjectError};
use stead_objects::{ContentTypes, GetRequest, MAX_TYPED_BYTES, Objects, TYPE_DOCUMENT};
use stead_schema::{Link, decode};
use stead_view::{ListQuery, ObjectRecord};

/// The version that an object is valid at, and its links.
struct Valid {
    version: u32,
    links: Vec<Link>,
}

/// Validates against the object's own version, or else against `binding`'s. Copies of older objects, and
/// writers that declare an older version, therefore stay valid.
fn validate(history: &History, binding: &Tag, own: Option<u32>, content: &[u8]) -> Result<Valid, ApiError> {
    let reject = |error| invalid(format!("not a valid {}: {error}", binding.at(None)));
    let attempt = |number: Option<u32>| {
        let version = number.and_then(|number| history.get(number)).unwrap_or(history.latest());
        version
            .schema
            .validate_json(&binding.name, content)
            .map(|links| Valid { version: version.number, links })
    };
    let valid = match own {
        Some(_) => attempt(own).or_else(|_| attempt(binding.version)),
        None => attempt(binding.version),
    };
    valid.map_err(reject)
}

#[async_trait]
impl ContentTypes for Types {
    async fn check(
        &self,
        binding: &str,
        put: &mut ObjectPut,
        content: Bytes,
    ) -> Result<Vec<Draft>, ObjectError> {
        let result = self.count(self.check_put(binding, put, &content).await);
        result.map_err(|error| match error.status.is_client_error() {
            true => ObjectError::Invalid(format!("{}/{} is {}", put.bucket, put.key, error.body.detail)),
            false => ObjectError::Behind(error.body.detail),
        })
    }
}

impl Types {
    fn objects(&self) -> Objects {
        Objects::new(self.host.context().clone())
    }

    async fn check_put(
        &self,
        binding: &str,
        put: &mut ObjectPut,
        content: &[u8],
    ) -> Result<Vec<Draft>, ApiError> {
        let node = {
            let (tag, tables) = (binding.parse::<Tag>()?.at(None), self.tables()?);
            let history = self.history(&tables, &tag.schema)?;
            let valid = validate(&history, &tag, self.written_version(&tables, put, &tag)?, content)?;
            self.check_targets(&tables, &tag, &valid.links)?;
            put.metadata.insert(METADATA.into(), tag.at(Some(valid.version)).to_string());
            Node::new(&history, &tag, (&put.bucket, &put.key), put.cid, valid.links)
        };
        let event = node.map(|(node, expected)| self.link_index()?.event_for_put(node, expected, put));
        match event.transpose()?.flatten() {
            Some(event) => Ok(self.index(&event)?.into_events().await?),
            None => Ok(Vec::new()),
        }
    }

    /// A bucket's type, at the version of the objects that it had when it was bound.
    pub(crate) fn of_bucket(&self, bucket: &str) -> Result<Option<Tag>, ApiError> {
        self.host.context().views.names()?.config(bucket, TYPE_DOCUMENT)?.map(|text| text.parse()).transpose()
    }

    /// Binds a bucket whose objects are all valid, or removes its binding.
    pub(crate) async fn bind_bucket(
        &self,
        caller: &Caller,
        bucket: &str,
        tag: Option<Tag>,
    ) -> Result<(), ApiError> {
        let (objects, old) = (self.objects(), self.of_bucket(bucket)?);
        objects.context().check_caller(&caller.identity)?;
        Permission::BindSchema.require(&caller.identity)?;
        objects.require_bucket(bucket)?;
        let set = |tag: Option<&Tag>| {
            objects.configure_bucket(bucket, TYPE_DOCUMENT, tag.map(Tag::to_string), caller.clone())
        };
        if let Some(binding) = old.clone().filter(|old| tag.as_ref().is_none_or(|new| !new.is_same_type(old)))
        {
            let mut transaction = self.host.state().transaction(caller);
            transaction.append("/buckets", &BucketUnbound { bucket: bucket.to_owned(), binding })?;
            transaction.commit().await?;
        }
        let Some(tag) = tag else {
            return Ok(set(None).await?);
        };
        let tag = old.clone().filter(|old| old.is_same_type(&tag)).unwrap_or(self.latest(&tag)?);
        let (start, was_bound) = (objects.context().views.names()?.position()?, old.as_ref() == Some(&tag));
        self.scan(bucket, &tag, 0, was_bound).await?;
        set(Some(&tag)).await?;
        // Objects that were written during the first scan.
        if let Err(error) = self.scan(bucket, &tag, start, true).await {
            set(old.as_ref()).await?;
            return Err(error);
        }
        Ok(())
    }

    /// Validates and indexes the current objects that were written after a position.
    pub(crate) async fn scan(
        &self,
        bucket: &str,
        tag: &Tag,
        after: Position,
        skip_empty: bool,
    ) -> Result<(), ApiError> {
        let mut query = ListQuery { max: 1000, ..ListQuery::default() };
        loop {
            let page = self.host.context().views.names()?.list(bucket, &query)?;
            for (key, record) in page.objects.iter().filter(|(key, record)| {
                record.seq > after && (record.size > 0 || !(skip_empty || key.ends_with('/')))
            }) {
                let (history, valid, _) =
                    self.load(bucket, tag, record).await.map_err(|error| {
                        match error.status.is_client_error() {
                            true => incompatible(format!("object {bucket}/{key} is {}", error.body.detail)),
                            false => error,
                        }
                    })?;
                let event = record
                    .cid
                    .and_then(|cid| Node::new(&history, tag, (bucket, key), cid, valid.links))
                    .map(|(node, expected)| self.link_index()?.event_for_record(node, expected, record));
                if let Some(event) = event.transpose()?.flatten() {
                    self.index(&event)?.commit().await?;
                }
            }
            query.after = page.next;
            if query.after.is_none() {
                return Ok(());
            }
        }
    }

    async fn load(
        &self,
        bucket: &str,
        tag: &Tag,
        record: &ObjectRecord,
    ) -> Result<(std::sync::Arc<History>, Valid, Bytes), ApiError> {
        if record.size > MAX_TYPED_BYTES {
            return Err(invalid("larger than the limit of 1 MiB"));
        }
        let content = self.objects().body(record, None, None).await?.body.into_bytes().await?;
        let tables = self.tables()?;
        let history = self.history(&tables, &tag.schema)?;
        let valid = validate(&history, tag, stored_version(&tables, bucket, record, tag)?, &content)?;
        Ok((history, valid, content))
    }

    /// Reads an object as the latest version of its type.
    pub(crate) async fn read(
        &self,
        caller: &Caller,
        bucket: &str,
        key: &str,
    ) -> Result<(Tag, Box<RawValue>), ApiError> {
        let record = self.objects().head(&GetRequest {
            who: &caller.identity,
            bucket,
            key,
            version: None,
            at: None,
            range: None,
        })?;
        let tag = self.of_bucket(bucket)?.ok_or_else(|| {
            ApiError::invalid(format!("bucket {bucket} has no type"))
                .next("bind one with `stead bucket set BUCKET --schema NAME:Type`")
        })?;
        let (history, valid, content) = self.load(bucket, &tag, &record).await?;
        let mut value = decode(&content).map_err(invalid)?;
        history.upcast(&tag.name, valid.version, &mut value).map_err(invalid)?;
        Ok((tag.at(Some(history.latest().number)), to_json(&value)?))
    }
}
