//! Commands on buckets and objects.

use clap::{Args, Subcommand};

/// `--at`
#[derive(Clone, Debug, Default, Args)]
pub struct AtArg {
    /// Read as of a time (2026-11-20, '2026-11-20 09:00', RFC 3339), an age (90m, 3h, 2d) or a log position (1234)
    #[arg(long, value_name = "TIME|POSITION")]
    pub at: Option<String>,
}

/// `--version`
#[derive(Clone, Debug, Default, Args)]
pub struct VersionArg {
    /// A version id from `ls --versions` or `history`
    #[arg(long, value_name = "VERSION", conflicts_with = "at")]
    pub version: Option<String>,
}

/// A number of copies, or as many as is usual.
#[derive(Clone, Copy, Debug)]
pub struct CopiesArg(pub Option<u8>);

impl std::str::FromStr for CopiesArg {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text == "usual" {
            return Ok(Self(None));
        }
        let copies = text.parse().ok().filter(|copies| (1..=5).contains(copies));
        copies
            .map(|copies| Self(Some(copies)))
            .ok_or_else(|| "expected 1 to 5, or `usual` for the default".into())
    }
}

/// `bucket`
#[derive(Debug, Subcommand)]
pub enum BucketCommand {
    /// Create a bucket
    #[command(after_help = "Example:\n  stead bucket create photos")]
    Create {
        /// 3 to 63 lower-case letters, digits, dots and hyphens
        name: String,
        /// Enable versioning
        #[arg(long)]
        versioned: bool,
    },
    /// List buckets
    #[command(after_help = "Example:\n  stead bucket list --json")]
    List,
    /// Set a bucket's redundancy, write quorum, store, type or history
    #[command(after_help = "\
Examples:
  stead bucket set photos --copies 5
  stead bucket set cache --copies 1
  stead bucket set photos --copies usual     the default: up to 3 replicas
  stead bucket set films --erasure 4+2       4 data and 2 parity shards
  stead bucket set films --writes local      do not wait for other sites
  stead bucket set films --store main        move it to an external store
  stead bucket set bills --schema billing:Invoice
  stead bucket set camera --history 2d --history-size 10GiB

Erasure coding requires one node per shard. 4+2 uses 1.5 times the size of the
data and survives the loss of any two nodes. Existing objects are converted in
the background.")]
    #[command(group = clap::ArgGroup::new("how").args(["copies", "erasure", "writes", "store", "schema", "history", "history_size"]).required(true).multiple(true))]
    Set {
        /// The bucket
        name: String,
        /// Replica count: 1 to 5, or `usual` for the default; applied in the background
        #[arg(long, value_name = "N")]
        copies: Option<CopiesArg>,
        /// Use erasure coding with 2 to 12 data shards and 1 to 4 parity shards
        #[arg(long, value_name = "K+M", conflicts_with = "copies")]
        erasure: Option<String>,
        /// Write quorum: a `majority` of replicas, two nodes at the `local` site, or replicas `across-sites`
        #[arg(long, value_name = "QUORUM", value_parser = ["majority", "local", "across-sites"])]
        writes: Option<String>,
        /// Move the data to this external store, or back to `local`; see `stead store`
        #[arg(long, value_name = "NAME")]
        store: Option<String>,
        /// Accept only objects of this type, or any with `none`; see `stead schema`
        #[arg(long, value_name = "NAME:TYPE")]
        schema: Option<String>,
        /// Keep deleted and overwritten objects this long: 12h, 7d, or `default` for gc.retention_days
        #[arg(long, value_name = "DURATION")]
        history: Option<String>,
        /// Discard the oldest of them beyond this size: 10GiB, or `none`
        #[arg(long, value_name = "SIZE")]
        history_size: Option<String>,
    },
    /// Move an empty bucket to the trash
    #[command(visible_alias = "rm", after_help = "Example:\n  stead bucket delete photos")]
    Delete {
        /// The bucket
        name: String,
    },
}

/// `ls`
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  stead ls                          buckets
  stead ls photos/                  the top level of a bucket
  stead ls -r photos/2026/          all objects under a prefix
  stead ls --versions photos/a.jpg  all versions and delete markers
  stead ls --deleted photos/        deleted objects that can be restored
  stead ls photos/ --at 2d          as of two days ago")]
pub struct Ls {
    /// BUCKET or BUCKET/PREFIX
    pub path: Option<String>,
    /// List recursively
    #[arg(short, long)]
    pub recursive: bool,
    /// List the deleted files and folders under the prefix; with -r, each key
    #[arg(long, requires = "path", conflicts_with_all = ["at", "versions"])]
    pub deleted: bool,
    /// List all versions and delete markers
    #[arg(long, requires = "path", conflicts_with = "at")]
    pub versions: bool,
    #[command(flatten)]
    pub at: AtArg,
}

