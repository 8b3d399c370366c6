"""Mirror syncs with real rsync, gpg and apt-get: every failure leaves the last good tree served."""

import gzip
import hashlib
import json
import os
import random
import shutil
import signal
import subprocess
import time

import layouts
import pytest
from mirror_sites import (
    EMPTY,
    INCONSISTENT,
    LOCAL,
    MASS_DELETION,
    NO_SPACE,
    OUTDATED,
    SIGNATURE,
    TIMEOUT,
    UPSTREAM,
    Mirror,
    contents,
    damage,
)
from mirrors import apply, fetch, free_port, wait_rotation
from nodes import wait_for
from upstreams import AptClient, AptRepository, SigningKey, Upstream, run


@pytest.fixture
def upstream(tmp_path):
    with Upstream(tmp_path) as server:
        server.write("readme", "one")
        yield server


@pytest.fixture
def mirror(cluster, upstream):
    return Mirror(cluster.found("--enable", "mirror"), upstream)


@pytest.fixture(scope="module")
def key(tmp_path_factory):
    return SigningKey(tmp_path_factory.mktemp("gpg") / "key")


@pytest.mark.essential
def test_empty_upstream_and_mass_deletion(mirror, upstream):
    def keep(count):
        for file in upstream.root.iterdir():
            file.unlink()
        for number in range(count):
            upstream.write(f"file{number}", "data")

    for count in (20, 18):
        keep(count)
        mirror.sync()
    keep(0)
    mirror.fails(EMPTY, "empty")
    keep(9)
    mirror.fails(MASS_DELETION, "9 of 18")
    # A confirmation covers only the deletion that the operator saw.
    keep(2)
    mirror.fails(MASS_DELETION, "16 of 18", "--confirm-deletion")
    mirror.sync("--confirm-deletion")
    assert contents(mirror.tree) == contents(upstream.root)


@pytest.mark.essential
def test_a_directory_with_other_data_or_without_its_disk_is_refused(mirror, tmp_path):
    def refused(text):
        done = mirror.node.run("up", "--listen", "127.0.0.1:0", "--enable", "mirror", check=False)
        assert done.returncode == 1 and text in done.stderr, done

    disk, address = tmp_path / "disk", f"127.0.0.1:{free_port()}"
    mirror.node.stop()
    mirror.root.with_name("stead.toml").write_text(f"[mirror]\ndirectory = '{disk}'\nrsync_listen = '{address}'")
    for name in ("work", "trees"):
        (disk / name / "thesis").mkdir(parents=True)
        (disk / name / "thesis/draft").write_text("mine")
        refused("already has files")
        assert contents(disk) == {f"{name}/thesis/draft": b"mine"}
        shutil.rmtree(disk / name)

    (disk / "rsyncd.conf").write_text("mine")
    mirror.start()
    mirror.sync()
    assert "readme" in run("rsync", f"rsync://{address}/demo/")
    assert (disk / "rsyncd.conf").read_text() == "mine"

    mirror.node.stop()
    disk.rename(tmp_path / "unmounted")
    disk.mkdir()
    refused("mount its disk")
    assert not os.listdir(disk)
    (disk / "STEAD_MIRROR").touch()
    mirror.start()
    mirror.sync()


def test_a_deleted_tree_or_replaced_directory_leaves_rotation(mirror, upstream, tmp_path):
    mirror.sync()
    for delete in ((mirror.tree / "readme").unlink, lambda: shutil.rmtree(mirror.tree)):
        upstream.hang()
        delete()
        wait_rotation(mirror.node, "demo", [])
        wait_for(lambda: "no mirror is in rotation" in mirror.node.run("doctor", check=False).stdout)
        # The repair needs no request.
        upstream.resume()
        wait_rotation(mirror.node, "demo", ["local"])
        assert contents(mirror.tree) == contents(upstream.root)

    shutil.copytree(mirror.root.rename(tmp_path / "old"), mirror.root)
    upstream.write("readme", "newer")
    wait_rotation(mirror.node, "demo", [])
    mirror.fails(LOCAL, "replaced or unmounted")
    mirror.node.stop()
    mirror.start()
    mirror.sync()
    assert fetch(f"{mirror.url}/readme").text == "newer"


