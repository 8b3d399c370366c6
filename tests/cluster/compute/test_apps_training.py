"""Real PyTorch runs the program of docs/reference/ci.md on two nodes, and resumes after one of them dies."""

import json
import os
import re
from pathlib import Path

import pytest
from compute import (
    Registry,
    busybox,
    compute_cluster,
    layer,
    remove_workloads,
    stead,
    with_libraries,
)
from manual import DOCS
from nodes import wait_for

pytestmark = pytest.mark.full

# Slows the first attempt down after its first checkpoint, so that the node dies during the training.
DELAY = """
    if step >= 50 and os.environ["STEAD_JOB_ATTEMPT"] == os.environ.get("SLOW_ATTEMPT"):
        __import__("time").sleep(2)
    optimizer.step()
"""


@pytest.fixture
def hosts(lab):
    yield from compute_cluster(["apps", "registry"], lab)


@pytest.fixture
def pytorch():
    """Yields the conda environment, and a CDI device that mounts it. As a layer, it would add 700 MB to each node."""
    prefix, kind = Path(os.environ["STEAD_PYTORCH"]).resolve(), f"test{os.getpid()}.example/environment"
    mount = {"hostPath": str(prefix), "containerPath": str(prefix), "options": ["ro", "bind"]}
    file = Path(f"/run/cdi/test{os.getpid()}-pytorch.json")
    file.parent.mkdir(exist_ok=True)
    file.write_text(json.dumps({"cdiVersion": "0.7.0", "kind": kind, "devices": [{"name": "pytorch", "containerEdits": {"mounts": [mount]}}]}))
    yield prefix, f"{kind}=pytorch"
    file.unlink()


def c_library(prefix):
    libraries = with_libraries(str(prefix / "bin/python"), str(prefix / "lib/libtorch_python.so"))
    return layer({path: content for path, content in libraries.items() if not Path(path).is_relative_to(prefix)})


def weights(log, ranks=2):
    found = dict(re.findall(r"rank (\d) has the weights (\[\[.*?\]\])", log))
    assert sorted(map(int, found)) == list(range(ranks)) and len(set(found.values())) == 1, log
    return found["0"]


def test_training_resumes_with_the_same_weights(hosts, pytorch, tmp_path):
    first, (prefix, device) = hosts.of(3).nodes[0], pytorch
    Registry(first).push("pytorch:1", [busybox(), c_library(prefix)], Env=[f"PATH={prefix}/bin:/bin", "OMP_NUM_THREADS=1"], StopSignal="SIGTERM")
    program = re.search(r"```python\n(.*?)```", (DOCS / "reference/ci.md").read_text(), re.DOTALL)[1]
    (tmp_path / "train.py").write_text(program.replace("\n    optimizer.step()\n", DELAY))
    stead(first, "image", "build", "trainer:1", "--from", "pytorch:1", "--copy", "train.py:/train.py", cwd=tmp_path)

    def train(name, launcher, *options):
        first.run("bucket", "create", name)
        options = ["--gang", "--one-per-node", "--count", 2, "--name", name, "--bucket", f"{name}:/models", *options]
        return stead(first, "job", "run", *options, "--device", device, "trainer:1", launcher, "/train.py").stdout

    expected = weights(train("uninterrupted", "torchrun", "--retries", 0))
    assert weights(train("direct", "python", "--retries", 0)) == expected
    assert weights(train("doubled", "torchrun", "--retries", 0, "-e", "PET_NPROC_PER_NODE=2"), ranks=4) != expected

    train("interrupted", "torchrun", "-e", "SLOW_ATTEMPT=1", "--detach")
    s3 = first.s3()
    wait_for(lambda: "checkpoint.pt" in [one["Key"] for one in s3.list_objects_v2(Bucket="interrupted").get("Contents", [])], 400)
    members = {node.status()["node"]: node for node in hosts.nodes}
    # Rank 0 hosts the rendezvous, and writes the checkpoints.
    victim, survivor = (members[one["node"]] for one in first.json("job", "show", "interrupted")["instances"])
    victim.kill()
    victim.host.cut()
    remove_workloads(victim)
    log = stead(survivor, "job", "logs", "interrupted", "--follow").stdout
    job = survivor.json("job", "show", "interrupted")
    assert (job["phase"], job["gang"]["attempt"]) == ("succeeded", 2), log
    assert len({one["node"] for one in job["instances"]}) == 2
    assert sorted(re.findall(r"rank (\d) starts at step (\d+)", log)) == [("0", "50"), ("1", "0"), ("1", "50")]
    assert weights(log) == expected
