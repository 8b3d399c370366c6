"""x86-64 and arm64 nodes in one cluster."""

# ruff: noqa: F401, F811

import json
import os
from pathlib import Path

from accounts import ok
from compatibility import CUSTOMER_KEY
from compute import Registry, build_probe, layer, up
from conftest import cluster
from databases import sql
from emulation import A72, A76, NATIVE, TIMEOUT, join
from nodes import wait_for
from test_compatibility import workload_cluster
from test_copies import MIB

# Bucket and options for each way to store an object.
STORAGE = [("plain", {}), ("plain", {"ServerSideEncryption": "AES256"}), ("plain", CUSTOMER_KEY), ("coded", {})]


class Data:
    """Objects and rows that were acknowledged."""

    def __init__(self):
        self.objects, self.rows = {}, []

    def write(self, node):
        s3, number = node.s3(TIMEOUT), len(self.rows)
        for index, (bucket, options) in enumerate(STORAGE):
            key, body = f"{number}-{index}", os.urandom(2 * MIB if bucket == "coded" else 100_001)
            s3.put_object(Bucket=bucket, Key=key, Body=body, **options)
            self.objects[key] = bucket, options if options is CUSTOMER_KEY else {}, body
        sql(node, "shop", f"insert into teas values ({number}, 'thé {number}', -{number}.1)")
        self.rows.append([number, f"thé {number}", -number - 0.1])

    def verify(self, node):
        s3 = node.s3(TIMEOUT)
        for key, (bucket, options, body) in self.objects.items():
            assert s3.get_object(Bucket=bucket, Key=key, **options)["Body"].read() == body, key
        assert sql(node, "shop", "select * from teas order by name") == self.rows


def log_bytes(node):
    return {log.name: b"".join(map(Path.read_bytes, sorted(log.glob("*.jsonl")))) for log in Path(node.data, "log").iterdir()}


def test_either_architecture_leads_and_survives_the_other(cluster):
    cluster.settings = "[copies]\nevery_seconds = 5\n"
    x86, a72, a76 = (join(cluster, binary) for binary in (NATIVE, A72, A76))
    cluster.settle(limit=TIMEOUT)
    data = Data()
    for bucket in ("plain", "coded"):
        x86.s3().create_bucket(Bucket=bucket)
    x86.run("bucket", "set", "coded", "--erasure", "2+1")
    x86.run("db", "create", "shop")
    sql(x86, "shop", "create table teas (id integer primary key, name text unique, price real)")
    assert cluster.leader() is x86
    for node in cluster.nodes:
        data.write(node)

    def fail(node):
        """The survivors must decode stripes that each architecture encoded."""
        wait_for(lambda: x86.status()["can_lose"] == 1, TIMEOUT, "the replicas are incomplete")
        node.kill()
        leader = cluster.leader(TIMEOUT)
        for survivor in cluster.running():
            data.verify(survivor)
        data.write(leader)
        node.start(wait=False).wait_ready(TIMEOUT)
        cluster.settle(limit=TIMEOUT)
        return leader

    assert fail(x86) in (a72, a76)
    data.verify(x86)
    fail(a72)
    data.verify(a72)

    wait_for(lambda: log_bytes(x86) == log_bytes(a72) == log_bytes(a76), TIMEOUT, "the logs differ")
    assert log_bytes(x86)["main"]
    for node in cluster.nodes:
        node.run("log", "verify")
        node.run("scrub", limit=TIMEOUT)
    assert a72.json("view", "rebuild")["equal"]


def test_a_data_directory_moves_between_architectures_with_its_compiled_functions(cluster, tmp_path):
    cluster.settings = '[modules]\nenable = ["functions"]\n'
    node = join(cluster, NATIVE)
    node.run("fn", "deploy", build_probe(tmp_path), "--timeout", "2m")
    (cached,) = Path(node.data, "functions").iterdir()
    for binary in (A72, NATIVE):
        foreign_code = cached.read_bytes()
        node.kill()
        node.binary = binary
        assert node.start().run("fn", "call", "probe", "--body", "echo", limit=TIMEOUT).stdout == "echo\n"
        assert cached.read_bytes() != foreign_code


def push_index(registry):
    """Pushes `app:all`, and each of its images as `app:VARIANT`. Returns their digests by variant."""
    children = {}
    for architecture, variant in [("amd64", "v1"), ("arm64", "v9"), ("arm64", "v8")]:
        manifest = registry.manifest("app", [layer({"variant": variant.encode()})], architecture)
        children[variant] = {
            "mediaType": manifest["mediaType"],
            "digest": registry.put("app", variant, manifest).getheader("docker-content-digest"),
            "size": len(json.dumps(manifest)),
            "platform": {"os": "linux", "architecture": architecture, "variant": variant},
        }
    index = {"schemaVersion": 2, "mediaType": "application/vnd.oci.image.index.v1+json", "manifests": [*children.values()]}
    assert registry.put("app", "all", index).status == 201
    return {variant: child["digest"] for variant, child in children.items()}


def test_an_arm64_node_gets_only_images_that_it_can_run(workload_cluster, tmp_path, monkeypatch):
    # The client parses the Compose file, so it must be emulated too.
    monkeypatch.delenv("STEAD_NATIVE_BIN")
    node = workload_cluster.found("--enable", "apps,registry")
    wait_for(lambda: "apps" in node.run("compute", "nodes", "--json").stdout, TIMEOUT)
    digests = push_index(Registry(node))
    assert ok(node, node.ready, "GET", "images/resolve?reference=app%3Aall")["digest"] == digests["v8"]

    def plan(image, check=True, **service):
        return up(node, tmp_path, "shop", {"web": {"image": image, **service}}, "--dry-run", check=check).stderr

    plan("app:all")
    plan("app:all", platform="linux/aarch64")
    assert "has the architecture arm64" in plan("app:all", check=False, platform="linux/x86_64")
    assert "has the architecture arm64" in plan("app:v1", check=False)
