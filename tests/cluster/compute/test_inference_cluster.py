"""A real model in a cluster of three: requests through every node, a drain, and the death of the server's node."""

import json
from pathlib import Path

import openai
import pytest
from compute import compute_cluster, stead
from inference import client, metric, servers_of
from language_models import chat_model, embedding_model
from nodes import wait_for

ENDLESS = {"model": "chat", "prompt": "1, 2, 3,", "max_tokens": 4000, "stream": True, "extra_body": {"ignore_eos": True}}


@pytest.fixture
def hosts(lab):
    yield from compute_cluster([], lab)


def embed(node):
    return json.loads(stead(node, "model", "run", "vectors", "A cat sits on the mat. " * 100).stdout)


def start(hosts, name, file):
    """Returns a node that runs no workloads and is not on the overlay network, and two nodes that do."""
    front, workers = hosts.found(), [hosts.add("--enable", "apps") for _ in range(2)]
    hosts.settle()
    stead(front, "model", "add", name, file, "--threads", 1, "--idle", "1h")
    return front, workers


def test_requests_follow_the_server_after_a_failure_and_a_drain(hosts):
    front, workers = start(hosts, "vectors", embedding_model())
    expected = embed(front)
    assert len(expected) == 384 and all(embed(node) == expected for node in workers)
    # This response takes several polls.
    batch = client(front).embeddings.create(model="vectors", input=["a"] * 200, encoding_format="float")
    assert [len(one.embedding) for one in batch.data] == [384] * 200

    first, second = sorted(workers, key=servers_of, reverse=True)
    first.kill()
    assert embed(front) == expected and servers_of(second)
    first.start("--enable", "apps")
    wait_for(lambda: not servers_of(first), 120, "the returned node still runs its old server")

    hosts.settle()
    second.run("node", "drain", second.status()["node"], "--no-wait")
    wait_for(lambda: embed(front) == expected and not servers_of(second), 180, "the drained node still runs the server")
    assert servers_of(first) and not Path(front.data, "inference").exists()


def test_a_relayed_stream_ends_with_its_client_or_its_node(hosts):
    front, workers = start(hosts, "chat", chat_model())
    with client(front).completions.create(**ENDLESS) as stream:
        assert next(stream).choices[0].text
        worker = max(workers, key=servers_of)
        wait_for(lambda: metric(worker, "stead_inference_running_requests") == 1)
    wait_for(lambda: metric(worker, "stead_inference_running_requests") == 0, 45, "the request was not cancelled")

    with client(front).completions.create(**ENDLESS) as stream, pytest.raises(openai.APIError, match="unavailable"):
        next(stream)
        worker.kill()
        list(stream)
