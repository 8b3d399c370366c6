"""The Prometheus query API: Grafana's requests, access, names, retention, limits and clusters."""

import base64
import json
import math
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from access import User, fetch
from models import Database, new_database, shared_node  # noqa: F401
from nodes import wait_for
from prometheus import STALE, Client, field, real_prometheus, snappy

HOUR, DAY = 3600, 86400
SLOW = "max_over_time(quantile_over_time(0.5, vector(time())[1d:1s])[1d:1s])"


def remote_read(db, body):
    url = f"{db.node.ready['endpoints']['timeseries']}/api/v1/prom/read?db={db.name}"
    return fetch(url, "POST", body, Client.of(db).headers)


def read_request(name):
    return snappy(field(1, b"\x10\x7f" + field(3, field(2, b"__name__") + field(3, name))))


def test_the_requests_of_grafana(node, db):
    client = Client.of(db)
    for method in ["GET", "POST"]:
        assert client.data("query", method, query="1+1", time=4) == {"resultType": "scalar", "result": [4, "2"]}
        assert client.data("query", method, query="up") == {"resultType": "vector", "result": []}
        assert client.data("labels", method) == client.data("query_exemplars", method, query="up") == []
    assert client.data("status/buildinfo", "GET")["version"] == "2.42.0"
    assert (client.data("metadata", "GET"), client.data("rules", "GET")) == ({}, {"groups": []})
    client.write([({"__name__": "up", "job": job}, [(at, 1)]) for job, at in [("a", 10), ("b", 20), ("c", 30)]])
    assert client.data("label/job/values", "GET", start=11, end=20) == ["b"]
    _, body = client.call("series", match=["up"], limit=2)
    assert len(body["data"]) == 2 and "truncated" in body["warnings"][0]
    assert client.values("count(up)", 40, lookback_delta="20s") == ["2"]
    for endpoint, parameters, status, message in [
        ("query", {}, 400, "the parameter query is missing"),
        ("query", {"query": "up", "time": "NaN"}, 400, "parameter time: invalid time"),
        ("query", {"query": "histogram_sum(up)"}, 400, "the function histogram_sum is not supported"),
        ("query_range", {"query": "up", "start": 0, "end": 1, "step": "-1"}, 400, "parameter step: invalid duration"),
        ("series", {"match": ["rate(up[1m])"]}, 400, "expected a series selector"),
        ("targets", {}, 404, "not supported"),
    ]:
        found, body = client.call(endpoint, **parameters)
        assert (found, body["status"]) == (status, "error") and message in body["error"], body
    for body in [b"\xff", snappy(b"\x0a\x05"), snappy(b"\x10\x01")]:
        assert remote_read(db, body).status == 400
    metrics = fetch(node.ready["endpoints"]["api"] + "/metrics").read()
    assert b"stead_models_promql_samples_total" in metrics and b'operation="QueryRange"' in metrics


def test_access(node, db):
    def statuses(user, name=db.name):
        other = Database(node, name, user)
        endpoints = ["query", "series", "labels", "label/job/values", "status/buildinfo"]
        found = {Client.of(other).call(endpoint, match=["up"], query="up")[0] for endpoint in endpoints}
        return found | {remote_read(other, read_request(b"up")).status}

    Client.of(db).write([({"__name__": "up"}, [(0, 1)])])
    reader, stranger = (User(node, "grafana", "--bucket", db.name, "--read-only"), User(node, "stranger"))
    assert statuses(reader) == {200}
    assert statuses(stranger) == statuses(reader, Database(node).name) == {403}
    assert stranger.call(f"databases/{db.name}/promql", query="up").status == 403
    assert statuses(stranger, Database(node, user=stranger).name) == {200}
    assert statuses(db.user, "missing") == {404}
    client = Client.of(db)
    client.headers = {"authorization": "Basic " + base64.b64encode(f"{reader.key}:{reader.secret}".encode()).decode()}
    assert client.values("up", 0) == ["1"]
    reader.revoke()
    assert statuses(reader) == {401}
    client.headers = {}
    assert client.call("query", query="1")[0] == 401


