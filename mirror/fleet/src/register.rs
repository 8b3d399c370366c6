//! Generates the documents that register nodes with upstream projects.

use crate::error::{REGISTRATION, unknown};
use crate::validate::CONTINENTS;
use crate::{Error, Fleet, Node, Placement, Project, Selection};
use base64::Engine;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use std::io::Read;

/// The facts that most projects request by email or web form.
pub const DEFAULT_TEMPLATE: &str = "\
Mirror:    {{hostname}}
Content:   {{content}}
HTTP:      {{http}}
HTTPS:     {{https}}
rsync:     {{rsync}}
Upstream:  {{upstream}}
Schedule:  {{schedule}}
Bandwidth: {{egress}}
Country:   {{country}}
City:      {{city}}
ASN:       {{asn}}
Prefixes:  {{prefixes}}
Sponsor:   {{sponsor}} {{sponsor_url}}
Contact:   {{contact}}
";

/// One project on one node.
#[derive(Clone, Copy, Debug)]
pub struct Mirror<'a> {
    /// The node's name.
    pub name: &'a str,
    /// The node.
    pub node: &'a Node,
    /// The part that it holds.
    pub selection: &'a Selection,
    fleet: &'a Fleet,
    project_name: &'a str,
    project: &'a Project,
}

/// The account and category of a MirrorManager check-in.
pub struct FedoraSite<'a> {
    /// The site's name.
    pub name: &'a str,
    /// The site's password.
    pub password: &'a str,
    /// For example `Fedora EPEL`.
    pub category: &'a str,
}

/// The nodes that have a project according to `hosted`.
pub fn mirrors<'a>(
    fleet: &'a Fleet,
    hosted: &'a Placement,
    project_name: &'a str,
) -> Result<Vec<Mirror<'a>>, Error> {
    let project = fleet
        .projects
        .get(project_name)
        .ok_or_else(|| error(unknown("project", project_name, fleet.projects.keys())))?;
    Ok(fleet
        .nodes
        .iter()
        .filter_map(|(name, node)| {
            Some(Mirror {
                name,
                node,
                selection: hosted.get(name)?.get(project_name)?,
                fleet,
                project_name,
                project,
            })
        })
        .collect())
}

/// An error with the code for registration.
pub fn error(message: impl Into<String>) -> Error {
    Error::new(REGISTRATION, message)
}

/// A project's URLs on a node, by scheme.
pub(crate) fn addresses(fleet: &Fleet, node: &Node, project: &str) -> BTreeMap<&'static str, String> {
    let bases = [
        ("http", Some(node.http_url())),
        ("https", node.https_url().filter(|_| fleet.acme.is_some())),
        ("rsync", node.rsync_url()),
    ];
    bases.into_iter().filter_map(|(scheme, base)| Some((scheme, format!("{}/{project}/", base?)))).collect()
}

