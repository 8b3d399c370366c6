"""Measures compute against podman, docker-registry and Caddy, in a private network. Prints the figures as JSON."""

import contextlib
import gzip
import json
import os
import re
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Callable
from pathlib import Path

sys.path.append(str(Path(__file__).parents[3] / "tests/cluster"))

import areas  # noqa: F401
import compute
import lab
import test_apps_failover as shop
from access import fetch
from accounts import ok
from nodes import Node, wait_for
from servers import running
from usage import memory_mib
from volume_guest import DISK, VolumeGuest

ROUNDS = int(sys.argv[1])
LAYER_MIB = 256
NGINX = b"daemon off; user root; pid /tmp/pid; events {} http { access_log off; keepalive_requests 1000000; server { return 200 ok; } }"
FIGURES: defaultdict[str, list[float]] = defaultdict(list)
cluster_of = contextlib.contextmanager(compute.compute_cluster)


def run(*command: object) -> str:
    environment = {name: value for name, value in os.environ.items() if "proxy" not in name.lower()}
    done = subprocess.run([*map(str, command)], capture_output=True, text=True, env=environment, check=False)
    assert done.returncode == 0, done
    return done.stdout


def timed(work: Callable[..., object], *arguments: object) -> float:
    start = time.monotonic()
    work(*arguments)
    return time.monotonic() - start


def measure_starts(node: Node, directory: Path) -> None:
    (directory / "root.tar").write_bytes(compute.busybox())
    podman = ["podman", "--root", directory / "podman", "--runroot", directory / "run", "--runtime=runc", "--cgroup-manager=cgroupfs", "--events-backend=none"]
    run(*podman, "import", directory / "root.tar", "base:1")
    compute.Registry(node).push("base:1", [compute.busybox()])
    options = ["--rm", "--network=none", "--ulimit=nofile=1024:1024", "--ulimit=nproc=1024:1024"]
    for _ in range(1 + 3 * ROUNDS):
        FIGURES["start"].append(60 / timed(compute.stead, node, "job", "run", "base:1", "true"))
        FIGURES["peer start"].append(60 / timed(run, *podman, "run", *options, "base:1", "true"))
    subprocess.run(["umount", directory / "podman/overlay"], capture_output=True, check=False)


def measure_registries(node: Node, directory: Path) -> None:
    settings = {"version": "0.1", "storage": {"filesystem": {"rootdirectory": str(directory / "peer")}}, "http": {"addr": "127.0.0.1:5999"}}
    (directory / "registry.yml").write_text(json.dumps(settings | {"log": {"level": "error", "accesslog": {"disabled": True}}}))
    key, registry = f"{node.ready['access_key']}:{node.ready['secret_key']}", compute.Registry(node)
    copy = ["skopeo", "--insecure-policy", "copy", "--src-tls-verify=false", "--dest-tls-verify=false", f"--src-creds={key}", f"--dest-creds={key}"]
    with running(["docker-registry", "serve", directory / "registry.yml"], 5999):
        for number in range(ROUNDS):
            # New content each round, because both registries skip a layer that they have.
            content, source = gzip.compress(os.urandom(LAYER_MIB << 20), 0), directory / "source"
            source.mkdir(exist_ok=True)
            links = [{"digest": compute.digest(blob), "size": len(blob)} for blob in (b"{}", content)]
            for blob in (b"{}", content):
                (source / compute.digest(blob)[7:]).write_bytes(blob)
            config, layer = links[0] | {"mediaType": "application/vnd.oci.image.config.v1+json"}, links[1] | {"mediaType": "application/vnd.oci.image.layer.v1.tar+gzip"}
            (source / "manifest.json").write_text(json.dumps({"schemaVersion": 2, "mediaType": compute.MANIFEST, "config": config, "layers": [layer]}))
            for name, host in [("", registry.host), ("peer ", "127.0.0.1:5999")]:
                os.sync()
                FIGURES[f"{name}push"].append(LAYER_MIB / timed(run, *copy, f"dir:{source}", f"docker://{host}/big:{number}"))
                os.sync()
                FIGURES[f"{name}pull"].append(LAYER_MIB / timed(run, *copy, f"docker://{host}/big:{number}", f"dir:{directory}/copy"))
            (source / links[1]["digest"][7:]).unlink()


def measure_ingress(node: Node, directory: Path) -> None:
    files = compute.with_libraries("/usr/sbin/nginx") | {"nginx.conf": NGINX, "etc/group": b"root:x:0:\n", "var/lib/nginx/empty": b""}
    compute.Registry(node).push("nginx:1", [compute.busybox(), compute.layer(files)], Cmd=["nginx", "-e", "stderr", "-c", "/nginx.conf"], StopSignal="SIGQUIT")
    service, url = {"image": "nginx:1", "x-stead": {"ingress": {"host": "web.test"}}}, node.ready["endpoints"]["ingress"]
    compute.up(node, directory, "web", {"web": service})
    address = node.json("app", "show", "web")["instances"][0]["address"]
    storage = f"{{\nadmin off\nauto_https off\nstorage file_system {directory}\n}}\n"
    (directory / "Caddyfile").write_text(f"{storage}http://:5998 {{\nreverse_proxy {address}:80\n}}\n")
    wrk = ["wrk", "-t1", "-c32", "-HHost: web.test"]
    with running(["env", f"HOME={directory}", "caddy", "run", "--config", directory / "Caddyfile"], 5998):
        for _ in range(ROUNDS):
            for name, target in [("ingress", url), ("peer ingress", "http://127.0.0.1:5998")]:
                report = run(*wrk, "-d5s", target)
                assert "Non-2xx" not in report, report
                FIGURES[name].append(float(re.findall(r"Requests/sec: +(\S+)", report)[0]))
    with compute.load(lambda: compute.request(url, "web.test"), 16) as results:
        for version in "12":
            compute.up(node, directory, "web", {"web": service | {"scale": 3, "environment": {"VERSION": version}}})
    FIGURES["failed"].append(sum(result != (200, "ok") for result in results))


