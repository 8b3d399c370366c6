"""`stead app repo`, and apps from the templates of a repository. Busybox replaces the real apps."""

import json
import time
from urllib.parse import urlsplit

import pytest
from accounts import PASSWORD, call, person, piped, policy
from app_repositories import catalogue_server, entry
from browser import run_flow
from compute import Registry, busybox, compute_cluster, request, shell, stead
from nodes import wait_for
from resources import answer, apply, dump, sentences

TOKEN = "token-that-no-event-shows"
MARKUP = "<img src=x onerror=alert(1)> \x1b[2J"


def notes(*variables, **more):
    environment = [
        "SERVICE_URL_WEB_80",
        "LOGIN=$SERVICE_USER_ADMIN",
        "PASSWORD=$SERVICE_PASSWORD_ADMIN",
        "TITLE=${TITLE:-Notes}",
        *variables,
    ]
    web = {"image": "stand-in:1", "environment": environment, "volumes": ["data:/data"], **more}
    return entry({"web": web}, slogan="Keeps notes", tags=["markdown"], documentation="https://notes.test/manual")


TEMPLATES = {
    "notes": notes(),
    "gitea": notes(),
    "router": notes("KEY=${LICENCE:?}", cap_add=["NET_ADMIN"]),
    "socket": notes(volumes=["/var/run/docker.sock:/var/run/docker.sock"]),
    "garbled": entry("services: [", slogan=MARKUP, documentation="javascript:alert(1)"),
    "empty": {},
}


@pytest.fixture(scope="module")
def server():
    with catalogue_server({"/apps.json": TEMPLATES}) as server:
        yield server


@pytest.fixture(scope="module")
def cluster_node():
    for cluster in compute_cluster(["apps", "ingress", "oidc", "registry"]):
        node = cluster.found()
        Registry(node).push("stand-in:1", [busybox()])
        yield node


@pytest.fixture
def node(cluster_node, server):
    """A node whose only repository is `more`."""
    server.files = {"/apps.json": TEMPLATES}
    for repository in cluster_node.json("app", "repo", "list"):
        cluster_node.run("app", "repo", "remove", repository["name"])
    cluster_node.run("app", "repo", "add", f"{server.url}/apps.json", "--name", "more")
    return cluster_node


def refusal(node, *words):
    done = stead(node, "app", *words, check=False)
    assert done.returncode != 0, done.stdout
    return done.stderr


def listed(node, *options):
    return {one["name"]: one for one in node.json("app", "catalogue", *options)}


def dry_run(node, *words):
    done = stead(node, "app", "install", *words, "--dry-run", "--json", check=False)
    result = json.loads(done.stdout)
    assert done.returncode == (0 if result["accepted"] else 1)
    return result


def secrets(node, app):
    names = [secret["name"] for secret in node.json("secret", "list")["secrets"] if secret["name"].startswith(f"app.{app}.")]
    return {name.rsplit(".", 1)[1]: node.run("secret", "get", name).stdout.strip() for name in names}


def variables(node, app):
    return dict(line.split("=", 1) for line in shell(node, app, "web", "env").stdout.splitlines())


def publish(node, server, **templates):
    server.files["/apps.json"] = TEMPLATES | templates
    node.run("app", "repo", "update")


def test_the_catalogue_lists_templates_with_their_privileges_and_problems(node):
    [repository] = node.json("app", "repo", "list")
    assert (repository["templates"], repository["refused"]) == (6, 3)

    templates = listed(node)
    assert {"gitea", "more/gitea"} <= templates.keys()
    assert {name for name, one in templates.items() if one.get("problem")} == {"more/socket", "more/garbled", "more/empty"}
    assert set(listed(node, "--search", "MARKDOWN rout")) == {"more/router"}

    table = node.run("app", "catalogue").stdout
    assert "NET_ADMIN" in table and "cannot be installed" in table and "\x1b" not in table
    details = node.run("app", "catalogue", "router").stdout
    for text in ("more/router", "stand-in:1", "NET_ADMIN", "SERVICE_PASSWORD_ADMIN", "LICENCE", "Required", "https://notes.test/manual"):
        assert text in details
    details = node.run("app", "catalogue", "more/garbled").stdout
    assert "cannot be installed" in details and "javascript:" not in details


