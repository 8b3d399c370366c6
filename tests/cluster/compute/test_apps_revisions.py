"""A revision has its source, host name and sign-in, and a rollback names its target."""

import json

import pytest
from accounts import PASSWORD, call, ok, own_key, person, piped, policy
from browser import run_flow
from browser_apps import chromium_options, name_settings
from compute import Registry, busybox, compute_cluster, layer, shell, stead
from lab import NET
from nodes import wait_for
from test_apps_browser import NAME, last_step, url_of
from test_apps_catalogue import SERVER, clients, get
from test_apps_install import install, project


@pytest.fixture(scope="module")
def node():
    settings = '[tls]\nmode = "auto"\n[web]\nurl = "https://lab.test:7302"\n'
    for cluster in compute_cluster(["apps", "ingress", "oidc", "registry"], settings=settings):
        node = cluster.found()
        node.ca = node.run("tls", "ca").stdout
        node.admin = own_key(node, person(node, "boss", "--role", "admin"))
        node.run("group", "create", "family")
        layers = [busybox(), layer({"www/api/health": b"ok"})]
        Registry(node).push("web:1", layers, Cmd=SERVER)
        Registry(node).push("broken:1", layers, Cmd=["false"])
        yield node


def paste(node, app, version, image="web:1", sign_in="off", **more):
    web = {"image": image, "environment": {"VERSION": "${VERSION}"}}
    compose = {"text": json.dumps({"services": {"web": web}}), "env": f"VERSION={version}", "web_port": "3000"}
    return last_step(node, f"apps/{app}/installation", {"compose": compose, "settings": {"SIGN_IN": sign_in}, **more})


def form(node, app):
    """The version, the host name and the sign-in that the console's Edit form shows."""
    shown = ok(node, node.admin, "GET", f"apps/{app}/installation")
    return shown["compose"] and (shown["compose"]["env"].removeprefix("VERSION="), shown["host"], shown["settings"]["SIGN_IN"])


def version(node, app):
    return shell(node, app, "web", "printf $VERSION").stdout


def roll_back(node, app, *options, check=True):
    return stead(node, "app", "rollback", app, *options, check=check)


def wait_for_origin(node, app, host):
    wait_for(lambda: clients(node)[f"app.{app}"]["origin"].startswith(f"https://{host}:"))


def test_the_form_and_the_client_follow_the_revision(node, tmp_path):
    paste(node, "notes", "first-hidden", sign_in="on", host="one.test")
    paste(node, "notes", "second", sign_in="on", host="two.test")
    roll_back(node, "notes")
    assert form(node, "notes") == ("first-hidden", "one.test", "on")
    wait_for_origin(node, "notes", "one.test")

    assert "rolled back" in paste(node, "notes", "third", "broken:1", "on", host="three.test")["error"]["detail"]
    assert form(node, "notes") == ("first-hidden", "one.test", "on")
    wait_for_origin(node, "notes", "one.test")

    stead(node, "app", "scale", "notes", "web=2")
    stead(node, "app", "update", "notes")
    node.run("backup", "create", tmp_path / "backup")
    stead(node, "app", "down", "notes")
    node.run("trash", "purge", "app/notes", "--yes")
    node.run("gc", "--grace", "0s")
    assert form(node, "notes") == ("first-hidden", "one.test", "on")
    assert "app.notes.catalogue" not in node.run("secret", "list").stdout

    node.run("backup", "restore", tmp_path / "backup", "--only", "app/notes")
    assert form(node, "notes") == ("first-hidden", "one.test", "on")

    piped(node, policy(("Allow", "apps:*", "*")), "role", "create", "deployer", "-")
    deployer = own_key(node, person(node, "deployer", "--role", "deployer"))
    assert call(node, deployer, "GET", "apps/notes/record").status == 403
    assert call(node, deployer, "PUT", "apps/notes", {"source": {"installation": {"new": {"record": {}}}}}).status == 403


def test_a_rollback_keeps_the_sign_in(node):
    paste(node, "diary", "open", host="open.test")
    paste(node, "diary", "closed", sign_in="on", host="closed.test", groups=["family"])
    assert "it requires a sign-in" in roll_back(node, "diary").stderr
    wait_for_origin(node, "diary", "open.test")
    assert (version(node, "diary"), form(node, "diary")) == ("open", ("open", "open.test", "on"))
    assert get(node, "open.test")[0] == 302

    # The client keeps its groups while the sign-in is off.
    paste(node, "diary", "public")
    assert clients(node)["app.diary"]["disabled"] and get(node, "open.test")[0] == 200
    roll_back(node, "diary")
    wait_for(lambda: "disabled" not in clients(node)["app.diary"])
    assert clients(node)["app.diary"]["groups"] == ["family"] and get(node, "open.test")[0] == 302

    paste(node, "diary", "public")
    node.run("oidc", "remove", "app.diary", "--yes")
    assert "app.diary, which was removed" in roll_back(node, "diary", check=False).stderr
    assert version(node, "diary") == "public"


def test_a_failed_update_keeps_its_sign_in(node):
    paste(node, "photos", "open", host="photos.test")
    assert "rolled back" in paste(node, "photos", "closed", "broken:1", "on")["error"]["detail"]
    assert form(node, "photos") == ("open", "photos.test", "on") and get(node, "photos.test")[0] == 302


