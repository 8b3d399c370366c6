"""Every route, S3 operation and protocol against five kinds of caller; and the end of their connections after a revocation.

The cases come from the node's OpenAPI document, its list of modules and botocore's S3 model. One without a rule fails.
"""

import contextlib
import hashlib
import hmac
import json
import re
import select
import socket
import subprocess
import time
from pathlib import Path
from urllib.parse import urlsplit

import boto3
import nbd
import psycopg
import pytest
import resp
from access import fetch, is_aborted, large_body, read_until_closed, stalled_upload
from accounts import PASSWORD, audit, call, ok, own_key, person, s3, send
from botocore import UNSIGNED, xform_name
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError
from botocore.utils import ArgumentGenerator
from compute import Registry, basic
from conftest import made
from databases import sql
from shares import Nfs, NfsError
from smb import Smb

CANARY = "canary-of-main"
CALLERS = ["anonymous", "revoked", "other", "reader", "writer"]
# The callers that each rule admits. `other` administers another tenant, and must never see or change main.
ADMITS = {
    "public": set(CALLERS),
    "reader": {"other", "reader", "writer"},
    "writer": {"other", "writer"},
    "admin": {"other"},
    "main-reader": {"reader", "writer"},
    "main-writer": {"writer"},
    "main-admin": set(),
    "session": set(),
}
# The routes that answer a user who has only a home. Their lists contain only its own things.
FOR_MEMBERS = (
    "at bindings buckets console/link databases file-defaults folders guides guides/{guide} images ipfs launcher locks "
    "media overview postgres quotas schemas sentences shares shares/recipients streams subscriptions tokens trash"
)
RULES = {
    (method, path): rule
    for line in (Path(__file__).parent / "access_rules.txt").read_text().splitlines()
    if line and not line.startswith("#")
    for rule, methods, path in [line.split()]
    for method in methods.split(",")
}


@pytest.fixture(scope="module")
def node():
    for cluster in made():
        cluster.settings = "[signin]\nmax_failures = 100000\n"
        node = cluster.found()
        modules = [module["name"] for module in ok(node, node.ready, "GET", "modules")["items"]]
        node.stop()
        node.start("--enable", ",".join(name for name in modules if name not in ("fuse", "power")))
        node.s3().create_bucket(Bucket="box")

        node.cid = node.s3().put_object(Bucket="box", Key="key", Body=CANARY)["ResponseMetadata"]["HTTPHeaders"][
            "x-stead-cid"
        ]
        node.run("db", "create", "deleted")
        node.run("db", "delete", "deleted")
        node.run("db", "create", "purged")
        node.run("db", "delete", "purged")
        node.run("db", "create", "box")
        sql(node, "box", f"create table key (a); insert into key values ('{CANARY}')")
        node.run("volume", "create", "box", "--size", "1M")
        node.run("tenant", "create", "acme")
        ok(node, node.ready, "PUT", "secrets/box", {"value": CANARY})
        node.run("user", "create", "box", "--display-name", CANARY)
        sessions = {name: person(node, name, "--role", name) for name in ("reader", "writer")}
        sessions |= {
            "other": person(node, "acme/other", "--role", "admin"),
            "revoked": person(node, "revoked", "--role", "admin"),
        }
        node.callers = {"anonymous": None} | {name: own_key(node, session) for name, session in sessions.items()}
        node.lock = ok(node, node.callers["writer"], "POST", "locks/box", {"ttl_s": 3600})["token"]
        ok(node, node.callers["writer"], "PUT", "subscriptions/box", {"source": "box"})
        node.run("stream", "append", "box", "Added", json.dumps(CANARY))
        node.revoked_export = export(node, node.callers["revoked"])
        node.run("key", "revoke", node.callers["revoked"]["access_key"])
        yield node


def changes(node, caller):
    """The caller's events in main's log and in its part of the system log, and the content of its database."""
    events = [item["line"] for item in ok(node, node.ready, "GET", "log?limit=1000")["items"]] + audit(
        node, "--tenant", "main"
    )
    assert len(events) > 10
    return [event for event in events if event["actor"] == caller], sql(node, "box", "select * from key")


