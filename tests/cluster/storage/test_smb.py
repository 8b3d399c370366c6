"""SMB with Samba's client: access, revocation, locks, Previous Versions, supervision, discovery and failover."""

import contextlib
import json
import os
import random
import re
import shutil
import signal
import socket
import struct
import subprocess
import uuid
from datetime import datetime
from pathlib import Path

import pytest
from access import fetch
from accounts import PASSWORD, audit, call, ok, own_key, person, piped
from conftest import made
from lab import NET
from nodes import wait_for
from prerequisites import require_fuse, without_programs
from shares import keys, mounted
from smb import SETTINGS, Smb, descendants, is_running, port_of, user


def share(cluster):
    require_fuse()
    cluster.settings += SETTINGS
    first = cluster.found()
    first.s3().create_bucket(Bucket="box")
    first.run("smb", "add", "box")
    return first


@pytest.fixture
def node(cluster):
    return share(cluster)


def sessions(node):
    return sorted((one["user"], one["share"]) for one in node.json("smb", "sessions")["sessions"])


def set_policy(node, effect, action, resource, **more):
    statement = {"Effect": effect, "Principal": "*", "Action": action, "Resource": f"arn:aws:s3:::{resource}", **more}
    node.s3().put_bucket_policy(Bucket="box", Policy=json.dumps({"Version": "2012-10-17", "Statement": [statement]}))


def content(node, key):
    return node.s3().get_object(Bucket="box", Key=key)["Body"].read()


@pytest.mark.essential
def test_users_have_the_access_of_their_roles(node):
    alice, bob = Smb(node, user(node, "alice")), Smb(node, user(node, "bob@example.org", "reader"))
    data = random.Random(1).randbytes(3_000_000)
    assert alice.status("mkdir docs") == alice.put("docs/größe 1.bin", data) == "OK"
    assert bob.get("DOCS/größe 1.bin") == content(node, "docs/größe 1.bin") == data
    assert bob.put("new", b"x") == bob.put("docs/größe 1.bin", b"x") == bob.status("mkdir new") == "ACCESS_DENIED"
    bob.run('del "docs/größe 1.bin"')
    assert keys(node) == ["docs/", "docs/größe 1.bin"] and content(node, "docs/größe 1.bin") == data
    events = [item["line"] for item in ok(node, node.ready, "GET", "log?limit=1000")["items"]]
    assert {event["body"]["via"]["protocol"] for event in events if event["actor"] == "alice"} == {"smb"}


def test_users_change_each_others_files_and_s3_uploads(node):
    alice, bob = Smb(node, user(node, "alice")), Smb(node, user(node, "bob"))
    node.s3().put_object(Bucket="box", Key="uploads/report", Body=b"from s3")
    assert alice.get("uploads/report") == b"from s3"
    assert alice.put("uploads/report", b"edited") == alice.status("mkdir own") == alice.put("own/a", b"alice") == "OK"
    assert content(node, "uploads/report") == b"edited"
    assert bob.put("own/a", b"bob") == bob.put("own/b", b"new") == bob.status("rename uploads/report own/c") == "OK"
    assert [alice.get(f"own/{name}") for name in "abc"] == [b"bob", b"new", b"edited"]
    assert bob.status("deltree own") == "OK" and keys(node) == ["uploads/"]


