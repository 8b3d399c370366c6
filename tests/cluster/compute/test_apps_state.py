"""An app's volumes and its managed database are one state, and a changed password is not part of it."""

import json
import subprocess

import psycopg
import pytest
from compute import POSTGRES, Registry, compute_cluster, shell, stead, up
from managed_postgres import MODULES, create, image_layers, now, query, url
from nodes import wait_for
from storage import refused

SERVE = "exec httpd -f -h /www"
BROKEN = "psql -c 'delete from t'; echo half > /data/rows; sync /data/rows; exit 1"


@pytest.fixture(scope="module")
def node():
    for cluster in compute_cluster(MODULES):
        node = cluster.found()
        Registry(node).push("pg:15", image_layers(), Env=[f"PATH=/bin:{POSTGRES}/bin"])
        yield node


def deploy(node, directory, app, script=SERVE, check=True, **more):
    health = {"test": "wget -qO- 127.0.0.1", "interval": "1s"}
    web = {"image": "pg:15", "command": ["sh", "-c", script], "healthcheck": health, "stop_grace_period": "1s"}
    web |= {"volumes": ["data:/data"], "x-stead": {"postgres": True}} | more
    text = json.dumps({"services": {"web": web}, "volumes": {name: {"x-stead": {"size": "32M"}} for name in ("data", "more")}})
    return up(node, directory, app, text, check=check)


def sql(node, app, statement):
    """Runs it in the app, because a connection through the node's port would count as another client."""
    return shell(node, app, "web", f'psql -XAtqc "{statement}"').stdout.split()


def add(node, app, number):
    sql(node, app, f"create table if not exists t (n int); insert into t values ({number})")
    shell(node, app, "web", f"echo {number} >> /data/rows")


def state(node, app):
    """The rows in the database, and those in the volume."""
    return "".join(sql(node, app, "select n from t order by n")), "".join(shell(node, app, "web", "cat /data/rows").stdout.split())


def with_password(address, password):
    return psycopg.conninfo.make_conninfo(address, password=password)


def accepts(address):
    try:
        return query(address, "select 1") == [1]
    except psycopg.OperationalError as error:
        if "password authentication failed" not in str(error):
            raise
        return False


def test_a_failed_update_restores_the_database_and_keeps_its_history(node, tmp_path):
    deploy(node, tmp_path, "wiki")
    add(node, "wiki", 1)
    (before,) = sql(node, "wiki", "select to_json(clock_timestamp()) #>> '{}'")
    add(node, "wiki", 2)

    assert "rolled back to revision 1" in deploy(node, tmp_path, "wiki", BROKEN, check=False).stderr
    assert state(node, "wiki") == ("12", "12")

    wait_for(lambda: node.json("db", "show", "wiki")["ready"])
    add(node, "wiki", 3)
    (after,) = sql(node, "wiki", "select to_json(clock_timestamp()) #>> '{}'")
    add(node, "wiki", 4)
    for name, time, rows in (("before", before, [1]), ("after", after, [1, 2, 3])):
        stead(node, "db", "branch", "wiki", name, "--at", time)
        assert query(url(node, name), "select n from t order by n") == rows
        stead(node, "db", "delete", name)


def test_a_rollback_with_data_restores_the_database_and_can_be_undone(node, tmp_path):
    deploy(node, tmp_path, "shop")
    add(node, "shop", 1)
    deploy(node, tmp_path, "shop", environment={"VERSION": "2"})
    add(node, "shop", 2)

    # The database's own updates keep only three snapshots, but must leave the app's.
    for _ in range(4):
        stead(node, "db", "upgrade", "shop")
    stead(node, "app", "rollback", "shop", "--with-data")
    assert state(node, "shop") == ("1", "1")
    stead(node, "app", "rollback", "shop", "--to", "2", "--with-data")
    assert state(node, "shop") == ("12", "12")


def test_the_writes_of_other_clients_need_a_decision(node, tmp_path):
    deploy(node, tmp_path, "till")
    add(node, "till", 1)
    deploy(node, tmp_path, "report", **{"x-stead": {"postgres": "till"}})
    address = url(node, "till")
    query(address, "select 1")

    failed = deploy(node, tmp_path, "till", "exit 1", check=False).stderr
    assert "restoring database till could take back writes of app report and outside clients" in failed
    query(address, "insert into t values (2)")
    assert "writes of app report and outside clients" in refused(node, "app", "rollback", "till", "--with-data")
    stead(node, "app", "rollback", "till", "--with-data", "--databases", "keep")
    assert state(node, "till") == ("12", "1")

    deploy(node, tmp_path, "till", environment={"VERSION": "2"})
    query(address, "create role clerk login password 'first'")
    deploy(node, tmp_path, "till", environment={"VERSION": "3"})
    query(address, "insert into t values (3)", "alter role clerk password 'second'")
    stead(node, "app", "rollback", "till", "--with-data", "--databases", "restore")
    assert state(node, "till") == ("12", "1")
    assert accepts(psycopg.conninfo.make_conninfo(address, user="clerk", password="second"))


def test_an_app_without_volumes_has_a_snapshot_of_its_database(node, tmp_path):
    deploy(node, tmp_path, "api", volumes=[])
    sql(node, "api", "create table t as select 1 as n")
    deploy(node, tmp_path, "api", volumes=[], environment={"VERSION": "2"})
    sql(node, "api", "delete from t")

    stead(node, "app", "rollback", "api", "--with-data")
    assert sql(node, "api", "select n from t") == ["1"]


def test_a_changed_password_stays_changed(node):
    leaked = create(node, "vault")
    own = with_password(leaked, "own")
    before = now(leaked)
    query(leaked, "alter role vault password 'own'")
    assert "was changed in SQL" in refused(node, "db", "url", "vault")

    for words in (["db", "upgrade", "vault"], ["app", "restart", "PG-vault"], ["db", "rewind", "vault", "--at", before]):
        stead(node, *words)
        assert (accepts(leaked), accepts(own)) == (False, True), words

    stead(node, "db", "branch", "vault", "copy", "--at", before)
    copy = url(node, "copy")
    assert (accepts(copy), accepts(with_password(copy, psycopg.conninfo.conninfo_to_dict(leaked)["password"]))) == (True, False)

    stead(node, "db", "set", "vault", "--new-password")
    generated = url(node, "vault")
    stead(node, "db", "rewind", "vault", "--at", before)
    assert [accepts(one) for one in (leaked, own, generated)] == [False, False, True]


def test_the_scheduled_snapshots_of_an_app_show_one_moment(node, tmp_path):
    count = "httpd -h /www; while :; do echo >> /data/count; echo >> /more/count; done"
    deploy(node, tmp_path, "pair", count, volumes=["data:/data", "more:/more"], **{"x-stead": {}})
    volumes = ("pair.data", "pair.more")
    for volume in volumes:
        node.run("volume", "snapshot", "schedule", volume, "--cron", "* * * * *", "--keep", "3")

    def common():
        return set.intersection(*({one["name"] for one in node.json("volume", "snapshot", "list", volume)} for volume in volumes))

    name = max(wait_for(common, 150))
    stead(node, "app", "stop", "pair")
    counts = []
    for volume in volumes:
        stead(node, "volume", "export", f"{volume}@{name}", tmp_path / volume)
        counts.append(len(subprocess.check_output(["debugfs", "-R", "cat /data/count", tmp_path / volume])))
    assert counts[1] > 0 and counts[0] - counts[1] in (0, 1), counts
