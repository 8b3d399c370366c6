//! Commands that start, examine and keep a node.

use clap::{Args, Subcommand};
use std::net::SocketAddr;
use std::path::PathBuf;

/// In place of an address or a ticket: whichever cluster is found nearby.
pub const NEARBY: &str = "nearby";

/// `up`
#[derive(Clone, Debug, Args)]
#[command(after_help = "\
Examples:
  stead up
  stead up --data /srv/stead --listen :7300 --tls auto
  stead up --listen 127.0.0.1:0 --json     print one JSON line when ready
  stead up --listen 10.0.0.2:7300 --join            join a cluster on the LAN
  stead up --listen 10.0.0.2:7300 --join 10.0.0.1   join by a member's address
  stead up --listen 10.0.0.2:7300 --join stead1-…   join with a ticket
  stead up --from-disk /mnt/stead/a        after losing the system disk

The first start creates the data directory, the node's identity and the root
access key. Optional settings are in DIR/stead.toml. SIGTERM and Ctrl-C wait for
active requests; a second Ctrl-C stops immediately.")]
pub struct Up {
    #[command(flatten)]
    pub how: UpHow,
    /// Join a cluster by a member's address (HOST or HOST:MESH_PORT), by a ticket from `stead ticket`, or by
    /// discovery on the local network. A member must approve the printed code
    #[arg(long, value_name = "ADDRESS|TICKET", num_args = 0..=1, default_missing_value = NEARBY)]
    pub join: Option<String>,
    /// Join as a witness, which votes but stores no data
    #[arg(long, requires = "join")]
    pub witness: bool,
    /// Recover a lost data directory from this pool disk; ignored if the data directory already has a pool
    #[arg(long, value_name = "DIR", value_parser = super::absolute_path)]
    pub from_disk: Option<String>,
}

/// `join`
#[derive(Clone, Debug, Args)]
#[command(after_help = "\
Examples:
  stead join 10.0.0.1                            by a node's address
  stead join 10.0.0.1 --listen 10.0.0.2:7300     also serve remote clients
  stead join attic:7305 --listen 10.0.0.2:7300   by host name and mesh port
  stead join stead1-… --listen 10.0.0.2:7300     with a ticket
  stead join --listen 10.0.0.2:7300              find a cluster on the LAN

The node prints a code and waits until you run `stead approve CODE` on a member.
To restart it later, run `stead up` with the same --listen. Without --listen,
only the cluster port (7305) is open on all interfaces.")]
pub struct Join {
    /// A member's address (HOST or HOST:MESH_PORT) or a ticket [default: discover a cluster on the local network]
    #[arg(value_name = "ADDRESS|TICKET")]
    pub member: Option<String>,
    #[command(flatten)]
    pub how: UpHow,
    /// Join as a witness, which votes but stores no data
    #[arg(long)]
    pub witness: bool,
}

impl From<Join> for Up {
    fn from(join: Join) -> Self {
        Self {
            how: join.how,
            join: Some(join.member.unwrap_or_else(|| NEARBY.to_owned())),
            witness: join.witness,
            from_disk: None,
        }
    }
}

