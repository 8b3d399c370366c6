"""Images, workload definitions and the data of operational services."""

import json
import socket
import tempfile
import tomllib

import mirrors
from compute import Registry, digest, layer, stead, up
from inference import tiny_model
from nodes import wait_for
from test_functions import invoke

from .base import Kind, Listed, blob, contains, equal


class Images(Kind):
    modules = ("images", "registry")

    def write(self, node, tag):
        return Registry(node).push(f"{self.name}:{tag}", [layer({"file": blob(tag)})])

    def verify(self, node, tag):
        registry = Registry(node)
        body = registry.send("GET", f"{self.name}/manifests/{tag}").body
        equal(digest(body), self.receipts[tag])
        manifest = json.loads(body)
        for link in [manifest["config"], *manifest["layers"]]:
            equal(digest(registry.send("GET", f"{self.name}/blobs/{link['digest']}").body), link["digest"])


class NetbootMachines(Kind):
    modules = ("netboot",)

    def write(self, node, tag):
        mac = "02" + blob(tag, 5).hex()
        node.run("netboot", "add", f"m{mac}", "--mac", mac)
        return f"m{mac}"

    def verify(self, node, tag):
        contains(node.run("netboot", "list").stdout, self.receipts[tag])


class Displays(Listed):
    """A display behind a socket, which needs no engine."""

    modules, separate, listing = ("media",), True, "media"

    def write(self, node, tag):
        with tempfile.TemporaryDirectory() as directory, socket.create_server(f"{directory}/vnc", family=socket.AF_UNIX):
            node.run("display", "share", tag, "--node", node.status()["node"], "--view-socket", f"{directory}/vnc")


class Apps(Kind):
    """Apps without replicas, so that no container starts. Jobs and machines are stored in the same tables."""

    modules, separate = ("compute", "apps"), True

    def deploy(self, node, tag, option):
        services = {"web": {"image": "app:1", "environment": {"TAG": tag}, "deploy": {"replicas": 0}}}

        def attempt():
            done = up(node, self.directory, tag, services, "--json", option, check=False)
            assert done.returncode == 0 or "no node fits" in done.stderr, done.stderr
            return done.stdout

        return json.loads(wait_for(attempt, otherwise="no node accepts apps"))

    def write(self, node, tag):
        Registry(node).push("app:1", [layer({"file": blob(tag)})])
        self.deploy(node, tag, "--detach")

    def verify(self, node, tag):
        equal(self.deploy(node, tag, "--dry-run")["changed"], False)


class ManagedPostgres(Kind):
    """A database with its history. Its server is stopped between the steps."""

    modules, separate = ("managed-postgres",), True

    def sql(self, node, tag, statement):
        return stead(node, "app", "exec", f"PG-{tag}", "postgres", "--", "psql", "-Atc", statement, tag, input="").stdout.strip()

    def write(self, node, tag):
        wait_for(lambda: "apps" in node.run("compute", "nodes", "--json").stdout)
        stead(node, "db", "create", tag, "--engine", "postgres")
        self.sql(node, tag, "create table t as select 1 as n")
        at = self.sql(node, tag, "select to_json(now() at time zone 'UTC') #>> '{}'")
        self.sql(node, tag, "update t set n = 2")
        stead(node, "app", "stop", f"PG-{tag}")
        return f"{at}Z"

    def verify(self, node, tag):
        stead(node, "app", "start", f"PG-{tag}")
        equal(self.sql(node, tag, "table t"), "2")
        stead(node, "db", "rewind", tag, "--at", self.receipts[tag])
        equal(self.sql(node, tag, "table t"), "1")
        stead(node, "app", "stop", f"PG-{tag}")


class Pipelines(Kind):
    modules, separate = ("ci",), True

    def write(self, node, tag):
        node.run("ci", "add", tag, "--repo", f"{self.dataset.url}/repository.git")

    def verify(self, node, tag):
        contains(node.run("ci", "pipelines").stdout, tag)


class Functions(Kind):
    modules = ("functions",)

    def write(self, node, tag):
        # An empty custom section gives each generation its own CID.
        section = bytes([0, len(tag) + 1, len(tag)]) + tag.encode()
        node.run("fn", "deploy", self.file(f"{tag}.wasm", self.dataset.component + section), "--timeout", "1m")

    def verify(self, node, tag):
        equal(invoke(node, f"{tag}/echo", tag, node.ready), (200, tag))


class LanguageModels(Kind):
    """Only llama.cpp reads a model's blocks, so scrub and backups check them here, and test_inference.py runs them."""

    modules = ("inference",)

    def write(self, node, tag):
        node.run("model", "add", tag, self.file(f"{tag}.gguf", tiny_model(blob(tag))))

    def verify(self, node, tag):
        equal("sha256:" + self.api(node, "GET", f"models/{tag}")["file"]["sha256"], digest(tiny_model(blob(tag))))


class AlertReceivers(Listed):
    modules, listing = ("alerts",), "alerts"

    def write(self, node, tag):
        node.run("alert", "add", tag, "--webhook", self.dataset.url)


class BackupTargets(Kind):
    """The recovery kit contains the target's encryption key."""

    modules = ("backups",)

    def kit(self, node, tag):
        lines = [line for line in node.run("backup", "kit", tag).stdout.splitlines() if line.strip()[:1].isdigit()]
        assert lines, "the kit has no numbered lines"
        return lines

    def write(self, node, tag):
        (self.directory / tag).mkdir()
        node.run("backup", "target", "add", tag, "dir", "--path", self.directory / tag, "--every", "off")
        return self.kit(node, tag)

    def verify(self, node, tag):
        equal(self.kit(node, tag), self.receipts[tag])


class MirrorFleet(Listed):
    """The fleet file. Mirrored trees are not cluster data: each node syncs its own from the upstream."""

    modules, listing = ("mirror",), "mirror/fleet"

    def write(self, node, tag):
        # Extends the stored file, so that a write cannot restore a lost generation.
        stored = node.run("mirror", "show").stdout if self.receipts else ""
        upstream = self.dataset.url.replace("http", "rsync")
        mirrors.apply(node, f"{stored}\n[project.{tag}]\nupstream = '{upstream}/files'\nschedule = 'manual'\n")


class SharedSettings(Kind):
    """The core stores these, not a module."""

    modules = ()

    def write(self, node, tag):
        node.run("config", "set", "web.hosts", json.dumps([*self.hosts(node), f"{tag}.test"]))

    def hosts(self, node):
        return tomllib.loads(node.run("config", "show", "--document").stdout).get("web", {}).get("hosts", [])

    def verify(self, node, tag):
        contains(self.hosts(node), f"{tag}.test")


class Locks(Kind):
    modules = ("locks",)

    def write(self, node, tag):
        return self.api(node, "POST", f"locks/{tag}", {"ttl_s": 86_400})["token"]

    def verify(self, node, tag):
        equal(self.api(node, "GET", f"locks/{tag}")["token"], self.receipts[tag])


class FencingTokens(Kind):
    """Each token must exceed all earlier ones, including those that a restored backup does not contain."""

    modules, highest = ("locks",), 0
    saved = (*Kind.saved, "highest")

    def write(self, node, tag):
        token = self.api(node, "POST", f"locks/{self.name}", {})["token"]
        self.api(node, "DELETE", f"locks/{self.name}?fencing_token={token}")
        assert token > self.highest, f"token {token} was issued after {self.highest}"
        self.highest = token

    def verify(self, node, tag):
        """A released token cannot be read. The next write checks the order."""
