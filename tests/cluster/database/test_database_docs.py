"""Runs every example of the database manual, and compares its output."""

import pytest
from conftest import WHY_NO_LAB
from manual import run_examples

PORTS = {"postgres": 5432, "redis": 6379, "rest": 3000, "timeseries": 8086}


@pytest.mark.parametrize("page", ["database", "database-protocols", "sql"])
def test_examples(cluster, tmp_path, page):
    # The default ports are free only in the tests' own network.
    assert WHY_NO_LAB is None, WHY_NO_LAB
    cluster.settings = "".join(f'[{name}]\nlisten = "127.0.0.1:{port}"\n' for name, port in PORTS.items())
    node = cluster.found("--enable", ",".join(PORTS))
    run_examples(f"reference/{page}.md", node, tmp_path)
