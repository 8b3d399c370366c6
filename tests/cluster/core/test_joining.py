"""Growing: one node becomes several, and nobody gets in unapproved."""

import http.server
import json
import os
import queue
import shutil
import socket
import subprocess
import threading
import time
from pathlib import Path

import pytest

from nodes import BINARY, PATIENCE, Node, wait_for
from usage import disk_use


def test_three_commands_and_two_approvals_make_a_cluster_that_has_the_first_nodes_data(cluster):
    first = cluster.found()
    s3 = first.s3()
    s3.create_bucket(Bucket="before")
    s3.put_object(Bucket="before", Key="small", Body=b"written before there was a cluster")
    large = bytes(range(256)) * 12_000
    s3.put_object(Bucket="before", Key="large", Body=large)

    began = time.monotonic()
    cluster.add()
    third = cluster.add()
    cluster.settle()
    took = time.monotonic() - began

    own = third.s3()
    assert own.get_object(Bucket="before", Key="small")["Body"].read() == b"written before there was a cluster"
    assert own.get_object(Bucket="before", Key="large")["Body"].read() == large
    own.put_object(Bucket="before", Key="after", Body=b"through the third")
    assert s3.get_object(Bucket="before", Key="after")["Body"].read() == b"through the third"
    status = first.status()
    assert len(status["nodes"]) == 3 and len(status["voters"]) == 3
    first.wait_can_lose(1)
    assert first.json("cluster", "can-lose")["can_lose"] == 1
    assert "3/3 nodes online" in first.run("status").stdout
    print(f"three nodes in {took:.1f} s")


@pytest.mark.full
def test_a_node_that_takes_long_over_what_there_is(cluster):
    # A MiB a second: longer than checkpoints are apart, behind which the leader's write-ahead log is purged.
    cluster.settings = "[copies]\nmib_per_second = 1\n"
    first = cluster.found()
    s3 = first.s3()
    s3.create_bucket(Bucket="box")
    body = os.urandom(34 << 20)
    s3.put_object(Bucket="box", Key="film", Body=body)
    # Whoever is new cannot begin with entries that were purged behind a checkpoint; there is one every thirty seconds.
    time.sleep(40)
    node = cluster.new().start("--join", first.ticket(), wait=False)
    cluster.nodes.append(node)
    first.run("approve", node.wait_code(), "--no-wait")
    written = 0
    while True:
        # Somebody writes all the while.
        s3.put_object(Bucket="box", Key=f"meanwhile{written}", Body=b"%d" % written)
        written += 1
        try:
            node.wait_ready(1)
            break
        except queue.Empty:
            assert written < 300, node.log()
    with open(f"{node.data}.log") as log:
        said = log.read()
    assert said.count("installing a snapshot") == 1, "it began again for what was written meanwhile"
    assert "snapshot transfer in progress" in said, "it does not say how far it is"
    own = node.s3()
    assert own.get_object(Bucket="box", Key="film")["Body"].read() == body
    assert own.get_object(Bucket="box", Key=f"meanwhile{written - 1}")["Body"].read() == b"%d" % (written - 1)

    # One that has not finished stops with the others.
    late = cluster.new().start("--join", first.ticket(), wait=False)
    cluster.nodes.append(late)
    first.run("approve", late.wait_code(), "--no-wait")
    wait_for(lambda: "installing a snapshot" in late.log())
    first.run("cluster", "stop")
    for one in cluster.nodes:
        assert one.process.wait(timeout=60) == 0, one.log()


