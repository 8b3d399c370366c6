"""The removal of a node names what it loses, and `disk import` brings it back."""

import json
import pathlib

import pytest
from nodes import wait_for
from test_copies import QUICK, bytes_of, check_all, put_all, wait_level


def packs(node):
    return {path: path.read_bytes() for path in pathlib.Path(node.data).rglob("*.pack")}


@pytest.mark.parametrize("is_offline", [True, False])
def test_the_dry_run_names_the_losses_and_an_import_recovers_them(cluster, is_offline):
    cluster.settings = QUICK
    a = cluster.found("--name", "a")
    b = cluster.add("--name", "b")
    old = cluster.add("--name", "old")
    cluster.settle()
    buckets = {"single": bytes_of(12), "triple": bytes_of(1)}
    for bucket, objects in buckets.items():
        put_all(a, objects, bucket)
    wait_level(cluster, 3 * 39)
    assert a.json("node", "remove", "old", "--dry-run")["losses"] == []
    a.run("bucket", "set", "single", "--copies", "1")
    wait_level(cluster, 36 + 3 * 3)

    if is_offline:
        old.stop()
        wait_for(lambda: any(node["state"] == "away" for node in a.status()["nodes"]))
        assert "offline" in a.run("disk", "import", old.data, check=False).stderr
        caller, command = a, ("node", "remove", "old")
    else:
        caller, command = old, ("leave", "--force")
    (loss,) = caller.json(*command, "--dry-run")["losses"]
    assert (loss["resource"], loss["part"]) == ("bucket/single", "data")
    caller.run(*command)
    wait_for(lambda: len(a.status()["nodes"]) == 2 and a.status().get("leader"))
    if not is_offline:
        old.stop()
    wait_for(lambda: "stead disk import" in a.run("doctor", check=False).stdout)

    # An unrelated directory supplies nothing, so its import lists everything that was lost.
    unrelated = cluster.new().start()
    unrelated.stop()
    done = a.run("disk", "import", unrelated.data, "--json", check=False)
    assert done.returncode == 1 and done.stdout, done.stderr
    report, _ = json.JSONDecoder().raw_decode(done.stdout)
    lost = [one for one in report["references"]["affected"] if one["state"] == "lost"]
    assert {one["bucket"] for one in lost} == {"single"}
    assert loss["detail"].startswith(f"{len(lost)} object")
    for unusable in (a.data, f"{old.data}/missing"):
        assert a.run("disk", "import", unusable, check=False).returncode != 0

    before = packs(old)
    assert a.json("disk", "import", old.data)["blocks"] > 0
    assert a.json("disk", "import", old.data)["blocks"] == 0
    assert packs(old) == before
    for bucket, objects in buckets.items():
        check_all(b, objects, bucket)
