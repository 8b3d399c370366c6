//! Finds the rsync commands of a shell script or crontab.
//!
//! It follows variables, arrays, `for` loops, functions, `cd` and `source`, and takes every branch of a condition.

use super::command::{self, Job};
use super::context::{Context, Place, STEP, Text, beside, file_name};
use super::variables::{Variables, is_known, is_name};
use super::{cron, shell};
use crate::{Error, Period};
use shell::Command;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::rc::Rc;

const DECLARATIONS: &[&str] = &["export", "local", "readonly", "declare", "typeset"];
/// Programs that run the command in their arguments.
const WRAPPERS: &[&str] = &[
    "bash",
    "chronic",
    "chrt",
    "dash",
    "env",
    "eval",
    "exec",
    "flock",
    "ionice",
    "nice",
    "nohup",
    "run-one",
    "runuser",
    "setsid",
    "sh",
    "stdbuf",
    "su",
    "sudo",
    "systemd-cat",
    "time",
    "timeout",
];
/// Programs that mention rsync without running it.
const BYSTANDERS: &[&str] = &[
    "[", "[[", "command", "echo", "grep", "logger", "mail", "pgrep", "pidof", "pkill", "printf", "test",
    "type", "which",
];

#[derive(Default)]
pub struct Script {
    pub jobs: Vec<Job>,
    /// The words that `$1` is compared with. mqtt-exec passes the topic there.
    pub topics: Vec<String>,
    /// The base URL that `$UPSTREAM` stands for.
    pub hub: Option<String>,
}

/// A range of commands in a parsed file.
type Block = (Rc<[Command]>, Range<usize>);

struct Interpreter<'a, 'b> {
    context: &'a mut Context<'b>,
    script: Script,
    variables: Variables,
    functions: BTreeMap<String, Block>,
    /// Functions that are being or have been called.
    active: BTreeSet<String>,
    called: BTreeSet<String>,
    /// The interval of the cron line that is being followed.
    schedule: Option<Period>,
    in_cron: bool,
    /// The working directories that `pushd` saved.
    directories: Vec<Option<String>>,
}

/// Reads a script or crontab. `upstream` replaces `rsync://$UPSTREAM`.
pub fn read(context: &mut Context, text: &Text, upstream: Option<&str>) -> Result<Script, Error> {
    let mut this = Interpreter {
        context,
        script: Script { hub: upstream.map(String::from), ..Script::default() },
        variables: Variables::default(),
        functions: BTreeMap::new(),
        active: BTreeSet::new(),
        called: BTreeSet::new(),
        schedule: None,
        in_cron: false,
        directories: Vec::new(),
    };
    this.set_directory(None);
    match cron::entries(text) {
        Some(entries) => this.run_cron(entries)?,
        None => this.run_text(text, 0)?,
    }
    for (name, (commands, range)) in this.functions.iter().filter(|(name, _)| !this.called.contains(*name)) {
        for command in
            commands[range.clone()].iter().filter(|command| file_name(&command.words[0]) == "rsync")
        {
            let message = format_args!("rsync command not imported: found no call of the function {name}");
            this.context.report(&command.place, message);
        }
    }
    let hub = this.variables.get("UPSTREAM").map(|host| format!("rsync://{}", host.concat()));
    this.script.hub = this.script.hub.or(hub.filter(|hub| is_known(hub)));
    Ok(this.script)
}

impl Interpreter<'_, '_> {
    fn directory(&self) -> Option<String> {
        Some(self.variables.get("PWD")?.concat()).filter(|path| is_known(path))
    }

    /// As a variable, the working directory becomes unknown after a branch that changes it.
    fn set_directory(&mut self, path: Option<String>) {
        self.variables.set("PWD", vec![path.unwrap_or_else(|| "$PWD".into())]);
    }

    fn change_directory(&mut self, arguments: &[String]) {
        let target = arguments.iter().find(|word| !word.starts_with('-')).and_then(|path| {
            let base = if path.starts_with('/') { String::new() } else { self.directory()? };
            Some(self.context.real(&format!("{base}/{path}")))
        });
        // Subshells are not tracked, so a path that does not exist is probably wrong.
        self.set_directory(target.filter(|path| self.context.files.entries(path).is_some()));
    }