/// `cp`
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  stead cp cat.jpg photos/cat.jpg          upload a file
  stead cp cat.jpg photos/2026/            keep its name
  stead cp photos/cat.jpg .                download an object
  stead cp photos/cat.jpg stead:archive/   server-side copy
  stead cp -r Pictures photos/2026         upload a directory
  tar c src | stead cp - backups/src.tar   from standard input
  stead cp --at 3h photos/cat.jpg old.jpg  as of three hours ago
  stead cp --version ID photos/cat.jpg .   a specific version

`stead:BUCKET/KEY` is always an object. `/…`, `./…`, `../…`, `.` and `-` are
always local. Otherwise the command uploads if the source exists locally, and
downloads if it does not. For a server-side copy, prefix the destination with
`stead:`.

Repeat the command to resume an interrupted download or large upload. Downloads
are written to FILE.part until they are complete.")]
pub struct Cp {
    /// Source file or object
    pub source: String,
    /// Destination file or object
    pub target: String,
    /// Copy directories or prefixes recursively
    #[arg(short, long)]
    pub recursive: bool,
    /// Hide the progress bar
    #[arg(short, long)]
    pub quiet: bool,
    /// Restart the transfer instead of resuming it
    #[arg(long)]
    pub restart: bool,
    #[command(flatten)]
    pub at: AtArg,
    #[command(flatten)]
    pub version: VersionArg,
}

/// `cat`
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  stead cat notes/todo.txt
  stead cat --at 1842 notes/todo.txt       as of log position 1842
  stead cat --version ID notes/todo.txt    a specific version")]
pub struct Cat {
    /// BUCKET/KEY
    #[arg(required = true)]
    pub paths: Vec<String>,
    #[command(flatten)]
    pub at: AtArg,
    #[command(flatten)]
    pub version: VersionArg,
}

/// `rm`
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  stead rm photos/cat.jpg
  stead rm -r photos/2026                  a folder, but not 2026-old/
  stead rm -r --prefix photos/tmp-         all keys that start with tmp-
  stead rm --version ID photos/cat.jpg     one version, or a delete marker
  stead rm -r --versions photos/           all objects and all versions

`stead undelete` brings deleted objects back until the retention period ends.")]
pub struct Rm {
    /// BUCKET/KEY, or with -r BUCKET/FOLDER
    #[arg(required = true)]
    pub paths: Vec<String>,
    /// Delete a folder with all objects in it
    #[arg(short, long)]
    pub recursive: bool,
    /// With -r, delete every key that starts with the path, also in other folders
    #[arg(long, requires = "recursive")]
    pub prefix: bool,
    /// Permanently delete one version
    #[arg(long, value_name = "VERSION", conflicts_with = "recursive")]
    pub version: Option<String>,
    /// With -r, permanently delete all versions and delete markers
    #[arg(long, requires = "recursive")]
    pub versions: bool,
    /// Succeed even if there is nothing to delete
    #[arg(short, long)]
    pub force: bool,
}

/// `undelete`
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  stead undelete photos/cat.jpg
  stead undelete photos/2026/              a folder
  stead undelete photos/ --since 1h        only those deleted in the last hour
  stead undelete photos --id 4711          an entry of `stead ls --deleted`
  stead undelete photos/cat.jpg --to old-cat.jpg

It never replaces an existing object. With --id, a file or folder whose name is
taken gets a free one. A deleted folder returns as it was, and an existing one
gets back the files that were deleted in it. A file that would gain readers
returns for its owner only, until you run `stead reopen`.")]
pub struct Undelete {
    /// BUCKET/KEY or BUCKET/FOLDER/
    #[arg(required = true)]
    pub paths: Vec<String>,
    /// Restore this entry of the bucket's trash
    #[arg(long, conflicts_with_all = ["recursive", "since"])]
    pub id: Option<String>,
    /// Restore to this key of the same bucket; that of a folder ends with a slash
    #[arg(long, value_name = "KEY", conflicts_with = "recursive")]
    pub to: Option<String>,
    /// Also restore the folder of a name that is a deleted object
    #[arg(short, long)]
    pub recursive: bool,
    /// Only objects that were deleted within this duration, or after this UTC time
    #[arg(long, value_name = "AGE|TIME")]
    pub since: Option<String>,
    /// Leave the objects deleted that would return for their owner only
    #[arg(long)]
    pub skip_unshared: bool,
}
