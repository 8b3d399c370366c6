"""Adding language models, and access to them. The hub and the external server are mocks, and no model runs."""

import hashlib
import json
import os
import random
import struct
import subprocess

import openai
import pytest
from accounts import call, command, ok, own_key, person, piped, policy
from conftest import made
from inference import client, metric, mock_server, tiny_model
from nodes import BINARY, wait_for
from resources import sentences, trash
from storage import refused

MODEL = tiny_model(random.Random(1).randbytes(3 << 20))
DIGEST = hashlib.sha256(MODEL).hexdigest()
KEY = "key-of-the-external-server"
HELLO = [{"role": "user", "content": "hello"}]


@pytest.fixture(scope="module")
def node():
    for cluster in made():
        yield cluster.found()


@pytest.fixture
def file(tmp_path):
    (tmp_path / "tiny.gguf").write_bytes(MODEL)
    return tmp_path / "tiny.gguf"


def names(node):
    return [model["name"] for model in node.json("model", "list")]


@pytest.mark.essential
def test_a_file_is_added_changed_replaced_and_deleted(node, file):
    added = node.run("model", "add", "tiny-1.5", file)
    assert "added chat model tiny-1.5" in added.stdout and "--enable apps" in added.stderr
    model = node.json("model", "show", "tiny-1.5")
    assert (model["state"], model["file"]["sha256"], model["settings"]["context_tokens"]) == ("stopped", DIGEST, 2048)
    assert DIGEST in node.run("model", "show", "tiny-1.5").stdout and "tiny.gguf" in node.run("model", "ls").stdout
    assert "--enable apps" in refused(node, "model", "run", "tiny-1.5", "hello")
    assert "from 16 to 2048" in refused(node, "model", "set", "tiny-1.5", "--context-size", "4096")
    assert node.json("model", "set", "tiny-1.5", "--idle", "1h", "--access", "granted")["settings"]["idle_secs"] == 3600
    assert "already exists" in refused(node, "model", "add", "tiny-1.5", file)
    file.write_bytes(tiny_model(b"other"))
    replaced = node.json("model", "add", "tiny-1.5", file, "--replace")
    assert replaced["file"]["sha256"] != DIGEST and replaced["settings"]["access"] == "granted"
    node.run("trash", "restore", "model/tiny-1.5", "--as", "previous")
    assert node.json("model", "show", "previous")["file"]["sha256"] == DIGEST
    node.run("model", "rm", "tiny-1.5")
    assert "STEAD-0950" in refused(node, "model", "show", "tiny-1.5") and trash(node) == ["model/tiny-1.5"]
    assert "added model tiny-1.5 (3.0 MiB)" in sentences(node, "model/tiny-1.5")


@pytest.mark.parametrize(
    ("content", "reason"),
    [
        pytest.param(content, reason, id=reason)
        for content, reason in [
            (b"", "is empty"),
            (MODEL[:60], "truncated within its header"),
            (MODEL[:-1], f"has {len(MODEL) - 1} of {len(MODEL)} bytes"),
            (struct.pack("<Q", 2) + b"{}", "safetensors"),
            (b"\xef\xbb\xbf\r\n<!DOCTYPE html>", "HTML page"),
            (b"version https://git-lfs.github.com/spec/v1\n", "LFS pointer"),
            (MODEL[:24] + b"\xff" * 64, "damaged GGUF header"),
        ]
    ],
)
def test_an_invalid_file_is_explained_and_not_stored(node, file, content, reason):
    file.write_bytes(content)
    message, reply = refused(node, "model", "add", "bad", file), call(node, node.ready, "PUT", "models/bad", content)
    assert reason in message and "STEAD-0951" in message
    assert reply.status == 400 and reason in reply.json["detail"] and "bad" not in names(node)


def test_invalid_arguments_change_nothing(node, file):
    for words, reason in [
        (["Bad", file], "invalid model name"),
        (["bad", file.parent / "missing"], "missing"),
        (["bad", file.parent], "directory"),
        (["bad", file, "--parallel", "0"], "from 1 to 64"),
        (["bad", "hf:owner/file.gguf"], "hf:OWNER/REPO/FILE.gguf"),
        (["bad", "--endpoint", "http://user:password@127.0.0.1/v1"], "without credentials"),
        (["bad", "--endpoint", "http://127.0.0.1/v1?key=1"], "without credentials"),
        (["bad", "--endpoint", "http://127.0.0.1/v1", "--secret", "missing"], "stead secret set"),
        (["bad", "--endpoint", "http://127.0.0.1/v1", "--idle", "1m"], "has only the settings"),
    ]:
        assert reason in refused(node, "model", "add", *words), words
    assert "bad" not in names(node)


