"""Managed PostgreSQL on one node, with real clients."""

import contextlib
import json
import re
import subprocess
import threading
import time

import psycopg
import pytest
import sqlalchemy
from accounts import call, own_key, person, piped, policy, s3, s3_code
from compute import POSTGRES, Registry, compute_cluster, layer, shell, stead, up
from managed_postgres import MODULES, Django, create, image_layers, now, query, url
from nodes import wait_for
from resources import apply, dump, names, sentences, trash
from storage import refused

ROWS = "select n from t order by n"


@pytest.fixture(scope="module")
def node():
    for cluster in compute_cluster(MODULES):
        node = cluster.found()
        create(node, "shop")
        yield node


@pytest.fixture(scope="module")
def image(node):
    Registry(node).push("pg:15", image_layers(), Env=[f"PATH=/bin:{POSTGRES}/bin"])
    return "pg:15"


@pytest.mark.essential
def test_a_branch_has_every_commit_and_its_own_password(node):
    address = url(node, "shop")
    query(address, "create table prices as select 99.00::numeric(10, 2) as p", "update prices set p = p * 15 / 100")
    stead(node, "db", "branch", "shop", "trial")
    branch = url(node, "trial")
    assert query(branch, "select p || current_user || current_database() from prices") == ["14.85trialtrial"]
    query(branch, "drop table prices")
    assert query(address, "select count(*) from prices") == [1]
    with pytest.raises(psycopg.OperationalError, match="password authentication"):
        psycopg.connect(address.replace("shop", "trial"))
    assert {(one["name"], one["engine"]) for one in node.json("db", "list")} >= {("shop", "postgres"), ("trial", "postgres")}
    stead(node, "db", "delete", "trial")


def test_django_sqlalchemy_and_pg_dump(node, tmp_path):
    address = url(node, "shop")
    django = Django(tmp_path, address)
    django.manage("makemigrations", "orders")
    assert "orders.0001_initial... OK" in django.manage("migrate")
    assert "Ran 1 test" in django.manage("test", "--no-input")
    engine, tables = sqlalchemy.create_engine(address.replace("postgresql:", "postgresql+psycopg:")), sqlalchemy.MetaData()
    tables.reflect(engine)
    orders = tables.tables["orders_order"]
    with engine.begin() as connection:
        connection.execute(orders.insert().values(number=7, price=5, tags=["a"], details={"b": 1}, placed=sqlalchemy.func.now()))
        assert connection.scalar(sqlalchemy.select(orders.c.price / 2).where(orders.c.tags.contains(["a"]))) == 2.5
    engine.dispose()
    subprocess.run([f"{POSTGRES}/bin/pg_dump", "-Fc", "-f", tmp_path / "dump", address], check=True)
    query(address, "create database copy")
    copy = address.replace("/shop?", "/copy?")
    subprocess.run([f"{POSTGRES}/bin/pg_restore", "--exit-on-error", "-d", copy, tmp_path / "dump"], check=True)
    assert query(copy, "select number from orders_order") == [7]


def test_other_roles_and_cancel_requests(node):
    address = url(node, "shop")
    query(address, "create role reports login password 'secret'")
    with psycopg.connect(address, user="reports", password="secret") as connection:
        threading.Timer(1, connection.cancel).start()
        with pytest.raises(psycopg.errors.QueryCanceled):
            connection.execute("select pg_sleep(60)")
    with pytest.raises(psycopg.OperationalError, match="password authentication"):
        psycopg.connect(address, user="postgres", password="guess")


