"""Users, groups, roles, second factors, secrets and the throttle."""

import json
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from access import fetch
from accounts import (
    PASSWORD,
    audit,
    call,
    command,
    enrol,
    ok,
    own_key,
    person,
    piped,
    policy,
    s3,
    s3_code,
    sign_in,
    totp,
    try_sign_in,
)
from nodes import BINARY, wait_for
from storage import refused, wait_check


@pytest.fixture
def node(cluster):
    node = cluster.found()
    node.s3().create_bucket(Bucket="photos")
    node.s3().put_object(Bucket="photos", Key="cat", Body=b"cat")
    return node


def stored_bytes(node):
    return (
        b"".join(file.read_bytes() for file in Path(node.data).rglob("*") if file.is_file())
        + Path(f"{node.data}.log").read_bytes()
    )


def test_an_invitation_sets_the_password_once(node):
    created = node.json("user", "create", "ana", "--role", "reader", "--email", "ana@example.org")
    first = created["invitation"]["url"].split("#invite=")[1]
    token = node.json("user", "invite", "ana")["url"].split("#invite=")[1]

    def accept(token, password):
        return call(node, None, "POST", "signin/invitation", {"token": token, "password": password})

    assert accept(first, PASSWORD).status == 401
    assert "at least 10" in accept(token, "short").json["detail"]
    assert accept(token, PASSWORD).json == {"user": "ana"}
    assert accept(token, "another long password").status == 401
    assert s3(node, sign_in(node, " Ana")).get_object(Bucket="photos", Key="cat")["Body"].read() == b"cat"
    assert try_sign_in(node, "ana", "").status == 401
    assert try_sign_in(node, "ana", "wrong").json["detail"] == try_sign_in(node, "nobody").json["detail"]
    stored = stored_bytes(node)
    assert not [text for text in (PASSWORD, token, "ana@example.org") if text.encode() in stored]


def test_a_reset_ends_the_password_and_all_sessions_before_the_link_is_used(node):
    session, other = person(node, "ana"), person(node, "ben")
    device = ok(node, None, "POST", "signin/device")
    ok(node, session, "POST", "account/devices", {"user_code": device["user_code"]})

    token = node.json("user", "reset-password", "ana")["url"].split("#invite=")[1]
    assert try_sign_in(node, "ana").status == 401
    assert call(node, session, "GET", "account").status == 403
    assert call(node, None, "POST", "signin/device/token", {"device_code": device["device_code"]}).status == 409
    ok(node, other, "GET", "account")

    ok(node, None, "POST", "signin/invitation", {"token": token, "password": "another long password"})
    sign_in(node, "ana", "another long password")


def test_roles_come_from_groups_and_apply_at_once(node, tmp_path):
    node.run("group", "create", "family", "--role", "reader")
    client = s3(node, own_key(node, person(node, "ben", "--group", "family")))
    assert [bucket["Name"] for bucket in client.list_buckets()["Buckets"]] == ["photos"]
    assert s3_code(client.put_object, Bucket="photos", Key="a") == "AccessDenied"
    assert "through group family" in node.run("access", "check", "ben", "s3:GetObject", "photos/cat").stdout
    assert "denied" in refused(node, "access", "check", "ben", "s3:PutObject", "photos/cat")

    text = policy(
        ("Allow", "s3:*", "arn:aws:s3:::photos/${aws:username}/*"), ("Deny", "s3:GetObject", "arn:aws:s3:::photos/cat")
    )
    (tmp_path / "policy.json").write_text("\ufeff" + text + "\r\n")
    node.run("role", "create", "home", str(tmp_path / "policy.json"))
    node.run("group", "set", "family", "--role", "home")
    client.put_object(Bucket="photos", Key="ben/a")
    assert s3_code(client.get_object, Bucket="photos", Key="cat") == "AccessDenied"
    assert "home" in refused(node, "access", "check", "ben", "s3:GetObject", "photos/cat")
    assert "group family has the role" in refused(node, "role", "delete", "home")
    node.run("group", "delete", "family")
    assert s3_code(client.get_object, Bucket="photos", Key="ben/a") == "AccessDenied"
    node.run("role", "delete", "home")
    assert (
        "unknown action"
        in piped(node, policy(("Allow", "locks:Wirte", "*")), "role", "create", "typo", "-", check=False).stderr
    )
    misspelled = policy(("Deny", "streams:*", "arn:stead:stream:::hr/*"))
    assert "unknown service" in piped(node, misspelled, "role", "create", "typo", "-", check=False).stderr