def measure_functions(node: Node, directory: Path) -> None:
    probe = Path(compute.build_probe(directory))
    for _ in range(3 * ROUNDS):
        # Another custom section makes a component that has never been loaded.
        probe.write_bytes(probe.read_bytes() + b"\0\2\1x")
        node.run("fn", "deploy", str(probe), "--public")
        FIGURES["function"].append(1000 * timed(lambda: fetch(f"{node.ready['endpoints']['functions']}/probe/echo", "POST", "x").read()))


def measure_memory() -> None:
    with cluster_of([]) as cluster:
        node = cluster.found()
        modules = [module["name"] for module in ok(node, node.ready, "GET", "modules")["items"]]
        node.stop()
        node.start("--enable", ",".join(modules))
        time.sleep(20)
        FIGURES["memory"].append(memory_mib(node.process.pid, "VmRSS"))


def measure_failover(directory: Path) -> None:
    network = lab.Lab()
    with cluster_of(shop.MODULES, network, shop.SETTINGS) as cluster:
        get = shop.deploy_shop(cluster.of(3), directory)
        victim = shop.node_of(cluster, "db")
        with compute.load(lambda: (time.monotonic(), get(f"/cgi-bin/order?{time.time_ns() // 1000 % 10**9}"), time.monotonic())) as results:
            time.sleep(5)
            victim.kill()
            victim.host.cut()
            killed = time.monotonic()
            answered = wait_for(lambda: [one[2] for one in results if isinstance(one, tuple) and one[0] > killed and one[1] == (200, "INSERT 0 1")], 180)
        FIGURES["failover"].append(min(answered) - killed)
    network.end()


def install(node: Node, directory: Path, name: str, service: dict[str, object]) -> None:
    (directory / name).mkdir(exist_ok=True)
    (directory / name / "compose.yaml").write_text(json.dumps({"services": {"main": {"restart": "always"} | service}}))
    compute.stead(node, "app", "install", directory / name)


def measure_installs(node: Node, directory: Path) -> None:
    compute.Registry(node).push("base:1", [compute.busybox()])
    for number in range(ROUNDS):
        name = f"site{number}"
        (directory / name / "www").mkdir(parents=True)
        (directory / name / "www/index.html").write_text(name)
        (directory / name / "www/film").write_bytes(os.urandom(10 << 20))
        start = time.monotonic()
        install(node, directory, name, {"image": "base:1", "volumes": ["./www:/www"], "x-stead": {"ingress": {"host": name}}})
        assert compute.request(node.ready["endpoints"]["ingress"], name) == (200, name)
        FIGURES["install"].append(time.monotonic() - start)
        compute.stead(node, "app", "down", name)


def measure_pgbench(node: Node, directory: Path) -> None:
    path = [f"PATH=/bin:{compute.POSTGRES}/bin"]
    compute.Registry(node).push("db:1", [compute.busybox(), compute.postgres()], Cmd=["sh", "-ec", shop.DATABASE], Env=path, StopSignal="SIGINT")
    (directory / "host").mkdir()
    os.chown(directory / "host", 70, 70)
    (directory / "host").chmod(0o700)
    clients = {}
    for name, app, mount in [("pgbench", "volume", "./data:/data"), ("peer pgbench", "disk", f"{directory}/host:/data")]:
        install(node, directory, app, {"image": "db:1", "user": "postgres", "volumes": [mount], "healthcheck": {"test": "psql -h 127.0.0.1 -c ''", "retries": 9}})
        clients[name] = [f"{compute.POSTGRES}/bin/pgbench", "-U", "postgres", "-h", node.json("app", "show", app)["instances"][0]["address"], "postgres"]
        run(*clients[name], "-i", "-s", 10)
    for _ in range(ROUNDS):
        for name, client in clients.items():
            FIGURES[name].append(float(re.findall(r"tps = (\S+)", run(*client, "-c8", "-T10"))[0]))
    for app in ("volume", "disk"):
        compute.stead(node, "app", "down", app)


def measure_syncs(directory: Path) -> None:
    with VolumeGuest(directory, "6.1") as machine:
        for front_end in ("nbd", "fuse"):
            machine.boot(front_end)
            for number in range(ROUNDS):
                FIGURES[front_end].append(machine.count_syncs(f"{front_end}{number}"))
                FIGURES["peer"].append(machine.count_syncs(f"{DISK}/peer"))
                machine.run(f"rm {DISK}/peer")
            machine.cut_power()


def measure_pgbench_only(directory: Path) -> None:
    with cluster_of(["apps", "registry"]) as cluster:
        measure_pgbench(cluster.found(), directory)


def measure_apps(directory: Path) -> None:
    with cluster_of(["apps", "ingress", "registry"]) as cluster:
        node = cluster.found()
        measure_installs(node, directory)
        measure_pgbench(node, directory)
    for _ in range(min(ROUNDS, 3)):
        measure_failover(directory)


def measure_services(directory: Path) -> None:
    measure_memory()
    with cluster_of(["apps", "functions", "ingress", "registry"]) as cluster:
        node = cluster.found()
        for measure in (measure_starts, measure_functions, measure_ingress, measure_registries):
            measure(node, directory)


def main() -> None:
    with tempfile.TemporaryDirectory() as directory:
        parts = {"apps": measure_apps, "compute": measure_services, "pgbench": measure_pgbench_only, "syncs": measure_syncs}
        parts[sys.argv[2]](Path(directory))
    print(json.dumps(FIGURES))


main()