def test_names_of_line_protocol_data(db):
    lines = 'my\\ cpu,a.b=1,a_b=2,__name__=x idle=1i,value=2,ok=true,note="text" 1000000\nm v=1 1000001\nm v=2 1999999'
    db.run("series.write", lines=lines)
    client = Client.of(db)
    assert client.data("label/__name__/values") == ["m_v", "my_cpu", "my_cpu_idle", "my_cpu_ok"]
    assert client.data("series", match=["my_cpu"]) == [
        {"__name__": "my_cpu", "__name___": "x", "a_b": "2", "a_b_": "1"}
    ]
    assert client.values("my_cpu_idle + my_cpu + my_cpu_ok", 1) == ["4"]
    assert client.data("query", query="m_v[1m]", time=0.001)["result"][0]["values"] == [[0.001, "1"], [0.001, "2"]]
    output = db.command("series", "promql", "-m_v", "--from", "1970-01-01", "--to", "1970-01-01 00:02", "--step", "1m")
    assert [line.split() for line in output.splitlines()[1:]] == [
        ["{}", f"1970-01-01T00:0{n}:00Z", "-2"] for n in (1, 2)
    ]
    assert json.loads(db.command("series", "promql", "2 * 3", "--json"))["data"]["result"][1] == "6"
    db.run("series.write", lines="m_v value=3 0")
    status, body = client.call("query", query="sum(m_v)", time=1)
    assert status == 422 and "are both named m_v{}" in body["error"]


def test_different_measurements_fields_and_tags_never_share_a_name(db):
    lines = ["m³,id=a value=1", "m²,id=b value=2", "°C value=3", "air 温度=4,湿度=5", "t,室=x value=6"]
    db.run("series.write", lines="\n".join(f"{line} 0" for line in lines))
    db.run("series.write", lines="t,区=x value=7 0")
    client = Client.of(db)
    assert client.data("label/__name__/values") == ["_C", "air#温度", "air#湿度", "m²", "m³", "t"]
    queries = ['{__name__="m³"}', 'm_{id="b"}', "_C", '{__name__="air#温度"}', '{__name__=~".*湿度"}', 't{_="x"}', 't{__="x"}']
    for value, query in enumerate(queries, 1):
        assert client.values(query, 1) == [str(value)], query
    assert client.values('{__name__="°C"}', 1) == ["3"]
    status, body = client.call("query", query="avg(m_)", time=1)
    assert status == 422 and '{__name__="m²"}' in body["error"]


def test_nan_is_invisible_to_other_interfaces_and_expires(db):
    client, now = Client.of(db), int(time.time())
    client.write(
        [
            ({"__name__": "m"}, [(0, 1), (10, STALE), (20, math.nan), (30, 3)]),
            ({"__name__": "n"}, [(0, math.nan), (now, math.nan)]),
        ]
    )
    assert [client.values("m", at) for at in (5, 15, 25, 35)] == [["1"], [], ["NaN"], ["3"]]
    assert db.sql("select count(*), avg(value) from stead_samples") == [[2, 2]]
    db.run("series.retention", keep="1d", rollup="1h", free_now=True)
    assert db.run("series.expire")["deleted"] == 5
    assert db.sql("select count, sum from stead_rollups") == [[2, 4]]
    assert client.values("n", now) == ["NaN"]
    # An older release deletes a series that has only NaNs left.
    db.sql("delete from stead_series where measurement = 'n'")
    assert db.sql("select count(*) from stead_nans") == [[0]]


def test_rollups_are_explicit_and_never_feed_a_rate(node, db):
    client, now = Client.of(db), int(time.time())
    old = (now - 2 * DAY) // HOUR * HOUR
    client.write([({"__name__": "m"}, [(old, 10), (old + 60, 30), (old + 120, 2), (now - 60, 4), (now, 5)])])
    db.transaction({"op": "series.retention", "keep": "1d", "rollup": "1h", "free_now": True}, {"op": "series.expire"})
    assert "warnings" not in client.call("query", query="increase(m[1h])", time=now)[1]
    for query, at in [("increase(m[3d])", now), ("m", old + 60)]:
        assert "rollups (m)" in client.call("query", query=query, time=at)[1]["warnings"][0]
    assert "warning: the result is incomplete" in node.run("series", "promql", db.name, "increase(m[3d])").stderr
    for name, values in {"mean": 14, "sum": 42, "min": 2, "max": 30, "count": 3, "last": 2}.items():
        _, body = client.call("query", query=f'm{{__rollup__="{name}"}}[3d]', time=now)
        recent = ["1", "1"] if name == "count" else ["4", "5"]
        wanted = [[old + 120, str(values)], [now - 60, recent[0]], [now, recent[1]]]
        assert body["data"]["result"] == [{"metric": {"__name__": "m"}, "values": wanted}] and "warnings" not in body
    for query in ['rate(m{__rollup__="last"}[3d])', 'm{__rollup__="median"}', 'm{__rollup__=~"min"}']:
        assert client.call("query", query=query)[0] == 400


