"""Apps and jobs on one node, with runc: rollouts, volumes, the ingress, limits and bad input."""

import gzip
import json
import os
import pty
import select
import socket
import subprocess
from pathlib import Path
from urllib.parse import parse_qs, urlsplit

import pytest
from access import fetch, read_until_closed
from accounts import call, ok, own_key, person, piped, policy
from compute import (
    Registry,
    busybox,
    compute_cluster,
    layer,
    load,
    request,
    shell,
    stead,
    up,
)
from nodes import BINARY, Node, wait_for

HEALTH = {"test": "wget -qO- 127.0.0.1", "interval": "1s", "retries": 2}


@pytest.fixture(scope="module")
def node():
    for cluster in compute_cluster(["apps", "ingress", "registry", "oidc"]):
        # The packaged service has this umask.
        previous = os.umask(0o077)
        node = cluster.found()
        os.umask(previous)
        node.base = gzip.compress(busybox(), 1)
        Registry(node).push("web:1", [node.base])
        yield node


@pytest.fixture(autouse=True)
def remove_apps(node):
    yield
    for app in node.json("app", "ls"):
        stead(node, "app", "down", app["name"])


def web(host, **more):
    return {"image": "web:1", "restart": "always", "healthcheck": HEALTH, "x-stead": {"ingress": {"host": host}}, **more}


def get(node, host, *path, **headers):
    return request(node.ready["endpoints"]["ingress"], host, *path, **headers)


def test_a_compose_file_runs_with_its_settings(node, tmp_path):
    (tmp_path / ".env").write_bytes(b"\xef\xbb\xbfGREETING='hello there'\r\n")
    (tmp_path / "token").write_text("from-a-file")
    piped(node, "from-the-cluster", "secret", "set", "shared")
    done = up(node, tmp_path, "site", """
x-base: &base {image: "web:1", logging: {driver: none}}
services:
  setup:
    <<: *base
    command: sh -c 'echo $$(cat /www/index.html) and two > /www/index.html'
    volumes: [pages:/www]
  web:
    <<: *base
    depends_on: {setup: {condition: service_completed_successfully}}
    environment: [GREETING]
    ports: ["8080:80"]
    volumes: ["pages:/www:ro"]
    secrets: [token, shared]
    devices: [/dev/fuse]
    user: postgres
    mem_limit: 32m
    healthcheck: {test: [CMD, wget, -qO-, 127.0.0.1]}
volumes: {pages: {x-stead: {size: 64M}}}
secrets: {token: {file: ./token}, shared: {external: true}}
""")
    assert "services.web.logging: not supported" in done.stderr and "running at 8080/tcp" in done.stdout
    assert wait_for(lambda: subprocess.run(["curl", "-s", "--noproxy", "*", "127.0.0.1:8080"], capture_output=True, check=False).stdout) == b"one and two\n"
    script = "echo $GREETING; cat /run/secrets/*; echo; id -u; ls /dev/fuse; wget -qO- web; cat /sys/fs/cgroup/memory.max /sys/fs/cgroup/memory/memory.limit_in_bytes; exit 7"
    done = shell(node, "site", "web", script, check=False)
    assert (done.returncode, done.stdout.splitlines()) == (7, ["hello there", "from-the-clusterfrom-a-file", "70", "/dev/fuse", "one and two", str(32 << 20)])
    log = "".join(file.read_text() for file in Path(node.data).glob("log/*/*.jsonl"))
    assert "site.pages" in log and not any(secret in log for secret in ("hello there", "from-a-file", "from-the-cluster"))
    assert "in use by app site" in node.run("volume", "delete", "site.pages", check=False).stderr
    stead(node, "app", "down", "site")
    assert [volume["name"] for volume in node.json("volume", "list")] == ["site.pages"]
    stead(node, "app", "down", "site", "--volumes")
    assert node.json("volume", "list") == [] and node.data not in Path("/proc/self/mounts").read_text()