def test_sign_in_needs_a_current_password_or_key(node):
    name, password = user(node, "alice")
    piped(node, PASSWORD, "user", "create", "carol", "--password-stdin", "--role", "writer")
    node.run("user", "create", "guest")
    no_role = "guest", node.json("smb", "password", "guest")["password"]
    logins = [("ALICE", password), (name, "wrong"), ("carol", PASSWORD), ("root", password), ("_guest", "x"), no_role]
    assert [Smb(node, login).status() for login in logins] == ["OK", *["LOGON_FAILURE"] * 4, "ACCESS_DENIED"]
    assert Smb(node, ("", ""), options=["-N"]).status() == "ACCESS_DENIED"
    assert Smb(node, (name, password), options=["-m", "NT1", "--option=client min protocol=NT1"]).run("ls").returncode

    # The hash has more than one block, and a character outside the BMP.
    chosen = "pässwörd 🔑 " + "x" * 60
    assert "only once" not in piped(node, chosen, "smb", "password", "alice", "--stdin").stdout
    assert [Smb(node, (name, text)).status() for text in (chosen, password)] == ["OK", "LOGON_FAILURE"]
    assert "10 to 127" in piped(node, "short", "smb", "password", "alice", "--stdin", check=False).stderr
    assert "does not exist" in node.run("smb", "password", "nobody", check=False).stderr
    assert [one["user"] for one in node.json("smb", "users")["users"]] == ["alice", "guest"]
    stored = b"".join(path.read_bytes() for path in Path(node.data, "log").rglob("*") if path.is_file())
    assert b"password_set" in stored and password.encode() not in stored and password not in node.log()

    reader = Smb(node, node.json("key", "create", "app", "--bucket", "box", "--read-only"))
    assert Smb(node, node.ready).put("file", b"root") == "OK"
    wait_for(lambda: reader.status() == "OK")
    assert reader.get("file") == b"root" and reader.put("file", b"x") == "ACCESS_DENIED"


def test_users_set_only_their_own_password(node):
    alice, bob = person(node, "alice", "--role", "writer"), person(node, "bob", "--role", "writer")
    password = ok(node, alice, "POST", "smb/passwords/alice")["password"]
    for caller in (bob, own_key(node, alice)):
        for method in ("POST", "DELETE"):
            assert call(node, caller, method, "smb/passwords/alice").status == 403
    assert Smb(node, ("alice", password)).status() == "OK"
    ok(node, alice, "DELETE", "smb/passwords/alice")
    assert Smb(node, ("alice", password)).status() == "LOGON_FAILURE"
    changes = [(entry["actor"], entry["action"]) for entry in audit(node) if entry["action"].startswith("smb")]
    assert changes == [("alice", "smb_password.removed"), ("alice", "smb_password.set")]
    assert "set the SMB password of user alice" in node.run("log", "--tenant", "system").stdout


def test_a_policy_applies_to_prefixes_addresses_and_encryption(node):
    login = user(node, "alice")
    alice = Smb(node, login)
    for key in ("open/file", "private/file"):
        node.s3().put_object(Bucket="box", Key=key, Body=b"text")
    set_policy(node, "Deny", ["s3:GetObject", "s3:PutObject"], "box/private/*")
    assert alice.get("open/file") == b"text"
    assert alice.status("get private/file -") == alice.put("private/new", b"x") == "ACCESS_DENIED"
    assert alice.status("rename private/file open/moved") != "OK"
    assert keys(node) == ["open/file", "private/file"]
    for network, expected in (("127.0.0.0/8", "ACCESS_DENIED"), ("192.0.2.0/24", "OK")):
        set_policy(node, "Deny", "s3:PutObject", "box/*", Condition={"IpAddress": {"aws:SourceIp": network}})
        assert alice.put("new", b"x") == expected
    set_policy(node, "Deny", "s3:PutObject", "box/*", Condition={"Bool": {"aws:SecureTransport": "false"}})
    assert alice.put("secure", b"x") == "ACCESS_DENIED"
    node.run("config", "set", "smb.require_encryption", "true")
    wait_for(lambda: alice.put("secure", b"x") == "OK")
    assert Smb(node, login, options=["-m", "SMB2_10"]).status() == "ACCESS_DENIED"
    node.run("config", "set", "smb.allow", '["192.0.2.0/24"]')
    wait_for(lambda: alice.status() != "OK")
    node.run("config", "set", "smb.allow", '["192.0.2.0/24", "127.0.0.0/8"]')
    wait_for(lambda: alice.status() == "OK")


