"""Optional fields, rare events and local files that the kinds of the matrix do not store.

Only the fixture of `pinned_node` has these kinds. It writes each once, in the order of this file, and verifies each once.
"""

import base64
import contextlib
import hashlib
import json
import math
import shlex
import shutil
import time
import tomllib
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import patch
from urllib.parse import parse_qs, urlencode, urlsplit

import directories
import lab
import layouts
import mirrors
import nbd
import prometheus
import resp
import smb
import test_netboot as netboot
import test_nfs_locks as nlm
from access import fetch
from accounts import audit, ok, person, piped, sign_in
from compatibility import check_extents, populate_extents
from compute import Registry, basic, layer, shell, stead
from databases import now, sql
from inference import mock_models, tiny_model
from information import add_schema, put
from nodes import PATIENCE, wait_for
from searching import found, indexed, settle
from shares import Nfs
from test_ci_forge import notify
from test_identity_directory import add_openldap, disabled, sync
from test_upgrade import Publisher, upgrade
from upstreams import Upstream

from .base import Kind, blob, contains, equal
from .services import ManagedPostgres

VARIANTS = []
YEARLY = ("--cron", "30 2 1 7 *", "--time-zone", "Europe/Berlin")
RETENTION = ("--keep", "2", "--keep-daily", "3", "--keep-weekly", "4", "--keep-monthly", "5")


def includes(actual, expected):
    """Compares JSON values, and allows the fields that a later release adds."""
    if isinstance(expected, dict):
        for key, value in expected.items():
            contains(actual, key)
            includes(actual[key], value)
    elif isinstance(expected, list):
        for pair in zip(actual, expected, strict=True):
            includes(*pair)
    else:
        equal(actual, expected)


def definitions(node, tag):
    """The tables of `stead dump` for the resources that are named `tag`."""
    document = tomllib.loads(node.run("dump").stdout)
    return {kind: table[tag] for kind, table in document.items() if isinstance(table, dict) and tag in table}


def restart(node):
    """Starts a stopped node with its previous modules and name."""
    arguments = node.process.args
    node.start(*arguments[arguments.index("--enable") :])


class Variant(Kind):
    # Whether its verification starts other programs or needs system calls that an emulated node lacks.
    native_only = False

    def __init_subclass__(cls):
        VARIANTS.append(cls)


class RaisedTokens(Variant):
    """The node is restored from a backup, which raises its fencing tokens above the log positions."""

    def write(self, node, tag):
        settings = Path(node.data, "stead.toml")
        text = settings.read_text()
        node.run("backup", "create", self.directory / "backup")
        assert node.stop() == 0
        shutil.rmtree(node.data)
        node.run("backup", "restore", self.directory / "backup")
        settings.write_text(text)
        restart(node)
        return self.api(node, "POST", f"locks/{tag}", {})["token"]

    def verify(self, node, tag):
        assert self.api(node, "POST", f"locks/{tag}-later", {})["token"] > self.receipts[tag]


class ReplacedKits(Variant):
    """A target with a calendar, a revoked recovery kit and a replaced one."""

    def keys(self, node, tag):
        text = node.run("backup", "kit", tag).stdout + node.run("backup", "old-kit", tag).stdout
        return [line for line in text.splitlines() if line.strip()[:1].isdigit()]

    def write(self, node, tag):
        target = self.directory / "target"
        target.mkdir()
        node.run("backup", "target", "add", tag, "dir", "--path", target, "--every", "off", "--test-every", "off")
        node.run("backup", "create", "--target", tag)
        node.run("backup", "replace-kit")
        kit = self.file("kit.txt", node.run("backup", "kit", tag).stdout)
        node.run("backup", "create", "--target", tag)
        node.run("backup", "revoke-kit", tag, "--kit", kit)
        node.run("backup", "replace-kit")
        node.run("backup", "target", "set", tag, *YEARLY, *RETENTION)
        return [self.keys(node, tag), definitions(node, tag)]

    def verify(self, node, tag):
        includes([self.keys(node, tag), definitions(node, tag)], self.receipts[tag])


