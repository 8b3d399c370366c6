"""A real model in a cluster of three: requests through every node, a drain, and the death of the server's node."""

import json
from pathlib import Path

import openai
import pytest
from compute import compute_cluster, stead
from inference import client, metric, servers_of, state
from language_models import chat_model, embedding_model
from nodes import wait_for

ENDLESS = {"model": "chat", "prompt": "1, 2, 3,", "max_tokens": 4000, "stream": True, "extra_body": {"ignore_eos": True}}


@pytest.fixture
def hosts(lab):
    yield from compute_cluster([], lab)


def embed(node):
    return json.loads(stead(node, "model", "run", "vectors", "A cat sits on the mat. " * 100).stdout)


def test_requests_follow_the_server_from_node_to_node(hosts):
    # The first node runs no workloads, and is not on the overlay network.
    front, workers = hosts.found(), [hosts.add("--enable", "apps") for _ in range(2)]
    hosts.settle()
    stead(front, "model", "add", "vectors", embedding_model(), "--threads", 1, "--idle", "1h")
    expected = embed(front)
    assert len(expected) == 384 and all(embed(node) == expected for node in workers)
    batch = client(front).embeddings.create(model="vectors", input=["a"] * 200, encoding_format="float")
    assert [len(one.embedding) for one in batch.data] == [384] * 200

    first, second = sorted(workers, key=servers_of, reverse=True)
    wait_for(lambda: state(front, "vectors") == "running")
    first.run("node", "drain", first.status()["node"], limit=300)
    wait_for(lambda: embed(front) == expected and not servers_of(first), 180, "the drained node still runs the server")
    assert servers_of(second)

    stead(front, "model", "add", "chat", chat_model(), "--threads", 1, "--idle", "1h")
    with client(front).completions.create(**ENDLESS) as stream:
        assert next(stream).choices[0].text
        wait_for(lambda: metric(second, "stead_inference_running_requests") == 1)
    wait_for(lambda: metric(second, "stead_inference_running_requests") == 0, 45, "the request was not cancelled")

    first.run("node", "undrain", first.status()["node"])
    hosts.settle()
    with client(front).completions.create(**ENDLESS) as stream, pytest.raises(openai.APIError, match="unavailable"):
        next(stream)
        second.kill()
        list(stream)
    assert embed(front) == expected and servers_of(first)
    assert not Path(front.data, "inference").exists()
    second.start("--enable", "apps")
    wait_for(lambda: not servers_of(second), 120, "the returned node still runs its old servers")
