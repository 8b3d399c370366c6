"""Mirrors follow the conventions of real archives. The tests use real rsync, apt-get, rpmbuild, createrepo_c and ftpsync."""

import hashlib
import os
import shutil
import subprocess
import time
import tomllib

import layouts
import pytest
from mirror_sites import INCONSISTENT, MASS_DELETION, Fleet, Mirror, contents, damage
from mirrors import fetch, wait_rotation
from nodes import BINARY
from upstreams import AptClient, AptRepository, SigningKey, Upstream, run, write

PACKAGES = [f"p{number}" for number in range(10)]
FILE_LIST = "fullfiletimelist-demo"


@pytest.fixture
def upstream(tmp_path):
    with Upstream(tmp_path) as server:
        yield server


@pytest.fixture
def mirror(cluster, upstream):
    return Mirror(cluster.found("--enable", "mirror"), upstream)


@pytest.fixture(scope="module")
def key(tmp_path_factory):
    return SigningKey(tmp_path_factory.mktemp("gpg") / "key")


@pytest.fixture(scope="module")
def createrepo(tmp_path_factory):
    """Returns a function that adds packages to a repository and indexes it."""
    top = tmp_path_factory.mktemp("rpm")
    spec = "Name: demo\nVersion: 1\nRelease: 1\nSummary: Demo\nLicense: MIT\nBuildArch: noarch\n%description\n"
    for name in [*PACKAGES, "fix"]:
        spec += f"%package {name}\nSummary: Demo\n%description {name}\n%files {name}\n"
    write(top / "demo.spec", spec)
    run("rpmbuild", "-bb", "--define", f"_topdir {top}", "--dbpath", top / "db", top / "demo.spec")

    def create(directory, names, *options):
        for name in names:
            write(directory / f"{name}.rpm", (top / f"RPMS/noarch/demo-{name}-1-1.noarch.rpm").read_bytes())
        run("createrepo_c", "--no-database", *options, directory)

    return create


def assert_error(mirror, code, text, *options):
    done = mirror.sync(*options, check=False)
    assert done.returncode == 1 and f"STEAD-0{code}" in done.stderr and text in done.stderr, done


def is_current(tree, upstream):
    """Superseded packages may remain."""
    return contents(upstream.root).items() <= contents(tree).items()


@pytest.mark.parametrize(("algorithm", "options"), [("sha1", []), ("sha512", ["--full"])])
def test_files_that_arrive_after_the_file_list_are_published(mirror, upstream, createrepo, tmp_path, algorithm, options):
    master = tmp_path / "master"
    index = master / "os/repodata/repomd.xml"

    def publish(names):
        createrepo(master / "os", names)
        # The size of the index rarely changes. Padding makes that certain.
        write(index, index.read_text().ljust(4096))
        checksum = hashlib.new(algorithm, index.read_bytes()).hexdigest()
        write(master / "os/signature", checksum)
        layouts.file_list(master, end=f"\n[Checksums {algorithm.upper()}]\n{checksum}\tos/repodata/repomd.xml\n\n[End]\n")

    def copy(path=""):
        run("rsync", "-ac", "--delete", f"{master}/{path}", upstream.root)

    mirror.configure(f"freshness.file = '{FILE_LIST}'")
    publish(PACKAGES)
    copy()
    mirror.sync()
    publish(["fix"])
    copy(FILE_LIST)
    mirror.sync(*options)
    mirror.sync()
    copy()
    mirror.sync()
    assert is_current(mirror.tree, upstream)
    mirror.sync()
    upstream.write("unlisted", "")
    mirror.sync()
    assert not (mirror.tree / "unlisted").exists(), "the node still scans the upstream"


@pytest.mark.parametrize("algorithm", ["md5", "sha", "sha1", "sha224", "sha256", "sha384", "sha512"])
def test_every_rpm_checksum_type_is_verified(mirror, upstream, createrepo, algorithm):
    createrepo(upstream.root, PACKAGES, "--checksum", algorithm)
    mirror.sync()
    good = (upstream.root / "p0.rpm").read_bytes()
    upstream.write("p0.rpm", bytes(len(good)))
    mirror.fails(INCONSISTENT, "the published copy of the file stays")

    createrepo(upstream.root, ["p0", "fix"], "--checksum", algorithm)
    index = mirror.tree / "repodata/repomd.xml"
    published = index.read_bytes()
    broken = [upstream.root / "fix.rpm", *upstream.root.glob("repodata/*-other.xml*")]
    for file in broken:
        damage(file)
    assert_error(mirror, INCONSISTENT, "2 files are affected")
    assert index.read_bytes() == published and not (mirror.tree / "fix.rpm").exists()
    for file in broken:
        damage(file)
    mirror.sync()
    assert is_current(mirror.tree, upstream)


