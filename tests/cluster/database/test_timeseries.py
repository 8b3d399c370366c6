"""Time series: ingest protocols, queries, retention, rollups and the node's own metrics."""

import base64
import gzip
import json
import random
import time
from collections import defaultdict
from datetime import datetime

import pytest
from access import User, fetch
from models import Database, new_database, shared_node  # noqa: F401
from nodes import wait_for
from servers import free_port, running

HOUR, DAY = 3600, 86400


def write(db, body, path="/write?db={}", **headers):
    """Returns the status and the error message."""
    headers = {"authorization": f"Token {db.user.key}:{db.user.secret}", **headers}
    url = db.node.ready["endpoints"]["timeseries"] + path.format(db.name)
    body = body.encode() if isinstance(body, str) else body
    response = fetch(url, "POST", body, {name.replace("_", "-"): value for name, value in headers.items()})
    return response.status, json.loads(response.read() or "{}").get("message")


def test_line_protocol(node, db):
    assert fetch(node.ready["endpoints"]["timeseries"] + "/ping").status == 204
    lines = '\ufeff# comment\r\nmy\\ cpu,b=2,a=x\\,y f=1e3,i=-5i,u=7u,ok=true,s="a \\"b\\",\nc" -1\r\n\r\n'
    assert write(db, lines) == (204, None)
    rows = db.sql("select measurement, tags, time, field, coalesce(value, text) from stead_samples order by field")
    assert {tuple(row[:3]) for row in rows} == {("my cpu", '{"a":"x,y","b":"2"}', -1)}
    assert dict(row[3:] for row in rows) == {"f": 1000.0, "i": -5, "u": 7, "ok": 1, "s": 'a "b",\nc'}

    basic = "Basic " + base64.b64encode(f"{db.user.key}:{db.user.secret}".encode()).decode()
    body = gzip.compress(b"m,a=1,b=2 v=1 5\nm,b=2,a=1 v=2 5\nm,a=1,b=2 v=3 6\nm,b=2,a=1 v=4 6\nm,a=1,b=2 v=5 6")
    path = "/api/v2/write?org=any&bucket={}&precision=s"
    assert write(db, body, path, authorization=basic, content_encoding="gzip") == (204, None)
    [series] = db.run("series.query", measurement="m")
    assert series["points"] == [["1970-01-01T00:00:05Z", 2], ["1970-01-01T00:00:06Z", 5]]

    assert write(db, "now v=1")[0] == 204
    assert len(db.run("series.query", measurement="now", **{"from": "1h"})) == 1
    assert b"stead_timeseries_points_total" in fetch(node.ready["endpoints"]["api"] + "/metrics").read()


def test_a_refused_batch_changes_nothing(node, db):
    for line, cause in [
        (b"m", "invalid field"),
        (b"m v=", "invalid field value"),
        (b"m v=NaN", "invalid field value"),
        (b"m v=1,5", "invalid field"),
        (b"m v=18446744073709551615u", "invalid field value"),
        (b"m,host v=1", "invalid tag"),
        (b"m,a=1,a=2 v=1", "invalid tag"),
        (b'm v="open', "invalid string"),
        (b"m v=1 2026-01-01", "invalid timestamp"),
        (b"m v=1 1700000000000000000", "invalid timestamp"),
        (b"m\xff v=1", "invalid UTF-8"),
    ]:
        status, message = write(db, b"good v=1\n\n" + line + b"\n", "/write?db={}&precision=s")
        assert status == 400 and message.startswith(f"line 3: {cause}"), (line, message)
    assert write(db, gzip.compress(b"\n" * (17 << 20)), content_encoding="gzip")[0] == 413
    assert write(db, gzip.compress(b"m v=1")[:-4], content_encoding="gzip")[0] == 400
    assert write(db, b"\x02\x04\x0a\x05", "/api/v1/prom/write?db={}") == (
        400,
        "invalid remote write request: it is truncated",
    )
    assert write(db, "m v=1", "/write?db=missing")[0] == 404
    assert write(db, "m v=1", authorization=f"Token {db.user.key}:wrong")[0] == 401
    assert write(Database(node, db.name, User(node, "reader", "--read-only")), "m v=1")[0] == 403
    assert db.sql("select name from sqlite_schema") == []


def test_queries(db):
    lines = "cpu,host=a,dc=x v=1 0\ncpu,host=a,dc=x v=3 59\ncpu,host=a,dc=x v=5 60\ncpu,host=b,dc=x v=8 30\n"
    assert db.command("series", "write", "--precision", "s", stdin=lines) == "written: 4\n"

    def values(*options):
        result = json.loads(db.command("series", "query", "cpu", "--json", *options))
        return [[value for _, value in series["points"]] for series in result]

    assert values("--every", "1m") == [[2, 5], [8]]
    assert values("--tag", "host=a", "--from", "1970-01-01 00:00:01", "--to", "1970-01-01T01:01:00+01:00") == [[3]]
    assert values("--every", "1m", "--aggregate", "last", "--group-by", "dc") == [[3, 5]]
    assert values("--aggregate", "sum", "--group-by") == [[17]]
    assert [series["tags"]["host"] for series in db.run("series.list")] == ["a", "b"]
    assert "invalid duration" in db.refused({"op": "series.query", "measurement": "cpu", "every": "0s"})
    assert db.sql("select time_bucket('1m', time) / 1e9, sum(value) from stead_samples group by 1") == [
        [0, 12],
        [60, 5],
    ]
    db.sql("insert into stead_points select id, 90e9, 2 from stead_series where tags ->> 'host' = 'b'")
    assert values("--tag", "host=b") == [[8, 2]]
    assert "TEXT value" in db.refused({"op": "sql", "sql": "insert into stead_points values (1, '2026-01-01', 1)"})
    buckets = "select time_bucket(10, -1), time_bucket('1h', '2026-03-01 10:59:00'), time_bucket('1h', null)"
    assert db.sql(buckets) == [[-10, "2026-03-01T10:00:00Z", None]]