def test_removals_print_warnings(mirror, tmp_path):
    mirror.configure(f"[node.a]\nhostname = '127.0.0.1'\nhttp_port = {free_port()}\nrsync_port = 0")
    with mirror.edge(tmp_path, "a"):
        warnings = apply(mirror.node, "[fleet]").stderr
        assert "takes /demo/ offline" in warnings and "stead mirror revoke a" in warnings
        mirror.node.run("mirror", "revoke", "a")


def test_hung_upstream_and_failover(mirror, upstream):
    mirror.sync()
    upstream.hang()
    mirror.configure("timeout = '2s'")
    mirror.fails(TIMEOUT, "timed out")
    mirror.configure("timeout = '2s'\napt = { suites = 'a', signing_key = '/k' }", "http" + upstream.rsync_url[5:])
    mirror.fails(TIMEOUT, "timed out")
    upstream.resume()
    missing = f"{upstream.rsync_url}-missing"
    mirror.configure(upstream=missing)
    mirror.fails(UPSTREAM, "Unknown module")
    upstream.write("readme", "two")
    mirror.configure(upstream=[missing, upstream.rsync_url])
    mirror.sync()
    assert fetch(f"{mirror.url}/readme").text == "two"


def test_freshness_check_and_repair(mirror, upstream):
    mirror.configure("freshness.file = 'stamp'")
    mirror.sync()
    upstream.write("stamp", "1")
    upstream.write("news", "")
    # The second scan finds no change.
    mirror.sync()
    mirror.sync()
    readme = mirror.tree / "readme"
    upstream.write("readme", "two")
    mirror.sync()
    assert readme.read_text() == "one"
    mirror.sync("--full")
    assert readme.read_text() == "two"
    upstream.write("readme", "new")
    upstream.write("stamp", "2")
    mirror.sync()
    assert readme.read_text() == "new"

    damage(readme)
    mirror.sync()
    assert readme.read_text() == "new"


def test_content_that_follows_its_freshness_file_is_not_skipped(mirror, upstream):
    def arrives(path):
        upstream.write(path, "late")
        mirror.sync()
        return (mirror.tree / path).exists()

    upstream.write("TIME", "1")
    mirror.configure("freshness.file = 'TIME'")
    mirror.sync()
    assert arrives("first")
    mirror.node.kill()
    mirror.start()
    assert arrives("second")

    # The upstream pauses for several scans after writing the file.
    upstream.write("TIME", "2")
    for _ in range(3):
        mirror.sync()
    assert arrives("third")

    # A heartbeat is no change, and a restart keeps the result of the scan.
    upstream.write("lastsync", "1")
    mirror.sync()
    mirror.node.stop()
    mirror.start()
    assert not arrives("fourth")

    # Earlier releases stored no result.
    mirror.node.stop()
    file = mirror.root / "work/demo/state.json"
    state = json.loads(file.read_text())
    del state["quiet"]
    file.write_text(json.dumps(state))
    mirror.start()
    assert arrives("fifth")


def test_an_upstream_that_pauses_within_its_update_is_scanned_again(cluster, upstream, monkeypatch):
    monkeypatch.setenv("STEAD_TEST_TIMER_DIVISOR", "20")
    mirror = Mirror(cluster.found("--enable", "mirror"), upstream)
    upstream.write("TIME", "1")
    mirror.configure("freshness.file = 'TIME'")
    for _ in range(3):
        mirror.sync()

    upstream.write("rest", "late")
    wait_for(lambda: mirror.sync() and (mirror.tree / "rest").exists(), 60)


def test_a_scan_follows_a_first_sync_whose_file_list_was_ahead(mirror, upstream):
    upstream.write("late", "content")
    layouts.file_list(upstream.root)
    late = (upstream.root / "late").rename(upstream.directory / "late")
    mirror.configure("freshness.file = 'fullfiletimelist-demo'")
    mirror.sync()

    late.rename(upstream.root / "late")
    upstream.write("other", "")
    layouts.file_list(upstream.root)
    mirror.sync()
    assert contents(mirror.tree) == contents(upstream.root)


