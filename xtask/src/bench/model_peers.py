"""Measures a language model in Stead against llama-server by itself, in a private network. Prints the figures as JSON."""

import contextlib
import json
import os
import re
import subprocess
import sys
import time
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path

sys.path.append(str(Path(__file__).parents[3] / "tests/cluster"))

import compute
import lab
from access import fetch
from inference import api_key, state
from language_models import chat_model
from nodes import Cluster, Node, wait_for
from servers import free_port
from usage import memory_mib

ROUNDS, TOKENS = map(int, sys.argv[1:3])
FIGURES: defaultdict[str, list[float]] = defaultdict(list)


def generate(url: str, key: str, tokens: int) -> float:
    """Returns the seconds that a streamed completion takes."""
    request = {"model": "bench", "prompt": "Once upon a time", "max_tokens": tokens, "temperature": 0, "ignore_eos": True, "stream": True}
    started = time.monotonic()
    with fetch(f"{url}/v1/completions", "POST", json.dumps(request).encode(), {"authorization": f"Bearer {key}"}) as response:
        text = response.read().decode()
    assert f'"completion_tokens":{tokens},' in text and text.endswith("[DONE]\n\n"), text[-1000:]
    return time.monotonic() - started


@contextlib.contextmanager
def peer(host: Node) -> Iterator[str]:
    """Runs llama-server on a node's host, so that requests take the same path through the network."""
    address, port = re.split("[/:]+", host.ready["endpoints"]["api"])[1], free_port()
    options = f"--host {address} --port {port} --parallel 1 --ctx-size 4096 --threads 1".split()
    environment = os.environ | {"LLAMA_ARG_CACHE_RAM": "0"}
    command = [*host.prefix, "llama-server", "--model", str(chat_model()), *options]

    def is_ready() -> bool:
        with contextlib.suppress(OSError), fetch(f"http://{address}:{port}/health") as response:
            return response.status == 200
        return False

    # Linux shares the CPU between sessions, and a container has its own.
    quiet = subprocess.DEVNULL
    with subprocess.Popen(command, env=environment, stdout=quiet, stderr=quiet, start_new_session=True) as server:
        try:
            wait_for(is_ready)
            yield f"http://{address}:{port}"
        finally:
            server.kill()


def measure(cluster: Cluster) -> None:
    own, other, _ = cluster.found(), cluster.add(), cluster.add()
    # Only this node runs the model. The others would have inherited a flag of its first start.
    own.stop()
    own.start("--enable", "apps")
    cluster.settle()
    compute.stead(own, "model", "add", "bench", chat_model(), "--threads", 1, "--idle", "1h")
    # A restart releases the buffers of the upload, which would hide the growth.
    own.stop()
    own.start("--enable", "apps")
    cluster.settle()
    key, before = api_key(own.ready), memory_mib(own.process.pid, "RssAnon")
    with peer(own) as control:
        urls = {"local": own.ready["endpoints"]["api"], "relayed": other.ready["endpoints"]["api"], "peer": control}
        for url in urls.values():
            generate(url, key, 8)
        for _ in range(ROUNDS):
            for name, url in urls.items():
                FIGURES[name].append(TOKENS / generate(url, key, TOKENS))
            FIGURES["memory"].append(memory_mib(own.process.pid, "RssAnon") - before)
    for _ in range(ROUNDS):
        own.run("model", "stop", "bench")
        wait_for(lambda: state(own, "bench") == "stopped")
        FIGURES["start"].append(generate(urls["local"], key, 1))


with contextlib.ExitStack() as stack:
    stack.callback((network := lab.Lab()).end)
    measure(stack.enter_context(contextlib.contextmanager(compute.compute_cluster)([], network)))
print(json.dumps(FIGURES))
