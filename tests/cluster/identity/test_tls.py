"""TLS on every listener: the cluster CA, certificate files, ACME against pebble, HTTP/2 and contexts."""

import json
import os
import pathlib
import socket
import ssl
import subprocess
import urllib.parse

import pytest
from kinds import pinned
from nodes import BINARY, wait_for
from test_clocks import with_clock
from test_compatibility import unpack
from test_matrix import start


def run(*command, check=True, **options):
    done = subprocess.run([*map(str, command)], capture_output=True, text=True, timeout=120, check=False, **options)
    assert not check or done.returncode == 0, (command, done.stdout, done.stderr)
    return done


def port(node, gateway="s3"):
    return urllib.parse.urlsplit(node.ready["endpoints"][gateway]).port


def serial(node, ca, name="127.0.0.1"):
    """The serial number of the node's certificate for `name`, or None if strict verification fails."""
    context = ssl.create_default_context(cafile=ca)
    context.verify_flags |= ssl.VERIFY_X509_STRICT
    try:
        with (
            socket.create_connection(("127.0.0.1", port(node)), timeout=60) as plain,
            context.wrap_socket(plain, server_hostname=name) as stream,
        ):
            return stream.getpeercert()["serialNumber"]
    except ssl.SSLCertVerificationError:
        return None


def warnings(node):
    return " ".join(check["message"] for check in node.json("tls", "status")["checks"] if check["verdict"] != "ok")


def cluster_ca(node):
    path = pathlib.Path(f"{node.data}-ca.pem")
    path.write_text(node.run("tls", "ca").stdout)
    return path


def self_signed(path, names="DNS:own.test,DNS:localhost", age_days=0):
    """Writes a 90-day certificate and its key to one file."""
    path.write_text(
        run(
            *with_clock(FAKETIME=f"-{age_days}d"),
            *f"openssl req -x509 -subj /CN={path.stem} -newkey ec -pkeyopt ec_paramgen_curve:P-256".split(),
            *f"-nodes -keyout - -days 90 -addext subjectAltName={names}".split(),
        ).stdout
    )
    return path


def assert_keys_are_sealed(node):
    log = node.run("log", "--json").stdout
    assert "BEGIN CERTIFICATE" in log
    for text in (log, pathlib.Path(node.data, "tls.json").read_text()):
        assert "PRIVATE KEY" not in text and "key_pkcs8" not in text


