"""Offboarding ends the access that a user has set up, and leaves data and other people's work alone."""

import json
import os
import pty
import subprocess

import pytest
from accounts import PASSWORD, call, command, ok, own_key, person, s3, try_sign_in
from browser import run_flow
from nodes import BINARY, PATIENCE
from servers import free_port
from shares import Nfs, NfsError
from storage import refused


@pytest.fixture
def hook():
    """A loopback address for webhooks. The tests check their definitions, so nothing listens there."""
    return f"http://127.0.0.1:{free_port()}/hook"


def remote(node, key, *words):
    env = {"STEAD_ACCESS_KEY": key["access_key"], "STEAD_SECRET_KEY": key["secret_key"]}
    return command("--server", node.ready["endpoints"]["api"], *words, **env).stdout


def states(report):
    """The sorted KIND/NAME of the items in each state."""
    found = {}
    for item in sorted(report["items"], key=lambda item: (item["kind"], item["name"])):
        found.setdefault(item["state"], []).append(f"{item['kind']}/{item['name']}")
    return found


def offboard(node, *words):
    return states(node.json("user", "offboard", *words))


def works(node, key):
    return call(node, key, "GET", "buckets").status == 200


def notify(client, *ids):
    topic = {"TopicArn": "arn:stead:webhook:::hook", "Events": ["s3:ObjectCreated:*"]}
    topics = [{**topic, "Id": id, "Filter": {"Key": {"FilterRules": [{"Name": "prefix", "Value": id}]}}} for id in ids]
    client.put_bucket_notification_configuration(
        Bucket="box", NotificationConfiguration={"TopicConfigurations": topics}
    )


def test_an_administrators_setups_end_and_their_data_stays(cluster, hook):
    cluster.settings = f'[streams]\nallow_private_webhooks = true\n[[webhook]]\nname = "hook"\nurl = "{hook}"\n'
    node = cluster.found("--enable", "nfs,oidc,solid")
    boss, ana = (person(node, name, "--role", "admin") for name in ("boss", "ana"))
    s3(node, ana).create_bucket(Bucket="box")
    s3(node, ana).put_object(Bucket="box", Key="public/file", Body=b"data")
    node.s3().create_bucket(Bucket="home")
    node.s3().put_object(Bucket="home", Key="ana/notes", Body=b"")
    node.run("tenant", "create", "acme")
    keys = [own_key(node, ana), json.loads(remote(node, ana, "key", "create", "laptop", "--bucket", "box", "--json"))]
    keys.append(json.loads(remote(node, ana, "key", "create", "root", "--tenant", "acme", "--json")))
    invitation = json.loads(remote(node, ana, "user", "create", "guest", "--json"))["invitation"]
    remote(node, ana, "export", "add", "box", "--allow", "127.0.0.1")
    remote(node, ana, "export", "add", "box", "--allow", "fd00::/64")
    remote(node, ana, "config", "set", "signin.max_failures", "20")
    remote(node, ana, "subscription", "create", "copy", "orders/*", "--webhook", hook)
    remote(node, ana, "oidc", "add", "wiki", "--redirect-uri", "https://wiki.example.org/")
    remote(node, ana, "ipfs", "publish", "box/public")
    remote(node, ana, "db", "create", "shop")
    ok(node, ana, "PUT", "pods/box", {"owner": "https://ana.example.org/card#me"})
    notify(s3(node, ana), "anas")
    for name in ("phone", "team", "replaced", "removed"):
        remote(node, ana, "alert", "add", name, "--webhook", hook)
    # Another administrator works on the same things.
    remote(node, boss, "alert", "remove", "removed")
    remote(node, boss, "alert", "remove", "replaced")
    remote(node, boss, "alert", "add", "replaced", "--webhook", hook)
    remote(node, boss, "export", "add", "box", "--allow", "127.0.0.2")
    notify(s3(node, boss), "anas", "bosses")

    expected = ["alert/phone", "invitation/guest", "ipfs/box/public/", *(f"key/{key['access_key']}" for key in keys)]
    expected += ["nfs-export/box/127.0.0.1/32", "notification/box/anas", "pod/box", "subscription/copy", "user/ana"]
    expected.append("nfs-export/box/fd00::/64")
    review = ["alert/replaced", "bucket/box", "db/shop", "folder/home/ana/", "oidc/wiki", "settings/1", "user/guest"]
    plan = offboard(node, "ana", "--dry-run", "--keep", "alert/team")
    assert plan == {"pending": sorted(expected), "kept": ["alert/team"], "review": review}
    assert "not in the list" in refused(node, "user", "offboard", "ana", "--keep", "alert/taem")
    assert "always disables" in refused(node, "user", "offboard", "ana", "--keep", "user/ana")
    assert "yourself" in call(node, ana, "POST", "users/ana/offboarding").json["detail"]
    assert all(works(node, key) for key in [ana, *keys]) and Nfs(node).mount()

    report = ok(node, boss, "POST", "users/ana/offboarding", {"keep": ["alert/team"]})
    assert states(report) == {"ended": sorted(expected), "kept": ["alert/team"], "review": review}
    assert offboard(node, "ana", "--dry-run")["pending"] == ["alert/team"]
    node.run("user", "set", "ana", "--enable")
    assert not any(works(node, key) for key in [ana, *keys])
    with pytest.raises(NfsError):
        Nfs(node).mount()
    assert Nfs(node, source="127.0.0.2").mount()
    token = invitation["url"].split("#invite=")[1]
    assert call(node, None, "POST", "signin/invitation", {"token": token, "password": PASSWORD}).status == 401
    topics = node.s3().get_bucket_notification_configuration(Bucket="box")["TopicConfigurations"]
    assert [topic["Id"] for topic in topics] == ["bosses"]
    assert ok(node, boss, "GET", "subscriptions") == ok(node, boss, "GET", "pods") == []
    assert "public" not in node.run("ipfs", "ls").stdout
    alerts = node.run("alert", "list").stdout
    assert "team" in alerts and "replaced" in alerts and "phone" not in alerts
    assert node.s3().get_object(Bucket="box", Key="public/file")["Body"].read() == b"data"


