"""The cluster's record of manifests, and read access for operators. Only `MockEdge` is not a real edge."""

import contextlib
import email.utils
import hashlib
import http.server
import json
import os
import re
import shutil
import subprocess
import threading
import time
from xml.etree import ElementTree

import layouts
import pytest
from accounts import own_key, person, piped, policy
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from mirror_sites import Fleet, Mirror, contents, cost, damage
from mirrors import endpoint, fetch, free_port, wait_rotation
from nodes import BINARY, wait_for
from upstreams import AptClient, AptRepository, SigningKey, Upstream, run

SETTINGS = "[mirror]\nprobe_interval_secs = 1\n"


@pytest.fixture
def mirror(cluster, tmp_path):
    cluster.settings = f"{SETTINGS}listen = '127.0.0.1:{free_port()}'\n"
    with Upstream(tmp_path) as upstream:
        upstream.write("dir/file", "first")
        yield Mirror(cluster.found("--enable", "mirror"), upstream)


def wait_states(node, **expected):
    def reached():
        copies = {name: own.get("demo", {}) for name, own in node.json("mirror", "status")["manifests"].items()}
        return all(copies.get(name, {}).get("state") == state for name, state in expected.items()) and copies

    return wait_for(reached, 60, f"the manifests did not become {expected}")


def hashes(node, path):
    document = ElementTree.fromstring(fetch(f"{endpoint(node)}/metalink/demo/{path}").text)
    return {element.text for element in document.iterfind(".//{*}hash")}


def linked(fleet, path, element="file"):
    """The edges in a Metalink, in order. dnf reads the element `files`."""
    document = ElementTree.fromstring(fetch(f"{endpoint(fleet.mirror.node)}/metalink/demo/{path}").text)
    names = {f"{fleet.url(name)}/{path}": name for name in fleet.ports}
    return "".join(names[url.text] for url in document.iterfind(f"{{*}}{element}//{{*}}url"))


def redirected(fleet, path):
    names = {f"{fleet.url(name)}/{path}": name for name in fleet.ports}
    return names[fetch(f"{fleet.mirror.url}/{path}").headers["Location"]]


def sha256(content):
    return hashlib.sha256(content).hexdigest()


@contextlib.contextmanager
def small_disk(directory):
    directory.mkdir()
    run("mount", "-t", "tmpfs", "-o", "size=12m,mode=700", "tmpfs", directory)
    try:
        yield
    finally:
        run("umount", "--lazy", directory)


def lacks_space_for_update(node, name):
    return node.json("mirror", "status")["details"][name]["demo"]["lacks_space_for_update"]


class MockEdge:
    """Sends chosen reports with the key of a stopped edge, and responds to every HTTP request with its name."""

    def __init__(self, fleet, name, document_delay=0):
        self.url = f"{endpoint(fleet.mirror.node)}/_stead/edge"
        self.identity = json.loads((fleet.directory / name / "edge.json").read_text())["identity"]

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_GET(self):
                time.sleep(document_delay if self.path.startswith("/_stead/tree/") else 0)
                self.send_response(200)
                self.end_headers()
                self.wfile.write(name.encode())

        self.server = http.server.ThreadingHTTPServer(("127.0.0.1", fleet.ports[name][0]), Handler)
        threading.Thread(target=self.server.serve_forever, daemon=True).start()

    def close(self):
        self.server.shutdown()
        self.server.server_close()

    def report(self, manifest, sequence=0, **details):
        copy = {"state": "synced", "revision": "mock", "success_age_secs": 0, "started_age_secs": 0}
        poll = {"nonce": [0] * 16, "sequence": sequence, "report": {"projects": {"demo": copy}}}
        # After a failure, an edge is the last in the queue for the upstream slot.
        poll["details"] = {"demo": {"has_failed": True, **details}}
        poll["claims"] = {"demo": {"manifest": {"selection": {}, **manifest}, "from_upstream": True}}
        payload = json.dumps({name: self.identity[name] for name in ("cluster", "node", "proof")} | {"poll": poll})
        key = Ed25519PrivateKey.from_private_bytes(bytes.fromhex(self.identity["key"]))
        signature = key.sign(f"stead mirror edge v1 request\n{payload}".encode())
        body = {"key": key.public_key().public_bytes_raw().hex(), "payload": payload, "signature": signature.hex()}
        response = json.loads(json.loads(fetch(self.url, "POST", body=json.dumps(body)).text)["payload"])
        if "retry" in response["reply"]:
            return self.report(manifest, response["reply"]["retry"], **details)
        return response


