"""A web server and PostgreSQL on three hosts: a node dies under load, another is drained, and a git push redeploys."""

import itertools
import subprocess
import time
from pathlib import Path

import pytest
from compute import (
    POSTGRES,
    Registry,
    Repository,
    busybox,
    compute_cluster,
    layer,
    load,
    postgres,
    request,
    shell,
    stead,
    up,
)
from lab import NET
from nodes import wait_for

ADDRESS, HOST = f"{NET}.100", "shop.example.org"
MODULES = ["apps", "ci", "floating-ip", "ingress", "registry"]
SETTINGS = f'[tls]\nmode = "auto"\nnames = ["{HOST}"]\n[floating-ip]\naddress = "{ADDRESS}"\n[ingress]\nlisten = "0.0.0.0:443"\n'
COMPOSE = """
x-common: &common
  restart: always
  environment: {PGHOST: db, PGUSER: postgres, PGCONNECT_TIMEOUT: 3}
services:
  db:
    <<: *common
    image: shop/db:1
    user: postgres
    volumes: [data:/data]
    healthcheck: {test: psql -h 127.0.0.1 -c 'create table if not exists orders (id int primary key)', interval: 20s, retries: 9}
  web:
    <<: *common
    image: shop:${CI_COMMIT_SHA:-first}
    depends_on: {db: {condition: service_healthy}}
    ports: ["8080:80"]
    x-stead: {ingress: {host: shop.example.org}}
volumes:
  data: {x-stead: {size: 1G}}
"""
DATABASE = """
[ -f /data/pg_hba.conf ] || { initdb -D /data -U postgres --wal-segsize 1 && echo 'host all all all trust' >> /data/pg_hba.conf; sync /data/pg_hba.conf; }
exec postgres -D /data -k /tmp -h 0.0.0.0 -c jit=off
"""
ORDER = b"""#!/bin/sh
result=$(psql -Atc "insert into orders values ($QUERY_STRING)" 2>&1)
printf 'Content-Type: text/plain\\r\\n\\r\\n%s' "$result"
"""
PIPELINE = """
steps:
  - name: build
    image: shop:first
    commands: [mkdir public, tr a-z A-Z < page.txt > public/index.html]
  - name: test
    image: shop:first
    commands: [grep NEW public/index.html]
  - name: publish
    image: stead/image
    settings: {from: "shop:first", copy: "public:/www", tag: "shop:${CI_COMMIT_SHA}"}
  - name: deploy
    image: stead/deploy
    settings: {app: shop}
"""


@pytest.fixture
def hosts(lab):
    yield from compute_cluster(MODULES, lab, SETTINGS)


def deploy(cluster, directory):
    first, layers, path = cluster.nodes[0], [busybox(), postgres()], [f"PATH=/bin:{POSTGRES}/bin"]
    Registry(first).push("shop/db:1", layers, Cmd=["sh", "-ec", DATABASE], Env=path, StopSignal="SIGINT")
    Registry(first).push("shop:first", [*layers, layer({"www/cgi-bin/order": ORDER})], Env=path)
    up(first, directory, "shop", COMPOSE)


def deploy_shop(cluster, directory):
    """Returns a function that requests a path at the shop's HTTPS name."""
    deploy(cluster, directory)
    ca = cluster.nodes[0].run("tls", "ca").stdout
    return lambda path: request(f"https://{ADDRESS}:443", HOST, path, ca, timeout=4)


def node_of(cluster, service):
    instances = cluster.running()[0].json("app", "show", "shop")["instances"]
    (chosen,) = [one["node"] for one in instances if one["name"] == f"{service}.1"]
    return next(node for node in cluster.running() if node.status()["node"] == chosen)


def holders(cluster):
    return [node for node in cluster.nodes if ADDRESS in subprocess.check_output([*node.prefix, "ip", "address"], text=True)]


def test_the_app_returns_with_every_committed_row(hosts, tmp_path):
    get, numbers, committed = deploy_shop(hosts.of(3), tmp_path), itertools.count(), []

    def order():
        number = next(numbers)
        if (response := get(f"/cgi-bin/order?{number}")) == (200, "INSERT 0 1"):
            committed.append(number)
        return response

    def wait_for_orders(count):
        target = len(committed) + count
        try:
            wait_for(lambda: len(committed) >= target, 60)
        except AssertionError:
            report = [hosts.running()[0].run(*words, check=False).stdout for words in (["app", "show", "shop"], ["app", "logs", "shop", "-n20"], ["doctor"])]
            pytest.fail("\n".join([f"no order was committed: {results[-3:]}", *report]), pytrace=False)

    def check_rows():
        expected = set(committed)
        assert expected <= set(map(int, shell(hosts.running()[0], "shop", "db", "psql -Atc 'select id from orders'").stdout.split()))

    victim = node_of(hosts, "db")
    assert victim is not node_of(hosts, "web")
    with load(order) as results:
        wait_for_orders(20)
        assert {request(f"http://{NET}.{number}:8080", HOST) for number in (1, 2, 3)} == {(200, "one")}
        assert f"HTTP_X_FORWARDED_FOR={NET}.254\n" in get("/cgi-bin/show")[1]
        # Its containers keep running, as the old writer that must be fenced.
        victim.kill()
        victim.host.cut()
        killed = time.monotonic()
        wait_for_orders(5)
        print(f"orders resumed after {time.monotonic() - killed:.1f} s")
        check_rows()
        victim.host.heal()
        victim.start()
        wait_for(lambda: not list(Path(victim.data).glob("compute/volumes/*")), otherwise="the old writer was not removed")
        wait_for_orders(5)
        draining = node_of(hosts, "db")
        draining.run("node", "drain", draining.status()["node"], limit=300)
        wait_for(lambda: not list(Path(draining.data).glob("compute/containers/*")), 120, "the drained node still runs containers")
        wait_for_orders(5)
    check_rows()

    repository, forge = Repository(tmp_path), hosts.nodes[0]
    repository.add_webhook(forge, forge.json("ci", "add", "shop", "--repo", str(repository.remote), "--app", "shop"))
    assert "shop-1" in repository.push({"compose.yaml": COMPOSE, ".woodpecker.yml": PIPELINE, "page.txt": "new page"})
    assert "[deploy] deployed shop" in (log := stead(forge, "ci", "logs", "shop-1", "--follow").stdout), log
    assert get("/") == (200, "NEW PAGE")
    check_rows()

    (holder,) = holders(hosts)
    holder.kill()
    with load(lambda: get("/"), 1) as results:
        wait_for(lambda: holders(hosts) not in ([], [holder]) and results[-1:] == [(200, "NEW PAGE")], 120, "the address did not move")
    assert len(holders(hosts)) == 1
