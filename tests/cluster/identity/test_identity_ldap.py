"""Sign-in against OpenLDAP, and Stead's own directory as OpenLDAP's tools see it."""

import socket
import subprocess
from urllib.parse import urlsplit

import pytest
from accounts import (
    PASSWORD,
    call,
    enrol,
    own_key,
    person,
    piped,
    policy,
    s3,
    sign_in,
    try_sign_in,
)
from servers import certificate, free_port, running
from storage import refused, wait_check

BASE = "dc=example,dc=org"
# sAMAccountName imitates Active Directory. test_identity_directory.py runs a domain controller.
CONFIG = """
include /etc/ldap/schema/core.schema
include /etc/ldap/schema/cosine.schema
include /etc/ldap/schema/inetorgperson.schema
attributetype ( 1.2.840.113556.1.4.221 NAME 'sAMAccountName' EQUALITY caseIgnoreMatch SYNTAX 1.3.6.1.4.1.1466.115.121.1.15 )
modulepath /usr/lib/ldap
moduleload back_mdb
TLSCertificateFile {public}
TLSCertificateKeyFile {private}
allow bind_anon_dn
database mdb
suffix {base}
rootdn cn=search,{base}
rootpw search-secret
directory {directory}
"""
ENTRIES = f"""
dn: {BASE}
objectClass: domain
dc: example

dn: cn=Lee\\, Kim,{BASE}
objectClass: inetOrgPerson
objectClass: extensibleObject
cn: Lee, Kim
sn: Lee
uid: kim
sAMAccountName: KLee
mail: kim@example.org
userPassword: kim-secret

dn: uid=guest,{BASE}
objectClass: inetOrgPerson
cn: Guest
sn: Guest
uid: guest
userPassword: guest-secret

dn: cn=Staff,{BASE}
objectClass: groupOfNames
cn: Staff
member: cn=Lee\\, Kim,{BASE}
"""


@pytest.fixture
def slapd(tmp_path):
    """Yields the process, its plain and its TLS URL, and its certificate."""
    (public, private), ports = certificate(tmp_path), (free_port(), free_port())
    (tmp_path / "slapd.conf").write_text(CONFIG.format(public=public, private=private, base=BASE, directory=tmp_path))
    subprocess.run(["/usr/sbin/slapadd", "-f", tmp_path / "slapd.conf"], input=ENTRIES.lstrip(), text=True, check=True)
    urls = [f"{scheme}://127.0.0.1:{port}" for scheme, port in zip(("ldap", "ldaps"), ports)]
    with running(
        ["/usr/sbin/slapd", "-d", "0", "-f", tmp_path / "slapd.conf", "-h", " ".join(urls)], ports[1]
    ) as process:
        yield process, *urls, public


def add(node, url, *options):
    piped(
        node,
        "search-secret",
        "sso",
        "add",
        "office",
        "--url",
        url,
        "--base",
        BASE,
        "--bind-dn",
        f"cn=search,{BASE}",
        "--secret-stdin",
        *options,
    )


def test_directory_users_sign_in_with_the_roles_of_their_groups(cluster, slapd):
    node, (process, plain, secure, public) = cluster.found(), slapd
    person(node, "ana", "--role", "admin")
    add(node, secure, "--map", "staff=writer")
    assert "certificate" in refused(node, "sso", "test", "office")
    for url in (secure, plain):
        node.run("sso", "set", "office", "--url", url, "--provider-ca", str(public))
        node.run("sso", "test", "office")
        session = sign_in(node, "Kim", "kim-secret")
    s3(node, session).create_bucket(Bucket="work")
    assert node.json("user", "show", "kim")["email"] == "kim@example.org"
    # This server accepts an empty password as an anonymous bind.
    assert "empty" in try_sign_in(node, "kim", "").json["detail"]
    assert [try_sign_in(node, name, "kim-secret").status for name in ("k*", "*", "kim)(uid=*", "guest")] == [401] * 4
    assert "mapped to a role" in try_sign_in(node, "guest", "guest-secret").json["detail"]

    node.run("sso", "set", "office", "--active-directory", "--map", f"CN=Staff, {BASE}=reader")
    assert call(node, session, "PUT", "buckets/more").status == 403
    assert sign_in(node, "klee", "kim-secret")["id"] == session["id"]
    node.run("sso", "set", "office", "--user-attribute", "telephoneNumber")
    assert "no visible entry" in refused(node, "sso", "test", "office")

    process.kill()
    process.wait()
    assert try_sign_in(node, "klee", "kim-secret").json["code"] == "STEAD-0806"
    wait_check(node, "single sign-on", "cannot connect")
    sign_in(node, "ana")
    node.run("sso", "remove", "office")
    assert node.json("user", "show", "kim")["roles"] == [] and node.json("secret", "list")["secrets"] == []