class DeletedPostgres(Variant, ManagedPostgres):
    """A managed database that was configured, rewound and restored, and is in the trash again."""

    separate = False
    native_only = True

    def write(self, node, tag):
        before_update = super().write(node, tag)
        stead(node, "app", "start", f"PG-{tag}")
        stead(node, "db", "set", tag, "--history", "7d")
        stead(node, "db", "rewind", tag, "--at", before_update)
        self.sql(node, tag, "update t set n = 2")
        stead(node, "db", "set", tag, "--new-password")
        stead(node, "db", "delete", tag)
        stead(node, "trash", "restore", f"postgres/{tag}")
        # Keeps overwritten blocks out of the archive. It also empties the trash, so this kind precedes those that use it.
        stead(node, "gc", "--free-now")
        stead(node, "db", "delete", tag)
        return before_update

    def verify(self, node, tag):
        stead(node, "trash", "restore", f"postgres/{tag}")
        equal(definitions(node, tag)["postgres"]["history"], "7d")
        super().verify(node, tag)


class Calendars(Variant):
    """Cron schedules, and stopped schedules, which remember their retention."""

    def write(self, node, tag):
        for name in (tag, f"{tag}-off"):
            node.run("bucket", "create", name)
            node.run("snapshot", "schedule", name, *YEARLY, *RETENTION)
            node.run("volume", "create", name, "--size", "1M")
            node.run("volume", "snapshot", "schedule", name, *YEARLY, *RETENTION)
        node.run("snapshot", "schedule", f"{tag}-off", "--off")
        node.run("volume", "snapshot", "schedule", f"{tag}-off", "--off")
        return definitions(node, tag)

    def verify(self, node, tag):
        node.run("snapshot", "schedule", f"{tag}-off", *YEARLY)
        node.run("volume", "snapshot", "schedule", f"{tag}-off", *YEARLY)
        for name in (tag, f"{tag}-off"):
            includes(definitions(node, name), self.receipts[tag])


class ScheduledFunctions(Variant):
    """A function that has run at an interval, and now has a calendar."""

    def job(self, node, tag):
        return next(job for job in node.json("schedule", "list")["jobs"] if job["name"] == tag)

    def write(self, node, tag):
        code = self.file(f"{tag}.wasm", self.dataset.component)
        node.run("fn", "deploy", code, "--every", "1s")
        wait_for(lambda: self.job(node, tag).get("last_run"))
        node.run("fn", "deploy", code, *YEARLY)
        return self.job(node, tag)["next_run"]

    def verify(self, node, tag):
        equal(self.job(node, tag)["next_run"], self.receipts[tag])


class WebhookAttempts(Variant):
    """An explicit limit that equals the earlier default."""

    def write(self, node, tag):
        node.run("subscription", "create", tag, tag, "--webhook", self.dataset.url, "--attempts", "5")

    def verify(self, node, tag):
        equal(definitions(node, tag)["subscription"]["attempts"], 5)


