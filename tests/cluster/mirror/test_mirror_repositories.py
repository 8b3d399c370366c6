"""Each repository of a mirror is verified and published on its own. Plain rsync is the control."""

import os
import pathlib
import shutil
import tempfile
import time

import layouts
import pytest
from mirror_sites import (
    INCONSISTENT,
    OUTDATED,
    Fleet,
    Mirror,
    contents,
    describe,
    plain_rsync,
)
from mirrors import apply, endpoint, fetch, wait_rotation
from nodes import wait_for
from upstreams import AptClient, AptRepository, SigningKey, Upstream

LAYOUTS = [layouts.debian, layouts.rpm, layouts.pacman, layouts.alpine, layouts.images]
LOW_DISK_SPACE = 515


@pytest.fixture
def upstream():
    """The daemon runs as `nobody`, so modes have their effect."""
    with tempfile.TemporaryDirectory() as directory, Upstream(directory) as server:
        os.chmod(directory, 0o755)
        server.configure("uid = nobody\ngid = 65534")
        yield server


@pytest.fixture
def mirror(cluster, upstream):
    return Mirror(cluster.found("--enable", "mirror"), upstream)


def published(mirror, path):
    file = mirror.tree / path.relative_to(mirror.upstream.root)
    return file.read_bytes() if file.exists() else None


def problems(mirror, node="local"):
    """Leaves out the warning about free space, which depends on the machine."""
    found = mirror.node.json("mirror", "status")["nodes"][node]["problems"]
    return str([problem for problem in found if problem["code"] != LOW_DISK_SPACE])


def assert_partial(mirror, code, text):
    done = mirror.sync(check=False)
    assert done.returncode == 1 and f"STEAD-0{code}" in done.stderr and text in done.stderr, done
    assert text in problems(mirror)


@pytest.mark.parametrize("layout", [pytest.param(LAYOUTS[0], marks=pytest.mark.essential), *LAYOUTS[1:]])
def test_a_broken_or_older_repository_keeps_its_copy_while_another_advances(mirror, upstream, tmp_path, layout):
    index, old = layout(upstream.root / "one", ["shared", "old"], age=500)
    layout(upstream.root / "two", ["shared"], age=500)
    mirror.sync()
    assert plain_rsync(upstream, tmp_path / "control") == 0
    assert describe(mirror.tree) == describe(tmp_path / "control")
    good = index.read_bytes()

    _, new = layout(upstream.root / "one", ["shared", "new"], age=400)
    other, fix = layout(upstream.root / "two", ["shared", "fix"], age=400)
    new.write_bytes(b"damaged")
    old.unlink()
    assert_partial(mirror, INCONSISTENT, "last good copy")
    assert [published(mirror, path) for path in (index, old, new)] == [good, b"old", None]
    assert [published(mirror, path) for path in (other, fix)] == [other.read_bytes(), b"fix"]
    wait_rotation(mirror.node, "demo", ["local"])
    plain_rsync(upstream, tmp_path / "control")
    assert (tmp_path / "control" / new.relative_to(upstream.root)).read_bytes() == b"damaged"

    new.write_bytes(b"new")
    mirror.sync()
    assert problems(mirror) == "[]" and published(mirror, new) == b"new"
    good = index.read_bytes()
    assert published(mirror, index) == good

    layout(upstream.root / "one", ["shared", "old"], age=450)
    layout(upstream.root / "two", ["shared", "later"])
    assert_partial(mirror, OUTDATED, "older than the published")
    assert [published(mirror, path) for path in (index, other)] == [good, other.read_bytes()]
    mirror.configure("allow_rollback = true")
    mirror.sync()
    assert published(mirror, index) == index.read_bytes()


def test_unreadable_missing_and_excluded_files(mirror, upstream, tmp_path):
    retired, lost = layouts.rpm(upstream.root / "retired", "abc", age=500)
    updates, _ = layouts.rpm(upstream.root / "updates", "def", age=500)
    for name in ("notes", "deleted", "next/image", ".list.a1B2"):
        upstream.write(name, "data")
    (upstream.root / "next").chmod(0o700)
    (upstream.root / ".list.a1B2").chmod(0o600)
    assert "cannot read next" in mirror.sync().stderr and problems(mirror) == "[]"

    # rsync deletes nothing after a read error. Here, only the unreadable file stays.
    (upstream.root / "deleted").unlink()
    upstream.write("notes", "newer")
    (upstream.root / "notes").chmod(0o600)
    lost.unlink()
    layouts.rpm(upstream.root / "updates", "defg")
    assert mirror.sync(check=False).returncode == 1
    assert plain_rsync(upstream, tmp_path / "control") == 23
    assert published(mirror, updates) == (tmp_path / "control/updates/repodata/repomd.xml").read_bytes()
    assert sorted(os.listdir(mirror.tree)) == ["notes", "retired", "updates"]
    assert published(mirror, lost) == b"c" and (mirror.tree / "notes").read_text() == "data"
    status = mirror.node.run("mirror", "status").stdout
    assert "cannot read notes" in status and "Packages/c.rpm, which is missing" in status

    (upstream.root / "notes").chmod(0o644)
    mirror.configure("exclude = 'c.rpm'")
    mirror.sync()
    for path, mode in ((retired, 0o600), (retired.parent, None)):
        good = contents(mirror.tree)
        path.chmod(mode) if mode else shutil.rmtree(path)
        assert_partial(mirror, INCONSISTENT, "missing, invalid or not readable")
        assert contents(mirror.tree) == good
        assert all(mode & 0o004 for mode, _, _ in describe(mirror.tree).values())
    retired.parents[1].chmod(0o700)
    mirror.configure("max_delete_percent = 100")
    mirror.sync()
    assert not (mirror.tree / "retired").exists()


