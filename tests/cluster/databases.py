"""Helpers for the database tests."""

import json
import os
import subprocess
import urllib.error
import urllib.request
from datetime import UTC, datetime
from pathlib import Path

from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials


def sql(node, database, query, *more):
    """The rows of the last statement."""
    return node.json("db", "sql", database, query, *more)["results"][-1]["rows"]


def javascript(name, *arguments):
    """Runs a program of tests/database from the copy that has its npm packages."""
    program = Path(os.environ["STEAD_DATABASE_JS"]) / name
    result = subprocess.run(["node", program, *map(str, arguments)], capture_output=True, text=True, timeout=240, check=False)
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout


class Refused(Exception):
    def __init__(self, message, sqlstate=None):
        super().__init__(message)
        self.sqlstate = sqlstate


def request(node, database, query, key=None, **more):
    """Runs SQL through the HTTP API."""
    return call(node, f"{database}/sql", {"sql": query, **more}, key or node.ready)


def call(node, path, document, key):
    url = f"{node.ready['endpoints']['api']}/api/v1/databases/{path}"
    body = document if isinstance(document, bytes) else json.dumps(document).encode()
    signed = AWSRequest("POST", url, data=body)
    S3SigV4Auth(Credentials(key["access_key"], key["secret_key"]), "stead", "us-east-1").add_auth(signed)
    try:
        with urllib.request.urlopen(urllib.request.Request(url, body, dict(signed.headers)), timeout=600) as response:
            return json.load(response)
    except urllib.error.HTTPError as error:
        raise Refused(error.read().decode(), error.headers["x-stead-sqlstate"]) from None


class Transaction:
    """Runs statements in one interactive session, and returns the last one's rows."""

    def __init__(self, node, database, key=None):
        self.arguments, self.key, self.id = (node, database), key, None

    def __call__(self, query):
        response = request(*self.arguments, query, key=self.key, interactive=True, transaction=self.id)
        self.id = response.get("transaction")
        if "error" in response:
            raise Refused(response["error"])
        return response["results"][-1]["rows"]


def now():
    return datetime.now(UTC).isoformat()
