"""The mounts and addresses of a repository's template, on a running node."""

import base64
import json
import sys

import pytest
from compute import Registry, busybox, compute_cluster, request, shell, stead
from servers import free_port, running

COMPOSE = """
services:
  web:
    image: base:1
    environment:
      - SERVICE_URL_WEB_80
      - API=${SERVICE_FQDN_API}
    volumes:
      - ./state:/state
      - {type: bind, source: ./page, target: /www/index.html, read_only: true, content: "costs $5 or ${MORE}"}
      - {type: bind, source: ./state/settings, target: /etc/settings, content: "first"}
    depends_on: {setup: {condition: service_completed_successfully}}
  api:
    image: base:1
    environment: [SERVICE_URL_API_80=/v1]
  setup:
    image: base:1
    exclude_from_hc: true
    command: [sh, -c, "test -f /inner/key || echo $SERVICE_PASSWORD_KEY > /inner/key"]
    volumes: [./state/inner:/inner]
"""


@pytest.fixture
def node(tmp_path):
    (tmp_path / "own.json").write_text(json.dumps({"notes": {"compose": base64.b64encode(COMPOSE.encode()).decode()}}))
    for cluster in compute_cluster(["apps", "ingress", "registry"]):
        node = cluster.found()
        Registry(node).push("base:1", [busybox()])

        port = free_port()
        with running([sys.executable, "-m", "http.server", "--bind", "127.0.0.1", "--directory", tmp_path, str(port)], port):
            stead(node, "app", "repo", "add", f"http://127.0.0.1:{port}/own.json")
        yield node


def test_files_directories_and_addresses_work_and_outlive_the_containers(node):
    stead(node, "app", "install", "own/notes")
    stead(node, "app", "release", "notes")

    ingress = node.ready["endpoints"]["ingress"]
    assert request(ingress, "notes.home.arpa") == (200, "costs $5 or ${MORE}")
    assert request(ingress, "notes-api.home.arpa", "/v1/index.html") == (200, "one")
    assert shell(node, "notes", "web", "echo $API").stdout == "notes-api.home.arpa/v1\n"

    shell(node, "notes", "web", "echo ' second' >> /etc/settings")
    stead(node, "app", "down", "notes")
    stead(node, "app", "install", "own/notes")

    key = node.run("secret", "get", "app.notes.SERVICE_PASSWORD_KEY").stdout
    assert shell(node, "notes", "web", "cat /state/settings /state/inner/key").stdout == f"first second\n{key}\n"