def test_an_embargo_opens_and_closes_again(mirror, upstream):
    index, _ = layouts.rpm(upstream.root / "44/os", "ab")
    for name in ("TIME", "readme"):
        upstream.write(name, "1")
    (upstream.root / "44").chmod(0o700)
    mirror.configure("freshness.file = 'TIME'\nmax_delete_percent = 100")
    mirror.sync()
    assert published(mirror, index) is None
    (upstream.root / "44").chmod(0o755)
    assert mirror.sync().stderr == "" and published(mirror, index) == index.read_bytes()
    (upstream.root / "44").chmod(0o700)
    mirror.sync("--full")
    assert sorted(os.listdir(mirror.tree)) == ["TIME", "readme"]


def test_corrected_dates_and_a_checksum_list_that_names_itself(mirror, upstream):
    upstream.write("a.iso", "a")
    upstream.write("SHA256SUMS", f"{layouts.sha256(b'a')}  a.iso\n{layouts.sha256(b'')}  SHA256SUMS\n")
    for age in (-12 * 3600, 0):
        index, _ = layouts.rpm(upstream.root / "os", ["a", f"b{age}"], age)
        upstream.write("readme", str(age))
        layouts.set_age(upstream.root / "readme", age)
        mirror.sync()
        assert published(mirror, index) == index.read_bytes() and (mirror.tree / "SHA256SUMS").exists()


def test_a_link_does_not_move_to_a_broken_release(mirror, upstream):
    layouts.rpm(upstream.root / "9.6/BaseOS", "ab", age=500)
    layouts.link(upstream.root / "9", "9.6")
    mirror.sync()
    layouts.rpm(upstream.root / "9.7/AppStream", "cd")
    _, package = layouts.rpm(upstream.root / "9.7/BaseOS", "ef")
    package.unlink()
    layouts.link(upstream.root / "9", "9.7")
    shutil.rmtree(upstream.root / "9.6")
    assert_partial(mirror, INCONSISTENT, "not published")
    assert fetch(f"{mirror.url}/9/BaseOS/Packages/a.rpm").text == "a"
    assert os.listdir(mirror.tree / "9.7") == ["AppStream"]
    package.write_text("f")
    mirror.sync()
    assert fetch(f"{mirror.url}/9/BaseOS/Packages/f.rpm").text == "f"


def test_one_bad_suite_does_not_stop_a_sync_over_http(mirror, upstream, tmp_path):
    key = SigningKey(tmp_path / "key")
    repository = AptRepository(upstream.root, key)
    for suite in ("stable", "security"):
        repository.publish(suite=suite, architectures=("amd64", "arm64"))
        shutil.rmtree(upstream.root / "dists" / suite / "main/binary-arm64")
    mirror.configure(f"apt = {{ suites = ['stable', 'security'], signing_key = '{key.public}' }}", upstream.http_url)
    mirror.sync()
    for revision, flaw in enumerate(("dists/stable/InRelease", "pool/stable/sed_0+r2_amd64.deb"), 1):
        for suite in ("stable", "security"):
            repository.publish(revision, suite=suite)
        upstream.write(flaw, "damaged")
        assert "last good copy" in mirror.sync(check=False).stderr
        for suite, expected in (("stable", "+r0"), ("security", f"+r{revision}")):
            apt = AptClient(tmp_path / f"{suite}{revision}", mirror.url, key, suite)
            apt.update()
            assert all(expected in name for name in apt.download())


