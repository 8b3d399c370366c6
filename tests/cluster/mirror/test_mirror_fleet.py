"""Mirror inventory import, registration, drift and placement, and edges that disagree, are removed or are offline."""

import base64
import bz2
import gzip
import json
import pathlib
import re
import socket
import subprocess
import time
import tomllib
import urllib.parse
import xmlrpc.client

import pytest
import yaml
from mirror_sites import Fleet, Mirror, contents, damage
from mirrors import Edge, apply, fetch, free_port, wait_rotation
from nodes import BINARY, wait_for
from upstreams import Upstream, run, write

MANUAL = (pathlib.Path(__file__).parents[3] / "docs/reference/mirror-fleet.md").read_text()
EXAMPLE = re.search(r"```toml\n(.*?)```", MANUAL, re.DOTALL)[1]

FRESHNESS = "freshness.file = 'TIME'"

SCRIPT = """UPSTREAM="hub.test"
RSYNC_ARGS=(-a --bwlimit=8M)
{% if "rpms" in hostedprojects %}
rsync "${RSYNC_ARGS[@]}" --exclude 'debug/' rsync://$UPSTREAM/pub-rpms/ /data/mirror/rpms/
{% endif %}
{% if "rpms-amd64" in hostedprojects %}
rsync -a --exclude=debug/ \\
  --exclude 'arm 64/' rsync://$UPSTREAM/pub-rpms/ /data/mirror/rpms/
{% endif %}
{% if "debs-main" in hostedprojects %}
rsync -a --exclude Release rsync://$UPSTREAM/debs/main/ /data/mirror/debs/main/ &&\\
rsync -a --delete rsync://$UPSTREAM/debs/main/ /data/mirror/debs/main/
{% endif %}
"""


@pytest.fixture
def mirror(tmp_path):
    """Runs `stead mirror` without a node, in a directory that contains the manual's fleet file."""
    write(tmp_path / "fleet.toml", EXAMPLE)

    def invoke(arguments, status=0):
        command = [BINARY, "mirror", *arguments.split()]
        done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=120, check=False)
        assert done.returncode == status, (done.stdout, done.stderr)
        return json.loads(done.stdout) if "--json" in arguments else done.stdout + done.stderr

    return invoke


@pytest.fixture
def site(cluster, tmp_path, monkeypatch):
    """A member with shortened timers, and an upstream with a freshness file."""
    monkeypatch.setenv("STEAD_TEST_TIMER_DIVISOR", "20")
    cluster.settings = f"[mirror]\nprobe_interval_secs = 1\nlisten = '127.0.0.1:{free_port()}'\n"
    with Upstream(tmp_path) as upstream:
        upstream.write("TIME", str(int(time.time())))
        upstream.write("dir/file", "first")
        yield Mirror(cluster.found("--enable", "mirror"), upstream)


def problems(member):
    nodes = member.json("mirror", "status")["nodes"]
    return {name: [problem["code"] for problem in node["problems"]] for name, node in nodes.items() if node["problems"]}


def last_request(member):
    return max(node["projects"]["demo"]["sync_request"] for node in member.json("mirror", "status")["nodes"].values())


def is_listening(port):
    with socket.socket() as client:
        return client.connect_ex(("127.0.0.1", port)) == 0


def log_line(path, size):
    return f'192.0.2.9 - - [01/Mar/2026:10:00:00 +0000] "GET {path} HTTP/1.1" 200 {size} "-" "curl"\n'


def read_checkin(path):
    (payload,), method = xmlrpc.client.loads(path.read_text())
    assert method == "checkin"
    return json.loads(bz2.decompress(base64.urlsafe_b64decode(payload)))


