//! `stead mirror image`.

use super::{load_fleet, read_file, url};
use crate::{errors, wire};
use std::path::PathBuf;
use std::time::Duration;
use stead_cli::client::{Needs, find};
use stead_cli::{Global, output, progress};
use stead_mirror_appliance::IMAGE_FAILED;
use stead_mirror_appliance::image::{Appliance, Base, Image};
use stead_mirror_fleet::Fleet;
use stead_module::failure::{Failure, OK};
use stead_runtime::blocking;

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  stead mirror image ams
  stead mirror image ams --ssh-key ~/.ssh/id_ed25519.pub --output /tmp/ams.img

The image boots on x86-64 with BIOS or UEFI. It contains the node's addresses
and a new enrolment token, which replaces the node's unused token.

The build needs 5 GB of free space and these Debian packages: mmdebstrap,
fakeroot, fdisk, e2fsprogs and mtools. Users other than root also need uidmap.")]
pub struct Args {
    /// The node's name in the fleet file
    node: String,
    /// The raw disk image to create [default: NODE.img]
    #[arg(long, short, value_name = "FILE")]
    output: Option<PathBuf>,
    /// Allow SSH as root with these public keys
    #[arg(long, value_name = "FILE")]
    ssh_key: Option<PathBuf>,
    /// Require upgrades to be signed with this armored OpenPGP key
    #[arg(long, value_name = "FILE")]
    upgrade_key: Option<PathBuf>,
    /// How long the token is valid, at most 365d [default: 30d]
    #[arg(long, value_name = "DURATION", value_parser = stead_units::parse_duration_with_months)]
    expires: Option<Duration>,
    /// The stead executable to install [default: this one]
    #[arg(long, value_name = "FILE")]
    binary: Option<PathBuf>,
    /// The Debian release [default: this host's]
    #[arg(long, requires = "sources")]
    suite: Option<String>,
    /// A file with apt sources [default: this host's Debian sources]
    #[arg(long, value_name = "FILE")]
    sources: Vec<PathBuf>,
    /// Install an additional package, such as firmware
    #[arg(long, value_name = "PACKAGE")]
    include: Vec<String>,
    /// Where to keep the base system [default: ~/.cache/stead]
    #[arg(long, value_name = "DIR")]
    cache: Option<PathBuf>,
}

pub async fn run(global: &Global, args: Args) -> Result<u8, Failure> {
    let failed = |error| errors::failure(&IMAGE_FAILED, format!("cannot build the image: {error}"));
    let (name, (text, _)) = (args.node, load_fleet(global, None).await?);
    let (mut fleet, mut options) = Fleet::parse(&text).map_err(errors::fleet)?;
    let options = options.nodes.remove(&name).unwrap_or_default();
    let unknown = || errors::failure(&errors::NOT_FOUND, format!("the fleet has no node named {name:?}"));
    let appliance = Appliance {
        name: name.clone(),
        node: fleet.nodes.remove(&name).ok_or_else(unknown)?,
        binary: args.binary.map_or_else(std::env::current_exe, Ok).map_err(failed)?,
        ssh_keys: args.ssh_key.as_deref().map(read_file).transpose()?,
        upgrade_keys: args.upgrade_key.as_deref().map(read_file).transpose()?,
    };
    let output = args.output.unwrap_or_else(|| format!("{name}.img").into());
    let image = Image::prepare(&appliance, &options, &output).map_err(failed)?;
    let cache = args.cache.or_else(|| Some(std::env::home_dir()?.join(".cache/stead")));
    let cache = cache.ok_or_else(|| Failure::usage("there is no home directory").next("add --cache DIR"))?;

    let spinner = progress::spinner("Building", global.json);
    progress::message(&spinner, "the base system (a few minutes, unless it is cached)");
    let base = Base { suite: args.suite, sources: args.sources, packages: args.include };
    let base = blocking(move || base.build(&cache)).await.map_err(failed)?;
    progress::message(&spinner, "the disk image");
    let request = wire::NewToken { ttl_secs: args.expires.map(|ttl| ttl.as_secs()) };
    let route = url("nodes").segment(&name).segment("token");
    let wire::Token { token, url } = find(global, Needs::Node).await?.post(route, &request).await?;
    let path = blocking(move || image.assemble(&base, &token)).await.map_err(failed)?;
    spinner.finish_and_clear();

    if ["://127.", "://[::1]", "://localhost"].iter().any(|host| url.contains(host)) {
        output::notice(format_args!(
            "warning: an appliance cannot reach {url}; set `url` under [fleet] and build the image again"
        ));
    }
    let network = &appliance.node.network;
    if !network.addresses.is_empty() && network.dns.is_empty() {
        output::notice("warning: the node has no network.dns, so it cannot resolve host names");
    }
    let path = path.to_string_lossy();
    match global.json {
        true => output::json(&serde_json::json!({ "node": name, "image": path, "url": url })),
        false => {
            output::line(format_args!("Wrote {path}. It enrols at {url} when it boots."));
            output::line("Keep the image private until then, because it contains the token.");
        }
    }
    Ok(OK)
}
