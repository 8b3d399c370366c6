"""Dockerfile builds with buildah, as jobs."""

import gzip
import json
import os
import re
import subprocess
from pathlib import Path
from urllib.parse import urlencode

import pytest
from accounts import call, command, own_key, person, piped, policy, send
from compute import (
    Registry,
    busybox,
    compute_cluster,
    digest,
    layer,
    load,
    shell,
    stead,
    up,
    with_libraries,
)
from nodes import BINARY, wait_for
from prerequisites import without_programs

STAGES = """\ufeffARG BASE=missing
FROM --platform=$BUILDPLATFORM ${BASE}:1 AS Compile
ARG GREETING=hello
COPY . /source
RUN echo "$GREETING" > /greeting && \\
    chown postgres /greeting

FROM missing:1 AS unused
RUN false

FROM base:1
COPY --link --from=compile /source /source
COPY --from=compile /greeting /greeting
COPY --from=base:1 /www/index.html /copied
RUN --mount=type=secret,id=token rm -r /www && mkdir /www && wc -c < /run/secrets/token > /www/length
USER postgres
HEALTHCHECK CMD test -e /greeting
CMD echo $(cat /greeting /copied /www/*; find /source /run/secrets -type f | sort; id -u)
"""


@pytest.fixture(scope="module")
def node():
    for cluster in compute_cluster(["apps"]):
        # The packaged service has this umask.
        previous = os.umask(0o077)
        node = cluster.found("--enable", "apps,registry")
        node.base = gzip.compress(busybox(), 1)
        Registry(node).push("base:1", [node.base])
        Registry(node).push("tools:1", [node.base, layer(with_libraries("/usr/sbin/setcap", "/usr/bin/cat"))])
        # Builds need no registry listener.
        node.stop()
        node.start()
        assert "registry" not in node.ready["endpoints"]
        os.umask(previous)
        yield node


def write(directory, files):
    for name, text in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(text)


def build(node, directory, tag, *options, check=True):
    done = stead(node, "job", "build", tag, directory, "--json", *options, check=check)
    done.digest = json.loads(done.stdout)["digest"] if done.returncode == 0 else None
    return done


def output(node, image, *words):
    return stead(node, "job", "run", image, *words).stdout.splitlines()[0].partition("| ")[2]


def tags(node):
    return {f"{image['repository']}:{image['tag']}": image["digest"] for image in node.json("image", "ls")}


def test_stages_arguments_secrets_and_reuse(node, tmp_path):
    source = tmp_path / "source"
    write(tmp_path, {"token": "s3cr3t"})
    write(source, {"Dockerfile": STAGES.replace("\n", "\r\n"), ".dockerignore": "*\n!src\n**/*.log\n", ".env": "", "src/main": "1", "src/a.log": ""})
    before = {path: path.stat().st_mtime_ns for path in [source, *source.rglob("*")]}
    options = ["--build-arg", "BASE=base", "--build-arg", "GREETING=hi $there", "--secret", f"token={tmp_path}/token", "--label", "a=b"]
    first = build(node, source, "site:1", *options)
    assert "RUN echo" in first.stderr and "s3cr3t" not in first.stderr + node.log()
    assert before == {path: path.stat().st_mtime_ns for path in [source, *source.rglob("*")]}
    assert output(node, "site:1").endswith("hi $there one6 /source/src/main 70")
    image = call(node, node.ready, "GET", "images/resolve?reference=site%3A1").json
    assert (image["digest"], image["layers"][0]["digest"]) == (first.digest, digest(node.base)) and image["health"]["command"]

    write(source, {"src/a.log": "ignored", "src/main": "1"})
    again = build(node, source, "ghcr.io/site:2", *options)
    assert "up to date" in again.stderr and again.digest == first.digest == tags(node)["site:2"]

    write(source, {"src/main": "2"})
    assert build(node, source, "site:1", *options[:2], "--target", "compile").digest != first.digest
    assert output(node, "site:1", "sh", "-c", "echo $(cat /greeting /source/src/main; stat -c %u /greeting)") == "hello 270"
    assert not [job for job in node.json("job", "ls") if job["name"].startswith("build-")]


