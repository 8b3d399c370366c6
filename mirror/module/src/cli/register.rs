//! `stead mirror register`.

use super::inputs::{hosted, read_text};
use crate::errors;
use serde::Serialize;
use std::io::{self, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use stead_cli::{Global, output, progress};
use stead_mirror_fleet::register::{self, DEFAULT_TEMPLATE, FedoraSite, Mirror};
use stead_module::failure::{Failure, OK};

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  stead mirror register almalinux --output mirrors/mirrors.d
  stead mirror register epel --format fedora --password-file secret -o checkin
  stead mirror register gimp --template request.md

Generates one document for each node that hosts the project. Nothing is sent.")]
pub struct Args {
    /// The project
    project: String,
    /// [default: almalinux for that project, otherwise text]
    #[arg(long, conflicts_with = "template")]
    format: Option<Format>,
    /// A template with fields such as {{hostname}} and {{https}}
    #[arg(long, value_name = "FILE")]
    template: Option<PathBuf>,
    /// Only this node (repeatable)
    #[arg(long = "node", value_name = "NAME")]
    nodes: Vec<String>,
    /// Write one file per node to this directory instead of printing
    #[arg(long, short, value_name = "DIR", required_if_eq("format", "fedora"))]
    output: Option<PathBuf>,
    /// Use this fleet file instead of the nodes' reports
    #[arg(long, short)]
    file: Option<PathBuf>,
    /// Fedora: the file that contains the MirrorManager site password
    #[arg(long, value_name = "FILE", required_if_eq("format", "fedora"), requires = "format")]
    password_file: Option<PathBuf>,
    /// Fedora: the site name [default: the fleet's name]
    #[arg(long, requires = "password_file")]
    site: Option<String>,
    /// Fedora: the category, unless the project is fedora or epel
    #[arg(long, requires = "password_file")]
    category: Option<String>,
    /// Fedora: list this local copy instead of each node's rsync module
    #[arg(long, value_name = "DIR", requires = "password_file")]
    tree: Option<PathBuf>,
}

#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Format {
    Almalinux,
    Fedora,
    Text,
}

#[derive(Serialize)]
struct Document<'a> {
    node: &'a str,
    file: PathBuf,
    /// Omitted once it is written, because a check-in contains the password.
    #[serde(skip_serializing_if = "String::is_empty")]
    text: String,
}

pub async fn run(global: &Global, args: Args) -> Result<u8, Failure> {
    let (fleet, hosted) = hosted(global, args.file.as_deref()).await?;
    let is_almalinux = args.project == "almalinux" && args.template.is_none();
    let format = args.format.unwrap_or(if is_almalinux { Format::Almalinux } else { Format::Text });
    let mirrors =
        select(register::mirrors(&fleet, &hosted, &args.project).map_err(errors::fleet)?, &args, format)?;
    let template = args.template.as_deref().map(read_text).transpose()?;
    let password = args.password_file.as_deref().map(read_text).transpose()?.unwrap_or_default();

    let mut documents = Vec::new();
    for mirror in &mirrors {
        let (text, extension) = match format {
            Format::Almalinux => (mirror.almalinux(), "yml"),
            Format::Fedora => {
                let site = fedora_site(&args, fleet.site.name.as_deref(), password.trim())?;
                (mirror.fedora(&site, &directories(global, &args, mirror).await?), "xml")
            }
            Format::Text => (
                mirror.render(template.as_deref().unwrap_or(DEFAULT_TEMPLATE)),
                args.template.as_ref().and_then(|path| path.extension()?.to_str()).unwrap_or("txt"),
            ),
        };
        let hostname = &mirror.node.hostname;
        let shared = fleet.nodes.values().filter(|node| node.hostname == *hostname).count() > 1;
        let file = format!("{}.{extension}", if shared { mirror.name } else { hostname }).into();
        documents.push(Document { node: mirror.name, file, text: text.map_err(errors::fleet)? });
    }
    if let Some(dir) = &args.output {
        for Document { file, text, .. } in &mut documents {
            *file = dir.join(&file);
            std::fs::create_dir_all(dir)
                .and_then(|()| write(file, &std::mem::take(text), format == Format::Fedora))
                .map_err(|error| Failure::io(format_args!("cannot write {}", file.display()), &error))?;
        }
    }
    if global.json {
        output::json(&serde_json::json!({ "documents": documents }));
    } else if args.output.is_some() {
        documents.iter().for_each(|document| output::line(format_args!("Wrote {}", document.file.display())));
    } else {
        output::document(&Vec::from_iter(documents.into_iter().map(|document| document.text)).join("\n"));
    }
    Ok(OK)
}

