"""A node behind real nginx with TLS, configured from docs/how-to/proxy.md.

Clients connect from 127.0.0.1. nginx connects from 127.0.0.2, the only trusted address.
"""

import http.client
import json
import os
import pathlib
import shutil
import socket
import ssl
import subprocess
from urllib.parse import urlsplit

import boto3
import pytest
import urllib3
from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.config import Config
from botocore.credentials import Credentials
from nodes import wait_for
from raw import Raw

PAGE = (pathlib.Path(__file__).parents[3] / "docs/how-to/proxy.md").read_text()
GATEWAYS = ["s3", "api", "web", "ipfs"]
# nginx's defaults rewrite Host, buffer both directions and use HTTP/1.0.
TUNING = ("proxy_http_version", "proxy_request_buffering", "proxy_buffering", "proxy_set_header Host")


def example(language):
    return PAGE.split(f"```{language}\n")[1].split("```")[0]


class Site:
    """A node, the configuration of its proxy, and clients that go through the proxy."""

    def __init__(self, cluster):
        self.cert = str(cluster.directory / "cert.pem")
        command = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=test"
        command += " -addext subjectAltName=IP:127.0.0.1 -keyout key.pem -out cert.pem"
        subprocess.run(command.split(), cwd=cluster.directory, check=True, capture_output=True)
        reserved = [socket.create_server(("127.0.0.1", 0)) for _ in GATEWAYS]
        hosts = [f"127.0.0.1:{one.getsockname()[1]}" for one in reserved]
        self.url = {name: f"https://{hosts[n]}" for n, name in enumerate(GATEWAYS)}
        cluster.settings = example("toml").replace("127.0.0.1", "127.0.0.2") + "[s3]\naccess_log_seconds = 1\n"
        for n, host in enumerate(hosts):
            cluster.settings = cluster.settings.replace(f"stead.home:830{n}", host)
        self.node = cluster.found()
        self.direct = self.node.ready["endpoints"]
        self.config = example("nginx").replace("/etc/stead", str(cluster.directory))
        for n, name in enumerate(GATEWAYS):
            self.config = self.config.replace(f"listen 830{n}", f"listen {hosts[n]}")
            self.config = self.config.replace(f"http://127.0.0.1:730{n}", self.direct[name])
            reserved[n].close()
        self.key = (self.node.ready["access_key"], self.node.ready["secret_key"])
        config = Config(signature_version="s3v4", retries={"total_max_attempts": 1}, proxies={})
        session = boto3.Session(*self.key, region_name="us-east-1")
        self.s3 = session.client("s3", endpoint_url=self.url["s3"], verify=self.cert, config=config)

    def send(self, url, method="GET", body=None, headers=None):
        url = urlsplit(url)
        connection = http.client.HTTPConnection(url.netloc, timeout=60)
        if url.scheme == "https":
            context = ssl.create_default_context(cafile=self.cert)
            connection = http.client.HTTPSConnection(url.netloc, timeout=60, context=context)
        connection.request(method, url.path + (url.query and f"?{url.query}"), body, headers or {})
        return connection.getresponse()

    def api(self, path, method="GET", body=b"", base=None):
        request = AWSRequest(method, f"{base or self.url['api']}/api/v1{path}", data=body)
        S3SigV4Auth(Credentials(*self.key), "stead", "stead").add_auth(request)
        return self.send(request.url, method, body, dict(request.headers))

    def admit_only(self, address):
        """Opens the bucket to one address, over TLS only."""
        common = {"Principal": "*", "Action": ["s3:GetObject", "s3:PutObject"], "Resource": "arn:aws:s3:::box/*"}
        statements = [
            common | {"Effect": "Allow"},
            common | {"Effect": "Deny", "Condition": {"NotIpAddress": {"aws:SourceIp": address}}},
            common | {"Effect": "Deny", "Condition": {"Bool": {"aws:SecureTransport": "false"}}},
        ]
        self.s3.put_bucket_policy(Bucket="box", Policy=json.dumps({"Version": "2012-10-17", "Statement": statements}))