def test_a_file_that_follows_its_file_list_is_fetched_without_a_scan(mirror, upstream):
    layouts.file_list(upstream.root)
    mirror.configure("freshness.file = 'fullfiletimelist-demo'")
    mirror.sync()
    mirror.sync()

    # Neither a size nor a checksum reveals that the upstream still has the old version.
    old = shutil.copy2(upstream.root / "readme", upstream.directory / "old")
    upstream.write("readme", "two")
    layouts.file_list(upstream.root)
    new = (upstream.root / "readme").rename(upstream.directory / "new")
    old.rename(upstream.root / "readme")
    mirror.sync()

    # The next list does not name the file as changed again.
    listing = upstream.root / "fullfiletimelist-demo"
    upstream.write("other", "")
    upstream.write(listing.name, listing.read_text().replace("[Files]\n", "[Files]\n1\tf\t0\tother\n"))
    mirror.sync()
    assert (mirror.tree / "other").exists() and (mirror.tree / "readme").read_text() == "one"

    new.rename(upstream.root / "readme")
    upstream.write("unlisted", "")
    mirror.sync()
    assert (mirror.tree / "readme").read_text() == "two" and not (mirror.tree / "unlisted").exists()


def test_an_index_that_follows_its_release_file_is_fetched_over_http(mirror, upstream, key):
    AptRepository(upstream.root, key).publish()
    path = "dists/stable/main/binary-amd64/Packages.gz"
    index = (upstream.root / path).read_bytes()
    for file in list(upstream.root.glob("dists/**/*")):
        if file.is_file() and file.read_bytes() == index:
            file.unlink()
    mirror.configure_apt(key)
    mirror.sync()
    assert not (mirror.tree / path).exists()

    upstream.write(path, index)
    mirror.sync()
    assert (mirror.tree / path).read_bytes() == index


def test_damaged_files_are_replaced(mirror, upstream):
    names = {f"file{number}" for number in range(12)} | {"readme"}
    for name in names:
        upstream.write(name, f"content of {name}")
    # The second sync changes nothing, and leaves its stage behind.
    mirror.sync()
    mirror.sync()
    samples = mirror.node.json("mirror", "status")["nodes"]["local"]["report"]["projects"]["demo"]["samples"]
    unsampled = mirror.tree / min(names - {sample["path"] for sample in samples})

    def repair(*options):
        assert contents(mirror.tree) != contents(upstream.root)
        mirror.sync(*options)
        assert contents(mirror.tree) == contents(upstream.root)

    damage(unsampled)
    unsampled.unlink()
    repair("--full")
    damage(unsampled)
    repair("--checksum")
    for name in names:
        damage(mirror.tree / name)
    repair()

    upstream.configure("refuse options = checksum")
    mirror.fails(UPSTREAM, "refuse --checksum", "--checksum")
    damage(mirror.tree / samples[0]["path"])
    repair()


@pytest.mark.parametrize("transport", ["rsync", "http"])
def test_a_release_file_from_the_future_does_not_block_later_ones(mirror, upstream, key, transport):
    repository, future = AptRepository(upstream.root, key), time.time() + 365 * 86400
    if transport == "http":
        mirror.configure_apt(key)
    repository.publish(date=future)
    mirror.sync()
    package = mirror.tree / repository.publish(1)[0]
    mirror.sync()
    intact = package.read_bytes()
    damage(package)
    mirror.sync("--checksum")
    assert package.read_bytes() == intact
    repository.publish(2, date=future)
    mirror.fails(OUTDATED, "in the future")


def test_mistakes_in_the_fleet_file_and_options_are_named(mirror):
    project = f"[project.demo]\nupstream = '{mirror.upstream.rsync_url}'\n"
    warned = apply(mirror.node, project + "schedule = '1d'\nfreshness.max_age = '1h'", "--dry-run")
    assert "leaves rotation between syncs" in warned.stderr
    project += "[node.a]\nhostname = 'a.test'\n"
    assert '"GB"' in apply(mirror.node, project + "location.country = 'UK'", check=False).stderr
    apply(mirror.node, project)
    token = mirror.node.run("mirror", "token", "a").stdout.strip()
    refused = mirror.node.run("mirror", "edge", "--token-file", token, check=False)
    assert refused.returncode == 2 and token[-40:] not in refused.stderr


