"""TLS by default beyond loopback, and the refusal of passwords that other machines send in plain text."""

import base64
import hashlib
import json
import sys
from urllib.parse import quote

from accounts import PASSWORD, call, person, piped, try_sign_in
from lab import NET
from nodes import wait_for
from test_tls import cluster_ca, port, run

REFUSAL = "without TLS"
MODULES = "webdav,registry,rest,timeseries,redis,ldap,nbd,oidc"


def default_node(cluster):
    """A stopped node that gets no TLS option."""
    node = cluster.new()
    node.plaintext = False
    cluster.nodes.append(node)
    return node


def existing_node(cluster, *options):
    """A node beyond loopback that has no TLS and no choice about it, as after an upgrade."""
    node = default_node(cluster)
    address, node.listen = node.listen, "127.0.0.1:0"
    node.start().stop()
    node.listen = address
    return node.start(*options)


def scheme(node):
    return node.ready["endpoints"]["s3"].split(":")[0]


def advice(node):
    return " ".join(check["message"] for check in node.health_checks() if check["verdict"] != "ok")


def curl(*arguments, prefix=()):
    """Returns the status and the body. Without a prefix, the client is on another host than the node."""
    output = run(*prefix, "curl", "-sS", "--noproxy", "*", "-m", "30", "-w", "\n%{http_code}", *arguments).stdout
    body, _, status = output.rpartition("\n")
    return int(status), body


def sign_in(node, *options, prefix=()):
    body = json.dumps({"user": "ana", "password": PASSWORD})
    return curl("--json", body, *options, f"{node.ready['endpoints']['api']}/api/v1/signin/password", prefix=prefix)


def create_ana(node):
    piped(node, PASSWORD, "user", "create", "ana", "--password-stdin")


def test_a_new_node_beyond_loopback_starts_with_tls_and_keeps_it(hosts):
    node = default_node(hosts).start()
    create_ana(node)
    assert scheme(node) == "https"
    assert sign_in(node, "--cacert", cluster_ca(node))[0] == 200

    node.stop()
    node.listen = "127.0.0.1:0"
    assert scheme(node.start()) == "https"


def test_tls_off_allows_passwords(hosts):
    node = default_node(hosts).start("--tls", "off")
    person(node, "ana")
    assert scheme(node) == "http" and "passwords" not in advice(node)


def test_a_node_that_joins_with_tls_leaves_the_other_members_alone(hosts):
    old = existing_node(hosts)
    new = default_node(hosts).start("--join", old.ticket(), wait=False)
    old.run("approve", new.wait_code())
    assert scheme(new.wait_ready()) == "https"
    assert curl("--cacert", cluster_ca(new), new.ready["endpoints"]["s3"])[0] == 403
    hosts.settle()

    old.stop()
    assert scheme(old.start()) == "http"

    # An explicit choice on one node still turns TLS on for the cluster.
    new.stop()
    new.start("--tls", "auto")
    wait_for(lambda: "still serves plaintext" in advice(old))
    old.stop()
    assert scheme(old.start()) == "https"