def test_updates_and_rollbacks_fail_no_request(node, tmp_path):
    Registry(node).push("web:2", [node.base, layer({"www/index.html": b"two", "www/cgi-bin/.wh.show": b""})])
    up(node, tmp_path, "blog", {"web": web("blog.test", scale=2)})
    with load(lambda: get(node, "blog.test")) as results:
        up(node, tmp_path, "blog", {"web": web("blog.test", scale=2, image="web:2")})
        assert get(node, "blog.test") == (200, "two") and get(node, "blog.test", "/cgi-bin/show")[0] == 404
        failed = up(node, tmp_path, "blog", {"web": web("blog.test", scale=2, command="sh -c 'echo broken; exit 3'")}, check=False)
        assert "rolled back to revision 2: revision 3 failed: web.1: exited with code 3" in failed.stderr
        # A deployed revision keeps its layers.
        node.run("image", "rm", "web:2")
        stead(node, "app", "rollback", "blog")
        stead(node, "app", "scale", "blog", "web=1")
    assert set(results) == {(200, "one"), (200, "two")} and get(node, "blog.test") == (200, "one")
    assert "web.1 | broken" in stead(node, "app", "logs", "blog").stdout
    assert [one["name"] for one in node.json("app", "show", "blog")["instances"]] == ["web.1"]


@pytest.mark.essential
def test_containers_and_their_volumes_survive_a_restart_of_the_node(node, tmp_path):
    count = "i=0; while :; do i=$$((i+1)); echo $$i >> /data/count; sync /data/count || exit; sleep 0.05; done"
    services = {"writer": {"image": "web:1", "command": ["sh", "-c", count], "volumes": ["data:/data"]}, "web": web("kept.test", ports=["8081:80"])}
    up(node, tmp_path, "kept", json.dumps({"services": services, "volumes": {"data": {"x-stead": {"size": "64M"}}}}))
    node.kill()
    assert fetch("http://127.0.0.1:8081/").read() == b"one"
    node.start()
    node.run("restart")
    node.wait_ready()
    before = len(shell(node, "kept", "writer", "cat /data/count").stdout.split())
    numbers = wait_for(lambda: (found := shell(node, "kept", "writer", "cat /data/count").stdout.split())[before + 3 :] and found)
    assert numbers == [str(number + 1) for number in range(len(numbers))]
    assert shell(node, "kept", "writer", "wget -qO- web").stdout == "one" and get(node, "kept.test") == (200, "one")


@pytest.mark.essential
def test_a_snapshot_has_unsynced_files_and_needs_no_recovery(node, tmp_path):
    services = {"web": {"image": "web:1", "volumes": ["data:/data"]}}
    up(node, tmp_path, "frozen", json.dumps({"services": services, "volumes": {"data": {"x-stead": {"size": "16M"}}}}))
    shell(node, "frozen", "web", "echo before > /data/file")
    stead(node, "volume", "snapshot", "create", "frozen.data@s")
    shell(node, "frozen", "web", "echo after > /data/file")
    stead(node, "volume", "export", "frozen.data@s", tmp_path / "image")
    assert subprocess.check_output(["debugfs", "-R", "cat /data/file", tmp_path / "image"]) == b"before\n"
    assert b"needs_recovery" not in subprocess.check_output(["dumpe2fs", "-h", tmp_path / "image"])


def test_an_unprivileged_user_reads_its_secret_in_an_image_of_many_layers(node, tmp_path):
    Registry(node).push("deep:1", [node.base, *(layer({f"file{number}": b"x"}) for number in range(13))])
    (tmp_path / "token").write_text("secret")
    service = {"image": "deep:1", "user": "1234", "command": ["sleep", "600"], "secrets": ["token"]}
    up(node, tmp_path, "deep", json.dumps({"services": {"web": service}, "secrets": {"token": {"file": "token"}}}))
    assert shell(node, "deep", "web", "umask; cat /file* /run/secrets/token").stdout == "0022\n" + "x" * 13 + "secret"


def test_a_volume_is_mounted_again_after_a_failure_and_can_grow(node, tmp_path):
    service = {"image": "web:1", "volumes": ["data:/data"]}
    deploy = lambda size: up(node, tmp_path, "broken", json.dumps({"services": {"web": service}, "volumes": {"data": {"x-stead": {"size": size}}}}))
    deploy("64M")
    shell(node, "broken", "web", "echo kept > /data/file && sync /data/file /data")
    (mount,) = Path(node.data).glob("compute/volumes/broken.data*/mount")
    # Simulate the reaction of ext4 to a journal I/O error.
    subprocess.run(["mount", "-o", "remount,abort", mount], check=False)
    wait_for(lambda: node.json("app", "show", "broken")["instances"][0]["restarts"] > 0, otherwise="the failure went unnoticed")
    assert wait_for(lambda: shell(node, "broken", "web", "touch /data/new && cat /data/file", check=False).stdout) == "kept\n"
    deploy("200M")
    assert node.json("volume", "show", "broken.data")["size_bytes"] == 200 << 20
    # The kernel grows a mounted file system only for a process with CAP_SYS_RESOURCE, which some sandboxes lack.
    has_grown = int(shell(node, "broken", "web", "stat -fc %b /data").stdout) * 4096 > 150 << 20
    assert has_grown or "Permission denied to resize filesystem" in Path(f"{node.data}.log").read_text()