@pytest.mark.parametrize("victim", ["source", "receiver"])
def test_a_download_obeys_the_shared_rate_limit_and_resumes_after_a_crash(cluster, victim):
    source = cluster.found()
    body = os.urandom(24 << 20)
    source.s3().create_bucket(Bucket="box")
    source.s3().put_object(Bucket="box", Key="film", Body=body)
    source.run("config", "set", "copies.mib_per_second", "1")
    receiver = cluster.new().start("--join", source.ticket(), wait=False)
    cluster.nodes.append(receiver)
    source.run("approve", receiver.wait_code(), "--no-wait")

    def downloaded_mib():
        return disk_use(Path(receiver.data))["blocks"] >> 20

    wait_for(lambda: downloaded_mib() >= 3)
    time.sleep(4)
    assert downloaded_mib() < 20, "the rate limit was ignored"
    killed = source if victim == "source" else receiver
    killed.kill()
    killed.start(wait=False)
    killed.wait_ready(2 * PATIENCE)
    if killed is source:
        receiver.wait_ready(2 * PATIENCE)
    # A read could hide a damaged block by fetching it again, so scrub first.
    report = receiver.json("scrub")
    assert report["complete"] and report["bytes"] >= len(body) and not report["damaged"], report
    assert receiver.s3().get_object(Bucket="box", Key="film")["Body"].read() == body


def test_every_node_has_the_same_log_and_it_verifies(three):
    s3 = three.nodes[1].s3()
    s3.create_bucket(Bucket="box")
    for number in range(30):
        three.nodes[number % 3].s3().put_object(Bucket="box", Key=f"{number}", Body=b"x" * number)
    three.settle()
    assert len({node.head() for node in three.nodes}) == 1
    for node in three.nodes:
        assert node.json("log", "verify")["ok"]
        assert node.json("view", "rebuild")["equal"]


def test_nobody_is_let_in_by_a_wrong_code_and_who_waits_is_shown(cluster):
    first = cluster.found()
    node = Node(cluster.directory / "2", 2).start("--join", first.ticket(), wait=False)
    cluster.nodes.append(node)
    code = node.wait_code()
    waiting = wait_for(lambda: first.json("node", "list")["waiting"])
    assert [one["code"] for one in waiting] == [code]

    wrong = "AAAAAA" if code != "AAAAAA" else "BBBBBB"
    refused = first.run("approve", wrong, check=False)
    assert refused.returncode == 1
    assert "STEAD-0085" in refused.stderr and wrong in refused.stderr
    assert len(first.status()["nodes"]) == 1

    first.run("approve", code.lower())
    node.wait_ready()
    again = first.run("approve", code, check=False)
    assert again.returncode == 1, "a code works once"