def test_limits(node, db):
    client = Client.of(db)
    client.write([({"__name__": "m", "id": str(number)}, [(0, 1)]) for number in range(1000)])
    for query, status, message in [
        ("(" * 30_000 + "1" + ")" * 30_000, 422, "levels of parentheses"),
        ("1+" * 30_000 + "1", 422, "chained or nested operations"),
        ("a" * 70_000, 422, "bytes in a query"),
        ("a" * 270_000, 413, "the body exceeds"),
        ("sum_over_time(m[10y:1s])", 422, "steps in a subquery"),
        ("sum_over_time(m[10d:1s])", 422, "values in memory"),
    ]:
        found, body = client.call("query", query=query, time=0)
        assert found == status and message in body["error"], body
    assert client.values("sum(" * 64 + "m" + " or n" * 136 + ")" * 64, 0) == ["1000"]
    assert "11000 steps" in client.call("query_range", query="m", start=0, end=11_001, step=1)[1]["error"]
    with ThreadPoolExecutor(3) as pool:
        slow = [pool.submit(client.call, "query", query=SLOW, timeout="5s") for _ in range(3)]
        for _ in range(3):
            db.run("series.write", lines="other v=1")
            assert client.values("vector(1)", 0) == ["1"]
        assert not any(query.done() for query in slow)
        assert all(query.result()[0] == 503 and "timeout" in query.result()[1]["error"] for query in slow)


@pytest.mark.full
def test_remote_read_returns_more_than_one_page(db, tmp_path):
    for number in range(3):
        db.run("series.write", lines=f"m,id={number} value=1 0")
    db.sql("insert into stead_points select id, value * 1000000, 1 from stead_series, generate_series(1, 399999)")
    assert "samples in a result" in Client.of(db).call("query", query="m[1h]", time=400)[1]["error"]
    url = f"{db.node.ready['endpoints']['timeseries']}/api/v1/prom/read?db={db.name}"
    remote = {"url": url, "authorization": {"credentials": f"{db.user.key}:{db.user.secret}"}, "read_recent": True}
    with real_prometheus(tmp_path, remote_read=[remote]) as reader:
        assert reader.values("count_over_time(m[1h])", 400) == ["400000"] * 3


def test_any_node_serves_queries_and_its_own_metrics(cluster, monkeypatch):
    monkeypatch.setenv("STEAD_TEST_TIMER_DIVISOR", "100")
    nodes = [cluster.add("--enable", "timeseries") for _ in range(2)]
    db = Database(nodes[0])
    db.run("series.write", lines="m value=1 0")
    # The first node is the primary, so the second forwards.
    remote = Database(nodes[1], db.name, db.user)
    client = Client.of(remote)
    client.write([({"__name__": "m"}, [(10, STALE), (20, math.nan), (30, -math.inf)])])
    assert [client.values("m", at) for at in (5, 15, 25, 35)] == [["1"], [], ["NaN"], ["-Inf"]]
    assert (client.data("series", match=["m"]), client.data("labels")) == ([{"__name__": "m"}], ["__name__"])
    assert remote_read(remote, read_request(b"m")).read() == remote_read(db, read_request(b"m")).read()
    assert client.call("query", query="m +")[0] == 400
    own = Client.of(Database(nodes[1], "metrics", db.user))
    query = "count(count by (node) (stead_rss_bytes > 1e6)) == 2"
    wait_for(lambda: own.call("query", query=query)[1].get("data", {}).get("result"))