    fn run_cron(&mut self, entries: Vec<cron::Entry>) -> Result<(), Error> {
        for entry in entries {
            let before = self.script.jobs.len();
            self.set_directory(None);
            (self.schedule, self.in_cron) = (entry.interval, true);
            self.run_inline(&entry.place, &entry.command, 0)?;
            if entry.is_job && self.script.jobs.len() == before {
                self.context.report(&entry.place, "cron job not imported: found no usable rsync command");
            } else if entry.is_job && entry.interval.is_none() {
                self.context.report(&entry.place, "schedule not imported; the default is 4h");
            }
        }
        Ok(())
    }

    fn run_inline(&mut self, place: &Place, code: &str, depth: usize) -> Result<(), Error> {
        let mut text = Text::new(&place.file, code)?;
        text.origins = vec![place.line; code.lines().count()];
        self.run_text(&text, depth)
    }

    fn run_text(&mut self, text: &Text, depth: usize) -> Result<(), Error> {
        let commands: Rc<[Command]> = shell::parse(text)?.into();
        self.run(&(commands.clone(), 0..commands.len()), depth + 1)
    }

    fn run(&mut self, (commands, range): &Block, depth: usize) -> Result<(), Error> {
        let mut next = range.start;
        while next < range.end {
            let Command { place, words } = &commands[next];
            place.check_depth(depth)?;
            self.context.spend(place, STEP)?;
            next += 1;
            let opens_block = next < range.end && commands[next].words[0] == "{";
            let mut body = |open: &str, close: &str| {
                let mut level = 0;
                let length = commands[next..range.end].iter().position(|command| {
                    level += i32::from(command.words[0] == open) - i32::from(command.words[0] == close);
                    level == 0
                });
                let length =
                    length.ok_or_else(|| place.error(format_args!("the closing `{close}` is missing")))?;
                next += length;
                Ok::<_, Error>((commands.clone(), next - length..next))
            };
            match (words[0].as_str(), &words[1..]) {
                ("if" | "case", _) => self.variables.enter_branch(),
                ("fi" | "esac", _) => self.variables.leave_branch(),
                ("function", [name]) => _ = self.functions.insert(name.clone(), body("{", "}")?),
                (name, [])
                    if opens_block
                        && !["then", "else", "do", "{", "}", "done"].contains(&name)
                        && !name.contains('=') =>
                {
                    self.functions.insert(name.into(), body("{", "}")?);
                }
                ("for", [name, keyword, values @ ..]) if keyword == "in" => {
                    let body = body("do", "done")?;
                    for value in self.expand(place, values)? {
                        self.variables.set(name, vec![value]);
                        self.run(&body, depth + 1)?;
                    }
                }
                _ => self.simple_command(place, words, depth)?,
            }
        }
        Ok(())
    }

    fn expand(&mut self, place: &Place, words: &[String]) -> Result<Vec<String>, Error> {
        let mut expanded = Vec::new();
        for word in words {
            let fields = self.variables.words(word);
            self.context
                .spend(place, word.len() + fields.iter().map(|field| field.len() + 16).sum::<usize>())?;
            expanded.extend(fields);
        }
        Ok(expanded)
    }

    /// Returns false if the word is not an assignment.
    fn assign(&mut self, place: &Place, word: &str) -> Result<bool, Error> {
        let Some((target, value)) =
            word.split_once('=').filter(|(name, _)| is_name(name.trim_end_matches('+')))
        else {
            return Ok(false);
        };
        let name = target.trim_end_matches('+');
        let old = self.variables.get(name).filter(|_| name != target).unwrap_or_default().to_vec();
        let new = match value.strip_prefix('(').and_then(|rest| rest.strip_suffix(')')) {
            Some(body) => [old, self.expand(place, &shell::elements(place, body)?)?].concat(),
            None => vec![old.concat() + &self.variables.scalar(value)],
        };
        self.context.spend(place, word.len() + new.iter().map(|field| field.len() + 16).sum::<usize>())?;
        // An option that any branch appends counts, so appending does not make a value unknown.
        if name != target {
            self.variables.unset(name);
        }
        self.variables.set(name, new);
        Ok(true)
    }