def test_a_password_reset_ends_the_smb_password(node):
    resets = {
        "ana": lambda: node.run("user", "reset-password", "ana"),
        "ben": lambda: piped(node, PASSWORD, "user", "set", "ben", "--password-stdin"),
    }
    for name, reset in resets.items():
        old = Smb(node, user(node, name))
        assert old.status() == "OK"

        reset()
        wait_for(lambda old=old: old.status() == "LOGON_FAILURE")
        assert name not in node.run("smb", "users").stdout

        assert Smb(node, (name, node.json("smb", "password", name)["password"])).status() == "OK"


def test_a_client_encrypts_if_it_can(node):
    login = user(node, "alice")
    node.s3().put_object(Bucket="box", Key="file", Body=b"text")

    def encrypts(*options):
        done = Smb(node, login, options=["--debug-stdout", "-d", "5", *options]).run("get file /dev/null")
        assert done.returncode == 0, done
        return b"Encrypted SMB2 message" in done.stdout

    assert encrypts()
    assert not encrypts("-m", "SMB2_10")


def test_revocation_ends_open_sessions(node):
    node.s3().put_object(Bucket="box", Key="file", Body=b"text")
    node.s3().create_bucket(Bucket="other")
    node.run("smb", "add", "other")
    key = node.json("key", "create", "app", "--bucket", "box")
    revocations = {
        "disabled": lambda: node.run("user", "set", "disabled", "--disable"),
        "deleted": lambda: node.run("user", "delete", "deleted", "--yes"),
        "changed": lambda: node.run("smb", "password", "changed"),
        "removed": lambda: node.run("smb", "password", "removed", "--remove"),
        "reset": lambda: node.run("user", "reset-password", "reset"),
        "demoted": lambda: node.run("user", "set", "demoted", "--remove-role", "writer"),
        "app": lambda: node.run("key", "revoke", key["access_key"]),
        "denied": lambda: set_policy(node, "Deny", "s3:ListBucket", "box"),
        "unshared": lambda: node.run("smb", "remove", "box"),
    }
    with Smb(node, user(node, "stays"), "other").session() as stays:
        for name, revoke in revocations.items():
            node.s3().delete_bucket_policy(Bucket="box")
            client = Smb(node, key if name == "app" else user(node, name))
            with client.session() as run:
                assert "fnum" in run("open file") and (name, "box") in sessions(node)
                revoke()
                wait_for(lambda: sessions(node) == [("stays", "other")], 20, name)
                assert "blocks available" not in run("ls"), name
            assert client.status() != "OK", name
        assert "blocks available" in stays("ls")
        assert sum(" mount " in line for line in descendants(node).values() if line.startswith("/run")) == 1


def test_sign_in_works_after_the_system_replaces_its_user_files(node, tmp_path):
    names = ["passwd", "group", "nsswitch.conf"]
    for name in names:
        shutil.copy(f"/etc/{name}", tmp_path)
    node.stop()
    node.prefix = ["unshare", "--mount", "sh", "-c", 'mount --bind "$0" /etc && exec "$@"', tmp_path]
    node.start()
    alice = Smb(node, user(node, "alice"))
    wait_for(lambda: alice.status() == "OK")
    # useradd and package upgrades rename a new file over the old one.
    for name in names:
        os.rename(shutil.copy(tmp_path / name, tmp_path / "new"), tmp_path / name)
    assert alice.put("first", b"x") == "OK"
    assert Smb(node, user(node, "bob")).put("second", b"x") == "OK"


def test_an_open_file_excludes_another_user(node):
    alice, bob = Smb(node, user(node, "alice")), Smb(node, user(node, "bob"))
    assert alice.put("file", b"text") == "OK"
    with alice.session() as run:
        number = re.search(r"fnum (\d+)", run("open file"))[1]
        assert bob.status("rename file moved") == bob.status("del file") == "SHARING_VIOLATION"
        run(f"close {number}")
        assert bob.status("rename file moved") == "OK"