def test_a_role_covers_the_resources_of_modules(node):
    for name in ("shop", "bank"):
        node.run("db", "create", name)
        piped(node, name, "secret", "set", name)
    piped(node, policy(("Allow", ["databases:*", "secrets:Read"], "arn:stead:*:::shop")), "role", "create", "shop", "-")
    ben, olga = person(node, "ben", "--role", "shop"), person(node, "olga", "--role", "operator")
    assert [
        call(node, ben, "POST", f"databases/{name}/sql", {"sql": "create table t (a)"}).status
        for name in ("shop", "bank")
    ] == [200, 403]
    assert [call(node, ben, "GET", f"secrets/{name}").status for name in ("shop", "bank")] == [200, 403]
    assert call(node, ben, "PUT", "secrets/shop", {"value": "x"}).status == 403
    assert [
        call(node, olga, "GET", path).status for path in ("status", "cluster", "keys", "users", "objects/photos/cat")
    ] == [200, 200, 403, 403, 403]
    assert call(node, olga, "POST", "cluster/tickets", {}).status in (403, 404)


def test_existing_keys_keep_their_rights(node):
    client = s3(node, node.json("key", "create", "ana"))
    client.create_bucket(Bucket="mine")
    session = person(node, "ana", "--role", "reader")
    client.put_object(Bucket="mine", Key="a")
    assert s3_code(client.get_object, Bucket="photos", Key="cat") == "AccessDenied"
    s3(node, session).get_object(Bucket="photos", Key="cat")


def test_a_remote_administrator_revokes_a_key(node):
    key, root = node.json("key", "create", "app"), node.ready
    remote = {"STEAD_SERVER": root["endpoints"]["api"], "STEAD_ACCESS_KEY": root["access_key"], "STEAD_SECRET_KEY": root["secret_key"]}
    command("key", "revoke", key["access_key"], **remote)
    assert s3_code(s3(node, key).list_buckets) == "InvalidAccessKeyId"


def test_the_last_administrator_stays(node):
    node.run("group", "create", "admins", "--role", "admin")
    ana = person(node, "ana", "--group", "admins")
    for words in (
        "user delete ana",
        "user set ana --disable",
        "user set ana --remove-group admins",
        "group delete admins",
        "group set admins --remove-role admin",
    ):
        assert "last administrator" in refused(node, *words.split())
    assert call(node, ana, "DELETE", "users/ana?force=true").status == 409
    ok(node, ana, "POST", "users/ben", {"add_roles": ["admin"]})
    node.run("user", "delete", "ana")
    node.run("user", "delete", "ben", "--force")


def test_codes_are_single_use_and_the_socket_recovers_an_account(node):
    session = person(node, "ana", "--role", "reader")
    secret, recovery = enrol(node, session)
    assert try_sign_in(node, "ana").json["code"] == "STEAD-0801"
    code = totp(secret, 1)
    assert try_sign_in(node, "ana", "wrong password", code).status == 401
    sign_in(node, "ana", code=code)
    assert "already been used" in try_sign_in(node, "ana", code=code).json["detail"]
    sign_in(node, "ana", code=recovery[0].upper())
    assert try_sign_in(node, "ana", code=recovery[0]).status == 401
    assert ok(node, session, "GET", "account")["recovery_codes_left"] == 9
    assert call(node, own_key(node, session), "DELETE", "account/totp").status == 403

    piped(node, "a new long password", "user", "set", "ana", "--reset-mfa", "--password-stdin")
    assert call(node, session, "GET", "account").status == 403
    sign_in(node, "ana", "a new long password")


def test_disabling_suspends_keys_and_deleting_destroys_them(node):
    before = (Path(node.data) / "keyring").read_text() if (Path(node.data) / "keyring").exists() else ""
    client = s3(node, own_key(node, person(node, "ben", "--role", "writer")))
    (key,) = set((Path(node.data) / "keyring").read_text().splitlines()) - set(before.splitlines())
    client.put_object(Bucket="photos", Key="ben", Body=b"kept")
    node.run("user", "set", "ben", "--disable")
    assert (
        s3_code(client.list_buckets) == "InvalidAccessKeyId" and "disabled" in try_sign_in(node, "ben").json["detail"]
    )
    node.run("user", "set", "ben", "--enable")
    client.list_buckets()
    node.run("user", "delete", "ben")
    person(node, "ben", "--role", "writer")
    assert s3_code(client.list_buckets) == "InvalidAccessKeyId"
    assert key.encode() not in stored_bytes(node) and node.output("cat", "photos/ben") == b"kept"


