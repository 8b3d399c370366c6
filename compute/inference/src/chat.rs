//! Gets a reply from a chat model, also from one that thinks first.

use crate::REJECTED;
use crate::routing::{Operation, unavailable};
use crate::service::{Models, Result};
use crate::state::Model;
use serde_json::{Value, json};
use stead_module::api::{ApiError, StatusCode};

/// Added to the limit for a model that cannot be kept from thinking. A server ends earlier if its context is full.
const THINKING_TOKENS: u32 = 8192;

/// Some servers leave the thoughts in the reply.
fn without_thoughts(content: &str) -> &str {
    match content.split_once("</think>") {
        Some((_, answer)) => answer.trim_start(),
        None if content.trim_start().starts_with("<think>") => "",
        None => content,
    }
}

impl Models {
    /// The reply to a conversation, which is never empty.
    pub async fn reply(
        &self,
        name: &str,
        model: &Model,
        messages: Vec<Value>,
        max_tokens: u32,
    ) -> Result<String> {
        let generous = max_tokens.saturating_add(THINKING_TOKENS);
        let mut request = json!({ "messages": messages, "temperature": 0, "max_tokens": max_tokens });
        // Other servers may refuse this field of llama.cpp.
        if model.file().is_some() {
            request["chat_template_kwargs"] = json!({ "enable_thinking": false });
        }
        let mut may_retry = true;
        loop {
            let response = match self.ask(name, model, Operation::Chat, request.clone()).await {
                // OpenAI's reasoning models take no temperature, and have another name for the limit.
                Err(error)
                    if may_retry && model.file().is_none() && error.status == StatusCode::BAD_REQUEST =>
                {
                    request = json!({ "messages": messages, "max_completion_tokens": generous });
                    may_retry = false;
                    continue;
                }
                response => response?,
            };
            let choice = &response["choices"][0];
            if !choice["message"].is_object() {
                return Err(unavailable(name, "its response has no message"));
            }
            let reply = without_thoughts(choice["message"]["content"].as_str().unwrap_or_default());
            let was_cut = choice["finish_reason"] == "length";
            if !reply.trim().is_empty() {
                return Ok(reply.to_owned());
            } else if !(was_cut && may_retry) {
                return Err(no_answer(name, was_cut));
            }
            request["max_tokens"] = generous.into();
            may_retry = false;
        }
    }
}

fn no_answer(name: &str, was_cut: bool) -> ApiError {
    let error = |message| ApiError::new(StatusCode::BAD_GATEWAY, REJECTED, message);
    match was_cut {
        true => error(format!("model {name} used all its tokens for thinking, and gave no answer"))
            .next(format!("raise `stead model set {name} --context-size`, or use another model")),
        false => error(format!("model {name} gave an empty answer"))
            .next("rephrase the text, or use another model"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn thoughts_are_no_answer() {
        assert_eq!(without_thoughts("<think>March?</think>\n\nIn May."), "In May.");
        assert_eq!(without_thoughts(" <think>Let me see"), "");
        assert_eq!(without_thoughts("In May."), "In May.");
    }
}