def test_independent_edges_confirm_a_manifest_for_all_members(cluster, mirror, tmp_path):
    cluster.settings = SETTINGS
    second = cluster.add("--enable", "mirror")
    cluster.settle()
    nodes = {"a": "sponsor = 'One'", "b": "sponsor = 'One'", "c": "", "d": "projects = ['demo/dir']"}
    with Fleet(mirror, tmp_path, nodes):
        for name in "ab":
            mirror.sync("--node", name)
        wait_states(second, a="unconfirmed", b="unconfirmed")
        wait_rotation(second, "demo", "ab")
        assert hashes(second, "dir/file") == {sha256(b"first")}
        mirror.sync("--node", "c")
        assert wait_states(second, a="confirmed", b="confirmed")["b"]["confirmed_by"] == ["a", "c"]

        mirror.upstream.write("dir/image", os.urandom(1 << 20))
        assert cost(mirror.upstream, mirror.sync) < 3.5 * (1 << 20), "the subset fills from a sibling"
        wait_states(second, a="confirmed", b="confirmed", c="confirmed", d="confirmed")
        metrics = second.metrics()
        assert 'stead_mirror_manifest_confirmed{project="demo",node="d"} 1' in metrics
        assert " confirmed" in second.run("mirror", "status").stdout


def test_a_record_outlives_its_voter_and_a_restart(mirror, tmp_path):
    key = SigningKey(tmp_path / "key")
    package = AptRepository(mirror.upstream.root, key).publish()[0]
    fleet = Fleet(mirror, tmp_path, {"a": "trusted = true", "b": ""})
    mirror.configure_apt(key, fleet.tables)
    with mirror.edge(tmp_path, "b"):
        with mirror.edge(tmp_path, "a"):
            mirror.sync("--node", "a")
            mirror.sync()
        mirror.node.end()
        mirror.start()
        assert wait_states(mirror.node, b="confirmed")["b"]["confirmed_by"] == ["a"]
        wait_rotation(mirror.node, "demo", "b")
        assert hashes(mirror.node, package) == {sha256((mirror.upstream.root / package).read_bytes())}
        apt = AptClient(tmp_path / "apt", mirror.url, key)
        apt.update()
        assert apt.download()


def test_dnf_gets_the_recorded_hash_while_the_preferred_edge_is_damaged(mirror, tmp_path):
    root = mirror.upstream.root
    run("createrepo_c", root / "dir")
    (root / "links").mkdir()
    (root / "links/latest").symlink_to("../dir")
    content = (root / "dir/repodata/repomd.xml").read_bytes()
    path = "links/latest/repodata/repomd.xml"
    with Fleet(mirror, tmp_path, {"a": "prefixes = '127.0.0.0/8'", "b": ""}) as fleet:
        mirror.sync()
        wait_rotation(mirror.node, "demo", "ab")
        mirror.upstream.hang()
        os.truncate(fleet.tree("a") / path, 100)
        saved = tmp_path / "metalink.xml"
        saved.write_text(fetch(f"{endpoint(mirror.node)}/metalink/demo/{path}").text)
        assert sha256(content) in saved.read_text() and fleet.url("a") in saved.read_text()
        config = tmp_path / "dnf.conf"
        config.write_text(f"[main]\nreposdir={tmp_path}\n[demo]\nname=demo\nproxy=\nmetalink={saved.as_uri()}\n")
        run("dnf", "-c", config, "--installroot", tmp_path / "dnf", "--releasever", "1", "makecache")

        assert wait_rotation(mirror.node, "demo", "b")["a"]["problems"][0]["code"] == 514
        mirror.upstream.resume()
        wait_rotation(mirror.node, "demo", "ab")
        assert (fleet.tree("a") / path).read_bytes() == content


