"""Search by meaning and questions, with llama.cpp and two real models."""

import json

import pytest
from accounts import ok
from compute import compute_cluster, stead
from language_models import chat_model, embedding_model
from searching import found, search, settle
from test_drive import Member
from test_search import allow, set_policy


@pytest.fixture
def node():
    for cluster in compute_cluster(["apps"]):
        yield cluster.found()


def test_two_users_get_answers_from_their_own_sources(node):
    stead(node, "model", "add", "minilm", embedding_model(), "--threads", "1")
    stead(node, "model", "add", "smol", chat_model(), "--threads", "1")
    ana, ben = Member(node, "ana"), Member(node, "ben")
    ana.put("pets.md", b"The name of the dog is Biscuit.")
    ana.put("tax.txt", b"Quarterly revenue figures for the accountant.")
    ben.put("pets.html", b"<p>The name of the dog is Pepper.</p>")
    node.run("index", "add", "home", "--model", "minilm")
    assert settle(node, 400)["home"]["embedded"] == 3
    best = search(node, "puppy", ana.key)["hits"][0]
    assert (best["key"], best["has_words"]) == ("ana/pets.md", False)

    def ask(user):
        reply = ok(node, user.key, "POST", "ask", {"question": "What is the name of the dog?"})
        return reply["answer"], [source["key"] for source in reply["sources"]]

    # Starts the chat model, which can take longer than a test's request may.
    assert json.loads(node.run("ask", "--json", "Who is Pepper?", limit=400).stdout)["sources"][0]["key"] == "ben/pets.html"
    for user, own, other in [(ana, "Biscuit", "Pepper"), (ben, "Pepper", "Biscuit")]:
        answer, sources = ask(user)
        assert own in answer and other not in answer, answer
        assert sources[0].startswith(f"{user.name}/pets") and all(key.startswith(user.name) for key in sources)

    ben.delete("pets.html")
    set_policy(node, "home", allow("*", "s3:GetObject", "home/ana/*", "Deny"))
    assert ask(ana) == ask(ben) == (None, [])
    assert found(node, "puppy dog", ana.key) == found(node, "puppy dog", ben.key) == []
