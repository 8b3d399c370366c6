"""`stead app import`, from generated Docker files to a real node with real containers."""

import gzip
import json
import os
import shutil
import subprocess
import tempfile
from pathlib import Path

import pytest
from accounts import call
from compute import (
    MANIFEST,
    POSTGRES,
    Registry,
    busybox,
    compute_cluster,
    layer,
    postgres,
    shell,
    stead,
)
from docker_host import DockerHost, identifier
from nodes import BINARY, wait_for

RUNNING = {"Running": True, "Pid": 4242}


@pytest.fixture(scope="module")
def node():
    for cluster in compute_cluster(["apps", "registry"]):
        node = cluster.found()
        Registry(node).push("web:1", [gzip.compress(busybox(), 1)])
        yield node


@pytest.fixture
def host(tmp_path, monkeypatch):
    monkeypatch.setenv("STEAD_DOCKER_ROOT", str(tmp_path / "old disk"))
    return DockerHost(tmp_path / "old disk")


def run_import(node, host, *words, **options):
    return stead(node, "app", "import", "--root", host.root, *words, **options)


def refusal(node, host, *words):
    before = volumes(node)
    done = run_import(node, host, *words, check=False)
    assert done.returncode in (1, 2), done.stderr
    assert volumes(node) == before
    return done.stderr


def volumes(node):
    return {volume["name"] for volume in node.json("volume", "list")}


def listing(host):
    return subprocess.check_output(["find", host.root, "-printf", "%p %s %m %U %T@ %C@\n"], text=True)


def test_every_kind_of_mount_is_copied_and_survives_updates(node, host):
    Registry(node).push("declares:1", [gzip.compress(busybox(), 1)], Volumes={"/image": {}})
    sources = {
        "/named": "kinds_data",
        "/renamed": "other-name",
        "/external": "shared",
        "/anonymous": identifier("anonymous"),
        "/image": identifier("declared"),
        "/relative": "/srv/kinds/files",
        "/absolute": "/tank/link",
        "/device": "kinds_device",
    }
    for target in list(sources)[:5]:
        host.volume(sources[target], f=target)
    host.write("/srv/kinds/files/f", "/relative")
    host.write("/tank/real/f", "/absolute")
    host.path("/tank/link").symlink_to("/tank/real")
    host.write("/tank/device/f", "/device")
    host.write("/var/lib/docker/volumes/kinds_device/opts.json", {"MountType": "none", "MountOpts": "bind", "MountDevice": "/tank/device"})
    mounts = ["data:/named", "renamed:/renamed", "shared:/external", "/anonymous", "./files:/relative", "/tank/link:/absolute", "device:/device"]
    device = {"driver_opts": {"type": "none", "o": "bind", "device": "/tank/device"}}
    declared = {"data": {}, "renamed": {"name": "other-name"}, "shared": {"external": True}, "device": device}
    file = host.compose("kinds", {"web": {"image": "declares:1", "volumes": mounts}}, volumes=declared)
    host.container("kinds", "web", sources, {"Image": "declares:1"})
    before = listing(host)

    existing = volumes(node)
    preview = json.loads(run_import(node, host, "kinds", "--dry-run", "--json").stdout)
    assert preview["fails_over"] and len(preview["imports"]) == len(sources)
    assert volumes(node) == existing

    run_import(node, host, "kinds")
    files = " ".join(f"{target}/f" for target in sources)
    shell(node, "kinds", "web", f"echo | tee -a {files}")
    assert "app kinds already exists" in refusal(node, host, "kinds")
    stead(node, "app", "update", "kinds")
    stead(node, "app", "install", file.parent)
    assert shell(node, "kinds", "web", f"cat {files}").stdout.split() == list(sources)
    assert listing(host) == before
    stead(node, "app", "down", "kinds", "--volumes")
    assert "volume other-name already exists" in refusal(node, host, "kinds")


def refused_install(node, directory):
    done = stead(node, "app", "install", directory, check=False)
    assert done.returncode == 1, done.stderr
    return done.stderr