@pytest.mark.parametrize("settings", ["", "freshness.file = 'TIME'"])
def test_a_lagging_upstream_does_not_move_files_back(mirror, upstream, tmp_path, settings):
    upstream.write("images/daily.iso", "old")
    upstream.write("TIME", str(int(time.time()) - 9000))
    for path in upstream.root.rglob("*"):
        layouts.set_age(path, 9000)
    with Upstream(tmp_path, "lagging") as lagging:
        assert plain_rsync(upstream, lagging.root) == 0
        upstream.write("images/daily.iso", "newer")
        upstream.write("TIME", str(int(time.time())))
        mirror.configure(settings, [upstream.rsync_url, lagging.rsync_url])
        mirror.sync()
        mirror.configure(settings, lagging.rsync_url)
        mirror.fails(OUTDATED, "older than the published")
        assert plain_rsync(lagging, tmp_path / "control") == 0
        assert (tmp_path / "control/images/daily.iso").read_text() == "old"


def test_old_content_is_stale_and_leaves_rotation_only_for_newer_content(mirror, upstream, tmp_path):
    upstream.write("file", "data")
    upstream.write("TIME", str(int(time.time()) - 30 * 86400))
    with Fleet(mirror, tmp_path, {"a": "", "b": "trusted = true"}, "freshness = { file = 'TIME', max_age = '12h' }"):
        mirror.sync()
        assert wait_rotation(mirror.node, "demo", "ab")["a"]["projects"]["demo"]["state"] == "stale"
        assert "content is 30 d" in problems(mirror, "a")
        upstream.write("TIME", str(int(time.time())))
        mirror.sync("--node", "b")
        wait_rotation(mirror.node, "demo", "b")
        assert problems(mirror, "b") == "[]"


def test_trace_files_and_heartbeats(mirror, upstream):
    layouts.debian(upstream.root / "stable", ["a"], age=500)
    upstream.write("project/trace/master", "Sat Jan  3 00:00:00 UTC 2026\nArchive serial: 2026010301\n")
    upstream.write("project/trace/_hierarchy", "master master master origin\n")
    for name in ("lastupdate", "lastsync"):
        upstream.write(name, "1")
    upstream.write("Archive-Update-in-Progress-crashed", "")
    layouts.set_age(upstream.root / "Archive-Update-in-Progress-crashed", 86400)
    mirror.configure("freshness.file = 'lastupdate'\n[fleet]\nurl = 'http://m.example.org'\ncontact = 'a@example.org'")
    assert "stale lock" in mirror.sync().stderr and not list(mirror.tree.glob("Archive*"))
    trace = mirror.tree / "project/trace/m.example.org"
    first, *fields = trace.read_text().splitlines()
    time.strptime(first, "%a %b %d %H:%M:%S UTC %Y")
    assert {"Archive serial: 2026010301", "Architectures: amd64", "Maintainer: a@example.org"} < set(fields)
    hierarchy = trace.with_name("_hierarchy").read_text().splitlines()
    assert [line.split()[0] for line in hierarchy] == ["master", "m.example.org"]

    inode = mirror.tree.stat().st_ino
    mirror.sync("--full")
    assert mirror.tree.stat().st_ino == inode, "an unchanged tree was published again"
    upstream.write("lastsync", "2")
    upstream.write("unannounced", "")
    mirror.sync()
    assert (mirror.tree / "lastsync").read_text() == "2" and not (mirror.tree / "unannounced").exists()
    assert trace.exists()


def test_subtrees_work_under_every_path_that_clients_use(mirror, upstream, tmp_path):
    root = upstream.root
    for name, layout in {"trixie": layouts.debian, "core": layouts.pacman, "noble": layouts.images}.items():
        layout(root / name, [f"{name}1"], age=500)
        layout(root / f"other-{name}", [f"other-{name}"], age=500)
    layouts.rpm(root / "9.6/BaseOS", ["a"], age=500)
    layouts.rpm(root / "9.6/other", ["b"], age=500)
    layouts.alpine(root / "v3.22", ["musl"])
    aliases = {"dists/stable": "trixie", "24.04": "noble", "9": "9.6", "latest-stable": "v3.22", "ubuntu": "."}
    for path, target in (aliases | {"other-link": "other-noble"}).items():
        layouts.link(root / path, target)
    for name in ("TIME", "RPM-GPG-KEY-9", "other.iso"):
        upstream.write(name, "data")
    selected = [f"demo/{path}" for path in ("dists/stable", "core", "noble", "9/BaseOS", "v3.22")]
    paths = [
        *("dists/stable/Release", "ubuntu/dists/trixie/main/binary-amd64/Packages.gz", "pool/main/t/trixie1_1_amd64.deb"),
        *("core/os/x86_64/core1-1-1-any.pkg.tar.zst", "24.04/noble1.iso", "latest-stable/main/x86_64/musl-1-r0.apk"),
        *("9/BaseOS/Packages/a.rpm", "9.6/BaseOS/Packages/a.rpm", "TIME", "RPM-GPG-KEY-9"),
    ]

    def check(fleet):
        assert plain_rsync(upstream, tmp_path / "control") == 0
        wait_rotation(mirror.node, "demo", "a")
        for path in paths:
            assert (fleet.tree("a") / path).read_bytes() == (tmp_path / "control" / path).read_bytes()
            assert fetch(f"{mirror.url}/{path}").getheader("Location") == f"{fleet.url('a')}/{path}"
        assert not [path for path in describe(fleet.tree("a")) if "other" in path]
        assert fetch(f"{mirror.url}/pool/main/o/other-trixie_1_amd64.deb").status == 404

    with Fleet(mirror, tmp_path, {"a": f"projects = {selected}"}) as fleet:
        mirror.sync()
        check(fleet)
        layouts.debian(root / "trixie", ["trixie2"])
        layouts.images(root / "noble", ["noble1", "noble2"])
        layouts.rpm(root / "9.7/BaseOS", ["a", "c"])
        layouts.link(root / "9", "9.7")
        paths.remove("9.6/BaseOS/Packages/a.rpm")
        paths += ["pool/main/t/trixie2_1_amd64.deb", "24.04/noble2.iso", "9/BaseOS/Packages/c.rpm"]
        mirror.sync()
        check(fleet)