@pytest.mark.essential
def test_every_listener_serves_http1_and_http2(cluster, tmp_path, monkeypatch):
    node = cluster.found("--tls", "auto", "--tls-name", "Stead.test")
    ca, endpoints = cluster_ca(node), node.ready["endpoints"]
    curl = ["curl", "-sS", "--noproxy", "*", "--cacert", ca]
    for gateway in ("s3", "api", "web", "ipfs"):
        for version, tls in (("1.1", "1.2"), ("2", "1.3")):
            options = [f"--http{version}", "--tls-max", tls, "-o", os.devnull, "-w", "%{http_version}"]
            assert run(*curl, *options, endpoints[gateway]).stdout == version
        assert "Use https://" in run(*curl, f"http://127.0.0.1:{port(node, gateway)}").stdout

    monkeypatch.setenv("AWS_CA_BUNDLE", str(ca))
    s3, data = node.s3(), os.urandom(5 << 20)
    s3.create_bucket(Bucket="secure")
    statement = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::secure/*"}
    statement["Condition"] = {"Bool": {"aws:SecureTransport": "true"}}
    s3.put_bucket_policy(Bucket="secure", Policy=json.dumps({"Version": "2012-10-17", "Statement": [statement]}))
    encrypted = {"Bucket": "secure", "Key": "sse-c", "SSECustomerAlgorithm": "AES256", "SSECustomerKey": "k" * 32}
    s3.put_object(Body=b"secret", **encrypted)
    assert s3.get_object(**encrypted)["Body"].read() == b"secret"

    source, copy, url = tmp_path / "source", tmp_path / "copy", f"{endpoints['s3']}/secure"
    source.write_bytes(data)
    signed = [*curl, "--http2", "--fail-with-body", "--aws-sigv4", "aws:amz:us-east-1:s3"]
    signed += ["-u", "{access_key}:{secret_key}".format(**node.ready), "-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]
    assert "HTTP/2 100" in run(*signed, "-i", "-H", "Expect: 100-continue", "-T", source, f"{url}/large").stdout
    run(*signed, "-T", "-", f"{url}/stream", input="unknown length")
    assert s3.get_object(Bucket="secure", Key="large")["Body"].read() == data
    assert f"content-length: {len(data)}" in run(*signed, "-I", f"{url}/large").stdout
    run(*curl, "--http2", "-o", copy, f"{url}/large")
    assert copy.read_bytes() == data
    assert run(*signed, f"https://secure.s3.localhost:{port(node)}/stream").stdout == "unknown length"

    # The console accepts the certificate's names, and a cookie header that HTTP/2 has split.
    assert node.ready["console_link"].startswith("https://")
    console = [*curl, "-fi", "--connect-to", "::127.0.0.1:", f"https://stead.test:{port(node, 'web')}/session"]
    response = run(*console, "--json", json.dumps({"token": node.ready["console_link"].split("#")[1]})).stdout
    cookie = response.split("set-cookie: ")[1].splitlines()[0]
    assert "Secure" in cookie
    run(*console, "-H", "cookie: a=b", "-H", f"cookie: {cookie.split(';')[0]}")
    node.json("status")
    assert 'tls_certificate_expiry_timestamp_seconds{id="node"}' in node.metrics()


def test_tls_survives_joins_crashes_without_quorum_and_restores(cluster, tmp_path):
    first = cluster.found("--tls", "auto")
    ca = cluster_ca(first)
    assert serial(cluster.add(), ca) and serial(cluster.add(), ca)
    cluster.settle()
    last = cluster.nodes[2]
    assert not serial(last, ca, "new.test")
    first.run("config", "set", "tls.names", '["new.test"]')
    wait_for(lambda: serial(last, ca, "new.test"))
    first.run("backup", "create", str(tmp_path / "backup"))
    assert_keys_are_sealed(first)
    cluster.end()
    assert serial(last.start(), ca)
    assert last.run("tls", "ca").stdout == ca.read_text()
    last.kill()

    restored = cluster.new()
    cluster.nodes.append(restored)
    restored.run("backup", "restore", str(tmp_path / "backup"))
    assert serial(restored.start(), ca)
    assert restored.stop() == 0
    assert restored.start("--tls", "off").ready["endpoints"]["s3"].startswith("http://")
    assert "STEAD-0402" in restored.run("tls", "ca", check=False).stderr


def test_a_new_address_is_added_to_the_certificate(lab, cluster):
    node = cluster.found("--tls", "auto")
    ca = cluster_ca(node)
    assert not serial(node, ca, "127.0.0.9")
    run("ip", "address", "add", "127.0.0.9/8", "dev", "lo")
    wait_for(lambda: serial(node, ca, "127.0.0.9"))


def test_a_node_that_defaults_to_tls_refuses_unusable_files(cluster, tmp_path):
    node = cluster.found()
    assert node.stop() == 0

    # A first start beyond loopback leaves this empty cache.
    pathlib.Path(node.data, "tls.json").touch()
    missing = str(tmp_path / "missing.pem")
    refused = node.run("up", "--listen", "localhost:0", "--tls-cert", missing, "--tls-key", missing, check=False)
    assert refused.returncode == 1 and "STEAD-0400" in refused.stderr


def test_certificate_files_are_shared_and_bad_ones_keep_the_previous(cluster, tmp_path):
    old, new = self_signed(tmp_path / "old.pem", age_days=80), self_signed(tmp_path / "new.pem")
    live = tmp_path / "live.pem"
    options = ["--tls-cert", str(live), "--tls-key", str(live)]
    refused = cluster.new().run("up", "--listen", "localhost:0", *options, check=False)
    assert refused.returncode == 1 and "STEAD-0400" in refused.stderr

    # An existing plaintext cluster turns TLS on one node at a time.
    node, other = cluster.of(2).nodes
    live.write_text(old.read_text())
    node.stop()
    assert node.start(*options).ready["endpoints"]["s3"].startswith("https://own.test:")
    wait_for(lambda: "STEAD-0402" in json.dumps(other.status()["warnings"]))
    other.stop()
    other.start()
    wait_for(lambda: serial(other, old, "own.test"))
    assert serial(other, cluster_ca(node)) and "expires on" in warnings(other)
    key = ["--access-key", node.ready["access_key"], "--secret-key", node.ready["secret_key"]]
    for host, ca, code in (("localhost", old, 0), ("localhost", new, 1), ("127.0.0.1", old, 1)):
        server = f"https://{host}:{port(node, 'api')}"
        assert run(BINARY, "ls", "--server", server, "--ca-cert", ca, *key, check=False).returncode == code

    for content, cause in (
        (new.read_text()[:-100], "truncated"),
        (old.read_text().split("-----BEGIN CERT")[0] + new.read_text(), "does not match"),
        (self_signed(tmp_path / "expired.pem", age_days=100).read_text(), "expired"),
    ):
        live.write_text(content)
        wait_for(lambda cause=cause: cause in warnings(node))
        assert serial(node, old, "own.test")
    node.kill()
    assert serial(node.start(*options), old, "own.test")
    live.write_text(new.read_text(), encoding="utf-8-sig", newline="\r\n")
    wait_for(lambda: all(serial(one, new, "own.test") and not warnings(one) for one in cluster.nodes))
    assert_keys_are_sealed(node)


def test_certificate_files_are_never_silently_ignored(cluster, tmp_path):
    node, file = cluster.found(), str(self_signed(tmp_path / "own.pem"))
    node.run("config", "set", "tls.mode", "off")
    node.stop()
    assert node.start("--tls-cert", file, "--tls-key", file).ready["endpoints"]["s3"].startswith("https://")
    node.stop()
    pathlib.Path(node.data, "stead.toml").write_text(f"[tls]\ncert_file = '{file}'\nkey_file = '{file}'")
    assert "tls.mode is off" in json.dumps(node.start().json("status")["warnings"])
    refused = node.run("service", "install", "--dry-run", "--tls-cert", "/root/a.pem", "--tls-key", file, check=False)
    assert refused.returncode == 2 and "hides /root/a.pem" in refused.stderr


def test_contexts_remember_a_cluster(cluster, tmp_path):
    node = cluster.found("--tls", "auto")
    ca, url, secret = cluster_ca(node), node.ready["endpoints"]["api"], node.ready["secret_key"]

    def stead(*command, **options):
        return run(BINARY, *command, env={"HOME": str(tmp_path)}, **options)

    def add(name, server, secret, *more):
        key = ["--access-key", node.ready["access_key"], "--secret-key", secret]
        return stead("context", "add", name, "--server", server, *key, *more, check=False)

    assert "--ca-cert" in add("prod", url, secret).stderr
    assert "requires TLS" in add("prod", url.replace("https", "http"), secret).stderr
    assert "invalid context name" in add("../prod", url, secret, "--ca-cert", ca).stderr
    assert add("prod", url, "wrong", "--ca-cert", ca).returncode == 1
    assert not list(tmp_path.iterdir())
    assert add("prod", url, secret, "--ca-cert", ca).returncode == 0
    assert "--force" in add("prod", url, secret, "--ca-cert", ca).stderr
    ca.unlink()
    stead("--context", "prod", "bucket", "create", "remote")
    stead("context", "use", "prod")
    assert "remote" in stead("ls").stdout
    assert stead("ls", "--data", tmp_path / "none", check=False).returncode == 1
    wrong_clock = run(*with_clock(FAKETIME="-2y"), BINARY, "ls", env={"HOME": str(tmp_path)}, check=False)
    assert "check this machine's clock" in wrong_clock.stderr
    node.stop()
    assert "stead context use local" in stead("ls", check=False).stderr
    assert stead("ls", "--context", "prod", "--data", node.data, check=False).returncode == 2
    assert secret not in stead("context", "list", "--json").stdout
    assert all(path.stat().st_mode & 0o077 == 0 for path in tmp_path.rglob("*"))
    assert "default context is local" in stead("context", "remove", "prod").stdout
    assert not list(tmp_path.rglob("prod*"))


def is_listening(number, host="127.0.0.1"):
    with socket.socket() as probe:
        return probe.connect_ex((host, number)) == 0


@pytest.fixture
def pebble(lab, cluster, tmp_path):
    """Starts pebble and its DNS server, which resolves every name to 127.0.0.2. `lab` makes the fixed ports private."""
    processes = []

    def start(lifetime):
        certificate = str(self_signed(tmp_path / "pebble.pem", "IP:127.0.0.1"))
        config = {
            "listenAddress": "127.0.0.1:14000",
            "managementListenAddress": "127.0.0.1:15000",
            "certificate": certificate,
            "privateKey": certificate,
            "httpPort": 5002,
            "certificateValidityPeriod": lifetime,
            "profiles": {"default": {"validityPeriod": lifetime}},
        }
        (tmp_path / "pebble.json").write_text(json.dumps({"pebble": config}))
        env = {**os.environ, "PEBBLE_VA_NOSLEEP": "1", "PEBBLE_WFE_NONCEREJECT": "0", "PEBBLE_AUTHZREUSE": "0"}
        dns = "-dns01 127.0.0.1:8053 -management 127.0.0.1:8055 -defaultIPv4 127.0.0.2 -defaultIPv6="
        for command in (
            f"pebble-challtestsrv {dns} -http01= -https01= -tlsalpn01=",
            "pebble -strict -config pebble.json -dnsserver 127.0.0.1:8053",
        ):
            processes.append(subprocess.Popen(command.split(), cwd=tmp_path, env=env))
        wait_for(lambda: all(map(is_listening, (8055, 14000, 15000))))
        root = tmp_path / "root.pem"
        run("curl", "-f", "--noproxy", "*", "--cacert", certificate, "-o", root, "https://127.0.0.1:15000/roots/0")
        cluster.settings = f'[acme]\ndirectory = "https://127.0.0.1:14000/dir"\nca_file = "{certificate}"\n'
        return root

    yield start
    for process in processes:
        process.kill()
        process.wait()


def test_http01_is_answered_by_any_node_and_renews_without_a_restart(cluster, pebble):
    root, common = pebble(lifetime=30), cluster.settings
    cluster.settings = common + 'http_listen = "127.0.0.2:5002"'
    public = cluster.found("--tls", "auto")
    assert not is_listening(5002, "127.0.0.2")
    cluster.settings = common + 'http_listen = "127.0.0.3:5002"\ndomains = ["S3.example.test"]'
    cluster.add()
    first = wait_for(lambda: serial(public, root, "s3.example.test"), 180)
    for node in cluster.nodes:
        wait_for(lambda node=node: serial(node, root, "s3.example.test") not in (None, first), 180)
    wait_for(lambda: not is_listening(5002, "127.0.0.2"))
    assert_keys_are_sealed(public)
    cluster.nodes[1].stop()
    wait_for(lambda: "expired" in warnings(public), 180)


def test_the_acme_certificate_follows_the_cluster_name(cluster, pebble):
    root = pebble(lifetime=90 * 86400)
    cluster.settings += 'http_listen = "127.0.0.2:5002"'
    node = cluster.found()
    node.run("setup", "--name", "first.example.test", "--tls", "acme")
    wait_for(lambda: serial(node, root, "first.example.test"), 180)
    node.run("setup", "--name", "second.example.test")
    wait_for(lambda: serial(node, root, "second.example.test"), 180)
    assert serial(node, cluster_ca(node), "app.second.example.test")


HOOK = """#!/bin/sh
echo "$1 $2" >> "$0.log"
if [ "$1" = present ]; then action=set-txt; else action=clear-txt; fi
curl -fsS --noproxy '*' -d "{\\"host\\": \\"$2\\", \\"value\\": \\"$3\\"}" http://127.0.0.1:8055/$action
"""


def test_dns01_runs_the_hook_and_a_failed_renewal_keeps_the_certificate(cluster, pebble, tmp_path):
    root, hook = pebble(lifetime=90 * 86400), tmp_path / "hook"
    hook.write_text(HOOK)
    hook.chmod(0o700)
    leader = cluster.found("--tls", "auto")
    cluster.settings += f'dns_hook = "{hook}"'
    node = cluster.add()
    domains = ["config", "set", "acme.domains", '["example.test", "*.example.test"]']
    assert "dns-01" in leader.run(*domains, check=False).stderr
    leader.run("config", "set", "acme.challenge", "dns-01")
    leader.run(*domains)
    first = wait_for(lambda: serial(leader, root, "bucket.example.test"), 180)
    calls = (tmp_path / "hook.log").read_text().splitlines()
    assert calls == [f"{action} _acme-challenge.example.test." for action in ["present"] * 2 + ["cleanup"] * 2]

    for script, cause in (("exit 3", "exit status: 3"), ("exit 0", "TXT")):
        hook.write_text(f"#!/bin/sh\n{script}\n")
        wait_for(lambda cause=cause: cause in node.run("tls", "renew", check=False).stderr)
        assert "STEAD-0401" in json.dumps(node.status()["warnings"])
        assert serial(node, root, "example.test") == first
    hook.write_text(HOOK)
    wait_for(lambda: node.run("tls", "renew", check=False).returncode == 0)
    assert serial(node, root, "example.test") not in (None, first) and not warnings(node)

    leader.run("config", "unset", "acme.domains")
    assert leader.run("tls", "remove", "ca", check=False).returncode == 1
    leader.run("tls", "remove", "acme")
    wait_for(lambda: not serial(node, root, "example.test"))


def test_the_ca_vouches_only_for_the_clusters_names(cluster):
    node = cluster.found()
    node.run("config", "set", "tls.names", '["first.example.org"]')
    node.stop()
    node.start("--tls", "auto")
    old = cluster_ca(node).rename(f"{node.data}-old.pem")
    constraints = run("openssl", "x509", "-in", old, "-noout", "-ext", "nameConstraints").stdout
    assert "critical" in constraints and "DNS:first.example.org\n" in constraints and "DNS:example.org" not in constraints
    node.run("config", "set", "web.url", "https://nas.home.arpa")
    wait_for(lambda: serial(node, old, "nas.home.arpa"))
    assert cluster_ca(node).read_text() == old.read_text()

    # A later public name or address needs the new copy of the CA. The earlier names work with both.
    node.run("config", "set", "cluster.name", "home.example.net")
    node.run("config", "set", "tls.names", '["first.example.org", "203.0.113.7"]')
    wait_for(lambda: all(serial(node, cluster_ca(node), name) for name in ("a.s3.home.example.net", "203.0.113.7")))
    assert not serial(node, old, "home.example.net")
    for name in ("first.example.org", "nas.home.arpa", "localhost"):
        assert serial(node, old, name) and serial(node, cluster_ca(node), name), name
    assert not warnings(node)


def test_the_ca_is_replaced_without_cutting_off_clients(cluster):
    first = cluster.found("--tls", "auto")
    second = cluster.add()
    old = cluster_ca(first).rename(f"{first.data}-old.pem")
    for command in (["replace-ca", "--finish"], ["replace-ca", "--cancel"], ["ca", "--next"]):
        assert "no new CA is prepared" in first.run("tls", *command, check=False).stderr

    discarded = first.json("tls", "replace-ca")["next_ca"]
    assert first.json("tls", "replace-ca", "--cancel")["ca"] == old.read_text()
    prepared = first.json("tls", "replace-ca")["next_ca"]
    assert prepared != discarded and second.json("tls", "replace-ca")["next_ca"] == prepared
    assert "not in use yet" in warnings(first)

    # A name that is added in between works with both.
    first.run("config", "set", "tls.names", '["later.example.org"]')
    wait_for(lambda: serial(first, cluster_ca(first), "later.example.org"))
    both, new = cluster_ca(first), pathlib.Path(f"{first.data}-new.pem")
    new.write_text(first.run("tls", "ca", "--next").stdout)
    assert pathlib.Path(first.data, "tls-ca.pem").read_text() == both.read_text()
    assert serial(second, old) and serial(second, both) and not serial(second, new)

    first.run("tls", "replace-ca", "--finish")
    for node in (first, second):
        wait_for(lambda node=node: serial(node, new, "later.example.org"))
        assert serial(node, both) and not serial(node, old) and not warnings(node)
    assert_keys_are_sealed(first)

    cluster.end()
    assert serial(second.start(), new)


def test_doctor_asks_to_replace_a_ca_without_constraints(cluster, tmp_path):
    unpack("cluster-2bb81c58", cluster.directory)
    with pinned.loaded(cluster, tmp_path):
        start(*cluster.nodes, options=("--tls", "auto"))
        node = cluster.nodes[0]

        def advice():
            return [check["next"] for check in node.health_checks() if check["name"] == "certificates" and check["verdict"] != "ok"]

        wait_for(lambda: advice() == ["run `stead tls replace-ca`"])
        wait_for(lambda: node.run("tls", "replace-ca", check=False).returncode == 0)
        node.run("tls", "replace-ca", "--finish")
        wait_for(lambda: not advice())
        assert "DNS:local\n" in run("openssl", "x509", "-in", cluster_ca(node), "-noout", "-ext", "nameConstraints").stdout