class TrashEntries(Variant):
    """Resources of each type that were purged, created again, restored, and deleted again."""

    types = ("bucket", "db", "model", "secret", "volume")

    def add(self, node, tag):
        node.run("bucket", "create", tag)
        self.s3(node).put_object(Bucket=tag, Key="file", Body=blob(tag))
        self.s3(node).delete_object(Bucket=tag, Key="file")
        node.run("db", "create", tag)
        sql(node, tag, "create table t as select 'row'")
        node.run("model", "add", tag, self.file("model.gguf", tiny_model(blob(tag))))
        node.run("model", "set", tag, "--parallel", "3")
        piped(node, "value", "secret", "set", tag)
        node.run("volume", "create", tag, "--size", "1M")
        nbd.fill(node, tag, b"old")
        node.run("volume", "snapshot", "create", f"{tag}@first")
        nbd.fill(node, tag, b"new")

    def delete(self, node, tag):
        for kind in self.types:
            options = ["--snapshots"] if kind == "volume" else []
            node.run(kind, "rm", tag, *options)

    def trash(self, node, action, tag):
        for kind in self.types:
            node.run("trash", action, f"{kind}/{tag}")

    def write(self, node, tag):
        self.add(node, tag)
        self.delete(node, tag)
        self.trash(node, "purge", tag)
        self.add(node, tag)
        self.delete(node, tag)
        self.trash(node, "restore", tag)
        model = self.api(node, "GET", f"models/{tag}")
        self.delete(node, tag)
        return {"settings": model["settings"], "file": {"sha256": model["file"]["sha256"]}}

    def verify(self, node, tag):
        entries = [item["resource"] for item in self.api(node, "GET", "trash")["items"]]
        for kind in self.types:
            equal(entries.count(f"{kind}/{tag}"), 1)
        self.trash(node, "restore", tag)
        node.run("undelete", f"{tag}/")
        equal(node.output("cat", f"{tag}/file"), blob(tag))
        equal(sql(node, tag, "select * from t"), [["row"]])
        includes(self.api(node, "GET", f"models/{tag}"), self.receipts[tag])
        equal(node.run("secret", "get", tag).stdout, "value")
        equal(nbd.content(node, tag)[:3], b"new")
        equal(nbd.content(node, f"{tag}@first")[:3], b"old")


class FileAttributes(Variant):
    """The content of the fixture `extents-2`, and a bucket's file defaults."""

    def write(self, node, tag):
        populate_extents(node)
        node.run("file-defaults", "set", "safe", "--uid", "1234", "--gid", "567")
        return node.json("file-defaults", "list")

    def verify(self, node, tag):
        check_extents(node)
        includes(node.json("file-defaults", "list"), self.receipts[tag])


class SmbPasswords(Variant):
    """A share and a password that work, and a share and a password that were removed."""

    native_only = True

    def write(self, node, tag):
        logins = []
        for name in (tag, f"{tag}-old"):
            node.run("bucket", "create", name)
            node.run("smb", "add", name, "--read-only")
            logins.append(smb.user(node, name))
        self.s3(node).put_object(Bucket=tag, Key="file", Body=tag)
        node.run("smb", "remove", f"{tag}-old")
        node.run("smb", "password", f"{tag}-old", "--remove")
        return logins

    def verify(self, node, tag):
        valid, removed = self.receipts[tag]
        share = smb.Smb(node, valid, tag)
        wait_for(lambda: share.status() == "OK", otherwise="the share is not served")
        equal(share.get("file"), tag.encode())
        equal(share.put("other", b""), "ACCESS_DENIED")
        equal(smb.Smb(node, removed, tag).status(), "LOGON_FAILURE")
        equal(smb.Smb(node, valid, f"{tag}-old").status(), "BAD_NETWORK_NAME")


class NfsLockClients(Variant):
    """A client that held a lock, and must be told to reclaim it."""

    @contextlib.contextmanager
    def client(self):
        with patch.object(nlm, "unique_address", lambda: "127.0.0.2"), nlm.Client("127.0.0.1") as client:
            try:
                yield client
            finally:
                client.shutdown()

    def write(self, node, tag):
        node.run("bucket", "create", tag)
        node.run("export", "add", tag, "--allow", "127.0.0.0/8")
        nfs = Nfs(node)
        file = nfs.create(nfs.mount(f"/{tag}"), "file", mode=0o644)
        with self.client() as client:
            equal(client.status(nlm.LOCK, file), nlm.GRANTED)

    def verify(self, node, tag):
        with self.client() as client:
            equal(client.received()[:2], (nlm.NSM, nlm.NOTIFY))