def test_an_acl_restricts_another_user_across_restarts(cluster):
    cluster.settings = '[smb]\nlisten = "127.0.0.1:445"\n'
    node = share(cluster)
    logins = user(node, "alice"), user(node, "bob")
    alice, bob = (Smb(node, login) for login in logins)
    assert alice.put("file", b"text") == "OK"
    command = ["smbcacls", "//127.0.0.1/box", "file", "-s", "/dev/null", "-U", "alice"]
    acl = "ACL:STEAD\\alice:ALLOWED/0/FULL,ACL:STEAD\\bob:ALLOWED/0/READ"
    subprocess.run([*command, "--set", acl], env=alice.environment, check=True)
    for _ in range(2):
        assert bob.put("file", b"x") == "ACCESS_DENIED" and bob.get("file") == b"text"
        assert alice.put("file", b"text") == "OK"
        shown = subprocess.check_output(command, env=alice.environment, text=True)
        assert "OWNER:STEAD\\alice" in shown and "ACL:STEAD\\bob:ALLOWED/0x0/READ" in shown
        node.stop()
        node.start()
        wait_for(lambda: alice.status() == "OK")


def test_snapshots_are_previous_versions(node):
    alice = Smb(node, user(node, "alice"))
    assert alice.status("mkdir docs") == alice.put("docs/file", b"first") == "OK"
    node.run("snapshot", "create", "box", "before-import")

    def versions():
        return sorted(set(re.findall(r"^@GMT-\S+", alice.run("allinfo docs/file").stdout.decode(), re.MULTILINE)))

    assert alice.put("docs/file", b"second") == "OK"
    node.run("snapshot", "schedule", "box", "--every", "1s", "--keep", "100")
    wait_for(lambda: len(versions()) >= 2)
    oldest, *_, newest = versions()
    assert alice.put("docs/file", b"third") == "OK"
    assert [alice.get(f"{version}/docs/file") for version in (oldest, newest)] == [b"first", b"second"]
    assert alice.put(f"{oldest}/docs/file", b"x") != "OK" and alice.get("docs/file") == b"third"


def test_a_previous_version_is_the_first_snapshot_of_its_second(node):
    alice, first_of_second = Smb(node, user(node, "alice")), {}

    def snapshot_shares_a_second():
        name = uuid.uuid4().hex
        node.s3().put_object(Bucket="box", Key="file", Body=name.encode())
        created = datetime.fromisoformat(node.json("snapshot", "create", "box", name)["created"])
        return first_of_second.setdefault(f"@GMT-{created:%Y.%m.%d-%H.%M.%S}", name) != name

    assert any(snapshot_shares_a_second() for _ in range(100))
    # Samba lists the snapshots for this command.
    assert alice.status("allinfo file") == "OK"
    assert {version: alice.get(f"{version}/file").decode() for version in first_of_second} == first_of_second


def test_previous_versions_list_past_a_private_folder(node):
    alice = Smb(node, user(node, "alice"))
    with mounted(node) as box:
        subprocess.run("mkdir -m 755 top top/open; mkdir -m 700 top/mine; touch top/a top/z", shell=True, cwd=box, check=True)
    node.run("snapshot", "create", "box", "first")
    version = re.search(r"^@GMT-\S+", alice.run("allinfo top/a").stdout.decode(), re.MULTILINE)[0]
    assert re.findall(r"^  (\w+) ", alice.run(f"ls {version}/top/*").stdout.decode(), re.MULTILINE) == ["a", "open", "z"]


