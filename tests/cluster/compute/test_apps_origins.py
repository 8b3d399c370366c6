"""An app keeps the registry of its image. The node's own registry stands in for the public one."""

import json

import pytest
from accounts import piped
from compute import Registry, busybox, compute_cluster, shell, stead, up


@pytest.fixture
def node():
    for cluster in compute_cluster(["apps", "registry"]):
        cluster.settings = '[modules]\nenable = ["apps", "registry"]\n'
        yield cluster.found()


def test_an_update_ignores_a_new_repository_with_the_public_name(node, tmp_path):
    registry = Registry(node)
    node.run("config", "set", "images.upstreams", json.dumps([f"docker.io=http://{registry.host}"]))
    piped(node, f"{node.ready['access_key']}:{node.ready['secret_key']}", "secret", "set", "registry-docker.io")

    def deploy(image):
        up(node, tmp_path, "site", {"web": {"image": image, "command": ["sleep", "999"], "stop_grace_period": "1s"}})
        return shell(node, "site", "web", "printf $ORIGIN").stdout

    for tag in "12":
        registry.push(f"library/web:{tag}", [busybox()], Env=["PATH=/bin", f"ORIGIN=public{tag}"])
    assert deploy("web:1") == "public1"
    for tag in "12":
        registry.push(f"web:{tag}", [busybox()], Env=["PATH=/bin", "ORIGIN=own"])
    assert "stead app update" not in stead(node, "app", "outdated", "site").stdout
    assert deploy("web:2") == "public2"
    assert deploy("web:5000/web:2") == "own"
