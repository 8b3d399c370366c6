import pathlib
import shutil
import sys
import tempfile

import pytest

import areas
import lab as network
import prerequisites
from nodes import Cluster

# For `multipart`; behind this directory's own modules.
sys.path.append(str(pathlib.Path(__file__).parent.parent / "s3"))
# For `nut`.
sys.path.append(str(pathlib.Path(__file__).parent.parent / "power"))

# Before anything listens. Where it is impossible, tests that pull cables fail and say why.
WHY_NO_LAB = network.leave()


def pytest_addoption(parser):
    parser.addoption("--part", choices=["essential", "rest"], help="run only the essential tests, or only the others")


def pytest_configure(config):
    config.addinivalue_line("markers", "shared_node: reuses one node per file; see the fixture `node` in shares.py")


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config, items):
    """Unlike -m, --part does not report the other tests as deselected: they belong to another step."""
    if part := config.getoption("part"):
        items[:] = [item for item in items if bool(item.get_closest_marker("essential")) == (part == "essential")]


def pytest_terminal_summary(terminalreporter):
    for reason in sorted(prerequisites.missing):
        terminalreporter.write_line(f"not run, {reason}")


def made(lab=None):
    directory = pathlib.Path(tempfile.mkdtemp(prefix="stead-cluster-"))
    cluster = Cluster(directory, lab)
    yield cluster
    cluster.end()
    panics = [f"node {node.number} {panic}" for node in cluster.nodes if (panic := node.panic())]
    shutil.rmtree(directory, ignore_errors=True)
    assert not panics, "\n".join(panics)


@pytest.fixture
def cluster():
    """No node yet, on loopback; all that a test starts are ended behind it."""
    yield from made()


@pytest.fixture(scope="module")
def shared_cluster():
    """Like `cluster`, but its nodes run until the last test of the file has finished."""
    yield from made()


@pytest.fixture
def three(cluster):
    return cluster.of(3)


@pytest.fixture
def lab():
    assert WHY_NO_LAB is None, WHY_NO_LAB
    network_of_its_own = network.Lab()
    yield network_of_its_own
    network_of_its_own.end()


@pytest.fixture
def hosts(lab):
    """No node yet; each on a host of its own, whose cable can be pulled."""
    yield from made(lab)


@pytest.fixture
def three_hosts(hosts):
    return hosts.of(3)
