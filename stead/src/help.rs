//! The top-level help: one screen of everyday commands, and all commands by topic. clap has headings for options only.

use clap::Command;
use std::collections::HashSet;
use stead_cli::{Commands, Group};
use stead_module::Registry;

/// The task, name and short description of each everyday command. With them, the help has 24 lines of 80 columns.
const EVERYDAY: [(&str, &str, &str); 20] = [
    ("Start", "up", "Start a node in this terminal"),
    ("Start", "service", "Install Stead as a service"),
    ("Start", "setup", "Choose the administrator, name, backup and alerts"),
    ("Start", "console", "Print a sign-in link for the web console"),
    ("Files", "bucket", "Create and list buckets, which hold the files"),
    ("Files", "ls", "List files"),
    ("Files", "cp", "Copy files to, from and within Stead"),
    ("Files", "rm", "Delete files"),
    ("Files", "undelete", "Bring deleted files back"),
    ("People", "user", "Invite people, and reset their passwords"),
    ("People", "share", "Share a folder with people, or by link"),
    ("Apps", "app", "Install and run apps"),
    ("Apps", "db", "Create and query databases"),
    ("Protect", "disk", "Add, replace and check disks"),
    ("Protect", "backup", "Back up and restore"),
    ("Protect", "snapshot", "Keep and restore earlier states of a bucket"),
    ("Check", "status", "Show the node's status"),
    ("Check", "doctor", "Run health checks"),
    ("Check", "logs", "Search the logs of nodes and apps"),
    ("Check", "guide", "Read the built-in guides"),
];

/// Advice for words that users mistake for another command. It follows that word's help and usage errors.
const SEE_ALSO: [(&[&str], &str); 12] = [
    (&["search"], "To search documents, use `stead find`."),
    (&["find"], "To search the tables of a database, use `stead search`."),
    (&["log"], "For the messages of nodes and apps, use `stead logs`."),
    (&["logs"], "For the record of changes, use `stead log`."),
    (&["links", "link"], "To share a file by link, use `stead share link`."),
    (&["drill"], "To test a backup, use `stead backup restore --drill`."),
    (&["export"], "To copy data out, use `stead cp`, `stead db export` or `stead dump`."),
    (&["nfs"], "To share a bucket over NFS, use `stead export`."),
    (&["upgrade", "update"], "Use `stead cluster upgrade` for Stead, and `stead app update` for apps."),
    (&["restore"], "Use `stead undelete` for deleted files, and `stead backup restore` for backups."),
    (&["passwd", "password"], "To reset a password, use `stead user reset-password`."),
    (&["install"], "Use `stead service install` for Stead, and `stead app install` for apps."),
];

/// The groups in display order, with their headings and the commands that come first. A module's other commands follow.
const GROUPS: &[(Group, &str, &[&str])] = &[
    (Group::Node, "Node", &["up", "stop", "service", "config", "module"]),
    (Group::Data, "Data", &["bucket", "ls", "cp", "cat", "rm", "undelete", "history", "why"]),
    (Group::Data, "Database", &["db", "transaction", "search", "doc", "series", "graph", "attachment"]),
    (Group::Data, "Event", &["stream", "subscription", "schema", "links", "process"]),
    (Group::Cluster, "Cluster", &["cluster", "node", "ticket", "join", "approve", "leave"]),
    (Group::Access, "Access", &["key", "console", "context"]),
    (Group::Monitoring, "Monitoring", &["status", "doctor", "log"]),
    (Group::Maintenance, "Maintenance", &["backup", "scrub", "gc", "disk", "view", "clock"]),
    (Group::Services, "Service", &["app", "vm", "job", "fn"]),
    (Group::Planning, "Planning", &["plan", "drill", "bench"]),
    (Group::Help, "Help", &["guide", "explain", "version", "completions", "man"]),
];

/// The advice for a command, or for a word that is none.
pub fn see_also(word: &str) -> Option<&'static str> {
    let (_, advice) = SEE_ALSO.iter().find(|(words, _)| words.contains(&word))?;
    Some(advice)
}

/// Adds [`see_also`] to the help of each command.
pub fn with_see_also(program: Command) -> Command {
    program.mut_subcommands(|command| match see_also(command.get_name()) {
        Some(advice) => {
            let examples = command.get_after_help().cloned().unwrap_or_default();
            command.after_help(format!("{examples}\n\n{advice}").trim_start().to_owned())
        }
        None => command,
    })
}

/// Replaces the top-level help with the everyday commands. Man pages and completions are not affected.
pub fn everyday(program: Command) -> Command {
    let (header, literal) = (*program.get_styles().get_header(), *program.get_styles().get_literal());
    let (mut list, mut previous) = (String::new(), "");
    for (task, name, about) in EVERYDAY {
        if program.find_subcommand(name).is_some() {
            let heading = if task == previous { "" } else { task };
            let gap = " ".repeat(9 - heading.len());
            list += &format!("{header}{heading}{header:#}{gap}{literal}{name:10}{literal:#}{about}\n");
            previous = task;
        }
    }
    program.help_template(format!(
        "{{usage-heading}} {{usage}}\n\n{list}\n`stead help COMMAND` explains one; `stead help --all` lists all, with options."
    ))
}

/// Replaces the top-level help with all commands and the global options.
pub fn complete(program: Command, modules: &Registry) -> Command {
    let (header, literal) = (*program.get_styles().get_header(), *program.get_styles().get_literal());
    let visible = || program.get_subcommands().filter(|command| !command.is_hide_set());
    let width = visible().map(|command| command.get_name().len()).max().unwrap_or(0);
    let group_of = |name: &str| {
        let mut declared = modules.declared::<Commands>();
        declared.find_map(|(_, commands)| commands.group_of(name))
    };
    let mut listed = HashSet::<&str>::from_iter(GROUPS.iter().flat_map(|(.., first)| first.iter().copied()));
    let mut list = String::new();
    for (group, heading, first) in GROUPS {
        let first = first.iter().filter_map(|name| program.find_subcommand(name));
        let others = visible().filter(|command| group_of(command.get_name()) == Some(*group));
        let others = others.filter(|command| listed.insert(command.get_name()));
        let line = |command: &Command| {
            let (name, about) = (command.get_name(), command.get_about().cloned().unwrap_or_default());
            format!("  {literal}{name:width$}{literal:#}  {about}\n")
        };
        let lines: String = first.chain(others).map(line).collect();
        if !lines.is_empty() {
            list += &format!("{header}{heading} commands:{header:#}\n{lines}\n");
        }
    }
    program.help_template(format!(
        "{{about}}\n\n{{usage-heading}} {{usage}}\n\n{list}{header}Options:{header:#}\n{{options}}{{after-help}}"
    ))
}
