"""OpenID Connect in both directions, passkeys and the console's pages, with Chromium and third-party peers."""

import base64
import json
import os
import subprocess
import time
from pathlib import Path
from urllib.parse import parse_qs, urlencode, urlsplit

import boto3
import pytest
from access import fetch
from accounts import PASSWORD, call, command, person, piped, s3_code, sign_in
from botocore.exceptions import ClientError
from servers import free_port, running
from storage import refused

PEERS = Path(os.environ["STEAD_IDENTITY_JS"])


def browse(node, scenario, **parameters):
    endpoints = node.ready["endpoints"]
    parameters = {
        "data": node.data,
        "console": node.console,
        "api": endpoints["api"],
        "password": PASSWORD,
        **parameters,
    }
    done = subprocess.run(
        ["node", PEERS / "browser.mjs", scenario, json.dumps(parameters)],
        capture_output=True,
        text=True,
        timeout=400,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.fixture
def node(cluster):
    """Passkeys need a host name, and it makes the console another site than the applications."""
    cluster.settings = '[modules]\nenable = ["oidc"]\n'
    node = cluster.found()
    node.console = node.ready["endpoints"]["web"].replace("127.0.0.1", "localhost")
    node.run("config", "set", "web.url", node.console)
    return node


@pytest.mark.parametrize("scenario", ["account", "administration"])
def test_console_pages(node, scenario):
    browse(node, scenario, link=node.json("console")["url"].replace("127.0.0.1", "localhost"))


class Provider:
    def __init__(self, directory):
        self.port, self.key, self.other_key = free_port(), directory / "key.pem", directory / "other.pem"
        self.issuer = f"http://127.0.0.1:{self.port}/application/o/stead/"
        for file in (self.key, self.other_key):
            subprocess.run(["openssl", "genrsa", "-out", file, "2048"], check=True)

    def run(self, node, **env):
        options = [
            "--url",
            self.issuer,
            "--client-id",
            "stead",
            "--secret-stdin",
            "--map",
            "staff=writer",
            "--map",
            "staff=reader",
        ]
        piped(node, "client secret:+%", "sso", "add", "authentik", *options)
        return running(
            ["node", PEERS / "provider.mjs", str(self.port), f"{node.console}/signin", self.key], self.port, **env
        )

    def token(self, key=None, alg="RS256", **claims):
        def encode(data):
            return base64.urlsafe_b64encode(data).rstrip(b"=")

        claims = {
            "iss": self.issuer,
            "aud": "stead",
            "sub": "ci",
            "groups": ["staff"],
            "exp": int(time.time()) + 600,
            **claims,
        }
        signed = b".".join(encode(json.dumps(part).encode()) for part in ({"alg": alg, "kid": "first"}, claims))
        signature = subprocess.check_output(["openssl", "dgst", "-sha256", "-sign", key or self.key], input=signed)
        return (signed + b"." + (b"" if alg == "none" else encode(signature))).decode()


@pytest.mark.parametrize("groups_in_userinfo", ["0", pytest.param("1", marks=pytest.mark.full)])
def test_sign_in_through_a_provider(node, tmp_path, monkeypatch, groups_in_userinfo):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    local = person(node, "kim", "--role", "admin")
    with Provider(tmp_path).run(node, GROUPS_IN_USERINFO=groups_in_userinfo):
        node.run("sso", "test", "authentik")
        browse(node, "external")
        piped(node, "wrong", "sso", "set", "authentik", "--secret-stdin")
        assert "client id or secret" in refused(node, "sso", "test", "authentik")
    command("bucket", "create", "by-lou")
    users = {user["name"]: [grant["role"] for grant in user["roles"]] for user in node.json("user", "list")["users"]}
    assert users == {"kim": ["admin"], "kim@authentik": ["reader", "writer"], "lou": ["reader", "writer"]}
    assert call(node, None, "POST", "signin/providers/authentik/device").json["code"] == "STEAD-0806"
    assert sign_in(node, "kim")["id"] == local["id"]


def test_web_identity_tokens_buy_temporary_credentials(node, tmp_path):
    provider, endpoint = Provider(tmp_path), node.ready["endpoints"]["s3"]
    sts = boto3.client("sts", endpoint_url=endpoint, region_name="us-east-1")

    def assume(token, role="writer", **more):
        issued = sts.assume_role_with_web_identity(
            RoleArn=f"arn:aws:iam::000000000000:role/{role}", RoleSessionName="test", WebIdentityToken=token, **more
        )
        names = {
            "aws_access_key_id": "AccessKeyId",
            "aws_secret_access_key": "SecretAccessKey",
            "aws_session_token": "SessionToken",
        }
        return boto3.client(
            "s3",
            endpoint_url=endpoint,
            region_name="us-east-1",
            **{name: issued["Credentials"][field] for name, field in names.items()},
        )

    node.s3().create_bucket(Bucket="box")
    with provider.run(node):
        writer, reader = assume(provider.token()), assume(provider.token(), "reader")
        writer.put_object(Bucket="box", Key="a", Body=b"a")
        assert fetch(reader.generate_presigned_url("get_object", {"Bucket": "box", "Key": "a"})).read() == b"a"
        assert s3_code(reader.put_object, Bucket="box", Key="a") == "AccessDenied"
        for reason, token, *role in [
            ("ExpiredTokenException", provider.token(exp=int(time.time()) - 5)),
            ("ExpiredTokenException", provider.token(exp=None)),
            ("not valid yet", provider.token(nbf=int(time.time()) + 3600)),
            ("not signed", provider.token(alg="none")),
            ("shared secret", provider.token(alg="HS256")),
            ("signature does not match", provider.token(provider.other_key)),
            ("unknown issuer", provider.token(iss=provider.issuer.replace("stead", "other"))),
            ("another audience", provider.token(aud=["other"])),
            ("no groups claim", provider.token(groups=None)),
            ("not a signed JSON Web Token", "a.b.c"),
            ("AccessDenied", provider.token(), "admin"),
        ]:
            with pytest.raises(ClientError, match=reason):
                assume(token, *role)
        writer.put_object(Bucket="box", Key="b")
        with pytest.raises(ClientError, match="mapped to a role"):
            assume(provider.token(groups=[]))
    assert s3_code(writer.put_object, Bucket="box", Key="b") in ("AccessDenied", "InvalidAccessKeyId")


@pytest.mark.essential
def test_openid_client_signs_in_refreshes_and_logs_out(cluster, node):
    port = free_port()
    node.run("group", "create", "family")
    person(node, "ana", "--group", "family", "--email", "ana@example.org", "--display-name", "Ana Maria Lee")
    person(node, "ben")
    uris = {"--redirect-uri": "callback", "--post-logout-uri": "bye", "--backchannel-logout-uri": "notice"}
    added = node.json(
        "oidc",
        "add",
        "wiki",
        "--group",
        "family",
        *(f"{option}=http://127.0.0.1:{port}/{path}" for option, path in uris.items()),
    )
    browse(node, "client", port=port, secret=added["client_secret"], other=cluster.add().ready["endpoints"]["web"])


def test_invalid_requests_are_refused_and_rotation_replaces_the_signing_key(node):
    uri = "https://wiki.example.org/callback"
    node.run("oidc", "add", "wiki", "--public", "--redirect-uri", uri)
    assert "wildcard" in refused(node, "oidc", "add", "bad", "--redirect-uri", "https://*.example.org/")

    assert "session cookies" in refused(node, "oidc", "add", "bad", "--origin", "http://localhost:8096")

    def authorize(**more):
        return fetch(
            f"{node.console}/oidc/authorize?"
            + urlencode({"client_id": "wiki", "response_type": "code", "scope": "openid", "redirect_uri": uri, **more})
        )

    for other in (uri + "/", uri + "?a", uri.replace("wiki", "evil"), ""):
        response = authorize(redirect_uri=other)
        assert (response.status, response.getheader("location")) == (400, None) and b"not registered" in response.read()
    for reason, more in [
        ("PKCE", {}),
        ("S256", {"code_challenge": "a" * 43}),
        ("response_type", {"response_type": "token"}),
    ]:
        assert reason in parse_qs(urlsplit(authorize(**more).getheader("location")).query)["error_description"][0]
    assert json.load(fetch(f"{node.console}/oidc/token", "POST", "client_id=other"))["error"] == "invalid_client"
    assert (
        json.load(fetch(f"{node.console}/oidc/token", "POST", "client_id=wiki&grant_type=password"))["error"]
        == "unsupported_grant_type"
    )

    before = json.load(fetch(f"{node.console}/oidc/jwks"))
    node.run("key", "rotate")
    assert json.load(fetch(f"{node.console}/oidc/jwks"))["keys"][0]["n"] != before["keys"][0]["n"]


APACHE = """
ServerRoot /usr/lib/apache2
ServerName 127.0.0.1
Listen 127.0.0.1:{port}
PidFile {directory}/pid
DefaultRuntimeDir {directory}
ErrorLog /dev/stderr
User nobody
{modules}
OIDCProviderMetadataURL {console}/oidc/.well-known/openid-configuration
OIDCClientID apache
OIDCClientSecret {secret}
OIDCRedirectURI {app}/private/redirect
OIDCCryptoPassphrase test
OIDCScope "openid profile"
OIDCPKCEMethod S256
OIDCRemoteUserClaim preferred_username
DocumentRoot /usr/lib/apache2
<Location /private>
  AuthType openid-connect
  Require claim groups:family
  ErrorDocument 404 "protected page"
  Header always set X-User expr=%{{REMOTE_USER}}
</Location>
"""


def test_mod_auth_openidc_protects_a_page(node, tmp_path):
    port = free_port()
    app = f"http://127.0.0.1:{port}"
    node.run("group", "create", "family")
    person(node, "ana", "--group", "family")
    added = node.json(
        "oidc", "add", "apache", "--redirect-uri", f"{app}/private/redirect", "--post-logout-uri", f"{app}/private/page"
    )
    names = ["mpm_event", "authn_core", "authz_core", "authz_user", "headers", "auth_openidc"]
    modules = "\n".join(f"LoadModule {name}_module modules/mod_{name}.so" for name in names)
    config = APACHE.format(
        port=port, directory=tmp_path, modules=modules, console=node.console, secret=added["client_secret"], app=app
    )
    (tmp_path / "apache.conf").write_text(config)
    with running(["/usr/sbin/apache2", "-X", "-f", tmp_path / "apache.conf"], port):
        browse(node, "proxy", app=app, logout=f"{app}/private/redirect?logout=")


def test_nginx_asks_before_it_serves(node, tmp_path):
    port, upstream = free_port(), free_port()
    app = f"http://127.0.0.1:{port}"
    person(node, "ana")
    node.run("oidc", "add", "films", "--origin", app)
    manual = (Path(__file__).parents[3] / "docs/reference/sso.md").read_text()
    locations = (
        manual.split("```nginx\n")[1]
        .split("```")[0]
        .replace("http://127.0.0.1:7302", node.ready["endpoints"]["web"])
        .replace("8096", str(upstream))
    )
    (tmp_path / "nginx.conf").write_text(f"""
        daemon off; master_process off; pid {tmp_path}/pid; events {{}}
        http {{
            access_log off;
            server {{ listen 127.0.0.1:{port}; {locations} }}
            server {{ listen 127.0.0.1:{upstream}; add_header X-User $http_remote_user; return 200 "protected page"; }}
        }}""")
    with running(["/usr/sbin/nginx", "-e", "stderr", "-c", tmp_path / "nginx.conf"], port):
        browse(node, "proxy", app=app, logout=f"{node.console}/oidc/logout")
    response = fetch(f"{node.console}/oidc/forward-auth/films", headers={"x-forwarded-uri": "/a"})
    assert response.status == 302 and response.getheader("location").startswith(f"{node.console}/oidc?request=")
