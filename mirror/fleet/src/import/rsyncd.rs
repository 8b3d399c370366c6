//! Reads the modules of `rsyncd.conf`.

use super::audit::{Extent, Restriction};
use super::context::{Context, Place, STEP, Text, beside};
use crate::Error;
use std::collections::BTreeMap;

/// Parameters that are converted, or that do not affect clients. Names are compared without spaces.
const HANDLED: &[&str] = &[
    "authusers",
    "comment",
    "dontcompress",
    "forwardlookup",
    "gid",
    "hostsallow",
    "ignoreerrors",
    "ignorenonreadable",
    "list",
    "lockfile",
    "logfile",
    "logformat",
    "maxverbosity",
    "mungesymlinks",
    "numericids",
    "path",
    "pidfile",
    "port",
    "reverselookup",
    "secretsfile",
    "socketoptions",
    "strictmodes",
    "syslogfacility",
    "timeout",
    "uid",
    "usechroot",
    "writeonly",
];

/// Parameters that are not converted, but cannot hide files. Every other one counts as a restriction.
const HARMLESS: &[&str] = &[
    "charset",
    "daemongid",
    "daemonuid",
    "fakesuper",
    "incomingchmod",
    "listenbacklog",
    "maxconnections",
    "motdfile",
    "opennoatime",
    "post-xferexec",
    "proxyprotocol",
    "readonly",
    "refuseoptions",
    "syslogtag",
    "tempdir",
    "transferlogging",
];

pub struct Module {
    pub place: Place,
    pub name: String,
    pub path: String,
    pub comment: Option<String>,
    pub restrictions: Vec<Restriction>,
}

#[derive(Default)]
pub struct Daemon {
    /// The public modules.
    pub modules: Vec<Module>,
    /// The restricted modules, at the position of their restriction.
    pub private: Vec<Module>,
    pub port: Option<(Place, u16)>,
}

/// The position, written name and value of each parameter, by normalized name.
type Parameters = BTreeMap<String, (Place, String, String)>;

#[derive(Default)]
struct Parser {
    defaults: Parameters,
    sections: BTreeMap<String, (Place, String, Parameters)>,
    /// The key of the open module.
    current: Option<String>,
    port: Option<(Place, u16)>,
}

pub fn read(context: &mut Context, text: &Text) -> Result<Daemon, Error> {
    let mut parser = Parser::default();
    parser.parse(context, text, 0)?;
    let mut daemon = Daemon { port: parser.port, ..Daemon::default() };
    for (place, name, mut parameters) in parser.sections.into_values() {
        context.spend(&place, STEP * parser.defaults.len())?;
        // A later [global] section also applies to earlier modules.
        for (key, value) in &parser.defaults {
            parameters.entry(key.clone()).or_insert_with(|| value.clone());
        }
        parameters.retain(|_, (_, _, value)| !value.is_empty());
        let value = |key: &str| parameters.get(key).map(|(_, _, value)| value.clone());
        let path = value("path").filter(|path| path.starts_with('/') && !path.contains(['%', '$']));
        let path = context.real(&path.unwrap_or_default());
        if let Some((_, (place, parameter, _))) =
            parameters.iter().find(|(key, (_, _, value))| restricts(key, value))
        {
            context.report(place, format_args!("module {name} not imported: `{parameter}` restricts it"));
            daemon.private.push(Module {
                place: place.clone(),
                name,
                path,
                comment: None,
                restrictions: Vec::new(),
            });
            continue;
        }
        if path.is_empty() {
            context.report(&place, format_args!("module {name} not imported: it has no fixed directory"));
            continue;
        }
        let mut restrictions = Vec::new();
        for (key, (place, parameter, value)) in &parameters {
            let consequence = match key.as_str() {
                "readonly" if !is_no(value) => continue,
                "transferlogging" if is_no(value) => continue,
                key if HANDLED.contains(&key) => continue,
                "exclude" | "excludefrom" | "filter" => ": the files that it hides become public",
                "hostsdeny" | "pre-xferexec" | "earlyexec" | "address" => ": every client can connect",
                _ => "",
            };
            context.report(place, format_args!("`{parameter}` not imported{consequence}"));
            if !HARMLESS.contains(&key.as_str()) {
                let words: Vec<_> = value.split_whitespace().map(String::from).collect();
                let is_plain =
                    key == "exclude" && !words.iter().any(|word| word == "+" || word.contains('%'));
                restrictions.push(Restriction {
                    place: place.clone(),
                    name: parameter.clone(),
                    extent: if is_plain { Extent::Excluded(words) } else { Extent::Prefix(String::new()) },
                });
            }
        }
        daemon.modules.push(Module { place, name, path, comment: value("comment"), restrictions });
    }
    Ok(daemon)
}

