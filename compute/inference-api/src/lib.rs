//! The interface through which other modules use language models.
//!
//! It is a crate of its own, so that a consumer does not depend on the scheduler.

mod prefixes;

pub use prefixes::Prefixes;

use std::sync::Arc;
use stead_module::auth::Caller;
use stead_module::{Failure, async_trait};

/// The kind of request that a model answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// Chat completions.
    Chat,
    /// Embeddings.
    Embedding,
}

/// A model that the cluster can use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Model {
    /// Its name in the cluster.
    pub name: String,
    /// The kind of request that it answers.
    pub purpose: Purpose,
    /// Changes whenever the name refers to other weights, so that stored embeddings can be replaced.
    pub fingerprint: String,
    /// The number of tokens in one request, including the reply.
    pub context_tokens: u32,
    /// Whether requests leave the cluster.
    pub external: bool,
}

impl Model {
    /// A model that runs in the cluster.
    pub fn new(name: String, purpose: Purpose, fingerprint: String, context_tokens: u32) -> Self {
        Self { name, purpose, fingerprint, context_tokens, external: false }
    }
}

/// Language models. A request starts a stopped model and waits for it.
#[async_trait]
pub trait LanguageModels: Send + Sync {
    /// All models, sorted by name, from this node's view. It starts none.
    async fn list(&self) -> Result<Vec<Model>, Failure>;

    /// One vector for each text, in order, with the node's own authority. A text that exceeds the context is
    /// truncated.
    async fn embed(&self, model: &str, texts: &[String]) -> Result<Vec<Vec<f32>>, Failure>;

    /// The reply to one message, at temperature 0. It fails unless the caller may use the model.
    async fn chat(
        &self,
        caller: &Caller,
        model: &str,
        instructions: &str,
        message: &str,
        max_tokens: u32,
    ) -> Result<String, Failure>;
}

/// The service that the models module provides while it runs.
pub struct Inference(Arc<dyn LanguageModels>);

impl Inference {
    /// Wraps an implementation.
    pub fn new(models: Arc<dyn LanguageModels>) -> Self {
        Self(models)
    }
}

impl std::ops::Deref for Inference {
    type Target = dyn LanguageModels;

    fn deref(&self) -> &Self::Target {
        &*self.0
    }
}
