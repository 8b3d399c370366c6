"""The catalogue's Gitea and WordPress, with the real programs on three hosts: sign-in, failover, bad updates, restores and CI."""

import base64
import http.client
import json
import subprocess
import time
from pathlib import Path

import pytest
import real_apps
from accounts import PASSWORD, piped
from compute import Registry, compute_cluster, git, layer, shell, stead
from lab import NET, Lab
from nodes import wait_for
from real_apps import ENTRYPOINT, Browser, WordPress

pytestmark = pytest.mark.full

ADDRESS = f"{NET}.100"
CONSOLE, GITEA, BLOG, SITE = "https://lab.test:7302", "https://gitea.lab.test", "https://wordpress.lab.test", "https://site.lab.test"
SETTINGS = f"""
[tls]
mode = "auto"
names = ["lab.test"]
[web]
url = "{CONSOLE}"
[ingress]
listen = "0.0.0.0:443"
[floating-ip]
address = "{ADDRESS}"
"""
TIMEOUT = 300
# Each script is a migration that destroys data. WordPress's also reaches the volume of another service.
DAMAGE = {
    "gitea": "rm -rf /var/lib/gitea/data/gitea-repositories/*/*; sync -f /var/lib/gitea",
    "wordpress": """rm -rf /var/www/html/wp-content/uploads; sync -f /var/www/html
php -r '(new mysqli("db", "app", file_get_contents("/run/secrets/db-password"), "app"))->query("delete from wp_posts");'""",
}
PIPELINE = """
steps:
  - name: build
    image: stead/image
    settings: {dockerfile: Dockerfile, tag: "site:${CI_COMMIT_SHA}"}
  - name: deploy
    image: stead/deploy
    settings: {app: site}
"""
SITE_COMPOSE = """
services:
  web:
    image: site:${CI_COMMIT_SHA}
    restart: always
    x-stead: {ingress: {host: site.lab.test}}
"""
DOCKERFILE = "FROM base:1\nCOPY page.txt /tmp/\nRUN tr a-z A-Z < /tmp/page.txt > /www/index.html\n"


def eventually(attempt):
    """Repeats `attempt` until it returns a true value, and fails with its last error."""
    deadline = time.monotonic() + TIMEOUT
    while True:
        try:
            assert attempt()
            return
        except (AssertionError, OSError, http.client.HTTPException, subprocess.CalledProcessError):
            if time.monotonic() > deadline:
                raise
            time.sleep(0.5)