impl Mirror<'_> {
    /// A file for `mirrors.d` in AlmaLinux's mirror repository.
    pub fn almalinux(&self) -> Result<String, Error> {
        let Self { name, node, .. } = self;
        let missing = |key: &str| error(format!("an AlmaLinux registration needs {key}"));
        let interval =
            self.project.schedule.interval().ok_or_else(|| missing("a `schedule` other than \"manual\""))?;
        let location = &node.location;
        let continent = CONTINENTS
            .iter()
            .find(|(code, _)| location.continent.as_ref().is_some_and(|own| own.eq_ignore_ascii_case(code)));
        let mut document = json!({
            "name": node.hostname,
            "address": addresses(self.fleet, node, self.project_name),
            "update_frequency": format!("{}h", interval.as_secs().div_ceil(3600)),
            "sponsor": node.sponsor.as_ref().ok_or_else(|| missing(&format!("node.{name}.sponsor")))?,
            "sponsor_url": node.sponsor_url.as_ref().ok_or_else(|| missing(&format!("node.{name}.sponsor_url")))?,
            "email": self.fleet.site.contact.as_ref().ok_or_else(|| missing("`contact` in the [fleet] table"))?,
            "geolocation": {
                "continent": continent.map(|(_, name)| name),
                "country": location.country.as_deref().map(str::to_uppercase),
                "state_province": location.region,
                "city": location.city,
            },
            "private": false,
            "monopoly": false,
            "asn": if let [asn] = node.asn[..] { json!(asn) } else { json!(node.asn) },
            "subnets": node.prefixes,
        });
        prune(&mut document);
        let yaml = serde_saphyr::to_string(&document).map_err(|cause| error(cause.to_string()))?;
        Ok(format!("---\n{yaml}...\n"))
    }

    /// The XML-RPC request that Fedora's `report_mirror` sends. `directories` are relative to the project; those
    /// outside the node's selection are omitted.
    pub fn fedora(&self, site: &FedoraSite, directories: &[String]) -> Result<String, Error> {
        // The `fedora-enchilada` module starts one level above the category.
        let nested = site.category.eq_ignore_ascii_case("Fedora Linux")
            && directories.iter().any(|path| path == "linux");
        let held = directories.iter().filter(|path| self.selection.covers(self.project, &format!("{path}/")));
        let mut tree: Map<_, _> = held
            .filter_map(|path| {
                Some((path.strip_prefix(if nested { "linux/" } else { "" })?.to_owned(), json!({})))
            })
            .collect();
        if tree.is_empty() {
            return Err(error(format!(
                "node {} has no directories of {} to check in",
                self.name, self.project_name
            )));
        }
        if self.selection.subtrees.is_empty() {
            tree.insert(String::new(), json!({}));
        }
        let report = json!({
            "version": 0,
            "global": { "enabled": "1" },
            "site": { "enabled": "1", "name": site.name, "password": site.password },
            "host": { "enabled": "1", "name": self.node.hostname },
            "stats": {},
            site.category.to_lowercase(): { "enabled": "1", "dirtree": tree },
        })
        .to_string();
        let mut compressed = Vec::new();
        bzip2::read::BzEncoder::new(report.as_bytes(), bzip2::Compression::default())
            .read_to_end(&mut compressed)
            .map_err(|cause| error(cause.to_string()))?;
        Ok(format!(
            "<?xml version=\"1.0\"?>\n<methodCall><methodName>checkin</methodName><params><param>\n\
             <value><string>{}</string></value>\n</param></params></methodCall>\n",
            base64::prelude::BASE64_URL_SAFE.encode(compressed)
        ))
    }

    /// Replaces each `{{field}}` with its text, and each `{{field|json}}` with a string that is valid in JSON and YAML.
    pub fn render(&self, template: &str) -> Result<String, Error> {
        let fields = self.fields();
        let mut pieces = template.split("{{");
        let mut text = pieces.next().unwrap_or_default().to_owned();
        for piece in pieces {
            let (tag, rest) =
                piece.split_once("}}").ok_or_else(|| error("the template has `{{` without `}}`"))?;
            let tag = tag.replace(' ', "");
            let name = tag.trim_end_matches("|json");
            let value = fields
                .get(name)
                .ok_or_else(|| error(unknown("template field", name, fields.keys())))?
                .clone()
                .unwrap_or_default();
            text += &if name == tag { value } else { json!(value).to_string() };
            text += rest;
        }
        Ok(text)
    }

    fn fields(&self) -> BTreeMap<&'static str, Option<String>> {
        fn join(values: &[impl ToString]) -> Option<String> {
            Some(values.iter().map(ToString::to_string).collect::<Vec<_>>().join(", "))
        }
        let node = self.node.clone();
        let mut urls = addresses(self.fleet, &node, self.project_name);
        BTreeMap::from([
            ("node", Some(self.name.into())),
            ("hostname", Some(node.hostname)),
            ("project", Some(self.project_name.into())),
            ("content", join(&self.selection.entries(self.project_name))),
            ("http", urls.remove("http")),
            ("https", urls.remove("https")),
            ("rsync", urls.remove("rsync")),
            ("upstream", self.project.upstreams.first().cloned()),
            ("schedule", Some(self.project.schedule.to_string())),
            ("egress", node.egress.map(|rate| format!("{} Mbit/s", rate.0.div_ceil(125_000)))),
            ("continent", node.location.continent.map(|code| code.to_uppercase())),
            ("country", node.location.country.map(|code| code.to_uppercase())),
            ("region", node.location.region),
            ("city", node.location.city),
            ("asn", join(&node.asn)),
            ("prefixes", join(&node.prefixes)),
            ("sponsor", node.sponsor),
            ("sponsor_url", node.sponsor_url),
            ("contact", self.fleet.site.contact.clone()),
        ])
    }
}

/// Removes null and empty members. Returns whether anything is left.
fn prune(value: &mut Value) -> bool {
    match value {
        Value::Object(members) => {
            members.retain(|_, member| prune(member));
            !members.is_empty()
        }
        Value::Array(elements) => !elements.is_empty(),
        _ => !value.is_null(),
    }
}