def test_the_ingress_passes_addresses_and_websockets_and_asks_for_a_sign_in(node, tmp_path):
    echo = r"while read -r line && [ $${#line} -gt 1 ]; do :; done; printf 'HTTP/1.1 101 OK\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\nhello'; cat"
    node.run("oidc", "add", "films", "--origin", "http://films.test")
    routes = [{"host": "open.test"}, {"host": "open.test", "path": "/private", "sign_in": "films"}, {"host": "films.test", "path": "/private", "sign_in": "films"}]
    echoing = web("echo.test", command=["nc", "-ll", "-p", "80", "-e", "sh", "-c", echo], healthcheck={"test": "true"})
    up(node, tmp_path, "front", {"web": {**web(""), "x-stead": {"ingress": routes}}, "echo": echoing})
    _, seen = get(node, "open.test", "/cgi-bin/show", x_forwarded_for="192.0.2.1", remote_user="root")
    assert "HTTP_X_FORWARDED_FOR=127.0.0.1\n" in seen and "HTTP_X_FORWARDED_PROTO=http\n" in seen and "REMOTE_USER" not in seen
    assert [get(node, host, "/private", remote_user="root")[0] for host in ("films.test", "other.test")] == [302, 404]
    with socket.create_connection(("127.0.0.1", urlsplit(node.ready["endpoints"]["ingress"]).port), 20) as client:
        client.sendall(b"GET / HTTP/1.1\r\nHost: echo.test\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
        stream = client.makefile("rb")
        assert b" 101 " in stream.readline() and list(iter(stream.readline, b"\r\n")) and stream.read(5) == b"hello"
        client.sendall(b"\x81\x02hi")
        assert stream.read(4) == b"\x81\x02hi"


def test_disabling_a_user_ends_its_connections_through_the_ingress(node, tmp_path):
    script = r"""read -r method path rest; while read -r line && [ $${#line} -gt 1 ]; do :; done
    case $$path in
      /socket) printf 'HTTP/1.1 101 OK\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\nhello\n';;
      /download) printf 'HTTP/1.1 200 OK\r\nContent-Length: 900\r\n\r\nhello\n';;
    esac; cat"""
    node.run("oidc", "add", "chat", "--origin", "http://chat.test")
    service = web("", command=["nc", "-ll", "-p", "80", "-e", "sh", "-c", script], healthcheck={"test": "true"})
    up(node, tmp_path, "chat", {"web": service | {"x-stead": {"ingress": {"host": "chat.test", "sign_in": "chat"}}}})
    ingress, session = node.ready["endpoints"]["ingress"], person(node, "leaver", "--role", "reader")
    cookie = lambda response: response.getheader("set-cookie").split(";")[0]
    redirect = fetch(f"{ingress}/", headers={"host": "chat.test"})
    token = parse_qs(urlsplit(redirect.getheader("location")).query)["request"][0]
    callback = ok(node, session, "POST", "oidc/authorizations", {"request": token})["url"]
    signed_in = fetch(callback.replace("http://chat.test", ingress), headers={"host": "chat.test", "cookie": cookie(redirect)})
    clients = {path: socket.create_connection(("127.0.0.1", urlsplit(ingress).port), 20) for path in ("socket", "download", "poll")}
    for path, client in clients.items():
        connection = "Upgrade\r\nUpgrade: websocket" if path == "socket" else "close"
        client.sendall(f"GET /{path} HTTP/1.1\r\nHost: chat.test\r\nCookie: {cookie(signed_in)}\r\nConnection: {connection}\r\n\r\n".encode())
        assert path == "poll" or b"hello\n" in client.makefile("rb")
    assert not select.select(clients.values(), [], [], 3)[0]
    node.run("user", "set", "leaver", "--disable")
    assert [read_until_closed(client)[:12] for client in clients.values()] == [b"", b"", b"HTTP/1.1 403"]


def test_apps_are_isolated(node, tmp_path):
    up(node, tmp_path, "first", {"web": web("first.test", container_name="alias")}, "--detach")
    up(node, tmp_path, "second", {"other": web("second.test")})
    wait_for(lambda: get(node, "first.test")[0] == 200)
    address = node.json("app", "show", "first")["instances"][0]["address"]
    assert shell(node, "first", "web", f"wget -qO- alias; wget -qO- tasks.web; wget -qO- {address}").stdout == "oneoneone"
    attempts = ["nslookup web", f"nc -w2 {address} 80", f"nc -w2 {address.rsplit('.', 1)[0]}.1 80", "unshare -U true", "mknod /tmp/disk b 7 0"]
    assert shell(node, "second", "other", "; ".join(f"{one} >/dev/null 2>&1 && echo {one}" for one in attempts), check=False).stdout == ""
    assert "host name first.test belongs to app first" in up(node, tmp_path, "thief", {"web": web("first.test")}, check=False).stderr


def test_exec_streams_input_and_has_a_terminal(node, tmp_path):
    up(node, tmp_path, "tool", {"web": web("tool.test")})
    text = "".join(f"{number}\n" for number in range(100_000))
    assert stead(node, "app", "exec", "tool", "web", "cat", input=text).stdout == text
    master, slave = pty.openpty()
    with subprocess.Popen([BINARY, "--data", node.data, "app", "exec", "tool", "web", "--", "tty"], stdin=slave, stdout=slave) as process:
        assert process.wait(60) == 0 and b"/dev/pts/" in os.read(master, 100)


def test_bad_workloads_get_a_status_and_harm_nothing(node, tmp_path):
    up(node, tmp_path, "good", {"web": web("good.test")})
    registry = Registry(node)
    registry.push("escape:1", [node.base, layer({f"../../../../../..{tmp_path}/escaped": b"x"})])
    registry.push("corrupt:1", [node.base[:50_000] + b"\xff"])
    registry.push("foreign:1", [node.base], architecture="s390x")
    refused = [
        ({"image": "web:1", "mem_limit": "900g"}, "of memory free, but needs 921600 MiB"),
        ({"image": "web:1", "devices": ["/dev/missing"]}, "has no /dev/missing"),
        ({"image": "foreign:1"}, "has the architecture"),
        ({"image": "missing:1"}, "image missing does not exist"),
        ({"image": "web:1", "volume": ["a:/a"]}, "did you mean volumes?"),
    ]
    for service, message in refused:
        assert message in up(node, tmp_path, "bad", {"web": service}, check=False).stderr
    assert [app["name"] for app in node.json("app", "ls")] == ["good"]
    failing = {
        "escape": ({"image": "escape:1"}, "the path leads outside the root"),
        "corrupt": ({"image": "corrupt:1"}, "cannot unpack layer"),
        "crash": ({"image": "web:1", "command": "false", "restart": "always"}, "exited with code 1"),
        "sick": (web("sick.test", healthcheck={**HEALTH, "test": "false"}), "health check fails"),
    }
    for name, (service, _) in failing.items():
        up(node, tmp_path, name, {"web": service}, "--detach")
    for name, (_, message) in failing.items():
        wait_for(lambda name=name, message=message: message in (app := node.json("app", "show", name))["message"] and app["phase"] == "failed", otherwise=name)
    flood = stead(node, "job", "run", "--name", "flood", "web:1", "sh", "-c", "yes $(seq 1000 | xargs) | head -c 30000000")
    assert "stead: dropped" in flood.stdout and len(flood.stdout) < 12_000_000
    assert "app crash is not ready" in node.run("doctor", check=False).stdout
    assert not (tmp_path / "escaped").exists() and get(node, "good.test") == (200, "one")


def test_privileges_need_an_administrator(node, tmp_path):
    piped(node, policy(("Allow", ["apps:*", "images:Read"], "*")), "role", "create", "deployer", "-")
    piped(node, "value", "secret", "set", "private")
    key = own_key(node, person(node, "deployer", "--role", "deployer"))

    def deploy(name, **task):
        return call(node, key, "PUT", f"apps/{name}", {"services": {"web": {"service": {"replicas": 1}, "task": {"image": "web:1", **task}}}}).status

    mounts = [{"kind": "bind", "source": "/", "target": "/host"}, {"kind": "volume", "source": "other.data", "target": "/data"}]
    tasks = [{"privileged": True}, {"host_network": True}, {"cap_add": ["SYS_ADMIN"]}, {"secret_environment": {"A": "private"}}, *({"mounts": [one]} for one in mounts)]
    assert [deploy("own", **task) for task in tasks] == [403] * 6 and deploy("own") == 200
    (tmp_path / "note").write_text("from the host")
    up(node, tmp_path, "admin", {"web": {"image": "web:1", "privileged": True, "volumes": ["./note:/note:ro"]}})
    assert shell(node, "admin", "web", "mount -t tmpfs none /tmp && cat /note").stdout == "from the host"
    assert [deploy("admin"), call(node, key, "POST", "apps/admin/sessions", {"command": ["id"]}).status] == [403, 403]


def test_a_stopped_app_owns_its_volumes(node, tmp_path):
    small = {"x-stead": {"size": "32M"}}
    service = web("notes.test", volumes=["data:/data", "named:/named"], stop_grace_period="1s")
    up(node, tmp_path, "notes", json.dumps({"services": {"web": service}, "volumes": {"data": small, "named": {"name": "shared", **small}}}))
    shell(node, "notes", "web", "echo original > /data/page")
    stead(node, "app", "stop", "notes")
    piped(node, policy(("Allow", "apps:Read", "arn:stead:apps:::notes")), "role", "create", "auditor", "-")
    writer = own_key(node, person(node, "wendy", "--role", "writer"))
    auditor = own_key(node, person(node, "aude", "--role", "writer", "--role", "auditor"))

    def is_allowed(*question):
        return json.loads(node.run("access", "check", *question, "--json", check=False).stdout)["allowed"]

    ok(node, writer, "POST", "volumes/own", {"size_bytes": 1 << 20})
    ok(node, writer, "POST", "volumes/own/snapshots/one", {})
    assert call(node, writer, "POST", "volumes/future.data", {"size_bytes": 1 << 20}).status == 403
    assert call(node, writer, "POST", "volumes/own/snapshots/one/clone", {"name": "future.data"}).status == 403
    for volume in ("notes.data", "shared"):
        assert [call(node, key, "DELETE", f"volumes/{volume}").status for key in (writer, auditor)] == [403, 403]
        assert call(node, writer, "GET", f"volumes/{volume}/data").status == 403
        assert call(node, auditor, "GET", f"volumes/{volume}").status == 200
        questions = [("wendy", "volumes:Read"), ("aude", "volumes:Write"), ("aude", "volumes:Read")]
        assert [is_allowed(user, action, volume) for user, action in questions] == [False, False, True]

    node.run("volume", "delete", "notes.data")
    assert call(node, writer, "POST", "volumes/notes.data", {"size_bytes": 1 << 20}).status == 403
    assert "stead trash restore volume/notes.data" in stead(node, "app", "start", "notes", check=False).stderr
    node.run("trash", "restore", "volume/notes.data")
    stead(node, "app", "start", "notes")
    assert shell(node, "notes", "web", "cat /data/page").stdout == "original\n"

    stead(node, "app", "stop", "notes")
    node.run("volume", "delete", "notes.data")
    node.run("trash", "purge", "volume/notes.data")
    assert "stead app down notes" in stead(node, "app", "start", "notes", check=False).stderr
    ok(node, node.ready, "POST", "apps/notes/scale", {"web": 1})
    wait_for(lambda: "was deleted" in node.run("app", "show", "notes").stdout)

    stead(node, "app", "down", "notes")
    stead(node, "app", "up", "-f", tmp_path / "compose.yaml", "-p", "notes")
    assert shell(node, "notes", "web", "ls /data").stdout == ""
    stead(node, "app", "down", "notes", "--volumes")
    for volume in ("own", "shared"):
        node.run("volume", "delete", volume, "--snapshots")


def test_jobs_report_each_task(node):
    done = stead(node, "job", "run", "--count", "3", "--parallel", "2", "web:1", "sh", "-c", "echo $STEAD_JOB_INDEX/$STEAD_JOB_COUNT")
    assert sorted(done.stdout.splitlines()[:3]) == ["task.1 | 0/3", "task.2 | 1/3", "task.3 | 2/3"]
    failed = stead(node, "job", "run", "--retries", "1", "web:1", "sh", "-c", "echo try; exit 4", check=False)
    assert failed.returncode == 1 and failed.stdout.count("try") == 2 and "task.1: exited with code 4" in failed.stderr


def test_a_restored_node_leaves_the_live_nodes_ports_alone(node, tmp_path):
    up(node, tmp_path, "live", {"web": web("live.test", ports=["8089:80"])})
    shell(node, "live", "web", "echo from the live node > /www/index.html")
    node.run("backup", "create", tmp_path / "backup")
    drill = Node(tmp_path / "drill", 2)
    drill.run("backup", "restore", tmp_path / "backup")
    try:
        drill.start("--enable", "apps")
        wait_for(lambda: "another node in its network namespace" in drill.run("doctor", check=False).stdout)
        assert fetch("http://127.0.0.1:8089/").read() == b"from the live node\n"
    finally:
        drill.end()
