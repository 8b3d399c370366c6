"""Members behind NAT, and the result that a join reports.

The lab's bridge is the network that every node can dial. Each remote node has its own router in front of it.
"""

import json
import os
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from home_network import connect, run
from lab import NET
from nodes import wait_for

# Random ports defeat hole punching, as the NAT of a carrier does.
RULES = """table ip router {
chain out { type nat hook postrouting priority 100; oifname "eth0" masquerade fully-random; }
chain filter { type filter hook forward priority 0; iifname "eth0" ct state new drop; }
chain own { type filter hook input priority 0; iifname "eth0" drop; }
}"""


def behind_nat(hosts):
    """A node that has not started yet. Nobody can dial it."""
    node = hosts.new()
    node.router = hosts.lab.host()
    subnet = f"192.168.{node.number}"

    run(node.host, "ip", "link", "delete", "eth0")
    connect((node.router, "lan", f"{subnet}.1"), (node.host, "eth0", f"{subnet}.2"))
    run(node.host, "ip", "route", "add", "default", "via", f"{subnet}.1")
    run(node.router, "sh", "-c", "echo 1 > /proc/sys/net/ipv4/ip_forward")
    run(node.router, "nft", "-f", "-", stdin=RULES)

    node.listen = f"{subnet}.2:7300"
    return node


def ask_to_join(hosts, node, member, name, *options):
    """Starts the node, and returns its approval code."""
    hosts.nodes.append(node)
    node.start("--join", f"{NET}.{member.host.number}", "--name", name, *options, wait=False)
    return node.wait_code()


def members(node):
    return {member["name"]: member for member in node.query("node", "list")["nodes"]}


def wait_for_requests(sender, name):
    """A member's replica state is known only if it has answered a request of the sender."""
    wait_for(lambda: members(sender).get(name, {}).get("copies"), otherwise=f"node {sender.number} does not reach {name}")


def check_replication(writer, reader, key):
    body = os.urandom(300_000)
    writer.s3().put_object(Bucket="box", Key=key, Body=body)

    # The test cannot reach a listener behind NAT, but it can reach the control socket.
    assert reader.output("cat", f"box/{key}") == body


def connection_warnings(node):
    return [check for check in node.health_checks() if check["name"] == "connections"]


def test_a_node_behind_nat_joins_through_a_follower_and_stays_connected(hosts):
    first, second = hosts.of(2).nodes
    first.run("bucket", "create", "box")
    far = behind_nat(hosts)

    approved = second.run("approve", ask_to_join(hosts, far, second, "far"))
    assert "node far joined" in approved.stdout and not approved.stderr, approved
    assert members(first)["far"]["state"] == "up", "success was reported too early"
    far.wait_ready()
    first.wait_can_lose(1)
    check_replication(first, far, "joined")

    # The leader crashes, and has to be dialled again after its restart.
    first.kill()
    first.start()
    hosts.settle()
    wait_for_requests(first, "far")
    check_replication(first, far, "leader restarted")

    far.kill()
    far.start()
    hosts.settle()
    check_replication(second, far, "restarted")

    # The router gets another public address, which ends its mappings.
    far.router.move(f"{NET}.200")
    second.run("bucket", "create", "moved")
    hosts.settle()
    for node in (first, second):
        wait_for_requests(node, "far")

    later = hosts.new()
    first.run("approve", ask_to_join(hosts, later, first, "later"))
    later.wait_ready()
    wait_for_requests(later, "far")
    check_replication(later, far, "later member")
    assert not connection_warnings(first)


def test_a_node_behind_nat_finds_a_leader_that_joined_while_it_was_offline(hosts):
    first = hosts.found()
    first.run("bucket", "create", "box")
    far = behind_nat(hosts)
    first.run("approve", ask_to_join(hosts, far, first, "far"))
    far.wait_ready().stop()

    # The only member that it knows stays a follower, and so never sends it the log.
    newer = [hosts.add(), hosts.add()]
    hosts.settle(voters=3)
    first.stop()
    first.start()
    assert hosts.leader() in newer

    far.start()
    hosts.settle()
    check_replication(newer[0], far, "found")


def test_a_witness_behind_nat_replaces_a_failed_node(hosts):
    first = hosts.found()
    second = hosts.add()
    failed = hosts.add("--name", "failed")
    first.run("bucket", "create", "box")
    first.wait_can_lose(1)
    failed.kill()
    hosts.nodes.remove(failed)
    wait_for(lambda: members(first)["failed"]["state"] == "away")

    witness = behind_nat(hosts)
    first.run("approve", ask_to_join(hosts, witness, first, "far", "--witness"), "--instead-of", "failed")
    assert len(first.query("node", "list")["voters"]) == 3 and "failed" not in members(first)

    witness.wait_ready()
    first.wait_can_lose(1)
    first.kill()
    wait_for(lambda: second.run("bucket", "create", "after", check=False).returncode == 0, otherwise="the witness does not vote")


