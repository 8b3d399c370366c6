"""`stead app catalogue` and `stead app install TEMPLATE`. Busybox replaces the apps here; test_apps_real.py runs real ones."""

import json
import re
from pathlib import Path

import pytest
from accounts import command
from compute import Registry, busybox, compute_cluster, layer, request, shell, stead
from nodes import wait_for

ROOT = Path(__file__).parents[3]
REQUIRED = {"authentik", "forgejo", "gitea", "home-assistant", "immich", "jellyfin", "n8n", "netbox", "nextcloud", "vaultwarden", "wordpress"}
SERVER = ["sh", "-c", "httpd -p 3001 -h /www && exec httpd -f -p 3000 -h /www"]


def catalogue(*words):
    return json.loads(command("app", "catalogue", *words, "--json").stdout)


@pytest.fixture(scope="module")
def node():
    for cluster in compute_cluster(["apps", "ingress", "oidc", "registry"], settings='[tls]\nmode = "auto"\n[web]\nurl = "https://lab.test:7302"\n'):
        node = cluster.found()
        node.layers, node.ca = [busybox(), layer({"www/api/health": b"ok"})], node.run("tls", "ca").stdout
        Registry(node).push("stand-in:1", node.layers, Cmd=SERVER)
        Registry(node).push("broken:1", node.layers, Cmd=["false"])
        yield node


def install(node, template, name, *options, check=True):
    done = stead(node, "app", "install", template, "--name", name, *options, check=check)
    assert check or done.returncode != 0, done.stdout
    return done


def secrets(node, app=""):
    names = [secret["name"] for secret in node.json("secret", "list")["secrets"] if secret["name"].startswith(f"app.{app}")]
    return {name.rsplit(".", 1)[1]: node.run("secret", "get", name).stdout for name in names}


def clients(node):
    return {client["client_id"]: client["config"] for client in node.json("oidc", "list")["clients"]}


def get(node, host):
    """Waits for the host's certificate."""

    def attempt():
        try:
            return request(node.ready["endpoints"]["ingress"], host, "/", node.ca)
        except OSError:
            return None

    return wait_for(attempt)


def test_the_list_agrees_with_the_manual_and_the_files(tmp_path):
    templates, manual = catalogue(), (ROOT / "docs/reference/apps.md").read_text()
    assert len(templates) >= 12 and REQUIRED <= {one["name"] for one in templates}
    assert {one["name"] for one in templates if one["run"]} == {"gitea", "wordpress"}
    rows = dict(re.findall(r"(?m)^\| `([a-z0-9-]+)` \|.*\| (Run|Validated) \|$", manual))
    assert rows == {one["name"]: "Run" if one["run"] else "Validated" for one in templates}
    written = set()
    for name in rows:
        assert all(re.search(r":v?\d", image) for image in catalogue(name)["images"]), "an image has no version"
        files = catalogue(name, "--write", tmp_path / name)["files"]
        written |= {(tmp_path / name / file).read_text() for file in files}
        overrides = [word for file in files if file.count(".") == 2 for word in ("-f", tmp_path / name / file)]
        for more in ([], overrides):
            parsed = json.loads(command("app", "config", "--strict", "--json", "-f", tmp_path / name / "compose.yaml", *more, MEDIA_BUCKET="films").stdout)
            assert parsed["name"] == name and f"{name}.home.arpa" in json.dumps(parsed["spec"])
    assert {file.read_text() for file in (ROOT / "compute/apps/catalogue").glob("*.yaml")} <= written, "a file is unused"
    assert "not empty" in command("app", "catalogue", "gitea", "--write", tmp_path, check=False).stderr
    assert "no template" in command("app", "catalogue", "../gitea", check=False).stderr


def test_the_cluster_accepts_every_template_and_a_dry_run_changes_nothing(node):
    before = secrets(node), clients(node), node.json("app", "ls"), node.json("volume", "list")
    for one in catalogue():
        done = stead(node, "app", "install", one["name"], "--name", "trial", "--dry-run", "--strict", "--json")
        assert json.loads(done.stdout)["fails_over"], done.stdout
        assert "https://trial.lab.test:" in done.stderr
    assert before == (secrets(node), clients(node), node.json("app", "ls"), node.json("volume", "list"))