def request_for(node, method, path):
    """A request that names main's resources, and is valid enough to reach the route's authorization."""
    place = {"bucket": "box", "key": "key"}
    names = {
        "key": "key",
        "table": "key",
        "position": "2",
        "number": "1",
        "revision": "1",
        "upload": "0" * 32,
        "cid": node.cid,
        "job": "check",
        "kind": "db",
    }
    names |= {"access_key": node.ready["access_key"], "code": "STEAD-0101", "guide": "outage"}
    query = f"time=2020-01-01T00%3A00%3A00Z&bucket=box&key=key&path=box%2Fkey&stream=bucket%2Fbox&format=csv&user=box&action=s3%3AListBucket&resource=box&of=box%2Fkey&query=up&fencing_token={node.lock}"
    bodies = {
        "builds": {"tag": "box:built", "context": f"sha256:{'0' * 64}", "dockerfile": "FROM scratch"},
        "copy": {"source_bucket": "box", "source_key": "key", "bucket": "box", "key": "copy"},
        "move": {"bucket": "box", "from": "absent", "to": "moved"},
        "transfer": {"bucket": "box", "from": "absent", "to_bucket": "box", "to": "copied"},
        "owners/list": {"bucket": "box"},
        "owners/map": {"bucket": "box", "drop_windows_acls": True, "dry_run": True},
        "reopen": {"bucket": "box", "path": ""},
        "restore": {"bucket": "box", "path": "absent/", "at": "2999-01-01T00:00:00Z"},
        "erase": {"bucket": "box", "keys": ["absent"]},
        "zip": {"bucket": "box", "keys": ["key"], "prefixes": []},
        "uploads/{upload}": {"parts": [[1, "x"]]},
        "databases/{name}/sql": {"sql": "select * from key"},
        "databases/{name}": {"history_secs": 0} if method == "PUT" else {},
        "locks/{name}": {"token": node.lock} if method == "PUT" else {},
        "databases/{name}/rewind": {"at": "2020-01-01T00:00:00Z"},
        "trash/purge": {"resource": "db/purged"},
        "losses": {"change": "define", "kind": "db", "name": "box", "values": {"history": "1h"}},
        "trash/restore": {"resource": "db/deleted"},
        "models/{name}/run": {"text": "x"},
        "secrets/{name}": {"value": "x"},
        "shares": {"path": "box", "user": "nobody"},
        "shares/links": {"path": "box/missing"},
        "speakers/{name}/volume": {"percent": 1},
        "streams/{stream}": {"events": [{"type": "Added", "data": 1}]},
        "subscriptions/{name}": {"source": "box"},
        "subscriptions/{name}/ack": {"receipt": ""},
        "volumes/{name}/token": {"access_key": node.callers["writer"]["access_key"]},
        "account/password": {"password": PASSWORD},
        "account/totp": {"token": "", "code": ""},
        "account/devices": {"user_code": ""},
        "oidc/authorizations": {"request": ""},
        "ipfs/pin": {**place, "cid": node.cid, "from": []},
        "ipfs/unpin": {**place, "cid": node.cid},
        "ipfs/publish": {"bucket": "box", "prefix": ""},
        "ipfs/unpublish": {"bucket": "box", "prefix": ""},
        **dict.fromkeys(["undelete", "presign", "uploads"], place),
    }
    if method == "PUT" and path.startswith("/api/v1/images/"):
        query += f"&reference=box%40sha256%3A{'0' * 64}"
    body = bodies.get(path.removeprefix("/api/v1/"), {}) if method in ("POST", "PUT") else None
    return re.sub(r"\{(\w+)\}", lambda found: names.get(found[1], "box"), path) + "?" + query, body


def outcome(node, key, method, path):
    """Returns whether the request was refused, its status, and whether the response shows main's content."""
    with send(node, key, method, *request_for(node, method, path)) as response:
        body = b"" if "event-stream" in response.getheader("content-type", "") else response.read()
    # A public route may ask for its own credentials. A caller who may not hold a lock is told that its token is wrong.
    is_refused = RULES.get((method, path)) != "public" and (response.status in (401, 403) or b"STEAD-0126" in body)
    return is_refused, response.status, CANARY.encode() in body


def routes(node):
    paths = ok(node, None, "GET", "openapi.json")["paths"]
    found = [(method.upper(), path) for path, item in paths.items() for method in item if method != "parameters"]
    return sorted(found, key=lambda route: ["GET", "HEAD", "POST", "PUT", "DELETE"].index(route[0]))


def port(node, name):
    return urlsplit(node.ready["endpoints"][name]).port


def succeeds(*attempts):
    def run(attempt):
        try:
            return bool(attempt())
        except (OSError, ClientError, psycopg.Error):
            return False

    return tuple(run(attempt) for attempt in attempts)


def http(node, name, key, method, path, body=None):
    headers = {"content-type": "application/json"}
    if key:
        headers["authorization"] = basic(key)
    return fetch(node.ready["endpoints"][name] + path, method, body, headers)


