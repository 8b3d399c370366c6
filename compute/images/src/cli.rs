//! `stead image`.

use crate::api::TaggedImage;
use crate::client::{build, url};
use crate::collect::ImageCollection;
use clap::Subcommand;
use http::Method;
use serde_json::json;
use stead_cli::Global;
use stead_cli::client::{Needs, Url, find};
use stead_cli::output::{self, Align, Table, moment, report, size};
use stead_module::failure::{self, Failure};

#[derive(Subcommand)]
pub enum Command {
    /// Manage container images
    #[command(
        subcommand,
        after_help = "Example:\n  stead image ls\n\nNodes that run with `--enable registry` accept pushes."
    )]
    Image(Action),
}

#[derive(Subcommand)]
pub enum Action {
    /// List the tagged images
    #[command(visible_alias = "list", after_help = "Example:\n  stead image ls")]
    Ls,
    /// Delete a tag, or a manifest by digest; deployed apps keep their layers
    #[command(after_help = "Example:\n  stead image rm blog:1")]
    Rm {
        /// NAME:TAG or NAME@DIGEST
        reference: String,
    },
    /// Create an image by adding files to another one
    #[command(
        after_help = "Example:\n  stead image build blog:2 --from nginx:1 --copy public:/usr/share/nginx/html\n\n`stead job build` runs a Dockerfile."
    )]
    Build {
        /// The new image, as NAME:TAG
        tag: String,
        /// The base image, or `scratch`
        #[arg(long)]
        from: String,
        /// A file or directory below the current one, and its path in the image
        #[arg(long, required = true, value_name = "SOURCE:DESTINATION")]
        copy: Vec<String>,
    },
    /// Remove blobs that no image needs; this is safe during pushes
    #[command(after_help = "Example:\n  stead image gc --untagged")]
    Gc {
        /// Also remove images that have no tag
        #[arg(long)]
        untagged: bool,
    },
}

pub async fn run(global: &Global, Command::Image(action): Command) -> Result<u8, Failure> {
    let (client, all) = (find(global, Needs::Node).await?, Url::new("/api/v1/images"));
    match action {
        Action::Ls => report(global, client.get(all).await?, |images: Vec<TaggedImage>| {
            let mut table = Table::new(&[
                ("Image", Align::Left),
                ("Digest", Align::Left),
                ("Size", Align::Right),
                ("Pushed", Align::Left),
            ])
            .or("no images");
            for image in images {
                table.row([
                    format!("{}:{}", image.repository, image.tag),
                    format!("{:.19}", image.digest),
                    size(image.size_bytes),
                    moment(image.pushed),
                ]);
            }
            table.print();
        }),
        Action::Rm { reference } => {
            client.call(Method::DELETE, all.with("reference", &reference)).await?;
            report(global, json!({ "deleted": reference }), |_| {
                output::line(format_args!("deleted {reference}"))
            });
        }
        Action::Build { tag, from, copy } => {
            let digest = build(&client, ".".as_ref(), &from, &copy, &tag).await?;
            report(global, json!({ "image": tag, "digest": digest }), |_| {
                output::line(format_args!("built {tag} ({digest})"))
            });
        }
        Action::Gc { untagged } => report(
            global,
            client.post(url("gc").with("untagged", &untagged.to_string()), &json!({})).await?,
            |done: ImageCollection| {
                output::line(format_args!(
                    "removed {} ({}), and marked {} for a run after the grace period",
                    output::count(done.removed, "blob"),
                    size(done.removed_bytes),
                    done.condemned
                ));
            },
        ),
    }
    Ok(failure::OK)
}
