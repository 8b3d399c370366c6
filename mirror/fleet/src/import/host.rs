//! Renders the templates of an Ansible repository for one host, and reads the results.

use super::command::{Job, Settings};
use super::context::{Context, Place, Text, join, relative};
use super::host_vars::VariableFile;
use super::layout::{self, Layout, Replica};
use super::nginx::Site;
use super::script::{self, Script};
use super::template::{Template, Variables};
use super::{Dropped, PLACEHOLDER, routes, rsyncd};
use crate::{Error, Period, syntax};
use minijinja::Value;
use std::collections::{BTreeMap, BTreeSet};

const DEFAULT_ROOT: &str = "/data/mirror";
const MAX_HOSTED_PROJECTS: usize = 500;

pub struct Repository<'a> {
    pub script: Template,
    pub nginx: Option<Template>,
    pub rsyncd: Option<Template>,
    pub nftables: Option<Template>,
    pub robots: Option<Template>,
    pub mqtt_unit: Option<Text>,
    pub upstream: Option<&'a str>,
    pub schedule: Option<Period>,
}

impl Repository<'_> {
    pub fn templates(&self) -> impl Iterator<Item = &Template> {
        let optional = [&self.nginx, &self.rsyncd, &self.nftables, &self.robots];
        optional.into_iter().flatten().chain([&self.script])
    }
}

