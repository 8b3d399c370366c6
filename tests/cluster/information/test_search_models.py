"""Search by meaning and questions, against a mock model server that records its requests. test_ask.py has real models."""

import json
import time
from collections import Counter

import pytest
from accounts import PASSWORD, call, ok
from browser import run_flow
from inference import mock_models, mock_server
from nodes import wait_for
from searching import found, indexed, search, settle
from test_drive import Member

TOPICS = [("dog", "puppy"), ("car", "vehicle"), ("rent", "lease")]


@pytest.fixture
def server():
    """Model `second` has other dimensions than model `first`. The chat model repeats its prompt."""
    texts = Counter()

    def embed(model, text):
        texts[model, text] += 1
        vector = [float(any(word in text for word in topic)) for topic in TOPICS]
        return [0.0, 0.0, *reversed(vector)] if model == "second" else vector

    with mock_models(embed, lambda message: message) as running:
        running.texts = texts
        yield running


def add_model(node, server, remote, *options):
    node.run("model", "add", "topics", "--endpoint", server.url, "--purpose", "embedding", "--remote-model", remote, *options)


def add_chat(node, server):
    node.run("model", "add", "echo", "--endpoint", server.url, "--access", "users")
    node.run("config", "set", "search.chat_model", "echo")


def test_a_change_of_model_or_a_crash_loses_no_document(cluster, server):
    node = cluster.found()
    node.run("bucket", "create", "empty")
    assert "no model named" in node.run("index", "add", "empty", "--model", "topics", check=False).stderr
    add_model(node, server, "first")
    files = {"pet.txt": "our dog", **{f"{number}.txt": f"car {number}" for number in range(60)}}
    assert indexed(node, "docs", files, "--model", "topics")["embedded"] == len(files)
    assert [(hit["key"], hit["has_words"]) for hit in search(node, "puppy")["hits"]] == [("pet.txt", False)]

    embed = server.embed
    server.embed = lambda *request: time.sleep(0.05) or embed(*request)
    add_model(node, server, "second", "--replace")
    assert found(node, "dog") == ["docs/pet.txt"]
    wait_for(lambda: sum(model == "second" for model, _ in list(server.texts)) > 10)
    node.kill()
    node.start()
    assert settle(node)["docs"]["embedded"] == len(files)
    assert found(node, "puppy") == ["docs/pet.txt"] and len(found(node, "vehicle", limit=100)) == 60

    server.texts.clear()
    node.run("mv", "docs/pet.txt", "docs/Rex.txt")
    settle(node)
    assert not server.texts and found(node, "puppy") == ["docs/Rex.txt"]


def test_words_still_work_while_the_model_is_down(cluster, server):
    node = cluster.found()
    add_model(node, server, "first")
    indexed(node, "docs", {"car.txt": "car"}, "--model", "topics")
    server.is_down = True
    node.s3().put_object(Bucket="docs", Key="pet.txt", Body="our dog")
    assert wait_for(lambda: found(node, "dog")) == ["docs/pet.txt"]
    assert "words only" in search(node, "dog")["warnings"][0]
    wait_for(lambda: "cannot embed" in node.run("doctor", check=False).stdout)
    server.is_down = False
    wait_for(lambda: found(node, "puppy") == ["docs/pet.txt"], 120)
    server.embed = lambda *_: [1.0] * 9
    result = search(node, "dog")
    assert len(result["hits"]) == 1 and "length of its vectors" in result["warnings"][0]
    node.run("index", "add", "docs", "--no-model", "--wait")
    assert found(node, "puppy") == []


def test_members_share_their_embeddings(three, server):
    first = three.nodes[0]
    add_model(first, server, "first")
    embed = server.embed
    server.embed = lambda *request: time.sleep(0.02) or embed(*request)
    indexed(first, "docs", {f"{number}.txt": f"car {number}" for number in range(150)}, "--model", "topics")
    assert all(settle(node)["docs"]["embedded"] == 150 for node in three.nodes)
    # Members may repeat a few batches before they notice each other.
    assert server.texts.total() < 2 * 150
    assert all(len(found(node, "vehicle")) == 10 for node in three.nodes)


