"""The dynamic inventory and the collection, with real ansible-playbook."""

import contextlib
import json
import os
import subprocess
import sys
from pathlib import Path

import pytest
from compute import Registry, busybox, compute_cluster
from containers import Machine, packages
from information import INTEGRATIONS, add_schema
from nodes import BINARY

COLLECTION = INTEGRATIONS / "ansible"


@pytest.fixture
def cluster():
    yield from compute_cluster(["apps", "registry"])


def ansible(directory, program, *arguments, **env):
    link = directory / "ansible_collections/stead/cluster"
    if not link.exists():
        link.parent.mkdir(parents=True)
        link.symlink_to(COLLECTION)
    env = {"ANSIBLE_HOME": str(directory), "ANSIBLE_COLLECTIONS_PATH": str(directory), "ANSIBLE_PIPELINING": "1", "LC_ALL": "C.UTF-8", **env}
    env["PATH"] = f"{Path(BINARY).parent}:{os.environ['PATH']}"
    done = subprocess.run([Path(sys.executable).with_name(program), *arguments], env=os.environ | env, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout[-3000:] + done.stderr[-3000:]
    return done.stdout


def changes(directory, inventory, play, *options, **env):
    """Runs a play on all hosts, and returns the number of changed tasks."""
    (directory / "play.yml").write_text(json.dumps([{"hosts": "all", "gather_facts": False, **play}]))
    output = ansible(directory, "ansible-playbook", "-i", inventory, directory / "play.yml", *options, **env)
    return sum(int(word[8:]) for word in output.split("PLAY RECAP")[1].split() if word.startswith("changed="))


def test_modules_support_check_mode_and_change_nothing_twice(cluster, tmp_path):
    cluster.settings += '[node]\nsite = "home"\nrack = "top-shelf"\n'
    node, inventory = cluster.found("--name", "first"), COLLECTION / "inventory.sh"
    groups = json.loads(ansible(tmp_path, "ansible-inventory", "-i", inventory, "--list", STEAD_DATA=node.data))
    assert [groups[name]["hosts"] for name in ("site_home", "rack_top_shelf", "role_storage", "stead_members")] == [["first"]] * 4
    assert node.json("inventory", "--host", "first")["stead_online"] is True

    Registry(node).push("base:1", [busybox()])
    add_schema(node, "notes", "type Note string")
    (tmp_path / "compose.yaml").write_text("services: {idle: {image: 'base:1', command: [sleep, '999'], stop_grace_period: 1s}}")
    resources = {
        "bucket": {"name": "notes", "copies": 1, "versioned": True, "schema": "notes:Note"},
        "key": {"name": "viewer", "read_only": True, "buckets": ["bucket/notes"]},
        "app": {"name": "idle", "file": str(tmp_path / "compose.yaml")},
    }

    def run(state, *options):
        tasks = [{f"stead.cluster.{kind}": own | {"state": state}} for kind, own in resources.items()]
        play = {"tasks": tasks, "vars": {"ansible_connection": "local", "ansible_python_interpreter": sys.executable}}
        return changes(tmp_path, inventory, play, *options, STEAD_DATA=node.data)

    def existing():
        keys = [key for key in node.json("key", "list")["keys"] if key["name"] == "viewer" and not key.get("revoked")]
        return len(node.json("schema", "bindings")), len(keys), len(node.json("app", "ls"))

    assert (run("present", "--check"), existing()) == (3, (0, 0, 0))
    assert (run("present"), run("present"), existing()) == (3, 0, (1, 1, 1))
    assert (run("absent"), run("absent"), existing()) == (3, 0, (0, 0, 0))
    assert "read_only" in ansible(tmp_path, "ansible-doc", "stead.cluster.key")


@pytest.mark.full
def test_the_role_installs_and_joins_nodes(lab, tmp_path):
    with packages("--only", "deb") as out, contextlib.ExitStack() as stack:
        machines = {f"node{number}": stack.enter_context(Machine(lab, out)).boot() for number in (1, 2, 3)}
        # In place of ssh, whose last argument is the command.
        hosts = {}
        for name, machine in machines.items():
            (tmp_path / name).write_text(f'#!/bin/sh\nfor last; do :; done\nexec {" ".join(map(str, machine.runc))} exec {machine.name} sh -c "$last"\n')
            (tmp_path / name).chmod(0o755)
            hosts[name] = {"ansible_host": machine.address, "ansible_ssh_executable": str(tmp_path / name), "stead_witness": name == "node3"}
        (tmp_path / "hosts.json").write_text(json.dumps({"all": {"hosts": hosts}}))
        variables = {"stead_package": f"/root/{next(out.glob('*.deb')).name}", "stead_package_remote": True, "stead_options": ["--tls=auto"]}
        play = {"roles": ["stead.cluster.node"], "vars": variables | {"ansible_python_interpreter": "/usr/bin/python3"}}
        assert changes(tmp_path, tmp_path / "hosts.json", play, "--check") > 0
        assert machines["node1"].execute("test", "-e", "/usr/bin/stead", check=False).returncode == 1
        assert changes(tmp_path, tmp_path / "hosts.json", play) == 11
        assert changes(tmp_path, tmp_path / "hosts.json", play) == 0
        inventory = json.loads(machines["node2"].shell("stead inventory --list"))
        assert inventory["role_witness"]["hosts"] == ["node3"]
        assert {name: own["ansible_host"] for name, own in inventory["_meta"]["hostvars"].items()} == {name: own.address for name, own in machines.items()}
