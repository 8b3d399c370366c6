"""An update names the data that loses its mount, and an app remembers its project and options."""

import gzip
import json
import shutil

import pytest
from accounts import call, ok, own_key, person, piped, policy
from compute import Registry, busybox, compute_cluster, git, shell, stead
from resources import answer
from test_apps_browser import last_step
from test_apps_install import install, project, volumes

NAMED = {"data": {}, "other": {}, "films": {"x-stead": {"bucket": "films"}}}


def push(node, reference, *paths):
    Registry(node).push(reference, [gzip.compress(busybox(), 1)], Volumes={path: {} for path in paths})


@pytest.fixture(scope="module")
def node():
    for cluster in compute_cluster(["apps", "registry"]):
        node = cluster.found()
        node.admin = own_key(node, person(node, "boss", "--role", "admin"))
        push(node, "web:1")
        push(node, "db:1", "/db/data")
        push(node, "db:2", "/db")
        yield node


@pytest.fixture(autouse=True)
def remove_apps(node):
    yield
    for app in node.json("app", "ls"):
        stead(node, "app", "down", app["name"])


def sources(done):
    result = json.loads(done.stdout)
    assert result["unchecked"] == []
    return [one["source"] for one in result["unmounted"]]


def preview(node, site, *options):
    return sources(install(node, site, "--dry-run", "--json", *options))


def is_refused(node, site):
    done = install(node, site, "--dry-run", check=False)
    assert ("belongs to another project" in done.stdout) == (done.returncode == 1), done
    return done.returncode == 1


def test_the_dry_run_names_each_kind_of_change(node, tmp_path):
    for name in ("old", "new"):
        (tmp_path / name).mkdir()
    node.run("bucket", "create", "films")
    services = {
        "named": {"image": "db:1", "volumes": ["data:/db/data"]},
        "image": {"image": "db:1"},
        "host": {"volumes": [f"{tmp_path}/old:/in", "films:/films"]},
    }
    site = project(tmp_path / "kinds", services, volumes=NAMED)
    install(node, site)
    subpath = {"type": "volume", "source": "data", "target": "/db/data", "volume": {"subpath": "part"}}
    for change, expected in [
        ({}, []),
        ({"named": None, "renamed": services["named"]}, []),
        ({"named": {"volumes": ["data:/db/data", "other:/more"]}}, []),
        ({"named": None}, ["volume kinds.data"]),
        ({"named": {"volumes": ["other:/db/data"]}}, ["volume kinds.data"]),
        ({"named": {"volumes": ["data:/moved"]}}, ["volume kinds.data"]),
        ({"named": {"volumes": [subpath]}}, ["volume kinds.data"]),
        ({"named": {**services["named"], "image": "db:2"}}, ["volume kinds.data"]),
        ({"named": {**services["named"], "tmpfs": ["/db/data/wal"]}}, ["volume kinds.data/wal"]),
        ({"image": {"image": "db:2"}}, ["volume kinds.image.image--db--data"]),
        ({"image": {"image": "db:1", "volumes": ["other:/db/data"]}}, ["volume kinds.image.image--db--data"]),
        ({"image": None, "renamed": services["image"]}, ["volume kinds.image.image--db--data"]),
        ({"host": {"volumes": [f"{tmp_path}/new:/in"]}}, ["bucket films", f"host path {tmp_path}/old"]),
    ]:
        project(site, {name: one for name, one in (services | change).items() if one}, volumes=NAMED)
        assert preview(node, site) == expected, change
    project(site, services | {"image": {"image": "db:missing"}}, volumes=NAMED)
    assert "cannot check the image of image" in install(node, site, "--dry-run").stdout
    assert node.json("app", "show", "kinds")["revision"] == 1


def test_a_terminal_asks_and_a_script_is_refused(node, tmp_path):
    def mount(volume):
        return project(tmp_path / "asks", {"web": {"volumes": [f"{volume}:/data"]}}, volumes=NAMED)

    install(node, mount("data"))
    shell(node, "asks", "web", "echo -n kept > /data/f")
    site = mount("other")
    for command in (["install", site], ["up", "-f", site / "compose.yaml"]):
        assert sources(stead(node, "app", *command, "--dry-run", "--json")) == ["volume asks.data"]
        code, shown = answer(node, "n", "app", *command)
        assert code and "stops using volume asks.data at /data" in shown and "Continue?" in shown
        done = stead(node, "app", *command, check=False)
        assert done.returncode != 0 and "data would lose its mount" in done.stderr
    assert volumes(node, "asks") == ["asks.data"]
    assert answer(node, "y", "app", "install", site)[0] == 0
    assert shell(node, "asks", "web", "ls /data").stdout == ""
    done = install(node, mount("data"), "--json", "--yes")
    assert sources(done) == ["volume asks.other"] and "stops using" in done.stderr
    assert shell(node, "asks", "web", "cat /data/f").stdout == "kept"
    stead(node, "app", "down", "asks")
    code, shown = answer(node, "n", "app", "install", mount("other"), "--yes")
    assert code == 0 and "no service uses the existing volume asks.data" in shown