def test_a_later_install_never_changes_imported_data(node, host):
    file = host.compose("keys", {"web": {"volumes": ["./keys:/keys", "./single:/single", "./page:/page:ro"]}})
    key, _, single, page = (host.write(f"/srv/keys/{name}", "old ") for name in ("keys/key", "keys/.gitkeep", "single", "page"))
    host.container("keys", "web", {target: f"/srv/keys{target}" for target in ("/keys", "/single", "/page")})
    run_import(node, host, "keys")
    stead(node, "app", "install", file.parent)
    key.unlink()
    single.write_text("new")
    page.unlink()
    assert "page was imported from Docker" in refused_install(node, file.parent)
    page.write_text("new")
    stead(node, "app", "install", file.parent, "--reset-options", "--accept-changes")
    assert shell(node, "keys", "web", "cat /keys/key /single /page").stdout == "old old new"
    stead(node, "app", "down", "keys", "--volumes")


def test_a_later_install_needs_what_only_the_containers_knew(node, host):
    def compose(*mounts):
        service = {"volumes": ["${MEDIA:-./media}:/media", *mounts], "environment": ["PW=${PW:-changeme}", "KEY=${KEY:-}"]}
        return host.compose("later", {"web": service}).parent

    directory = compose("~/cfg:/cfg")
    host.write("/home/user/cfg/f", "cfg ")
    host.write("/tank/media/f", "media ")
    host.volume(identifier("inner"), f="inner ")
    mounts = {"/cfg": "/home/user/cfg", "/media": "/tank/media", "/cfg/inner": identifier("inner")}
    host.container("later", "web", mounts, {"Env": ["PW=hidden1", "KEY=hidden2"]})
    run_import(node, host, "later", env={**os.environ, "KEY": "hidden2"})
    message = refused_install(node, directory)
    for fix in ('put "/home/user/cfg:/cfg"', 'put "/cfg/inner"', "restore PW of", "restore KEY of"):
        assert fix in message
    record = call(node, node.ready, "GET", "apps/later/source")
    assert record.status == 200 and "hidden" not in json.dumps(record.json) + message

    compose("/home/user/cfg:/cfg", "/cfg/inner")
    host.write("/srv/later/.env", "PW=hidden1\nKEY=hidden2\n")
    stead(node, "app", "install", directory)
    assert shell(node, "later", "web", "cat /cfg/f /media/f /cfg/inner/f; echo $PW").stdout == "cfg media inner hidden1\n"

    host.write("/srv/later/.env", "MEDIA=./other\n")
    message = refused_install(node, directory)
    assert 'put "./media:/media"' in message and "restore" not in message
    stead(node, "app", "install", directory, "--accept-changes", "--yes")
    stead(node, "app", "install", directory)
    assert "later.dir.media" in volumes(node)
    stead(node, "app", "down", "later", "--volumes")


def test_a_writable_host_path_can_be_added_after_the_import(node, host):
    file = host.compose("scans", {"web": {}})
    host.write("/srv/scans/in/first", "1")
    host.container("scans", "web", {"/in": "/srv/scans/in"})
    run_import(node, host, "scans", "--from-files", "volumes")
    host.compose("scans", {"web": {"volumes": ["./in:/in"]}})
    stead(node, "app", "install", file.parent, "--keep", "in")
    second = host.write("/srv/scans/in/second", "2")
    assert shell(node, "scans", "web", "cat /in/*; rm /in/*").stdout == "12" and not second.exists()
    stead(node, "app", "down", "scans")


def test_absolute_files_come_from_the_root(node, host, tmp_path):
    local = tmp_path / "values"
    local.write_text("FROM=local\n")
    path = str(local)
    service = {"env_file": path, "secrets": ["key"], "configs": ["linked"]}
    file = host.compose("rooted", {"web": service}, secrets={"key": {"file": path}}, configs={"linked": {"file": "./link"}})
    (file.parent / "link").symlink_to(path)
    host.container("rooted", "web", {})
    assert "values does not exist" in refusal(node, host, "rooted")
    host.write(path, "FROM=docker\n")
    run_import(node, host, "rooted")
    assert shell(node, "rooted", "web", "env | grep FROM; cat /run/secrets/key /linked").stdout == "FROM=docker\n" * 3
    assert "restore /run/secrets/key of" in refused_install(node, file.parent)
    stead(node, "app", "down", "rooted")


