"""Follows docs/reference/mirrors.md: one machine, then three edges with real apt-get, rsync and aria2c."""

import contextlib
import json
import re
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from lab import NET
from mirrors import (
    Edge,
    apply,
    endpoint,
    examples,
    fetch,
    free_port,
    shell,
    wait_rotation,
)
from nodes import wait_for
from upstreams import AptClient, AptRepository, SigningKey, Upstream, run


@pytest.fixture
def stack(cluster):
    with contextlib.ExitStack() as stack:
        yield stack


@pytest.fixture
def local(cluster, stack):
    """The manual's first example."""
    upstream = stack.enter_context(Upstream(cluster.directory / "upstream"))
    upstream.write("file", "first")
    node = cluster.found("--enable", "mirror")
    text = examples("toml")[0].replace("rsync://127.0.0.1:8730/demo", upstream.rsync_url)
    (cluster.directory / "fleet.toml").write_text(text)
    shell(node, examples("sh")[0])
    return node, upstream, text


def test_one_machine_serves_its_projects_and_status(local):
    node, upstream, text = local
    base = endpoint(node)
    assert fetch(f"{base}/demo/file").text == "first"
    assert "file" in fetch(f"{base}/demo/").text
    assert fetch(f"{base}/mirrorlist/demo/").text == f"{base}/demo/\n"
    assert "fresh" in fetch(f"{base}/status").text
    assert json.loads(fetch(f"{base}/status/tunasync.json").text)[0]["status"] == "success"
    assert json.loads(fetch(f"{base}/status/mirrorz.json").text)["mirrors"][0]["status"].startswith("S")
    metrics = node.metrics()
    assert 'stead_mirror_in_rotation{project="demo",node="local"} 1' in metrics
    [row] = wait_for(lambda: node.json("mirror", "traffic", "--by", "network")["traffic"])
    assert row["name"] == "127.0.0.0/24"

    upstream.close()
    node.kill()
    address = f"127.0.0.1:{free_port()}"
    Path(node.data, "stead.toml").write_text(f'[mirror]\nrsync_listen = "{address}"\n')
    node.start("--enable", "mirror")
    assert fetch(f"{endpoint(node)}/demo/file").text == "first"
    assert "file" in run("rsync", f"rsync://{address}/demo/")
    assert node.run("mirror", "show").stdout == text
    failed = node.run("mirror", "sync", "--wait", check=False)
    assert failed.returncode == 1 and "demo on local" in failed.stderr


def test_dry_runs_and_refused_requests_change_nothing(local):
    node, _, text = local
    head = node.head()
    assert "No changes" in apply(node, text).stdout
    assert "project.demo.schedule" in apply(node, text + 'schedule = "1h"', "--dry-run").stdout
    too_big = apply(node, text + 'size = "3 TB"\n[node.a]\nhostname = "127.0.0.1"\ndisk = "2 TB"', check=False)
    assert too_big.returncode == 1 and re.search(r"3(\.0+)? TB.*2(\.0+)? TB", too_big.stderr)
    for invalid in ("", text + "shedule = 1", text + "#" * 600_000):
        assert "STEAD-" in apply(node, invalid, check=False).stderr
    for command in ("sync", "status", "token", "revoke", "push-token"):
        assert "STEAD-0510" in node.run("mirror", command, "unknown", check=False).stderr
    assert "no deletion" in node.run("mirror", "sync", "demo", "--confirm-deletion", check=False).stderr
    assert node.head() == head


def test_a_mass_deletion_waits_for_confirmation(local):
    node, upstream, _ = local
    for number in range(200):
        upstream.write(f"old-{number}", "old")
    node.run("mirror", "sync", "--wait")
    for file in upstream.root.glob("old-*"):
        file.unlink()
    assert "--confirm-deletion" in node.run("mirror", "sync", "--wait", check=False).stderr
    assert "old-7" in fetch(f"{endpoint(node)}/demo/").text
    node.run("mirror", "sync", "demo", "--confirm-deletion", "--wait")
    assert "old-7" not in fetch(f"{endpoint(node)}/demo/").text


def test_push_triggers_need_the_projects_token_and_are_combined(local):
    node, upstream, text = local
    apply(node, text + text.replace("project.demo", "project.other"))
    push, other = (node.json("mirror", "push-token", project) for project in ("demo", "other"))

    def trigger(token):
        return fetch(push["url"], "POST", {"Authorization": f"Bearer {token}"}).status

    assert (trigger(""), trigger(other["token"]), fetch(push["url"]).status) == (401, 401, 405)
    upstream.write("file", "pushed")
    with ThreadPoolExecutor(8) as pool:
        assert set(pool.map(trigger, [push["token"]] * 8)) == {202}
    wait_for(lambda: fetch(f"{endpoint(node)}/demo/file").text == "pushed")
    node.run("mirror", "push-token", "demo", "--revoke")
    assert trigger(push["token"]) == 401
    node.stop()
    log = "".join(file.read_text() for file in Path(node.data).glob("log/main/*.jsonl"))
    assert 2 <= log.count("sync-requested") < 8 and push["token"] not in log


