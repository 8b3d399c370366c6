"""The conformance test of the resource contract. Every kind needs a sample here, which its own commands create."""

import json
import re
import shlex
import shutil
from collections import namedtuple

import pytest
from accounts import PASSWORD, ok, piped, policy, sign_in
from app_repositories import catalogue_server, entry
from compute import Registry, build_probe, busybox, compute_cluster
from inference import tiny_model
from nodes import wait_for
from resources import apply, dump, names, sentences, trash, values
from servers import free_port
from storage import refused
from test_functions import invoke
from test_streams import webhook

SECRET = "value-that-no-dump-shows"
# An x86 boot sector that enables the ACPI power button, prints "up", and powers off once the button is pressed.
BOOT_CODE = bytes.fromhex("ba0206 b80001 ef baf803 b075 ee b070 ee b00a ee fb f4 ba0006 ed f6c401 74f6 ba0406 b80020 ef")
DISK = (BOOT_CODE.ljust(510, b"\0") + b"\x55\xaa").ljust(1 << 20, b"\0")
FILES = {
    "file": "content",
    "role.json": policy(("Allow", "s3:GetObject", "arn:aws:s3:::one/*")),
    "row.ipldsch": "type Row struct {\n  done Bool\n}\n",
    "compose.yaml": json.dumps({"services": {"web": {"image": "one:1", "environment": {"KEY": SECRET}, "deploy": {"replicas": 0}}}}),
}
# `create` and `delete` are commands. Only kinds with a trash have `delete`. `intact` checks what a definition lacks.
Sample = namedtuple("Sample", "create delete intact declarable restorable name", defaults=(None, None, True, True, "one"))
SAMPLES = {
    "settings": Sample("config set gc.retention_days 20", name="gc", restorable=False),
    "tenant": Sample("tenant create one --buckets 5"),
    "role": Sample("role create one {dir}/role.json"),
    "group": Sample("group create one --role one"),
    "user": Sample("user create one --group one --email one@example.org --password-stdin", intact=sign_in),
    "secret": Sample("secret set one", "secret delete one", lambda node, name: node.run("secret", "get", name).stdout.strip() == SECRET),
    "store": Sample("store add one dir --path {dir}/store --encrypt"),
    "schema": Sample("schema add one {dir}/row.ipldsch"),
    "stream-binding": Sample("schema bind one:Row --stream typed", name="typed"),
    "image": Sample("", intact=lambda node, name: Registry(node).send("GET", f"{name}/manifests/1").status == 200, declarable=False),
    "sso": Sample("sso add one --url {url} --client-id stead --map staff=reader", declarable=False, restorable=False),
    "bucket": Sample(
        "bucket create one | cp {dir}/file one/file",
        "rm one/file | bucket delete one",
        lambda node, name: node.output("cat", f"{name}/file") == b"content",
    ),
    "db": Sample(
        "db create one | db set one --history 2d | db sql one 'create table t as select 7 as v'",
        "db delete one",
        lambda node, name: values(node, name) == [7],
    ),
    "volume": Sample(
        "volume import one {dir}/disk | volume snapshot schedule one --cron '0 3 1 1 *' --keep 3",
        "volume delete one --snapshots",
        lambda node, name: exported(node, name) == DISK,
    ),
    "model": Sample("model add one {dir}/model.gguf", "model delete one", lambda node, name: has_blocks(node), declarable=False),
    "postgres": Sample("db create server --engine postgres", "db delete server", name="server"),
    "app": Sample("app up -f {dir}/compose.yaml -p one --detach", "app down one"),
    "app-repo": Sample("app repo add {catalogue} --name one", intact=lambda node, name: node.json("app", "catalogue", f"{name}/web")["images"]),
    "vm": Sample(
        "vm create one --image {dir}/disk --memory 32M | vm stop one",
        "vm rm one --disk",
        lambda node, name: exported(node, f"vm-{name}").startswith(DISK),
    ),
    "fn": Sample(
        "fn deploy {dir}/probe.wasm --name one --timeout 1m",
        intact=lambda node, name: invoke(node, f"{name}/echo", "hi", node.ready) == (200, "hi"),
        declarable=False,
    ),
    "pipeline": Sample("ci add one --repo {url}/repository.git"),
    "alert": Sample("alert add one --webhook {url}/" + SECRET),
    "oidc": Sample("oidc add one --redirect-uri https://wiki.example.org/callback --group one"),
    "stream": Sample("stream append one Written 42", intact=lambda node, name: "Written" in node.run("stream", "read", name).stdout, declarable=False),
    "subscription": Sample("subscription create one one --webhook {url}/" + SECRET),
    "backup-target": Sample("backup target add one dir --path {dir}/target --every off"),
}


def exported(node, volume):
    (file := node.files / "export").unlink(missing_ok=True)
    node.run("volume", "export", volume, file)
    return file.read_bytes()


def has_blocks(node):
    """Only llama.cpp reads a model, but a backup fails unless it can copy every block in use."""
    shutil.rmtree(node.files / "check", ignore_errors=True)
    return node.run("backup", "create", node.files / "check", "--new")