class Home:
    """A cluster with both apps, and data that is written and read through their own interfaces."""

    def __init__(self, cluster, directory):
        self.cluster, self.directory, self.images, self.written = cluster, directory, {}, {"gitea": [], "wordpress": []}
        self.ca = self.node.run("tls", "ca").stdout
        (directory / "ca.pem").write_text(self.ca)
        self.install_gitea()
        self.install_wordpress()

    @property
    def node(self):
        return self.cluster.running()[0]

    def push_image(self, template, setting, image):
        reference = self.node.json("app", "catalogue", template)["settings"][setting]["default"]
        Registry(self.node).push(reference, image[0], **image[1])
        return image

    def install(self, template, *options):
        done = stead(self.node, "app", "install", template, "--json", *options, check=False)
        assert done.returncode == 0, done.stderr + self.node.run("app", "logs", template, check=False).stdout
        installed = json.loads(done.stdout)
        eventually(lambda: Browser(self.ca).open(installed["url"] + "/").status == 200)
        return self.node.run("secret", "get", installed["admin_password_secret"]).stdout

    def install_gitea(self):
        self.images["gitea"] = self.push_image("gitea", "IMAGE", real_apps.gitea())
        password = self.install("gitea", "--set", f"ISSUER_ADDRESS={NET}.1", "--set", "WEBHOOK_HOSTS=private")
        self.authorization = "Basic " + base64.b64encode(f"root:{password}".encode()).decode()
        self.notes = self.create_repository("notes")

    def install_wordpress(self):
        self.push_image("wordpress", "DB_IMAGE", real_apps.mariadb())
        self.images["wordpress"] = self.push_image("wordpress", "IMAGE", real_apps.wordpress())
        self.blog = WordPress(self.ca, BLOG, self.install("wordpress"))

    def api(self, path, value=None):
        return Browser(self.ca).json(f"{GITEA}/api/v1/{path}", value, authorization=self.authorization)

    def git(self, directory, *words):
        with pytest.MonkeyPatch.context() as environment:
            environment.setenv("GIT_SSL_CAINFO", str(self.directory / "ca.pem"))
            return git(directory, "-c", f"http.extraHeader=Authorization: {self.authorization}", *words)

    def create_repository(self, name):
        self.git(self.directory, "clone", self.api("user/repos", {"name": name, "auto_init": True})["clone_url"])
        # Gitea does not sync a new repository's own files.
        shell(self.node, "gitea", "web", "sync -f /var/lib/gitea")
        return self.directory / name

    def commit(self, work, files):
        for name, text in files.items():
            (work / name).write_text(text)
        git(work, "add", "--all")
        git(work, "commit", "--message", "Change")
        self.git(work, "push", "--force", "origin", "HEAD:main")

    def write(self, app, name):
        """Adds a pushed file and an issue, or an upload and a post."""
        if app == "gitea":
            self.commit(self.notes, {name: name})
            self.api("repos/root/notes/issues", {"title": name})
            self.written[app].append((name, f"{GITEA}/root/notes/raw/branch/main/{name}"))
        else:
            self.written[app].append((name, self.blog.upload(f"{name}.txt", name)))
            # WordPress does not sync uploads.
            shell(self.node, app, "web", "sync -f /var/www/html")
            self.blog.publish(name)

    def titles(self, app):
        return {issue["title"] for issue in self.api("repos/root/notes/issues")} if app == "gitea" else self.blog.titles() - {"Hello world!"}

    def is_intact(self, app):
        assert self.titles(app) == {name for name, _ in self.written[app]}
        for name, url in self.written[app]:
            assert Browser(self.ca).open(url).text == name
        return True

    def host_of(self, app, service):
        (chosen,) = [one["node"] for one in self.node.json("app", "show", app)["instances"] if one["name"] == f"{service}.1"]
        return next(node for node in self.cluster.running() if node.status()["node"] == chosen)

    def update(self, app, tag, script):
        """Installs an image whose entry script is `script`."""
        layers, settings = self.images[app]
        Registry(self.node).push(f"{app}-update:{tag}", [*layers, layer({ENTRYPOINT: f"#!/bin/sh -e\n{script}\n".encode()})], **settings)
        return stead(self.node, "app", "install", app, "--set", f"IMAGE={app}-update:{tag}", check=False)


@pytest.fixture(scope="module")
def home(tmp_path_factory):
    directory, lab = tmp_path_factory.mktemp("home"), Lab()
    # The tests have their own mount namespace. Containers do not get these names.
    (directory / "hosts").write_text(f"127.0.0.1 localhost\n{NET}.1 lab.test\n{ADDRESS} gitea.lab.test wordpress.lab.test site.lab.test\n")
    subprocess.run(["mount", "--bind", directory / "hosts", "/etc/hosts"], check=True)
    try:
        for cluster in compute_cluster(["apps", "ci", "floating-ip", "ingress", "oidc", "registry"], lab, SETTINGS):
            yield Home(cluster.of(3), directory)
    finally:
        subprocess.run(["umount", "/etc/hosts"], check=True)
        lab.end()


def test_a_stead_user_signs_in_to_gitea(home):
    piped(home.node, PASSWORD, "user", "create", "ana", "--password-stdin", "--email", "ana@example.org")
    browser = Browser(home.ca)
    assert browser.open(f"{GITEA}/user/settings").url.startswith(f"{GITEA}/user/login")
    page = browser.open(f"{GITEA}/user/oauth2/stead")
    assert page.url.startswith(CONSOLE), page.url
    assert browser.approve(page, home.node.ready["endpoints"]["api"], "ana", PASSWORD).url.startswith(GITEA)
    settings = browser.open(f"{GITEA}/user/settings")
    assert settings.url == f"{GITEA}/user/settings" and 'value="ana"' in settings.text
    user = home.api("users/ana")
    assert (user["email"], user["is_admin"]) == ("ana@example.org", False)


