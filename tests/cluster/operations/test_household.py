"""A household goes from the first start to homes, sharing, an app behind sign-in and a restored backup, in Chromium alone."""

import json
import re
from pathlib import Path

import pytest
from accounts import PASSWORD
from browser import run_flow
from browser_apps import chromium_options, push_whoami
from compute import compute_cluster
from lab import NET
from test_setup import started_for_people

NAME = "stead.home.arpa"


@pytest.fixture
def node(lab):
    for cluster in compute_cluster(["registry"], lab):
        cluster.nodes.append(cluster.new())
        yield cluster.nodes[0]


def test_a_household_needs_no_terminal(node, lab, tmp_path):
    laptop = lab.host()
    with started_for_people(node, "--listen", ":7300") as screen:
        # The node's own registry stands in for a public one.
        node.ready = json.loads((Path(node.data) / "root.json").read_text()) | {"endpoints": {"registry": f"https://{NET}.1:5000"}}
        run_flow(
            "household",
            600,
            prefix=laptop.prefix,
            chromium=chromium_options(NAME, f"{NET}.1"),
            link=re.search(r"http\S+/signin\S+", screen)[0],
            clusterName=NAME,
            password=PASSWORD,
            backupDirectory=str(tmp_path),
            compose=push_whoami(node),
        )
        assert node.run("cat", "home/ben/Letters/diary.txt").stdout == "Ben's diary"
        assert node.run("cat", "home/kim/later.txt").stdout == "newer than the backup"