def test_rewinds_and_branches_reach_every_past_state(node):
    address, times = create(node, "past"), []
    query(address, "create table t (n int)")
    for number in (1, 2, 3):
        query(address, f"insert into t values ({number})", "select pg_switch_wal()")
        times.append(now(address))
    stead(node, "db", "branch", "past", "earlier", "--at", times[0])
    assert query(url(node, "earlier"), ROWS) == [1]
    undo = node.json("db", "rewind", "past", "--at", times[1])["undo_at"]
    assert query(address, "insert into t values (4)", ROWS) == [1, 2, 4]
    after = now(address)
    stead(node, "db", "rewind", "past", "--at", undo)
    assert query(address, ROWS) == [1, 2, 3]

    stead(node, "db", "delete", "past")
    assert "postgres/past" in trash(node) and not [name for name in names(node) if "past" in name]
    node.run("gc", "--grace", "0s")
    stead(node, "trash", "restore", "postgres/past")
    assert query(address, ROWS) == [1, 2, 3]
    stead(node, "db", "rewind", "past", "--at", after)
    assert query(address, ROWS) == [1, 2, 4]
    assert sum("rewind" in sentence for sentence in sentences(node, "postgres/past")) == 3

    assert "history of the database starts at" in refused(node, "db", "rewind", "past", "--at", "1d")
    assert "future" in refused(node, "db", "rewind", "past", "--at", "2999-01-01T00:00:00Z")
    bucket = node.json("db", "show", "past")["bucket"]
    for name in ("past", "earlier"):
        stead(node, "db", "delete", name)
    node.run("trash", "purge", "postgres/past")
    assert not [name for name in trash(node) if "past" in name or bucket in name]
    node.run("trash", "purge")


def test_a_rewind_without_its_wal_fails_and_changes_nothing(node):
    address = create(node, "gap")
    query(address, "create table t as select 1 as n", "select pg_switch_wal()", "insert into t values (2)", "select pg_switch_wal()")
    at, bucket = now(address), node.json("db", "show", "gap")["bucket"]
    wait_for(lambda: query(address, "select count(*) from pg_ls_archive_statusdir() where name like '%.ready'") == [0])
    node.run("rm", "-r", f"{bucket}/")
    failure = stead(node, "db", "rewind", "gap", "--at", at, check=False).stderr
    assert "keeps its previous state" in failure and "recovery ended before" in failure, failure
    assert query(address, "insert into t values (3)", ROWS) == [1, 2, 3]
    assert "is missing from bucket" in wait_for(lambda: re.findall(".*postgres-history.*|.*history of database gap.*", node.run("doctor", check=False).stdout))[0]
    stead(node, "app", "stop", "PG-gap")
    with pytest.raises(psycopg.OperationalError, match="is stopped"):
        psycopg.connect(address)
    stead(node, "db", "branch", "gap", "stopped")
    assert query(url(node, "stopped"), ROWS) == [1, 2, 3]
    for name in ("gap", "stopped"):
        stead(node, "db", "delete", name)


def test_a_rewind_stops_before_a_dropped_database_and_keeps_the_settings(node):
    address = create(node, "dropped")
    query(address, "create table t as select 1 as n", "alter system set work_mem = '32MB'", "select pg_create_physical_replication_slot('old')")
    query(address, "checkpoint")
    at = now(address)
    query(address.replace("/dropped?", "/postgres?"), "drop database dropped with (force)")
    failure = stead(node, "db", "rewind", "dropped", "--at", at, check=False).stderr
    stead(node, "db", "rewind", "dropped", "--at", re.findall(r"drops a database.* --at (\S+)", failure)[-1])
    assert query(address, "select n || current_setting('work_mem') || (select count(*) from pg_replication_slots) from t") == ["132MB0"]
    stead(node, "db", "rewind", "dropped", "--at", node.json("db", "show", "dropped")["oldest"])
    assert query(address, "select to_regclass('t')") == [None]
    stead(node, "db", "delete", "dropped")


def test_a_server_returns_after_a_crash_and_after_a_bad_setting(node):
    address = create(node, "fragile")
    query(address, "create table t as select 1 as n", "select count(*) from pg_timezone_names")
    with pytest.raises(psycopg.OperationalError):
        query(address, "copy t to program 'kill -KILL $PPID'")

    def works():
        with contextlib.suppress(psycopg.OperationalError):
            return query(address, ROWS) == [1]

    wait_for(works, 90)
    query(address, "alter system set shared_preload_libraries = 'missing'")
    assert 'could not access file "missing"' in stead(node, "db", "upgrade", "fragile", check=False).stderr
    stead(node, "db", "set", "fragile", "--reset-settings")
    assert works()
    stead(node, "db", "delete", "fragile")