@pytest.mark.parametrize(("app", "service"), [("gitea", "web"), ("wordpress", "db"), ("wordpress", "web")])
def test_a_node_dies(home, app, service):
    victim = home.host_of(app, service)
    home.write(app, f"before-{service}")
    # Its containers keep running, as the old writers that must be fenced.
    victim.kill()
    victim.host.cut()
    killed = time.monotonic()
    try:
        eventually(lambda: home.is_intact(app))
        print(f"{app} served all its data {time.monotonic() - killed:.0f} s after the node of {service} died")
        assert home.host_of(app, service) is not victim
        home.write(app, f"after-{service}")
    finally:
        victim.host.heal()
        victim.start()
    wait_for(lambda: not list(Path(victim.data).glob("compute/volumes/*")), TIMEOUT, "the old writers were not removed")
    victim.wait_can_lose(1)
    for each in home.written:
        eventually(lambda each=each: home.is_intact(each))


@pytest.mark.parametrize("app", DAMAGE)
def test_an_update_that_damages_the_data_and_exits_is_undone(home, app):
    home.write(app, "before-update")
    done = home.update(app, "exits", f"{DAMAGE[app]}\nexit 1")
    assert done.returncode != 0 and "rolled back" in done.stderr, done.stderr
    if app == "wordpress":
        # Its database has kept running, so only the owner may restore it.
        assert "could take back writes of db" in done.stderr
        stead(home.node, "app", "rollback", app, "--with-data")
    eventually(lambda: home.is_intact(app))
    home.write(app, "after-update")
    # The failed choice is forgotten.
    home.install(app)


@pytest.mark.parametrize("app", DAMAGE)
def test_an_update_that_damages_the_data_and_serves_is_rolled_back_with_its_data(home, app):
    home.write(app, "before-migration")
    done = home.update(app, "serves", f'{DAMAGE[app]}\nexec "$@"')
    assert done.returncode == 0, done.stderr
    name, url = home.written[app][-1]
    eventually(lambda: (page := Browser(home.ca).open(url)).status <= 500 and page.text != name)
    stead(home.node, "app", "rollback", app, "--with-data")
    eventually(lambda: home.is_intact(app))
    home.install(app, "--set", "IMAGE=")


def test_each_app_is_restored_alone(home, tmp_path):
    for app in home.written:
        home.write(app, "before-backup")
    stead(home.node, "backup", "create", tmp_path / "backup")
    for app, other in [("gitea", "wordpress"), ("wordpress", "gitea")]:
        home.write(other, f"while-{app}-is-restored")
        stead(home.node, "app", "down", app)
        for volume in home.node.json("volume", "list"):
            if volume["name"].startswith(f"{app}."):
                stead(home.node, "volume", "delete", volume["name"], "--snapshots")
        stead(home.node, "backup", "restore", tmp_path / "backup", "--only", f"app/{app}")
        home.written[app] = [entry for entry in home.written[app] if not entry[0].startswith("while")]
        eventually(lambda app=app: home.is_intact(app))
        assert home.is_intact(other)


def test_a_push_to_gitea_builds_a_dockerfile_and_deploys(home):
    Registry(home.node).push("base:1", real_apps.base(), Env=["PATH=/bin"])
    work = home.create_repository("site")
    hook = home.node.json("ci", "add", "site", "--repo", f"{GITEA}/root/site.git", "--app", "site")
    config = {"url": home.node.ready["endpoints"]["api"] + hook["path"], "content_type": "json", "secret": hook["secret"]}
    home.api("repos/root/site/hooks", {"type": "gitea", "active": True, "events": ["push"], "config": config})
    for run, text in [("site-1", "first page"), ("site-2", "second page")]:
        home.commit(work, {".woodpecker.yml": PIPELINE, "compose.yaml": SITE_COMPOSE, "Dockerfile": DOCKERFILE, "page.txt": text})
        wait_for(lambda run=run: run in home.node.run("ci", "ls").stdout, TIMEOUT, "Gitea's webhook started no run")
        log = stead(home.node, "ci", "logs", run, "--follow").stdout
        assert "deployed site" in log, log
        eventually(lambda text=text: Browser(home.ca).open(f"{SITE}/").text == text.upper())