fn is_no(value: &str) -> bool {
    ["no", "false", "0"].contains(&value.to_lowercase().as_str())
}

fn restricts(key: &str, value: &str) -> bool {
    let everyone = value.split([' ', ',', '\t']).any(|host| host == "*" || host.ends_with("/0"));
    match key {
        "authusers" => true,
        "hostsallow" => !everyone,
        "hostsdeny" => everyone,
        "maxconnections" => value.starts_with('-'),
        "list" => is_no(value),
        "writeonly" => !is_no(value),
        _ => false,
    }
}

impl Parser {
    fn parse(&mut self, context: &mut Context, text: &Text, depth: usize) -> Result<(), Error> {
        for (place, line) in text.statements() {
            place.check_depth(depth)?;
            if let Some(header) = line.strip_prefix('[') {
                let (name, _) =
                    header.split_once(']').ok_or_else(|| place.error("the closing ] is missing"))?;
                let name = name.split_whitespace().collect::<Vec<_>>().join(" ");
                self.current = Some(name.to_lowercase()).filter(|key| key != "global");
                if let Some(key) = self.current.clone() {
                    context.spend(
                        &place,
                        self.defaults.values().map(|(_, _, value)| STEP + value.len()).sum(),
                    )?;
                    self.sections.entry(key).or_insert((place, name, self.defaults.clone()));
                }
            } else if let Some(directive) = line.strip_prefix('&') {
                self.include(context, &place, directive, depth)?;
            } else {
                let (name, value) =
                    line.split_once('=').ok_or_else(|| place.error("expected NAME = VALUE"))?;
                let (name, value) = (name.trim().to_lowercase(), value.trim());
                // A no-break space in `auth users` must not make a module public.
                let key = name.replace(char::is_whitespace, "");
                if key == "port" {
                    self.port = value.parse().ok().map(|port| (place.clone(), port));
                }
                let section = self.current.as_ref().and_then(|key| self.sections.get_mut(key));
                let parameters = section.map_or(&mut self.defaults, |(_, _, parameters)| parameters);
                parameters.insert(key, (place, name, value.into()));
            }
        }
        Ok(())
    }

    fn include(
        &mut self,
        context: &mut Context,
        place: &Place,
        directive: &str,
        depth: usize,
    ) -> Result<(), Error> {
        let (keyword, path) = directive.split_once([' ', '\t', '=']).unwrap_or_default();
        let (isolated, extension) = match keyword.to_lowercase().as_str() {
            "include" => (true, "conf"),
            "merge" => (false, "inc"),
            _ => return Err(place.error("expected &include PATH or &merge PATH")),
        };
        let mut pattern = beside(&place.file, path.trim_matches([' ', '\t', '=']));
        if context.list(place, &pattern)?.is_some() {
            pattern = format!("{}/*.{extension}", pattern.trim_end_matches('/'));
        }
        for text in context.include(place, &pattern)? {
            context.spend(place, self.defaults.values().map(|(_, _, value)| STEP + value.len()).sum())?;
            let outer = isolated.then(|| (self.defaults.clone(), self.current.take()));
            self.parse(context, &text, depth + 1)?;
            if let Some(outer) = outer {
                (self.defaults, self.current) = outer;
            }
        }
        Ok(())
    }
}
