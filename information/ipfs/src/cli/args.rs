//! `ipfs`: what is public, and CAR files.

use clap::Subcommand;

/// `ipfs`
#[derive(Debug, Subcommand)]
pub enum IpfsCommand {
    /// Publish a bucket or prefix; anyone with its CID can fetch it
    #[command(after_help = "\
Examples:
  stead ipfs publish photos
  stead ipfs publish photos/2026/")]
    Publish {
        /// BUCKET or BUCKET/PREFIX
        path: String,
    },
    /// Stop publishing a bucket or prefix
    #[command(after_help = "Example:\n  stead ipfs unpublish photos/2026/")]
    Unpublish {
        /// BUCKET or BUCKET/PREFIX, as it was published
        path: String,
    },
    /// Fetch a CID from gateways or peers, verify it and store it
    #[command(after_help = "\
Examples:
  stead ipfs pin bafybeic… --from http://127.0.0.1:8080 films/trailer.mp4
  stead ipfs pin bafybeic… --from http://a:8080 --from http://b:8080 site/
  stead ipfs pin bafybeic… --from /ip4/192.0.2.7/tcp/4001/p2p/12D3KooW… site/")]
    Pin {
        /// The CID to fetch
        cid: String,
        /// Destination: an object key for a file, or a prefix for a directory
        path: String,
        /// A trustless gateway URL, or a peer multiaddress if Bitswap is enabled; repeat to try several in order
        /// [default: ipfs.bitswap_peers]
        #[arg(long, value_name = "URL|MULTIADDR")]
        from: Vec<String>,
    },
    /// Unpin a pinned or imported DAG; its objects are kept
    #[command(after_help = "Example:\n  stead ipfs unpin bafybeic… films/trailer.mp4")]
    Unpin {
        /// The root CID
        cid: String,
        /// BUCKET/KEY, as it was stored
        path: String,
    },
    /// Export an object, published prefix or CID as a CAR file
    #[command(after_help = "\
Examples:
  stead ipfs export photos/cat.jpg cat.car
  stead ipfs export bafybeic… - | ipfs dag import")]
    Export {
        /// BUCKET/KEY, a published BUCKET/PREFIX/, or a CID
        #[arg(value_name = "PATH|CID")]
        what: String,
        /// Output file, or - for standard output
        file: std::path::PathBuf,
    },
    /// Verify and import a CAR file (version 1 or 2)
    #[command(after_help = "\
Examples:
  stead ipfs import site.car site/
  stead ipfs import --partial some.car site/")]
    Import {
        /// The CAR file
        file: std::path::PathBuf,
        /// Destination: an object key for a file, or a prefix for a directory
        path: String,
        /// Pin the available blocks of an incomplete DAG without creating objects
        #[arg(long)]
        partial: bool,
    },
    /// List publications with their root CID, IPNS name and lag
    #[command(
        visible_alias = "list",
        after_help = "Examples:\n  stead ipfs ls\n  stead ipfs ls --json | jq -r '.published[].cid'"
    )]
    Ls,
}
