//! `stead job build`.

use clap::Args;
use std::path::{Path, PathBuf};
use stead_cli::output::{self, report};
use stead_cli::{Global, pair};
use stead_module::Failure;
use stead_workload::Build;
use stead_workload::units::{parse_bytes, parse_cores, parse_millis};

const MAX_SECRET_BYTES: usize = 256 << 10;

/// The options of a build.
#[derive(Args)]
pub struct BuildOptions {
    /// The new image, as NAME:TAG
    #[arg(required_unless_present = "assignment")]
    tag: Option<String>,
    /// The directory with the files that the Dockerfile copies
    #[arg(default_value = ".")]
    directory: PathBuf,
    /// The Dockerfile [default: DIRECTORY/Dockerfile]
    #[arg(short, long)]
    file: Option<PathBuf>,
    /// A value for an ARG instruction
    #[arg(long, value_name = "NAME=VALUE", value_parser = pair)]
    build_arg: Vec<(String, String)>,
    /// The stage to build [default: the last one]
    #[arg(long, value_name = "STAGE")]
    target: Option<String>,
    /// A label for the image
    #[arg(long, value_name = "NAME=VALUE", value_parser = pair)]
    label: Vec<(String, String)>,
    /// A text file for `RUN --mount=type=secret,id=ID`
    #[arg(long, value_name = "ID=FILE", value_parser = pair)]
    secret: Vec<(String, String)>,
    /// Build even if nothing has changed
    #[arg(long)]
    no_cache: bool,
    /// The image's architecture, such as arm64; a node must have it [default: that of the contacted node]
    #[arg(long)]
    architecture: Option<String>,
    /// The cores that the build may use [default: all but one]
    #[arg(long, value_parser = parse_cores)]
    cpus: Option<u64>,
    /// The memory that the build reserves and may use [default: half of the node's, unreserved]
    #[arg(long, value_parser = parse_bytes)]
    memory: Option<u64>,
    /// The disk space that the build may use [default: 20G, or half of the free space]
    #[arg(long, value_parser = parse_bytes)]
    disk: Option<u64>,
    /// The time that the build may take [default: 1h]
    #[arg(long, value_parser = parse_millis)]
    time_limit: Option<u64>,
    /// The file with which a node starts a build
    #[arg(long, hide = true)]
    assignment: Option<PathBuf>,
}

fn absolute(path: &Path) -> Result<String, Failure> {
    let absolute = std::path::absolute(path).map_err(|error| Failure::io(path.display(), &error))?;
    Ok(absolute.display().to_string())
}

/// Runs the command.
pub async fn run(global: &Global, options: BuildOptions) -> Result<(), Failure> {
    if let Some(file) = &options.assignment {
        return crate::runner::run(global, file).await;
    }
    let (mut build, tag) = (Build::default(), crate::image_name(&options.tag.unwrap_or_default())?);
    build.context = absolute(&options.directory)?;
    build.dockerfile = options.file.as_deref().map(absolute).transpose()?;
    build.args = options.build_arg.into_iter().collect();
    build.labels = options.label.into_iter().collect();
    (build.target, build.no_cache, build.architecture) =
        (options.target, options.no_cache, options.architecture);
    for (id, file) in options.secret {
        build.secrets.insert(id, stead_cli::read_text(file.as_ref(), MAX_SECRET_BYTES)?);
    }
    (build.limits.cpu_millis, build.limits.memory_bytes) = (options.cpus, options.memory);
    (build.limits.disk_bytes, build.limits.timeout_millis) = (options.disk, options.time_limit);
    let digest = Box::pin(crate::build(global, &build, &tag, |line| output::notice(line))).await?;
    report(global, serde_json::json!({ "image": tag, "digest": digest }), |_| {
        output::line(format_args!("built {tag} ({digest})"))
    });
    Ok(())
}
