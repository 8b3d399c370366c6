//! [Web Access Control](https://solidproject.org/TR/wac).

use crate::resource::{ACL, Store, ancestors};
use crate::{rdf, refuse};
use http::StatusCode;
use oxrdf::vocab::rdf::TYPE;
use oxrdf::{Graph, NamedNodeRef, NamedOrBlankNodeRef, TermRef};
use stead_module::api::ApiError;

const VOCABULARY: &str = "http://www.w3.org/ns/auth/acl#";
const EVERYONE: &str = "http://xmlns.com/foaf/0.1/Agent";
const HAS_MEMBER: NamedNodeRef<'_> = NamedNodeRef::new_unchecked("http://www.w3.org/2006/vcard/ns#hasMember");
const MAX_GROUPS: usize = 16;

/// A set of access modes.
pub type Modes = u8;
pub const READ: Modes = 1;
pub const APPEND: Modes = 2;
pub const WRITE: Modes = 4 | APPEND;
const CONTROL: Modes = 8;
const NAMES: [(&str, Modes); 4] =
    [("Read", READ), ("Write", WRITE), ("Append", APPEND), ("Control", CONTROL)];

/// The modes of the requesting agent, and of everyone.
#[derive(Clone, Copy, Default)]
pub struct Granted {
    user: Modes,
    public: Modes,
    is_authenticated: bool,
}

impl Granted {
    pub fn require(self, modes: Modes) -> Result<(), ApiError> {
        match (self.user & modes == modes, self.is_authenticated) {
            (true, _) => Ok(()),
            (false, true) => Err(refuse(StatusCode::FORBIDDEN, "the resource's ACL does not allow this")),
            (false, false) => Err(refuse(StatusCode::UNAUTHORIZED, "sign in with a WebID")),
        }
    }

    /// The `WAC-Allow` header.
    pub fn header(self) -> String {
        let names = |modes: Modes| {
            Vec::from_iter(
                NAMES.iter().filter(|(_, own)| modes & own == *own).map(|(name, _)| name.to_lowercase()),
            )
            .join(" ")
        };
        format!(r#"user="{}",public="{}""#, names(self.user), names(self.public))
    }
}

fn iris<'a>(graph: &'a Graph, rule: NamedOrBlankNodeRef<'a>, property: &str) -> Vec<&'a str> {
    let property = format!("{VOCABULARY}{property}");
    let objects = graph.objects_for_subject_predicate(rule, NamedNodeRef::new_unchecked(&property));
    objects
        .filter_map(|object| if let TermRef::NamedNode(node) = object { Some(node.as_str()) } else { None })
        .collect()
}

impl Store {
    /// The root's ACL until one is stored.
    pub fn default_acl(&self) -> Result<Graph, ApiError> {
        let text = format!(
            "@prefix acl: <{VOCABULARY}>. <#owner> a acl:Authorization; acl:agent <{}>; acl:accessTo <./>; acl:default <./>;
             acl:mode acl:Read, acl:Write, acl:Control.",
            self.owner
        );
        rdf::parse(text.as_bytes(), rdf::TURTLE, &self.url(ACL))
    }

    /// The nearest ACL, and the resource that it belongs to.
    async fn effective_acl<'a>(&self, key: &'a str) -> Result<(&'a str, Graph), ApiError> {
        for holder in Vec::from_iter([key].into_iter().chain(ancestors(key))) {
            let acl = format!("{holder}{ACL}");
            if let Some(record) = self.head_rules(&acl)? {
                return match self.graph(&acl, &record).await {
                    // An invalid ACL grants nothing.
                    Err(error) if error.status.is_client_error() => Ok((holder, Graph::new())),
                    graph => Ok((holder, graph?)),
                };
            }
        }
        Ok(("", self.default_acl()?))
    }

    /// Groups must be in this pod.
    async fn is_member(&self, group: &str, agent: &str) -> Result<bool, ApiError> {
        let Some(key) =
            group.split('#').next().and_then(|url| self.key_of(url)).filter(|key| !key.is_empty())
        else {
            return Ok(false);
        };
        let Some(record) = self.head_rules(&key)? else {
            return Ok(false);
        };
        let triple = oxrdf::TripleRef::new(
            NamedNodeRef::new_unchecked(group),
            HAS_MEMBER,
            NamedNodeRef::new_unchecked(agent),
        );
        Ok(self.graph(&key, &record).await.is_ok_and(|graph| graph.contains(triple)))
    }

    /// Access to an ACL requires control of its resource.
    pub async fn granted(&self, key: &str, agent: Option<&str>) -> Result<Granted, ApiError> {
        let resource = key.strip_suffix(ACL).unwrap_or(key);
        let (holder, graph) = self.effective_acl(resource).await?;
        let (mut granted, mut groups) =
            (Granted { is_authenticated: agent.is_some(), ..Granted::default() }, Vec::new());
        let [rule_type, authenticated] =
            ["Authorization", "AuthenticatedAgent"].map(|name| format!("{VOCABULARY}{name}"));
        for rule in graph.subjects_for_predicate_object(TYPE, NamedNodeRef::new_unchecked(&rule_type)) {
            let values = |property| iris(&graph, rule, property);
            let targets = values(if holder == resource { "accessTo" } else { "default" });
            // A restriction that is not evaluated must not widen access.
            let is_restricted = ["origin", "condition"].iter().any(|name| {
                graph
                    .object_for_subject_predicate(
                        rule,
                        NamedNodeRef::new_unchecked(&format!("{VOCABULARY}{name}")),
                    )
                    .is_some()
            });
            if is_restricted || !targets.iter().any(|url| self.key_of(url).as_deref() == Some(holder)) {
                continue;
            }
            let (named, classes) = (values("mode"), values("agentClass"));
            let modes = NAMES
                .iter()
                .filter(|(name, _)| named.iter().any(|mode| mode.strip_prefix(VOCABULARY) == Some(name)))
                .fold(0, |all, (_, own)| all | own);
            let is_listed = agent.is_some_and(|agent| {
                classes.contains(&authenticated.as_str()) || values("agent").contains(&agent)
            });
            granted.public |= if classes.contains(&EVERYONE) { modes } else { 0 };
            granted.user |= if is_listed { modes } else { granted.public };
            groups.extend(values("agentGroup").into_iter().map(|group| (group.to_owned(), modes)));
        }
        groups.sort();
        for (group, modes) in groups.into_iter().take(MAX_GROUPS) {
            if let Some(agent) = agent
                && self.is_member(&group, agent).await?
            {
                granted.user |= modes;
            }
        }
        granted.user |= granted.public | if agent == Some(&self.owner) { CONTROL } else { 0 };
        if resource != key {
            [granted.user, granted.public] = [granted.user, granted.public]
                .map(|modes| if modes & CONTROL == 0 { 0 } else { READ | WRITE });
        }
        Ok(granted)
    }
}
