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
  stead up --listen 127.0.0.1:0 --json     for programs: one line when ready
  stead up --listen 10.0.0.2:7300 --join            join a cluster nearby
  stead up --listen 10.0.0.2:7300 --join 10.0.0.1   join one by a node's address
  stead up --listen 10.0.0.2:7300 --join stead1-…   join one by its ticket

The first start makes everything: the directory, the node's identity, the first
access key. Settings are in DIR/stead.toml, which need not exist. SIGTERM and
Ctrl-C let running requests end (a second Ctrl-C does not).")]
pub struct Up {
    #[command(flatten)]
    pub how: UpHow,
    /// Join a cluster, once a member has approved the code shown here: by the address of a member (HOST or HOST:PORT of
    /// its mesh), by a ticket (`stead ticket` there), or the one that is found nearby
    #[arg(long, value_name = "ADDRESS|TICKET", num_args = 0..=1, default_missing_value = NEARBY)]
    pub join: Option<String>,
    /// Join as a witness: it votes, and holds no data
    #[arg(long, requires = "join")]
    pub witness: bool,
}

/// `join`
#[derive(Clone, Debug, Args)]
#[command(after_help = "\
Examples:
  stead join 10.0.0.1                            by a node's address
  stead join 10.0.0.1 --listen 10.0.0.2:7300     S3 and console for others, too
  stead join attic:7305 --listen 10.0.0.2:7300   by its name and its mesh's port
  stead join stead1-… --listen 10.0.0.2:7300     by what `stead ticket` prints
  stead join --listen 10.0.0.2:7300              a cluster nearby

This is `stead up --join` in fewer words: it starts a node here, which shows a
code and goes on when `stead approve CODE` was typed at a node of the cluster.
Once it is in, `stead up` with the same --listen starts it again. Without one,
only the other nodes reach it: at port 7305 of every address that it has.")]
pub struct Join {
    /// A member's address (HOST or HOST:PORT of its mesh) or ticket [default: a cluster that is found nearby]
    #[arg(value_name = "ADDRESS|TICKET")]
    pub member: Option<String>,
    #[command(flatten)]
    pub how: UpHow,
    /// Join as a witness: it votes, and holds no data
    #[arg(long)]
    pub witness: bool,
}

impl From<Join> for Up {
    fn from(join: Join) -> Self {
        Self {
            how: join.how,
            join: Some(join.member.unwrap_or_else(|| NEARBY.to_owned())),
            witness: join.witness,
        }
    }
}

/// Where a node listens, and what it is called.
#[derive(Clone, Debug, Args)]
pub struct UpHow {
    /// Where S3 listens; port 0 picks a free one [default: 127.0.0.1:7300]
    #[arg(long, value_name = "[HOST][:PORT]", value_parser = address::<7300>)]
    pub listen: Option<SocketAddr>,
    /// Where the API listens [default: the port after S3's; a free one where S3's is picked]
    #[arg(long, value_name = "[HOST][:PORT]", value_parser = address::<7301>)]
    pub api_listen: Option<SocketAddr>,
    /// Where the web console listens [default: two ports after S3's; a free one where S3's is picked]
    #[arg(long, value_name = "[HOST][:PORT]", value_parser = address::<7302>)]
    pub web_listen: Option<SocketAddr>,
    /// Where IPFS is answered [default: three ports after S3's; a free one where S3's is picked]
    #[arg(long, value_name = "[HOST][:PORT]", value_parser = address::<7303>)]
    pub ipfs_listen: Option<SocketAddr>,
    /// Where other nodes reach this one, by UDP [default: five ports after S3's; a free one where S3's is picked]
    #[arg(long, value_name = "[HOST][:PORT]", value_parser = address::<7305>)]
    pub mesh_listen: Option<SocketAddr>,
    /// The relay server where nodes meet that do not reach each other [default: none]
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
  stead approve 7QXKMA --instead-of cellar    where cellar is dead")]
pub struct Approve {
    /// The six letters that the waiting node shows
    pub code: String,
    /// Name or id of an offline node to remove after the new one joins; the new node may reuse the name
    #[arg(long, value_name = "NODE")]
    pub instead_of: Option<String>,
}

/// `node`
#[derive(Debug, Subcommand)]
pub enum NodeCommand {
    /// List the nodes of the cluster, and who waits to be let in
    #[command(visible_alias = "ls", after_help = "Example:\n  stead node list")]
    List,
    /// Have a node give up its copies and its vote, and wait until others hold them
    #[command(after_help = "\
Examples:
  stead node drain shed             then `stead node remove shed`, or repair it
  stead node drain shed --undo      it takes its share again

Stopped early, it goes on without the command. A drained node still answers, and
reads what others hold.")]
    Drain {
        /// Its name, its key, or the beginning of its key
        node: String,
        /// Let it take its share again
        #[arg(long)]
        undo: bool,
        /// Do not wait
        #[arg(long, conflicts_with = "undo")]
        no_wait: bool,
    },
    /// Say where a node is now that has moved and is not found by itself
    #[command(after_help = "\
Examples:
  stead node address shed 192.168.5.3
  stead node address stead1-omRub2RleEBk…    what `stead ticket` prints there

Nodes on one network find each other by themselves (multicast DNS).
Only the node with the right key is believed to be there.")]
    Address {
        /// Its name, its key, or the beginning of its key; or a ticket of it
        node: String,
        /// Where it is: IP, or IP:PORT of its mesh
        #[arg(value_name = "ADDRESS")]
        addresses: Vec<String>,
    },
    /// Switch a node's machine on from afar, and wait until it is back
    #[command(after_help = "\
Examples:
  stead node wake shed
  stead node wake shed --no-wait

Every node that answers sends magic packets (Wake-on-LAN) on each of its
networks. The machine has to be set to wake by them.")]
    Wake {
        /// Its name, its key, or the beginning of its key
        node: String,
        /// Do not wait
        #[arg(long)]
        no_wait: bool,
    },
    /// Make a node no member any more, if it is dead or others have what it holds
    #[command(
        visible_alias = "rm",
        after_help = "\
Examples:
  stead node remove 3f9a1c
  stead node remove shed --force    whatever is lost with it

While a node that runs holds what no other node holds, that is refused:
`stead node drain` has it give that up first."
    )]
    Remove {
        /// Its name, its key, or the beginning of its key
        node: String,
        /// Remove it all the same: what only this node holds is lost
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
    /// Say how many nodes may be lost now, and what bounds it
    #[command(after_help = "Example:\n  stead cluster can-lose")]
    CanLose,
    /// Stop every node of the cluster, cleanly
    #[command(after_help = "Example:\n  stead cluster stop")]
    Stop,
    /// Go on with this node alone, after the others are lost for good
    ///
    /// What the lost nodes had acknowledged and this one never saw is lost, and so is what only their disks hold. It
    /// says first up to when this node has the log and which objects are not whole here, and changes nothing without
    /// --i-have-lost-quorum. The node has to be stopped, and goes on alone when it is started again.
    #[command(after_help = "\
Examples:
  stead cluster recover --dry-run               what would be lost
  stead cluster recover --i-have-lost-quorum")]
    Recover {
        /// That the other nodes will not come back
        #[arg(long)]
        i_have_lost_quorum: bool,
        /// Only tell what would be lost
        #[arg(long, conflicts_with = "i_have_lost_quorum")]
        dry_run: bool,
    },
}

