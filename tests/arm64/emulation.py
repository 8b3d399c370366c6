"""The binaries under test. STEAD_BIN names the wrapper `stead-cortex-a72`."""

import os
from pathlib import Path

from nodes import BINARY

A72 = BINARY
A76 = str(Path(BINARY).with_name("stead-cortex-a76"))
ARM64_ELF = str(Path(BINARY).with_name("stead"))
NATIVE = os.environ["STEAD_NATIVE_BIN"]
TIMEOUT = 400


def join(cluster, binary):
    """Adds a node that runs `binary`. The first one founds the cluster."""
    cluster.nodes.append(node := cluster.new())
    node.binary, first = binary, cluster.nodes[0]
    if node is first:
        return node.start()
    first.run("approve", node.start("--join", first.ticket(), wait=False).wait_code())
    return node.wait_ready(TIMEOUT)
