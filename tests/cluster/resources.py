"""Helpers for the tests of the trash, restores and definitions."""

import json
import os
import pty
import subprocess
import tomllib

from accounts import piped
from databases import sql
from nodes import BINARY, PATIENCE
from storage import files


def names(node, *options):
    return {one["resource"] for one in node.json("resource", "list", *options)}


def trash(node, *options):
    return [one["resource"] for one in node.json("trash", "list", *options)["items"]]


def sentences(node, resource, *options):
    return [event["sentence"] for event in node.json("history", resource, *options)["events"]]


def dump(node, *options):
    return tomllib.loads(node.run("dump", *options).stdout)


def apply(node, text, *options):
    """Returns the action for each changed resource."""
    changes = json.loads(piped(node, text, "apply", "-", "--json", *options).stdout)["changes"]
    return {change["resource"]: change["action"] for change in changes}


def database(node, name, value):
    node.run("db", "create", name)
    sql(node, name, f"create table t (v); insert into t values ('{value}')")


def values(node, name, *options):
    return [value for [value] in sql(node, name, "select v from t", *options)]


def holding(node, content):
    """The files of a node that contain some bytes."""
    return [path for path in files(node.data) if content in path.read_bytes()]


def answer(node, reply, *command):
    """Runs a command on a terminal, and returns its exit code and all that it showed."""
    keyboard, terminal = pty.openpty()
    os.write(keyboard, f"{reply}\n".encode())
    line = [BINARY, "--data", node.data, *command]
    done = subprocess.run(line, stdin=terminal, stdout=terminal, stderr=terminal, timeout=PATIENCE, check=False)
    os.close(terminal)
    with open(keyboard, "rb", buffering=0) as screen:
        return done.returncode, screen.read(1 << 16).decode()