def test_a_rollback_that_would_open_a_port_is_refused(node, tmp_path):
    node.run("oidc", "add", "gate", "--origin", "https://gate.test")
    install(node, project(tmp_path / "gate", {"web": {"ports": ["8391:3000"]}}))
    route = {"host": "gate.test", "port": 3000, "sign_in": "gate"}
    install(node, project(tmp_path / "gate", {"web": {"x-stead": {"ingress": [route]}}}))
    refusal = roll_back(node, "gate", "--yes", check=False).stderr
    assert "publishes port 8391 without a sign-in" in refusal and "--ignore-sign-in" in refusal
    assert json.loads(roll_back(node, "gate", "--ignore-sign-in", "--json").stdout)["endpoints"] == ["8391/tcp"]


def test_a_template_returns_to_its_settings_and_redirect_uris(node):
    def grafana(*options):
        return stead(node, "app", "install", "grafana", "--name", "charts", "--json", *options)

    grafana("--host", "a.test", "--set", "IMAGE=web:1", "--set", "ISSUER_ADDRESS=192.0.2.7")
    first = clients(node)["app.charts"]
    grafana("--host", "b.test", "--set", "SIGN_IN=off")
    roll_back(node, "charts")
    wait_for(lambda: clients(node)["app.charts"] == first)
    assert json.loads(grafana().stdout)["revision"] == 1


def test_a_record_in_a_secret_becomes_part_of_its_revisions(node, tmp_path):
    web = {"environment": {"VERSION": "old"}, "x-stead": {"ingress": [{"host": "old.test", "port": 3000}]}}
    spec = json.loads(stead(node, "app", "config", "--json", cwd=project(tmp_path / "aged", {"web": web})).stdout)["spec"]
    ok(node, node.admin, "PUT", "apps/aged", spec)
    wait_for(lambda: node.json("app", "show", "aged")["phase"] == "running")
    record = {"template": "compose", "host": "old.test", "settings": {"SIGN_IN": "off"}, "compose": {"env": "VERSION=old"}}
    ok(node, node.admin, "PUT", "secrets/app.aged.catalogue", {"value": json.dumps(record)})
    assert form(node, "aged") == ("old", "old.test", "off")

    paste(node, "aged", "new", sign_in="on", host="new.test")
    roll_back(node, "aged")
    wait_for_origin(node, "aged", "old.test")
    assert form(node, "aged") == ("old", "old.test", "on") and get(node, "old.test")[0] == 302


def test_a_project_returns_to_its_options_and_replaces_a_form(node, tmp_path):
    paste(node, "site", "pasted", host="site.test")
    files = {"one.env": "VERSION=one", "two.env": "VERSION=two"}
    site = project(tmp_path / "site", {"web": {"environment": {"VERSION": "${VERSION}"}}}, files)
    install(node, site, "--env-file", site / "one.env")
    assert form(node, "site") is None
    install(node, site, "--env-file", site / "two.env")
    roll_back(node, "site")
    assert "one.env" in install(node, site).stderr and version(node, "site") == "one"
    roll_back(node, "site")
    assert form(node, "site") == ("pasted", "site.test", "off")


def test_the_default_target_is_never_a_rejected_revision(node, tmp_path):
    def deploy(name):
        web = {"environment": {"VERSION": name}, "volumes": ["data:/data"]}
        install(node, project(tmp_path / "shop", {"web": web}, volumes={"data": {}}))

    def planned(*options):
        return json.loads(roll_back(node, "shop", "--dry-run", "--json", *options).stdout)

    deploy("good")
    deploy("rejected")
    assert "deploys revision 1 of" in roll_back(node, "shop").stderr
    assert planned("--with-data")["revision"] == 1
    deploy("new")
    plan = planned("--with-data")
    assert plan["revision"] == planned()["revision"] == node.json("app", "show", "shop")["rollback_to"] == 1
    assert "a rollback deploys revision 1" in node.run("app", "show", "shop").stdout

    # A deployment between the preview and the request does not change the target.
    deploy("newer")
    assert planned()["revision"] == 3
    ok(node, node.admin, "POST", f"apps/shop/rollback?with_data=true&to=1&snapshot={plan['snapshot']}")
    wait_for(lambda: node.json("app", "show", "shop")["phase"] == "running")
    assert version(node, "shop") == "good"

    roll_back(node, "shop", "--to", "2")
    deploy("last")
    assert planned()["revision"] == 2


def test_the_console_shows_the_true_state_of_an_app(lab, tmp_path):
    for cluster in compute_cluster(["apps", "registry"], lab, name_settings(NAME)):
        node = cluster.add()
        person(node, "boss", "--role", "admin")
        Registry(node).push("web:1", [busybox()], Cmd=SERVER)
        for name in ("one", "two"):
            routes = {"ingress": [{"host": "shop.test", "port": 3000}]}
            install(node, project(tmp_path / "shop", {"web": {"environment": [f"VERSION={name}"], "ports": ["8392:3000"], "x-stead": routes}}))
        run_flow("app-states", origin=url_of(node, "web"), password=PASSWORD, chromium=chromium_options(NAME, f"{NET}.1"))