def test_clients_keep_working_during_a_sync_and_after_an_edge_is_killed(cluster, lab, stack):
    directory, base = cluster.directory, f"http://{NET}.254:7306"
    upstream = stack.enter_context(Upstream(directory / "upstream", "debian", f"{NET}.254"))
    key = SigningKey(directory / "key")
    repository = AptRepository(upstream.root, key)
    packages = repository.publish(revision=1)
    hosts = {name: lab.host() for name in ("ams", "nyc", "syd")}
    addresses = {name: f"{NET}.{host.number}" for name, host in hosts.items()}
    text = examples("toml")[1]
    for example, actual in {
        "http://mirror.example.org:7306": base,
        "http://upstream.example.org/debian": upstream.http_url,
        "/usr/share/keyrings/debian-archive-keyring.gpg": str(key.public),
        "192.0.2.0/24": f"{NET}.0/24",
        **{f"{name}.example.org": address for name, address in addresses.items()},
    }.items():
        assert example in text
        text = text.replace(example, actual)
    (directory / "fleet.toml").write_text(text)
    cluster.settings = '[mirror]\nlisten = "0.0.0.0:7306"\nprobe_interval_secs = 3\n'
    member = cluster.found("--enable", "mirror")
    shell(member, examples("sh")[1])
    edges = {name: stack.enter_context(Edge(directory, name, prefix=host.prefix)) for name, host in hosts.items()}
    wait_for(lambda: "unenrolled" not in member.run("mirror", "status").stdout)
    shell(member, examples("sh")[3])
    wait_rotation(member, "debian", hosts)
    assert 'href="https://exchange.example.org"' in fetch(f"http://{addresses['ams']}/debian/").text
    contents = {}

    def use_clients(rsync_from):
        """Returns the revision that apt downloaded."""
        contents.update({path: (upstream.root / path).read_bytes() for path in packages})
        with tempfile.TemporaryDirectory(dir=directory) as scratch:
            apt = AptClient(f"{scratch}/apt", f"{base}/debian", key)
            apt.update()
            [revision] = {re.search(r"\+r(\d)_", name)[1] for name in apt.download()}
            run("rsync", "-a", f"rsync://{addresses[rsync_from]}/debian/", f"{scratch}/copy")
            copy = AptClient(f"{scratch}/verify", f"copy:{scratch}/copy", key)
            copy.update()
            copy.download()
            path = next(path for path in contents if f"+r{revision}_" in path)
            run("aria2c", "--no-conf", "--all-proxy=", "--dir", scratch, f"{base}/metalink/debian/{path}")
            assert Path(scratch, Path(path).name).read_bytes() == contents[path]
        return int(revision)

    assert use_clients("ams") == 1
    earlier = AptClient(directory / "earlier", f"{base}/debian", key)
    earlier.update()

    # Only one edge has the new revision, and it is not the one that this client is routed to.
    packages = repository.publish(revision=2)
    member.run("mirror", "sync", "debian", "--node", "syd", "--wait")
    assert addresses["syd"] in fetch(f"{base}/debian/{packages[0]}").headers["Location"]
    assert use_clients("syd") == 1

    # A slow link keeps the other edges syncing while the clients run.
    for name in ("ams", "nyc"):
        hosts[name].narrow("800kbit")
    with ThreadPoolExecutor(1) as pool:
        sync = pool.submit(member.run, "mirror", "sync", "debian", "--wait", limit=180)
        revisions = [use_clients("nyc")]
        while not sync.done():
            revisions.append(use_clients("nyc"))
            time.sleep(0.5)
        sync.result()
    assert revisions == sorted(revisions) and use_clients("ams") == 2
    assert all("+r1_" in name for name in earlier.download())

    assert addresses["ams"] in fetch(f"{base}/debian/").headers["Location"]
    edges["ams"].kill()
    # The manual promises failover within a second, before the monitor has noticed.
    time.sleep(1)
    assert use_clients("nyc") == 2
    wait_rotation(member, "debian", ["nyc", "syd"])
    listed = AptClient(directory / "listed", f"mirror+{base}/mirrorlist/debian/", key)
    listed.update()
    listed.download()
    edges["ams"].start()
    wait_rotation(member, "debian", hosts)
