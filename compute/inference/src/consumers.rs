//! The interface for other modules.

use crate::routing::{Operation, unavailable};
use crate::service::{Models, Result};
use crate::state::{Model, Purpose, Source};
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;
use stead_inference_api as api;
use stead_inference_api::Prefixes;
use stead_module::api::StatusCode;
use stead_module::auth::Caller;
use stead_module::{Failure, async_trait};

const BATCH_TEXTS: usize = 32;
/// Few tokens are longer, so the rest of a text need not be tokenized.
const MAX_BYTES_PER_TOKEN: usize = 16;
/// A text of this many bytes always goes to an external server unchanged.
const MIN_EXTERNAL_BYTES: usize = 64;
const MAX_TEXT_BYTES: usize = 200 << 10;

pub struct Consumers(pub Arc<Models>);

#[derive(Deserialize)]
struct Embedding {
    index: usize,
    embedding: Vec<f32>,
}

/// The start of a text. Servers refuse an empty one.
fn prefix(text: &str, bytes: usize) -> &str {
    match &text[..text.floor_char_boundary(bytes.min(MAX_TEXT_BYTES))] {
        "" => " ",
        text => text,
    }
}

impl Models {
    pub async fn ask(&self, name: &str, model: &Model, operation: Operation, body: Value) -> Result<Value> {
        self.send(name, model, operation, body).await?.json(name).await
    }

    async fn vectors(&self, name: &str, model: &Model, inputs: Vec<Value>) -> Result<Vec<Vec<f32>>> {
        let (count, request) = (inputs.len(), json!({ "input": inputs, "encoding_format": "float" }));
        let response = self.ask(name, model, Operation::Embedding, request).await?;
        let mut found = Vec::<Embedding>::deserialize(&response["data"]).unwrap_or_default();
        found.sort_by_key(|one| one.index);
        match found.iter().map(|one| one.index).eq(0..count) {
            true => Ok(found.into_iter().map(|one| one.embedding).collect()),
            false => Err(unavailable(name, "its response lacks a vector for each text")),
        }
    }

    /// A text, or as many of its tokens as fit the context.
    async fn truncate(&self, name: &str, model: &Model, text: &str) -> Result<Value> {
        let limit = model.settings.context_tokens as usize - 1;
        let text = prefix(text, limit * MAX_BYTES_PER_TOKEN);
        if text.len() <= limit / 2 {
            return Ok(text.into());
        }
        let request = json!({ "content": text, "add_special": true });
        let mut response = self.ask(name, model, Operation::Tokenize, request).await?;
        let Some(Value::Array(mut tokens)) = response.get_mut("tokens").map(Value::take) else {
            return Err(unavailable(name, "its response has no tokens"));
        };
        // The last token marks the end of the text, which pooling may depend on.
        if tokens.len() > limit {
            tokens.drain(limit - 1..tokens.len() - 1);
        }
        Ok(tokens.into())
    }

    /// The OpenAI API has no tokenizer, so a text that the server rejects is halved until it fits.
    async fn embed_external(&self, name: &str, model: &Model, texts: &[String]) -> Result<Vec<Vec<f32>>> {
        let limit = model.settings.context_tokens as usize * 4;
        let is_too_long = |result: &Result<_>| {
            let statuses =
                [StatusCode::BAD_REQUEST, StatusCode::PAYLOAD_TOO_LARGE, StatusCode::UNPROCESSABLE_ENTITY];
            result.as_ref().is_err_and(|error| statuses.contains(&error.status))
        };
        let inputs = texts.iter().map(|text| prefix(text, limit).into()).collect();
        let result = self.vectors(name, model, inputs).await;
        if !is_too_long(&result) {
            return result;
        }
        let mut vectors = Vec::new();
        for text in texts {
            let mut text = prefix(text, limit);
            loop {
                let result = self.vectors(name, model, vec![text.into()]).await;
                if !is_too_long(&result) || text.len() <= MIN_EXTERNAL_BYTES {
                    vectors.extend(result?);
                    break;
                }
                text = prefix(text, text.len() / 2);
            }
        }
        Ok(vectors)
    }
}

#[async_trait]
impl api::LanguageModels for Consumers {
    async fn list(&self) -> Result<Vec<api::Model>, Failure> {
        let describe = |(name, model): (String, Model)| {
            let purpose = match model.settings.purpose {
                Purpose::Chat => api::Purpose::Chat,
                Purpose::Embedding => api::Purpose::Embedding,
            };
            let (fingerprint, origin) = match &model.source {
                Source::File(file) => (file.sha256.clone(), &file.origin),
                Source::External(server) => (format!("{} {}", server.url, server.model), &server.model),
            };
            let mut found = api::Model::new(name, purpose, fingerprint, model.settings.context_tokens);
            found.external = model.file().is_none();
            if purpose == api::Purpose::Embedding {
                Prefixes::add_to(&mut found, origin);
            }
            found
        };
        Ok(self.0.list()?.into_iter().map(describe).collect())
    }

    async fn embed(&self, name: &str, texts: &[String]) -> Result<Vec<Vec<f32>>, Failure> {
        let (models, mut vectors) = (&self.0, Vec::new());
        let model = models.find(name)?;
        for batch in texts.chunks(BATCH_TEXTS) {
            if model.file().is_none() {
                vectors.extend(models.embed_external(name, &model, batch).await?);
                continue;
            }
            let mut inputs = Vec::new();
            for text in batch {
                inputs.push(models.truncate(name, &model, text).await?);
            }
            vectors.extend(models.vectors(name, &model, inputs).await?);
        }
        Ok(vectors)
    }

    async fn chat(
        &self,
        caller: &Caller,
        name: &str,
        instructions: &str,
        message: &str,
        max_tokens: u32,
    ) -> Result<String, Failure> {
        let model = self.0.find(name)?;
        self.0.authorize_indirect(caller, name, &model)?;
        let system = (!instructions.is_empty()).then(|| json!({ "role": "system", "content": instructions }));
        let messages =
            Vec::from_iter(system.into_iter().chain([json!({ "role": "user", "content": message })]));
        Ok(self.0.reply(name, &model, messages, max_tokens).await?)
    }
}
