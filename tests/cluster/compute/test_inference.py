"""Real models on llama.cpp, used through the official `openai` client and the console."""

import os
import re
import shutil
import signal
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import openai
import pytest
from compute import Registry, compute_cluster, layer, stead, with_libraries
from inference import client, metric, servers_of, state, tiny_model
from language_models import chat_model, embedding_model
from nodes import wait_for
from storage import refused

QUESTION = {"model": "chat", "messages": [{"role": "user", "content": "What is the capital of France?"}], "temperature": 0}
ENDLESS = {"model": "chat", "prompt": "1, 2, 3,", "max_tokens": 4000, "stream": True, "extra_body": {"ignore_eos": True}}
# One thread each, because threads that wait for each other are very slow on a busy machine.
SETTINGS = ["--threads", "1"]


@pytest.fixture(scope="module")
def node():
    for cluster in compute_cluster(["apps", "registry"], settings="[compute]\nmemory_mib = 1000\n"):
        node = cluster.found()
        stead(node, "model", "add", "chat", chat_model(), *SETTINGS)
        stead(node, "model", "add", "vectors", embedding_model(), *SETTINGS)
        yield node


def embed(node, *texts, model="vectors"):
    return [one.embedding for one in client(node).embeddings.create(model=model, input=texts).data]


def run(node, text):
    return stead(node, "model", "run", "vectors", text).stdout


def similarity(one, other):
    return sum(a * b for a, b in zip(one, other, strict=True))


def stop(node, *names):
    for name in names:
        node.run("model", "stop", name)
        wait_for(lambda name=name: state(node, name) == "stopped", 180)


def test_the_header_tells_the_purpose_and_the_context(node):
    found = {model["name"]: model["settings"] for model in node.json("model", "list")}
    assert [(one["purpose"], one["context_tokens"]) for one in found.values()] == [("chat", 4096), ("embedding", 512)]
    assert [model.id for model in client(node).models.list()] == ["chat", "vectors"]
    assert client(node).models.retrieve("chat").owned_by == "stead"
    assert node.json("model", "show", "chat")["problem"] is None and not servers_of(node) and not node.json("app", "ls")


def test_concurrent_first_requests_start_one_server(node):
    with ThreadPoolExecutor() as pool:
        texts = ["A cat sits on the mat.", "A kitten lies on a rug.", "The stock market fell."]
        [cat], [kitten], [market] = pool.map(lambda text: embed(node, text), texts)
    assert len(cat) == 384 and similarity(cat, kitten) > 0.5 and similarity(cat, market) < 0.2
    assert len(servers_of(node)) == 1 and metric(node, "stead_inference_starts_total") == 1


def test_chat_and_completions_with_and_without_streaming(node):
    reply = client(node).chat.completions.create(**QUESTION, max_tokens=12)
    assert "Paris" in reply.choices[0].message.content and reply.model == "chat" and reply.usage.completion_tokens > 1
    chunks = client(node).chat.completions.create(**QUESTION, max_tokens=12, stream=True)
    words = [chunk.choices[0].delta.content or "" for chunk in chunks]
    assert len(words) > 3 and "Paris" in "".join(words)
    completion = client(node).completions.create(model="chat", prompt="One, two, three,", max_tokens=2, temperature=0)
    assert "four" in completion.choices[0].text
    assert "Paris" in stead(node, "model", "run", "chat", "What is the capital of France?", "--max-tokens", 12).stdout


def test_long_input_is_rejected_for_clients_and_truncated_for_modules(node):
    with pytest.raises(openai.BadRequestError, match="exceeds the context"):
        embed(node, "cat " * 600)
    with pytest.raises(openai.BadRequestError, match="context size"):
        client(node).completions.create(model="chat", prompt="cat " * 5000)
    # Two of the 511 tokens mark the start and the end.
    assert run(node, "cat " * 509 + "market " * 10_000) == run(node, "cat " * 509) != run(node, "cat " * 508 + "market")
    assert all(run(node, text).count(",") == 383 for text in ["", " " * 1000, "!" * 100_000, "한글" * 5000])


def test_a_stream_ends_when_its_client_leaves_or_its_key_is_revoked(node):
    with client(node).completions.create(**ENDLESS) as stream:
        next(stream)
        wait_for(lambda: metric(node, "stead_inference_running_requests") == 1)
    wait_for(lambda: metric(node, "stead_inference_running_requests") == 0)
    key = node.json("key", "create", "temporary")
    with client(node, key).completions.create(**ENDLESS) as stream, pytest.raises(Exception, match="(?i)connection"):
        next(stream)
        node.run("key", "revoke", key["access_key"])
        list(stream)
    # The server has one slot, so it must have cancelled both.
    assert client(node).with_options(timeout=60).completions.create(model="chat", prompt="a", max_tokens=1).choices


def test_the_server_has_no_network_and_is_restarted_after_a_crash(node):
    stop(node, "chat")
    embed(node, "start")
    (server,) = servers_of(node)
    process = Path(f"/proc/{server}")
    assert re.findall(r"(\w+):", (process / "net/dev").read_text()) == ["lo"]
    assert all(len((process / "net" / table).read_text().splitlines()) == 1 for table in ("tcp", "udp"))
    assert process.stat().st_uid == 65431
    assert "stead model" in refused(node, "app", "down", "MODEL-vectors") and "MODEL" not in node.run("dump").stdout
    os.kill(server, signal.SIGKILL)
    assert embed(node, "again") and servers_of(node) != [server]