def test_every_protocol_refuses_secrets_from_another_machine(hosts):
    node = existing_node(hosts, "--enable", MODULES)
    urls, key, secret = node.ready["endpoints"], node.ready["access_key"], node.ready["secret_key"]
    create_ana(node)
    assert scheme(node) == "http" and "refuses passwords" in advice(node)

    # Signed requests keep working, unless they contain a password or an SSE-C key.
    node.s3().create_bucket(Bucket="photos")
    assert call(node, node.ready, "POST", "users/ben", {}).status == 201
    assert call(node, node.ready, "PUT", "users/ben", {"password": PASSWORD}).json["code"] == "STEAD-0209"
    assert try_sign_in(node, "ana").json["detail"] == try_sign_in(node, "ana", "wrong").json["detail"]

    customer_key = bytes(32)
    sse = {"algorithm": "AES256", "key": base64.b64encode(customer_key).decode()}
    sse["key-md5"] = base64.b64encode(hashlib.md5(customer_key).digest()).decode()
    sse_headers = [f"-Hx-amz-server-side-encryption-customer-{name}:{value}" for name, value in sse.items()]
    token = node.json("user", "invite", "ben")["url"].split("#invite=")[1]
    link = json.loads(piped(node, PASSWORD, "share", "link", "photos", "--password-stdin", "--json").stdout)["url"]
    basic = ["-u", f"{key}:{secret}"]
    requests = {
        "sign-in": ["--json", json.dumps({"user": "ana", "password": PASSWORD}), f"{urls['web']}/api/v1/signin/password"],
        "invitation": ["--json", json.dumps({"token": token, "password": PASSWORD}), f"{urls['api']}/api/v1/signin/invitation"],
        "link form": [link],
        "link password": ["-d", f"password={PASSWORD}", link],
        "webdav challenge": [f"{urls['webdav']}/photos/"],
        "webdav": [*basic, f"{urls['webdav']}/photos/"],
        "registry": [*basic, f"{urls['registry']}/v2/"],
        "rest": [*basic, f"{urls['rest']}/shop/items"],
        "timeseries": [*basic, "-d", "up value=1", f"{urls['timeseries']}/write?db=lab"],
        "oidc": ["-u", "client:secret", "-d", "grant_type=refresh_token", f"{urls['web']}/oidc/token"],
        "sse-c": [*sse_headers, f"{urls['s3']}/photos/cat"],
    }
    for name, arguments in requests.items():
        status, body = curl(*arguments)
        assert status in (400, 403) and REFUSAL in body and "--tls off" in body, (name, status, body)
        assert REFUSAL not in curl(*arguments, prefix=node.prefix)[1], f"{name} from the node's own machine"

    redis = f"import redis; print(redis.from_url('redis://{key}:{quote(secret, safe='')}@{NET}.1:{port(node, 'redis')}').ping())"
    clients = {
        "redis": [sys.executable, "-c", redis],
        "ldap": ["ldapwhoami", "-x", "-H", urls["ldap"], "-D", "uid=ana,ou=people,dc=stead", "-w", PASSWORD],
    }
    for name, command in clients.items():
        done = run(*command, check=False)
        assert REFUSAL in done.stdout + done.stderr, (name, done)
        assert run(*node.prefix, *command).stdout.startswith(("True", "dn:")), name


def test_a_trusted_proxy_reports_the_transport(hosts):
    hosts.settings = f'[proxy]\ntrusted = ["{NET}.254/32"]\n'
    node = existing_node(hosts)
    create_ana(node)

    client = "-HX-Forwarded-For:192.0.2.1"
    assert sign_in(node, client, "-HX-Forwarded-Proto:https")[0] == 200
    assert sign_in(node, client, "-HX-Forwarded-Proto:http")[0] == 403
    assert sign_in(node, client, "-HX-Forwarded-Proto:https", prefix=hosts.lab.host().prefix)[0] == 403


def test_the_containers_of_a_node_are_not_another_machine(hosts, lab):
    node, container = existing_node(hosts), lab.host()
    create_ana(node)
    assert sign_in(node, prefix=container.prefix)[0] == 403

    # This is how the scheduler connects a container.
    node.host.inside("ip", "link", "add", "stv1", "type", "veth", "peer", "name", "eth1", "netns", str(container.holder.pid))
    for host, link, own, routed in (
        (node.host, "stv1", "10.213.0.1", "10.213.1.2"),
        (container, "eth1", "10.213.1.2", f"{NET}.1"),
    ):
        host.inside("ip", "address", "add", f"{own}/32", "dev", link)
        host.inside("ip", "link", "set", link, "up")
        host.inside("ip", "route", "add", f"{routed}/32", "dev", link)
    assert sign_in(node, prefix=container.prefix)[0] == 200
