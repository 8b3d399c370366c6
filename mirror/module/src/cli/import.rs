//! `stead mirror import`.

use super::inputs::{directory_entries, read_text};
use crate::errors;
use std::io::{ErrorKind, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use stead_cli::{Global, output};
use stead_mirror_fleet::import::{
    Files, Inventory, Migration, Server, Tree, import_repository, import_server,
};
use stead_module::failure::{Failure, OK};

#[derive(clap::Args)]
#[command(
    group = clap::ArgGroup::new("input").args(["dir", "nginx", "rsyncd"]).required(true).multiple(true),
    after_help = "\
Examples:
  stead mirror import --nginx /etc/nginx/nginx.conf --rsyncd /etc/rsyncd.conf \\
    --script /etc/cron.d/mirror --output fleet.toml
  stead mirror import micromirrors > fleet.toml
  stead mirror import host_vars --upstream rsync://hub.example.org

Warnings list every setting that is not converted. Nothing is run or applied."
)]
pub struct Args {
    /// The Ansible repository, or its host_vars directory
    #[arg(conflicts_with_all = ["nginx", "rsyncd", "script", "server_name"])]
    dir: Option<PathBuf>,
    /// This machine's nginx configuration
    #[arg(long, value_name = "FILE")]
    nginx: Option<String>,
    /// The nginx server to import, if there are several
    #[arg(long, value_name = "NAME", requires = "nginx")]
    server_name: Option<String>,
    /// This machine's rsync daemon configuration
    #[arg(long, value_name = "FILE")]
    rsyncd: Option<String>,
    /// A sync script or crontab (repeatable)
    #[arg(long, value_name = "FILE")]
    script: Vec<String>,
    /// Sync from this rsync server instead of the script's
    #[arg(long, value_name = "URL")]
    upstream: Option<String>,
    /// Create this file instead of printing
    #[arg(long, short, value_name = "FILE")]
    output: Option<PathBuf>,
}

/// The file system, with relative paths below a directory.
struct Disk(PathBuf);

impl Files for Disk {
    fn read(&self, path: &str) -> Result<String, String> {
        let path = self.0.join(path);
        // Scripts also name devices and pipes, which would block.
        match path.metadata() {
            Ok(metadata) if metadata.is_file() => read_text(&path).map_err(|failure| {
                let prefix = format!("cannot read {}: ", path.display());
                failure.message.trim_start_matches(&prefix).into()
            }),
            Ok(_) => Err("not a regular file".into()),
            Err(error) => Err(error.to_string()),
        }
    }

    fn entries(&self, path: &str) -> Option<Vec<String>> {
        let entries = std::fs::read_dir(self.0.join(path)).ok()?.flatten();
        let mut names: Vec<_> = entries.map(|entry| entry.file_name().to_string_lossy().into()).collect();
        names.sort();
        Some(names)
    }

    fn resolve(&self, path: &str) -> Option<String> {
        Some(self.0.join(path).canonicalize().ok()?.to_string_lossy().into())
    }

    fn check_listable(&self, path: &str) -> Result<(), String> {
        match std::fs::read_dir(self.0.join(path)) {
            Err(error) if !matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
                Err(error.to_string())
            }
            _ => Ok(()),
        }
    }

    fn is_private_directory(&self, path: &str) -> bool {
        match self.0.join(path).metadata() {
            Ok(metadata) => metadata.is_dir() && metadata.mode() & 0o005 != 0o005,
            Err(error) => error.kind() == ErrorKind::PermissionDenied,
        }
    }
}

pub fn run(global: &Global, args: Args) -> Result<u8, Failure> {
    let migration = if let Some(dir) = args.dir {
        from_inventory(dir, args.upstream)?
    } else {
        let server = Server {
            nginx: args.nginx,
            server_name: args.server_name,
            rsyncd: args.rsyncd,
            scripts: args.script,
            upstream: args.upstream,
        };
        import_server(&server, &Disk(".".into())).map_err(errors::fleet)?
    };
    let imported = &migration.imported;
    if let Some(path) = &args.output {
        create(path, &imported.text)?;
    }
    if global.json {
        output::json(&migration);
        return Ok(OK);
    }
    if args.output.is_none() {
        output::document(&imported.text);
    }
    for warning in &imported.warnings {
        output::notice(format_args!("warning: {warning}"));
    }
    let projects = output::count(imported.projects as u64, "project");
    if imported.nodes > 0 {
        output::notice(format_args!(
            "Imported {} and {projects}.\nNext: add sizes and budgets, then run `stead mirror apply FILE`.",
            output::count(imported.nodes as u64, "node"),
        ));
        return Ok(OK);
    }
    output::notice(format_args!(
        "Imported {projects}.\nNext: stop the old sync jobs, and adopt the trees into the edge's data directory:"
    ));
    for tree in migration.trees.iter().filter(|tree| Path::new(&tree.directory).is_dir()) {
        output::notice(adopt_command(tree));
    }
    output::notice("docs/how-to/mirror-migration.md describes each step.");
    Ok(OK)
}

/// The command is commented out if it could publish private files.
fn adopt_command(tree: &Tree) -> String {
    let directory = shlex::try_quote(&tree.directory).unwrap_or_default();
    let command = format!("stead mirror adopt {} {directory} --data \"$EDGE_DATA\"", tree.project);
    let mut lines = Vec::new();
    if !tree.private.is_empty() {
        lines.push(format!("Move {} out of the tree first:", tree.private.join(", ")));
    }
    if !tree.restrictions.is_empty() {
        let rules = tree.restrictions.join(", ");
        lines.push(format!(
            "{rules} may restrict {directory}. Remove the project from the file unless it is public:"
        ));
    }
    let prefix = if lines.is_empty() { "  " } else { "  # " };
    lines.push(command);
    let lines: Vec<_> = lines.iter().map(|line| format!("{prefix}{line}")).collect();
    lines.join("\n")
}

fn from_inventory(dir: PathBuf, upstream: Option<String>) -> Result<Migration, Failure> {
    let host_vars = Some(dir.join("host_vars")).filter(|path| path.is_dir()).unwrap_or(dir);
    let mut inventory = Inventory { upstream, ..Inventory::default() };
    let mut skipped = Vec::new();
    for path in directory_entries(&host_vars)? {
        let extension = path.extension().unwrap_or_default();
        if extension == "yaml" || extension == "yml" {
            let hostname = path.file_stem().unwrap_or_default().to_string_lossy();
            if inventory.hosts.insert(hostname.to_string(), read_text(&path)?).is_some() {
                let message = format!("{hostname} has more than one YAML file");
                return Err(Failure::usage(message).next("merge the files"));
            }
        } else if extension != "md" {
            skipped.push(path);
        }
    }
    let root = host_vars.join("..");
    let scripts = ["templates/update-mirror.sh", "templates/update-mirror.sh.j2"];
    if let Some(script) = scripts.iter().map(|path| root.join(path)).find(|path| path.exists()) {
        inventory.script = read_text(&script)?;
    }
    let mut migration = import_repository(&inventory, &Disk(root)).map_err(errors::fleet)?;
    for path in skipped {
        migration.report(&path.to_string_lossy(), "skipped: expected HOSTNAME.yaml");
    }
    Ok(migration)
}

fn create(path: &Path, text: &str) -> Result<(), Failure> {
    std::fs::File::create_new(path).and_then(|mut file| file.write_all(text.as_bytes())).map_err(|error| {
        Failure::io(format_args!("cannot create {}", path.display()), &error)
            .next("choose a new file in a writable directory")
    })
}
