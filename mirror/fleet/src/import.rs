//! Converts the Ansible inventory of FCIX's Micro Mirror project to a fleet file.

use crate::error::IMPORT;
use crate::{Error, Fleet, Rate, Selection};
use serde::Deserialize;
use serde::de::IgnoredAny;
use std::collections::{BTreeMap, BTreeSet};
use toml_edit::{Array, DocumentMut, Item, Table, value};

/// The upstream of a project whose source is unknown. The `.invalid` domain never resolves.
const PLACEHOLDER: &str = "rsync://upstream.invalid";

/// The files of an inventory.
#[derive(Clone, Debug, Default)]
pub struct Inventory {
    /// The YAML files of `host_vars`, by host name.
    pub hosts: BTreeMap<String, String>,
    /// The text of `templates/update-mirror.sh`, or empty. It is never executed.
    pub script: String,
    /// A base URL that replaces the script's `$UPSTREAM`, and serves projects that the script lacks.
    pub upstream: Option<String>,
}

/// A valid fleet file.
#[derive(Clone, Debug, serde::Serialize)]
pub struct Imported {
    /// The file.
    pub text: String,
    /// The number of nodes.
    pub nodes: usize,
    /// The number of projects.
    pub projects: usize,
    /// What could not be converted.
    pub warnings: Vec<String>,
}

#[derive(Deserialize)]
struct HostVars {
    hostedprojects: Option<Vec<String>>,
    site_sponsor: Option<String>,
    site_sponsor_url: Option<String>,
    tls_setup: Option<bool>,
    continent: Option<String>,
    country: Option<String>,
    region: Option<String>,
    city: Option<String>,
    #[serde(flatten)]
    other: BTreeMap<String, IgnoredAny>,
}

/// The rsync command for one name in `hostedprojects`.
#[derive(Clone, Default)]
struct Job {
    /// The destination: `PROJECT` or `PROJECT/DIRECTORY`.
    entry: String,
    /// The source of the whole project.
    upstream: String,
    exclude: Vec<String>,
    bandwidth_limit: Option<Rate>,
    /// Filter options and other sources that have no equivalent.
    dropped: Vec<String>,
}

/// Converts an inventory. Projects keep their public paths: `epel-amd64`, which the script syncs to `/epel/`
/// with exclusions, becomes the variant `epel:amd64`.
pub fn import(inventory: &Inventory) -> Result<Imported, Error> {
    let mut hosts = BTreeMap::new();
    for (hostname, text) in &inventory.hosts {
        let vars: HostVars = serde_saphyr::from_str(text).map_err(|error| {
            let hint = text
                .lines()
                .flat_map(|line| line.trim_start_matches('\u{feff}').chars())
                .find_map(stead_codes::characters::describe);
            let hint = hint
                .map(|hint| format!("; the file has {hint}"))
                .unwrap_or_default();
            // Snippets could quote a neighbouring secret.
            Error::new(
                IMPORT,
                format!("host_vars of {hostname}: {}{hint}", error.without_snippet()),
            )
        })?;
        hosts.insert(hostname.as_str(), vars);
    }
    let names: BTreeSet<_> = hosts
        .values()
        .flat_map(|vars| vars.hostedprojects.iter().flatten())
        .collect();
    if names.is_empty() {
        return Err(Error::new(
            IMPORT,
            "found no host_vars file with `hostedprojects`",
        ));
    }
    let (mut file, mut warnings) = (DocumentMut::new(), Vec::new());
    let entries = add_projects(&mut file, &jobs(inventory, names, &mut warnings))?;
    for (hostname, vars) in &hosts {
        let label = |hostname: &str| hostname.split('.').next().unwrap_or_default().to_owned();
        let unique = hosts
            .keys()
            .filter(|other| label(other) == label(hostname))
            .count()
            == 1;
        let mut name = if unique {
            label(hostname)
        } else {
            hostname.replace('.', "-")
        };
        while table(&mut file, &["node"]).contains_key(&name) {
            name.push('_');
        }
        let mut hosted = BTreeSet::from_iter(
            vars.hostedprojects
                .iter()
                .flatten()
                .map(|name| entries[name].as_str()),
        );
        if hosted.is_empty() {
            warnings.push(format!("{hostname} has no `hostedprojects`"));
        }
        for whole in hosted.clone() {
            hosted.retain(|entry| *entry == whole || Selection::parse(entry).0 != whole);
        }
        *table(&mut file, &["node", &name]) = node(hostname, vars, hosted);
    }
    let ignored = BTreeSet::from_iter(
        hosts
            .values()
            .flat_map(|vars| vars.other.keys().map(String::as_str)),
    );
    if !ignored.is_empty() {
        warnings.push(format!(
            "ignored variables: {}",
            Vec::from_iter(ignored).join(", ")
        ));
    }
    if hosts.values().any(|vars| vars.tls_setup == Some(true)) {
        warnings.push("the inventory uses TLS; add an [acme] table to obtain certificates".into());
    }
    let text = file.to_string();
    let fleet = Fleet::parse(&text)
        .map_err(|error| Error::new(IMPORT, format!("the converted file is invalid: {error}")))?;
    Ok(Imported {
        text,
        nodes: fleet.nodes.len(),
        projects: fleet.projects.len(),
        warnings,
    })
}