def test_rollups_stay_correct_with_late_points(db):
    rng, now, points = random.Random(22), int(time.time()), {}
    functions = {"sum": sum, "min": min, "max": max, "count": len, "last": lambda values: values[-1]}
    functions["mean"] = lambda values: sum(values) / len(values)
    db.run("series.write", lines="kept v=1 0\ndropped v=1 0\nancient v=1 0")
    db.command("series", "retention", "--keep", "1d", "--rollup", "1h", "--keep-rollups", "30d", "--free-now")
    db.run("series.retention", measurement="kept", keep="forever")
    db.run("series.retention", measurement="dropped", rollup="none", free_now=True, keep="1d")
    times = sorted(rng.sample(range(now - DAY - 8 * HOUR, now - DAY + 2 * HOUR), 300))
    for start in range(0, len(times), 100):
        batch = {moment: rng.randrange(100) for moment in times[start : start + 100]}
        points |= batch
        db.run(
            "series.write", lines="".join(f"m v={value}i {moment}\n" for moment, value in batch.items()), precision="s"
        )
        if start < 200:
            assert db.run("series.expire")["deleted"] > 0
        buckets = defaultdict(list)
        for moment, value in sorted(points.items()):
            buckets[moment - moment % (2 * HOUR)].append(value)
        query = {"op": "series.query", "measurement": "m", "every": "2h"}
        results = db.transaction(*[{**query, "aggregate": name} for name in functions])
        for function, [series] in zip(functions.values(), results, strict=True):
            found = {datetime.fromisoformat(moment).timestamp(): value for moment, value in series["points"]}
            assert found == {moment: function(values) for moment, values in buckets.items()}
    db.command("series", "expire")
    assert db.sql("select count(*) from stead_samples where measurement = 'm' and time < $1", (now - DAY) * 10**9) == [
        [0]
    ]
    assert [series["measurement"] for series in db.run("series.list")] == ["kept", "m"]


@pytest.mark.full
def test_large_batches_expire_in_steps(db):
    assert write(db, "".join(f"m v=1i {moment}\n" for moment in range(150_000)))[0] == 204
    assert write(db, "".join(f"m v=2i {moment}\n" for moment in range(500_001)))[0] == 413
    db.run("series.retention", keep="1d", rollup="1h", free_now=True)
    assert [db.run("series.expire") for _ in range(2)] == [
        {"deleted": 100_000, "more": True},
        {"deleted": 50_000, "more": False},
    ]
    assert db.sql("select count, sum from stead_rollups") == [[150_000, 150_000]]


@pytest.mark.essential
def test_prometheus_remote_write(node, db, tmp_path):
    port = free_port()
    config = {
        "global": {"scrape_interval": "1s"},
        "scrape_configs": [{"job_name": "self", "static_configs": [{"targets": [f"127.0.0.1:{port}"]}]}],
        "remote_write": [
            {
                "url": f"{node.ready['endpoints']['timeseries']}/api/v1/prom/write?db={db.name}",
                "basic_auth": {"username": db.user.key, "password": db.user.secret},
                "queue_config": {"batch_send_deadline": "100ms"},
            }
        ],
    }
    (tmp_path / "config.yml").write_text(json.dumps(config))
    options = [f"--config.file={tmp_path}/config.yml", f"--storage.tsdb.path={tmp_path}/data"]
    with running(["prometheus", *options, f"--web.listen-address=127.0.0.1:{port}", "--log.level=warn"], port):
        query = {"measurement": "up", "aggregate": "max", "from": "1h"}
        [up] = wait_for(lambda: [each for each in db.run("series.query", **query) if each["points"][0][1] == 1])
    assert up["tags"] == {"instance": f"127.0.0.1:{port}", "job": "self"}
    assert len(db.run("series.list", limit=1000)) > 100


def test_own_metrics_survive_a_restart_and_the_leader_applies_retention(cluster, monkeypatch):
    def history():
        series = User(node).json("series/history", seconds=HOUR)["series"]
        return {each["name"]: each["points"] for each in series}

    monkeypatch.setenv("STEAD_TEST_TIMER_DIVISOR", "100")
    node = cluster.found("--enable", "timeseries")
    db = Database(node)
    db.run("series.write", lines="old v=1 0\nnew v=1")
    db.run("series.retention", keep="1d", free_now=True)
    wait_for(lambda: db.sql("select measurement from stead_samples") == [["new"]])
    before = wait_for(history)
    assert before["rss_bytes"][0][1] > 1 << 20 and "requests" in before
    policy = {"measurement": "stead", "keep": "7d", "rollup": "1h", "keep_rollups": "365d"}
    assert Database(node, "metrics").run("series.retention") == [policy]
    node.kill()
    node.start("--enable", "timeseries")
    assert history()["rss_bytes"][0] == before["rss_bytes"][0]