def test_old_history_expires(node):
    # Shortening the history of an existing database would wait for the trash period.
    apply(node, '[postgres.brief]\nhistory = "1m"\n')
    wait_for(lambda: node.json("db", "show", "brief")["ready"], 240)
    address = url(node, "brief")
    first = node.json("db", "show", "brief")
    query(address, "create table t as select 1 as n", "select pg_switch_wal()")
    (oldest,) = wait_for(lambda: re.findall(r"\S+\.gz", node.run("ls", f"{first['bucket']}/").stdout)[:1])
    wait_for(lambda: oldest not in node.run("ls", f"{first['bucket']}/").stdout, 240)
    assert node.json("db", "show", "brief")["oldest"] > first["oldest"]
    query(address, "drop table t")
    stead(node, "db", "rewind", "brief", "--at", "30s")
    assert query(address, ROWS) == [1]
    stead(node, "db", "delete", "brief")


def test_an_image_is_upgraded_and_a_bad_one_is_rolled_back(node, image):
    address = create(node, "pictured", "--image", image, "--memory", "256MiB")
    assert query(address, "create table t as select 1 as n", "show shared_buffers") == ["64MB"]
    path = [f"PATH=/bin:{POSTGRES}/bin"]
    Registry(node).push("pg:15.1", [*image_layers(), layer({"release": b"newer"})], Env=path)
    stead(node, "db", "upgrade", "pictured", "--image", "pg:15.1")
    assert query(address, "insert into t values (2)", "select pg_read_file('/release')") == ["newer"]
    other_major = {f"{POSTGRES}/bin/postgres": b"#!/bin/sh\necho 'FATAL: database files are incompatible with server'; exit 1\n"}
    Registry(node).push("pg:16", [*image_layers(), layer(other_major)], Env=path)
    assert "incompatible" in stead(node, "db", "upgrade", "pictured", "--image", "pg:16", check=False).stderr
    assert node.json("db", "show", "pictured")["image"] == "pg:15.1"
    stead(node, "db", "set", "pictured", "--new-password")
    with pytest.raises(psycopg.OperationalError, match="password authentication"):
        psycopg.connect(address)
    assert query(url(node, "pictured"), ROWS) == [1, 2]
    stead(node, "db", "delete", "pictured")


def test_a_package_upgrade_restarts_the_server(node):
    address = url(node, "shop")
    before = query(address, "select pg_postmaster_start_time()")
    stead(node, "db", "upgrade", "shop")
    assert query(address, "select pg_postmaster_start_time()") > before


def test_an_app_gets_a_database_from_one_line(node, image, tmp_path):
    service = {"image": image, "command": ["sleep", "infinity"], "environment": {"LOGIN": "{postgres.user}:{postgres.password}"}}
    up(node, tmp_path, "wiki", {"web": service | {"x-stead": {"postgres": True}}, "other": service})
    shell(node, "wiki", "web", "psql \"$DATABASE_URL\" -c 'create table t as select 1 as n' && psql -c 'insert into t values (2)'")
    address = url(node, "wiki")
    assert query(address, ROWS) == [1, 2]
    assert shell(node, "wiki", "web", "printf %s $LOGIN").stdout in address
    assert shell(node, "wiki", "other", "pg_isready -t 2 -h wiki.postgres.internal", check=False).returncode
    text = node.run("dump").stdout
    assert "wiki" in dump(node)["postgres"] and "PG-" not in text and "postgres-wal" not in text
    assert "app wiki uses database wiki" in refused(node, "db", "delete", "wiki")
    stead(node, "app", "down", "wiki")
    wait_for(lambda: "wiki" not in node.run("app", "ls").stdout.split())
    apply(node, '[postgres.shop]\nhistory = "2d"\n', "--prune")
    assert "postgres/wiki" in trash(node) and node.json("db", "show", "shop")["history_secs"] == 2 * 86400


def test_a_backup_restores_one_database(node, tmp_path):
    query(url(node, "shop"), "create table saved as select 7 as n")
    node.run("backup", "create", tmp_path / "backup")
    query(url(node, "shop"), "drop table saved")
    node.run("backup", "restore", tmp_path / "backup", "--only", "postgres/shop", "--as", "restored")
    assert query(url(node, "restored"), "select n from saved") == [7]
    stead(node, "db", "delete", "restored")


