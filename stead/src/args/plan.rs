//! Commands that plan a lab from its inventory file.

use clap::{Args, Subcommand, ValueEnum};
use std::path::PathBuf;

/// `plan`
#[derive(Debug, Subcommand)]
pub enum PlanCommand {
    /// Create a starter inventory from the detected hardware
    Init(PlanInit),
    /// Calculate power, cost and capacity, and check limits
    Check(PlanCheck),
    /// Analyze every single failure and recommend fixes
    Lose(PlanLose),
    /// Forecast the effect of a failure scenario
    WhatIf(PlanWhatIf),
    /// Compare two inventories
    Diff(PlanDiff),
    /// Propose hardware that meets your requirements
    Design(PlanDesign),
    /// List the machines, disks and switches in the catalogue
    Parts(PlanParts),
    /// Apply the inventory's failure domains to the running cluster
    Apply(PlanApply),
    /// Draw a rack, power or network diagram as SVG
    Draw(PlanDraw),
    /// Create a printable report: diagrams, parts, runbook, labels
    Report(PlanReport),
    /// Import an inventory from another program
    #[command(subcommand, after_help = "Example:\n  stead plan import netbox netbox.json > lab.toml")]
    Import(PlanImport),
    /// Export an inventory for another program
    #[command(subcommand, after_help = "Example:\n  stead plan export netbox lab.toml > netbox.json")]
    Export(PlanExport),
}

/// `plan init`
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  stead plan init                          write lab.toml here
  stead plan init attic.toml
  stead plan init - | less                 preview it

Detects the model, memory, cores, disks and network cards of every cluster node,
or of this machine if no node is running. The rest of the file is an example to
edit.")]
pub struct PlanInit {
    /// The file to write; - for standard output
    #[arg(value_name = "FILE", default_value = "lab.toml")]
    pub file: PathBuf,
    /// Overwrite an existing file
    #[arg(long)]
    pub force: bool,
}

/// `plan check`
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  stead plan check lab.toml
  stead plan check lab.toml --json | jq '.circuits[].continuous_w'

Exit codes: 0 within limits, 1 a limit is or may be exceeded, 2 invalid file.")]
pub struct PlanCheck {
    /// The inventory
    #[arg(value_name = "FILE", default_value = "lab.toml")]
    pub file: PathBuf,
}

/// `plan parts`
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  stead plan parts
  stead plan parts raspberry
  stead plan parts disk --json | jq '.[].source'

Use these names for `part = \"…\"` in an inventory. --json includes all
specifications and their sources.

Exit codes: 0 success, 1 no match.")]
pub struct PlanParts {
    /// Filter by name, or by kind: node, disk, switch, ups, pdu
    #[arg(value_name = "WORDS")]
    pub words: Vec<String>,
}

/// `plan apply`
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  stead plan apply lab.toml --dry-run
  stead plan apply lab.toml

Machines are matched to nodes by name. [node] settings in a node's stead.toml
override the inventory; BEFORE then always shows \"different\".

Exit codes: 0 success, 1 rejected by the cluster, 2 invalid file.")]
pub struct PlanApply {
    /// The inventory
    #[arg(value_name = "FILE", default_value = "lab.toml")]
    pub file: PathBuf,
    /// Show the failure domains without applying them
    #[arg(long)]
    pub dry_run: bool,
}

/// `plan import`
#[derive(Debug, Subcommand)]
pub enum PlanImport {
    /// Import saved NetBox REST API responses
    #[command(after_help = "\
Example:
  stead plan import netbox netbox.json > lab.toml

FILE is a JSON object that maps \"sites\", \"racks\", \"power_feeds\",
\"devices\", \"power_ports\", \"cables\" and so on to the responses of GET
/api/dcim/….")]
    Netbox(PlanFile),
}

/// `plan export`
#[derive(Debug, Subcommand)]
pub enum PlanExport {
    /// Export lists in the format of the NetBox REST API
    #[command(after_help = "Example:\n  stead plan export netbox lab.toml > netbox.json")]
    Netbox(PlanFile),
}

/// A file to read.
#[derive(Debug, Args)]
pub struct PlanFile {
    /// The file to read
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
}

