"""The system database: its tables, the caller's rights, and conditions that narrow a scan."""

import json
import random
import re
import sqlite3
import urllib.request
from pathlib import Path

import pytest
from access import BUCKET, User
from conftest import made
from nodes import wait_for

# More than the first page of a listing.
NUMBERED = [f"2026/{number:03}" for number in range(130)]
UNUSUAL = [
    "A",
    "a",
    "a b+c&d=%41",
    "a/b",
    "a_b",
    "aB",
    "a\U0010ffff",
    "a\U0010ffffz",
    "b",
    "10",
    "9",
    "é",
    "\ue000",
    "[x]",
    "*",
]


def rows(user, sql, *parameters):
    return user.json("databases/system/sql", {"sql": sql, "parameters": parameters})[
        "results"
    ][0]["rows"]


def column(user, sql, *parameters):
    return [value for (value,) in rows(user, sql, *parameters)]


def failure(user, sql, **fields):
    response = user.call("databases/system/sql", {"sql": sql, **fields})
    assert response.status >= 400, sql
    return response.status, json.load(response)["detail"]


def requests(node, operation):
    with urllib.request.urlopen(
        f"{node.ready['endpoints']['api']}/metrics"
    ) as response:
        return sum(
            map(
                int,
                re.findall(
                    rf'stead_requests_total{{gateway="api",operation="{operation}".* (\d+)',
                    response.read().decode(),
                ),
            )
        )


@pytest.fixture(scope="module")
def root():
    for cluster in made():
        user = User(cluster.found())
        for bucket, keys in {
            "photos": NUMBERED + UNUSUAL,
            "123": ["a", "z"],
            "empty": [],
        }.items():
            user.s3.create_bucket(Bucket=bucket)
            for key in keys:
                user.s3.put_object(
                    Bucket=bucket,
                    Key=key,
                    Body=key.encode(),
                    ContentType="text/plain",
                    Metadata={"by": "ada"},
                )
        user.node.run("bucket", "create", "history", "--versioned")
        for key in "aabbc":
            user.s3.put_object(Bucket="history", Key=key, Body=b"12")
        user.s3.delete_object(Bucket="history", Key="b")
        yield user


def test_objects_and_events(root):
    sizes = dict(rows(root, "select bucket, sum(size) from objects group by 1"))
    assert (sizes["photos"], sizes["123"], sizes["history"]) == (
        len("".join(NUMBERED + UNUSUAL).encode()),
        2,
        4,
    )
    assert sizes == dict(
        rows(root, "select name, bytes from buckets where objects > 0")
    )
    assert column(root, "select key from objects where bucket = 'photos'") == sorted(
        NUMBERED + UNUSUAL
    )
    joined = "select content_type, metadata ->> 'by', kind, actor from objects join events using (position, bucket, key) where bucket = '123'"
    assert rows(root, joined) == [["text/plain", "ada", "object.put", "root"]] * 2
    versions = "select latest, delete_marker from object_versions where bucket = 'history' and key = 'b'"
    assert rows(root, versions) == [[1, 1], [0, 0], [0, 0]]
    positions = column(root, "select position from events")
    assert len(positions) > 150 and positions == list(range(1, len(positions) + 1))


def test_every_documented_column_has_values(root, tmp_path):
    for name in ["store", "backups"]:
        (tmp_path / name).mkdir()
    User(root.node, "former", "--bucket", "photos", "--read-only").revoke()
    assert failure(root, "select * from exports") == (
        503,
        "cannot read exports: module nfs is not running on this node",
    )
    for command in [
        "module enable nfs",
        "db create shop",
        "volume create disk --size 1M",
        "volume snapshot create disk@first",
        "snapshot create history monday",
        "quota set 123 --size 1MiB --objects 7",
        f"store add cold dir --path {tmp_path}/store",
        f"backup target add nas --every off dir --path {tmp_path}/backups",
        "lock acquire deploy --ttl 3600",
    ]:
        root.node.run(*command.split())
    wait_for(
        lambda: column(root, "select running from modules where name = 'nfs'") == [1]
    )
    root.node.run("export", "add", "empty", "--allow", "127.0.0.1")

    manual = (Path(__file__).parents[3] / "docs/reference/database.md").read_text()
    documented = {
        name: columns.split(", ")
        for name, columns in re.findall(
            r"^\| `(\w+)` \|.*\| ([\w, ]+) \|$", manual, re.MULTILINE
        )
    }
    assert sorted(
        column(root, "select name from sqlite_schema where type = 'table'")
    ) == sorted(documented)
    unset = set()
    for table, names in documented.items():
        assert column(root, "select name from pragma_table_info(?)", table) == names
        (counts,) = rows(
            root, f"select {', '.join(f'count({name})' for name in names)} from {table}"
        )
        unset |= {
            f"{table}.{name}"
            for name, count in zip(names, counts, strict=True)
            if not count
        }
        key = ", ".join(
            column(root, "select name from pragma_table_info(?) where pk", table)
        )
        assert (
            rows(root, f"select {key} from {table} group by {key} having count(*) > 1")
            == []
        )
    optional = "buckets.replicas buckets.erasure nodes.site nodes.rack volumes.node volumes.store databases.node backup_targets.problem"
    assert unset <= set(optional.split())
    assert rows(root, "select max_bytes, max_objects, used_objects from quotas") == [
        [1 << 20, 7, 2]
    ]
    assert rows(root, "select volume, name from volume_snapshots") == [
        ["disk", "first"]
    ]
    assert (
        rows(
            root, "select * from volume_snapshots where volume in ('other', '', '../x')"
        )
        == []
    )
    assert rows(root, "select leader, voter, local, witness from nodes") == [
        [1, 1, 1, 0]
    ]
    assert rows(root, "select read_only, buckets from keys where name = 'former'") == [
        [1, '["photos"]']
    ]
    everything = json.dumps(
        [rows(root, f"select * from {table}") for table in documented]
    )
    assert root.secret not in everything and "sealed_secret" not in everything


