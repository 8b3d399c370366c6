"""`stead app import`, from the records of Debian's Docker daemon and Compose to a real node."""

import gzip
import json
import os
import re
import subprocess

import pytest
from compute import Registry, busybox, compute_cluster, shell, stead
from docker_daemon import DockerDaemon
from test_apps_import import refusal, run_import

ADDRESS_OPTION = "com.docker.network.bridge.host_binding_ipv4"


@pytest.fixture(scope="module")
def node():
    for cluster in compute_cluster(["apps", "registry"]):
        node = cluster.found()
        Registry(node).push("web:1", [gzip.compress(busybox(), 1)])
        yield node


@pytest.fixture(scope="module")
def docker(node, tmp_path_factory):
    daemon = DockerDaemon(tmp_path_factory.mktemp("docker"))
    try:
        defaults = ['CMD ["httpd", "-f"]', "ENV IMAGE_DEFAULT=1", "WORKDIR /www"]
        daemon.run("docker", "import", *(f"--change={line}" for line in defaults), "-", "web:1", stdin=bytes(1024))
        yield daemon
    finally:
        daemon.stop()


def create(docker, project, *options, **variables):
    docker.run("docker-compose", *options, "create", directory=f"/srv/{project}", **variables)


def differences(done):
    return set(re.findall(r"service web: `?(\w+)`? comes from the container", done.stderr))


def test_every_setting_that_a_shell_variable_decided_is_taken_from_the_container(node, docker):
    # For each key: its value in the file, where @ is a variable, that variable's default, and its value in the shell.
    keys = {
        "ports": (["@:19090:80", "19091-19092:81-82/udp"], "0.0.0.0", "127.0.0.1"),
        "command": (["httpd", "-f", "-p", "@"], "80", "8000"),
        "user": ("@", "0", "1000"),
        "working_dir": ("@", "/", "/tmp"),
        "hostname": ("@", "one", "two"),
        "restart": ("@", "always", "on-failure:3"),
        "stop_signal": ("@", "SIGTERM", "SIGUSR1"),
        "stop_grace_period": ("@", "9s", "1s"),
        "mem_limit": ("@", "1g", "64m"),
        "cpus": ("@", "1", "0.5"),
        "pids_limit": ("@", "500", "50"),
        "shm_size": ("@", "128m", "8m"),
        "ulimits": ({"nofile": "@"}, "2000", "1000"),
        "read_only": ("@", "false", "true"),
        "cap_add": (["@"], "SYS_ADMIN", "NET_ADMIN"),
        "cap_drop": (["@"], "CHOWN", "MKNOD"),
        "security_opt": (["no-new-privileges:@"], "false", "true"),
        "group_add": (["@"], "10", "20"),
        "devices": (["@:/dev/extra"], "/dev/null", "/dev/zero"),
        "extra_hosts": (["peer:@"], "192.0.2.1", "192.0.2.2"),
        "healthcheck": ({"test": "@", "interval": "1s", "retries": 2}, "false", "true"),
    }
    service = {"environment": {"PASSWORD": "${PASSWORD:-}"}, "tmpfs": ["/scratch:size=1m"]}
    variables = {"PASSWORD": "a$b'c"}
    for key, (value, default, actual) in keys.items():
        service[key] = json.loads(json.dumps(value).replace("@", f"${{V_{key}:-{default}}}"))
        variables[f"V_{key}"] = actual
    file = docker.compose("shell", {"web": service})
    create(docker, "shell", **variables)

    # With the same variables, the files and the records must agree on everything.
    same = {**os.environ, **variables}
    assert differences(run_import(node, docker, "shell", "--dry-run", env=same)) == set()
    assert "ports" not in differences(run_import(node, docker, "shell", "--dry-run", "--from-files", "web.ports"))
    assert "unknown service typo" in refusal(node, docker, "shell", "--from-files", "typo.ports")
    assert "expected one of" in refusal(node, docker, "shell", "--from-files", "port")

    done = run_import(node, docker, "shell")
    assert differences(done) == {*keys, "PASSWORD"} and "a$b" not in done.stderr
    script = 'echo "$PASSWORD" $IMAGE_DEFAULT $(id -u) $(hostname) $PWD $(ulimit -n)'
    assert shell(node, "shell", "web", script).stdout == "a$b'c 1000 two /tmp 1000\n"

    refused = stead(node, "app", "install", file.parent, check=False)
    assert refused.returncode == 1 and "restore `ports` of service web" in refused.stderr
    stead(node, "app", "install", file.parent, env=same)
    stead(node, "app", "down", "shell")


def test_networks_and_their_default_address_are_those_of_docker(node, docker):
    docker.run("docker", "network", "create", "--opt", f"{ADDRESS_OPTION}=127.0.0.1", "front")
    networks = {"front": {"external": True, "name": "${FRONT:-other}"}, "back": {"internal": True}}
    services = {"web": {"ports": ["19093:80"], "networks": ["front", "back"]}, "db": {"networks": ["back"]}, "side": {"network_mode": "service:web"}}
    services["side"]["command"] = ["sleep", "600"]
    docker.compose("nets", services, networks=networks)
    create(docker, "nets", FRONT="front")
    assert differences(run_import(node, docker, "nets", "--dry-run")) == {"ports", "networks"}

    services["web"]["ports"] = ["127.0.0.1:19093:80"]
    docker.compose("nets", services, networks=networks)
    done = run_import(node, docker, "nets", "--dry-run", env={**os.environ, "FRONT": "front"})
    assert "comes from the container" not in done.stderr