@pytest.mark.essential
def test_a_model_receives_only_the_sources_of_its_caller(cluster, server):
    node = cluster.found()
    ana, ben = Member(node, "ana"), Member(node, "ben")
    position = ana.put("rent.txt", b"The rent is 700 euros.")["position"]
    ben.put("rent.txt", b"The rent is 950 euros.")
    node.run("index", "add", "home", "--wait")
    question = {"question": "How much is the rent?"}
    assert "no chat model" in call(node, ana.key, "POST", "ask", question).json["detail"]
    add_chat(node, server)
    first, second = (ok(node, user.key, "POST", "ask", question) for user in (ana, ben))
    assert "700" in first["answer"] and "950" not in first["answer"]
    assert "950" in second["answer"] and "700" not in second["answer"]
    assert [(source["key"], source["position"]) for source in first["sources"]] == [("ana/rent.txt", position)]
    assert f"[1] home/ana/rent.txt (--at {position})" in node.run("ask", "rent", "--in", "home/ana/").stdout

    limited = node.json("key", "create", "limited", "--bucket", "home")
    assert len(ok(node, limited, "POST", "ask", question)["sources"]) == 2
    assert call(node, limited, "POST", "models/echo/run", {"text": "hello"}).status == 403
    node.run("model", "set", "echo", "--access", "granted")
    assert call(node, ana.key, "POST", "ask", question).status == 403
    node.run("model", "set", "echo", "--access", "users")

    server.chat = lambda message: ana.delete("rent.txt") or message
    reply = call(node, ana.key, "POST", "ask", question)
    assert reply.status == 409 and "700" not in str(reply.json)
    after = ok(node, ana.key, "POST", "ask", question)
    assert (after["answer"], after["sources"]) == (None, [])


def test_a_thinking_model_answers_or_fails(cluster):
    def respond(request):
        body = json.loads(request.body)
        if body["model"] == "strict" and ("max_tokens" in body or "temperature" in body):
            return 400, {}, b'{"error": {"message": "unsupported parameter"}}'
        has_tokens = body["model"] != "endless" and body.get("max_tokens", 9999) > 700
        content = "<think>The first source</think> In May." if has_tokens else "<think>The first"
        choice = {"finish_reason": "stop" if has_tokens else "length", "message": {"content": content}}
        return 200, {}, json.dumps({"choices": [choice]}).encode()

    node = cluster.found()
    indexed(node, "docs", {"boiler.txt": "The warranty ends in May."})
    with mock_server(respond) as url:
        for model in ("thinking", "strict", "endless"):
            node.run("model", "add", model, "--endpoint", url)
        assert all(node.json("ask", "--model", model, "warranty")["answer"] == "In May." for model in ("thinking", "strict"))
        done = node.run("ask", "--model", "endless", "warranty", check=False)
        assert done.returncode != 0 and "gave no answer" in done.stderr and done.stdout == ""


def test_a_query_leaves_the_cluster_only_for_readable_documents(cluster, server):
    node = cluster.found()
    add_model(node, server, "first")
    indexed(node, "docs", {"car.txt": "car"}, "--model", "topics")
    assert found(node, "private vehicle", Member(node, "ana").key) == []
    assert list(server.texts) == [("first", "car")]


def test_search_and_questions_in_the_browser(cluster, server):
    node = cluster.found()
    ana, ben = Member(node, "ana"), Member(node, "ben")
    ana.put("House/<img src=x>.txt", b"The boiler <script>alert(1)</script> warranty ends in May.")
    ana.put("House/broken.pdf", b"%PDF-1.7 cut")
    ben.put("heating.txt", b"Ben's boiler")
    add_chat(node, server)
    run_flow("search", origin=node.ready["endpoints"]["web"], password=PASSWORD, admin=node.json("console")["url"])
