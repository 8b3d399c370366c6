"""The console's pages for apps, virtual machines, functions and pipelines, in Chromium."""

import os
import re
import subprocess
from pathlib import Path

import pytest
from compute import (
    ECHO_DISK,
    Registry,
    Repository,
    build_probe,
    busybox,
    compute_cluster,
    stead,
    up,
)
from machines import painter_disk


@pytest.fixture
def cluster():
    yield from compute_cluster(["apps", "ci", "functions", "registry", "vms"])


def test_the_pages_show_and_change_workloads(cluster, tmp_path):
    node, repository = cluster.found(), Repository(tmp_path)
    Registry(node).push("web:1", [busybox()])
    up(node, tmp_path, "site", {"web": {"image": "web:1", "command": ["sh", "-c", "echo '<b>markup</b>'; sleep 999"]}}, "--detach")
    stead(node, "job", "run", "--gang", "--count=2", "--name=pair", "--detach", "web:1", "true")
    (tmp_path / "disk").write_bytes(ECHO_DISK)
    stead(node, "vm", "create", "tiny", "--image", tmp_path / "disk", "--memory", "32M")
    stead(node, "vm", "create", "painter", "--image", painter_disk(tmp_path), "--memory", "32M")
    node.run("fn", "deploy", build_probe(tmp_path))
    repository.push({".drone.yml": "steps: [{name: greet, image: 'web:1', commands: [echo hello]}]"})
    node.run("ci", "add", "site", "--repo", str(repository.remote))
    link = re.search(r"http\S+#\S+", node.run("console").stdout)[0]
    script = Path(os.environ["STEAD_COMPUTE_JS"]) / "console.mjs"
    subprocess.run(["node", script, link, os.environ.get("SCREENSHOTS", "")], check=True, timeout=600)