def test_a_broken_repository_does_not_leave_metalinks_to_a_lagging_edge(mirror, tmp_path):
    with Fleet(mirror, tmp_path, {"a": "prefixes = '127.0.0.0/8'", "b": "", "c": ""}):
        mirror.sync()
        layouts.rpm(mirror.upstream.root / "broken", ["lost"])
        (mirror.upstream.root / "broken/Packages/lost.rpm").unlink()
        mirror.upstream.write("dir/file", "second")
        for name in "bc":
            assert "missing" in mirror.sync("--node", name, check=False).stderr
        wait_rotation(mirror.node, "demo", "abc")
        assert hashes(mirror.node, "dir/file") == {sha256(b"second")}


@pytest.mark.parametrize("damaged", ["", "b", "ab"])
def test_edges_share_files_although_a_status_file_changes_between_their_syncs(mirror, tmp_path, damaged):
    upstream, size = mirror.upstream, 1 << 20
    images = ["dir/new.iso", "dir/replaced.iso"]
    upstream.write("dir/replaced.iso", os.urandom(size))
    for number in range(1500):
        upstream.write(f"pages/{number}", str(number))

    with Fleet(mirror, tmp_path, dict.fromkeys("abc", "")) as fleet:

        def sync(name):
            upstream.write("dir/status", f"before {name}")
            return cost(upstream, lambda: mirror.sync("--node", name))

        mirror.sync()
        wait_rotation(mirror.node, "demo", "abc")
        for path in images:
            upstream.write(path, os.urandom(size))
        assert sync("a") > 2 * size and sync("b") > 2 * size
        for name in damaged:
            damage(fleet.tree(name) / "dir/new.iso")

        assert sync("c") // size == (1 if damaged == "ab" else 0)
        assert contents(fleet.tree("c")) == contents(upstream.root)
        if not damaged:
            wait_states(mirror.node, a="unconfirmed", b="unconfirmed", c="unconfirmed")
            for path in images:
                assert sorted(linked(fleet, path)) == ["a", "b", "c"]
                assert hashes(mirror.node, path) == {sha256((upstream.root / path).read_bytes())}
                assert len(fetch(f"{mirror.url}/{path}").headers.get_all("Link")) == 2
            assert len(linked(fleet, "dir/status")) == 1 and not hashes(mirror.node, "dir/status")


def test_apt_gets_a_superseded_index_only_as_a_last_resort(mirror, tmp_path):
    key = SigningKey(tmp_path / "key")
    repository = AptRepository(mirror.upstream.root, key)
    repository.publish()
    fleet = Fleet(mirror, tmp_path, {"a": "prefixes = '127.0.0.0/8'", "b": "", "c": ""})
    mirror.configure_apt(key, fleet.tables)

    def revisions(name, url=mirror.url):
        apt = AptClient(tmp_path / name, url, key)
        apt.update()
        return {file.split("+r")[-1][0] for file in apt.download()}

    with fleet:
        mirror.sync()
        wait_rotation(mirror.node, "demo", "abc")
        repository.publish(1)
        mirror.sync("--node", "b")
        assert revisions("unconfirmed") == {"0"}

        mirror.sync("--node", "c")
        assert redirected(fleet, "dists/stable/main/binary-amd64/Packages.xz") in "bc"
        assert revisions("confirmed") == {"1"}
        assert fetch(f"{endpoint(mirror.node)}/mirrorlist/demo/").text.split()[2] == f"{fleet.url('a')}/"

        for name in "bc":
            fleet.edges[name].kill()
        wait_for(lambda: redirected(fleet, "dists/stable/InRelease") == "a")
        assert revisions("last-resort") == {"0"}


