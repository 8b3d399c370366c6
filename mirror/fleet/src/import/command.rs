//! Converts the arguments of one rsync command.

use super::context::{Context, Place, file_name};
use super::variables::is_known;
use crate::{Period, Rate, syntax};

/// Options that take a value.
const WITH_VALUE: &[&str] = &[
    "address",
    "backup-dir",
    "block-size",
    "bwlimit",
    "chmod",
    "chown",
    "compare-dest",
    "contimeout",
    "copy-dest",
    "exclude",
    "exclude-from",
    "files-from",
    "filter",
    "include",
    "include-from",
    "info",
    "link-dest",
    "log-file",
    "log-file-format",
    "max-delete",
    "max-size",
    "min-size",
    "modify-window",
    "out-format",
    "partial-dir",
    "password-file",
    "port",
    "rsh",
    "rsync-path",
    "sockopts",
    "temp-dir",
    "timeout",
];
/// Options that Stead implies, or that do not change the published tree.
const IMPLIED: &[&str] = &[
    "archive",
    "block-size",
    "compress",
    "contimeout",
    "delay-updates",
    "force",
    "fuzzy",
    "hard-links",
    "human-readable",
    "info",
    "itemize-changes",
    "links",
    "log-file",
    "log-file-format",
    "no-group",
    "no-motd",
    "no-owner",
    "numeric-ids",
    "omit-dir-times",
    "out-format",
    "partial",
    "partial-dir",
    "perms",
    "progress",
    "quiet",
    "recursive",
    "safe-links",
    "sparse",
    "stats",
    "temp-dir",
    "times",
    "verbose",
];
const IMPLIED_LETTERS: &str = "aDghHilOopPqrStvyz";

/// The keys of a project that a command determines.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Settings {
    /// Without a trailing slash.
    pub upstream: String,
    pub include: Vec<String>,
    pub exclude: Vec<String>,
    pub bandwidth_limit: Option<Rate>,
    pub timeout: Option<Period>,
    pub schedule: Option<Period>,
    pub user: Option<String>,
    pub password_file: Option<String>,
    pub freshness_file: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Job {
    pub place: Place,
    /// The absolute destination.
    pub path: String,
    /// Whether the command copies a single file.
    pub is_file: bool,
    pub settings: Settings,
    /// Reported only if the job is used, because the first stage of a two-stage sync is not.
    pub dropped: Vec<String>,
}

/// Returns the job, or the reason that the command is unusable. `directory` is the working directory.
pub fn parse(
    context: &mut Context,
    place: &Place,
    arguments: &[String],
    directory: Option<&str>,
) -> Result<Job, String> {
    let mut job = Job { place: place.clone(), ..Job::default() };
    let (mut words, mut operands) = (arguments.iter().map(String::as_str), Vec::new());
    let (mut deletes, mut port) = (false, None);
    while let Some(word) = words.next() {
        if let Some(option) = word.strip_prefix("--") {
            let (name, value) = match option.split_once('=') {
                None if WITH_VALUE.contains(&option) => (option, words.next().unwrap_or_default()),
                parts => parts.unwrap_or((option, "")),
            };
            match name {
                "dry-run" | "list-only" => return Err("it copies nothing".into()),
                "port" => port = Some(value),
                _ if name == "del" || name.starts_with("delete") => deletes = true,
                _ => job.option(context, name, value),
            }
        } else if let Some(letters) = word.strip_prefix('-') {
            let (flags, rest) = letters.split_at(letters.find(['e', 'f', 'B', 'T']).unwrap_or(letters.len()));
            if flags.contains('n') {
                return Err("it copies nothing".into());
            }
            let unknown = flags.chars().filter(|letter| !IMPLIED_LETTERS.contains(*letter));
            job.dropped.extend(unknown.map(|letter| format!("option -{letter} not imported")));
            if let Some((letter, value)) = rest.split_at_checked(1) {
                let value = Some(value).filter(|value| !value.is_empty()).or_else(|| words.next());
                let name = match letter {
                    "e" => "rsh",
                    "f" => "filter",
                    _ => "temp-dir",
                };
                job.option(context, name, value.unwrap_or_default());
            }
        } else if !word.is_empty() {
            operands.push(word);
        }
    }
    if !operands.iter().all(|word| is_known(word)) {
        return Err("it uses a variable whose value is unknown".into());
    }
    let [source, destination] = operands[..] else {
        return Err("expected one source and one destination".into());
    };
    let destination = match directory {
        Some(directory) if !destination.starts_with(['/', '~']) && !destination.contains(':') => {
            format!("{directory}/{destination}")
        }
        _ => destination.into(),
    };
    job.locate(source, &destination, port)?;
    if !deletes && !job.is_file {
        job.dropped
            .push("the command has no --delete, but Stead deletes files that the upstream lacks".into());
    }
    if job.settings.exclude.is_empty() {
        job.settings.include.clear();
    }
    Ok(job)
}