class TypedSql(Variant):
    """A rewound database with a history budget. Its stored schema calls Stead's own SQL functions."""

    def write(self, node, tag):
        node.run("db", "create", tag)
        node.run("db", "set", tag, "--history-size", "123MiB")
        columns = "id serial primary key, price numeric(10, 2) check (price * 3 <> 0.3), day date, at timestamptz default now()"
        sql(node, tag, f"create table t ({columns})")
        sql(node, tag, "create index by_price on t (price)")
        sql(node, tag, "create view due as select id, price * 3 as total, day + 1 as day from t")
        sql(node, tag, "insert into t (price, day) values (1.105, '2024-02-28'), (2, '2024-03-01')")
        sql(node, tag, "delete from t where id = 2")
        before = now()
        sql(node, tag, "delete from t")
        node.run("db", "rewind", tag, "--at", before)
        return [sql(node, tag, "select * from due"), definitions(node, tag)]

    def verify(self, node, tag):
        includes([sql(node, tag, "select * from due"), definitions(node, tag)], self.receipts[tag])
        equal(sql(node, tag, "insert into t (price) values (5) returning id"), [[3]])
        contains(node.run("db", "sql", tag, "insert into t (price) values (0.1)", check=False).stderr, "CHECK")
        equal(sql(node, tag, "pragma integrity_check"), [["ok"]])


class RedisValues(Variant):
    """A bitmap, a HyperLogLog, a position, a function, a size limit and a payload of DUMP."""

    def write(self, node, tag):
        with resp.library(node, socket_timeout=PATIENCE) as client:
            client.config_set("maxmemory", 50_000_000)
            client.config_set("maxmemory-policy", "allkeys-lru")
            client.setbit("bitmap", 100, 1)
            client.pfadd("visitors", "ana", "ben", "cat")
            client.geoadd("places", (13.4, 52.5, "Berlin"))
            client.function_load("#!lua name=sample\nredis.register_function('answer', function() return 42 end)")
            return client.dump("visitors")

    def verify(self, node, tag):
        with resp.library(node, socket_timeout=PATIENCE) as client:
            includes(client.config_get("maxmemory*"), {"maxmemory": "50000000", "maxmemory-policy": "allkeys-lru"})
            equal(client.bitpos("bitmap", 1), 100)
            client.restore("copy", 0, self.receipts[tag])
            for key in ("visitors", "copy"):
                client.pfadd(key, "ana", "dan")
                equal(client.pfcount(key), 4)
            equal(client.geosearch("places", longitude=13.4, latitude=52.5, radius=10), [b"Berlin"])
            equal(client.fcall("answer", 0), 42)


class SpecialSamples(Variant):
    """A number, a NaN and a staleness marker, one second apart."""

    def client(self, node, tag):
        url = node.ready["endpoints"]["timeseries"]
        headers = {"authorization": basic(node.ready)}
        return prometheus.Client(f"{url}/prometheus/{tag}", f"{url}/api/v1/prom/write?db={tag}", headers)

    def write(self, node, tag):
        node.run("db", "create", tag)
        first = int(time.time()) - 10
        samples = list(enumerate([1.5, math.nan, prometheus.STALE], first))
        self.client(node, tag).write([({"__name__": tag}, samples)])
        return first

    def verify(self, node, tag):
        first = self.receipts[tag]
        _, body = self.client(node, tag).call("query_range", query=tag, start=first, end=first + 3, step=1)
        equal(body["data"]["result"][0]["values"], [[first, "1.5"], [first + 1, "NaN"]])


