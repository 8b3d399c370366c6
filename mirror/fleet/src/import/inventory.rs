//! Converts an Ansible repository in the layout of FCIX's Micro Mirror project.

use super::context::{Context, Files, Place, Text};
use super::document::{Document, base_url, list, table};
use super::host::{Host, Repository};
use super::host_vars::{self, CONVERTED, VariableFile};
use super::layout::Replica;
use super::template::Template;
use super::{Inventory, Migration, cron, mqtt_exec};
use crate::Error;
use crate::error::IMPORT;
use minijinja::Value;
use std::collections::{BTreeMap, BTreeSet};
use toml_edit::value;

const MAX_HOSTS: usize = 500;

/// Converts an inventory and the other `files` of its repository, whose paths are relative to its root.
pub fn import_repository(inventory: &Inventory, files: &dyn Files) -> Result<Migration, Error> {
    let mut dropped = BTreeSet::new();
    let context = &mut Context::new(files, false, &mut dropped);
    let repository = open(context, inventory)?;
    let groups = group_vars(context)?;
    let mut listed = Vec::new();
    for path in ["inventory.yaml", "inventory.yml"] {
        if files.resolve(path).is_some() {
            let text = context.read(&Place::start(path), path)?;
            for group in VariableFile::parse(path, &text.content)?.values.values() {
                collect_keys(group, &mut listed);
            }
        }
    }
    let mut hostnames = Vec::new();
    let mut variables = Vec::new();
    for (hostname, text) in &inventory.hosts {
        let short = format!("host_vars/{hostname}.yml");
        let file = if files.resolve(&short).is_some() { short } else { format!("host_vars/{hostname}.yaml") };
        // A range such as `edge[1:9]` covers all names with its prefix, and a name may end with a port.
        let covers = |key: &String| match key.split_once('[') {
            Some((prefix, _)) => hostname.starts_with(prefix),
            None => key.split(':').next() == Some(hostname.as_str()),
        };
        if listed.iter().any(|key| key == "hosts") && !listed.iter().any(covers) {
            context.report(&Place::start(&file), "skipped: the host is not in the inventory");
            continue;
        }
        hostnames.push(hostname);
        variables.push(VariableFile::parse(&file, text)?);
    }
    if variables.len() > MAX_HOSTS {
        return Err(Error::new(IMPORT, format!("the limit is {MAX_HOSTS} hosts")));
    }
    if !variables
        .iter()
        .chain(&groups)
        .any(|file| file.fields.hostedprojects.iter().flatten().next().is_some())
    {
        return Err(Error::new(IMPORT, "found no host_vars file with `hostedprojects`"));
    }
    report_variables(context, &repository, &Vec::from_iter(variables.iter().chain(&groups)));
    let mut hosts = Vec::new();
    for (hostname, own) in hostnames.into_iter().zip(&variables) {
        let sources = [own].into_iter().chain(groups.iter().rev()).collect();
        hosts.push(Host::read(context.dropped, &repository, hostname, sources)?);
    }

    let mut document = Document::default();
    let entries = add_projects(context, &mut document, &hosts)?;
    add_nodes(context, &mut document, &hosts, entries);
    if let Some(unit) = &repository.mqtt_unit {
        let mut topics = mqtt_exec::Topics::new();
        for (topic, project) in hosts.iter().flat_map(|host| &host.topics) {
            topics.entry(topic.clone()).or_default().insert(project.clone());
        }
        mqtt_exec::convert(context, &mut document, unit, &topics);
    }
    document.finish(context)
}

/// Collects the keys of a group at any depth, which include its hosts and those of its children.
fn collect_keys(group: &Value, keys: &mut Vec<String>) {
    let pairs = group.as_object().and_then(|map| map.try_iter_pairs());
    for (key, child) in pairs.into_iter().flatten() {
        keys.push(key.to_string());
        collect_keys(&child, keys);
    }
}

fn open<'a>(context: &mut Context, inventory: &'a Inventory) -> Result<Repository<'a>, Error> {
    let files = context.files;
    let find = |paths: &[&str]| {
        let Some(path) = paths.iter().find(|path| files.resolve(path).is_some()) else {
            return Ok(None);
        };
        let content =
            files.read(path).map_err(|reason| Error::new(IMPORT, format!("cannot read {path}: {reason}")))?;
        Text::new(path, &content).map(Some)
    };
    let template = |name: &str| {
        let text =
            find(&[&format!("templates/{name}"), &format!("templates/{name}.j2"), &format!("files/{name}")])?;
        text.map(|text| Template::new(&text.file, &text.content)).transpose()
    };
    let mut schedule = None;
    for name in files.entries("files/cron.d").unwrap_or_default() {
        let text = find(&[&format!("files/cron.d/{name}")])?.unwrap_or_default();
        for entry in cron::entries(&text).unwrap_or_default().into_iter().filter(|entry| entry.is_job) {
            match entry.interval.filter(|_| schedule.is_none() && entry.command.ends_with("update-mirror.sh"))
            {
                Some(interval) => schedule = Some(interval),
                None => context.report(&entry.place, "cron job not imported"),
            }
        }
    }
    Ok(Repository {
        script: Template::new("templates/update-mirror.sh", &inventory.script)?,
        nginx: template("nginx.conf")?,
        rsyncd: template("rsyncd.conf")?,
        nftables: template("nftables.conf")?,
        robots: template("robots.txt")?,
        mqtt_unit: find(&["files/systemd.mqtt-exec.service", "files/mqtt-exec.service"])?,
        upstream: base_url(inventory.upstream.as_ref())?,
        schedule,
    })
}