def test_a_download_follows_redirects_resumes_and_is_verified(node, tmp_path):
    requests = []

    def storage(request):
        requests.append((request.headers["authorization"], request.headers["range"]))
        # This tag is not the file's digest.
        headers, offset = {"etag": f'"{"0" * 64}"'}, int((request.headers["range"] or "=0-").split("=")[1][:-1])
        if offset:
            return 206, headers | {"content-range": f"bytes {offset}-{len(MODEL) - 1}/{len(MODEL)}"}, MODEL[offset:]
        return 200, headers | {"content-length": len(MODEL)}, MODEL[: 1 << 20]

    def hub(request):
        linked = {"location": f"{files}/blob?signature=1", "x-linked-etag": f'"{DIGEST}"', "x-linked-size": len(MODEL)}
        if request.headers["authorization"] != "Bearer token":
            return 401, {}, b""
        return {
            "/old/repo/resolve/v1/sub/a%20b.gguf": (307, {"location": "/new/repo/resolve/main/good.gguf"}, b""),
            "/new/repo/resolve/main/good.gguf": (302, linked, b""),
            "/new/repo/resolve/main/digest.gguf": (302, linked | {"x-linked-etag": "1" * 64}, b""),
            "/new/repo/resolve/main/size.gguf": (302, linked | {"x-linked-size": len(MODEL) + 1}, b""),
            "/new/repo/resolve/main/direct.gguf": (200, {"etag": "1" * 64}, MODEL),
            "/new/repo/resolve/main/cut.gguf": (200, {"content-length": len(MODEL)}, MODEL[: 1 << 20]),
            "/new/repo/resolve/main/loop.gguf": (302, {"location": request.path}, b""),
        }.get(request.path, (404, {}, b""))

    def add(name, source, token="token"):
        words = ["--data", node.data, "model", "add", name, f"hf:{source}"]
        return command(*words, check=False, HF_ENDPOINT=url, HF_TOKEN=token, XDG_CACHE_HOME=str(tmp_path))

    with mock_server(storage) as files, mock_server(hub) as url:
        done = add("downloaded", "old/repo@v1/sub/a b.gguf")
        assert done.returncode == 0, done.stderr
        assert node.json("model", "show", "downloaded")["file"]["sha256"] == DIGEST
        assert requests == [(None, None), (None, f"bytes={1 << 20}-")]
        assert "HF_TOKEN" in add("bad", "new/repo/good.gguf", token="").stderr
        for name, reason in [
            ("digest", "SHA-256"),
            ("direct", "SHA-256"),
            ("size", "bytes instead of"),
            ("cut", "cannot resume"),
            ("loop", "redirects"),
            ("missing", "no such file"),
        ]:
            assert reason in add("bad", f"new/repo/{name}.gguf").stderr, name
    assert "bad" not in names(node) and not list(tmp_path.glob("stead/downloads/*"))


def test_a_repeated_command_continues_an_interrupted_download(node, tmp_path):
    offsets, half = [], len(MODEL) // 2

    def hub(request):
        offsets.append(request.headers["range"])
        if len(offsets) == 1:
            return 429, {}, b""
        if not request.headers["range"]:
            return 200, {"etag": DIGEST, "content-length": len(MODEL)}, MODEL[:half]
        if first.poll() is None:
            first.kill()
            return 503, {}, b""
        return 206, {"etag": DIGEST, "content-range": f"bytes {half}-{len(MODEL) - 1}/{len(MODEL)}"}, MODEL[half:]

    with mock_server(hub) as url:
        words = ["--data", node.data, "model", "add", "resumed", "hf:owner/repo/model.gguf"]
        variables = {"HF_ENDPOINT": url, "XDG_CACHE_HOME": str(tmp_path)}
        first = subprocess.Popen([BINARY, *words], env=os.environ | variables)
        assert first.wait(60) == -9
        command(*words, **variables)
    assert offsets == [None, None, f"bytes={half}-", None, f"bytes={half}-"]
    assert node.json("model", "show", "resumed")["file"]["sha256"] == DIGEST
    node.run("model", "rm", "resumed")


@pytest.fixture(scope="module")
def external(node):
    """Adds the models `remote` and `vectors`, and yields the requests that their server gets."""
    requests = []

    def respond(request):
        body = json.loads(request.body)
        requests.append((request.path, dict(request.headers), body))
        if request.headers["authorization"] != f"Bearer {KEY}":
            return 401, {}, json.dumps({"error": {"message": f"wrong {request.headers['authorization']}"}}).encode()
        if any(len(text) > 1000 for text in body.get("input", [])):
            return 400, {}, b'{"error": {"message": "too long"}}'
        if "input" in body:
            data = [{"index": index, "embedding": [len(text)]} for index, text in enumerate(body["input"])]
            return 200, {}, json.dumps({"data": data}).encode()
        if body.get("stream"):
            event = b'data: {"choices": [{"index": 0, "delta": {"content": "h"}}]}\n\n'
            return 200, {"content-type": "text/event-stream", "content-length": 1000}, event
        return 200, {}, json.dumps({"choices": [{"message": {"role": "assistant", "content": "hi"}}]}).encode()

    with mock_server(respond) as url:
        piped(node, KEY + "\r\n", "secret", "set", "llm")
        endpoint = ["--endpoint", f"{url}/api/v1/", "--secret", "llm"]
        node.run("model", "add", "remote", *endpoint, "--remote-model", "vendor/large")
        node.run("model", "add", "vectors", *endpoint, "--purpose", "embedding")
        yield requests


