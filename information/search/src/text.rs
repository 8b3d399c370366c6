//! The text of a document, for a caller who may download it.

use crate::config::IndexConfig;
use crate::index::passages;
use crate::reading;
use crate::service::Search;
use crate::wire::{DocumentText, TextQuery};
use std::time::Duration;
use stead_documents::Format;
use stead_documents::{self as documents, Gap, Kind, Options};
use stead_module::api::{ApiError, Authorizer, StatusCode};
use stead_module::auth::Caller;
use stead_objects::{GetRequest, Reader};
use stead_runtime::blocking;
use stead_view::ObjectRecord;

const DEFAULT_CHARACTERS: usize = 20_000;
const MAX_CHARACTERS: usize = 1_000_000;
/// Includes the wait for another request's extraction.
const TIMEOUT: Duration = Duration::from_secs(120);

fn joined(passages: impl IntoIterator<Item = passages::PageAndText>) -> String {
    let mut parts = Vec::new();
    let mut last_page = None;
    for (page, text) in passages {
        parts.extend(page.filter(|_| page != last_page).map(|page| format!("[Page {page}]")));
        parts.push(text);
        last_page = page;
    }
    parts.join("\n\n")
}

impl Search {
    pub async fn text(
        &self,
        (caller, may): (&Caller, &Authorizer),
        (bucket, key): (&str, &str),
        query: TextQuery,
    ) -> Result<DocumentText, ApiError> {
        let limit = query.limit.unwrap_or(DEFAULT_CHARACTERS);
        if !(1..=MAX_CHARACTERS).contains(&limit) {
            return Err(ApiError::invalid(format!("the limit must be from 1 to {MAX_CHARACTERS}")));
        }
        let context = self.host.context();
        if query.at.is_some_and(|at| at > context.views.position(&context.tenant)) {
            return Err(ApiError::invalid("the log has not reached that position"));
        }
        let reader = Reader::new(context.read_only().clone());
        let request =
            GetRequest { who: &caller.identity, bucket, key, version: None, at: query.at, range: None };
        may.at(bucket, query.at)?;
        let record = may.find(&reader, &request)?;
        let read = tokio::time::timeout(TIMEOUT, self.whole_text(&reader, key, &record)).await;
        let busy = || {
            ApiError::internal("reading the document took too long").status(StatusCode::SERVICE_UNAVAILABLE)
        };
        let (text, gap) = read.map_err(|_| busy())??;
        // Access may have ended meanwhile.
        may.check_credentials()?;
        may.find(&reader, &request)?;
        let problem = gap.map(|gap| match gap.package {
            Some(package) => format!("{}; the node lacks {package}", gap.reason),
            None => gap.reason,
        });
        if let Some(problem) = problem.as_ref().filter(|_| text.is_empty()) {
            let error = ApiError::invalid(format!("cannot read {bucket}/{key}: {problem}"));
            return Err(error.status(StatusCode::UNPROCESSABLE_ENTITY).next("download the file instead"));
        }
        let characters = text.chars().count();
        Ok(DocumentText {
            text: text.chars().skip(query.offset).take(limit).collect(),
            next: Some(query.offset.saturating_add(limit)).filter(|next| *next < characters),
            characters,
            problem,
            etag: record.etag,
            position: record.seq,
        })
    }

    async fn whole_text(
        &self,
        reader: &Reader,
        key: &str,
        record: &ObjectRecord,
    ) -> Result<(String, Option<Gap>), ApiError> {
        let content = IndexConfig::unrestricted().content(key, record);
        let Some(content) = content.filter(|_| record.size > 0) else {
            return Ok((String::new(), (record.size > 0).then(|| "it is not a document".into())));
        };
        let kind = match content.kind {
            Ok(kind) => kind,
            Err(reason) => return Ok((String::new(), Some(reason.into()))),
        };
        let index = self.current.borrow().clone();
        // Plain text must stay exact, because a caller may edit it.
        let is_plain = kind == Kind::Document(Format::Text);
        if let Some(index) = index.filter(|_| !is_plain) {
            let known = index.read(move |db| Ok(passages::of_identity(db, &content.identity)?));
            if let Some((passages, gap)) = known.await? {
                return Ok((joined(passages), gap));
            }
        }
        let _permit = self.readers.acquire().await;
        let body = reader.body(record, None, None).await?.body;
        if is_plain {
            let bytes = body.into_bytes().await?;
            let decoded = blocking(move || documents::decode(&bytes, None)).await;
            return Ok(
                decoded.map_or_else(|reason| (String::new(), Some(reason.into())), |text| (text, None))
            );
        }
        let extraction = reading::read(kind, body, Options::default()).await;
        let mut extraction = extraction.map_err(|error| ApiError::internal(error.to_string()))?;
        if let Some(gap) = extraction.gap.as_mut().filter(|_| extraction.needs_programs) {
            gap.reason += "; its text is available once the bucket's index has it";
        }
        let split = move || {
            let passages = extraction.passages().into_iter().map(|one| (one.page, one.text));
            (joined(passages), extraction.gap)
        };
        Ok(blocking(split).await)
    }
}
