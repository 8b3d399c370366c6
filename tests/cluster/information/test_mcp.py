"""The MCP endpoint, with the official Python client, over HTTP and through `stead mcp`."""

import asyncio
import json
import os

import httpx2
import pytest
from accounts import command, ok, own_key, person
from inference import api_key
from mcp import Client, MCPError, StdioServerParameters
from mcp.client.streamable_http import streamable_http_client
from nodes import BINARY
from test_drive import Member
from test_search import allow, set_policy
from test_search_formats import archive

READS = ["history", "list", "read", "search", "sql"]


class Assistant:
    """Opens a connection for each call, as the endpoint keeps no sessions."""

    def __init__(self, node, key, *grants, transport="http", mode="auto"):
        self.api, self.key, self.grants, self.transport, self.mode = node.ready["endpoints"]["api"], key, grants, transport, mode

    def run(self, work):
        async def connect():
            async with httpx2.AsyncClient(headers={"authorization": f"Bearer {api_key(self.key)}"}, timeout=60) as http:
                if self.transport == "http":
                    server = streamable_http_client(str(httpx2.URL(f"{self.api}/mcp", params={"write": self.grants})), http_client=http)
                else:
                    credentials = {"STEAD_SERVER": self.api, "STEAD_ACCESS_KEY": self.key["access_key"], "STEAD_SECRET_KEY": self.key["secret_key"]}
                    server = StdioServerParameters(command=BINARY, args=["mcp", *(f"--write={one}" for one in self.grants)], env=os.environ | credentials)
                async with Client(server, mode=self.mode) as client:
                    try:
                        return await work(client)
                    except MCPError as error:
                        return error

        return asyncio.run(connect())

    def tools(self):
        return sorted(tool.name for tool in self.run(lambda client: client.list_tools()).tools)

    def call(self, tool, **arguments):
        result = self.run(lambda client: client.call_tool(tool, arguments))
        assert not isinstance(result, MCPError) and not result.is_error, result
        return result.structured_content

    def refusal(self, tool, **arguments):
        result = self.run(lambda client: client.call_tool(tool, arguments))
        if isinstance(result, MCPError):
            return str(result)
        assert result.is_error, result
        return result.content[0].text

    def undo(self, result):
        return self.call(result["undo"]["tool"], **result["undo"]["arguments"])

    def hits(self, query):
        return sorted(hit["path"] for hit in self.call("search", query=query)["hits"])


@pytest.fixture
def node(cluster):
    node = cluster.found()
    node.run("module", "enable", "mcp")
    return node


@pytest.mark.parametrize("mode", ["auto", "legacy"])
@pytest.mark.parametrize("transport", ["http", "stdio"])
def test_two_members_reach_only_their_own_files(node, transport, mode):
    ana, ben = Member(node, "ana"), Member(node, "ben")
    first = ana.put("rent.txt", b"The rent is 650 euros.")["position"]
    ana.put("rent.txt", b"The rent is 700 euros.\r\n")
    ana.put("House/lease.docx", archive({"word/document.xml": "<w:p><w:t>The lease names the rent.</w:t></w:p>"}))
    ben.put("rent.txt", b"The rent is 950 euros.")
    node.run("index", "add", "home", "--wait")
    hers, his = (Assistant(node, own_key(node, user.key, label="assistant"), transport=transport, mode=mode) for user in (ana, ben))
    assert hers.tools() == READS
    assert hers.hits("rent") == ["home/ana/House/lease.docx", "home/ana/rent.txt"] and his.hits("rent") == ["home/ben/rent.txt"]
    assert hers.call("list")["folders"] == ["home/"] and hers.call("list", path="home")["folders"] == ["home/ana/"]
    listed = hers.call("list", path="home/ana")
    assert (listed["folders"], [one["path"] for one in listed["files"]]) == (["home/ana/House/"], ["home/ana/rent.txt"])
    assert hers.call("read", path="home/ana/rent.txt")["text"] == "The rent is 700 euros.\r\n"
    assert hers.call("history", path="home/ana/rent.txt")["states"][-1]["position"] == first
    assert "650" in hers.call("read", path="home/ana/rent.txt", position=first)["text"]
    for tool, path in [("read", "rent.txt"), ("read", "missing"), ("history", "rent.txt"), ("list", "")]:
        assert "may not" in his.refusal(tool, path=f"home/ana/{path}"), tool
    assert "may not" in his.refusal("read", path="home/ana/rent.txt", position=first)
    assert "no changes" in hers.refusal("delete", path="home/ana/rent.txt")
    assert "missing field" in hers.refusal("read")

    ana.share("House/", ben)
    assert his.call("read", path="home/ana/House/lease.docx")["text"] == "The lease names the rent."
    set_policy(node, "home", allow("*", "s3:GetObject", "home/ana/House/*", "Deny"))
    assert his.hits("lease") == [] and his.refusal("read", path="home/ana/House/lease.docx")