#[derive(Default)]
pub struct Host<'a> {
    pub name: &'a str,
    /// Its variable files, by precedence.
    pub sources: Vec<&'a VariableFile>,
    pub layout: Layout,
    /// Pairs of an MQTT topic and a project.
    pub topics: Vec<(String, String)>,
    /// Port keys that differ from the defaults.
    pub ports: Vec<(&'static str, u16)>,
    /// Keys of the `serve` table.
    pub serve: BTreeMap<&'static str, (Place, toml_edit::Value)>,
    pub tls: Option<Place>,
    pub lets_encrypt: bool,
    /// The commands and topics that each name in `hostedprojects` adds to the script.
    parts: Vec<(&'a str, Script)>,
}

impl<'a> Host<'a> {
    pub fn read(
        dropped: &mut BTreeSet<Dropped>,
        repository: &Repository,
        name: &'a str,
        sources: Vec<&'a VariableFile>,
    ) -> Result<Self, Error> {
        let mut variables: Variables = sources.iter().rev().flat_map(|file| file.values.clone()).collect();
        variables.insert("inventory_hostname".into(), name.into());
        let mut host = Self { name, sources, ..Self::default() };
        let no_files = BTreeMap::new();
        let context = &mut Context::new(&no_files, false, dropped);
        let script = host.read_script(context, repository, &mut variables)?;
        let render = |template: &Option<Template>| {
            template.as_ref().map(|template| template.render(&variables)).transpose()
        };
        let daemon = render(&repository.rsyncd)?.map(|text| rsyncd::read(context, &text));
        let daemon = daemon.transpose()?.unwrap_or_default();
        let nginx = render(&repository.nginx)?;
        let site = if let Some(text) = &nginx {
            let known = layout::known(context, &script.jobs, &daemon);
            routes::site(context, text, Some(name), &known)?
        } else {
            let root = script.jobs.iter().find_map(|job| Some(&job.path[..job.path.find("/mirror/")? + 7]));
            Site::plain(repository.script.source.place(0), root.unwrap_or(DEFAULT_ROOT))
        };

        let base = script.hub.as_deref().unwrap_or(PLACEHOLDER);
        let mut jobs = script.jobs;
        jobs.extend(host.assume_jobs(context, repository, &site, base));
        jobs.iter_mut().for_each(|job| job.settings.schedule = repository.schedule);
        // The host's directories are unknown, except for those that its configuration names.
        let known = layout::known(context, &jobs, &daemon);
        let directories: BTreeMap<_, _> = known
            .synced
            .iter()
            .chain(&known.modules)
            .map(|path| (format!("{path}/"), String::new()))
            .collect();
        let context = &mut Context::new(&directories, false, context.dropped);
        host.layout = layout::arrange(context, &jobs, &site, &daemon)?;
        for replica in host.layout.replicas.iter_mut().filter(|replica| replica.settings.upstream.is_empty())
        {
            replica.settings.upstream = join(base, &replica.name);
            let message =
                format_args!("no command syncs {}; assuming {}", replica.path, replica.settings.upstream);
            context.report(&replica.place, message);
        }
        host.map_topics(context);

        host.set_ports(nginx.as_ref().map(|_| &site), daemon.port.as_ref().map(|(_, port)| *port));
        host.lets_encrypt = site.https_port.is_some()
            && nginx.is_some_and(|text| text.content.contains("/letsencrypt/live/"));
        host.serve.extend(site.access_log.map(|place| ("access_log", (place, true.into()))));
        host.serve
            .extend(render(&repository.robots)?.map(|text| ("robots", (text.place(0), text.content.into()))));
        if let Some(text) = render(&repository.nftables)? {
            host.read_firewall(context, &text);
        }
        Ok(host)
    }

    /// The name in `hostedprojects` that a replica comes from.
    pub fn label(&self, replica: &'a Replica) -> &str {
        let syncs = |job: &Job| job.path == replica.path && job.settings.exclude == replica.settings.exclude;
        let part = self.parts.iter().find(|(_, script)| script.jobs.iter().any(syncs));
        part.map_or(&replica.name, |(name, _)| name)
    }

    fn read_script(
        &mut self,
        context: &mut Context,
        repository: &Repository,
        variables: &mut Variables,
    ) -> Result<Script, Error> {
        let mut read = |context: &mut Context, names: &[String]| {
            variables.insert("hostedprojects".into(), names.iter().collect::<Value>());
            script::read(context, &repository.script.render(variables)?, repository.upstream)
        };
        let place = self.sources[0].place("hostedprojects");
        let names =
            self.sources.iter().find_map(|file| file.fields.hostedprojects.as_deref()).unwrap_or_default();
        if names.is_empty() {
            context.report(&place, format_args!("{} has no `hostedprojects`", self.name));
        } else if names.len() > MAX_HOSTED_PROJECTS {
            return Err(place.error(format_args!("the limit is {MAX_HOSTED_PROJECTS} `hostedprojects`")));
        }
        let mut unused = BTreeSet::new();
        let silent = &mut Context::new(context.files, false, &mut unused);
        let always = read(silent, &[])?;
        for name in names {
            let mut part = read(silent, std::slice::from_ref(name))?;
            part.jobs.retain(|job| !always.jobs.contains(job) || job.path.ends_with(&format!("/{name}")));
            self.parts.push((name, part));
        }
        read(context, names)
    }

    /// Guesses the commands of the names that the script does not handle.
    fn assume_jobs(
        &self,
        context: &mut Context,
        repository: &Repository,
        site: &Site,
        base: &str,
    ) -> Vec<Job> {
        let mut jobs = Vec::new();
        for (name, _) in self.parts.iter().filter(|(_, part)| part.jobs.is_empty()) {
            let (place, upstream) = (self.sources[0].place(&format!("- {name}")), join(base, name));
            let Some(path) = site.path(&format!("/{name}/")).filter(|_| syntax::name(name).is_ok()) else {
                context.report(
                    &place,
                    format_args!("{name} not imported: found no rsync command or URL for it"),
                );
                continue;
            };
            if base == PLACEHOLDER {
                let message =
                    format_args!("the upstream is unknown; replace {PLACEHOLDER} or pass --upstream");
                context.report(&repository.script.source.place(0), message);
            }
            if !repository.script.source.content.is_empty() {
                let message = format_args!("no usable rsync command for {name}; assuming {upstream}");
                context.report(&repository.script.find(name), message);
            }
            let settings = Settings { upstream, ..Settings::default() };
            jobs.push(Job { place, path, settings, ..Job::default() });
        }
        jobs
    }

    fn map_topics(&mut self, context: &Context) {
        for (_, part) in &self.parts {
            let paths: Vec<_> = part.jobs.iter().map(|job| context.real(&job.path)).collect();
            for replica in &self.layout.replicas {
                if paths.iter().any(|path| relative(path, &replica.path).is_some()) {
                    self.topics.extend(part.topics.iter().map(|topic| (topic.clone(), replica.name.clone())));
                }
            }
        }
    }

    fn set_ports(&mut self, site: Option<&Site>, rsync: Option<u16>) {
        let tls_setup = self.sources.iter().find_map(|file| file.fields.tls_setup);
        let https = match site {
            Some(site) => Some(site.https_port.unwrap_or(0)),
            None => tls_setup.map(|enabled| if enabled { 443 } else { 0 }),
        };
        self.tls = https.filter(|port| *port != 0).map(|_| self.sources[0].place("tls_setup"));
        let ports = [
            ("http_port", site.and_then(|site| site.http_port), 80),
            ("https_port", https, 443),
            ("rsync_port", rsync, 873),
        ];
        self.ports.extend(
            ports
                .into_iter()
                .filter_map(|(key, port, default)| Some((key, port.filter(|port| *port != default)?))),
        );
    }

    fn read_firewall(&mut self, context: &mut Context, text: &Text) {
        for (place, line) in text.statements() {
            if let Some((_, class)) = line.split_once("dscp set ") {
                let class = class.split([' ', ';']).next().unwrap_or_default();
                let number =
                    class.strip_prefix("0x").map_or_else(|| class.parse(), |hex| u8::from_str_radix(hex, 16));
                let setting = match number {
                    Ok(number) if number % 8 == 0 => format!("cs{}", number / 8).into(),
                    Ok(number) => i64::from(number).into(),
                    Err(_) => class.into(),
                };
                self.serve.insert("dscp", (place, setting));
            } else if line.ends_with("drop") || line.ends_with("drop;") || line.contains("reject") {
                context.report(&place, "firewall rule not imported");
            }
        }
    }
}