def test_a_command_to_a_node_that_waits_says_so_and_is_answered_once_it_is_in(cluster):
    first = cluster.found()
    node = cluster.new().start("--join", first.ticket(), wait=False)
    cluster.nodes.append(node)
    code = node.wait_code()
    command = [BINARY, "--data", node.data, "status"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as asked:
        try:
            assert "waiting for the node" in asked.stderr.readline()
            first.run("approve", code)
            said, more = asked.communicate(timeout=PATIENCE)
            assert asked.returncode == 0 and "up for" in said and not more, (said, more)
        finally:
            asked.kill()


def test_a_ticket_that_no_other_machine_can_use_says_so(cluster):
    first = cluster.found()
    made = first.run("ticket")
    assert made.stdout.startswith("stead1-") and len(made.stdout.splitlines()) == 1
    assert "this ticket works only on this machine" in made.stderr
    assert not first.run("ticket", "--json").stderr


def test_a_member_other_than_the_one_that_is_waited_at_approves_as_well(cluster):
    cluster.found()
    second = cluster.add()
    cluster.settle()
    third = cluster.add(approve_at=second)
    cluster.settle()
    assert len(third.status()["nodes"]) == 3


def test_a_member_that_does_not_answer_is_not_taken_for_one_where_nobody_waits(three):
    asked = three.leader()
    next(node for node in three.nodes if node is not asked).pause()
    refused = asked.run("approve", "AAAAAA", check=False)
    assert refused.returncode == 1
    assert "did not respond" in refused.stderr and "AAAAAA" in refused.stderr, refused.stderr


def test_a_directory_with_data_of_its_own_does_not_join(cluster):
    first = cluster.found()
    other = Node(cluster.directory / "other", 2).start()
    other.stop()
    done = other.run("up", "--listen", "127.0.0.1:0", "--join", first.ticket(), check=False)
    assert done.returncode == 1 and "already contains data" in done.stderr
    assert len(first.status()["nodes"]) == 1


def test_what_is_no_ticket_is_refused_before_anything_is_made(cluster):
    node = Node(cluster.directory / "1", 1)
    for word in ("no ticket", "stead1-", "stead1-AAAA", "http://127.0.0.1:7300"):
        done = node.run("up", "--listen", "127.0.0.1:0", "--join", word, check=False)
        assert done.returncode == 2 and "ticket" in done.stderr, done.stderr
    assert not (cluster.directory / "1").exists()


# Below the ephemeral range, where a listener on port 0 could take the port before the test uses it.
PORTS = iter(range(20000, 30000, 10))


def free_port():
    """One that is free by TCP and by UDP: a member answers at both."""
    for port in PORTS:
        with socket.socket() as tcp, socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as udp:
            try:
                tcp.bind(("127.0.0.1", port))
                udp.bind(("127.0.0.1", port))
                return port
            except OSError:
                continue


def refusal(cluster, address):
    """What a node says that is to join by an address where no member is."""
    refused = cluster.new().run("up", "--listen", "127.0.0.1:0", "--join", address, check=False)
    assert refused.returncode == 1 and "STEAD-0085" in refused.stderr, refused.stderr
    assert "stead ticket" in refused.stderr, "it does not say what to do"
    return refused.stderr


def test_a_plain_address_is_enough_to_join(cluster):
    port = free_port()
    first = cluster.found("--mesh-listen", f"127.0.0.1:{port}")
    # Only this machine reaches it, so its port is opened when somebody asks for a ticket.
    assert "cannot connect to" in refusal(cluster, f"127.0.0.1:{port}")
    first.ticket()
    second = cluster.new().start("--join", f"127.0.0.1:{port}", wait=False)
    cluster.nodes.append(second)
    code = second.wait_code()
    assert len(first.status()["nodes"]) == 1, "an address lets somebody in"
    first.run("approve", code)
    second.wait_ready()

    third = cluster.new().start(f"localhost:{port}", command="join", wait=False)
    cluster.nodes.append(third)
    first.run("approve", third.wait_code())
    third.wait_ready()
    cluster.settle()

    # Who is in starts with the same command, also where nobody has that address any more.
    third.stop()
    third.start("--join", "127.0.0.1:1")
    cluster.settle()


@pytest.mark.full
def test_a_node_behind_a_slow_line_joins(hosts):
    first = hosts.found()
    s3 = first.s3()
    s3.create_bucket(Bucket="box")
    for number in range(130):
        s3.put_object(Bucket="box", Key=str(number), Body=os.urandom(100_000))
    node = hosts.new()
    # What comes in 20 s is less than several full answers: those who ask for that get nothing, however often.
    node.host.narrow("3mbit")
    node.start("--join", first.ticket(), wait=False)
    hosts.nodes.append(node)
    # The download may outlast the time that a join may take without progress.
    first.run("approve", node.wait_code(), limit=150)
    node.wait_ready()
    assert len(node.s3().get_object(Bucket="box", Key="7")["Body"].read()) == 100_000


def test_founders_and_members_that_others_reach_are_joined_by_their_address_alone(hosts):
    hosts.found()
    for place in (1, 2):
        member = hosts.nodes[-1]
        node = hosts.new().start(f"10.77.0.{place}", command="join", wait=False)
        hosts.nodes.append(node)
        member.run("approve", node.wait_code())
        node.wait_ready()
    hosts.settle()
    assert not hosts.nodes[0].run("ticket").stderr, "others reach it"


def test_who_joins_without_a_word_of_where_to_listen_is_reached_by_the_others(hosts):
    first = hosts.found()
    node = hosts.new()
    node.listen = None
    node.start("10.77.0.1", command="join", wait=False)
    hosts.nodes.append(node)
    first.run("approve", node.wait_code())
    node.wait_ready()
    hosts.settle()
    assert node.ready["endpoints"]["s3"] == "http://127.0.0.1:7300", "only the mesh is for others"
    node.stop()
    node.start()
    hosts.settle()
    [mesh] = [one for one in node.json("config", "show")["settings"] if one["name"] == "mesh.listen"]
    assert mesh["value"] == "0.0.0.0:7305", "it is as it was when it joined"


def test_a_member_that_is_not_announced_says_nothing_and_its_ticket_joins(cluster):
    cluster.settings = "[mesh]\nannounce = false\n"
    port = free_port()
    first = cluster.found("--mesh-listen", f"127.0.0.1:{port}")
    first.ticket()
    said = refusal(cluster, f"127.0.0.1:{port}")
    assert "cannot connect to" in said and "mesh.announce" in said, said
    cluster.add()


def test_whatever_else_is_at_an_address_is_refused_and_named(cluster):
    web = http.server.ThreadingHTTPServer(("127.0.0.1", 0), http.server.BaseHTTPRequestHandler)
    threading.Thread(target=web.serve_forever, daemon=True).start()
    loud = socket.create_server(("127.0.0.1", 0))

    def shout():
        connection, _ = loud.accept()
        with connection:
            try:
                while True:
                    connection.sendall(b"x" * (1 << 20))
            except OSError:
                pass  # It had enough.

    threading.Thread(target=shout, daemon=True).start()
    try:
        assert "handshake timed out" in refusal(cluster, f"127.0.0.1:{web.server_port}")
        assert "unexpected response" in refusal(cluster, f"127.0.0.1:{loud.getsockname()[1]}")
    finally:
        web.shutdown()
        web.server_close()
        loud.close()
    assert "nowhere.invalid" in refusal(cluster, "nowhere.invalid")


def test_a_code_that_was_used_lets_nobody_else_in(cluster):
    first = cluster.found()
    ticket = first.ticket()
    second = cluster.add()
    another = cluster.new().start("--join", ticket, wait=False)
    try:
        shown = another.wait_code()
        assert shown != second.code, "one ticket, one code"
        for member in (first, second):
            again = member.run("approve", second.code, check=False)
            assert again.returncode == 1 and second.code in again.stderr, again.stderr
        status = second.status()
        assert len(status["nodes"]) == 2 and [one["code"] for one in status["waiting"]] == [shown]
    finally:
        another.end()


def test_a_copy_of_a_directory_from_before_it_was_let_in_is_not_let_in(cluster, tmp_path):
    first = cluster.found()
    ticket = first.ticket()
    second = cluster.new().start("--join", ticket, wait=False)
    cluster.nodes.append(second)
    used = second.wait_code()
    # As a backup has it, or a thief: the node's key, and nothing of the cluster.
    early = shutil.copytree(second.data, tmp_path / "early", ignore=shutil.ignore_patterns("*.sock"))
    early = Node(early, 99)
    first.run("approve", used)
    second.wait_ready()
    third = cluster.add()
    cluster.settle()
    try:
        # Beside the node itself it is answered nothing.
        early.start("--join", ticket, wait=False)
        wait_for(lambda: "refused a peer's handshake" in first.log(), otherwise="nobody notices")
        with pytest.raises(queue.Empty):
            early.wait_code(1)
        early.end()
        cluster.settle()

        # Where the node is off, at a member that has not met it since: it may ask, and has to show another code.
        second.stop()
        first.stop()
        first.start()
        early.start("--join", ticket, wait=False)
        shown = early.wait_code()
        assert shown != used
        again = third.run("approve", used, check=False)
        assert again.returncode == 1 and used in again.stderr, again.stderr
        # The others count on what the node has acknowledged, which is not in the copy.
        wrong = third.run("approve", shown, check=False)
        assert wrong.returncode == 1 and "older copy" in wrong.stderr, wrong.stderr
        with pytest.raises(queue.Empty):
            early.wait_ready(1)
    finally:
        early.end()
    second.start()
    cluster.settle()


def test_a_node_that_was_removed_is_answered_nothing_more(three):
    gone = three.nodes[2]
    if three.leader() is gone:
        gone = three.nodes[1]
    stays = three.nodes[0] if gone is not three.nodes[0] else three.nodes[1]
    stays.run("node", "remove", gone.status()["node"][:16], "--force")
    wait_for(lambda: len(stays.status()["nodes"]) == 2)
    stays.s3().create_bucket(Bucket="without")
    status = stays.status()
    assert len(status["voters"]) == 1
    # It cannot write, and what it reads it says it cannot vouch for.
    s3 = gone.s3()
    failed = None
    try:
        s3.create_bucket(Bucket="by-the-removed")
    except Exception as error:  # boto3 has a class for each code
        failed = error
    assert failed is not None
    names = [one["Name"] for one in stays.s3().list_buckets()["Buckets"]]
    assert names == ["without"]


def test_a_node_that_was_removed_while_it_was_away_is_told_so(three):
    stays = three.leader()
    gone = next(node for node in three.nodes if node is not stays)
    name = gone.status()["node"]
    gone.stop()
    stays.run("node", "remove", name[:16])
    wait_for(lambda: len(stays.status()["nodes"]) == 2)
    gone.start()
    assert "this node was removed" in gone.log(), gone.log()
    assert "no other member is reachable" not in gone.log() and "catching up" not in gone.log(), gone.log()
    refused = gone.run("bucket", "create", "late", check=False)
    assert refused.returncode == 1 and "this node was removed" in refused.stderr, refused.stderr
    checks = json.loads(gone.run("doctor", "--json", check=False).stdout)["checks"]
    consensus = next(check for check in checks if check["name"] == "consensus")
    assert consensus["verdict"] == "fail" and "removed" in consensus["message"], consensus


def test_who_was_let_in_while_another_was_away_is_not_taken_for_removed(cluster):
    first, away = cluster.of(2).nodes
    away.stop()
    new = cluster.add()
    for node in (new, first):
        node.stop()
    # It has not heard of the new one, and refuses it; nobody else is there who knows better.
    away.start(wait=False)
    new.start(wait=False)
    new.wait_ready(90)
    refused = new.run("bucket", "create", "late", check=False)
    assert refused.returncode == 1 and "quorum" in refused.stderr, refused.stderr
    with open(f"{new.data}.log") as log:
        assert "was removed" not in log.read()
    first.start()
    cluster.settle()


def test_a_witness_votes_and_two_nodes_with_it_survive_the_loss_of_either(cluster):
    first = cluster.found()
    second = cluster.add()
    cluster.add("--witness")
    cluster.settle()
    first.wait_can_lose(1)
    first.s3().create_bucket(Bucket="box")
    first.s3().put_object(Bucket="box", Key="k", Body=b"v" * 200_000)
    cluster.settle()
    first.kill()

    def served():
        try:
            return second.s3().get_object(Bucket="box", Key="k")["Body"].read() == b"v" * 200_000
        except Exception:
            return False

    wait_for(served, otherwise="the second node does not serve after the first was lost")
    second.s3().put_object(Bucket="box", Key="later", Body=b"w" * 200_000)


def test_a_witness_collects_garbage_without_any_block(cluster):
    cluster.of(2)
    cluster.add("--witness")
    cluster.settle()
    s3 = cluster.nodes[0].s3()
    s3.create_bucket(Bucket="box")
    # Of several blocks each, so that there are blocks which name others, and which a witness has not.
    for number in range(3):
        s3.put_object(Bucket="box", Key=f"k{number}", Body=bytes([number]) * 2_500_000)
    for number in range(20):
        s3.put_object(Bucket="box", Key="small", Body=b"%d" % number * 5000)
    cluster.settle()
    witness = cluster.nodes[2]
    collected = witness.json("gc", "--grace", "0s", "--retention", "0s")
    assert collected["unreadable"] == 0, collected
    assert witness.blocks() == 0