/// Reads the group `all`. The members of other groups are unknown.
fn group_vars(context: &mut Context) -> Result<Vec<VariableFile>, Error> {
    let mut groups = Vec::new();
    for directory in ["group_vars", "group_vars/all"] {
        for name in context.files.entries(directory).unwrap_or_default() {
            let path = format!("{directory}/{name}");
            let place = Place::start(&path);
            if directory == "group_vars" && name.split('.').next() != Some("all") {
                context.report(&place, "variables not imported: only the group `all` is read");
            } else if context.files.entries(&path).is_none() {
                match context.read(&place, &path)?.content {
                    text if text.starts_with("$ANSIBLE_VAULT") => {
                        context.report(&place, "vault not imported")
                    }
                    text => groups.push(VariableFile::parse(&path, &text)?),
                }
            }
        }
    }
    Ok(groups)
}

/// Reports each variable that is defined but unused, or used but undefined, once.
fn report_variables(context: &mut Context, repository: &Repository, files: &[&VariableFile]) {
    let mut seen: BTreeSet<_> =
        CONVERTED.iter().chain(&["inventory_hostname"]).map(|&name| name.to_owned()).collect();
    for template in repository.templates() {
        for name in template.variables() {
            if seen.insert(name.clone()) && files.iter().all(|file| !file.values.contains_key(&name)) {
                context.report(
                    &template.find(&name),
                    format_args!("variable {name} is not defined in the inventory"),
                );
            }
        }
    }
    for file in files {
        for name in file.values.keys().filter(|name| seen.insert((*name).clone())) {
            context.report(
                &file.place(name),
                format_args!("variable {name} not imported, here or on other hosts"),
            );
        }
    }
}

/// Writes the projects, and returns the `projects` list of each host.
fn add_projects(
    context: &mut Context,
    document: &mut Document,
    hosts: &[Host],
) -> Result<Vec<BTreeSet<String>>, Error> {
    let mut projects = BTreeMap::<_, Vec<_>>::new();
    for (index, host) in hosts.iter().enumerate() {
        for replica in &host.layout.replicas {
            projects.entry(&replica.name).or_default().push((index, replica));
        }
        document.add_aliases(context, &host.layout.aliases);
    }
    let patterns = |replica: &Replica| [&replica.settings.exclude[..], &replica.private].concat();
    let mut entries = vec![BTreeSet::new(); hosts.len()];
    for (project, mut replicas) in projects {
        // The most complete copy describes the project.
        replicas.sort_by_key(|(_, replica)| replica.settings.exclude.len());
        let first = replicas[0].1;
        let mut shared = patterns(first);
        for (_, replica) in &replicas {
            let own = BTreeSet::from_iter(patterns(replica));
            shared.retain(|pattern| own.contains(pattern));
        }
        let mut variants = BTreeMap::new();
        for (index, replica) in replicas {
            let mut own = patterns(replica);
            own.retain(|pattern| !shared.contains(pattern));
            let (settings, expected) = (&replica.settings, &first.settings);
            if (&settings.upstream, &settings.include) != (&expected.upstream, &expected.include)
                || !(own.is_empty() || replica.subtrees.is_empty())
            {
                return Err(replica
                    .place
                    .error(format_args!("the source or filters conflict with another job for /{project}/")));
            }
            document.add_project(context, replica, &shared);
            if own.is_empty() {
                entries[index].extend(replica.subtrees.iter().map(|subtree| format!("{project}/{subtree}")));
                entries[index].extend(replica.subtrees.is_empty().then(|| project.clone()));
                continue;
            }
            let label = hosts[index].label(replica);
            let mut variant = label.strip_prefix(&format!("{project}-")).unwrap_or(label).to_owned();
            while *variants.entry(variant.clone()).or_insert_with(|| own.clone()) != own {
                variant.push('_');
            }
            table(&mut document.file, &["project", project, "variant", &variant])["exclude"] =
                value(list(own));
            entries[index].insert(format!("{project}:{variant}"));
        }
    }
    Ok(entries)
}

fn add_nodes(context: &mut Context, document: &mut Document, hosts: &[Host], entries: Vec<BTreeSet<String>>) {
    let label = |host: &Host| host.name.split('.').next().unwrap_or_default().to_owned();
    for (host, projects) in hosts.iter().zip(entries) {
        let unique = hosts.iter().filter(|other| label(other) == label(host)).count() == 1;
        let mut name = if unique { label(host) } else { host.name.replace('.', "-") };
        while table(&mut document.file, &["node"]).contains_key(&name) {
            name.push('_');
        }
        let node = table(&mut document.file, &["node", &name]);
        node["hostname"] = value(host.name);
        node["projects"] = value(list(projects));
        node.extend(host.ports.iter().map(|(key, port)| (*key, i64::from(*port))));
        host_vars::describe(context, document, &name, &host.sources);
        for (key, (place, setting)) in &host.serve {
            let same = |other: &Host| {
                other.serve.get(key).is_some_and(|(_, other)| other.to_string() == setting.to_string())
            };
            let path = ["node", &name, "serve", key];
            document.offer(
                context,
                place,
                &path[if hosts.iter().all(same) { 2 } else { 0 }..],
                setting.clone(),
            );
        }
    }
    if hosts.iter().any(|host| host.lets_encrypt) {
        table(&mut document.file, &["acme"]);
    } else if let Some(place) = hosts.iter().find_map(|host| host.tls.as_ref()) {
        context.report(place, "the inventory uses TLS; add an [acme] table to obtain certificates");
    }
}