def kinds(condition=lambda sample: True):
    return pytest.mark.parametrize("kind", [kind for kind, sample in SAMPLES.items() if condition(sample)])


def run(node, commands):
    for line in filter(None, commands.split(" | ")):
        if line == "vm stop one":
            wait_for(lambda: "up\n" in node.run("vm", "logs", "one").stdout)
        words = shlex.split(line.format(dir=node.files, url=node.url, catalogue=node.catalogue))
        # Creating a PostgreSQL server takes over a minute on a slow, busy machine.
        piped(node, PASSWORD if "password" in line else SECRET, *words, limit=240)


def start(cluster):
    node = cluster.found()
    wait_for(lambda: "vms" in json.dumps(ok(node, node.ready, "GET", "compute/nodes")))
    Registry(node).push("one:1", [busybox()])
    return node


def clusters():
    return compute_cluster(["apps", "ci", "functions", "oidc", "registry", "vms"])


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    directory = tmp_path_factory.mktemp("samples")
    for name, text in FILES.items():
        (directory / name).write_text(text)
    for name in ("store", "target"):
        (directory / name).mkdir()
    (directory / "disk").write_bytes(DISK)
    (directory / "model.gguf").write_bytes(tiny_model(SECRET.encode() * 100_000))
    build_probe(directory)
    templates = {"/apps.json": {"web": entry({"web": {"image": "one:1"}})}}
    with webhook(port := free_port()), catalogue_server(templates) as catalogues:
        for cluster in clusters():
            node = start(cluster)
            node.catalogue = f"{catalogues.url}/apps.json"
            node.files, node.url = directory, f"http://127.0.0.1:{port}"
            for sample in SAMPLES.values():
                run(node, sample.create)
            node.run("backup", "create", directory / "backup")
            yield node


def test_every_kind_has_a_sample(node):
    message = piped(node, "[unknown.one]", "apply", "-", check=False).stderr
    assert set(re.search("use one of (.*)", message)[1].split(", ")) == set(SAMPLES)


@kinds()
def test_a_resource_is_listed_dumped_and_has_a_history(node, kind):
    sample = SAMPLES[kind]
    resource = f"{kind}/{sample.name}"
    assert resource in names(node)
    assert (sample.name in dump(node).get(kind, {})) == sample.declarable
    assert (resource in node.json("dump")["omitted"]) != sample.declarable
    assert kind == "settings" or all(sample.name in sentence for sentence in sentences(node, resource))
    assert re.search(r"On \S+ \S+ UTC \w+ ", node.run("why", resource).stdout)


@kinds(lambda sample: sample.delete)
def test_a_deleted_resource_returns_from_the_trash_after_gc(node, kind):
    sample, resource, before = SAMPLES[kind], f"{kind}/{SAMPLES[kind].name}", dump(node)
    run(node, sample.delete)
    assert resource in trash(node) and resource not in names(node)
    node.run("gc", "--grace", "0s")
    node.run("trash", "restore", resource)
    if kind == "bucket":
        node.run("undelete", "one/")
    assert dump(node) == before and not trash(node)
    assert not sample.intact or sample.intact(node, "one")
    assert f"restored {resource} from the trash" in sentences(node, resource)


@kinds(lambda sample: sample.restorable)
def test_a_resource_is_restored_beside_the_original(node, kind):
    sample = SAMPLES[kind]
    command = ("backup", "restore", node.files / "backup", "--only", f"{kind}/{sample.name}")
    assert "already exists" in refused(node, *command)
    # Both kinds of databases share their names.
    copy = "server-copy" if kind == "postgres" else "copy"
    assert f"{kind}/{copy}" in node.json(*command, "--as", copy)["restored"]
    node.run("gc", "--grace", "0s")
    assert not sample.intact or sample.intact(node, copy)
    if sample.declarable:
        definitions = dump(node)[kind]
        assert definitions[copy].keys() == definitions[sample.name].keys()


def test_every_event_has_a_sentence_and_folds_again(node):
    for log in ("main", "system"):
        text = node.run("log", "--from", "1", "--tenant", log).stdout
        assert len(text.splitlines()) > 10 and "recorded the event" not in text
    assert node.json("view", "rebuild")["different"] == []


@pytest.fixture
def empty():
    yield from clusters()


# Last, because only one node in a network namespace can run workloads.
def test_a_dump_applied_to_an_empty_cluster_dumps_the_same(node, empty):
    first, second = node.files / "first.toml", node.files / "second.toml"
    text = node.run("dump", "--secrets", first).stdout
    assert SECRET not in text and SECRET in first.read_text() and first.stat().st_mode & 0o777 == 0o600
    assert apply(node, text, "--prune") == {}
    node.stop()
    other = start(empty)
    assert "has no value" in piped(other, text, "apply", "-", check=False).stderr and not dump(other)
    assert SECRET not in piped(other, text, "apply", "-", "--secrets", first).stdout
    assert other.run("dump", "--secrets", second).stdout == text
    assert second.read_text() == first.read_text()
    assert apply(other, text, "--prune", "--secrets", first) == {}
