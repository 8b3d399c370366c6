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
        "Another stead process holds the lock of this data directory. Two processes on one directory would \
         damage it, so the second one is refused.",
        "Stop the other process (its id is in the message), or give this one another --data directory.";
    NEWER_FORMAT = 2: "The data directory is of a newer release",
        "The directory was written by a newer release, whose format this one does not know. Nothing was \
         changed in it.",
        "Run the newer release, or restore a backup into another directory for this one.";
    READ_ONLY = 3: "The data directory cannot be written",
        "The directory or its file system is read-only for this user.",
        "Remount the file system for writing or correct the permissions; reading commands work without a \
         running node.";
    OWNER = 4: "The data directory belongs to somebody else",
        "The directory belongs to another user than the one that runs stead. Files made by two users would \
         lock each other out.",
        "Run stead as the owner, or change the owner of the whole directory with chown -R.";
    NO_DIRECTORY = 5: "There is no data directory here",
        "The path has no Stead data in it, or is not a directory.",
        "Check --data or STEAD_DATA; `stead up --data DIR` makes a new one.";
    NOT_EMPTY = 6: "The directory holds something else",
        "The directory is not empty and has no Stead data in it. Stead does not mix its files with others.",
        "Name an empty directory or a new one.";
    FORMAT_FILE = 7: "The directory's format file is not readable",
        "The file that names the directory's format is missing or damaged, so the format is not known. It is \
         never guessed at.",
        "Write the file again; its content is in docs/ARCHITECTURE.md for each release.";
    KEY_FILE = 8: "The node's key is missing or damaged",
        "node.key or secret.key is missing beside existing data, has wrong permissions, or does not hold a key. \
         With a new key this would be another node.",
        "Put the file back with mode 0600. Other members and restored backups have the same secret.key and \
         root.json. Without node.key, replace the member or see the last-resort start in `stead explain 32`.";
    SOCKET = 9: "The node's socket cannot be made",
        "The socket in the data directory could not be bound; mostly its path is too long (107 bytes) or the \
         file system has no sockets.",
        "Use a data directory with a shorter path on a local file system.";
    QUARANTINED = 11: "A member's log conflicts with the cluster's",
        "Members compare log hashes continuously and refuse a peer that diverged or was rolled back. A node that no \
         quorum agrees with stops and keeps its data, which may include writes that the others lack.",
        "Save any objects you need with `stead ls` and `stead cp` on the stopped node. Then join with an empty directory \
         and run `stead approve CODE --instead-of NODE`. If no quorum is left, stop all nodes and run \
         `stead cluster recover` on the one whose data you keep.";
    DISK_OWNER = 15: "A disk belongs to another copy of this node",
        "A directory in storage.blocks, or behind a symbolic link in the data directory, is bound to another \
         copy of the data directory. Garbage collection by this copy would delete the other one's objects.",
        "Start the original; test restores with `stead backup restore`. To move a node, stop it, move the \
         directory and leave no copy at the old path. If the original is lost, `stead disk claim` \
         accepts this copy and gives up all newer objects.";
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
    STATE_DAMAGED = 30: "The state database is damaged",
        "A page of state/ does not have its checksum. State is derived: the log and the blocks are the truth. \
         It is being rebuilt, or must be.",
        "Wait for the rebuild if the node runs; else delete state/ and start again. Then check the disk.";
    LOG_DAMAGED = 31: "A line of the log is damaged",
        "A segment of the log does not verify: a line was changed, is missing, or is out of order. The message \
         names segment and position. Other segments stay readable.",
        "If the node still runs, try `stead backup create DIR` before stopping it; `stead scrub` repairs sealed \
         segments. Otherwise replace a cluster member (`stead approve CODE --instead-of NODE`). On a single node, \
         export objects with `stead cp -r`, which works offline, and run `stead backup restore`. If only the end \
         of the log is missing, you can instead copy log/, blocks/, secret.key, root.json and any stead.toml to an \
         empty directory and run `stead up` on it (last-resort start).";
    RAFT_DAMAGED = 32: "The write-ahead log is damaged",
        "Entries written to raft/ since the last checkpoint are missing or corrupt. The node refuses to start, \
         because it would lose acknowledged writes.",
        "Keep this directory; `stead cp -r` exports its objects offline. If other members have a quorum, join with \
         an empty directory and run `stead approve CODE --instead-of NODE`. Otherwise copy log/, blocks/, \
         secret.key, root.json and any stead.toml to an empty directory and run `stead up` on it (last-resort \
         start), or run `stead backup restore`.";
    BLOCK_DAMAGED = 33: "A block is damaged or missing",
        "A block's bytes do not have their checksum, or the block is not there. It is never served; everything \
         else keeps working.",
        "Run `stead scrub` for the whole list, restore the objects named there, and check the disk.";
    REBUILDING = 34: "State is being rebuilt",
        "The views or the block index are being rebuilt from the log and the blocks; what is asked for cannot \
         be answered meanwhile.",
        "Try again in a moment; `stead status` shows how far it is.";
    DIVERGED = 35: "Log and state do not fit together",
        "What the log says and what the node remembers of it contradict each other, as after a partial restore.",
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
        "There is no room for this write beside the reserve that the node keeps for itself. Nothing was stored; \
         reading goes on.",
        "Delete objects, then run `stead gc --free-now`, which permanently discards deleted and overwritten objects. \
         If that fails too, free 16 MiB on the data directory's disk first. Writes resume automatically.";
    BUSY = 51: "Too many writes are waiting",
        "The queue of writes is full. Nothing was stored.",
        "Try again a little later, with fewer at once.";
    UNAVAILABLE = 52: "The log is not available now",
        "Too few nodes answer each other, or the log is stopping or has failed. Nothing can be written then, and \
         nothing read, for it might be old. The message says whether a write may have been stored all the same.",
        "`stead node list` says which nodes are away, the node's log what failed. Repeat it later; read back first \
         what may have been stored.";
    FILE = 53: "A file cannot be read or written",
        "The system refused an operation on a file; the message names file and reason.",
        "Correct what the message names: path, permissions, or the disk.";
    NOT_RUNNING = 54: "No node answers",
        "No running node was found for this data directory, or none answers at the given address.",
        "Start it with `stead up`, or check --data, STEAD_DATA and --server.";
    LISTEN = 55: "The address cannot be listened on",
        "Another program uses the port, or the address is not one of this machine's.",
        "Choose another --listen address; port 0 picks a free port.";
    SHUTTING_DOWN = 56: "The node is shutting down",
        "The node is finishing what it began and takes no new requests.",
        "Wait until it runs again and repeat the request.";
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
    USAGE = 70: "The command line is not understood",
        "An argument is missing, unknown, or not of the form that is expected.",
        "Run the command with --help.";
    SETTINGS = 71: "The settings are not valid",
        "stead.toml or a setting on the command line is not valid; the message names line and field.",
        "Correct the field and start again.";
    LOCAL_FILE = 72: "The local file is not usable",
        "A file or directory on the caller's side is missing, not readable, or changed while it was read.",
        "Check the local path and repeat the command; a copy resumes where it stopped.";
    ADDRESS = 73: "The path or address is not understood",
        "A path within Stead is BUCKET/KEY, a time is RFC 3339 or a position of the log.",
        "Write it like photos/2026/a.jpg, 2026-11-20T13:00:00Z or 4711.";
    INTERRUPTED = 74: "The command was interrupted",
        "The command was stopped before it was done. What was done so far stays done.",
        "Run it again; copies resume where they stopped.";
    CONFIG = 76: "The shared settings cannot be that",
        "The document names a setting that there is not, a value that it does not take, or a setting that is each \
         node's own. Nothing was changed.",
        "Correct what the message names; docs/settings.md has every setting, and says which all nodes share.";
    CONFIG_CHANGED = 77: "The shared settings were changed meanwhile",
        "Somebody else set another document after the one that this change began from. Nothing was changed.",
        "Look at `stead config show` and make the change again.";
    NO_SUCH_REVISION = 78: "There is no such revision of the shared settings",
        "Documents are counted from 1; the number is of none of them.",
        "`stead config history` lists them.";
    START = 80: "The node does not start or stop as it must",
        "A part of the node found its files in a state that it must not go on from, or could not finish what it \
         began. The message says which part and why.",
        "Run `stead doctor` on the directory; keep a copy of the directory before changing anything in it.";
    FOUND = 81: "A check found something wrong",
        "The command did its work, and found something that is not as it must be; the lines above say what.",
        "Follow the next step beside each finding.";
    MISMATCH = 82: "What is stored is not what was sent",
        "The content identifier computed by this command differs from the one that the node answered: the bytes \
         changed on the way, or the file changed while it was read.",
        "Repeat the command; if it happens again, check the memory and the network of both machines.";
    PARTIAL = 83: "Some of it failed",
        "Part of the work was done; the lines above say what was not, and why.",
        "Repeat the command for what failed.";
    PROTOCOL = 84: "The answer is not understood",
        "What answered does not speak Stead's API, or speaks another release's.",
        "Check that --server names the API's address (not S3's), and that both sides run the same release.";
    CLUSTER = 85: "The cluster does not do that as things are",
        "What was asked about the nodes of a cluster cannot be done now: the message says why. A code that nobody \
         waits with may have been typed wrongly, or its node has given up; a node that is named may be no member.",
        "`stead node list` shows the members and who waits to be let in.";
    NO_LEADER = 86: "Too few nodes answer to decide anything",
        "A change of the cluster, as every write, needs more than half of the voters. Fewer answer each other now, \
         or they are just electing who leads.",
        "Wait a few seconds and repeat; `stead node list` says which nodes are away. Bring one of them back.";
    INVENTORY = 87: "The inventory says what cannot be",
        "A lab's file could not be read, or what it says does not hold together: a field that there is none of, a plug \
         that is not there, power that goes in a circle, two devices in one unit. The lines above say what and where.",
        "Mend the lines that are named; `stead plan init -` prints an example with every kind of table.";
    POWER = 90: "A meter or UPS could not be read",
        "A source of power readings did not answer in time, does not let in, or said what is not understood or cannot \
         be. Nothing of what it said counts. A UPS is unknown where its data are stale, its driver does not run, or it \
         contradicts itself; that alone stops nothing.",
        "Ask it alone with `stead power read`, from the machine where it failed; for a UPS, look with `upsc` on the \
         machine of its NUT server whether its driver runs.";
    UPS = 91: "The UPS that feeds this node is not on mains",
        "It is on battery, or it switches off, or its state is unknown. On battery, below `power.stop_below_percent` or \
         `power.stop_below_seconds`, the nodes that it feeds stop one after the other, least worth first; when mains are \
         back before a node's turn, it goes on.",
        "See to the mains. `stead power read --nut HOST` shows what the UPS says; `stead status --json | jq .power` \
         shows when this node stops.";
    BREAKER = 92: "A breaker carries nearly as much as it may",
        "What is measured together is above nine tenths of what the breaker of `power.breaker_watts` may carry for \
         hours, which is 80 % of its rating. Above that it may go on for three hours; above the rating it trips.",
        "Put something behind another breaker, or stop what is not needed; `stead status --json | jq .power` shows \
         what each device draws.";
    WAKE = 93: "A node cannot be woken, or does not come",
        "Machines are woken by magic packets (Wake-on-LAN), for which the hardware address of a network card is needed: \
         nodes tell the others those of their wired cards. It is not known of one that has no wired card or was never \
         seen by this release. One that was called and does not come may be without power, in another network, or not \
         set to wake.",
        "Set `power.wake_mac` on it; switch Wake-on-LAN on in its firmware and on its card (`ethtool -s eth0 wol g`). \
         For another network, name its broadcast address in `power.wake_to` of the others. Until then, press its button.";
    NO_SUCH_BUCKET = 100: "No such bucket",
        "No bucket has this name now.",
        "`stead ls` lists the buckets; `stead bucket create NAME` makes one.";
    NO_SUCH_KEY = 101: "No such object",
        "The bucket has no current object of this key.",
        "`stead ls BUCKET/` lists keys; `stead history PATH` shows whether it was there before.";
    NO_SUCH_VERSION = 102: "No such version",
        "The object has no version of this id, or it was deleted for good.",
        "`stead ls --versions PATH` lists the versions that there are.";
    DELETE_MARKER = 103: "The object is deleted",
        "The newest version is a delete marker; older versions are still there.",
        "`stead ls --versions PATH` lists the versions: read an older one with --version, or delete the marker \
         with `stead rm --version ID PATH` to bring the object back.";
    NO_SUCH_UPLOAD = 104: "No such multipart upload",
        "The upload was completed or aborted, or never started for this key.",
        "Start a new upload; the parts of an ended one cannot be used.";
    BUCKET_EXISTS = 105: "The bucket exists already",
        "A bucket of this name is there.",
        "Use it, or choose another name.";
    BUCKET_NOT_EMPTY = 106: "The bucket is not empty",
        "Only a bucket without objects, versions and open uploads can be deleted.",
        "Empty it first: `stead rm -r BUCKET/`, and `stead rm -r --versions BUCKET/` where it keeps (or once \
         kept) versions. Open uploads are aborted by the client that began them, or through S3.";
    BUCKET_NAME = 107: "The bucket's name is not legal",
        "Bucket names follow S3's rules: 3 to 63 lower-case letters, digits, hyphens and dots.",
        "Choose another name; the message says which rule is broken.";
    KEY_NAME = 108: "The key is not legal",
        "A key is 1 to 1,024 bytes of UTF-8 without NUL, and its `..` segments may not climb above the bucket.",
        "Choose another key.";
    VERSION_ID = 109: "The version id is malformed",
        "A version id is `null` or 32 hexadecimal digits.",
        "Take the id from `stead ls --versions PATH`.";
    TOO_LARGE = 110: "Something is too large",
        "A body, an object, its metadata or a list in the request exceeds its limit; the message says which.",
        "Use a multipart upload for large objects, or send less.";
    INVALID = 111: "The request contradicts itself",
        "Each part of the request can be read, but together they make no sense; the message says why.",
        "Leave out or change the parameter that the message names, then repeat the request; `--help` of a command \
         says what its options take together.";
    LENGTH = 112: "The body has another length than announced",
        "Fewer or more bytes arrived than the request announced. Nothing was stored.",
        "Repeat the request; if it happens again, something on the way cuts bodies.";
    BAD_DIGEST = 113: "The body is not what the client hashed",
        "The MD5, SHA-256 or checksum of what arrived is not the one the client sent. Nothing was stored.",
        "Repeat the request; if it happens again, check memory and network on both sides.";
    BAD_CHECKSUM_TEXT = 114: "The checksum cannot be read",
        "A checksum in a header or trailer is missing or is not base64 of its algorithm's width.",
        "Correct the client, or send no checksum: one is computed.";
    BODY = 115: "The body did not arrive whole",
        "The connection broke, stalled, or the transfer's framing or chunk signatures were wrong. Nothing was \
         stored.",
        "Repeat the request.";
    RANGE = 116: "The range lies outside the object",
        "The range begins behind the object's last byte, or ends before it begins.",
        "Ask for the object's size first (HEAD).";
    PART = 117: "A part is missing or different",
        "A listed part did not arrive, or has another ETag or checksum, or its number is out of range.",
        "List the parts of the upload and send the missing ones again.";
    PART_ORDER = 118: "The parts are not in order",
        "Parts must be listed in ascending order of their numbers, each once, and at least one.",
        "Sort the list and complete again.";
    PART_TOO_SMALL = 119: "A part is too small",
        "Every part but the last needs at least 5 MiB.",
        "Upload with larger parts.";
    PRECONDITION = 120: "A precondition does not hold",
        "The object or its source is not in the state that the request requires. Nothing was changed.",
        "Read the current state, and decide again.";
    CONFLICT = 121: "The name is taken",
        "Something of this name exists already.",
        "Choose another name.";
    OBJECT_LOCKED = 122: "A lock forbids it",
        "The version is retained or under a legal hold, or its bucket locks objects. Nothing was changed.",
        "Wait until the retention ends or have the hold lifted; governance can be bypassed by who is allowed to.";
    BUCKET_STATE = 123: "The bucket is not set up for it",
        "What was asked for takes a bucket that locks objects, or that keeps versions. Nothing was changed.",
        "Enable versioning on the bucket and then object lock, or make a bucket with object lock.";
    OBJECT_KEY = 124: "The object's own key",
        "The object is encrypted with a key that its owner keeps, and the request has none, another one, or one where \
         there is none to be had.",
        "Send the key that the object was stored with: the `x-amz-server-side-encryption-customer-*` headers of S3.";
    LOCK_TAKEN = 125: "The lock is taken",
        "Somebody else holds a lock of that name, or as many locks are held as there may be.",
        "Wait for it (`stead lock run --wait`), or look who holds it: `stead lock list`. An administrator can take it \
         away: `stead lock break NAME`.";
    LOCK_LOST = 126: "The lock is not held any more",
        "The lock was released, its lease ran out because nothing was heard of its holder in time, or an administrator \
         broke it. What was written under its token since may have been refused.",
        "Stop what the lock protects, and acquire it again.";
    NO_SUCH_LOCK = 127: "Nobody holds the lock",
        "A lock is there as long as somebody holds it.",
        "`stead lock list` shows those that are held.";
    FORGOTTEN = 150: "The past that was asked for is forgotten",
        "States that were overwritten or deleted are kept for their retention; then gc forgets them. What was \
         asked for lies before that, so that the answer would have gaps.",
        "Ask for a later moment: the message names the first that is whole. `stead history --full PATH` still \
         tells what happened, because the log is never cut; gc.retention_days says how long states are kept.";
    ACCESS_DENIED = 200: "Not allowed",
        "The access key is valid, but its scope does not include this.",
        "Check the bucket's policy, and the key's scope with `stead key list`.";
    UNKNOWN_KEY = 201: "The access key is not known",
        "The access key does not exist or was revoked.",
        "Check the access key; `stead key list` shows those there are.";
    SIGNATURE = 202: "The signature does not match",
        "The request was not signed with this access key's secret, or was changed on its way.",
        "Check the secret key, the region and the host name; proxies must not rewrite path or headers.";
    CLOCK_SKEW = 203: "The clocks are too far apart",
        "The request's time is more than 15 minutes from the node's. As a health check: a system clock is wrong \
         or unconfirmed, so expiry may be late.",
        "Set the clocks of both machines (NTP). `stead clock` shows the node's clocks and the next step.";
    SECRET_KEY = 204: "A secret cannot be opened",
        "The access key's secret was sealed with another secret.key than the one in the data directory.",
        "Restore secret.key from the backup that belongs to the log, or create new access keys.";
    EXPIRED = 205: "The presigned URL has expired",
        "The URL was valid for a limited time, which has passed.",
        "Make a new one.";
    UNSIGNED = 206: "The request is not signed",
        "This address takes only signed requests.",
        "Configure the client with an access key and its secret.";
    SIGNATURE_FORM = 207: "The signature cannot be read",
        "The Authorization header or the presigned query is incomplete or malformed.",
        "Use AWS Signature Version 4.";
    TOKEN = 208: "The token is not valid",
        "The token was changed, has expired, or the access key that it was made with was revoked.",
        "Make a new one: POST /api/v1/tokens, or sign in again.";
    INTERNAL = 299: "Something unexpected happened",
        "An error that has no page of its own; the message says what is known.",
        "Look at the node's log; if it happens again, report it with the message.";
    IPFS_NOT_PUBLISHED = 300: "It is not public to IPFS",
        "The bucket or prefix was not published, or is not any more.",
        "`stead ipfs ls` shows what is public; `stead ipfs publish BUCKET[/PREFIX]` makes it so.";
    IPFS_CID = 301: "This is not a CID",
        "A content identifier was expected (bafy…, bafk…, Qm…), and this does not read as one.",
        "Copy the CID again, whole; `stead ls --json` and `stead ipfs ls` show them.";
    IPFS_UNSUPPORTED = 302: "The block is of a kind that is not understood",
        "Stead keeps blocks named by sha2-256 (and identity) in the codecs raw, dag-pb, dag-cbor, dag-json, cbor \
         and json, of at most 2 MiB.",
        "Export the content again with sha2-256 and smaller blocks.";
    IPFS_CAR = 303: "The CAR file is not whole",
        "The file is not a CAR of version 1 or 2, ends too early, or its header lies. Nothing was stored.",
        "Make or fetch the file again; `stead ipfs import` takes what `ipfs dag export` writes.";
    IPFS_MISMATCH = 304: "A block is not what its name says",
        "The bytes that came for a CID do not have its hash. Nothing was stored.",
        "Fetch from another source, and do not trust this one.";
    IPFS_MISSING = 305: "A block is missing",
        "The DAG names a block that is neither in the file nor stored here.",
        "Export the whole DAG, or import with --partial to keep what is there.";
    IPFS_LIMIT = 306: "This is more than is taken",
        "The DAG or the file is deeper, wider or larger than the bounds that keep a node safe.",
        "Import it in parts; the message names the bound.";
    IPFS_SOURCE = 307: "No source gave the block",
        "Every gateway that was asked refused, did not answer in time, or gave something else.",
        "Name another gateway with --from; what was fetched already is not fetched again.";
    IPFS_RECORD = 308: "The IPNS record is not valid",
        "The record's signature, size or fields do not hold for its name.",
        "Ask another source for the record.";
}