@pytest.mark.parametrize("transport", ["http", "stdio"])
def test_changes_need_a_grant_are_logged_and_can_be_undone(node, transport):
    ana, ben = Member(node, "ana"), Member(node, "ben")
    ana.put("Notes/list.md", b"milk")
    ana.put("diary.txt", b"private")
    ben.put("list.md", b"beer")
    path, assistant = "home/ana/Notes/list.md", Assistant(node, own_key(node, ana.key, label="assistant"), "home/ana/Notes", "home/ben", transport=transport)
    assert "only to what is inside" in assistant.refusal("delete", path="home/ana/diary.txt")
    assert "only to what is inside" in assistant.refusal("move", **{"from": "home/ana/diary.txt", "to": "home/ana/Notes/diary.txt"})
    assert "plain path" in assistant.refusal("write", path="home/ana/Notes/../x", text="")
    assert "may not" in assistant.refusal("delete", path="home/ben/list.md")
    assert "etag" in assistant.refusal("write", path=path, text="lost")
    assert "valid file" in assistant.refusal("write", path="home/ana/Notes/a.pdf", text="text")

    etag = assistant.call("read", path=path)["etag"]
    replaced = assistant.call("write", path=path, text="milk, eggs", etag=etag)
    assert assistant.refusal("write", path=path, text="stale", etag=etag)
    created = assistant.call("write", path="home/ana/Notes/new.md", text="new")
    moved = assistant.call("move", **{"from": path, "to": "home/ana/Notes/2026/Done/list.md"})
    deleted = assistant.call("delete", path="home/ana/Notes/2026/Done/list.md")
    assert ana.names() == ["Notes/new.md", "diary.txt"]
    states = assistant.call("history", path=path)["states"]
    assert {(state["by"], state["via"]) for state in states[:-1]} == {("ana", "mcp")}, states
    assert '"protocol":"mcp"' in node.run("log", "--json", "--stream", "bucket/home").stdout
    for change in (deleted, moved, created, replaced):
        assistant.undo(change)
    assert ana.names() == ["Notes/list.md", "diary.txt"] and assistant.call("read", path=path)["text"] == "milk"
    assert "same name" in assistant.refusal("write", path=f"{path}/below.md", text="")
    undo = assistant.call("write", path=path, text="tea", etag=etag)["undo"]
    ana.put("Notes/list.md", b"a later edit")
    assert "has changed" in assistant.refusal(undo["tool"], **undo["arguments"])
    assert assistant.refusal("write", path="home/ana/Notes/large.md", text="a" * (5 << 20))

    limited = Assistant(node, own_key(node, ana.key, label="reader", read_only=True), "home", transport=transport)
    assert limited.refusal("delete", path=path)
    node.run("bucket", "set", "home", "--history", "0")
    assert "could not be undone" in assistant.refusal("delete", path=path)


