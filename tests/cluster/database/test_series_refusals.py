"""Time series: points count once, nothing is discarded silently, and omitted options keep their values."""

import random
import time
from datetime import UTC, datetime

import pytest
from access import fetch
from models import new_database, shared_node  # noqa: F401
from nodes import wait_for
from prometheus import Client, field, real_prometheus, snappy, write_request
from test_timeseries import DAY, HOUR, write

SECONDS = "/write?db={}&precision=s"
OLD = (int(time.time()) - 3 * DAY) // DAY * DAY


def iso(seconds):
    return datetime.fromtimestamp(seconds, UTC).isoformat()


def total(db, aggregate="sum"):
    return db.run("series.query", measurement="m", aggregate=aggregate)[0]["points"][0][1]


def remote_write(db, body):
    client = Client.of(db)
    response = fetch(client.write_url, "POST", body, client.headers)
    return response.status, response.read().decode()


@pytest.fixture
def rolled(db):
    """A database with one rollup, of the first half of an hour."""
    db.run("series.retention", keep="1d", rollup="1h", keep_rollups="30d")
    db.run("series.write", lines=f"m value=1 {OLD + 60}\nm value=2 {OLD + 1800}", precision="s")
    assert db.run("series.expire")["deleted"] == 2
    return db


@pytest.mark.parametrize("age, reason", [(0, "rolled up"), (40 * DAY, "older than the retention")])
def test_every_path_refuses_a_point_and_endpoints_store_the_rest(rolled, age, reason):
    db, moment, now = rolled, OLD + 60 - age, int(time.time())
    lines = f"m value=1 {moment}\nm value=10 {now}"
    message = db.refused({"op": "series.write", "lines": lines, "precision": "s"})
    assert reason in message and iso(moment)[:19] in message and total(db) == 3

    status, message = write(db, lines, SECONDS)
    assert status == 400 and message.startswith("partial write: the point m") and reason in message
    status, message = remote_write(db, write_request([({"__name__": "m"}, [(moment, 1), (now + 1, 100)])]))
    assert status == 400 and reason in message and total(db) == 113

    db.sql("create table inbox (time)")
    db.sql("create trigger copy after insert on inbox begin insert into stead_points values (1, new.time, 1); end")
    for sql in [
        "insert into stead_points values (1, $1, 1)",
        'insert or ignore into main."stead_points" values (1, $1, 1)',
        "with p as (select 1, $1, 1) replace into stead_points select * from p",
        "update stead_points set time = $1 where value = 10",
        "insert into inbox values ($1)",
    ]:
        message = db.refused({"op": "sql", "sql": sql, "parameters": [moment * 10**9]})
        assert reason in message and str(moment) in message, sql

    db.run("series.expire")
    assert total(db) == 113


def test_periods_without_a_rollup_can_be_filled(rolled):
    lines = f"m value=10 {OLD - 1}\nm value=10 {OLD + 1801}\nm,host=b value=1 {OLD + 60}"
    assert write(rolled, lines, SECONDS)[0] == 204
    rolled.sql("insert into stead_points values (1, $1, 100)", (OLD + HOUR) * 10**9)
    rolled.run("series.expire")
    assert total(rolled) == 123


def test_a_held_policy_accepts_the_points_that_it_keeps(db):
    db.run("series.write", lines="m value=1 0")
    db.run("series.retention", keep="1d")
    db.run("series.write", lines="m value=2 1")
    db.sql("insert into stead_points values (1, 2, 4)")
    assert db.run("series.expire")["deleted"] == 0 and total(db) == 7