@pytest.mark.parametrize(
    ("script", "options", "message"),
    [
        ("echo broken; exit 3", [], "exit status 3"),
        ("tail /dev/zero", ["--memory", "200M"], "200.0 MiB of memory"),
        ("dd if=/dev/zero of=/big bs=1M count=500", ["--disk", "64M"], "No space left"),
        ("sleep 600", ["--time-limit", "5s"], "time limit of 5 s"),
    ],
)
def test_a_failed_build_changes_nothing(node, tmp_path, script, options, message):
    write(tmp_path, {"Dockerfile": f"FROM base:1\nRUN {script}\n"})
    before = tags(node)
    with load(lambda: call(node, node.ready, "GET", "images").status, 1) as statuses:
        done = build(node, tmp_path, "base:1", *options, check=False)
    assert done.returncode == 1 and message in done.stderr, done.stderr
    assert tags(node) == before and set(statuses) == {200}


def test_a_build_has_the_network_and_limits_of_an_app(node, tmp_path):
    write(tmp_path, {"Dockerfile": "FROM base:1\nRUN grep nameserver /etc/resolv.conf; ip address; unshare -Un true || echo refused$?\n"})
    first = build(node, tmp_path, "probe")
    assert "nameserver 10.213." in first.stderr and "inet 10.213." in first.stderr and "refused1" in first.stderr
    assert build(node, tmp_path, "probe", "--no-cache").digest == tags(node)["probe:latest"] != first.digest


def test_here_documents_and_file_capabilities(node, tmp_path):
    text = r"""FROM tools:1
RUN <<EOF
# It's a script.
/usr/sbin/setcap cap_net_bind_service+ep /usr/bin/cat
printf '%s\n' "a\\b" > /note
EOF
RUN cat <<'END' >> /note
FROM $literal
END
USER postgres
CMD /usr/bin/cat /note /proc/self/status | awk 'NR < 3 || /CapEff/ {printf "%s ", $NF}'
"""
    write(tmp_path, {"Dockerfile": text})
    build(node, tmp_path, "script:1")
    assert output(node, "script:1").split() == ["a\\b", "$literal", "0000000000000400"]


def test_bad_input_is_refused_before_a_job_starts(node, tmp_path):
    assert "Dockerfile does not exist" in build(node, tmp_path, "bad:1", check=False).stderr
    for text, options, message in [("FROM other:1", [], "other does not exist"), ("FROM base:1", ["--target", "x"], "no stage"), ("RUN true", [], "must be FROM")]:
        write(tmp_path, {"Dockerfile": text})
        done = build(node, tmp_path, "bad:1", *options, check=False)
        assert done.returncode != 0 and message in done.stderr and "building" not in done.stderr
    for value, message in [("https://git.example/a.git#main", "clone the repository"), ({"ssh": ["default"]}, "not supported"), ({"tagret": "a"}, "did you mean")]:
        write(tmp_path, {"compose.yaml": json.dumps({"name": "a", "services": {"web": {"build": value}}})})
        assert message in command("app", "config", "-f", tmp_path / "compose.yaml", check=False).stderr


def test_a_build_needs_the_rights_to_its_images(node):
    piped(node, policy(("Allow", "jobs:*", "*"), ("Allow", "images:*", "arn:stead:images:::mine*")), "role", "create", "builder", "-")
    key = own_key(node, person(node, "builder", "--role", "builder"))

    def prepare(tag, base):
        return call(node, key, "POST", "builds", {"tag": tag, "context": digest(b""), "dockerfile": f"FROM {base}"}).status

    assert [prepare("mine:1", "scratch"), prepare("base:1", "scratch"), prepare("mine:1", "base:1")] == [200, 403, 403]
    job = {"services": {"build": {"service": {"replicas": 1}}}, "options": {"build": {"build": {"tag": "base:1", "ticket": "made up"}}}}
    assert call(node, key, "PUT", "jobs/unsealed", job).status == 200
    assert "ticket is invalid" in stead(node, "job", "logs", "unsealed", "--follow").stdout