def test_sql_only_reads_even_for_the_administrator(node):
    node.run("db", "create", "shop")
    node.run("db", "sql", "shop", "CREATE TABLE t (n); INSERT INTO t SELECT value FROM generate_series(1, 300)")
    admin = Assistant(node, node.ready, "shop")
    assert "shop" in admin.call("list")["databases"]
    (result,) = admin.call("sql", database="shop", sql="SELECT n FROM t WHERE n > $1", parameters=[50])["results"]
    assert (result["rows"][0], len(result["rows"]), result["omitted_rows"]) == ([51], 200, 50)
    for sql in ("DELETE FROM t", "SELECT 1; DROP TABLE t", "BEGIN; DELETE FROM t; COMMIT", "WITH x AS (SELECT 1) DELETE FROM t", "PRAGMA user_version = 7", "VACUUM"):
        assert admin.refusal("sql", database="shop", sql=sql), sql
    assert admin.call("sql", database="shop", sql="SELECT count(*) FROM t")["results"][0]["rows"] == [[300]]
    member = Assistant(node, Member(node, "ana").key)
    assert member.call("list")["databases"] == [] and member.refusal("sql", database="shop", sql="SELECT 1")


def test_a_tenant_reaches_its_own_files(node):
    node.run("tenant", "create", "acme")
    admin = person(node, "acme/ada", "--role", "admin")
    ok(node, admin, "PUT", "buckets/docs")
    node.run("bucket", "create", "secret")
    assistant = Assistant(node, admin, "docs")
    assistant.call("write", path="docs/a.md", text="ä" * 20_001)
    assert "secret/" not in assistant.call("list")["folders"]
    rest = assistant.call("read", path="docs/a.md")["next"]
    assert assistant.call("read", path="docs/a.md", offset=rest)["text"] == "ä"
    assistant.undo(assistant.call("move", **{"from": "docs/a.md", "to": "docs/b.md"}))


def test_an_assistant_on_the_node_has_the_access_of_the_user_that_it_names(node):
    ana, ben = Member(node, "ana"), Member(node, "ben")
    ana.put("note.txt", b"of ana")
    ben.put("note.txt", b"of ben")

    def read(path, *options):
        call = {"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": {"name": "read", "arguments": {"path": path}}}
        return command("--data", node.data, "mcp", *options, stdin=json.dumps(call)).stdout

    assert "must name the user" in read("home/ana/note.txt")
    assert "of ana" in read("home/ana/note.txt", "--user", "ana")
    assert '"isError":true' in read("home/ben/note.txt", "--user", "ana").replace(" ", "")
    assert "of ben" in read("home/ben/note.txt", "--user", "root")

    headers = {"authorization": f"Bearer {api_key(own_key(node, ana.key))}"}
    assert httpx2.post(node.ready["endpoints"]["api"] + "/mcp?user=ben", content="{}", headers=headers).status_code == 400

    node.run("user", "set", "ana", "--disable")
    for user in ("ana", "nobody", "no/such/user"):
        assert "no enabled user" in read("home/ana/note.txt", "--user", user)


@pytest.mark.essential
def test_the_endpoint_needs_its_module_and_a_valid_key(cluster):
    node = cluster.found()
    ping = json.dumps({"jsonrpc": "2.0", "id": 1, "method": "ping"})

    def post(key, path="/mcp", content=ping):
        headers = {"content-type": "application/json", "accept": "application/json, text/event-stream"}
        headers |= {"authorization": f"Bearer {key}"} if key else {}
        return httpx2.post(node.ready["endpoints"]["api"] + path, content=content, headers=headers)

    key = node.json("key", "create", "assistant")
    assert "mcp" in json.loads(command("--data", node.data, "mcp", stdin=ping).stdout)["error"]["message"]
    node.run("module", "enable", "mcp")
    assert post(api_key(key)).json()["result"] == {}
    assert post(None).status_code in (401, 403) and post(key["access_key"] + ":wrong").status_code == 401
    assert post(api_key(key), "/mcp?writes=home").status_code == post(api_key(key), "/mcp?write=").status_code == 400
    assert post(api_key(node.ready), "/api/v1/ask").status_code in (401, 403)
    replies = command("--data", node.data, "mcp", "--user", "root", stdin="{\n\n" + ping.replace("ping", "unknown")).stdout.splitlines()
    assert sorted(json.loads(reply)["error"]["code"] for reply in replies) == [-32700, -32601]
    node.run("key", "revoke", key["access_key"])
    assert post(api_key(key)).status_code == 401