class TypedLinks(Variant):
    """An object and a document that link to a renamed object with a twin, and a migration that fills a field."""

    def write(self, node, tag):
        schema = "type Row struct { name optional String  parent optional &Row }"
        add_schema(node, tag, schema)
        node.run("bucket", "create", tag)
        node.run("bucket", "set", tag, "--schema", f"{tag}:Row")
        node.run("db", "create", tag)
        node.run("schema", "bind", f"{tag}:Row", "--collection", f"{tag}/rows")
        child = {"parent": put(self.s3(node), f"{tag}/parent", {"name": "Twin"})}
        put(self.s3(node), f"{tag}/child", child)
        sql(node, tag, f"insert into stead_docs_rows values ('child', '{json.dumps(child)}')")
        put(self.s3(node), f"{tag}/twin", {"name": "Twin"})
        node.run("mv", f"{tag}/parent", f"{tag}/renamed")
        self.s3(node).delete_object(Bucket=tag, Key="twin")
        put(self.s3(node), f"{tag}/twin", {"name": "Twin"})
        steps = self.file("steps.yaml", "- fill: {type: Row, field: name, value: unknown}")
        add_schema(node, tag, schema.replace("optional String", "String"), "--migration", steps)

    def verify(self, node, tag):
        sources = {link["path"] for link in node.json("links", f"{tag}/renamed")["incoming"]}
        equal(sources, {f"{tag}/child", f"doc:{tag}/rows/child"})
        equal(node.json("links", f"{tag}/twin")["incoming"], [])
        equal(node.json("schema", "read", f"{tag}/child")["value"]["name"], "unknown")


class Embeddings(Variant):
    """An external model and its vectors. Its server is gone, so the node cannot compute them again."""

    def write(self, node, tag):
        with mock_models(lambda model, text: [1.0, 0.0]) as server:
            node.run("model", "add", tag, "--endpoint", server.url, "--purpose", "embedding", "--remote-model", "remote")
            indexed(node, tag, {"pet.txt": "our dog"}, "--model", tag, "--encrypted")
        return definitions(node, tag)

    def verify(self, node, tag):
        includes(definitions(node, tag), self.receipts[tag])
        equal(settle(node)[tag]["embedded"], 1)
        equal(found(node, "dog"), [f"{tag}/pet.txt"])


class GroupShares(Variant):
    """A folder that a group may write to, with a link that needs a password."""

    def write(self, node, tag):
        node.run("bucket", "create", tag)
        self.s3(node).put_object(Bucket=tag, Key="folder/file", Body=tag)
        node.run("group", "create", tag)
        node.run("user", "create", tag, "--group", tag)
        node.run("share", "add", f"{tag}/folder", "--group", tag, "--write")
        link = piped(node, "a long password", "share", "link", f"{tag}/folder", "--password-stdin", "--json")
        return urlsplit(json.loads(link.stdout)["url"]).path

    def verify(self, node, tag):
        equal(node.json("access", "check", tag, "s3:PutObject", f"{tag}/folder/new")["allowed"], True)
        url = node.ready["endpoints"]["api"] + self.receipts[tag]
        equal(fetch(url).status, 401)
        unlocked = fetch(url, "POST", urlencode({"password": "a long password"}))
        cookie = unlocked.getheader("set-cookie").split(";")[0]
        equal(fetch(f"{url}/file", headers={"cookie": cookie}).read(), tag.encode())


class DisabledUsers(Variant):
    """A user whom a directory suspended, and an offboarded one."""

    def write(self, node, tag):
        server = directories.OpenLdap(self.directory)
        with server.running():
            add_openldap(node, server)
            for name in ("ana", "ben"):
                sign_in(node, name, directories.PASSWORD)
            server.replace("uid=ana", "shadowExpire", 1)
            equal(sync(node), {"ana": "suspended"})
        node.run("user", "create", tag)
        node.run("user", "offboard", tag)

    def verify(self, node, tag):
        equal(disabled(node), {"ana", tag})
        # Disabling a disabled user is audited only if it replaces a suspension.
        node.run("user", "set", "ana", "--disable")
        contains([(entry["action"], entry["target"]) for entry in audit(node)], ("user.disabled", "ana"))