def test_draining_the_server_moves_it(cluster):
    cluster.settings += SETTINGS
    first = cluster.of(3).nodes[0]
    first.s3().create_bucket(Bucket="box")
    first.run("smb", "add", "box")

    def serving():
        return [one for one in cluster.nodes if any("smbd" in command for command in descendants(one).values())]

    (server,) = wait_for(serving)
    first.run("node", "drain", server.status()["node"], "--no-wait")
    wait_for(lambda: len(now := serving()) == 1 and now != [server])


def test_share_options_and_names(node):
    login = user(node, "alice")
    node.s3().create_bucket(Bucket="homes")
    refused = ["a]\nroot preexec = id", "a%u", "IPC$", "Glo bal", "B O X", "", " a", "a/b", "x" * 64]
    for options in [[], *(["--name", name] for name in refused), ["--name", "a", "--max-size", "1G"]]:
        assert node.run("smb", "add", "homes", *options, check=False).returncode, options
    assert node.run("smb", "add", "missing", check=False).returncode and node.run("smb", "remove", "homes", check=False).returncode
    assert [one["name"] for one in node.json("smb", "list")["shares"]] == ["box"]

    node.run("smb", "add", "homes", "--name", "Sauvegardes d été", "--time-machine", "--max-size", "64MiB")
    listing = Smb(node, login, "sauvegardes d été").run("ls").stdout.decode()
    blocks, size = map(int, re.search(r"(\d+) blocks of size (\d+)", listing).groups())
    assert blocks * size == 64 << 20
    client = Smb(node, login)
    listed = subprocess.check_output(["smbclient", "-gL", *client.arguments], env=client.environment, text=True)
    assert re.findall(r"^Disk\|(.*)\|", listed, re.MULTILINE) == ["box", "Sauvegardes d été"]
    assert client.put("file", b"text") == "OK"
    node.run("smb", "add", "box", "--read-only", "--case-sensitive")
    assert client.put("file", b"x") == "ACCESS_DENIED" and client.get("file") == b"text"
    assert client.status("get FILE -") == "OBJECT_NAME_NOT_FOUND"
    assert "shared bucket box over SMB" in node.run("history", "bucket/box").stdout


def test_definitions_and_backups_carry_shares(node, cluster, tmp_path):
    node.s3().create_bucket(Bucket="mac")
    node.run("smb", "add", "mac", "--name", "Backups", "--time-machine", "--max-size", "2TB")
    text, shares = node.run("dump").stdout, node.json("smb", "list")["shares"]
    cluster.nodes.append(other := cluster.new().start())
    piped(other, text, "apply", "-")
    assert other.run("dump").stdout == text
    wait_for(lambda: Smb(other, other.ready, "Backups").status() == "OK")

    node.run("backup", "create", str(tmp_path / "backup"))
    restore = ["backup", "restore", str(tmp_path / "backup"), "--only", "bucket/mac", "--as"]
    done = node.run(*restore, "copy")
    assert "was not restored" in done.stdout + done.stderr and node.json("smb", "list")["shares"] == shares
    node.run("smb", "remove", "mac")
    node.run(*restore, "again")
    assert [one["bucket"] for one in node.json("smb", "list")["shares"]] == ["box"]
    node.s3().delete_bucket(Bucket="mac")
    node.run(*restore[:-1])
    assert [(one["name"], one["bucket"]) for one in node.json("smb", "list")["shares"]] == [("Backups", "mac"), ("box", "box")]


def test_missing_samba_is_named(cluster):
    node = cluster.new()
    node.prefix = without_programs("smbd")
    cluster.nodes.append(node.start("--enable", "smb"))
    node.s3().create_bucket(Bucket="box")
    assert "apt install samba samba-vfs-modules" in node.run("smb", "add", "box").stderr
    wait_for(lambda: "apt install samba" in node.run("doctor", check=False).stdout)
    assert not descendants(node)