/// Finds or creates a nested table.
fn table<'a>(root: &'a mut Table, path: &[&str]) -> &'a mut Table {
    path.iter().fold(root, |parent, key| {
        parent.set_implicit(true);
        parent
            .entry(key)
            .or_insert_with(toml_edit::table)
            .as_table_mut()
            .expect("paths name only tables")
    })
}

fn list(values: impl IntoIterator<Item = impl Into<toml_edit::Value>>) -> Item {
    value(Array::from_iter(values))
}

fn node(hostname: &str, vars: &HostVars, hosted: BTreeSet<&str>) -> Table {
    let present = |(key, text): (&'static str, &Option<String>)| {
        Some((key, text.as_ref()?.trim().to_owned())).filter(|(_, text)| !text.is_empty())
    };
    let mut node = Table::from_iter([("hostname", hostname)]);
    node.extend(
        [
            ("sponsor", &vars.site_sponsor),
            ("sponsor_url", &vars.site_sponsor_url),
        ]
        .into_iter()
        .filter_map(present),
    );
    let location = [
        ("continent", &vars.continent),
        ("country", &vars.country),
        ("region", &vars.region),
        ("city", &vars.city),
    ];
    let mut location = toml_edit::InlineTable::from_iter(location.into_iter().filter_map(present));
    // Inventories often use the top-level domain, but mmdb files use the ISO code.
    if vars
        .country
        .as_ref()
        .is_some_and(|country| country.eq_ignore_ascii_case("uk"))
    {
        location.insert("country", "gb".into());
    }
    if !location.is_empty() {
        node["location"] = value(location);
    }
    if vars.tls_setup == Some(false) {
        node["https_port"] = value(0);
    }
    node["projects"] = list(hosted);
    node
}

/// Writes the project tables, and returns the `projects` entry for each name.
fn add_projects(file: &mut Table, jobs: &BTreeMap<String, Job>) -> Result<BTreeMap<String, String>, Error> {
    let mut entries = BTreeMap::new();
    for (name, job) in jobs {
        let (project, part) = Selection::parse(&job.entry);
        let related = || {
            jobs.values()
                .filter(|other| Selection::parse(&other.entry).0 == project)
        };
        let (shared, own): (Vec<_>, Vec<_>) = job
            .exclude
            .iter()
            .partition(|pattern| related().all(|other| other.exclude.contains(pattern)));
        if related().any(|other| other.upstream != job.upstream) || !(own.is_empty() || part.is_whole()) {
            return Err(Error::new(
                IMPORT,
                format!(
                    "update-mirror.sh: the source or filters of {name} conflict with another job for /{project}/"
                ),
            ));
        }
        let definition = table(file, &["project", project]);
        definition["upstream"] = value(&job.upstream);
        if let Some(limit) = job.bandwidth_limit {
            definition["bandwidth_limit"] = value(limit.to_string());
        }
        if !shared.is_empty() {
            definition["exclude"] = list(shared);
        }
        let mut entry = job.entry.clone();
        if !own.is_empty() {
            let variant = name.strip_prefix(&format!("{project}-")).unwrap_or(name);
            table(definition, &["variant", variant])["exclude"] = list(own);
            entry = format!("{project}:{variant}");
        }
        entries.insert(name.clone(), entry);
    }
    Ok(entries)
}