def test_bad_requests_change_nothing(node, tmp_path):
    node.run("db", "create", "embedded")
    before = names(node)
    for words, cause in [
        ("db create shop", "already exists"),
        ("db create embedded --engine postgres", "already exists"),
        ("db create Shop --engine postgres", "lowercase"),
        ("db create template1 --engine postgres", "reserves"),
        ("db create new --engine postgres --major 29", "apt install postgresql-29"),
        ("db create new --engine postgres --memory 1MiB", "128 MiB"),
        ("db create new --engine postgres --image missing:1", "missing"),
        ("db create new --image pg:15", "only to PostgreSQL"),
        ("db branch shop new --at 1d", "starts at"),
        ("db sql shop select", "psql"),
        ("db url embedded", "access key"),
        ("db set shop --history 1s", "one minute"),
        ("app down PG-shop", "runs the database"),
        ("app scale PG-shop postgres=2", "runs the database"),
        ("app rollback PG-shop", "runs the database"),
        ("app update PG-shop", "runs the database"),
        ("app run PG-shop postgres -- true", "runs the database"),
    ]:
        done = stead(node, *words.split(), check=False, input="")
        assert done.returncode and cause in done.stderr, (words, done.stderr)
    assert "reserves" in up(node, tmp_path, "bad", {"web": {"image": "pg:15", "x-stead": {"postgres": "postgres"}}}, check=False).stderr
    assert names(node) == before


def test_a_role_reaches_only_its_databases(node):
    piped(node, policy(("Allow", ["postgres:*"], "arn:stead:postgres:::team-*"), ("Allow", ["apps:*"], "*")), "role", "create", "team", "-")
    key = own_key(node, person(node, "ann", "--role", "team"))
    assert call(node, key, "POST", "postgres/shop/credentials", {})[0] == 403
    assert call(node, key, "POST", "postgres/team-copy", {"from": "shop"})[0] == 403
    assert call(node, key, "POST", "apps/PG-shop/sessions", {"command": ["env"]})[0] == 403
    assert call(node, key, "POST", "postgres/team-own", {})[0] == 200
    assert [one["name"] for one in call(node, key, "GET", "postgres")[1]] == ["team-own"]
    password = call(node, key, "POST", "postgres/team-own/credentials", {})[1]["password"]
    assert query(url(node, "team-own"), "select 1") == [1]
    assert password not in node.log() + node.run("app", "logs", "PG-team-own").stdout + node.run("log", "--from", "1", "--json").stdout
    assert call(node, key, "DELETE", "postgres/team-own")[0] == 204


def test_a_writer_reaches_neither_wal_nor_the_volume_of_a_running_app(node, image, tmp_path):
    key = own_key(node, person(node, "wendy", "--role", "writer"))
    client = s3(node, key)
    bucket = next(one["Name"] for one in node.s3().list_buckets()["Buckets"] if one["Name"].startswith("postgres-wal-"))
    assert [s3_code(request, Bucket=bucket, Key="segment") for request in (client.get_object, client.put_object, client.delete_object)] == ["AccessDenied"] * 3
    service = {"image": image, "command": ["sleep", "999"], "volumes": ["data:/data"], "stop_grace_period": "1s"}
    up(node, tmp_path, "notes", json.dumps({"services": {"web": service}, "volumes": {"data": {}}}))
    volumes = [one["name"] for one in call(node, key, "GET", "volumes").json if one["name"].startswith(("PG-shop", "notes"))]
    assert len(volumes) >= 2
    for volume in volumes:
        assert call(node, key, "GET", f"volumes/{volume}/data").status == 403
        assert call(node, key, "POST", f"volumes/{volume}/detach", {}).status == 403
        assert call(node, key, "PUT", f"volumes/{volume}", {"write_back": True}).status == 403
        assert call(node, key, "DELETE", f"volumes/{volume}/schedule").status == 403
        assert call(node, key, "POST", f"volumes/{volume}/resize", {"size_bytes": 1 << 40, "shrink": False}).status == 403
    assert call(node, key, "POST", "volumes/scratch", {"size_bytes": 1 << 24}).status == 200
    assert call(node, key, "PUT", "volumes/scratch", {"write_back": True}).status == 200
    stead(node, "app", "down", "notes")


def test_the_server_outlives_a_restart_of_its_node(node):
    started = query(url(node, "shop"), "create table t as select 1 as n", "select pg_postmaster_start_time()")
    node.stop()
    time.sleep(1)
    node.start()
    address = url(node, "shop")
    assert wait_for(lambda: query(address, "insert into t values (2)", "select pg_postmaster_start_time()")) == started
    at = now(address)
    query(address, "truncate t")
    stead(node, "db", "rewind", "shop", "--at", at)
    assert query(address, ROWS) == [1, 2]