def test_processes_restart_and_end_with_the_module_and_the_node(node):
    login = user(node, "alice")
    alice, passwd = Smb(node, login), Path("/etc/passwd").read_text()
    assert alice.put("file", b"text") == "OK" and ":100000:" not in passwd

    def first(prefix):
        return next(pid for pid, line in descendants(node).items() if line.startswith(prefix))

    for victim in ("/run/stead/program --data", "smbd"):
        with alice.session() as run:
            os.kill(first(victim), signal.SIGKILL)
            wait_for(lambda: "blocks available" not in run("ls"))
        wait_for(lambda victim=victim: alice.put(victim.split("/")[-1], b"x") == "OK")
    assert keys(node) == ["file", "program --data", "smbd"]
    assert "stead_smb_failures_total 1" in fetch(node.ready["endpoints"]["api"] + "/metrics").read().decode()

    for end in (node.kill, node.stop, lambda: node.run("config", "set", "modules.enable", "[]")):
        with Smb(node, login).session():
            processes = descendants(node)
            end()
            wait_for(lambda processes=processes: not any(map(is_running, processes)), 20, "a process is left")
        if node.process.poll() is not None:
            Path(node.data, "stead.toml").unlink(missing_ok=True)
            node.start().run("module", "enable", "smb")
            node.ready["endpoints"] = wait_for(lambda: "smb" in (now := node.status()["endpoints"]) and now)
            wait_for(lambda: Smb(node, login).status() == "OK")
            assert Smb(node, login).get("file") == b"text"


def test_a_clean_stop_keeps_the_writes_of_an_open_file(node):
    login, data = user(node, "alice"), random.Random(2).randbytes(20 << 20)
    client = Smb(node, login)
    command = ["smbclient", *client.arguments, "-c", "put - file"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, env=client.environment) as process:
        try:
            process.stdin.write(data)
            size = wait_for(lambda: re.search(r"file +A +([1-9]\d*)", client.run("ls file").stdout.decode()))[1]
            assert node.stop() == 0
        finally:
            process.kill()
    assert len(content(node.start(), "file")) >= int(size)


@pytest.mark.parametrize("address", ["127.0.0.2", "[::1]"])
def test_samba_listens_only_on_its_address(cluster, address):
    cluster.settings = f'[smb]\nlisten = "{address}:0"\n'
    node = share(cluster)
    assert [Smb(node, node.ready, host=host).status() for host in (None, "127.0.0.1")] == ["OK", "CONNECTION_REFUSED"]


def test_the_allow_list_takes_long_ipv6_prefixes(cluster):
    cluster.settings = '[smb]\nlisten = "[::1]:0"\n'
    node = share(cluster)
    for network, is_allowed in (("::2/127", False), ("::/127", True), ("2001:db8::1/128", False), ("::1", True)):
        node.run("config", "set", "smb.allow", json.dumps([network]))
        # This returns after the node has applied the setting.
        node.run("smb", "add", "box")
        assert (Smb(node, node.ready).status() == "OK") == is_allowed, network


def serving(cluster):
    return [node for node in cluster.running() if node.json("smb", "list")["serving"]]


def test_one_node_serves_and_a_setting_moves_it(cluster):
    server = share(cluster)
    login, other = user(server, "alice"), cluster.add("--name", "chosen")
    wait_for(lambda: "serves SMB" in other.json("smb", "list")["status"])
    assert serving(cluster) == [server] and Smb(server, login).put("file", b"text") == "OK"
    assert Smb(other, login).status() == "CONNECTION_REFUSED"
    with Smb(server, login).session():
        assert sessions(other) == [("alice", "box")]
    server.run("config", "set", "smb.node", "chosen")
    wait_for(lambda: serving(cluster) == [other])
    assert Smb(other, login).get("file") == b"text"