    fn simple_command(&mut self, place: &Place, mut words: &[String], depth: usize) -> Result<(), Error> {
        if words.iter().any(|word| word.contains("$(rsync ") || word.contains("`rsync ")) {
            self.context.report(place, "rsync command not imported: it is in a command substitution");
        }
        while let [first, rest @ ..] = words
            && (DECLARATIONS.contains(&first.as_str())
                || first.starts_with('-')
                || self.assign(place, first)?)
        {
            words = rest;
        }
        let words = self.expand(place, words)?;
        let Some((first, arguments)) = words.split_first() else {
            return Ok(());
        };
        match (file_name(first), arguments) {
            ("[" | "[[" | "test", [left, operator, topic, ..])
                if left == "$1" && operator.starts_with('=') =>
            {
                self.script.topics.push(topic.clone());
            }
            ("." | "source", [path, ..]) => match self.context.read(place, &beside(&place.file, path)) {
                Ok(text) => self.run_text(&text, depth)?,
                Err(_) => self
                    .context
                    .report(place, format_args!("cannot read {path}; its settings are not imported")),
            },
            ("cd", _) => self.change_directory(arguments),
            ("pushd", _) => {
                self.directories.push(self.directory());
                self.change_directory(arguments);
            }
            ("popd", _) => {
                let previous = self.directories.pop().flatten();
                self.set_directory(previous);
            }
            ("shift", []) => {
                _ = self.variables.arguments.as_mut().map(|list| list.drain(..list.len().min(1)).count())
            }
            (name, _) if BYSTANDERS.contains(&name) => {}
            _ => self.execute(place, &words, depth)?,
        }
        Ok(())
    }

    fn execute(&mut self, place: &Place, words: &[String], depth: usize) -> Result<(), Error> {
        if let Some(block) = self.functions.get(&words[0]).cloned() {
            self.called.insert(words[0].clone());
            if self.active.insert(words[0].clone()) {
                let outer = self.variables.arguments.replace(words[1..].to_vec());
                self.run(&block, depth + 1)?;
                self.variables.arguments = outer;
                self.active.remove(&words[0]);
            }
            return Ok(());
        }
        // In a system crontab, the first word is a user name.
        let on_cron_line = self.in_cron && depth == 1;
        let wrapped = on_cron_line || WRAPPERS.contains(&file_name(&words[0]));
        for (index, word) in words.iter().enumerate().take(if wrapped { 16 } else { 1 }) {
            let arguments = &words[index + 1..];
            let is_user =
                on_cron_line && index == 0 && arguments.first().is_some_and(|next| next.ends_with("rsync"));
            if file_name(word) == "rsync" && !is_user {
                self.add_job(place, arguments);
                return Ok(());
            } else if let ("-c", [code, ..]) = (word.as_str(), arguments)
                && code.contains([' ', '/'])
            {
                return self.run_inline(place, code, depth);
            } else if word.starts_with('/')
                && let Ok(text) = self.context.read(place, word)
                && text
                    .content
                    .lines()
                    .next()
                    .is_some_and(|line| line.starts_with("#!") && line.contains("sh"))
            {
                let outer = self.variables.arguments.replace(arguments.to_vec());
                let directory = self.directory();
                self.run_text(&text, depth)?;
                self.set_directory(directory);
                self.variables.arguments = outer;
                return Ok(());
            }
        }
        if words.iter().any(|word| word.starts_with("rsync://") || file_name(word).starts_with("ftpsync")) {
            self.context.report(place, "command not imported: only plain rsync commands are converted");
        }
        Ok(())
    }

    fn add_job(&mut self, place: &Place, arguments: &[String]) {
        let host = self.variables.get("UPSTREAM").map_or_else(|| "$UPSTREAM".into(), <[String]>::concat);
        let prefix = format!("rsync://{host}/");
        let rebase = |word: &String| match (&self.script.hub, word.strip_prefix(&prefix)) {
            (Some(hub), Some(rest)) => format!("{hub}/{rest}"),
            _ => word.clone(),
        };
        let arguments: Vec<_> = arguments.iter().map(rebase).collect();
        let directory = self.directory();
        match command::parse(self.context, place, &arguments, directory.as_deref()) {
            Ok(mut job) => {
                job.settings.schedule = self.schedule;
                self.script.jobs.push(job);
            }
            Err(reason) => self.context.report(place, format_args!("rsync command not imported: {reason}")),
        }
    }
}