def test_import_preserves_urls_and_filters(mirror, tmp_path):
    write(tmp_path / "templates/update-mirror.sh", SCRIPT)
    write(tmp_path / "host_vars/a.mm.test.yaml", "hostedprojects: [rpms, isos]\nsnmp_community: hunter2\n")
    second = '\ufeff---\nhostedprojects:\n  - rpms-amd64\n  - debs-main\nsite_sponsor: Sør "IX"\ncountry: no\n'
    write(tmp_path / "host_vars/b.mm.test.yml", second.replace("\n", "\r\n"))
    output = mirror("import .")
    assert "snmp_community" in output and "hunter2" not in output and "assuming rsync://hub.test/isos" in output
    fleet = tomllib.loads(mirror("import host_vars --json")["text"])
    assert fleet["project"]["debs"] == {"upstream": "rsync://hub.test/debs"}
    assert fleet["project"]["rpms"] == {
        "upstream": "rsync://hub.test/pub-rpms",
        "bandwidth_limit": "8 MiB/s",
        "exclude": ["debug/"],
        "variant": {"amd64": {"exclude": ["arm 64/"]}},
    }
    assert fleet["node"]["b"] == {
        "hostname": "b.mm.test",
        "sponsor": 'Sør "IX"',
        "location": {"country": "no"},
        "projects": ["debs/main", "rpms:amd64"],
    }
    mirror("import . --output fleet.toml", 1)
    assert (tmp_path / "fleet.toml").read_text() == EXAMPLE
    write(tmp_path / "host_vars/c.mm.test.yaml", "password: hunter2\nhostedprojects: [")
    error = mirror("import .", 1)
    assert "c.mm.test" in error and "hunter2" not in error


def test_import_keeps_modules_places_and_push(mirror, tmp_path):
    topics = """{% for name in hostedprojects %}
if [[ $1 = "sync/$UPSTREAM/{{ name[:4] }}" ]]; then PROJECT={{ name }}; fi
{% endfor %}
"""
    files = {
        "templates/update-mirror.sh": SCRIPT + topics,
        "templates/rsyncd.conf": """{% if "rpms" in hostedprojects or "rpms-amd64" in hostedprojects %}
[ pub-rpms ]
  path = {{ root }}/rpms/
{% endif %}
[backup]
  path = /backup
  hosts allow = {{ vault_hosts }}
""",
        "templates/nginx.conf": """http { server {
{% if tls_setup %}
  listen 443 ssl; ssl_certificate /etc/letsencrypt/live/{{ inventory_hostname }}/fullchain.pem;
{% endif %}
  listen 80; server_name {{ inventory_hostname }}; root {{ root }}; autoindex on;
  rewrite ^/latest /rpms/ redirect;
  location /pub/rpms/ { alias {{ root }}/rpms/; }
} }
""",
        "files/systemd.mqtt-exec.service": "[Service]\nExecStart=/bin/mqtt-exec -h hub.test -t 'sync/#' -u me -P hunter2 -v -- x\n",
        "files/cron.d/update": "59 1 * * *\tmirror\t/usr/local/bin/update-mirror.sh\n",
        "group_vars/all.yaml": "root: /data/mirror\ntls_setup: False\n",
        "host_vars/a.test.yaml": "hostedprojects: [rpms]\ntls_setup: True\n"
        "geolocation: {continent: North America, country: CA, state_province: Alberta, city: Calgary}\n",
        "host_vars/b.test.yaml": "hostedprojects: [rpms-amd64, debs-main]\ncountry: Norway\n",
    }
    for path, text in files.items():
        write(tmp_path / path, "\ufeff" + text.replace("\n", "\r\n"))
    result = mirror("import . --json")
    fleet = tomllib.loads(result["text"])
    assert fleet["alias"] == {"rsync": {"pub-rpms": "rpms"}, "http": {"pub/rpms": "rpms"}}
    assert fleet["node"]["a"]["location"] == {"continent": "NA", "country": "CA", "region": "Alberta", "city": "Calgary"}
    assert fleet["node"]["b"] == {"hostname": "b.test", "projects": ["debs/main", "rpms:amd64"], "https_port": 0}
    assert fleet["acme"] == {} and set(fleet["project"]) == {"debs", "rpms"} and fleet["project"]["debs"]["schedule"] == "1d"
    assert fleet["mqtt"] == {
        "broker": "mqtt://hub.test:1883",
        "user": "me",
        "password_secret": "mqtt-password",
        "topics": {"sync/hub.test/debs": ["debs"], "sync/hub.test/rpms": ["rpms"]},
    }
    dropped = {(entry["file"], entry["line"]) for entry in result["dropped"]}
    assert {("templates/nginx.conf", 6), ("templates/rsyncd.conf", 7), ("host_vars/b.test.yaml", 2)} < dropped
    assert len(result["warnings"]) == len(result["dropped"]) and "hunter2" not in str(result)


