"""Compose parsing against `docker compose config`, and errors for bad files."""

import json
import os
import subprocess

import pytest
from nodes import BINARY

ENVIRONMENT = r"""
# A comment
export TAG=1.2
EMPTY=
SPACED = padded value # a comment
HASH=a#b
SINGLE='$TAG \n stays'
DOUBLE="v$TAG\t\"quoted\" \$TAG"
LINES="one
two"
NESTED=${MISSING:-${TAG}-x}
SHADOWED=from-the-file
"""
FILE = """
name: shop
x-base: &base
  image: web:${TAG}
  environment: &variables
    DEFAULT: ${MISSING:-a}/${EMPTY:-b}/${EMPTY-c}/${TAG:+d}/${MISSING:+e}/$$TAG/$TAG
    NUMBER: 5
    FLAG: yes
    SPACED:
    MISSING:
services:
  web:
    <<: *base
    command: sh -c 'echo "a b" $$HOME'
    entrypoint: []
    env_file: [.env, {path: absent.env, required: false}]
    environment:
      <<: *variables
      NUMBER: 6
      SHADOWED: $SHADOWED
    ports: ["80:8080", "127.0.0.1:53-54:5353-5354/udp", {target: 443, published: "8443"}]
    volumes: [data:/data, "./site/../conf:/conf:ro", {type: volume, source: data, target: /again, read_only: true}]
    secrets: [token, {source: token, target: other}]
    devices: ["/dev/null:/dev/sink"]
    depends_on: {db: {condition: service_healthy}}
    deploy: {replicas: 3, resources: {limits: {cpus: "0.5", memory: 1.5G}, reservations: {memory: 64M}}}
  db:
    <<: *base
    command: [serve, "1"]
    healthcheck: {test: pg_isready, interval: 1m30s, retries: 5}
    mem_limit: 512m
    user: "70"
  tools:
    image: tools
    profiles: [debug]
volumes: {data: }
secrets: {token: {environment: TAG}}
"""


def run(directory, *command):
    environment = {"PATH": os.environ["PATH"], "HOME": str(directory), "SHADOWED": "from-the-shell"}
    return subprocess.run(command, cwd=directory, env=environment, capture_output=True, text=True, timeout=60, check=False)


def of_docker(service):
    resources = service.get("deploy", {}).get("resources", {})
    unescape = lambda text: text.replace("$$", "$")
    return {
        "image": service["image"],
        "command": [unescape(word) for word in service["command"]],
        "entrypoint": service.get("entrypoint"),
        "user": service.get("user"),
        "environment": {name: unescape(value) for name, value in service["environment"].items() if value is not None},
        "ports": [(port.get("host_ip"), int(port["published"]), port["target"], port["protocol"]) for port in service.get("ports", [])],
        "mounts": [(mount["type"], mount["source"], mount["target"], mount.get("read_only", False)) for mount in service.get("volumes", [])],
        "secrets": [os.path.join("/run/secrets", secret["target"]) for secret in service.get("secrets", [])],
        "devices": {device["target"]: device["source"] for device in service.get("devices", [])},
        "depends_on": {name: one["condition"] for name, one in service.get("depends_on", {}).items()},
        "replicas": service.get("deploy", {}).get("replicas", 1),
        "limits": (float(resources.get("limits", {}).get("cpus", 0)), int(resources.get("limits", {}).get("memory") or service.get("mem_limit", 0))),
    }


def of_stead(service, task):
    return {
        **{key: task[key] for key in ("image", "command", "entrypoint", "user", "environment", "devices")},
        "ports": [(port["address"], port["published"], port["target"], port["protocol"]) for port in service["ports"]],
        "mounts": [(mount["kind"], mount["source"].removeprefix("shop."), mount["target"], mount["read_only"]) for mount in task["mounts"]],
        "secrets": [file["target"] for file in task["files"]],
        "depends_on": {name: f"service_{condition}" for name, condition in service["depends_on"].items()},
        "replicas": service["replicas"],
        "limits": ((task["cpu_millis"] or 0) / 1000, task["memory_bytes"] or 0),
    }


def compare(directory, *files):
    theirs, ours = run(directory, "docker-compose", *files, "config", "--format=json"), run(directory, BINARY, "app", "config", "--strict", *files)
    assert theirs.returncode == ours.returncode == 0, (theirs.stderr, ours.stderr)
    theirs, ours = json.loads(theirs.stdout), json.loads(ours.stdout)
    assert ours["name"] == theirs["name"]
    assert {name: of_stead(**one) for name, one in ours["spec"]["services"].items()} == {name: of_docker(one) for name, one in theirs["services"].items()}
    return ours["spec"]["services"]


@pytest.mark.parametrize("newline", ["\n", "\r\n"])
def test_the_result_matches_docker(tmp_path, newline):
    (tmp_path / "compose.yaml").write_text(FILE, newline=newline, encoding="utf-8-sig" if newline == "\r\n" else "utf-8")
    (tmp_path / ".env").write_text(ENVIRONMENT)
    assert compare(tmp_path)["db"]["task"]["health"]["interval_millis"] == 90_000