def test_a_server_outlives_a_restart_of_its_node(node):
    embed(node, "start")
    before = servers_of(node)
    node.kill()
    node.start()
    assert embed(node, "again") and servers_of(node) == before


def test_an_idle_server_stops_and_requests_write_no_events(node):
    node.run("model", "set", "vectors", "--idle", "8s")
    wait_for(lambda: embed(node, "start") and state(node, "vectors") == "running", 180)
    head = node.head()
    for _ in range(20):
        embed(node, "again")
    assert node.head() == head
    wait_for(lambda: state(node, "vectors") == "stopped", 120)
    assert not servers_of(node) and not node.json("app", "ls") and not node.json("trash", "list")["items"]
    node.run("model", "set", "vectors", "--idle", "1h")


def test_a_running_request_keeps_its_server_and_survives_a_stop(node):
    node.run("model", "set", "chat", "--idle", "1s")
    with client(node).completions.create(**ENDLESS | {"max_tokens": 150}) as stream:
        next(stream)
        node.run("model", "stop", "chat")
        assert list(stream)[-1].choices[0].finish_reason == "length"
    node.run("model", "set", "chat", "--idle", "1h")


def test_an_idle_server_makes_room_for_another(node):
    embed(node, "start")
    # Together, they exceed the node's 1000 MiB.
    node.run("model", "set", "chat", "--context-size", "8192", "--parallel", "2")
    assert client(node).completions.create(model="chat", prompt="a", max_tokens=1).choices
    assert state(node, "vectors") == "stopped"
    assert "needs" in node.json("model", "set", "chat", "--parallel", "8")["problem"]
    node.run("model", "set", "chat", "--context-size", "4096", "--parallel", "1")


def test_a_model_that_cannot_load_fails_and_its_copy_is_deleted_with_it(node, tmp_path):
    (tmp_path / "broken.gguf").write_bytes(tiny_model())
    copies = set(Path(node.data, "inference").iterdir())
    node.run("model", "add", "broken", tmp_path / "broken.gguf")
    with pytest.raises(openai.InternalServerError, match="exited with code 1.*stead app logs MODEL-broken"):
        client(node).completions.create(model="broken", prompt="a")
    assert state(node, "broken") == "failed" and "error loading model" in node.run("app", "logs", "MODEL-broken").stdout
    node.run("model", "delete", "broken")
    wait_for(lambda: set(Path(node.data, "inference").iterdir()) == copies)
    wait_for(lambda: "MODEL-broken" not in node.run("app", "ls").stdout)


def test_the_weights_survive_the_trash_and_a_backup(node, tmp_path):
    expected = embed(node, "text")
    stead(node, "backup", "create", tmp_path / "backup")
    node.run("model", "delete", "vectors")
    wait_for(lambda: not servers_of(node) and len(list(Path(node.data, "inference").iterdir())) == 1, 120)
    stead(node, "gc", "--grace", "0s")
    node.run("trash", "restore", "model/vectors")
    assert embed(node, "text") == expected
    node.run("model", "delete", "vectors")
    node.run("trash", "purge", "model/vectors", "--yes")
    wait_for(lambda: not servers_of(node) and len(list(Path(node.data, "inference").iterdir())) == 1, 120)
    stead(node, "gc", "--grace", "0s")
    stead(node, "backup", "restore", tmp_path / "backup", "--only", "model/vectors")
    assert embed(node, "text") == expected


def test_the_server_can_come_from_an_image_and_get_a_gpu(node):
    """A CDI file stands in for the GPU."""
    program = str(Path(shutil.which("llama-server")).resolve())
    files = {os.path.normpath(path): content for path, content in with_libraries(program).items()}
    libraries = Path(program).parent.with_name("lib")
    Registry(node).push("llama:1", [layer(files)], Entrypoint=[program], Env=[f"LD_LIBRARY_PATH={libraries}"])
    description = Path("/run/cdi") / f"inference{os.getpid()}.yaml"
    description.parent.mkdir(exist_ok=True)
    device = "{name: a, containerEdits: {deviceNodes: [{path: /dev/model-gpu, hostPath: /dev/zero}]}}"
    description.write_text(f"cdiVersion: 0.5.0\nkind: {description.stem}.example/gpu\ndevices: [{device}]\n")
    try:
        stead(node, "model", "add", "imaged", chat_model(), "--image", "llama:1", "--gpu", *SETTINGS)
        assert client(node).completions.create(model="imaged", prompt="a", max_tokens=1).choices
    finally:
        description.unlink()
    roots = [Path(f"/proc/{server}/root") for server in servers_of(node)]
    assert [(root / "usr/bin/env").exists() for root in roots if (root / "dev/model-gpu").exists()] == [False]
    node.run("model", "delete", "imaged")


def test_the_console_uploads_tries_and_deletes_a_model(node):
    link = re.search(r"http\S+#\S+", node.run("console").stdout)[0]
    script = Path(os.environ["STEAD_COMPUTE_JS"]) / "models.mjs"
    subprocess.run(["node", script, link, embedding_model(), os.environ.get("SCREENSHOTS", "")], check=True, timeout=600)
    assert [model["name"] for model in node.json("model", "list")] == ["chat", "outside", "vectors"]