def test_results_equal_those_of_ordinary_tables(root):
    rng, reference = random.Random(22), sqlite3.connect(":memory:")
    keys = [*UNUSUAL, "", "2026/", "2026/099", "2026/1", "c", "z"]
    literals = [f"'{key}'" for key in keys] + [
        "null",
        "10",
        "x'61'",
        "'a' collate nocase",
        "'a' || char(0)",
    ]
    comparisons = ["=", "<", "<=", ">", ">="]
    buckets = [
        "'photos'",
        "'history'",
        "123",
        "'missing'",
        "''",
        "'a/b'",
        "'..'",
        "null",
        "'PHOTOS' collate nocase",
    ]
    of_objects = [
        lambda: f"key {rng.choice(comparisons)} {rng.choice(literals)}",
        lambda: (
            f"key {rng.choice(['like', 'glob'])} '{rng.choice(keys)}{rng.choice(['%', '*', '_', '?', '[ab]*', ''])}'"
        ),
        lambda: f"key in ({rng.choice(literals)}, {rng.choice(literals)})",
        lambda: f"bucket = {rng.choice(buckets)}",
        lambda: f"bucket in ({rng.choice(buckets)}, {rng.choice(buckets)})",
    ]
    (time,) = column(root, "select time from events where position = 70")
    of_events = [
        lambda: (
            f"position {rng.choice(comparisons)} {rng.choice([-1, 0, 1, 2, 100, 101, 99.5, 'null', repr('7'), 2**63 - 1])}"
        ),
        lambda: (
            f"time >= '{rng.choice([time, time[:10], time[:4], '1900-01-01', '2000-13-45', '9999-01-01'])}'"
        ),
        lambda: (
            f"kind = '{rng.choice(['object.put', 'object.*', 'bucket.created', ''])}'"
        ),
        lambda: f"actor = '{rng.choice(['root', 'nobody'])}'",
        lambda: (
            f"stream = '{rng.choice(['bucket/photos', 'bucket/123', 'bucket/missing', 'other', ''])}'"
        ),
    ]
    for table, columns, conditions in [
        ("objects", "bucket text, key text", of_objects),
        ("object_versions", "bucket text, key text, position integer", of_objects),
        (
            "events",
            "position integer, time text, kind text, actor text, stream text",
            of_events,
        ),
    ]:
        names = ", ".join(definition.split()[0] for definition in columns.split(", "))
        reference.execute(f"create table {table} ({columns})")
        reference.executemany(
            f"insert into {table} values ({re.sub(r'[a-z]+', '?', names)})",
            rows(root, f"select {names} from {table}"),
        )
        for _ in range(60):
            where = rng.choice([" and ", " and ", " or "]).join(
                rng.choice(conditions)() for _ in range(rng.randint(1, 3))
            )
            order = rng.choice(["1", "2", "1, 2", "1 desc"])
            sql = f"select {names} from {table} where {where} order by {order}"
            actual, expected = (
                rows(root, sql),
                [list(row) for row in reference.execute(sql)],
            )
            assert sorted(actual) == sorted(expected), sql
            first = int(order[0]) - 1
            assert [row[first] for row in actual] == [row[first] for row in expected], (
                sql
            )