def test_registrations_quote_text_and_have_no_drift(mirror, tmp_path):
    sponsor = 'IX: #1 "{{asn}}"'
    write(tmp_path / "fleet.toml", EXAMPLE.replace('"Example IX"', json.dumps(sponsor)).replace('"NL"', '"no"'))
    mirror("register almalinux -f fleet.toml -o mirrors.d")
    entry = yaml.safe_load((tmp_path / "mirrors.d/ams.mm.example.org.yml").read_text())
    assert (entry["sponsor"], entry["asn"], entry["update_frequency"]) == (sponsor, 64500, "3h")
    assert entry["geolocation"] == {"continent": "Europe", "country": "NO"}
    assert entry["address"] == {scheme: f"{scheme}://ams.mm.example.org/almalinux/" for scheme in ("http", "rsync")}
    assert mirror("drift almalinux mirrors.d -f fleet.toml --json") == {"matching": ["ams"], "findings": []}

    write(tmp_path / "template", '[{{ sponsor | json }}, "{{content}}"]')
    (document,) = mirror("register fedora -f fleet.toml --template template --json")["documents"]
    assert json.loads(document["text"]) == [sponsor, "fedora/linux/updates/44"]
    write(tmp_path / "template", "{{sponser}}")
    assert 'did you mean "sponsor"' in mirror("register fedora -f fleet.toml --template template", 1)


@pytest.mark.parametrize(
    "project, listed, kind",
    [
        ("almalinux", "http://other.test/almalinux/", "unregistered"),
        ("almalinux", '{"url": "https:\\/\\/AMS.mm.example.org\\/almalinux"}', "wrong_url"),
        ("fedora", "#Server = http://osl.mm.example.org/fedora/$repo", "not_hosted"),
        ("fedora", "<url>http://ams.mm.example.org:80/fedora/linux/</url>", "partial"),
        ("fedora", "rsync://old.mm.example.org/fedora", "unknown_node"),
    ],
)
def test_drift(mirror, tmp_path, project, listed, kind):
    write(tmp_path / "list", listed)
    result = mirror(f"drift {project} list -f fleet.toml --domain mm.example.org --json", 1)
    assert [finding["kind"] for finding in result["findings"]] == [kind]


def test_fedora_checkin_lists_the_directories_that_rsync_would_copy(mirror, tmp_path):
    write(tmp_path / "secret", "hunter2\r\n")
    with Upstream(tmp_path, "epel") as upstream:
        for path in ("keep", "9/debug/a", "debug/9", "10/x 86/debug", "10/a/b/c", "9a/b"):
            upstream.write(f"{path}/file", "")
        patterns = ["debug/", "/9", "**/debug/**", "10/*/b", "10/**/c", "a/***", "[0-9]?", "/[!k9]*", "*/9", "9**b"]
        fleet = f"[project.epel]\nupstream = '{upstream.rsync_url}'\n"
        for n, pattern in enumerate(patterns):
            fleet += f"[project.epel.variant.v{n}]\nexclude = '{pattern}'\n"
            fleet += f"[node.n{n}]\nhostname = '127.0.0.1'\nhttp_port = {8000 + n}\nprojects = 'epel:v{n}'\n"
            fleet += f"rsync_port = {urllib.parse.urlsplit(upstream.rsync_url).port}\n"
        write(tmp_path / "fleet.toml", fleet)
        command = "register epel -f fleet.toml --format fedora --site Example --password-file secret -o out"
        mirror(command)
    assert "cannot list node n0" in mirror(command, 1)
    mirror(f"{command} --node n0 --tree epel")
    for n, pattern in enumerate(patterns):
        copy, file = tmp_path / f"copy{n}", tmp_path / f"out/n{n}.xml"
        run("rsync", "-r", f"--exclude={pattern}", f"{upstream.root}/", copy)
        expected = {str(path.relative_to(copy)) for path in copy.rglob("*") if path.is_dir()}
        checkin = read_checkin(file)
        assert set(checkin["fedora epel"]["dirtree"]) == expected | {""}, pattern
        assert checkin["site"]["password"] == "hunter2" and file.stat().st_mode & 0o777 == 0o600


