"""Does a dry run of each template in a catalogue, and runs three, in a private network. Its last line is the results as JSON."""

import contextlib
import json
import re
import shutil
import subprocess
import sys
import tempfile
from html import unescape
from pathlib import Path
from urllib.parse import urlencode

sys.path.append(str(Path(__file__).parents[3] / "tests/cluster"))

import areas  # noqa: F401
import compute
import real_apps
from compute import layer, shell, stead, with_libraries
from nodes import Node, wait_for
from real_apps import ENTRYPOINT, Browser
from servers import free_port, running

SETTINGS = """
[tls]
mode = "auto"
names = ["lab.test"]
[web]
url = "https://lab.test:7302"
[ingress]
listen = "127.0.0.1:443"
"""
FORM = "application/x-www-form-urlencoded"
PASSWORD = "chosen-in-the-setup-page"
MARIADB_ENTRYPOINT = real_apps.MARIADB_ENTRYPOINT.replace(b'$(cat "$MARIADB_PASSWORD_FILE")', b"$MYSQL_PASSWORD").replace(b"$MARIADB_", b"$MYSQL_")
WP_CONFIG = real_apps.WP_CONFIG.replace(b"file_get_contents(getenv('WORDPRESS_DB_PASSWORD_FILE'))", b"getenv('WORDPRESS_DB_PASSWORD')")

Image = tuple[list[bytes], dict]


def dry_runs(node: Node) -> dict:
    results: dict = {"accepted": [], "with_settings": [], "with_privileges": [], "refused": {}}
    for name in [row["name"] for row in node.json("app", "catalogue") if row["name"].startswith("bench/")]:
        settings = node.json("app", "catalogue", name).get("settings", {})
        placeholders = [f"--set={key}=1" for key, setting in settings.items() if setting.get("required")]
        done = stead(node, "app", "install", name, "--dry-run", "--json", *placeholders, check=False)
        assert done.stdout, done
        verdict = json.loads(done.stdout)

        if not verdict["accepted"]:
            results["refused"][name] = "; ".join(verdict["reasons"])
            continue
        results["accepted"].append(name)
        if placeholders:
            results["with_settings"].append(name)
        if verdict["privileges"]:
            results["with_privileges"].append(name)
    return results


def program(name: str) -> dict[str, bytes]:
    """The files of a program in PATH, with a script that starts it from any directory."""
    path = shutil.which(name)
    assert path, f"install {name}"
    files = {str(Path(file).parent.resolve() / Path(file).name) if ".." in file else file: data for file, data in with_libraries(path).items()}
    return files | {f"/usr/local/bin/{name}": f'#!/bin/sh\nexec {path} "$@"\n'.encode()}


def mariadb() -> Image:
    layers, settings = real_apps.mariadb()
    check = b'#!/bin/sh\nexec mariadb --socket=/tmp/socket -e "use $MYSQL_DATABASE"\n'
    return [*layers, layer({ENTRYPOINT: MARIADB_ENTRYPOINT, "/usr/local/bin/healthcheck.sh": check})], settings


class App:
    """An installed template. Subclasses use it through the program's own interfaces."""

    template: str

    def __init__(self, node: Node) -> None:
        self.node = node
        self.ca = node.run("tls", "ca").stdout
        self.url = f"https://{self.template}.lab.test"

    def images(self) -> dict[str, Image]:
        """The images, by a word of their references."""
        raise NotImplementedError

    def write(self) -> None:
        raise NotImplementedError

    def check(self) -> None:
        raise NotImplementedError

    def secret(self, variable: str) -> str:
        return self.node.run("secret", "get", f"app.{self.template}.{variable}").stdout

    def check_database_password(self, user: str, password: str) -> None:
        login = f"mariadb -h mariadb -u {self.secret(user)} -e 'select 1' -p"
        shell(self.node, self.template, "mariadb", login + self.secret(password))
        assert "Access denied" in shell(self.node, self.template, "mariadb", login + "wrong", check=False).stderr

    def wait(self, path: str = "/") -> None:
        wait_for(lambda: Browser(self.ca).open(self.url + path).status == 200, 120)

    def install(self) -> None:
        done = stead(self.node, "app", "install", f"bench/{self.template}", "--json", check=False)
        assert done.returncode == 0, done.stderr + self.node.run("app", "logs", self.template, check=False).stdout
        assert json.loads(done.stdout)["url"] == self.url

    def run(self) -> None:
        images = self.images()
        for reference in self.node.json("app", "catalogue", f"bench/{self.template}")["images"]:
            (word,) = [word for word in images if word in reference]
            layers, settings = images[word]
            compute.Registry(self.node).push(reference, [*layers, layer(program("curl"))], **settings)

        self.install()
        assert Browser(self.ca).open(self.url + "/").status != 200, "a new app must be held"
        stead(self.node, "app", "release", self.template)
        self.wait()
        self.write()

        stead(self.node, "app", "restart", self.template)
        self.wait()
        self.check()

        # New containers prove that the data is in the volumes, and that the passwords have stayed.
        stead(self.node, "app", "down", self.template)
        self.install()
        stead(self.node, "app", "release", self.template)
        self.wait()
        self.check()
        stead(self.node, "app", "down", self.template)