def chat(node, key=None, model="remote"):
    return client(node, key).chat.completions.create(model=model, messages=HELLO).choices[0].message.content


@pytest.mark.essential
def test_an_external_server_gets_its_own_key_and_nothing_of_the_caller(node, external):
    assert chat(node) == "hi"
    path, headers, body = external[-1]
    assert (path, body) == ("/api/v1/chat/completions", {"model": "vendor/large", "messages": HELLO})
    assert set(headers) == {"authorization", "content-length", "content-type", "host", "user-agent"}
    assert node.json("model", "run", "vectors", "é" * 50_000) == {"embedding": [512]}
    with pytest.raises(openai.APIError, match="model remote is unavailable"):
        list(client(node).chat.completions.create(model="remote", messages=HELLO, stream=True))
    assert KEY not in node.run("log", "--from", "1").stdout + node.run("model", "show", "remote").stdout + node.log()


def test_a_failing_external_server_is_reported_without_its_key(node, external):
    def warnings():
        return node.run("doctor", check=False).stdout

    piped(node, "outdated-key", "secret", "set", "llm")
    with pytest.raises(openai.InternalServerError, match="refuses the API key") as raised:
        chat(node)
    assert raised.value.status_code == 502 and "outdated-key" not in raised.value.response.text
    wait_for(lambda: "model remote is unavailable" in warnings())
    assert metric(node, 'stead_inference_requests_total{model="remote",outcome="failed"}') == 1
    piped(node, KEY, "secret", "set", "llm")
    assert chat(node) == "hi"
    wait_for(lambda: "model remote is unavailable" not in warnings())


@pytest.mark.essential
def test_errors_have_the_format_of_openai(node, external):
    wrong = node.ready | {"secret_key": "wrong"}
    for key, model, error, code in [
        (wrong, "remote", openai.AuthenticationError, "invalid_api_key"),
        ("sk-other", "remote", openai.AuthenticationError, "invalid_api_key"),
        (None, "missing", openai.NotFoundError, "model_not_found"),
        (None, "vectors", openai.BadRequestError, "STEAD-0954"),
    ]:
        with pytest.raises(error) as raised:
            chat(node, key, model)
        assert raised.value.code == code
    for body in [b"{", b"[]", b'{"model": 1}']:
        with pytest.raises(openai.BadRequestError):
            client(node).post("/embeddings", cast_to=object, content=body)
    assert call(node, None, "GET", "/v1/models").status == 401


def test_roles_and_the_access_setting_decide_who_may_use_a_model(node, external, tmp_path):
    for effect in ("Allow", "Deny"):
        (tmp_path / "role").write_text(policy((effect, "models:Invoke", "arn:stead:models:::remote")))
        node.run("role", "create", effect.lower(), tmp_path / "role")
    node.run("tenant", "create", "acme")
    keys = {name: own_key(node, person(node, f"{name}1", "--role", name)) for name in ("member", "allow", "deny")}
    keys["tenant"] = own_key(node, person(node, "acme/boss", "--role", "admin"))
    keys["scoped"] = node.json("key", "create", "scoped", "--bucket", "remote", "--read-only")
    keys["elsewhere"] = node.json("key", "create", "elsewhere", "--bucket", "photos")

    def may_use(name):
        before = len(external)
        try:
            is_allowed = chat(node, keys[name]) == "hi"
        except openai.PermissionDeniedError:
            is_allowed = False
        assert (call(node, keys[name], "POST", "models/remote/run", {"text": "hello"}).status == 200) == is_allowed
        assert len(external) - before == 2 * is_allowed
        if name != "tenant":
            assert ("remote" in [model.id for model in client(node, keys[name]).models.list()]) == is_allowed
            check = node.run("access", "check", keys[name]["access_key"], "models:Invoke", "remote", check=False)
            assert (check.returncode == 0) == is_allowed, (name, check.stdout, check.stderr)
        return is_allowed

    assert set(filter(may_use, keys)) == {"allow", "scoped"}
    node.run("model", "set", "remote", "--access", "users")
    assert set(filter(may_use, keys)) == {"allow", "scoped", "member"}
    assert chat(node, ok(node, keys["member"], "POST", "tokens", {})["token"]) == "hi"
    node.run("key", "revoke", keys["member"]["access_key"])
    with pytest.raises(openai.AuthenticationError):
        chat(node, keys["member"])
