"""Helpers for the tests of streams, types, processes and integrations."""

import contextlib
import json
import os
import shutil
import subprocess
import tempfile
from pathlib import Path

import psycopg
from accounts import piped
from nodes import wait_for
from prerequisites import require_root

INTEGRATIONS = Path(__file__).resolve().parents[2] / "integrations"


def javascript(name, *arguments, stdin=None):
    script = Path(os.environ["STEAD_INFORMATION_JS"]) / name
    done = subprocess.run(["node", script, *map(str, arguments)], input=stdin, capture_output=True, text=True, timeout=600, check=False)
    assert done.returncode == 0, done.stderr[-3000:]
    return done.stdout


def add_schema(node, name, source, *options, check=True):
    return piped(node, source, "--json", "schema", "add", name, "-", *options, check=check)


def events(node, *words):
    return [json.loads(line) for line in node.run("--json", "stream", "read", *words).stdout.splitlines()]


def put(client, path, value, **options):
    """Stores JSON, and returns a link to it."""
    bucket, key = path.split("/", 1)
    response = client.put_object(Bucket=bucket, Key=key, Body=json.dumps(value), **options)
    return {"/": response["ResponseMetadata"]["HTTPHeaders"]["x-stead-cid"]}


@contextlib.contextmanager
def postgres(cache=None):
    """Runs PostgreSQL on port 5432. It starts from a copy of `cache`, if that exists, and yields its directory."""
    with tempfile.TemporaryDirectory(prefix="stead-postgres-", dir="/tmp") as directory:
        data = Path(directory) / "data"
        require_root()
        shutil.chown(directory, "postgres")
        programs, user = Path("/usr/lib/postgresql/15/bin"), {"user": "postgres", "cwd": directory}
        if cache and cache.exists():
            subprocess.run(["cp", "-a", cache, data], check=True)
        else:
            subprocess.run([programs / "initdb", "--auth=trust", "--encoding=UTF8", "--locale=C.UTF-8", "--no-sync", data], check=True, **user)

        def is_ready():
            with contextlib.suppress(psycopg.OperationalError), psycopg.connect(host="127.0.0.1", user="postgres"):
                return True

        with subprocess.Popen([programs / "postgres", "-D", data, "-F", "-k", directory], **user) as server:
            try:
                wait_for(is_ready)
                yield data
            finally:
                server.send_signal(2)