/// A node's listen addresses and name.
#[derive(Clone, Debug, Args)]
pub struct UpHow {
    /// S3 listen address; port 0 picks a free port [default: 127.0.0.1:7300]
    #[arg(long, value_name = "[HOST][:PORT]", value_parser = address::<7300>)]
    pub listen: Option<SocketAddr>,
    /// API listen address [default: S3 port + 1, or a free port if that is 0]
    #[arg(long, value_name = "[HOST][:PORT]", value_parser = address::<7301>)]
    pub api_listen: Option<SocketAddr>,
    /// Web console listen address [default: S3 port + 2, or a free port if that is 0]
    #[arg(long, value_name = "[HOST][:PORT]", value_parser = address::<7302>)]
    pub web_listen: Option<SocketAddr>,
    /// IPFS gateway listen address [default: S3 port + 3, or a free port if that is 0]
    #[arg(long, value_name = "[HOST][:PORT]", value_parser = address::<7303>)]
    pub ipfs_listen: Option<SocketAddr>,
    /// UDP address for cluster traffic [default: S3 port + 5, or a free port if that is 0]
    #[arg(long, value_name = "[HOST][:PORT]", value_parser = address::<7305>)]
    pub mesh_listen: Option<SocketAddr>,
    /// Relay server for nodes that cannot connect directly [default: none]
    #[arg(long, value_name = "URL")]
    pub mesh_relay: Option<String>,
    /// The node's name; later starts keep it [default: the host name]
    #[arg(long, value_name = "NAME")]
    pub name: Option<String>,
    /// Optional services to run; `stead module list` shows them
    #[arg(long, value_name = "NAME[,NAME]", value_delimiter = ',')]
    pub enable: Vec<String>,
    #[command(flatten)]
    pub tls: stead_tls::TlsArgs,
}

fn address<const DEFAULT_PORT: u16>(text: &str) -> Result<SocketAddr, String> {
    stead_module::net::listen::parse_address(text, DEFAULT_PORT)
}

/// `approve`
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  stead approve 7QXKMA
  stead approve 7QXKMA --instead-of cellar    replace the failed node cellar
  stead approve 7QXK-MA2B-CD3E --disk S4EWNX0R123456    install a new machine")]
pub struct Approve {
    /// The code that the joining node or the installer prints
    pub code: String,
    /// Name or id of an offline node to remove after the new one joins; the new node may reuse the name
    #[arg(long, value_name = "NODE")]
    pub instead_of: Option<String>,
    /// Replace the node even if data stored only there is lost
    #[arg(long, requires = "instead_of")]
    pub force: bool,
    /// Do not wait until the node has joined and caught up
    #[arg(long, conflicts_with = "instead_of")]
    pub no_wait: bool,
    #[command(flatten)]
    #[cfg(feature = "operations")]
    pub install: stead_netboot::InstallArgs,
}

/// `node`
#[derive(Debug, Subcommand)]
pub enum NodeCommand {
    /// List cluster members and pending join requests
    #[command(after_help = "Example:\n  stead node list")]
    List,
    /// Move a node's replicas and vote to other nodes
    #[command(after_help = "\
Examples:
  stead node drain shed             then `stead node remove shed`, or repair it
  stead node drain shed --undo      return it to service

After the move, the command reads the replicas on the other nodes and repairs
them. It fails if data stays unprotected. If you interrupt it, the move
continues; repeat it to verify. A drained node still serves requests.")]
    Drain {
        /// Node name, id or id prefix
        node: String,
        /// Cancel the drain and return the node to service
        #[arg(long)]
        undo: bool,
        /// Do not wait for completion, and do not verify the result
        #[arg(long, conflicts_with = "undo")]
        no_wait: bool,
        /// Drain an offline node even if data depends on it, and wait for its return
        #[arg(long, conflicts_with = "undo")]
        force: bool,
    },
    /// Update the address of a node that has moved
    #[command(after_help = "\
Examples:
  stead node address shed 192.168.5.3
  stead node address stead1-omRub2RleEBk…    use a ticket from that node

Nodes on the same network find each other automatically with multicast DNS. The
node at the new address must authenticate with the member's key.")]
    Address {
        /// Node name, id or id prefix, or a ticket from the node
        node: String,
        /// The new address: IP or IP:MESH_PORT
        #[arg(value_name = "ADDRESS")]
        addresses: Vec<String>,
    },
    /// Wake a node with Wake-on-LAN and wait until it is online
    #[command(after_help = "\
Examples:
  stead node wake shed
  stead node wake shed --no-wait

Every online node sends magic packets on each of its networks. Wake-on-LAN must
be enabled on the target machine.")]
    Wake {
        /// Node name, id or id prefix
        node: String,
        /// Do not wait for completion
        #[arg(long)]
        no_wait: bool,
    },
    /// Remove a failed or drained node from the cluster
    #[command(
        visible_alias = "rm",
        after_help = "\
Examples:
  stead node remove 3f9a1c
  stead node remove shed --force    even if data is lost

The command reads the replicas on the other nodes. It fails if the node has the
only intact replica of any data, even if it is offline. Run `stead node drain`
first."
    )]
    Remove {
        /// Node name, id or id prefix
        node: String,
        /// Remove the node even if data stored only there is lost
        #[arg(long)]
        force: bool,
    },
}