PROJECT = {
    "compose.yaml": """
name: shop
include: [store/compose.yaml]
services:
  web:
    extends: {file: common/base.yaml, service: server}
    environment: {A: web}
    volumes: [data:/data]
    depends_on: [db]
  worker: {extends: web, command: work}
volumes: {data: }
""",
    "compose.override.yaml": """
services:
  web:
    command: [debug]
    environment: [B=override, SHADOWED]
    ports: ["80:80"]
    volumes: [{type: bind, source: ./local, target: /data}]
    devices: ["/dev/zero:/dev/sink"]
    depends_on: {db: {condition: service_healthy}}
    deploy: {resources: {limits: {cpus: "2"}}}
  db: {ports: [{published: "5432", target: 5432}, "5433:5432"], healthcheck: {test: [CMD, ready]}}
""",
    "site/production.yaml": "services: {web: {image: 'web:2', volumes: [./certificates:/tls]}}",
    "common/base.yaml": """
services:
  base: {image: web, command: [serve, all], env_file: base.env, deploy: {resources: {limits: {memory: 1G}}}}
  server: {extends: base, environment: [A=base, B=base], volumes: ["./conf:/conf:ro"], devices: ["/dev/null:/dev/sink"]}
""",
    "common/base.env": "C=from-the-file",
    "store/compose.yaml": """
services:
  db:
    image: db:${VERSION}-${SHADOWED}
    command: serve
    environment: [VERSION]
    ports: ["5432:5432"]
    volumes: [./init:/init]
    secrets: [password, version]
    healthcheck: {test: [CMD, ping], retries: 7}
secrets: {password: {file: password.txt}, version: {environment: VERSION}}
""",
    "store/.env": "VERSION=17\nSHADOWED=no",
    "store/password.txt": "secret",
}


def write(directory, files):
    for name, text in files.items():
        (directory / name).parent.mkdir(exist_ok=True)
        (directory / name).write_text(text)


@pytest.mark.parametrize(
    "services",
    [
        'web: {ports: !override ["81:81"], volumes: !override [/new:/new]}',
        "web: {ports: !reset [], volumes: !reset null, user: !reset ''}",
        "web: {environment: {A: !reset null, override: kept, reset: '!reset'}}",
        "web: {environment: !override {override: only}}",
        "web: {environment: !override [C=3], depends_on: !reset []}, db: !reset null",
        "web: !override {image: other, command: [run], environment: [C=3]}",
        'copy: {extends: {file: compose.yaml, service: web}, ports: !override ["82:82"]}',
    ],
)
def test_override_and_reset_match_docker(tmp_path, services):
    # Unlike Stead, Docker does not reset a single variable that the base file has in a list.
    common = {"image": "web", "command": ["run"], "environment": {"A": "1", "B": "2"}}
    web = {**common, "ports": ["80:80"], "volumes": ["/old:/old"], "user": "7", "depends_on": ["db"]}
    files = {
        "compose.yaml": json.dumps({"name": "shop", "services": {"web": web, "db": common}}),
        "tags.yaml": f"services: {{{services}}}",
        "last.yaml": 'services: {web: {ports: ["90:90"]}}',
    }
    write(tmp_path, files)
    compare(tmp_path, *[f"--file={name}" for name in files])


def test_overrides_extends_and_include_match_docker(tmp_path):
    write(tmp_path, PROJECT)
    database = compare(tmp_path)["db"]["task"]
    assert (database["health"]["command"], database["health"]["retries"]) == (["ready"], 7)
    assert [file["content"] for file in database["files"]] == ["secret", "17"]
    named = compare(tmp_path, "-f", "compose.yaml", "-f", "site/production.yaml")
    assert (named["web"]["task"]["image"], named["web"]["service"]["ports"]) == ("web:2", [])
    write(tmp_path, {".env": "COMPOSE_FILE=compose.yaml:site/production.yaml"})
    assert compare(tmp_path) == named


SERVICE = "services: {web: {image: a, command: x, environment: {A: '${X:-default}'}}}"


@pytest.mark.parametrize(
    "files, options, value",
    [
        ({".env": "COMPOSE_FILE=d/c.yaml\nCOMPOSE_PROJECT_NAME=prod\nX=root", "d/c.yaml": SERVICE, "d/.env": "X=inner"}, [], "root"),
        ({"compose.yaml": SERVICE, ".env": "X=dev", "a.env": "X=a", "b.env": "X=$X-b"}, ["--env-file=a.env", "--env-file=b.env"], "a-b"),
        ({"docker-compose.yml": SERVICE, "docker-compose.yaml": "x", "compose.override.yml": "# none", "compose.override.yaml": "x"}, [], "default"),
        ({"compose.yaml": SERVICE.replace("image", "volumes: [/dev:/data/], image"), "compose.override.yml": "services: {web: {volumes: [/srv:/data]}}"}, [], "default"),
    ],
)
def test_precedence_matches_docker(tmp_path, files, options, value):
    write(tmp_path / "shop", {".env": ""} | files)
    assert compare(tmp_path / "shop", *options)["web"]["task"]["environment"] == {"A": value}