def test_a_key_only_narrows_the_roles_of_its_user(node):
    session = person(node, "ben")
    assert (
        s3_code(s3(node, own_key(node, session, buckets=["photos"])).get_object, Bucket="photos", Key="cat")
        == "AccessDenied"
    )
    node.run("user", "set", "ben", "--role", "writer")
    key = own_key(node, session, read_only=True, days=1)
    assert s3_code(s3(node, key).put_object, Bucket="photos", Key="a") == "AccessDenied"
    assert call(node, person(node, "eve"), "DELETE", f"account/credentials/{key['access_key']}").status == 404
    assert key["access_key"] in node.run("key", "list").stdout
    node.run("key", "revoke", key["access_key"])
    assert s3_code(s3(node, key).list_buckets) == "InvalidAccessKeyId"


def test_login_is_approved_in_the_console_and_logout_ends_it(node, tmp_path):
    session, home = person(node, "ana", "--role", "reader"), {"XDG_CONFIG_HOME": str(tmp_path)}
    line = [BINARY, "login", "--server", node.ready["endpoints"]["api"]]
    with subprocess.Popen(line, env=home, stderr=subprocess.PIPE, stdout=subprocess.DEVNULL, text=True) as login:
        try:
            assert "/account?device" in login.stderr.readline()
            code = login.stderr.readline().split("code ")[1].split(".")[0]
            assert call(node, session, "POST", "account/devices", {"user_code": "BBBB-BBBB"}).status == 400
            ok(node, session, "POST", "account/devices", {"user_code": code.lower()})
            assert login.wait(60) == 0
        finally:
            login.kill()
    assert command("cat", "photos/cat", **home).stdout == "cat"
    saved = json.loads((tmp_path / "stead/contexts/login.json").read_text())
    command("logout", **home)
    assert call(node, saved, "GET", "account").status == 403
    command(*line[1:], "--user", "ana", stdin=PASSWORD + "\r\n", **home)
    node.run("user", "set", "ana", "--disable")
    command("logout", **home)


def test_secrets_are_sealed_and_survive_a_restart(node):
    document = "-----BEGIN-----\nsealed-value\n-----END-----\n"
    piped(node, document, "secret", "set", "key.pem")
    piped(node, "\ufeffone line\r\n", "secret", "set", "line")
    for value, name in (("x" * 70_000, "large"), ("", "empty"), ("x", "../name")):
        assert piped(node, value, "secret", "set", name, check=False).returncode in (1, 2)
    node.kill()
    node.start()
    assert [node.run("secret", "get", name).stdout for name in ("key.pem", "line")] == [document, "one line"]
    assert b"sealed-value" not in stored_bytes(node)
    node.run("secret", "delete", "line")
    assert [secret["name"] for secret in node.json("secret", "list")["secrets"]] == ["key.pem"]


def test_failed_sign_ins_are_throttled_reported_and_audited(node):
    person(node, "ana")
    person(node, "ben")
    with ThreadPoolExecutor(8) as pool:
        statuses = list(pool.map(lambda number: try_sign_in(node, "ana", f"guess {number}").status, range(30)))
    assert 10 <= statuses.count(401) <= 12 and try_sign_in(node, "ana").status == 429
    sign_in(node, "ben")
    wait_check(node, "sign-ins", "ana from 127.0.0.1")
    assert {(entry["actor"], entry["address"]) for entry in audit(node, "--failed")} == {("ana", "127.0.0.1")}
    node.run("access", "unblock")
    sign_in(node, "ana")
    assert [entry["action"] for entry in audit(node, "ANA", "--since", "1h")] == [
        "signin",
        "signin",
        "user.created",
        "password.set",
    ]
    first = ok(node, node.ready, "GET", "audit?limit=1&search=signin")
    assert (
        ok(node, node.ready, "GET", f"audit?limit=1&search=signin&cursor={first['next']}")["entries"][0]["actor"]
        == "ben"
    )


def test_wrong_secrets_count_across_protocols(cluster):
    cluster.settings = "[signin]\nmax_failures = 1\n"
    node = cluster.found()
    key = node.json("key", "create", "app")
    wrong = {**key, "secret_key": "wrong"}
    for _ in range(5):
        assert s3_code(s3(node, wrong).list_buckets) == "SignatureDoesNotMatch"
        assert call(node, wrong, "GET", "buckets").status == 403
    assert "too many failed" in call(node, key, "GET", "buckets").json["detail"]
    node.s3().list_buckets()


def test_an_allow_list_applies_to_one_service(node):
    def reaches(service):
        return b"allow list" not in fetch(node.ready["endpoints"][service] + "/healthz").read()

    node.run("config", "set", "s3.allow", '["192.0.2.0/24"]')
    wait_for(lambda: not reaches("s3"))
    assert reaches("api")
    node.run("config", "set", "s3.allow", '["192.0.2.0/24", "127.0.0.1"]')
    wait_for(lambda: reaches("s3"))