/// `cluster`
#[derive(Debug, Subcommand)]
pub enum ClusterCommand {
    /// Show the cluster's health, quorum and members
    #[command(after_help = "Examples:\n  stead cluster status\n  stead cluster status --json | jq .can_lose")]
    Status,
    /// Show the network links between members, with their state and speed
    ///
    /// Members that share two or more networks spread their traffic across them. The speed is the send rate during
    /// recent large transfers.
    #[command(
        after_help = "Examples:\n  stead cluster links\n  stead cluster links --json | jq '.[].links[].state'"
    )]
    Links,
    /// Show how many node failures the cluster can tolerate
    #[command(after_help = "Example:\n  stead cluster can-lose")]
    CanLose,
    /// Install a signed package on all nodes, one at a time
    Upgrade(stead_upgrade::cli::UpgradeArgs),
    /// Stop all nodes gracefully
    #[command(after_help = "Example:\n  stead cluster stop")]
    Stop,
    /// Recover as a single-node cluster after a permanent loss of quorum
    ///
    /// Writes that this node never received and data stored only on other nodes are lost. The command reports the
    /// end of the local log and any incomplete objects, and changes nothing without --i-have-lost-quorum. Stop the
    /// node first. Recovery takes effect at its next start.
    #[command(after_help = "\
Examples:
  stead cluster recover --dry-run               show what would be lost
  stead cluster recover --i-have-lost-quorum")]
    Recover {
        /// Confirm that the other nodes are permanently lost
        #[arg(long)]
        i_have_lost_quorum: bool,
        /// Show what would be lost without changing anything
        #[arg(long, conflicts_with = "i_have_lost_quorum")]
        dry_run: bool,
    },
}

/// Requires the form `KIND/NAME`. The node checks the kind.
fn grant(text: &str) -> Result<String, &'static str> {
    text.contains('/').then(|| text.to_owned()).ok_or("expected KIND/NAME, such as bucket/photos or db/shop")
}