def test_owners_modes_links_and_attributes_are_kept(node, host):
    volume = host.volume("meta_data", f="x")
    for directory in (volume, host.write("/srv/meta/small/f", "x").parent):
        os.link(directory / "f", directory / "hard")
        (directory / "soft").symlink_to("/missing")
        for path, mode in ((directory, 0o2750), (directory / "f", 0o4711)):
            os.chown(path, 100070, 71)
            path.chmod(mode)
        os.utime(directory / "f", (1e9, 1e9))
    os.setxattr(volume / "f", "user.tag", b"kept")
    host.compose("meta", {"web": {"volumes": ["data:/data", "./small:/small"]}}, volumes={"data": {}})
    host.container("meta", "web", {"/data": "meta_data", "/small": "/srv/meta/small"})
    run_import(node, host, "meta")
    for target in ("/data", "/small"):
        script = f"cd {target}; stat -c '%u:%g %a' . f; stat -c '%h %Y' f; readlink soft"
        assert shell(node, "meta", "web", script).stdout == "100070:71 2750\n100070:71 4711\n2 1000000000\n/missing\n"
    (copy,) = Path(node.data).glob("compute/volumes/meta.data*/*/*/f")
    assert os.getxattr(copy, "user.tag") == b"kept"
    stead(node, "app", "down", "meta", "--volumes")


def test_postgresql_keeps_its_rows_in_an_anonymous_volume_inside_a_named_one(node, host):
    name = identifier("database")
    with tempfile.TemporaryDirectory(dir="/tmp") as directory:
        shutil.chown(directory, "nobody")
        options = {"user": "nobody", "cwd": directory, "text": True, "env": {"TZ": "UTC"}}
        subprocess.check_output([f"{POSTGRES}/bin/initdb", "-D", "data", "-U", "postgres", "--no-sync", "--data-checksums"], **options)
        statement = "create table t as select generate_series(1, 100000) n\n"
        subprocess.check_output([f"{POSTGRES}/bin/postgres", "--single", "-D", "data", "postgres"], input=statement, **options)
        data = shutil.copytree(f"{directory}/data", host.volume(name), dirs_exist_ok=True)
    subprocess.run(["chown", "-R", "70:70", data], check=True)
    (host.volume("shop_db") / "data").mkdir()
    command = [f"{POSTGRES}/bin/postgres", "-D", "/db/data", "-k", "/tmp"]
    Registry(node).push("postgres:15", [busybox(), postgres()], Cmd=command, User="70:70", Volumes={"/db/data": {}})
    host.compose("shop", {"db": {"image": "postgres:15", "volumes": ["db:/db"]}}, volumes={"db": {}})
    host.container("shop", "db", {"/db": "shop_db", "/db/data": name}, {"Image": "postgres:15"})
    before = listing(host)
    assert "add /db/data to `volumes`" in run_import(node, host, "shop").stderr
    stead(node, "app", "update", "shop")
    query = f"{POSTGRES}/bin/psql -h /tmp -Atc 'select sum(n) from t'"
    wait_for(lambda: shell(node, "shop", "db", query, check=False).stdout == "5000050000\n")
    assert listing(host) == before
    stead(node, "app", "down", "shop", "--volumes")


def test_variables_profiles_and_image_versions_are_those_that_ran(node, host):
    base = gzip.compress(busybox(), 1)
    old = Registry(node).push("moving:latest", [base, layer({"version": b"old"})])
    Registry(node).push("moving:latest", [base, layer({"version": b"new"})])
    references = {"moving:latest": f"sha256:{identifier('newer')}", f"moving@{old}": f"sha256:{identifier('image')}"}
    host.write("/var/lib/docker/image/overlay2/repositories.json", {"Repositories": {"moving": references}})
    command = ["httpd", "-f", "-r"]
    services = {
        "web": {"image": "moving", "environment": ["PASSWORD=${FROM_SHELL}", "PASSED"], "command": [*command, "${REALM:-default}"]},
        "extra": {"image": "moving", "profiles": ["extra"]},
        "debug": {"profiles": ["debug"]},
    }
    host.compose("shell", services)
    variables = ["PASSWORD=a$b=c", "PASSED=yes", "IMAGE_DEFAULT=1"]
    host.container("shell", "web", {}, {"Image": "moving:latest", "Env": variables, "Cmd": [*command, "realm"]})
    host.container("shell", "extra", {}, {"Image": "moving"}, Image=old, Driver="overlayfs", ImageManifest={"mediaType": MANIFEST, "digest": old})
    done = run_import(node, host, "shell")
    assert "PASSWORD comes from the container" in done.stderr and "a$b" not in done.stderr + done.stdout
    stead(node, "app", "update", "shell")
    script = "echo $PASSWORD $PASSED $IMAGE_DEFAULT $(cat /version) $(xargs -0 < /proc/1/cmdline)"
    assert shell(node, "shell", "web", script).stdout == "a$b=c yes old httpd -f -r realm\n"
    assert shell(node, "shell", "extra", "cat /version").stdout == "old"
    assert sorted(node.json("app", "show", "shell")["replicas"]) == ["extra", "web"]
    stead(node, "app", "down", "shell")
    run_import(node, host, "shell", "--no-pin", "--name", "unpinned")
    assert shell(node, "unpinned", "web", "cat /version").stdout == "new"
    stead(node, "app", "down", "unpinned")