class RefreshCounters(Variant):
    """Two OIDC sign-ins that were each refreshed once. Only the files in `counters` record that."""

    callback = "https://wiki.example.org/callback"

    def token(self, node, tag, **form):
        return json.load(fetch(node.ready["endpoints"]["web"] + "/oidc/token", "POST", urlencode({"client_id": tag, **form})))

    def refresh(self, node, tag, token):
        return self.token(node, tag, grant_type="refresh_token", refresh_token=token)

    def authorize(self, node, tag, session):
        """Returns the first refresh token of a new sign-in."""
        verifier = "v" * 43
        query = {
            "client_id": tag,
            "response_type": "code",
            "scope": "openid offline_access",
            "redirect_uri": self.callback,
            "code_challenge": base64.urlsafe_b64encode(hashlib.sha256(verifier.encode()).digest()).rstrip(b"="),
            "code_challenge_method": "S256",
        }
        page = fetch(f"{node.ready['endpoints']['web']}/oidc/authorize?{urlencode(query)}").getheader("location")
        redirect = ok(node, session, "POST", "oidc/authorizations", {"request": page.rsplit("=", 1)[1]})["url"]
        [code] = parse_qs(urlsplit(redirect).query)["code"]
        form = {"grant_type": "authorization_code", "code": code, "code_verifier": verifier, "redirect_uri": self.callback}
        return self.token(node, tag, **form)["refresh_token"]

    def write(self, node, tag):
        node.run("oidc", "add", tag, "--public", "--redirect-uri", self.callback)
        session = person(node, tag)
        used = self.authorize(node, tag, session)
        contains(self.refresh(node, tag, used), "access_token")
        unused = self.refresh(node, tag, self.authorize(node, tag, session))["refresh_token"]
        return used, unused

    def verify(self, node, tag):
        used, unused = self.receipts[tag]
        contains(self.refresh(node, tag, unused), "access_token")
        includes(self.refresh(node, tag, used), {"error": "invalid_grant"})


class Speakers(Variant):
    def write(self, node, tag):
        for name in (tag, f"{tag}-old"):
            node.run("speaker", "share", name, "--node", "n1", "--file", self.directory / name)
        node.run("speaker", "volume", tag, "40")
        node.run("speaker", "unshare", f"{tag}-old")

    def verify(self, node, tag):
        includes(node.json("speaker", "list"), [{"name": tag, "volume": 40}])


class Installers(Variant):
    """An installer image, and a listed, a removed and an installed machine. The installation uses mock disks."""

    def write(self, node, tag):
        image = {name: blob(name) for name in netboot.IMAGE}
        equal(netboot.upload(node, image), "")
        node.run("netboot", "image", "--remove")
        equal(netboot.upload(node, image), "")
        node.run("netboot", "add", "removed", "--mac", netboot.OTHER_MAC)
        node.run("netboot", "remove", "removed")
        node.run("netboot", "add", "listed", "--mac", netboot.OTHER_MAC)
        node.run("netboot", "add", "installed", "--mac", netboot.MAC, "--enable", "webdav")
        # The installer shares the node's private network, and finds its MAC address on this interface.
        lab.ip("link", "add", "eth0", "type", "veth", "peer", "name", "eth1")
        host = SimpleNamespace(prefix=[], inside=lambda _, *arguments: lab.ip(*arguments))
        # A node on loopback does not list its address for installers.
        server = f"{node.status()['node']}@{urlsplit(node.ready['endpoints']['netboot']).netloc}"
        member = SimpleNamespace(json=lambda *_: {"server": server})
        machine = netboot.Machine(host, self.directory, member)
        with machine.installer():
            node.run("approve", machine.code(), "--disk", "BLANK1", "--encrypt", "none", "--no-wait")
            wait_for((self.directory / "rebooted").exists)

    def verify(self, node, tag):
        expected = [{"name": "installed", "state": "installed"}, {"name": "listed", "mac": netboot.OTHER_MAC}]
        includes(node.json("netboot", "list")["machines"], expected)
        url = f"{node.ready['endpoints']['netboot']}/boot/{netboot.OTHER_MAC.replace(':', '')}"
        for name in netboot.IMAGE:
            equal(fetch(f"{url}/{name}").read(), blob(name))


