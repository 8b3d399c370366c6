"""`stead ai setup`, with conda-forge's llama.cpp and two real models. The hub is a mock that serves them under the proposed names."""

import hashlib
import json
import os
import shutil
import tempfile
from pathlib import Path

import httpx2
from compute import compute_cluster, stead
from inference import api_key, client, mock_server
from language_models import chat_model, embedding_model
from searching import settle


def test_from_nothing_to_a_first_answer(tmp_path):
    downloads = []

    def hub(request):
        downloads.append(request.path)
        body = (embedding_model() if "embedding" in request.path else chat_model()).read_bytes()
        return 200, {"etag": hashlib.sha256(body).hexdigest()}, body

    # The model's server runs as another user, who cannot enter pytest's directories.
    with tempfile.TemporaryDirectory(dir="/var/tmp") as prefix, mock_server(hub) as url:
        os.chmod(prefix, 0o755)
        installed = Path(shutil.which("llama-server")).resolve().parents[1]
        others = [directory for directory in os.environ["PATH"].split(":") if not Path(directory, "llama-server").exists()]
        path = ":".join([str(tmp_path), f"{prefix}/bin", *others])
        # The tests have no network, so this stands in for the package manager.
        manager = tmp_path / "micromamba"
        manager.write_text(f'#!/bin/sh\nwhile [ "$1" != --prefix ]; do shift; done\nmkdir -p "$2"\ncp -a {installed}/bin {installed}/lib "$2"\n')
        manager.chmod(0o755)
        environment = os.environ | {"PATH": path, "HF_ENDPOINT": url, "XDG_CACHE_HOME": str(tmp_path)}
        for cluster in compute_cluster([]):
            cluster.settings = cluster.settings.replace("enable = []\n", "")
            node = cluster.new()
            node.prefix = ["env", f"PATH={path}", *node.prefix]
            cluster.nodes.append(node.start())
            node.s3().create_bucket(Bucket="docs")
            node.s3().put_object(Bucket="docs", Key="pets.md", Body="The name of the dog is Biscuit.")

            def setup(*words, node=node, **options):
                return stead(node, "ai", "setup", "--prefix", prefix, *words, env=environment, **options)

            proposal = setup("--dry-run").stdout
            assert all(text in proposal for text in ("Enable the module apps", "Install llama.cpp", "Qwen3", "Gemma Terms"))
            assert setup("--index", "missing", check=False).returncode != 0
            assert not downloads and node.json("model", "list") == []
            assert json.loads(setup("--index", "docs", "--json").stdout)["answer"]
            assert len(downloads) == 2 and not list(tmp_path.glob("stead/downloads/*"))
            assert settle(node, 400)["docs"]["embedded"] == 1
            assert "Biscuit" in stead(node, "ask", "What is the name of the dog?").stdout
            assert "Keep the chat model" in setup().stdout and len(downloads) == 2

            assert client(node).responses.create(model="chat", input="Name a colour.", max_output_tokens=16).output_text
            message = {"model": "chat", "max_tokens": 8, "messages": [{"role": "user", "content": "Name a colour."}]}
            api, headers = node.ready["endpoints"]["api"], {"x-api-key": api_key(node.ready)}
            assert httpx2.post(f"{api}/v1/messages", json=message, headers=headers, timeout=400).json()["content"][0]["text"]
            assert httpx2.post(f"{api}/v1/messages/count_tokens", json=message, headers=headers, timeout=400).json()["input_tokens"] > 0
            assert httpx2.post(f"{api}/v1/audio/speech", json=message, headers=headers).status_code == 404
