"""Compares PromQL results, label discovery and remote read with a real Prometheus that has the same samples."""

from collections import Counter

import pytest
from models import Database, shared_node  # noqa: F401
from prometheus import Client, compare, real_prometheus
from promql_cases import END, INSTANT_ONLY, INVALID, START, VALID, Generator, samples

INSTANT, RANGE = ({"time": START + 1500}, {"start": START - 30, "end": END + 400, "step": 85})


@pytest.fixture(scope="module", name="db")
def filled_database(node):
    db = Database(node)
    Client.of(db).write(samples())
    return db


@pytest.fixture(scope="module", name="reference")
def filled_prometheus(tmp_path_factory):
    with real_prometheus(tmp_path_factory.mktemp("reference")) as server:
        version = server.data("status/buildinfo", "GET")["version"]
        assert version.startswith("2.42."), f"the expected results are those of Prometheus 2.42, not {version}"
        server.write(samples())
        yield server


def tally(tested, reference, cases):
    outcomes = Counter(compare(tested, reference, query, **times) for query, times in cases)
    differences = [outcome for outcome in outcomes if outcome not in ("equal", "empty", "refused")]
    assert not differences, f"{len(differences)} differences:\n" + "\n".join(sorted(differences, key=len)[:30])
    return outcomes


@pytest.mark.essential
def test_every_function_and_operator(db, reference):
    cases = [(query.strip(), times) for query in VALID for times in (INSTANT, RANGE)]
    outcomes = tally(Client.of(db), reference, cases + [(query, INSTANT) for query in INSTANT_ONLY])
    assert outcomes["refused"] == 0 and outcomes["equal"] > 0.9 * len(cases), outcomes


def test_both_refuse_the_same_queries(db, reference):
    queries = INVALID + INSTANT_ONLY
    assert tally(Client.of(db), reference, [(query, RANGE) for query in queries]) == {"refused": len(queries)}


@pytest.mark.parametrize("count", [500, pytest.param(10_000, marks=pytest.mark.full)])
def test_generated_queries(db, reference, count):
    generator = Generator(seed=count)
    outcomes = tally(Client.of(db), reference, [(generator.query(), generator.times()) for _ in range(count)])
    print(outcomes)
    assert outcomes["equal"] > count / 2, outcomes


def test_queries_that_prometheus_answers_differently_are_refused(db):
    client = Client.of(db)
    status, body = client.call("query", query=f"timestamp(up offset -2m @ {START})", time=START)
    assert status == 400 and "both offset and @" in body["error"]

    for value in ["1e15", "NaN", "-Inf"]:
        status, body = client.call("query", query=f"year(vector({value}))")
        assert status == 422 and "is not a time" in body["error"]


def test_discovery(db, reference):
    for endpoint in ["series", "labels", "label/__name__/values", "label/instance/values", "label/missing/values"]:
        for match in [["up"], ['{code="500", instance=~"ç.*"}', "sparse", '{__name__=~"sp.*"}'], ["missing"], []]:
            for times in [{}, {"start": START, "end": "2024-03-01T01:00:00Z"}, {"end": START - 9000}]:
                found, wanted = (each.call(endpoint, "GET", match, **times) for each in (Client.of(db), reference))
                assert found[0] == wanted[0], (endpoint, match, found)
                entries = [
                    [sorted(each.items()) if endpoint == "series" else each for each in body.get("data", [])]
                    for _, body in (found, wanted)
                ]
                assert entries[0] == sorted(entries[1]), (endpoint, match, times)


def test_prometheus_reads_from_stead(db, reference, tmp_path):
    remote = {
        "url": f"{db.node.ready['endpoints']['timeseries']}/api/v1/prom/read?db={db.name}",
        "basic_auth": {"username": db.user.key, "password": db.user.secret},
        "read_recent": True,
    }
    queries = ["special", "extreme", "rate(requests_total{code!='200', instance!~'b.*'}[2m])", "{job=~'d.', le=''}"]
    with real_prometheus(tmp_path, remote_read=[remote]) as reader:
        cases = [(query, RANGE) for query in queries] + [("special[1h]", {"time": END}), ("missing", RANGE)]
        assert tally(reader, reference, cases) == {"equal": len(queries) + 1, "empty": 1}