@pytest.mark.essential
def test_an_embargoed_release_is_downloaded_once_and_published_when_it_opens(mirror, upstream):
    for name in ("45/live.iso", "draft"):
        upstream.write(name, "unreleased")
    (upstream.root / "45").chmod(0o750)
    (upstream.root / "draft").chmod(0o640)
    mirror.configure("")
    mirror.sync()
    with open(next(mirror.tree.parents[1].glob("work/*/source/45/live.iso")), "rb") as download:
        mirror.sync()
        assert os.listdir(mirror.tree) == ["readme"]
        (upstream.root / "45").chmod(0o755)
        mirror.sync()
        assert sorted(os.listdir(mirror.tree)) == ["45", "readme"]
        assert os.path.samestat(os.fstat(download.fileno()), (mirror.tree / "45/live.iso").stat())


def test_filters_links_and_modes(mirror, upstream, tmp_path):
    for name in ("a.iso", "keep.iso", "tool"):
        upstream.write(name, "data")
    (upstream.root / "tool").chmod(0o4777)
    (tmp_path / "outside").write_text("private")
    links = {"self": ".", "inside": "readme", "absolute": tmp_path / "outside", "up": "../outside", "chain": "self/.."}
    for name, target in links.items():
        (upstream.root / name).symlink_to(target)
    mirror.configure("include = 'keep.iso'\nexclude = '*.iso'")
    mirror.sync()
    assert sorted(os.listdir(mirror.tree)) == ["inside", "keep.iso", "readme", "self", "tool"]
    assert (mirror.tree / "tool").stat().st_mode & 0o7777 == 0o755
    inode = mirror.tree.stat().st_ino
    mirror.sync()
    assert mirror.tree.stat().st_ino == inode, "an unchanged tree was published again"


@pytest.mark.essential
@pytest.mark.parametrize("transport", ["rsync", "http"])
def test_apt_clients_never_see_a_half_synced_repository(mirror, upstream, key, tmp_path, transport):
    repository = AptRepository(upstream.root, key)
    repository.publish()
    shutil.copytree(upstream.root, tmp_path / "old")
    if transport == "http":
        mirror.configure_apt(key)
    mirror.sync()
    apt = AptClient(tmp_path / "apt", mirror.url, key)
    apt.update()

    path = repository.publish(1)[0]
    package = (upstream.root / path).read_bytes()
    (upstream.root / path).unlink()
    mirror.fails(INCONSISTENT, f"{path}, which is missing")
    upstream.write(path, package[::-1])
    mirror.fails(INCONSISTENT, "hash")
    upstream.write(path, package)
    mirror.sync()
    assert all("+r0" in name for name in apt.download()), "the previous index must stay usable"
    apt.update()
    assert all("+r1" in name for name in apt.download())

    repository.publish(2)
    shutil.rmtree(upstream.root / "dists/stable/main")
    assert "Packages, which is missing" in mirror.sync(check=False).stderr
    apt.update()
    assert all("+r1" in name for name in apt.download())
    shutil.rmtree(upstream.root / "pool")
    shutil.copytree(tmp_path / "old", upstream.root, dirs_exist_ok=True)
    assert f"STEAD-0{OUTDATED}" in mirror.sync(check=False).stderr
    apt.update()
    assert all("+r1" in name for name in apt.download())