def test_dnf_gets_the_update_of_one_edge_once_the_other_is_out_of_space(mirror, tmp_path):
    root, index = mirror.upstream.root, "dir/repodata/repomd.xml"
    run("createrepo_c", "--revision", "1", root / "dir")
    old = (root / index).read_bytes()
    new = old.replace(b"<revision>1<", b"<revision>2<")
    image = os.urandom(2 << 20)

    with Fleet(mirror, tmp_path, {"a": "prefixes = '127.0.0.0/8'\ndisk = '1 MB'", "b": ""}) as fleet:
        mirror.sync()
        wait_rotation(mirror.node, "demo", "ab")
        mirror.upstream.write(index, new)
        mirror.upstream.write("image.iso", image)
        mirror.sync("--node", "b")
        assert (hashes(mirror.node, index), linked(fleet, index, "files")) == ({sha256(old)}, "a")
        assert (hashes(mirror.node, "image.iso"), linked(fleet, "image.iso")) == ({sha256(image)}, "b")
        assert redirected(fleet, index) == "a"

        assert "STEAD-0527" in mirror.sync("--node", "a", check=False).stderr
        wait_for(lambda: hashes(mirror.node, index) == {sha256(old), sha256(new)})
        assert (linked(fleet, index), linked(fleet, index, "files")) == ("b", "ba")
        assert (redirected(fleet, index), redirected(fleet, "dir/file")) == ("b", "a")

        base = endpoint(mirror.node)
        for kind, path in (("metalink", index), ("mirrorlist", "dir/")):
            config = tmp_path / "dnf.conf"
            config.write_text(f"[main]\nreposdir={tmp_path}\n[demo]\nname=demo\nproxy=\n{kind}={base}/{kind}/demo/{path}\n")
            run("dnf", "-c", config, "--installroot", tmp_path / kind, "--releasever", "1", "makecache")
            assert [file.read_bytes() for file in (tmp_path / kind).rglob("repomd.xml")] == [new]


def test_a_revert_to_an_older_file_becomes_current(mirror, tmp_path):
    # Without a newer file, the edges would refuse the revert as a rollback of the whole project.
    mirror.upstream.write("dir/other", "newer")
    with Fleet(mirror, tmp_path, {"a": "", "b": "prefixes = '127.0.0.0/8'", "c": ""}) as fleet:
        mirror.sync()
        wait_states(mirror.node, a="confirmed", b="confirmed", c="confirmed")
        mirror.upstream.write("dir/file", "reverted")
        os.utime(mirror.upstream.root / "dir/file", (time.time() - 86400,) * 2)
        for name in "bc":
            mirror.sync("--node", name)

        wait_states(mirror.node, b="confirmed", c="confirmed")
        assert (redirected(fleet, "dir/file"), linked(fleet, "dir/file")) == ("b", "bc")
        assert hashes(mirror.node, "dir/file") == {sha256(b"reverted")}


def test_redirects_take_all_indexes_of_a_suite_from_one_tree(mirror, tmp_path):
    key = SigningKey(tmp_path / "key")
    repository = AptRepository(mirror.upstream.root, key)
    repository.publish()
    fleet = Fleet(mirror, tmp_path, {"a": "prefixes = '127.0.0.0/8'", "b": "", "c": ""})
    mirror.configure_apt(key, fleet.tables)

    with fleet:
        mirror.sync()
        wait_rotation(mirror.node, "demo", "abc")
        repository.publish(1)
        mirror.sync("--node", "b")

        # The suite is signed again, so b and c agree on Packages but not on InRelease.
        date = email.utils.formatdate(repository.date + 60, usegmt=True)
        release = re.sub("Date: .*", f"Date: {date}", (mirror.upstream.root / "dists/stable/Release").read_text())
        mirror.upstream.write("dists/stable/Release", release)
        mirror.upstream.write("dists/stable/Release.gpg", key.gpg("--armor", "--detach-sign", input=release))
        mirror.upstream.write("dists/stable/InRelease", key.gpg("--clearsign", input=release))
        mirror.sync("--node", "c")

        for path in ("InRelease", "main/binary-amd64/Packages.xz"):
            assert redirected(fleet, f"dists/stable/{path}") == "a"
        apt = AptClient(tmp_path / "apt", mirror.url, key)
        with open(tmp_path / "apt/apt.conf", "a") as config:
            config.write('Acquire::By-Hash "no";\n')
        apt.update()


