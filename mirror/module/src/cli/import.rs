//! `stead mirror import`.

use super::inputs::{directory_entries, read_text};
use crate::errors;
use std::io::Write;
use std::path::{Path, PathBuf};
use stead_cli::{Global, output};
use stead_mirror_fleet::import::{Inventory, import};
use stead_module::failure::{Failure, OK};

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  stead mirror import micromirrors > fleet.toml
  stead mirror import host_vars --upstream rsync://hub.example.org

Reads host_vars/*.yaml and templates/update-mirror.sh. Nothing is applied.")]
pub struct Args {
    /// The Ansible repository, or its host_vars directory
    dir: PathBuf,
    /// Sync from this rsync server instead of the script's
    #[arg(long, value_name = "URL")]
    upstream: Option<String>,
    /// Create this file instead of printing
    #[arg(long, short, value_name = "FILE")]
    output: Option<PathBuf>,
}

pub fn run(global: &Global, args: Args) -> Result<u8, Failure> {
    let host_vars = Some(args.dir.join("host_vars"))
        .filter(|path| path.is_dir())
        .unwrap_or(args.dir);
    let mut inventory = Inventory {
        upstream: args.upstream,
        ..Inventory::default()
    };
    let mut skipped = Vec::new();
    for path in directory_entries(&host_vars)? {
        if path
            .extension()
            .is_some_and(|extension| extension == "yaml" || extension == "yml")
        {
            let hostname = path.file_stem().unwrap_or_default().to_string_lossy();
            if inventory
                .hosts
                .insert(hostname.to_string(), read_text(&path)?)
                .is_some()
            {
                return Err(
                    Failure::usage(format!("{hostname} has more than one YAML file")).next("merge the files")
                );
            }
        } else if path.extension().is_none_or(|extension| extension != "md") {
            skipped.push(format!("skipped {}: expected HOSTNAME.yaml", path.display()));
        }
    }
    let script = host_vars.join("../templates/update-mirror.sh");
    if script.exists() {
        inventory.script = read_text(&script)?;
    }
    let mut imported = import(&inventory).map_err(errors::fleet)?;
    imported.warnings.extend(skipped);
    if let Some(path) = &args.output {
        create(path, &imported.text)?;
    }
    if global.json {
        output::json(&imported);
        return Ok(OK);
    }
    if args.output.is_none() {
        output::document(&imported.text);
    }
    for warning in &imported.warnings {
        output::aside(format_args!("warning: {warning}"));
    }
    output::aside(format_args!(
        "Imported {} and {}.\nNext: add sizes and budgets, then run `stead mirror apply FILE`.",
        output::count(imported.nodes as u64, "node"),
        output::count(imported.projects as u64, "project"),
    ));
    Ok(OK)
}

fn create(path: &Path, text: &str) -> Result<(), Failure> {
    std::fs::File::create_new(path)
        .and_then(|mut file| file.write_all(text.as_bytes()))
        .map_err(|error| {
            Failure::io(format_args!("cannot create {}", path.display()), &error)
                .next("choose a new file in a writable directory")
        })
}
