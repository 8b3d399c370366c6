"""A real Gitea on loopback, with a client for its API. `gitea` must be on the PATH."""

import base64
import contextlib
import json
import os
import socket
import subprocess

from access import fetch
from compute import git
from nodes import wait_for

PASSWORD = "a-test-password"
CONFIGURATION = """
I_AM_BEING_UNSAFE_RUNNING_AS_ROOT = true
WORK_PATH = {directory}
[server]
HTTP_ADDR = 127.0.0.1
HTTP_PORT = {port}
ROOT_URL = http://127.0.0.1:{port}/
DISABLE_SSH = true
OFFLINE_MODE = true
[database]
DB_TYPE = sqlite3
[security]
INSTALL_LOCK = true
PASSWORD_HASH_ALGO = pbkdf2_v1
[webhook]
ALLOWED_HOST_LIST = loopback
DELIVER_TIMEOUT = 60
[cron.update_checker]
ENABLED = false
[actions]
ENABLED = false
"""


class Gitea:
    def __init__(self, directory):
        with socket.create_server(("127.0.0.1", 0)) as probe:
            port = probe.getsockname()[1]
        self.directory, self.url, self.tokens = directory, f"http://127.0.0.1:{port}", {}
        (directory / "app.ini").write_text(CONFIGURATION.format(directory=directory, port=port))
        self.command = ["gitea", "--config", directory / "app.ini", "--work-path", directory]
        self.environment = {**os.environ, "HOME": str(directory)}

    def is_ready(self):
        with contextlib.suppress(OSError):
            return fetch(f"{self.url}/api/healthz").status == 200

    @contextlib.contextmanager
    def running(self, *users):
        with open(self.directory / "log", "wb") as log:
            process = subprocess.Popen([*self.command, "web"], env=self.environment, stdout=log, stderr=log)
        try:
            wait_for(self.is_ready, 180, "Gitea did not start")
            for user in users:
                options = ["--username", user, "--password", PASSWORD, "--email", f"{user}@example.org", "--must-change-password=false"]
                subprocess.run([*self.command, "admin", "user", "create", *options], env=self.environment, check=True, capture_output=True)
                self.tokens[user] = self.api(user, "POST", f"users/{user}/tokens", name="test", scopes=["write:repository"])["sha1"]
            yield self
        finally:
            process.kill()
            process.wait()

    def api(self, user, method, path, /, **body):
        headers = {"authorization": "Basic " + base64.b64encode(f"{user}:{PASSWORD}".encode()).decode(), "content-type": "application/json"}
        response = fetch(f"{self.url}/api/v1/{path}", method, None if method == "GET" else json.dumps(body), headers)
        text = response.read()
        assert response.status < 300, (path, text)
        return json.loads(text or "null")

    def create(self, user, name, private=True):
        self.api(user, "POST", "user/repos", name=name, private=private, default_branch="main")
        return Project(self, user, name)


class Project:
    """A repository in Gitea, and its owner's work tree."""

    def __init__(self, forge, user, name):
        self.forge, self.user, self.name = forge, user, name
        self.url, self.work = f"{forge.url}/{user}/{name}.git", forge.directory / f"{user}-{name}"
        git(forge.directory, "clone", self.url.replace("://", f"://{user}:{PASSWORD}@"), self.work)

    def api(self, method, path, /, **body):
        return self.forge.api(self.user, method, f"repos/{self.user}/{self.name}/{path}", **body)

    def register(self, node, *options):
        """Adds the pipeline and its webhook."""
        self.hook = node.json("ci", "add", self.name, "--repo", self.url, *options)
        config = {"url": node.ready["endpoints"]["api"] + self.hook["path"], "secret": self.hook["secret"], "content_type": "json"}
        self.api("POST", "hooks", type="gitea", active=True, events=["create", "delete", "push", "pull_request"], config=config)

    def push(self, files, target="main"):
        """Commits the files, and returns the commit."""
        for name, content in files.items():
            (self.work / name).parent.mkdir(parents=True, exist_ok=True)
            (self.work / name).write_text(content if isinstance(content, str) else json.dumps(content))
        git(self.work, "add", "--all")
        git(self.work, "commit", "--allow-empty", "--message", "Change")
        git(self.work, "push", "origin", f"HEAD:{target}" if "/" in target else f"HEAD:refs/heads/{target}")
        return git(self.work, "rev-parse", "HEAD").strip()

    def statuses(self, commit, event):
        found = sorted(self.api("GET", f"statuses/{commit}"), key=lambda status: status["id"])
        return [status for status in found if status["context"] == f"stead/{self.name}/{event}"]