def test_a_portainer_stack_in_a_moved_data_root(node, tmp_path):
    host = DockerHost(tmp_path, "/tank/docker")
    host.write("/etc/docker/daemon.json", {"data-root": "/tank/docker"})
    stack = "/tank/docker/volumes/portainer_data/_data/compose/7"
    host.write(f"{stack}/docker-compose.yml", "services:\n  web:\n    image: web:${TAG:?}\n    volumes: [./files:/files]\n")
    host.write(f"{stack}/stack.env", "TAG=1\n")
    host.write("/data/compose/7/files/f", "from the host")
    host.container("", "portainer", {"/data": "portainer_data"})
    labels = {"project.working_dir": "/data/compose/7", "project.config_files": "docker-compose.yml", "project.environment_file": "/data/compose/7/stack.env"}
    host.container("stack", "web", {"/files": "/data/compose/7/files"}, labels=labels)
    assert "--name stack" in run_import(node, host, "stack").stderr
    stead(node, "app", "install", host.path(stack), "--name", "stack", env={**os.environ, "STEAD_DOCKER_ROOT": str(host.root)})
    assert shell(node, "stack", "web", "cat /files/f").stdout == "from the host"
    stead(node, "app", "down", "stack", "--volumes")


def test_compose_1_names_its_files_from_the_directory_in_which_it_ran(node, host):
    host.compose("old/deploy", {"web": {"ports": ["19094:80"]}})
    labels = {"project.working_dir": "/srv/old/deploy", "project.config_files": "deploy/compose.yaml"}
    host.container("old", "web", {}, labels=labels)
    assert "no record of the ports of web" in refusal(node, host, "old")
    run_import(node, host, "old", "--dry-run", "--from-files", "ports")


def test_the_list_needs_no_node_and_names_what_has_no_project(tmp_path):
    host = DockerHost(tmp_path)
    host.compose("idle", {"web": {}})
    host.volume("idle_data")
    host.volume("removed_data")
    host.container("idle", "web", {"/data": "idle_data"})
    host.container("busy", "web", {}, State=RUNNING)
    host.container("lost", "web", {})
    record = host.container("", "manual", {})
    command = [BINARY, "--data", tmp_path / "no node", "app", "import", "--data-root", host.path(host.data_root)]
    found = json.loads(subprocess.check_output([*command, "--json"]))
    assert {one["name"]: one["state"] for one in found["projects"]} == {"busy": "running", "idle": "stopped", "lost": "files missing"}
    assert found["other_containers"] == ["manual"] and found["unused_volumes"] == ["removed_data"]
    record.write_text("{")
    damaged = subprocess.run(command, capture_output=True, text=True, check=False)
    assert damaged.returncode == 1 and str(record) in damaged.stderr


