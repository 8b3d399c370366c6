//! Groups the top-level help by topic. clap has headings for options only.

use clap::Command;
use stead_cli::{Commands, Group};
use stead_module::Registry;

/// The groups in display order, with their headings and core commands.
const GROUPS: &[(Group, &str, &[&str])] = &[
    (
        Group::Node,
        "Node",
        &["up", "stop", "service", "config", "module"],
    ),
    (
        Group::Data,
        "Data",
        &["bucket", "ls", "cp", "cat", "rm", "undelete", "history", "why"],
    ),
    (
        Group::Cluster,
        "Cluster",
        &["cluster", "node", "ticket", "join", "approve", "leave"],
    ),
    (Group::Access, "Access", &["key", "console", "context"]),
    (Group::Monitoring, "Monitoring", &["status", "doctor", "log"]),
    (
        Group::Maintenance,
        "Maintenance",
        &["backup", "scrub", "gc", "disk", "view", "clock"],
    ),
    (Group::Services, "Module", &[]),
    (Group::Planning, "Planning", &["plan", "drill", "bench"]),
    (
        Group::Help,
        "Help",
        &["guide", "explain", "version", "completions", "man"],
    ),
];

/// Replaces the flat command list. Man pages and completions are not affected.
pub fn grouped(program: Command, modules: &Registry) -> Command {
    let (header, literal) = (
        *program.get_styles().get_header(),
        *program.get_styles().get_literal(),
    );
    let visible = || program.get_subcommands().filter(|command| !command.is_hide_set());
    let width = visible()
        .map(|command| command.get_name().len())
        .max()
        .unwrap_or(0);
    let modules: Vec<&Commands> = modules.declared().map(|(_, commands)| commands).collect();
    let declared: Vec<_> = visible()
        .filter_map(|command| {
            Some((
                modules
                    .iter()
                    .find_map(|module| module.group_of(command.get_name()))?,
                command,
            ))
        })
        .collect();
    let mut list = String::new();
    for (group, heading, core) in GROUPS {
        let core = core.iter().filter_map(|name| program.find_subcommand(name));
        let declared = declared
            .iter()
            .filter(|(own, _)| own == group)
            .map(|(_, command)| *command);
        list += &format!("{header}{heading} commands:{header:#}\n");
        for command in core.chain(declared) {
            let (name, about) = (
                command.get_name(),
                command.get_about().cloned().unwrap_or_default(),
            );
            list += &format!("  {literal}{name:width$}{literal:#}  {about}\n");
        }
        list.push('\n');
    }
    program.help_template(format!(
        "{{about}}\n\n{{usage-heading}} {{usage}}\n\n{list}{header}Options:{header:#}\n{{options}}{{after-help}}"
    ))
}