class MirrorTrees(Variant):
    """A synced tree with its manifest, and a fleet with options. The upstream is gone."""

    native_only = True

    def write(self, node, tag):
        with Upstream(self.directory) as upstream:
            project = f"[project.demo]\nupstream = '{upstream.rsync_url}'\nschedule = 'manual'\nupstream_slots = 1\n"
            mirrors.apply(node, project + "[alias.http]\n'pub/demo' = 'demo'\n[serve]\nrate_limit = '50 Mbit/s'\n")
            for names in (["one"], ["one", "two"]):
                layouts.images(upstream.root / "release", names)
                node.run("mirror", "sync", "demo", "--wait")

    def verify(self, node, tag):
        mirrors.wait_rotation(node, "demo", ["local"])
        equal(mirrors.fetch(f"{mirrors.endpoint(node)}/pub/demo/release/two.iso").text, "two")
        # Metalink takes its hashes from the manifest.
        metalink = mirrors.fetch(f"{mirrors.endpoint(node)}/metalink/demo/.pool/two.iso").text
        contains(metalink, hashlib.sha256(b"two").hexdigest())


class AppData(Variant):
    """A stopped app with options, a bucket mount, and the snapshots of an update and a rollback."""

    native_only = True

    def deploy(self, node, tag, version):
        service = {
            "image": f"{tag}:1",
            "command": ["sh", "-c", "sleep 1d"],
            "environment": {"VERSION": version},
            "group_add": ["1234"],
            "dns_search": ["example.org"],
            "networks": ["back"],
            # The node's busybox keeps executables out of the archive.
            "volumes": ["/bin/busybox:/bin/busybox:ro", "data:/data", "files:/files", "./seed:/seed:ro"],
        }
        volumes = {"data": {"x-stead": {"size": "16M"}}, "files": {"x-stead": {"bucket": tag}}}
        project = {"services": {"web": service}, "volumes": volumes, "networks": {"back": {"internal": True}}}
        self.file("compose.yaml", json.dumps(project))
        stead(node, "app", "install", self.directory, "--name", tag)

    def write(self, node, tag):
        links = [(f"bin/{name}", "busybox") for name in ("cat", "id", "sh", "sleep", "sync")]
        Registry(node).push(f"{tag}:1", [layer({}, links)])
        node.run("bucket", "create", tag)
        self.s3(node).put_object(Bucket=tag, Key="file", Body="object\n")
        self.file("seed", "seed\n")
        for version in ("first", "second"):
            self.deploy(node, tag, version)
            shell(node, tag, "web", "echo $VERSION > /data/file")
        stead(node, "app", "rollback", tag, "--with-data")
        stead(node, "app", "stop", tag)
        return node.json("app", "show", tag)["snapshots"]

    def verify(self, node, tag):
        includes(node.json("app", "show", tag), {"phase": "stopped", "snapshots": self.receipts[tag]})
        stead(node, "app", "start", tag)
        equal(shell(node, tag, "web", "cat /data/file /files/file /seed").stdout.split(), ["first", "object", "seed"])
        contains(shell(node, tag, "web", "id -G").stdout, "1234")
        contains(shell(node, tag, "web", "cat /etc/resolv.conf").stdout, "example.org")
        stead(node, "app", "stop", tag)


class CatalogueApps(Variant):
    """An installation from a template. Its image has no program, so it never serves."""

    native_only = True

    def write(self, node, tag):
        Registry(node).push(f"{tag}:1", [layer({"file": b""})])
        options = ["--host", "status.test", "--set", f"IMAGE={tag}:1", "--set", "SIGN_IN=off", "--set", "TZ=UTC"]
        stead(node, "app", "install", "uptime-kuma", "--name", tag, "--detach", *options)
        stead(node, "app", "down", tag)

    def verify(self, node, tag):
        # The image and the host come from the record of the first installation.
        stead(node, "app", "install", "uptime-kuma", "--name", tag, "--detach")
        contains(node.json("app", "show", tag)["endpoints"], "status.test")
        stead(node, "app", "down", tag)