def test_an_adopted_tree_is_served_without_a_download_or_a_copy(mirror, upstream, tmp_path):
    layouts.rpm(upstream.root / "os", "ab", age=500)
    layouts.rpm(upstream.root / "retired", "cd", age=500)[1].unlink()
    upstream.write("large.iso", os.urandom(1 << 20))
    old = pathlib.Path(mirror.node.data).with_name("old")
    assert plain_rsync(upstream, old) == 0
    expected = contents(old)
    layouts.link(old / "outside", "/etc")
    (old / "staff").mkdir(0o750)
    shutil.copytree(old / "os", old / "excluded")
    mirror.configure("exclude = 'excluded/'")
    for arguments, text in (
        (("../demo", old), "invalid project name"),
        (("demo", old / "large.iso"), "not a directory"),
        (("demo", old / "staff"), "not world-readable"),
        (("demo", mirror.root), "contains the mirror directory"),
        (("demo", "/dev/shm"), "file system"),
    ):
        assert text in mirror.node.run("mirror", "adopt", *arguments, check=False).stderr
    upstream.hang()
    result = mirror.node.json("mirror", "adopt", "demo", old)
    assert [path for path, _ in result["skipped"]] == ["outside", "staff"]
    wait_for(lambda: fetch(f"{endpoint(mirror.node)}/demo/large.iso").status == 200)
    assert contents(mirror.tree) == expected
    wait_for(lambda: "d.rpm, which is missing" in problems(mirror))
    assert "already has" in mirror.node.run("mirror", "adopt", "demo", old, check=False).stderr

    upstream.resume()
    upstream.write("retired/Packages/d.rpm", "d")
    mirror.sync()
    assert (mirror.tree / "large.iso").samefile(old / "large.iso")
    assert contents(mirror.tree) == contents(upstream.root)


def test_rsync_credentials(mirror, upstream, tmp_path):
    secrets, password = upstream.directory / "secrets", mirror.root / "password"
    secrets.write_text("tier1:correct-horse\n")
    secrets.chmod(0o600)
    upstream.write("file", "data")
    upstream.configure(f"auth users = tier1\nsecrets file = {secrets}")
    assert "auth failed" in mirror.sync(check=False).stderr
    mirror.configure("credentials = { user = 'tier1', password_file = 'password' }")
    assert "cannot use the password file" in mirror.sync(check=False).stderr
    password.write_bytes(b"\xef\xbb\xbfcorrect-horse\r\n")
    password.chmod(0o644)
    assert "chmod 600" in mirror.sync(check=False).stderr
    password.chmod(0o600)
    mirror.sync()
    assert contents(mirror.tree) == {"file": b"data"} and "correct-horse" not in mirror.node.log()
    incomplete = f"[project.demo]\nupstream = '{upstream.rsync_url}'\ncredentials.user = 'tier1'"
    assert "credentials.password_file" in apply(mirror.node, incomplete, check=False).stderr

    nodes = {"a": "trusted = true", "b": "trusted = true", "c": ""}
    with Fleet(mirror, tmp_path, nodes, "credentials = { user = 'tier1', password_file = 'p' }") as fleet:
        for name in "ab":
            for other in tmp_path.glob("*/p"):
                other.unlink()
            shutil.copy(password, tmp_path / name / "p")
            upstream.write("file", name)
            # The second sync begins after all edges have reported whether they have the file.
            mirror.sync(check=False)
            mirror.sync()
            assert contents(fleet.tree("c")) == {"file": name.encode()}