@pytest.mark.parametrize("is_trusted", [False, True])
def test_a_full_edge_yields_only_for_indexes_and_only_if_it_is_untrusted(mirror, tmp_path, is_trusted):
    root, index = mirror.upstream.root, "dir/repodata/repomd.xml"
    layouts.rpm(root / "dir", "a", age=500)
    full = f"trusted = {json.dumps(is_trusted)}\nprefixes = '127.0.0.0/8'\ndisk = '1 MB'"

    with Fleet(mirror, tmp_path, {"a": full, "b": ""}) as fleet:
        mirror.sync()
        wait_states(mirror.node, a="confirmed", b="confirmed")
        layouts.rpm(root / "dir", "ab")
        mirror.upstream.write("dir/file", "only b has this")
        mirror.upstream.write("image", os.urandom(2 << 20))
        mirror.sync("--node", "b", "--full")

        assert "STEAD-0527" in mirror.sync("--node", "a", check=False).stderr
        wait_for(lambda: lacks_space_for_update(mirror.node, "a"))
        assert (redirected(fleet, "dir/file"), hashes(mirror.node, "dir/file")) == ("a", {sha256(b"first")})
        assert redirected(fleet, index) == linked(fleet, index) == ("a" if is_trusted else "b")


@pytest.mark.parametrize("settings", ["", "freshness.file = 'dir/file'"])
def test_a_disk_that_is_already_full_proves_no_update(mirror, tmp_path, settings):
    root, index = mirror.upstream.root, "dir/repodata/repomd.xml"
    layouts.rpm(root / "dir", "a", age=500)
    old = (root / index).read_bytes()

    with small_disk(tmp_path / "a"), Fleet(mirror, tmp_path, {"a": "", "b": ""}, settings):
        mirror.sync()
        wait_states(mirror.node, a="confirmed", b="confirmed")
        layouts.rpm(root / "dir", "ab")
        mirror.sync("--node", "b", "--full")

        mirror.upstream.hang()
        (tmp_path / "a/ballast").write_bytes(bytes(shutil.disk_usage(tmp_path / "a").free - (48 << 10)))
        assert "STEAD-0527" in mirror.sync("--node", "a", check=False).stderr
        assert not lacks_space_for_update(mirror.node, "a")
        assert hashes(mirror.node, index) == {sha256(old)}


def test_a_fallback_copy_reclaims_space_and_reports_its_lack(mirror, tmp_path):
    upstream, nodes = mirror.upstream, {"a": "trusted = true", "b": ""}
    upstream.write("TIME", "1700000000")

    def update_without_upstream(mebibytes):
        upstream.write("new.iso", os.urandom(mebibytes << 20))
        upstream.write("TIME", str(1700000000 + mebibytes))
        upstream.configure("pre-xfer exec = true")
        mirror.sync("--node", "a")
        upstream.configure("pre-xfer exec = false")
        return mirror.sync("--node", "b", "--full", check=False)

    with small_disk(tmp_path / "b"), Fleet(mirror, tmp_path, nodes, "freshness.file = 'TIME'") as fleet:
        mirror.sync()
        (tmp_path / "b/work/demo/source/.new.iso.a1B2c3").write_bytes(bytes(3 << 20))
        done = update_without_upstream(10)
        assert (fleet.tree("b") / "new.iso").exists(), done.stderr

        # This code limits the early retries, each of which would download the update again.
        assert "STEAD-0527" in update_without_upstream(14).stderr
        assert not lacks_space_for_update(mirror.node, "b")


def test_an_edge_that_withholds_its_manifest_barely_delays_requests(mirror, tmp_path):
    fleet = Fleet(mirror, tmp_path, {"a": "", "b": "trusted = true\nprefixes = '127.0.0.0/8'"})
    with mirror.edge(tmp_path, "a"):
        pass

    with contextlib.closing(MockEdge(fleet, "a", document_delay=3)) as mock, mirror.edge(tmp_path, "b"):
        mirror.sync("--node", "b")
        mock.report({"hash": "0" * 64, "content_time": int(time.time()) + 100})
        wait_rotation(mirror.node, "demo", "ab")

        started = time.monotonic()
        assert (linked(fleet, "dir/file"), redirected(fleet, "dir/file")) == ("b", "b")
        assert time.monotonic() - started < 3, "each download of the manifest times out after 2 s"


def test_files_of_a_held_deletion_are_requested_from_an_edge_that_has_them(mirror, tmp_path):
    for number in range(200):
        mirror.upstream.write(f"old/{number}", "old")
    with Fleet(mirror, tmp_path, {"a": "prefixes = '127.0.0.0/8'", "b": ""}) as fleet:
        mirror.sync("--node", "b")
        for number in range(100):
            (mirror.upstream.root / f"old/{number}").unlink()
        assert "STEAD-0526" in mirror.sync(check=False).stderr
        wait_rotation(mirror.node, "demo", "ab")
        for number in range(3):
            assert fetch(f"{mirror.url}/old/{number}").headers["Location"].startswith(fleet.url("b"))