/// `key`
#[derive(Debug, Subcommand)]
pub enum KeyCommand {
    /// Make an access key; its secret is shown this once
    ///
    /// Keys of one name are one user's: they own the same buckets and objects. The user `root` is the
    /// administrator. A key without a scope may use what its user owns, and what others open to it; one with
    /// a scope may also what the scope says, unless (with --read-only alone) its user has a key without one.
    #[command(after_help = "\
Examples:
  stead key create backup
  stead key create viewer --read-only --bucket photos --bucket films")]
    Create {
        /// Who will use it
        name: String,
        /// Reading only
        #[arg(long)]
        read_only: bool,
        /// Only this bucket; may be given more than once
        #[arg(long, value_name = "BUCKET")]
        bucket: Vec<String>,
    },
    /// Add an access key from another server, keeping its secret
    Import(stead_import::ImportKey),
    /// List access keys
    #[command(visible_alias = "ls", after_help = "Example:\n  stead key list")]
    List,
    /// Make an access key useless
    #[command(after_help = "Example:\n  stead key revoke STEADQ7LJ2M5K4T3XB6W")]
    Revoke {
        /// The access key
        access_key: String,
    },
}

/// `scrub`
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  stead scrub --rate 50")]
pub struct Scrub {
    /// Read at most this many MiB a second [default: as fast as the disk]
    #[arg(long, value_name = "MIB")]
    pub rate: Option<u64>,
}

/// `gc`
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  stead gc --dry-run
  stead gc --retention 7d --grace 1h
  stead gc --free-now --dry-run    show the space that history holds
  stead gc --free-now              discard history and free that space")]
pub struct Gc {
    /// Permanently discard all deleted and overwritten objects, and free their space on every node.
    /// Keeps S3 versions, locked objects and running uploads
    #[arg(long, conflicts_with_all = ["grace", "retention"])]
    pub free_now: bool,
    /// Only tell what would be freed
    #[arg(long)]
    pub dry_run: bool,
    /// Keep what was written within this time, reached or not: 90m, 12h, 2d [default: from stead.toml]
    #[arg(long, value_name = "DURATION")]
    pub grace: Option<String>,
    /// Keep overwritten and deleted states this long [default: from stead.toml]
    #[arg(long, value_name = "DURATION")]
    pub retention: Option<String>,
}

/// `view`
#[derive(Debug, Subcommand)]
pub enum ViewCommand {
    /// Delete every view and fold it again from the log; tells whether the result is what was there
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
    /// Which shell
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