impl Job {
    fn locate(&mut self, source: &str, destination: &str, port: Option<&str>) -> Result<(), String> {
        let parts = match source.strip_prefix("rsync://") {
            Some(rest) => rest.split_once('/'),
            None => source.rsplit_once("::"),
        };
        let (authority, path) = parts.ok_or("the source is not an rsync daemon")?;
        let (user, host) = authority.rsplit_once('@').unwrap_or(("", authority));
        let port = port.filter(|_| !host.contains(':')).map(|port| format!(":{port}")).unwrap_or_default();
        let upstream = format!("rsync://{host}{port}/{}", path.trim_end_matches('/').replace("//", "/"));
        if user.contains(':') || path.contains('*') || syntax::upstream(&upstream).is_err() {
            return Err("expected a source of the form rsync://HOST/MODULE/PATH".into());
        }
        if !destination.starts_with('/') {
            return Err("the destination is not an absolute path".into());
        }
        self.settings.upstream = upstream;
        self.settings.user = (!user.is_empty()).then(|| user.into());
        self.path = destination.trim_end_matches('/').into();
        // Without a trailing slash, rsync copies the last component itself, unless that is the module.
        if path.contains('/') && !path.ends_with('/') {
            let name = file_name(path);
            self.is_file = file_name(destination) == name;
            if !self.is_file {
                self.path.extend(["/", name]);
                let Settings { include, exclude, .. } = &mut self.settings;
                let prefix = format!("/{name}/");
                for pattern in
                    include.iter_mut().chain(exclude).filter(|pattern| pattern.starts_with(&prefix))
                {
                    pattern.drain(..=name.len());
                }
            }
        }
        Ok(())
    }

    fn option(&mut self, context: &mut Context, name: &str, value: &str) {
        let converted = match name {
            _ if IMPLIED.contains(&name) => Some(()),
            _ if !is_known(value) => None,
            "exclude" | "include" => self.rule(name == "include", value),
            "filter" => match value.split_once([' ', '_']).unwrap_or_default() {
                ("-" | "exclude", pattern) => self.rule(false, pattern),
                ("+" | "include", pattern) => self.rule(true, pattern),
                // A risk rule only cleans up rsync's temporary files.
                ("R" | "risk", _) => Some(()),
                _ => None,
            },
            "exclude-from" | "include-from" => context.read(&self.place, value).ok().map(|text| {
                for (_, line) in text.statements() {
                    if self.rule(name == "include-from", &line).is_none() {
                        self.dropped.push(format!("the rule {line:?} in {value} is not imported"));
                    }
                }
            }),
            "bwlimit" if value == "0" => Some(()),
            "bwlimit" => {
                let limit = value.to_uppercase();
                let rate = format!("{limit}iB/s").parse().or_else(|_| format!("{limit}KiB/s").parse());
                rate.ok().map(|rate| self.settings.bandwidth_limit = Some(rate))
            }
            "timeout" => value.parse::<u16>().ok().filter(|seconds| *seconds > 0).map(|seconds| {
                self.settings.timeout = (seconds != 600).then_some(Period(seconds.into()));
            }),
            "password-file" => {
                value.starts_with('/').then(|| self.settings.password_file = Some(value.into()))
            }
            _ => None,
        };
        if converted.is_none() {
            let is_filter = name == "filter" || name.contains("clude");
            let shown = if is_filter { format!(" {value}") } else { String::new() };
            self.dropped.push(format!("option --{name}{shown} not imported"));
        }
    }

    fn rule(&mut self, include: bool, rule: &str) -> Option<()> {
        let (include, pattern) = match rule.split_at_checked(2) {
            Some((sign @ ("+ " | "- "), pattern)) => (sign == "+ ", pattern),
            _ => (include, rule),
        };
        syntax::pattern(pattern).ok()?;
        if include && !self.settings.exclude.is_empty() {
            self.dropped.push(format!(
                "rule order not imported: the include {pattern} now overrides earlier excludes"
            ));
        }
        let list = if include { &mut self.settings.include } else { &mut self.settings.exclude };
        list.push(pattern.into());
        Some(())
    }
}