class Gangs(Variant):
    def write(self, node, tag):
        Registry(node).push(f"{tag}:1", [layer({"file": b""})])
        stead(node, "job", "run", "--name", tag, "--gang", "--count", "2", "--retries", "0", f"{tag}:1", "/missing", check=False)

    def verify(self, node, tag):
        includes(node.json("job", "show", tag), {"phase": "failed", "gang": {"attempt": 1, "max_attempts": 1}})


class DeletedMachines(Variant):
    """A stopped virtual machine with an ISO, in the trash."""

    native_only = True

    def write(self, node, tag):
        # Only the signature of ISO 9660, so the machine boots nothing.
        iso = self.file("boot.iso", (bytes(32768) + b"\x01CD001").ljust(1 << 20, b"\0"))
        stead(node, "vm", "create", tag, "--iso", iso, "--disk", "1M", "--memory", "32M")
        stead(node, "vm", "stop", tag)
        stead(node, "vm", "rm", tag, "--disk")

    def verify(self, node, tag):
        node.run("trash", "restore", f"vm/{tag}")
        # A restored machine is pending until the scheduler has planned it.
        wait_for(lambda: node.json("vm", "show", tag)["phase"] == "stopped", otherwise="the machine is not stopped")
        contains(nbd.content(node, f"vm-{tag}-ISO"), b"CD001")
        # This fails unless the stored hardware has a CD-ROM.
        node.run("vm", "eject", tag)


class PipelineTriggers(Variant):
    """A pipeline with options, a delivered tag and a scheduled run. The runs fail, because there is no repository."""

    def deliver(self, node, hook):
        return notify(node, hook, {"ref": "refs/tags/v1", "after": "1" * 40})

    def last_run(self, node, tag):
        return next(job.get("last_run") for job in node.json("schedule", "list")["jobs"] if tag in job["name"])

    def write(self, node, tag):
        add = ["ci", "add", tag, "--repo", self.directory / "missing.git", "--tags", "v*", "--branches", "release/*"]
        add += ["--pull-requests", "--fork-image", "tools:*", "--submodules", "--time-zone", "Europe/Berlin"]
        hook = node.json(*add, "--cron", "build=* * * * *")
        assert self.deliver(node, hook)
        wait_for(lambda: self.last_run(node, tag), 120)
        node.run(*add, "--cron", "build=30 2 1 7 *")
        return hook, node.json("ci", "pipelines"), self.last_run(node, tag)

    def verify(self, node, tag):
        hook, pipelines, last_run = self.receipts[tag]
        includes(node.json("ci", "pipelines"), pipelines)
        equal(self.last_run(node, tag), last_run)
        equal(self.deliver(node, hook), None)


class Upgrades(Variant):
    """A completed rollout, and its staged release, which any other executable must ignore.

    It follows the workloads, because their helper programs lack the variable that the staged script needs.
    """

    def write(self, node, tag):
        publisher = Publisher(self.directory)
        publisher.trust(node)
        build = shlex.quote(json.dumps(publisher.build | {"commit": tag}))
        script = f'#!/bin/sh\ncase " $* " in *" version "*) echo {build}; exit;; esac\nexec "$STEAD_BIN" "$@"\n'
        upgrade(node, publisher.package(deb=True, script=script), "--allow-downtime")
        node.wait_ready()
        return node.json("cluster", "upgrade", "--status")["upgrade"]

    def verify(self, node, tag):
        includes(node.json("cluster", "upgrade", "--status")["upgrade"], self.receipts[tag])


class RecentLog(Variant):
    def lines(self, node):
        return [(line["time"], line["text"]) for line in node.json("logs", "--level", "info", "--limit", "1000")["lines"]]

    def write(self, node, tag):
        return self.lines(node)[-1]

    def verify(self, node, tag):
        contains(self.lines(node), self.receipts[tag])
