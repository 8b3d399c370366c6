//! `stead mirror adopt`.

use crate::directory;
use std::path::{Path, PathBuf};
use stead_cli::client::given_directory;
use stead_cli::{Global, output, progress};
use stead_module::failure::{Failure, OK};

/// More skipped paths appear only in `--json`.
const MAX_SHOWN: usize = 20;

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  stead mirror adopt debian /srv/www/debian --data /srv/mirror

Run it on the machine that has the tree, as the user that runs Stead. --data is
the data directory of a node or an edge. A missing one becomes an edge's.
The files are hard-linked, so both must be on one file system. The original
stays in place. The node verifies and publishes the tree once the project is
assigned to it, and its next sync downloads only the difference.")]
pub struct Args {
    /// The project's name in the fleet file
    project: String,
    /// The existing tree
    directory: PathBuf,
}

pub async fn run(global: &Global, Args { project, directory }: Args) -> Result<u8, Failure> {
    stead_mirror_fleet::check_name(&project)
        .map_err(|error| Failure::usage(format!("invalid project name: {error}")))?;
    let no_directory =
        || Failure::usage("adopt needs the data directory of a node or an edge").next("add --data DIR");
    let root = mirror_directory(&given_directory(global)?.ok_or_else(no_directory)?)?;
    let spinner = progress::spinner("Linking files", global.json);
    let (target, name, tree) = (root.clone(), project.clone(), directory.clone());
    let adopted = stead_runtime::blocking(move || stead_mirror_sync::adopt(&target, &name, &tree)).await;
    spinner.finish_and_clear();
    let adopted =
        adopted.map_err(|error| Failure::io(format_args!("cannot adopt {}", directory.display()), &error))?;
    if global.json {
        output::json(&adopted);
        return Ok(OK);
    }
    for (path, reason) in adopted.skipped.iter().take(MAX_SHOWN) {
        output::notice(format_args!("warning: not serving {}: {reason}", output::escape_line(path)));
    }
    if let Some(more @ 1..) = adopted.skipped.len().checked_sub(MAX_SHOWN) {
        output::notice(format_args!("warning: skipped {more} more; --json lists them"));
    }
    let (files, size) = (output::count(adopted.files, "file"), output::size(adopted.bytes));
    output::line(format_args!(
        "Adopted {files}, {size}, into {}.\nThe node publishes them once {project} is assigned to it.",
        root.display()
    ));
    Ok(OK)
}

/// An edge keeps its trees in its data directory, and a node in `mirror.directory`.
fn mirror_directory(data: &Path) -> Result<PathBuf, Failure> {
    let settings = data.join("stead.toml");
    if !settings.exists() && !data.join("format").exists() {
        return Ok(data.into());
    }
    let text = if settings.exists() { super::read_file(&settings)? } else { String::new() };
    let table: toml::Table = toml::from_str(stead_text::strip_bom(&text))
        .map_err(|error| Failure::usage(format!("{}: {}", settings.display(), error.message())))?;
    let setting = table.get("mirror").and_then(|mirror| mirror.get("directory")?.as_str());
    Ok(data.join(setting.unwrap_or(directory::DEFAULT)))
}
