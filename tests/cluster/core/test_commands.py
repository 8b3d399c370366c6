"""Grouped help, `stop`, `version`, `cluster status`, and errors that name pasted characters."""

import json
import re
import subprocess
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
from botocore.exceptions import ClientError
from nodes import BINARY, wait_for


def stead(*arguments):
    return subprocess.run([BINARY, *arguments], capture_output=True, text=True, timeout=60, check=False)


def test_every_command_is_in_one_help_group():
    sections = re.findall(r"^(\w+) commands:\n((?:.+\n)+)", stead("help", "--all").stdout, re.MULTILINE)
    groups = {name: re.findall(r"^  ([\w-]+)", text, re.MULTILINE) for name, text in sections}
    in_manual = set(re.findall(r"^stead-([\w-]+)\(1\)", stead("man").stdout.replace("\\", ""), re.MULTILINE))
    assert sorted(name for names in groups.values() for name in names) == sorted(in_manual - {"help"})
    assert "cp" in groups["Data"] and "power" in groups["Monitoring"] and "app" in groups["Service"]


def test_the_help_fits_one_screen():
    lines = stead("--help").stdout.splitlines()
    assert len(lines) <= 24 and max(map(len, lines)) <= 80
    commands = [line[9:].split()[0] for line in lines[2:-2]]
    assert len(commands) == 20 and all(stead("help", name).returncode == 0 for name in commands)
    assert stead("help").stdout.splitlines() == stead().stderr.splitlines() == lines


def test_similar_commands_point_to_each_other():
    refused = stead("upgrade")
    assert refused.returncode == 2 and "stead cluster upgrade" in refused.stderr and "guide" not in refused.stderr
    assert "stead find" in stead("search", "tax return").stderr
    assert "stead logs" in stead("log", "--help").stdout


def test_version():
    version = json.loads(stead("version", "--json").stdout)["version"]
    assert stead("--version").stdout.split() == stead("version").stdout.split()[:2] == ["stead", version]


def test_stop_releases_the_directory_and_requires_an_administrator(cluster):
    node = cluster.found()
    assert node.json("stop") == {"state": "stopped"}
    assert not node.json("status")["running"]
    assert node.process.wait(60) == 0
    assert node.run("stop", check=False).returncode == 1

    def stop_with(key):
        server = node.ready["endpoints"]["api"]
        return stead("stop", "--server", server, "--access-key", key["access_key"], f"--secret-key={key['secret_key']}")

    node.start()
    assert stop_with(node.json("key", "create", "user")).returncode == 1
    assert node.json("status")["running"]
    assert "stopping" in stop_with(node.ready).stdout
    assert node.process.wait(60) == 0


def test_stop_ends_a_node_that_awaits_approval(cluster):
    ticket = cluster.found().ticket()
    node = cluster.new().start("--join", ticket, wait=False)
    cluster.nodes.append(node)
    node.wait_code()
    assert node.json("stop") == {"state": "stopped"}
    assert node.process.wait(60) == 130


def test_stop_does_not_mistake_a_web_server_for_a_node():
    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            self.send_response(200)
            self.end_headers()

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        done = stead("stop", f"--server=http://127.0.0.1:{server.server_port}", "--access-key=a", "--secret-key=b")
        server.shutdown()
    assert done.returncode == 1 and "not a Stead API" in done.stderr


def test_context_add_explains_the_console_port(cluster):
    console = cluster.found().ready["endpoints"]["web"]
    assert "API port" in stead("context", "add", "x", "--server", console, "--access-key=a", "--secret-key=b").stderr


def test_cluster_status_of_a_single_node_has_no_unknown_state(cluster):
    assert "unknown" not in cluster.found().run("cluster", "status").stdout


def test_cluster_status_does_not_count_a_node_that_just_failed(three):
    first, _, third = three.nodes
    first.s3().create_bucket(Bucket="data")
    first.s3().put_object(Bucket="data", Key="key", Body=bytes(100_000))
    three.settle()
    third.kill()
    assert first.json("cluster", "status")["can_lose"] == 0


def test_cluster_status_follows_the_quorum(three):
    first, second, third = three.nodes
    assert "3/3 online (quorum 2)" in first.run("cluster", "status").stdout
    third.run("stop")
    wait_for(lambda: first.json("cluster", "status")["voters_online"] == 2)
    second.run("stop")
    wait_for(lambda: first.json("cluster", "status")["voters_online"] in (None, 1))
    assert first.json("cluster", "status")["health"] != "healthy"
    first.run("stop")


def test_pasted_characters_in_arguments_are_named(cluster):
    node = cluster.found()
    ticket = node.ticket()
    for arguments, cause in (
        (["bucket\u00a0list"], "Character 7 of argument 3 is a no-break space (U+00A0)"),
        (["status", "\u2013json"], "typographic dash"),
        (["status\r"], "carriage return"),
        (["cp", "a\u00a0b/c"], "no-break space"),
        (["scrub", "--rate", "5\u200b"], "zero-width space"),
        (["gc", "--grace", "1h\u200b"], "zero-width space"),
        (["bucket", "create", "photos\u200b"], "zero-width space"),
        (["config", "set", "gc.retention_days\u00a0", "7"], "no-break space"),
        (["config", "set", "gc.retention_days", "7\u00a0"], "no-break space"),
        (["join", f"{ticket[:20]}\u00ad{ticket[20:]}"], "soft hyphen"),
        (["up", f"--join=\ufeff{ticket}"], "byte order mark"),
        (["node", "address", f"{ticket}\u200b"], "zero-width space"),
    ):
        done = node.run(*arguments, check=False)
        assert done.returncode != 0 and cause in done.stderr, done
    for arguments in (["cat", "none/a\u00a0b", "--wrong"], ["cp", "it\u2019s missing", "none/"]):
        done = node.run(*arguments, check=False)
        assert done.returncode != 0 and "U+" not in done.stderr, done


def test_pasted_characters_in_policies_are_named(cluster):
    s3 = cluster.found().s3()
    s3.create_bucket(Bucket="site")
    policy = (
        '{"Statement": [{"Resource": "arn:aws:s3:::site/a\u00a0b",\r\n'
        '"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject"}]}'
    )
    s3.put_bucket_policy(Bucket="site", Policy=policy)
    for old, new, cause in (
        (' "Allow"', '\u00a0"Allow"', "Line 2, column 10 has a no-break space"),
        ('"Allow"', "\u201cAllow\u201d", "typographic quote"),
        ('{"Statement', '\ufeff{"Statement', "byte order mark"),
        ("Allow", "Allow\u200b", "Line 2, column 17 has an invisible zero-width space"),
        ("Allow", "Permit", r"^(?!.*U\+)"),
    ):
        with pytest.raises(ClientError, match=cause) as raised:
            s3.put_bucket_policy(Bucket="site", Policy=policy.replace(old, new))
        assert raised.value.response["Error"]["Code"] == "MalformedPolicy"