def test_a_dry_run_names_privileges_and_refusals_and_changes_nothing(node):
    assert dry_run(node, "notes", "--name", "trial")["privileges"] == []
    assert "NET_ADMIN" in dry_run(node, "more/router", "--name", "trial", "--set", "LICENCE=1")["privileges"][0]
    assert "LICENCE" in dry_run(node, "more/router", "--name", "trial")["reasons"][0]
    assert "socket" in dry_run(node, "more/socket", "--name", "trial")["reasons"][0]
    assert "has no setting" in refusal(node, "install", "notes", "--set", "UNKNOWN=1")
    assert secrets(node, "trial") == {}


def test_a_short_name_prefers_the_built_in_template_and_must_be_unique(node, server):
    assert "privileges" not in dry_run(node, "gitea")
    assert "privileges" in dry_run(node, "more/gitea")
    assert "neither a directory nor" in refusal(node, "install", "more/unknown")

    assert node.json("app", "repo", "add", f"{server.url}/apps.json")["name"] == "apps"
    assert "use one of apps/notes, more/notes" in refusal(node, "install", "notes", "--name", "trial")
    assert "another URL" in refusal(node, "repo", "add", f"{server.url}/other.json", "--name", "more")


def test_a_failed_fetch_keeps_the_previous_copy(node, server):
    before = node.json("app", "repo", "list")
    with catalogue_server({"/apps.json": TEMPLATES}) as other:
        failures = [
            (None, "404"),
            (b"<html>", "not a JSON object"),
            ({"error": "rate limit"}, "no entry"),
            (b" " * (17 << 20), "exceeds the limit of 16"),
            ({f"app{number}": {} for number in range(5001)}, "more than 5000"),
            ("/apps.json", "redirects"),
            (f"{other.url}/apps.json", "not a public address"),
        ]
        for content, problem in failures:
            server.files["/apps.json"] = content
            assert problem in refusal(node, "repo", "update", "more")
        assert not other.requests

    assert node.json("app", "repo", "list") == before
    assert dry_run(node, "more/notes", "--name", "trial")["accepted"]
    assert "no user name" in refusal(node, "repo", "add", server.url.replace("//", "//ana:pw@") + "/apps.json")

    # The other repositories are still updated.
    server.files |= {"/moved.json": "/new.json", "/new.json": TEMPLATES}
    node.run("app", "repo", "add", f"{server.url}/moved.json", "--name", "next")
    server.files["/new.json"] = {"fresh": notes()}
    refusal(node, "repo", "update")
    assert "next/fresh" in listed(node)


def test_repositories_are_limited_and_only_administrators_change_them(node, server):
    piped(node, policy(("Allow", "apps:*", "*")), "role", "create", "deployer", "-")
    key = person(node, "carl", "--role", "deployer")
    assert call(node, key, "GET", "app-repositories").status == 200
    assert call(node, key, "PUT", "app-repositories/own", {"url": f"{server.url}/apps.json"}).status == 403
    assert call(node, key, "POST", "app-repositories/more/update", {}).status == 403
    assert call(node, key, "DELETE", "app-repositories/more").status == 403

    for number in range(15):
        node.run("app", "repo", "add", f"{server.url}/apps.json", "--name", f"copy{number}")
    assert "limit of 16" in refusal(node, "repo", "add", f"{server.url}/apps.json")


def test_a_repository_is_a_resource_whose_query_is_secret(node, server, tmp_path):
    assert apply(node, f'[app-repo.private]\nurl = "{server.url}/apps.json?token={TOKEN}"') == {"app-repo/private": "create"}
    node.run("app", "repo", "update", "private")
    assert server.requests[-1] == f"/apps.json?token={TOKEN}"
    assert dump(node)["app-repo"]["more"] == {"url": f"{server.url}/apps.json"}
    assert f"fetched app repository private from {server.url}/apps.json" in sentences(node, "app-repo/private")
    for command in (["dump"], ["app", "repo", "list", "--json"], ["log", "--from", "1", "--json"]):
        assert TOKEN not in node.run(*command).stdout

    node.run("backup", "create", tmp_path / "backup")
    node.run("app", "repo", "remove", "private")
    server.files.clear()
    node.run("backup", "restore", tmp_path / "backup", "--only", "app-repo/private", "--as", "restored")
    node.run("gc", "--grace", "0s")
    assert dry_run(node, "restored/notes", "--name", "trial")["accepted"]