def s3_client(node, key):
    config = Config(
        parameter_validation=False,
        retries={"total_max_attempts": 1},
        inject_host_prefix=False,
        **({} if key else {"signature_version": UNSIGNED}),
    )
    credentials = {"aws_access_key_id": key["access_key"], "aws_secret_access_key": key["secret_key"]} if key else {}
    return boto3.client(
        "s3", endpoint_url=node.ready["endpoints"]["s3"], region_name="us-east-1", config=config, **credentials
    )


def postgres(node, key):
    key = key or {"access_key": "anonymous", "secret_key": ""}
    return psycopg.connect(
        host="127.0.0.1",
        port=port(node, "postgres"),
        user=key["access_key"],
        password=key["secret_key"],
        dbname="box",
        autocommit=True,
    )


def export(node, key):
    reply = call(node, key, "POST", "volumes/box/token", {"access_key": key and key["access_key"]})
    return reply.json["export"] if reply.status < 300 else f"box:{key['access_key'] if key else ''}:0"


def probe_postgres(node, key):
    def run(query):
        with postgres(node, key) as connection:
            return connection.execute(query)

    return succeeds(lambda: run("select * from key"), lambda: run("create table if not exists written (a)"))


def probe_redis(node, key):
    resp.connect(node, database="box")("SET", "key", CANARY)
    client = resp.Client(port(node, "redis"))
    client.pipeline([("AUTH", key["access_key"], key["secret_key"])] if key else [])
    is_selected = client("SELECT", "box") == "OK"
    return client("GET", "key") == CANARY.encode(), is_selected and client("SET", "written", "1") == "OK"


def probe_nbd(node, key):
    name = node.revoked_export if key is node.callers["revoked"] else export(node, key)
    return succeeds(lambda: nbd.content(node, name), lambda: nbd.fill(node, name, b"x" * 512) or True)


def probe_web(node, key):
    origin, headers = node.ready["endpoints"]["web"], {"content-type": "application/json"}
    if key:
        challenge = json.load(fetch(f"{origin}/session/challenge", "POST"))["challenge"]
        signature = hmac.new(
            key["secret_key"].encode(),
            f"stead-console-sign-in\n{key['access_key']}\n{challenge}".encode(),
            hashlib.sha256,
        ).hexdigest()
        response = fetch(
            f"{origin}/session",
            "POST",
            json.dumps({"access_key": key["access_key"], "challenge": challenge, "signature": signature}),
            headers,
        )
        headers["cookie"] = response.getheader("set-cookie", "").split(";")[0]
        headers["x-stead-csrf"] = json.load(fetch(f"{origin}/session", headers=headers)).get("csrf", "")
    url = f"{origin}/api/v1/objects/box"
    return CANARY.encode() in fetch(f"{url}/key", headers=headers).read(), fetch(
        f"{url}/written", "PUT", "x", headers
    ).status < 300


def probe_ldap(node, key):
    bind = ["-D", f"cn={key['access_key']},ou=keys,dc=stead", "-w", key["secret_key"]] if key else []
    done = subprocess.run(
        ["ldapsearch", "-x", "-H", node.ready["endpoints"]["ldap"], "-b", "dc=stead", *bind],
        capture_output=True,
        text=True,
        check=False,
    )
    assert CANARY not in done.stdout
    return bool(re.search("^dn: uid=[a-z]+,ou=people,dc=stead", done.stdout, re.MULTILINE)), False


def over_http(name, read, write):
    return lambda node, key: (
        CANARY.encode() in http(node, name, key, "GET", read.format(cid=node.cid)).read(),
        http(node, name, key, *write).status < 300,
    )


def probe_registry(node, key):
    blob = Registry(node).blob("box", CANARY.encode())["digest"]
    return over_http("registry", f"/v2/box/blobs/{blob}", ("POST", "/v2/box/blobs/uploads/"))(node, key)


def probe_timeseries(node, key):
    write = ("POST", "/write?db=box", f"cpu,host={CANARY} value=1")
    assert http(node, "timeseries", node.ready, *write).status == 204
    return over_http("timeseries", "/prometheus/box/api/v1/query?query=cpu", write)(node, key)


def probe_nfs(node, _):
    with pytest.raises(NfsError):
        Nfs(node).mount("/box")
    return False, False


def probe_smb(node, key):
    node.run("smb", "add", "box")
    client = Smb(node, key) if key else Smb(node, ("", ""), options=["-N"])
    return client.run("get key -").stdout == CANARY.encode(), client.put("written", b"x") == "OK"


