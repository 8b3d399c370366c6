"""`stead logs` and the console's page, which search the logs of all nodes and apps."""

import json
from pathlib import Path

import pytest
from accounts import PASSWORD, call, person
from browser import run_flow
from compute import Registry, busybox, compute_cluster, up
from nodes import wait_for

# The filler pushes the first line out of the part that `stead app logs` reads by default.
SCRIPT = r"echo early needle; yes filler | head -n 30000; printf 'late needle <b>bold</b> \033[2J\n'; sleep 999"


@pytest.fixture
def apps():
    yield from compute_cluster(["apps", "registry"])


def texts(node, *words):
    return [line["text"] for line in node.json("logs", *words)["lines"]]


def test_a_search_merges_the_members_and_names_those_that_are_offline(cluster):
    first, second = cluster.add("--name", "attic"), cluster.add("--name", "cellar")
    lines = first.json("logs", "-n", "1000")["lines"]
    assert {line["node"] for line in lines} == {"attic", "cellar"}
    assert [line["time"] for line in lines] == sorted(line["time"] for line in lines)
    assert {line["node"] for line in first.json("logs", "--node", "cellar")["lines"]} == {"cellar"}
    last = first.json("logs", "-n", "1")
    assert len(last["lines"]) == 1 and last["truncated"] and not last["unavailable"]
    assert any(line["level"] == "info" for line in lines)
    assert all(line["level"] in ("warn", "error") for line in first.json("logs", "--level", "warn")["lines"])
    assert texts(first, "--since", "1h") and not texts(first, "--since", "2999-01-01T00:00:00Z")

    before = second.json("logs", "--node", "cellar", "-n", "1000")["lines"]
    second.stop()
    result = first.json("logs")
    assert [one["node"] for one in result["unavailable"]] == ["cellar"] and result["lines"]
    second.start()
    assert second.json("logs", "--node", "cellar", "-n", "1000")["lines"][: len(before)] == before
    assert not (Path(second.data) / "recent-log.json").exists()


def test_only_administrators_search_and_bad_filters_are_explained(cluster):
    node = cluster.found()
    for role, status in {"member": 403, "operator": 403, "admin": 200}.items():
        assert call(node, person(node, f"the-{role}", "--role", role), "GET", "logs").status == status
    problems = {"--since=soon": "an age", "--node=nowhere": "no node", "--limit=1001": "1 to 1000", "x" * 1001: "1000 bytes"}
    for option, problem in problems.items():
        done = node.run("logs", option, check=False)
        assert done.returncode and problem in done.stderr


def test_the_output_of_apps_is_searched_and_stays_text(apps, tmp_path):
    node = apps.found()
    Registry(node).push("web:1", [busybox()])
    up(node, tmp_path, "site", {"web": {"image": "web:1", "command": ["sh", "-c", SCRIPT]}})
    wait_for(lambda: texts(node, "late needle"))
    assert texts(node, "Needle") == ["early needle", "late needle <b>bold</b> \x1b[2J"]
    assert {(line["app"], line["instance"]) for line in node.json("logs", "--app", "site")["lines"]} == {("site", "web.1")}
    assert not texts(node, "needle", "--app", "other") and not texts(node, "needle", "--level", "debug")
    printed = node.run("logs", "late needle").stdout
    assert printed.endswith(" site/web.1 late needle <b>bold</b> \\u001b[2J\n")
    assert node.ready["secret_key"] not in json.dumps(node.json("logs", "--level", "debug", "-n", "1000"))
    person(node, "boss", "--role", "admin")
    run_flow("logs", origin=node.ready["endpoints"]["web"], password=PASSWORD)