def test_a_silent_server_does_not_delay_local_accounts(cluster):
    node = cluster.found()
    with socket.create_server(("127.0.0.1", 0)) as silent:
        add(node, f"ldap://127.0.0.1:{silent.getsockname()[1]}", "--map", "*=reader")
        person(node, "ana")
        silent.setblocking(False)
        with pytest.raises(BlockingIOError):
            silent.accept()
        assert "no response" in try_sign_in(node, "kim").json["detail"]


def tool(node, program, name, password, *arguments, stdin=None):
    line = [program, "-x", "-H", node.ready["endpoints"]["ldap"], "-D", name, "-w", password, *arguments]
    return subprocess.run(line, input=stdin, capture_output=True, text=True, timeout=60, check=False)


def names(*arguments):
    done = tool(arguments[0], "ldapsearch", *arguments[1:3], "-LLL", "-b", "dc=stead", *arguments[3:])
    assert done.returncode == 0, done.stderr
    return [line.split("=")[1].split(",")[0] for line in done.stdout.splitlines() if line.startswith("dn: ")]


@pytest.mark.essential
def test_the_directory_is_read_only_and_shows_what_the_caller_may_see(cluster):
    node = cluster.found("--enable", "ldap")
    node.run("tenant", "create", "acme")
    node.run("group", "create", "family")
    piped(node, policy(("Allow", "directory:Read", "*")), "role", "create", "lookup", "-")
    person(node, "app", "--role", "lookup")
    ben = person(node, "ben", "--group", "family", "--display-name", "Ben Öz", "--email", "ben@example.org")
    person(node, "acme/eve", "--role", "admin")
    app, as_ben = (node, "uid=app,ou=people,dc=stead", PASSWORD), (node, "UID=ben, OU=People, DC=stead", PASSWORD)

    assert names(*app, "(objectClass=inetOrgPerson)") == ["app", "ben"]
    assert names(
        *app, "(&(memberOf=cn=Family, ou=groups,dc=stead)(mail=*@EXAMPLE.org)(!(uid=a*))(uidNumber>=99999))"
    ) == ["ben"]
    assert names(*app, "(|(cn=*öz)(memberUid=ben))") == ["family", "ben"]
    assert names(*app, "-E", "pr=2/noprompt") == names(*app) and len(names(*app)) == 6
    assert names(*app, "-s", "one") == ["groups", "people"]
    assert names(*as_ben, "(uid=*)") == ["ben"]
    assert names(node, "uid=eve,ou=people,o=acme,dc=stead", PASSWORD, "(uid=*)") == ["eve"]
    assert names(node, f"cn={node.ready['access_key']},ou=keys,dc=stead", node.ready["secret_key"], "(uid=*)") == [
        "app",
        "ben",
    ]
    assert "namingContexts: dc=stead" in tool(node, "ldapsearch", "", "", "-b", "", "-s", "base").stdout
    assert tool(node, "ldapwhoami", *as_ben[1:]).stdout.strip() == "dn:uid=ben,ou=people,dc=stead"

    for expected, program, name, password, *arguments in [
        (50, "ldapsearch", "", "", "-b", "dc=stead"),
        (53, "ldapwhoami", app[1], ""),
        (49, "ldapwhoami", app[1], "wrong"),
        (4, "ldapsearch", *app[1:], "-b", "dc=stead", "-z", "1"),
        (32, "ldapsearch", *app[1:], "-b", "o=acme,dc=stead"),
        (53, "ldapdelete", *app[1:], as_ben[1]),
        (6, "ldapcompare", *app[1:], "cn=family,ou=groups,dc=stead", "memberUid:ben"),
        (5, "ldapcompare", *app[1:], "cn=family,ou=groups,dc=stead", "memberUid:app"),
    ]:
        assert tool(node, program, name, password, *arguments).returncode == expected, (program, arguments)

    keys = [own_key(node, ben)["secret_key"], own_key(node, ben, read_only=True)["secret_key"]]
    enrol(node, ben)
    assert [tool(node, "ldapwhoami", as_ben[1], secret).returncode for secret in (*keys, PASSWORD)] == [0, 49, 49]
    with socket.create_connection(
        ("127.0.0.1", urlsplit(node.ready["endpoints"]["ldap"]).port), timeout=20
    ) as oversized:
        oversized.sendall(b"\x30\x84\x7f\xff\xff\xff")
        assert oversized.recv(1) == b""
