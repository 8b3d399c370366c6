"""Qualified names, primary groups and the periodic sync, against OpenLDAP and a Samba Active Directory controller."""

import re

import pytest
from accounts import audit, call, own_key, piped, s3, s3_code, sign_in, try_sign_in
from directories import (
    BASE,
    PASSWORD,
    SEARCHER,
    OpenLdap,
    active_directory,
    posix_user,
    tool,
)
from nodes import wait_for
from storage import check, refused, wait_check

SETTINGS = "[signin]\nmax_failures = 1000\n"


def add_provider(node, *options):
    piped(node, PASSWORD, "sso", "add", "office", "--secret-stdin", *options)


def add_openldap(node, server):
    mappings = ["--map", "staff=writer", "--map", "students=reader"]
    add_provider(node, "--url", server.url, "--base", BASE, "--bind-dn", SEARCHER, *mappings)


def sync(node, *options):
    return {one["user"]: one["change"] for one in node.json("sso", "sync", "office", *options)["changes"]}


def disabled(node):
    return {user["name"] for user in node.json("user", "list")["users"] if user["disabled"]}


def roles(node, name):
    return [grant["role"] for grant in node.json("user", "show", name)["roles"]]


def works(node, key):
    return call(node, key, "GET", "buckets").status == 200


@pytest.fixture
def node(cluster):
    cluster.settings = SETTINGS
    return cluster.found()


def test_openldap_users_lose_and_regain_access(node, tmp_path):
    server = OpenLdap(tmp_path)
    with server.running():
        add_openldap(node, server)
        sessions = {name: sign_in(node, name, PASSWORD) for name in ("ana", "ben", "cat", "dan")}
        keys = {name: own_key(node, session) for name, session in sessions.items()}
        assert roles(node, "dan") == ["reader"]
        for name in ("ana@example.org", "EXAMPLE\\Ana", "example.org\\ana"):
            assert sign_in(node, name, PASSWORD)["id"] == sessions["ana"]["id"]
        for name in ("ana@example.com", "ana@", "other\\ana", "\\ana", "example\\", "@example.org", "*@example.org"):
            assert try_sign_in(node, name, PASSWORD).status == 401, name
        s3(node, keys["ana"]).create_bucket(Bucket="own")
        position = node.head()
        assert sync(node) == {} and node.head() == position

        server.replace("cn=staff", "memberUid", "ben", "cat")
        server.replace("uid=ben", "shadowExpire", 1)
        server.run("ldapdelete", f"uid=cat,{BASE}")
        server.run("ldapadd", stdin=posix_user("cat"))
        server.run("ldapmodrdn", "-r", f"uid=dan,{BASE}", "uid=daniel")
        assert sync(node) == dict.fromkeys(["ana", "ben", "cat"], "suspended")
        assert [name for name in keys if works(node, keys[name]) or works(node, sessions[name])] == ["dan"]
        assert s3_code(s3(node, keys["ana"]).list_objects_v2, Bucket="own") == "InvalidAccessKeyId"
        assert roles(node, "ben") == [] and try_sign_in(node, "ben", PASSWORD).status == 401
        assert {one["actor"] for one in audit(node) if one["action"] == "user.suspended"} == {"office"}

        node.run("user", "set", "ben", "--disable")
        server.replace("cn=staff", "memberUid", "ana", "ben", "daniel")
        server.replace("uid=ben", "shadowExpire")
        assert sync(node) == {"ana": "resumed", "ben": "updated", "dan": "updated"}
        assert works(node, keys["ana"]) and not works(node, sessions["ana"])
        assert roles(node, "dan") == ["reader", "writer"]
        assert "disabled" in try_sign_in(node, "ben", PASSWORD).json["detail"]
        assert disabled(node) == {"ben", "cat"}

        # A sign-in does not have to wait for the next sync.
        server.replace("uid=ana", "shadowExpire", 1)
        assert sync(node) == {"ana": "suspended"}
        server.replace("uid=ana", "shadowExpire", 99999)
        assert works(node, sign_in(node, "ana", PASSWORD))


def test_a_broken_directory_suspends_nobody(node, tmp_path):
    server = OpenLdap(tmp_path)

    def assert_refused(cause):
        assert cause in refused(node, "sso", "sync", "office")
        assert cause in check(node, "directory sync") and disabled(node) == set()

    with server.running():
        add_openldap(node, server)
        for name in ("ana", "ben"):
            sign_in(node, name, PASSWORD)
    assert_refused("cannot connect")
    with server.running():
        server.replace("cn=search", "userPassword", "changed")
        assert_refused("the bind of its search account")
        server.replace("cn=search", "userPassword", PASSWORD)
        node.run("sso", "set", "office", "--user-attribute", "telephoneNumber")
        assert_refused("no user is visible")
        node.run("sso", "set", "office", "--user-attribute", "uid")
        server.replace("cn=staff", "description", "hidden")
        assert_refused("in a mapped group")
        for name in ("ana", "ben"):
            server.replace(f"uid={name}", "description", "hidden")
        assert_refused("none of its 2 users")
        assert sync(node, "--force") == {"ana": "suspended", "ben": "suspended"}
        assert check(node, "directory sync") == ""