@pytest.mark.parametrize(
    ("query", "operation", "expected"),
    [
        ("objects where bucket = 'photos'", "ListObjects", 2),
        ("objects where bucket = 'photos' order by key limit 5", "ListObjects", 1),
        ("objects where bucket = 'photos' and key = 'b'", "ListObjects", 1),
        ("objects where bucket = 'photos' and key glob '2026/12*'", "ListObjects", 1),
        ("objects where bucket = 'photos' and key like '2026/12%'", "ListObjects", 1),
        (
            "objects where bucket = 'photos' and key between '2026/090' and '2026/120'",
            "ListObjects",
            1,
        ),
        (
            "object_versions where bucket = 'photos' and key > '2026/120'",
            "ListObjects",
            1,
        ),
        ("events where position between 90 and 120", "Log", 1),
        ("events where position = 7", "Log", 1),
        ("events where kind = 'bucket.created'", "Log", 1),
        ("events order by position limit 5", "Log", 1),
    ],
)
def test_conditions_limit_the_pages_read(root, query, operation, expected):
    before = requests(root.node, operation)
    assert rows(root, f"select * from {query}")
    assert requests(root.node, operation) - before == expected


def test_rows_are_filtered_by_the_callers_rights(root):
    alice, scoped = (
        User(root.node, "alice"),
        User(root.node, "app", "--bucket", "123", "--read-only"),
    )
    alice.s3.create_bucket(Bucket="diary")
    alice.s3.put_object(Bucket="diary", Key="monday", Body=b"")
    for user, bucket in [(alice, "diary"), (scoped, "123")]:
        assert column(user, "select name from buckets") == [bucket]
        for table in ["objects", "object_versions"]:
            assert column(user, f"select distinct bucket from {table}") == [bucket]
            assert rows(user, f"select * from {table} where bucket = 'photos'") == []
        assert (
            rows(user, "select * from events where stream in ('bucket/photos', '')")
            == []
        )
        assert rows(user, "select * from databases") == []
        assert column(user, "select name from locks") == [
            lock["name"] for lock in user.json("locks")["items"]
        ]
        for table in [
            "keys",
            "nodes",
            "system_events",
            "settings",
            "stores",
            "volumes",
            "volume_snapshots",
            "health_checks",
        ]:
            status, message = failure(user, f"select * from {table}")
            assert status == 403 and message.startswith(f"cannot read {table}: "), (
                message
            )
    assert rows(alice, "select kind, bucket from events") == [
        ["bucket.created", "diary"],
        ["object.put", "diary"],
    ]
    # These events predate the key.
    assert rows(scoped, "select * from events where kind = 'object.put'") == []
    alice.revoke()
    assert failure(alice, "select * from objects")[0] == 403


def test_bucket_policies_apply(root):
    root.s3.create_bucket(Bucket=BUCKET)
    for key in ["public/a", "private/b"]:
        root.put(key, b"", Metadata={"note": "secret"})
    guest, listing = (
        User(root.node, "guest"),
        f"select key from objects where bucket = '{BUCKET}'",
    )
    for condition, visible in [
        ({"IpAddress": {"aws:SourceIp": "127.0.0.0/8"}}, ["private/b", "public/a"]),
        ({"IpAddress": {"aws:SourceIp": "192.0.2.0/24"}}, []),
        ({"Bool": {"aws:SecureTransport": "true"}}, []),
        ({"StringLike": {"s3:prefix": "public/*"}}, []),
    ]:
        root.set_policy("", Effect="Allow", Action="s3:ListBucket", Condition=condition)
        assert column(guest, listing) == visible, condition
    assert rows(
        guest,
        f"select key, metadata from objects where bucket = '{BUCKET}' and key glob 'public/*'",
    ) == [["public/a", None]]
    root.s3.delete_bucket_policy(Bucket=BUCKET)


def test_it_is_read_only(root):
    for sql in [
        "delete from objects",
        "drop table objects",
        "create table t (a)",
        "create virtual table temp.keys using stead_system",
    ]:
        assert failure(root, sql)[0] < 500
    assert failure(root, "select * from objects", at="2026-01-01T00:00:00Z")[0] == 400
    assert rows(root, "select count(*) from objects where bucket = '123'") == [[2]]


@pytest.mark.full
def test_a_follower_is_current_and_fails_without_a_quorum(three):
    leader = three.leader()
    follower = next(node for node in three.nodes if node is not leader)
    leader.run("bucket", "create", "fresh")
    query = [
        "db",
        "sql",
        "system",
        "select name || ':' || (select sum(voter) from nodes) from buckets",
    ]
    assert "fresh:3" in follower.run(*query).stdout
    for node in three.nodes:
        if node is not follower:
            node.kill()
    wait_for(lambda: follower.run(*query, check=False).returncode == 1)
