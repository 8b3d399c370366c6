"""Measures managed PostgreSQL against a primary with a synchronous standby, in a private network. Prints the figures as JSON."""

import contextlib
import json
import re
import shutil
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path

sys.path.append(str(Path(__file__).parents[3] / "tests/cluster"))

import compute
import lab
from managed_postgres import MODULES, create, query, url
from nodes import Node, wait_for
from servers import free_port

ROUNDS, BRANCH_MIB = map(int, sys.argv[1:3])
BIN = Path(compute.POSTGRES, "bin")
FIGURES: defaultdict[str, list[float]] = defaultdict(list)
# A row has 1 KiB, and a page holds seven. The rows differ, so no blocks are shared, but their WAL compresses well.
ROWS_PER_MIB = 7 * 128
FILL = "insert into big select repeat(md5(n::text), 32) from generate_series({}, {}) n"


def run(*command: object, user: str | None = None) -> str:
    done = subprocess.run([*map(str, command)], capture_output=True, text=True, check=False, user=user, cwd="/")
    assert done.returncode == 0, done
    return done.stdout


@contextlib.contextmanager
def serving(data: Path) -> Iterator[str]:
    port = free_port()
    run(BIN / "pg_ctl", "start", "-D", data, "-l", data.with_suffix(".log"), "-o", f"-h 127.0.0.1 -k '' -p {port}", user="postgres")
    try:
        yield f"postgresql://postgres@127.0.0.1:{port}/postgres"
    finally:
        run(BIN / "pg_ctl", "stop", "-D", data, "-m", "immediate", user="postgres")


@contextlib.contextmanager
def peer(directory: Path) -> Iterator[str]:
    shutil.chown(directory, "postgres")
    run(BIN / "initdb", "-D", directory / "primary", "-A", "trust", "-EUTF8", "--locale=C", "--data-checksums", user="postgres")
    with serving(directory / "primary") as address:
        run(BIN / "pg_basebackup", "-d", address, "-D", directory / "standby", "-R", "--checkpoint=fast", user="postgres")
        with serving(directory / "standby"):
            query(address, "alter system set synchronous_standby_names = '*'", "select pg_reload_conf()")
            wait_for(lambda: query(address, "select sync_state from pg_stat_replication") == ["sync"])
            yield address


def measure_pgbench(own: Node, other: Node, control: str) -> None:
    addresses = {"pgbench": url(own, "bench"), "forwarded": url(other, "bench"), "peer": control}
    for name in ("pgbench", "peer"):
        run(BIN / "pgbench", "-i", "-s", 10, addresses[name])
        query(addresses[name], "checkpoint")
    for _ in range(ROUNDS):
        for name, address in addresses.items():
            FIGURES[name].append(float(re.findall(r"tps = (\S+)", run(BIN / "pgbench", "-n", "-c8", "-T10", address))[0]))


def measure_branches(node: Node) -> None:
    address, step = url(node, "bench"), 64 * ROWS_PER_MIB
    query(address, "create table big (data text)")
    for start in range(0, BRANCH_MIB // 64 * step, step):
        query(address, FILL.format(start, start + step - 1))
    query(address, "checkpoint")
    wait_for(lambda: query(address, "select count(*) from pg_ls_archive_statusdir() where name like '%.ready'") == [0], 900)
    for number in range(min(ROUNDS, 3)):
        began = time.monotonic()
        compute.stead(node, "db", "branch", "bench", f"branch{number}")
        size = query(url(node, f"branch{number}"), "select pg_relation_size('big') from big limit 1")[0]
        FIGURES["branch"].append(time.monotonic() - began)
        assert size >= BRANCH_MIB << 20, size
        compute.stead(node, "db", "delete", f"branch{number}")


def main() -> None:
    network = lab.Lab()
    with contextlib.ExitStack() as stack:
        stack.callback(network.end)
        cluster = stack.enter_context(contextlib.contextmanager(compute.compute_cluster)(MODULES, network))
        first = cluster.of(3).nodes[0]
        create(first, "bench")
        (instance,) = first.json("app", "show", "PG-bench")["instances"]
        own, other, _ = sorted(cluster.nodes, key=lambda node: node.status()["node"] != instance["node"])
        with tempfile.TemporaryDirectory() as directory, peer(Path(directory)) as control:
            measure_pgbench(own, other, control)
        measure_branches(own)
    print(json.dumps(FIGURES))


main()