def test_apt_signatures_and_filters(mirror, upstream, key, tmp_path):
    repository, suite = AptRepository(upstream.root, key), upstream.root / "dists/stable"
    repository.publish(architectures=("amd64", "arm64"))
    repository.publish(suite="testing")
    mirror.configure_apt(key, "apt.architectures = ['amd64', 'amd46']")
    mirror.fails(EMPTY, "amd46")
    mirror.configure_apt(key, "apt.architectures = 'amd64'")
    mirror.sync()
    assert not [path for path in contents(mirror.tree) if "arm64" in path or "testing" in path]
    mirror.sync()
    upstream.http_requests.clear()
    mirror.sync()
    assert len(upstream.http_requests) == 3

    signed = (suite / "InRelease").read_text()
    other = SigningKey(tmp_path / "other").gpg("--clearsign", input=(suite / "Release").read_text())
    for text, reason in (
        (signed.replace("Suite: stable", "Suite: edited"), "bad signature"),
        (signed + "Suite: edited\n", "outside its signature"),
        (other, "unknown key"),
    ):
        (suite / "InRelease").write_text(text)
        mirror.fails(SIGNATURE, reason)
    (suite / "InRelease").unlink()
    mirror.sync()
    (suite / "Release.gpg").unlink()
    mirror.fails(SIGNATURE, "no signature")
    repository.publish(fields="Valid-Until: Sat, 01 Jan 2000 00:00:00 UTC\n")
    mirror.fails(OUTDATED, "expired")


def test_rpm_and_pacman_indexes(mirror, upstream, tmp_path):
    """The indexes are synthetic."""

    def entry(path, data):
        return f'<checksum type="sha256">{hashlib.sha256(data).hexdigest()}</checksum><location href="{path}"/>'

    primary = gzip.compress(f"<metadata><package>{entry('a.rpm', b'rpm')}</package></metadata>".encode())
    upstream.write("os/repodata/repomd.xml", f"<repomd><data>{entry('repodata/primary.xml.gz', primary)}</data></repomd>")
    (tmp_path / "desc").write_text("%FILENAME%\na.pkg.tar.zst\n\n%CSIZE%\n3\n")
    run("tar", "-czf", upstream.root / "os/core.db.tar.gz", "-C", tmp_path, "desc")
    for path, data in (("repodata/primary.xml.gz", primary), ("a.rpm", "rpm"), ("a.pkg.tar.zst", "pkg")):
        assert f"{path}, which is missing" in mirror.sync(check=False).stderr
        # The two repositories share a directory, and each is published once it is complete.
        assert (mirror.tree / "os/repodata/repomd.xml").exists() == path.startswith("a.pkg")
        assert not (mirror.tree / "os/core.db.tar.gz").exists()
        upstream.write(f"os/{path}", data)
    mirror.sync()
    upstream.write("Archive-Update-in-Progress-upstream", "")
    mirror.fails(INCONSISTENT, "middle of an update")


def test_full_disk(mirror, upstream):
    with mirror.on_disk("-t", "tmpfs", "-o", "size=4m", "tmpfs"):
        mirror.sync()
        upstream.write("large", os.urandom(8 << 20))
        mirror.fails(NO_SPACE, "disk is full")
        assert shutil.disk_usage(mirror.root).used < 1 << 20
        upstream.write("large", "smaller")
        mirror.sync()


def test_rsync_dies_with_the_node_and_the_sync_resumes(mirror, upstream):
    def transfers():
        return subprocess.run(["pgrep", "-f", f"rsync .*{mirror.root}/work"], capture_output=True, check=False).stdout

    mirror.sync()
    upstream.write("large", os.urandom(8 << 20))
    mirror.configure("bandwidth_limit = '32 KiB/s'")
    mirror.node.run("mirror", "sync", "demo")
    wait_for(transfers)
    mirror.node.kill()
    wait_for(lambda: not transfers(), otherwise="rsync outlived the node")
    mirror.start()
    wait_for(transfers)
    assert os.listdir(mirror.tree) == ["readme"]
    mirror.configure()
    mirror.sync()
    assert contents(mirror.tree) == contents(upstream.root)