def test_data_that_is_in_use_or_elsewhere_is_refused(node, host):
    file = host.compose("guard", {"web": {"volumes": ["data:/data"]}}, volumes={"data": {}})
    mounts = {"/data": "guard_data"}
    host.container("guard", "web", mounts, State=RUNNING)
    assert "guard_data/_data, which is missing" in refusal(node, host, "guard")
    host.volume("guard_data")
    assert "container guard-web-1 is using" in refusal(node, host, "guard")
    host.container("guard", "web", mounts)
    host.container("", "backup", {"/all": "/var/lib/docker/volumes"}, State=RUNNING)
    assert "container backup is using" in refusal(node, host, "guard")
    assert "backup will no longer share" in run_import(node, host, "guard", "--assume-stopped", "--dry-run").stderr
    host.write("/var/lib/docker/volumes/guard_data/opts.json", {"MountType": "nfs", "MountOpts": "rw", "MountDevice": ":/export"})
    assert "is on :/export" in refusal(node, host, "guard")
    file.unlink()
    assert "with -f" in refusal(node, host, "guard")


def test_a_variable_that_moved_a_nested_mount_must_be_set(node, host):
    host.compose("nested", {"web": {"volumes": [".:/app", "${PHOTOS:-./photos}:/photos"]}})
    host.write("/tank/photos/f", "photo")
    host.container("nested", "web", {"/app": "/srv/nested", "/photos": "/tank/photos"})
    assert "would not share data" in refusal(node, host, "nested")
    run_import(node, host, "nested", env={**os.environ, "PHOTOS": "/tank/photos"})
    assert shell(node, "nested", "web", "cat /photos/f").stdout == "photo"
    stead(node, "app", "down", "nested", "--volumes")


def test_what_stays_behind_is_named_and_read_only(node, host):
    host.compose("rest", {"web": {"volumes": ["/srv:/media", "./own:/own"]}})
    host.write("/srv/film", "film")
    host.write("/srv/rest/own/f", "own")
    host.volume("rest_old")
    mounts = {"/media": "/srv", "/own": "/srv/rest/own", "/old": "rest_old"}
    host.container("rest", "web", mounts)
    host.container("rest", "web", mounts, labels={"container-number": "2"})
    host.container("rest", "orphan", {})
    os.chown(host.path(host.data_root), 1000, 1000)
    assert "add :ro" in refusal(node, host, "rest", "--keep", "/srv")
    host.compose("rest", {"web": {"volumes": ["/srv:/media:ro", "./own:/own"]}})
    before = listing(host)
    assert "no service mounts /typo" in refusal(node, host, "rest", "--keep", "/srv", "--keep", "/typo")
    messages = run_import(node, host, "rest", "--keep", "/srv", "--from-files", "volumes", "--from-files", "scale").stderr
    for text in ("rest-web-2", "rest-orphan-1", "rest_old is not imported", "srv is not imported", "no registry digest", "rootless"):
        assert text in messages
    assert shell(node, "rest", "web", "touch /own/f; touch /media/film || cat /media/film").stdout == "film"
    assert listing(host) == before
    stead(node, "app", "down", "rest", "--volumes")


def test_an_interrupted_import_of_a_project_without_containers_can_be_repeated(node, host):
    file = host.compose("again", {"web": {"volumes": ["a:/a", "b:/b"]}}, volumes={"a": {}, "b": {}})
    first = host.volume("again_a", f="stale")
    (host.volume("again_b") / "large").write_bytes(os.urandom(32 << 20))
    assert "stead app import again" in stead(node, "app", "install", file, "--dry-run").stderr
    assert "with -f" in refusal(node, host, "again")
    command = [BINARY, "--data", node.data, "app", "import", "again", "-f", file]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as process:
        assert any("volume again.b" in line for line in process.stderr)
        process.kill()
    assert "again.a" not in volumes(node)
    (first / "f").write_text("current")
    run_import(node, host, "again", "-f", file)
    assert shell(node, "again", "web", "cat /a/f").stdout == "current"
    assert "app import" not in stead(node, "app", "install", file).stderr
    stead(node, "app", "down", "again", "--volumes")


def test_an_override_file_that_is_added_after_the_import_applies(node, host):
    file = host.compose("later", {"web": {}})
    host.container("later", "web", {})
    run_import(node, host, "later")
    override = {"services": {"web": {"environment": {"ADDED": "yes"}}}}
    file.with_name("compose.override.yaml").write_text(json.dumps(override))
    stead(node, "app", "install", file.parent, "--accept-changes")
    assert shell(node, "later", "web", "echo $ADDED").stdout == "yes\n"
    stead(node, "app", "down", "later")
