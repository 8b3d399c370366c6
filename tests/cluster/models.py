"""A client and fixtures for the tests of the data models."""

import itertools
import json
import subprocess

import pytest
from access import User
from conftest import made
from nodes import BINARY, PATIENCE

NUMBERS = itertools.count()


class Database:
    """A database, used through the API with the administrator's key or another."""

    def __init__(self, node, name=None, user=None):
        self.node, self.user = node, user or User(node)
        self.name = name or f"db{next(NUMBERS)}"
        if not name:
            self.user.json(f"databases/{self.name}", {})

    def transaction(self, *operations):
        return self.user.json(f"databases/{self.name}/transaction", operations)["results"]

    def run(self, op, **arguments):
        return self.transaction({"op": op, **arguments})[0]

    def sql(self, sql, *parameters):
        return self.run("sql", sql=sql, parameters=parameters)["rows"]

    def refused(self, *operations, status=400):
        """Returns the error message."""
        response = self.user.call(f"databases/{self.name}/transaction", operations)
        body = json.load(response)
        assert response.status == status, body
        return body["detail"]

    def command(self, group, action, *arguments, stdin=None):
        line = [BINARY, "--data", self.node.data, group, action, self.name, *map(str, arguments)]
        done = subprocess.run(line, input=stdin, capture_output=True, text=True, timeout=PATIENCE, check=False)
        assert done.returncode == 0, done.stderr
        return done.stdout


@pytest.fixture(scope="module", name="node")
def shared_node():
    for cluster in made():
        yield cluster.found("--enable", "timeseries")


@pytest.fixture(name="db")
def new_database(node):
    return Database(node)
