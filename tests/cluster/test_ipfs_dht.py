"""Content is found through the DHT of a private network of kubo nodes."""

import contextlib
import json
import os
import subprocess

import pytest
from access import fetch
from nodes import wait_for


class Kubo:
    def __init__(self, stack, directory, *bootstrap):
        self.env = os.environ | {"IPFS_PATH": str(directory), "IPFS_TELEMETRY": "off"}
        # This profile listens on loopback, and has no bootstrap peers or discovery.
        self("init", "--profile", "test,autoconf-off")
        self("config", "--json", "Bootstrap", json.dumps(bootstrap))
        daemon = stack.enter_context(subprocess.Popen(["ipfs", "daemon", "--routing=dht"], env=self.env))
        stack.callback(daemon.kill)
        wait_for((directory / "api").exists)
        self.address = wait_for(lambda: self("id", "--format=<addrs>")).split()[0]

    def __call__(self, *arguments, stdin=None, check=True):
        done = subprocess.run(["ipfs", "--timeout=30s", *arguments], env=self.env, input=stdin, capture_output=True, text=True, check=False)
        assert not check or done.returncode == 0, done.stderr
        return done.stdout.strip()

    def providers(self, cid):
        return self("routing", "findprovs", cid, check=False).split()


@pytest.fixture
def kubo(tmp_path):
    with contextlib.ExitStack() as stack:
        yield lambda name, *bootstrap: Kubo(stack, tmp_path / name, *bootstrap)


def test_kubo_resolves_a_name_and_stead_finds_a_provider(cluster, kubo):
    bootstrap = kubo("bootstrap")
    publisher = kubo("publisher", bootstrap.address)
    cluster.settings = f'[ipfs]\nbitswap = true\ndht = "lan"\ndht_peers = ["{bootstrap.address}"]\n'
    node = cluster.found()
    client, own_id = node.s3(), node.ready["endpoints"]["bitswap"].rsplit("/", 1)[1]
    client.create_bucket(Bucket="site")

    def put(key, content):
        return client.put_object(Bucket="site", Key=key, Body=content)["ResponseMetadata"]["HTTPHeaders"]["x-stead-cid"]

    private, public = put("private/key", b"private"), put("www/page", b"first")
    name = node.json("ipfs", "publish", "site/www/")["ipns"]
    wait_for(lambda: publisher.providers(public) == [own_id], 120)

    reader = kubo("reader", bootstrap.address)
    wait_for(lambda: reader("cat", f"/ipns/{name}/page", check=False) == "first", 120)
    put("www/page", b"second")
    wait_for(lambda: reader("cat", reader("name", "resolve", "--nocache", name) + "/page") == "second", 120)
    assert reader.providers(private) == []
    root = reader("name", "resolve", "--nocache", name).removeprefix("/ipfs/")
    providers = json.load(fetch(f"{node.ready['endpoints']['ipfs']}/routing/v1/providers/{root}"))["Providers"]
    assert providers[1]["Protocols"] == ["transport-bitswap"] and node.ready["endpoints"]["bitswap"].split("/p2p/")[0] in providers[1]["Addrs"]

    content = "from kubo " * 100_000
    cid = publisher("add", "--quieter", "--cid-version=1", stdin=content)
    wait_for(lambda: bootstrap.providers(cid), 120)
    node.run("ipfs", "pin", cid, "site/pinned")
    assert node.output("cat", "site/pinned").decode() == content
    assert "no provider was found" in node.run("ipfs", "pin", "bafkreifjjcie6lypi6ny7amxnfftagclbuxndqonfipmb64f2km2devei4", "site/absent", check=False).stderr
