"""The fixture databases-3 opens whole, and its rules and indexes still apply."""

import psycopg
import pytest
import resp
from database_forms import DOCUMENT, MEMBERS, connect
from databases import Refused, call, sql
from storage import refused
from test_backup import empty_node
from test_compatibility import unpack


def test_the_rules_and_indexes_of_databases_of_format_3_open_whole(cluster):
    node = empty_node(cluster)
    unpack("databases-3", node.data)
    node.start()

    with connect(node) as port:
        assert port.execute("select square from squares, ranged where n + 1 = 3").fetchall() == [(4,)]
        assert port.execute("select root from j where d ->> 'a' = 'x'").fetchall() == [(2,)]
        with pytest.raises(psycopg.errors.UniqueViolation):
            port.execute("""insert into j (d, f) values ('{"a": "x"}', 1)""")
    assert "smallint out of range" in refused(node, "db", "sql", "shop", "update ranged set s = 40000")
    assert sql(node, "shop", "insert into posts values ('[1, 2]', null); select sum(n) from counts") == [[4]]

    assert node.run("doc", "find", "shop", "notes", '{"tags": "keep"}').stdout.strip() == DOCUMENT
    again = {"op": "series.write", "lines": "sales value=1 1767225660", "precision": "s"}
    with pytest.raises(Refused, match="rolled up"):
        call(node, "shop/transaction", [again], node.ready)

    assert sql(node, "redis", "select count(*) from stead_redis_rank_roots") == [[1]]
    commands = [["ZRANK", "scores", "m1500"], ["ZADD", "scores", "-1", "first"], ["ZCOUNT", "scores", "-inf", "+inf"]]
    assert resp.connect(node).pipeline(commands) == [1500, 1, MEMBERS + 1]
    assert sql(node, "shop", "pragma integrity_check") == [["ok"]]
