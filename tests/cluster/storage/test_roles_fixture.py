"""The fixture roles-3 opens whole."""

import re

from databases import sql
from storage import refused
from test_backup import empty_node
from test_compatibility import unpack


def test_the_owner_of_a_target_and_a_sign_out_open(cluster):
    node = empty_node(cluster)
    unpack("roles-3", node.data)

    # A rebuild reads every event again, including the sign-out.
    node.start().run("view", "rebuild")

    # Only a cluster shows the owner.
    cluster.add()
    assert re.search(r"usb .*fixture", node.run("backup", "target", "list").stdout)

    assert sql(node, "shop", "select p from latest") == [["first"]]
    assert "more than one row" in refused(node, "db", "sql", "shop", "insert into t values (2, 'second')")