def test_false_reports_of_one_edge_affect_no_other_edge(mirror, tmp_path):
    node = mirror.node
    os.utime(mirror.upstream.root / "dir/file", (1000, 1000))
    fleet = Fleet(mirror, tmp_path, {"a": "prefixes = '127.0.0.0/8'", "b": "", "c": ""}, "freshness.max_age = '1h'")
    with mirror.edge(tmp_path, "a"):
        pass
    with contextlib.closing(MockEdge(fleet, "a")) as mock, mirror.edge(tmp_path, "b"), mirror.edge(tmp_path, "c"):
        for name in "bc":
            mirror.sync("--node", name)
        recorded = {"hash": wait_states(node, b="confirmed")["b"]["hash"], "content_time": 1000}
        future = int(time.time()) + 10**6

        def serial(response):
            return response["reply"]["update"]["assignment"]["serial"]

        # No claim reaches the log, and a future date does not remove the edges with old content.
        claims = [{"hash": f"{number:064}", "content_time": future} for number in range(50)]
        claims.insert(0, recorded | {"content_time": future})
        assert len({serial(mock.report(claim, content_time=future)) for claim in claims}) == 1
        wait_rotation(node, "demo", "abc")
        wait_states(node, a="unconfirmed")

        def is_outvoted():
            for name in "bc":
                mirror.sync("--node", name)
            return mock.report(claims[-1])["instructions"]["verdicts"]["demo"]["repair"] == "sync"

        wait_for(is_outvoted)
        wait_rotation(node, "demo", "bc")

        # An edge whose manifest is right again gets a sibling.
        response = mock.report(recorded, waiting={"id": 1, "request": 0})
        assert response["instructions"]["turns"]["demo"]["sibling"]
        assert response["reply"]["update"]["assignment"]["projects"]["demo"]["siblings"]

        # The mock is asked first for the manifest's documents, and returns other bytes.
        mock.report(claims[0], content_time=future)
        assert node.json("mirror", "status")["details"]["a"]["demo"]["content_time"] == 1000
        assert hashes(node, "dir/file") == {sha256(b"first")}

        # It claims that the upstream is unchanged. The waiting edge must not be sent to it.
        mirror.upstream.write("dir/file", "second")
        mock.report(recorded, turn={"ticket": 9})
        node.run("mirror", "sync", "demo")
        current = serial(mock.report(recorded, turn={"ticket": 9}))
        mock.report(recorded, checked_serial=current)
        wait_for(lambda: all((fleet.tree(name) / "dir/file").read_text() == "second" for name in "bc"))
        assert all("cannot fill" not in (tmp_path / f"{name}.log").read_text() for name in "bc")
        wait_for(lambda: hashes(node, "dir/file") == {sha256(b"second")})


@pytest.mark.parametrize("role", ["operator", "custom"])
def test_a_role_reads_the_fleet_but_cannot_change_it(mirror, role):
    node = mirror.node
    mirror.configure("# The password is swordfish.")
    piped(node, policy(("Allow", "mirror:Read", "*")), "role", "create", "custom", "-")
    key = own_key(node, person(node, "user", "--role", role))
    environment = os.environ | {
        "STEAD_SERVER": node.ready["endpoints"]["api"],
        "STEAD_ACCESS_KEY": key["access_key"],
        "STEAD_SECRET_KEY": key["secret_key"],
    }
    assert "demo" in run(BINARY, "mirror", "status", env=environment)
    run(BINARY, "mirror", "traffic", env=environment)
    shown = run(BINARY, "mirror", "show", env=environment)
    assert mirror.upstream.rsync_url in shown and "swordfish" not in shown
    assert "swordfish" in node.run("mirror", "show").stdout
    for command in (["sync", "demo"], ["token", "a"], ["apply", "-"]):
        words = [BINARY, "mirror", *command]
        done = subprocess.run(words, env=environment, input=shown, capture_output=True, text=True, check=False)
        assert done.returncode != 0 and "may not" in done.stderr, done