def test_options_are_remembered(node, tmp_path):
    services = {
        "web": {"volumes": ["./inbox:/inbox:ro"], "environment": {"WORD": "${WORD:?}"}},
        "extra": {"profiles": ["all"], "volumes": ["data:/data"]},
    }
    site = project(tmp_path / "options", services, {"inbox/f": "", "live.env": "WORD=one"}, volumes=NAMED)
    (site / "compose.yaml").rename(site / "live.yaml")
    files = ["-f", "live.yaml", "--env-file", "live.env"]
    stead(node, "app", "install", *files, "--profile", "all", "--keep", "./inbox", cwd=site)
    node.stop()
    node.start()
    for _ in range(2):
        done = install(node, site, "--json")
        assert json.loads(done.stdout)["revision"] == 1 and done.stderr.count("remembered: --") == 4
    assert f'project: "{site}"' in stead(node, "app", "show", "options").stdout
    inbox = f"host path {site}/inbox"
    assert preview(node, site, *files[:-1], site / "live.env", "--reset-options") == ["volume options.data", inbox]
    assert preview(node, site, "--profile", "none") == ["volume options.data"]
    assert preview(node, site, "--import", "inbox") == [inbox]
    (site / "live.yaml").write_text((site / "live.yaml").read_text().replace('"./inbox:/inbox:ro"', ""))
    assert preview(node, site) == [inbox]


def test_only_the_same_project_updates_an_app(node, tmp_path):
    def write(parent, services):
        return project(tmp_path / parent / "docker", services, {"data/owner": parent})

    web = {"volumes": ["./data:/data"]}
    first = write("recipes", {"web": web})
    install(node, first)
    second = write("guestbook", {"guestbook": web})
    for command in (["install", second], ["up", "-f", second / "compose.yaml"]):
        assert f"another project, in {first}" in stead(node, "app", *command, check=False).stderr
    assert is_refused(node, write("ports", {"web": {**web, "ports": ["18099:80"]}}))
    copy = write("copy", {"web": web})
    code, shown = answer(node, "n", "app", "install", copy)
    assert code and f'from "{first}", not "{copy}"' in shown and "Continue?" in shown
    assert answer(node, "n", "app", "install", copy, "--dry-run")[0] == 0
    assert answer(node, "n", "app", "install", copy, "--yes")[0] == 0
    assert f'from "{copy}", not "{first}"' in install(node, first).stderr
    shutil.rmtree(first)
    assert is_refused(node, second)
    install(node, write("moved", {"web": web, "added": {}}))
    stead(node, "app", "down", "docker")
    assert is_refused(node, second)
    install(node, second, "--name", "docker")
    stead(node, "app", "down", "docker", "--volumes")
    assert not is_refused(node, copy)


def test_a_checkout_is_recognized_by_its_repository(node, tmp_path):
    def checkout(parent, url, service, port=18097):
        site = project(tmp_path / parent / "deploy", {service: {"ports": [f"{port}:80"]}}, {"README": ""})
        git(site.parent, "init")
        git(site.parent, "remote", "add", "origin", url)
        return site

    install(node, checkout("ci", "https://ci:hidden-token@git.test/family/shop.git", "web"))
    assert ok(node, node.admin, "GET", "apps/deploy/source")["repository"] == "family/shop/deploy"
    assert not is_refused(node, checkout("laptop", "git@git.test:family/shop", "renamed"))
    assert is_refused(node, checkout("staging", "git@git.test:family/shop", "web", 18096))
    assert is_refused(node, checkout("other", "git@git.test:family/blog", "web"))


def test_a_user_cannot_choose_the_options_of_another(node, tmp_path):
    piped(node, policy(("Allow", "apps:*", "*")), "role", "create", "deployer", "-")
    key = own_key(node, person(node, "deployer", "--role", "deployer"))
    site = project(tmp_path / "shared", {"web": {}})
    install(node, site)
    source = {"options": {"env-file": ["private.env"]}}
    ok(node, key, "PUT", "apps/shared/source", source)
    assert ok(node, key, "GET", "apps/shared/source") == source
    assert "remembered" not in install(node, site).stderr
    assert call(node, key, "PUT", "apps/shared/source", {"directory": "x" * 600_000}).status == 400


def test_an_app_from_the_console_is_protected(node, tmp_path):
    def paste(volume, **more):
        text = json.dumps({"services": {"web": {"image": "web:1", "volumes": [f"{volume}:/data"]}}, "volumes": {volume: {}}})
        return last_step(node, "apps/pasted/installation", {"compose": {"text": text}, **more})

    assert paste("data", keep_mounts=True)["result"]["unmounted"] == []
    assert "data would lose its mount" in str(paste("other")["error"])
    assert paste("other", allow_unmounted=True)["result"]["unmounted"][0]["source"] == "volume pasted.data"
    assert is_refused(node, project(tmp_path / "pasted", {"unrelated": {}}))
    assert not is_refused(node, project(tmp_path / "pasted", {"web": {}}))


def test_a_custom_dockerfile_is_built_for_a_named_image(node, tmp_path):
    text = "FROM web:1\nCOPY marker /marker\nVOLUME /state\n"
    services = {"file": {"build": {"dockerfile": "ci/Custom"}}, "inline": {"build": {"dockerfile_inline": text}}}
    site = project(tmp_path / "built", services, {"ci/Custom": text, "marker": "built"})
    install(node, site)
    assert [shell(node, "built", name, "cat /marker").stdout for name in services] == ["built", "built"]
    (site / "ci/Custom").write_text(text.replace("/state", "/moved"))
    planned = json.loads(install(node, site, "--dry-run", "--json").stdout)
    assert planned["unmounted"] == [] and len(planned["unchecked"]) == 2
    assert sources(install(node, site, "--json", "--yes")) == ["volume built.image.file--state"]