/// `key`
#[derive(Debug, Subcommand)]
pub enum KeyCommand {
    /// Create an access key; its secret is shown only once
    ///
    /// Keys with the same name belong to one user and share its buckets and objects. The user `root` is the
    /// administrator. An unscoped key can access its user's resources and those shared with that user. A scope also
    /// grants the access that it specifies, except that --read-only alone grants nothing extra if the user has an
    /// unscoped key.
    #[command(after_help = "\
Examples:
  stead key create backup
  stead key create backup --tenant acme
  stead key create shop-app --grant db/shop --grant stream/orders
  stead key create viewer --read-only --bucket photos --bucket films")]
    Create {
        /// The user name
        name: String,
        /// Allow only reads
        #[arg(long)]
        read_only: bool,
        /// Limit the key to this bucket, db, stream, image, fn, model, schema, volume or lock; may be repeated
        #[arg(long, value_name = "KIND/NAME", value_parser = grant)]
        grant: Vec<String>,
        /// Like --grant, for a name that only one kind of resource has
        #[arg(long, value_name = "NAME")]
        bucket: Vec<String>,
        /// The tenant [default: your own]
        #[arg(long, value_name = "NAME")]
        tenant: Option<String>,
    },
    /// Add an access key from another server, keeping its secret
    #[cfg(feature = "storage")]
    Import(stead_import::ImportKey),
    #[cfg(not(feature = "storage"))]
    #[command(hide = true)]
    Import {
        #[arg(allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
    /// Remove all but some of a key's grants; its secret stays the same
    #[command(after_help = "Example:\n  stead key narrow SDEXAMPLE234567ABCDE db/shop")]
    Narrow {
        /// The access key, from `stead key list`
        #[arg(value_name = "ACCESS_KEY")]
        key: String,
        /// The grants to keep
        #[arg(required = true, value_name = "KIND/NAME", value_parser = grant)]
        grants: Vec<String>,
    },
    /// List access keys
    #[command(after_help = "Example:\n  stead key list")]
    List {
        /// The tenant [default: your own]
        #[arg(long, value_name = "NAME")]
        tenant: Option<String>,
    },
    /// Replace the root credential and the cluster's encryption keys, and end all sessions
    ///
    /// Run it after removing a node that you no longer trust. The cluster stays online, and existing data stays
    /// readable. Programs that use the root credential need the new one.
    #[command(after_help = "Example:\n  stead key rotate")]
    Rotate {
        /// Give up the keys that no member has any more, and all data that they seal; this cannot be undone
        #[arg(long)]
        abandon_lost_keys: bool,
    },
    /// Revoke an access key
    #[command(after_help = "Example:\n  stead key revoke STEADQ7LJ2M5K4T3XB6W")]
    Revoke {
        /// The access key id
        #[arg(id = "revoked_key", value_name = "ACCESS_KEY")]
        access_key: String,
    },
}

/// `scrub`
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  stead scrub --rate 50")]
pub struct Scrub {
    /// Maximum read rate in MiB/s [default: unlimited]
    #[arg(long, value_name = "MIB")]
    pub rate: Option<u64>,
    /// Also check the state checkpoint and the views against a replay of the log
    #[arg(long)]
    pub replay: bool,
}

/// `gc`
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  stead gc --dry-run
  stead gc --retention 7d --grace 1h
  stead gc --free-now --dry-run    show the space that history holds
  stead gc --free-now              discard history and free that space
  stead gc --bucket camera --free-now")]
pub struct Gc {
    /// Discard only this bucket's history, and no trash. Another tenant's bucket is TENANT:NAME
    #[arg(long, value_name = "NAME", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub bucket: Option<String>,
    /// Permanently discard the trash and the history of buckets and databases, and free their space on
    /// every node. Keeps S3 versions, locked objects and running uploads
    #[arg(long, conflicts_with_all = ["grace", "retention"])]
    pub free_now: bool,
    /// Show what would be freed without deleting anything
    #[arg(long)]
    pub dry_run: bool,
    /// Keep unreferenced blocks newer than this: 90m, 12h, 2d [default: gc.grace_hours]
    #[arg(long, value_name = "DURATION")]
    pub grace: Option<String>,
    /// Keep overwritten and deleted objects this long. Also purges older trash [default: gc.retention_days]
    #[arg(long, value_name = "DURATION")]
    pub retention: Option<String>,
}

/// `view`
#[derive(Debug, Subcommand)]
pub enum ViewCommand {
    /// Rebuild all views from the log and report any differences
    #[command(after_help = "Example:\n  stead view rebuild")]
    Rebuild,
}

/// `explain`
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  stead explain STEAD-0101\n  stead explain 101        the same\n  stead explain            all codes"
)]
pub struct Explain {
    /// STEAD-nnnn, or its number alone
    pub code: Option<String>,
}

/// `completions`
#[derive(Debug, Args)]
#[command(
    after_help = "Example:\n  stead completions bash > ~/.local/share/bash-completion/completions/stead"
)]
pub struct Completions {
    /// The shell to generate completions for
    pub shell: clap_complete::Shell,
}

/// `man`
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  stead man | man -l -\n  stead man --dir /usr/local/share/man/man1")]
pub struct Man {
    /// Write a page for each command into this directory
    #[arg(long, value_name = "DIR")]
    pub dir: Option<PathBuf>,
}
