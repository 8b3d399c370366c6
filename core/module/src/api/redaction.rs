//! Removes other tenants' names from the reports that an operator reads.
//!
//! Health checks, alerts and refusals arrive as text from modules and from other nodes, so the filter works on the
//! response. It recognizes a `tenant` field, and the forms `tenant NAME`, `log of NAME` and `NAME:RESOURCE`.

use super::endpoint::Spec;
use super::{Access, ApiContext, Body, Response};
use futures::StreamExt;
use http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use serde_json::Value;
use stead_auth::Identity;
use stead_auth::Permission;
use stead_event::Tenant;

/// Tags whose routes report on the whole cluster.
const CLUSTER_TAGS: [&str; 7] = ["alerts", "backup", "cluster", "node", "plan", "stores", "upkeep"];

const WITHHELD: &str = "(concerns another tenant; ask an administrator)";

/// The tenants that a response must not name.
pub(super) struct Redaction(Vec<Tenant>);

impl Redaction {
    /// Returns `None` if the route has nothing to hide from the caller.
    pub(super) fn new(spec: &Spec, who: &Identity, context: &ApiContext) -> Option<Self> {
        let gets_reports = CLUSTER_TAGS.contains(&spec.operation.tag)
            && (spec.access != Access::Authenticated || who.may_monitor());
        if !gets_reports || Permission::SeeOtherTenants.allows(who) {
            return None;
        }
        let visible = [context.read().tenant.clone(), Tenant::system()];
        let mut hidden = context.read().views.tenants();
        hidden.retain(|tenant| !visible.contains(tenant));
        (!hidden.is_empty()).then_some(Self(hidden))
    }

    /// Filters a JSON response or a progress stream. Each of their chunks is one document.
    pub(super) fn apply(self, mut response: Response) -> Response {
        let content_type = response.headers().get(CONTENT_TYPE);
        if !content_type.is_some_and(|value| value.as_bytes().ends_with(b"json")) {
            return response;
        }
        response.headers_mut().remove(CONTENT_LENGTH);
        response.map(|body| {
            let chunks = body.into_data_stream().map(move |chunk| {
                let mut document: Value = serde_json::from_slice(&chunk?)?;
                self.redact(&mut document);
                Ok::<_, axum::BoxError>(format!("{document}\n"))
            });
            Body::from_stream(chunks)
        })
    }

    fn redact(&self, value: &mut Value) {
        match value {
            Value::String(text) if self.is_named_in(text) => WITHHELD.clone_into(text),
            Value::Array(items) => {
                items.retain(|item| !item["tenant"].as_str().is_some_and(|name| self.hides(name)));
                for item in items {
                    self.redact(item);
                }
            }
            Value::Object(fields) => {
                let is_foreign = fields.values().filter_map(Value::as_str).any(|text| self.is_named_in(text));
                for (name, field) in fields {
                    // These fields name a resource without its tenant.
                    if is_foreign && field.is_string() && matches!(name.as_str(), "next" | "key") {
                        *field = WITHHELD.into();
                    } else {
                        self.redact(field);
                    }
                }
            }
            _ => {}
        }
    }

    fn hides(&self, name: &str) -> bool {
        self.0.iter().any(|tenant| tenant.as_str() == name)
    }

    fn is_named_in(&self, text: &str) -> bool {
        let is_separator = |c: char| !c.is_ascii_alphanumeric() && c != '-';
        let mut matches = self.0.iter().flat_map(|tenant| text.match_indices(tenant.as_str()));
        matches.any(|(start, name)| {
            let before = &text[..start];
            let after = &text[start + name.len()..];
            let is_word = before.chars().next_back().is_none_or(is_separator)
                && after.chars().next().is_none_or(is_separator);
            let labels = ["tenant ", "tenants/", "log of ", "of log ", "line of "];
            let is_labelled = labels.into_iter().any(|label| before.ends_with(label));
            // A number after the colon is the port of a host with the same name.
            let resource = after.strip_prefix(':').and_then(|rest| rest.split(is_separator).next());
            let is_prefix = resource.is_some_and(|word| word.contains(|c: char| !c.is_ascii_digit()));
            is_word && (is_labelled || is_prefix)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_references_to_hidden_tenants_are_removed() {
        let kept = json!(["node acme is offline", "acme:7000", "tenant acme-2", "log of main"]);
        let mut report = json!({
            "logs": [{"tenant": "acme"}, {"tenant": "main"}],
            "check": {"verdict": "warn", "message": "tenant acme: shop is full", "next": "empty shop"},
            "lost": [{"bucket": "acme:photos", "key": "cat"}, "database shop of tenant acme"],
            "kept": kept,
        });
        Redaction(vec!["acme".parse().unwrap()]).redact(&mut report);
        let expected = json!({
            "logs": [{"tenant": "main"}],
            "check": {"verdict": "warn", "message": WITHHELD, "next": WITHHELD},
            "lost": [{"bucket": WITHHELD, "key": WITHHELD}, WITHHELD],
            "kept": kept,
        });
        assert_eq!(report, expected);
    }
}