fn jobs(
    inventory: &Inventory,
    names: BTreeSet<&String>,
    warnings: &mut Vec<String>,
) -> BTreeMap<String, Job> {
    let script = inventory
        .script
        .replace("\r\n", "\n")
        .replace("&&\\\n", "\n")
        .replace("\\\n", " ");
    let variable = |prefix| script.lines().find_map(|line| line.trim().strip_prefix(prefix));
    let hub = variable("UPSTREAM=")
        .and_then(shlex::split)
        .map(|words| format!("rsync://{}", words.concat()));
    let base = inventory
        .upstream
        .as_deref()
        .or(hub.as_deref())
        .unwrap_or(PLACEHOLDER)
        .trim_end_matches('/');
    let arguments = variable("RSYNC_ARGS=(").unwrap_or_default().trim_end_matches(')');
    if base == PLACEHOLDER {
        warnings.push(format!(
            "the upstream is unknown; replace {PLACEHOLDER} or pass --upstream"
        ));
    }

    let (mut found, mut section) = (BTreeMap::<_, Job>::new(), None);
    for line in script.lines().map(str::trim) {
        if line.starts_with("{%") {
            section = line
                .split(['"', '\''])
                .nth(1)
                .filter(|_| line.contains("in hostedprojects"));
        } else if let (Some(name), Some(command)) = (section, line.strip_prefix("rsync ")) {
            let command = command
                .replacen("\"${RSYNC_ARGS[@]}\"", arguments, 1)
                .replace("${UPSTREAM}", "$UPSTREAM");
            let Some(mut job) = parse_command(&command.replacen("rsync://$UPSTREAM", base, 1)) else {
                continue;
            };
            // The last command wins, because the first stage of a two-stage sync omits the indexes.
            if let Some(earlier) = found.remove(name).filter(|earlier| earlier.entry != job.entry) {
                job.dropped
                    .extend(earlier.dropped.into_iter().chain([earlier.entry]));
            }
            found.insert(name, job);
        }
    }
    names
        .into_iter()
        .map(|name| {
            let job = found.remove(name.as_str()).unwrap_or_else(|| {
                if !script.is_empty() {
                    warnings.push(format!(
                        "update-mirror.sh has no usable rsync command for {name}; assuming {base}/{name}"
                    ));
                }
                Job {
                    entry: name.clone(),
                    upstream: format!("{base}/{name}"),
                    ..Job::default()
                }
            });
            if !job.dropped.is_empty() {
                warnings.push(format!("{name}: not converted: {}", job.dropped.join(", ")));
            }
            (name.clone(), job)
        })
        .collect()
}

fn parse_command(command: &str) -> Option<Job> {
    let mut job = Job::default();
    let mut words = shlex::split(command)?.into_iter();
    while let Some(word) = words.next() {
        let (option, inline) = word
            .split_once('=')
            .map_or((word.as_str(), None), |(option, text)| {
                (option, Some(text.to_owned()))
            });
        let argument = || inline.or_else(|| words.next());
        match option {
            "--exclude" => job.exclude.push(argument()?),
            "--bwlimit" => {
                let limit = argument()?.to_uppercase();
                job.bandwidth_limit = format!("{limit}iB/s")
                    .parse()
                    .or_else(|_| format!("{limit}KiB/s").parse())
                    .ok();
            }
            "--include" | "--filter" | "-f" | "--exclude-from" | "--include-from" | "--files-from" => {
                // A risk rule (`R`) only cleans up rsync's temporary files.
                job.dropped.extend(
                    argument()
                        .filter(|rule| !rule.starts_with("R "))
                        .map(|rule| format!("{option} {rule}")),
                );
            }
            source if source.starts_with("rsync://") => {
                job.entry = words
                    .next()?
                    .split_once("/mirror/")?
                    .1
                    .trim_end_matches('/')
                    .into();
                let subtree = job.entry.find('/').map_or("", |start| &job.entry[start..]);
                job.upstream = source.trim_end_matches('/').strip_suffix(subtree)?.into();
            }
            _ => {}
        }
    }
    // Anchored patterns were relative to the subtree.
    if let Some(start) = job.entry.find('/') {
        job.exclude
            .iter_mut()
            .filter(|pattern| pattern.starts_with('/'))
            .for_each(|pattern| pattern.insert_str(0, &job.entry[start..]));
    }
    (!job.entry.is_empty()).then_some(job)
}