def test_an_install_sets_up_secrets_https_snapshots_and_a_client_once(node, tmp_path):
    done = install(node, "grafana", "charts", "--host", "Charts.test", "--set", "IMAGE=stand-in:1", "--set", "ISSUER_ADDRESS=192.0.2.7")
    first, url = secrets(node, "charts."), f"https://charts.test:{node.ready['endpoints']['ingress'].rsplit(':', 1)[1]}"
    assert set(first) == {"admin-password", "oidc-secret", "secret-key"} and len(set(first.values())) == 3
    assert not any(value in done.stdout + done.stderr for value in first.values())
    assert url in done.stdout and "stead secret get app.charts.admin-password" in done.stdout and "no backup target" in done.stdout
    assert get(node, "charts.test") == (200, "one")
    seen = shell(node, "charts", "web", "cat /run/secrets/* /etc/ssl/certs/stead.pem /etc/hosts; env").stdout
    for text in (first["admin-password"], first["oidc-secret"], node.ca.strip(), "192.0.2.7 lab.test", "TOKEN_URL=https://lab.test:7302/oidc/token"):
        assert text in seen
    assert clients(node)["app.charts"]["redirect_uris"] == [f"{url}/login/generic_oauth"]
    assert node.json("volume", "show", "charts.data")["schedule"]["calendar"]["cron"] == "0 3 * * *"

    (tmp_path / "cluster.toml").write_text(node.run("dump").stdout)
    stead(node, "apply", tmp_path / "cluster.toml", "--prune", "--yes")
    assert node.json("volume", "show", "charts.data")["schedule"]["keep"] == 7

    node.run("group", "create", "family")
    node.run("oidc", "set", "app.charts", "--group", "family")
    node.run("volume", "snapshot", "schedule", "charts.data", "--off")
    again = json.loads(install(node, "grafana", "charts", "--json").stdout)
    assert (again["url"], again["revision"], secrets(node, "charts.")) == (url, 1, first)
    assert node.json("volume", "show", "charts.data")["schedule"] is None

    registered = clients(node)
    assert "rolled back" in install(node, "grafana", "charts", "--host", "other.test", "--set", "IMAGE=broken:1", check=False).stderr
    assert (clients(node), secrets(node, "charts.")) == (registered, first)
    install(node, "grafana", "charts", "--host", "moved.test", "--set", "URL=https://moved.test/")
    moved = clients(node)["app.charts"]
    assert (moved["redirect_uris"], moved["groups"]) == (["https://moved.test/login/generic_oauth"], ["family"])

    node.run("app", "down", "charts")
    assert "not installed from the template n8n" in install(node, "n8n", "charts", check=False).stderr
    node.run("secret", "delete", "app.charts.secret-key")
    assert "app.charts.secret-key is missing" in install(node, "grafana", "charts", check=False).stderr
    node.run("trash", "restore", "secret/app.charts.secret-key")
    install(node, "grafana", "charts", "--set", "SIGN_IN=off")
    assert clients(node)["app.charts"]["disabled"] and secrets(node, "charts.")["secret-key"] == first["secret-key"]


def test_a_written_template_takes_over_an_installation(node, tmp_path):
    install(node, "grafana", "edited", "--set", "IMAGE=stand-in:1", "--set", "SIGN_IN=off")
    shell(node, "edited", "web", "echo kept > /var/lib/grafana/file")
    (tmp_path / "grafana").mkdir()
    assert "would be at" in stead(node, "app", "install", "grafana", "--dry-run", cwd=tmp_path).stderr
    catalogue("grafana", "--write", tmp_path / "grafana")
    assert "is a project" in stead(node, "app", "install", "grafana", "--host", "a.test", cwd=tmp_path, check=False).stderr
    with (tmp_path / "grafana/.env").open("a") as file:
        file.write("IMAGE=stand-in:1\nHOST=edited.test\n")
    stead(node, "app", "install", "grafana", "--name", "edited", cwd=tmp_path)
    assert get(node, "edited.test") == (200, "one")
    assert shell(node, "edited", "web", "cat /var/lib/grafana/file").stdout == "kept\n"


def test_forward_authentication_protects_the_app(node):
    install(node, "uptime-kuma", "status", "--set", "IMAGE=stand-in:1")
    assert get(node, "status.lab.test")[0] == 403
    stead(node, "app", "release", "status")
    wait_for(lambda: get(node, "status.lab.test")[0] == 302)
    install(node, "uptime-kuma", "status", "--set", "SIGN_IN=off")
    wait_for(lambda: get(node, "status.lab.test") == (200, "one"))


def test_a_failed_install_leaves_no_client(node):
    assert "missing" in install(node, "grafana", "failed", "--set", "IMAGE=missing:1", check=False).stderr
    assert "app.failed" not in clients(node) and not secrets(node, "failed.")
    install(node, "grafana", "failed", "--set", "IMAGE=broken:1", check=False)
    kept = secrets(node, "failed.")
    assert "app.failed" not in clients(node)
    install(node, "grafana", "failed", "--set", "IMAGE=stand-in:1")
    assert "app.failed" in clients(node) and secrets(node, "failed.")["secret-key"] == kept["secret-key"]
    assert shell(node, "failed", "web", "cat /run/secrets/oidc-secret").stdout == secrets(node, "failed.")["oidc-secret"] != kept["oidc-secret"]


@pytest.mark.parametrize(
    ("options", "problem"),
    [
        (["--set", "IMGE=a"], "no setting"),
        (["--set", "TZ=a\nb"], "one line"),
        (["--set", "SIGN_IN=yes"], "on, off or auto"),
        (["--set", "ISSUER_ADDRESS=lab"], "IPv4"),
        (["--set", "SSH_PORT=ssh"], "ports"),
        (["--set", "URL=https://bad.lab.test.other.test"], "URL must be"),
        (["-f", "compose.yaml"], "does not apply"),
        (["--host", "a b"], "invalid host name"),
        (["--host", "lab.test"], "session cookies"),
    ],
)
def test_bad_choices_change_nothing(node, options, problem):
    assert problem in install(node, "gitea", "bad", *options, check=False).stderr
    assert not secrets(node, "bad.") and "app.bad" not in clients(node)


def test_missing_facilities_are_explained(cluster):
    cluster.settings = '[modules]\nenable = ["oidc"]\n[images]\nupstreams = []\n'
    bare = cluster.found()
    notes = stead(bare, "app", "install", "grafana", "--dry-run", check=False).stderr
    for text in ("http://grafana.home.arpa:7380", "no ingress", "TLS is off", "no backup target", "cannot reach the issuer"):
        assert text in notes
    assert "cannot set up the sign-in" in install(bare, "grafana", "charts", "--set", "SIGN_IN=on", check=False).stderr
