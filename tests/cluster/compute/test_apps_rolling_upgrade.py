"""Apps of 1d823f41 keep running through a rolling upgrade, and then get the present protections."""

import json
import os

import pytest
from compute import compute_cluster, shell, stead
from nodes import BINARY, wait_for
from test_apps_closed import opens
from test_apps_network import FIRST, deploy, on, start


@pytest.fixture
def hosts(lab):
    yield from compute_cluster(["apps", "ingress", "registry", "oidc"], lab)


def test_apps_keep_their_containers_files_and_revisions(hosts, tmp_path, monkeypatch):
    def upgrade(node):
        assert node.stop() == 0
        node.binary = BINARY
        node.start()
        hosts.settle()

    def notes(version):
        web = {"environment": {"VERSION": version}, "volumes": ["data:/data"], "ports": ["8000:80"], **on(first)}
        deploy(first, tmp_path, "notes", {"web": web}, volumes={"data": {"x-stead": {"size": "32M"}}})

    def run(script):
        return shell(first, "notes", "web", script).stdout

    def start_time():
        return int(run("cut -d ' ' -f 22 /proc/1/stat"))

    with monkeypatch.context() as patch:
        for module in ("nodes", "compute"):
            patch.setattr(f"{module}.BINARY", os.environ["STEAD_RELEASE_BIN"])
        start(hosts, 3)
        first, second, last = hosts.nodes
        notes("good")
        run("printf old > /data/file")
        notes("new")
        run("printf new > /data/file; printf kept > /file; sync")

        first.run("oidc", "add", "diary", "--origin", "http://diary.test")
        route = {"host": "diary.test", "port": 80, "sign_in": "diary"}
        deploy(first, tmp_path, "diary", {"web": {"ports": ["8001:80"], "x-stead": {"ingress": [route]}}})
        wait_for(lambda: opens(second.host, f"{FIRST}:8001"))
    before = start_time()

    # Older members must follow the deployments of upgraded ones, and cannot enforce a hold.
    upgrade(first)
    upgrade(second)
    deploy(first, tmp_path, "mixed", {"web": on(last)})
    assert last.json("app", "show", "mixed")["phase"] == "running"
    (tmp_path / "held.yaml").write_text(json.dumps({"x-stead": {"hold": True}, "services": {"web": {"image": "box:1"}}}))
    for node, reason in [(first, "has not reported support"), (last, "runs an older release")]:
        assert reason in stead(node, "app", "up", "-f", tmp_path / "held.yaml", "-p", "held", check=False).stderr

    upgrade(last)
    assert start_time() == before
    wait_for(lambda: opens(second.host, f"{FIRST}:8000") and not opens(second.host, f"{FIRST}:8001"))
    wait_for(lambda: "bypasses the sign-in" in first.run("doctor", check=False).stdout)

    stead(first, "app", "restart", "notes")
    assert run("cat /file /data/file") == "keptnew"
    stead(first, "app", "rollback", "notes", "--with-data")
    assert run("printf $VERSION; cat /data/file") == "goodold"