@pytest.mark.parametrize("file", ["c.yaml", "d/c.yaml"])
def test_an_unset_variable_beside_compose_file_is_reported_once(tmp_path, file):
    write(tmp_path / "shop", {".env": f"COMPOSE_FILE={file}\nX=$ABSENT", file: SERVICE})
    result = run(tmp_path / "shop", BINARY, "app", "config", "--strict")
    assert result.returncode != 0 and result.stderr.count("X uses a variable that is not set") == 1, result.stderr


@pytest.mark.parametrize("file", [".env", "web.env"])
def test_a_dollar_in_a_password_is_reported_without_its_text(tmp_path, file):
    write(tmp_path, {"compose.yaml": "services: {web: {image: a, env_file: web.env}}", "web.env": ""} | {file: "PASSWORD=ab$hidden"})
    done = run(tmp_path, BINARY, "app", "config", "--name", "a", "--strict")
    assert done.returncode == 1 and "PASSWORD uses a variable" in done.stderr and "hidden" not in done.stderr


@pytest.mark.parametrize("ingress", ["{port: 81}", "[{host: a.test, port: 81}]"])
def test_an_override_keeps_the_sign_in(tmp_path, ingress):
    template = "services: {web: {image: a, x-stead: {ingress: %s}}}"
    write(tmp_path, {"compose.yaml": template % "{host: a.test, sign_in: blog}", "compose.override.yaml": template % ingress})
    web = json.loads(run(tmp_path, BINARY, "app", "config", "--name", "a").stdout)["spec"]["services"]["web"]
    assert web["service"]["routes"] == [{"host": "a.test", "port": 81, "sign_in": "blog"}]


def test_every_unsupported_key_is_reported(tmp_path):
    service = {"image": "a", "init": True, "labels": {"a": "b"}, "x-note": 1, "deploy": {"mode": "global"}, "ports": [{"target": 1, "published": 1, "mode": "host"}]}
    (tmp_path / "compose.yaml").write_text(json.dumps({"name": "a", "services": {"web": service}, "networks": {"back": {"ipam": {}}}}))
    paths = ["networks.back.ipam", *(f"services.web.{key}" for key in ("deploy.mode", "labels"))]
    assert json.loads(run(tmp_path, BINARY, "app", "config").stdout)["warnings"] == [f"{path}: not supported" for path in paths]
    assert run(tmp_path, BINARY, "app", "config", "--strict").returncode == 1


BOMB = "a0: &a0 [x, x]\n" + "".join(f"a{n + 1}: &a{n + 1} [*a{n}, *a{n}]\n" for n in range(40))


@pytest.mark.parametrize(
    "text, message",
    [
        ("services:\n\tweb: 1", "line 2"),
        ("", "must be a YAML mapping"),
        ("services: {web: {command: a}}", "services.web.image: a value is required"),
        ("services: {web: {image: a, ports: ['99999:1']}}", "services.web.ports.0: expected"),
        ("services: {web: {image: a, volumes: [data:/data]}}", "not declared"),
        ("services: {web: {image: '${TAG:?set it}'}}", "services.web.image: the variable TAG is required: set it"),
        ("services: {a: {image: a, depends_on: [b]}, b: {image: a, depends_on: [a]}}", "form a cycle"),
        ("services: {web: {image: a, x-stead: {ingress: {host: a, login: b}}}}", "login: unknown key"),
        ("services: {a: {extends: b}, b: {extends: a}}", "form a cycle"),
        ("services: {a: {extends: {file: one.yaml, service: b}}}", "services.a.extends: one.yaml: the service b does not exist"),
        ("services: {a: {image: a, extend: b}}", "did you mean extends?"),
        ("services: {a: {image: a, ports: !replace []}}", "!replace"),
        ("services: {a: {image: !other a, ports: !override []}}", "the only supported tags"),
        ("services: {a: {image: a, ports: [!reset 80]}}", "outside a list"),
        ("services: {a: {image: a, volumes: [/a:/data, /b:/data/]}}", "two mounts have the target"),
        ("include: [compose.yaml]", "form a cycle"),
        ("include: [absent.yaml]", "include: absent.yaml does not exist"),
        ("include: [one.yaml, two.yaml]", "two files define services.db differently"),
        pytest.param(f"include: {['one.yaml'] * 300}", "more than 200 files", id="files"),
        pytest.param(json.dumps({"services": {"a": {"image": "a" * 100_000}} | {f"b{n}": {"extends": "a"} for n in range(5000)}}), "more than 4 MiB", id="copies"),
        pytest.param(BOMB, "invalid YAML", id="aliases"),
        pytest.param("a: " + "[" * 100_000, "invalid YAML", id="nesting"),
    ],
)
def test_bad_files(tmp_path, text, message):
    write(tmp_path, {"compose.yaml": text, "one.yaml": "services: {db: {image: a}}", "two.yaml": "services: {db: {image: b}}"})
    done = run(tmp_path, BINARY, "app", "config", "--name", "a")
    assert done.returncode == 1 and message in done.stderr, done.stderr