class WordPress(App):
    template = "wordpress-with-mariadb"

    def images(self) -> dict[str, Image]:
        layers, settings = real_apps.wordpress()
        configuration = layer({"var/www/html/wp-config.php": WP_CONFIG}, owned=[("var/www/html", 33, 0o755)])
        return {"mariadb": mariadb(), "wordpress": ([*layers, configuration], settings)}

    def write(self) -> None:
        form = {"weblog_title": "Blog", "user_name": "admin", "admin_email": "admin@example.org", "admin_password": PASSWORD, "admin_password2": PASSWORD}
        Browser(self.ca).open(f"{self.url}/wp-admin/install.php?step=2", urlencode(form), content_type=FORM)
        blog = real_apps.WordPress(self.ca, self.url, PASSWORD)
        blog.publish("Kept")
        self.upload = blog.upload("note.txt", "kept")

    def check(self) -> None:
        self.check_database_password("SERVICE_USER_WORDPRESS", "SERVICE_PASSWORD_WORDPRESS")
        assert "Kept" in real_apps.WordPress(self.ca, self.url, PASSWORD).titles()
        assert self.upload.startswith(self.url) and Browser(self.ca).open(self.upload).text == "kept"


class Gitea(App):
    template = "gitea-with-mariadb"

    def images(self) -> dict[str, Image]:
        layers, settings = real_apps.gitea()
        variables = [real_apps.PATH, "HOME=/data/git", "GITEA_WORK_DIR=/data/gitea", "GITEA_APP_INI=/data/gitea/app.ini"]
        settings |= {"Env": variables, "Cmd": ["gitea", "web", "--config", "/data/gitea/app.ini"]}
        return {"mariadb": mariadb(), "gitea": ([*layers, layer({}, owned=[("data", 1000, 0o755)])], settings)}

    def api(self, path: str, value: dict | None = None) -> dict:
        authorization = compute.basic({"access_key": "ana", "secret_key": PASSWORD})
        return Browser(self.ca).json(f"{self.url}/api/v1/{path}", value, authorization=authorization)

    def write(self) -> None:
        # The setup page has the database's settings from the template.
        browser = Browser(self.ca)
        browser.timeout = 600
        fields = re.findall(r'<input[^>]* name="(\w+)"[^>]* value="([^"]*)"', browser.open(self.url + "/").text)
        form = {name: unescape(value) for name, value in fields} | {"app_url": self.url + "/", "offline_mode": "on"}
        form |= {"admin_name": "ana", "admin_email": "ana@example.org", "admin_passwd": PASSWORD, "admin_confirm_passwd": PASSWORD}
        browser.open(self.url + "/", urlencode(form), content_type=FORM)
        self.wait("/api/v1/version")
        self.api("user/repos", {"name": "notes", "auto_init": True, "readme": "Default"})

    def check(self) -> None:
        self.check_database_password("SERVICE_USER_MYSQL", "SERVICE_PASSWORD_MYSQL")
        assert self.api("repos/ana/notes")["clone_url"] == f"{self.url}/ana/notes.git"
        assert self.api("repos/ana/notes/contents/README.md")["size"] > 0


class Meilisearch(App):
    template = "meilisearch"

    def images(self) -> dict[str, Image]:
        settings = {"Cmd": ["meilisearch"], "WorkingDir": "/meili_data", "Env": [real_apps.PATH, "MEILI_HTTP_ADDR=0.0.0.0:7700"]}
        return {"meilisearch": ([*real_apps.base(), layer(program("meilisearch"))], settings)}

    def documents(self, value: dict | None = None) -> dict:
        key = self.secret("SERVICE_PASSWORD_MEILISEARCH")
        return Browser(self.ca).json(f"{self.url}/indexes/notes/documents", value, authorization=f"Bearer {key}")

    def write(self) -> None:
        self.documents({"id": 1, "text": "kept"})

    def check(self) -> None:
        assert Browser(self.ca).open(f"{self.url}/indexes", authorization="Bearer wrong").status == 403
        assert self.documents()["results"] == [{"id": 1, "text": "kept"}]


def main() -> None:
    apps = [Meilisearch, WordPress, Gitea]
    new_cluster = contextlib.contextmanager(compute.compute_cluster)
    with tempfile.TemporaryDirectory() as directory, new_cluster(["apps", "ingress", "registry"], settings=SETTINGS) as cluster:
        # This process has its own mount namespace.
        hosts = Path(directory, "hosts")
        hosts.write_text("127.0.0.1 localhost lab.test " + " ".join(f"{app.template}.lab.test" for app in apps) + "\n")
        subprocess.run(["mount", "--bind", hosts, "/etc/hosts"], check=True)

        node = cluster.found()
        port = free_port()
        shutil.copy(sys.argv[1], Path(directory, "templates.json"))
        with running([sys.executable, "-m", "http.server", "--bind", "127.0.0.1", "--directory", directory, str(port)], port):
            stead(node, "app", "repo", "add", f"http://127.0.0.1:{port}/templates.json", "--name", "bench")

        results = dry_runs(node)
        for app in apps:
            app(node).run()

    print(json.dumps(results | {"run": [app.template for app in apps]}))


if __name__ == "__main__":
    main()
