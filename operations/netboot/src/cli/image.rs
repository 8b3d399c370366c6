//! `stead netboot image`.

use super::{status, url};
use crate::FAILED;
use crate::image::Image;
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use http::Method;
use serde_json::json;
use sha2::{Digest, Sha256};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use stead_cli::client::{Client, request, streamed};
use stead_cli::{Global, output, progress};
use stead_debian::{Base, at};
use stead_module::Failure;
use stead_runtime::blocking;
use tokio_util::io::ReaderStream;

const CHUNK_BYTES: usize = 1 << 20;
const MAX_KEY_FILE_BYTES: u64 = 1 << 20;

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  stead netboot image --ssh-key ~/.ssh/id_ed25519.pub
  stead netboot image --usb stick.img      also write it as a USB image
  stead netboot image --usb stick.img --first-node
  stead netboot image --remove             free its space

The image boots on x86-64 with BIOS or UEFI, from a stick also with Secure Boot.
It contains no secrets. The build needs 4 GB of free space and these Debian
packages: mmdebstrap, fakeroot, fdisk, e2fsprogs, mtools, squashfs-tools and
cpio. Users other than root need uidmap.")]
pub struct Args {
    /// Also write a raw disk image for a USB stick; it reports to the node that this command reaches
    #[arg(long, value_name = "FILE")]
    usb: Option<PathBuf>,
    /// Write only a stick that installs the first node of a new cluster; this needs no running node
    #[arg(long, requires = "usb")]
    pub first_node: bool,
    /// Allow SSH as root with these public keys
    #[arg(long, value_name = "FILE")]
    ssh_key: Option<PathBuf>,
    /// Trust this armored OpenPGP key for `stead cluster upgrade`
    #[arg(long, value_name = "FILE")]
    upgrade_key: Option<PathBuf>,
    /// The release channel of the installed nodes, such as https://example.org/stead/stable.json
    #[arg(long, value_name = "URL", requires = "upgrade_key", value_parser = parse_channel)]
    channel: Option<String>,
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
    /// Remove the image from the cluster instead
    #[arg(long, conflicts_with_all = ["usb", "ssh_key", "upgrade_key", "binary", "sources", "include"])]
    remove: bool,
}

fn parse_channel(text: &str) -> Result<String, String> {
    stead_release::channel_url(text).map(String::from)
}

fn failed(error: io::Error) -> Failure {
    Failure::new(FAILED, format!("cannot build the image: {error}")).next("see `stead netboot image --help`")
}

fn read_keys(path: &Path) -> io::Result<String> {
    let mut bytes = Vec::new();
    let read =
        std::fs::File::open(path).and_then(|file| file.take(MAX_KEY_FILE_BYTES).read_to_end(&mut bytes));
    read.and_then(|_| stead_module::encoding::utf8(bytes)).map_err(at(path))
}

/// The member that installers report to.
async fn server(client: &Client) -> Result<String, Failure> {
    status(client).await?.server.ok_or_else(|| {
        Failure::new(FAILED, "other machines cannot reach this node, because it listens only on loopback")
            .next("restart it with `--listen ADDRESS`, using its IPv4 address on the LAN")
    })
}

/// Without a client, it writes a stick for a first node.
pub async fn run(global: &Global, client: Option<&Client>, args: Args) -> Result<(), Failure> {
    if let Some(client) = client.filter(|_| args.remove) {
        client.call(Method::DELETE, url().segment("image")).await?;
        output::report(global, json!({ "removed": true }), |_| output::line("Removed the image."));
        return Ok(());
    }
    let server = match client {
        Some(client) => Some(server(client).await?),
        None => None,
    };
    let cache = args.cache.or_else(|| Some(std::env::home_dir()?.join(".cache/stead")));
    let cache = cache.ok_or_else(|| Failure::usage("there is no home directory").next("add --cache DIR"))?;
    let binary = args.binary.map_or_else(std::env::current_exe, Ok).map_err(failed)?;
    let keys = args.ssh_key.as_deref().map(read_keys).transpose().map_err(failed)?;
    let image = Image::prepare(&binary, keys.as_deref(), args.usb.as_deref(), &cache).map_err(failed)?;
    if let Some(file) = &args.upgrade_key {
        read_keys(file).and_then(|keys| image.trust(&keys)).map_err(failed)?;
    }
    if let Some(channel) = &args.channel {
        image.follow(channel).map_err(failed)?;
    }

    let spinner = progress::spinner("Building", global.json);
    progress::message(&spinner, "the base system (a few minutes, unless it is cached)");
    let base = Base { suite: args.suite, sources: args.sources, packages: args.include };
    let base = blocking(move || Image::base(base, &cache)).await.map_err(failed)?;
    progress::message(&spinner, "the installer");
    let (files, _work) = blocking(move || (image.assemble(&base, server.as_deref()), image)).await;
    let files = files.map_err(failed)?;
    let mut bytes = None;
    if let Some(client) = client {
        progress::message(&spinner, "and storing the image");
        bytes = Some(upload(client, files).await?);
    }
    spinner.finish_and_clear();

    output::report(global, json!({ "bytes": bytes, "usb": args.usb }), |_| {
        if let Some(bytes) = bytes {
            output::line(format_args!("Stored the installer ({}).", output::size(bytes)));
        }
        if let Some(usb) = &args.usb {
            output::line(format_args!("Wrote {}. Copy it to a stick with dd.", usb.display()));
        }
        if keys.is_none() && !args.first_node {
            output::notice(
                "The image has no SSH key, so nobody can log in to the machines that it installs.",
            );
        }
    });
    Ok(())
}

/// Returns the total size.
async fn upload(client: &Client, paths: [PathBuf; 4]) -> Result<u64, Failure> {
    let read = |path: PathBuf| {
        let file = std::fs::File::open(path).map(tokio::fs::File::from_std);
        file.map(|file| ReaderStream::with_capacity(file, CHUNK_BYTES))
    };
    let (mut digest, mut sizes, mut files) = (Sha256::new(), Vec::new(), Vec::new());
    for path in paths {
        let add = |size: u64, chunk: Bytes| {
            digest.update(&chunk);
            std::future::ready(Ok(size + chunk.len() as u64))
        };
        sizes.push(read(path.clone()).map_err(failed)?.try_fold(0, add).await.map_err(failed)?);
        files.push(read(path).map_err(failed)?);
    }
    let route = url()
        .segment("image")
        .with("sizes", &Vec::from_iter(sizes.iter().map(u64::to_string)).join(","))
        .with("sha256", &hex::encode(digest.finalize()));
    client.send(request(Method::PUT, route, streamed(stream::iter(files).flatten()))?).await?;
    Ok(sizes.iter().sum())
}