/// `plan lose`
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  stead plan lose lab.toml
  stead plan lose lab.toml --double        include pairs of failures
  stead plan lose --survive node,disk,switch
  stead plan lose --json | jq '.fixes[0]'

Exit codes: 0 every single failure is tolerated, 1 at least one is not, 2
invalid file.

A single-site lab cannot survive losing its site. Use --survive to select the
failures that count: disk, node, card, cable, switch, supply, outlet, circuit,
pdu, ups, battery, power (an outage, while batteries last) and site.")]
pub struct PlanLose {
    /// The inventory
    #[arg(value_name = "FILE", default_value = "lab.toml")]
    pub file: PathBuf,
    /// Also analyze every pair of failures
    #[arg(long)]
    pub double: bool,
    /// Failure kinds that determine the exit code [default: all]
    #[arg(long, value_name = "KINDS", value_delimiter = ',')]
    pub survive: Vec<String>,
}

/// `plan what-if`
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  stead plan what-if \"unplug switch\"         in lab.toml
  stead plan what-if lab.toml \"node-2 and disk-1 of node-3 die\"
  stead plan what-if lab.toml \"power goes out at home\"
  stead plan what-if lab.toml \"pull the cable between node-1 and switch-1\"
  stead plan what-if lab.toml \"the battery of ups-1 is dead\"
  stead plan what-if --live \"switch-1 fails\"
  stead plan what-if --live lab.toml \"the breaker of kitchen trips\"

--live uses the running cluster's state: offline nodes, voters and sync status.
Failure domains come from the file, or without one from [node] in stead.toml.

Names with spaces can be quoted. The first output line shows the parsed
scenario.

Exit codes: 0 service continues, 1 service is interrupted, 2 invalid file or
scenario.")]
pub struct PlanWhatIf {
    /// An optional inventory file, followed by the failure scenario
    #[arg(value_name = "FILE WORDS", required = true, num_args = 1..)]
    pub parts: Vec<PathBuf>,
    /// Use the current state of the running cluster
    #[arg(long)]
    pub live: bool,
}

impl PlanWhatIf {
    /// The inventory, if one is named, and the words.
    pub fn parts(&self) -> (Option<&PathBuf>, Vec<String>) {
        let words = |parts: &[PathBuf]| parts.iter().map(|part| part.display().to_string()).collect();
        let is_file = |first: &PathBuf| first.extension().is_some_and(|it| it == "toml");
        match self.parts.as_slice() {
            [first, rest @ ..] if is_file(first) || !self.live && !rest.is_empty() => {
                (Some(first), words(rest))
            }
            all => (None, words(all)),
        }
    }
}

/// `plan diff`
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  stead plan diff lab.toml lab-new.toml
  git show HEAD:lab.toml | stead plan diff - lab.toml
  stead plan diff old.toml new.toml --json | jq '.failures[]'

Lists added, removed and changed items, and the effect on power, circuit load,
price, capacity and fault tolerance.

Exit codes: 0 no differences, 1 differences found, 2 invalid file.")]
pub struct PlanDiff {
    /// The old inventory; - for standard input
    #[arg(value_name = "OLD")]
    pub old: PathBuf,
    /// The new inventory
    #[arg(value_name = "NEW")]
    pub new: PathBuf,
}

/// `plan design`
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  stead plan design --usable 8TB --budget 900 --watts 60 \\
    --survive node,disk,switch
  stead plan design --usable 2TB --survive node,power --write designs

Kinds: node, disk, switch, cable, card, supply, outlet, circuit, power.

Prices are in US dollars. The search uses catalogue machines with a known price
and power draw; --parts adds your own.

Exit codes: 0 designs found, 1 none found, 2 invalid requirement.")]
pub struct PlanDesign {
    /// Usable capacity after redundancy, such as 8TB or 500GB
    #[arg(long, value_name = "SIZE")]
    pub usable: String,
    /// Maximum price in US dollars
    #[arg(long, value_name = "USD", value_parser = dollars)]
    pub budget: Option<f64>,
    /// Maximum power draw at full load
    #[arg(long, value_name = "WATTS", value_parser = watts)]
    pub watts: Option<f64>,
    /// Single failures to tolerate: node,disk,switch,circuit,power,…
    #[arg(long, value_name = "KINDS", value_delimiter = ',')]
    pub survive: Vec<String>,
    /// A file with additional [[part]] tables
    #[arg(long, value_name = "FILE")]
    pub parts: Option<PathBuf>,
    /// Write the inventory of each design into this directory
    #[arg(long, value_name = "DIR")]
    pub write: Option<PathBuf>,
    /// Overwrite existing design files
    #[arg(long, requires = "write")]
    pub force: bool,
}