def test_plan_labels_its_demand_and_rejects_damaged_logs(mirror, tmp_path):
    assert "(synthetic" in mirror("plan -f fleet.toml --synthetic")
    log = log_line("/almalinux/a", 100) + log_line("/fedora/linux/releases/44/a", 300) + log_line("/fedora/a", 50)
    write(tmp_path / "log.gz", gzip.compress(log.encode()))
    plan = mirror("plan -f fleet.toml --access-log log.gz --json")
    assert plan["bytes_per_day"] == {"demand": 10800, "current": 2400, "planned": 9600, "upper_bound": 9600}
    assert (plan["demand_source"], plan["gain_percent"], list(plan["nodes"])) == ("access_logs", 300, ["osl"])
    write(tmp_path / "log.gz", gzip.compress(log.encode())[:-12])
    assert "cannot read log.gz" in mirror("plan -f fleet.toml --access-log log.gz", 1)


def test_an_edge_serves_the_adopted_plan(cluster, tmp_path):
    member, port = cluster.found("--enable", "mirror"), free_port()
    with Upstream(tmp_path / "upstream") as upstream:
        for subtree in ("hot", "cold"):
            upstream.write(f"{subtree}/file", subtree * 1000)
        apply(
            member,
            f"[project.demo]\nupstream = '{upstream.rsync_url}'\nsize = '2 GB'\n"
            "subtrees = { hot = '1 GB', cold = '1 GB' }\n"
            f"[node.a]\nhostname = '127.0.0.1'\nhttp_port = {port}\nrsync_port = 0\n"
            "disk = '1.5 GB'\nprojects = 'auto'\n",
        )
        assert "STEAD-0505" in member.run("mirror", "plan", check=False).stderr

        def adopt(subtree):
            write(tmp_path / "log", log_line(f"/demo/{subtree}/file", 1000))
            return member.json("mirror", "plan", "--access-log", tmp_path / "log", "--apply")["applied"]

        def statistics():
            done = member.run("mirror", "plan", "--json", check=False)
            return done.returncode == 0 and json.loads(done.stdout)

        assert adopt("hot") and not adopt("hot")
        write(tmp_path / "a.token", member.json("mirror", "token", "a")["token"])
        with Edge(tmp_path, "a"):
            wait_rotation(member, "demo", ["a"])
            url = f"http://127.0.0.1:{port}/demo"
            assert [fetch(f"{url}/{subtree}/file").status for subtree in ("hot", "cold")] == [200, 404]
            plan = wait_for(statistics, 120, "the download did not reach the planner")
            assert (plan["demand_source"], plan["nodes"]["a"]["projects"]) == ("statistics", ["demo/hot"])
            assert "Content:   demo/hot" in member.run("mirror", "register", "demo").stdout
            assert adopt("cold")
            wait_for(lambda: fetch(f"{url}/cold/file").status == 200, 120, "the edge did not follow the new plan")

            # A node that is removed by mistake gets its placement back.
            text = member.run("mirror", "show").stdout
            apply(member, "[fleet]")
            wait_for(lambda: not is_listening(port))
            apply(member, text)
            wait_for(lambda: is_listening(port) and fetch(f"{url}/cold/file").status == 200)


def test_an_edge_that_synced_too_early_scans_again(site, tmp_path):
    with Fleet(site, tmp_path, {"a": "", "b": ""}, FRESHNESS) as fleet:
        site.sync("--node", "a")
        site.upstream.write("dir/file", "second")
        site.sync("--node", "b")
        wait_for(lambda: (fleet.tree("a") / "dir/file").read_text() == "second")
        wait_for(lambda: site.node.json("mirror", "status")["manifests"]["a"]["demo"]["state"] == "confirmed")
        assert not problems(site.node)