def test_two_members_behind_nat_are_told_to_use_a_relay(hosts):
    first = hosts.found()
    east = behind_nat(hosts)
    west = behind_nat(hosts)
    first.run("approve", ask_to_join(hosts, east, first, "east"))
    east.wait_ready()

    approved = first.run("approve", ask_to_join(hosts, west, first, "west"))
    assert "west and east cannot connect" in approved.stderr and "mesh.relay" in approved.stderr, approved
    west.wait_ready()

    for node in hosts.nodes:
        [check] = wait_for(lambda node=node: connection_warnings(node))
        assert "east" in check["message"] and "west" in check["message"] and "mesh.relay" in check["next"], check

    # A stopped node is offline, which needs no relay.
    west.stop()
    wait_for(lambda: not connection_warnings(first))


def test_a_missing_connection_between_voters_lowers_the_fault_tolerance(hosts):
    leader = hosts.found("--name", "attic")
    followers = [hosts.add("--name", name) for name in ("cellar", "shed")]
    leader.wait_can_lose(1)

    for node in followers:
        node.host.isolate()
    wait_for(lambda: connection_warnings(leader))

    for node in hosts.nodes:
        report = node.query("node", "list")
        available = {loss["name"]: loss["service_goes_on"] for loss in report["losses"] if loss["kind"] == "node"}
        assert report["can_lose"] == 0 and not available["attic"], report
    assert "cannot connect to each other" in leader.query("node", "list")["because"]

    for node in followers:
        node.host.isolate(False)
    leader.wait_can_lose(1)


def test_a_join_is_not_undone_after_a_change_of_leader(three):
    leader = three.leader()
    follower = next(node for node in three.nodes if node is not leader)
    dead = three.new().start("--join", follower.ticket(), "--name", "dead", wait=False)
    code = dead.wait_code()
    dead.kill()

    with ThreadPoolExecutor() as pool:
        approval = pool.submit(follower.run, "approve", code, check=False, limit=120)
        wait_for(lambda: "dead" in members(follower))
        # The approval must have started to follow the member.
        time.sleep(3)
        leader.stop()
        refused = approval.result()

    assert refused.returncode == 1 and "It resumes the join" in refused.stderr, refused
    assert "dead" in members(follower)


def test_a_node_that_cannot_reach_the_leader_replaces_nobody(hosts):
    leader = hosts.found("--name", "attic")
    follower = hosts.add("--name", "cellar")
    failed = hosts.add("--name", "failed")
    leader.wait_can_lose(1)
    failed.kill()
    wait_for(lambda: members(leader)["failed"]["state"] == "away")

    far = behind_nat(hosts)
    far.router.isolate()
    leader.host.isolate()
    code = ask_to_join(hosts, far, follower, "far")
    refused = follower.run("approve", code, "--instead-of", "failed", check=False, limit=120)

    assert refused.returncode == 1 and "joined" not in refused.stdout, refused
    for text in ("it and the leader attic cannot connect", "failed was not removed", "mesh.relay", "stead node remove"):
        assert text in refused.stderr, refused.stderr

    # The follower reaches the node, which may therefore hold replicas, so the join is not undone.
    assert sorted(members(leader)) == ["attic", "cellar", "failed", "far"]
    assert far.process.wait(timeout=90) == 1
    assert "these members are unreachable" in far.log(), far.log()

    follower.run("node", "remove", "far")
    cluster = leader.query("node", "list")
    assert sorted(members(leader)) == ["attic", "cellar", "failed"] and len(cluster["voters"]) == 3


@pytest.mark.full
def test_the_route_waits_for_a_slow_download_and_fails_for_a_dead_node(cluster):
    cluster.settings = "[copies]\nmib_per_second = 1\n"
    first = cluster.found()
    first.run("bucket", "create", "box")
    first.s3().put_object(Bucket="box", Key="film", Body=os.urandom(50 << 20))

    def approve(code):
        request = ["--unix-socket", f"{first.data}/stead.sock", "--json", json.dumps({"code": code})]
        command = ["curl", "--silent", *request, "http://stead/api/v1/cluster/approve"]
        return json.loads(subprocess.check_output(command, timeout=180))

    dead = cluster.new().start("--join", first.ticket(), wait=False)
    code = dead.wait_code()
    dead.kill()
    problem = approve(code)
    assert problem["status"] == 409 and "does not respond to any member" in problem["detail"], problem
    assert len(first.status()["nodes"]) == 1

    slow = cluster.new().start("--join", first.ticket(), "--name", "slow", wait=False)
    cluster.nodes.append(slow)
    code = slow.wait_code()
    started = time.monotonic()
    response = approve(code)
    assert time.monotonic() - started > 40, "the download must outlast the timeout of a stalled join"
    assert response == {"node": members(first)["slow"]["id"]} and members(first)["slow"]["state"] == "up"
    slow.wait_ready()
