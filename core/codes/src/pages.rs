//! The pages themselves, in the order of their codes.

use super::{Code, Page};

macro_rules! pages {
    ($($name:ident = $number:literal: $title:literal, $meaning:literal, $next:literal;)*) => {
        $(
            #[doc = concat!($title, ".")]
            pub const $name: Code = Code($number);
        )*

        pub(super) const PAGES: &[Page] =
            &[$(Page { code: $name, title: $title, meaning: $meaning, next: $next },)*];
    };
}

pages! {
    LOCKED = 1: "The data directory is in use",
        "Another stead process has locked this data directory. Only one process can use it at a time.",
        "Stop the other process (the message shows its PID), or choose a different --data directory.";
    NEWER_FORMAT = 2: "The data directory requires a newer release",
        "The directory has a newer format than this release supports. Nothing was changed.",
        "Run the newer release, or restore a backup into a different directory.";
    READ_ONLY = 3: "The data directory is not writable",
        "The directory or its file system is read-only for this user.",
        "Remount the file system read-write or correct the permissions. Read-only commands work without a \
         running node.";
    OWNER = 4: "The data directory belongs to another user",
        "Stead must run as the owner of the data directory. Otherwise it would create files that the owner \
         cannot access.",
        "Run stead as the owner, or change the owner of the whole directory with chown -R.";
    NO_DIRECTORY = 5: "Data directory not found",
        "The path contains no Stead data, or is not a directory.",
        "Check --data or STEAD_DATA. `stead up --data DIR` creates a new data directory.";
    NOT_EMPTY = 6: "The directory is not empty",
        "The directory contains other files and no Stead data. Stead requires a dedicated directory.",
        "Choose a new or empty directory.";
    FORMAT_FILE = 7: "The format file is unreadable",
        "The data directory's `format` file is missing or damaged, so its format version is unknown.",
        "Recreate the file. docs/internals/architecture.md lists the format versions.";
    KEY_FILE = 8: "The node's key is missing or damaged",
        "node.key, secret.key or keyring is missing, has the wrong permissions or is invalid. A new key would change \
         the node's identity.",
        "Put the file back with mode 0600. A start takes it from the disk pool if all disks are mounted. Other members \
         and restored backups have the same secret.key, keyring and root.json. Without node.key, replace the member \
         or see the last-resort start in `stead explain 32`.";
    SOCKET = 9: "Cannot create the control socket",
        "The socket in the data directory could not be bound. Usually its path exceeds 107 bytes, or the \
         file system does not support sockets.",
        "Use a data directory with a shorter path on a local file system.";
    QUARANTINED = 11: "A member's log conflicts with the cluster's",
        "Members compare log hashes continuously and refuse a peer that diverged or was rolled back. A node that no \
         quorum agrees with stops and keeps its data, which may include writes that the others lack.",
        "Save any objects you need with `stead ls` and `stead cp` on the stopped node. Then join with an empty directory \
         and run `stead approve CODE --instead-of NODE`. If no quorum is left, stop all nodes and run \
         `stead cluster recover` on the one whose data you keep.";
    DISK_OWNER = 15: "A disk belongs to another copy of this node",
        "A pool disk, or a directory behind a symbolic link in the data directory, is bound to another \
         copy of the data directory. Garbage collection by this copy would delete the other one's objects.",
        "Start the original; test restores with `stead backup restore`. To move a node, stop it, move the \
         directory and leave no copy at the old path. If the original is lost, `stead up --from-disk DISK` recovers it \
         from a pool with parity. `stead disk claim --force` accepts this copy and gives up all newer objects.";
    BACKUP_REFUSED = 16: "The backup directory cannot be used",
        "The directory is not a backup, is in use, has a newer format or holds the backup of another cluster. \
         Nothing was changed.",
        "Check the path and that the disk is mounted. Give each cluster a backup directory of its own.";
    BACKUP_DAMAGED = 17: "The backup is damaged or incomplete",
        "A file of the backup is missing or fails its checksum, or the cluster could not read some blocks when \
         the snapshot was created.",
        "Run `stead backup verify DIR` for details, and restore an intact snapshot with --snapshot. If the \
         cluster is online, `stead backup create DIR` adds one; `stead backup prune DIR --keep 1` drops the others.";
    RESTORE_UNFINISHED = 18: "A restore into this directory did not finish",
        "`stead backup restore` is still running, was interrupted or failed. The directory holds only part of \
         the data, so no node starts on it.",
        "Repeat the `stead backup restore` command; it skips the blocks that are already there.";
    CLUSTER_LOST = 19: "The service's data directory has lost its cluster",
        "The service has run a cluster, but its data directory now has none. Its disk may not be mounted, or it \
         was replaced. Stead does not create an empty cluster in its place. Nothing was changed.",
        "Mount the disk, and start the service again. If the data is lost, recover it from a pool disk with \
         `stead service install --from-disk DISK`, join again with `stead service install --join HOST`, or run \
         `stead backup restore`. To begin with an empty cluster, run `stead service uninstall` and install the \
         service again. Without systemd, pass those options to `stead up`, or delete the record to create a new cluster.";
    STATE_DAMAGED = 30: "The state database is damaged",
        "A page in state/ failed its checksum. No data is lost: the state database can be rebuilt from the \
         log and the blocks.",
        "If the node is running, wait for the rebuild. Otherwise delete state/ and start the node. Then \
         check the disk.";
    LOG_DAMAGED = 31: "A line of the log is damaged",
        "A log segment failed verification: a line is modified, missing or out of order. The message gives \
         the segment and position. Other segments remain readable.",
        "If the node still runs, try `stead backup create DIR` before stopping it; `stead scrub` repairs sealed \
         segments. With a disk pool, mount all disks and start again, or run `stead up --from-disk DISK` with an \
         empty data directory. Otherwise replace a cluster member (`stead approve CODE --instead-of NODE`). On a single node, \
         export objects with `stead cp -r`, which works offline, and run `stead backup restore`. If only the end \
         of the log is missing, you can instead copy log/, blocks/, journal/, tenants/, secret.key, \
         keyring, root.json and any stead.toml \
         to an empty directory and run `stead up` on it (last-resort start).";
    RAFT_DAMAGED = 32: "The write-ahead log is damaged",
        "Entries written to raft/ since the last checkpoint are missing or corrupt. The node refuses to start, \
         because it would lose acknowledged writes.",
        "Keep this directory; `stead cp -r` exports its objects offline. With a disk pool, mount all disks and start \
         again, or run `stead up --from-disk DISK` with an empty data directory. If other members have a quorum, join with \
         an empty directory and run `stead approve CODE --instead-of NODE`. Otherwise copy log/, blocks/, \
         secret.key, keyring, root.json and any stead.toml to an empty directory and run `stead up` on it (last-resort \
         start), or run `stead backup restore`.";
    BLOCK_DAMAGED = 33: "A block is damaged or missing",
        "A block is missing or failed its checksum. Damaged data is never served, and other blocks are not \
         affected.",
        "Run `stead scrub` to list the affected objects, restore them, and check the disk.";
    REBUILDING = 34: "State is being rebuilt",
        "The request cannot be served while the views or the block index are being rebuilt.",
        "Try again shortly. `stead status` shows the progress.";
    DIVERGED = 35: "The log and the state are inconsistent",
        "The log does not match the node's recorded state, for example after a partial restore.",
        "If the node still runs, try `stead backup create DIR` first; `stead cp -r` also exports objects offline. \
         Then replace the member, use the last-resort start (both in `stead explain 32`), or run \
         `stead backup restore`.";
    NODE_OFFLINE = 36: "A node is offline",
        "A cluster member does not respond to the leader, or its state is unknown. The cluster tolerates fewer \
         failures until the node returns.",
        "Run `stead node list`, then start or replace the node.";
    REDUCED_REDUNDANCY = 37: "Redundancy is reduced or unverified",
        "Some data has fewer replicas or shards than its bucket requires, or a node has not verified its replicas \
         yet. This does not mean that data is lost.",
        "Bring offline nodes and disks back. Repair is automatic; `stead node list` shows its progress.";
    PEER_UNHEALTHY = 38: "Another node reports a problem",
        "A health check did not pass on another cluster member. The message names the node and the check.",
        "Run `stead doctor` on that node.";
    WEBHOOK_FAILING = 39: "Webhook delivery is failing",
        "A webhook is unreachable or rejects its notifications. The node keeps retrying.",
        "Check the webhook's URL in stead.toml and the service behind it.";
    DISK_FULL = 50: "The disk is full",
        "The write would use the node's reserved disk space. Nothing was stored. Reads still work.",
        "Delete objects, tables, volumes or snapshots. `stead doctor` names the bucket with the most history, and \
         `stead gc --bucket NAME --free-now` discards only that. `stead gc --free-now` permanently discards \
         the trash and all history. If that fails too, free 16 MiB on the data directory's disk first. \
         Writes resume automatically. `stead disk add` adds space.";
    BUSY = 51: "Too many pending writes",
        "The write queue is full. Nothing was stored.",
        "Retry later with fewer concurrent requests.";
    UNAVAILABLE = 52: "The log or a store is unavailable",
        "The cluster has no quorum, the log is stopping or has failed, or an external store is unavailable. \
         Writes fail, and so do reads, \
         because they could be stale. The message states whether a write may have been committed.",
        "Run `stead doctor` to find offline nodes or stores, and check the node's log. Before you retry a write, \
         check whether it was stored.";
    FILE = 53: "A file cannot be read or written",
        "A file operation failed. The message gives the file and the cause.",
        "Check the path, its permissions and the disk.";
    NOT_RUNNING = 54: "Cannot connect to a node",
        "No node is running on this data directory, or none responds at the given address.",
        "Start it with `stead up`, or check --data, STEAD_DATA and --server.";
    LISTEN = 55: "Cannot listen on the address",
        "The port is in use, or the address does not belong to this machine.",
        "Choose another --listen address; port 0 picks a free port.";
    SHUTTING_DOWN = 56: "The node is shutting down",
        "The node is finishing active requests and accepts no new ones.",
        "Retry after the node has restarted.";
    CLOCK_NOT_CONFIRMED = 58: "The system clock cannot be confirmed",
        "The node's clock is outside the supported range, or differs from a quorum of members or from the time in \
         the request. Nothing was changed.",
        "Set the node's clock (`timedatectl set-ntp true`), then run `stead clock`.";
    MODULE_STATE = 68: "A node cannot process a module's state",
        "The node lacks the module or one of its event kinds, or the module failed on an event. The log is intact. \
         The node cannot tell which blocks the module needs, so it refuses GC and backups. If a bucket uses erasure \
         coding or fewer than 3 replicas, it also pauses its own replica repair and rebalancing.",
        "Restart the node with a program that includes a current version of the module; it need not be enabled.";
    MODULE_DISABLED = 69: "The module is not running",
        "The request needs a module that is disabled on this node, or that failed to start.",
        "Start the node with `--enable NAME`, or add the name to `modules.enable`. `stead doctor` reports start failures.";
    USAGE = 70: "Invalid command line",
        "An argument is missing, unknown or malformed.",
        "Run the command with --help.";
    SETTINGS = 71: "Invalid settings",
        "stead.toml or a setting on the command line is invalid. The message gives the line and field.",
        "Correct the field and start again.";
    LOCAL_FILE = 72: "Cannot use the local file",
        "A local file or directory is missing, is unreadable, or changed while it was being read.",
        "Check the local path and repeat the command; a copy resumes where it stopped.";
    ADDRESS = 73: "Invalid path or address",
        "An object path has the form BUCKET/KEY. A time is an RFC 3339 timestamp or a log position.",
        "Use a value such as photos/2026/a.jpg, 2026-11-20T13:00:00Z or 4711.";
    INTERRUPTED = 74: "The command was interrupted",
        "The command stopped before it finished. Completed work is not rolled back.",
        "Run it again; copies resume where they stopped.";
    CONFIG = 76: "Invalid shared settings",
        "The document contains an unknown setting, an invalid value, or a setting that cannot be shared. \
         Nothing was changed.",
        "Correct the setting in the message. `stead config reference` lists all settings and their scope.";
    CONFIG_CHANGED = 77: "The shared settings were changed concurrently",
        "Another client saved a new revision while this change was being prepared. Nothing was changed.",
        "Review `stead config show` and repeat the change.";
    NO_SUCH_REVISION = 78: "No such settings revision",
        "The shared settings have no revision with this number. Revisions start at 1.",
        "`stead config history` lists the revisions.";
    START = 80: "The node failed to start or stop",
        "A component found its files in an unsafe state or could not finish an operation. The message gives \
         the component and the cause.",
        "Run `stead doctor` on the directory; keep a copy of the directory before changing anything in it.";
    FOUND = 81: "A check failed",
        "The command completed and found a problem. Its output has the details.",
        "Follow the next step shown for each finding.";
    MISMATCH = 82: "The stored data does not match the source",
        "The CID that this command computed differs from the one that the node returned. The data was \
         corrupted in transit, or the file changed while it was being read.",
        "Repeat the command; if it happens again, check the memory and the network of both machines.";
    PARTIAL = 83: "The command partially failed",
        "Some operations failed. The output lists them with their causes.",
        "Repeat the command for the failed items.";
    PROTOCOL = 84: "Invalid response",
        "The server is not a Stead API endpoint, or runs an incompatible release.",
        "Check that --server is the API address, not the S3 address, and that both sides run the same release.";
    CLUSTER = 85: "The cluster refused the operation",
        "The operation is not possible in the cluster's current state; the message gives the reason. For \
         example, a join code is mistyped or no longer pending, or the node is not a member.",
        "`stead node list` shows the members and pending join requests.";
    NO_LEADER = 86: "The cluster has no quorum",
        "Writes and membership changes require a majority of the voters. Too few are reachable, or a leader \
         election is in progress.",
        "Retry in a few seconds. If the error persists, run `stead node list` and start the offline nodes.";
    INVENTORY = 87: "Invalid inventory",
        "The inventory file is unreadable or inconsistent: for example, an unknown field, a missing outlet, \
         a power loop, or two devices in one rack unit. The output gives each error and its location.",
        "Correct the reported lines. `stead plan init -` prints an example with every kind of table.";
    POWER = 90: "A meter or UPS could not be read",
        "A power source timed out, rejected the credentials or returned invalid data, so its readings are \
         ignored. A UPS is in an unknown state if its data is stale or inconsistent, or its driver is not \
         running. That alone does not stop a node.",
        "Run `stead power read` on the affected machine. For a UPS, check the driver with `upsc` on the NUT server.";
    UPS = 91: "This node's UPS is not on mains power",
        "The UPS is on battery, is shutting down, or is in an unknown state. Below \
         `power.stop_below_percent` or `power.stop_below_seconds`, its nodes stop one at a time, least \
         important first. A node keeps running if power returns before its turn.",
        "Restore mains power. `stead power read --nut HOST` shows the UPS status; `stead status --json | jq \
         .power` shows when this node will stop.";
    BREAKER = 92: "A circuit is near its load limit",
        "The measured load exceeds 90% of the continuous limit, which is 80% of `power.breaker_watts`. A \
         breaker may exceed the continuous limit for up to three hours, and trips above its rating.",
        "Move devices to another circuit or turn some off. `stead status --json | jq .power` shows each \
         device's power draw.";
    WAKE = 93: "Cannot wake a node",
        "Wake-on-LAN requires the node's MAC address. It is unknown if the node has no wired interface or \
         has never reported one. A node that does not wake may have no power, be on another network, or \
         have Wake-on-LAN disabled.",
        "Set `power.wake_mac` on the node, and enable Wake-on-LAN in its firmware and interface (`ethtool \
         -s eth0 wol g`). For another network, add its broadcast address to `power.wake_to` on the other \
         nodes. Until then, power it on manually.";
    NO_SUCH_BUCKET = 100: "No such bucket",
        "The bucket does not exist.",
        "`stead ls` lists the buckets; `stead bucket create NAME` creates one.";
    NO_SUCH_KEY = 101: "No such object",
        "The bucket has no current object with this key.",
        "`stead ls BUCKET/` lists keys; `stead history PATH` shows whether the object existed before.";
    NO_SUCH_VERSION = 102: "No such version",
        "The version does not exist or was permanently deleted.",
        "`stead ls --versions PATH` lists the versions.";
    DELETE_MARKER = 103: "The object is deleted",
        "The latest version is a delete marker. Older versions still exist.",
        "`stead ls --versions PATH` lists the versions: read an older one with --version, or delete the marker \
         with `stead rm --version ID PATH` to bring the object back.";
    NO_SUCH_UPLOAD = 104: "No such multipart upload",
        "The upload was completed or aborted, or never started for this key.",
        "Start a new upload. Parts of a completed or aborted upload cannot be reused.";
    BUCKET_EXISTS = 105: "The bucket already exists",
        "The name is in use by an existing bucket.",
        "Use it, or choose another name.";
    BUCKET_NOT_EMPTY = 106: "The bucket is not empty",
        "Only a bucket without objects, versions, snapshots and open uploads can be deleted.",
        "Empty it with `stead rm -r BUCKET/`, or `stead rm -r --versions BUCKET/` if versioning was ever \
         enabled. Abort incomplete multipart uploads with an S3 client.";
    BUCKET_NAME = 107: "Invalid bucket name",
        "Bucket names follow S3's rules: 3 to 63 lower-case letters, digits, hyphens and dots.",
        "Choose another name. The message gives the rule that was violated.";
    KEY_NAME = 108: "Invalid object key",
        "A key is 1 to 1,024 bytes of UTF-8 without NUL. Its `..` segments must not escape the bucket.",
        "Choose another key.";
    VERSION_ID = 109: "The version id is malformed",
        "A version id is `null` or 32 hexadecimal digits.",
        "Take the id from `stead ls --versions PATH`.";
    TOO_LARGE = 110: "Size limit exceeded",
        "A body, an object, its metadata or a list in the request exceeds its limit; the message says which.",
        "Use a multipart upload for large objects, or send less.";
    INVALID = 111: "Invalid request",
        "A parameter is invalid or conflicts with another one. The message gives the details.",
        "Change or remove the parameter and retry. For a command, `--help` describes the options.";
    LENGTH = 112: "Content length mismatch",
        "The body is shorter or longer than the request declared. Nothing was stored.",
        "Retry the request. If the error persists, check whether a proxy truncates request bodies.";
    BAD_DIGEST = 113: "Checksum mismatch",
        "The MD5, SHA-256 or other checksum of the body differs from the one that the client sent. Nothing \
         was stored.",
        "Repeat the request; if it happens again, check memory and network on both sides.";
    BAD_CHECKSUM_TEXT = 114: "Invalid checksum",
        "A checksum in a header or trailer is missing, is not base64, or has the wrong length.",
        "Correct the client, or omit the checksum so that the server computes one.";
    BODY = 115: "Incomplete request body",
        "The connection closed or stalled, or the chunk framing or signatures were invalid. Nothing was stored.",
        "Repeat the request.";
    RANGE = 116: "Invalid range",
        "The range starts past the end of the object, or ends before it starts.",
        "Get the object's size with a HEAD request first.";
    PART = 117: "Invalid part",
        "A listed part was not uploaded, its ETag or checksum does not match, or its number is out of range.",
        "List the parts of the upload and send the missing ones again.";
    PART_ORDER = 118: "The parts are not in order",
        "The list must contain at least one part, in ascending order of part number and without duplicates.",
        "Sort the list and complete again.";
    PART_TOO_SMALL = 119: "A part is too small",
        "Every part but the last needs at least 5 MiB.",
        "Upload with larger parts.";
    PRECONDITION = 120: "Precondition failed",
        "The object or its source is not in the state that the request requires. Nothing was changed.",
        "Read the current state before you retry.";
    CONFLICT = 121: "The request conflicts with the present state",
        "A name or key is already in use, or the resource is in a state that does not allow the change.",
        "Choose another name, or resolve the conflict that the message names.";
    OBJECT_LOCKED = 122: "The object is locked",
        "A retention period, a legal hold or the bucket's Object Lock configuration prevents the change. \
         Nothing was changed.",
        "Wait for the retention period to end, or remove the legal hold. Authorized users can bypass \
         governance mode.";
    BUCKET_STATE = 123: "A required bucket feature is disabled",
        "The request requires Object Lock or versioning on the bucket. Nothing was changed.",
        "Enable versioning and then Object Lock, or create a bucket with Object Lock.";
    OBJECT_KEY = 124: "Missing or incorrect encryption key",
        "The customer-provided key (SSE-C) is missing or wrong, or was sent for an object that does not use one.",
        "Send the key that the object was stored with: the `x-amz-server-side-encryption-customer-*` headers of S3.";
    LOCK_TAKEN = 125: "The lock is already held",
        "Another client holds the lock, or the limit on held locks is reached.",
        "Wait with `stead lock run --wait`, or find the holder with `stead lock list`. An administrator can \
         release it with `stead lock break NAME`.";
    LOCK_LOST = 126: "The lock is no longer held",
        "The lock was released, its lease expired, or an administrator broke it. Later writes with its \
         fencing token may have been rejected.",
        "Stop the work that the lock protects, then acquire the lock again.";
    NO_SUCH_LOCK = 127: "The lock is not held",
        "A lock exists only while a client holds it.",
        "`stead lock list` shows the held locks.";
    FILE_IN_USE = 128: "The file is in use",
        "Another client has the file open over SMB, or has locked it. Nothing was changed.",
        "Retry after that client has closed the file, or save under another name.";
    NAME_CONFLICT = 129: "A file and a folder cannot have the same name",
        "The change would create a file beside a folder of the same name, or a folder beside such a file. \
         File systems cannot show both. Nothing was changed.",
        "Choose another name, or rename or delete the existing file or folder first.";
    FORGOTTEN = 150: "The requested history has expired",
        "Garbage collection removes overwritten and deleted objects after the retention period. The \
         requested time is older than that, so the result would be incomplete.",
        "Choose a later time; the message gives the earliest one. `stead history --full PATH` still lists \
         the events that the log has. gc.retention_days sets the retention period.";
    ACCESS_DENIED = 200: "Access denied",
        "The access key is valid but lacks permission for this operation.",
        "An administrator can find the rule with `stead access check`, and the key's scope with `stead key list`.";
    UNKNOWN_KEY = 201: "Unknown access key",
        "The access key does not exist or was revoked, its user is disabled, or the session has ended.",
        "Check the access key id with `stead key list`. If you had signed in, run `stead login` again.";
    SIGNATURE = 202: "The signature does not match",
        "The request was not signed with this access key's secret, or was modified in transit.",
        "Check the secret key, the region and the host name; proxies must not rewrite path or headers.";
    CLOCK_SKEW = 203: "Clock skew is too large",
        "The request's time is more than 15 minutes from the node's. As a health check: a system clock is wrong \
         or unconfirmed, so expiry may be late.",
        "Set the clocks of both machines (NTP). `stead clock` shows the node's clocks and the next step.";
    SECRET_KEY = 204: "Cannot decrypt a secret",
        "The access key's secret was encrypted with a different secret.key from the one in the data directory.",
        "Restore secret.key and keyring from the backup that belongs to the log, or create new access keys.";
    EXPIRED = 205: "The link has expired",
        "A presigned URL is valid for a limited time, and a sign-in link also works only once.",
        "Create a new presigned URL, or run `stead console` for a new sign-in link.";
    UNSIGNED = 206: "The request is not signed",
        "This endpoint accepts only signed requests.",
        "Configure the client with an access key and its secret.";
    SIGNATURE_FORM = 207: "Malformed signature",
        "The Authorization header or the presigned query is incomplete or malformed.",
        "Use AWS Signature Version 4.";
    TOKEN = 208: "Invalid token",
        "The token was modified or has expired, or the access key that issued it was revoked.",
        "Create a new token with POST /api/v1/tokens, or sign in again.";
    PLAINTEXT = 209: "Password sent without TLS",
        "The node accepts a password or secret from another machine only over TLS. Others on the network may have \
         read one that was sent.",
        "Run `stead config set tls.mode auto`, restart the node, and connect with TLS. On a network that you trust, \
         start the node with `--tls off` instead.";
    INTERNAL = 299: "Internal error",
        "An unexpected error occurred. The message gives the details.",
        "Check the node's log. If the error persists, report it and include the message.";
    IPFS_NOT_PUBLISHED = 300: "Not published to IPFS",
        "The bucket or prefix is not currently published.",
        "`stead ipfs ls` lists publications; `stead ipfs publish BUCKET[/PREFIX]` adds one.";
    IPFS_CID = 301: "Invalid CID",
        "The value is not a content identifier (bafy…, bafk…, Qm…).",
        "Copy the complete CID from `stead ls --json` or `stead ipfs ls`.";
    IPFS_UNSUPPORTED = 302: "Unsupported block type",
        "Stead supports blocks of up to 2 MiB with sha2-256 or identity hashes, in the codecs raw, dag-pb, \
         dag-cbor, dag-json, cbor and json.",
        "Export the content again with sha2-256 and smaller blocks.";
    IPFS_CAR = 303: "Invalid CAR file",
        "The file is not CARv1 or CARv2, is truncated, or has an invalid header. Nothing was stored.",
        "Export or download the file again. `stead ipfs import` accepts the output of `ipfs dag export`.";
    IPFS_MISMATCH = 304: "A block does not match its CID",
        "The hash of the received data differs from the hash in the CID. Nothing was stored.",
        "Fetch from another source, and do not trust this one.";
    IPFS_MISSING = 305: "A block is missing",
        "The DAG links to a block that is neither in the file nor stored on this node.",
        "Export the complete DAG, or import the available blocks with --partial.";
    IPFS_LIMIT = 306: "Import limit exceeded",
        "The DAG or file exceeds a limit on depth, width or size.",
        "Import it in parts. The message gives the limit.";
    IPFS_SOURCE = 307: "Cannot fetch a block",
        "Every gateway refused the request, timed out or returned invalid data.",
        "Try another gateway with --from. Blocks that were already fetched are skipped.";
    IPFS_RECORD = 308: "Invalid IPNS record",
        "The record's signature, size or fields are invalid for its name.",
        "Fetch the record from another source.";
    LINK_DOWN = 935: "A network link is down",
        "Two members cannot reach each other through one pair of network adapters. Their traffic uses the \
         remaining links, with less bandwidth and redundancy.",
        "Run `stead cluster links`, then check the cable, switch port and firewall. To exclude an adapter, list \
         the others in links.interfaces.";
}