@pytest.mark.parametrize("settings", [FRESHNESS, ""])
def test_a_lasting_disagreement_is_a_problem_on_every_member(cluster, site, tmp_path, settings):
    cluster.settings = "[mirror]\nprobe_interval_secs = 1\n"
    members = [site.node, cluster.add("--enable", "mirror")]
    cluster.settle()
    # The file is too large to be a sample, which the monitor would take for damage.
    site.upstream.write("image", bytes(5 << 20))

    def is_reported():
        # Without a freshness file, only further syncs show that the difference is not a delay.
        if not settings:
            site.sync()
        time.sleep(1)
        return problems(site.node)

    with Fleet(site, tmp_path, {name: "sponsor = 'One'" for name in "abc"}, settings):
        for name in "bc":
            site.sync("--node", name)
        # No scan notices this change, so the edges differ as if they reached different servers.
        damage(site.upstream.root / "image")
        site.sync("--node", "a")

        wait_for(is_reported)
        for member in members:
            wait_for(lambda member=member: problems(member) == {"a": [529]})
            assert "demo/image still differs from node b" in member.run("doctor", check=False).stdout
            assert 'stead_mirror_disagrees{project="demo",node="a"} 1' in member.metrics()
        wait_rotation(site.node, "demo", "abc")

        site.sync("--checksum")
        wait_for(lambda: not any(map(problems, members)))


def test_a_changing_status_file_and_other_filters_cause_no_problem(site, tmp_path):
    # The daemon rewrites the file for each connection.
    script = tmp_path / "rewrite"
    script.write_text(f"#!/bin/sh\ndate +%s%N > {tmp_path}/next && mv {tmp_path}/next {site.upstream.root}/status\n")
    script.chmod(0o755)
    site.upstream.configure(f"pre-xfer exec = {script}")
    nodes = {"a": "", "b": "", "c": "projects = 'demo:small'", "d": "projects = 'demo/dir'"}
    with Fleet(site, tmp_path, nodes, f"{FRESHNESS}\nvariant.small.exclude = 'dir/'") as fleet:
        request = site.node.json("mirror", "sync")["request"]
        wait_for(lambda: last_request(site.node) > request, otherwise="the edges did not scan again")
        rescan = last_request(site.node)

        # This is longer than the pause between two rescans.
        deadline = time.monotonic() + 18
        while time.monotonic() < deadline:
            assert not problems(site.node)
            time.sleep(0.5)
        assert last_request(site.node) == rescan
        assert (fleet.tree("a") / "status").read_text() != (fleet.tree("b") / "status").read_text()
        others = [site.node.json("mirror", "status")["nodes"][name] for name in "cd"]
        assert [node["projects"]["demo"]["sync_request"] for node in others] == [request, request]


def test_a_removed_edge_stops_serving_until_it_is_added_back(site, tmp_path):
    with Fleet(site, tmp_path, {"a": "", "b": ""}) as fleet:
        site.sync()
        ports = [*fleet.ports["a"], *fleet.ports["b"]]
        fleet.edges["b"].stop()
        site.configure()
        fleet.edges["b"].start()
        log = tmp_path / "b.log"
        wait_for(lambda: "not in the fleet file" in log.read_text() and not any(map(is_listening, ports)))
        assert list(site.node.json("mirror", "status")["details"]) == ["local"]

        # The edge remembers its removal without the cluster.
        site.node.stop()
        fleet.edges["b"].stop()
        log.write_text("")
        fleet.edges["b"].start()
        wait_for(lambda: "cannot poll the cluster" in log.read_text())
        assert not any(map(is_listening, ports))
        assert contents(fleet.tree("a")) == contents(fleet.tree("b")) == contents(site.upstream.root)

        site.upstream.hang()
        site.start()
        fleet.configure("")
        wait_rotation(site.node, "demo", "ab")
        assert all(map(is_listening, ports)) and fetch(f"{fleet.url('b')}/dir/file").text == "first"
        site.upstream.resume()


def test_a_sync_does_not_wait_for_offline_and_drained_edges(site, tmp_path):
    with Fleet(site, tmp_path, {"a": "", "b": "", "c": "drain = true"}) as fleet:
        site.sync("--node", "c")
        for name in "bc":
            fleet.edges[name].kill()
        wait_for(lambda: "b" in problems(site.node))

        results = site.node.json("mirror", "sync", "--wait", "--timeout", "20s")["results"]
        assert {result["node"]: result["skipped"] for result in results} == {"a": False, "b": True, "c": True}
        assert "timed out" not in str(results)
        failed = site.sync("--node", "b", check=False)
        assert failed.returncode == 1 and "offline" in failed.stderr

        site.upstream.write("dir/file", "second")
        assert "skipped demo on b" in site.sync().stderr
        fleet.edges["b"].start()
        wait_for(lambda: contents(fleet.tree("b")) == contents(site.upstream.root))
