"""The data of the fixture databases-3: the schema objects and indexes that keep database results right."""

import json
import subprocess
import urllib.parse

import psycopg
import resp
from databases import sql
from nodes import BINARY

PORT_SCHEMA = """
create table ranged (id serial primary key, s smallint, n integer);
create index ranged_next on ranged ((n + 1));
create view squares as select n * n as square from ranged;
insert into ranged (s, n) values (1, 2);
create table j (d jsonb, f float8 check (f * f >= 0), root float8 generated always as (cbrt(f)) stored);
create unique index j_a on j ((d ->> 'a'));
insert into j (d, f) values ('{"a": "x"}', 8)
"""
TRIGGER_SCHEMA = """
create table posts (tags text, at text);
create table counts (name text primary key, n bigint, at timestamp);
create trigger count_tags after insert on posts begin
  insert into counts select value, 1, new.at from json_each(new.tags) where true on conflict (name) do update set n = n + 1;
  update counts set n = (select max(n) from counts);
end;
insert into posts values ('[1, 2]', null)
"""
DOCUMENT = '{"_id":"a","n":12345678901234567.89,"tags":["keep"]}'
MEMBERS = 2000


def connect(node):
    port = urllib.parse.urlsplit(node.ready["endpoints"]["postgres"]).port
    key = {"user": node.ready["access_key"], "password": node.ready["secret_key"]}
    return psycopg.connect(host="127.0.0.1", port=port, dbname="shop", autocommit=True, **key)


def populate_databases(node):
    node.run("module", "enable", "postgres")
    node.run("module", "enable", "redis")
    assert node.stop() == 0
    node.start()

    node.run("db", "create", "shop")
    with connect(node) as port:
        port.execute(PORT_SCHEMA)
    sql(node, "shop", TRIGGER_SCHEMA)

    subprocess.run([BINARY, "--data", node.data, "doc", "put", "shop", "notes"], input=DOCUMENT.encode(), check=True)
    node.run("doc", "index", "shop", "notes", "tags")

    operations = [
        {"op": "series.retention", "keep": "1d", "rollup": "1h"},
        {"op": "series.write", "lines": "sales value=1 1767225660", "precision": "s"},
        {"op": "series.expire"},
        {"op": "series.write", "lines": "sales value=2 1767225720", "precision": "s"},
    ]
    subprocess.run([BINARY, "--data", node.data, "transaction", "shop"], input=json.dumps(operations).encode(), check=True)

    members = [word for number in range(MEMBERS) for word in (str(number), f"m{number}")]
    assert resp.connect(node)("ZADD", "scores", *members) == MEMBERS
