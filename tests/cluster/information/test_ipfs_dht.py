"""Content is found through the DHT of a private network of kubo nodes, whose keys and addresses vary."""

import contextlib
import json
import os
import subprocess

import pytest
from access import fetch
from dns_tools import dnsmasq
from nodes import wait_for
from servers import free_port


class Kubo:
    def __init__(self, stack, directory, *bootstrap, algorithm="ed25519", listen=(), prefix=()):
        self.env = os.environ | {"IPFS_PATH": str(directory), "IPFS_TELEMETRY": "off"}
        # This profile listens on loopback, and has no bootstrap peers or discovery.
        self("init", "--profile", "test,autoconf-off", "--algorithm", algorithm)
        if listen:
            self("config", "--json", "Addresses.Swarm", json.dumps(listen))
        self("config", "--json", "Bootstrap", json.dumps(bootstrap))
        daemon = stack.enter_context(subprocess.Popen([*prefix, "ipfs", "daemon", "--routing=dht"], env=self.env))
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
        yield lambda name, *bootstrap, **options: Kubo(stack, tmp_path / name, *bootstrap, **options)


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


@pytest.fixture
def with_local_dns(tmp_path):
    """A command prefix that replaces the resolver's files, in the command's own mount namespace."""
    (tmp_path / "resolv.conf").write_text("nameserver 127.0.0.1\n")
    (tmp_path / "hosts").write_text("127.0.0.1 localhost in-hosts.test\n")
    script = 'for file in resolv.conf hosts; do mount --bind "$0/$file" "/etc/$file"; done; exec "$@"'
    return ["unshare", "--mount", "sh", "-ec", script, tmp_path]


def start(cluster, prefix, settings):
    cluster.settings = f"[ipfs]\nbitswap = true\n{settings}"
    cluster.nodes.append(node := cluster.new())
    node.prefix = prefix
    return node.start()


def test_an_rsa_peer_is_dialled_by_every_kind_of_name(cluster, kubo, with_local_dns):
    port = free_port()
    tcp, quic = f"tcp/{port}", f"udp/{port}/quic-v1"
    peer = kubo("rsa", algorithm="rsa", listen=[f"/ip4/127.0.0.1/{tcp}", f"/ip4/127.0.0.1/{quic}", f"/ip6/::1/{tcp}"])
    own = peer("id", "--format=<id>")
    assert own.startswith("Qm")
    node = start(cluster, with_local_dns, f'bitswap_peers = ["/dns4/in-hosts.test/{tcp}/p2p/{own}"]\n')
    node.s3().create_bucket(Bucket="pins")
    other = node.ready["endpoints"]["bitswap"].rsplit("/", 1)[1]
    texts = [
        ("peers.test", f"/dnsaddr/nested.test/p2p/{own}"),
        ("peers.test", f"/dnsaddr/absent.test/p2p/{own}"),
        ("peers.test", "not an address"),
        ("nested.test", f"/dns4/four.test/tcp/{free_port()}/p2p/{own}"),
        ("nested.test", f"/dns4/four.test/{quic}/p2p/{own}"),
        ("other.test", f"/ip4/127.0.0.1/{tcp}/p2p/{other}"),
        ("cycle.test", f"/dnsaddr/cycle.test/p2p/{own}"),
    ]
    records = [f"--txt-record=_dnsaddr.{name},dnsaddr={text}" for name, text in texts]

    def pin(address):
        content = f"through {address}"
        cid = peer("add", "--quieter", "--cid-version=1", stdin=content)
        done = node.run("ipfs", "pin", cid, f"pins/{cid}", *["--from", f"{address}/p2p/{own}"] * bool(address), check=False)
        assert done.returncode != 0 or node.output("cat", f"pins/{cid}").decode() == content
        return done

    with dnsmasq("127.0.0.1", 53, "--local=/test/", "--host-record=four.test,127.0.0.1", "--host-record=six.test,::1", *records):
        for address, message in [
            (f"/dns/absent.test/{tcp}", "cannot resolve /dns/absent.test"),
            ("/dnsaddr/absent.test", "cannot resolve /dnsaddr/absent.test"),
            (f"/dns6/four.test/{tcp}", "no TCP or QUIC address"),
            ("/dnsaddr/other.test", "no TCP or QUIC address"),
            ("/dnsaddr/cycle.test", "more than 16 DNS lookups"),
        ]:
            assert message in " ".join(pin(address).stderr.split())
        for address in ["", f"/ip4/127.0.0.1/{tcp}", f"/dns4/four.test/{quic}", f"/dns6/six.test/{tcp}", f"/dns/six.test/{tcp}", "/dnsaddr/peers.test"]:
            assert (done := pin(address)).returncode == 0, done.stderr
            peer("swarm", "disconnect", f"/p2p/{other}")
            wait_for(lambda: 'stead_connections{gateway="bitswap"} 0' in fetch(f"{node.ready['endpoints']['api']}/metrics").read().decode())


def test_rsa_peers_find_a_node_that_joins_and_announces_by_name(cluster, kubo, with_local_dns):
    bootstrap, port = kubo("bootstrap", algorithm="rsa"), free_port()
    record = f"--txt-record=_dnsaddr.bootstrap.test,dnsaddr={bootstrap.address}"
    with dnsmasq("127.0.0.1", 53, "--local=/test/", "--host-record=stead.test,127.0.0.1", record):
        node = start(cluster, with_local_dns, f"""dht = "lan"
dht_peers = ["/dnsaddr/bootstrap.test/p2p/{bootstrap('id', '--format=<id>')}"]
bitswap_listen = ["/ip4/127.0.0.1/tcp/{port}"]
announce_addresses = ["/dns4/stead.test/tcp/{port}"]
""")
        address, own_id = node.ready["endpoints"]["bitswap"].split("/p2p/")
        assert address == f"/dns4/stead.test/tcp/{port}"
        client = node.s3()
        client.create_bucket(Bucket="site")
        cid = client.put_object(Bucket="site", Key="www/page", Body=b"by name")["ResponseMetadata"]["HTTPHeaders"]["x-stead-cid"]
        node.run("ipfs", "publish", "site/www/")
        wait_for(lambda: bootstrap.providers(cid) == [own_id], 120)
        reader = kubo("reader", bootstrap.address, algorithm="rsa", prefix=with_local_dns)
        wait_for(lambda: reader("cat", cid, check=False) == "by name", 120)