# For each protocol: a probe that returns whether a key could read and write main's data, and the rules for both.
PROTOCOLS = {
    "s3": (
        lambda node, key: succeeds(
            lambda: s3_client(node, key).get_object(Bucket="box", Key="key"),
            lambda: s3_client(node, key).put_object(Bucket="box", Key="written"),
        ),
        "main-reader",
        "main-writer",
    ),
    "api": (
        lambda node, key: tuple(
            send(node, key, method, path, body).status < 300
            for method, path, body in [("GET", "objects/box/key", None), ("PUT", "objects/box/written", b"x")]
        ),
        "main-reader",
        "main-writer",
    ),
    "web": (probe_web, "main-reader", "main-writer"),
    "webdav": (over_http("webdav", "/box/key", ("PUT", "/box/written", "x")), "main-reader", "main-writer"),
    "rest": (over_http("rest", "/box/key", ("POST", "/box/key", '{"a": 1}')), "main-reader", "main-writer"),
    "timeseries": (probe_timeseries, "main-reader", "main-writer"),
    "postgres": (probe_postgres, "main-reader", "main-writer"),
    "redis": (probe_redis, "main-reader", "main-writer"),
    # Attaching a volume is a write. Readers get only its snapshots.
    "nbd": (probe_nbd, "main-writer", "main-writer"),
    "smb": (probe_smb, "main-reader", "main-writer"),
    "ldap": (probe_ldap, "main-reader", "main-admin"),
    "registry": (probe_registry, "main-reader", "main-writer"),
    "functions": (
        lambda node, key: (False, http(node, "functions", key, "POST", "/box").status == 404),
        "main-admin",
        "main-admin",
    ),
    # These have no credentials, and serve only what an administrator has exported or published.
    "nfs": (probe_nfs, "main-admin", "main-admin"),
    "ipfs": (over_http("ipfs", "/ipfs/{cid}", ("PUT", "/ipfs/", "x")), "main-admin", "main-admin"),
    "solid": (over_http("solid", "/box/key", ("PUT", "/box/key", "x")), "main-admin", "main-admin"),
    "ingress": (over_http("ingress", "/box/key", ("PUT", "/box/key", "x")), "main-admin", "main-admin"),
    "mirror": (over_http("mirror", "/box/key", ("PUT", "/box/key", "x")), "main-admin", "main-admin"),
}
# test_access_ipfs.py fetches unpublished blocks over Bitswap, which has no credentials either.
# test_netboot.py checks that only listed machines get the installer.
ELSEWHERE = {"bitswap", "netboot"}


def test_every_route_and_protocol_has_a_rule(node):
    assert set(routes(node)) == set(RULES), "add or remove the route in access_rules.txt"
    assert set(node.ready["endpoints"]) == set(PROTOCOLS) | ELSEWHERE, "add a probe to PROTOCOLS"


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_protocols(node, protocol):
    probe, *rules = PROTOCOLS[protocol]
    assert {caller: probe(node, node.callers[caller]) for caller in CALLERS} == {
        caller: tuple(caller in ADMITS[rule] for rule in rules) for caller in CALLERS
    }


@pytest.mark.parametrize("caller", CALLERS[:-1])
def test_s3_operations_change_and_reveal_nothing_without_the_right(node, caller):
    client, before, succeeded = s3_client(node, node.callers[caller]), changes(node, caller), set()
    model = client.meta.service_model
    assert len(model.operation_names) > 90
    samples = {
        "Bucket": "box",
        "Key": "key",
        "CopySource": "box/key",
        "PartNumber": 1,
        "Body": b"x",
        "AnnotationPayload": b"x",
    }
    for name in set(model.operation_names) - {"CreateBucket"}:
        shape = model.operation_model(name).input_shape
        skeleton = ArgumentGenerator(use_member_names=True).generate_skeleton(shape)
        arguments = {
            member: skeleton[member]
            for member in {*shape.required_members, shape.serialization.get("payload")} - {None}
        }
        arguments |= {member: value for member, value in samples.items() if member in arguments}
        with contextlib.suppress(ClientError, BotoCoreError):
            reply = getattr(client, xform_name(name))(**arguments)
            if not (name.startswith("List") and reply.get("Buckets") == []) and reply.get(
                "Deleted", not reply.get("Errors")
            ):
                succeeded.add(name)
    assert changes(node, caller) == before
    if caller == "reader":
        assert {"GetObject", "ListObjectsV2", "ListBuckets"} <= succeeded
        succeeded = {name for name in succeeded if not name.startswith(("Get", "Head", "List", "Select"))}
    assert not succeeded


