"""Pipelines: directly, in containers, and on the cluster after a signed webhook."""

import io
import json
import os
import tarfile

import pytest
from accounts import piped
from compute import Registry, Repository, busybox, compute_cluster, stead

PIPELINE = """
services:
  - {name: server, image: "base:1"}
steps:
  - {name: restore, image: stead/restore-cache, settings: {key: deps, checksum: lock}, depends_on: []}
  - name: build
    image: base:1
    depends_on: [restore]
    environment: {TOKEN: {from_secret: token}}
    commands:
      - mkdir -p deps out; echo run >> deps/runs; wc -l < deps/runs
      - echo token=$TOKEN
      - until wget -qO out/page server; do sleep 0.2; done
  - {name: save, image: stead/save-cache, settings: {key: deps, checksum: lock, paths: [deps]}, depends_on: [build]}
  - {name: pages, image: stead/artifacts, settings: {paths: out}, depends_on: [build]}
"""


@pytest.fixture(scope="module")
def node():
    for cluster in compute_cluster(["apps", "ci", "registry"]):
        node = cluster.found()
        Registry(node).push("base:1", [busybox()])
        piped(node, "s3cr3t-value", "secret", "set", "token")
        yield node


def run_here(node, directory, text, *options):
    (directory / ".drone.yml").write_text(text)
    return stead(node, "ci", "run", *options, cwd=directory, check=False, env={**os.environ, "TOKEN": "local-secret", "HOME": str(directory)})


def test_steps_run_directly_in_order_or_as_a_graph(node, tmp_path):
    wait = lambda own, other: {"name": own, "depends_on": [], "commands": [f"touch {own}; until [ -e {other} ]; do sleep 0.1; done"]}
    steps = [
        wait("left", "right"),
        wait("right", "left"),
        {"name": "flaky", "depends_on": ["left", "right"], "commands": ["sleep 600 & false"], "failure": "ignore"},
        {"name": "test", "depends_on": ["flaky"], "commands": ["echo $A | base64", "exit 3", "echo unreachable"], "environment": {"A": {"from_secret": "token"}}},
        {"name": "deploy", "depends_on": ["test"], "commands": ["touch deployed"]},
        {"name": "alert", "depends_on": ["deploy"], "commands": ["touch alerted"], "when": {"status": ["failure"]}},
    ]
    text = json.dumps({"kind": "pipeline", "steps": steps})
    assert "secret token was not granted" in run_here(node, tmp_path, text, "--direct").stderr and not (tmp_path / "left").exists()
    done = run_here(node, tmp_path, text, "--direct", "--secret", "token")
    assert done.returncode == 1 and "has failed at test" in done.stderr and "[test] ********" in done.stdout and "unreachable" not in done.stdout
    assert [(tmp_path / name).exists() for name in ("deployed", "alerted")] == [False, True]


def test_a_failure_before_and_ends_the_step(node, tmp_path):
    commands = ["mkdir out && cd out", "cat <<END > file\ntext\nEND", "cd missing && make test", "touch deployed"]
    done = run_here(node, tmp_path, json.dumps({"steps": [{"name": "test", "commands": commands}]}), "--direct")
    assert done.returncode == 1 and os.listdir(tmp_path / "out") == ["file"]


@pytest.mark.essential
def test_steps_run_in_local_containers(node, tmp_path):
    (tmp_path / "lock").write_text("1")
    done = run_here(node, tmp_path, PIPELINE, "--secret", "token")
    assert done.returncode == 0 and (tmp_path / "out/page").read_text() == "one", (done.stdout, done.stderr)
    assert not list(tmp_path.glob(".cache/stead/containers/containers/*"))


def test_a_push_runs_the_pipeline_with_its_cache_and_secrets(node, tmp_path):
    repository = Repository(tmp_path)
    repository.add_webhook(node, node.json("ci", "add", "site", "--repo", str(repository.remote), "--secret", "token"))
    repository.push({".woodpecker.yml": PIPELINE, "lock": "1"})
    assert repository.notify('{"ref": "refs/heads/main"}', repository.sign("{}"))[0] == 403
    assert repository.notify('{"ref": "refs/heads/other"}') == (200, None)
    log = stead(node, "ci", "run", "--pipeline", "site").stdout
    assert "[build] 2\n" in log and "[build] token=********" in log and "s3cr3t" not in log
    assert [(run["name"], run["phase"]) for run in node.json("ci", "ls")] == [("site-1", "succeeded"), ("site-2", "succeeded")]
    archive = node.s3().get_object(Bucket="ci-site", Key="artifacts/2/pages.tar")["Body"].read()
    with tarfile.open(fileobj=io.BytesIO(archive)) as tar:
        assert tar.extractfile("out/page").read() == b"one"


def test_a_pipeline_gets_only_what_it_was_granted(node, tmp_path):
    repository = Repository(tmp_path)
    refused = node.run("ci", "add", "guest", "--repo", str(repository.remote), "--secret", "misspelled", check=False)
    assert 'secret "misspelled" does not exist' in refused.stderr
    node.run("ci", "add", "guest", "--repo", str(repository.remote), "--app", "guest")
    deploy = lambda app="guest": {"name": "deploy", "image": "stead/deploy", "settings": {"app": app}}
    link = {"name": "link", "image": "base:1", "commands": [f"ln -s {node.data}/root.json leak"]}
    image = lambda **settings: {"name": "image", "image": "stead/image", "settings": {"tag": "guest:1", **settings}}
    outside = tmp_path / "outside"
    outside.mkdir()
    (outside / "Dockerfile").write_text("FROM base:1\n")
    (repository.work / "exit").symlink_to(outside)
    attempts = [
        ([image(tag="guest:5000/other:1")], {}, "may not change other"),
        ([image(context="../source")], {}, "must be a path within the workspace"),
        ([image(context="exit")], {}, "the build context exit: No such file"),
        ([image(dockerfile="exit/Dockerfile")], {}, "exit/Dockerfile does not exist"),
        ([image(dockerfile="Dockerfile", copy="a:/a")], {}, "the settings tag, from, copy; or tag, dockerfile"),
        ([deploy()], {"build": str(outside)}, "outside the workspace"),
        ([deploy()], {"build": "exit"}, "the build context exit: No such file"),
        ([deploy()], {"build": {"dockerfile": f"{outside}/Dockerfile"}}, "outside the workspace"),
        ([deploy()], {"devices": ["nvidia.com/gpu=all"]}, "uses CDI devices"),
        ([{"name": "host", "commands": ["id"]}], {}, "needs `stead ci add --trusted`"),
        ([deploy("other")], {}, "may not change other"),
        ([deploy()], {"privileged": True}, "uses privileged"),
        ([deploy()], {"env_file": f"{node.data}/root.json"}, "outside the workspace"),
        ([link, {"name": "copy", "image": "stead/artifacts", "settings": {"paths": "leak"}}], {}, "leak: No such file"),
    ]
    for steps, service, message in attempts:
        repository.push({".stead-ci.yml": json.dumps({"steps": steps}), "compose.yaml": json.dumps({"services": {"web": {"image": "base:1", **service}}})})
        done = stead(node, "ci", "run", "--pipeline", "guest", check=False)
        assert done.returncode == 1 and message in done.stdout, done.stdout
    assert node.json("app", "ls") == []