def test_the_server_moves_under_a_lease(hosts):
    first = share(hosts)
    login = user(first, "alice")
    for name in ("second", "third"):
        hosts.add("--name", name)
    hosts.settle()
    first.wait_can_lose(1)
    assert Smb(first, login).put("before", b"one") == "OK"
    (role,) = (role for role in first.status()["roles"] if role["name"] == "SMB")
    assert sorted(role["standby"]) == ["second", "third"]

    # The old server keeps running, so it must stop by itself before the next one starts.
    first.host.cut()
    others = hosts.nodes[1:]
    (successor,) = wait_for(lambda: [node for node in others if node.json("smb", "list")["serving"]])
    assert not first.json("smb", "list")["serving"]
    assert Smb(successor, login).get("before") == b"one"

    first.host.heal()
    hosts.settle()
    wait_for(lambda: "serves SMB" in first.json("smb", "list")["status"] and not first.json("smb", "list")["next"])
    assert serving(hosts) == [successor]

    # A setting prefers a node, but does not tie the server to it.
    preferred = next(node for node in others if node is not successor)
    first.run("config", "set", "smb.node", preferred.status()["node"])
    wait_for(lambda: serving(hosts) == [preferred])
    preferred.kill()
    (successor,) = wait_for(lambda: serving(hosts))
    assert Smb(successor, login).put("after", b"two") == "OK"


def test_can_lose_names_a_server_that_cannot_move(cluster):
    server = share(cluster)
    cluster.settings = ""
    cluster.of(3)
    server.wait_can_lose(1)
    losses = server.json("cluster", "can-lose")["losses"]
    stopped = {loss["ids"][0]: [role["name"] for role in loss["stops"]] for loss in losses if loss["stops"]}
    assert stopped == {server.status()["node"]: ["SMB"]}
    assert "available, except SMB" in server.run("cluster", "can-lose").stdout


def test_a_node_whose_port_is_taken_is_no_standby(cluster):
    server = share(cluster)
    other = cluster.add("--name", "other")

    def standby():
        return [role["standby"] for role in server.status()["roles"] if role["name"] == "SMB"]

    wait_for(lambda: standby() == [["other"]])
    with socket.create_server(("127.0.0.1", port_of(other))):
        wait_for(lambda: standby() == [[]])
        assert "other: SMB cannot use" in server.run("cluster", "status").stdout
    wait_for(lambda: standby() == [["other"]])


@pytest.fixture
def floating(lab):
    for cluster in made(lab):
        cluster.settings = f'[floating-ip]\naddress = "{NET}.100"\n[smb]\nname = "nas"\n'
        for _ in range(3):
            cluster.add("--enable", "floating-ip,smb")
        cluster.settle()
        yield cluster


def query_mdns(service):
    """The responses to a one-shot query on the lab's bridge."""
    name = b"".join(bytes([len(label)]) + label for label in f"{service}._tcp.local.".encode().split(b"."))
    with socket.socket(type=socket.SOCK_DGRAM) as sock:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        sock.bind(("224.0.0.251", 5353))
        own = socket.inet_aton(f"{NET}.254")
        sock.setsockopt(socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, socket.inet_aton("224.0.0.251") + own)
        sock.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_IF, own)
        sock.sendto(struct.pack(">6H", 0, 0, 1, 0, 0, 0) + name + struct.pack(">2H", 12, 1), ("224.0.0.251", 5353))
        sock.settimeout(1)
        try:
            while not ((packet := sock.recv(9000))[2] & 0x80 and service.encode() in packet):
                pass
        except TimeoutError:
            return b""
        return packet


def probe_ws_discovery():
    """The address that answers a probe for devices on the lab's bridge."""
    schemas = "http://schemas.xmlsoap.org/ws"
    probe = f"""<s:Envelope xmlns:s="http://www.w3.org/2003/05/soap-envelope" xmlns:a="{schemas}/2004/08/addressing"
        xmlns:d="{schemas}/2005/04/discovery" xmlns:wsdp="{schemas}/2006/02/devprof"><s:Header>
        <a:Action>{schemas}/2005/04/discovery/Probe</a:Action><a:MessageID>{uuid.uuid4().urn}</a:MessageID>
        </s:Header><s:Body><d:Probe><d:Types>wsdp:Device</d:Types></d:Probe></s:Body></s:Envelope>"""
    with socket.socket(type=socket.SOCK_DGRAM) as sock, contextlib.suppress(TimeoutError):
        sock.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_IF, socket.inet_aton(f"{NET}.254"))
        sock.sendto(probe.encode(), ("239.255.255.250", 3702))
        sock.settimeout(1)
        reply, (address, _) = sock.recvfrom(9000)
        return b"ProbeMatch" in reply and address