def test_a_revocation_ends_idle_and_busy_connections(node):
    key = own_key(node, person(node, "leaver", "--role", "writer"))
    node.s3().put_object(Bucket="box", Key="large", Body=large_body())
    downloads = [
        fetch(s3(node, key).generate_presigned_url("get_object", {"Bucket": "box", "Key": "large"})),
        send(node, key, "GET", "objects/box/large"),
        http(node, "webdav", key, "GET", "/box/large"),
    ]
    uploads = [
        ("POST", "registry", f"/v2/box/blobs/uploads/?digest=sha256:{'0' * 64}"),
        ("PUT", "registry", "/v2/box/manifests/late"),
        ("PUT", "webdav", "/box/unfinished"),
        ("POST", "rest", "/box/key"),
        ("POST", "timeseries", "/write?db=box"),
    ]
    sockets = {path: stalled_upload(method, node.ready["endpoints"][name] + path, basic(key)) for method, name, path in uploads}
    presigned = s3(node, key).generate_presigned_url("put_object", {"Bucket": "box", "Key": "unfinished", "ContentType": "text/plain"})
    sockets["s3"] = stalled_upload("PUT", presigned)
    sockets["ldap"] = socket.create_connection(("127.0.0.1", port(node, "ldap")))
    name, secret = b"uid=leaver,ou=people,dc=stead", key["secret_key"].encode()
    bind = b"\x02\x01\x03\x04%c%s\x80%c%s" % (len(name), name, len(secret), secret)
    sockets["ldap"].sendall(b"\x30%c\x02\x01\x01\x60%c%s" % (len(bind) + 5, len(bind), bind))
    assert b"\x0a\x01\x00" in sockets["ldap"].recv(100)
    events, redis, database, disk = (
        send(node, key, "GET", "events?stream=bucket%2Fbox"),
        resp.connect(node, key, "box"),
        postgres(node, key),
        nbd.connect(node, export(node, key)),
    )
    database.execute("begin")
    sockets |= {"redis": redis.socket} | {
        name: socket.fromfd(number, socket.AF_INET, socket.SOCK_STREAM)
        for name, number in [("postgres", database.fileno()), ("nbd", disk.call("aio_get_fd"))]
    }
    assert events.status == 200
    assert not select.select(sockets.values(), [], [], 1)[0]

    node.run("key", "revoke", key["access_key"])
    revoked = time.monotonic()
    assert b"closed" in events.read()
    for connection in sockets.values():
        read_until_closed(connection)
    assert all(is_aborted(download) for download in downloads)
    print(f"all connections ended after {time.monotonic() - revoked:.1f} s")


def test_a_role_gets_no_volume_token_for_another_user(node):
    assert (
        call(node, node.callers["writer"], "POST", "volumes/box/token", {"access_key": node.ready["access_key"]}).status
        == 403
    )


def test_the_operator_cannot_obtain_keys(node):
    operator = person(node, "operator", "--role", "operator")
    for method, path in routes(node):
        if re.search("/(ticket|approve|keys|kit|rotate|config|import|friends/|netboot/|upgrade/|backup/(state|block|log))|-kit", path):
            assert outcome(node, operator, method, path)[0], path


def test_a_member_has_nothing_outside_its_home(node):
    key = own_key(node, person(node, "relative", "--role", "member"))
    before = changes(node, "relative")
    assert [name for name, (probe, *_) in PROTOCOLS.items() if any(probe(node, key))] == ["ldap"], "only its own entry"
    admitted = set()
    for route in routes(node):
        _, status, shows_content = outcome(node, key, *route)
        assert not shows_content and status < 500, route
        if status < 300 and RULES[route] != "public":
            admitted.add(route[1].removeprefix("/api/v1/"))
            if route[0] == "GET" and not re.search("guides|recipients", route[1]):
                assert b'"box' not in send(node, key, "GET", request_for(node, *route)[0]).read(), route
    assert " ".join(sorted(admitted)) == FOR_MEMBERS
    assert changes(node, "relative") == before


# Last, because the writer deletes the sample data.
@pytest.mark.parametrize("caller", CALLERS)
def test_routes(node, caller):
    before, wrong = changes(node, caller), []
    for route in routes(node):
        is_refused, status, shows_content = outcome(node, node.callers[caller], *route)
        if is_refused == (caller in ADMITS[RULES[route]]) or status >= 500:
            wrong.append((*route, RULES[route], status))
        assert not shows_content or caller in ADMITS["main-reader"], route
    assert not wrong, "\n".join(map(str, wrong))
    assert caller == "writer" or changes(node, caller) == before