fn failure(message: String, next: &str) -> Failure {
    Failure::from(errors::fleet(register::error(message))).next(next)
}

fn select<'a>(mut mirrors: Vec<Mirror<'a>>, args: &Args, format: Format) -> Result<Vec<Mirror<'a>>, Failure> {
    const NEXT: &str =
        "check `stead mirror status`, or pass --file to register nodes before their first sync";
    if let Some(name) = args.nodes.iter().find(|name| mirrors.iter().all(|mirror| mirror.name != *name)) {
        return Err(failure(format!("no node named {name:?} hosts {}", args.project), NEXT));
    }
    mirrors.retain(|mirror| args.nodes.is_empty() || args.nodes.iter().any(|name| name == mirror.name));
    for partial in
        mirrors.extract_if(.., |mirror| format == Format::Almalinux && !mirror.selection.is_whole())
    {
        output::notice(format_args!(
            "warning: skipped {}: this format cannot describe a partial copy",
            partial.name
        ));
    }
    if mirrors.is_empty() {
        return Err(failure(format!("no node in the fleet file hosts {}", args.project), NEXT));
    }
    Ok(mirrors)
}

fn fedora_site<'a>(
    args: &'a Args,
    fleet_name: Option<&'a str>,
    password: &'a str,
) -> Result<FedoraSite<'a>, Failure> {
    let category = match (args.category.as_deref(), args.project.as_str()) {
        (Some(category), _) => category,
        (None, "fedora") => "Fedora Linux",
        (None, "epel") => "Fedora EPEL",
        _ => {
            return Err(Failure::usage("this project needs --category, for example \"Fedora EPEL\""));
        }
    };
    if password.is_empty() {
        return Err(Failure::usage("the password file is empty"));
    }
    let name = args
        .site
        .as_deref()
        .or(fleet_name)
        .ok_or_else(|| Failure::usage("a check-in needs --site, or `name` in the [fleet] table"))?;
    Ok(FedoraSite { name, password, category })
}

/// Lists the directories of a node's copy.
async fn directories(global: &Global, args: &Args, mirror: &Mirror<'_>) -> Result<Vec<String>, Failure> {
    let failed = |cause: &str| {
        failure(
            format!("cannot list node {}: {cause}", mirror.name),
            "check that rsync is installed and reaches the node, or pass --tree",
        )
    };
    let source = match &args.tree {
        // The leading `./` keeps rsync from reading the path as an option or a remote host.
        Some(tree) => Path::new(".").join(tree).join(""),
        None => format!(
            "{}/{}/",
            mirror.node.rsync_url().ok_or_else(|| failed("its rsync_port is 0"))?,
            args.project
        )
        .into(),
    };
    let mut rsync = std::process::Command::new("rsync");
    rsync.args([
        "--list-only",
        "--recursive",
        "--no-motd",
        "--8-bit-output",
        "--timeout=120",
        "--include=*/",
        "--exclude=*",
    ]);
    rsync.args(args.tree.is_none().then_some("--contimeout=30")).arg(source);
    let spinner = progress::spinner(&format!("Listing {}", mirror.name), global.json);
    let listing = stead_runtime::blocking(move || rsync.output()).await;
    spinner.finish_and_clear();
    let listing = listing.map_err(|error| failed(&format!("rsync: {error}")))?;
    if !listing.status.success() {
        return Err(failed(String::from_utf8_lossy(&listing.stderr).trim()));
    }
    // Each line is `MODE SIZE DATE HH:MM:SS PATH`.
    let text = String::from_utf8_lossy(&listing.stdout);
    let paths =
        text.lines().filter_map(|line| Some(line.strip_prefix('d')?.split_once(':')?.1.split_once(' ')?.1));
    Ok(paths.filter(|path| *path != ".").map(String::from).collect())
}

fn write(path: &Path, text: &str, secret: bool) -> io::Result<()> {
    let mode = if secret { 0o600 } else { 0o666 };
    let mut file = std::fs::File::options().write(true).create(true).truncate(true).mode(mode).open(path)?;
    if secret {
        // The file may have existed with another mode.
        file.set_permissions(std::fs::Permissions::from_mode(mode))?;
    }
    file.write_all(text.as_bytes())
}