def test_an_app_keeps_its_secrets_and_outlives_its_repository(node, server):
    done = stead(node, "app", "install", "more/notes", "--host", "notes.test")
    first = secrets(node, "notes")
    assert set(first) == {"SERVICE_USER_ADMIN", "SERVICE_PASSWORD_ADMIN"}
    assert "stead secret get app.notes.SERVICE_USER_ADMIN" in done.stdout
    assert first["SERVICE_PASSWORD_ADMIN"] not in done.stdout + done.stderr + node.run("dump").stdout
    assert variables(node, "notes")["PASSWORD"] == first["SERVICE_PASSWORD_ADMIN"]
    assert node.json("volume", "show", "notes.data")["schedule"]["calendar"]["cron"] == "0 3 * * *"
    shell(node, "notes", "web", "echo kept > /data/note")

    ingress = node.ready["endpoints"]["ingress"]
    assert node.json("app", "show", "notes")["held"] and request(ingress, "notes.test") != (200, "one")
    node.run("app", "release", "notes")
    wait_for(lambda: request(ingress, "notes.test") == (200, "one"))

    publish(node, server, notes=notes("EDITION=2"))
    stead(node, "app", "install", "notes", "--keep-template", "--set", "TITLE=Mine")
    assert "EDITION" not in variables(node, "notes")
    stead(node, "app", "install", "notes")
    assert {"EDITION": "2", "TITLE": "Mine"}.items() <= variables(node, "notes").items()

    publish(node, server, notes=TEMPLATES["socket"])
    assert "keeps its installed template" in stead(node, "app", "install", "notes").stderr
    node.run("app", "repo", "remove", "more")
    stead(node, "app", "install", "notes", "--set", "TITLE=Ours", "--set", "SIGN_IN=on")
    assert {"EDITION": "2", "TITLE": "Ours", "LOGIN": first["SERVICE_USER_ADMIN"]}.items() <= variables(node, "notes").items()
    assert shell(node, "notes", "web", "cat /data/note").stdout == "kept\n"
    assert first.items() <= secrets(node, "notes").items()
    wait_for(lambda: request(ingress, "notes.test")[0] == 302)


def test_each_new_privilege_needs_consent(node, server):
    install = ["install", "more/router", "--set", "LICENCE=1"]
    error = refusal(node, *install, "--yes")
    assert "NET_ADMIN" in error and "--allow-privileges" in error
    code, screen = answer(node, "n", "app", *install)
    assert code != 0 and "NET_ADMIN" in screen
    assert secrets(node, "router") == {}

    stead(node, "app", *install, "--allow-privileges")
    stead(node, "app", *install, "--set", "TITLE=Again")

    publish(node, server, router=notes("KEY=${LICENCE:?}", cap_add=["NET_ADMIN", "NET_RAW"]))
    error = refusal(node, *install)
    assert "NET_RAW" in error and "NET_ADMIN" not in error
    assert answer(node, "y", "app", *install, "--detach")[0] == 0


def test_a_large_catalogue_is_listed_quickly(node, server):
    server.files["/large.json"] = {f"app{number}": notes() for number in range(3760)}
    stead(node, "app", "repo", "add", f"{server.url}/large.json")

    started = time.monotonic()
    assert sum(name.startswith("large/") for name in listed(node)) == 3760
    assert node.json("app", "catalogue", "app3759")["images"] == ["stand-in:1"]
    assert time.monotonic() - started < 10


def test_the_console_adds_a_repository_and_installs_from_it(node, server):
    fillers = {f"filler{number}": notes() for number in range(100)}
    server.files["/web.json"] = fillers | {"gateway": TEMPLATES["router"], "garbled": TEMPLATES["garbled"]}
    node.run("app", "repo", "remove", "more")
    person(node, "boss", "--role", "admin")

    origin = f"http://localhost:{urlsplit(node.ready['endpoints']['web']).port}"
    run_flow("app-repositories", 300, origin=origin, password=PASSWORD, url=f"{server.url}/web.json")

    assert {"KEY": "first", "TITLE": "Edited"}.items() <= variables(node, "gateway").items()


def test_every_member_serves_the_catalogue_without_its_server(cluster):
    first, second = cluster.of(2).nodes
    with catalogue_server({"/apps.json": TEMPLATES}) as server:
        first.run("app", "repo", "add", f"{server.url}/apps.json")

    assert second.json("app", "catalogue", "apps/notes")["images"] == ["stand-in:1"]