fn dollars(text: &str) -> Result<f64, String> {
    let number = text.trim().trim_start_matches('$').trim_end_matches(['$', ' ']);
    let number = number.strip_suffix("USD").unwrap_or(number).trim();
    let why = |_| "expected a number of US dollars, such as 900".to_owned();
    number.parse().map_err(why)
}

fn watts(text: &str) -> Result<f64, String> {
    let (number, each) = match text.trim().strip_suffix('W') {
        Some(number) => match number.strip_suffix('k') {
            Some(number) => (number, 1e3),
            None => (number, 1.0),
        },
        None => (text.trim(), 1.0),
    };
    let why = |_| "expected a number of watts, such as 60".to_owned();
    number.trim().parse().map(|number: f64| number * each).map_err(why)
}

/// The diagram to draw.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum PlanPicture {
    /// Racks and shelves, to scale
    Rack,
    /// Power distribution from breakers to devices, in watts
    Power,
    /// Switches, machines and cables
    Network,
}

/// In which colours.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum PlanTheme {
    /// Follow the viewer's preference
    Auto,
    /// Dark on light
    Light,
    /// Light on dark
    Dark,
}

/// `plan draw`
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  stead plan draw lab.toml -o rack.svg
  stead plan draw lab.toml --rear -o rear.svg
  stead plan draw lab.toml --what power -o power.svg
  stead plan draw lab.toml --what network --theme dark > network.svg

Each circuit is marked with its own colour and letter.")]
pub struct PlanDraw {
    /// The inventory; - for standard input
    #[arg(value_name = "FILE", default_value = "lab.toml")]
    pub file: PathBuf,
    /// The diagram type
    #[arg(long, value_enum, default_value_t = PlanPicture::Rack)]
    pub what: PlanPicture,
    /// Draw the rear view, with outlets and cables
    #[arg(long)]
    pub rear: bool,
    /// The colour theme
    #[arg(long, value_enum, default_value_t = PlanTheme::Auto)]
    pub theme: PlanTheme,
    /// The output file [default: standard output]
    #[arg(short, long, value_name = "FILE")]
    pub output: Option<PathBuf>,
}

/// `plan report`
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  stead plan report lab.toml -o lab.html

Writes a self-contained HTML page without scripts. Print it from a browser, or
convert it to PDF:
  chromium --headless --print-to-pdf=lab.pdf lab.html")]
pub struct PlanReport {
    /// The inventory; - for standard input
    #[arg(value_name = "FILE", default_value = "lab.toml")]
    pub file: PathBuf,
    /// The output file [default: standard output]
    #[arg(short, long, value_name = "FILE")]
    pub output: Option<PathBuf>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn figures_may_have_their_unit_and_no_other() {
        for text in ["900", "900USD", "900 USD", "$900", "900$"] {
            assert_eq!(dollars(text), Ok(900.0), "{text}");
        }
        for text in ["60", "60W", "60 W", "0.06kW", "0.06 kW"] {
            assert_eq!(watts(text), Ok(60.0), "{text}");
        }
        assert!(dollars("900EUR").is_err() && watts("60V").is_err() && watts("W").is_err());
    }

    #[test]
    fn one_argument_is_what_fails_and_of_two_the_first_is_the_file() {
        for (live, given, file) in [
            (false, &["unplug it"][..], None),
            (false, &["attic", "unplug it"], Some("attic")),
            (false, &["lab.toml", "unplug", "it"], Some("lab.toml")),
            (true, &["unplug", "it"], None),
            (true, &["lab.toml", "unplug it"], Some("lab.toml")),
        ] {
            let asked = PlanWhatIf { parts: given.iter().map(PathBuf::from).collect(), live };
            let (found, words) = asked.parts();
            assert_eq!(found.map(PathBuf::as_path), file.map(std::path::Path::new));
            assert_eq!(words.join(" "), "unplug it");
        }
    }
}