def test_a_server_on_all_addresses_is_announced(hosts):
    hosts.settings = '[smb]\nlisten = "0.0.0.0:445"\n'
    node, address = share(hosts), f"{NET}.1"
    assert Smb(node, node.ready, host=address).status() == "OK"
    wait_for(lambda: socket.inet_aton(address) in query_mdns("_smb"), 20)
    assert wait_for(probe_ws_discovery) == address
    local = Smb(node, node.ready, host="::1")
    assert subprocess.run([*node.prefix, "smbclient", *local.arguments, "-c", "ls"], env=local.environment, check=False).returncode
    node.run("config", "set", "smb.discovery", "false")
    wait_for(lambda: not query_mdns("_smb") and not probe_ws_discovery())


def test_the_floating_address_fails_over_and_is_announced(floating):
    first, address = floating.nodes[0], f"{NET}.100"
    first.s3().create_bucket(Bucket="box")
    first.run("smb", "add", "box", "--name", "Mac", "--time-machine")
    alice = Smb(first, user(first, "alice"), "Mac", address)
    (server,) = wait_for(lambda: serving(floating))
    wait_for(lambda: alice.put("before", b"one") == "OK")
    wait_for(lambda: socket.inet_aton(address) in query_mdns("_smb"), 20)
    assert b"dk0=adVN=Mac,adVF=0x82" in wait_for(lambda: query_mdns("_adisk"))
    assert wait_for(probe_ws_discovery) == address

    # The old server keeps running, so it must stop by itself.
    server.host.cut()
    wait_for(lambda: serving(floating) not in ([], [server]), 90)
    (successor,) = serving(floating)
    wait_for(lambda: alice.put("after", b"two") == "OK")
    server.host.heal()
    floating.settle()
    successor.kill()
    wait_for(lambda: serving(floating), 90)
    wait_for(lambda: alice.status() == "OK")
    assert [alice.get(name) for name in ("before", "after")] == [b"one", b"two"]
    wait_for(lambda: socket.inet_aton(address) in query_mdns("_smb"), 20)


def test_the_floating_address_goes_to_a_node_that_can_serve(hosts):
    require_fuse()
    address = "10.88.0.100"
    first = hosts.found("--enable", "floating-ip")
    others = [hosts.add("--enable", "smb") for _ in range(2)]
    hosts.settle()

    # The address is in another network than the cluster's traffic, so a node can lose only its link.
    def connect(node):
        script = f"ip link add lan type veth peer name switch; ip address add 10.88.0.{node.number}/24 dev lan"
        node.host.inside("sh", "-ec", f"{script}; ip link set lan up; ip link set switch up")

    def holders():
        return [node for node in hosts.nodes if address in subprocess.check_output([*node.prefix, "ip", "address"], text=True)]

    connect(first)
    first.run("config", "set", "floating-ip.address", address)
    wait_for(lambda: holders() == [first])

    for node in others:
        connect(node)
    first.s3().create_bucket(Bucket="box")
    others[0].run("smb", "add", "box")
    (server,) = wait_for(lambda: [node for node in others if node.json("smb", "list")["serving"]])
    assert holders() == [server]

    server.host.inside("ip", "link", "set", "switch", "down")
    others.remove(server)
    wait_for(lambda: holders() == others and others[0].json("smb", "list")["serving"])