def test_a_retired_release_waits_for_confirmation_while_others_advance(mirror, upstream, createrepo, tmp_path):
    for release in ("42", "43", "44"):
        createrepo(upstream.root / release, PACKAGES)
    retired = contents(upstream.root / "42")
    with Fleet(mirror, tmp_path, {"a": "trusted = true", "b": ""}) as fleet:
        mirror.sync()
        shutil.rmtree(upstream.root / "42")
        createrepo(upstream.root / "44", ["fix"])
        for _ in range(2):
            assert_error(mirror, MASS_DELETION, "other updates continue")
            for name in "ab":
                assert is_current(fleet.tree(name), upstream)
                assert contents(fleet.tree(name) / "42") == retired
        wait_rotation(mirror.node, "demo", "ab")
        # A routine update replaces indexes, which must not invalidate the confirmation.
        createrepo(upstream.root / "43", ["fix"])
        mirror.sync("--confirm-deletion")
        for name in "ab":
            assert is_current(fleet.tree(name), upstream)
            assert fetch(f"{fleet.url(name)}/42/repodata/repomd.xml").status == 404


def test_a_held_deletion_survives_growth_restarts_and_expiry(mirror, upstream):
    def add(directory, count):
        for number in range(count):
            upstream.write(f"{directory}/{number}", "data")

    add("old", 5)
    add("new", 5)
    mirror.sync()
    shutil.rmtree(upstream.root / "old")
    add("new", 100)
    # Superseded files expire after 24 publications.
    for number in range(26):
        upstream.write("news", str(number))
        assert_error(mirror, MASS_DELETION, "5 of 10")
    mirror.node.kill()
    mirror.start()
    assert_error(mirror, MASS_DELETION, "5 of 10")
    assert is_current(mirror.tree, upstream) and len(contents(mirror.tree / "old")) == 5
    add("old", 5)
    mirror.sync()

    # The files cannot stay below a link, so nothing is published.
    shutil.rmtree(upstream.root / "new")
    layouts.link(upstream.root / "new", "old")
    mirror.fails(MASS_DELETION, "100 of 106")
    mirror.sync("--confirm-deletion")
    assert (mirror.tree / "new").is_symlink()


@pytest.mark.parametrize("settings", ["", "freshness.file = 'image0'"])
@pytest.mark.parametrize("fractions", [(123, 0), (0, 123)])
def test_a_failover_to_times_of_another_precision_rewrites_nothing(mirror, upstream, tmp_path, fractions, settings):
    def inodes():
        return {path.name: path.stat().st_ino for path in mirror.tree.glob("image*")}

    seconds = int(time.time()) - 3600
    with Upstream(tmp_path, "first") as first:
        for server, fraction in zip((first, upstream), fractions, strict=True):
            for number in range(20):
                server.write(f"image{number}", bytes([number]) * 200_000)
                os.utime(server.root / f"image{number}", ns=(seconds * 10**9 + fraction,) * 2)
            os.link(server.root / "image1", server.root / "image link")
        mirror.configure(settings, [first.rsync_url, upstream.rsync_url])
        mirror.sync()
    before = inodes()
    for text in ("one", "two"):
        upstream.write("news", text)
        mirror.sync("--full")
        assert inodes() == before and contents(mirror.tree) == contents(upstream.root)


def test_a_second_change_within_one_second_is_published(mirror, upstream):
    seconds = int(time.time())
    for fraction in (1, 2):
        upstream.write("file", str(fraction))
        os.utime(upstream.root / "file", ns=(seconds * 10**9 + fraction,) * 2)
        mirror.sync()
        assert (mirror.tree / "file").read_text() == str(fraction)


def test_a_sync_over_http_applies_exclude(mirror, upstream, key, tmp_path):
    AptRepository(upstream.root, key).publish()
    damage(upstream.root / "pool/stable/sed_0+r0_amd64.deb")
    settings = f"apt = {{ suites = ['stable', 'gone'], signing_key = '{key.public}' }}\n"
    mirror.configure(settings, upstream.http_url)
    mirror.fails(INCONSISTENT, "`exclude`")
    mirror.configure(settings + "exclude = ['sed_*', 'Packages.gz', '/dists/gone/']", upstream.http_url)
    mirror.sync()
    assert not [path for path in contents(mirror.tree) if "sed_" in path or path.endswith(".gz")]
    apt = AptClient(tmp_path / "apt", mirror.url, key)
    apt.update()
    apt.download(["gzip"])