def test_a_failure_is_reported_and_a_second_run_finishes(cluster):
    node = cluster.found("--enable", "nfs,smb")
    person(node, "boss", "--role", "admin")
    ana = person(node, "ana", "--role", "admin")
    node.s3().create_bucket(Bucket="box")
    remote(node, ana, "export", "add", "box", "--allow", "127.0.0.1")
    remote(node, ana, "smb", "password", "boss")
    node.run("smb", "password", "ana")
    node.stop()
    node.start("--enable", "smb")
    done = node.run("user", "offboard", "ana", "--json", check=False)
    report = json.loads(done.stdout)
    assert done.returncode == 1 and states(report)["failed"] == ["nfs-export/box/127.0.0.1/32"]
    assert states(report)["ended"] == ["smb-password/ana", "smb-password/boss", "user/ana"]
    assert "nfs" in next(item["error"] for item in report["items"] if item["error"])
    assert node.json("smb", "users")["users"] == []

    assert "stead user offboard ana" in node.run("user", "delete", "ana").stderr
    node.stop()
    node.start("--enable", "nfs")
    assert offboard(node, "ana")["ended"] == ["nfs-export/box/127.0.0.1/32"]
    assert node.json("export", "list")["exports"] == [] and "ended" not in offboard(node, "ana")


def test_users_of_the_same_name_are_told_apart(cluster, hook):
    cluster.settings = "[streams]\nallow_private_webhooks = true\n"
    node = cluster.found()
    node.run("tenant", "create", "acme")
    bosses = [person(node, name, "--role", "admin") for name in ("boss", "acme/boss")]
    anas = [person(node, name, "--role", "admin") for name in ("ana", "acme/ana")]
    keys = [json.loads(remote(node, ana, "key", "create", "laptop", "--json")) for ana in anas]
    remote(node, anas[1], "subscription", "create", "copy", "orders/*", "--webhook", hook)
    assert call(node, bosses[1], "POST", "users/ana/offboarding?tenant=main").status == 403
    expected = [f"key/{keys[1]['access_key']}", "subscription/copy", "user/ana"]
    assert states(ok(node, bosses[1], "GET", "users/ana/offboarding")) == {"pending": expected}
    assert offboard(node, "ana", "--tenant", "acme") == {"ended": expected}
    assert ok(node, bosses[1], "GET", "subscriptions") == []
    assert works(node, anas[0]) and works(node, keys[0]) and not works(node, keys[1])

    assert "would end 1 item" in node.run("user", "set", "ana", "--disable").stderr
    node.run("user", "delete", "ana")
    person(node, "ana")
    assert offboard(node, "ana") == {"ended": ["user/ana"]}
    assert node.run("user", "delete", "ana").stderr == ""
    assert "last administrator" in refused(node, "user", "offboard", "boss")
    assert "does not exist" in refused(node, "user", "offboard", "nobody")


def test_a_terminal_lists_the_items_and_asks(cluster):
    node = cluster.found()
    key = own_key(node, person(node, "ana", "--role", "reader"))
    for answer in (b"n\n", b"y\n"):
        assert works(node, key)
        keyboard, terminal = pty.openpty()
        os.write(keyboard, answer)
        line = [BINARY, "--data", node.data, "user", "offboard", "ana"]
        subprocess.run(line, stdin=terminal, stdout=terminal, stderr=terminal, timeout=PATIENCE, check=False)
        assert key["access_key"] in os.read(keyboard, 65536).decode().split("Continue?")[0]
        os.close(keyboard)
        os.close(terminal)
    assert not works(node, key) and try_sign_in(node, "ana").status == 401


def test_the_users_page_invites_a_member_and_offboards(cluster, hook):
    node = cluster.found()
    person(node, "boss", "--role", "admin")
    ana = person(node, "ana", "--role", "admin")
    s3(node, ana).create_bucket(Bucket="photos")
    key = json.loads(remote(node, ana, "key", "create", "laptop", "--bucket", "photos", "--json"))
    remote(node, ana, "alert", "add", "phone", "--webhook", hook)
    run_flow("users", origin=node.ready["endpoints"]["web"].replace("127.0.0.1", "localhost"), password=PASSWORD)
    assert [grant["role"] for grant in node.json("user", "show", "kim")["roles"]] == ["member"]
    assert not works(node, ana) and not works(node, key) and "phone" in node.run("alert", "list").stdout