@pytest.fixture(params=["documented", "defaults"])
def site(cluster, request):
    site, root = Site(cluster), cluster.directory
    lines = [line for line in site.config.splitlines() if request.param == "documented" or not line.startswith(TUNING)]
    lines += [f"{name}_temp_path {root}/{name};" for name in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")]
    head = f"daemon off; master_process off; user root; pid {root}/pid; error_log stderr; events {{}}"
    (root / "nginx.conf").write_text("\n".join([head, "http { access_log off; proxy_bind 127.0.0.2;", *lines, "}"]))
    with subprocess.Popen([shutil.which("nginx") or "/usr/sbin/nginx", "-c", root / "nginx.conf"]) as nginx:
        try:
            wait_for(lambda: (root / "pid").exists() or nginx.poll() is not None)
            site.s3.create_bucket(Bucket="box")
            site.s3.put_object(Bucket="box", Key="k", Body=b"data")
            yield site
        finally:
            nginx.kill()


def test_policies_and_logs_see_the_client(site):
    site.s3.create_bucket(Bucket="logs")
    target = {"LoggingEnabled": {"TargetBucket": "logs", "TargetPrefix": ""}}
    site.s3.put_bucket_logging(Bucket="box", BucketLoggingStatus=target)
    for address, status in [("127.0.0.2", 403), ("127.0.0.9", 403), ("127.0.0.1", 200)]:
        site.admit_only(address)
        claims = {"X-Forwarded-For": address, "X-Forwarded-Proto": "https", "x-stead-secure-transport": "true"}
        assert site.send(f"{site.url['s3']}/box/k", headers=claims).status == status
        assert site.api("/objects/box/k").status == status
        assert site.send(f"{site.direct['s3']}/box/k", headers=claims).status == 403
        assert site.api("/objects/box/k", base=site.direct["api"]).status == 403
    log = wait_for(lambda: site.s3.list_objects_v2(Bucket="logs").get("Contents"))[0]["Key"]
    lines = site.s3.get_object(Bucket="logs", Key=log)["Body"].read().splitlines()
    assert {line.split()[4] for line in lines} == {b"127.0.0.1"}
    with site.api("/events?kind=object.put") as events:
        site.s3.put_object(Bucket="box", Key="live", Body=b"")
        assert b"127.0.0.1:0" in next(line for line in events if b'"key":"live"' in line)


def test_signatures_survive_the_proxy(site):
    body, key = os.urandom(2_500_000), "a b//c+d/../ü"
    site.s3.put_object(Bucket="box", Key=key, Body=body, Metadata={"a_b.c": "1"})
    stored = site.s3.get_object(Bucket="box", Key=key)
    assert (stored["Body"].read(), stored["Metadata"]) == (body, {"a_b.c": "1"})
    hop_by_hop = {"expect": "100-continue", "transfer-encoding": "chunked", "connection": "keep-alive"}
    headers = Raw(site.url["s3"], *site.key).sign("PUT", "/box/k", "", hop_by_hop)
    assert site.send(f"{site.url['s3']}/box/k", "PUT", b"3\r\nnew\r\n0\r\n\r\n", headers).status == 200
    assert site.send(f"{site.url['s3']}/box/k", "PUT", bytes(8 << 20)).status == 403
    assert site.api("/objects/box/k").read() == b"new"


def test_generated_urls_lead_through_the_proxy(site):
    site.admit_only("127.0.0.1")
    link = json.load(site.api("/presign", "POST", b'{"bucket":"box","key":"k"}'))["url"]
    assert site.send(link).read() == b"data"
    upload = {"Bucket": "box", "Key": "m"}
    upload["UploadId"] = site.s3.create_multipart_upload(**upload)["UploadId"]
    part = {"PartNumber": 1, "ETag": site.s3.upload_part(**upload, PartNumber=1, Body=b"x")["ETag"]}
    done = site.s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [part]})
    assert done["Location"] == f"{site.url['s3']}/box/m"
    form, kind = urllib3.encode_multipart_formdata({"key": "f", "acl": "", "file": ("f", b"x")})
    posted = site.send(f"{site.url['s3']}/box?x-job=1", "POST", form, {"Content-Type": kind})
    assert posted.headers["Location"] == f"{site.url['s3']}/box/f"
    rule = {"Condition": {"KeyPrefixEquals": "old"}, "Redirect": {"ReplaceKeyWith": "k"}}
    website = {"IndexDocument": {"Suffix": "k"}, "RoutingRules": [rule]}
    site.s3.put_bucket_website(Bucket="box", WebsiteConfiguration=website)
    host = {"Host": "box.s3-website.localhost"}
    assert site.send(f"{site.url['s3']}/", headers=host).read() == b"data"
    assert site.send(f"{site.url['s3']}/old", headers=host).headers["Location"] == f"https://{host['Host']}/k"
    moved = site.send(f"{site.url['ipfs']}/ipfs/bafkqaaa", headers={"Host": "localhost"})
    assert moved.headers["Location"] == "https://bafkqaaa.ipfs.localhost/"


def test_the_console_uses_a_secure_session(site):
    site.admit_only("127.0.0.1")
    web = site.url["web"]
    page, token = json.load(site.api("/console/link", "POST"))["url"].split("#")
    assert page == f"{web}/signin"
    headers = {"Content-Type": "application/json", "Origin": web}
    cookie = site.send(f"{web}/session", "POST", json.dumps({"token": token}), headers).headers["Set-Cookie"]
    assert "; Secure" in cookie
    for origin, status in [(web, 200), (web.replace("https", "http"), 403)]:
        headers = {"Cookie": cookie.split(";")[0], "Origin": origin}
        assert site.send(f"{web}/api/v1/objects/box/k", headers=headers).status == status


@pytest.mark.parametrize("line", ['trusted = ["10.0.0.0/33"]', 's3_url = "https://a.test/s3"', 'web_url = "a.test"'])
def test_invalid_settings_are_named(cluster, line):
    cluster.settings = f"[proxy]\n{line}\n"
    done = cluster.new().run("up", "--listen", "127.0.0.1:0", check=False)
    assert done.returncode != 0 and f"proxy.{line.split()[0]}" in done.stderr