def test_clients_can_name_a_suite_by_its_codename(mirror, upstream, key, tmp_path):
    repository = AptRepository(upstream.root, key)
    mirror.configure_apt(key, "max_delete_percent = 100")
    for codename in ("bookworm", "trixie"):
        repository.publish(codename=codename)
        layouts.link(upstream.root / "dists" / codename, "stable")
        mirror.sync()
        assert set(os.listdir(mirror.tree / "dists")) == {"stable", codename}
        apt = AptClient(tmp_path / codename, mirror.url, key, codename)
        apt.update()
        apt.download()

    # A held suite keeps its link. Ubuntu's suites share the codename of their release, and get none.
    repository.publish(suite="noble")
    repository.publish(suite="noble-updates", codename="noble")
    upstream.write("dists/stable/InRelease", "damaged")
    mirror.configure(f"apt = {{ suites = ['stable', 'noble-updates'], signing_key = '{key.public}' }}", upstream.http_url)
    assert "last good copy" in mirror.sync(check=False).stderr
    assert set(os.listdir(mirror.tree / "dists")) == {"stable", "trixie", "noble-updates"}
    apt.update()


def test_ftpsync_lists_the_node_in_its_hierarchy(mirror, upstream, tmp_path):
    layouts.debian(upstream.root / "stable", ["a"])
    for name in ("_hierarchy", "_hierarchy.mirror"):
        upstream.write(f"project/trace/{name}", "master master master origin\n")
    upstream.write("project/trace/master", "Archive serial: 2026010301\n")
    with Fleet(mirror, tmp_path, {"a": ""}) as fleet:
        mirror.sync()
        source = f"rsync://127.0.0.1:{fleet.ports['a'][1]}/demo/"
        settings = f"MIRRORNAME=leaf\nTRACEHOST=leaf\nTO={tmp_path}/leaf\nRSYNC_SOURCE={source}\nMAILTO=root\n"
        write(tmp_path / ".config/ftpsync/ftpsync.conf", settings)
        run("ftpsync", env=os.environ | {"HOME": str(tmp_path)})
    hierarchy = (tmp_path / "leaf/project/trace/_hierarchy").read_text().splitlines()
    assert [line.split()[0] for line in hierarchy] == ["master", "127.0.0.1", "leaf"]


def test_a_large_repair_is_split_into_batches(mirror, upstream):
    layouts.rpm(upstream.root / "os", "a", age=500)
    layouts.file_list(upstream.root)
    mirror.configure(f"freshness.file = '{FILE_LIST}'")
    mirror.sync()
    # The list omits the packages, so only the repair fetches them.
    packages = upstream.root / "os/Packages"
    layouts.rpm(upstream.root / "os", [str(number) for number in range(4100)])
    packages.rename(upstream.directory / "unlisted")
    layouts.file_list(upstream.root)
    (upstream.directory / "unlisted").rename(packages)
    (packages / "a.rpm").unlink()
    upstream.log.write_text("")
    mirror.sync()
    assert is_current(mirror.tree, upstream)
    assert upstream.log.read_text().count("] rsync on ") == 4, "expected the list, its changes and two batches"

    # Fedora creates a release by linking its packages, which also changes the listed times of the old names.
    run("cp", "-al", packages, upstream.root / "branched")
    layouts.file_list(upstream.root)
    mirror.sync()
    copies = [file for file in (mirror.tree / "branched").iterdir() if not file.samefile(mirror.tree / "os/Packages" / file.name)]
    assert is_current(mirror.tree, upstream) and len(copies) <= 2


def test_the_import_omits_hosts_outside_the_inventory(tmp_path):
    for name in ("ams", "ms", "retired", "edge7"):
        write(tmp_path / f"host_vars/{name}.test.yaml", "hostedprojects: [demo]\n")
    inventory = '\ufeffall:\n  hosts:\n    "ams.test":\n    # retired.test:\n    edge[1:9].test:\n'
    write(tmp_path / "inventory.yaml", inventory.replace("\n", "\r\n"))
    done = subprocess.run([BINARY, "mirror", "import", tmp_path], capture_output=True, text=True, timeout=120, check=True)
    assert set(tomllib.loads(done.stdout)["node"]) == {"ams", "edge7"}
    assert "retired.test.yaml:1: skipped: the host is not in the inventory" in done.stderr
