"""The data of the fixture roles-3: a directory target with its owner, a console sign-out, and triggers with checks."""

import json
from pathlib import Path

from access import fetch
from databases import sql

TRIGGER = """
create table t (a bigint, p text);
create table latest (p text);
insert into latest values (null);
create trigger copy after insert on t when new.a * 2 > 0 begin update latest set p = (select p from t); end;
insert into t values (1, 'first')
"""


def populate_roles(node):
    disk = Path(node.data).with_name("disk")
    disk.mkdir()
    node.run("backup", "target", "add", "usb", "dir", "--path", disk, "--every", "off")
    node.run("backup", "create")

    session = node.ready["endpoints"]["web"] + "/session"
    link = json.dumps({"token": node.json("console")["url"].partition("#")[2]})
    signed_in = fetch(session, "POST", link, {"content-type": "application/json"})
    headers = {"cookie": signed_in.getheader("set-cookie").split(";")[0]}
    headers["x-stead-csrf"] = json.load(fetch(session, "GET", None, headers))["csrf"]
    assert fetch(session, "DELETE", None, headers).status == 200

    node.run("db", "create", "shop")
    sql(node, "shop", TRIGGER)
