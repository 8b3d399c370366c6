//! Describes events in words. The templates are data, so the commands and the console show the same text.
//!
//! A rule's pattern is an event kind, or `*`, followed by conditions: `?FIELD` requires a value other than null, false or
//! an empty one, and `?FIELD=TEXT` that text, which may end in `*`. The first matching rule applies.
//!
//! A template has `{FIELD}` or `{FIELD:FORMAT}`. A field is `subject`, `object` (`BUCKET/KEY`), or a dotted path in the
//! payload. The formats are `size`, `count`, `name` (the text after the first slash) and `word` (before the first space).

mod core_events;

use crate::{Manifest, Registry, text};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::Value;

/// The patterns and sentences of events that concern the same resource.
pub type Rules = &'static [(&'static str, &'static str)];

/// One rule.
#[derive(Clone, Copy, Serialize, JsonSchema)]
#[non_exhaustive]
pub struct Sentence {
    /// The owner of an `ext` event, `*` for any, or empty for the core's kinds.
    pub module: &'static str,
    /// The events that it describes.
    pub pattern: &'static str,
    /// The template of the words that follow the actor.
    pub text: &'static str,
    /// The template of the `KIND/NAME` that the event concerns, or empty.
    pub resource: &'static str,
    /// Whether the event is bookkeeping, which histories omit by default.
    pub routine: bool,
}

/// A sentence that starts with `~` marks a routine event.
fn expand(module: &'static str, resource: &'static str, rules: Rules) -> impl Iterator<Item = Sentence> {
    rules.iter().map(move |(pattern, text)| Sentence {
        module,
        pattern,
        text: text.trim_start_matches('~'),
        resource,
        routine: text.starts_with('~'),
    })
}

impl Manifest {
    /// Describes the module's events about a resource. Start a sentence with `~` to mark a [routine](Sentence::routine) event.
    #[must_use]
    pub fn sentences(self, resource: &'static str, rules: Rules) -> Self {
        expand(self.name, resource, rules).fold(self, Self::declare)
    }
}

/// The rules of a program.
#[derive(Serialize, JsonSchema)]
pub struct Sentences(Vec<Sentence>);

/// An event in words.
#[non_exhaustive]
pub struct Description {
    /// The words that follow the actor. They include user text, which is not escaped.
    pub text: String,
    /// `KIND/NAME`, or empty.
    pub resource: String,
    /// See [`Sentence::routine`].
    pub routine: bool,
}

impl Registry {
    /// The rules of the core and of all modules.
    pub fn sentences(&self) -> Sentences {
        let core =
            core_events::RULES.iter().flat_map(|(module, resource, rules)| expand(module, resource, rules));
        Sentences(self.declared::<Sentence>().map(|(_, rule)| *rule).chain(core).collect())
    }
}

impl Sentences {
    /// Whether every event of a kind has a sentence.
    pub fn covers(&self, module: &str, kind: &str) -> bool {
        self.0.iter().any(|rule| rule.pattern == kind && [module, "*"].contains(&rule.module))
    }

    /// Describes a line of the log.
    pub fn describe(&self, line: &Value) -> Description {
        let event = Event::of(line);
        match self.0.iter().find(|rule| event.matches(rule)) {
            Some(rule) => Description {
                text: event.render(rule.text),
                resource: event.render(rule.resource),
                routine: rule.routine,
            },
            None => Description {
                text: format!(
                    "recorded the event {} {} {}",
                    event.module,
                    event.kind,
                    event.field("subject")
                )
                .trim_end()
                .to_owned(),
                resource: String::new(),
                routine: false,
            },
        }
    }
}

struct Event<'a> {
    module: &'a str,
    kind: &'a str,
    subject: &'a Value,
    data: &'a Value,
}

impl<'a> Event<'a> {
    fn of(line: &'a Value) -> Self {
        let (text, body) = (|value: &'a Value| value.as_str().unwrap_or_default(), &line["body"]);
        let inner = &body["body"];
        match text(&line["kind"]) {
            "ext" => Self {
                module: text(&body["owner"]),
                kind: text(&inner["type"]),
                subject: &inner["subject"],
                data: inner.get("data").unwrap_or(inner),
            },
            kind => Self { module: "", kind, subject: &Value::Null, data: body },
        }
    }

    fn value(&self, path: &str) -> &Value {
        match path {
            "subject" => self.subject,
            _ => path.split('.').fold(self.data, |value, key| &value[key]),
        }
    }

    fn field(&self, placeholder: &str) -> String {
        let (path, format) = placeholder.split_once(':').unwrap_or((placeholder, ""));
        match (self.value(path), format) {
            _ if path == "object" => self.render("{bucket}/{key}"),
            (value, "size") => text::size(value.as_u64().unwrap_or(0)),
            (value, "count") => value.as_array().map_or(0, Vec::len).to_string(),
            (Value::String(text), "name") => {
                text.split_once('/').map_or(&**text, |(_, name)| name).to_owned()
            }
            (Value::String(text), "word") => text.split(' ').next().unwrap_or_default().to_owned(),
            (Value::String(text), _) => text.clone(),
            (Value::Null, _) => String::new(),
            (value, _) => value.to_string(),
        }
    }

    fn matches(&self, rule: &Sentence) -> bool {
        let mut parts = rule.pattern.split('?');
        (rule.module == self.module || rule.module == "*" && !self.module.is_empty())
            && parts.next().is_some_and(|kind| kind == self.kind || kind == "*")
            && parts.all(|condition| match condition.split_once('=') {
                Some((path, wanted)) => match wanted.strip_suffix('*') {
                    Some(prefix) => !self.value(path).is_null() && self.field(path).starts_with(prefix),
                    None => self.field(path) == wanted,
                },
                None => !matches!(self.field(condition).as_str(), "" | "false" | "[]"),
            })
    }

    fn render(&self, template: &str) -> String {
        let parts = template.split(['{', '}']).enumerate();
        parts.map(|(index, part)| if index % 2 == 0 { part.to_owned() } else { self.field(part) }).collect()
    }
}