def test_the_leader_syncs_on_its_own(three, tmp_path):
    server, first = OpenLdap(tmp_path), three.leader()
    other = next(node for node in three.nodes if node is not first)
    with server.running():
        add_openldap(first, server)
        key = own_key(other, sign_in(other, "ana", PASSWORD))
        first.run("config", "set", "sso.sync_interval_secs", "1")
        server.replace("uid=ana", "shadowExpire", 1)
        wait_for(lambda: not works(other, key))
        first.stop()
        server.replace("uid=ana", "shadowExpire")
        wait_for(lambda: works(other, key))
    wait_check(three.leader(), "directory sync", "cannot connect")
    assert works(other, key)


def test_active_directory(node, tmp_path):
    with active_directory(tmp_path) as samba:
        samba("ou", "add", "OU=People")
        for name in ("ana", "ben", "cat", "dan"):
            samba("user", "create", name, PASSWORD, "--userou", "OU=People")
        for name in ("Staff", "Everybody"):
            samba("group", "add", name, "--groupou", "OU=People")
        samba("group", "addmembers", "Staff", "ana")
        samba("group", "addmembers", "Everybody", "Domain Users")
        samba("user", "rename", "ben", "--upn", "benjamin@ad.test")
        # "Domain Users" is outside this base.
        options = ["--url", "ldap://127.0.0.1", "--active-directory", "--base", "ou=People,dc=ad,dc=test"]
        options += ["--map", "Staff=writer", "--map", "Domain Users=reader", "--map", "Everybody=operator"]
        add_provider(node, *options, "--bind-dn", "administrator@ad.test")

        sessions = {name: sign_in(node, name, PASSWORD) for name in ("ana", "ben", "cat", "dan")}
        assert roles(node, "ana") == ["operator", "reader", "writer"] and roles(node, "ben") == ["operator", "reader"]
        for name in ("ben@ad.test", "benjamin@AD.TEST", "OFFICE\\ben", "ad.test\\BEN"):
            assert sign_in(node, name, PASSWORD)["id"] == sessions["ben"]["id"]
        for name in ("ben@other.test", "ben@office", "AD\\ben", "OTHER\\ben"):
            assert try_sign_in(node, name, PASSWORD).status == 401, name

        key = own_key(node, sessions["ben"])
        samba("group", "removemembers", "Staff", "ana")
        samba("user", "disable", "ben")
        samba("user", "setexpiry", "cat", "--days", "0")
        samba("user", "delete", "dan")
        assert sync(node) == {"ana": "updated", "ben": "suspended", "cat": "suspended", "dan": "suspended"}
        assert [name for name in sessions if works(node, sessions[name])] == ["ana"] and not works(node, key)
        samba("user", "enable", "ben")
        samba("user", "setexpiry", "cat", "--noexpiry")
        assert sync(node) == {"ben": "resumed", "cat": "resumed"} and works(node, key)


def test_entries_have_stable_ids_and_the_names_that_applications_read(cluster):
    node = cluster.found("--enable", "ldap")
    node.run("group", "create", "family")
    user = node.json("user", "create", "ana", "--group", "family", "--display-name", "Ana Maria Lee")["user"]

    def read(query):
        bind = ["-D", f"cn={node.ready['access_key']},ou=keys,dc=stead", "-w", node.ready["secret_key"]]
        found = tool("ldapsearch", "-LLL", "-x", "-H", node.ready["endpoints"]["ldap"], *bind, "-b", "dc=stead", query)
        return dict(re.findall(r"^(\w+): (.*)$", found, re.MULTILINE))

    ana, family = read("(uid=ana)"), read("(cn=family)")
    assert ana["entryUUID"].replace("-", "") == user["id"][:32]
    assert [ana["name"], ana["givenName"], ana["sn"], family["name"]] == ["Ana Maria Lee", "Ana Maria", "Lee", "family"]
    node.run("group", "set", "family", "--role", "reader")
    assert read(f"(entryUUID={family['entryUUID']})")["cn"] == "family"
    node.run("group", "delete", "family")
    node.run("group", "create", "family")
    assert read("(cn=family)")["entryUUID"] != family["entryUUID"]