def test_random_resends_count_once_while_the_width_changes(db):
    rng, stored = random.Random(112), set()
    for _ in range(30):
        db.run("series.retention", keep="1d", rollup=rng.choice(["10m", "1h", "7h"]))
        times = {OLD - 600 * rng.randrange(300) for _ in range(4)}
        times |= set(rng.sample(sorted(stored), min(len(stored), 3)))
        status, _ = write(db, "".join(f"m value=1 {moment}\n" for moment in times), SECONDS)

        accepted = {moment // 10**9 for [moment] in db.sql("select time from stead_points")}
        assert not accepted & stored and (status == 204) == (accepted == times)
        stored |= accepted
        db.run("series.expire")
        assert total(db, "count") == len(stored)
    assert len(stored) > 20


def test_a_query_never_divides_a_rollup(rolled):
    query = {"op": "series.query", "measurement": "m", "aggregate": "sum"}
    for options in [{"every": "10m"}, {"from": iso(OLD + 600)}, {"to": iso(OLD + 600)}]:
        assert "divides the rollup" in rolled.refused(query | options)

    for options in [{"every": "2h"}, {"from": iso(OLD), "to": iso(OLD + HOUR)}]:
        assert rolled.transaction(query | options)[0][0]["points"][0][1] == 3
    assert rolled.transaction(query | {"from": iso(OLD + 1801)}) == [[]]

    age = f"{int(time.time()) - OLD - 600}s"
    for options in [{"from": age}, {"to": age}, {"from": age, "every": "1h"}]:
        assert rolled.transaction(query | options)[0][0]["points"][0][1] == 3


def test_prometheus_is_told_about_rollups(rolled, tmp_path):
    url = f"{rolled.node.ready['endpoints']['timeseries']}/api/v1/prom/read?db={rolled.name}"
    credentials = f"{rolled.user.key}:{rolled.user.secret}"
    rolled.run("series.write", lines=f"m value=5 {OLD + DAY}", precision="s")

    remote = {"url": url, "authorization": {"credentials": credentials}, "read_recent": True}
    with real_prometheus(tmp_path, remote_read=[remote]) as reader:
        assert reader.values("m", OLD + DAY) == ["5"]
        _, body = reader.call("query", query="sum_over_time(m[2d])", time=OLD + DAY)
        assert body["data"]["result"] == [] and "rollups" in body["warnings"][0]


def test_remote_write_reports_what_it_cannot_store(db):
    name = field(1, field(1, b"__name__") + field(2, b"m"))
    sample = field(2, b"\x09" + bytes(7) + b"\x40\x10\x01")
    for number, what in [(3, "an exemplar"), (4, "a native histogram")]:
        status, message = remote_write(db, snappy(field(1, name + sample + field(number, b"\x18\x02"))))
        assert status == 400 and f"m has {what}" in message and total(db) == 2

    metadata = field(3, b"\x08\x01" + field(2, b"m"))
    assert remote_write(db, snappy(metadata))[0] == 204


def test_prometheus_continues_after_a_partial_write(db, tmp_path):
    db.run("series.retention", measurement="expired", keep="1ms")
    remote = {
        "url": Client.of(db).write_url,
        "basic_auth": {"username": db.user.key, "password": db.user.secret},
        "queue_config": {"batch_send_deadline": "100ms"},
    }

    def send(server):
        now = time.time()
        server.write([({"__name__": name}, [(now, 1)]) for name in ("expired", "m")])
        return db.run("series.list", measurement="m") and total(db) >= 30

    with real_prometheus(tmp_path, remote_write=[remote]) as server:
        wait_for(lambda: send(server))
    assert [series["measurement"] for series in db.run("series.list")] == ["m"]


def test_promql_reads_every_point_or_fails(db):
    db.run("series.write", lines='m value=1 1000001\nm value=2 1000002\nnote value="text" 0')
    client = Client.of(db)
    assert [client.values(query, 1) for query in ("m", "sum_over_time(m[1m])")] == [["2"], ["3"]]
    assert client.values('count({__name__=~".+"})', 1) == ["1"]

    for query, message in [("rate(m[1m])", "one millisecond"), ("note", "is not a number")]:
        status, body = client.call("query", query=query, time=1)
        assert status == 422 and message in body["error"]


def test_aggregates_do_not_round_integers(db):
    db.run("series.write", lines=f"m v={2**53 + 1}i 1\nm v=5i 0")
    assert (total(db, "last"), total(db, "min")) == (2**53 + 1, 5)
    for aggregate in ["max", "sum"]:
        assert "2^53" in db.refused({"op": "series.query", "measurement": "m", "aggregate": aggregate})


def test_a_policy_keeps_the_rules_that_are_not_repeated(rolled):
    def change(**options):
        policy = rolled.run("series.retention", **options)[-1]
        return policy["keep"], policy["rollup"], policy["keep_rollups"]

    assert rolled.command("series", "retention", "--keep", "3d").split()[-4:] == ["*", "3d", "1h", "30d"]
    assert change(rollup="2h") == ("3d", "2h", "30d")
    assert change(keep="forever") == (None, "2h", "30d")
    assert change(measurement="m", keep="2d") == ("2d", "2h", "30d")
    assert "raise --keep-rollups" in rolled.refused({"op": "series.retention", "keep": "60d"})
    assert change(measurement="m", keep_rollups="forever") == ("2d", "2h", None)

    # Points would now expire without a summary, so the change waits.
    assert change(measurement="m", rollup="none") == ("2d", None, None)
    assert "from" in rolled.run("series.retention")[-1]


def test_indexes_keep_the_options_that_are_not_repeated(db):
    db.sql("create table notes (title, body)")
    db.sql("insert into notes values ('tea', 'brewed')")
    db.command("search", "create", "notes", "title", "--tokenizer", "porter")
    db.command("search", "create", "notes", "title", "body")
    assert len(db.run("search.query", table="notes", query="brewing")) == 1

    db.command("doc", "index", "people", "email", "--unique")
    db.command("doc", "index", "people", "email")
    db.refused({"op": "doc.put", "collection": "people", "documents": [{"email": "a"}] * 2}, status=409)


def test_a_raw_query_reports_the_rollups_that_it_omits(rolled):
    query = {"op": "series.query", "measurement": "m"}
    queries = [query, {**query, "aggregate": "sum"}, {**query, "from": "1h"}]
    assert rolled.user.json(f"databases/{rolled.name}/transaction", queries)["truncated"] == [0]


@pytest.mark.parametrize("options", [[], ["--rollup", "none"], ["--keep-rollups", "2d"]])
def test_free_now_needs_no_other_option(db, options):
    assert "no default policy" in db.refused({"op": "series.retention", "free_now": True})
    db.run("series.write", lines=f"m value=1 {OLD}", precision="s")
    db.run("series.retention", keep="1d", rollup="1h")
    assert db.run("series.expire")["deleted"] == 0
    assert "no policy of its own" in db.refused({"op": "series.retention", "measurement": "m", "free_now": True})

    db.command("series", "retention", "--free-now", *options)
    assert db.run("series.retention")[0]["keep"] == "1d"
    assert db.run("series.expire")["deleted"] > 0
