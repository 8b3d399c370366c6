//! The list of tables. To add one, name its route and fields here, and its columns in `docs/reference/database.md`.

use crate::schema::{Column, Index, Partitions, Table, boolean, integer, text};

const fn table(
    name: &'static str,
    route: &'static str,
    rows: &'static str,
    columns: &'static [Column],
) -> Table {
    Table { name, route, rows, partitions: Partitions::Single, primary_key: 1, columns }
}

impl Table {
    const fn per(self, partitions: Partitions) -> Self {
        Self { partitions, ..self }
    }

    const fn key(self, primary_key: usize) -> Self {
        Self { primary_key, ..self }
    }
}

const BUCKET: Column = text("bucket").index(Index::Partition);
const POSITION: Column = integer("position").index(Index::Position);
const TIME: Column = text("time").path("line.at").index(Index::Time);
const KIND: Column = text("kind").path("line.kind").index(Index::Parameter);
const ACTOR: Column = text("actor").path("line.actor").index(Index::Parameter);
const STREAM: Column = text("stream").path("line.stream");
const NODE: Column = text("node").path("line.node");

#[rustfmt::skip]
pub const BUCKETS: Table = table("buckets", "buckets", "/items", &[
    text("name"), text("owner"), text("created"), text("versioning"), integer("objects"), integer("bytes"),
    integer("versions"), integer("version_bytes"), integer("replicas").path("copies"), text("erasure"),
    boolean("public_s3"), boolean("public_ipfs"),
]);

#[rustfmt::skip]
pub const VOLUMES: Table = table("volumes", "volumes", "", &[
    text("name"), text("created"), integer("size_bytes"), integer("allocated_bytes"), text("node"), text("store"),
    integer("snapshots"), boolean("write_back"),
]);

#[rustfmt::skip]
pub const TABLES: &[Table] = &[
    BUCKETS,
    table("objects", "objects/{}", "/items", &[
        BUCKET, text("key").index(Index::Key), integer("size"), text("modified").path("at"),
        text("content_type").path("headers.content-type"), text("etag"), text("cid"), text("version"),
        integer("position"), text("metadata"),
    ]).per(Partitions::Buckets).key(2),
    table("object_versions", "objects/{}?versions=true", "/items", &[
        BUCKET, text("key").index(Index::VersionKey), text("version"), integer("size"), text("modified").path("at"),
        boolean("latest"), boolean("delete_marker").path("marker"), text("etag"), text("cid"), integer("position"),
    ]).per(Partitions::Buckets).key(3),
    table("events", "log?stream={}", "/items", &[
        POSITION, TIME, KIND, ACTOR, STREAM.index(Index::Partition), text("bucket").path("line.body.bucket"),
        text("key").path("line.body.key"), NODE, text("cid"), text("body").path("line.body"),
    ]).per(Partitions::Streams),
    // Without the bodies, which contain encrypted secrets.
    table("system_events", "log?tenant=system", "/items", &[
        POSITION, TIME, KIND, ACTOR, STREAM.index(Index::Parameter), NODE, text("cid"),
    ]),
    table("nodes", "cluster", "/nodes", &[
        text("id"), text("name"), text("state"), boolean("leader"), boolean("voter"), boolean("witness"),
        boolean("draining"), boolean("local").path("this"), integer("lag").path("behind"), integer("capacity_bytes"),
        text("site"), text("rack"), text("addresses"),
    ]),
    table("keys", "keys", "/items", &[
        text("access_key"), text("name"), text("created"), text("revoked"),
        boolean("read_only").path("scope.read_only"), text("buckets").path("scope.buckets"), text("permissions"),
    ]),
    table("databases", "databases", "", &[
        text("name"), text("created"), integer("size_bytes"), integer("history_secs"), text("oldest"), text("node"),
    ]),
    VOLUMES,
    table("volume_snapshots", "volumes/{}/snapshots", "", &[
        text("volume").path("").index(Index::Partition), text("name"), text("created"), integer("size_bytes"),
        integer("allocated_bytes"), boolean("scheduled"),
    ]).per(Partitions::Volumes).key(2),
    table("snapshots", "snapshots", "/snapshots", &[
        text("bucket"), text("name"), text("created"), integer("position"),
    ]).key(2),
    table("quotas", "quotas", "/quotas", &[
        text("bucket"), integer("max_bytes").path("limits.bytes"), integer("max_objects").path("limits.objects"),
        integer("used_bytes"), integer("used_objects"),
    ]),
    table("exports", "exports", "/exports", &[text("bucket"), text("rules")]),
    table("stores", "stores", "/stores", &[
        text("name"), text("location"), text("class"), boolean("encrypted"), boolean("draining"), integer("blocks"),
        integer("bytes"), integer("free_bytes"), text("buckets"), text("problems"),
    ]),
    table("backup_targets", "backup/targets", "", &[
        text("name"), text("location"), boolean("running"), text("schedule"), text("jobs"), text("problem"),
    ]),
    table("locks", "locks", "/items", &[
        text("name"), text("owner"), text("actor"), text("since"), integer("token"), integer("ttl_secs").path("ttl_s"),
    ]),
    table("health_checks", "doctor", "/checks", &[
        text("name"), text("message"), text("status").path("verdict"), text("next_step").path("next"),
    ]).key(2),
    table("modules", "modules", "/items", &[
        text("name"), boolean("running"), boolean("optional"), text("endpoint"), text("summary"),
    ]),
    table("settings", "config", "/settings", &[
        text("name"), text("value"), text("origin"), boolean("shared"), boolean("live"),
    ]),
];