def test_a_context_is_encrypted_and_private(node, tmp_path):
    secret = os.urandom(16).hex()
    write(tmp_path, {"Dockerfile": "FROM base:1\nCOPY page /page\n", "page": "public", ".env": secret})
    build(node, tmp_path, "private:1")

    log = "".join(file.read_text() for file in Path(node.data).glob("log/*/*.jsonl"))
    (stored,) = {re.search(r"sha256:\w{64}", line)[0] for line in log.splitlines() if "private/build-context" in line}
    path = "images/blob?" + urlencode({"reference": f"private/build-context@{stored}"})
    with send(node, node.ready, "GET", path) as response:
        content = response.read()
    assert digest(content) == stored, content[:200]
    assert secret.encode() not in content
    reader = own_key(node, person(node, "rita", "--role", "reader"))
    assert call(node, reader, "GET", path).status == 403


def test_a_build_survives_a_restart_of_its_node_and_can_be_cancelled(node, tmp_path):
    def start(seconds):
        write(tmp_path, {"Dockerfile": f"FROM base:1\nRUN echo running; sleep {seconds}\n"})
        client = subprocess.Popen([BINARY, "--data", node.data, "job", "build", f"slow:{seconds}", tmp_path], stderr=subprocess.PIPE, text=True)
        job = re.search(r"build-\w+", client.stderr.readline())[0]
        assert "running\n" in client.stderr
        return client, job

    client, _ = start(15)
    node.kill()
    node.start()
    assert "stored slow:15" in client.communicate(timeout=120)[1] and client.returncode == 0
    client, job = start(600)
    stead(node, "job", "rm", job)
    client.communicate(timeout=120)
    assert client.returncode == 1 and "slow:600" not in tags(node)
    wait_for(lambda: not list(Path(node.data).glob("compute/containers/*")))


def test_a_node_without_buildah_and_tini_runs_apps(node, tmp_path):
    node.stop()
    node.prefix = without_programs("buildah", "tini-static", "catatonit", "docker-init")
    try:
        node.start()
        write(tmp_path, {"Dockerfile": "FROM base:1\n"})
        assert "apt install buildah" in build(node, tmp_path, "none:1", check=False).stderr
        up(node, tmp_path, "plain", {"web": {"image": "base:1", "init": True}})
        assert "apt install tini" in stead(node, "app", "logs", "plain").stdout
        stead(node, "app", "down", "plain")
    finally:
        node.stop()
        node.prefix = []
        node.start()


def test_compose_paths_in_other_files(tmp_path):
    web = {"extends": {"file": "shared/base.yaml", "service": "base"}, "build": {"args": ["B=2"]}}
    main = {"name": "a", "include": ["api/compose.yaml"], "services": {"web": web}, "secrets": {"token": {"file": "token"}}}
    base = {"services": {"base": {"build": {"args": {"A": 1}, "secrets": ["token"]}}}}
    write(tmp_path, {"compose.yaml": json.dumps(main), "shared/base.yaml": json.dumps(base), "api/compose.yaml": "services: {api: {build: ./src}}", "token": "text"})
    builds = json.loads(command("app", "config", "-f", tmp_path / "compose.yaml").stdout)["builds"]
    assert [builds[name]["context"] for name in ("api", "web")] == [f"{tmp_path}/api/src", f"{tmp_path}/shared"]
    assert (builds["web"]["args"], list(builds["web"]["secrets"])) == ({"A": "1", "B": "2"}, ["token"])


def test_an_app_is_built_on_another_node_and_only_when_it_has_changed(lab, tmp_path):
    for cluster in compute_cluster(["registry"], lab):
        first = cluster.found()
        Registry(first).push("base:1", [busybox()])
        cluster.add("--enable", "apps")
        services = {"web": {"build": {"dockerfile_inline": "FROM base:1\nCOPY page /\nRUN mv /page /www/index.html"}}}
        for page, revision in [("a", 1), ("a", 1), ("b", 2)]:
            write(tmp_path, {"page": page})
            assert f"(revision {revision})" in up(first, tmp_path, "site", services).stdout
            assert shell(first, "site", "web", "cat /www/index.html").stdout == page