def test_included_profiles_and_the_project_directory_survive_a_later_install(node, docker):
    extra = {"image": "web:1", "profiles": ["tools"], "volumes": ["state:/state"]}
    docker.write("/srv/split/more/extra.yaml", {"services": {"extra": extra}, "volumes": {"state": {}}})
    web = {"image": "web:1", "env_file": [{"path": "web.env", "format": "raw"}], "volumes": ["./page:/page"]}
    docker.write("/srv/split/deploy/main.yaml", {"include": ["more/extra.yaml"], "services": {"web": web}})
    docker.write("/srv/split/web.env", 'HASH="$2y$10$abc" # d\n')
    docker.write("/srv/split/page/f", "page")
    create(docker, "split", "--project-directory", ".", "-f", "deploy/main.yaml", "--profile", "tools")
    docker.write("/var/lib/docker/volumes/split_state/_data/f", "state")

    assert differences(run_import(node, docker, "split")) == set()
    stead(node, "app", "install", docker.path("/srv/split"))
    assert shell(node, "split", "web", 'echo "$HASH"; cat /page/f').stdout == '"$2y$10$abc" # d\npage'
    assert shell(node, "split", "extra", "cat /state/f").stdout == "state"
    stead(node, "app", "down", "split", "--volumes")


def test_mounts_that_the_files_have_lost_are_imported(node, docker):
    docker.write("/srv/tank/photos/f", "photo ")
    docker.write("/srv/tank/conf/f", "conf ")
    mounts = ["data:/data", "/srv/tank/photos:/photos:ro", "${CONF}:/conf"]
    docker.compose("lost", {"web": {"volumes": mounts}}, volumes={"data": {}})
    create(docker, "lost", CONF="/srv/tank/conf")
    docker.write("/var/lib/docker/volumes/lost_data/_data/f", "data")
    file = docker.compose("lost", {"web": {"volumes": mounts[2:]}})

    run_import(node, docker, "lost")
    assert shell(node, "lost", "web", "touch /photos/f || cat /photos/f /conf/f /data/f").stdout == "photo conf data"
    assert 'put "data:/data"' in stead(node, "app", "install", file.parent, check=False).stderr
    stead(node, "app", "down", "lost", "--volumes")


@pytest.mark.parametrize("kind", ["nfs", "cifs"])
def test_a_network_volume_is_refused(node, docker, kind):
    # Docker mounts a volume only to start a container or to fill it, so nothing contacts this device.
    docker.run("docker", "volume", "create", "--opt", f"type={kind}", "--opt", "device=:/export", f"on-{kind}")
    mount = {"type": "volume", "source": f"on-{kind}", "target": "/data", "volume": {"nocopy": True}}
    docker.compose(kind, {"web": {"volumes": [mount]}}, volumes={f"on-{kind}": {"external": True}})
    create(docker, kind)
    assert "is on :/export" in refusal(node, docker, kind)


def test_data_that_is_not_really_there_is_refused(node, docker):
    disk = docker.write("/srv/disk/app/f", "real").parent
    bound = docker.write("/srv/bound/f", "real")
    docker.write("/srv/gone/local/f", "real")
    volumes = {"data": {}, "bound": {"driver_opts": {"type": "none", "o": "bind", "device": "/srv/bound"}}}
    mounts = ["data:/data", "bound:/bound", "/srv/disk/app:/app", "./local:/local"]
    docker.compose("gone", {"web": {"volumes": mounts}}, volumes=volumes)
    create(docker, "gone")
    run_import(node, docker, "gone", "--dry-run")

    for path in (docker.path("/var/lib/docker/volumes/gone_data"), disk, bound.parent, docker.path("/srv/gone/local")):
        moved = path.rename(docker.path("/srv/moved"))
        assert "which is missing" in refusal(node, docker, "gone")
        path.symlink_to("/srv/nowhere")
        assert "which is missing" in refusal(node, docker, "gone")
        path.unlink()
        moved.rename(path)

    bound.unlink()
    (bound.parent / "made-by-docker").mkdir()
    assert "srv/bound, which has no files" in refusal(node, docker, "gone")
    run_import(node, docker, "gone", "--dry-run", "--assume-mounted", "/srv/bound")
    bound.write_text("real")

    fstab = docker.write("/etc/fstab", "# disks\nLABEL=root / ext4 defaults 0 1\nLABEL=data /srv/disk ext4 nofail 0 2\n")
    assert "srv/disk is not mounted" in refusal(node, docker, "gone")
    subprocess.run(["mount", "--bind", disk.parent, disk.parent], check=True)
    try:
        run_import(node, docker, "gone", "--dry-run")
    finally:
        subprocess.run(["umount", disk.parent], check=True)
        fstab.unlink()

    # Without containers, only the files name the sources.
    docker.run("docker-compose", "down", "--volumes", directory="/srv/gone")
    assert "which is missing" in refusal(node, docker, "gone", "-f", docker.path("/srv/gone/compose.yaml"))