@pytest.mark.full
def test_power_cut_during_publication(mirror, upstream, tmp_path):
    """A copy of a loop device's file has only the data that the file system has written out."""
    disk, copy, rng = tmp_path / "disk", tmp_path / "copy", random.Random(1)
    run("mkfs.ext4", "-q", disk, "32M")
    for _ in range(12):
        with mirror.on_disk("-o", "loop,commit=600,noinit_itable", disk):
            mirror.sync()
            old = contents(upstream.root)
            assert contents(mirror.tree) == old
            for number in range(50):
                upstream.write(f"file{number}", rng.randbytes(9000))
            # The stage is built just before publication.
            stage = mirror.root / "work/demo/stage"
            shutil.rmtree(stage)
            mirror.node.run("mirror", "sync", "demo")
            deadline = time.monotonic() + 60
            while not stage.exists() and time.monotonic() < deadline:
                time.sleep(0.0005)
            time.sleep(rng.random() ** 2 * 0.03)
            mirror.node.kill()
            shutil.copy(disk, copy)
        copy.replace(disk)
        upstream.hang()
        with mirror.on_disk("-o", "loop", disk):
            wait_for(lambda: fetch(f"{mirror.url}/readme").status == 200)
            assert contents(mirror.tree) in (old, contents(upstream.root))
        upstream.resume()


@pytest.mark.parametrize("transport", ["rsync", "http"])
def test_siblings_and_disk_budget(mirror, upstream, key, tmp_path, transport):
    AptRepository(upstream.root, key).publish()
    nodes = "".join(
        f"[node.{name}]\nhostname = '127.0.0.1'\nhttp_port = {free_port()}\nrsync_port = {free_port()}\ntrusted = true\n"
        for name in "ab"
    )
    configure = mirror.configure if transport == "rsync" else lambda text: mirror.configure_apt(key, text)
    configure(nodes + "disk = '10 kB'")
    with mirror.edge(tmp_path, "a"), mirror.edge(tmp_path, "b"):
        mirror.fails(NO_SPACE, "disk budget")
        wait_rotation(mirror.node, "demo", ["a"])
        configure(nodes)
        if transport == "rsync":
            upstream.close()
        upstream.http_requests.clear()
        mirror.sync("--node", "b")
        assert contents(tmp_path / "a/trees") == contents(tmp_path / "b/trees")
        assert not [path for path in upstream.http_requests if "pool" in path]
        # A sibling with the same content does not prove that the copy is fresh.
        upstream.close()
        mirror.fails(UPSTREAM, "refused", "--node", "b")


def test_subtrees(mirror, upstream, tmp_path):
    for path in ("a/x/file", "a/x/file.iso", "a/y/file", "b/file", "trace/stamp", "trace/other"):
        upstream.write(path, "data")
    mirror.configure(
        "exclude = '*.iso'\nfreshness.file = 'trace/stamp'\nsubtrees = { 'a/x' = '1 MB' }\n"
        f"[node.a]\nhostname = '127.0.0.1'\nhttp_port = {free_port()}\nrsync_port = 0\nprojects = ['demo/a/x']"
    )
    with mirror.edge(tmp_path, "a"):
        mirror.sync()
        assert sorted(contents(tmp_path / "a/trees/demo")) == ["a/x/file", "trace/stamp"]


def test_a_running_rsync_download_gets_one_consistent_tree(mirror, upstream, tmp_path):
    port = free_port()
    mirror.configure(f"[node.a]\nhostname = '127.0.0.1'\nhttp_port = {free_port()}\nrsync_port = {port}")
    # Larger than the socket buffers, so the daemon opens the later files after the publication.
    upstream.write("a-large", bytes(32 << 20))
    upstream.write("z/removed", "old")
    old, copy = contents(upstream.root), tmp_path / "copy"
    with mirror.edge(tmp_path, "a"):
        mirror.sync()
        command = ["rsync", "-r", "--bwlimit=16M", f"rsync://127.0.0.1:{port}/demo/", copy]
        with subprocess.Popen(command, start_new_session=True) as client:
            wait_for(copy.exists)
            os.killpg(client.pid, signal.SIGSTOP)
            try:
                upstream.write("readme", "two")
                shutil.rmtree(upstream.root / "z")
                mirror.sync()
            finally:
                os.killpg(client.pid, signal.SIGCONT)
        assert client.returncode == 0 and contents(copy) == old
