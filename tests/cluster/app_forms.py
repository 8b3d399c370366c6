"""Records and checks the stored forms of app repositories, holds, complete revisions and rejected ones."""

import shutil
from pathlib import Path

from accounts import ok
from app_repositories import catalogue_server, entry
from compute import Registry, busybox, stead
from nodes import Node

ENVIRONMENT = ["SERVICE_URL_WEB_80", "PASSWORD=$SERVICE_PASSWORD_ADMIN", "TITLE=${TITLE:-Notes}"]


def app(node: Node, *words: str) -> None:
    stead(node, "app", *words)


def populate_apps(node: Node) -> None:
    """Two apps that run no containers. Run it as root under `unshare --net --mount`."""
    node.stop()
    node.start("--enable", "apps,registry,ingress,oidc")
    node.run("config", "set", "trash.keep_days", "3650")
    Registry(node).push("notes:1", [busybox()])
    web = {"image": "notes:1", "environment": ENVIRONMENT, "stop_grace_period": "1s"}
    with catalogue_server({"/apps.json": {"notes": entry({"web": web})}}) as server:
        app(node, "repo", "add", f"{server.url}/apps.json?token=hidden", "--name", "more")
        app(node, "repo", "add", f"{server.url}/apps.json", "--name", "gone")

    app(node, "install", "gone/notes", "--set", "TITLE=good")
    app(node, "release", "notes")
    app(node, "install", "gone/notes", "--set", "TITLE=rejected")
    app(node, "rollback", "notes")
    app(node, "install", "gone/notes", "--set", "TITLE=new", "--set", "SIGN_IN=on")
    app(node, "stop", "notes")
    app(node, "repo", "remove", "gone")

    app(node, "install", "more/notes", "--name", "diary", "--set", "TITLE=trashed", "--set", "SIGN_IN=on")
    app(node, "install", "more/notes", "--name", "diary", "--set", "SIGN_IN=off")
    app(node, "stop", "diary")
    app(node, "down", "diary")

    shutil.rmtree(Path(node.data, "compute"))


def check_apps(node: Node) -> None:
    node.run("gc", "--grace", "0s")
    node.run("scrub")
    assert [(one["name"], one["templates"]) for one in node.json("app", "repo", "list")] == [("more", 1)]
    assert "SERVICE_PASSWORD_ADMIN" in node.run("app", "catalogue", "more/notes").stdout

    assert not node.json("app", "show", "notes")["held"]
    assert ok(node, node.ready, "GET", "apps/notes/installation")["settings"] == {"TITLE": "new", "SIGN_IN": "on"}
    plan = node.json("app", "rollback", "notes", "--dry-run")
    assert (plan["revision"], plan["requires_sign_in"]) == (1, True)

    clients = {one["client_id"]: one["config"] for one in node.json("oidc", "list")["clients"]}
    assert clients["app.diary"]["disabled"] and not clients["app.notes"].get("disabled")
    assert ok(node, node.ready, "GET", "apps/diary/installation")["settings"]["TITLE"] == "trashed"
    node.run("trash", "restore", "app/diary")
    assert node.json("app", "show", "diary")["held"]
